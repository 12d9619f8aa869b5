"""Processor time and memory of `publish`, of a handler, and of a GeoPackage that follows the log. Each includes its start."""

import contextlib
import json
import math
import sqlite3
import tempfile
import uuid
from collections.abc import Collection, Iterable
from pathlib import Path
from random import Random
from typing import Any

from figures import Figures, expect
from jobs import Result, Site, Variant, line_of, new_site
from servers import log_bytes

READERS = ("handler", "geopackage")
AREA = "--aoi=-1,39,21,61"
CONSUME = ("consume", AREA, "--until-end")


def building(random: Random) -> dict[str, Any]:
    """Returns a feature whose record has about 700 bytes."""
    x = random.uniform(0, 20)
    y = random.uniform(40, 60)
    angles = [math.tau * it / 7 for it in range(7)]
    ring = [[round(x + 1e-4 * math.cos(it), 7), round(y + 1e-4 * math.sin(it), 7)] for it in angles]
    return {
        "type": "Feature",
        "id": str(uuid.UUID(int=random.getrandbits(128))),
        "properties": {
            "class": random.choice(["house", "apartments", "garage", "school"]),
            "height": round(random.uniform(3, 40), 1),
            "floors": random.randint(1, 12),
            "address": f"Street {random.randrange(5_000)}, {random.randrange(200)}",
        },
        "geometry": {"type": "Polygon", "coordinates": [[*ring, ring[0]]]},
    }


def ids_of(lines: Path) -> list[str]:
    with lines.open("rb") as file:
        return sorted(json.loads(it)["id"] for it in file)


def measure_round(site: Site, source: Path, ids: list[str], readers: Collection[str], figures: Figures) -> None:
    def add(job: str, result: Result) -> None:
        figures.add(f"{job}, µs an event", site.variant.name, 1e6 * result.processor_seconds / len(ids))
        figures.add(f"{job}, peak in MiB", site.variant.name, result.peak_mib)

    def check(job: str, found: Iterable[str]) -> None:
        expect(f"whether the {job} has each feature once", sorted(found) == ids, True)

    copy = site.folder / "copy.gpkg"
    follow = [*CONSUME, f"--sink={copy}", f"--group={site.topic}-copy", "--report=json"]
    if "geopackage" in readers:
        # A copy without a position would load the snapshot.
        site.run(*follow)

    result = site.run("publish", str(source), "--report=json", measured="publish")
    expect("the number of published events", result.report()["published"], len(ids))
    snapshot = site.run("snapshot", "--report=json").report()
    expect("whether publish has left its snapshot undone", snapshot["written"], False)
    expect("the number of features in the snapshot", snapshot["features"], len(ids) + 1)
    figures.add("bytes of a record", site.variant.name, log_bytes([site.topic]) / len(ids))
    add("publish", result)

    if "handler" in readers:
        result = site.run(*CONSUME, "--sink=stdout:", f"--group={site.topic}-handler", measured="handler")
        check("handler", ids_of(result.output))
        add("handler", result)

    if "geopackage" in readers:
        result = site.run(*follow, measured="geopackage")
        expect("the number of records that the GeoPackage has applied", result.report()["applied"], len(ids))
        with contextlib.closing(sqlite3.connect(copy)) as database:
            check("GeoPackage", (it for (it,) in database.execute("SELECT feature_id FROM features")))
        add("GeoPackage", result)


def measure(variants: list[Variant], count: int, rounds: int, readers: Collection[str], figures: Figures) -> None:
    random = Random(1)
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "buildings.geojsonl")
        with source.open("wb") as file:
            file.writelines(line_of(building(random)) for _ in range(count))
        ids = ids_of(source)
        for number in range(rounds):
            for variant in reversed(variants) if number % 2 else variants:
                with new_site(variant) as site:
                    measure_round(site, source, ids, readers, figures)
