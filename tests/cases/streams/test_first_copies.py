"""What the first copy of a table takes from its broker."""

import json
from random import Random

import pyarrow.parquet
import pytest
import shapely

from counting_proxy import CountingProxy
from followed_table import Zones, following
from regional import RoutedTopic, feature

pytestmark = pytest.mark.kafka

WHOLE_INPUT = ("--create-topic", "--delete-missing")
# A snapshot still fetches the last batch of each partition. In so small a table, a usual one would have most records.
SMALL_BATCHES = "-Xbatch.size=8000"


def parcels(count):
    """Returns polygons of about 2 kB, with random digits."""
    random = Random(count)
    middles = [shapely.Point(random.uniform(0, 4), random.uniform(0, 4)) for _ in range(count)]
    return [feature(f"parcel-{number}", middle.buffer(0.01, quad_segs=12)) for number, middle in enumerate(middles)]


def rows_of_snapshot(world):
    """Returns the position, the time and the envelope of each feature in the newest snapshot."""
    folder = world.store / "state" / world.name
    number = max(int(file.stem) for file in folder.glob("[0-9]*.json"))
    rows = {}
    for file in folder.glob(f"{number}-*/features*"):
        part = pyarrow.parquet.read_table(file)
        times = part["record_time"].cast("int64").to_pylist()
        for row, time in zip(part.drop_columns("record_time").to_pylist(), times, strict=True):
            rows[row["feature_id"]] = row["record_partition"], row["record_offset"], time, row["envelope"]
    return rows


def rows_of_log(world):
    """Returns the same for the last record of each feature that exists."""
    last = {record.key().decode(): record for record in world.records(world.name)}
    return {
        name: (record.partition(), record.offset(), record.timestamp()[1], record.value().decode())
        for name, record in last.items()
        if not json.loads(record.value()).get("deleted")
    }


@pytest.mark.parametrize("clock", ["CreateTime", "LogAppendTime"])
def test_the_first_snapshot_equals_the_log_although_it_is_not_fetched(program, clock):
    world = RoutedTopic(program, {})
    world.create_plain(world.name, {"retention.ms": "-1", "message.timestamp.type": clock})

    with CountingProxy(world.brokers) as broker:
        world.publish(parcels(3_000), *WHOLE_INPUT, SMALL_BATCHES, broker.option)

    snapshot = rows_of_snapshot(world)
    assert len(snapshot) == 3_000
    assert snapshot == rows_of_log(world)
    assert broker.bytes_in > 3_000 * 2_000, "the records have passed the proxy"
    assert broker.bytes_out < broker.bytes_in / 20


def test_the_snapshot_of_a_topic_with_earlier_records_equals_the_log(program):
    world = RoutedTopic(program, {}).create()

    world.publish(parcels(1_000), *WHOLE_INPUT, "--max-delete=100%", "--writer=parcels")

    snapshot = rows_of_snapshot(world)
    assert len(snapshot) == 1_000
    assert snapshot == rows_of_log(world)


@pytest.mark.postgis
def test_a_new_follower_does_not_fetch_its_records_for_its_first_snapshot(program):
    world = RoutedTopic(program, {})
    zones = Zones()
    zones.add(*range(1, 3_001))

    with (
        CountingProxy(world.brokers) as broker,
        following(program, zones.url, "--create-topic", SMALL_BATCHES, broker.option) as follower,
    ):
        follower.wait_for_log("compared the whole table")
        sent, fetched = broker.bytes_in, broker.bytes_out

    snapshot = rows_of_snapshot(world)
    assert len(snapshot) == 3_000
    assert snapshot == rows_of_log(world)
    assert fetched < sent / 5
