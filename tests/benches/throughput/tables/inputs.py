"""Writes buildings as GeoParquet: inputs.py FILE COUNT CHANGED [wide | numbers | large].

They are polygons of 4 to 12 corners with five properties and random ids, in random spatial order. `CHANGED` of each
hundred have another height. `wide` adds nested columns like those of Overture's buildings, and `numbers` adds
300 columns of numbers. With `large`, the polygons have 5 to 200 kB of WKB.
"""

import json
import sys

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import shapely

GROUP_ROWS = 62_500
CLASSES = np.array(["house", "garage", "school", "apartments", "shed", "industrial"])


def polygons(random: np.random.Generator, count: int) -> np.ndarray:
    corners = random.integers(4, 13, count)
    owner = np.repeat(np.arange(count), corners)
    angle = 2 * np.pi * (np.arange(len(owner)) - (np.cumsum(corners) - corners)[owner]) / corners[owner]
    centre = random.random((count, 2)) * 10 + [0, 40]
    radius = 5e-5 + 2e-4 * random.random((count, 1))
    positions = centre[owner] + radius[owner] * np.column_stack([np.cos(angle), np.sin(angle)])
    return shapely.to_wkb(shapely.polygons(shapely.linearrings(positions.round(7), indices=owner)))


def large_polygons(random: np.random.Generator, count: int) -> list[bytes]:
    found = []
    for corners in (random.integers(5_000, 200_000, count) // 16).tolist():
        angle = np.linspace(0, 2 * np.pi, corners, endpoint=False)
        radius = 0.02 * (1 + 0.2 * np.sin(7 * angle) + 0.01 * random.random(corners))
        positions = random.random(2) * 10 + [0, 40] + radius[:, None] * np.column_stack([np.cos(angle), np.sin(angle)])
        found.append(shapely.Polygon(positions.round(7)).wkb)
    return found


def nested(random: np.random.Generator, names: list[str]) -> dict[str, pa.Array]:
    count = len(names)
    common = pa.map_(pa.string(), pa.string())
    sources = [
        [
            {
                "dataset": dataset,
                "record_id": f"w{record}@1",
                "update_time": "2024-05-01T12:00:00Z",
                "confidence": share,
            }
            for dataset in ["OpenStreetMap", "Survey"][: 1 + record % 2]
        ]
        for record, share in zip(
            random.integers(0, 10**9, count).tolist(),
            random.random(count).round(3).tolist(),
            strict=True,
        )
    ]
    columns = {
        "names": pa.array(
            [{"primary": name, "common": [("de", name), ("fr", name)]} if at % 5 == 0 else None for at, name in enumerate(names)],
            pa.struct([("primary", pa.string()), ("common", common)]),
        ),
        "sources": pa.array(sources),
    }
    for name in [
        "subtype",
        "facade_color",
        "facade_material",
        "roof_material",
        "roof_shape",
        "roof_color",
        "roof_orientation",
    ]:
        columns[name] = pa.array(CLASSES[random.integers(0, 6, count)], mask=random.random(count) < 0.9)
    for name in [
        "min_height",
        "roof_height",
        "roof_direction",
        "level",
        "min_floor",
        "num_floors_underground",
    ]:
        columns[name] = pa.array(random.integers(0, 9, count), mask=random.random(count) < 0.9)
    return columns


def group(first: int, count: int, changed: int, flags: tuple[str, ...]) -> pa.Table:
    random, numbers = np.random.default_rng(first), np.arange(first, first + count)
    digits = random.bytes(16 * count).hex()
    names = [f"Building {number}" for number in numbers.tolist()]
    columns = {
        "id": [digits[at : at + 32] for at in range(0, len(digits), 32)],
        "name": names,
        "height": (3 + 30 * random.random(count) + (numbers % 100 < changed)).round(1),
        "floors": random.integers(1, 10, count, dtype=np.int32),
        "class": CLASSES[random.integers(0, 6, count)],
        "listed": random.random(count) < 1 / 7,
        "geometry": large_polygons(random, count) if "large" in flags else polygons(random, count),
    }
    if "wide" in flags:
        columns |= nested(random, names)
    if "numbers" in flags:
        columns |= {f"value_{at}": (1000 * random.random(count)).round(2) for at in range(300)}
    geo = {"version": "1.1.0", "primary_column": "geometry"}
    geo_columns = {"columns": {"geometry": {"encoding": "WKB", "geometry_types": ["Polygon"]}}}
    return pa.table(columns, metadata={"geo": json.dumps(geo | geo_columns)})


def main(path: str, count: str, changed: str, *flags: str) -> None:
    def at(first: int) -> pa.Table:
        return group(first, min(GROUP_ROWS, int(count) - first), int(changed), flags)

    with pq.ParquetWriter(path, at(0).schema) as file:
        for first in range(0, int(count), GROUP_ROWS):
            file.write_table(at(first))


if __name__ == "__main__":
    main(*sys.argv[1:])
