"""Compares the partitions of a release with one export: partitions.py [ROWS...]. `tests/bench partitions` runs it."""

import json
import pickle
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import numpy
import pyarrow
import pyarrow.parquet
import shapely
from support.web import WebServer

import geoclaim

# Half of the square in which the buildings lie.
REGION = (1.5, 41.5, 8.5, 48.5)

# The updates stay just below a quarter of the rows, with which the table would get a new base.
UPDATES, CHANGED, MOVED = 30, 0.007, 0.1

# Reads the partitions on its input one after the other, and prints their rows and its peak memory in kB.
WORKER = """
import pickle, re, sys
rows = [len(partition.to_arrow()) for partition in pickle.load(sys.stdin.buffer)]
print(sum(rows), max(rows), re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1])
"""

GEO = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}


def buildings(keys: Any, centres: Any, random: numpy.random.Generator) -> pyarrow.Table:
    """Returns octagons with five properties. Only their heights are random."""
    angles = numpy.arange(9) % 8 * numpy.pi / 4
    corners = centres[keys, None] + 1e-4 * numpy.stack([numpy.cos(angles), numpy.sin(angles)], 1)
    columns = {
        "id": keys,
        "name": [f"Building {key}" for key in keys],
        "height": random.uniform(3, 33, len(keys)).round(2),
        "class": numpy.array(["house", "garage", "school", "shed"])[keys % 4],
        "listed": keys % 7 == 0,
        "geometry": shapely.to_wkb(shapely.polygons(corners.round(7))),
    }
    return pyarrow.table(columns, metadata={"geo": json.dumps(GEO)})


def measure(title: str, web: WebServer, aoi: tuple[float, ...] | None = None) -> int:
    """Prints the figures of one selection, and returns the peak memory of the worker in MiB."""
    dataset = geoclaim.connect(store=web.url, dataset="buildings", progress=False)
    features = dataset.export(web.folder.parent / "export.parquet", aoi).features
    exported = sum(request.sent for request in web.take_requests())
    partitions = dataset.partitions(aoi)
    worker = subprocess.run([sys.executable, "-c", WORKER], input=pickle.dumps(partitions), stdout=subprocess.PIPE, check=True)
    downloaded = sum(request.sent for request in web.take_requests())
    rows, most, memory = map(int, worker.stdout.split())
    assert rows == features, (rows, features)
    size = max(len(pickle.dumps(partition)) for partition in partitions)
    print(f"  {title}: {len(partitions)} partitions of up to {most:,} rows, pickles of up to {size} bytes")
    print(f"    {downloaded / exported:.2f} times the {exported / 1e6:.0f} MB of an export, with the plan")
    print(f"    a worker that reads them all: {memory >> 10} MiB", flush=True)
    return memory >> 10


def run(count: int, folder: Path) -> int:
    print(f"{count:,} buildings")
    random = numpy.random.default_rng(1)
    centres = random.random((count, 2)) * 10 + (0, 40)
    (folder / "input").mkdir()
    for start in range(0, count, 250_000):
        keys = numpy.arange(start, min(start + 250_000, count))
        pyarrow.parquet.write_table(buildings(keys, centres, random), folder / f"input/{start}.parquet")
    dataset = geoclaim.connect(store=folder / "store", dataset="buildings", progress=False)
    dataset.push(folder / "input")
    with WebServer(folder / "store") as web:
        peaks = [measure("the first release", web)]
        for _ in range(UPDATES):
            keys = random.choice(count, int(count * CHANGED), replace=False)
            moved = keys[: int(len(keys) * MOVED)]
            centres[moved] = random.random((len(moved), 2)) * 10 + (0, 40)
            pyarrow.parquet.write_table(buildings(keys, centres, random), folder / "upserts.parquet")
            dataset.push(folder / "upserts.parquet", changes=True)
        manifest = json.loads((folder / f"store/releases/buildings/{UPDATES + 1}.json").read_text())
        sets = UPDATES + 1 - manifest["tables"][0]["base"]["number"]
        peaks.append(measure(f"with {sets} scattered change sets", web))
        peaks.append(measure("the same in half of the area", web, REGION))
    return max(peaks)


def main(counts: list[int]) -> None:
    peaks = []
    for count in counts:
        with tempfile.TemporaryDirectory() as name:
            peaks.append(run(count, Path(name)))
    print(f"a worker's memory for {counts[-1]:,} rows: {peaks[-1] / peaks[0]:.2f} times that for {counts[0]:,}")


if __name__ == "__main__":
    main([int(argument) for argument in sys.argv[1:]] or [1_000_000, 10_000_000])
