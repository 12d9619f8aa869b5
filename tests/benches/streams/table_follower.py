"""The delay from a commit in PostGIS to a handler, behind `publish --follow`, and what the idle follower costs."""

import signal
import time
from random import Random

from database import Database, execute
from figures import Figures, expect
from jobs import Site, Variant, empty_site, wait_until

TABLE = "CREATE TABLE zones (id integer PRIMARY KEY, name text, geom geometry(Geometry, 4326))"
# Only the rows up to 2 are in the area of the handler.
SQUARES = """INSERT INTO zones SELECT id, 'zone ' || id, ST_MakeEnvelope(x, y, x + 0.001, y + 0.001, 4326)
  FROM generate_series(3, {rows}) id, LATERAL (VALUES (10 + id % 1000 * 0.01, 10 + id / 1000 * 0.01)) corner (x, y)"""
SMALL = "INSERT INTO zones VALUES (1, 'small', ST_MakeEnvelope(0.1, 0.1, 0.2, 0.2, 4326))"
# Its GeoJSON has 30 MB.
LARGE = "INSERT INTO zones VALUES (2, 'large', ST_Buffer(ST_Point(0.5, 0.5, 4326), 0.4, 186000))"
IDLE_SECONDS = 20


def measure_table(site: Site, rows: int, edits: int, figures: Figures) -> None:
    """The large zone comes last, so that the peak of memory is that of the small rows."""
    name = site.variant.name
    database = Database(site)
    execute(database.url, TABLE, SQUARES.format(rows=rows), SMALL, "VACUUM ANALYZE zones")
    follow = ["publish", database.url, "--create-topic", "--delete-missing", "--follow", "-v"]
    follower = site.start(*follow, measured="follower")
    wait_until("the first round", lambda: "compared the whole table" in (follower.files / "log").read_text(), follower)

    handler = site.start("consume", "--aoi=0,0,1,1", "--sink=stdout:", f"--group={site.topic}-handler")
    output = site.cleanup.enter_context((handler.files / "output").open("rb"))

    def next_line() -> bytes:
        pieces = [b""]

        def has_line() -> bool:
            pieces.append(output.readline())
            return pieces[-1].endswith(b"\n")

        wait_until("a change from the handler", has_line, follower, handler, pause=0.01)
        return b"".join(pieces)

    def edit(row: int, size: str) -> None:
        random = Random(row)
        for number in range(edits):
            # The edits meet each phase of a round.
            time.sleep(random.uniform(0, max(1.5, 8 * rows / 1e6)))
            execute(database.url, f"UPDATE zones SET name = 'edit {number}' WHERE id = {row}")
            start = time.monotonic()
            expect("the edit in the line of the handler", f'"edit {number}"'.encode() in next_line(), True)
            figures.add(f"{rows:,} rows: delay of an edit of a {size} zone, s", name, time.monotonic() - start)

    next_line()
    edit(1, "small")
    before = database.processor_seconds()
    time.sleep(IDLE_SECONDS)
    figures.add(f"{rows:,} rows: cores of the database while idle", name, (database.processor_seconds() - before) / IDLE_SECONDS)
    figures.add(f"{rows:,} rows: peak memory with small zones, MiB", name, follower.peak_mib())

    execute(database.url, LARGE)
    expect("the large zone in MB", round(len(next_line()) / 1e6), 30)
    edit(2, "30 MB")
    for job in [handler, follower]:
        job.send(signal.SIGTERM)
        job.end()


def measure(variant: Variant, sizes: list[int], edits: int, figures: Figures) -> None:
    for rows in sizes:
        with empty_site(variant) as site:
            measure_table(site, rows, edits, figures)
