"""A copy has the style, the CRS and the rows that its source has, also where these are easy to miss."""

import json
from pathlib import Path

import pytest
import shapely

from copies import GeoPackage, PostGis
from dataset import parcel
from program import tool
from town import Style, edit, qml, write

CUSTOM = "+proj=tmerc +lat_0=47 +lon_0=8.1 +ellps=GRS80 +units=m"


def test_a_copy_shows_the_newest_style_of_a_source_without_a_default(any_town, office):
    parcels = any_town.tables["parcels"]
    parcels.styles = [Style(name, qml(parcels), is_default=False) for name in ["autumn", "spring", "winter"]]
    write(any_town.source, any_town.tables)
    edit(any_town.source, "UPDATE layer_styles SET update_time = '2020-01-01T00:00:00Z' WHERE styleName <> 'spring'")
    any_town.run("push", any_town.source, "--tables=parcels", "--describe")
    any_town.pull(office)
    assert office.query("SELECT styleName FROM layer_styles WHERE useAsDefault") == [("spring",)]


def test_no_style_is_added_that_hides_the_only_one(town, office):
    parcels = town.tables["parcels"]
    parcels.styles = [Style("only", qml(parcels), is_default=False)]
    town.push("--tables=parcels", "--describe")
    town.pull(office)
    assert office.query("SELECT styleName FROM layer_styles") == [("only",)]


def crs_in(file):
    return tool("gdalsrsinfo", "-o", "proj4", file).strip()


@pytest.mark.parametrize(
    "change",
    [
        "UPDATE gpkg_geometry_columns SET srs_id = 0",
        "UPDATE gpkg_contents SET srs_id = -1",
        "UPDATE gpkg_spatial_ref_sys SET organization_coordsys_id = 3857, definition = 'undefined' WHERE srs_id = 2056",
    ],
)
def test_verify_finds_another_crs_in_a_geopackage_and_a_pull_undoes_it(dataset, file, change):
    dataset.pull(file, "--to-crs=EPSG:2056")
    right = crs_in(file)
    edit(file, change)
    dataset.program.run("verify", file, code=1).answers("EPSG:2056")
    dataset.program.run("pull", file).says("its CRS was changed")
    assert crs_in(file) == right
    dataset.program.run("verify", file)


def test_verify_finds_another_crs_in_the_copy_of_a_stream(dataset, copy):
    program, place = dataset.program, ["--local=feed", "--aoi=7,46,10,48", "--sink", copy]
    program.run("publish", dataset.write(), "--local=feed")
    program.run("consume", *place, "--until-end")
    if isinstance(copy, GeoPackage):
        change, declared = "UPDATE gpkg_geometry_columns SET srs_id = 0", "SELECT srs_id FROM gpkg_geometry_columns"
    else:
        change, declared = "SELECT UpdateGeometrySRID('features', 'geom', 4258)", "SELECT Find_SRID('public', 'features', 'geom')"
    edit(copy, change)
    program.run("verify", *place, code=1)
    program.run("verify", *place, "--repair")
    assert copy.query(declared) == [(4326,)]
    program.run("verify", *place)


@pytest.mark.postgis
@pytest.mark.parametrize("has_mixed_dimensions", [False, True])
def test_verify_finds_another_srid_and_a_repair_undoes_it(dataset, has_mixed_dimensions):
    if has_mixed_dimensions:
        dataset.rows["p0"] = parcel(0, geom=shapely.Point(8, 47.5, 400))
        dataset.push()
    database = PostGis(has_extension=True)
    dataset.pull(database)
    database.execute("SELECT UpdateGeometrySRID('parcels', 'geom', 4258)")
    dataset.program.run("verify", database, code=1)
    dataset.program.run("verify", database, "--repair")
    assert database.query("SELECT DISTINCT ST_SRID(geom), Find_SRID('public', 'parcels', 'geom') FROM parcels") == [(4326, 4326)]
    dataset.assert_in(database)


def test_verify_finds_another_definition_of_a_custom_crs(dataset, copy):
    program, place = dataset.program, ["--store=store", "--dataset=custom"]
    tool("ogr2ogr", "-t_srs", CUSTOM, "custom.gpkg", dataset.write())
    program.push("custom.gpkg", *place)
    program.pull(copy, *place)
    program.run("verify", copy)
    is_file = isinstance(copy, GeoPackage)
    table, column = ("gpkg_spatial_ref_sys", "definition") if is_file else ("spatial_ref_sys", "srtext")
    own = "srs_id > 4326" if is_file else "srid = Find_SRID('public', 'custom', 'geom')"
    [right] = copy.query(f"SELECT {column} FROM {table} WHERE {own}")
    edit(copy, f"UPDATE {table} SET {column} = replace({column}, '8.1', '9.1') WHERE {own}")
    program.run("verify", copy, code=1).answers("another definition")
    if not is_file:
        program.run("verify", copy, "--repair", code=1).says("delete that row")
        copy.execute(f"DELETE FROM {table} WHERE {own}")
    program.run("verify", copy, "--repair")
    assert copy.query(f"SELECT {column} FROM {table} WHERE {own}") == [right]


@pytest.mark.postgis
def test_a_filter_ignores_the_padding_of_char_as_postgresql_does(program):
    database, place = PostGis(has_extension=True), ["--store=store", "--dataset=zones"]
    database.execute(
        """CREATE TABLE zones (id int PRIMARY KEY, code char(4) COLLATE "C", name varchar(4) COLLATE "C", label text COLLATE "C",
             geom geometry(Point, 4326) DEFAULT 'POINT(8 47)');
           INSERT INTO zones VALUES (1, 'ab', 'ab', 'ab'), (2, 'abcd', 'ab ', 'abcd '),
             (3, '', '', ' '), (4, 'a b', 'a', 'b'), (5, NULL, NULL, NULL)"""
    )
    program.push(database, "--layer=zones", *place)
    tests = ["code = 'ab'", "'ab ' = code", "code <> 'ab'", "code IN ('ab', '')", "code <= 'ab'", "code BETWEEN '' AND 'a b'"]
    tests += ["code LIKE 'ab'", "code LIKE 'ab__'", "code = label", "name = 'ab'"]
    for test in tests:
        program.run("export", "zones.geojson", "--where", test, *place)
        found = [(feature["id"],) for feature in json.loads(Path("zones.geojson").read_text())["features"]]
        assert found == database.query(f"SELECT id FROM zones WHERE {test} ORDER BY id"), test
