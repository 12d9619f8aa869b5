"""Writes the synthetic tables that a release reads: write-inputs.py FOLDER. Needs ogr2ogr, pyarrow, pyproj and shapely.

parcels-1.parquet to parcels-4.parquet    four states of a table with typed columns and a lake, in EPSG:2056
types.*                                   a small table with the types of each format
"""

from __future__ import annotations

import json
import os
import sys
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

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


if __name__ == "__main__":
    Path(sys.argv[1]).mkdir(parents=True, exist_ok=True)
    os.chdir(sys.argv[1])
    parcels()
