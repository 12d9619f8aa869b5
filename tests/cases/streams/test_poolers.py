"""Each command works behind a pooler in transaction mode, and leaves nothing in the sessions of the server."""

import json
import os
from urllib.parse import urlsplit

import pytest
import shapely

from copies import PostGis
from listener import point, zigzag
from pooler import PASSWORD, pooler
from program import tool, wait_until
from regional import RoutedTopic
from tcp_proxy import TcpProxy

pytestmark = [pytest.mark.postgis, pytest.mark.pooler]

AREA = "--aoi=0,0,4,4"
# A library of the server defines settings with a dot when it is loaded.
SESSION = """SELECT name, setting FROM pg_settings WHERE name NOT LIKE '%.%'
  UNION ALL SELECT relname, relkind::text FROM pg_class WHERE relpersistence = 't' ORDER BY 1"""
# Refuses a write that could be lost, or that has the isolation level of the database.
GUARD = """CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF (current_setting('transaction_isolation'), current_setting('synchronous_commit')) <> ('read committed', 'on') THEN
      INSERT INTO unguarded VALUES (TG_TABLE_NAME);
    END IF;
    INSERT INTO written VALUES (TG_TABLE_NAME);
    RETURN NULL;
  END $$;
  CREATE TABLE unguarded (name text); CREATE TABLE written (name text)"""


@pytest.fixture
def database():
    """Has PostGIS outside its search path, and other defaults than a sink needs."""
    database = PostGis()
    name = database.url.rsplit("/", 1)[1]
    database.execute("CREATE SCHEMA extensions; CREATE EXTENSION postgis SCHEMA extensions")
    for default in ["default_transaction_isolation = serializable", "synchronous_commit = off"]:
        database.execute(f"ALTER DATABASE {name} SET {default}")
    return database


def before(database, **settings):
    return pooler(database, os.environ["TEST_PGBOUNCER"], **settings)


def session_of(url):
    return tool("psql", "-XAtc", SESSION, url)


def publish(program, features, *options):
    path = program.folder / "input.geojsonl"
    path.write_text("".join(f"{json.dumps(feature)}\n" for feature in features))
    program.run("publish", path, *options)


def long_line(name, size):
    return {"type": "Feature", "id": name, "properties": {}, "geometry": json.loads(zigzag(size))}


def rows_of(database):
    """Returns the properties and the WKB of each feature."""
    select = "SELECT feature_id, properties, encode(extensions.ST_AsBinary(geom, 'NDR'), 'hex') FROM features"
    return {name: (properties, wkb) for name, properties, wkb in database.query(select)}


def rows_for(features):
    return {feature["id"]: (feature["properties"], shapely.geometry.shape(feature["geometry"]).wkb.hex()) for feature in features}


@pytest.mark.kafka
def test_two_members_keep_a_right_copy_while_the_connections_to_the_server_are_renewed(program, database):
    world = RoutedTopic(program, {}).create()
    features = {}

    def change(*changed):
        features.update({feature["id"]: feature for feature in changed})
        publish(program, changed)
        world.wait_for(first, second, group=world.name)
        assert rows_of(database) == rows_for(features.values())

    # Each transaction gets a new session.
    with before(database, default_pool_size=4, server_lifetime=0) as url:
        consume = ["consume", AREA, f"--sink={url}", f"--group={world.name}"]
        program.run(*consume, "--until-end")
        with program.start(*consume) as first, program.start(*consume) as second:
            wait_until(lambda: world.working_members(world.name) == 2, 0.5)
            change(*[point(f"p{number}", level=number) for number in range(300)])
            change(long_line("coast", 30_000_000), point("p0", 2, 2, level=0.5, state="moved"))

        program.run("verify", AREA, f"--sink={url}", f"--group={world.name}")


def test_another_client_of_the_pooler_sees_no_setting_and_no_temporary_table(program, database):
    features = [long_line("coast", 12_000_000), point("a", level=1)]
    publish(program, features, "--local=feed", "--delete-missing")

    with before(database) as url:
        session = session_of(url)
        copy = ["--local=feed", AREA, f"--sink={url}"]
        for command in [
            ["consume", *copy, "--until-end"],
            ["verify", *copy],
            ["verify", *copy, "--repair"],
            ["inspect", "--local=feed", "--feature=a", f"--sink={url}"],
            ["owners", f"--sink={url}"],
            ["status", f"--sink={url}"],
            ["publish", url, "--input-layer=features", "--local=again"],
            ["push", "input.geojsonl", "--store=sets", "--dataset=coasts"],
            ["pull", url, "--store=sets", "--dataset=coasts", "--layer=pulled"],
            ["verify", url, "--layer=pulled"],
        ]:
            program.run(*command)
            assert session_of(url) == session, command

    assert rows_of(database) == rows_for(features)


