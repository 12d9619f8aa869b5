"""Input as other tools write it ends right, or is refused with its cause."""

import json
import math
from pathlib import Path
from xml.etree import ElementTree

import pytest
import shapely

from copies import GeoPackage, PostGis
from listener import StoreLine, Stream, by_id, listening, padded, point, published_events, table_of
from program import wait_until
from regional import feature
from web_service import web_service

LOCAL = "--local=data"
CONSUME = ["consume", LOCAL, "--until-end"]
NO_DATA = -1.7976931348623157e308


def write(*features, name="input.geojson", **members):
    Path(name).write_text(json.dumps({"type": "FeatureCollection", **members, "features": features}))
    return name


def crs(code):
    return {"type": "name", "properties": {"name": f"EPSG:{code}"}}


AMBIGUOUS = {
    "zone": shapely.Polygon([(175, 50), (-172, 50), (-172, 60), (175, 60)]),
    "ferry": shapely.LineString([(178, -17), (-178, -17)]),
    "ring": shapely.Polygon([(-140, -76), (-50, -87), (40, -85), (130, -78)]),
    "open cap": shapely.Polygon([(-180, -70), (-60, -72), (60, -71), (180, -70)]),
}
CLEAR = {
    "world": shapely.box(-180, -90, 180, 90),
    "world from 0": shapely.box(0, -90, 360, 90),
    "tropics": shapely.box(-180, -23, 180, 23),
    "cap": shapely.Polygon([(-180, 80), (-60, 86), (60, 78), (180, 80), (180, 90), (-180, 90)]),
    "sector": shapely.Polygon([(-170, 80), (0, 80), (170, 80), (170, 90), (-170, 90)]),
    "beyond": shapely.box(175, 50, 188, 60),
}


def test_only_an_edge_that_can_be_read_both_ways_is_rejected(program):
    file = write(*(feature(*it) for it in (AMBIGUOUS | CLEAR).items()))

    run = program.run("publish", file, LOCAL, code=1)

    run.says("from longitude 175 to -172", "short way", "long way", "--long-edges cross", '"suspect"')
    assert set(table_of(program, LOCAL)) == set(CLEAR)
    for reading in ["suspect", "cross"]:
        program.run("publish", file, f"--local={reading}", f"--long-edges={reading}")


@pytest.mark.postgis
def test_projected_shapes_and_geographies_across_180_or_around_a_pole_are_not_ambiguous(program):
    source = PostGis(has_extension=True)
    source.execute("""CREATE TABLE pacific AS SELECT 1 id,
        ST_MakeEnvelope(3.1e6, -1e5, 3.6e6, 1e5, 3832)::geometry(Polygon, 3832);
        CREATE TABLE shelf AS SELECT 2 id, ST_Buffer(ST_Point(0, 0, 3031), 2e6)::geometry(Polygon, 3031) geom;
        CREATE TABLE globe (id int, geom geography);
        INSERT INTO globe VALUES (3, 'LINESTRING(178 -17, -178 -17)'), (4, 'POLYGON((0 80, 120 80, -120 80, 0 80))')""")
    for table in ["pacific", "shelf", "globe"]:
        program.run("publish", source, f"--input-layer={table}", "--id-property=id", LOCAL)
    assert set(table_of(program, LOCAL)) == set("1234")


def test_half_of_an_emoji_becomes_the_replacement_character(program, file):
    program.run("publish", write(point("a", label="Flood \ud83c", note="🌊")), LOCAL).says("U+FFFD")
    with listening(program, LOCAL) as listener:
        listener.put(point("b", label="\udf0a Flood")).is_durable()
    program.run("publish", write(point("c", label="Flood \ud83c", secret="\ud83c")), LOCAL, "--drop-columns=secret")

    program.run(*CONSUME, "--aoi=0,0,4,4", f"--sink={file}")

    assert file.read("features").values("label", "feature_id") == {"a": "Flood �", "b": "� Flood", "c": "Flood �"}


@pytest.mark.parametrize("source", ["geojson", pytest.param("postgis", marks=pytest.mark.postgis)])
def test_a_height_that_means_no_data_is_left_out(program, source):
    positions = [[8, 47, 410], [8.5, 47, NO_DATA], [9, 47, 412]]
    if source == "geojson":
        source = write(point("1") | {"geometry": {"type": "LineString", "coordinates": positions}})
    else:
        source = PostGis(has_extension=True)
        source.execute(f"""CREATE TABLE pipes (id int PRIMARY KEY, geom geometry(LineStringZ, 4326));
            INSERT INTO pipes VALUES (1, 'LINESTRING Z (8 47 410, 8.5 47 {NO_DATA}, 9 47 412)')""")
    expected = [[8, 47, 410], [8.5, 47], [9, 47, 412]]

    program.run("publish", source, LOCAL).says("below -1e38")
    program.push(source, "--store=store", "--dataset=pipes")

    assert table_of(program, LOCAL)["1"]["geometry"]["coordinates"] == expected
    program.run("export", "out.geojson", "--store=store", "--dataset=pipes")
    assert json.loads(Path("out.geojson").read_text())["features"][0]["geometry"]["coordinates"] == expected


