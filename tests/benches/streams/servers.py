"""Asks the broker and the store of `tests/services` what they hold."""

import contextlib
import io
import os
import re
from collections.abc import Callable, Collection, Iterator

import boto3
from confluent_kafka import Consumer, TopicPartition

from group_offsets import ask
from jobs import PATIENCE

DESCRIBE_LOG_DIRS = 35


def broker() -> str:
    return os.environ["GEOCLAIM_BROKERS"]


def log_bytes(topics: Collection[str]) -> int:
    """Returns the size of their logs on the broker's disk. confluent-kafka lacks this request."""
    all_topics = (-1).to_bytes(4, signed=True)
    answer = io.BytesIO(ask(broker(), DESCRIBE_LOG_DIRS, 1, all_topics))

    def number(length: int) -> int:
        return int.from_bytes(answer.read(length))

    total = 0
    _throttle = number(4)
    for _ in range(number(4)):
        _error = number(2)
        _folder = answer.read(number(2))
        for _ in range(number(4)):
            topic = answer.read(number(2)).decode()
            for _ in range(number(4)):
                _partition, size, _lag, _is_future = map(number, (4, 8, 8, 1))
                if topic in topics:
                    total += size
    return total


@contextlib.contextmanager
def record_counter(topic: str) -> Iterator[Callable[[], int]]:
    """Yields a function that returns how many records a topic has received. All calls share one connection."""
    with contextlib.closing(Consumer({"bootstrap.servers": broker(), "group.id": f"{topic}-counter"})) as client:
        numbers = client.list_topics(topic, PATIENCE).topics[topic].partitions
        # As a time, -1 asks for the end of a partition.
        ends = [TopicPartition(topic, number, -1) for number in numbers]
        yield lambda: sum(it.offset for it in client.offsets_for_times(ends, PATIENCE))


def object_sizes(store: str, folder: str) -> dict[str, int]:
    """Returns the bytes of each key below a folder of the store."""
    bucket, _, prefix = store.removeprefix("s3://").partition("/")
    objects = boto3.resource("s3", endpoint_url=os.environ["AWS_ENDPOINT"]).Bucket(bucket).objects
    return {entry.key: entry.size for entry in objects.filter(Prefix=f"{prefix}/{folder}")}


def snapshots(store: str, topic: str | None = None) -> set[str]:
    """Returns the keys of the manifests of a topic, or of all topics."""
    folder = f"state/{topic}/" if topic else "state/"
    return {key for key in object_sizes(store, folder) if re.search(r"/state/[^/]+/\d+\.json$", key)}
