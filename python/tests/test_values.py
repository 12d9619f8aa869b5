"""What is published comes back equal."""

import datetime
import json
import os
import subprocess
import sys
import uuid
from pathlib import Path

import duckdb
import geopandas
import geoparquet_validator
import pandas
import pyarrow
import pyarrow.parquet
import pytest
import shapely
from geopandas.testing import assert_geodataframe_equal

import geoclaim


@pytest.fixture
def typed() -> geopandas.GeoDataFrame:
    times = pandas.to_datetime(["2024-02-29T01:02:03.000004", None, "1969-12-31T23:59:59.500000"]).as_unit("us")
    columns = {
        "key": [-(2**63), 2**53 + 1, 2**63 - 1],
        "sparse": pandas.array([2**63 - 1, None, 0], "Int64"),
        "unsigned": pandas.Series([0, 1, 2**64 - 1], dtype="uint64"),
        "real": [5.0, None, 0.1 + 0.2],
        "whole_real": [1.0, 2.0, 1e300],
        "flag": [True, False, True],
        "maybe": pandas.array([None, False, True], "boolean"),
        "名前": ["東京 🗼", None, 'القاهرة "\n\\'],
        "local": times,
        "utc": times.tz_localize("UTC"),
        "nanos": times.as_unit("ns") + pandas.Timedelta(1, "ns"),
        "day": [datetime.date(1, 1, 1), None, datetime.date(2024, 2, 29)],
        "clock": [datetime.time(1, 2, 3, 4), None, datetime.time(0)],
        "tags": [["a", "b"], None, []],
        "bbox": ["a", "b", "c"],
    }
    shapes = ["POINT Z (8.123456789012345 47.5 410.25)", None, "MULTILINESTRING ((0 0, 1 1), (2 2, 3 3))"]
    return geopandas.GeoDataFrame(columns, geometry=shapely.from_wkt(shapes), crs=4326)


def assert_equal(read: geopandas.GeoDataFrame, frame: geopandas.GeoDataFrame) -> None:
    assert sorted(read.columns) == sorted(frame.columns)
    assert_geodataframe_equal(read.reset_index(drop=True)[frame.columns], frame)
    assert list(read.to_wkb().geometry.fillna(b"")) == list(frame.to_wkb().geometry.fillna(b""))


