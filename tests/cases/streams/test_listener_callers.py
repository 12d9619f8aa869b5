"""`publish --listen`: callers that are slow, silent, gone or too large, and the end of the listener."""

import contextlib
import json
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from listener import LONG_SECONDS, BrokerLine, Stream, by_id, listening, padded, point, table_of
from program import wait_until

LOCAL = "--local=feed"
CHUNKED = {"Transfer-Encoding": "chunked"}


def chunk(data):
    return b"%x\r\n%b\r\n" % (len(data), data)


def is_refused(port):
    try:
        socket.create_connection(("127.0.0.1", port)).close()
    except ConnectionError:
        return True
    return False


@pytest.fixture
def many_files():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2_048), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize("size", [100, 1_000_000], ids=["memory", "spool"])
def test_a_caller_that_disconnects_has_published_all_or_nothing(program, size):
    Path("spool").mkdir()
    with listening(program, LOCAL, "--spool=spool") as listener:
        body = json.dumps(padded("cut", size)).encode()
        listener.open("cut", len(body)).send(body[: size // 2]).close()
        # These two have sent a whole feature, but not their whole body.
        listener.open("cut", len(body) + 1).send(body).close()
        listener.open("cut", None, CHUNKED).send(chunk(body)).close()
        whole = by_id(*(padded(f"whole-{number}", size) for number in range(10)))
        for number, feature in enumerate(whole.values()):
            call = listener.begin(feature)
            time.sleep(number / 200)
            call.close()
        listener.put(point("next")).is_durable()
        listener.stop()
    table = table_of(program, LOCAL)
    assert table.pop("next") == point("next")
    assert table == {name: feature for name, feature in whole.items() if name in table}
    assert list(Path("spool").iterdir()) == []


def test_slow_and_silent_callers_hold_nothing_that_others_need(program):
    with listening(program, LOCAL, "--memory-budget=16MiB") as listener:
        # Those of each length would fill the budget alone.
        silent = [listener.open(f"silent-{number}", length) for number in range(80) for length in [250_000, 200_000_000]]
        silent += [listener.open(f"endless-{number}", None, CHUNKED).send(chunk(b"{")) for number in range(20)]
        source = by_id(*(padded(f"slow-{number}", size) for number, size in enumerate([200_000] * 30 + [4_000_000] * 5)))
        bodies = {name: json.dumps(feature).encode() for name, feature in source.items()}
        slow = [listener.open(name, len(body)).send(body[:-1]) for name, body in bodies.items()]

        # An unfinished request does not hold back its own feature either.
        for feature in [point("small"), padded("medium", 200_000), padded("large", 5_000_000), point("silent-0")]:
            listener.put(feature).is_durable()
            source[feature["id"]] = feature
        assert not any(call.has_news() for call in silent + slow)

        for call in slow:
            call.send(b"}")
        for call in slow:
            call.answer().is_durable()
    assert table_of(program, LOCAL) == source


def test_callers_wait_for_memory_and_none_is_refused(program):
    source = by_id(*(padded(f"f{number}", size) for number, size in enumerate([100_000, 1_500_000] * 12 + [6_000_000])))
    with listening(program, LOCAL, "--memory-budget=4MiB") as listener, ThreadPoolExecutor(len(source)) as threads:
        for answer in threads.map(listener.put, source.values()):
            answer.is_durable()
    assert table_of(program, LOCAL) == source


def test_a_request_that_its_caller_has_given_up_does_not_follow_the_next_change(program):
    names = [f"f{number}" for number in range(10)]
    with listening(program, LOCAL) as listener:
        for name in names:
            # The next change could otherwise arrive before the end of the connection does.
            given_up = listener.begin(padded(name, 1_000_000))
            given_up.socket.shutdown(socket.SHUT_WR)
            given_up.wait_for_close()
            listener.put(point(name)).is_durable()
        listener.stop()
    assert table_of(program, LOCAL) == by_id(*map(point, names))


@pytest.mark.parametrize("divisor", [10, 1], ids=["small", "at_full_size"])
def test_an_idle_connection_outlasts_a_load_balancer_and_is_then_cut_off(program, divisor):
    """So is a caller that reads no answers. They share a test, because each takes more than a minute."""
    program.env["GEOCLAIM_TEST_SPEED"] = str(divisor)

    def ask_for_ever(caller):
        while True:
            caller.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n" * 1_000)

    with listening(program, LOCAL, seconds=1) as listener, ThreadPoolExecutor(1) as thread:
        start = time.monotonic()
        idle, half = listener.connect(), listener.connect().send(b"PUT /features/a HTTP/1.1\r\nHost: local")
        used = listener.connect().begin("GET", "/", {})
        used.answer().is_problem(404)
        asking = thread.submit(ask_for_ever, listener.connect().socket)

        for call in [used, idle, half]:
            call.wait_for_close()
            assert time.monotonic() - start > 65 / divisor
        with pytest.raises(ConnectionError):
            asking.result()


def test_a_slow_or_silent_caller_is_cut_off(program):
    with listening(program, LOCAL, seconds=2) as listener:
        start = time.monotonic()
        used = listener.connect().begin("GET", "/", {})
        used.answer().is_problem(404)
        silent = [listener.connect().begin("PUT", "/features/a", {"Content-Length": length}) for length in [100, 100_000_000]]
        slow = listener.connect().begin("PUT", "/features/a", {"Content-Length": 100_000_000})
        # Its bytes keep coming, which must not prolong its time.
        wait_until(lambda: slow.send(b" ").has_news())
        assert time.monotonic() - start >= 2
        for call in [slow, *silent]:
            call.answer().is_problem(408)
        listener.put_until_durable(point("b"), "next")
        assert not used.has_news() or time.monotonic() - start > 60, "an idle connection has more time than a request"
    assert table_of(program, LOCAL) == by_id(point("b"))


@pytest.mark.kafka
@pytest.mark.usefixtures("many_files")
def test_a_thousand_idle_connections_keep_no_caller_out(program):
    Stream(program)
    source = by_id(*(padded(f"f{number}", size) for number, size in enumerate([10, 300_000] * 16)))
    # That is the limit of a shell, and of a service of systemd.
    with listening(program, limits="ulimit -Sn 1024") as listener:
        idle = [listener.connect() for _ in range(1_000)]
        start = time.monotonic()
        for call in [listener.begin(feature) for feature in source.values()]:
            call.answer().is_durable()
        print(f"{len(source)} callers took {time.monotonic() - start:.2f} s; peak of {listener.peak_mib():.0f} MiB")
        assert not any(call.has_news() for call in idle)
        listener.stop()
        assert time.monotonic() - start < LONG_SECONDS / 2, "the idle connections have delayed the callers or the end"
    assert table_of(program) == source


@pytest.mark.kafka
def test_a_full_spool_gives_503_and_small_features_pass(program):
    Stream(program)
    # A write beyond 1 MiB of a file fails, as on a full disk.
    with listening(program, limits="trap '' XFSZ; ulimit -f 1024") as listener:
        listener.put(padded("large", 3_000_000)).is_problem(503)
        listener.put(point("small")).is_durable()
        listener.put(padded("medium", 500_000)).is_durable()
    assert table_of(program) == by_id(point("small"), padded("medium", 500_000))


@pytest.mark.parametrize("limit", [10_000, 1_000_000], ids=["memory", "spool"])
def test_a_body_over_the_limit_is_refused_before_its_end(program, limit):
    with listening(program, LOCAL, f"--max-body={limit}") as listener:
        for length in [limit + 1, 2**62]:
            listener.connect().begin("PUT", "/features/a", {"Content-Length": length}).answer().is_problem(413)
        waiting = listener.connect().begin("PUT", "/features/a", {"Content-Length": limit + 1, "Expect": "100-continue"})
        assert waiting.socket.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 413"

        fitting = padded("b", limit - len(json.dumps(padded("b", 0))))
        body = json.dumps(fitting).encode()
        endless = listener.open("b", None, CHUNKED).send(chunk(body))
        listener.put(fitting).is_durable()
        assert not endless.has_news()
        endless.send(chunk(b" ")).answer().is_problem(413)
    assert table_of(program, LOCAL) == by_id(fitting)


def test_the_rest_of_a_refused_body_is_discarded_for_a_bounded_time(program):
    with listening(program, LOCAL, "--max-body=1MB") as listener:
        # This caller reads only after its upload, which is larger than the buffers of the sockets.
        listener.put(padded("a", 16_000_000)).is_problem(413)

        start = time.monotonic()
        endless = listener.connect().begin("PUT", "/features/a", {"Content-Length": 2**40})
        endless.answer().is_problem(413)
        with contextlib.suppress(ConnectionError):
            while time.monotonic() - start < LONG_SECONDS / 2:
                endless.send(b" " * 1_000)
                time.sleep(0.05)
            pytest.fail("the listener still reads")
        print(f"closed after {time.monotonic() - start:.1f} s")


@pytest.mark.kafka
def test_sigterm_answers_the_open_requests_and_ends_with_a_report(program):
    stream = Stream(program)
    with BrokerLine(stream.brokers) as broker, listening(program, broker.option, "--report=json") as listener:
        listener.put(point("before")).is_durable()
        listener.put(point("bad", y=91)).is_problem(422)
        idle = listener.connect()
        body = json.dumps(padded("uploading", 300_000)).encode()
        uploading = listener.open("uploading", len(body)).send(body[:100])
        with broker.delaying():
            waiting = listener.begin(point("waiting"))
            wait_until(lambda: broker.delayed)
            listener.run.process.terminate()
            wait_until(lambda: is_refused(listener.port))
            idle.wait_for_close()
            assert not waiting.has_news() and not listener.run.has_ended()
        waiting.answer().is_durable()
        uploading.send(body[100:]).answer().is_durable()
        [report] = listener.run.end().reports
    assert (report["published"], report["stored"]) == (3, 1)
    assert table_of(program) == by_id(point("before"), point("waiting"), padded("uploading", 300_000))


@pytest.mark.kafka
def test_sigterm_in_an_outage_answers_503_and_ends_with_0(program):
    stream = Stream(program)
    with BrokerLine(stream.brokers) as broker, listening(program, broker.option, seconds=4) as listener:
        listener.put_until_durable(point("a"), "before")
        with broker.cut():
            calls = listener.begin(point("b")), listener.open("silent", 100)
            listener.run.process.terminate()
            calls[0].answer().is_problem(503)
            calls[1].answer().is_problem(408)
            listener.run.end()
    assert table_of(program) == by_id(point("a"))
