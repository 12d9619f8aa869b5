"""`erase` leaves only the present state of a topic, or names what is left."""

import contextlib
import json
import os
import signal
import threading

import pytest
import shapely
from confluent_kafka.admin import ConfigResource

from copies import GeoPackage
from erasure import (
    ANNOUNCEMENT,
    PRIVATE,
    SHORT_TIMES,
    TrimmedTopic,
    body_keys,
    erase,
    files_in,
    files_with,
    stored_keys,
    topics_with,
    zone,
)
from followed_table import Zones, following, handling, spot
from handler_group import HandlerGroup
from judged import PLACES, JudgedTopic, points
from listener import EVERYWHERE, Stream, listening, point
from places import fetch
from program import PATIENCE, wait_until
from regional import SCALED, upsert
from store_proxy import StoreProxy

WEST = shapely.box(0, 0, 5, 5)
kafka = pytest.mark.kafka


@pytest.fixture
def world(program):
    return TrimmedTopic(program, {"west": WEST}).create()


def plant(publish):
    """Publishes the value in a small feature, in a large one, and in a patch. Two other features stay."""
    publish([point("station", event="1", phone=PRIVATE), zone("zone", event="1", phone=PRIVATE), zone("coast", event="1")])
    publish([point("mill", event="1"), zone("lake", event="1"), zone("coast", event="2", phone=PRIVATE)], "--patches")


def fail_on_bodies(program, store, *options):
    """Runs a consumer that finds no body, and so writes a dead letter for each large feature."""
    (store / "geom").rename(program.folder / "aside")
    (store / "geom").mkdir()
    program.run("consume", "--aoi=0,0,5,5", "--sink=failed.gpkg", "--fresh-window=0s", "--until-end", *options, code=1)
    (program.folder / "aside").rename(store / "geom")


DELETIONS = ["publish", "--delete=station", "--delete=zone", "--delete=coast"]
PRESENT = {"mill": "1", "lake": "1"}


@kafka
def test_no_record_and_no_object_has_an_erased_value_and_stopped_groups_end_right(world):
    program, region = world.program, world.topic_of("west")
    letters, regional_letters = f"{world.name}.dead-letters", f"{region}.dead-letters"
    plant(world.publish)
    world.send_bytes("note", f"no envelope: {PRIVATE}")
    world.route(code=(0, 1))
    handler = HandlerGroup(world, region, "handler")
    with handler.consumer(WEST.wkt, "--until-end") as run:
        run.end()
    assert world.copy_of("west").keys() == handler.rows().keys() == {"station", "zone", "coast", *PRESENT}
    fail_on_bodies(program, world.store, f"--topic={region}", f"--group={world.name}-failed")
    program.run("snapshot")
    program.run("snapshot", f"--topic={region}")
    assert topics_with(PRIVATE, world) >= {world.name, region, letters}
    assert {name.rsplit(".")[-1] for name in files_with(PRIVATE, world.store)} >= {"parquet", "patch"}

    with program.start(*world.router()) as router:
        world.wait_for(router)
        wait_until(world.working_members, 0.2)
        program.run(*DELETIONS)
        report = erase(world).reports[-1]
        world.publish([point("later", event="1")])
        world.wait_for(router)

    assert not topics_with(PRIVATE, world)
    assert not files_with(PRIVATE, world.store)
    assert len(stored_keys(world.store)) == 1 and stored_keys(world.store) == body_keys(world)
    assert {record.key() for record in world.records(regional_letters)} == {b"lake"}
    assert (report["bodies"], report["left"]) == (3, [])
    assert {handler.group, f"{world.name}-west"} <= set(report["stopped_groups"])

    with handler.consumer(WEST.wkt, "--until-end") as run:
        run.end()
    expected = PRESENT | {"later": "1"}
    assert handler.rows() == expected
    assert world.copy_of("west") == expected
    assert world.copy_of("west", copy="new") == expected
    assert program.run("redrive", f"--topic={region}", "--send", "--report=json").reports[-1]["sent"] == 1