def test_a_frame_comes_back_equal(place: dict[str, str], typed: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    assert topic.publish(typed, id="key", delete_missing=True).added == 3
    read = topic.read().to_geopandas()
    assert list(read.index) == [str(key) for key in typed.key]
    assert_equal(read, typed)
    assert topic.publish(read, id="key", delete_missing=True).unchanged == 3


@pytest.mark.countries
def test_canada_comes_back_equal_and_can_be_clipped(topic: geoclaim.Connection) -> None:
    with open(os.environ["TEST_COUNTRIES"], "rb") as lines:
        feature = json.loads(next(line for line in lines if b'"CAN"' in line[-30:]).rstrip(b",\n"))
    canada = geopandas.GeoDataFrame.from_features([feature], crs=4326)
    assert vars(topic.publish(canada, id="A3"))["bytes_stored"] > 25e6
    read = topic.read(aoi=(-80, 43, -79, 44)).to_geopandas()
    assert read.geometry.iloc[0].wkb == canada.geometry.iloc[0].wkb
    part = topic.read(aoi=(-80, 43, -79, 44), clip=True).to_geopandas()
    assert list(part.total_bounds) == pytest.approx([-80, 43, -79, 44])


def test_types_that_json_lacks_come_back_as_the_docs_say(topic: geoclaim.Connection) -> None:
    moment = pandas.Series([pandas.Timestamp("2024-01-01T12:00:00+01:00")]).dt.as_unit("s")
    columns = {"id": pandas.array([1], "int8"), "at": moment, "kind": pandas.Categorical(["a"]), "raw": [b"ab"]}
    columns |= {"far": [float("inf")], "other": geopandas.GeoSeries([shapely.Point(1, 2)])}
    topic.publish(geopandas.GeoDataFrame(columns, geometry=[shapely.Point(0, 0)]))
    expected = {"id": 1, "at": "2024-01-01T11:00:00Z", "kind": "a", "raw": "YWI=", "far": None, "other": "POINT (1 2)"}
    assert next(iter(topic.read()))["properties"] == expected


@pytest.mark.parametrize("form", ["frame", "wkb", "interleaved", "separate", "table", "path"])
def test_the_reference_system_is_respected(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame, form: str) -> None:
    swiss = parcels.to_crs(2056)
    swiss.to_parquet("a.parquet")
    data = {
        "frame": swiss,
        "wkb": swiss.to_arrow(),
        "interleaved": swiss.to_arrow(geometry_encoding="geoarrow"),
        "separate": swiss.to_arrow(geometry_encoding="geoarrow", interleaved=False),
        "table": pyarrow.parquet.read_table("a.parquet"),
        "path": Path("a.parquet"),
    }
    topic.publish(data[form], id="parcel_id")
    read = topic.read(aoi=(7, 45, 9, 47)).to_geopandas()
    assert list(read.parcel_id) == [7, 8]
    assert list(read.total_bounds) == pytest.approx([7.25, 46, 8.75, 46.5], abs=1e-4)


def test_an_area_has_many_forms(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels.set_index("parcel_id"))
    box = shapely.box(7, 45, 9, 47)
    frame = geopandas.GeoDataFrame({"name": ["a"]}, geometry=[box], crs=4326)
    frame.to_file("a.geojson")
    forms = [box.bounds, frame.total_bounds, "7,45,9,47", box, box.wkt, box.__geo_interface__, frame.to_crs(3857)]
    for aoi in [*forms, "a.geojson", Path("a.geojson")]:
        assert [feature["id"] for feature in topic.read(aoi)] == ["7", "8"], aoi
    assert len(topic.read((20, 20, 21, 21)).to_geopandas()) == 0


def test_gdal_geopandas_and_duckdb_read_an_export(topic: geoclaim.Connection, typed: geopandas.GeoDataFrame) -> None:
    topic.publish(typed, id="key")
    command = Path(sys.executable).with_name("geoclaim")
    for name in ("a.parquet", "a.geojson"):
        subprocess.run([command, "export", "--local", "data", name], check=True)
    topic.export("none.parquet", aoi=(20, 20, 21, 21))
    topic.export("flat.parquet", aoi=(0, 0, 1, 1))
    for name in ("a.parquet", "none.parquet", "flat.parquet"):
        outcomes = geoparquet_validator.check(name)["outcomes"]
        assert not [it for it in outcomes if it["status"] == "fail" and "distribution" not in it["id"]]
        assert any(it["status"] == "pass" and "metadata" in it["id"] for it in outcomes)

    assert list(geopandas.read_parquet("a.parquet", bbox=(8, 47, 9, 48)).key) == [-(2**63)]
    query = "SELECT sparse, day, tags ->> 0 FROM 'a.parquet' WHERE _bbox.xmin > 8"
    assert duckdb.sql(query).fetchall() == [(2**63 - 1, datetime.date(1, 1, 1), "a")]
    # The GDAL of Debian cannot read Parquet. tests/setup installs a newer one where it can.
    newer = Path(os.environ["TEST_GDAL"])
    for program, name in [("ogrinfo", "a.geojson")] + [(newer, "a.parquet")] * newer.exists():
        said = subprocess.run([program, "-al", name], check=True, capture_output=True, text=True).stdout
        assert "Feature Count: 3" in said
        assert "POINT Z (8.12345678901234 47.5 410.25)" in said.replace("1235 ", "1234 ")


def test_an_export_has_several_row_groups_and_keeps_every_property(topic: geoclaim.Connection) -> None:
    def point(n: int) -> dict[str, object]:
        return {"type": "Feature", "id": n, "properties": {f"p{n % 1100}": n}, "geometry": shapely.Point(n / 100, 0)}

    topic.publish(point(n) for n in range(4400))
    topic.export("a.parquet")
    assert pyarrow.parquet.read_metadata("a.parquet").num_row_groups > 1
    table = topic.read().to_arrow()
    own = sum(len(table) - table[name].null_count for name in table.column_names if name.startswith("p"))
    assert (own, len(table["other_properties"].drop_null())) == (4000, 400)


def test_periods_and_uuids_come_back_as_text(topic: geoclaim.Connection) -> None:
    columns = {"id": [1, 2], "month": pandas.PeriodIndex(["2020-01", None], freq="M"), "key": [None, uuid.UUID(int=1)]}
    topic.publish(geopandas.GeoDataFrame(columns, geometry=[shapely.Point(0, 0)] * 2))
    read = topic.read().to_arrow().to_pydict()
    assert (read["month"], read["key"]) == (["2020-01", None], [None, str(uuid.UUID(int=1))])


def test_the_edges_of_an_area_are_straight_in_its_own_system(topic: geoclaim.Connection) -> None:
    near_edges = [shapely.Point(2_660_000, 1_289_990), shapely.Point(2_660_000, 1_069_990)]
    topic.publish(geopandas.GeoDataFrame({"id": ["inside", "outside"]}, geometry=near_edges, crs=2056))
    area = geopandas.GeoDataFrame({"buffer_m": [1]}, geometry=[shapely.box(2_480_000, 1_070_000, 2_840_000, 1_290_000)], crs=2056)
    area.to_file("area.gpkg")
    for aoi in (area, area.geometry, "area.gpkg"):
        assert [feature["id"] for feature in topic.read(aoi)] == ["inside"]
