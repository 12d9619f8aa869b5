"""Upgrades five running jobs of 0.1.5, one at a time, while their sources change.

    table   -> follower -> topic -> router -> topics west and east; west -> PostGIS copy
    callers -> listener -> topic -> handler

The copy and the handler begin in the default group. After each step, SQL compares the copy with the table, a Kafka
client expects one record for each edit, and the handler must have printed each change once.
"""

import argparse
import contextlib
import http.client
import json
import math
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

MANUAL = Path(__file__).resolve().parents[2] / "docs/upgrading.md"
PATIENCE = 90
ROWS = 200
POSTS = 100
LARGE = 1
LARGE_VERTICES = 12_000
INLINE_LIMIT = 256 * 1024
AREAS = {"west": (0, 40, 10, 55), "east": (10, 40, 30, 55)}


class UpgradeError(Exception):
    """The upgrade has not gone as the manual says."""


@dataclass(frozen=True)
class Step:
    """Options that the manual tells a job to add."""

    in_manual: str
    in_error: tuple[str, ...]
    options: tuple[str, ...]


@dataclass
class Job:
    name: str
    arguments: list[str]
    folder: Path
    step: Step | None = None
    process: subprocess.Popen[bytes] | None = None

    @property
    def output(self) -> Path:
        return self.folder / f"{self.name}.out"

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    def start(self, program: Path) -> None:
        if self.log.exists():
            self.log.move(self.log.with_suffix(f".{time.time_ns()}.log"))
        with self.output.open("ab") as output, self.log.open("wb") as log:
            command = [str(program), *self.arguments]
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=output, stderr=log)

    def status(self) -> int | None:
        return self.process.poll() if self.process else None

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        if (status := self.process.wait(PATIENCE)) != 0:
            raise UpgradeError(f"the {self.name} has stopped with {status}:\n{self.log.read_text()}")
        self.process = None

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


class ExitedError(UpgradeError):
    def __init__(self, job: Job) -> None:
        super().__init__(f"the {job.name} has exited with {job.status()}:\n{job.log.read_text()}")
        self.job = job


def sql(database: str, statements: str) -> list[str]:
    done = subprocess.run(["psql", "-XAtq", "-vON_ERROR_STOP=1", database, "-c", statements], capture_output=True, text=True)
    if done.returncode:
        raise UpgradeError(done.stderr.strip())
    return done.stdout.splitlines()


@contextlib.contextmanager
def new_database(name: str) -> Iterator[str]:
    server = os.environ["POSTGIS"]
    url = f"{server.rpartition('/')[0]}/{name}"
    sql(server, f"CREATE DATABASE {name}")
    try:
        sql(url, "CREATE EXTENSION IF NOT EXISTS postgis")
        yield url
    finally:
        sql(server, f"DROP DATABASE {name} WITH (FORCE)")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def polygon(ring: list[tuple[float, float]]) -> dict[str, object]:
    return {"type": "Polygon", "coordinates": [[*ring, ring[0]]]}


def large_polygon() -> dict[str, object]:
    angles = (math.tau * it / LARGE_VERTICES for it in range(LARGE_VERTICES))
    shape = polygon([(round(5 + math.cos(it), 9), round(50 + math.sin(it), 9)) for it in angles])
    assert len(json.dumps(shape, separators=(",", ":"))) > INLINE_LIMIT
    return shape


def missing[T](place: str, expected: Counter[T], found: Counter[T]) -> list[str]:
    """Says what has yet to arrive. A surplus fails at once, because no wait removes it."""
    if surplus := found - expected:
        raise UpgradeError(f"{place} has {surplus.total()} too many, such as {surplus.most_common(5)}")
    lack = expected - found
    return [f"{place} lacks {lack.total()}, such as {lack.most_common(5)}"] if lack else []


