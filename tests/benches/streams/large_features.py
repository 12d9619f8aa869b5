"""Real countries: the cost of writing them, of publishing them unchanged and of reading them, and the delay of one."""

import hashlib
import itertools
import os
import signal
import time
from collections.abc import Iterable, Iterator

from figures import Figures, expect
from jobs import POLE, Site, line_of, wait_until
from servers import object_sizes

HANDLER = ("consume", "--aoi=-180,-90,180,90", "--sink=stdout:")
DELAY_SAMPLES = 3


def countries() -> Iterator[bytes]:
    """Yields a line for each country. None has an id."""
    with open(os.environ["TEST_COUNTRIES"], "rb") as file:
        for line in file:
            if line.startswith(b'{"type":"Feature",'):
                yield line.rstrip(b",\r\n") + b"\n"


def coordinate_digests(lines: Iterable[bytes]) -> list[bytes]:
    """A handler prints the coordinates as they were published. Parsing them would take longer than the measured jobs."""
    return sorted(hashlib.blake2b(line.partition(b'"coordinates":')[2].partition(b"}")[0]).digest() for line in lines)


def measure_bodies(site: Site, count: int, figures: Figures) -> None:
    """The site must have no topic yet. Each figure includes the start of its job."""
    lines = list(itertools.islice(countries(), count))
    source = site.folder / "countries.geojsonl"
    megabytes = source.write_bytes(b"".join(lines)) / 1e6
    publish = ["publish", str(source), "--id-property=A3", "--create-topic", "--delete-missing", "--report=json"]

    written = site.run(*publish, measured="large-write")
    bodies = object_sizes(site.store, "geom/")
    expect("the number of published countries", written.report()["published"], len(lines))
    expect("the number of bodies in the store", len(bodies), written.report()["stored"])

    night = site.run(*publish, measured="large-night")
    expect("the number of unchanged countries", night.report()["unchanged"], len(lines))
    expect("the number of events of the night", night.report()["published"], 0)
    expect("the number of bytes that the night has stored", night.report()["bytes_stored"], 0)

    read = site.run(*HANDLER, f"--group={site.topic}-handler", "--until-end", measured="large-read")
    with read.output.open("rb") as output:
        expect("whether the handler has each country once", coordinate_digests(output) == coordinate_digests(lines), True)

    name = site.variant.name
    figures.add("countries, MB of GeoJSON", name, megabytes)
    figures.add("countries, MB of stored bodies", name, sum(bodies.values()) / 1e6)
    for job, result in [("written", written), ("unchanged", night), ("read", read)]:
        figures.add(f"countries {job}, processor seconds", name, result.processor_seconds)
        figures.add(f"countries {job}, MB/s by the clock", name, megabytes / result.clock_seconds)
        figures.add(f"countries {job}, peak in MiB", name, result.peak_mib)


def country_near(megabytes: float) -> bytes:
    return min(countries(), key=lambda line: abs(len(line) - 1e6 * megabytes))


def measure_delays(site: Site, megabytes: list[float], figures: Figures) -> None:
    """A delay runs from the first byte into a running `publish -` to the last byte out of a running handler."""
    handler = site.start(*HANDLER, f"--group={site.topic}-handler", measured="delay-handler")
    publisher = site.start("publish", "-", "--report=json", measured="delay-publish")
    output = site.cleanup.enter_context((handler.files / "output").open("rb"))

    def receive() -> bytes:
        pieces = []

        def has_line() -> bool:
            pieces.append(output.readline())
            return pieces[-1].endswith(b"\n")

        wait_until("a feature from the handler", has_line, publisher, handler, pause=0.005)
        return b"".join(pieces)

    # One feature has created the topic, and a second one ends the start of both jobs.
    receive()
    publisher.write(line_of(POLE | {"id": "start"}))
    receive()

    samples = [country_near(size) for size in megabytes] * DELAY_SAMPLES
    for number, country in enumerate(samples):
        # With a new id, the body is not yet in the store.
        line = b'{"id":"%d",' % number + country[1:]
        start = time.monotonic()
        publisher.write(line)
        received = receive()
        delay = time.monotonic() - start
        expect("whether the handler has got the country", coordinate_digests([received]) == coordinate_digests([line]), True)
        figures.add(f"delay of a feature of {len(country) / 1e6:.1f} MB, seconds", site.variant.name, delay)

    expect("the number of uploaded bodies", publisher.end().report()["bodies_written"], len(samples))
    handler.send(signal.SIGTERM)
    handler.end()
    expect("the number of further bytes from the handler", len(output.read()), 0)
