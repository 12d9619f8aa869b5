"""Rows and cells of CSV files that are no plain data. `push` and `pull` show the table that results."""

import json
from pathlib import Path

import geopandas
import pytest
import shapely

POINTS = [shapely.Point(8.5, 47.3), shapely.Point(8.6, 47.3)]


def push(program, content, *options, code=0):
    Path("t.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
    program.run("push", "t.csv", *options, code=code)


def pulled(program):
    said = program.said
    program.run("pull", "copy.gpkg")
    program.said = said
    return geopandas.read_file("copy.gpkg", layer="features").sort_values("id")


@pytest.mark.parametrize("mark", ["NULL", "NA", "None", "\\N", "#N/A"])
@pytest.mark.parametrize("name", ["geometry", "outline"])
def test_a_missing_first_geometry_does_not_make_its_row_the_header(program, mark, name):
    push(program, f"id,name,{name}\nA1,Mill,{mark}\nA2,Ford,POINT (8.5 47.3)\nA3,Weir,POINT (8.6 47.3)\n")
    assert "1 feature without a geometry" in program.said
    copy = pulled(program)
    assert (list(copy.name), list(copy.geometry)) == (["Mill", "Ford", "Weir"], [None, *POINTS])


@pytest.mark.parametrize("name", ["geometry", "outline"])
def test_a_broken_first_geometry_is_an_error_of_its_row(program, name):
    push(program, f"id,name,{name}\nA1,Mill,unknown\nA2,Ford,POINT (8.5 47.3)\nA3,Weir,POINT (8.6 47.3)\n", code=1)
    assert "line 2: the geometry is no valid WKT" in program.said


def test_a_wide_row_above_the_header_is_named(program):
    push(program, "0,Mill,8.4,47.3\nid,name,lon,lat\n1,Ford,8.5,47.3\n")
    assert "skipped as a title" in program.said
    assert "Mill" in program.said
    push(program, "Mills of the canton,,,\nid,name,lon,lat\n1,Ford,8.5,47.3\n")
    assert "skipped" not in program.said


def test_two_missing_coordinates_are_no_geometry_and_one_is_an_error(program):
    push(program, "id,lon,lat\n1,8.5,47.3\n2,NA,NA\n3,NULL,\n")
    assert "2 features without a geometry" in program.said
    assert list(pulled(program).geometry) == [POINTS[0], None, None]
    push(program, "id,lon,lat\n1,8.5,47.3\n2,8.6,NA\n3,,\n", code=1)


@pytest.mark.parametrize(
    "wkt",
    [
        "POINT (8.5 47.3 400)",
        "SRID=4326;LINESTRING(8 47 1,9 47 2e1)",
        "MULTIPOLYGON(((8 47 1,9 47 2,9 48 3,8 47 1)))",
        "GEOMETRYCOLLECTION(POINT(8 47 1),LINESTRING(8 47 1,9 47 2))",
        "POINT Z (8.5 47.3 400)",
    ],
)
def test_heights_need_no_tag_and_arrive_also_as_geojson(program, wkt):
    shape = shapely.from_wkt(wkt.split(";")[-1])
    geojson = json.dumps(shape.__geo_interface__).replace('"', '""')
    for text, options in [(wkt, []), (geojson, []), (geojson, ["--geometry-columns=Geo Shape"])]:
        push(program, f'id;Geo Shape\n1;"{text}"\n', *options)
        assert pulled(program).geometry[0].wkb == shape.wkb


def test_geojson_beside_coordinates_stays_a_property(program):
    push(program, 'id,lon,lat,shape\n1,8.5,47.3,"{""type"": ""Point"", ""coordinates"": [1, 2]}"\n')
    assert list(pulled(program).geometry) == POINTS[:1]


def test_a_row_of_tags_is_skipped_and_one_of_units_is_named(program):
    push(program, "id,lon,lat\n#meta+id,#geo+lon,#geo+lat\n1,8.5,47.3\n2,8.6,47.3\n")
    assert "line 2 of t.csv has tags" in program.said
    assert list(pulled(program).geometry) == POINTS
    push(program, "id,lon,lat\n,degrees_east,degrees_north\n1,8.5,47.3\n2,8.6,47.3\n", code=1)
    assert "remove this row" in program.said


@pytest.mark.parametrize(
    ("row", "options", "expected"),
    [
        ("465.123;5.247.456", ["--decimal-mark=comma"], (465123, 5247456)),
        ("465.123;5.247.456", [], (465123, 5247456)),
        ("465,123;5,247,456", [], (465123, 5247456)),
        ("465.123;5247456", ["--decimal-mark=comma"], (465123, 5247456)),
        ("465.123,5;5.247.456,25", [], (465123.5, 5247456.25)),
        ("465123.125;5247456.5", ["--decimal-mark=comma"], (465123.125, 5247456.5)),
    ],
)
def test_both_coordinates_have_one_decimal_mark(program, row, options, expected):
    push(program, f"id;x;y\n1;{row}\n", "--crs=EPSG:25832", *options)
    assert list(pulled(program).geometry) == [shapely.Point(expected)]


def test_a_coordinate_between_two_decimal_marks_is_refused(program):
    push(program, "id;lon;lat\n1;8.5;47,3\n2;8.125;47\n", code=1)
    assert "line 3" in program.said
    assert "--decimal-mark" in program.said


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_the_line_of_a_row_is_that_of_an_editor(program, end):
    push(program, end.join(["id,name,lon,lat", f'1,"Old{end}Mill",8.5,47.3', "", "2,Ford,east,47.3", "3,Weir,8,47", ""]), code=1)
    assert "line 5:" in program.said


def test_a_row_with_countless_separators_is_refused(program):
    push(program, "id,lon,lat\n" + "1,8.5,47.3\n" * 100 + "2,8.5,47.3" + "," * 2_000_000 + "\n", code=1)
    assert "line 102 has more than 65536 cells" in program.said