class Topics:
    """Counts the committed records of each key. End offsets would include the markers of the router's transactions."""

    def __init__(self, name: str) -> None:
        self.name = name
        settings = {"group.id": f"{name}-counter", "enable.auto.commit": False, "isolation.level": "read_committed"}
        self.client = Consumer({"bootstrap.servers": os.environ["GEOCLAIM_BROKERS"], **settings})
        self.expected: dict[str, Counter[str]] = {it: Counter() for it in ("table", "posts", *AREAS)}
        self.found: dict[str, Counter[str]] = {}

    def expect(self, feature: int, *topics: str) -> None:
        for topic in topics:
            self.expected[topic][str(feature)] += 1

    def missing(self, *topics: str) -> list[str]:
        if unread := self.expected.keys() - self.found.keys():
            existing = self.client.list_topics(timeout=PATIENCE).topics
            for topic in unread:
                if (it := existing.get(f"{self.name}.{topic}")) and it.partitions:
                    self.client.incremental_assign([TopicPartition(it.topic, n, OFFSET_BEGINNING) for n in it.partitions])
                    self.found[topic] = Counter()
        while records := self.client.consume(1000, 0.3):
            for record in records:
                if record.error():
                    raise UpgradeError(f"cannot read a topic: {record.error()}")
                self.found[record.topic().rpartition(".")[2]][(record.key() or b"").decode()] += 1
        return [
            line
            for it in topics or self.expected
            for line in missing(f"the topic {it}", self.expected[it], self.found.get(it, Counter()))
        ]

    def close(self) -> None:
        self.client.close()


class Table:
    """The follower's source. Its second geometry column needs a step, and its types change those of the copy."""

    def __init__(self, database: str, topics: Topics) -> None:
        self.database = database
        self.topics = topics
        self.last = 0
        # A follower may merge two edits of a row, so each small row gets only one.
        self.unedited = iter(range(LARGE + 1, ROWS + 1))
        sql(
            database,
            """CREATE TABLE zones (id integer PRIMARY KEY, edit integer DEFAULT 0, name text DEFAULT 'Zürich',
                 price numeric(8, 2) DEFAULT 7.10, open boolean DEFAULT true, day date DEFAULT '2024-02-29',
                 seen timestamptz DEFAULT now(), geom geometry(Polygon, 4326), label geometry(Point, 4326))""",
        )
        large = f"UPDATE zones SET geom = ST_Buffer(ST_Point(5, 50, 4326), 1, {LARGE_VERTICES // 4}) WHERE id = {LARGE}"
        sql(database, f"{self.insert(ROWS)}; {large}")
        assert int(sql(database, f"SELECT length(ST_AsGeoJSON(geom)) FROM zones WHERE id = {LARGE}")[0]) > INLINE_LIMIT

    @staticmethod
    def area(row: int) -> str:
        return "west" if row % 2 else "east"

    def insert(self, rows: int) -> str:
        first, self.last = self.last + 1, self.last + rows
        for row in range(first, self.last + 1):
            self.topics.expect(row, "table", self.area(row))
        return f"""INSERT INTO zones (id, geom, label) SELECT n, ST_Expand(p, 0.125), p
            FROM generate_series({first}, {self.last}) n, ST_Point(15 - n % 2 * 10, 42 + n / 64.0, 4326) p"""

    def edit(self, large: bool) -> None:
        statements = [self.insert(2)]
        for row in [next(self.unedited), next(self.unedited), *([LARGE] if large else [])]:
            statements.append(f"UPDATE zones SET edit = edit + 1, price = price + 1, seen = now() WHERE id = {row}")
            self.topics.expect(row, "table", self.area(row))
        for row in next(self.unedited), next(self.unedited):
            statements.append(f"DELETE FROM zones WHERE id = {row}")
            self.topics.expect(row, "table", self.area(row))
        for row in next(self.unedited), next(self.unedited):
            statements.append(f"UPDATE zones SET geom = ST_Translate(geom, {10 if row % 2 else -10}, 0) WHERE id = {row}")
            self.topics.expect(row, "table", *AREAS)
        sql(self.database, "; ".join(statements))

    def compare(self, copy: str) -> list[str]:
        values = """edit, name, price::numeric(8, 2), open::boolean, day::date, seen::timestamptz,
            md5(ST_AsText(ST_GeometryN(ST_Multi(geom), 1), 7))"""
        source = Counter(sql(self.database, f"SELECT id, {values} FROM zones WHERE ST_XMax(geom) < 10"))
        try:
            copied = Counter(sql(copy, f"SELECT feature_id, {values} FROM zones"))
        except UpgradeError as error:
            return [f"cannot read the copy: {error}"]
        if source == copied:
            return []
        return [f"the copy lacks {list(source - copied)[:3]}, and should not have {list(copied - source)[:3]}"]


