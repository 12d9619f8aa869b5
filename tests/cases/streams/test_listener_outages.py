"""`publish --listen` while its bucket or its broker is away, and the producer of the guide through all that."""

import contextlib
import itertools
import json
import re
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
import shapely

from broker_cluster import BrokerCluster
from copies import PostGis
from listener import (
    BrokerLine,
    StoreLine,
    Stream,
    by_id,
    head_of,
    listening,
    padded,
    path_of,
    point,
    producing,
    table_of,
    zigzag,
)
from program import wait_until
from regional import RARE_FETCHES

pytestmark = pytest.mark.kafka

DEFAULT_SECONDS = 25
DISCARD_SECONDS = 10


def upload(listener, name, geometry):
    """Sends a whole feature, and does not wait for the answer. The callers share the bytes of the geometry."""
    head = head_of(name)
    start = time.monotonic()
    call = listener.connect().begin("PUT", path_of(name), {"Content-Length": len(head) + len(geometry) + 1})
    try:
        call.send(head, geometry, b"}")
    except ConnectionError:
        # On a busy machine, the listener can stop discarding a refused body before its end. The answer is there already.
        assert time.monotonic() - start > DISCARD_SECONDS
    return call


def test_the_default_timeout_ends_before_that_of_our_sink(program):
    def default(command, option):
        return int(re.search(rf"{option} <TIME>.*?\[default: (\d+)s\]", program.run(command, "--help").printed, re.DOTALL)[1])

    assert default("publish", "--listen-timeout") == DEFAULT_SECONDS < default("consume", "--sink-timeout")


def test_small_features_pass_while_large_ones_wait_for_the_bucket(program):
    stream = Stream(program, has_bucket=True)
    geometry = zigzag(1_000_000)
    with StoreLine(program) as store, listening(store.program, "--memory-budget=8MiB") as listener:
        with store.away("still"):
            large = [upload(listener, f"large-{number}", geometry) for number in range(24)]
            wait_until(lambda: store.missed_bodies)
            for number in range(20):
                listener.put(padded(f"small-{number}", 10_000 * number)).is_durable()
            listener.delete("small-0").is_durable()
            assert not any(call.has_news() for call in large)
        for call in large:
            call.answer().is_durable()
    assert Counter("body_key" in it for it in stream.events()) == {True: 24, False: 21}


@pytest.mark.parametrize("outage", ["cut", "still"])
def test_an_outage_of_the_bucket_fails_only_its_events_and_none_comes_late(program, outage):
    stream = Stream(program, has_bucket=True)
    with StoreLine(program) as store, listening(store.program, seconds=3) as listener:
        with store.away(outage):
            for call in [listener.begin(padded(name, 300_000), {"ce-id": "failed"}) for name in "ab"]:
                call.answer().is_problem(503)
            listener.put_until_durable(point("a"), "later")
        listener.put_until_durable(padded("b", 300_000, step=2), "later")
        listener.stop()
    assert table_of(program) == by_id(point("a"), padded("b", 300_000, step=2))
    assert {it["feature_id"]: it["event_id"] for it in stream.events()} == {"a": "later", "b": "later"}


