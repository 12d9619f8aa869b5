"""A table of buildings as a stream: its publication, its first load, a new region, and new features from the log."""

import contextlib
import sqlite3
from pathlib import Path

from buildings import Buildings
from database import Database
from figures import Figures, expect
from jobs import Result, Site, bytes_written
from servers import object_sizes, snapshots
from small_events import CONSUME

# A hundredth of the square in which the buildings lie.
REGION = (4, 44, 5, 45)
# The load of a region is short, so each round has several.
REGION_LOADS = 3
# Marks the buildings that the tail has changed.
TAIL_FLOORS = 77


def geopackage_rows(file: Path, condition: str = "true") -> int:
    with contextlib.closing(sqlite3.connect(file)) as database:
        return int(database.execute(f"SELECT count(*) FROM features WHERE {condition}").fetchone()[0])


def publish(site: Site, buildings: Buildings) -> Result:
    command = ["publish", str(buildings.file), "--create-topic", "--delete-missing", "--report=json"]
    result = site.run(*command, measured=f"publish-{buildings.count}")
    expect("the number of published buildings", result.report()["published"], buildings.count)
    snapshot = site.run("snapshot", "--report=json").report()
    expect("whether publish has left its snapshot undone", snapshot["written"], False)
    expect("the number of features in the snapshot", snapshot["features"], buildings.count)
    return result


def load(site: Site, database: Database, buildings: Buildings) -> Result:
    # A new copy would read a log of up to 10,000 records instead of the snapshot.
    result = site.run(*CONSUME, *database.options, "--from-state", measured=f"load-{buildings.count}")
    expect("the number of rows after the first load", database.rows(), buildings.count)
    return result


def add_job(job: str, variant: str, result: Result, figures: Figures) -> None:
    figures.add(f"{job}, processor seconds", variant, result.processor_seconds)
    figures.add(f"{job}, seconds by the clock", variant, result.clock_seconds)
    figures.add(f"{job}, peak in MiB", variant, result.peak_mib)


def add_snapshot(site: Site, figures: Figures) -> None:
    # The topic has only one other snapshot, which is empty.
    parts = [size for key, size in object_sizes(site.store, "state/").items() if key.endswith(".parquet")]
    figures.add("snapshot, objects with the manifest", site.variant.name, len(parts) + 1)
    figures.add("snapshot, MB of its parts", site.variant.name, sum(parts) / 1e6)


def measure_growth(site: Site, tenth: Buildings, published: Result, loaded: Result, figures: Figures) -> None:
    """Compares the results for the whole table with those for a tenth, on a site without a topic."""
    name = site.variant.name
    tenth_published = publish(site, tenth)
    tenth_loaded = load(site, Database(site), tenth)

    for job, small, large in [("publish", tenth_published, published), ("first load", tenth_loaded, loaded)]:
        subject = f"{job} at ten times the rows"
        figures.add(f"{subject}, factor of the processor time", name, large.processor_seconds / small.processor_seconds)
        figures.add(f"{subject}, factor by the clock", name, large.clock_seconds / small.clock_seconds)
        figures.add(f"{job} of a tenth, peak in MiB", name, small.peak_mib)


def measure_region(site: Site, buildings: Buildings, figures: Figures) -> None:
    """The topic must have the buildings, and no tail."""
    tail = buildings.count // 5
    before = snapshots(site.store)
    report = site.run("publish", str(buildings.changes(tail, TAIL_FLOORS)), "--report=json").report()
    expect("the length of the tail", report["published"], tail)
    expect("the number of snapshots of the tail", len(snapshots(site.store) - before), 0)
    inside = buildings.numbers_in(REGION)
    changed = sum(number < tail for number in inside)

    command = ["consume", f"--aoi={','.join(map(str, REGION))}", "--until-end", "--from-state"]
    for number in range(REGION_LOADS):
        copy = site.folder / f"region-{number}.gpkg"
        result = site.run(*command, f"--sink={copy}", f"--group={site.topic}-{copy.stem}", measured="region")
        expect("the number of rows of the region", geopackage_rows(copy), len(inside))
        from_tail = geopackage_rows(copy, f"json_extract(properties, '$.floors') = {TAIL_FLOORS}")
        expect("the number of its rows from the tail", from_tail, changed)
        figures.add("new region behind a tail of a fifth, processor seconds", site.variant.name, result.processor_seconds)


def measure_new_features(site: Site, buildings: Buildings, figures: Figures) -> None:
    """Empty copies follow the log. Each then compares its rows with the snapshot that `publish` has written."""

    def add(figure: str, total: float) -> None:
        figures.add(f"new features into {figure}", site.variant.name, total / buildings.count)

    database = Database(site)
    file = site.folder / "copy.gpkg"
    into_postgis = [*CONSUME, *database.options]
    into_geopackage = [*CONSUME, f"--sink={file}", f"--group={site.topic}-geopackage"]
    # A copy without a position would load the snapshot.
    site.run(*into_postgis)
    site.run(*into_geopackage)
    site.run("publish", str(buildings.file))

    bytes_before = bytes_written()
    result = site.run(*into_geopackage, measured="new-geopackage")
    written = bytes_written() - bytes_before
    expect("the number of new rows in the GeoPackage", geopackage_rows(file), buildings.count)
    add("a GeoPackage, µs each", 1e6 * result.processor_seconds)
    add("a GeoPackage, kB written for each", written / 1e3)

    server_before = database.processor_seconds()
    result = site.run(*into_postgis, measured="new-postgis")
    server = database.processor_seconds() - server_before
    expect("the number of new rows in PostGIS", database.rows(), buildings.count)
    add("PostGIS, µs each with the server", 1e6 * (result.processor_seconds + server))
    add("PostGIS, µs each in the server alone", 1e6 * server)
