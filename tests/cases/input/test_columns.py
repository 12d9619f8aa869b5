"""What counts as a change, which columns are published, and how they arrive."""

import json
import math
import re
from pathlib import Path

import geopandas
import pytest
import shapely

POINT = {"type": "Point", "coordinates": [8, 47]}


def feature(id, geometry=POINT, **properties):
    return {"type": "Feature", "id": id, "properties": properties, "geometry": geometry}


def write(*features, name="t.geojson", **style):
    Path(name).write_text(json.dumps({"type": "FeatureCollection", "features": features}, **style))
    return name


def frame(crs=4326, **columns):
    return geopandas.GeoDataFrame(columns, geometry=[shapely.Point(8, 47)] * len(columns["id"]), crs=crs)


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_another_spelling_is_no_change_and_the_smallest_step_is_one(program, has_snapshot):
    def publish(*features, **style):
        report = program.publish(write(*features, **style))
        if has_snapshot:
            program.run("snapshot")
        return report["changed"], report["published"]

    publish(feature(1, a=1, b="é", large=2**53), feature(2, a=2))
    assert publish(feature(1, large=2.0**53, b="é", a=1.0, c=None), feature(2, a=2), indent=2, ensure_ascii=False) == (0, 0)
    assert publish(feature(1, a=1, b="é", large=2**53 + 1), feature(2, a=2.0)) == (1, 1)
    moved = {"type": "Point", "coordinates": [8, math.nextafter(47, 48)]}
    assert publish(feature(1, a=1, b="é", large=2**53 + 1), feature(2, moved, a=2)) == (1, 1)
    assert program.properties()["1"]["large"] == 2**53 + 1


@pytest.mark.parametrize("limit", ["2KiB", "12KiB"])
def test_a_stored_body_is_compared_by_value_and_a_lost_one_is_replaced(program, limit):
    """With the second limit, only the indented feature is stored."""
    line = {"type": "LineString", "coordinates": [[8 + n / 512, 47 + n % 2] for n in range(400)]}

    def changes(name, **style):
        return program.changes(write(feature(1, line, name=name), **style), "--inline-limit", limit)

    changes("a")
    assert changes("a", indent=4) == {}
    assert changes("b", indent=4) == {"changed": 1}
    line["coordinates"][200][0] += 1e-9
    assert changes("b", indent=4) == {"changed": 1}
    program.run("snapshot")
    assert changes("b") == {}
    program.copy()
    for body in Path("data/bodies/geom").glob("**/*.*"):
        body.unlink()
    assert changes("b") == {"changed": 1}
    assert program.properties() == {"1": {"name": "b"}}


@pytest.mark.parametrize("end", ["geojson", "parquet", "gpkg", "csv"])
def test_columns_are_chosen_before_the_comparison(program, end):
    def changes(*options, secret="x", **more):
        table = frame(id=[1, 2], name=["a", "b"], secret=[secret] * 2)
        if end == "csv":
            table.to_csv("t.csv", index=False)
        else:
            (table.to_parquet if end == "parquet" else table.to_file)(f"t.{end}")
        return program.changes(f"t.{end}", "--id-property", "id", *options, **more)

    assert changes("--drop-columns", "secret") == {"added": 2}
    assert changes("--columns", "name", secret="y") == {}
    for options in [("--columns", "nme"), ("--drop-columns", "Secret"), ("--drop-columns", "id")]:
        assert changes(*options, code=1) == {}
        assert f'"{options[1]}"' in program.said and f"({options[0]})" in program.said
    assert program.properties() == {"1": {"id": 1, "name": "a"}, "2": {"id": 2, "name": "b"}}


