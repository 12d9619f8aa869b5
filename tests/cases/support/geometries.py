"""Random geometries of each type of WKB, and sources and copies as their bytes."""

import json
import math
import random
import sqlite3
import struct
import tempfile
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet
import pyproj

from copies import GeoPackage
from program import tool

NAMES = {
    1: "POINT",
    2: "LINESTRING",
    3: "POLYGON",
    4: "MULTIPOINT",
    5: "MULTILINESTRING",
    6: "MULTIPOLYGON",
    7: "GEOMETRYCOLLECTION",
    8: "CIRCULARSTRING",
    9: "COMPOUNDCURVE",
    10: "CURVEPOLYGON",
    11: "MULTICURVE",
    12: "MULTISURFACE",
    15: "POLYHEDRALSURFACE",
    16: "TIN",
    17: "TRIANGLE",
}
# The types that a part can have. The first one has no name in WKT.
PARTS = {4: [1], 5: [2], 6: [3], 7: [0, 1, 2, 3, 8, 10], 9: [2, 8], 10: [2, 8, 9], 11: [2, 8, 9], 12: [3, 10], 15: [3], 16: [17]}
DIMENSIONS = ["", "Z", "M", "ZM"]

# The origin and the step of a grid in each system. Doubles have its places exactly, so many lie on the border of an area.
GRIDS = {4326: (8.0, 47.0, 1 / 64), 25832: (600_000.0, 5_500_000.0, 250.0), 26717: (500_000.0, 4_500_000.0, 250.0)}


@dataclass
class Shape:
    """`items` are positions, rings or parts."""

    kind: int
    dimensions: str
    items: list[Any]

    @property
    def wkb(self) -> bytes:
        def numbers(position: list[float]) -> bytes:
            return struct.pack(f"<{len(position)}d", *position)

        def counted(items: list[bytes]) -> bytes:
            return struct.pack("<I", len(items)) + b"".join(items)

        start = struct.pack("<BI", 1, self.kind + 1000 * DIMENSIONS.index(self.dimensions))
        if self.kind == 1:
            return start + numbers(self.items[0] if self.items else [math.nan] * (2 + len(self.dimensions)))
        if self.kind in (2, 8):
            return start + counted([numbers(it) for it in self.items])
        if self.kind in (3, 17):
            return start + counted([counted([numbers(it) for it in ring]) for ring in self.items])
        return start + counted([it.wkb for it in self.items])

    def wkt(self, usual: int = 0) -> str:
        def text(item: Any) -> str:
            if isinstance(item, Shape):
                return item.wkt(PARTS[self.kind][0])
            return " ".join(map(repr, item)) if isinstance(item[0], float) else f"({','.join(map(text, item))})"

        name = "" if self.kind == usual else f"{NAMES[self.kind]} {self.dimensions} "
        return name + (f"({','.join(map(text, self.items))})" if self.items else "EMPTY")


class Drawing:
    def __init__(self, seed: int, epsg: int, dimensions: list[str] = DIMENSIONS) -> None:
        self.rng, self.epsg, self.all_dimensions = random.Random(seed), epsg, dimensions
        self.dimensions = ""

    def position(self, x: float, y: float) -> list[float]:
        west, south, step = GRIDS[self.epsg]
        others = [self.rng.choice([self.rng.uniform(-9, 900), 0.0, math.nan]) for _ in self.dimensions]
        return [west + x * step, south + y * step, *others]

    def line(self, x: int, y: int, steps: list[tuple[int, int]]) -> list[list[float]]:
        size = self.rng.randint(1, 3)
        line = [self.position(x + size * east, y + size * north) for east, north in steps]
        if steps[0] == steps[-1]:
            # PostGIS compares the heights of the ends of a triangle.
            line[0] = line[-1] = [0.5 if math.isnan(it) else it for it in line[0]]
        return line

    def shape(self, kind: int, *, is_ring: bool = False) -> Shape:
        x, y = self.rng.randrange(30), self.rng.randrange(30)
        triangle = [(0, 0), (2, 0), (1, 2), (0, 0)]
        items: list[Any]
        if kind == 1:
            items = [self.position(x, y)]
        elif kind == 2:
            items = self.line(x, y, triangle if is_ring else [(0, 0), (self.rng.randint(-2, 2), 1), (2, 2)])
        elif kind in (3, 17):
            items = [self.line(x, y, triangle)]
        elif kind == 8:
            # Most of such an arc lies outside the box of its three positions.
            items = self.line(x, y, [(0, 0), (2, 2), (0, 0)] if is_ring else [(0, 0), (2, self.rng.choice([-1, 1])), (1, 0)])
        elif kind == 9:
            arc = self.line(x, y, [(0, 0), (1, 2), (2, 0)])
            end = arc[0] if is_ring else self.position(x + 7, y)
            items = [Shape(8, self.dimensions, arc), Shape(2, self.dimensions, [arc[-1], end])]
        elif kind == 10:
            items = [self.shape(self.rng.choice(PARTS[10]), is_ring=True)]
        else:
            # PostGIS refuses a test of overlapping polygons in one geometry.
            count = 1 if kind in (6, 7, 12, 15, 16) else self.rng.randint(1, 3)
            items = [self.shape(self.rng.choice([it for it in PARTS[kind] if it])) for _ in range(count)]
        return Shape(kind, self.dimensions, items)

    def draw(self, kinds: list[int]) -> Shape | None:
        self.dimensions = self.rng.choice(self.all_dimensions)
        chance, kind = self.rng.random(), self.rng.choice(kinds)
        return None if chance < 0.03 else Shape(kind, self.dimensions, []) if chance < 0.1 else self.shape(kind)

    def rows(self, count: int, kinds: list[int] = [*NAMES]) -> dict[int, Shape | None]:  # noqa: B006
        return {key: self.draw(kinds) for key in range(count)}

    def large(self, kind: int, dimensions: str) -> Shape:
        """Returns a line or a string of arcs that is stored on its own."""
        self.dimensions = dimensions
        return Shape(kind, dimensions, [self.position(at / 128, 20 + at % 2 / 128) for at in range(4_201)])

    def area(self) -> str:
        """Returns a polygon with slanted edges in WKT."""
        self.dimensions = ""
        x, y, size = self.rng.randrange(24), self.rng.randrange(24), self.rng.randint(2, 6)
        corners = [(0, 0), (2, 0), (3, 1), (1, 3), (0, 1), (0, 0)]
        return Shape(3, "", [[self.position(x + size * east, y + size * north) for east, north in corners]]).wkt()


