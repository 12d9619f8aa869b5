"""The delay from a commit in PostGIS to a handler behind `publish --follow`, beside Debezium, and what the follower costs."""

import contextlib
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import median

import embedded_debezium
from database import Database, execute
from figures import Figures, expect
from jobs import PATIENCE, Job, Site, Variant, empty_site, wait_until
from servers import record_counter

TASKS = ["idle", "busy", "bulk", "large", "debezium"]

TABLE = "CREATE TABLE zones (id integer PRIMARY KEY, name text, geom geometry(Geometry, 4326))"
# Only the rows up to 2 are in the area of the handler.
SQUARES = """INSERT INTO zones SELECT id, 'zone ' || id, ST_MakeEnvelope(x, y, x + 0.001, y + 0.001, 4326)
  FROM generate_series(3, {rows} + 2) id, LATERAL (VALUES (10 + id % 1000 * 0.01, 10 + id / 1000 * 0.01)) corner (x, y)"""
SMALL_ZONE, LARGE_ZONE = 1, 2
SMALL_SHAPE = "ST_MakeEnvelope(0.1, 0.1, 0.2, 0.2, 4326)"
# Its GeoJSON has 30 MB.
LARGE_SHAPE = "ST_Buffer(ST_Point(0.5, 0.5, 4326), 0.4, 186000)"
SMALL_DELAY = "delay of an edit of a small zone"
# These end the start of the jobs, and are not counted.
WARMING_EDITS = 3
BUSY_COMMITS_A_SECOND = 100


@dataclass(frozen=True)
class Plan:
    tasks: set[str]
    sizes: list[int]
    edits: int
    large_edits: int
    longest_pause_seconds: float
    idle_seconds: float
    bulk_rows: int


class Output:
    """The lines that a running job prints."""

    def __init__(self, site: Site, job: Job) -> None:
        self.job = job
        self.file = site.cleanup.enter_context((job.files / "output").open("rb"))
        self.pieces: list[bytes] = []

    def take_line(self) -> bytes | None:
        """Returns the next line if it is complete."""
        if piece := self.file.readline():
            self.pieces.append(piece)
        if not piece.endswith(b"\n"):
            return None
        line, self.pieces = b"".join(self.pieces), []
        return line


def next_lines(outputs: dict[str, Output], *other_jobs: Job) -> dict[str, tuple[bytes, float]]:
    """Waits for one line of each output, and returns it with the Unix time of its arrival."""
    arrivals: dict[str, tuple[bytes, float]] = {}

    def have_arrived() -> bool:
        for name, output in outputs.items():
            if name not in arrivals and (line := output.take_line()):
                arrivals[name] = line, time.time()
        return len(arrivals) == len(outputs)

    wait_until("the line of a change", have_arrived, *(it.job for it in outputs.values()), *other_jobs, pause=0.0005)
    return arrivals


def pauses(count: int, longest_seconds: float) -> list[float]:
    """Returns one random pause from each of `count` equal parts of the range, so that edits meet each phase of a timer."""
    random = Random(count)
    parts = random.sample(range(count), count)
    return [(part + random.random()) / count * longest_seconds for part in parts]


