"""The acts of the runbook, with running routers."""

import contextlib
import json
import time

import pytest
import shapely
from confluent_kafka import TopicPartition

from program import PATIENCE, wait_until
from regional import PARTITIONS, SHORT_SESSION, RoutedTopic, deletion, feature, upsert
from regional_handlers import RegionalHandlers

pytestmark = pytest.mark.kafka

AREAS = {"west": shapely.box(0, 0, 5, 5), "east": shapely.box(5, 0, 10, 5)}
WEST, EAST = shapely.Point(1, 1), shapely.Point(9, 1)
NAMES = [f"f{it}" for it in range(24)]
REFILLING = "for a regional topic, run its router instead"
STRAY = "in an unexpected partition"


@pytest.fixture
def world(program):
    return RoutedTopic(program, AREAS).create()


@pytest.fixture
def start(world):
    with contextlib.ExitStack() as stack:
        yield lambda *args: stack.enter_context(world.program.start(*world.router(*args), *SHORT_SESSION))


def move(world, event, point, names=NAMES):
    world.send(*(upsert(name, event, point) for name in names))
    return dict.fromkeys(names, event)


def wait_for_work(world, routers):
    for router in routers:
        world.wait_until_said(router, "waiting for events")
    wait_until(lambda: world.working_members() == len(routers), 0.2)
    world.wait_for(*routers)


def stop(router):
    router.process.terminate()
    return router.end()


def test_two_routers_refill_a_topic_that_is_deleted_under_a_write_or_recreated_while_they_are_idle(world, start):
    topic = world.topic_of("east")
    east = move(world, "first", EAST)
    routers = [start(0), start(1)]
    wait_for_work(world, routers)
    assert world.copy_of("east") == east

    world.delete_topic(topic)
    west = move(world, "second", WEST, NAMES[:12])
    east = dict.fromkeys(NAMES[12:], "first")
    world.wait_for_refill("east", *routers)
    assert world.copies() == {"west": west, "east": east}

    world.recreate_topic(topic)
    world.wait_for_refill("east", *routers)
    assert world.latest("east") == world.copy_of("east") == east
    assert f"topic {topic} was deleted" in "".join(stop(it).said for it in routers)


@pytest.mark.parametrize("is_swept", [True, False])
def test_a_new_group_ends_right_if_a_recreated_topic_has_records_for_another_number_of_partitions(world, is_swept):
    topic = world.topic_of("east")
    east = move(world, "first", EAST)
    world.route()
    if is_swept:
        [first_snapshot] = world.store.glob("state/*east*/0.json")
        first_snapshot.unlink()
    world.recreate_topic(topic)
    # As from a router that still knows the topic with one partition. The first records delay its readers.
    for name in [*map(str, range(2_000)), *NAMES]:
        world.producer.produce(topic, json.dumps(deletion(name, "misplaced")), name, partition=0)
    assert world.producer.flush(PATIENCE) == 0
    world.route()
    handlers = RegionalHandlers(world, "east")
    with handlers.member("--until-end") as run:
        run.end()
    assert handlers.table() == east
    assert STRAY not in run.said, "the group must not need a single member"


def test_the_advice_for_a_regional_topic_that_has_lost_records_works(world):
    program, topic = world.program, world.topic_of("east")
    east = move(world, "first", EAST)
    world.route()
    assert world.copy_of("east") == east
    (program.folder / "one.geojson").write_text(json.dumps(feature("one", EAST)))
    publish = ["publish", "one.geojson", f"--topic={topic}"]
    program.run(*publish, code=2).says("a router feeds it", f"publish to topic {world.name}")

    # It is recreated with the default retention, and has a record and a snapshot before the router starts.
    world.delete_topic(topic)
    world.create_plain(topic)
    world.send_bytes("stray", json.dumps(upsert("stray", "stray", EAST)), topic=topic)
    world.consume("east", code=1).says(REFILLING)
    program.run("sweep")
    program.run("audit", code=1).answers(REFILLING)
    program.run(*publish, "--delete-missing", code=2).says("a router feeds it")
    world.route().says(f"the broker may delete records of topic {topic}")
    assert world.copy_of("east") == east

    # That retention deletes a record that no snapshot has.
    world.send_bytes("stray", json.dumps(upsert("stray", "expired", EAST)), topic=topic)
    world.delete_records([TopicPartition(topic, it, -1) for it in range(PARTITIONS)])
    program.run("sweep", code=(1, 2)).says(REFILLING)
    world.route(code=2).says(topic, "retention.ms", "delete it")
    world.delete_topic(topic)
    program.run("status", f"--topic={topic}", code=1).says(f"run the router of {world.name}")
    world.route()
    assert world.copy_of("east") == east
    program.run("sweep")

    del world.areas["east"]
    world.route()
    program.run(*publish)


