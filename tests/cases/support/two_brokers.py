"""A Kafka cluster of two brokers, in which a test chooses the leader of a topic."""

import socket
import struct

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

from broker_cluster import BrokerCluster
from counting_proxy import frames
from program import PATIENCE, wait_until
from regional import PARTITIONS

ALTER_PARTITION_REASSIGNMENTS = 45


class TwoBrokers(BrokerCluster):
    def __init__(self, folder):
        super().__init__(folder, brokers=2, replicas=1)

    def wait_for_leader(self, topic, broker):
        def has_leader():
            partitions = self.admin.list_topics(topic, PATIENCE).topics[topic].partitions.values()
            return partitions and all((partition.leader, partition.replicas) == (broker, [broker]) for partition in partitions)

        wait_until(has_leader)
        # Until it has removed its partitions, the other broker can name itself as the leader. A new client would keep to that.
        wait_until(lambda: all(it.parent.parent.name == str(broker) for it in self.partition_folders(topic)))

    def partition_folders(self, topic):
        return list(self.folder.glob(f"*/data/{topic}-[0-9]"))

    def create(self, topic, broker=1):
        """A running router can be quicker."""
        new = NewTopic(
            topic, replica_assignment=[[broker]] * PARTITIONS, num_partitions=PARTITIONS, config={"retention.ms": "-1"}
        )
        try:
            self.admin.create_topics([new])[topic].result(PATIENCE)
        except KafkaException as error:
            if error.args[0].name() != "TOPIC_ALREADY_EXISTS":
                raise
        else:
            self.wait_for_leader(topic, broker)

    def create_old(self, topic):
        """Creates a topic that is at broker 2, and has had another leader. So its leader epochs are above 0."""
        self.create(topic)
        # The client of Python lacks this request.
        moves = b"".join(struct.pack(">ibib", partition, 2, 2, 0) for partition in range(PARTITIONS))
        header = struct.pack(">hhihb", ALTER_PARTITION_REASSIGNMENTS, 0, 1, -1, 0)
        request = (
            header + struct.pack(">ibb", 60_000, 2, len(topic) + 1) + topic.encode() + bytes([PARTITIONS + 1]) + moves + bytes(2)
        )
        with socket.create_connection(("127.0.0.1", self.ports[0])) as connection:
            connection.sendall(len(request).to_bytes(4) + request)
            next(frames(connection))
        self.wait_for_leader(topic, 2)

    def wait_until_gone(self, topic):
        """The leader of a deleted topic takes records until it has removed its partitions, which can be later."""
        wait_until(lambda: not self.partition_folders(topic))

    def recreate(self, topic):
        """Replaces an old topic by one at the other broker, whose leader epochs are 0."""
        self.admin.delete_topics([topic])[topic].result(PATIENCE)
        self.create(topic)
