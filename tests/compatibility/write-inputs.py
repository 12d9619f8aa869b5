"""Writes the synthetic tables that a release reads: write-inputs.py FOLDER. Needs ogr2ogr and the Python of tests/setup.

parcels-1.parquet to parcels-4.parquet    four states of a table with typed columns and a lake, in EPSG:2056
types*                                    for each reader, a table with all its types of columns and geometries
"""

import csv
import json
import math
import os
import sqlite3
import struct
import subprocess
import sys
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import duckdb
import numpy
import pyarrow as pa
import pyarrow.parquet as pq
import pyproj
import shapely

Row = dict[str, Any]

PARCEL = pa.schema(
    {
        "id": pa.int64(),
        "name": pa.string(),
        "public": pa.bool_(),
        "floors": pa.int16(),
        "people": pa.int32(),
        "serial": pa.int64(),
        "counter": pa.uint64(),
        "slope": pa.float32(),
        "area": pa.float64(),
        "price": pa.decimal128(10, 2),
        "token": pa.uuid(),
        "sold": pa.date32(),
        "opens": pa.time64("us"),
        "seen": pa.timestamp("us", "UTC"),
        "noted": pa.timestamp("us"),
        "mark": pa.binary(),
        "uses": pa.list_(pa.string()),
        "owner": pa.struct({"kind": pa.string(), "share": pa.int32()}),
        "geometry": pa.binary(),
    }
)


def write_parquet(path: str, table: pa.Table, **about: Any) -> None:
    """Writes GeoParquet. `about` is the metadata of the geometry column."""
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", **about}}}
    with pq.ParquetWriter(path, table.schema, compression="zstd", write_statistics=False, store_schema=False) as writer:
        writer.write_table(table)
        writer.add_key_value_metadata({"geo": json.dumps(geo)})


def parcel(number: int) -> Row:
    """Parcels lie in a row from west to east, a kilometre apart."""
    west, south = 2_600_000.123 + 1000 * number, 1_200_000.456
    return {
        "id": number,
        "name": f"Parzelle {number} «Süd»",
        "public": number % 2 == 0,
        "floors": number % 5,
        "people": 100_000 + number,
        "serial": 2**53 + number,
        "counter": 2**62 + number,
        "slope": number / 8,
        "area": number + 0.1,
        "price": Decimal(number) + Decimal("0.35"),
        "token": UUID(int=2**127 + number).bytes,
        "sold": date(2020, 1, 1) + timedelta(number),
        "opens": time(8, number, 30),
        "seen": datetime(2024, 5, 1, 12, number, 1, 250_000, UTC),
        "noted": datetime(2024, 5, 2, 6, number, 2, 125_000),
        "mark": bytes([0, 255, number]),
        "uses": ["home", "shop"][: number % 3],
        "owner": {"kind": "town", "share": number},
        "geometry": shapely.box(west, south, west + 50, south + 40).wkb,
    }


def lake(depth: int) -> Row:
    """Returns a row that becomes a stored body."""
    shore = [(2_603_000 + 2.5 * step, 1_201_000.25 + step % 2) for step in range(400)]
    return parcel(0) | {"name": "Lake", "geometry": shapely.Polygon([*shore, (2_603_500, 1_201_000 + depth)]).wkb}


def parcels() -> None:
    """The changes are so few that each state after the first becomes a change set."""
    rows = {number: parcel(number) for number in range(1, 56)}
    rows |= {0: lake(500), 3: {"id": 3, "geometry": parcel(3)["geometry"]}, 4: parcel(4) | {"geometry": None}}
    nights: list[dict[int, Row | None]] = [
        {},
        {1: parcel(1) | {"area": 1e-7}, 2: None, 56: parcel(56)},
        {0: lake(600), 5: parcel(5) | {"geometry": parcel(57)["geometry"]}, 6: parcel(6) | {"floors": 0}},
        {7: parcel(7) | {"name": "Renamed"}, 8: None, 2: parcel(2)},
    ]
    for number, changes in enumerate(nights, 1):
        rows = {key: row for key, row in (rows | changes).items() if row}
        plain = PARCEL.set(PARCEL.get_field_index("token"), pa.field("token", pa.binary(16)))
        table = pa.Table.from_pylist(list(rows.values()), plain).cast(PARCEL)
        write_parquet(f"parcels-{number}.parquet", table, geometry_types=["Polygon"], crs=pyproj.CRS(2056).to_json_dict())


