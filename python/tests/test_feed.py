"""A feed publishes events one by one, and says what has become of each."""

import asyncio
import concurrent.futures
import json
import os
import pickle
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import shapely
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from support.web import Answer, Proxy, Request

import geoclaim

PATIENCE = 300
THEN = datetime(2026, 1, 1, tzinfo=UTC)
MILLIS = 1_767_225_600_000
# With this property, a feature is a stored body.
LARGE = "x" * 300_000

on_kafka = pytest.mark.parametrize("place", ["kafka"], indirect=True)


def bus(id: object, x: float = 8, **properties: object) -> dict[str, Any]:
    return {"type": "Feature", "id": id, "geometry": {"type": "Point", "coordinates": [x, 47]}, "properties": properties}


def recorded_ids(place: dict[str, str]) -> list[str]:
    """Reads the keys of a topic with one partition."""
    settings = {"bootstrap.servers": place["brokers"], "group.id": place["topic"], "enable.partition.eof": True}
    with closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(place["topic"], 0, 0)])
        ids = []
        while not (record := consumer.poll(PATIENCE)).error():
            ids.append(record.key().decode())
        return ids


class Store(Proxy):
    """Stands before S3. Uploads of bodies wait until `is_open` is set, and then get `refusal` if there is one."""

    def __init__(self) -> None:
        super().__init__(os.environ["AWS_ENDPOINT"], self.disturb)
        self.is_open = threading.Event()
        self.refusal: Answer | None = None

    def disturb(self, request: Request, forward: Callable[[], Answer]) -> Answer:
        if request.method != "PUT" or "/geom/" not in request.path:
            return forward()
        self.is_open.wait(PATIENCE)
        return self.refusal or forward()


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    with Store() as proxy:
        monkeypatch.setenv("AWS_ENDPOINT", proxy.origin)
        yield proxy
        proxy.is_open.set()


@on_kafka
def test_a_thousand_inline_events_cost_at_most_fifty_requests(place: dict[str, str], store: Store) -> None:
    with geoclaim.connect(**place).feed(partitions=1) as feed:
        for number in range(1_000):
            feed.send(bus(number)).result(PATIENCE)
    print(f"requests to the store: {len(store.requests)}")
    assert 0 < len(store.requests) <= 50
    assert recorded_ids(place) == [str(it) for it in range(1_000)]


def test_changes_carry_the_id_the_version_and_the_time_of_their_events(topic: geoclaim.Connection) -> None:
    def events() -> dict[str, geoclaim.Event]:
        found = {}
        for batch in topic.changes((7, 46, 9, 48), group="town", until_end=True):
            assert batch.events.keys() == {it["id"] for it in batch}
            found.update(pickle.loads(pickle.dumps(batch)).events)
            batch.commit()
        return found

    with topic.feed(event_id_property="e", version_property="t", time_property="t") as feed:
        feed.send({**bus("a", e="own", t=THEN, speed=float("nan")), "geometry": shapely.Point(8, 47)})
        feed.send(bus("a", e="late", t=THEN - timedelta(seconds=1)))
        feed.send(bus(7, text=LARGE), event_id=1, version=2.0, occurred_at=THEN.timestamp()).result(PATIENCE)
        assert events() == {"a": ("own", MILLIS, THEN), "7": ("1", 2, THEN)}
        feed.send(bus("a", x=20), event_id="away", version=MILLIS + 1, occurred_at=MILLIS)
        feed.delete(7, event_id="gone", version=THEN, occurred_at=THEN.isoformat())
    assert events() == {"a": ("away", MILLIS + 1, THEN), "7": ("gone", MILLIS, THEN)}
    assert (feed.report.published, feed.report.deleted) == (4, 1)


def test_no_failed_event_goes_unnoticed(topic: geoclaim.Connection, caplog: pytest.LogCaptureFixture) -> None:
    ahead = int(time.time()) + 2 * 86_400
    with topic.feed() as feed:
        for feature, arguments, cause in [
            (shapely.Point(8, 47), {}, "no feature"),
            (bus("a", value=object()), {}, "type object"),
            (bus("a"), {"event_id": ""}, "0 bytes"),
            (bus("a"), {"version": datetime.fromtimestamp(ahead, UTC)}, "a day ahead"),
            (bus("a"), {"version": ahead, "occurred_at": ahead}, "a day ahead"),
            (bus("a"), {"occurred_at": THEN.replace(tzinfo=None)}, "with a zone"),
            (bus(None), {}, "no id"),
        ]:
            with pytest.raises(geoclaim.InputError, match=cause):
                feed.send(feature, **arguments).result(PATIENCE)
    with pytest.raises(geoclaim.Error, match="closed"):
        feed.delete("a")

    feed = topic.feed()
    feed.send(bus("astray", x=8_000))
    feed.send(bus("valid")).result(PATIENCE)
    assert "astray" in caplog.text
    with pytest.raises(geoclaim.IncompleteError, match=r"1 failed.*astray"), feed:
        sys.exit()
    assert [it["id"] for it in topic.read()] == ["valid"]


