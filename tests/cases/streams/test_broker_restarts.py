"""The brokers restart one after the other under traffic. tests/long/brokers has three of them."""

import contextlib
import json
import os

import pytest
import shapely
from confluent_kafka import Producer

from broker_cluster import BrokerCluster
from program import wait_until
from regional import RoutedTopic
from traffic import FEATURES, Traffic

pytestmark = pytest.mark.kafka

BROKERS = 3 if "GEOCLAIM_FULL_BROKERS" in os.environ else 1


def test_routers_and_handlers_neither_resync_nor_call_themselves_incomplete(program, monkeypatch):
    with BrokerCluster(program.folder / "brokers", BROKERS, BROKERS) as cluster, contextlib.ExitStack() as stack:
        monkeypatch.setenv("TEST_BROKERS", cluster.address)
        world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4)}).create()
        world.producer = Producer(
            {"bootstrap.servers": world.brokers, "partitioner": "murmur2_random", "enable.idempotence": True}
        )
        handler = ["consume", "--aoi=0,0,4,4", "--sink=stdout:", "--group=handlers"]
        routers = [stack.enter_context(program.start(*world.unnamed_router())) for _ in range(2)]
        handlers = [stack.enter_context(program.start(*handler)) for _ in range(2)]
        wait_until(lambda: world.working_members() == world.working_members("handlers") == 2, 0.2)

        with Traffic(world) as traffic:
            traffic.wait_for_routers(*routers)
            checkpoints = world.checkpoints()
            for number in range(1, BROKERS + 1):
                if BROKERS > 1:
                    cluster.restart(number)
                else:
                    # The only broker can stop with a transaction that it calls committed, but whose markers it never writes.
                    with traffic.pause:
                        world.wait_for(*routers)
                        cluster.restart(number)
                traffic.wait_for_routers(*routers)
        world.wait_for(*routers)

        def handled():
            lines = [line for run in handlers for line in run.output(0).split("\n")[:-1]]
            return {json.loads(line)["properties"]["event"] for line in lines}

        wait_until(lambda: len(handled()) == FEATURES * traffic.rounds or any(run.has_ended() for run in handlers), 0.5)
        for run in routers + handlers:
            run.process.terminate()
        for run in routers + handlers:
            assert "resync" not in run.end().said
        traffic.check_region()
        assert world.checkpoints() == checkpoints
