"""A consumer that uses none of geoclaim's code. It needs confluent-kafka, shapely and zstandard.

    consumer.py BROKERS TOPIC STORE WEST,SOUTH,EAST,NORTH

STORE is a folder, or the web address of a bucket that everyone may read: http://HOST/BUCKET/PREFIX.
Reads the topic from its start to its end, and prints one line of JSON for each record, with
`feature_id`, `event_id` and `outcome`:

    inline, fetched               upsert the feature: the line has `geojson` and `crs`
    deleted, left                 remove the feature
    discarded, duplicate, stale   do nothing
    invalid, failed               the envelope or the body is bad: the line has `error`

Exits with 1 if the result may lack a change.
"""

import heapq
import json
import sys
import uuid
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

from reader.area import Area
from reader.envelope import box_of
from reader.region import REDRIVEN_FROM, Record, Region

TIMEOUT_SECONDS = 60


def connect(brokers: str) -> Consumer:
    settings = {
        "bootstrap.servers": brokers,
        "group.id": str(uuid.uuid4()),
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "auto.offset.reset": "error",
        "isolation.level": "read_committed",
    }
    return Consumer(settings)


def first_offsets(brokers: str, topic: str) -> dict[int, int]:
    """Returns the offset of the first record of each partition."""
    with closing(connect(brokers)) as consumer:
        found = consumer.list_topics(timeout=TIMEOUT_SECONDS).topics.get(topic)
        if found is None or found.error:
            raise KafkaException(found.error if found else "it does not exist")
        return {it: consumer.get_watermark_offsets(TopicPartition(topic, it), TIMEOUT_SECONDS)[0] for it in found.partitions}


def records_of(brokers: str, topic: str, partition: int) -> Iterator[Record]:
    with closing(connect(brokers)) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        while (message := consumer.poll(TIMEOUT_SECONDS)) is not None:
            if message.error() is not None:
                if message.error().code() == KafkaError._PARTITION_EOF:
                    return
                raise KafkaException(message.error())
            is_redriven = REDRIVEN_FROM in dict(message.headers() or [])
            yield Record(partition, message.offset(), message.timestamp()[1] / 1000, message.key(), message.value(), is_redriven)
        raise KafkaException("the brokers do not answer")


def consume(brokers: str, topic: str, store: str, box: str) -> list[str]:
    """Prints the outcomes. Returns the reasons why the result may lack a change."""
    if not store.startswith(("http://", "https://")) and not Path(store).is_dir():
        raise ValueError(f"the store {store} is neither a folder nor a web address")
    region = Region(store, Area(box_of(box)))
    offsets = first_offsets(brokers, topic)
    # Records without a key spread the changes of a feature over the partitions.
    for record in heapq.merge(*(records_of(brokers, topic, it) for it in offsets), key=lambda it: it.timestamp):
        print(json.dumps(region.take(record)))

    problems = [f"cannot apply the last change of {it}: its body is missing or bad; publish it again" for it in region.failed]
    if region.invalid_records:
        problems.append(f"cannot decode {region.invalid_records} of the records; see the lines with the outcome invalid")
    if any(offsets.values()):
        problems.append(f"cannot read all of {topic}: its first records are deleted; use `geoclaim consume --sink stdout:`")
    return problems


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    try:
        sys.exit("\n".join(consume(*sys.argv[1:])) or 0)
    except (KafkaException, OSError, ValueError) as error:
        sys.exit(f"cannot read the topic {sys.argv[2]}: {error}; check the arguments and the servers")
