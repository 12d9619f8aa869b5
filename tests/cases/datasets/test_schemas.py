"""Sources that declare their columns, and geometries of all kinds."""

import pytest
import shapely

from copies import GeoPackage
from dataset import parcel
from places import TOPIC
from program import changes, tool

PLACE = ["--store=declared", "--topic", TOPIC]


def test_a_copy_follows_the_order_of_declared_columns_and_keeps_its_keys(dataset, copy):
    dataset.rows = {number * 5: parcel(number, owner="Town") for number in range(1, 9)}
    tool("ogr2ogr", "-preserve_fid", "-lco", "FID=number", "-nln", "whole", "all.gpkg", dataset.write())
    for columns in ["name,size", "name,owner,size", "size,name,owner", "size,owner"]:
        source = GeoPackage(f"{columns}.gpkg")
        tool("ogr2ogr", source, "all.gpkg", "-select", columns, "-nln", TOPIC)
        dataset.program.push(source, *PLACE, *["--allow-schema-change"] * ("name" not in columns))
        dataset.program.pull(copy, *PLACE)
        found, expected = copy.read(TOPIC), source.read(TOPIC)
        assert found.by("number") == expected.by("number")
        if isinstance(copy, GeoPackage):
            assert list(found.columns.items()) == list(expected.columns.items())
        copy.assert_indexed(TOPIC)


@pytest.mark.parametrize(
    "shapes",
    [
        ["POINT Z (8 47 400.25)", "POINT Z (8.1 47 -3)"],
        ["LINESTRING (179.5 10, 180 11)", "GEOMETRYCOLLECTION (POINT (8 47), LINESTRING (8 47, 9 48))", "MULTIPOINT (1 1, 2 2)"],
        ["POLYGON ((8 47, 8 48, 9 48, 9 47, 8 47), (8.25 47.25, 8.5 47.25, 8.5 47.5, 8.25 47.25))"],
    ],
    ids=["heights", "mixed", "clockwise"],
)
def test_geometries_of_another_kind_arrive_exactly(dataset, copy, shapes):
    dataset.pull(copy)
    dataset.rows = {f"p{number}": parcel(number, geom=shapely.from_wkt(it)) for number, it in enumerate(shapes)}
    dataset.push("--allow-schema-change", "--max-delete=100%")
    dataset.program.pull(copy)
    dataset.assert_in(copy)
    copy.assert_indexed(TOPIC)
    dataset.program.run("verify", "--sink", copy)


def test_a_dataset_can_be_emptied_and_filled_again(dataset, copy):
    dataset.pull(copy)
    dataset.program.folder.joinpath("empty.geojson").write_text('{"type":"FeatureCollection","features":[]}')
    dataset.program.push("empty.geojson", *dataset.place.writing, "--max-delete=100%", "--allow-schema-change")
    assert changes(dataset.program.pull(copy)) == (0, 0, 10)
    assert copy.read(TOPIC).rows == []
    dataset.push()
    dataset.program.pull(copy)
    dataset.assert_in(copy)
