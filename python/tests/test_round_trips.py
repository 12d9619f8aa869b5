"""What `read` returns can be pushed back unchanged, and `push` takes all that the command takes."""

import inspect
import json
import math
import re
import subprocess
import sys
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path

import geopandas
import pandas
import pyarrow as pa
import pytest
import shapely

import geoclaim

FORMS: dict[str, Callable[[geoclaim.Features], object]] = {
    "features": lambda features: features,
    "arrow": geoclaim.Features.to_arrow,
    "frame": geoclaim.Features.to_geopandas,
}

NESTED = {
    "tags": pa.array([[("a", "1")], [], None], pa.map_(pa.string(), pa.string())),
    "sources": pa.array(
        [[{"dataset": "osm", "note": None, "rank": 2**60}], [{"dataset": None, "note": None, "rank": None}], None],
        pa.list_(pa.struct({"dataset": pa.string(), "note": pa.string(), "rank": pa.int64()})),
    ),
    "shares": pa.array([[math.nan, None], [0.5], []], pa.list_(pa.float32())),
    "seen": pa.array([[1], None, [None]], pa.list_(pa.timestamp("ms", "Europe/Zurich"))),
    "price": pa.array([Decimal("1.50"), None, Decimal("20.00")], pa.decimal128(12, 2)),
    "empty": pa.array([None] * 3, pa.int16()),
    "untyped": pa.nulls(3),
}

# Options of the command that have another form in Python.
OTHER_FORMS = {
    "id": "id_rule",  # `id` has always named a column.
    "id_property": "id",
    "id_columns": "id",
    "as": "unit",  # A keyword of Python.
    "no_describe": "describe",
    "no_pages": "pages",
    "kafka_property": "kafka_properties",
    "kafka_config": "kafka_properties",
}
# `push` returns its report, and `preview` the changes.
WITHOUT_ARGUMENT = {"report", "output"}


@pytest.fixture
def dataset() -> geoclaim.Connection:
    return geoclaim.connect(store="store", dataset="parcels")


def nested_table() -> pa.Table:
    geometry = pa.field("geometry", pa.binary(), metadata={"ARROW:extension:name": "geoarrow.wkb"})
    return pa.table({"id": [1, 2, 3], **NESTED}).append_column(geometry, [[shapely.Point(8, 47).wkb] * 3])


def assert_returns(dataset: geoclaim.Connection, **options: str) -> None:
    features = dataset.read(**options)
    for name, form in FORMS.items():
        pushed = dataset.push(form(features))
        assert (pushed.is_new, pushed.changed) == (False, 0), name


@pytest.mark.parametrize("source", ["parquet", "gpkg"])
def test_a_seeded_typed_table_returns(dataset: geoclaim.Connection, source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "tests/cases/support")
    from typed_table import TypedTable

    table = TypedTable(0, source)
    write = table.write_parquet if source == "parquet" else table.write_gpkg
    dataset.push(write(f"source.{source}"), id="id")
    assert_returns(dataset)


def test_nested_columns_return_and_an_edit_keeps_their_types(dataset: geoclaim.Connection) -> None:
    dataset.push(nested_table())
    assert_returns(dataset)
    schema = dataset.read().to_arrow().schema
    frame = dataset.read().to_geopandas().drop("3")
    frame.at["2", "tags"] = {"b": "2"}
    pushed = dataset.push(frame)
    assert (pushed.added, pushed.changed, pushed.deleted) == (0, 1, 1)
    found = dataset.read().to_arrow()
    assert found.schema == schema
    assert found["tags"].to_pylist() == [[("a", "1")], [("b", "2")]]


def test_an_own_index_with_the_name_of_the_ids_stays_a_column(dataset: geoclaim.Connection) -> None:
    frame = geopandas.GeoDataFrame({"feature_id": [7], "name": ["oak"]}, geometry=[shapely.Point(8, 47)], crs=4326)
    dataset.push(frame.set_index("feature_id"))
    assert dataset.read().to_arrow()["feature_id"].to_pylist() == [7]


