"""Members of one group write into one table, and one of them is slow with a batch."""

import asyncio
import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient

import geoclaim

PATIENCE = 300
# Enough to reach both partitions.
NAMES = [f"f{number}" for number in range(20)]
KEPT, DELETED = NAMES[:10], NAMES[10:]
# A stop waits 15 s for the running calls, and 10 s more to release the partitions.
BEYOND_A_STOP_SECONDS = 30

on_kafka = pytest.mark.parametrize("place", ["kafka"], indirect=True)


def points(names: list[str], event: str) -> list[dict[str, Any]]:
    geometry = {"type": "Point", "coordinates": [8, 47]}
    return [{"type": "Feature", "id": name, "geometry": geometry, "properties": {"event": event}} for name in names]


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.1)


class Service:
    def __init__(self, place: dict[str, str], properties: dict[str, str]) -> None:
        self.topic = geoclaim.connect(**place, kafka_properties={"heartbeat.interval.ms": "300", **properties})
        self.group = place["topic"]
        self.admin = AdminClient({"bootstrap.servers": place["brokers"]})
        self.table: dict[str, str] = {}
        self.is_overtaken = threading.Event()
        self.topic.publish(points(NAMES, "first"), partitions=2)

    def write(self, batch: geoclaim.Batch) -> None:
        for feature in batch:
            if feature["geometry"] is None:
                self.table.pop(feature["id"], None)
            else:
                self.table[feature["id"]] = feature["properties"]["event"]

    def whole_batch(self, batches: geoclaim.Changes) -> geoclaim.Batch:
        """Returns an open batch with all features, so that it has some of whichever partition moves."""
        for number in itertools.count():
            missing = len(NAMES)
            while missing:
                batch = next(batches)
                if len(batch) == len(NAMES):
                    return batch
                missing -= len(batch)
                self.write(batch)
                batch.commit()
            self.topic.publish(points(NAMES, f"again {number}"))
        raise AssertionError

    @contextlib.contextmanager
    def member(self, batches: geoclaim.Changes) -> Iterator[None]:
        """Writes and commits each batch at once, in a thread, until the block ends."""
        must_end = threading.Event()

        async def follow() -> None:
            while not must_end.is_set():
                with contextlib.suppress(TimeoutError):
                    batch = await asyncio.wait_for(batches.__anext__(), 0.5)
                    self.write(batch)
                    self.is_overtaken.set()
                    batch.commit()

        with batches, ThreadPoolExecutor(1) as threads:
            following = threads.submit(asyncio.run, follow())
            try:
                yield
            finally:
                must_end.set()
                following.result()

    def members(self) -> int:
        return len(self.admin.describe_consumer_groups([self.group])[self.group].result(PATIENCE).members)

    def change(self) -> None:
        self.topic.publish(points(KEPT, "last"))
        self.topic.delete(DELETED)

    def source(self) -> dict[str, str]:
        return {feature["id"]: feature["properties"]["event"] for feature in self.topic.read()}


@on_kafka
def test_a_member_keeps_its_partitions_until_it_commits(place: dict[str, str]) -> None:
    service = Service(place, {})
    with service.topic.changes(group=service.group) as slow:
        batch = service.whole_batch(slow)
        other = service.topic.changes(group=service.group)
        with service.member(other):
            wait_until(lambda: service.members() == 2)
            service.change()
            assert not service.is_overtaken.wait(BEYOND_A_STOP_SECONDS)
            service.write(batch)
            batch.commit()

            assert service.is_overtaken.wait(PATIENCE)
            source = service.source()
            assert source == dict.fromkeys(KEPT, "last")
            with service.member(slow):
                wait_until(lambda: service.table == source)
    assert service.table == source
    assert (slow.gap, other.gap) == (None, None)


@on_kafka
def test_a_commit_after_a_successor_names_the_features_and_the_group_sends_them_again(
    place: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    service = Service(place, {"max.poll.interval.ms": "4000", "session.timeout.ms": "3000"})
    with service.topic.changes(group=service.group) as slow:
        batch = service.whole_batch(slow)
        with service.member(service.topic.changes(group=service.group)):
            service.change()
            wait_until(lambda: "last" in list(service.table.values()))
            overtaken = [name for name, event in list(service.table.items()) if event == "last"]
            service.write(batch)
            for _ in range(2):
                with pytest.raises(geoclaim.IncompleteError) as raised:
                    batch.commit()
    # The member can learn of its second partition only after the commit. The log then names those features.
    assert any(f'"{name}"' in str(raised.value) for name in NAMES)
    assert all(f'"{name}"' in str(raised.value) + caplog.text for name in overtaken)
    assert "keep the group running, or start it again" in str(raised.value)

    for batch in service.topic.changes(group=service.group, until_end=True):
        service.write(batch)
        batch.commit()
    assert service.table == service.source() == dict.fromkeys(KEPT, "last")


def test_a_batch_has_500_changes_unless_the_caller_chooses(topic: geoclaim.Connection) -> None:
    topic.publish(points([str(number) for number in range(1_200)], "first"))

    def sizes(group: str, **arguments: Any) -> list[int]:
        found = []
        for batch in topic.changes(group=group, until_end=True, **arguments):
            found.append(len(batch))
            batch.commit()
        assert sum(found) == 1_200
        return found

    assert max(sizes("default")) <= 500
    assert max(sizes("chosen", batch_size=100)) <= 100
    for wrong in [0, -1, 1.5, True, "5", None, 2**70]:
        with pytest.raises(geoclaim.ConfigurationError, match="batch_size="):
            topic.changes(group="wrong", batch_size=wrong)
