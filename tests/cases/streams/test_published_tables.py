"""`publish --tables` gives each table its own topic, options and failures. PostgreSQL and Kafka are the judges."""

import json
import re

import pytest

from followed_database import Agency, Copy
from followed_table import DatabaseLine, Follower, other_commits
from places import fetch
from program import tool, wait_until

pytestmark = [pytest.mark.postgis, pytest.mark.kafka, pytest.mark.s3]

WHOLE_ROUND = "compared the whole table"
FAILED_TABLE = "the table has failed"


def features(agency, table):
    """Returns the properties of each feature, by the last record of its id."""
    last = {it["feature_id"]: it for it in (json.loads(record.value()) for record in agency.records(agency.topic(table)))}
    return {name: envelope["geojson"]["properties"] for name, envelope in last.items() if "geojson" in envelope}


def names(agency, table):
    return {name: properties["name"] for name, properties in features(agency, table).items()}


def wait_for_names(agency, follower, *tables):
    for table in tables:
        expected = dict(agency.database.query(f"SELECT id::text, name FROM {table}"))
        wait_until(lambda table=table, expected=expected: follower.run.has_ended() or names(agency, table) == expected, 0.2)
    assert not follower.run.has_ended(), follower.log


def topics(agency):
    listed = agency.admin().list_topics().topics
    return sorted(topic.removeprefix(agency.topic("")) for topic in listed if topic.startswith(agency.name))


def age(follower, topic):
    metrics = fetch(f"{follower.url}/metrics").decode()
    return float(re.search(rf'^geoclaim_follower_round_age_seconds\{{topic="{topic}"\}} (\S+)$', metrics, re.MULTILINE)[1])


@pytest.mark.parametrize("follows", [False, True], ids=["once", "followed"])
def test_each_table_has_its_own_name_columns_ids_and_geometry(program, follows):
    agency = Agency(program).add("zones", "stations", "secrets", rows=2)
    agency.database.execute(
        """ALTER TABLE stations ADD keeper text DEFAULT 'private'; ALTER TABLE zones ADD keeper text DEFAULT 'public';
        CREATE SCHEMA water; CREATE TABLE water."Flood Areas"
          (code text NOT NULL UNIQUE, name text, note text, centre geometry(Point, 4326), outline geometry(Point, 4326));
        INSERT INTO water."Flood Areas" VALUES ('a', 'Aue', 'private', ST_Point(1, 1, 4326), ST_Point(2, 2, 4326))"""
    )
    agency.tables = ["zones", "stations", "water.Flood Areas=floods"]
    options = ["--drop-columns=stations.keeper", "--columns=water.Flood Areas.name", "--id-property=floods.code"]
    options += ["--geometry-columns=floods.outline", "--partitions=1"]

    if follows:
        with agency.following(*options) as follower:
            follower.wait_for_log(WHOLE_ROUND, 3)
    else:
        reports = program.run(*agency.publisher(*options), "--report=json").reports
        assert [(it["table"], it["added"]) for it in reports] == [("floods", 1), ("stations", 2), ("zones", 2)]

    assert topics(agency) == ["floods", "stations", "zones"]
    assert features(agency, "zones")["1"] == {"id": 1, "name": "zones 1", "keeper": "public"}
    assert features(agency, "stations")["1"] == {"id": 1, "name": "stations 1"}
    assert features(agency, "floods") == {"a": {"code": "a", "name": "Aue"}}
    [record] = agency.records(agency.topic("floods"))
    assert json.loads(record.value())["geojson"]["geometry"]["coordinates"] == [2, 2]


def test_a_table_beyond_its_limit_or_missing_fails_alone(program):
    agency = Agency(program).add("gone", "parcels", "trees", "zones", rows=30)
    program.run(*agency.publisher("--partitions=1"))
    agency.database.execute("DROP TABLE gone; DELETE FROM parcels; DELETE FROM trees; UPDATE zones SET name = 'new'")

    run = program.run(*agency.publisher("--max-delete=trees=100%"), "--report=json", code=(1, 2))

    assert {it["table"]: "error" in it for it in run.reports} == {"gone": True, "parcels": True, "trees": False, "zones": False}
    run.says(agency.topic("gone"), agency.topic("parcels"))
    assert [len(features(agency, table)) for table in agency.tables] == [30, 30, 0, 30]
    assert set(names(agency, "zones").values()) == {"new"}


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (["--tables=zones,Zones"], "NAME=ALIAS"),
        (["--tables=zones,zones=again"], "name each table once"),
        (["--tables=public.zones"], "NAME=ALIAS"),
        (["--tables=zones,trees", "--drop-columns=name"], "TABLE.COLUMN"),
        (["--tables=zones,trees", "--drop-columns=zone.name"], "TABLE.COLUMN"),
        (["--tables=zones,trees", "--max-delete=zone=5"], '"zone"'),
        (["--tables=zones", "--topic=plain"], "put {table} into its name"),
        (["--input-layer=zones"], "--tables"),
        ([], "--tables"),
        (["--tables=zone"], "--tables"),
        (["--input-layer=zones", "--topic=plain", "--max-delete=zones=5"], "--tables"),
        (["--tables=zone,tree", "--follow"], "it has no table"),
        (["--tables=zones,trees", "--follow", "--drop-columns=zones.nmae,trees.nmae"], "nmae"),
    ],
)
def test_a_wrong_command_is_refused_and_sends_nothing(program, options, words):
    agency = Agency(program).add("zones", "trees")

    program.run("publish", agency.database.url, "--create-topic", "--partitions=1", "--delete-missing", *options, code=2).says(
        words
    )

    assert not any(agency.records(agency.topic(table)) for table in topics(agency))


