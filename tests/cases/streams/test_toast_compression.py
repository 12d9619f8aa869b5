"""PostgreSQL compresses large geometries with lz4, unless its administrator has chosen a method."""

import json

import pytest

from copies import PostGis

pytestmark = pytest.mark.postgis


def repeating_line(vertices):
    """The server stores a value as it is if it cannot make it smaller."""
    geometry = {"type": "LineString", "coordinates": [[number % 4, number % 3] for number in range(vertices)]}
    return {"type": "Feature", "id": str(vertices), "properties": {}, "geometry": geometry}


def methods_in(database, table):
    return {method for (method,) in database.query(f"SELECT pg_column_compression(geom) FROM {table}")}


def write_copies(program, database, url):
    """Writes a small and a staged line with a consumer, with a load from the state, and with a pull."""
    lines = [repeating_line(5_000), repeating_line(600_000)]
    (program.folder / "input.geojsonl").write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    program.run("publish", "input.geojsonl", "--local=feed", "--delete-missing")
    program.run("push", "input.geojsonl", "--store=sets", "--dataset=coasts")

    consume = ["consume", "--local=feed", "--aoi=0,0,4,4", f"--sink={url}", "--until-end"]
    program.run(*consume, "--group=log")
    program.run(*consume, "--group=state", "--layer=loaded", "--from-state")
    program.run("pull", url, "--store=sets", "--dataset=coasts", "--layer=pulled")
    return [methods_in(database, table) for table in ["features", "loaded", "pulled"]]


@pytest.fixture
def database():
    database = PostGis()
    database.execute("CREATE EXTENSION IF NOT EXISTS postgis")
    return database


def test_large_geometries_are_compressed_with_lz4(program, database):
    assert write_copies(program, database, database.url) == [{"lz4"}] * 3


def test_the_compression_that_an_administrator_has_chosen_stays(program, database):
    name = database.url.rsplit("/", 1)[1]
    database.execute(f"ALTER DATABASE {name} SET default_toast_compression = pglz")
    assert write_copies(program, database, database.url) == [{"pglz"}] * 3


def test_a_role_that_may_not_read_the_settings_keeps_the_default_compression(program, database):
    role = database.url.rsplit("/", 1)[1]
    database.execute(f"CREATE ROLE {role} LOGIN; GRANT ALL ON SCHEMA public TO {role}; REVOKE ALL ON pg_settings FROM PUBLIC")
    url = f"postgres://{role}@{database.url.partition('@')[2]}"
    assert write_copies(program, database, url) == [{"pglz"}] * 3
