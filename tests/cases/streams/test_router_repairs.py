"""How a router goes on after others have changed its group, its topics, its files or its areas."""

import contextlib
import json
import re
import socket
import time
from urllib.error import HTTPError

import pytest
import shapely
from confluent_kafka import Consumer, TopicPartition

from counting_proxy import CountingProxy
from places import fetch
from program import PATIENCE, wait_until
from regional import PARTITIONS, SHORT_SESSION, RoutedTopic, deletion, upsert

pytestmark = pytest.mark.kafka

AREAS = {"west": shapely.box(0, 0, 5, 5), "east": shapely.box(5, 0, 10, 5)}
POINTS = {"west": shapely.Point(1, 1), "east": shapely.Point(9, 1)}
# Enough to reach each partition.
NUMBERS = range(12)
MOVED_OFFSETS = "another consumer or a reset has set the offsets"


@pytest.fixture
def world(program):
    return RoutedTopic(program, AREAS).create()


def change_all(world, event):
    world.send(*(upsert(f"{area}-{number}", event, point) for area, point in POINTS.items() for number in NUMBERS))


def assert_regions_have(world, event):
    for area in world.areas:
        assert world.latest(area) == {f"{area}-{number}": event for number in NUMBERS}, area


def other_member(world):
    """Returns a consumer in the group of the router."""
    settings = {
        "bootstrap.servers": world.brokers,
        "group.id": world.group,
        "partition.assignment.strategy": "cooperative-sticky",
        "heartbeat.interval.ms": 300,
        "auto.commit.interval.ms": 100,
    }
    member = Consumer(settings)
    member.subscribe([world.name])
    return contextlib.closing(member)


def test_offsets_that_others_have_set_cost_no_change(world):
    change_all(world, "first")
    assert MOVED_OFFSETS not in world.route().said

    change_all(world, "taken by a copy")
    world.program.run("consume", "--aoi=0,0,1,1", f"--group={world.group}", "--sink=stdout:", "--until-end")
    assert all(at == end for _, at, end in world.positions())
    assert world.router_status("west")["lag"] is None
    report = world.route("--report=json").says(MOVED_OFFSETS).reports[-1]
    assert report["consumed"] == 0, "a resync consumes no event"
    assert_regions_have(world, "taken by a copy")

    change_all(world, "taken by another router")
    other_sink = [str(argument).replace(".in.", ".other.") for argument in world.router()]
    world.program.run(*other_sink, "--until-end")
    world.route().says(MOVED_OFFSETS)
    assert_regions_have(world, "taken by another router")

    # After a reset to the start, no region gets an old change again.
    before = world.envelopes("west")
    with world.client() as client:
        client.commit(offsets=[TopicPartition(world.name, number, 0) for number in range(PARTITIONS)], asynchronous=False)
    world.route().says(MOVED_OFFSETS)
    assert sorted(map(json.dumps, world.envelopes("west"))) == sorted(map(json.dumps, before))
    assert world.router_status("west")["lag"] == 0


def test_a_router_refuses_a_group_in_which_another_consumer_keeps_partitions(world):
    def wait_beside(member, condition):
        def poll_and_check():
            member.consume(100, 0.1)
            return condition()

        wait_until(poll_and_check, 0)

    change_all(world, "first")
    world.route()
    with other_member(world) as member:
        wait_beside(member, member.assignment)
        with world.program.start(*world.router(), *SHORT_SESSION) as router:
            wait_beside(member, lambda: 0 < len(member.assignment()) < PARTITIONS)
            change_all(world, "second")
            wait_beside(member, router.has_ended)
            router.end(2).says(f"another consumer uses the group {world.group}", "--group")
        # The other member commits nothing further, but still has the partitions whose events it has taken.
        with world.program.start(*world.router(), *SHORT_SESSION, "--until-end") as router:
            wait_beside(member, router.has_ended)
            router.end(2).says("another consumer uses the group")
    world.route().says(MOVED_OFFSETS)
    assert_regions_have(world, "second")


def test_a_recreated_topic_a_damaged_file_and_a_new_group_are_followed(world):
    change_all(world, "first")
    world.route()

    east = world.topic_of("east")
    world.delete_topic(east)
    world.create_plain(east, {"retention.ms": "-1"})
    world.route().says(f"compared topic {east} with the source: sent {len(NUMBERS)} features")
    assert world.copy_of("east") == {f"east-{number}": "first" for number in NUMBERS}

    [record] = world.store.glob(f"state/{east}/route.json")
    intact = record.read_text()
    record.write_text(intact[:20])
    world.consume("east", code=(1, 2)).says("route.json", "restart the router")
    change_all(world, "second")
    world.route()
    assert json.loads(record.read_text())["polygons"] == json.loads(intact)["polygons"]
    assert_regions_have(world, "second")

    del world.areas["east"]
    world.group += "-new"
    change_all(world, "third")
    world.route().says(f"topic {east} gets no further changes")
    assert world.router_status("east")["is_retired"]
    assert_regions_have(world, "third")


