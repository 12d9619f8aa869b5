"""What regional consumers and readers do when the router changes their area."""

import contextlib
import json
import re
import socket
import sqlite3

import pytest
import shapely

from places import fetch
from program import wait_until
from regional import RoutedTopic, upsert

pytestmark = pytest.mark.kafka

WIDE, NARROW, EAST = shapely.box(0, 0, 8, 5), shapely.box(0, 0, 4, 5), shapely.box(20, 0, 25, 5)
SOURCE = {f"f{it}": shapely.Point(it + 0.5, 1) for it in range(10)}
OUTSIDE, REMOVED = "which does not contain it", "gets no further changes"
INCOMPLETE, ROUTED_AGAIN = "the copy is incomplete", "the router has the areas again"
UNSENT = "has not yet sent all features"


@pytest.fixture
def world(program):
    world = RoutedTopic(program, {"west": WIDE, "east": EAST}).create()
    world.send(*(upsert(name, "first", point) for name, point in SOURCE.items()))
    world.route()
    return world


def within(area):
    return {name for name, point in SOURCE.items() if point.intersects(area)}


def route_west(world, area):
    world.areas = {"east": EAST} | ({"west": area} if area else {})
    world.route()


class RunningCopy:
    """A consumer of the west that follows a file of areas. Lines have the guarantees of a handler."""

    def __init__(self, world, stack, sink, area):
        self.world, self.sink = world, sink
        name = sink.strip(":")
        self.file = world.program.folder / f"areas-of-{name}.geojson"
        self.select(area)
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        names = [f"--topic={world.topic_of('west')}", f"--sink={sink}", f"--group={world.name}-{name}"]
        self.run = stack.enter_context(world.program.start("consume", "--aoi", self.file, *names, "--metrics", self.address))
        world.wait_until_said(self.run, "waiting for events")

    def select(self, area):
        self.file.write_text(self.world.file_of({"west": area}).read_text())

    def ids(self):
        if self.sink == "stdout:":
            lines = self.run.output(0).split("\n")[:-1]
            last = {it["id"]: it for it in map(json.loads, lines)}
            return {name for name, it in last.items() if it["geometry"]}
        with contextlib.closing(sqlite3.connect(self.world.program.folder / self.sink)) as file:
            return {name for [name] in file.execute("SELECT feature_id FROM features")}

    def is_incomplete(self):
        metrics = fetch(f"http://{self.address}/metrics").decode()
        return re.search(r"^geoclaim_copy_incomplete 1", metrics, re.MULTILINE) is not None

    def wait_for(self, area, *, is_incomplete):
        def is_reached():
            assert not self.run.has_ended(), self.run.output(1)
            return self.ids() == within(area) and self.is_incomplete() == is_incomplete

        wait_until(is_reached, 0.2)

    def stop(self, code):
        self.run.process.terminate()
        return self.run.end(code)


@pytest.fixture
def start(world):
    with contextlib.ExitStack() as stack:
        yield lambda area: [RunningCopy(world, stack, sink, area) for sink in ["west.gpkg", "stdout:"]]


def wait_for(copies, area, *, is_incomplete=False):
    for copy in copies:
        copy.wait_for(area, is_incomplete=is_incomplete)


@pytest.mark.parametrize(("area", "words"), [(NARROW, OUTSIDE), (None, REMOVED)], ids=["smaller", "removed"])
def test_a_consumer_that_is_stopped_after_the_router_has_left_its_area_fails(world, start, area, words):
    copies = start(WIDE)
    wait_for(copies, WIDE)
    route_west(world, area)
    for copy in copies:
        copy.stop(1).says(words, INCOMPLETE)


def test_a_consumer_is_incomplete_until_its_area_is_routed_again(world, start):
    copies = start(WIDE)
    wait_for(copies, WIDE)
    route_west(world, NARROW)
    wait_for(copies, NARROW, is_incomplete=True)
    route_west(world, WIDE)
    wait_for(copies, WIDE)
    for copy in copies:
        copy.stop(0).says(OUTSIDE, INCOMPLETE, ROUTED_AGAIN)


def test_a_consumer_outlives_being_enlarged_before_the_router(world, start):
    route_west(world, NARROW)
    copies = start(NARROW)
    wait_for(copies, NARROW)
    for copy in copies:
        copy.select(WIDE)
    wait_for(copies, NARROW, is_incomplete=True)
    route_west(world, WIDE)
    wait_for(copies, WIDE)
    for copy in copies:
        copy.stop(0)


def test_the_documented_order_gives_no_warning(world, start):
    copies = start(WIDE)
    wait_for(copies, WIDE)
    for copy in copies:
        copy.select(NARROW)
    wait_for(copies, NARROW)
    route_west(world, NARROW)
    route_west(world, WIDE)
    for copy in copies:
        copy.select(WIDE)
    wait_for(copies, WIDE)
    for copy in copies:
        assert INCOMPLETE not in copy.stop(0).said


def test_verify_and_export_refuse_an_area_that_is_not_routed(world):
    program, topic = world.program, f"--topic={world.topic_of('west')}"
    verify = ["verify", "west.gpkg", topic, f"--group={world.name}-west"]
    wide, narrow = "--aoi=0,0,8,5", "--aoi=0,0,4,5"

    def exported(*options):
        program.run("export", "west.geojson", topic, *options)
        return {it["id"] for it in json.loads((program.folder / "west.geojson").read_text())["features"]}

    assert set(world.copy_of("west")) == exported(wide) == within(WIDE)
    route_west(world, NARROW)
    for command in [verify, ["export", "west.geojson", topic]]:
        program.run(*command, wide, code=2).says(OUTSIDE)
    program.run(*verify, "--repair", "--aoi", world.file_of({"west": WIDE}), code=2).says(OUTSIDE)
    assert exported(narrow) == exported() == within(NARROW)

    route_west(world, None)
    world.consume("west", shape=NARROW, code=1).says(REMOVED, INCOMPLETE)
    program.run(*verify, narrow, code=1).says(REMOVED)
    program.run("export", "west.geojson", topic, narrow).says(REMOVED)

    program.run("snapshot", topic)
    del program.env["GEOCLAIM_BROKERS"]
    program.run("export", "west.geojson", topic, wide, code=2).says(OUTSIDE)
    assert exported(narrow) == within(NARROW)