# The rows of each table of types. The first ones have the values of a column, and the others have null.
SHAPES = [
    "POINT (8.5 47.25)",
    "POINT Z (8.123456789012345 -0.0000001 812.5)",
    "LINESTRING (8 47, 8.1 47.30000000000001)",
    "POLYGON ((8 47, 9 47, 9 48, 8 47), (8.6 47.1, 8.8 47.3, 8.8 47.1, 8.6 47.1))",
    "MULTIPOINT ((179.5 1), (-179.5 2))",
    "MULTILINESTRING ((8 47, 8 48), (9 47, 9 48))",
    "MULTIPOLYGON (((8 47, 9 47, 9 48, 8 47)), ((10 47, 11 47, 11 48, 10 47)))",
    "GEOMETRYCOLLECTION (POINT (1 2), LINESTRING (3 4, 5 6))",
    "POLYGON EMPTY",
    None,
    # This one becomes a stored body.
    f"LINESTRING ({', '.join(f'{8 + step / 1024} {47 + step % 2}' for step in range(300))})",
]
TEXTS = ["Zürich", 'a "b" \\ / \t\n\x01 \u2028 😀', ""]
DOUBLES = [0.1, 1.7976931348623157e308, 5e-324, 1.0, -0.0, 1e21, 1e-7, 123456789.12345679]
SINGLES = [0.1, 3.4028234663852886e38, 1.0, 16777216.0, 1e-7]


def padded(values: list[Any]) -> list[Any]:
    """The last row repeats the first value, so that the stored body has properties too."""
    return [*values, *[None] * (len(SHAPES) - len(values) - 1), values[0]]


def limits(bits: int) -> list[int]:
    return [1, 2 ** (bits - 1) - 1, -(2 ** (bits - 1))]


def geojson() -> None:
    """The values are JSON text, because their spelling counts."""
    columns = {
        "text": [*map(json.dumps, TEXTS), '"Zürich"', r'"\/"'],
        "flag": ["true", "false"],
        "whole": [*map(str, limits(64)), "9007199254740993"],
        "unsigned": ["1", "18446744073709551615"],
        "double": ["0.1", "1.0", "1E2", "-0.0", "1.10", "0.1000000000000000055511", "1e-7", "NaN"],
        "day": ['"2024-05-01"'],
        "instant": ['"2024-05-01T12:00:00Z"', '"2024-05-01T14:00:00.250+02:00"'],
        "local": ['"2024-05-01T12:00:00"', '"2024-05-01 12:00:00.5"'],
        "list": ['[1, "a", null]', "[]"],
        "object": ['{"b": 1.0, "a": {"c": null}}', "{}"],
        "mixed": ["1", '"a"', "true"],
        "nothing": ["null"],
    }
    features = []
    for shape, *values in zip(SHAPES, *map(padded, columns.values()), strict=True):
        members = ", ".join(f'"{name}": {value}' for name, value in zip(columns, values, strict=True) if value)
        geometry = shapely.to_geojson(shapely.from_wkt(shape)) or "null"
        features.append(f'{{"type": "Feature", "properties": {{{members}}}, "geometry": {geometry}}}')
    Path("types.geojson").write_text('{"type": "FeatureCollection", "features": [\n' + ",\n".join(features) + "\n]}\n")
    Path("types.geojsonl").write_text("".join(f"{feature}\n" for feature in features))
    Path("types.geojsons").write_text("".join(f"\x1e{feature}\n" for feature in features))


def csv_files() -> None:
    columns = {
        "wkt": SHAPES,
        "row": list(range(len(SHAPES))),
        "text": padded(TEXTS),
        "flag": padded(["true", "false"]),
        "whole": padded(limits(64)),
        "double": padded([*DOUBLES, "1.10"]),
        "code": padded(["01067", "+41", "5"]),
        "gaps": padded(["1", "NA"]),
        "day": padded(["2024-05-01"]),
        "instant": padded(["2024-05-01T12:00:00Z", "2024-05-01 14:00:00.250+02:00"]),
        "list": padded(["[1, 2]"]),
        "nothing": padded([None]),
    }
    with Path("types.csv").open("w", newline="") as file:
        csv.writer(file).writerows([columns, *zip(*columns.values(), strict=True)])
    Path("types-points.csv").write_text("name;lon;lat;share;count\nZürich;8,5;47,250;0,10;7\nBern;7;46,95;1;\n")


