"""Frames, dicts and Arrow streams arrive as the same data in a file would."""

import datetime
import decimal
import json
import sys
import uuid
from pathlib import Path
from typing import Any

import duckdb
import geopandas
import numpy
import pandas
import pyarrow
import pyproj
import pytest
import shapely

import geoclaim

ZURICH = shapely.Point(8.5, 47.4)
FIJI = shapely.box(3_200_000, -2_000_000, 3_500_000, -1_800_000)  # in EPSG:3832
DAY, NOON = datetime.date(2024, 1, 1), datetime.datetime(2024, 1, 1, 12, 30)


def frame_of(shapes: list[Any], crs: object = 4326, **columns: object) -> geopandas.GeoDataFrame:
    return geopandas.GeoDataFrame({"id": range(len(shapes)), **columns}, geometry=shapes, crs=crs)


def published(data: Any) -> list[dict[str, Any]]:
    """Returns the features that a new topic has after the data was published."""
    topic = geoclaim.connect(local=uuid.uuid4().hex)
    topic.publish(data)
    return list(topic.read())


def shape_of(data: Any) -> shapely.Geometry:
    return shapely.geometry.shape(published(data)[0]["geometry"])


@pytest.mark.parametrize("crs", [25832, 2056, 2263, "EPSG:25832+5783", pyproj.CRS(25832).to_wkt("WKT1_ESRI")], ids=range(5))
def test_degrees_outside_a_projected_system_are_refused(topic: geoclaim.Connection, crs: object) -> None:
    topic.publish(frame_of([ZURICH]))
    frame = frame_of([None, ZURICH.buffer(1)], crs)
    with pytest.raises(geoclaim.InputError, match=r"row 1: .*look like degrees.*set_crs") as raised:
        topic.publish(frame, delete_missing=True)
    assert raised.value.row == 1
    for aoi in (frame[1:], frame.geometry[1:]):
        with pytest.raises(geoclaim.ConfigurationError, match=r"look like degrees.*set_crs"):
            topic.read(aoi)


@pytest.mark.parametrize("crs", [3857, 3031, "+proj=laea +lat_0=1 +lon_0=2"])
def test_degrees_that_may_be_places_are_logged(topic: geoclaim.Connection, caplog: pytest.LogCaptureFixture, crs: object) -> None:
    topic.publish(frame_of([shapely.Point(1_000, 0), ZURICH], crs))
    assert "degrees" not in caplog.text
    frame = frame_of([ZURICH.buffer(1)], crs)
    topic.publish(frame)
    assert len(topic.read(frame)) == 2
    assert caplog.text.count("look like degrees") == 2


CROSSING = {
    "polygon": (FIJI, 3832),
    "heights": (shapely.force_3d(FIJI, 5), 3832),
    "holes": (FIJI - FIJI.buffer(-70_000) - shapely.box(3_210_000, -1_990_000, 3_220_000, -1_980_000), 3832),
    "parts": (FIJI | shapely.box(0, 0, 1_000, 1_000), 3832),
    "line": (shapely.LineString(FIJI.exterior), 3832),
    "collection": (shapely.GeometryCollection([FIJI, shapely.Point(3_000_000, 0)]), 3832),
    "the long way": (shapely.box(-1.5e7, -1e6, 1.5e7, 1e6), 3832),
    "utm": (shapely.box(700_000, 8_000_000, 900_000, 8_200_000), 32760),
    "south pole": (shapely.box(-1e6, -1e6, 1e6, 1e6), 3031),
    "north pole": (shapely.box(-1e6, -2e6, 1.5e6, 1e6), 3413),
}