def wkb_of(rows: dict[int, Shape | None]) -> dict[int, str | None]:
    return {key: shape and shape.wkb.hex() for key, shape in rows.items()}


def write_parquet(rows: dict[int, Shape | None], crs: Any, path: str = "source.parquet", **column: Any) -> str:
    column |= {"encoding": "WKB", "geometry_types": [], "crs": crs and pyproj.CRS(crs).to_json_dict()}
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": column}}
    columns = {"id": list(rows), "geometry": pa.array([it and it.wkb for it in rows.values()], pa.binary())}
    pyarrow.parquet.write_table(pa.table(columns, metadata={"geo": json.dumps(geo)}), path)
    return path


def write_csv(rows: dict[int, Shape | None], crs: Any, path: str = "source.csv") -> str:
    Path(path).write_text("id,WKT\n" + "".join(f'{key},"{shape.wkt() if shape else ""}"\n' for key, shape in rows.items()))
    Path(path).with_suffix(".prj").write_text(pyproj.CRS(crs).to_wkt("WKT1_ESRI"))
    return path


def write_gpkg(rows: dict[int, Shape | None], crs: Any, path: str = "source.gpkg") -> str:
    Path(path).unlink(missing_ok=True)
    Path("none.csv").write_text("id,WKT\n")
    system = ["-a_srs", f"EPSG:{crs}" if isinstance(crs, int) else crs] if crs else []
    tool("ogr2ogr", "-nln", "source", "-lco", "SPATIAL_INDEX=NO", "-lco", "FID=id", "-select", "", *system, path, "none.csv")
    with closing(sqlite3.connect(path)) as database, database:
        [(column, srs_id)] = database.execute("SELECT column_name, srs_id FROM gpkg_geometry_columns")
        for key, shape in rows.items():
            blob = shape and b"GP\0" + struct.pack("<Bi", 1 if shape.items else 17, srs_id) + shape.wkb
            database.execute(f"INSERT INTO source (id, {column}) VALUES (?, ?)", [key, blob])
    return path


def write_postgis(rows: dict[int, Shape | None], srid: int, database: Any) -> str:
    with tempfile.NamedTemporaryFile("w") as script:
        script.write("CREATE EXTENSION IF NOT EXISTS postgis; DROP TABLE IF EXISTS source;")
        script.write("CREATE TABLE source (id bigint PRIMARY KEY, geom geometry);")
        for key, wkb in wkb_of(rows).items():
            script.write(f"INSERT INTO source VALUES ({key}, ST_SetSRID({repr(wkb) if wkb else 'NULL'}::geometry, {srid}));")
        script.flush()
        tool("psql", "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", script.name, database)
    return str(database)


def wkb_in(copy: Any, layer: str = "shapes") -> dict[int, str | None]:
    if isinstance(copy, GeoPackage):
        rows = copy.query(f"SELECT id, geom FROM {layer}")
        return {key: blob and blob[8 + [0, 32, 48, 48, 64][blob[3] >> 1 & 7] :].hex() for key, blob in rows}
    return dict(copy.query(f"SELECT id, encode(ST_AsBinary(geom, 'NDR'), 'hex') FROM {layer}"))
