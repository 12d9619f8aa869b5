"""A new database on the PostgreSQL server of `tests/services`, and the processor time of that server."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

from jobs import PATIENCE, Site

PSQL = ("psql", "-XqAt", "--set=ON_ERROR_STOP=1")


def execute(url: str, *statements: str) -> None:
    subprocess.run([*PSQL, *(f"--command={statement}" for statement in statements), url], check=True, timeout=PATIENCE)


def ticks_by_process(parent: str) -> dict[str, int]:
    """Returns the processor time of a process and of its children. That of ended children counts for the parent."""
    ticks = {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            fields = file.read_text().rpartition(")")[2].split()
            if parent in (file.parent.name, fields[1]):
                ticks[file.parent.name] = sum(map(int, fields[11:15]))
    return ticks


class Database:
    """Has PostGIS already, and is dropped with its site."""

    def __init__(self, site: Site) -> None:
        server = os.environ["POSTGIS"]
        name = site.topic.replace("-", "_")
        self.url = f"{server.rpartition('/')[0]}/{name}"
        self.options = (f"--sink={self.url}", f"--group={site.topic}-postgis")
        execute(server, f"CREATE DATABASE {name}")
        site.cleanup.callback(execute, server, f"DROP DATABASE {name} WITH (FORCE)")
        execute(self.url, "CREATE EXTENSION postgis")

        # A connection for each query would add to the time of the server.
        session = subprocess.Popen([*PSQL, self.url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.session = site.cleanup.enter_context(session)
        self.postmaster = self.value("SELECT split_part(pg_read_file('postmaster.pid'), chr(10), 1)")

    def value(self, query: str) -> str:
        """Returns the only value of a query, or an empty text if it has none."""
        return self.answer(f"SELECT ({query})")

    def commit(self, statement: str) -> float:
        """Runs a statement in a transaction of its own, and returns the Unix time at which the commit has ended."""
        # With `\;`, psql sends one message, so the server reads its clock without waiting for the client.
        return float(self.answer(rf"BEGIN\; {statement}\; COMMIT\; SELECT extract(epoch FROM clock_timestamp())"))

    def answer(self, query: str) -> str:
        """Returns the one line that the open session prints for a query."""
        assert self.session.stdin
        assert self.session.stdout
        print(f"{query};", file=self.session.stdin, flush=True)
        line: str = self.session.stdout.readline()
        if not line:
            sys.exit(f"cannot use this run: a query has failed: {query}")
        return line.strip()

    def rows(self, condition: str = "true") -> int:
        return int(self.value(f"SELECT count(*) FROM features WHERE {condition}"))

    def position(self) -> int:
        """Returns the number of records that the copy has passed."""
        return int(self.value("SELECT sum(next_offset) FROM geoclaim_bookmarks"))

    def compared_snapshot(self) -> str:
        """Returns the identity of the snapshot with which the copy has last agreed."""
        return self.value("""SELECT substring(basis FROM '"snapshot":"([0-9]+@[0-9]+)"') FROM geoclaim_copies""")

    def settle(self) -> None:
        """Does the work that earlier writes have left, which would otherwise count for the next job."""
        execute(self.url, "VACUUM ANALYZE features, geoclaim_features, geoclaim_ledger", "CHECKPOINT")

    def processor_seconds(self) -> float:
        """Returns the time of the whole server since its start, with its background processes."""
        while True:
            # A child that ends during a reading can be missed, or counted twice. Its time then moves to the parent.
            first = ticks_by_process(self.postmaster)
            second = ticks_by_process(self.postmaster)
            if first.keys() == second.keys() and first[self.postmaster] == second[self.postmaster]:
                return sum(first.values()) / os.sysconf("SC_CLK_TCK")
