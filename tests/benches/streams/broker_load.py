"""What running regions cost the broker, and how fast a running region works off a backlog."""

import contextlib
import os
import signal
import sys
import time
from pathlib import Path
from random import Random

from figures import Figures
from fleet import Fleet, corner_of
from jobs import Job, Variant, line_of, new_site, wait_until
from router_backlog import LONG_SESSION
from servers import broker
from small_events import building
from sockets import socket_numbers

LISTENING = "0A"
# With these, a fetch ends with the first record, and the next one waits.
PACING = (
    "-Xfetch.min.bytes=1",
    "-Xfetch.wait.max.ms=500",
    "-Xqueued.min.messages=1",
    "-Xfetch.queue.backoff.ms=45",
    "-Xmax.partition.fetch.bytes=16777216",
)
# Time in which the regions end the work of their start.
SETTLING_SECONDS = 3
# Number of the features that end a backlog.
MARKS = 100


def broker_stat() -> Path:
    """Returns the file `stat` of the process that listens at the port of the broker."""
    port = f":{int(broker().rpartition(':')[2]):04X}"
    sockets = [line.split() for name in ["tcp", "tcp6"] for line in Path("/proc/net", name).read_text().splitlines()]
    numbers = {fields[9] for fields in sockets if fields[1].endswith(port) and fields[3] == LISTENING}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(PermissionError):
            if numbers & socket_numbers(process.name):
                return process / "stat"
    sys.exit("cannot measure the broker: it is no process of this machine; hint: start it with tests/services up")


def seconds_in(stat: Path) -> float:
    user, system = stat.read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def printed_lines(regions: list[Job]) -> int:
    return sum((region.files / "output").read_bytes().count(b"\n") for region in regions)


def measure_regions(variant: Variant, count: int, rate: int, seconds: int, figures: Figures) -> None:
    stat = broker_stat()
    options = variant.consumer_options
    with new_site(variant) as site:
        fleet = Fleet(site, vehicles=rate, areas=count)
        regions = [
            site.start("consume", f"--aoi={x},{y},{x + 1},{y + 1}", "--sink=stdout:", f"--group={site.topic}-{x}-{y}", *options)
            for x, y in map(corner_of, range(count))
        ]
        publisher = site.start("publish", "-")

        def drive(seconds: int) -> None:
            start = time.monotonic()
            for second in range(seconds):
                fleet.drive(publisher, start + second)
            wait_until("the positions in their regions", lambda: printed_lines(regions) == fleet.sent, *regions)

        drive(SETTLING_SECONDS)
        for state, work in [(f"at {rate} events a second", drive), ("in silence", time.sleep)]:
            broker_before = seconds_in(stat)
            regions_before = sum(region.processor_seconds() for region in regions)
            work(seconds)
            figures.add(f"cores of the broker, {state}", variant.name, (seconds_in(stat) - broker_before) / seconds)
            used = sum(region.processor_seconds() for region in regions) - regions_before
            figures.add(f"cores of the {count} regions, {state}", variant.name, used / seconds)

        for region in regions:
            region.send(signal.SIGTERM)
        for job in [*regions, publisher]:
            job.end()


def measure_backlog(variants: list[Variant], count: int, rounds: int, figures: Figures) -> None:
    """All regions read one topic, and each runs only while it is measured. Only the last records are for the far one."""
    random = Random(1)
    buildings = b"".join(line_of(building(random)) for _ in range(count))

    def marks(number: int) -> bytes:
        """Returns features of the far region, so many that each partition ends with some."""
        geometry = {"type": "Point", "coordinates": [100.5, 0.5]}
        mark = {"type": "Feature", "properties": {"number": number}, "geometry": geometry}
        return b"".join(line_of(mark | {"id": f"mark {index}"}) for index in range(MARKS))

    with new_site(variants[0]) as site:
        regions: dict[tuple[str, str], Job] = {}
        for variant in variants:
            site.variant = variant
            for name, box in [("no building", "100,0,101,1"), ("all buildings", "-1,0,101,61")]:
                options = [*LONG_SESSION, *variant.consumer_options]
                group = f"--group={site.topic}-{len(regions)}"
                regions[variant.name, name] = site.start("consume", f"--aoi={box}", "--sink=stdout:", group, *options)
        site.variant = variants[0]

        def wait_for_marks(region: Job, number: int, start: int) -> None:
            mark = b'"number":%d}' % number
            found = 0
            rest = b""
            with (region.files / "output").open("rb") as output:
                output.seek(start)

                def has_all() -> bool:
                    nonlocal found, rest
                    lines, _, rest = (rest + output.read()).rpartition(b"\n")
                    found += lines.count(mark)
                    return found == MARKS

                wait_until("the end of the backlog", has_all, region, pause=0.01)

        site.publish(marks(0))
        for region in regions.values():
            wait_for_marks(region, 0, 0)
            region.send(signal.SIGSTOP)

        for number in range(1, rounds + 1):
            site.publish(buildings.replace(b'"id":"', b'"id":"%d-' % number) + marks(number))
            for (variant_name, name), region in reversed(regions.items()) if number % 2 else regions.items():
                printed = (region.files / "output").stat().st_size
                start = time.monotonic()
                region.send(signal.SIGCONT)
                wait_for_marks(region, number, printed)
                figures.add(f"backlog of a region with {name}, events a second", variant_name, count / (time.monotonic() - start))
                region.send(signal.SIGSTOP)

        for (variant_name, name), region in regions.items():
            figures.add(f"backlog of a region with {name}, peak in MiB", variant_name, region.peak_mib())