def test_a_new_member_of_a_struct_is_not_dropped(dataset: geoclaim.Connection) -> None:
    dataset.push(nested_table())
    frame = dataset.read().to_geopandas()
    frame.at["2", "sources"] = [{"dataset": "own", "licence": "CC0"}]
    dataset.push(frame, allow_schema_change=True)
    assert dataset.read().to_arrow()["sources"][1].as_py()[0]["licence"] == "CC0"


@pytest.mark.parametrize(
    "ids", [{"id": "parcel_id"}, {"id": ["owner", "parcel_id"]}, {"id_rule": "content"}, {"id_rule": "index"}]
)
def test_a_projected_table_returns(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame, ids: dict[str, object]) -> None:
    dataset.push(parcels.to_crs(3857), **ids)
    assert_returns(dataset, to_crs="source")
    frame = dataset.read(to_crs="source").to_geopandas()
    assert not dataset.push(frame.reset_index()).is_new
    frame.attrs.clear()
    assert not dataset.push(frame.iloc[::-1]).is_new


def test_a_table_without_a_crs_returns(dataset: geoclaim.Connection) -> None:
    dataset.push(geopandas.GeoDataFrame({"id": [1]}, geometry=[shapely.Point(5_000, 5_000)]))
    assert_returns(dataset, to_crs="source")


def test_several_tables_return(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    dataset.push(
        {"parcels": parcels, "uses": pandas.DataFrame({"code": ["R", "F"]})}, id={"parcels": "parcel_id", "uses": "code"}
    )
    for form in FORMS.values():
        assert not dataset.push({name: form(dataset.read(table=name)) for name in ["parcels", "uses"]}).is_new


def test_push_has_an_argument_for_each_option_of_the_command() -> None:
    command = [sys.executable, "-m", "geoclaim", "reference"]
    reference = subprocess.run(command, capture_output=True, encoding="utf-8", check=True).stdout
    [section] = [part for part in reference.split("\n## ") if re.match(r"`?(geoclaim )?push\b", part)]
    own = re.findall(r"^\| `(?:-\w, )?--([\w-]+)", section, re.MULTILINE)
    [shared] = [re.findall(r"`--([\w-]+)`", line) for line in section.splitlines() if line.startswith("[Shared options]")]
    options = {name.replace("-", "_") for name in own + shared}
    assert {"bbox", *OTHER_FORMS, *WITHOUT_ARGUMENT} <= options
    arguments = {*inspect.signature(geoclaim.Connection.push).parameters, *inspect.signature(geoclaim.connect).parameters}
    assert {OTHER_FORMS.get(name, name) for name in options - WITHOUT_ARGUMENT} - arguments == set()


def test_a_box_is_remembered(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    parcels.to_parquet("parcels.parquet")
    dataset.push("parcels.parquet", id="parcel_id", bbox=(2, 45, 5, 47))
    assert [feature["id"] for feature in dataset.read()] == ["2", "3", "4"]
    assert dataset.push(parcels).features == 3


def test_the_crs_can_be_declared_or_ignored(dataset: geoclaim.Connection) -> None:
    Path("bern.csv").write_text("id,x,y\n1,2600000,1200000\n")
    dataset.push("bern.csv", crs=2056)
    assert dataset.read().to_geopandas().geometry.iloc[0].distance(shapely.Point(7.43863, 46.95108)) < 1e-4
    feature = {"type": "Feature", "id": 1, "properties": {}, "geometry": {"type": "Point", "coordinates": [8, 47]}}
    wrong = {"type": "name", "properties": {"name": "EPSG:2056"}}
    Path("wrong.geojson").write_text(json.dumps({"type": "FeatureCollection", "crs": wrong, "features": [feature]}))
    other = geoclaim.connect(store="store", dataset="other")
    other.push("wrong.geojson", ignore_crs=True)
    assert [found["geometry"] for found in other.read()] == [feature["geometry"]]


@pytest.mark.parametrize(
    "wrong",
    [{"id_rule": "hash"}, {"bbox": (1, 2, 3)}, {"crs": "nowhere"}, {"max_body": "1MB"}, {"id": "owner", "id_rule": "index"}],
)
def test_a_wrong_argument_is_named(
    dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame, wrong: dict[str, object]
) -> None:
    with pytest.raises(geoclaim.ConfigurationError, match=next(iter(wrong))):
        dataset.push(parcels, **wrong)
