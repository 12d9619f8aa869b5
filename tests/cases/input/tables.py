"""Writes random tables in each format, publishes and consumes them, and compares the copy with the table.

Usage: tables.py PROGRAM FIRST_SEED SEEDS, in an empty folder.
"""

import contextlib
import datetime
import decimal
import json
import random
import shutil
import subprocess
import sys
import warnings
from pathlib import Path

import geopandas
import pandas
import shapely

warnings.simplefilter("ignore")

# Reference systems, and a place in each.
SYSTEMS = {4326: (8.5, 47.4), 2056: (8.0, 46.9), 5174: (127.0, 36.1), 3857: (-70.0, -33.0), 2263: (-73.9, 40.8)}
KINDS = ["Point", "LineString", "Polygon", "MultiPoint", "MultiLineString", "MultiPolygon"]
WORDS = ["Zürich", "東京", "الرباط", 'a "b" \\ c', "x\ty", "🙂", "007", "1e5", "null", "[1"]


def shape(chance, kind, centre, has_z):
    if kind.startswith("Multi"):
        parts = [shape(chance, kind[5:], (centre[0] + at * 0.2, centre[1]), has_z) for at in range(2)]
        return getattr(shapely, kind)(parts)
    corners = [(0, 0), (0.1, 0), (0.1, 0.1), (0, 0.1)]
    places = [[c + d + chance.random() / 30 for c, d in zip(centre, it, strict=True)] for it in corners]
    places = [[*it, chance.uniform(-9, 4000)][: 2 + has_z] for it in places]
    return shapely.Point(places[0]) if kind == "Point" else getattr(shapely, kind)(places)


def table(chance, rows=12):
    def values(make, kind):
        return pandas.array([make() if row == 0 or chance.random() < 0.8 else None for row in range(rows)], dtype=kind)

    def moment():
        return datetime.datetime(2000, 1, 1) + datetime.timedelta(milliseconds=chance.randrange(10**12))

    system, kind, has_z = chance.choice(list(SYSTEMS)), chance.choice(KINDS), chance.random() < 0.4
    columns = {
        "key": [f"k{row:02}" for row in range(rows)],
        "whole": values(lambda: chance.randrange(-(2**62), 2**62) >> chance.randrange(10, 60), "Int64"),
        "real": values(lambda: chance.choice([0.1 + 0.2, chance.random() * 10 ** chance.randrange(-3, 6)]), "Float64"),
        "text": values(lambda: " ".join(chance.sample(WORDS, 2)), "string"),
        "flag": values(lambda: chance.random() < 0.5, "boolean"),
        "moment": values(moment, "datetime64[ms]"),
    }
    shapes = [shape(chance, kind, SYSTEMS[system], has_z) for _ in range(rows)]
    return geopandas.GeoDataFrame(columns, geometry=shapes, crs=4326).to_crs(system)


def with_geopandas(name, frame):
    frame.to_file(name)


def with_gdal(name, frame):
    frame.to_file("source.gpkg")
    subprocess.run(["ogr2ogr", name, "source.gpkg"], check=True, capture_output=True)


def as_parquet(**options):
    def write(name, frame):
        frame["cents"] = [decimal.Decimal(row * 1001) / 100 for row in range(len(frame))]
        frame.to_parquet(name, **options)

    return write


def as_directory(name, frame):
    for part, rows in frame.groupby(frame.index % 3):
        Path(name, f"part={part}").mkdir(parents=True)
        rows.to_parquet(Path(name, f"part={part}", "0.parquet"), index=False)


FORMATS = [
    *[(f"t.{end}", with_geopandas) for end in ["geojson", "geojsonl", "gpkg", "fgb", "shp", "shp.zip"]],
    *[(f"t.{end}", with_gdal) for end in ["geojson", "gpkg", "fgb"]],
    ("t.parquet", as_parquet(compression="brotli", write_covering_bbox=True)),
    ("t.parquet", as_parquet(geometry_encoding="geoarrow", row_group_size=5)),
    ("t", as_directory),
]


def plain(value):
    """Returns a value of pandas as Python has it."""
    if pandas.isna(value):
        return None
    if isinstance(value, decimal.Decimal):
        return float(value)
    return value.item() if hasattr(value, "item") else value


def compare(expected, copy):
    assert list(copy.feature_id) == list(expected.key), copy
    # A tenth of a metre for a transformation, and otherwise no digit less.
    tolerance = 0 if expected.crs.equals(4326, ignore_axis_order=True) else 3e-6
    for right, found in zip(expected.to_crs(4326).geometry, copy.geometry, strict=True):
        assert (right.geom_type.removeprefix("Multi"), right.has_z) == (found.geom_type.removeprefix("Multi"), found.has_z)
        right, found = (shapely.get_coordinates(it, include_z=it.has_z) for it in [right, found])
        assert abs(right - found).max() <= tolerance, (right, found)
    for name in expected.columns.drop(expected.geometry.name):
        for row, right in enumerate(map(plain, expected[name])):
            for found in [plain(copy[name].iloc[row]), json.loads(copy.properties_text.iloc[row]).get(name)]:
                if isinstance(right, datetime.datetime):
                    found = pandas.Timestamp(found).tz_localize(None)
                assert found == right and isinstance(found, str) == isinstance(right, str), (name, right, found)


def check(program, name, write, frame):
    write(name, frame)
    is_parquet = name in ["t", "t.parquet"]
    # A format can lose values when it is written, so the table is what geopandas reads back.
    expected = geopandas.read_parquet(name) if is_parquet else geopandas.read_file(name)
    if name.startswith("t.shp"):
        # GDAL reads these types of dBASE differently from version to version.
        expected = expected.drop(columns=["flag", "moment"])
    for line in [f"publish {name} --id-property key", "consume --aoi=-180,-90,180,90 --sink c.gpkg -e"]:
        run = subprocess.run([program, *line.split(), "--local", "data"], capture_output=True, text=True)
        assert run.returncode == 0, run.stderr
    query = "SELECT *, properties || '' AS properties_text FROM features ORDER BY feature_id"
    compare(expected.sort_values("key"), geopandas.read_file("c.gpkg", sql=query))


def main():
    program, first, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    for seed in range(first, first + count):
        chance = random.Random(seed)
        for name, write in FORMATS:
            frame = table(chance)
            print(seed, name, write.__name__, frame.crs, frame.geom_type[0], flush=True)
            Path("table").mkdir()
            with contextlib.chdir("table"):
                check(program, name, write, frame)
            shutil.rmtree("table")


main()
