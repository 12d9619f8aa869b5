"""A lone event waits for no timer, and a backlog needs few transactions."""

import json
import signal
import subprocess
import threading
import time

import pytest
import shapely
from confluent_kafka import TopicPartition

from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import PARTITIONS, RoutedTopic, feature, upsert

pytestmark = pytest.mark.kafka

FETCH, END_TRANSACTION = 1, 26
AREAS = {f"r{it}": shapely.box(it, 0, it + 1, 1) for it in range(11)}


def kind_of(request):
    return int.from_bytes(request[4:6])


class FetchProxy(CountingProxy):
    """Notices a fetch for which the broker collects records."""

    has_collected = False

    def passed(self, frame, is_request):
        wait_and_size = (50).to_bytes(4) + (256 << 10).to_bytes(4)
        if is_request and kind_of(frame) == FETCH and wait_and_size in frame:
            self.has_collected = True
        return frame


class CommitProxy(CountingProxy):
    """Holds each commit until `is_open` is set."""

    def __init__(self, broker):
        super().__init__(broker)
        self.is_open = threading.Event()

    def passed(self, frame, is_request):
        if is_request and kind_of(frame) == END_TRANSACTION:
            self.is_open.wait(PATIENCE)
        return frame


def test_a_publisher_sends_a_lone_event_without_its_linger_time(program):
    world = RoutedTopic(program, {}).create()
    linger = 2

    def published():
        return sum(client.get_watermark_offsets(TopicPartition(world.name, it), PATIENCE)[1] for it in range(PARTITIONS))

    with world.client() as client, program.start("publish", "-", f"-Xlinger.ms={linger}000", stdin=subprocess.PIPE) as job:

        def delay():
            before = published()
            start = time.monotonic()
            job.process.stdin.write(json.dumps(feature("ship", shapely.Point(before, 1))).encode() + b"\n")
            job.process.stdin.flush()
            wait_until(lambda: published() > before)
            return time.monotonic() - start

        def is_quick():
            time.sleep(linger)
            return delay() < linger

        delay()
        # A loaded machine can delay some events, but one that lingers is never quick.
        assert any(is_quick() for _ in range(10))


def test_the_broker_collects_records_only_for_a_reader_of_the_whole_world(program):
    world = RoutedTopic(program, {"r0": AREAS["r0"]}).create()
    world.send(upsert("ship", "first", AREAS["r0"].centroid))
    consume = ["consume", "--aoi=0,0,1,1", "--sink=stdout:", "--until-end"]
    readers = {
        "router": [*world.router(), "--until-end"],
        "region": [*consume, f"--topic={world.topic_of('r0')}", f"--group={world.name}-region"],
        "world": [*consume, f"--group={world.name}-world"],
    }
    for name, args in readers.items():
        with FetchProxy(world.brokers) as proxy:
            program.run(*args, proxy.option)
        assert proxy.has_collected == (name == "world"), name


@pytest.mark.parametrize("count", [10_000, 100_000], ids=["small", "at_full_size"])
def test_a_router_sends_a_backlog_of_positions_in_six_transactions(program, count):
    world = RoutedTopic(program, AREAS)
    world.store.mkdir()
    world.publish([feature("pole", shapely.Point(0, -89))], "--create-topic")
    places = [upsert("", "", area.centroid) for area in AREAS.values()]

    def position(number):
        vehicle = number % 1_100
        return places[vehicle % len(places)] | {"feature_id": f"v{vehicle}", "event_id": f"e{number}"}

    positions = [position(number) for number in range(count)]
    # The pause must not cost the router its partitions.
    options = ["-Xsession.timeout.ms=600000", "-Xmax.poll.interval.ms=600000", "-Xtransaction.timeout.ms=600000"]
    with CommitProxy(world.brokers) as proxy, program.start(*world.router(), proxy.option, *options) as router:
        proxy.is_open.set()
        world.wait_for(router)
        router.process.send_signal(signal.SIGSTOP)
        for start in range(0, len(positions), 10_000):
            world.send(*positions[start : start + 10_000])

        # As with many regions, the first transaction takes longer than the fetch of the rest.
        proxy.is_open.clear()
        fetched = proxy.bytes_out + sum(len(json.dumps(it)) for it in positions)
        router.process.send_signal(signal.SIGCONT)
        try:
            wait_until(lambda: router.has_ended() or proxy.bytes_out > fetched)
        finally:
            proxy.is_open.set()
        world.wait_for(router)

    records = world.records(world.topic_of("r0"))
    assert sorted(json.loads(it.value())["event_id"] for it in records) == sorted(
        it["event_id"] for it in positions if it["bbox"] == places[0]["bbox"]
    )
    # The marker of each transaction takes an offset.
    transactions = records[-1].offset() + 2 - len(records)
    assert transactions <= 6
