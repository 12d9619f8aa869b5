"""A member of a group loses its partitions, because it or its network stands still."""

import json
import signal
import time

import pytest
import shapely

from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import SHORT_SESSION, RoutedTopic, feature, upsert

pytestmark = pytest.mark.kafka

FETCH = 1
# Only the requests to join a group have these bytes.
JOIN = b"cooperative-sticky"
NAMES = {f"f{it}" for it in range(12)}
POINT = shapely.Point(1, 1)
HANDLER = ["consume", "--aoi=0,0,2,2", "--sink=stdout:"]


class HoldingProxy(CountingProxy):
    """Holds the first request for records of a member, so that it has its partitions and has not read them."""

    has_joined = is_holding = is_released = False

    def passed(self, frame, is_request):
        self.has_joined |= JOIN in frame
        if is_request and self.has_joined and int.from_bytes(frame[4:6]) == FETCH:
            self.is_holding = True
            wait_until(lambda: self.is_released)
        return frame

    def __exit__(self, *_):
        self.is_released = True
        super().__exit__()


@pytest.fixture
def world(program):
    return RoutedTopic(program, {"west": shapely.box(0, 0, 2, 2)}).create()


def run_with_a_lost_session(world, *command):
    options = ["--until-end", "-vv", *SHORT_SESSION]
    with HoldingProxy(world.brokers) as proxy, world.program.start(*command, *options, proxy.option) as run:
        wait_until(lambda: proxy.is_holding or run.has_ended())
        run.process.send_signal(signal.SIGSTOP)
        wait_until(lambda: world.working_members() == 0, 0.2)
        run.process.send_signal(signal.SIGCONT)
        wait_until(lambda: "revoked" in run.output(1) or run.has_ended())
        proxy.is_released = True
        return run.end()


def test_a_handler_with_an_end_joins_again_and_gets_all_features(world):
    world.send(*(upsert(it, it, POINT) for it in NAMES))
    assert {it["id"] for it in run_with_a_lost_session(world, *HANDLER, "--group", world.group).reports} == NAMES


def test_a_publisher_with_an_end_joins_again_and_publishes_all_records(world):
    source = f"{world.name}.source"
    world.create_plain(source)
    for name in NAMES:
        world.send_bytes(name, json.dumps(feature(name, POINT)), source)
    run_with_a_lost_session(world, "publish", "--from", source, "--from-group", world.group)
    assert sorted(json.loads(it.value())["feature_id"] for it in world.records(world.name)) == sorted([*NAMES, "pole"])


def test_a_handler_with_an_end_fails_if_the_brokers_stay_away(world):
    world.send(upsert("a", "a", POINT))
    options = [f"--group={world.group}", "--until-end", *SHORT_SESSION]
    with HoldingProxy(world.brokers) as proxy, world.program.start(*HANDLER, *options, proxy.option) as run:
        wait_until(lambda: proxy.is_holding or run.has_ended())
        proxy.is_down = proxy.is_released = True
        run.end(1).says(f"cannot use topic {world.name}")


def test_a_member_with_an_end_fails_if_the_brokers_go_before_it_has_partitions(world):
    options = [f"--group={world.group}", "--until-end", *SHORT_SESSION]
    with CountingProxy(world.brokers) as proxy:
        proxy.outage_from = JOIN
        world.program.run(*HANDLER, *options, proxy.option, code=1).says(f"cannot use topic {world.name}")


def test_a_handler_ends_if_the_network_fails_just_after_its_topic_was_deleted(world):
    world.send(upsert("a", "first", POINT))
    options = [f"--group={world.group}", "-vv"]
    with CountingProxy(world.brokers) as proxy, world.program.start(*HANDLER, *options, proxy.option) as run:
        wait_until(lambda: "first" in run.output(0))
        world.admin().delete_topics([world.name])[world.name].result(PATIENCE)
        # The client says this only once.
        wait_until(lambda: "Subscribed topic not available" in run.output(1) or run.has_ended())
        proxy.is_down = True
        time.sleep(5)
        proxy.is_down = False
        run.end(2).says("does not exist")