def test_the_copy_of_an_earlier_release_is_verified_without_a_lasting_stand_in(program, database):
    publish(program, [point("a"), point("b")], "--local=feed", "--delete-missing")
    program.run("consume", "--local=feed", AREA, f"--sink={database}", "--until-end")
    database.execute("ALTER TABLE geoclaim_features DROP COLUMN earlier; DROP TABLE geoclaim_notes")

    with before(database) as url:
        session = session_of(url)
        program.run("verify", "--local=feed", AREA, f"--sink={url}")
        assert session_of(url) == session

    database.execute("DELETE FROM features WHERE feature_id = 'b'")
    with before(database, server_lifetime=0) as url:
        program.run("verify", "--local=feed", AREA, f"--sink={url}", code=1)


def test_each_write_of_a_consumer_has_read_committed_and_a_durable_commit(program, database):
    tables = ["features", *(f"geoclaim_{kind}" for kind in ["features", "ledger", "notes", "bookmarks", "copies"])]
    publish(program, [point("a")], "--local=feed")
    program.run("consume", "--local=feed", AREA, f"--sink={database}", "--until-end")
    database.execute(GUARD)
    for table in tables:
        database.execute(f"CREATE TRIGGER guard AFTER INSERT OR UPDATE OR DELETE ON {table} EXECUTE FUNCTION guard()")

    with before(database, server_lifetime=0) as url:
        for area in [AREA, "--aoi=0,0,5,5"]:
            publish(program, [point("b", area=area), point("far", 50, 50, area=area)], "--local=feed")
            program.run("consume", "--local=feed", area, f"--sink={url}", "--until-end")

    assert {name for (name,) in database.query("SELECT name FROM written")} == set(tables)
    assert database.query("SELECT name FROM unguarded") == []


def test_a_column_that_gets_another_type_breaks_no_statement_that_the_pooler_has_kept(program, database):
    def count():
        assert not consumer.has_ended(), consumer.output(1)
        return database.query("SELECT count(*) FROM features")

    publish(program, [point("first")], "--local=feed")
    with before(database) as url:
        consume = ["consume", "--local=feed", AREA, f"--sink={url}"]
        program.run(*consume, "--until-end")
        with program.start(*consume) as consumer:
            for night, depth in enumerate([1, 0.5], 1):
                # Only a large batch of new features asks for the types of the columns.
                publish(program, [point(f"{night}-{number}", depth=depth) for number in range(2000)], "--local=feed")
                wait_until(lambda night=night: count() == [(1 + 2000 * night,)])

    assert database.query("SELECT min(depth) FROM features") == [(0.5,)]


@pytest.mark.parametrize(("name", "password"), [("absent", PASSWORD), (None, "wrong")], ids=["database", "password"])
def test_a_login_that_the_pooler_refuses_is_a_wrong_setting(program, database, name, password):
    publish(program, [point("a")], "--local=feed")
    program.env["PGPASSWORD"] = password

    with before(database, auth_type="scram-sha-256") as url:
        sink = f"{url.rsplit('/', 1)[0]}/{name}" if name else url
        program.run("consume", "--local=feed", AREA, f"--sink={sink}", "--until-end", code=2).says("cannot connect to PostgreSQL")


class LosingPooler(TcpProxy):
    """Answers the first two requests with a marker as Supabase's pooler does when it loses its server."""

    MARKER = b"marked-value"
    daemon_threads = True

    def __init__(self, database):
        server = urlsplit(database.url)
        super().__init__(server.port)
        self.url = f"postgres://{server.username}@127.0.0.1:{self.port}{server.path}?sslmode=disable"
        self.losses = 0

    def forwarded(self, source, is_request):
        for data in super().forwarded(source, is_request):
            if is_request and self.MARKER in data and self.losses < 2:
                self.losses += 1
                fields = b"SFATAL\0CXX000\0M{:shutdown, :db_termination}\0\0"
                source.sendall(b"E" + (len(fields) + 4).to_bytes(4) + fields)
                return
            yield data


def test_a_fatal_answer_rejects_no_feature(program, database):
    publish(program, [point("a", text="first")], "--local=feed")
    program.run("consume", "--local=feed", AREA, f"--sink={database}", "--until-end")
    features = [point("a", text=LosingPooler.MARKER.decode())]
    publish(program, features, "--local=feed")

    with LosingPooler(database) as losing:
        [report] = program.run("consume", "--local=feed", AREA, f"--sink={losing.url}", "--until-end", "--report=json").reports

    assert losing.losses == 2
    assert report["rejected"] == 0
    assert rows_of(database) == rows_for(features)
