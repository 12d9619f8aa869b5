"""A router pays for its features and its changes. `tests/long/many-regions` runs these cases with 200 areas."""

import collections
import json
import os
import re
import time
from random import Random

import pytest
import shapely

from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import PARTITIONS, SHORT_SESSION, RoutedTopic, deletion, feature, upsert

pytestmark = pytest.mark.kafka

REGIONS = max(11, int(os.environ.get("GEOCLAIM_TEST_REGIONS", "0")))
# The short form sends as many bytes in fewer events, of 1 kB each, which takes a third of the time.
HAS_BARE_POINTS = "GEOCLAIM_TEST_REGIONS" in os.environ
VEHICLES = 50 if HAS_BARE_POINTS else 10
PRODUCE, END_TRANSACTION = 0, 26


def grid(count):
    return {f"r{it}": shapely.box(it % 16 * 4, it // 16 * 4, it % 16 * 4 + 4, it // 16 * 4 + 4) for it in range(count)}


def partitions(world):
    topics = world.admin().list_topics(timeout=PATIENCE).topics
    return [len(topics[world.topic_of(it)].partitions) for it in world.areas]


def last_snapshot(world, topic):
    path = max((world.store / "state" / topic).glob("[0-9]*.json"), key=lambda it: int(it.stem))
    return json.loads(path.read_text())["snapshot"]


class TransactionProxy(CountingProxy):
    """Counts the produce requests of each transaction by their areas."""

    def __init__(self, broker):
        super().__init__(broker)
        self.transactions = [collections.Counter()]

    def passed(self, frame, is_request):
        kind = int.from_bytes(frame[4:6]) if is_request else None
        if kind == PRODUCE:
            self.transactions[-1][re.search(rb"\.in\.(r\d+)", frame)[1]] += 1
        elif kind == END_TRANSACTION:
            self.transactions.append(collections.Counter())
        return frame


def test_a_transaction_has_one_request_for_each_area_and_a_restart_reads_no_past_events(program):
    world = RoutedTopic(program, grid(REGIONS)).create()
    random = Random(1)
    first = world.areas["r0"].centroid
    long_ago = int(time.time() - 40 * 86_400) * 1_000
    world.send(upsert("old", "five", first, version=5), deletion("old", "deleted"), timestamp=long_ago)
    program.run("snapshot")
    world.route()

    def drive(event):
        """Sends a position of each vehicle, and returns their size."""
        size = 0
        for name, area in world.areas.items():
            envelopes = [upsert(f"{name}-{it}", event, area.centroid) for it in range(VEHICLES)]
            for envelope in envelopes:
                if not HAS_BARE_POINTS:
                    envelope["geojson"]["properties"]["load"] = random.randbytes(400).hex()
                size += len(json.dumps(envelope))
            world.send(*envelopes)
        return size

    published = drive("0")
    with TransactionProxy(world.brokers) as router:
        world.route(router.option)
    requests = [count for it in router.transactions for count in it.values()]
    published += sum(drive(str(it)) for it in range(1, 30))
    world.route()
    program.run("snapshot")
    assert last_snapshot(world, world.name)["forgotten"]

    # The region still remembers version 5, and the router must learn that from its snapshot.
    world.send(upsert("old", "one", first, version=1))
    with CountingProxy(world.brokers) as restart:
        world.route(restart.option)
    print(f"{REGIONS} areas: up to {max(requests)} requests, and {restart.bytes_out} of {published} bytes for a restart")
    assert len(requests) >= REGIONS and max(requests) == 1
    assert restart.bytes_out <= 0.05 * published
    assert world.copy_of("r0") == {f"r0-{it}": "29" for it in range(VEHICLES)} | {"old": "one"}


def test_two_routers_fill_topics_with_other_partitions_and_keep_their_snapshots(program):
    world = RoutedTopic(program, grid(1)).create()
    assert "one partition" not in world.route().said
    world.areas = grid(2)
    world.route("--regional-partitions=5")
    world.areas = grid(11)
    world.route().says("has one partition", "--regional-partitions")
    assert partitions(world) == [PARTITIONS, 5, *[1] * 9]
    sink = [f"--sink=kafka:{world.name}.out", f"--group={world.name}.out"]
    program.run("consume", "--aoi=0,0,1,1", *sink, "--regional-partitions=2", code=2).says("only a router")

    random = Random(2)
    used = ["r0", "r1", "r2"]
    places = {}

    def move(event):
        places.update({str(it): random.choice(used) for it in range(30)})
        world.publish([feature(name, world.areas[area].centroid, event=event) for name, area in places.items()])

    with program.start(*world.router(0), *SHORT_SESSION) as one, program.start(*world.router(1), *SHORT_SESSION) as other:
        wait_until(lambda: world.working_members() == 2, 0.2)
        for event in "abc":
            move(event)
        world.wait_for(one, other)
        wait_until(lambda: all(last_snapshot(world, world.topic_of(it))["parts"] for it in used), 0.5)
        other.process.terminate()
        move("last")
        assert "one partition" not in other.end().said
        world.wait_for(one)
    for area in used:
        assert world.copy_of(area) == {name: "last" for name, it in places.items() if it == area}
        folder = world.store / "state" / world.topic_of(area)
        assert len(list(folder.glob("1-*"))) == 1, "both members have written the snapshot"
    assert last_snapshot(world, world.topic_of("r3"))["number"] == 0
