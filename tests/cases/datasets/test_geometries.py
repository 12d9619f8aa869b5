"""A copy has the WKB of its source, and a region the features that PostGIS finds."""

import json
import math
import os
from pathlib import Path

import duckdb
import pyarrow.parquet
import pyproj
import pytest
import shapely

from copies import GeoPackage, PostGis
from geometries import GRIDS, Drawing, Shape, wkb_in, wkb_of, write_csv, write_gpkg, write_parquet, write_postgis
from program import changes, tool

STORE = ["--store=store", "--topic=shapes"]
# `tests/long/typed-tables` sets more.
SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1")))
WRITERS = {"parquet": write_parquet, "gpkg": write_gpkg, "csv": write_csv}
FIJI = "POLYGON((179 -17, -179 -17, -179 -16, 179 -16, 179 -17))"
PLACES = {"179.2,-16.6,179.4,-16.4": 1, "-179.4,-16.6,-179.2,-16.4": 1, "15,-17,25,-16": 0, "179.2,-15.9,179.4,-15": 0}


def push(program, rows, source, epsg):
    if source == "postgis":
        database = write_postgis(rows, epsg, PostGis(has_extension=True))
        return program.run("push", database, "--layer=source", "--report=json", *STORE)
    return program.run("push", WRITERS[source](rows, epsg), "--report=json", *STORE)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("source", "epsg"),
    [("parquet", 4326), ("gpkg", 25832), ("csv", 26717), pytest.param("postgis", 25832, marks=pytest.mark.postgis)],
)
def test_a_copy_has_the_wkb_of_its_source(program, copy, source, epsg, seed):
    drawing = Drawing(seed, epsg)
    rows = drawing.rows(150) | {200: drawing.large(8, "ZM"), 201: drawing.large(2, "M"), 202: drawing.large(2, "Z")}
    for _ in range(2):
        pushed = push(program, rows, source, epsg)
        assert {it["kind"] for it in pushed.reports[-1]["input_notes"]} == {"no_geometry"}
        assert "losses" not in program.pull(copy, *STORE)
        assert wkb_in(copy) == wkb_of(rows)
        rows |= drawing.rows(10) | {201: drawing.large(2, "M")}
    program.run("verify", copy)


def test_a_measure_and_an_empty_geometry_are_changes(program, file):
    rows = {1: Shape(2, "M", [[8.0, 47.0, 0.0], [9.0, 47.0, 5.0]]), 2: Shape(2, "M", []), 3: None}
    push(program, rows, "gpkg", 4326)
    rows[1].items[1][2], rows[2], rows[3] = 6.0, None, rows[2]
    assert changes(push(program, rows, "gpkg", 4326).reports[-1]) == (0, 3, 0)
    assert program.run("diff", "--report=json", *STORE).reports[-1]["geometry"] == 3
    program.pull(file, *STORE)
    assert "Geometry: Measured" not in tool("ogrinfo", "-so", "source.gpkg", "source")
    assert "LINESTRING M (8 47 0,9 47 6)" in tool("ogrinfo", "-q", file, "shapes")


def test_a_missing_height_in_geojson_is_nan(program, file):
    line = {"type": "LineString", "coordinates": [[8, 47, 400], [8.1, 47], [8.2, 47, 410]]}
    Path("line.geojson").write_text(json.dumps({"type": "Feature", "id": 1, "properties": {}, "geometry": line}))
    program.push("line.geojson", *STORE)
    program.pull(file, *STORE)
    [(blob,)] = file.query("SELECT geom FROM shapes")
    assert blob.endswith(Shape(2, "Z", [[8.0, 47.0, 400.0], [8.1, 47.0, math.nan], [8.2, 47.0, 410.0]]).wkb)


def test_a_layer_of_curves_keeps_its_type_and_its_index_has_the_arcs(program, copy):
    Path("arcs.csv").write_text('id,WKT\n1,"CURVEPOLYGON M (CIRCULARSTRING M (8 47 1,10 47 2,8 47 1))"\n')
    tool("ogr2ogr", "-nlt", "CURVEPOLYGONM", "-a_srs", "EPSG:4326", "-select", "", "arcs.gpkg", "arcs.csv")
    program.push("arcs.gpkg", *STORE)
    program.pull(copy, *STORE, "--aoi=8.9,47.9,9.1,48.1")
    if isinstance(copy, GeoPackage):
        assert "Geometry: Measured Curve Polygon" in tool("ogrinfo", "-so", copy, "shapes")
        assert "OGRFeature" in tool("ogrinfo", "-q", copy, "shapes", "-spat", 8.9, 47.9, 9.1, 48.1)
        assert ("gpkg_geom_CIRCULARSTRING",) in copy.query("SELECT extension_name FROM gpkg_extensions")
    else:
        assert copy.geometry_column("shapes") == ("CURVEPOLYGONM", 4326)
        assert copy.query("SELECT count(*) FROM shapes") == [(1,)]