def parquet() -> None:
    nanoseconds = [1_714_564_800_123_456_789, 0, -1_500_000_000]
    columns: list[tuple[str, pa.DataType, list[Any]]] = [
        ("text", pa.string(), TEXTS),
        ("flag", pa.bool_(), [True, False]),
        *[(f"int{bits}", pa.type_for_alias(f"int{bits}"), limits(bits)) for bits in (8, 16, 32, 64)],
        *[(f"uint{bits}", pa.type_for_alias(f"uint{bits}"), [1, 2**bits - 1]) for bits in (8, 16, 32, 64)],
        ("half", pa.float16(), [numpy.float16(0.1), numpy.float16(65504)]),
        ("single", pa.float32(), [*SINGLES, math.nan]),
        ("double", pa.float64(), [*DOUBLES, math.nan, math.inf]),
        ("decimal", pa.decimal128(9, 2), [Decimal("12.50"), Decimal("-0.01"), Decimal(100)]),
        ("long", pa.decimal128(38, 9), [Decimal("12345678901234567890.123456789"), Decimal("0.5")]),
        ("bytes", pa.binary(), [b"\x00\xfb\xff", b"", b"a"]),
        ("fixed", pa.binary(2), [b"\x00\xff"]),
        ("uuid", pa.uuid(), [UUID(int=2**127 + 10).bytes]),
        ("json", pa.json_(), ['{"b": 1.0, "a": null}', "[]", '"a"']),
        ("day", pa.date32(), [date(2024, 5, 1), date(1, 1, 1), date(9999, 12, 31)]),
        ("time_ms", pa.time32("ms"), [45_000_250, 0]),
        ("time_us", pa.time64("us"), [45_000_000_001, 0]),
        ("time_ns", pa.time64("ns"), [45_000_000_000_001, 0]),
        *[
            (f"{name}_{unit}", pa.timestamp(unit, zone), [value // size for value in nanoseconds])
            for name, zone in [("instant", "UTC"), ("local", None)]
            for unit, size in [("ms", 10**6), ("us", 10**3), ("ns", 1)]
        ],
        ("duration", pa.duration("ms"), [1500]),
        ("list", pa.list_(pa.float32()), [[0.1, None], []]),
        ("struct", pa.struct({"b": pa.date32(), "a": pa.list_(pa.binary())}), [{"b": date(2024, 5, 1), "a": [b"a"]}, {}]),
        ("map", pa.map_(pa.string(), pa.int32()), [[("b", 1), ("a", None)], []]),
        ("nothing", pa.null(), [None]),
    ]
    table = {name: pa.array(padded(values), getattr(kind, "storage_type", kind)).cast(kind) for name, kind, values in columns}
    shapes = shapely.to_wkb(shapely.from_wkt(SHAPES), flavor="iso")
    write_parquet("types.parquet", pa.table({**table, "geometry": shapes}), geometry_types=[])
    # The types that pyarrow cannot write, and Parquet's own type of geometries.
    duckdb.sql("""COPY (SELECT INTERVAL '14 months 3 days 1500 milliseconds' span, 'b'::ENUM('a', 'b') kind,
        TIMESTAMP 'infinity' endless, TIME '24:00:00' midnight, '{"b": [1, "x"], "a": 0.5}'::JSON::VARIANT "variant",
        'POINT (8.5 47.25)'::GEOMETRY geometry) TO 'types-duckdb.parquet' (GEOPARQUET_VERSION 'NONE')""")


def ogr2ogr(*args: str) -> None:
    subprocess.run(["ogr2ogr", *args], check=True)


def blob_of(shape: shapely.Geometry) -> bytes:
    """Returns a geometry of a GeoPackage, without a box. The flags say little-endian, and whether it is empty."""
    return struct.pack("<2sBBi", b"GP", 0, 1 | shape.is_empty << 4, 4326) + shapely.to_wkb(shape, flavor="iso")


def geopackage() -> None:
    """GDAL writes the tables of the standard, and SQLite the layer, so that it has each declared type."""
    columns: dict[str, list[Any]] = {
        "text TEXT": TEXTS,
        "short TEXT(8)": ["a"],
        "flag BOOLEAN": [1, 0],
        "int8 TINYINT": limits(8),
        "int16 SMALLINT": limits(16),
        "int32 MEDIUMINT": limits(32),
        "int64 INTEGER": limits(64),
        "single FLOAT": SINGLES,
        "double DOUBLE": [*DOUBLES, math.inf],
        "real REAL": [0.1, 2],
        "bytes BLOB": [b"\x00\xfb\xff", b""],
        "day DATE": ["2024-05-01"],
        "instant DATETIME": ["2024-05-01T12:00:00.000Z", "2024-05-01T14:00:00.250+02:00"],
        "local DATETIME": ["2024-05-01T12:00:00.500"],
        "json TEXT": ['{"b": 1.0, "a": null}', "[]"],
    }
    point = shapely.to_geojson(shapely.Point(0, 0))
    ogr2ogr("types.gpkg", point, "-nln", "types", "-nlt", "GEOMETRY", "-limit", "0", "-lco", "SPATIAL_INDEX=NO")
    blobs = [shape and blob_of(shapely.from_wkt(shape)) for shape in SHAPES]
    with closing(sqlite3.connect("types.gpkg", isolation_level=None)) as file:
        for column in columns:
            file.execute(f"ALTER TABLE types ADD {column}")
        rows = zip(blobs, *map(padded, columns.values()), strict=True)
        file.executemany(f"INSERT INTO types VALUES (NULL, ?{', ?' * len(columns)})", rows)
        file.executescript("""
            UPDATE gpkg_geometry_columns SET z = 2;
            CREATE TABLE gpkg_data_columns (table_name TEXT NOT NULL, column_name TEXT NOT NULL, name TEXT, title TEXT,
              description TEXT, mime_type TEXT, constraint_name TEXT, PRIMARY KEY (table_name, column_name));
            INSERT INTO gpkg_data_columns (table_name, column_name, mime_type) VALUES ('types', 'json', 'application/json');
            PRAGMA page_size = 1024; VACUUM""")


def gdal_files() -> None:
    ogr2ogr("types.fgb", "types.gpkg", "-where", "fid NOT IN (2, 9, 10)", "-lco", "SPATIAL_INDEX=NO")
    # A Shapefile has one type of geometries, and fewer types of columns. This one is in a projected system.
    select = """SELECT line.geom, row.text, row.flag, row.int32, row.int64, row.real, row.day
        FROM types line JOIN types row ON row.fid = line.fid / 3 WHERE line.fid IN (3, 6, 11)"""
    ogr2ogr("types.shp.zip", "types.gpkg", "-sql", select, "-nln", "types", "-t_srs", "EPSG:2056", "-lco", "ENCODING=UTF-8")


def postgis() -> None:
    """The table has no key, so that its ids come from the content."""
    columns: list[tuple[str, str, list[Any]]] = [
        ("row", "integer", list(range(len(SHAPES) - 1))),
        ("text", "text", TEXTS),
        ("short", "varchar(8)", ["a"]),
        ("padded", "char(3)", ["a"]),
        ("flag", "boolean", [True, False]),
        ("int16", "smallint", limits(16)),
        ("int32", "integer", limits(32)),
        ("int64", "bigint", limits(64)),
        ("single", "real", [*SINGLES, "NaN"]),
        ("double", "double precision", [*DOUBLES, "NaN", "Infinity"]),
        ("decimal", "numeric(9, 2)", ["12.50", "-0.01", "100"]),
        ("long", "numeric", ["12345678901234567890.123456789", "0.50", "NaN"]),
        ("bytes", "bytea", [r"\x00fbff", ""]),
        ("uuid", "uuid", [UUID(int=2**127 + 10)]),
        ("json", "json", ['{"b": 1.0, "a": null}', "[]", '"a"']),
        ("jsonb", "jsonb", ['{"b": 1.0, "a": null}', "[]", '"a"']),
        ("day", "date", ["2024-05-01", "0001-01-01", "infinity"]),
        ("time", "time", ["12:30:00.25", "24:00:00"]),
        ("zoned", "timetz", ["12:30:00+02"]),
        ("instant", "timestamptz", ["2024-05-01 14:00:00.123456+02", "1969-12-31 23:59:58.5Z", "infinity"]),
        ("local", "timestamp", ["2024-05-01 12:00:00.123456", "1970-01-01"]),
        ("span", "interval", ["14 months 3 days 1.5 seconds", "-1 hour"]),
        ("list", "real[]", ["{0.1,NULL}", "{}", "{{1,2},{3,4}}"]),
        ("texts", "text[]", ['{a,"b c"}']),
        ("pair", "pair", ["(2024-05-01,a)"]),
        ("kind", "kind", ["b"]),
        ("positive", "positive", [7]),
        ("range", "int4range", ["[1,5)"]),
        ("second", "geometry", ["POINT (1 2)"]),
    ]

    def literal(value: object) -> str:
        return "NULL" if value is None else f"'{value}'"

    rows = zip(SHAPES, *(padded(values) for _, _, values in columns), strict=True)
    statements = [
        "CREATE EXTENSION IF NOT EXISTS postgis",
        "CREATE TYPE pair AS (b date, a text)",
        "CREATE TYPE kind AS ENUM ('a', 'b')",
        "CREATE DOMAIN positive AS integer CHECK (VALUE > 0)",
        "CREATE TABLE types (geom geometry, " + ", ".join(f'"{name}" {kind}' for name, kind, _ in columns) + ")",
        *(f"INSERT INTO types VALUES ({', '.join(map(literal, row))})" for row in rows),
        "UPDATE types SET geom = ST_SetSRID(geom, 4326)",
    ]
    Path("types.sql").write_text("".join(f"{statement};\n" for statement in statements))


if __name__ == "__main__":
    Path(sys.argv[1]).mkdir(parents=True, exist_ok=True)
    os.chdir(sys.argv[1])
    for write in [parcels, geojson, csv_files, parquet, geopackage, gdal_files, postgis]:
        write()
