"""One consumer serves all topics of a template."""

import contextlib
import json
import re
import sqlite3
import subprocess
import urllib.error
import uuid
from pathlib import Path

import pytest
import shapely

from copies import GeoPackage, PostGis
from listener import Call, announced, metrics_url
from places import fetch
from program import PATIENCE, wait_until
from regional import RoutedTopic, feature
from web_service import web_service

HERE, ELSEWHERE = shapely.Point(1, 1), shapely.Point(9, 9)
AOI = "--aoi=0,0,4,4"


class Agency:
    """Tables that are published one by one, to a local directory or to Kafka."""

    def __init__(self, program, has_kafka=False):
        self.program = program
        self.prefix = f"agency-{uuid.uuid4().hex[:8]}"
        self.group = f"{self.prefix}-west"
        self.creating = ["--create-topic", "--partitions=2"] if has_kafka else []
        if has_kafka:
            self.kafka = RoutedTopic(program, {})
            self.kafka.store.mkdir()
        else:
            program.env["GEOCLAIM_LOCAL"] = "data"
        program.env["GEOCLAIM_TOPIC"] = self.topic("{table}")

    def topic(self, table):
        return f"{self.prefix}.{table}"

    def publish(self, table, /, *ids, **members):
        """Makes these ids the features near 1, 1. Each table also has one far from there."""
        features = [feature(name, HERE, of=table) | members for name in ids] + [feature("far", ELSEWHERE, of=table)]
        Path("input.geojsonl").write_text("".join(f"{json.dumps(line)}\n" for line in features))
        options = ["--topic", self.topic(table), "--delete-missing", "--max-delete=100%", *self.creating]
        self.program.run("publish", "input.geojsonl", *options)

    def consume(self, *options, code=0):
        return self.program.run("consume", AOI, "--until-end", *options, code=code)


def ids(copy, layer):
    with contextlib.suppress(sqlite3.OperationalError):
        if table := copy.read(layer):
            return set(table.by("feature_id"))
    return None


def tables_of(run):
    return {entry["table"]: entry for entry in run.reports[-1]["tables"]}


def gauge(run, name, topic):
    text = fetch(f"{metrics_url(run)}/metrics").decode()
    found = re.search(rf'^{name}{{topic="{topic}"}} (\S+)$', text, re.MULTILINE)
    return found and float(found[1])


def readiness(run):
    try:
        return fetch(f"{metrics_url(run)}/readyz") and "ready"
    except urllib.error.HTTPError as error:
        return error.read().decode()


