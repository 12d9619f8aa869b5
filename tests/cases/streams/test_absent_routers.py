"""A router that is away for less than --keep-events passes on each event, and after that says that it does not."""

import os
import time

import pytest
import shapely

from regional import RoutedTopic, upsert

pytestmark = pytest.mark.kafka

NAMES = [f"f{it}" for it in range(12)]
NOT_EACH_EVENT = "but not each event"
DAY = 86_400


def change(world, event):
    """Changes all features, and writes a snapshot."""
    world.send(*(upsert(it, f"{event}-{it}", shapely.Point(1, 1)) for it in NAMES))
    world.program.run("snapshot")


def sweep_two_days_later(world, *options):
    """Returns the number of snapshots that the source keeps."""
    then = time.time() - 2 * DAY
    for path in world.store.glob("state/**/*"):
        os.utime(path, (then, then))
    world.program.run("sweep", "--delete", *options)
    return len(list(world.store.glob(f"state/{world.name}/*.json")))


@pytest.fixture
def world(program):
    """A source with a router that has passed on all. Its log is trimmed, so the router needs a snapshot."""
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 5, 5)}).create()
    for event in ["old", "routed"]:
        change(world, event)
    assert NOT_EACH_EVENT not in world.route().said
    sweep_two_days_later(world, "--keep-events=0s")
    assert all(start > 0 for start, _, _ in world.positions())
    for event in ["a", "b", "c"]:
        change(world, event)
    return world


def events(world):
    return sorted(it["geojson"]["properties"]["event"] for it in world.envelopes("west"))


def expected(*rounds):
    return sorted(f"{event}-{it}" for event in rounds for it in NAMES)


def test_a_router_within_keep_events_passes_on_each_event(world):
    assert sweep_two_days_later(world) == 4
    assert NOT_EACH_EVENT not in world.route().said
    assert events(world) == expected("old", "routed", "a", "b", "c")
    assert sweep_two_days_later(world) == 2


@pytest.mark.parametrize("lost", ["snapshot", "records"])
def test_a_router_beyond_keep_events_warns_that_it_resyncs(world, lost):
    if lost == "records":
        assert sweep_two_days_later(world, "--keep-events=0s") == 2
    else:
        for manifest in sorted(world.store.glob(f"state/{world.name}/*.json"))[:-2]:
            manifest.unlink()
    assert any(at < start for start, at, _ in world.positions()) == (lost == "records")
    world.route().says(NOT_EACH_EVENT, "--keep-events")
    assert events(world) == expected("old", "routed", "c")
    assert NOT_EACH_EVENT not in world.route().said
