"""`read` gives the Arrow types and values that `push` has got."""

import math
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pyarrow as pa
import pytest
import shapely

import geoclaim

COLUMNS = {
    "tiny": pa.array([-128, None], pa.int8()),
    "natural": pa.array([2**64 - 1, 0], pa.uint64()),
    "single": pa.array([0.1, math.inf], pa.float32()),
    "twice": pa.array([math.nan, -0.0]),
    "price": pa.array([Decimal("12345678901234567890.10"), None], pa.decimal128(30, 2)),
    "mark": pa.array([b"\x00\xff", b""]),
    "day": pa.array([date(1, 1, 1), None]),
    "clock": pa.array([time(1, 2, 3, 4), None]),
    "instant": pa.array([datetime(2024, 5, 1, tzinfo=UTC), None], pa.timestamp("ms", "Europe/Zurich")),
    "counts": pa.array([[2**63 - 1, None], []]),
    "owner": pa.array([{"name": "Ada", "shares": [math.nan]}, None]),
}


@pytest.fixture
def dataset() -> geoclaim.Connection:
    geometry = pa.field("geometry", pa.binary(), metadata={"ARROW:extension:name": "geoarrow.wkb"})
    table = pa.table({"id": [1, 2], **COLUMNS}).append_column(geometry, [[shapely.Point(8, 47).wkb] * 2])
    dataset = geoclaim.connect(store="store", topic="typed")
    dataset.push(table)
    return dataset


def test_each_column_comes_back_with_its_type_and_its_bits(dataset: geoclaim.Connection) -> None:
    found = pa.table(dataset.read())
    assert {name: found[name].type for name in COLUMNS} == {name: it.type for name, it in COLUMNS.items()}
    assert {name: repr(found[name].to_pylist()) for name in COLUMNS} == {
        name: repr(it.to_pylist()) for name, it in COLUMNS.items()
    }


def test_a_pull_names_what_a_geopackage_cannot_hold(dataset: geoclaim.Connection, caplog: pytest.LogCaptureFixture) -> None:
    dataset.pull("copy.gpkg")
    assert {name for name in COLUMNS if f'"{name}"' in caplog.text} == {"twice", "owner"}
