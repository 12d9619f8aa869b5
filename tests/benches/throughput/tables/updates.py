"""Writes the inputs of `updates.rs`: updates.py BUILDINGS.

`moved.parquet` has the buildings a metre further east. `fields.parquet` has 40,000 adjacent squares, and
`border.geojson` an area among them with 200,000 vertices.
"""

import json
import sys
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import shapely

SHIFT = np.array([1e-5, 0])
FIELDS_IN_A_ROW = 200
FIELD_DEGREES = 0.005
VERTICES = 200_000


def main(path: str) -> None:
    buildings = pq.read_table(path)
    moved = shapely.transform(shapely.from_wkb(buildings["geometry"].to_numpy()), lambda positions: positions + SHIFT)
    at = buildings.schema.get_field_index("geometry")
    pq.write_table(buildings.set_column(at, "geometry", pa.array(shapely.to_wkb(moved))), "moved.parquet", row_group_size=62_500)

    numbers = np.arange(FIELDS_IN_A_ROW**2)
    west = 8 + numbers % FIELDS_IN_A_ROW * FIELD_DEGREES
    south = 47 + numbers // FIELDS_IN_A_ROW * FIELD_DEGREES
    fields = shapely.to_wkb(shapely.box(west, south, west + FIELD_DEGREES, south + FIELD_DEGREES))
    geo = {b"geo": buildings.schema.metadata[b"geo"]}
    pq.write_table(pa.table({"id": numbers, "geometry": fields}, metadata=geo), "fields.parquet")

    angle = np.linspace(0, 2 * np.pi, VERTICES, endpoint=False)
    radius = 0.46 + 0.02 * np.sin(40 * angle)
    border = shapely.Polygon(np.column_stack([8.5 + radius * np.cos(angle), 47.5 + radius * np.sin(angle)]))
    Path("border.geojson").write_text(json.dumps(border.__geo_interface__))


if __name__ == "__main__":
    main(*sys.argv[1:])
