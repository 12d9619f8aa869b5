"""What jobs ask of Kafka: few connections, topics with the right settings, and the partitions that a topic has now."""

import json
import os
import subprocess
import threading
import time

import pytest
import shapely
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions

from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import PARTITIONS, RoutedTopic, feature, upsert

pytestmark = pytest.mark.kafka

# tests/long/brokers has the full size.
IS_FULL = "GEOCLAIM_FULL_BROKERS" in os.environ
AREAS = 200 if IS_FULL else 24
IDLE_SECONDS = 180 if IS_FULL else 25
PARTITION_NOTICE_SECONDS = 10
ROUTER_LOOK_SECONDS = 15
JOIN_GROUP, API_VERSIONS, INIT_PRODUCER_ID, END_TXN = 11, 18, 22, 26
INVALID_TXN_STATE = 48
WEST = {"west": shapely.box(0, 0, 4, 4)}


def settings_of(world, topic):
    """Returns the settings that a topic has itself, and not from the broker."""
    resource = ConfigResource("topic", topic)
    entries = world.admin().describe_configs([resource])[resource].result(PATIENCE)
    return {name: it.value for name, it in entries.items() if it.source == 1}


def configure(world, topic, settings):
    entries = [ConfigEntry(*it, incremental_operation=AlterConfigOpType.SET) for it in settings.items()]
    resource = ConfigResource("topic", topic, incremental_configs=entries)
    world.admin().incremental_alter_configs([resource])[resource].result(PATIENCE)
    wait_until(lambda: settings.items() <= settings_of(world, topic).items())