def test_running_routers_follow_their_files_and_adopt_the_areas_of_the_last_one(world):
    file = world.program.folder / "regions.geojson"
    file.write_text(world.file_of({"west": AREAS["west"]}).read_text())
    change_all(world, "first")
    with world.program.start(*world.router(areas=file), *SHORT_SESSION) as router:
        world.wait_for(router)
        file.write_text(world.file_of(AREAS).read_text())
        world.wait_until_said(router, f"compared topic {world.topic_of('east')}")
        wait_until(lambda: len(world.latest("east")) == len(NUMBERS), 0.2)
        assert_regions_have(world, "first")

        west_only = world.file_of({"west": AREAS["west"]})
        with world.program.start(*world.router(1, areas=west_only), *SHORT_SESSION) as narrower:
            world.wait_until_said(narrower, "gets no further changes")
            world.wait_until_said(router, "so this one adopts them")
            wait_until(lambda: world.working_members() == 2, 0.2)
            change_all(world, "second")
            world.wait_for(router, narrower)
            assert set(world.latest("east").values()) == {"first"}
            narrower.process.terminate()
            narrower.end()
        assert world.router_status("east")["is_retired"]
        # A reload sets the areas again, although the file has the same content.
        file.touch()
        wait_until(lambda: set(world.latest("east").values()) == {"second"}, 0.2)
        assert_regions_have(world, "second")
        assert not world.router_status("east")["is_retired"]

        router.process.terminate()
        router.end().says(f"the topics {world.topic_of('west')} and {world.topic_of('east')}")


def test_a_deleted_group_makes_no_region_get_an_event_again(world):
    change_all(world, "first")
    change_all(world, "second")
    world.route()
    admin = world.admin()
    admin.delete_consumer_groups([world.group])[world.group].result(PATIENCE)
    change_all(world, "third")
    world.route()
    assert_regions_have(world, "third")
    assert len(world.envelopes("west")) == 3 * len(NUMBERS)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_region_follows_the_source_in_what_it_forgets(world, restarts):
    long_ago = int(time.time() - 40 * 86_400) * 1_000
    point = POINTS["west"]

    def delete_long_ago(*names):
        for name in names:
            world.send(upsert(name, "five", point, version=5), deletion(name, "deleted"), timestamp=long_ago)

    with contextlib.ExitStack() as stack:
        router = None if restarts else stack.enter_context(world.program.start(*world.router(), *SHORT_SESSION))
        route = world.route if restarts else lambda: world.wait_for(router)
        # The second snapshot forgets these deletions, but the region has only just got them.
        delete_long_ago("lower", "same", "unversioned", "moving")
        world.program.run("snapshot")
        delete_long_ago("remembered")
        route()
        assert world.copy_of("west") == {}
        world.program.run("snapshot")
        world.send(
            upsert("lower", "one", point, version=1),
            upsert("same", "five", point, version=5),
            upsert("unversioned", "back", point),
            upsert("moving", "one", point, version=1),
            upsert("remembered", "late", point, version=1),
        )
        route()
        world.program.run("snapshot")
        world.send(
            upsert("lower", "two", point, version=2),
            upsert("lower", "late", point, version=1),
            upsert("unversioned", "one", point, version=1),
            upsert("moving", "two", POINTS["east"], version=2),
        )
        route()
    assert world.copies() == {"west": {"lower": "two", "same": "five", "unversioned": "one"}, "east": {"moving": "two"}}
    world.program.run("export", "source.geojson")
    source = json.loads((world.program.folder / "source.geojson").read_text())["features"]
    assert {feature["id"] for feature in source} == {"pole", "lower", "same", "unversioned", "moving"}


def test_a_router_whose_transaction_reaches_no_broker_shows_that_and_can_be_stopped(world):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    options = [*SHORT_SESSION, "--metrics", address]

    def age():
        metrics = fetch(f"http://{address}/metrics").decode()
        return float(re.search(r"^geoclaim_consumer_oldest_event_age_seconds (.+)", metrics, re.MULTILINE)[1])

    with CountingProxy(world.brokers) as proxy, world.program.start(*world.router(), proxy.option, *options) as router:
        change_all(world, "first")
        world.wait_for(router)
        wait_until(lambda: age() == 0)
        fetch(f"http://{address}/readyz")
        proxy.outage_from = f"{world.group}-0".encode()
        change_all(world, "second")
        wait_until(lambda: proxy.is_down)
        world.wait_until_said(router, "the router makes no progress")
        assert "the router makes no progress" in re.search("stalled for .*", router.output(1))[0]
        assert age() >= 30
        assert re.search(rb"\ngeoclaim_consumer_stalled_seconds [1-9]", fetch(f"http://{address}/metrics"))
        with pytest.raises(HTTPError) as probe:
            fetch(f"http://{address}/readyz")
        assert b"no progress for" in probe.value.read()
        # The request of the transaction times out about now, so the router may or may not have to give it up.
        router.process.terminate()
        router.end()
    world.route()
    assert_regions_have(world, "second")
    assert len(world.envelopes("west")) == 2 * len(NUMBERS)


def test_a_router_that_is_stopped_gives_up_a_request_that_no_broker_answers(world):
    with CountingProxy(world.brokers) as proxy, world.program.start(*world.router(), proxy.option, *SHORT_SESSION) as router:
        change_all(world, "first")
        world.wait_for(router)
        proxy.outage_from = f"{world.group}-0".encode()
        change_all(world, "second")
        wait_until(lambda: proxy.is_down)
        router.process.terminate()
        router.end().says("stopping without an answer of the brokers")
    world.route()
    assert_regions_have(world, "second")
    assert len(world.envelopes("west")) == 2 * len(NUMBERS)