def test_no_byte_of_a_local_directory_has_an_erased_value_and_stopped_groups_end_right(program):
    topic, feed = JudgedTopic(program, "local"), program.folder / "feed"
    lines = []

    def handle(group):
        lines.extend(program.run("consume", EVERYWHERE, "--sink=stdout:", f"--group={group}", "--until-end").reports)
        return {
            name: line["properties"]["event"] for name, line in {line["id"]: line for line in lines}.items() if line["geometry"]
        }

    def copy(name):
        program.run("consume", EVERYWHERE, f"--sink={name}.gpkg", f"--group={name}", "--until-end")
        return {name for [name] in GeoPackage(f"{name}.gpkg").query("SELECT feature_id FROM features")}

    # So many records make a compressed block.
    topic.publish(points(range(200), event="1", phone=PRIVATE))
    plant(topic.publish)
    assert len(handle("handler")) == len(copy("copy")) == 205
    fail_on_bodies(program, topic.store, "--group=failed")
    program.run(*DELETIONS, *(f"--delete=p{number}" for number in range(200)))
    assert copy("current") == PRESENT.keys()
    assert {name.rsplit(".")[-1] for name in files_with(PRIVATE, feed)} >= {"topic", "patch"}

    report = program.run("erase", "--delete", "--report=json").reports[-1]

    assert not files_with(PRIVATE, feed)
    assert (report["bodies"], report["dead_letters"], report["stopped_groups"]) == (3, 3, ["copy", "failed", "handler"])
    assert [line["feature_id"] for line in program.run("inspect", "--json", "--topic=features.dead-letters").reports] == ["lake"]
    assert handle("handler") == PRESENT
    assert copy("copy") == copy("current") == copy("new") == PRESENT.keys()

    topic.publish([point("later", event="1")])
    assert handle("handler").keys() == copy("current") == {"later", *PRESENT}


def test_an_outdated_last_record_of_a_local_topic_is_erased_beside_a_running_consumer(program):
    topic, feed = JudgedTopic(program, "local"), program.folder / "feed"
    topic.publish([point("station", version=2)], "--version-property=version")

    with program.start("consume", EVERYWHERE, "--sink=stdout:") as consumer:
        wait_until(lambda: '"station"' in consumer.output(0))
        with listening(program) as listener:
            listener.put(point("station", phone=PRIVATE), {"ce-version": "1"}).is_durable()
            program.run("erase", "--delete", code=1).says("a publisher is writing")
        assert files_with(PRIVATE, feed)

        program.run("erase", "--delete")

        assert not files_with(PRIVATE, feed)
        topic.publish([point("later")])
        wait_until(lambda: consumer.has_ended() or '"later"' in consumer.output(0))
        assert not consumer.has_ended(), consumer.output(1)
    assert topic.table() == {"station": {"version": 2}, "later": {}}


@pytest.mark.parametrize("place", PLACES)
def test_without_delete_it_only_says_what_it_would_do(program, place):
    topic = JudgedTopic(program, place)
    plant(topic.publish)
    program.run(*DELETIONS)
    before = topic.written(), files_in(topic.store)

    program.run("erase").answers("would erase 9 records", "give --delete")

    assert (topic.written(), files_in(topic.store)) == before


@pytest.mark.parametrize("place", PLACES)
def test_a_body_that_another_topic_needs_is_named_until_it_is_gone(program, place):
    topic = JudgedTopic(program, place)
    other = "other" if place == "local" else f"{topic.kafka.name}-other"
    command = ["erase", "--delete", *SHORT_TIMES]
    for options in [[], [f"--topic={other}"]]:
        topic.publish([zone("zone", phone=PRIVATE), point("mill")], *options)
    program.run("publish", "--delete=zone")
    [body] = topic.store.glob("geom/*/*")
    snapshots_of_other = sorted(topic.store.glob(f"state/{other}*/*"))

    # The second run no longer finds the body in a record of the topic.
    for _ in range(2):
        program.run(*command, code=1).says(body.name[:64], f"topic {other} needs it")
    assert body.exists() and sorted(topic.store.glob(f"state/{other}*/*")) == snapshots_of_other

    program.run("publish", "--delete=zone", f"--topic={other}")
    erase(topic, f"--topic={other}")
    program.run(*command)
    assert not files_with(PRIVATE, topic.store) and not list(topic.store.glob("sweep/erasing/*"))


@kafka
def test_other_topics_of_the_store_keep_their_past_and_their_letters(world):
    program, shared = world.program, f"{world.name}-letters"
    other, plain = f"{world.name}-other", f"{world.name}-plain"
    world.create_plain(plain, {"retention.ms": "-1", "cleanup.policy": "compact"})
    world.publish([zone("plain")], f"--topic={plain}")
    for edit in range(3):
        world.publish([zone("zone", edit=edit)], f"--topic={other}", "--create-topic", "--partitions=1")
    program.run("push", "input.geojsonl", f"--topic={world.name}-dataset", "--create-topic")
    world.publish([zone("zone", phone=PRIVATE)])
    for topic in [world.name, other]:
        fail_on_bodies(
            program, world.store, f"--topic={topic}", f"--group={topic}", f"--layer={topic[-5:]}", f"--dead-letter-topic={shared}"
        )
    program.run("publish", "--delete=zone")
    bodies, snapshots = stored_keys(world.store), files_in(world.store / "state" / other)
    letters = [record.value() for record in world.records(shared) if ("geoclaim.topic", other.encode()) in record.headers()]

    report = erase(world).reports[-1]

    assert (report["bodies"], report["dead_letters"]) == (1, 1)
    assert len(bodies - stored_keys(world.store)) == 1 and not files_with(PRIVATE, world.store)
    assert files_in(world.store / "state" / other) == snapshots and len(world.records(other)) == 3
    assert letters and [record.value() for record in world.records(shared)] == letters


