"""Restores the Kafka topics that `tests/compatibility/record.py` has recorded."""

import functools
import json
import os
from base64 import b64decode

from confluent_kafka import Producer, TopicCollection
from confluent_kafka.admin import AdminClient, NewTopic

import group_offsets
from counting_proxy import CountingProxy
from program import PATIENCE, wait_until

# The clock of this machine can be far from the times of the records.
ANY_TIME = {"retention.ms": "-1", "message.timestamp.after.max.ms": str(2**63 - 1)}


class PinnedBroker(CountingProxy):
    """Has the topics of a file. A broker chooses the ids of topics at random, so this proxy gives them the recorded ones.

    The topics also keep their names, so the tests that use the same file need the same mark `xdist_group`.
    """

    def __init__(self, path):
        super().__init__(os.environ["TEST_BROKERS"])
        settings = {"bootstrap.servers": os.environ["TEST_BROKERS"], "retry.backoff.ms": 10}
        self.admin = AdminClient(settings)
        self.producer = Producer(settings | {"enable.idempotence": True})
        self.transactions = Producer(settings | {"transactional.id": f"pinned-{path.parent.name}-{path.stem}"})
        self.transactions.init_transactions(PATIENCE)
        self.topics = {it["name"]: it for it in map(json.loads, path.read_text().splitlines())}
        self.ids = {}
        for topic in self.topics.values():
            self.ids[self.create(topic)] = bytes.fromhex(topic["id"])
            for partition in range(len(topic["partitions"])):
                self.fill(topic, partition)
            self.commit(topic)

    def passed(self, frame, is_request):
        for real, recorded in self.ids.items():
            frame = frame.replace(recorded, real) if is_request else frame.replace(real, recorded)
        return frame

    def has(self, name):
        return name in self.admin.list_topics(timeout=PATIENCE).topics

    def create(self, topic):
        """Returns the id of the new topic. It replaces that of an earlier run on the same broker."""
        name = topic["name"]
        if self.has(name):
            self.admin.delete_topics([name])[name].result(PATIENCE)
            wait_until(lambda: not self.has(name))
        self.admin.create_topics([NewTopic(name, len(topic["partitions"]), config=ANY_TIME)])[name].result(PATIENCE)
        wait_until(lambda: self.has(name))
        found = self.admin.describe_topics(TopicCollection([name]))[name].result(PATIENCE).topic_id
        halves = found.get_most_significant_bits(), found.get_least_significant_bits()
        return b"".join(it.to_bytes(8, signed=True) for it in halves)

    def fill(self, topic, partition):
        """Gives each record its recorded offset. An offset without a record is the marker that ends a transaction."""
        records = {it["offset"]: it for it in topic["partitions"][partition]}
        batch, offsets = [], []
        for offset in range(topic["ends"][partition]):
            if offset in records:
                batch.append(records[offset])
            else:
                self.transactions.begin_transaction()
                offsets += send(self.transactions, topic["name"], partition, batch)
                self.transactions.commit_transaction(PATIENCE)
                batch = []
        offsets += send(self.producer, topic["name"], partition, batch)
        assert offsets == list(records)

    def commit(self, topic):
        for group, offsets in topic["groups"].items():
            for partition, offset in offsets.items():
                metadata = topic["metadata"][group][partition]
                place = os.environ["TEST_BROKERS"], group, topic["name"], int(partition)
                wait_until(functools.partial(group_offsets.commit, *place, offset, metadata))

    def repeat(self, name, key):
        """Sends the recorded events of a feature again. Returns their number."""
        chosen = [[it for it in records if b64decode(it["key"]).decode() == key] for records in self.topics[name]["partitions"]]
        return sum(len(send(self.producer, name, partition, records)) for partition, records in enumerate(chosen))


def send(producer, topic, partition, records):
    """Returns the offsets that the records get."""
    offsets = []
    for record in records:
        producer.produce(
            topic,
            b64decode(record["value"]),
            b64decode(record["key"]),
            partition,
            on_delivery=lambda _, sent: offsets.append(sent.offset()),
            timestamp=record["time"],
            headers=[(name, value and b64decode(value)) for name, value in record["headers"]],
        )
    assert producer.flush(PATIENCE) == 0
    return offsets
