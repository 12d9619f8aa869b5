"""Random tables with each type of column, as GeoParquet, in PostGIS and in a GeoPackage."""

import json
import math
import random
import sqlite3
import struct
import tempfile
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

import pyarrow as pa
import pyarrow.parquet
import shapely

from program import tool

GEO = {
    "version": "1.1.0",
    "primary_column": "geometry",
    "columns": {"geometry": {"encoding": "WKB", "geometry_types": ["Point"]}},
}
Draw = Callable[[random.Random], Any]


@dataclass
class Kind:
    """A type of column, with its names in each source that has it. A copy in PostGIS has `copied`, or else `postgres`."""

    draw: Draw
    arrow: pa.DataType | None
    postgres: str
    sqlite: str | None = None
    copied: str | None = None


def one_of(*choices: Any) -> Draw:
    def draw(rng: random.Random) -> Any:
        choice = rng.choice(choices)
        return choice(rng) if callable(choice) else choice

    return draw


def whole(least: int, most: int) -> Draw:
    return one_of(least, most, 0, 1, lambda rng: rng.randint(least, most), lambda rng: rng.randint(0, 20))


def single(number: float) -> float:
    return float(struct.unpack("f", struct.pack("f", number))[0])


def decimal(digits: int, scale: int) -> Draw:
    draw = whole(1 - 10**digits, 10**digits - 1)
    return lambda rng: Decimal(f"{draw(rng)}e-{scale}")


def moment(rng: random.Random) -> datetime:
    seconds = one_of(0, lambda rng: rng.randint(-(10**10), 10**10))(rng)
    return datetime(2024, 5, 1) + timedelta(seconds=seconds, microseconds=rng.choice([0, 120_000, rng.randrange(10**6)]))


UNUSUAL = (math.nan, math.inf, -math.inf, -0.0, 0.0)
DOUBLE = one_of(*UNUSUAL, 0.1, 5e-324, 1.7976931348623157e308, random.Random.random, lambda rng: float(rng.randint(0, 20)))
TEXT = one_of("", "a", "B", "ä", "it's", "100%", "a_b", "back\\slash", "007", "2024-05-01", "null", "line\nbreak", "🌍")
NUMERIC = one_of(decimal(30, 20), decimal(3, 2), decimal(2, 0), lambda rng: Decimal(rng.randint(1, 99)) / 7)

KINDS = {
    "flag": Kind(one_of(True, False), pa.bool_(), "boolean", "BOOLEAN"),
    "tiny": Kind(whole(-128, 127), pa.int8(), "smallint"),
    "short": Kind(whole(-(2**15), 2**15 - 1), pa.int16(), "smallint", "SMALLINT"),
    "medium": Kind(whole(-(2**31), 2**31 - 1), pa.int32(), "integer", "MEDIUMINT"),
    "long": Kind(whole(-(2**63), 2**63 - 1), pa.int64(), "bigint", "INTEGER"),
    "natural32": Kind(whole(0, 2**32 - 1), pa.uint32(), "bigint"),
    "natural64": Kind(whole(0, 2**64 - 1), pa.uint64(), "numeric(20,0)"),
    "single": Kind(one_of(*UNUSUAL, single(0.1), lambda rng: single(rng.random())), pa.float32(), "real", "FLOAT"),
    "twice": Kind(DOUBLE, pa.float64(), "double precision", "REAL"),
    "price": Kind(decimal(9, 2), pa.decimal128(9, 2), "numeric(9,2)"),
    "wide": Kind(decimal(38, 10), pa.decimal128(38, 10), "numeric(38,10)"),
    "share": Kind(NUMERIC, None, "numeric"),
    "label": Kind(TEXT, pa.string(), "text", "TEXT"),
    "token": Kind(lambda rng: UUID(int=rng.getrandbits(128)), pa.uuid(), "uuid"),
    "mark": Kind(lambda rng: rng.randbytes(rng.randrange(4)), pa.binary(), "bytea", "BLOB"),
    "day": Kind(lambda rng: moment(rng).date(), pa.date32(), "date", "DATE"),
    "clock": Kind(lambda rng: moment(rng).time(), pa.time64("us"), "time"),
    "local": Kind(moment, pa.timestamp("us"), "timestamp", "DATETIME"),
    "instant": Kind(lambda rng: moment(rng).replace(tzinfo=UTC), pa.timestamp("us", "UTC"), "timestamptz", "DATETIME"),
    "counts": Kind(
        lambda rng: [one_of(None, whole(-(2**63), 2**63 - 1))(rng) for _ in range(rng.randrange(3))],
        pa.list_(pa.int64()),
        "bigint[]",
        copied="jsonb",
    ),
    "owner": Kind(
        lambda rng: {"name": TEXT(rng), "parts": [rng.randint(0, 9)], "age": one_of(None, 40)(rng)},
        pa.struct({"name": pa.string(), "parts": pa.list_(pa.int32()), "age": pa.int16()}),
        "jsonb",
    ),
}


def text_of(value: Any) -> str:
    """Returns a value as PostgreSQL reads it."""
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    if isinstance(value, Decimal):
        return f"{value:f}"
    if isinstance(value, list | dict):
        return json.dumps(value)
    return value.isoformat() if isinstance(value, date | time) else str(value)


def quoted(value: Any) -> str:
    return "NULL" if value is None else "'" + text_of(value).replace("'", "''") + "'"


def in_sqlite(value: Any) -> Any:
    """Returns what SQLite has for a value, apart from the spelling of times and of JSON."""
    if isinstance(value, float):
        return None if math.isnan(value) else value + 0.0
    return int(value) if isinstance(value, bool) else value