class Table:
    """A new table of squares, on which one variant is measured."""

    def __init__(self, site: Site, rows: int, plan: Plan, figures: Figures) -> None:
        self.site, self.rows, self.plan, self.figures = site, rows, plan, figures
        self.variant = site.variant.name
        self.database = Database(site)
        self.publish = ["publish", self.database.url, "--input-layer=zones", "--delete-missing"]
        self.bulk_rows = min(plan.bulk_rows, rows)
        self.changes = 0
        if "debezium" in plan.tasks:
            embedded_debezium.check_needs(self.database)

        small = f"INSERT INTO zones VALUES ({SMALL_ZONE}, 'small', {SMALL_SHAPE})"
        execute(self.database.url, TABLE, SQUARES.format(rows=rows), small)
        self.settle()

    def add(self, figure: str, value: float, variant: str | None = None) -> None:
        self.figures.add(f"{self.rows:,} rows: {figure}", variant or self.variant, value)

    def settle(self) -> None:
        """Does the work that earlier writes have left, which would otherwise count for the next figure."""
        execute(self.database.url, "VACUUM ANALYZE zones", "CHECKPOINT")

    def rename(self, condition: str) -> tuple[str, float]:
        """Gives rows a new name, and returns it with the Unix time of the commit."""
        self.changes += 1
        name = f"edit {self.changes}"
        return name, self.database.commit(f"UPDATE zones SET name = '{name}' WHERE {condition}")

    def edit(self, zone: int, outputs: dict[str, Output], *other_jobs: Job) -> dict[str, float]:
        """Returns the seconds from the commit of an edit to its line in each output."""
        name, committed = self.rename(f"id = {zone}")
        delays = {}
        for variant, (line, arrived) in next_lines(outputs, *other_jobs).items():
            expect(f"the edit in the line of {variant}", f'"{name}"'.encode() in line, True)
            delays[variant] = arrived - committed
        return delays

    def measure_delays(self, figure: str, zone: int, outputs: dict[str, Output], *other_jobs: Job) -> dict[str, float]:
        """Returns the median of each output."""
        if zone == SMALL_ZONE:
            for _ in range(WARMING_EDITS):
                self.edit(zone, outputs, *other_jobs)

        samples = []
        for pause in pauses(self.plan.edits if zone == SMALL_ZONE else self.plan.large_edits, self.plan.longest_pause_seconds):
            time.sleep(pause)
            samples.append(self.edit(zone, outputs, *other_jobs))
            for variant in outputs:
                self.add(f"{figure}, s", samples[-1][variant], variant)
        return {variant: median(it[variant] for it in samples) for variant in outputs}

    @contextlib.contextmanager
    def database_cores(self, situation: str) -> Iterator[None]:
        before, start = self.database.processor_seconds(), time.monotonic()
        yield
        self.add(f"cores of the database {situation}", (self.database.processor_seconds() - before) / (time.monotonic() - start))

    def measure_busy(self, handler: dict[str, Output], follower: Job) -> None:
        situation = f"while another table commits {BUSY_COMMITS_A_SECOND} times a second"
        execute(self.database.url, "CREATE TABLE visits (at timestamptz DEFAULT clock_timestamp())")
        with empty_site(Variant("writer", Path("pgbench"))) as site:
            script = site.folder / "visit.sql"
            script.write_text("INSERT INTO visits DEFAULT VALUES")
            options = ["--no-vacuum", f"--rate={BUSY_COMMITS_A_SECOND}", f"--time={100 * PATIENCE}", f"--file={script}"]
            writer = site.start(*options, self.database.url)
            wait_until("the first commit", lambda: self.database.value("SELECT count(*) FROM visits") != "0", writer)
            with self.database_cores(f"{situation}, with these commits"):
                self.measure_delays(f"{SMALL_DELAY} {situation}", SMALL_ZONE, handler, follower, writer)
        rate = self.database.value("SELECT count(*) / extract(epoch FROM max(at) - min(at)) FROM visits")
        self.add("commits a second that the other table has reached", float(rate))

    def update_in_bulk(self) -> float:
        """Changes squares outside the area of the handler, and returns the Unix time of the commit."""
        self.settle()
        return self.rename(f"id BETWEEN 3 AND {self.bulk_rows + 2}")[1]

    def measure_followed_bulk(self, follower: Job) -> float:
        """Returns the seconds from the commit until the broker has a record for each row."""
        with record_counter(self.site.topic) as records:
            expected = records() + self.bulk_rows
            committed = self.update_in_bulk()
            wait_until("the records of the bulk update", lambda: records() >= expected, follower, pause=0.02)
            seconds = time.time() - committed
        self.add(f"bulk update of {self.bulk_rows:,} rows, until the follower has published all, s", seconds)
        self.add("peak memory after the bulk update, MiB", follower.peak_mib())
        self.settle()
        return seconds

    def measure_published_bulk(self, followed_seconds: float) -> None:
        """Runs after the end of the follower. Only the rows of this update may be left to publish."""
        self.update_in_bulk()
        result = self.site.run(*self.publish, "--report=json", measured="publish")
        expect("the number of events of publish", result.report()["published"], self.bulk_rows)
        seconds = result.clock_seconds
        self.add(f"bulk update of {self.bulk_rows:,} rows, publish --delete-missing, s", seconds)
        self.add(f"bulk update of {self.bulk_rows:,} rows, ratio of the follower to publish", followed_seconds / seconds)

    def measure_large_zone(self, handler: dict[str, Output], follower: Job) -> None:
        self.database.commit(f"INSERT INTO zones VALUES ({LARGE_ZONE}, 'large', {LARGE_SHAPE})")
        line, _ = next_lines(handler, follower)[self.variant]
        expect("the large zone in MB", round(len(line) / 1e6), 30)
        self.measure_delays("delay of an edit of a 30 MB zone", LARGE_ZONE, handler, follower)

        # Its size must not count for `publish`.
        self.database.commit(f"UPDATE zones SET geom = {SMALL_SHAPE} WHERE id = {LARGE_ZONE}")
        next_lines(handler, follower)

    def measure_debezium(self, followed_delay: float) -> None:
        """Both engines get the same edits, and run without a job of geoclaim beside them."""
        with embedded_debezium.engines(self.database) as jobs:
            outputs = {name: Output(self.site, job) for name, job in jobs.items()}
            for name, delay in self.measure_delays(SMALL_DELAY, SMALL_ZONE, outputs).items():
                self.add(f"{SMALL_DELAY}, ratio to {name}", followed_delay / delay)

    def measure(self) -> None:
        """The large zone follows all readings of the memory, so that the peak is that of the small rows."""
        site, tasks = self.site, self.plan.tasks
        follower = site.start(*self.publish, "--create-topic", "--follow", "-v", measured="follower")
        wait_until("the first round", lambda: "compared the whole table" in (follower.files / "log").read_text(), follower)
        consumer = site.start("consume", "--aoi=0,0,1,1", "--sink=stdout:", f"--group={site.topic}-handler")
        handler = {self.variant: Output(site, consumer)}
        next_lines(handler, follower)

        delay = self.measure_delays(SMALL_DELAY, SMALL_ZONE, handler, follower)[self.variant]
        if "idle" in tasks:
            with self.database_cores("while nothing commits"):
                time.sleep(self.plan.idle_seconds)
        if "busy" in tasks and self.rows == max(self.plan.sizes):
            self.measure_busy(handler, follower)
        self.add("peak memory with small zones, MiB", follower.peak_mib())
        bulk_seconds = self.measure_followed_bulk(follower) if "bulk" in tasks else None
        if "large" in tasks:
            self.measure_large_zone(handler, follower)
        follower.send(signal.SIGTERM)
        follower.end()

        # The handler runs beside `publish`, as it did beside the follower.
        if bulk_seconds is not None:
            self.measure_published_bulk(bulk_seconds)
        consumer.send(signal.SIGTERM)
        consumer.end()

        if "debezium" in tasks:
            self.measure_debezium(delay)


def measure(variant: Variant, plan: Plan, figures: Figures) -> None:
    for rows in plan.sizes:
        with empty_site(variant) as site:
            Table(site, rows, plan, figures).measure()