@pytest.mark.parametrize("outage", ["cut", "still"])
def test_at_full_size_64_callers_with_30_mb_get_503_within_512_mib(program, outage):
    stream = Stream(program, has_bucket=True)
    geometry = zigzag(30_000_000)

    def call(number):
        start = time.monotonic()
        request = upload(listener, f"large-{number}", geometry)
        uploaded = time.monotonic() - start
        answer = request.answer()
        # On a busy machine, the upload itself can take all the time.
        answer.is_problem(408 if answer.status == 408 and uploaded > DEFAULT_SECONDS - 5 else 503)
        return answer.status, uploaded, time.monotonic() - start

    with StoreLine(program) as store, listening(store.program, seconds=None) as listener, ThreadPoolExecutor(64) as threads:
        waits = []
        with store.away(outage):
            # On a busy machine, none of 64 bodies that come at once reaches the store in time.
            calls = [threads.submit(call, 0)]
            wait_until(lambda: store.missed_bodies)
            calls += [threads.submit(call, number) for number in range(1, 64)]
            while not all(it.done() for it in calls):
                start = time.monotonic()
                listener.put(point(f"small-{len(waits)}")).is_durable()
                waits.append(time.monotonic() - start)
                time.sleep(0.1)
            statuses, uploads, times = zip(*(it.result() for it in calls), strict=True)
            assert 503 in statuses
        wait_until(lambda: upload(listener, "after", geometry).answer().status == 204)
        peak = listener.peak_mib()
        listener.stop()

    print(f"large: {dict(Counter(statuses))} after {min(times):.1f} to {max(times):.1f} s; uploads up to {max(uploads):.1f} s")
    print(f"small: {len(waits)} with a median of {sorted(waits)[len(waits) // 2]:.3f} s, at most {max(waits):.3f} s")
    print(f"peak: {peak:.0f} MiB")
    assert peak <= 512
    assert {it["feature_id"] for it in stream.events()} >= {"after", *(f"small-{number}" for number in range(len(waits)))}


class Writers:
    """Callers that give up a failed event, and send the next change of its feature. An event id is the change's number."""

    def __init__(self, listener):
        self.listener = listener
        self.statuses = {f"f{number}": [] for number in range(8)}

    def write(self, name, status):
        statuses = self.statuses[name]

        def has_status():
            size = 300_000 if name == "f0" else 10
            answer = self.listener.put(padded(name, size, step=len(statuses)), {"ce-id": f"step-{len(statuses)}."})
            statuses.append(answer.status)
            assert answer.status in (204, 408, 503), answer.body
            return answer.status == status

        wait_until(has_status)

    def write_until(self, status):
        with ThreadPoolExecutor(len(self.statuses)) as threads:
            list(threads.map(self.write, self.statuses, itertools.repeat(status)))

    def check(self, stream):
        events = stream.events()
        print(f"{len(events)} events after the answers {dict(Counter(itertools.chain(*self.statuses.values())))}")
        for name, statuses in self.statuses.items():
            log = [int(it["event_id"][5:-1]) for it in events if it["feature_id"] == name]
            durable = {step for step, status in enumerate(statuses) if status == 204}
            assert durable <= set(log) and 503 in statuses
            late = [step for place, step in enumerate(log) if any(step < it for it in durable.intersection(log[:place]))]
            assert late == [], f"{name} has got {statuses}, and the topic has {log}"


def test_no_failed_event_comes_late_after_a_broker_was_cut_off(program):
    stream = Stream(program)
    with BrokerLine(stream.brokers) as broker, listening(program, broker.option, seconds=2) as listener:
        writers = Writers(listener)
        writers.write_until(204)
        with broker.cut():
            for _ in range(3):
                writers.write_until(503)
        writers.write_until(204)
        listener.stop()
    writers.check(stream)


def test_no_failed_event_comes_late_after_a_broker_has_stood_still(program, monkeypatch):
    with BrokerCluster(program.folder / "kafka", 1, 1) as cluster:
        monkeypatch.setenv("TEST_BROKERS", cluster.address)
        stream = Stream(program)
        with listening(program, seconds=2) as listener:
            writers = Writers(listener)
            writers.write_until(204)
            for failures in [1, 4]:
                cluster.processes[1].send_signal(signal.SIGSTOP)
                for _ in range(failures):
                    writers.write_until(503)
                cluster.processes[1].send_signal(signal.SIGCONT)
                writers.write_until(204)
            listener.stop()
        writers.check(stream)
        del stream.producer


