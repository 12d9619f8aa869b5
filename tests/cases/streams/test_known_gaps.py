"""What a job knows against its result sets its status and its gauge, for as long as it is true."""

import json
import re
import signal
import time
from pathlib import Path

import pytest
import shapely
from confluent_kafka import OFFSET_END, TopicPartition

from copies import PostGis
from followed_table import Zones, following, spot
from listener import metrics_url
from places import fetch
from program import wait_until
from regional import PARTITIONS, RoutedTopic, feature, upsert
from web_service import web_service

HERE = shapely.Point(1, 1)
CONSUME = ["consume", "--aoi=0,0,4,4"]
LOCAL = "--local=data"


def wait_for_gauge(run, value):
    url = metrics_url(run)

    def has_value():
        assert not run.has_ended(), run.output(1)
        return re.search(rf"^geoclaim_copy_incomplete {value}$", fetch(f"{url}/metrics").decode(), re.MULTILINE)

    wait_until(has_value, 0.2)


def send(world, *names):
    world.send(*(upsert(name, name, HERE) for name in names))


def expire(world):
    world.delete_records([TopicPartition(world.name, number, OFFSET_END) for number in range(PARTITIONS)])


def publish(program, *features, options=(), code=0):
    Path("input.geojsonl").write_text("".join(f"{json.dumps(it)}\n" for it in features))
    return program.run("publish", "input.geojsonl", LOCAL, "--delete-missing", *options, code=code)


@pytest.fixture
def plain(program):
    world = RoutedTopic(program, {})
    world.store.mkdir()
    world.create_plain(world.name)
    return world


@pytest.mark.postgis
def test_a_copy_is_incomplete_while_a_view_keeps_a_column_from_taking_a_value(program):
    copy = PostGis(has_extension=True)
    options = ["--aoi=0,0,4,4", LOCAL, f"--sink={copy}"]
    publish(program, feature("a", HERE, code="2024-05-01"))
    program.run("consume", *options, "--until-end")
    copy.execute("CREATE VIEW years AS SELECT extract(year FROM code) FROM features")
    publish(program, feature("a", HERE, code="A-17"))

    for _ in range(2):
        program.run("consume", *options, "--until-end", code=1).says("a column lacks values")
    program.run("verify", *options, code=1).answers("the column code lacks values")
    [report] = program.run("verify", *options, "--repair", "--report=json", code=1).reports
    assert [(flaw["column"], flaw["lacks_values"]) for flaw in report["column_flaws"]] == [("code", True)]

    with program.start("consume", *options, "--metrics=0") as run:
        wait_for_gauge(run, 1)
        copy.execute("DROP VIEW years")
        wait_for_gauge(run, 0)
        run.process.terminate()
        run.end()
    assert copy.query("SELECT code FROM features") == [("A-17",)]
    program.run("verify", *options)


@pytest.mark.kafka
@pytest.mark.parametrize(("settings", "has_state"), [({}, True), ({"cleanup.policy": "compact"}, False)])
def test_a_publisher_begins_a_state_in_an_unused_topic_that_keeps_its_records(program, settings, has_state):
    world = RoutedTopic(program, {})
    world.store.mkdir()
    world.create_plain(world.name, {"retention.ms": "-1"} | settings)
    world.publish([feature("a", HERE)])
    assert bool(list(world.store.glob("state/*/*.json"))) == has_state


@pytest.mark.kafka
@pytest.mark.parametrize("kind", ["gpkg", "lines", "service", "topic"])
def test_expired_records_of_a_plain_topic_leave_a_sink_incomplete_until_they_are_accepted(program, plain, kind):
    send(plain, "lost")
    expire(plain)
    send(plain, "left")

    with web_service() as service:
        sink = {"gpkg": "a.gpkg", "lines": "stdout:", "service": service.url, "topic": f"kafka:{plain.name}-out"}[kind]
        consume = [*CONSUME, f"--sink={sink}", f"--group={plain.group}", "--until-end", "--report=json"]
        consume += ["--create-topic"] if kind == "topic" else []
        for _ in range(2):
            program.run(*consume, code=1).says("has deleted events that this sink has not got", "--accept-expired")
        program.run(*consume, "--accept-expired")
        program.run(*consume)


