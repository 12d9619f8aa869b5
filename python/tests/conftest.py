"""Fixtures. `tests/run python::` installs the wheel, starts Kafka, S3 and PostGIS, and runs these tests."""

import os
import uuid
from pathlib import Path

import geopandas
import pytest
import shapely

import geoclaim


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.name != "test_packages.py":
        item.add_marker("kafka")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def topic() -> geoclaim.Connection:
    return geoclaim.connect(local="data")


@pytest.fixture(params=["local", "kafka"])
def place(request: pytest.FixtureRequest) -> dict[str, str]:
    """Arguments of `connect` for a new topic."""
    if request.param == "local":
        return {"local": "data", "topic": "parcels"}
    name = f"python-{uuid.uuid4().hex}"
    return {"brokers": os.environ["TEST_BROKERS"], "topic": name, "store": f"{os.environ['TEST_STORE']}/{name}"}


@pytest.fixture
def parcels() -> geopandas.GeoDataFrame:
    """Twelve squares along latitude 46, at the longitudes 0 to 11."""
    squares = [shapely.box(x + 0.25, 46, x + 0.75, 46.5) for x in range(12)]
    columns = {"parcel_id": range(12), "owner": [f"owner {n}" for n in range(12)]}
    return geopandas.GeoDataFrame(columns, geometry=squares, crs=4326)
