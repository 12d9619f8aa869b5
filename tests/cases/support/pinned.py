"""The files that the release e1a5237 wrote, and its sources: see `tests/compatibility`."""

import functools
import json
import shutil
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pyarrow.parquet
import shapely

from copies import GeoPackage, PostGis
from program import tool

FIXTURES = Path(__file__).parents[2] / "compatibility"
PINNED = FIXTURES / "e1a5237"
LATEST = FIXTURES / "c741a407"
# The release had this limit, with which the lakes are stored bodies.
LIMIT = "--inline-limit=4KiB"

Copy = GeoPackage | PostGis
Rows = dict[Any, dict[str, Any]]

# How a value of a copy becomes the value that pyarrow reads from the source.
PARSERS = {
    "price": lambda value: Decimal(str(value)),
    "token": UUID,
    "sold": date.fromisoformat,
    "opens": time.fromisoformat,
    "seen": datetime.fromisoformat,
    "noted": datetime.fromisoformat,
    "mark": lambda value: value if isinstance(value, bytes) else bytes.fromhex(value.removeprefix("\\x")),
    "uses": json.loads,
    "owner": json.loads,
}


def unpack(*names: str, release: Path = PINNED) -> None:
    """Copies files and folders of a release into the current folder."""
    for name in names:
        for path in [release / name, *(release / name).rglob("*")]:
            if not path.is_dir():
                target = Path(str(path.relative_to(release)).replace("%3A", ":"))
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(path, target)


def restore(name: str, copy: Copy, *, release: Path = PINNED) -> Copy:
    """Fills an empty copy with `NAME.gpkg` or `NAME.sql` of a release."""
    if isinstance(copy, GeoPackage):
        shutil.copyfile(release / f"{name}.gpkg", copy.path)
    else:
        tool("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", release / f"{name}.sql", copy)
    return copy


def parcels_file(night: int) -> Path:
    return PINNED / f"input/parcels-{night}.parquet"


@functools.cache
def parcels(night: int) -> Rows:
    """Returns the source of a night. The release pushed the nights 1 to 3. Do not change the result."""
    rows = pyarrow.parquet.ParquetFile(parcels_file(night)).read().to_pylist()
    for row in rows:
        row["geom"] = shapely.from_wkb(row.pop("geometry"))
    return {row["id"]: row for row in rows}


def parcels_in(copy: Copy, layer: str = "parcels") -> Rows:
    def parsed(name: str, value: Any) -> Any:
        return PARSERS[name](value) if name in PARSERS and value is not None else value

    rows = copy.read(layer).by("id")
    return {key: {name: parsed(name, value) for name, value in row.items() if name != "fid"} for key, row in rows.items()}


def places_file(state: str) -> Path:
    return FIXTURES / f"input/{state}.geojsonl"


def places(state: str, *, without: str = "") -> Rows:
    """Returns the source of a state. The release published `first`, then `second`."""
    features = map(json.loads, places_file(state).read_text().splitlines())
    rows = {it["id"]: it["properties"] | {"geom": shapely.geometry.shape(it["geometry"])} for it in features}
    return {key: row for key, row in rows.items() if key != without}


def places_pulled(copy: Copy) -> Rows:
    rows = copy.read("features").by("id")
    return {
        key: {name: value for name, value in row.items() if name not in ("fid", "id") and value is not None}
        for key, row in rows.items()
    }


def places_consumed(copy: Copy, layer: str = "features") -> Rows:
    rows = copy.read(layer).by("feature_id")
    return {key: json.loads(row["properties"]) | {"geom": row["geom"]} for key, row in rows.items()}


def difference(old: Rows, new: Rows) -> tuple[int, int, int]:
    """Returns the numbers of added, changed and deleted rows."""
    return len(new.keys() - old), sum(old[key] != new[key] for key in old.keys() & new), len(old.keys() - new)
