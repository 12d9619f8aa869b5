"""The parts of the record scripts that need Python. It must find the module `geoclaim` of the release.

record.py follow GROUP [--clip]    lets a group of `changes` read input/areas.geojson to the end, and prints the tokens
record.py topics TOPIC...          prints Kafka topics as JSON: id, records, and offsets of the groups
record.py grow TOPIC PARTITIONS    adds partitions to a Kafka topic
record.py rewind TOPIC GROUP       resets the offsets of a group to 0, as the tools of Kafka do
record.py delete TOPIC             deletes a Kafka topic
record.py serve IDS COMMAND...     runs a consumer with a service as its sink, and prints the requests. The service
                                   refuses the features with these ids, which commas separate
record.py arrow FILE               publishes a GeoParquet file as an Arrow table, and prints the envelopes
record.py signatures               prints the public names of the module
"""

import base64
import inspect
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import geoclaim

sys.path.append(str(Path(__file__).parents[1] / "cases/support"))


def follow(group: str, *options: str) -> None:
    areas = Path(__file__).parent / "input/areas.geojson"
    for batch in geoclaim.connect().changes(areas, group=group, until_end=True, clip="--clip" in options):
        batch.commit()
        print(batch.token)


def topics(*names: str) -> None:
    import confluent_kafka as kafka
    from confluent_kafka.admin import AdminClient
    from group_offsets import metadata_of

    address = os.environ["GEOCLAIM_BROKERS"]
    brokers = {"bootstrap.servers": address}
    admin = AdminClient(brokers)
    reader = kafka.Consumer({**brokers, "group.id": "record", "enable.auto.commit": False, "enable.partition.eof": True})

    def text(data: bytes | None) -> str | None:
        return None if data is None else base64.b64encode(data).decode()

    def records(topic: str, partition: int) -> Iterator[dict[str, Any]]:
        reader.assign([kafka.TopicPartition(topic, partition, 0)])
        while not (record := reader.poll()).error():
            headers = [[name, text(value)] for name, value in record.headers() or []]
            content = {"key": text(record.key()), "value": text(record.value()), "headers": headers}
            yield {"offset": record.offset(), "time": record.timestamp()[1], **content}

    def offsets(topic: str, group: str) -> dict[int, int]:
        found = admin.list_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions(group)])[group].result()
        return {of.partition: of.offset for of in found.topic_partitions if of.topic == topic}

    groups = sorted(group.group_id for group in admin.list_consumer_groups().result().valid)
    for name in names:
        topic = admin.describe_topics(kafka.TopicCollection([name]))[name].result()
        halves = topic.topic_id.get_most_significant_bits(), topic.topic_id.get_least_significant_bits()
        committed = {group: found for group in groups if (found := offsets(name, group))}
        line = {
            "name": name,
            "id": "".join(f"{half % 2**64:016x}" for half in halves),
            "groups": committed,
            "metadata": {group: {it: metadata_of(address, group, name, it) for it in committed[group]} for group in committed},
            "ends": [reader.get_watermark_offsets(kafka.TopicPartition(name, it.id))[1] for it in topic.partitions],
            "partitions": [list(records(name, partition.id)) for partition in topic.partitions],
        }
        print(json.dumps(line))


def grow(topic: str, partitions: str) -> None:
    from confluent_kafka.admin import AdminClient, NewPartitions

    admin = AdminClient({"bootstrap.servers": os.environ["GEOCLAIM_BROKERS"]})
    admin.create_partitions([NewPartitions(topic, int(partitions))])[topic].result()


def rewind(topic: str, group: str) -> None:
    import confluent_kafka as kafka
    from confluent_kafka.admin import AdminClient

    admin = AdminClient({"bootstrap.servers": os.environ["GEOCLAIM_BROKERS"]})
    offsets = [kafka.TopicPartition(topic, it, 0) for it in admin.list_topics(topic).topics[topic].partitions]
    admin.alter_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions(group, offsets)])[group].result()


def delete(topic: str) -> None:
    from confluent_kafka.admin import AdminClient

    admin = AdminClient({"bootstrap.servers": os.environ["GEOCLAIM_BROKERS"]})
    admin.delete_topics([topic])[topic].result()
    while topic in admin.list_topics().topics:
        time.sleep(0.1)


def serve(refused: str, *command: str) -> None:
    from web_service import described, web_service

    with web_service() as service:
        service.answer = lambda request: 422 if request.id in refused.split(",") else 204
        status = subprocess.call([*command, f"--sink={service.url}"])
    for request in service.requests:
        print(json.dumps(described(request)))
    sys.exit(status)


def arrow(path: str) -> None:
    import pyarrow.parquet

    table = pyarrow.parquet.read_table(path)
    geoclaim.connect().publish(table.append_column("id", [list(range(len(table)))]))
    subprocess.run([sys.executable, "-B", "-m", "geoclaim", "inspect", "--json"], check=True)


def lines_of(name: str, item: Any) -> Iterator[str]:
    """Returns what a program can rely on. A further line, such as for a new optional argument, breaks no program."""
    yield name
    if inspect.isclass(item):
        # `Generic` only serves type checkers.
        yield from (f"{name} is {base.__name__}" for base in item.__mro__[1:-1] if base.__name__ != "Generic")
        own = [base for base in item.__mro__ if base.__module__.startswith("geoclaim")]
        members = {member for base in own for member in (*vars(base), *getattr(base, "__annotations__", ()))}
        for member in sorted(members):
            value = getattr(item, member, None)
            is_special = member.startswith("__") and (inspect.isfunction(value) or isinstance(value, property))
            # Programs create only exceptions.
            if not member.startswith("_") or (is_special and (member != "__init__" or issubclass(item, Exception))):
                yield from lines_of(f"{name}.{member}", value)
    elif inspect.isfunction(item):
        arguments = inspect.signature(item).parameters.values()
        yield f"{name} needs {[argument.name for argument in arguments if argument.default is argument.empty]}"
        for position, argument in enumerate(arguments):
            if argument.kind is not argument.KEYWORD_ONLY:
                yield f"{name} takes {argument.name} at {position}"
            if argument.default is not argument.empty:
                yield f"{name} has {argument.name}={argument.default!r}"


def signatures() -> None:
    for name in geoclaim.__all__:
        print(*lines_of(name, getattr(geoclaim, name)), sep="\n")


if __name__ == "__main__":
    commands = {it.__name__: it for it in [follow, topics, grow, rewind, delete, serve, arrow, signatures]}
    commands[sys.argv[1]](*sys.argv[2:])
