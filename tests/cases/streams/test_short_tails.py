"""When a running feed and a router write their snapshots."""

import json
import subprocess
import time

import pytest
import shapely

from program import wait_until
from regional import RoutedTopic, feature, upsert

POINT = shapely.Point(1, 1)


def newest(store, topic):
    """Returns the manifest with the highest number."""
    path = max(store.glob(f"state/{topic}/[0-9]*.json"), key=lambda file: int(file.stem))
    return json.loads(path.read_text())["snapshot"]


@pytest.mark.kafka
def test_a_busy_feed_writes_a_snapshot_long_before_ten_minutes(program):
    world = RoutedTopic(program, {}).create()
    first = newest(world.store, world.name)["number"]
    lines = "".join(f"{json.dumps(feature(f'ship-{number}', POINT))}\n" for number in range(100)).encode()
    started = time.time()
    with program.start("publish", "-", stdin=subprocess.PIPE) as feed:
        feed.process.stdin.write(500 * lines)
        feed.process.stdin.flush()
        wait_until(lambda: feed.has_ended() or newest(world.store, world.name)["number"] > first, 0.5)
        assert not feed.has_ended(), feed.output(1)
        feed.process.stdin.close()
        feed.end()

    snapshot = newest(world.store, world.name)
    assert (snapshot["number"], sum(snapshot["offsets"].values())) == (first + 1, 50_001)
    assert snapshot["written_ms"] / 1_000 - started < 600


@pytest.mark.kafka
def test_a_regional_snapshot_is_due_when_its_tail_is_as_long_as_its_state(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4)}).create()
    numbers = []
    for event, count in [("all", 100), ("half", 50), ("again", 50)]:
        world.send(*(upsert(f"f{number}", f"{event}-{number}", POINT) for number in range(count)))
        world.route()
        numbers.append(newest(world.store, world.topic_of("west"))["number"])
    assert numbers[0] == numbers[1] == numbers[2] - 1