@pytest.mark.parametrize("name", CROSSING)
def test_a_frame_is_cut_at_the_antimeridian_as_gdal_cuts_it(name: str) -> None:
    shape, crs = CROSSING[name]
    frame = frame_of([shape], crs)
    frame.to_file("a.gpkg")
    ours, of_gdal = shape_of(frame), shape_of("a.gpkg")
    assert ours.is_valid
    assert ours.hausdorff_distance(of_gdal) < 1e-3
    assert ours.area == pytest.approx(of_gdal.area, rel=1e-4)
    heights = shapely.get_coordinates(ours, include_z=True)[:, 2]
    assert (heights == 5).all() if shape.has_z else not ours.has_z


AREAS = {
    **{name: CROSSING[name] for name in ("polygon", "holes", "the long way", "utm", "south pole", "north pole")},
    "around a pole": (shapely.box(-2e6, -2e6, 2e6, 2e6) - shapely.box(-1e6, -1e6, 1e6, 1e6), 3031),
    "from a pole": (shapely.Polygon([(0, 0), (-1e6, -2e6), (1e6, -2e6)]), 3031),
    "all but a sector": (shapely.box(-2e6, -2e6, 2e6, 2e6) - shapely.box(0, 0, 3e6, 3e6), 3031),
    "beyond the map": (shapely.box(1.99e7, -2e6, 2.02e7, -1.8e6), 3857),
}


@pytest.mark.parametrize("name", AREAS)
def test_an_area_across_the_antimeridian_has_the_points_that_it_has_in_its_system(topic: geoclaim.Connection, name: str) -> None:
    shape, crs = AREAS[name]
    west, south, east, north = shape.bounds
    shares = numpy.random.default_rng(1).uniform(-0.15, 1.15, (300, 2))
    points = frame_of(list(shapely.points(shares * [east - west, north - south] + [west, south])), crs)
    topic.publish(pandas.concat([points.to_crs(4326), frame_of([shapely.Point(14.5, -17)], id=[-1])]))
    found = {int(feature["id"]) for feature in topic.read(frame_of([shape], crs))}
    assert found == set(points.id[points.intersects(shape)])


def test_fiji_is_not_found_in_namibia_and_other_rows_keep_their_coordinates(topic: geoclaim.Connection) -> None:
    halves = geopandas.GeoSeries([shapely.box(179, -17, 180, -16) | shapely.box(-180, -19, -179, -18)], crs=4326).to_crs(3832)
    others = [shapely.box(-9e6, 4e6, 2e6, 5e6), shapely.MultiPoint(FIJI.exterior.coords), None]
    frame = frame_of([FIJI, halves[0], *others], 3832)
    before = frame.copy()
    topic.publish(frame)
    assert frame.equals(before)
    assert [feature["id"] for feature in topic.read((14, -19, 15, -16))] == []
    read = topic.read().to_geopandas()
    assert [part.area for part in read.geometry.iloc[1].geoms] == pytest.approx([1, 1])
    assert list(read.geometry[2:]) == list(frame.to_crs(4326).geometry[2:])
    # The whole width of a map, and a box on the seam of another.
    for box, crs in [((-180, -60, 180, 60), 3857), ((-35, 70, -25, 75), 3832)]:
        frame = frame_of([shapely.box(*box)]).to_crs(crs)
        assert shape_of(frame) == frame.to_crs(4326).geometry[0]


@pytest.mark.parametrize("name", ["BUFFER_M", "Radius_M"])
def test_the_distance_of_an_area_has_any_case(topic: geoclaim.Connection, name: str) -> None:
    topic.publish(frame_of([ZURICH, shapely.Point(8.7, 47.4)]))
    area = frame_of([shapely.box(8.4, 47.3, 8.6, 47.5)], **{name: [20_000]})
    area.to_file("a.shp")
    assert len(topic.read(area)) == len(topic.read(area.to_crs(2056))) == len(topic.read("a.shp")) == 2


