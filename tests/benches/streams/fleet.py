"""Vehicles that each send one position a second and stay in their area, with their routers and a reader of all regions."""

import contextlib
import re
import time
from collections.abc import Iterator
from random import Random
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient

from figures import expect
from jobs import PATIENCE, Job, Site, line_of, wait_until
from servers import broker

PARTITIONS = 6
WRITES_PER_SECOND = 100
POSITION = (
    b'{"type":"Feature","id":"%d","properties":{"second":%d,"speed":%.1f},'
    b'"geometry":{"type":"Point","coordinates":[%.6f,%.6f]}}\n'
)
SECOND = re.compile(rb'"second":(\d+)')


def corner_of(area: int) -> tuple[int, int]:
    return area % 20, area // 20


def square(area: int) -> object:
    x, y = corner_of(area)
    ring = [[x, y], [x + 1, y], [x + 1, y + 1], [x, y + 1], [x, y]]
    return {"type": "Feature", "id": f"r{area}", "properties": {}, "geometry": {"type": "Polygon", "coordinates": [ring]}}


class Fleet:
    def __init__(self, site: Site, vehicles: int, areas: int) -> None:
        self.site = site
        self.vehicles = vehicles
        self.areas = areas
        self.topics = [f"{site.topic}.in.r{it}" for it in range(areas)]
        # Number of positions so far. The vehicles take turns.
        self.sent = 0
        # Number of further features, which never change.
        self.resting = 0
        self.random = Random(1)
        self.group = f"{site.topic}-router"
        file = site.folder / "areas.geojson"
        file.write_bytes(line_of({"type": "FeatureCollection", "features": [square(it) for it in range(areas)]}))
        self.router = ["consume", f"--aoi={file}", f"--sink=kafka:{site.topic}.in.{{area}}", f"--group={self.group}"]
        self.router += site.variant.consumer_options
        self.admin = AdminClient({"bootstrap.servers": broker()})
        self.offsets = self.new_client()

    def new_client(self) -> Any:
        """Returns a consumer that reads committed records, and neither joins the group nor commits."""
        settings = {"group.id": self.group, "enable.auto.commit": False, "enable.partition.eof": True}
        client = Consumer(settings | {"bootstrap.servers": broker(), "fetch.queue.backoff.ms": 10})
        return self.site.cleanup.enter_context(contextlib.closing(client))

    def add_resting(self, count: int) -> None:
        """Publishes features outside all areas, which only enlarge the state."""
        uniform = self.random.uniform
        numbers = range(self.vehicles, self.vehicles + count)
        self.site.publish(b"".join(POSITION % (number, 0, 0, uniform(-170, -10), uniform(-60, 60)) for number in numbers))
        self.resting += count

    def next_position(self) -> bytes:
        second, vehicle = divmod(self.sent, self.vehicles)
        self.sent += 1
        x, y = corner_of(vehicle % self.areas)
        uniform = self.random.uniform
        return POSITION % (vehicle, second, uniform(0, 130), x + uniform(0.1, 0.9), y + uniform(0.1, 0.9))

    def drive(self, publisher: Job, start: float) -> None:
        """Sends one position of each vehicle, evenly over the second from `start`."""
        before = self.sent
        for write in range(1, WRITES_PER_SECOND + 1):
            time.sleep(max(0, start + write / WRITES_PER_SECOND - time.monotonic()))
            due = before + self.vehicles * write // WRITES_PER_SECOND
            publisher.write(b"".join(self.next_position() for _ in range(self.sent, due)))

    def committed(self) -> list[int]:
        committed = self.offsets.committed([TopicPartition(self.site.topic, it) for it in range(PARTITIONS)], PATIENCE)
        return [max(it.offset, 0) for it in committed]

    def ends(self) -> list[int]:
        partitions = [TopicPartition(self.site.topic, it) for it in range(PARTITIONS)]
        return [self.offsets.get_watermark_offsets(it, PATIENCE)[1] for it in partitions]

    def has_committed(self, offsets: list[int]) -> bool:
        return all(at >= offset for at, offset in zip(self.committed(), offsets, strict=True))

    def is_routed(self) -> bool:
        # One more record has created the topic.
        return sum(self.committed()) == self.sent + self.resting + 1

    def has_routers(self, count: int) -> bool:
        """Returns whether so many members share the partitions equally."""
        members = self.admin.describe_consumer_groups([self.group])[self.group].result(PATIENCE).members
        return [len(it.assignment.topic_partitions) for it in members] == [PARTITIONS // count] * count


class Regions:
    """Reads all regional topics. Each position must arrive once, in order, and in its own area."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.counts = [0] * fleet.vehicles
        self.client = fleet.new_client()
        known = self.client.list_topics(timeout=PATIENCE).topics
        self.partitions = [TopicPartition(topic, it, 0) for topic in fleet.topics for it in known[topic].partitions]
        self.ended: set[tuple[str, int]] = set()
        self.client.assign(self.partitions)

    def arrivals(self) -> Iterator[tuple[int, int]]:
        """Yields the vehicle and the second of each position that arrives within 20 ms."""
        for record in self.client.consume(100_000, 0.02):
            partition = (record.topic(), record.partition())
            if record.error():
                expect("the error of the reader", record.error().code(), KafkaError._PARTITION_EOF)
                self.ended.add(partition)
                continue
            self.ended.discard(partition)
            vehicle = int(record.key())
            second = self.counts[vehicle]
            expect("the topic of a position", record.topic(), self.fleet.topics[vehicle % self.fleet.areas])
            expect("the second of a vehicle's next position", SECOND.findall(record.value()), [b"%d" % second])
            self.counts[vehicle] += 1
            yield vehicle, second

    def check_rest(self) -> None:
        def has_all() -> bool:
            return not list(self.arrivals()) and sum(self.counts) >= self.fleet.sent and len(self.ended) == len(self.partitions)

        wait_until("all positions in the regional topics", has_all)
        expect("the number of routed positions", sum(self.counts), self.fleet.sent)