@pytest.mark.postgis
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("epsg", GRIDS)
def test_a_region_has_the_features_that_postgis_finds(program, epsg, seed):
    drawing, database = Drawing(seed, epsg), PostGis(has_extension=True)
    rows = drawing.rows(600, [1, 1, 1, 2, 3, 4, 5, 6, 7, 8, 8, 9, 10, 11, 12]) | {
        1000: drawing.large(2, "M"),
        1001: drawing.large(2, ""),
    }
    program.push(write_postgis(rows, epsg, database), "--layer=source", *STORE)
    database.execute("""CREATE TABLE oracle AS SELECT id, ST_CurveToLine(ST_Force2D(geom)) flat, ST_HasArc(geom) has_arc,
        ST_Points(ST_Force2D(geom)) points FROM source WHERE NOT ST_IsEmpty(geom)""")
    kinds = set()
    for number in range(8):
        area = f"SRID={epsg};{drawing.area()}"
        # An arc that only touches the border can miss it by a rounding error.
        found = database.query(f"""SELECT id, ST_Intersects(flat, area) meets, ST_Touches(points, area) touches,
              has_arc AND NOT ST_Intersects(points, area) is_between,
              has_arc AND ST_Intersects(flat, wider) AND NOT ST_Intersects(flat, narrower) is_doubtful
            FROM oracle, (SELECT area, ST_Buffer(area, 1e-7) wider, ST_Buffer(area, -1e-7) narrower
              FROM CAST('{area}' AS geometry) area OFFSET 0) areas""")
        doubtful = {key for key, *_, is_doubtful in found if is_doubtful}
        kinds |= {(touches, is_between) for _, meets, touches, is_between, _ in found if meets}
        copy = GeoPackage(f"region{number % 2}.gpkg")
        program.pull(copy, *STORE, f"--aoi={area}")
        expected = wkb_of({key: rows[key] for key, meets, *_ in found if meets and key not in doubtful})
        assert {key: wkb for key, wkb in wkb_in(copy).items() if key not in doubtful} == expected, area
    assert {(True, False), (False, True)} <= kinds


@pytest.mark.parametrize("epsg", [25832, 26717])
def test_clipping_names_its_losses_and_leaves_whole_features_alone(program, file, epsg):
    west, south, _ = GRIDS[epsg]
    arc = [[west, south, 1.0], [west + 100, south + 100, 2.0], [west + 200, south, 3.0]]
    rows = {1: Shape(8, "M", arc), 2: Shape(8, "M", [[x + 900, y, m] for x, y, m in arc])}
    push(program, rows, "gpkg", epsg)
    # The first arc begins on the border, and its box reaches beyond it.
    area = shapely.Polygon([(west + x, south + y) for x, y in [(0, 0), (1000, 0), (1000, 200), (50, 200), (0, 90)]])
    assert "clipped feature has no measures" in program.pull(file, *STORE, f"--aoi=SRID={epsg};{area}", "--clip")["losses"][0]
    found = wkb_in(file)
    assert found[1] == rows[1].wkb.hex()
    assert shapely.from_wkb(found[2]).length == pytest.approx(50 * math.pi, abs=0.05)


def test_a_transformed_copy_keeps_the_measures_and_the_course_of_an_arc(program, file):
    arc = [[500_000.0, 5_500_000.0, 1.0], [500_100.0, 5_500_100.0, 2.0], [500_200.0, 5_500_000.0, 3.0]]
    push(program, {1: Shape(8, "M", arc)}, "gpkg", 25832)
    assert "arcs are short straight edges" in program.pull(file, *STORE, "--to-crs=EPSG:4326")["losses"][0]
    line = shapely.from_wkb(wkb_in(file)[1])
    assert pyproj.Geod(ellps="WGS84").geometry_length(line) == pytest.approx(100 * math.pi, abs=0.2)
    assert shapely.get_coordinates(line, include_m=True)[[0, 32, -1], 2] == pytest.approx([1, 2, 3])