@kafka
def test_a_stopped_router_and_a_removed_area_are_named(world):
    world.areas["east"] = shapely.box(5, 0, 9, 5)
    world.publish([point("station", event="1", phone=PRIVATE), point("mill", event="1")])
    world.route()
    world.program.run("publish", "--delete=station")

    erase(world, code=1).says(world.group, "is stopped", world.topic_of("west"))
    assert not topics_with(PRIVATE, world)
    assert {name.split("/")[1] for name in files_with(PRIVATE, world.store)} == {world.topic_of("west")}

    del world.areas["east"]
    world.route()
    [left] = erase(world, code=1).reports[-1]["left"]
    assert world.topic_of("east") in left and "no longer has the area" in left
    assert not topics_with(PRIVATE, world) and not files_with(PRIVATE, world.store)
    assert world.copy_of("west") == {"mill": "1"}


@kafka
def test_it_waits_for_a_running_group_which_then_gets_each_event(world):
    program, handler = world.program, HandlerGroup(world, world.name, "handler")
    world.send(upsert("station", "1", shapely.Point(1, 1)))

    with handler.consumer(WEST.wkt, "-Xsession.timeout.ms=45000") as member:
        world.wait_for(member, group=handler.group)
        member.process.send_signal(signal.SIGSTOP)
        world.send(*(upsert("station", event, shapely.Point(1, 1)) for event in "23"))
        with program.start("erase", "--delete", "--report=json") as run:
            world.wait_until_said(run, f"waiting until the group {handler.group} has read")
            assert len(world.records(world.name)) == 4
            member.process.send_signal(signal.SIGCONT)
            assert run.end().reports[-1]["stopped_groups"] == []

        assert not world.records(world.name)
        # An id of the source makes the member look into the index of its snapshot, which is gone.
        world.send(upsert("station", "2", shapely.Point(1, 1)), upsert("pole", "4", shapely.Point(1, 1)))
        world.wait_for(member, group=handler.group)
    assert [line["properties"]["event"] for line in handler.changes()] == ["1", "2", "3", "4"]


@kafka
def test_with_default_times_it_announces_the_least_boundary_and_a_sweep_heals_a_kill(world):
    program = world.program
    world.publish([zone("zone")])
    program.run("publish", "--delete=zone")
    program.run("sweep")
    usual = (world.store / ANNOUNCEMENT).read_bytes()

    with program.start("erase", "--delete", "--lease=7s") as run:
        world.wait_until_said(run, "waiting 1202 s")
        program.run("sweep", "--delete", code=1).says("another sweep")
    announced = json.loads((world.store / ANNOUNCEMENT).read_text())
    assert (announced["boundary_seconds"], announced["timing"]["grace_seconds"]) == (1200, 910)

    wait_until(lambda: program.run("sweep", "--lease=7s", code=(0, 1)).code == 0, 2)
    assert json.loads((world.store / ANNOUNCEMENT).read_text())["timing"] == json.loads(usual)["timing"]
    assert len(stored_keys(world.store)) == 1


@kafka
def test_it_deletes_nothing_without_the_evidence_of_a_sweep(world):
    program, other = world.program, f"{world.name}-other"
    world.publish([point("mill")], f"--topic={other}", "--create-topic", "--partitions=1")
    world.publish([zone("zone")])
    program.run("publish", "--delete=zone")

    world.send_bytes("note", "no envelope", topic=other)
    erase(world, code=1).says(f"{other}/0/1", "--ignore-record")
    world.delete_topic(other)
    erase(world, code=1).says(other, "--forget-topic")
    assert len(world.records(world.name)) == 3 and len(stored_keys(world.store)) == 1

    program.run("sweep", f"--forget-topic={other}", *SCALED)
    assert erase(world).reports[-1]["bodies"] == 1


@kafka
def test_a_template_a_plain_topic_and_an_incomplete_one_are_refused(world):
    plain = f"{world.name}-plain"
    world.create_plain(plain)
    world.publish([point("mill")], f"--topic={plain}")
    erase(world, "--topic=agency.{table}", code=2).says("template", "each table")
    erase(world, f"--topic={plain}", code=2).says("it is plain")

    world.recreate_topic(world.name)
    world.send(upsert("mill", "1", shapely.Point(1, 1)))
    erase(world, code=1).says("its state is incomplete")
    assert len(world.records(plain)) == len(world.records(world.name)) == 1


@kafka
def test_each_new_topic_bounds_the_age_of_a_segment(world):
    world.route()

    for topic in [world.name, world.topic_of("west"), f"{world.name}.dead-letters"]:
        [settings] = world.admin().describe_configs([ConfigResource("topic", topic)]).values()
        assert settings.result(PATIENCE)["segment.ms"].value == "86400000"