def pause_while(run, world, action):
    """Lets a running job miss the records that `action` sends, and the answer to its open fetch."""
    run.process.send_signal(signal.SIGSTOP)
    send(world, *(f"fetched-{number}" for number in range(9)))
    # The broker collects records for that fetch for 50 ms, and must not add those of the action.
    time.sleep(1)
    action()
    expire(world)
    send(world, "last")
    run.process.send_signal(signal.SIGCONT)


MISSED = [f"missed-{number}" for number in range(9)]


@pytest.mark.kafka
def test_a_running_job_notices_that_a_plain_topic_has_deleted_records_ahead_of_it(program, plain):
    send(plain, "first")
    with program.start(*CONSUME, "--sink=stdout:", f"--group={plain.group}", "--metrics=0") as run:
        wait_until(lambda: "first" in run.output(0))
        pause_while(run, plain, lambda: send(plain, *MISSED))
        wait_for_gauge(run, 1)
        wait_until(lambda: "last" in run.output(0))
        run.process.terminate()
        run.end(1).says("--accept-expired")


@pytest.mark.kafka
def test_a_running_kafka_sink_takes_the_records_that_it_has_missed_from_the_state(program):
    world = RoutedTopic(program, {}).create()
    output = f"{world.name}-out"
    send(world, "first")

    with program.start(*CONSUME, f"--sink=kafka:{output}", "--create-topic", f"--group={world.group}") as run:
        world.wait_for(run)
        pause_while(run, world, lambda: (send(world, *MISSED), program.run("snapshot")))
        wait_until(lambda: b"last" in [record.key() for record in world.records(output)], 0.5)
        run.process.terminate()
        run.end()

    names = [record.key().decode() for record in world.records(output)]
    assert sorted(names) == sorted(["first", "last", *MISSED, *(f"fetched-{number}" for number in range(9))])


@pytest.mark.kafka
def test_a_running_consumer_is_incomplete_while_its_router_stays_behind(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4)}).create()
    world.route()
    send(world, "a")
    program.env["GEOCLAIM_TEST_SPEED"] = "100"

    with program.start(
        *CONSUME, f"--topic={world.topic_of('west')}", "--sink=a.gpkg", f"--group={world.name}", "--metrics=0"
    ) as run:
        wait_for_gauge(run, 1)
        world.route()
        wait_for_gauge(run, 0)
        run.process.terminate()
        run.end().says("check that the router runs")


def test_a_correction_without_a_new_version_fails_after_the_other_changes_are_sent(program):
    versioned = ["--version-property=edit"]
    publish(program, *(feature(name, HERE, edit=2, size=1) for name in "abcd"), options=versioned)
    older, corrected, edited = (feature(name, HERE, edit=edit, size=2) for name, edit in [("a", 1), ("b", 2), ("c", 3)])

    publish(program, older, corrected, edited, options=versioned, code=1).says('1 of the features, such as "b"', "same version")

    lines = program.run(*CONSUME, LOCAL, "--sink=stdout:", "--until-end").reports
    sizes = {line["id"]: line["properties"] and line["properties"]["size"] for line in lines}
    assert sizes == {"a": 1, "b": 1, "c": 2, "d": None}


@pytest.mark.postgis
def test_a_follower_that_has_rejected_a_row_stops_with_1(program):
    zones = Zones()
    zones.execute(f"INSERT INTO zones VALUES (1, 'good', {spot()}), (2, 'far', {spot(1, 947)})")
    with following(program, zones, LOCAL) as follower:
        wait_until(lambda: follower.gauge("rejected_rows") == 1)
        assert follower.stop(code=1)["rejected"] == 1
        follower.run.says("in 1 row that cannot be published")