def test_exports_and_topics_name_what_they_lack(program):
    drawing = Drawing(1, 4326)
    rows = drawing.rows(100) | {200: drawing.large(8, "M")}
    words = ["arcs are short straight edges", "measures (M) are left out", "surfaces are polygons"]
    program.run("push", write_gpkg(rows, 4326), "--local=data").says(*words)
    for name in ["out.parquet", "out.geojson"]:
        program.run("export", name, "--local=data").says(*words)
    exported = dict(duckdb.sql("SELECT feature_id::int, ST_AsWKB(geometry) FROM 'out.parquet'").fetchall())
    program.run("consume", "--local=data", "--aoi=0,40,20,50", "--sink=stream.gpkg", "--until-end")
    consumed = GeoPackage("stream.gpkg").query("SELECT count(*) FROM features")
    assert consumed == [(sum(bool(it and it.items) for it in rows.values()),)]
    assert not any(it and shapely.from_wkb(it).has_m for it in exported.values())
    assert shapely.from_wkb(exported[200]).bounds[2] > 8.5
    program.run("export", "out.gpkg", "--local=data")
    assert dict(GeoPackage("out.gpkg").query("SELECT id, substr(geom, -9) FROM out")) == {
        key: it and it.wkb[-9:] for key, it in rows.items()
    }
    for part in Path("data").rglob("*.parquet"):
        if b"geo" in (pyarrow.parquet.read_metadata(part).metadata or {}):
            shapely.from_wkb(pyarrow.parquet.read_table(part)["geometry"].to_pylist())


@pytest.mark.postgis
def test_a_geography_over_fiji_is_found_there_alone(program):
    database = PostGis()
    database.execute(f"""CREATE EXTENSION postgis; CREATE TABLE source (id int PRIMARY KEY, geom geography(Polygon));
        INSERT INTO source VALUES (1, '{FIJI}'), (2, 'POLYGON((0 80, 120 80, -120 80, 0 80))')""")
    program.push(database, "--layer=source", *STORE)
    program.run("publish", database, "--input-layer=source", "--local=data")
    for number, (box, count) in enumerate([*PLACES.items(), ("50,88,60,89", 1), ("50,70,60,75", 0)]):
        assert program.pull(f"{number}.gpkg", *STORE, f"--aoi={box}")["added"] == count, box
        program.run("export", "stream.geojson", "--local=data", f"--aoi={box}")
        assert len(json.loads(Path("stream.geojson").read_text())["features"]) == count, box
    assert "losses" not in program.pull(database, *STORE)
    assert database.query("SELECT id, geom::text, pg_typeof(geom) FROM shapes ORDER BY 1") == database.query(
        "SELECT id, geom::text, pg_typeof(geom) FROM source ORDER BY 1"
    )
    program.run("verify", database)
    planar = ["--sql=SELECT id, geom::geometry FROM source"]
    program.run("push", database, *planar, *STORE, code=1).says("the edges were geodesic")
    assert "geodesic edges count as straight" in program.pull("all.gpkg", *STORE)["losses"][0]


@pytest.mark.parametrize("source", ["source.gpkg", "source.geojson"])
@pytest.mark.parametrize("epsg", [3832, 3857])
def test_a_projected_polygon_across_the_antimeridian_is_found_on_both_sides(program, source, epsg):
    west = {3832: 3_228_265.0, 3857: 19_926_188.0}[epsg]
    corners = [(0, -1_908_000), (222_000, -1_908_000), (222_000, -1_810_000), (0, -1_810_000), (0, -1_908_000)]
    write_gpkg({1: Shape(3, "", [[[west + x, float(y)] for x, y in corners]])}, epsg)
    tool("ogr2ogr", "-preserve_fid", "source.geojson", "source.gpkg")
    program.push(source, *STORE)
    program.pull("degrees.gpkg", *STORE, "--to-crs=EPSG:4326", "--layer=features")
    program.run("publish", source, "--local=data")
    program.run("consume", "--local=data", "--aoi=-180,-90,180,90", "--sink=stream.gpkg", "--until-end")
    for number, (box, count) in enumerate(PLACES.items()):
        assert program.pull(f"{number}.gpkg", *STORE, f"--aoi={box}")["added"] == count, box
        for copy in ["stream.gpkg", "degrees.gpkg"]:
            assert tool("ogrinfo", "-q", copy, "features", "-spat", *box.split(",")).count("OGRFeature") == count, (copy, box)


@pytest.mark.postgis
def test_a_push_says_which_geometry_column_it_takes(program):
    database = PostGis()
    database.execute("""CREATE EXTENSION postgis;
        CREATE TABLE source (id int PRIMARY KEY, label geometry(Point, 4326), geom geometry(Polygon, 4326))""")
    program.run("push", database, "--layer=source", *STORE).says('column "label"', '["geom"]', "--geometry-columns")
