"""`status` has each group, or says that it has not."""

import contextlib
import math
import struct

import pytest
import shapely
from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import NewTopic

from counting_proxy import CountingProxy, announced
from program import PATIENCE, wait_until
from regional import RoutedTopic, feature
from two_brokers import TwoBrokers

pytestmark = pytest.mark.kafka

LIST_GROUPS = 16
COORDINATOR_LOAD_IN_PROGRESS = 14
OFFSETS = "__consumer_offsets"


class LoadingProxy(CountingProxy):
    """Answers the next `refusals` requests for the list of groups as a broker does that still loads them."""

    def __init__(self, port):
        super().__init__(f"127.0.0.1:{port}")
        self.refusals = 0
        self.neighbour = None

    def finish_request(self, client, address):
        # Each connection has its own numbers for requests.
        connection = Connection(self)
        CountingProxy.finish_request(connection, client, address)


class Connection:
    """One connection through a `LoadingProxy`."""

    forward = CountingProxy.forward
    forwarded = CountingProxy.forwarded

    def __init__(self, proxy):
        self.proxy, self.versions = proxy, {}

    def __getattr__(self, name):
        return getattr(self.proxy, name)

    def passed(self, frame, is_request):
        if is_request:
            key, version, number = struct.unpack_from(">hh4s", frame, 4)
            if key == LIST_GROUPS:
                self.versions[number] = version
            return frame

        version = self.versions.pop(frame[4:8], None)
        if version is None or self.proxy.refusals == 0:
            return frame.replace(announced(self.neighbour.broker_port), announced(self.neighbour.port))
        self.proxy.refusals -= 1
        error = COORDINATOR_LOAD_IN_PROGRESS.to_bytes(2)
        # The time of throttling comes with version 1, and the compact form with version 3.
        body = bytes(5) + error + b"\x01\x00" if version >= 3 else bytes(4 * min(version, 1)) + error + bytes(4)
        return (4 + len(body)).to_bytes(4) + frame[4:8] + body


def groups(program, *options):
    return {row["group"] for row in program.run("status", "--report=json", *options).reports[-1].get("consumers", [])}


def commit(cluster, group):
    """Returns whether the coordinator has taken an offset of the group."""
    with contextlib.closing(Consumer({"bootstrap.servers": cluster.address, "group.id": group})) as consumer:
        try:
            return consumer.commit(offsets=[TopicPartition("zones", 0, 0)], asynchronous=False)
        except KafkaException:
            return False


def test_no_group_of_a_restarting_broker_is_left_out(program, tmp_path):
    with TwoBrokers(tmp_path / "brokers") as cluster:
        program.env |= {"GEOCLAIM_BROKERS": f"127.0.0.1:{cluster.ports[0]}", "GEOCLAIM_TOPIC": "zones", "GEOCLAIM_STORE": "."}
        cluster.create("zones")
        cluster.admin.create_topics([NewTopic(OFFSETS, 1, replica_assignment=[[2]])])[OFFSETS].result(PATIENCE)
        cluster.wait_for_leader(OFFSETS, 2)
        wait_until(lambda: commit(cluster, "west"))

        with LoadingProxy(cluster.ports[0]) as first, LoadingProxy(cluster.ports[1]) as second:
            first.neighbour, second.neighbour = second, first
            second.refusals = 1
            assert groups(program, first.option) == {"west"}
            assert second.refusals == 0

            second.refusals = math.inf
            program.run("status", first.option, code=1).says("cannot list the groups of each broker")

        # The groups of the second broker have no other replica.
        cluster.processes[2].terminate()
        wait_until(lambda: len(cluster.admin.list_topics(timeout=PATIENCE).brokers) == 1)
        program.run("status", code=1).says("cannot list the groups of each broker")


def test_a_mistyped_topic_is_no_dataset(program):
    world = RoutedTopic(program, {})
    world.store.mkdir()
    world.publish([feature("a", shapely.Point(1, 1))], "--create-topic")
    said = program.run("status", f"--topic={world.name}s", code=1).says(f"it does not exist at {world.brokers}").said
    assert "dataset" not in said and "push" not in said

    del program.env["GEOCLAIM_BROKERS"]
    assert "dataset" not in program.run("status", code=1).says("no brokers are given").said