def test_each_table_gets_a_layer_and_a_part_of_the_report(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    agency.publish("zones", "a", "b")
    agency.publish("flood-walls", "a")

    run = agency.consume(f"--sink={copy}", "--require-whole-file", "--report=json")

    assert copy.read("zones").values("of", "feature_id") == {"a": "zones", "b": "zones"}
    assert copy.read("flood-walls").values("of", "feature_id") == {"a": "flood-walls"}
    assert {name: (entry["topic"], entry["applied"]) for name, entry in tables_of(run).items()} == {
        "zones": (agency.topic("zones"), 2),
        "flood-walls": (agency.topic("flood-walls"), 1),
    }
    assert run.reports[-1]["applied"] == 3


def test_a_settings_file_chooses_tables_and_names_their_layers(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    for table in ["zones", "roads", "secrets"]:
        agency.publish(table, "a")
    Path("geoclaim.toml").write_text('[consume]\ntables = ["zones", "Road Net=roads"]\nlayer = "west_{table}"\n')

    agency.consume(f"--sink={copy}").says(f"{agency.topic('roads')}: 2 events, 1 applied")

    assert copy.query("SELECT table_name FROM gpkg_geometry_columns ORDER BY 1") == [("west_roads",), ("west_zones",)]


def test_a_failing_table_stops_no_other_and_sets_the_status(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    agency.publish("zones", "a")

    run = agency.consume(f"--sink={copy}", "--tables=absent,zones", "--report=json", code=2)

    assert ids(copy, "zones") == {"a"}
    run.says(f"cannot consume {agency.topic('absent')}")
    assert {name: "error" in entry for name, entry in tables_of(run).items()} == {"absent": True, "zones": False}


def test_lines_name_their_table_also_if_the_body_has_such_a_member(program):
    agency = Agency(program)
    agency.publish("zones", "a", table="other")
    agency.publish("roads", "a", "b")
    options = ["--sink=stdout:", "--group=west"]
    first = agency.consume(*options).reports
    agency.publish("roads", "b")
    later = agency.consume(*options).reports

    assert sorted((line["table"], line["id"]) for line in first) == [("roads", "a"), ("roads", "b"), ("zones", "a")]
    assert [(line["table"], line["id"], line["geoclaim"]) for line in later] == [("roads", "a", "deleted")]


def test_a_closed_pipe_ends_the_jobs_of_all_tables(program):
    agency = Agency(program)
    agency.publish("zones", "a")
    agency.publish("roads", "a")
    command = [program.path, "consume", AOI, "--sink=stdout:", "--group=west"]

    with subprocess.Popen(command, env=program.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() and process.stdout.readline()
            process.stdout.close()
            agency.publish("zones", "a", "b")
            assert process.wait(PATIENCE) == 1
            assert b"the reader has closed the pipe" in process.stderr.read()
        finally:
            process.kill()


def test_a_consumer_waits_for_its_first_table_and_moves_the_border_of_all(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    Path("west.wkt").write_text(shapely.box(0, 0, 4, 4).wkt)

    with program.start("consume", "--aoi=west.wkt", f"--sink={copy}") as run:
        wait_until(lambda: "waiting for one" in run.output(1))
        agency.publish("zones", "a")
        agency.publish("roads", "a")
        wait_until(lambda: ids(copy, "zones") == ids(copy, "roads") == {"a"}, 0.2)
        Path("west.wkt").write_text(shapely.box(8, 8, 10, 10).wkt)
        wait_until(lambda: ids(copy, "zones") == ids(copy, "roads") == {"far"}, 0.2)
        run.process.terminate()
        assert run.end().said.count("loaded 1 area from west.wkt") == 1


@pytest.mark.parametrize(
    ("options", "words"),
    [
        pytest.param(["--sink=kafka:region.{area}"], "run a job for each table", marks=pytest.mark.kafka),
        pytest.param(["--sink=kafka:west"], "run a job for each table", marks=pytest.mark.kafka),
        (["--sink=file:///west"], "run a job for each table"),
        (["--sink={table}.gpkg"], "each table gets a layer"),
        (["--layer=all"], "put {table} into its name"),
        (["--tables=public.zones"], "cannot stand for {table}"),
        (["--topic=other.{table}", "--until-end"], "the store lists none of them"),
        (["--topic=zones", "--layer={table}"], "the topic is no template"),
        (["--topic=zones", "--tables=zones"], "the topic is no template"),
        (["--sink=absent/west.gpkg"], "its directory does not exist"),
    ],
)
def test_what_cannot_serve_the_tables_is_refused(program, options, words):
    Agency(program).publish("zones", "a")

    program.run("consume", AOI, *options, code=2).says(words)

    assert not list(Path().glob("*.gpkg"))


@pytest.mark.kafka
def test_a_service_continues_the_groups_of_its_earlier_jobs(program):
    agency = Agency(program, has_kafka=True)
    agency.publish("zones", "a")
    agency.publish("roads", "a")

    with web_service() as service:
        agency.consume("--topic", agency.topic("zones"), f"--group={agency.group}-zones", f"--sink={service.url}/zones")
        agency.publish("zones", "a", "b")
        agency.consume(f"--group={agency.group}-{{table}}", f"--sink={service.url}/{{table}}")

    requests = sorted((request.path, request.id) for request in service.requests)
    assert requests == [("/features/roads", "a"), ("/features/zones", "a"), ("/features/zones", "b")]


@pytest.mark.kafka
@pytest.mark.postgis
def test_a_copy_keeps_its_rows_and_their_owner_and_each_table_gets_a_group(program):
    agency, copy = Agency(program, has_kafka=True), PostGis(has_extension=True)
    agency.publish("zones", "a")
    agency.publish("roads", "a")
    options = [f"--group={agency.group}", f"--sink={copy}"]
    agency.consume("--topic", agency.topic("zones"), "--layer=zones", *options)
    written = copy.query("SELECT xmin::text FROM zones")

    run = agency.consume(*options, "--report=json")

    assert {name: entry["consumed"] for name, entry in tables_of(run).items()} == {"zones": 0, "roads": 2}
    assert copy.query("SELECT xmin::text FROM zones") == written
    assert copy.query("SELECT consumer FROM zones UNION ALL SELECT consumer FROM roads") == [(agency.group,)] * 2
    groups = {group.group_id for group in agency.kafka.admin().list_consumer_groups().result(PATIENCE).valid}
    assert {f"{agency.group}.zones", f"{agency.group}.roads"} <= groups


@pytest.mark.kafka
def test_a_deleted_topic_is_named_stops_no_other_and_heals_when_it_returns(program):
    agency, copy = Agency(program, has_kafka=True), GeoPackage("west.gpkg")
    zones, roads = agency.topic("zones"), agency.topic("roads")
    agency.publish("zones", "a")
    agency.publish("roads", "a")

    with program.start("consume", AOI, f"--group={agency.group}", f"--sink={copy}", "--metrics=0") as run:
        wait_until(lambda: ids(copy, "zones") == ids(copy, "roads") == {"a"}, 0.2)
        agency.kafka.delete_topic(zones)
        wait_until(lambda: zones in readiness(run), 0.2)
        assert [gauge(run, "geoclaim_copy_incomplete", topic) for topic in (zones, roads)] == [1, 0]
        agency.publish("roads", "a", "b")
        wait_until(lambda: ids(copy, "roads") == {"a", "b"}, 0.2)

        agency.publish("zones", "c")
        wait_until(lambda: ids(copy, "zones") == {"c"} and readiness(run) == "ready", 0.2)
        wait_until(lambda: gauge(run, "geoclaim_copy_incomplete", zones) == 0, 0.2)
        run.process.terminate()
        run.end().says(f'table{{topic="{zones}"}}: the job of the table has failed')


def test_more_tables_load_the_state_than_have_a_turn_at_once(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    names = [f"t{number}" for number in range(6)]
    for name in names:
        agency.publish(name, name)
        program.run("snapshot", "--topic", agency.topic(name))

    run = agency.consume(f"--sink={copy}", "--from-state")

    assert [ids(copy, name) for name in names] == [{name} for name in names]
    run.says(*(f"{agency.topic(name)}: compared the copy" for name in names))


def test_the_topic_of_a_listener_counts_as_a_table(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    with program.start("publish", "--listen=0", "--topic", agency.topic("warnings")) as run:
        call = Call(int(announced(run, r"http://127\.0\.0\.1:(\d+)")))
        body = json.dumps(feature("storm", HERE)).encode()
        headers = {"Content-Type": "application/geo+json", "Content-Length": len(body)}
        with contextlib.closing(call):
            call.begin("PUT", "/features/storm", headers, body).answer().is_durable()

        agency.consume(f"--sink={copy}")

    assert ids(copy, "warnings") == {"storm"}


def test_a_deleted_geopackage_ends_the_jobs_of_all_tables_and_a_restart_fills_it(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    agency.publish("zones", "a")
    agency.publish("quiet", "a")

    with program.start("consume", AOI, f"--sink={copy}") as run:
        wait_until(lambda: ids(copy, "zones") == ids(copy, "quiet") == {"a"}, 0.2)
        for file in Path().glob("west.gpkg*"):
            file.unlink()
        agency.publish("zones", "a", "b")
        run.end(2).says("deleted or replaced")
    agency.consume(f"--sink={copy}")

    assert (ids(copy, "zones"), ids(copy, "quiet")) == ({"a", "b"}, {"a"})


def test_tables_that_differ_only_in_case_never_share_a_layer(program):
    agency, copy = Agency(program), GeoPackage("west.gpkg")
    for table in ["Zones", "zones", "roads"]:
        agency.publish(table, table)

    agency.consume(f"--sink={copy}", code=2).says("differ only in case")
    assert (ids(copy, "zones"), ids(copy, "roads")) == (None, {"roads"})

    agency.consume(f"--sink={copy}", "--tables=zones,roads")
    assert ids(copy, "zones") == {"zones"}


@pytest.mark.kafka
def test_a_chosen_table_without_a_topic_is_a_failure_until_it_comes(program):
    agency, copy = Agency(program, has_kafka=True), GeoPackage("west.gpkg")
    agency.publish("zones", "a")

    with program.start("consume", AOI, f"--group={agency.group}", f"--sink={copy}", "--tables=zones,later", "--metrics=0") as run:
        wait_until(lambda: ids(copy, "zones") == {"a"} and gauge(run, "geoclaim_copy_incomplete", agency.topic("later")), 0.2)
        agency.publish("later", "b")
        wait_until(lambda: ids(copy, "later") == {"b"}, 0.2)