@pytest.mark.postgis
def test_a_circle_of_a_few_metres_in_degrees_stays_round(program):
    source, radius = PostGis(has_extension=True), 0.00003
    ring = ", ".join(f"{8 + x * radius} {47 + y * radius}" for x, y in [(1, 0), (0, 1), (-1, 0), (0, -1), (1, 0)])
    source.execute(f"CREATE TABLE wells AS SELECT 1 id, 'SRID=4326;CURVEPOLYGON(CIRCULARSTRING({ring}))'::geometry geom")
    program.run("publish", source, "--id-property=id", LOCAL)
    area = shapely.geometry.shape(table_of(program, LOCAL)["1"]["geometry"]).area
    assert area == pytest.approx(math.pi * radius**2, rel=0.001)


@pytest.mark.parametrize("place", ["geometry", "collection", "option"])
def test_areas_with_the_code_0_have_no_crs(program, place):
    program.run("publish", write(point("in"), point("out", 9, 9)), LOCAL)
    area = feature("west", shapely.box(0, 0, 4, 4))
    area["geometry"] |= {"crs": crs(0)}
    areas = {"geometry": area, "collection": {"type": "FeatureCollection", "crs": crs(0), "features": [area]}}
    Path("areas.geojson").write_text(json.dumps(areas.get(place)))

    lines = program.run(
        *CONSUME, "--sink=stdout:", "--aoi", json.dumps(area["geometry"]) if place == "option" else "areas.geojson"
    )

    assert [line["id"] for line in lines.reports] == ["in"]


def test_a_file_of_headers_can_have_a_byte_order_mark(program):
    program.run("publish", write(point("a")), LOCAL)
    Path("headers").write_text("X-Key: hush\r\n", encoding="utf-8-sig")
    with web_service() as service:
        program.run(*CONSUME, "--aoi=0,0,4,4", f"--sink={service.url}", "--sink-header-file=headers")
    assert [request.headers["X-Key"] for request in service.requests] == ["hush"]


def test_a_filter_without_a_match_is_not_reported_as_an_empty_area(program):
    program.run("publish", write(point("a", r=1)), LOCAL)
    run = program.run(*CONSUME, "--aoi=0,0,4,4", "--sink=a.gpkg", "--where=r = 9")
    assert "no feature in the areas matches the filter" in run.said and "WEST,SOUTH" not in run.said
    assert GeoPackage("a.gpkg").query("SELECT * FROM features") == []


def test_a_listener_names_a_slash_and_a_compression_and_takes_an_empty_id_for_none(program):
    with listening(program, LOCAL) as listener:
        listener.ask("PUT", "/features/a", point("")).is_durable()
        listener.put(point("b/")).is_durable()
        listener.ask("DELETE", "/features/a/").is_problem(400, "ends with a slash")
        refusal = listener.put(point("c"), {"Content-Encoding": "br"}).is_problem(415, "compression")
        assert refusal.headers["Accept-Encoding"] == "gzip"
    assert table_of(program, LOCAL) == by_id(point("a"), point("b/"))


@pytest.mark.kafka
def test_an_abandoned_upload_does_not_undo_a_deletion_at_another_listener(program):
    Stream(program, has_bucket=True)
    with StoreLine(program) as line, listening(line.program, "--metrics=0") as slow, listening(program) as other:
        with line.away("still"):
            call = slow.begin(padded("a", 300_000))
            wait_until(lambda: line.missed_bodies)
            call.socket.shutdown(1)
            call.wait_for_close()
            other.delete("a").is_durable()
        assert wait_until(lambda: published_events(slow.run)) == {"failed": 1}
    assert table_of(program) == {}


def test_a_load_test_refuses_what_it_cannot_do_and_takes_any_group_name(program):
    for option in ["--features=100000000", "--rate=1e-300"]:
        program.run("load", LOCAL, option, code=2).says(option.split("=")[0])

    small = [LOCAL, "--rate=5", "--duration=1s", "--large=0", "--report=json"]
    program.run("load", *small, "--group=-west")
    group = "--group=a]]>\x01"
    program.run(*CONSUME, "--topic=geoclaim-load", "--aoi=0,0,4,4", "--sink=a.gpkg", group)
    program.run("load", *small, "--consumers=0", group, "--patience=1s", "--plot=lag.svg", code=1)
    assert "a]]>" in "".join(ElementTree.parse("lag.svg").getroot().itertext())
