"""Compares the Python module with the command and with geopandas: module.py [FEATURES [RUNS]]. `tests/bench python` runs it."""

import itertools
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import geopandas
import numpy
import shapely

import geoclaim

# One hundredth of the square in which the buildings lie.
REGION = (3.3, 44.2, 4.3, 45.2)


def buildings(count: int) -> geopandas.GeoDataFrame:
    """Returns octagons with five properties, in random spatial order."""
    random = numpy.random.default_rng(1)
    centres = random.random((count, 1, 2)) * 10 + (0, 40)
    angles = numpy.arange(9) % 8 * numpy.pi / 4
    corners = centres + random.uniform(5e-5, 2.5e-4, (count, 1, 1)) * numpy.stack([numpy.cos(angles), numpy.sin(angles)], 1)
    columns = {
        "key": numpy.arange(count),
        "name": [f"Building {number}" for number in range(count)],
        "height": random.uniform(3, 33, count).round(1),
        "class": random.choice(["house", "garage", "school", "shed"], count),
        "listed": random.random(count) < 0.15,
    }
    return geopandas.GeoDataFrame(columns, geometry=shapely.polygons(corners.round(7)), crs=4326)


def medians(runs: int, *works: Callable[[], object]) -> list[float]:
    """Returns the median seconds of each piece of work, from alternating runs."""
    times: list[list[float]] = [[] for _ in works]
    for _, (work, seconds) in itertools.product(range(runs), zip(works, times, strict=True)):
        start = time.perf_counter()
        work()
        seconds.append(time.perf_counter() - start)
    return [statistics.median(seconds) for seconds in times]


def main(count: int, runs: int, folder: Path) -> None:
    frame = buildings(count)
    source, ordered = folder / "source.geojson", folder / "sorted.parquet"
    frame.to_file(source, COORDINATE_PRECISION=7)
    frame.iloc[frame.hilbert_distance().argsort()].to_parquet(ordered, write_covering_bbox=True, row_group_size=50_000)
    topics = (folder / str(number) for number in itertools.count())
    command = [sys.executable, "-m", "geoclaim", "publish", source, "--id-property", "key", "--local"]

    by_module, by_command = medians(
        runs,
        lambda: geoclaim.connect(local=next(topics)).publish(frame, id="key"),
        lambda: subprocess.run([*command, next(topics)], check=True, capture_output=True),
    )
    print(f"publish(gdf) of {count} features: {by_module:.2f} s; the command: {by_command:.2f} s")
    print(f"  {by_module / by_command:.2f} times the command's time")

    found: list[int] = []
    topic = geoclaim.connect(local=folder / "0")
    read, read_file, read_parquet = medians(
        runs,
        lambda: found.append(len(topic.read(REGION).to_geopandas())),
        lambda: found.append(len(geopandas.read_file(source, bbox=REGION))),
        lambda: geopandas.read_parquet(ordered, bbox=REGION),
    )
    assert len(set(found)) == 1, found
    print(f"read of {found[0]} features: {read:.3f} s; read_file: {read_file:.2f} s; read_parquet: {read_parquet:.3f} s")
    print(f"  {read / read_file:.3f} times the time of read_file")
    print(f"  {read / read_parquet:.3f} times the time of read_parquet on a sorted file")


if __name__ == "__main__":
    given = [int(argument) for argument in sys.argv[1:]]
    with tempfile.TemporaryDirectory() as name:
        main(*given, *[1_000_000, 3][len(given) :], Path(name))