class Caller:
    """Sends changes to the listener. It keeps each until it is acknowledged, and repeats it with the same event id."""

    def __init__(self, topics: Topics) -> None:
        self.topics = topics
        self.port = free_port()
        self.last = 0
        self.unedited = iter(range(LARGE + 1, POSTS + 1))
        self.waiting: list[tuple[int, int, str | None]] = []
        self.changes: Counter[tuple[str, int | None]] = Counter()
        self.insert(POSTS)

    def change(self, feature: int, delete: bool = False) -> None:
        number = self.changes.total()
        shape = large_polygon() if feature == LARGE else {"type": "Point", "coordinates": [7, 42 + feature / 64]}
        body = json.dumps({"type": "Feature", "id": feature, "properties": {"edit": number}, "geometry": shape})
        self.waiting.append((number, feature, None if delete else body))
        self.changes[str(feature), None if delete else number] += 1
        self.topics.expect(feature, "posts")

    def insert(self, features: int) -> None:
        for _ in range(features):
            self.last += 1
            self.change(self.last)

    def edit(self, large: bool) -> None:
        self.insert(2)
        self.change(next(self.unedited))
        self.change(next(self.unedited), delete=True)
        if large:
            self.change(LARGE)
        self.send()

    def send(self) -> None:
        while self.waiting:
            number, feature, body = self.waiting[0]
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE)) as connection:
                try:
                    connection.request("PUT" if body else "DELETE", f"/features/{feature}", body, {"ce-id": f"edit-{number}"})
                    answer = connection.getresponse()
                except ConnectionError:
                    return
                if answer.status == http.HTTPStatus.SERVICE_UNAVAILABLE:
                    return
                if not http.HTTPStatus(answer.status).is_success:
                    raise UpgradeError(f"the listener has answered {answer.status}: {answer.read().decode()}")
            del self.waiting[0]

    def compare(self, output: Path) -> list[str]:
        features = map(json.loads, output.read_bytes().split(b"\n")[:-1])
        # 0.1.5 prints a numbered feature's id as a number, and later versions as text.
        lines = Counter((str(it["id"]), it["properties"]["edit"] if it.get("geometry") else None) for it in features)
        return missing("the handler's output", self.changes, lines)


