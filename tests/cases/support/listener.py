"""Runs `publish --listen`, calls it over plain sockets, and puts proxies between it and its servers."""

import contextlib
import http.client
import json
import os
import re
import select
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote, urlsplit

from counting_proxy import CountingProxy, frames
from guides import MANUAL
from places import Bucket, fetch
from program import PATIENCE, Program, wait_until
from regional import RoutedTopic
from tcp_proxy import TcpProxy

PRODUCER = MANUAL / "examples/http/producer.mjs"
EVERYWHERE = "--aoi=-180,-90,180,90"
AWKWARD_IDS = [" a b ", "a+b", "%41", "%2541", '"a"', "Zürich 🌍", "a\r\nx-more: 1", "a\tb\x7f", "../a?b#c", "..", "a\\b,;"]
AWKWARD_IDS += ["a//b/", "007", "ü" * 256]
# For the tests in which no request may time out.
LONG_SECONDS = 300
PRODUCE = 0


def point(name, x=1, y=1, **properties):
    return {"type": "Feature", "id": name, "properties": properties, "geometry": {"type": "Point", "coordinates": [x, y]}}


def padded(name, size, **properties):
    """Returns a point with a text of that size."""
    return point(name, text="x" * size, **properties)


def zigzag(size):
    """Returns a line of about that many bytes, as JSON."""
    count = size // 22
    positions = ",".join(f"[{1 + it / count:.7f},{1 + it * 7919 % 10007 / 1e7:.7f}]" for it in range(count))
    return f'{{"type":"LineString","coordinates":[{positions}]}}'.encode()


def head_of(name, **properties):
    """Returns the JSON of a feature up to its geometry."""
    return json.dumps({"type": "Feature", "id": name, "properties": properties})[:-1].encode() + b', "geometry": '


def path_of(name):
    return f"/features/{quote(name, safe='')}"


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def is_durable(self):
        assert (self.status, self.body) == (204, b""), self.body

    def is_problem(self, status, *words):
        assert self.status == status, self.body
        assert self.headers["Content-Type"] == "application/problem+json"
        problem = json.loads(self.body)
        assert problem["status"] == status and problem["title"] and problem["detail"]
        assert all(it in problem["detail"] for it in words), problem
        assert self.headers["Retry-After"] == ("1" if status == 503 else None)
        return self


class Call:
    """A connection on which a test writes each byte itself."""

    def __init__(self, port):
        self.port = port
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def begin(self, method, path, headers, body=b""):
        """A header with the value None is left out. One write has it all, so that a pause of the test causes no 408."""
        headers = {"Host": f"127.0.0.1:{self.port}"} | headers
        lines = [f"{method} {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items() if value is not None)]
        return self.send("\r\n".join([*lines, "", ""]).encode("latin-1") + body)

    def send(self, *parts):
        for part in parts:
            self.socket.sendall(part)
        return self

    def has_news(self):
        """Returns whether the listener has answered, or closed the connection."""
        events = select.poll()
        events.register(self.socket, select.POLLIN)
        return bool(events.poll(0))

    def answer(self):
        with http.client.HTTPResponse(self.socket) as answer:
            answer.begin()
            return Answer(answer.status, answer.headers, answer.read())

    def wait_for_close(self):
        with contextlib.suppress(ConnectionResetError):
            while self.socket.recv(1 << 16):
                pass

    def close(self):
        self.socket.close()


def announced(run, pattern):
    """Waits for a note of a running command. Returns its first group."""

    def found():
        assert not run.has_ended(), run.output(1)
        return re.search(pattern, run.output(1))

    return wait_until(found, 0.02)[1]


def metrics_url(run):
    return announced(run, r"metrics are at (http://[\d.:]+)/metrics")


def published_events(run):
    """Returns the metric by its outcomes, without those that are 0."""
    text = fetch(f"{metrics_url(run)}/metrics").decode()
    samples = re.findall(r'^geoclaim_publisher_events_total\{.*outcome="(\w+)".*\} (\d+)$', text, re.MULTILINE)
    return {outcome: int(count) for outcome, count in samples if int(count)}


class Listener:
    def __init__(self, run, cleanup):
        self.run, self.cleanup = run, cleanup
        self.url = announced(run, r"listening at (http://127\.0\.0\.1:\d+/features)")
        self.port = urlsplit(self.url).port

    def connect(self):
        """The connection is closed with the listener."""
        return self.cleanup.enter_context(contextlib.closing(Call(self.port)))

    def open(self, name, length, headers=None, body=b""):
        """Begins a PUT, and returns when the listener reads its body."""
        headers = {"Content-Length": length, "Expect": "100-continue"} | (headers or {})
        call = self.connect().begin("PUT", path_of(name), headers, body)
        expected = b"HTTP/1.1 100 Continue\r\n\r\n"
        assert call.socket.recv(len(expected), socket.MSG_WAITALL) == expected
        return call

    def begin(self, feature, headers=None):
        """Sends a whole PUT, and does not wait for its answer."""
        body = json.dumps(feature).encode()
        return self.open(feature["id"], len(body), headers, body)

    def ask(self, method, path, body=b"", headers=None):
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.closing(Call(self.port)) as call:
            return call.begin(method, path, {"Content-Length": len(body)} | (headers or {}), body).answer()

    def put(self, feature, headers=None):
        return self.ask("PUT", path_of(feature["id"]), feature, headers)

    def delete(self, name, headers=None):
        return self.ask("DELETE", path_of(name), headers=headers)

    def post(self, kind, name, body=b"", headers=None):
        event = {"ce-type": f"geoclaim.feature.{kind}", "ce-subject": quote(name, safe="")}
        return self.ask("POST", "/features", body, event | (headers or {}))

    def put_until_durable(self, feature, event):
        """On a busy machine, a short timeout can pass without an outage."""
        wait_until(lambda: self.put(feature, {"ce-id": event}).status == 204, 0.2)

    def peak_mib(self):
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.run.process.pid}/status").read_text())[1]) / 1024

    def stop(self):
        self.run.process.terminate()
        return self.run.end()


