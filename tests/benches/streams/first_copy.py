"""The clock times of a first copy: `publish`, the loads of GeoPackage and PostGIS, and the short runs of a small region."""

import subprocess
import tempfile
from collections.abc import Collection
from pathlib import Path

import pyarrow.parquet

from buildings import Buildings
from database import PSQL, Database, execute
from figures import Figures, expect
from jobs import Result, Site, Variant, empty_site, new_site
from small_events import CONSUME
from table_stream import REGION, geopackage_rows

INPUTS = ("GeoParquet", "PostGIS")
# A run of a small region is short, so each round has several.
SHORT_RUNS = 3
TABLE = """CREATE TABLE buildings (
  id text PRIMARY KEY, name text, height float8, floors integer, class text, listed boolean, geom geometry(Polygon, 4326))"""


def fill(database: Database, buildings: Buildings) -> None:
    rows = pyarrow.parquet.read_table(buildings.file).to_pandas()
    rows["geometry"] = rows["geometry"].map(bytes.hex)
    execute(database.url, TABLE)
    copy = [*PSQL, "--command=COPY buildings FROM STDIN CSV", database.url]
    subprocess.run(copy, input=rows.to_csv(header=False, index=False), text=True, check=True)
    execute(database.url, "VACUUM ANALYZE buildings", "CHECKPOINT")


def measure_short_runs(site: Site, expected_rows: int, figures: Figures) -> None:
    command = ["consume", f"--aoi={','.join(map(str, REGION))}", "--until-end"]
    for number in range(SHORT_RUNS):
        copy = site.folder / f"region-{number}.gpkg"
        runs = {
            "a new GeoPackage": [f"--sink={copy}", f"--group={site.topic}-{copy.stem}", "--from-state"],
            "the same again": [f"--sink={copy}", f"--group={site.topic}-{copy.stem}"],
            "a new handler": ["--sink=stdout:", f"--group={site.topic}-handler-{number}", "--from-state"],
        }
        for name, options in runs.items():
            result = site.run(*command, *options, measured=f"short-{name.split()[-1]}")
            figures.add(f"small region, {name}, s", site.variant.name, result.clock_seconds)
        expect("the number of rows of the region", geopackage_rows(copy), expected_rows)
        expect("the number of lines of its handler", len(result.output.read_bytes().splitlines()), expected_rows)


def measure_copies(site: Site, name: str, source: list[str], count: int, figures: Figures) -> None:
    def add(job: str, result: Result) -> None:
        figures.add(f"{name}: {job}, s", site.variant.name, result.clock_seconds)
        figures.add(f"{name}: {job}, processor seconds", site.variant.name, result.processor_seconds)

    result = site.run("publish", *source, "--create-topic", "--delete-missing", "--report=json", measured=f"{name}-publish")
    expect("the number of published buildings", result.report()["published"], count)
    add("first publish", result)

    file = site.folder / "copy.gpkg"
    result = site.run(*CONSUME, f"--sink={file}", f"--group={site.topic}-geopackage", measured=f"{name}-geopackage")
    expect("the number of rows of the GeoPackage", geopackage_rows(file), count)
    add("first load of a GeoPackage", result)

    database = Database(site)
    result = site.run(*CONSUME, *database.options, measured=f"{name}-postgis")
    expect("the number of rows in PostGIS", database.rows(), count)
    add("first load of PostGIS", result)


def measure(variants: list[Variant], count: int, inputs: Collection[str], rounds: int, figures: Figures) -> None:
    # The site of the source also warms the broker, which is slow with its first topic and its first group.
    with tempfile.TemporaryDirectory() as folder, new_site(variants[0]) as source_site:
        source_site.run(*CONSUME, "--sink=stdout:", f"--group={source_site.topic}")
        buildings = Buildings(Path(folder), count)
        region_rows = len(buildings.numbers_in(REGION))
        sources = {"GeoParquet": [str(buildings.file)]}
        if "PostGIS" in inputs:
            database = Database(source_site)
            fill(database, buildings)
            sources["PostGIS"] = [database.url, "--input-layer=buildings"]

        for number in range(rounds):
            for name in inputs:
                for variant in reversed(variants) if number % 2 else variants:
                    with empty_site(variant) as site:
                        measure_copies(site, name, sources[name], count, figures)
                        if name == "GeoParquet":
                            measure_short_runs(site, region_rows, figures)
