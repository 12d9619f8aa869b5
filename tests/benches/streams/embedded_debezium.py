"""Runs Debezium embedded on the table `zones`, as the reference for the delay of a follower."""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

from database import Database, execute
from jobs import Job, Variant, empty_site, wait_until

SOURCE = Path(__file__).resolve().parents[1] / "peers/DebeziumBench.java"
# The name of each engine, and its settings beyond those that it needs.
ENGINES = {"Debezium's defaults": [], "Debezium with poll.interval.ms=10": ["poll.interval.ms=10"]}
SLOTS = "pg_replication_slots WHERE database = current_database()"


def jars() -> Path:
    return Path(os.environ["TEST_DEBEZIUM"])


def check_needs(database: Database) -> None:
    if not jars().is_dir():
        sys.exit(f"cannot run Debezium: {jars()} is missing; run tests/setup")
    if database.value("SELECT current_setting('wal_level')") != "logical":
        sys.exit("cannot run Debezium: wal_level is not logical; start tests/services with GEOCLAIM_SERVICES_LOGICAL_LOG=1")


def needed_settings(database: Database, number: int) -> list[str]:
    url = urlsplit(database.url)
    name = f"{url.path[1:]}_{number}"
    settings = {
        "name": name,
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
        "database.hostname": url.hostname,
        "database.port": url.port,
        "database.user": url.username,
        "database.dbname": url.path[1:],
        "table.include.list": "public.zones",
        "topic.prefix": name,
        "plugin.name": "pgoutput",
        "slot.name": name,
        "publication.name": name,
        "publication.autocreate.mode": "filtered",
        "snapshot.mode": "no_data",
    }
    return [f"{key}={value}" for key, value in settings.items()]


def drop_slots(database: Database) -> None:
    """A database with an active slot cannot be dropped, and the server needs a moment to notice a killed engine."""
    wait_until("the end of the engines", lambda: database.value(f"SELECT count(*) FROM {SLOTS} AND active") == "0")
    execute(database.url, f"DO $$ BEGIN PERFORM pg_drop_replication_slot(slot_name) FROM {SLOTS}; END $$")


@contextlib.contextmanager
def engines(database: Database) -> Iterator[dict[str, Job]]:
    """Yields the jobs by name. Each prints a line for each later change of a row."""
    with empty_site(Variant("Debezium", Path("java"))) as site:
        site.cleanup.callback(drop_slots, database)
        jobs = {
            name: site.start("-cp", f"{jars()}/*", str(SOURCE), *needed_settings(database, number), *settings)
            for number, (name, settings) in enumerate(ENGINES.items())
        }
        senders = "SELECT pid FROM pg_stat_replication WHERE state = 'streaming'"
        streams = f"SELECT count(*) FROM {SLOTS} AND active_pid IN ({senders})"
        wait_until("the start of Debezium", lambda: int(database.value(streams)) == len(jobs), *jobs.values())
        yield jobs
