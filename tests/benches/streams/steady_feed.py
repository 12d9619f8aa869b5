"""One cycle of a steady feed and of its running PostGIS copy: the events after a snapshot, the next one, and the comparison.

The moment of the snapshot is emulated. A feed looks whether one is due only every 30 seconds, or every ten minutes up to
version 0.1.2, and no setting changes that. But it also looks at the end of its input, so the input ends when one is due.
"""

import itertools
import signal
import subprocess
import time
from pathlib import Path

from buildings import Buildings
from database import Database
from figures import Figures, expect
from jobs import Site, wait_until
from servers import snapshots
from small_events import AREA

EVENTS_PER_WRITE = 100
# Marks the buildings that the feed has changed.
FEED_FLOORS = 55


def due_tail(program: Path, features: int) -> int:
    """Returns the number of events after which a slow feed of this version writes a snapshot."""
    version = subprocess.check_output([program, "--version"], text=True).split()[1]
    if version in ("0.1.0", "0.1.1", "0.1.2"):
        return features // 4 + 1
    return features


def measure(site: Site, database: Database, buildings: Buildings, rate: int, figures: Figures) -> None:
    """The topic and the copy must have the buildings. The topic has no tail, before and afterwards."""
    events = due_tail(site.variant.program, buildings.count)
    lines = site.cleanup.enter_context(buildings.changes(buildings.count, FEED_FLOORS).open("rb"))
    known = snapshots(site.store)
    compared = database.compared_snapshot()
    copy = site.start("consume", AREA, *database.options, measured="feed-copy")
    feed = site.start("publish", "-", "--report=json", measured="feed")

    def has_applied(count: int) -> bool:
        return database.position() == buildings.count + count

    def has_compared() -> bool:
        return has_applied(events) and database.compared_snapshot() not in ("", compared)

    # The first event ends the start of both jobs.
    feed.write(next(lines))
    wait_until("the first event of the feed", lambda: has_applied(1), feed, copy)
    feed_before = feed.processor_seconds()
    copy_before = copy.processor_seconds()
    server_before = database.processor_seconds()

    start = time.monotonic()
    for sent in range(1, events - 1, EVENTS_PER_WRITE):
        time.sleep(max(0, start + sent / rate - time.monotonic()))
        feed.write(b"".join(itertools.islice(lines, min(EVENTS_PER_WRITE, events - 1 - sent))))
    wait_until("the copy of the feed", lambda: has_applied(events - 1), feed, copy)
    duration = time.monotonic() - start
    feed_events = feed.processor_seconds() - feed_before
    copy_events = copy.processor_seconds() - copy_before + database.processor_seconds() - server_before
    expect("the number of snapshots before one is due", len(snapshots(site.store) - known), 0)

    # The last event has waited, so that the snapshot finds a copy that is current.
    feed.write(next(lines))
    result = feed.end()
    wait_until("the comparison of the copy", has_compared, copy)
    server = database.processor_seconds() - server_before
    copy_cycle = copy.processor_seconds() - copy_before + server
    copy.send(signal.SIGTERM)
    copy.end()

    expect("the number of events of the feed", result.report()["published"], events)
    expect("the number of snapshots of the feed", len(snapshots(site.store) - known), 1)
    expect("the number of rows after the feed", database.rows(), buildings.count)
    expect("the number of rows that the feed has changed", database.rows(f"floors = {FEED_FLOORS}"), events)

    name = site.variant.name
    figures.add("feed, events for each snapshot (emulated)", name, events)
    # A copy that falls behind has larger transactions, which are cheaper.
    figures.add("feed, events applied a second", name, events / duration)
    for figure, seconds in [
        ("feed, µs an event with its snapshot", result.processor_seconds - feed_before),
        ("feed, µs an event without its snapshot", feed_events),
        ("its PostGIS copy and the server, µs an event with the comparison", copy_cycle),
        ("its PostGIS copy and the server, µs an event without the comparison", copy_events),
        ("its PostGIS copy alone, µs an event with the comparison", copy_cycle - server),
    ]:
        figures.add(figure, name, 1e6 * seconds / events)
