"""`export` needs only the store, and gives the types of the schema."""

import json
from pathlib import Path

import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from dataset import WEST, lake, parcel

KEYS = ["p0", "p1", "p3", "p4", "lake"]


@pytest.fixture
def export(dataset):
    # Only a row outside the area shows that sizes are decimals, and that there are owners.
    dataset.rows |= {"lake": lake(), "p9": parcel(9, size=0.5, owner=7)}
    del dataset.rows["p2"]
    dataset.push()
    return lambda name: dataset.program.run("export", name, *dataset.place.reading, WEST) and name


def test_a_geopackage_has_the_table(dataset, export):
    file = GeoPackage(export("west.gpkg"))
    dataset.assert_in(file, KEYS, "west")
    columns = file.read("west").columns
    assert columns["size"] in ("REAL", "DOUBLE") and columns["owner"] == "INTEGER"
    file.assert_indexed("west")


def test_geoparquet_has_the_table(dataset, export):
    table = pyarrow.parquet.read_table(export("west.parquet"))
    assert [str(table.schema.field(it).type) for it in ["name", "size", "owner"]] == ["string", "double", "int64"]
    geometry = json.loads(table.schema.metadata[b"geo"])["primary_column"]
    found = {
        it["feature_id"]: {"name": it["name"], "size": it["size"], "geom": shapely.from_wkb(it[geometry])}
        for it in table.to_pylist()
    }
    assert found == {key: dataset.rows[key] for key in KEYS}


def test_geojson_has_the_features(dataset, export):
    found = {}
    for feature in json.loads(Path(export("west.geojson")).read_text())["features"]:
        values = {name: it for name, it in feature["properties"].items() if it is not None}
        found[feature["id"]] = values | {"geom": shapely.geometry.shape(feature["geometry"])}
    assert found == {key: dataset.rows[key] for key in KEYS}
