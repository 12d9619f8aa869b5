"""Runs a program on a new topic, and reads the processor time and the memory of its jobs. Needs Linux and GNU time."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# Seconds after which a wait ends the run.
PATIENCE = 600
# The feature that creates a topic. It lies outside all areas.
POLE = {"type": "Feature", "id": "pole", "properties": {}, "geometry": {"type": "Point", "coordinates": [0, -89]}}


def line_of(feature: object) -> bytes:
    return json.dumps(feature, separators=(",", ":")).encode() + b"\n"


@dataclass(frozen=True)
class Variant:
    name: str
    program: Path
    # A command, such as a profiler, that starts each measured job.
    prefix: str = ""
    consumer_options: tuple[str, ...] = ()


@dataclass(frozen=True)
class Result:
    processor_seconds: float
    clock_seconds: float
    peak_mib: float
    output: Path

    def report(self) -> Any:
        return json.loads(self.output.read_bytes().splitlines()[-1])


@dataclass(frozen=True)
class Job:
    process: subprocess.Popen[bytes]
    files: Path

    def pid(self) -> int:
        """Returns the id of geoclaim itself, which is a descendant of `process`."""
        return int((self.files / "pid").read_text())

    def processor_seconds(self) -> float:
        user, system = Path(f"/proc/{self.pid()}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self) -> float:
        status = Path(f"/proc/{self.pid()}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) / 1024

    def write(self, lines: bytes) -> None:
        assert self.process.stdin
        self.process.stdin.write(lines)
        self.process.stdin.flush()

    def send(self, number: signal.Signals) -> None:
        os.kill(self.pid(), number)

    def failure(self) -> str:
        return f"cannot use this run: a job has ended with status {self.process.returncode}:\n{(self.files / 'log').read_text()}"

    def end(self) -> Result:
        """Closes the input, and waits for a successful end."""
        self.process.communicate(timeout=PATIENCE)
        if self.process.returncode != 0:
            sys.exit(self.failure())
        user, system, clock, kib = map(float, (self.files / "usage").read_text().split())
        return Result(user + system, clock, kib / 1024, self.files / "output")


def bytes_written() -> int:
    """Returns the bytes that this process and its ended jobs have passed to write calls, also for temporary files."""
    counters = dict(line.split(": ") for line in Path("/proc/self/io").read_text().splitlines())
    return int(counters["wchar"])


def wait_until(subject: str, condition: Callable[[], bool], *jobs: Job, pause: float = 0.1) -> None:
    """The jobs must keep running meanwhile."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        for job in jobs:
            if job.process.poll() is not None:
                sys.exit(job.failure())
        if time.monotonic() > deadline:
            sys.exit(f"cannot use this run: it has waited {PATIENCE} s for {subject}")
        time.sleep(pause)


class Site:
    """A topic with a store and a folder of its own. All jobs end with `cleanup`."""

    def __init__(self, variant: Variant, cleanup: contextlib.ExitStack) -> None:
        self.variant = variant
        self.cleanup = cleanup
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.topic = f"bench-{uuid.uuid4().hex[:8]}"
        self.store = f"{os.environ['GEOCLAIM_STORE']}-{self.topic}"
        self.env = os.environ | {
            "GEOCLAIM_TOPIC": self.topic,
            "GEOCLAIM_STORE": self.store,
            "GEOCLAIM_CONFIG": os.devnull,
            "GEOCLAIM_ENV_FILE": os.devnull,
            "TMPDIR": str(self.folder),
        }

    def start(self, *args: str, measured: str | None = None) -> Job:
        """`measured` names a job that gets the prefix. What the prefix itself uses is not counted."""
        files = Path(tempfile.mkdtemp(dir=self.folder))
        command = shlex.split(self.variant.prefix.replace("{}", f"{self.variant.name}-{measured}")) if measured else []
        # The peak of a direct child would include the memory of this process.
        command += ["time", "--format=%U %S %e %M", f"--output={files / 'usage'}"]
        command += ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(files / "pid"), str(self.variant.program), *args]
        with open(files / "output", "wb") as output, open(files / "log", "wb") as log:
            process = subprocess.Popen(command, env=self.env, stdin=subprocess.PIPE, stdout=output, stderr=log, process_group=0)

        @self.cleanup.callback
        def kill() -> None:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

        return Job(process, files)

    def run(self, *args: str, measured: str | None = None) -> Result:
        return self.start(*args, measured=measured).end()

    def publish(self, lines: bytes, *options: str) -> None:
        publisher = self.start("publish", "-", *options)
        publisher.write(lines)
        publisher.end()


@contextlib.contextmanager
def empty_site(variant: Variant) -> Iterator[Site]:
    """Its topic does not exist yet."""
    with contextlib.ExitStack() as cleanup:
        yield Site(variant, cleanup)


@contextlib.contextmanager
def new_site(variant: Variant) -> Iterator[Site]:
    with empty_site(variant) as site:
        site.publish(line_of(POLE), "--create-topic")
        yield site