class TypedTable:
    def __init__(self, seed: int, source: str, count: int = 60) -> None:
        self.rng, self.source = random.Random(seed), source
        is_in_source = {"parquet": lambda it: it.arrow, "gpkg": lambda it: it.sqlite, "postgis": lambda it: it.postgres}[source]
        self.kinds = {name: kind for name, kind in KINDS.items() if is_in_source(kind) is not None}
        self.rows = {key: self.draw() for key in range(count)}

    def draw(self) -> dict[str, Any]:
        row = {name: None if self.rng.random() < 0.15 else kind.draw(self.rng) for name, kind in self.kinds.items()}
        if self.source == "gpkg":
            row |= {name: in_sqlite(value) for name, value in row.items() if isinstance(value, float)}
        return row | {"geom": shapely.Point(self.rng.uniform(-170, 170), self.rng.uniform(-80, 80))}

    def change(self) -> None:
        """Draws a few rows again, deletes one and adds one."""
        for key in [*self.rng.sample(sorted(self.rows), 5), max(self.rows) + 1]:
            self.rows[key] = self.draw()
        del self.rows[min(self.rows)]

    def write_parquet(self, path: str) -> str:
        columns = {"id": pa.array(self.rows, pa.int64())}
        for name, kind in self.kinds.items():
            values = [row[name] for row in self.rows.values()]
            columns[name] = pa.array([it.bytes if isinstance(it, UUID) else it for it in values], kind.arrow)
        columns["geometry"] = pa.array([row["geom"].wkb for row in self.rows.values()])
        pyarrow.parquet.write_table(pa.table(columns, metadata={"geo": json.dumps(GEO)}), path, row_group_size=25)
        return path

    def write_postgis(self, database: Any, table: str, *, as_copy: bool = False) -> None:
        """With `as_copy`, the columns have the types of a copy."""
        types = {name: (as_copy and kind.copied) or kind.postgres for name, kind in self.kinds.items()}
        columns = "".join(
            f"{name} {kind}{' COLLATE ' + chr(34) + 'C' + chr(34) if kind == 'text' else ''}, " for name, kind in types.items()
        )

        def literal(name: str, value: Any) -> str:
            return quoted(value).translate({ord("["): "{", ord("]"): "}"}) if types[name].endswith("[]") else quoted(value)

        with tempfile.NamedTemporaryFile("w") as script:
            script.write(f"CREATE EXTENSION IF NOT EXISTS postgis; DROP TABLE IF EXISTS {table};")
            script.write(f"CREATE TABLE {table} (id bigint PRIMARY KEY, {columns} geom geometry(Point, 4326));")
            for key, row in self.rows.items():
                values = "".join(f"{literal(name, row[name])}, " for name in types)
                script.write(f"INSERT INTO {table} VALUES ({key}, {values} ST_SetSRID('{row['geom'].wkb_hex}'::geometry, 4326));")
            script.flush()
            tool("psql", "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", script.name, database)

    def write_gpkg(self, path: str) -> str:
        with open("points.geojsonl", "w") as points:
            for key, row in self.rows.items():
                feature = {"type": "Feature", "properties": {"id": key}, "geometry": row["geom"].__geo_interface__}
                print(json.dumps(feature), file=points)
        tool("ogr2ogr", "-overwrite", "-nln", "source", "-lco", "SPATIAL_INDEX=NO", path, "points.geojsonl")
        with closing(sqlite3.connect(path)) as database, database:
            for name, kind in self.kinds.items():
                database.execute(f"ALTER TABLE source ADD COLUMN {name} {kind.sqlite}")
                for key, row in self.rows.items():
                    value = text_of(row[name]).replace("+00:00", "Z") if isinstance(row[name], date) else row[name]
                    database.execute(f"UPDATE source SET {name} = ? WHERE id = ?", [value, key])
        return path

    def condition(self, depth: int = 2) -> tuple[str, str]:
        """Returns a random filter, and the same in SQL."""
        if depth and self.rng.random() < 0.5:
            (one, one_sql), (other, other_sql) = self.condition(depth - 1), self.condition(depth - 1)
            form = self.rng.choice(["({}) AND ({})", "({}) OR ({})", "NOT ({}) OR ({})"])
            return form.format(one, other), form.format(one_sql, other_sql)
        return self.test_of(self.rng.choice(sorted(self.kinds)))

    def test_of(self, name: str) -> tuple[str, str]:
        kind = self.kinds[name]
        if name == "owner":
            value = quoted(TEXT(self.rng))
            return f"owner.name >= {value}", f"owner ->> 'name' >= {value} COLLATE \"C\""
        if name == "counts":
            return "counts IS NULL", "counts IS NULL"
        forms = [f"{{0}} {it} {{1}}" for it in ["=", "<>", "<", "<=", ">", ">="]]
        forms += ["{0} BETWEEN {1} AND {2}", "{0} NOT IN ({1}, {2})", "{0} IS NOT NULL"]
        forms += {
            "flag": ["{0} IS NOT TRUE", "{0} IS FALSE"],
            "label": ["{0} LIKE '%\\%'", "{0} ILIKE 'b%'", "{0} LIKE '_'"],
        }.get(name, [])
        form = self.rng.choice(forms)
        known = [row[name] for row in self.rows.values() if row[name] is not None]
        literals = [literal_of(self.rng.choice([*known, kind.draw(self.rng)])) for _ in range(2)]
        cast = f"::{kind.postgres}" if kind.postgres in ("real", "double precision") else ""
        return form.format(f'"{name}"', *literals), form.format(
            f'"{name}"', *(f"({it}){cast}" if cast else it for it in literals)
        )


def literal_of(value: Any) -> str:
    if isinstance(value, int | Decimal) or (isinstance(value, float) and math.isfinite(value)):
        return text_of(value)
    return f"DATE {quoted(value)}" if type(value) is date else quoted(value)
