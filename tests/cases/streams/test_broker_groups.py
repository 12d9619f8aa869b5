"""The table of groups that `status` has for a stream. Another Kafka client sets and reads what it must show."""

import json
import os
import re
import time
from unittest.mock import ANY

import pytest
import shapely
from confluent_kafka import OFFSET_END, ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import AclBinding

import broker_cluster
from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import PARTITIONS, RoutedTopic, feature, upsert

# tests/long/brokers has the full size.
REGIONS = 200 if "GEOCLAIM_FULL_BROKERS" in os.environ else 24
AREAS = {"west": shapely.box(0, 0, 4, 4), "east": shapely.box(5, 0, 9, 4), "north": shapely.box(0, 5, 9, 9)}
WEST, EAST = shapely.Point(1, 1), shapely.Point(6, 1)
HOUR = 3_600
DESCRIBE_GROUPS = 15


def rows(program, *options):
    return program.run("status", "--report=json", *options).reports[-1].get("consumers", [])


def table(program, *options):
    return [re.split(r"  +", line) for line in program.run("status", *options).printed.splitlines()[1:]]


def commit(world, group, topic, offset):
    request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])
    answer = world.admin().alter_consumer_group_offsets([request])[group].result(PATIENCE)
    assert answer.topic_partitions[0].error is None


def with_one_partition(program):
    world = RoutedTopic(program, AREAS)
    world.store.mkdir()
    world.publish([feature("first", WEST)], "--create-topic", "--partitions=1")
    return world


@pytest.mark.kafka
def test_a_source_lists_the_regions_behind_its_routers_worst_first(program):
    world = RoutedTopic(program, AREAS).create()
    world.send(upsert("a", "a1", WEST), upsert("b", "b1", EAST))
    world.route()
    world.consume("west")
    world.consume("east")
    inner = [f"--topic={world.topic_of('east')}", f"--sink=kafka:{world.name}.inner.{{area}}", f"--group={world.name}-inner"]
    program.run("consume", "-e", "--aoi", world.file_of({"town": EAST.buffer(0.5)}), *inner)
    world.send(upsert("c", "c1", WEST))
    world.route()
    world.send(upsert("d", "d1", EAST), timestamp=int((time.time() - 3 * HOUR) * 1_000))

    assert table(program) == [
        ["region", "group", "members", "behind", "oldest unread", "incomplete"],
        ["-", world.group, "0", "1", "3 h", "-"],
        # The event, and the marker of its transaction.
        ["west", f"{world.name}-west", "0", "2", ANY, "-"],
        ["east", f"{world.name}-east", "0", "0", "-", "-"],
        ["east", f"{world.name}-inner", "0", "0", "-", "-"],
        ["north", "(no group)", "-", "-", "-", "-"],
        ["town", "(no group)", "-", "-", "-", "-"],
    ]
    assert program.run("status", "--report=json").reports[-1]["groups"] == [{"group": world.group, "lag": 1}]
    _, west, [router] = table(program, "--topic", world.topic_of("west"))
    assert west[1] == f"{world.name}-west"
    assert router.endswith(f"the router {world.group} is 1 event behind")

    del world.areas["west"], world.areas["north"]
    world.route()
    found = rows(program)
    assert [row["region"] for row in found if row["lacks_features"]] == ["west"]
    assert "north" not in [row["region"] for row in found]


@pytest.mark.kafka
def test_each_group_of_a_partition_has_its_own_lag_age_and_members(program):
    world = with_one_partition(program)
    for offset in range(1, 5):
        # Each is larger than a fetch of `status`.
        event = upsert("a", f"e{offset}", WEST, padding="x" * 100_000)
        world.send(event, timestamp=int((time.time() - (10 - offset) * HOUR) * 1_000))
    program.run("consume", "--aoi=0,0,4,4", "--sink=stdout:", "--from-start", f"--group={world.name}")
    program.run("snapshot")
    for offset in range(1, 6):
        commit(world, f"{world.name}-{offset}", world.name, offset)
    world.delete_records([TopicPartition(world.name, 0, 2)])

    with world.client() as member:
        member.subscribe([world.name])
        wait_until(lambda: member.poll(0.1) and member.assignment())
        assert table(program)[1:] == [
            [world.group, "1", "5", "expired", "-"],
            [f"{world.name}-1", "0", "4", "expired", "-"],
            [f"{world.name}-2", "0", "3", "8 h", "-"],
            [f"{world.name}-3", "0", "2", "7 h", "-"],
            [f"{world.name}-4", "0", "1", "6 h", "-"],
            [f"{world.name}-5", "0", "0", "-", "-"],
        ]
        released = [row["group"] for row in program.run("status", "--report=json").reports[-1]["groups"]]
        assert f"{world.name}-1" in released and world.group not in released


