"""A row that the database cannot give is rejected by its id, and the others flow. PostgreSQL says what they are."""

import json

import pytest

from followed_table import ZONES, Zones, following, own_zones, spelled, spot
from program import wait_until

pytestmark = pytest.mark.postgis

WHOLE_ROUND = "compared the whole table"
FAILED_ROUND = "the round has failed"
# Only PostGIS can transform the Mollweide projection.
PROJECTED = "CREATE TABLE zones (id int PRIMARY KEY, name text, geom geometry(Point, 54009))"
OUTSIDE = "ST_Point(1e9, 1e9, 54009)"


@pytest.fixture(autouse=True)
def local_topic(program):
    program.env["GEOCLAIM_LOCAL"] = str(program.folder / "feed")


def projected_zones(count):
    zones = Zones(PROJECTED)
    zones.execute(f"INSERT INTO zones SELECT id, 'first', ST_Point(9, 9, 54009) FROM generate_series(1, {count}) id")
    return zones


def published(program):
    """Returns the geometry of each feature of the topic, by its id."""
    path = program.folder / "state.geojson"
    program.run("export", path)
    return {int(feature["id"]): spelled(feature["geometry"]) for feature in json.loads(path.read_text())["features"]}


def test_one_run_names_each_row_that_postgis_cannot_transform_and_sends_the_others(program):
    zones = projected_zones(2_000)
    zones.execute(f"UPDATE zones SET geom = {OUTSIDE} WHERE id IN (1, 700, 701); UPDATE zones SET name = 'last' WHERE id < 9")

    program.run("publish", zones, code=1).says("id 1: ", "id 700: ", "id 701: ", "transform")

    assert published(program).keys() == set(range(1, 2_001)) - {1, 700, 701}


def test_one_run_names_a_row_with_a_byte_that_is_no_text(program):
    with own_zones(encoding="SQL_ASCII") as zones:
        zones.add(1, 2, 3)
        zones.execute(r"UPDATE zones SET name = E'\x81' WHERE id = 1; UPDATE zones SET name = 'later' WHERE id = 2")

        program.run("publish", zones, code=1).says("id 1: ", "0x81")

    assert published(program).keys() == {2, 3}


def test_a_row_that_is_far_too_large_costs_only_itself(program):
    zones = Zones()
    zones.add(1, 2, 3)
    zones.execute("UPDATE zones SET name = repeat('x', 70000000) WHERE id = 1; UPDATE zones SET name = 'later' WHERE id = 2")

    program.run("publish", zones, "--max-body=1MiB", code=1).says("id 1: ", "--max-body")

    assert published(program).keys() == {2, 3}


def test_a_follower_rejects_such_a_row_and_sends_the_edits_beside_it(program):
    zones = projected_zones(5)
    with following(program, zones) as follower:
        follower.wait_for_log(WHOLE_ROUND)

        zones.execute(
            f"UPDATE zones SET geom = {OUTSIDE} WHERE id = 3; UPDATE zones SET name = 'closed' WHERE id = 5;"
            "DELETE FROM zones WHERE id = 1"
        )
        follower.wait_for_log("published the deletions")
        wait_until(lambda: follower.gauge("rejected_rows") == 1)
        assert "id 3: " in follower.log

        zones.execute("UPDATE zones SET geom = ST_Point(8, 8, 54009) WHERE id = 3")
        wait_until(lambda: follower.gauge("rejected_rows") == 0)
        report = follower.stop()

    assert (report["published"], report["deleted"]) == (7, 1)
    assert FAILED_ROUND not in follower.run.said and follower.run.said.count(WHOLE_ROUND) == 1


def test_a_hundred_failing_rows_fail_the_round_and_are_tried_again(program):
    zones = projected_zones(130)
    with following(program, zones) as follower:
        follower.wait_for_log(WHOLE_ROUND)

        # The fault is not in the rows, and its repair changes neither their marks nor the shape of the table.
        zones.execute(
            """ALTER FUNCTION ST_Transform(geometry, int) RENAME TO real_transform;
            CREATE FUNCTION ST_Transform(geometry, int) RETURNS geometry LANGUAGE sql STRICT AS 'SELECT real_transform($1, 999)';
            UPDATE zones SET name = 'second'; DELETE FROM zones WHERE id = 130"""
        )
        follower.wait_for_log("100 rows in succession")
        follower.wait_for_log("published the deletions")
        zones.execute(
            "DROP FUNCTION ST_Transform(geometry, int); ALTER FUNCTION real_transform(geometry, int) RENAME TO ST_Transform"
        )

        follower.wait_for_log("the rounds succeed again")
        report = follower.stop()

    assert (report["published"], report["deleted"], report["rejected"]) == (130 + 129, 1, 0)


@pytest.mark.parametrize("follows", [False, True])
def test_postgis_transforms_each_row_whose_srid_geoclaim_cannot(program, follows):
    zones = Zones(ZONES.replace("geometry(Geometry, 4326)", "geometry"))
    srids = [4326, 3857, 54009, 4267, 102008]
    zones.execute(f"INSERT INTO zones SELECT srid, 'first', ST_Transform({spot(-79, 43)}, srid) FROM unnest(ARRAY{srids}) srid")

    if follows:
        with following(program, zones) as follower:
            follower.wait_for_log(WHOLE_ROUND)
            said = follower.log
            follower.stop()
    else:
        said = program.run("publish", zones).said

    assert published(program) == dict.fromkeys(srids, "POINT (-79 43)")
    assert "curve" not in said