def test_a_dropped_column_is_gone_however_its_feature_is_written(program):
    lines = [
        '{"type":"Feature","id":1,"geometry":%s,"properties":{"a":NaN,"s\\u0065cret":"sesame"}}',
        '{"type":"Feature","id":2,"geometry":%s,"properties":{"secret":"sesame"},"properties":{"a":2}}',
    ]
    program.publish("-", "--drop-columns", "secret,other", stdin="\n".join(it % json.dumps(POINT) for it in lines).encode())
    assert 'it has no column "other"' in program.said
    assert "sesame" not in program.run("consume", "--aoi=0,0,9,49", "--sink", "stdout:", "-e")
    assert program.properties() == {"1": {"a": None}, "2": {"a": 2}}


def test_the_schema_of_geojson_comes_from_the_whole_input(program):
    last = feature(0, size=0.5, never=None, seen="2024-05-01T12:00:00Z", tags=[1])
    schema = program.schema(write(*[feature(n, size=n, never=None) for n in range(1, 3_000)], last))
    assert schema["columns"] == [("size", "float64"), ("never", "null"), ("seen", "timestamp"), ("tags", "json")]
    assert (schema["geometry_type"], schema["crs"]) == ("Point", "EPSG:4326")


def test_a_column_has_the_same_name_in_each_region_and_a_null_has_one(program):
    old, new = (f"Share of the dwellings with district heating, among all dwellings, {year}" for year in [2011, 2021])
    east = {"type": "Point", "coordinates": [9.5, 47]}
    program.publish(write(feature(1, **{new: 21, "closed": None}), feature(2, east, **{old: 11, new: 21, "closed": 1})))
    copies = [program.copy(f"--aoi={aoi}", f"{aoi}.gpkg").iloc[0] for aoi in ["7,46,9,48", "9,46,10,48"]]
    assert "is cut" in program.said
    names = [[name for name, value in copy.items() if name.startswith("Share") and value == 21] for copy in copies]
    assert names[0] == names[1] and len(names[0]) == 1
    assert "closed" in copies[0]
    program.publish(write(feature(1, closed=5)))
    assert program.copy("--aoi=7,46,9,48", "7,46,9,48.gpkg").closed.tolist() == [5]


def test_an_export_is_read_with_its_json(program):
    program.publish(write(feature(1, tags={"a": [1]}, ref="A1"), feature(2, tags=None, ref=10**30 + 1)))
    before = program.properties()
    program.run("export", "e.parquet")
    program.publish("e.parquet", "--id-property", "feature_id")
    assert program.properties() == {id: {**it, "feature_id": id} for id, it in before.items()}


def test_an_index_without_a_name_is_no_property(program):
    table = frame(id=[1, 2, 4, 8])
    table[table.id != 4].to_parquet("t.parquet")
    program.publish("t.parquet")
    assert program.properties()["8"] == {"id": 8}
    assert program.schema("t.parquet")["columns"] == [("id", "int64")]


def test_a_key_of_the_paths_has_one_type(program):
    for id, code in enumerate(["01067", "80331"]):
        Path(f"t/zip={code}").mkdir(parents=True)
        frame(id=[id]).to_parquet(f"t/zip={code}/0.parquet")
    program.publish("t")
    assert [it["zip"] for it in program.properties().values()] == ["01067", "80331"]
    assert program.changes(*Path("t").glob("*/*")) == {}


def test_a_box_does_not_select_in_a_declared_system(program):
    frame(id=[1]).to_crs(2056).set_crs(None, allow_override=True).to_parquet("t.parquet")
    assert program.publish("t.parquet", "--crs", "EPSG:2056", "--bbox=0,0,1,1", code=1)["published"] == 0


def test_a_refused_system_of_geoparquet_names_code_that_works(program):
    frame(4230, id=[1]).to_parquet("t.parquet")
    right = geopandas.read_parquet("t.parquet").to_crs(4326).geometry[0]
    program.publish("t.parquet", code=1)
    eval(re.search(r"in Python with (\S+)", program.said).group(1), {"geopandas": geopandas, "FILE": "t.parquet"})
    program.publish("t.parquet")
    assert program.copy().geometry["1"] == right
