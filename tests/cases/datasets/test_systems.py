"""A release carries any reference system, and compares areas in it."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import duckdb
import geopandas
import geoparquet_validator
import pyproj
import pytest
import shapely

from copies import GeoPackage, PostGis
from geometries import Shape, wkb_in, wkb_of, write_csv, write_gpkg, write_parquet, write_postgis
from program import tool

STORE = ["--store=store", "--topic=shapes"]
CUSTOM = "+proj=tmerc +lat_0=46.5 +lon_0=7.25 +k=1 +x_0=2000 +y_0=3000 +ellps=bessel +units=m"
SYSTEMS = {
    "nad27": ("EPSG:4267", -100.0, 40.0),
    "custom": (CUSTOM, 2_500.0, 3_500.0),
    "compound": ("EPSG:25832+7837", 500_000.0, 5_500_000.0),
    "mollweide": ("ESRI:54009", 800_000.0, 5_000_000.0),
    "site": ('LOCAL_CS["Mine grid",UNIT["metre",1]]', 10.0, 20.0),
}


def points(*places):
    return {key: Shape(1, "", [[float(x), float(y)]]) for key, (x, y) in enumerate(places, 1)}


def system_by_gdal(table, layer):
    """Returns the system that `ogrinfo` reports."""
    url = urlsplit(str(table))
    name = f"PG:host={url.hostname} port={url.port} user={url.username} dbname={url.path[1:]}" if url.port else table
    text = tool("ogrinfo", "-ro", "-so", name, layer)
    return pyproj.CRS(text.split("Layer SRS WKT:\n")[1].split("\nData axis")[0])


def redefine(path, wkt, code=("NONE", 100_000)):
    with closing(sqlite3.connect(path)) as database, database:
        database.execute(
            """UPDATE gpkg_spatial_ref_sys SET definition = ?, organization = ?, organization_coordsys_id = ?
               WHERE srs_id = (SELECT srs_id FROM gpkg_geometry_columns)""",
            [wkt, *code],
        )


@pytest.mark.parametrize("name", SYSTEMS)
def test_a_copy_has_the_system_of_its_source(program, copy, name):
    crs, x, y = SYSTEMS[name]
    rows = points((x, y), (x + 1, y), (x + 5, y))
    program.push(write_gpkg(rows, crs), *STORE)
    assert "losses" not in program.pull(copy, *STORE)
    assert wkb_in(copy) == wkb_of(rows)
    expected = system_by_gdal("source.gpkg", "source")
    assert (found := system_by_gdal(copy, "shapes")).equals(expected) and found.name == expected.name
    # The copy is a source with the same system.
    layer = ["--layer=shapes"] if isinstance(copy, PostGis) else []
    program.push(copy, *layer, "--store=store", "--topic=again")
    program.pull("again.gpkg", "--store=store", "--topic=again")
    assert system_by_gdal("again.gpkg", "again").equals(expected)
    write_gpkg(
        {1: Shape(3, "", [[list(it) for it in shapely.box(x - 1, y - 1, x + 1, y + 1).exterior.coords]])}, crs, "area.gpkg"
    )
    program.pull(copy, "--aoi=area.gpkg")
    assert wkb_in(copy).keys() == {1, 2}
    program.run("verify", copy)


@pytest.mark.parametrize("name", ["nad27", "custom", "compound", "mollweide"])
def test_geoparquet_passes_its_system_on(program, file, name):
    crs, x, y = SYSTEMS[name]
    program.push(write_parquet(points((x, y)), crs), *STORE)
    assert "losses" not in program.pull(file, *STORE)
    assert system_by_gdal(file, "shapes").equals(crs)
    assert "undefined" not in program.run("export", "out.parquet", "--to-crs=source", *STORE).said
    assert geopandas.read_parquet("out.parquet").crs.equals(crs)


def test_only_what_needs_a_transformation_is_refused(program, file):
    program.push(write_gpkg(points((-100, 40), (-90, 40)), 4267), *STORE)
    program.push(write_gpkg(points((-100, 40), (-90, 41)), 4267), *STORE)
    status = program.run("status", "--report=json", *STORE).reports[-1]
    assert (status["crs"], status["extent"]) == ("EPSG:4267", None)
    assert program.run("diff", "--report=json", "--output=diff.parquet", *STORE).reports[-1]["changed"] == 1
    assert geopandas.read_parquet("diff.parquet").crs.to_epsg() == 4267
    program.run("diff", "--output=diff.html", *STORE, code=2).says("EPSG:4267", ".parquet")
    program.run("export", "out.parquet", *STORE, code=2).says("EPSG:4267", "--to-crs source")
    program.run("export", "out.parquet", "--to-crs=EPSG:4267", *STORE)
    program.run("pull", file, "--to-crs=EPSG:4326", *STORE, code=2).says("--to-crs source")
    Path("AREAS").write_text(shapely.to_geojson(shapely.box(-101, 39, -99, 41)))
    command = "ogr2ogr -t_srs EPSG:4267 own.gpkg AREAS"
    program.run("pull", file, "--aoi=AREAS", *STORE, code=2).says(command)
    tool(*command.split())
    assert program.pull(file, "--aoi=own.gpkg", *STORE)["added"] == 1
    assert program.pull(file, "--aoi=SRID=0;POLYGON((-91 40, -89 40, -90 42, -91 40))")["deleted"] == 1
    program.run("push", "source.gpkg", "--local=data", code=1).says("topic", "ogr2ogr -t_srs EPSG:4326")
    program.run("rollback", 1, *STORE)
    assert program.pull(file)["changed"] == 1


def test_another_custom_system_is_a_change_of_the_schema(program):
    rows = points((2_500, 3_500))
    program.push(write_gpkg(rows, CUSTOM), *STORE)
    redefine("source.gpkg", pyproj.CRS(system_by_gdal("source.gpkg", "source")).to_wkt("WKT1_GDAL", pretty=True))
    assert not program.push("source.gpkg", *STORE)["is_new"]
    program.run("push", write_gpkg(rows, CUSTOM.replace("7.25", "7.5")), *STORE, code=1).says("the coordinates were in")
    program.run("export", "out.parquet", "--to-crs=source", *STORE).says("GeoParquet needs PROJJSON")
    assert geopandas.read_parquet("out.parquet").crs is None


@pytest.mark.parametrize(
    ("crs", "version", "code"),
    [(25832, "WKT1_ESRI", 25832), (2223, "WKT1_ESRI", 2223), (5514, "WKT1_ESRI", 5514), ("OGC:CRS84", "WKT1_GDAL", 4326)],
)
def test_a_code_is_recognised_from_its_wkt(program, file, crs, version, code):
    x, y = {25832: (5e5, 55e5), 2223: (7e5, 9e5), 5514: (-74e4, -104e4), 4326: (8, 47)}[code]
    redefine(write_gpkg(points((x, y)), 2056), pyproj.CRS(crs).to_wkt(version))
    program.push("source.gpkg", *STORE)
    program.pull(file, *STORE)
    assert file.geometry_column("shapes")[1] == code


def test_a_prj_file_names_the_system_of_a_csv_file(program):
    assert program.run("schema", write_csv(points((5e5, 55e5)), 25832), "--report=json").reports[-1]["crs"] == "EPSG:25832"
    write_csv(points((139.7, 35.7)), 4301)
    program.run("publish", "source.csv", "--local=data")
    program.run("export", "out.geojson", "--local=data")
    [feature] = json.loads(Path("out.geojson").read_text())["features"]
    expected = pyproj.Transformer.from_crs(4301, 4326, always_xy=True).transform(139.7, 35.7)
    assert feature["geometry"]["coordinates"] == pytest.approx(expected, abs=1e-4)


@pytest.mark.parametrize(("srs_id", "place", "copied"), [(0, (8, 47), 4326), (0, (5e5, 55e5), 0), (-1, (8, 47), -1)])
def test_an_undefined_system_is_named(program, file, srs_id, place, copied):
    with closing(sqlite3.connect(write_gpkg(points(place), None))) as database, database:
        database.execute("UPDATE gpkg_geometry_columns SET srs_id = ?", [srs_id])
    program.run("push", "source.gpkg", *STORE).says("undefined", "--crs")
    program.pull(file, *STORE)
    assert file.geometry_column("shapes")[1] == copied
    assert not program.push("source.gpkg", *STORE)["is_new"]


@pytest.mark.postgis
def test_postgis_names_its_systems_by_its_own_numbers(program, file):
    database = PostGis(has_extension=True)
    write_postgis(points((7e5, 9e5)), 900_914, database)
    database.execute(
        "INSERT INTO spatial_ref_sys SELECT 900914, NULL, NULL, srtext, proj4text FROM spatial_ref_sys WHERE srid = 2223"
    )
    program.push(database, "--layer=source", *STORE)
    program.pull(file, *STORE)
    assert file.geometry_column("shapes")[1] == 2223
    database.execute("INSERT INTO source VALUES (2, 'SRID=4326;POINT(8 47)')")
    program.run("push", database, "--layer=source", *STORE, code=1).says("ST_Transform(geom, 900914)", "--sql")
    for srid, expected in [(102_100, "EPSG:3857"), (900_913, "EPSG:3857"), (0, "an undefined system")]:
        write_postgis(points((7e5, 9e5)), srid, database)
        program.push(database, "--layer=source", "--allow-schema-change", *STORE)
        assert program.run("status", "--report=json", *STORE).reports[-1]["crs"] == expected
    program.pull(database, *STORE)
    assert database.geometry_column("shapes") == ("GEOMETRY", 0)


@pytest.mark.newest_gdal
def test_an_export_in_a_projected_system_opens_everywhere(program):
    program.push(write_gpkg(points((2_600_000, 1_200_000)) | {2: Shape(3, "", []), 3: None}, 2056), *STORE)
    program.run("export", "out.parquet", "--to-crs=source", *STORE)
    assert pyproj.CRS(duckdb.sql("SELECT ST_CRS(geometry) FROM 'out.parquet'").fetchall()[0][0]).equals(2056)
    assert geopandas.read_parquet("out.parquet").crs.equals(2056)
    outcomes = geoparquet_validator.check("out.parquet")["outcomes"]
    assert not [it for it in outcomes if it["status"] == "fail" and "distribution" not in it["id"]]
    assert any(it["status"] == "pass" and "crs" in it["id"] for it in outcomes)
    assert tool("gdalsrsinfo", "-o", "epsg", "out.parquet").strip() == "EPSG:2056"


@pytest.mark.parametrize(
    ("source", "target", "place"),
    [(23030, 23031, (7e5, 45e5)), (3003, 3004, (175e4, 48e5)), (28355, 7855, (32e4, 581e4)), (21781, 4149, (6e5, 2e5))],
)
def test_a_direct_way_between_two_systems_is_that_of_proj(program, file, source, target, place):
    program.push(write_gpkg(points(place), source), *STORE)
    program.pull(file, *STORE, f"--to-crs=EPSG:{target}")
    expected = pyproj.Transformer.from_crs(source, target, always_xy=True).transform(*place)
    assert shapely.from_wkb(wkb_in(file)[1]).coords[0] == pytest.approx(expected, abs=1e-7 if target == 4149 else 0.01)


@pytest.mark.parametrize("area", ["area.gpkg", "area.shp", "area.geojson"])
def test_points_on_the_border_are_inside(program, file, area):
    x, y = -740_000, -1_040_000
    ring = [[float(x + east), float(y + north)] for east, north in [(0, 0), (8_000, 0), (0, 8_000), (0, 0)]]
    write_gpkg({1: Shape(3, "", [ring])}, 5514, "triangle.gpkg")
    tool("ogr2ogr", area, "triangle.gpkg")
    border = [place for at in range(0, 8_000, 500) for place in [(x + at, y), (x, y + at + 1), (x + at, y + 8_000 - at)]]
    write_gpkg(points(*border, (x + 9, y - 0.01), (x - 0.01, y + 9), (x + 4_000, y + 4_000.01)), 5514)
    program.push("source.gpkg", *STORE)
    for options in [[f"--aoi={area}"], ["--clip"]]:
        program.pull(file, *STORE, *options)
        assert sorted(wkb_in(file)) == list(range(1, len(border) + 1))
    tool("ogr2ogr", "-preserve_fid", "source.geojson", "source.gpkg")
    program.run("publish", "source.geojson", "--local=data")
    for name, options in [("whole.gpkg", []), ("clipped.gpkg", ["--clip"])]:
        program.run("consume", "--local=data", f"--aoi={area}", f"--sink={name}", "--until-end", *options)
        assert GeoPackage(name).query("SELECT count(*) FROM features") == [(len(border),)]


def test_an_area_in_the_same_datum_is_not_shifted(program, file):
    place = pyproj.Transformer.from_crs(23030, 23031).transform
    program.push(write_gpkg(points(place(700_000.1, 4_500_500), place(699_999.9, 4_500_500)), 23031), *STORE)
    program.pull(file, *STORE, f"--aoi=SRID=23030;{shapely.box(7e5, 45e5, 701e3, 4_501e3)}")
    assert list(wkb_in(file)) == [1]


def test_degrees_are_noticed_where_a_geopackage_has_only_the_code(program):
    square = Shape(3, "", [[list(it) for it in shapely.box(8.0, 47.0, 9.0, 48.0).exterior.coords]])
    redefine(write_gpkg({1: square}, 25832), "undefined", ("EPSG", 25832))
    for command in [["push", "source.gpkg", *STORE], ["publish", "source.gpkg", "--local=data"]]:
        program.run(*command, code=1).says("look like degrees")
    program.run("pull", "copy.gpkg", "--aoi=source.gpkg", *STORE, code=2).says("look like degrees")


@pytest.mark.parametrize(
    ("crs", "place", "area"), [(25832, (5e5, 55e5), 4258), (5070, (0, 2e6), 4269), (3035, (43e5, 32e5), 4258)]
)
def test_an_area_far_beyond_the_projection_has_all_features(program, file, crs, place, area):
    program.push(write_gpkg(points(place), crs), *STORE)
    ring = "-179 -80, -90 -80, 0 -80, 90 -80, 179 -80, 179 80, 90 80, 0 80, -90 80, -179 80, -179 -80"
    assert program.pull(file, *STORE, f"--aoi=SRID={area};POLYGON(({ring}))")["added"] == 1


def test_an_existing_layer_keeps_the_number_of_its_system(program, file):
    rows = {1: Shape(1, "Z", [[5e5, 55e5, 100.0]])}
    program.push(write_gpkg(rows, 25832), *STORE)
    program.pull(file, *STORE)
    program.push(write_gpkg(rows, "EPSG:25832+7837"), *STORE)
    assert "does not name their datum" in program.pull(file)["losses"][0]
    assert file.geometry_column("shapes")[1] == 25832
    program.pull(file, "--to-crs=source")
    assert system_by_gdal(file, "shapes").equals("EPSG:25832+7837")


@pytest.mark.parametrize(
    ("code", "old", "new"),
    [(25832, "500000", "400000"), (25832, 'AUTHORITY["EPSG","25832"]', 'AUTHORITY["SR-ORG","6842"]')],
)
def test_an_edited_definition_does_not_count_as_its_code(program, file, code, old, new):
    wkt = pyproj.CRS(code).to_wkt("WKT1_GDAL").replace(old, new).replace('"central_meridian",9', '"central_meridian",10')
    write_csv(points((5e5, 55e5)), code)
    Path("source.prj").write_text(wkt)
    program.push("source.csv", *STORE)
    program.pull(file, *STORE)
    assert file.query("SELECT definition, srs_id > 900000 FROM gpkg_spatial_ref_sys JOIN gpkg_contents USING (srs_id)") == [
        (wkt, 1)
    ]


def test_an_arc_around_a_pole_is_found_near_it(program, file):
    circle = Shape(8, "", [[-70_000.0, 71_000.0], [70_000.0, -71_000.0], [-70_000.0, 71_000.0]])
    program.push(write_gpkg({1: Shape(10, "", [circle])}, 3031), *STORE)
    assert program.pull(file, *STORE, "--aoi=10,-89.9,20,-89.5")["added"] == 1