@pytest.mark.postgis
@pytest.mark.parametrize("place", PLACES)
def test_a_corrected_value_is_erased_beside_a_follower_and_a_handler(program, place):
    topic, zones = JudgedTopic(program, place), Zones()
    zones.execute(f"INSERT INTO zones VALUES (1, '{PRIVATE}', {spot()}), (2, 'mill', {spot()}), (3, 'farm', {spot()})")

    with following(program, zones.url, "--max-delete=100%", *topic.options) as follower:
        follower.wait_for_log("compared the whole table")
        with handling(program) as handler:
            zones.execute("UPDATE zones SET name = 'corrected' WHERE id = 1")
            handler.wait_for(zones.region(), follower)
            follower.wait_for_rounds()
            program.run("snapshot")

            program.run("erase", "--delete")

            assert not files_with(PRIVATE, program.folder)
            zones.execute(f"DELETE FROM zones WHERE id = 2; UPDATE zones SET geom = {spot(2, 2)} WHERE id = 3")
            handler.wait_for(zones.region(), follower)
        follower.stop()
    assert topic.table().keys() == {"1", "3"}
    assert PRIVATE not in topic.written()[0]


@kafka
@pytest.mark.parametrize("has_state", [True, False], ids=["with_a_state", "plain"])
def test_a_topic_that_is_named_for_the_dead_letters_by_mistake_keeps_its_records(world, has_state):
    other = f"{world.name}-other"
    world.create_plain(other, {"retention.ms": "-1"} if has_state else {})
    world.publish(points(range(3)), f"--topic={other}")

    erase(world, f"--dead-letter-topic={other}", code=1).says(f"the dead letters in topic {other}")

    assert len(world.records(other)) == 3


@kafka
def test_a_damaged_route_does_not_hide_its_region(world):
    world.route()
    (world.store / "state" / world.topic_of("west") / "route.json").write_text("{")

    erase(world, code=1).says(f"restart the router of {world.topic_of('west')}")


@contextlib.contextmanager
def losing_its_snapshot(program, args, method="GET", before_erase=()):
    """Starts a job, whose first such request for a part of an index waits until an erase has ended."""
    is_asked, is_erased = threading.Event(), threading.Event()

    class HoldingProxy(StoreProxy):
        def note(self, request_method, path):
            if request_method == method and "/index-" in path:
                self.index_parts.append(path)
                is_asked.set()
                is_erased.wait(PATIENCE)

    with HoldingProxy(program) as proxy, proxy.program.start(*args) as run:
        assert is_asked.wait(PATIENCE)
        if before_erase:
            program.run(*before_erase)
        program.run("erase", "--delete")
        is_erased.set()
        run.index_parts = proxy.index_parts
        yield run


@kafka
@pytest.mark.s3
def test_a_copy_whose_snapshot_is_erased_during_its_load_begins_again(program):
    world, copy = Stream(program, has_bucket=True), GeoPackage("copy.gpkg")
    consume = ["consume", "--aoi=0,0,5,5", f"--sink={copy}", f"--group={world.name}"]
    world.publish([point("station"), point("mill")])
    program.run(*consume, "--until-end")
    program.run("publish", "--delete=station")
    program.run("erase", "--delete")

    with losing_its_snapshot(program, consume) as run:
        wait_until(lambda: run.has_ended() or copy.query("SELECT feature_id FROM features") == [("mill",)], 0.2)
        assert not run.has_ended(), run.output(1)


@kafka
@pytest.mark.s3
def test_a_router_whose_snapshot_is_erased_during_its_start_begins_again(program):
    world = Stream(program, has_bucket=True)
    world.areas = {"west": WEST}
    world.publish([point("mill", event="1")])
    program.run("snapshot")
    world.route()

    with losing_its_snapshot(program, world.router()) as router:
        world.publish([point("later", event="1")])
        world.wait_for(router)
    assert world.copy_of("west") == {"mill": "1", "later": "1"}


@kafka
@pytest.mark.s3
def test_a_snapshot_that_is_written_throughout_an_erase_leaves_no_part(program):
    # The writer gives its request up after 30 seconds. If a busy machine erases more slowly, the case begins again.
    for _ in range(3):
        world = Stream(program, has_bucket=True)
        world.send(upsert("station", "1", shapely.Point(1, 1)))
        with losing_its_snapshot(program, ["snapshot"], "PUT", ["publish", "--delete=station"]) as writer:
            writer.end((0, 1))
        if "the transfer makes no progress" not in writer.said:
            break

    assert writer.code == 0, writer.said
    [part] = writer.index_parts
    assert fetch(f"{os.environ['AWS_ENDPOINT']}{part}") is None