@pytest.mark.kafka
@pytest.mark.parametrize("sink", ["copy.gpkg", "stdout:"])
def test_a_group_that_has_begun_with_the_state_is_not_behind(program, sink):
    world = RoutedTopic(program, AREAS).create()
    world.send(*[upsert(f"f{number}", f"e{number}", WEST) for number in range(9)])
    program.run("snapshot")
    world.delete_records([TopicPartition(world.name, number, OFFSET_END) for number in range(PARTITIONS)])
    with program.start("consume", "--aoi=0,0,4,4", f"--sink={sink}", f"--group={world.group}"):
        wait_until(lambda: table(program)[1:] == [[world.group, "1", "0", "-", "-"]], 1)


@pytest.mark.kafka
@pytest.mark.parametrize("sink", ["copy.gpkg", "stdout:"])
def test_a_group_lacks_features_from_a_dead_letter_until_it_has_them(program, sink):
    world = RoutedTopic(program, AREAS).create()
    consume = ["consume", "--aoi=0,0,4,4", f"--sink={sink}", f"--group={world.group}", "--fresh-window=0s"]
    commit(world, f"{world.name}-behind", world.name, 0)

    def lose_body(event):
        envelope = world.stored(upsert("rhine", event, WEST))
        (world.store / envelope["body_key"]).unlink()
        world.send(envelope)

    def lacking():
        return [row["group"] for row in rows(program) if row["lacks_features"]]

    lose_body("lost")
    program.run(*consume, "-e", code=1)
    assert table(program)[1] == [world.group, "0", "0", "-", "yes"]
    world.send(upsert("rhine", "again", WEST))
    with program.start(*consume):
        wait_until(lambda: lacking() == [], 1)
        lose_body("lost again")
        wait_until(lambda: lacking() == [world.group], 1)
        world.send(upsert("rhine", "repaired", WEST))
        if sink == "stdout:":
            wait_until(lambda: lacking() == [], 1)


@pytest.mark.kafka
def test_a_group_lacks_features_while_its_router_has_only_a_part_of_its_area(program):
    world = RoutedTopic(program, AREAS).create()
    world.send(upsert("a", "a1", WEST))
    world.route()
    regional = f"--topic={world.topic_of('west')}"
    with program.start("consume", regional, "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.name}-west") as handler:
        wait_until(lambda: handler.output(0))
        world.areas["west"] = shapely.box(2, 2, 4, 4)
        world.route()
        world.wait_until_said(handler, "router")
        wait_until(lambda: [row["lacks_features"] for row in rows(program, regional)] == [True], 1)


def test_a_local_topic_has_the_table_too(program):
    def publish(name, shape):
        (program.folder / "input.geojsonl").write_text(json.dumps(feature(name, shape)))
        program.run("publish", "input.geojsonl", "--local=data")

    publish("large", WEST.buffer(1, quad_segs=4_000))
    [body] = program.folder.glob("data/bodies/geom/*/*")
    hidden = body.rename(program.folder / "hidden")
    program.run("consume", "--local=data", "-e", "--aoi=0,0,4,4", "--sink=c.gpkg", "--group=west", "--fresh-window=0s", code=1)
    start = time.time()
    publish("small", WEST)
    [row] = rows(program, "--local=data", "--topic=features")
    assert (row["group"], row["members"], row["lag"], row["lacks_features"]) == ("west", None, 1, True)
    assert row["oldest_unread_seconds"] <= time.time() - start
    assert table(program, "--local=data")[1][:3] == ["west", "-", "1"]

    hidden.rename(body)
    program.run("verify", "--repair", "--local=data", "--aoi=0,0,4,4", "--sink=c.gpkg", "--group=west")
    assert [row["lacks_features"] for row in rows(program, "--local=data", "--topic=features")] == [False]