MIXED = {
    "date and time": ([DAY, NOON, pandas.NaT], ["2024-01-01", "2024-01-01T12:30:00", None]),
    "zones": ([NOON, NOON.replace(tzinfo=datetime.UTC)], ["2024-01-01T12:30:00", "2024-01-01T12:30:00+00:00"]),
    "time and number": ([NOON, 5], ["2024-01-01T12:30:00", 5]),
    "nanoseconds": ([pandas.Timestamp(NOON) + pandas.Timedelta(1, "ns")], ["2024-01-01T12:30:00.000000001"]),
    "text and bytes": (["Bern", b"Chur"], ["Bern", "Q2h1cg=="]),
    "text and list": (["a", ["a", "b"], "[1]", float("nan")], ["a", ["a", "b"], "[1]", None]),
    "list and text": ([["a", float("inf")], "NaN"], [["a", None], "NaN"]),
    "number and flag": ([1.5, True, numpy.int64(2**53 + 1)], [1.5, True, 2**53 + 1]),
    "uuid and number": ([uuid.UUID(int=1), 5, decimal.Decimal("1.5")], [str(uuid.UUID(int=1)), 5, 1.5]),
    "in lists": ([[DAY], [NOON]], [["2024-01-01"], ["2024-01-01T12:30:00"]]),
    "in dicts": ([{"a": DAY}, {"a": NOON}], [{"a": "2024-01-01"}, {"a": "2024-01-01T12:30:00"}]),
    "empty dicts": ([{}, None], [{}, None]),
}


@pytest.mark.parametrize("name", MIXED)
def test_each_value_of_a_mixed_column_stays_as_it_is(name: str) -> None:
    values, expected = MIXED[name]
    frame = frame_of([ZURICH] * len(values), value=pandas.Series(values, dtype=object))
    for data in (frame, frame.to_wkb()):
        assert json.dumps([feature["properties"]["value"] for feature in published(data)]) == json.dumps(expected)


def test_mixed_ids_and_categories_arrive_as_in_geojson() -> None:
    frame = frame_of([ZURICH] * 2, id=[1, "a"], kind=pandas.Categorical([1, "a"]))
    expected = [feature["properties"] for feature in json.loads(frame.to_json())["features"]]
    assert [(feature["id"], feature["properties"]) for feature in published(frame)] == list(
        zip(["1", "a"], expected, strict=False)
    )


@pytest.mark.parametrize("value", [object(), 2**64, "\ud800", 1j], ids=range(4))
def test_a_value_that_cannot_be_published_is_named(topic: geoclaim.Connection, value: object) -> None:
    with pytest.raises(geoclaim.InputError, match=r"row 1, column 'value'.*; convert the value"):
        topic.publish(frame_of([ZURICH] * 2, value=pandas.Series([1, value], dtype=object)))


def test_missing_values_in_dicts_are_null(topic: geoclaim.Connection, caplog: pytest.LogCaptureFixture) -> None:
    missing = [pandas.NaT, pandas.NA, numpy.datetime64("NaT", "ns"), float("nan"), numpy.float32("nan"), -float("inf")]
    properties = {"at": numpy.datetime64("2024-01-01", "ns"), "missing": missing, "seen": pandas.NaT, "text": "NaN"}
    feature = {"type": "Feature", "id": 1, "geometry": ZURICH.buffer(1), "properties": properties}
    topic.publish([feature])
    expected = {"at": "2024-01-01T00:00:00.000000000", "missing": [None] * 6, "seen": None, "text": "NaN"}
    assert [each["properties"] for each in topic.read(aoi=feature)] == [expected]
    assert "NaN or Infinity" in caplog.text
    with pytest.raises(geoclaim.ConfigurationError, match="NaN"):
        topic.read(aoi=(float("nan"), 1, 2, 3))
    with pytest.raises(geoclaim.InputError, match="row 1"):
        topic.publish([feature, {**feature, "id": 2, "geometry": {"type": "Point", "coordinates": [float("nan"), 1]}}])