@pytest.mark.parametrize("seconds", [0, 150], ids=["short", "at_full_size"])
def test_no_failed_event_comes_late_if_the_network_delivers_its_write_after_later_ones(program, seconds):
    """The longer outage outlasts each timeout of a writer."""
    stream = Stream(program)
    # Without compression, the proxy sees the event ids. The client gives up a connection after the other timeout.
    options = ["-Xcompression.codec=none", "-Xsocket.timeout.ms=3000"]
    with BrokerLine(stream.brokers) as broker, listening(program, broker.option, *options, seconds=2) as listener:
        writers = Writers(listener)
        writers.write_until(204)
        with broker.delaying(b"step-"):
            end = time.monotonic() + seconds
            writers.write_until(503)
            wait_until(lambda: broker.delayed)
            while time.monotonic() < end:
                writers.write_until(503)
            # The delayed writes stay on their way, and new ones pass.
            broker.marker = None
            writers.write_until(204)
        listener.stop()
    writers.check(stream)


@pytest.mark.parametrize(("seconds", "pause"), [(2, 8), (None, 30)], ids=["small", "at_full_size"])
def test_a_listener_that_was_cut_off_does_not_undo_what_another_has_acknowledged(program, seconds, pause):
    stream = Stream(program)
    with (
        BrokerLine(stream.brokers) as broker,
        listening(program, broker.option, seconds=seconds) as cut_off,
        listening(program) as other,
    ):
        cut_off.put_until_durable(point("before"), "before")
        with broker.cut():
            for call in [cut_off.begin(point("ship", step=1), {"ce-id": "s1"}), cut_off.begin(point("zone"))]:
                call.answer().is_problem(503)
            failed = time.monotonic()
            # An event id is remembered for fewer changes.
            for step in range(1, 140):
                other.put(point("ship", step=step), {"ce-id": f"s{step}"}).is_durable()
            other.delete("zone").is_durable()
            wait_until(lambda: time.monotonic() > failed + pause)

        # These follow the failed events in each partition.
        later = [point(f"later-{number}") for number in range(12)]
        for feature in later:
            cut_off.put_until_durable(feature, "later")
        cut_off.stop()
    assert table_of(program) == by_id(point("before"), point("ship", step=139), *later)


class Survey:
    """16 producers in Node with three features each. Two of them also have a large one."""

    def __init__(self, producers, large):
        self.producers, self.large = producers, large
        self.changes, self.geometries = {}, {}
        self.step = 0

    def change(self, producer, name, geometry):
        """Without a geometry, it deletes the feature."""
        self.changes.setdefault(name, []).append(geometry and self.step)
        self.geometries[name] = geometry
        deletion = json.dumps({"id": name, "deleted": True}).encode()
        producer.send(head_of(name, step=self.step) + geometry + b"}" if geometry else deletion)

    def write(self):
        """Gives each producer two changes of each small feature, and one of its large one."""
        for _ in range(2):
            self.step += 1
            for (number, producer), index in itertools.product(enumerate(self.producers), range(3)):
                geometry = json.dumps({"type": "Point", "coordinates": [1 + self.step / 100, 1 + number / 100]}).encode()
                is_deleted = self.step > 1 and (self.step + index + number) % 5 == 0
                self.change(producer, f"ü/{number} %{index}", None if is_deleted else geometry)
        for number in range(2):
            self.change(self.producers[number], f"large-{number}", self.large)

    def wait(self):
        wait_until(lambda: all(it.is_done() for it in self.producers), 0.2)

    def failures(self, words):
        return [it.failures(words) for it in self.producers]

    def write_until_503(self, count):
        """Waits until that many of the first producers have got it."""
        before = self.failures(": 503: ")[:count]
        self.write()
        wait_until(lambda: all(now > then for now, then in zip(self.failures(": 503: "), before, strict=False)), 0.2)