def record_without_resync(world, name):
    """Kills a router after it has recorded an area. The broker refuses its session, so it gets no partition."""
    file = world.store / "state" / world.topic_of(name) / "route.json"

    def text():
        return file.read_bytes() if file.exists() else None

    before = text()
    with world.program.start(*world.router(), "-Xsession.timeout.ms=10", "-Xheartbeat.interval.ms=2") as router:
        wait_until(lambda: text() != before)
        router.process.kill()


def test_a_larger_area_counts_only_after_its_resync(world):
    program, topic = world.program, f"--topic={world.topic_of('west')}"
    verify = ["verify", "west.gpkg", topic, f"--group={world.name}-west", "--aoi", world.file_of({"west": WIDE})]
    route_west(world, NARROW)
    world.areas["west"] = WIDE
    record_without_resync(world, "west")

    world.consume("west", code=1).says(UNSENT, INCOMPLETE)
    program.run(*verify, code=1).says(UNSENT)
    program.run("export", "west.geojson", topic, "--aoi=0,0,8,5", code=1).says(UNSENT)
    program.run("export", "west.geojson", topic).says(UNSENT)
    assert world.router_status("west")["lag"] is None
    assert set(world.copy_of("west", copy="narrow", shape=NARROW)) == within(NARROW)

    world.route()
    assert set(world.copy_of("west")) == within(WIDE)
    program.run(*verify)
    assert world.router_status("west")["lag"] == 0


@pytest.mark.parametrize("name", ["new", "west"], ids=["new", "removed before"])
def test_an_added_area_counts_only_after_its_resync(world, name):
    route_west(world, None)
    world.areas[name] = WIDE
    record_without_resync(world, name)
    world.consume(name, code=1).says(UNSENT, INCOMPLETE)
    world.route()
    assert set(world.copy_of(name)) == within(WIDE)


def test_an_area_that_returns_before_any_resync_is_complete(world):
    world.areas["west"] = NARROW
    record_without_resync(world, "west")
    route_west(world, WIDE)
    assert set(world.copy_of("west")) == within(WIDE)


def wait_as_member(client, condition):
    def is_reached():
        client.poll(0.1)
        return condition()

    wait_until(is_reached)


def test_a_larger_area_waits_for_the_partitions_of_other_members(world):
    route_west(world, NARROW)
    # Enough features for each partition to have some.
    more = {f"more{it}": shapely.Point(6, 2) for it in range(30)}
    world.send(*(upsert(name, "first", point) for name, point in more.items()))
    world.route()
    world.areas["west"] = WIDE
    with contextlib.ExitStack() as stack:
        with world.client(**{"partition.assignment.strategy": "cooperative-sticky"}) as idle:
            idle.subscribe([world.name])
            wait_as_member(idle, idle.assignment)
            router = stack.enter_context(world.program.start(*world.router()))
            wait_as_member(idle, lambda: set(world.latest("west")) > within(NARROW))
            assert set(world.latest("west")) < within(WIDE) | set(more)
            world.consume("west", code=1).says(UNSENT)
        wait_until(lambda: router.has_ended() or world.router_status("west")["lag"] == 0, 0.2)
    assert set(world.copy_of("west")) == within(WIDE) | set(more)


def test_a_snapshot_of_a_smaller_area_is_refused(world):
    program, topic = world.program, f"--topic={world.topic_of('west')}"
    export = ["export", "west.geojson", topic, "--aoi=0,0,8,5"]
    route_west(world, NARROW)
    program.run("snapshot", topic)
    folder = world.store / "state" / world.topic_of("west")
    earlier = set(folder.glob("*.json"))
    route_west(world, WIDE)
    # As before a running router writes its next snapshot.
    for manifest in set(folder.glob("*.json")) - earlier:
        manifest.unlink()
    del program.env["GEOCLAIM_BROKERS"]
    program.run(*export, code=1).says("has enlarged the area", "geoclaim snapshot")
    program.run("snapshot", topic, "--brokers", world.brokers)
    program.run(*export)
    features = json.loads((program.folder / "west.geojson").read_text())["features"]
    assert {it["id"] for it in features} == within(WIDE)


def test_a_run_to_the_end_verify_and_export_wait_for_the_router_and_fail_without_it(world):
    verify = ["verify", "west.gpkg", f"--topic={world.topic_of('west')}", f"--group={world.name}-west"]
    export = ["export", "west.geojson", verify[2]]
    world.send(*(upsert(name, "second", point) for name, point in SOURCE.items()))

    with world.program.start(*export) as waiting:
        world.wait_until_said(waiting, f"the router has yet to read {len(SOURCE)} records")
        world.program.env["GEOCLAIM_TEST_SPEED"] = "1000"
        behind = "the router has not read its source to the end"
        world.consume("west", code=1).says(behind)
        world.program.run(*verify, "--aoi", world.file_of({"west": WIDE}), code=1).says(behind)
        world.program.run(*export, code=1).says(behind)
        world.route()
        waiting.end()

    features = json.loads((world.program.folder / "west.geojson").read_text())["features"]
    assert {it["properties"]["event"] for it in features} == {"second"}
    assert set(world.copy_of("west").values()) == {"second"}