def test_a_geoseries_is_a_frame_without_columns() -> None:
    shapes = frame_of([ZURICH, shapely.Point(7, 46)]).set_index("id").to_crs(2056).geometry
    assert published(shapes.rename(None)) == published(geopandas.GeoDataFrame(geometry=shapes))
    with pytest.raises(geoclaim.InputError, match="rename_axis"):
        published(geopandas.GeoSeries([ZURICH]))
    assert [feature["id"] for feature in published(geopandas.GeoSeries([ZURICH]).rename_axis("id"))] == ["0"]


def test_what_is_no_table_raises_an_input_error(topic: geoclaim.Connection) -> None:
    for data in (pandas.Series([ZURICH]), pandas.DataFrame({"geometry": [ZURICH]}), pyarrow.chunked_array([[1]])):
        with pytest.raises(geoclaim.InputError, match="give a table with a geometry column"):
            topic.publish(data)


class SingleUse:
    """Gives its stream only once."""

    def __init__(self, table: pyarrow.Table) -> None:
        self.capsules = [table.__arrow_c_stream__()]

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self.capsules.pop()


def test_intervals_arrive_as_from_a_parquet_file() -> None:
    rows = duckdb.sql(
        f"""SELECT id, from_hex('{ZURICH.wkb_hex}') AS geometry, span, if(id = 2, NULL, [span, NULL]) AS list,
            {{'a': span, 'b': id}} AS struct, if(id = 2, NULL, MAP {{'a': span}}) AS map, [span]::INTERVAL[1] AS fixed
        FROM (VALUES (1, INTERVAL '1 month 2 days 3 seconds'), (2, NULL), (3, INTERVAL '10.25 seconds')) t(id, span)"""
    )
    rows.to_parquet("a.parquet")
    expected = published(Path("a.parquet"))
    assert expected[0]["properties"]["span"] == "P1M2DT3S"
    slices = pyarrow.Table.from_batches(pyarrow.table(rows).to_batches(max_chunksize=1))
    assert published(rows) == published(SingleUse(slices)) == expected
    # Parquet has no such interval.
    (feature,) = published(rows.limit(1).select("id, geometry, INTERVAL '-1 day -0.000001 seconds' AS span"))
    assert feature["properties"]["span"] == "P0M-1DT-0.000001S"


def interleaved(dimensions: str, kind: str) -> pyarrow.Table:
    """Returns a null and a geometry in GeoArrow, with the height 400 and the measure 7, as a slice of a table."""
    positions = [[{"x": x, "y": 47, "z": 400, "m": 7}[name] for name in dimensions] for x in (8, 9)]
    position = pyarrow.list_(pyarrow.field(dimensions, pyarrow.float64()), len(dimensions))
    value, storage = (positions[0], position) if kind == "point" else ([positions], pyarrow.list_(pyarrow.list_(position)))
    field = pyarrow.field("geometry", storage, metadata={"ARROW:extension:name": f"geoarrow.{kind}"})
    return pyarrow.table([[0, 1, 2], [value, None, value]], pyarrow.schema([("id", pyarrow.int64()), field]))[1:]


@pytest.mark.parametrize("kind", ["point", "multilinestring"])
@pytest.mark.parametrize("dimensions", ["xy", "xyz", "xym", "xyzm"])
def test_a_measure_is_no_height(dimensions: str, kind: str, caplog: pytest.LogCaptureFixture) -> None:
    null, feature = published(SingleUse(interleaved(dimensions, kind)))
    positions = [[x, 47, *[400] * ("z" in dimensions)] for x in (8, 9)]
    assert null["geometry"] is None
    assert feature["geometry"]["coordinates"] == (positions[0] if kind == "point" else [positions])
    assert ("measures" in caplog.text) == ("m" in dimensions)


def test_without_pyarrow_only_a_stream_that_needs_it_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    heights, measures = SingleUse(interleaved("xyz", "point")), SingleUse(interleaved("xym", "point"))
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    assert len(published(heights)) == 2
    with pytest.raises(geoclaim.InputError, match=r"column 'geometry'.*need pyarrow"):
        published(measures)