@pytest.mark.postgis
@pytest.mark.program("node")
@pytest.mark.parametrize(("seconds", "size"), [(3, 300_000), (None, 30_000_000)], ids=["small", "at_full_size"])
def test_a_copy_has_the_last_acknowledged_changes_of_16_producers_and_a_handler_no_repeat(program, seconds, size):
    stream = Stream(program, has_bucket=True)
    database = PostGis(has_extension=True)
    # On a busy machine, a lost session would make the handler repeat its own last changes.
    consume = ["consume", "--aoi=0,0,4,4", *RARE_FETCHES, "-Xsession.timeout.ms=120000"]
    copy = [*consume, f"--sink={database}", f"--group={stream.name}-copy"]

    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        store = enter(StoreLine(program))
        lines = [enter(BrokerLine(stream.brokers)) for _ in range(3)]
        handler = enter(program.start(*consume, "--sink=stdout:", f"--group={stream.group}"))
        follower = enter(store.program.start(*copy, lines[2].option))
        listeners = [enter(listening(store.program, it.option, seconds=seconds)) for it in lines[:2]]
        stream.wait_for(handler)
        urls, timeout = [it.url for it in listeners], [f"--timeout={seconds + 2}"] if seconds else []
        survey = Survey([enter(producing(program, *timeout, *it)) for it in [urls, urls[::-1]] * 8], zigzag(size))
        survey.write()
        survey.wait()

        def write_until_delayed():
            """Returns the number of a listener with a delayed write. Its producers are those that have last used it."""
            survey.write()
            number = wait_until(lambda: [it for it in range(2) if lines[it].delayed])[0]
            lines[1 - number].marker = None
            lines[1 - number].is_open.set()
            return number

        # A listener is killed when the broker has its events, and their producers have no answer.
        with lines[0].delaying(answers=True), lines[1].delaying(answers=True):
            killed = write_until_delayed()
            listeners[killed].run.process.kill()
            survey.wait()
        listeners[killed] = enter(listening(store.program, lines[killed].option, seconds=seconds, port=listeners[killed].port))

        # A listener stands still. Its producers time out and go on with the other one, and only then its write arrives.
        with lines[0].delaying(), lines[1].delaying():
            frozen = listeners[write_until_delayed()].run.process
            frozen.send_signal(signal.SIGSTOP)
            survey.wait()
        frozen.send_signal(signal.SIGCONT)

        with store.away("cut"):
            start = time.monotonic()
            survey.write_until_503(2)
            wait_until(lambda: time.monotonic() - start > (seconds or DEFAULT_SECONDS) + 1)
        survey.wait()

        with lines[0].cut(), lines[1].cut(), lines[2].cut():
            start = time.monotonic()
            survey.write_until_503(16)
            wait_until(lambda: time.monotonic() - start > (seconds or DEFAULT_SECONDS) + 1)
        survey.wait()

        failures = {words: sum(survey.failures(words)) for words in ["retrying", ": 503: ", "TimeoutError"]}
        peaks = [round(it.peak_mib()) for it in listeners]
        for listener in listeners:
            listener.stop()
        stream.wait_for(handler)
        for job in handler, follower:
            assert not job.has_ended(), job.output(1)
            job.process.terminate()
        handler.end()
        follower.end((0, 1))
    program.run(*copy, "--until-end")

    last = {name: steps[-1] for name, steps in survey.changes.items() if steps[-1]}
    rows = database.read("features").by("feature_id")
    assert {name: json.loads(row["properties"])["step"] for name, row in rows.items()} == last
    assert [name for name, row in rows.items() if row["geom"] != shapely.from_geojson(survey.geometries[name])] == []

    handled = {}
    for line in map(json.loads, handler.printed.splitlines()):
        handled.setdefault(line["id"], []).append(None if "geoclaim" in line else line["properties"]["step"])
    assert handled == survey.changes

    # The topic itself has repeats, and some come after later changes.
    logs = {}
    for event in stream.events():
        logs.setdefault(event["feature_id"], []).append(event["event_id"])
    repeats = sum(len(log) - len(set(log)) for log in logs.values())
    late = sum(len(list(itertools.groupby(log))) - len(set(log)) for log in logs.values())
    print(f"{sum(map(len, handled.values()))} changes; {repeats} repeats, {late} of them late; {failures}; peaks of {peaks} MiB")
    assert late > 0 and failures["TimeoutError"]