@contextlib.contextmanager
def listening(program, *options, seconds=LONG_SECONDS, port=0, limits=None):
    """With None as `seconds`, it has the default timeout. `limits` are commands of a shell, such as `ulimit`."""
    args = ["publish", f"--listen={port}", *options, *([f"--listen-timeout={seconds}s"] if seconds else [])]
    if limits:
        shell = Program(program.folder, "bash")
        shell.env = program.env
        program, args = shell, ["-c", f'{limits}; exec "$0" "$@"', program.path, *args]
    with program.start(*args) as run, contextlib.ExitStack() as cleanup:
        yield Listener(run, cleanup)


def table_of(program, *options):
    """Returns the features of a stream by their ids, as a new handler gets them."""
    table = {}
    for line in program.run("consume", EVERYWHERE, "--sink=stdout:", "--without-group", "--until-end", *options).reports:
        if "geoclaim" in line:
            table.pop(line["id"], None)
        else:
            table[line["id"]] = line
    table.pop("pole", None)
    return table


def by_id(*features):
    return {it["id"]: it for it in features}


class Stream(RoutedTopic):
    """A new topic with a state. Its store is a folder, or in the bucket."""

    def __init__(self, program, has_bucket=False):
        super().__init__(program, {})
        if has_bucket:
            program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
        self.create()

    def events(self):
        """Returns the envelopes in the order of each partition, without the one that has created the topic."""
        return [json.loads(it.value()) for it in self.records(self.name) if it.key() != b"pole"]


class StoreLine(TcpProxy):
    """A proxy to the S3 server. Its `program` is the given one, behind the proxy."""

    daemon_threads = True

    def __init__(self, program):
        super().__init__(urlsplit(os.environ["AWS_ENDPOINT"]).port)
        self.program = Program(program.folder, program.path)
        self.program.env = program.env | {"AWS_ENDPOINT": f"http://127.0.0.1:{self.port}"}
        self.outage = None
        # Number of the requests for bodies that an outage has hit.
        self.missed_bodies = 0

    def __exit__(self, *_):
        self.outage = "cut"
        super().__exit__()

    @contextlib.contextmanager
    def away(self, outage):
        """A line that is "cut" closes each connection, and a "still" one delays its bytes until the end."""
        self.outage, self.missed_bodies = outage, 0
        try:
            yield
        finally:
            self.outage = None

    def note(self, data, source):
        """Sees each piece before it passes."""

    def forwarded(self, source, is_request):
        for data in super().forwarded(source, is_request):
            self.note(data, source)
            if self.outage and b"/geom/" in data:
                self.missed_bodies += 1
            while self.outage == "still":
                time.sleep(0.05)
            if self.outage == "cut":
                return
            yield data


class BrokerLine(CountingProxy):
    """Can also delay the writes to the broker, or their answers."""

    def __init__(self, broker):
        super().__init__(broker)
        self.marker, self.delays_answers = None, False
        # The requests that have been delayed, or whose answers have.
        self.delayed = []
        self.is_open = threading.Event()

    def __exit__(self, *_):
        self.is_open.set()
        super().__exit__()

    @contextlib.contextmanager
    def cut(self):
        self.is_down = True
        try:
            yield
        finally:
            self.is_down = False

    @contextlib.contextmanager
    def delaying(self, marker=b"", answers=False):
        """Delays each write with these bytes, and what follows on its connection. Other connections pass.

        With `answers`, the broker gets the write at once. It gets it before the end in any case, even if the client has left.
        """
        self.is_open.clear()
        self.delays_answers, self.delayed, self.marker = answers, [], marker
        try:
            yield
        finally:
            self.marker = None
            self.is_open.set()
        wait_until(lambda: all(it.is_answered for it in self.delayed))

    def passed(self, frame, is_request):
        marker = self.marker
        if not is_request or marker is None or int.from_bytes(frame[4:6]) != PRODUCE or marker not in frame:
            return frame
        write = SimpleNamespace(is_answered=False)
        self.delayed.append(write)
        if not self.delays_answers:
            self.is_open.wait()
        # The client's own connection may be closed by now. The client then sends the write again, as after any such loss.
        with socket.create_connection(("127.0.0.1", self.broker_port), PATIENCE) as broker:
            broker.sendall(frame)
            next(frames(broker))
        write.is_answered = True
        self.is_open.wait()
        raise ConnectionResetError


class Producer:
    """The producer in Node of the guide, whose input stays open."""

    def __init__(self, run, writer):
        self.run, self.writer = run, writer
        self.sent = 0

    def send(self, line):
        """Does not wait for room in the pipe."""
        self.sent += 1
        self.writer.submit(self.run.process.stdin.write, line + b"\n")
        self.writer.submit(self.run.process.stdin.flush)

    def is_done(self):
        said = self.run.output(1)
        assert not self.run.has_ended() and not re.search(r"^cannot publish.*(?<!; retrying)\n", said, re.MULTILINE), said
        return self.run.output(0).count("\n") == self.sent

    def failures(self, words):
        return self.run.output(1).count(words)


@contextlib.contextmanager
def producing(program, *args):
    node = Program(program.folder, "node")
    node.env = program.env
    with ThreadPoolExecutor(1) as writer, node.start(PRODUCER, *args, stdin=subprocess.PIPE) as run:
        yield Producer(run, writer)
