"""`publish --listen` with more to upload than its line to the bucket carries."""

import hashlib
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random
from statistics import median

import pytest

from listener import Stream, head_of, listening, padded, path_of, point
from program import wait_until
from slow_store import SlowStoreLine

pytestmark = pytest.mark.kafka

PLAIN = "--encode=identity"


def zone(size):
    """Returns a line of about that many bytes, as JSON. Zstandard leaves a quarter of it."""
    random, x, y, positions = Random(1), 1, 1, []
    for _ in range(size // 22):
        x, y = x + random.uniform(-1e-2, 1e-2), y + random.uniform(-1e-2, 1e-2)
        positions.append(f"[{x % 9:.7f},{y % 9:.7f}]")
    return f'{{"type":"LineString","coordinates":[{",".join(positions)}]}}'.encode()


def test_an_upload_outlives_its_event_sends_no_record_and_serves_the_repeat_at_another_listener(program):
    stream = Stream(program, has_bucket=True)
    feature = padded("a", 600_000)
    with SlowStoreLine(program, 150_000) as line, listening(line.program, PLAIN, seconds=2) as first:
        first.put(feature, {"ce-id": "failed"}).is_problem(503)
        wait_until(lambda: line.carried_bytes >= len(json.dumps(feature)))
        first.put_until_durable(point("b"), "next")

        with listening(line.program, PLAIN) as second:
            second.put(feature, {"ce-id": "repeat"}).is_durable()
        first.stop()

    assert list(line.uploads.values()) == [1]
    assert {it["event_id"] for it in stream.events()} == {"next", "repeat"}


def test_the_repeats_of_an_event_wait_for_its_upload_instead_of_beginning_another(program):
    Stream(program, has_bucket=True)
    with SlowStoreLine(program, 100_000) as line, listening(line.program, PLAIN, seconds=2) as listener:
        statuses = []
        while 204 not in statuses:
            statuses.append(listener.put(padded("a", 600_000), {"ce-id": "same"}).status)
            assert sum(line.uploads.values()) <= 1

    assert statuses[:2] == [503, 503] and list(line.uploads.values()) == [1]


def test_a_large_event_that_cannot_begin_in_time_fails_without_an_upload(program):
    Stream(program, has_bucket=True)
    with SlowStoreLine(program, 5_000) as line, listening(line.program, PLAIN, "--concurrency=1", seconds=2) as listener:
        wait_until(lambda: listener.put(padded("first", 6_000_000)).status == 503 and line.uploads)

        calls = [listener.begin(padded(f"later-{number}", 300_000)) for number in range(4)]
        for call in calls:
            call.answer().is_problem(503)
        listener.put_until_durable(point("small"), "small")
        assert list(line.uploads.values()) == [1], "the first upload keeps its place"
        listener.stop()


@pytest.mark.parametrize(
    ("callers", "size", "rate", "seconds", "period", "options"),
    [(24, 300_000, 1_500_000, 2, 4, [PLAIN, "--concurrency=4"]), (64, 5_000_000, 2_500_000, None, 60, [])],
    ids=["small", "at_full_size"],
)
def test_under_overload_the_line_carries_features_that_get_through(program, callers, size, rate, seconds, period, options):
    stream = Stream(program, has_bucket=True)
    geometry = zone(size)
    durable, failures, waits = {}, [], []

    def call(number):
        """Repeats each feature as the guide says. The last one gets as long again as the whole trial."""
        for name in (f"zone-{number}-{step}" for step in itertools.count()):
            body = head_of(name) + geometry + b"}"
            while (answer := listener.ask("PUT", path_of(name), body, {"ce-id": name})).status != 204:
                failures.append(answer.is_problem(408 if answer.status == 408 else 503))
                if time.monotonic() > start + 3 * period + 180:
                    return
                time.sleep(1)
            durable[hashlib.sha256(body).hexdigest()] = name, time.monotonic()
            if time.monotonic() > start + 3 * period:
                return

    with SlowStoreLine(program, rate) as line, listening(line.program, *options, seconds=seconds) as listener:
        start = time.monotonic()
        with ThreadPoolExecutor(callers) as threads:
            calls = [threads.submit(call, number) for number in range(callers)]
            while time.monotonic() < start + 3 * period:
                sent = time.monotonic()
                small = point(f"small-{len(waits)}")
                if seconds:
                    listener.put_until_durable(small, "small")
                else:
                    listener.put(small).is_durable()
                waits.append(time.monotonic() - sent)
                time.sleep(0.2)
        for caller in calls:
            caller.result()
        peak = listener.peak_mib()
        listener.stop()

    shares = []
    for number in range(3):
        pieces = [(digest, length) for at, digest, length in line.pieces if (at - start) // period == number]
        carried = sum(length for _, length in pieces)
        # Of several uploads of one body, only one can have been of use.
        useful = sum(length / line.uploads[digest] for digest, length in pieces if digest in durable)
        answers = sum((at - start) // period == number for _, at in durable.values())
        print(f"period {number}: {carried / 1e6:.0f} MB carried, {useful / 1e6:.0f} MB of use; {answers} times 204")
        shares.append(useful >= carried / 2 and (seconds or answers > 0))
    print(f"{len(durable)} features, {line.uploads.total()} uploads, {len(failures)} failures; peak of {peak:.0f} MiB")
    print(f"small: {len(waits)} with a median of {median(waits):.3f} s, at most {max(waits):.3f} s")
    assert failures, "the line is not overloaded"
    assert all(shares) and peak <= 512
    assert line.uploads == dict.fromkeys(durable, 1)
    assert {it["feature_id"] for it in stream.events()} >= {name for name, _ in durable.values()}