def test_threads_share_a_feed(topic: geoclaim.Connection) -> None:
    with topic.feed(id="name", order="feature") as feed, ThreadPoolExecutor(4) as threads:
        sent = list(threads.map(lambda name: [feed.send(bus(0, name=name, step=it)) for it in range(400)], "abcd"))
    assert all(receipt.done() for receipts in sent for receipt in receipts)
    assert {it["id"]: it["properties"]["step"] for it in topic.read()} == dict.fromkeys("abcd", 399)


@pytest.mark.parametrize("call", ["asend", "adelete"])
def test_a_feed_with_room_lets_other_tasks_and_a_cancellation_through(topic: geoclaim.Connection, call: str) -> None:
    async def send() -> None:
        async with topic.feed() as feed:
            receipts = []

            async def repeat() -> None:
                for number in range(100):
                    receipts.append(await getattr(feed, call)(bus(number) if call == "asend" else number))

            task = asyncio.create_task(repeat())
            while len(receipts) < 3:
                await asyncio.sleep(0)
            # Ctrl-C does the same to the main task.
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert len(receipts) == 3

    asyncio.run(send())


@on_kafka
def test_receipts_work_with_each_way_to_wait(place: dict[str, str], store: Store) -> None:
    async def send() -> None:
        async with geoclaim.connect(**place).feed(partitions=1) as feed:
            receipts = [await feed.asend(bus(number, text=LARGE)) for number in range(3)]
            threads = []
            receipts[0].add_done_callback(lambda _: threads.append(threading.current_thread().name))
            asyncio.get_running_loop().call_later(0.2, store.is_open.set)
            assert await asyncio.wait(receipts, timeout=0) == (set(), set(receipts))

            in_thread = asyncio.to_thread(concurrent.futures.wait, receipts, PATIENCE)
            waits = [asyncio.wait(receipts), in_thread, asyncio.wait_for(receipts[0], PATIENCE), *asyncio.as_completed(receipts)]
            assert (await asyncio.gather(*waits))[:2] == [(set(receipts), set())] * 2
            assert await asyncio.wait(receipts) == (set(receipts), set())
            assert threads == ["geoclaim-receipts"]

            astray = await feed.asend(bus("astray", x=8_000))
            await asyncio.wait([astray], return_when=asyncio.FIRST_EXCEPTION)
            assert isinstance(astray.exception(0), geoclaim.InputError)

    # In this mode, the loop refuses calls from other threads.
    asyncio.run(send(), debug=True)


@on_kafka
def test_a_full_feed_holds_back_a_task_but_not_its_loop(place: dict[str, str], store: Store) -> None:
    async def send() -> int:
        async with geoclaim.connect(**place).feed(partitions=1) as feed:
            receipts = [await feed.asend(bus(0, text=LARGE))]
            while len(receipts) < 2_000:
                try:
                    receipts.append(await asyncio.wait_for(feed.asend(bus(len(receipts))), 1))
                except TimeoutError:
                    break
            assert 1_024 <= len(receipts) < 2_000
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(receipts[0], 0.01)
            waiting = asyncio.gather(*(feed.adelete(it) for it in "abc"))
            store.is_open.set()
            await asyncio.gather(*receipts, *await waiting)
            return len(receipts)

    count = asyncio.run(send())
    assert recorded_ids(place) == [*map(str, range(count)), *"abc"]


@on_kafka
def test_the_error_that_ends_a_feed_reaches_each_caller(place: dict[str, str], store: Store) -> None:
    topic = geoclaim.connect(**place)
    with pytest.raises(geoclaim.ConfigurationError, match="create_topic="), topic.feed(create_topic=False):
        pytest.fail("the feed has opened")
    store.refusal = Answer(403, b"<Error><Code>AccessDenied</Code></Error>")
    feed = topic.feed(partitions=1)
    receipts = [feed.send(bus("large", text=LARGE)), feed.send(bus("small"))]
    store.is_open.set()
    assert [type(it.exception(PATIENCE)) for it in receipts] == [geoclaim.ConfigurationError, geoclaim.UnavailableError]
    # The receipts can have their errors before the job has ended, and only `close` waits for that.
    for call in [feed.close, lambda: feed.delete("small")]:
        with pytest.raises(geoclaim.ConfigurationError, match=r"403|AccessDenied"):
            call()


