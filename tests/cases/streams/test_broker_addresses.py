"""Running jobs outlast the loss of their bootstrap address, and find brokers that have all moved."""

import contextlib
import os

import pytest
import shapely

from followed_table import Zones, following
from gates import AREAS, Gate, Pipeline
from program import wait_until
from regional import RoutedTopic, feature

pytestmark = pytest.mark.kafka

OFFSET_COMMIT = 8


class MovingGate(Gate):
    """Goes down for good with the first commit of offsets, which the broker does not get."""

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) == OFFSET_COMMIT:
            self.is_down = True
            self.cut()
        return frame


@pytest.fixture
def scene(program):
    """Yields running jobs, their bootstrap address, the address of their broker, and a further one."""
    world = RoutedTopic(program, AREAS).create()
    world.route()
    port = int(os.environ["TEST_BROKERS"].rpartition(":")[2])
    with contextlib.ExitStack() as stack:
        bootstrap, first, second = (stack.enter_context(Gate(port)) for _ in range(3))
        bootstrap.announces = {port: first.port}
        pipeline = Pipeline(world, stack, dict.fromkeys(["listener", "router", "consumer"], (bootstrap.option,)))
        pipeline.pass_on("before")
        yield pipeline, bootstrap, first, second


def test_jobs_go_on_without_their_bootstrap_address_and_keep_counting(scene):
    pipeline, bootstrap, broker, _ = scene
    # A count that began again at 0 would need as long to get back here.
    wait_until(lambda: pipeline.requests_counted("consumer") > 50, 0.5)

    bootstrap.is_down = True
    for gate in [bootstrap, broker]:
        gate.cut()

    pipeline.pass_on("after")
    for job in ["consumer", "listener"]:
        counted = pipeline.requests_counted(job)
        wait_until(lambda job=job, counted=counted: pipeline.requests_counted(job) > counted, 0.5)


def test_jobs_find_a_broker_that_has_changed_its_address(program, scene):
    pipeline, bootstrap, first, second = scene
    world = pipeline.world
    output = f"{world.name}.out"
    copy = ["consume", "--aoi=0,0,4,4", f"--sink=kafka:{output}", "--create-topic", f"--group={output}", bootstrap.option]

    def has_copied(name):
        assert not sink.has_ended(), sink.output(1)
        return world.topic_id(output) and name in [record.key() for record in world.records(output)]

    with program.start(*copy) as sink:
        wait_until(lambda: has_copied(b"before"), 1)
        bootstrap.announces = {bootstrap.broker_port: second.port}
        first.is_down = True
        for gate in [bootstrap, first]:
            gate.cut()

        pipeline.pass_on("after")
        wait_until(lambda: has_copied(b"after"), 1)


def test_a_member_finds_a_broker_that_has_moved_during_its_commit(program):
    # The only feature lies outside the area, so the member commits its offset without a transaction.
    world = RoutedTopic(program, {}).create()
    output = f"{world.name}.out"
    copy = ["consume", "--aoi=0,0,4,4", f"--sink=kafka:{output}", "--create-topic", f"--group={output}"]
    # The session outlasts the move, so no rebalance renews a client.
    copy += ["-X", "session.timeout.ms=45000"]
    port = int(os.environ["TEST_BROKERS"].rpartition(":")[2])
    with Gate(port) as bootstrap, MovingGate(port) as first, Gate(port) as second:
        bootstrap.announces = {port: first.port}
        with program.start(*copy, bootstrap.option) as sink:
            wait_until(lambda: first.is_down)
            bootstrap.announces = {port: second.port}
            bootstrap.cut()

            world.publish([feature("after", shapely.Point(1, 1))])
            wait_until(lambda: sink.has_ended() or world.records(output), 1)
            assert [record.key() for record in world.records(output)] == [b"after"], sink.output(1)


@pytest.mark.postgis
def test_a_job_opens_new_clients_without_its_bootstrap_address(program):
    world = RoutedTopic(program, {}).create()
    zones = Zones()
    zones.add(1)
    port = int(os.environ["TEST_BROKERS"].rpartition(":")[2])
    with Gate(port) as bootstrap, Gate(port) as broker:
        bootstrap.announces = {port: broker.port}
        with following(program, zones, bootstrap.option, "--max-delete=100%") as follower:
            follower.wait_for_log("compared the whole table")
            # A failed round discards the client with which the follower asks for offsets.
            bootstrap.is_down = broker.is_down = True
            for gate in [bootstrap, broker]:
                gate.cut()
            follower.wait_for_log("the round has failed")

            broker.is_down = False
            zones.add(2)
            wait_until(lambda: b"2" in [record.key() for record in world.records(world.name)], 0.5)