@pytest.mark.kafka
def test_status_opens_at_most_20_connections_whatever_its_regions_and_groups(program):
    areas = {f"r{number}": shapely.Point(number % 16 * 4, number // 16 * 4).buffer(1).envelope for number in range(REGIONS)}
    world = RoutedTopic(program, areas).create()
    for event in ["first", "second"]:
        world.send(*[upsert(name, event, area.centroid) for name, area in areas.items()])
        world.route()
    for name in areas:
        commit(world, f"{world.name}-{name}", world.topic_of(name), 1)

    for topic, regions in [(world.name, set(areas)), (world.topic_of("r0"), {"r0"})]:
        with CountingProxy(world.brokers) as proxy:
            start = time.monotonic()
            found = rows(program, proxy.option, f"--topic={topic}")
            print(f"{len(found)} rows: {len(proxy.connections)} connections, {time.monotonic() - start:.1f} s")
        assert 0 < len(proxy.connections) <= 20
        assert {row["region"] for row in found if row["lag"] and row["oldest_unread_seconds"] is not None} == regions


class SlowDescriptions(CountingProxy):
    """Stands for a busy broker. It needs 18 s to describe 150 groups, which is more than the timeout of a request."""

    descriptions = 0
    tells_states = True

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) == DESCRIBE_GROUPS:
            self.descriptions += 1
            time.sleep(0.12)
        return frame if self.tells_states else frame.replace(b"\x06Empty", b"\x06Other")


@pytest.mark.kafka
def test_the_groups_of_other_services_do_not_let_status_time_out(program, monkeypatch):
    with broker_cluster.BrokerCluster(program.folder / "cluster", brokers=1, replicas=1) as cluster:
        monkeypatch.setenv("TEST_BROKERS", cluster.address)
        world = with_one_partition(program)
        world.create_plain("orders")
        commit(world, "ours", world.name, 1)
        for number in range(150):
            commit(world, f"billing-{number}", "orders", 0)

        for tells_states, descriptions in [(True, 0), (False, 151)]:
            with SlowDescriptions(cluster.address) as proxy:
                proxy.tells_states = tells_states
                assert [(row["group"], row["lag"], row["members"]) for row in rows(program, proxy.option)] == [("ours", 0, 0)]
            assert proxy.descriptions == descriptions


@pytest.mark.kafka
def test_status_leaves_out_what_it_may_not_read(program, monkeypatch):
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
    monkeypatch.setattr(broker_cluster, "SETTINGS", f"{broker_cluster.SETTINGS}{authorizer}allow.everyone.if.no.acl.found=true\n")
    with broker_cluster.BrokerCluster(program.folder / "cluster", brokers=1, replicas=1) as cluster:
        monkeypatch.setenv("TEST_BROKERS", cluster.address)
        world = with_one_partition(program)
        world.send(upsert("b", "b1", EAST))
        world.route()
        for group, area in [("foreign", "north"), ("west", "west"), ("east", "east")]:
            commit(world, group, world.topic_of(area), 0)
        for kind, name, permission in [("TOPIC", world.topic_of("west"), "ALLOW"), ("GROUP", "foreign", "DENY")]:
            rule = AclBinding(kind, name, "LITERAL", "User:ANONYMOUS", "*", "DESCRIBE", permission)
            cluster.admin.create_acls([rule])[rule].result(PATIENCE)

        def is_refused():
            answer = cluster.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("foreign")])["foreign"]
            return isinstance(answer.exception(PATIENCE), KafkaException)

        wait_until(is_refused)
        found = {row["group"]: (bool(row["lag"]), row["oldest_unread_seconds"] is not None) for row in rows(program)}
        assert found == {"east": (True, True), "west": (True, False), world.group: (False, False), None: (False, False)}