class Pipeline:
    def __init__(self, stack: contextlib.ExitStack, folder: Path) -> None:
        name = f"upgrade_{secrets.token_hex(4)}"
        self.folder = folder
        self.copy = stack.enter_context(new_database(f"{name}_copy"))
        self.topics = stack.enter_context(contextlib.closing(Topics(name)))
        self.table = Table(stack.enter_context(new_database(f"{name}_source")), self.topics)
        self.caller = Caller(self.topics)
        areas = [
            {"type": "Feature", "id": area, "properties": {}, "geometry": polygon([(w, s), (e, s), (e, n), (w, n)])}
            for area, (w, s, e, n) in AREAS.items()
        ]
        (folder / "areas.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": areas}))

        def job(role: str, topic: str, command: str, step: Step | None = None) -> Job:
            stream = ["--topic", f"{name}.{topic}", "--store", f"{os.environ['GEOCLAIM_STORE']}-{name}"]
            it = Job(role, [*command.split(), *stream], folder, step)
            stack.callback(it.kill)
            return it

        geometry = Step("Give a follower `--geometry-columns`", ("--geometry-columns",), ("--geometry-columns", "geom"))
        group = Step("`--group geoclaim`", ("--group", "the name geoclaim continues"), ("--group", "geoclaim"))
        follow = f"publish {self.table.database} --input-layer zones --create-topic --delete-missing --follow"
        west = ",".join(map(str, AREAS["west"]))
        self.follower = job("follower", "table", follow, geometry)
        self.listener = job("listener", "posts", f"publish --listen {self.caller.port} --create-topic")
        self.router = job("router", "table", f"consume --aoi areas.geojson --sink kafka:{name}.{{area}}")
        self.copier = job("copy", "west", f"consume --aoi={west} --sink {self.copy} --layer zones")
        self.handler = job("handler", "posts", f"consume --aoi={west} --sink stdout:", group)
        # In the manual's order: the readers, then the writers.
        self.jobs = [self.copier, self.handler, self.router, self.listener, self.follower]

    def edit(self, large: bool = False) -> None:
        self.table.edit(large)
        self.caller.edit(large)

    def differences(self) -> list[str]:
        return self.topics.missing() + self.table.compare(self.copy) + self.caller.compare(self.handler.output)

    def settle(self, *topics: str) -> None:
        """Waits until the edits have arrived in these topics, or else everywhere."""
        deadline = time.monotonic() + PATIENCE
        while True:
            self.caller.send()
            differences = self.topics.missing(*topics) if topics else self.differences()
            for job in self.jobs:
                if job.status() is not None:
                    raise ExitedError(job)
            if not differences:
                return
            if time.monotonic() > deadline:
                raise UpgradeError(f"after {PATIENCE} s, " + "; ".join(differences))

    def report(self, moment: str) -> None:
        records = ", ".join(f"{topic} {self.topics.found[topic].total()}" for topic in self.topics.expected)
        rows = sql(self.copy, "SELECT count(*) FROM zones")[0]
        print(f"{moment}: records in {records}; {rows} rows in the copy; {self.caller.changes.total()} lines", flush=True)

    def start(self, program: Path) -> None:
        self.follower.start(program)
        self.listener.start(program)
        self.settle("table", "posts")
        self.router.start(program)
        self.handler.start(program)
        self.settle(*AREAS)
        self.copier.start(program)
        self.settle()

    def replace(self, job: Job, program: Path, forget_group: bool) -> None:
        """Edits just before the stop, and while the job is down. So only a job that works lets the pipeline settle."""
        self.edit(large=True)
        job.stop()
        self.edit()
        job.start(program)
        try:
            self.settle()
        except ExitedError as exited:
            if exited.job is not job or not job.step:
                raise
            error = job.log.read_text()
            print(f"refused, as {exited}", flush=True)
            if not all(it in error for it in job.step.in_error):
                raise UpgradeError(f"the refusal does not name {job.step.in_error}") from None
            if job.step.in_manual not in " ".join(MANUAL.read_text().split()):
                raise UpgradeError(f"{MANUAL.name} does not say: {job.step.in_manual}") from None
            wrong = forget_group and job is self.handler
            job.arguments += ("--group", f"{self.topics.name}-new") if wrong else job.step.options
            self.edit()
            job.start(program)
            self.settle()
        else:
            if job.step:
                raise UpgradeError(f"the {job.name} has started without {job.step.options[0]}")

    def upgrade(self, old: Path, new: Path, forget_group: bool) -> None:
        self.start(old)
        self.report("old program")
        subprocess.run(["pg_dump", "--file", self.folder / "copy.sql", self.copy], check=True)
        for job in self.jobs:
            self.replace(job, new, forget_group)
            self.report(f"new {job.name}")
        self.edit(large=True)
        self.settle()
        # A stop flushes whatever a job would still send or print twice.
        for job in reversed(self.jobs):
            job.stop()
        self.settle()
        self.report("all stopped")


def main() -> None:
    parser = argparse.ArgumentParser("tests/long/upgrade", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("old", type=Path, help="the program of release 0.1.5")
    parser.add_argument("new", type=Path, help="the program to upgrade to")
    parser.add_argument("--forget-group", action="store_true", help="give the handler a new group, so that the run must fail")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    folder = Path(tempfile.mkdtemp(prefix="geoclaim-upgrade-"))
    try:
        with contextlib.ExitStack() as stack:
            Pipeline(stack, folder).upgrade(options.old.resolve(), options.new.resolve(), options.forget_group)
    except (UpgradeError, subprocess.SubprocessError) as error:
        sys.exit(f"failed: {error}\nThe logs are in {folder}")
    shutil.rmtree(folder)
    print("Nothing was lost or resent.")


if __name__ == "__main__":
    main()
