"""What an input or a file of areas has beside its table is neither lost nor added without a word."""

import json
from pathlib import Path

import geopandas
import pytest
import shapely


def write_parquet(path, **columns):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    geopandas.GeoDataFrame({"id": [1]} | columns, geometry=[shapely.Point(8, 47)], crs=4326).to_parquet(path)


def test_the_folder_of_a_single_file_is_no_column(program):
    for day in ["2026-12-01", "2026-12-02"]:
        write_parquet(f"run={day}/all.parquet")
        report = json.loads(program.run("push", f"run={day}/all.parquet", "--report=json"))
    assert not report["is_new"]
    assert program.schema("run=2026-12-01/all.parquet")["columns"] == [("id", "int64")]


def test_a_dated_folder_above_all_files_is_named(program):
    write_parquet("run=2026-12-01/kind=tree/0.parquet")
    program.run("push", "run=2026-12-01")
    assert "the folder run=2026-12-01 gives all features a property" in program.said


def test_bytes_get_no_warning_in_a_push(program):
    write_parquet("t.parquet", mark=[b"\0"])
    program.run("push", "t.parquet")
    assert "binary" not in program.said


@pytest.mark.parametrize("command", ["push", "publish"])
def test_members_beside_the_properties_are_named(program, command):
    feature = {"type": "Feature", "id": "a", "bbox": [8, 47, 8, 47], "properties": {"a:b": 1}}
    feature["geometry"] = {"type": "Point", "coordinates": [8, 47]}
    program.run(command, "-", stdin=json.dumps(feature).encode())
    assert "members" not in program.said
    item = feature | {"id": "b", "assets": {"data": {"href": "https://example.org/a.tif"}}, "links": []}
    program.run(command, "-", stdin=f"{json.dumps(feature)}\n{json.dumps(item)}".encode())
    assert '1 feature with members beside the properties, such as "assets", "links"' in program.said


@pytest.mark.parametrize("name", ["areas.geojson", "areas.gpkg"])
def test_an_area_without_a_geometry_is_left_out_with_a_warning(program, name):
    write_parquet("t.parquet")
    program.run("push", "t.parquet")
    areas = geopandas.GeoDataFrame({"name": ["Nowhere", "Here"]}, geometry=[None, shapely.box(7, 46, 9, 48)], crs=4326)
    areas.to_file(name)
    assert json.loads(program.run("pull", "copy.gpkg", "--aoi", name, "--report=json"))["added"] == 1
    assert "Nowhere" in program.said
    areas[:1].to_file(f"no-{name}")
    program.run("pull", "copy.gpkg", "--aoi", f"no-{name}", code=2)


def test_the_advice_for_areas_names_no_option_of_an_input(program):
    Path("areas.csv").write_bytes("name;radius_m;lon;lat\nZürich;5000;8,54;47,37\n".encode("cp1252"))
    program.run("pull", "copy.gpkg", "--aoi=areas.csv", code=2)
    assert "iconv" in program.said
    assert "--input-encoding" not in program.said