# Sends until it is interrupted. The upload of the event 200 hangs. It then prints which receipts have succeeded.
SERVICE = """
import json, signal, sys, geoclaim
signal.signal(signal.SIGINT, signal.default_int_handler)
receipts = []
try:
    with geoclaim.connect(**json.loads(sys.argv[1])).feed(partitions=1) as feed:
        for number in range(5_000):
            properties = {"text": "x" * 300_000 * (number == 200)}
            receipts.append(feed.send({"type": "Feature", "id": number, "geometry": None, "properties": properties}))
            if number == 1_200:
                receipts[199].result()
                print("full", flush=True)
finally:
    print(json.dumps([str(number) for number, it in enumerate(receipts) if it.exception(0) is None]))
"""


@on_kafka
@pytest.mark.usefixtures("store")
def test_ctrl_c_ends_a_full_feed_and_loses_no_durable_event(place: dict[str, str]) -> None:
    with subprocess.Popen([sys.executable, "-c", SERVICE, json.dumps(place)], stdout=subprocess.PIPE, text=True) as service:
        try:
            assert service.stdout.readline() == "full\n"
            service.send_signal(signal.SIGINT)
            durable = json.loads(service.communicate(timeout=PATIENCE)[0])
        finally:
            service.kill()
    assert service.returncode == -signal.SIGINT
    assert durable == recorded_ids(place) == [str(it) for it in range(200)]


def test_a_feed_that_is_left_open_ends_with_its_process_and_not_with_a_fork(topic: geoclaim.Connection) -> None:
    code = f"import geoclaim, os; feed = geoclaim.connect(local='data').feed(); os.fork() and os.wait(); feed.send({bus('a')})"
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=PATIENCE, check=True)
    assert "was forked" in run.stderr
    assert [it["id"] for it in topic.read()] == ["a"]


def test_the_guide_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    def run(code: str) -> str:
        return subprocess.check_output([sys.executable, "-c", code], text=True, timeout=PATIENCE)

    guide = Path(os.environ.get("TEST_MANUAL", Path(__file__).parents[2])) / "docs/guides/python-feed.md"
    service, with_asyncio = re.findall(r"```python\n(.*?)```", guide.read_text(), re.DOTALL)
    follow = """
import geoclaim

for batch in geoclaim.connect().changes((8.4, 47.2, 8.7, 47.5), group="town", until_end=True):
    for bus in batch:
        print(bus["id"], bus.get("geoclaim", "upsert"), bus["geometry"])
    batch.commit()
"""
    monkeypatch.setenv("GEOCLAIM_LOCAL", "data")
    Path("vehicles.py").write_text(service)
    run(with_asyncio)
    assert run(follow).count("[8.51, ") == 3
    run(service.replace("sleep(0.5)", "sleep(0.01)"))
    printed = run(follow)
    assert "bus-0 deleted" in printed
    assert printed.count("[8.509, ") == 2


@on_kafka
def test_an_independent_feed_fails_only_what_an_outage_touches(place: dict[str, str], store: Store) -> None:
    def repeated(feed: geoclaim.Feed, feature: dict[str, Any]) -> None:
        # On a busy machine, an attempt can miss the short timeout.
        attempts = (feed.send(feature, event_id="same").exception(PATIENCE) for _ in range(50))
        assert None in attempts

    connection = geoclaim.connect(**place)
    with connection.feed(partitions=1, independent=True, timeout=PATIENCE) as feed:
        large = feed.send(bus("large", text=LARGE))
        feed.send(bus("small")).result(PATIENCE)
        assert not large.done()
        store.is_open.set()
        large.result(PATIENCE)
    assert recorded_ids(place) == ["small", "large"]

    store.is_open.clear()
    with connection.feed(independent=True, timeout=1.5) as feed:
        with pytest.raises(geoclaim.UnavailableError, match=r"after 1\.5s"):
            feed.send(bus("failed", text=LARGE)).result(PATIENCE)
        store.is_open.set()
        repeated(feed, bus("later", text=LARGE))
    assert set(recorded_ids(place)[2:]) == {"later"}


@on_kafka
def test_a_feed_warns_of_a_topic_without_a_state(place: dict[str, str], caplog: pytest.LogCaptureFixture) -> None:
    admin = AdminClient({"bootstrap.servers": place["brokers"]})
    admin.create_topics([NewTopic(place["topic"], 1)])[place["topic"]].result(PATIENCE)

    with geoclaim.connect(**place).feed() as feed:
        feed.send(bus("a")).result(PATIENCE)
        assert [it.levelname for it in caplog.records if "keeps no state" in it.message] == ["WARNING"]


def test_a_timeout_needs_an_independent_feed_and_some_time(topic: geoclaim.Connection) -> None:
    for arguments in [{"timeout": 5}, {"independent": True, "timeout": 0}, {"independent": True, "timeout": float("nan")}]:
        with pytest.raises(geoclaim.ConfigurationError, match="timeout"), topic.feed(**arguments):
            pass
