"""A region pays for its own events. GEOCLAIM_TEST_REGIONS sets the number of regions, up to 256."""

import os
from random import Random

import pytest
import shapely

from counting_proxy import CountingProxy
from regional import RoutedTopic, feature

pytestmark = pytest.mark.kafka

REGIONS = int(os.environ.get("GEOCLAIM_TEST_REGIONS", "8"))
EVENTS = 40


def grid(count):
    return {f"r{it}": shapely.box(it % 16 * 4, it // 16 * 4, it % 16 * 4 + 4, it // 16 * 4 + 4) for it in range(count)}


def features_in(name, area, count):
    """Returns polygons of about 9 kB, with random digits."""
    random = Random(name)
    west, south, _, _ = area.bounds
    for number in range(count):
        middle = shapely.Point(west + random.uniform(0.5, 3.5), south + random.uniform(0.5, 3.5))
        yield feature(f"{name}-{number}", middle.buffer(random.uniform(0.01, 0.1), quad_segs=56), event="first")


def test_all_readers_together_get_at_most_three_times_the_published_bytes(program):
    world = RoutedTopic(program, grid(REGIONS)).create()
    # Each process has a fixed cost, so a few regions need more events.
    events = max(EVENTS, 2_560 // REGIONS)
    with CountingProxy(world.brokers) as publisher:
        world.publish([it for area in world.areas.items() for it in features_in(*area, events)], publisher.option)
    with CountingProxy(world.brokers) as router:
        world.route(router.option)
    with CountingProxy(world.brokers) as regions:
        assert [len(it) for it in world.copies(regions.option).values()] == [events] * REGIONS
    readers = {"publisher": publisher, "router": router, "regions": regions}
    shares = {name: it.bytes_out / publisher.bytes_in for name, it in readers.items()}
    print(f"{REGIONS} regions, {publisher.bytes_in} bytes published: {shares}")
    assert publisher.bytes_in > REGIONS * events * 8_000 and shares["router"] > 0.9 and shares["regions"] > 0.1, (
        "bytes are missing"
    )
    assert sum(shares.values()) <= 3, shares


def test_a_region_reads_no_more_when_the_others_send_ten_times_as_much(program):
    read = []
    for others in [10, 100]:
        world = RoutedTopic(program, grid(4)).create()
        counts = dict.fromkeys(world.areas, others) | {"r0": EVENTS}
        world.publish([it for name, area in world.areas.items() for it in features_in(name, area, counts[name])])
        world.route()
        with CountingProxy(world.brokers) as region:
            assert len(world.copy_of("r0", region.option, copy=f"beside-{others}")) == EVENTS
        read.append(region.bytes_out)
    print(f"bytes of one region: {read}")
    assert read[0] > EVENTS * 1_000 and read[1] <= 1.1 * read[0], read