def test_a_missing_table_delays_no_other_and_is_taken_up_when_it_comes(program):
    agency = Agency(program).add("zones")
    agency.tables.append("later")
    with agency.following("--partitions=1", "--report=json") as follower:
        follower.wait_for_log(FAILED_TABLE)
        follower.wait_for_log(WHOLE_ROUND)
        agency.database.execute("UPDATE zones SET name = 'second'")
        wait_for_names(agency, follower, "zones")
        assert all(agency.topic("later") in line for line in follower.log.splitlines() if FAILED_TABLE in line)
        # The alert sees it, although the table is tried again and again.
        wait_until(lambda: age(follower, agency.topic("later")) > 4.5)

        agency.add("later")
        follower.wait_for_log(WHOLE_ROUND, 2)
        wait_for_names(agency, follower, "later")
        report = follower.stop()

    assert {table: it["published"] for table, it in report["tables"].items()} == {"later": 8, "zones": 16}


def test_locked_tables_leave_the_connections_to_the_others(program):
    agency = Agency(program).add(*(f"table_{number}" for number in range(9)), rows=2)
    free, *locked = agency.tables
    with DatabaseLine(program, agency.database) as line, other_commits(agency.database):
        command = agency.publisher("--follow", "--partitions=1", "--metrics=0", "-v")
        command[1] = line.url
        with program.start(*command) as run:
            follower = Follower(run)
            follower.wait_for_log(WHOLE_ROUND, 9)

            changes = "; ".join(f"LOCK {table}; UPDATE {table} SET name = 'locked'" for table in locked)
            with agency.database.transaction(changes):
                follower.wait_for_log("has locked the table", 8)
                agency.database.execute(f"UPDATE {free} SET name = 'beside the locks'")
                wait_for_names(agency, follower, free)
            wait_for_names(agency, follower, *locked)

            # One more has looked at the input before the follower began.
            assert line.connections <= 5
            assert follower.log.count(WHOLE_ROUND) == 9


def test_a_change_of_the_columns_alone_arrives_and_a_recreated_topic_is_filled_again(program):
    agency = Agency(program).add("zones", "trees")
    with agency.following("--partitions=1") as follower:
        follower.wait_for_log(WHOLE_ROUND, 2)

        # That gives no row another mark.
        agency.database.execute("ALTER TABLE zones ADD risk int DEFAULT 3")
        wait_until(lambda: all(it.get("risk") == 3 for it in features(agency, "zones").values()), 0.2)

        agency.delete_topic(agency.topic("trees"))
        agency.database.execute("UPDATE zones SET name = 'second'; UPDATE trees SET name = 'second'")
        follower.wait_for_log(WHOLE_ROUND, 4)
        wait_for_names(agency, follower, "zones", "trees")

    assert sum(agency.ends("zones")) == 3 * 8, "the other topic has got no record twice"


def test_the_layers_of_a_file_reach_a_copy_through_a_local_directory(program):
    agency = Agency(program).add("zones", "trees", "secrets")
    tool("ogr2ogr", "town.gpkg", agency.database.url.replace("postgres:", "postgresql:", 1), "-lco", "FID=fid")
    program.env = {name: value for name, value in program.env.items() if not name.startswith("GEOCLAIM")}
    stream = ["--local=feed", "--topic={table}"]
    copy = Copy.in_file((0, 0, 8, 4))

    # Without --delete-missing, the consumer must find the topics too.
    program.run("publish", "town.gpkg", "--tables=zones,trees", *stream).says("zones", "trees")
    program.run("consume", *copy.options, *stream, "--until-end")

    for table in ["zones", "trees"]:
        assert sorted(it["name"] for it, _ in copy.features(table).values()) == [f"{table} {number}" for number in range(8)]
    assert copy.features("secrets") is None

    (program.folder / "one.geojson").write_text('{"type":"Feature","id":1,"properties":{},"geometry":null}')
    program.run("publish", "one.geojson", "--tables=a,b", *stream, code=2).says("no named tables")