def test_a_router_starts_with_at_most_40_connections_whatever_its_areas(program):
    areas = {f"r{it}": shapely.Point(it % 16 * 4, it // 16 * 4).buffer(1).envelope for it in range(AREAS)}
    world = RoutedTopic(program, areas).create()
    for event in ["first", "second"]:
        world.send(*[upsert(name, event, area.centroid) for name, area in areas.items()])
        with CountingProxy(world.brokers) as proxy:
            world.route(proxy.option)
        print(f"{event} start with {AREAS} areas: {len(proxy.connections)} connections")
        assert 0 < len(proxy.connections) <= 40
    for name in ["r0", f"r{AREAS - 1}"]:
        assert world.latest(name) == {name: "second"}


def test_idle_consumers_keep_their_connections(program):
    world = RoutedTopic(program, WEST).create()
    world.send(upsert("a", "first", shapely.Point(1, 1)))
    world.route()
    consume = ["consume", "--aoi", world.file_of(WEST)]
    regional = ["--topic", world.topic_of("west"), f"--group={world.name}"]
    with (
        CountingProxy(world.brokers) as proxy,
        program.start(*consume, "--sink=copy.gpkg", f"--group={world.group}-copy", proxy.option) as copy,
        program.start(*consume, "--sink=stdout:", *regional, proxy.option) as handler,
    ):
        world.group += "-copy"
        world.wait_for(copy, handler)
        wait_until(lambda: handler.has_ended() or "first" in handler.output(0))
        # The first look at the router's offsets opens the clients that all later ones use.
        time.sleep(ROUTER_LOOK_SECONDS + 5)
        before = len(proxy.connections)
        time.sleep(IDLE_SECONDS)
        opened = len(proxy.connections) - before
        print(f"two consumers: {before} connections to start, {opened} in {IDLE_SECONDS} s")
        assert not copy.has_ended() and not handler.has_ended()
        assert opened <= 3 * IDLE_SECONDS / 60


def test_new_topics_get_both_retentions_and_the_error_for_another_names_its_settings(program):
    world = RoutedTopic(program, WEST | {"east": shapely.box(5, 0, 9, 4)}).create()
    world.send(upsert("a", "first", shapely.Point(6, 1)))
    configure(world, world.name, {"min.insync.replicas": "1"})
    world.create_plain(world.topic_of("east"), {"retention.bytes": "1000000000"})
    world.route(code=2).says(world.topic_of("east"), "retention.bytes=1000000000", "set retention.ms=-1 and retention.bytes=-1")
    forever = {"retention.ms": "-1", "retention.bytes": "-1"}
    configure(world, world.topic_of("east"), forever)
    world.route()
    assert world.latest("east") == {"a": "first"}

    output = f"{world.name}.out"
    program.run("consume", "--aoi=0,0,9,4", f"--sink=kafka:{output}", "--create-topic", f"--group={output}", "--until-end")
    durable = forever | {"min.insync.replicas": "1"}
    letters = durable | {"retention.ms": str(30 * 86_400_000)}
    for topic, wanted in {world.topic_of("west"): durable, output: durable, f"{world.name}.dead-letters": letters}.items():
        assert wanted.items() <= settings_of(world, topic).items(), topic


def test_a_new_topic_does_not_get_a_mere_default_of_its_source(program):
    world = RoutedTopic(program, WEST).create()
    world.route()
    expected = {"retention.ms", "retention.bytes", "cleanup.policy", "max.message.bytes", "segment.ms"}
    for topic in [world.topic_of("west"), f"{world.name}.dead-letters"]:
        assert set(settings_of(world, topic)) == expected


class RefusingProxy(CountingProxy):
    """Refuses the first commit of a transaction, which so stays open. Notes the kinds of the later requests."""

    refused = None
    later = None

    def passed(self, frame, is_request):
        kind = int.from_bytes(frame[4:6])
        if not is_request:
            if self.refused == (threading.current_thread().name, frame[4:8]):
                self.refused = None
                answer = frame[4:8] + bytes(4) + INVALID_TXN_STATE.to_bytes(2)
                return len(answer).to_bytes(4) + answer
        elif self.later is not None:
            self.later.append(kind)
        elif kind == END_TXN:
            self.later = []
            self.refused = (threading.current_thread().name, frame[8:12])
            # The broker gets a harmless request with the same correlation id, whose answer is then replaced.
            request = API_VERSIONS.to_bytes(2) + bytes(2) + frame[8:12] + bytes(2)
            return len(request).to_bytes(4) + request
        return frame

    def forward(self, source, target, is_request):
        # Both directions of a connection get the same name.
        threading.current_thread().name = str(sorted([source.fileno(), target.fileno()]))
        super().forward(source, target, is_request)


def test_a_publisher_aborts_its_failed_transaction_before_it_reads_again(program):
    world = RoutedTopic(program, WEST).create()
    source = f"{world.name}.source"
    world.create_plain(source)
    world.send_bytes("a", json.dumps(feature("a", shapely.Point(1, 1))), source)
    with RefusingProxy(world.brokers) as proxy:
        program.run("publish", "--from", source, "--until-end", proxy.option)
    # Otherwise the new member waits until the broker aborts the transaction, after a minute.
    assert proxy.later.index(INIT_PRODUCER_ID) < proxy.later.index(JOIN_GROUP)
    assert sorted(record.key() for record in world.records(world.name)) == [b"a", b"pole"]


def test_running_writers_use_an_added_partition_within_seconds(program):
    world = RoutedTopic(program, WEST).create()
    output = f"{world.name}.out"
    topics = [world.name, world.topic_of("west"), output]
    names = [f"f{it}" for it in range(24)]

    def partitions_in(topic, event):
        return {it.key(): it.partition() for it in world.records(topic) if f'"{event}"'.encode() in it.value()}

    with (
        program.start("publish", "-", stdin=subprocess.PIPE) as feed,
        program.start(*world.router()) as router,
        program.start("consume", "--aoi=0,0,4,4", f"--sink=kafka:{output}", "--create-topic", f"--group={output}") as sink,
    ):

        def has_arrived(event):
            assert not any(it.has_ended() for it in [feed, router, sink]), [it.output(1) for it in [feed, router, sink]]
            return all(len(partitions_in(it, event)) == len(names) for it in topics)

        def send(event):
            lines = [json.dumps(feature(it, shapely.Point(1, 1), event=event)) + "\n" for it in names]
            feed.process.stdin.write("".join(lines).encode())
            feed.process.stdin.flush()
            wait_until(lambda: has_arrived(event), 1)

        send("before")
        for added in world.admin().create_partitions([NewPartitions(it, PARTITIONS + 1) for it in topics]).values():
            added.result(PATIENCE)
        time.sleep(PARTITION_NOTICE_SECONDS)
        send("after")
    # The partitioner of another client, which has not seen the old number.
    for name in names:
        world.send_bytes(name, '"expected"')
    expected = partitions_in(world.name, "expected")
    assert PARTITIONS in expected.values()
    assert {it: partitions_in(it, "after") for it in topics} == dict.fromkeys(topics, expected)
