"""What one follower and one consumer cost for a database of many tables, against one table with all their rows."""

import contextlib
import functools
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from urllib.parse import urlsplit

from confluent_kafka import Consumer, KafkaException, TopicPartition

from database import Database, execute
from figures import Figures
from jobs import PATIENCE, Job, Site, Variant, empty_site, wait_until
from servers import broker
from sockets import ConnectionCount
from table_follower import WARMING_EDITS, pauses

TABLE = """CREATE TABLE {table} (id integer PRIMARY KEY, name text, geom geometry(Polygon, 4326));
  INSERT INTO {table} SELECT id, 'zone ' || id, ST_MakeEnvelope(x, y, x + 0.001, y + 0.001, 4326)
  FROM generate_series(1, {rows}) id, LATERAL (VALUES (id % 1000 * 0.01, id / 1000 * 0.01)) corner (x, y)"""
EVERYWHERE = "--aoi=-180,-90,180,90"
# Time in which the jobs end the work of their start, such as the first snapshots.
SETTLING_SECONDS = 10


@dataclass(frozen=True)
class Plan:
    tables: int
    rows: int
    rounds: int
    edits: int
    idle_seconds: float


class Stream:
    """A new database, and a new copy of all its rows. A single table gets the commands without a template."""

    def __init__(self, site: Site, tables: int, rows: int) -> None:
        self.site, self.rows = site, rows
        self.tables = [f"table_{number}" for number in range(tables)]
        self.source = Database(site)
        self.copy = Database(site.cleanup.enter_context(empty_site(site.variant)))
        execute(self.source.url, *(TABLE.format(table=table, rows=rows) for table in self.tables), "VACUUM ANALYZE", "CHECKPOINT")

        if tables == 1:
            topic = f"--topic={site.topic}.table_0"
            self.publishing, self.consuming = [topic, "--input-layer=table_0"], [topic, "--layer=table_0"]
        else:
            topic = f"--topic={site.topic}.{{table}}"
            self.publishing, self.consuming = [topic, f"--tables={','.join(self.tables)}"], [topic]

    def start_follower(self) -> Job:
        options = ["--create-topic", "--delete-missing", "--follow"]
        return started(self.site.start("publish", self.source.url, *self.publishing, *options, measured="follower"))

    def start_consumer(self) -> Job:
        return started(self.site.start("consume", EVERYWHERE, *self.consuming, *self.copy.options, measured="consumer"))

    def wait_for_topics(self, follower: Job) -> None:
        with contextlib.closing(Consumer({"bootstrap.servers": broker(), "group.id": f"{self.site.topic}-counter"})) as client:

            def is_full(topic: str) -> bool:
                # As a time, -1 asks for the end of a partition.
                ends = [TopicPartition(topic, it, -1) for it in client.list_topics(topic, PATIENCE).topics[topic].partitions]
                # The partitions of a new topic have no leader yet.
                with contextlib.suppress(KafkaException):
                    return bool(ends) and sum(end.offset for end in client.offsets_for_times(ends, PATIENCE)) >= self.rows
                return False

            for table in self.tables:
                wait_until(f"the records of {table}", functools.partial(is_full, f"{self.site.topic}.{table}"), follower)

    def wait_for_copy(self, *jobs: Job) -> None:
        def is_full(table: str) -> bool:
            return (
                bool(self.copy.value(f"to_regclass('{table}')"))
                and int(self.copy.value(f"SELECT count(*) FROM {table}")) == self.rows
            )

        for table in self.tables:
            wait_until(f"the rows of {table}", functools.partial(is_full, table), *jobs, pause=0.25)

    def edit(self, table: str, *jobs: Job) -> float:
        """Returns the seconds from the commit of an edit until a query of the copy finds it."""
        name = f"edit {time.time()}"
        committed = self.source.commit(f"UPDATE {table} SET name = '{name}' WHERE id = 1")
        query = f"SELECT name FROM {table} WHERE feature_id = '1'"
        wait_until("an edit", lambda: self.copy.value(query) == name, *jobs, pause=0.005)
        return time.time() - committed


def started(job: Job) -> Job:
    file = job.files / "pid"
    wait_until("the start of a job", lambda: file.exists() and file.read_text().endswith("\n"), job, pause=0.001)
    return job


def measure_running(stream: Stream, jobs: dict[str, Job], plan: Plan, add: Callable[[str, float], None]) -> None:
    time.sleep(SETTLING_SECONDS)
    before = {name: job.processor_seconds() for name, job in jobs.items()}
    time.sleep(plan.idle_seconds)
    for (name, job), target in zip(jobs.items(), [0.05, 0.3], strict=True):
        add(f"cores of the idle {name} (target {target})", (job.processor_seconds() - before[name]) / plan.idle_seconds)

    random = Random(plan.edits)
    for _ in range(WARMING_EDITS):
        stream.edit(random.choice(stream.tables), *jobs.values())
    for pause in pauses(plan.edits, 1.5):
        time.sleep(pause)
        add("delay of an edit, s (target 0.25)", stream.edit(random.choice(stream.tables), *jobs.values()))

    for (name, job), target in zip(jobs.items(), [300, 600], strict=True):
        add(f"peak memory of the {name}, MiB (target {target})", job.peak_mib())


def measure_stream(variant: Variant, tables: int, plan: Plan, figures: Figures) -> float:
    """Returns the seconds of the first copy. The consumer starts when the topics have all rows."""
    subject = "one table" if tables == 1 else f"{tables} tables"

    def add(figure: str, value: float) -> None:
        figures.add(f"{subject}: {figure}", variant.name, value)

    with empty_site(variant) as site, contextlib.ExitStack() as counting:
        stream = Stream(site, tables, plan.tables * plan.rows // tables)
        broker_port, copy_port = int(broker().rpartition(":")[2]), urlsplit(stream.copy.url).port

        def count(job: Job, port: int | None) -> ConnectionCount:
            return counting.enter_context(ConnectionCount(job.pid(), port))

        start = time.monotonic()
        follower = stream.start_follower()
        counts = {"follower to the broker (at most 10)": count(follower, broker_port)}
        stream.wait_for_topics(follower)
        published = time.monotonic()

        consumer = stream.start_consumer()
        counts["consumer to the broker (target 120)"] = count(consumer, broker_port)
        counts["consumer to PostGIS (at most 8)"] = count(consumer, copy_port)
        stream.wait_for_copy(follower, consumer)
        copied = time.monotonic()
        add("until the topics have all rows, s", published - start)
        add("from then until the copy has them, s", copied - published)

        if tables > 1:
            measure_running(stream, {"follower": follower, "consumer": consumer}, plan, add)
            for name, connections in counts.items():
                add(f"most connections of the {name}", connections.most)
            add("connections of the running consumer to the broker", counts["consumer to the broker (target 120)"].now)
        for job in [consumer, follower]:
            job.send(signal.SIGTERM)
            job.end()
    return copied - start


def measure(variant: Variant, plan: Plan, figures: Figures) -> None:
    for _ in range(plan.rounds):
        one = measure_stream(variant, 1, plan, figures)
        many = measure_stream(variant, plan.tables, plan, figures)
        figures.add(f"first copy of {plan.tables} tables, as a multiple of one table (target 1.5)", variant.name, many / one)