def test_a_handler_whose_regional_topic_is_deleted_names_the_router(world):
    topic = world.topic_of("east")
    move(world, "first", EAST, ["one"])
    world.route()
    with world.program.start("consume", f"--topic={topic}", f"--group={topic}", "--aoi=5,0,10,5", "--sink=stdout:") as handler:
        wait_until(lambda: "first" in handler.output(0))
        world.delete_topic(topic)
        assert "allow this client to write" not in handler.end(2).says(f"run the router of {world.name}").said


def test_a_router_that_is_refused_leaves_the_route_as_it_is(world):
    west = move(world, "first", WEST)
    world.route()
    world.create_plain(world.topic_of("north"))
    world.areas = {"west": shapely.box(0, 0, 5, 2), "north": shapely.box(0, 2, 5, 5)}
    world.route(code=2).says("retention.ms")
    world.create_plain(world.topic_of("small"), {"retention.ms": "-1", "max.message.bytes": "5000"})
    world.areas["small"] = world.areas.pop("north")
    world.route(code=2).says("only 5000 bytes", "max.message.bytes")
    assert world.copy_of("west", shape=AREAS["west"]) == west


def test_a_dead_letter_of_a_regional_topic_can_be_redriven(world):
    envelope = world.stored(upsert("a", "first", EAST))
    (world.store / envelope["body_key"]).write_text("damaged")
    world.send(envelope)
    world.route()
    assert world.copy_of("east", code=1) == {}
    world.stored(upsert("a", "first", EAST))
    world.program.run("redrive", "--send", f"--topic={world.topic_of('east')}")
    assert [it["feature_id"] for it in world.envelopes("east")] == ["a", "a"]
    assert world.copy_of("east") == {"a": "first"}


def test_an_added_partition_causes_one_resync_and_restarts_and_stray_records_cause_none(world, start):
    move(world, "first", WEST)
    world.route()
    added = time.monotonic()
    world.add_partition(world.name)
    routers = [start(0), start(1)]
    # A writer may use the old partitions for ten seconds.
    time.sleep(max(0, added + 8 - time.monotonic()))
    move(world, "in the old partition", EAST)
    wait_for_work(world, routers)
    world.renew_producer()
    west = move(world, "in the new partition", WEST)
    world.wait_for(*routers)
    assert world.copies() == {"west": west, "east": {}}

    before = world.checkpoints()
    world.program.run("snapshot")
    for restart in range(10):
        assert STRAY not in stop(routers[restart % 2]).said
        move(world, f"restart {restart}", WEST)
        routers[restart % 2] = start(restart % 2)
        wait_for_work(world, routers)
    stop(routers.pop())
    for partition in range(PARTITIONS):
        world.producer.produce(world.name, json.dumps(upsert("stray", str(partition), EAST)), "stray", partition)
        assert world.producer.flush(PATIENCE) == 0
        world.wait_for(*routers)
    assert stop(routers[0]).said.count(STRAY) == 1
    assert len(before) == PARTITIONS + 1 and world.checkpoints() == before
    assert sum(it["event_id"].startswith("restart") for it in world.envelopes("west")) == 10 * len(NAMES)


def test_a_takeover_remembers_the_events_of_a_feature_in_its_old_partition(world):
    move(world, "first", WEST)
    world.add_partition(world.name)
    world.renew_producer()
    east = move(world, "second", EAST)
    world.route()
    move(world, "first", WEST)
    world.route()
    assert (world.latest("west"), world.latest("east")) == ({}, east)


def test_areas_without_ids_keep_their_numbers_and_a_new_group_stops_the_old_one(world, start):
    file = world.program.folder / "unnamed.geojson"
    file.write_text(json.dumps([it.bounds for it in AREAS.values()]))
    router = start(0, file)
    world.wait_until_said(router, "give each area the property id or name")
    wait_for_work(world, [router])

    file.write_text(json.dumps([AREAS["east"].bounds]))
    refusal = "cannot route the area number 1: it has the polygons of the former number 2"
    world.wait_until_said(router, refusal)
    world.program.run(*world.router(1, file), "--until-end", code=2).says(refusal)
    east = move(world, "first", EAST)
    world.wait_for(router)
    assert (world.latest("1"), world.latest("2")) == ({}, east)

    world.areas = {"2": AREAS["east"]}
    old_group, world.group = world.group, f"{world.group}-new"
    assert "their positions" not in world.route().says(f"topic {world.topic_of('1')} gets no further changes").said
    router.end(2).says(f"cannot go on in the group {old_group}")
    assert world.latest("2") == east
