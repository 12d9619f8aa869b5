"""Shapes around a pole get a warning, and those that are closed along it arrive. GEOS judges."""

import json
import math
from pathlib import Path

import pyproj
import pytest
import shapely
from shapely.affinity import translate

from copies import GeoPackage
from regional import feature

LOCAL = "--local=data"
AROUND = "around a pole or around the Earth"
SCENE = [(-140, 76), (-50, 87), (40, 85), (130, 78), (175, 81)]
ORBITS = [((degrees + 180) % 360 - 180, 60 * math.sin(degrees / 60)) for degrees in range(5, 800, 20)]
# The shape and the EPSG code of each.
ROUND_SHAPES = {
    "scene": (shapely.Polygon(SCENE), None),
    "cap": (shapely.Polygon([(-180, -70), (-60, -72), (60, -71), (180, -70)]), None),
    "track": (shapely.LineString(ORBITS), None),
    "ice": (shapely.box(-1.5e6, -4e5, 5e5, 1.8e6), 3413),
    "shelf": (shapely.Point(0, 0).buffer(2e6, 4), 3031),
}
STRAIT = shapely.Polygon([(178, -18), (-178, -18), (-178, -16), (178, -16)])
COAST = [(-70, -63), (-35, -78), (80, -67)]
# Inside the continent, on both sides of ±180, and in a bay within its bounding box.
WINDOWS = {
    "land": shapely.box(-75, -80, -65, -60),
    "east": shapely.box(175, -89, 180, -80),
    "west": shapely.box(-180, -89, -175, -80),
    "bay": shapely.box(-36, -68, -34, -66),
}


def continent(west, east):
    return shapely.Polygon([(east, -85), (east, -90), (west, -90), (west, -85), *COAST])


def write(name, shapes, epsg=None):
    features = [feature(key, shape) for key, shape in shapes.items()]
    crs = {"crs": {"type": "name", "properties": {"name": f"EPSG:{epsg}"}}} if epsg else {}
    Path(name).write_text(json.dumps({"type": "FeatureCollection", **crs, "features": features}))
    return name


def delivered(program, areas, *options):
    """Returns the ids of the features that a new consumer of these areas gets."""
    file = Path("region.gpkg")
    file.unlink(missing_ok=True)
    program.run("consume", LOCAL, "--aoi", areas, f"--sink={file}", "--until-end", *options)
    return GeoPackage(file).read("features").values("geom", "feature_id")


@pytest.mark.parametrize("edges", ["suspect", "cross"])
@pytest.mark.parametrize("name", ROUND_SHAPES)
def test_a_shape_around_the_earth_gets_a_warning_with_its_id_and_the_remedy(program, name, edges):
    shape, epsg = ROUND_SHAPES[name]
    file = write("input.geojson", {"harmless": translate(shapely.box(0, 0, 1, 1), 3e5 if epsg else 0), name: shape}, epsg)

    run = program.run("publish", file, LOCAL, f"--long-edges={edges}", "--report=json")

    run.says(f'1 feature {AROUND}, such as "{name}"', "close a ring along ±180 and the pole")
    assert "--long-edges cross" not in run.said
    assert [(note["kind"], note["detail"]) for note in run.reports[-1]["input_notes"]] == [("round_the_earth", name)]


@pytest.mark.parametrize("edges", ["suspect", "cross"])
def test_a_ring_that_follows_the_remedy_has_no_warning_and_the_right_row(program, copy, edges):
    closed = shapely.Polygon([(-180, 80), *SCENE, (180, 80), (180, 90), (-180, 90)])
    shapes = {"scene": closed, "world": shapely.box(-180, -90, 180, 90)}

    said = program.run("publish", write("input.geojson", shapes), LOCAL, f"--long-edges={edges}").said
    program.run("consume", LOCAL, "--aoi=-180,60,180,90", f"--sink={copy}", "--until-end")

    assert "published 2" in said and "warning" not in said
    row = copy.read("features").values("geom", "feature_id")["scene"]
    assert row.is_valid and row.equals(closed)


def test_the_warning_about_long_edges_names_a_feature_that_its_advice_settles(program):
    file = write("input.geojson", {"scene": ROUND_SHAPES["scene"][0], "strait": STRAIT})

    first = program.run("publish", file, LOCAL, "--long-edges=suspect")
    first.says('1 feature with edges over 180 degrees of longitude, such as "strait"', "--long-edges cross", '"scene"')
    assert "warning" not in program.run("publish", file, LOCAL, "--long-edges=suspect").said, "an unchanged input warns only once"

    advised = program.run("publish", file, LOCAL, "--long-edges=cross").says(AROUND, '"scene"')
    assert "strait" not in advised.said


def test_a_projected_line_around_a_pole_needs_no_warning_because_regions_follow_it(program):
    line = shapely.LineString(shapely.Point(1e5, 0).buffer(2e6, 4).exterior)
    assert "warning" not in program.run("publish", write("input.geojson", {"track": line}, 3031), LOCAL).said
    project = pyproj.Transformer.from_crs(4326, 3031, always_xy=True).transform

    for west, south, north, is_met in [(10, -80, -60, True), (175, -80, -60, True), (-100, -72, -70, False)]:
        window = shapely.box(west, south, west + 10, north)
        projected = shapely.transform(window.segmentize(0.1), project, interleaved=False)
        assert line.intersects(projected) == is_met
        rows = delivered(program, window.wkt, "--clip")
        assert set(rows) == ({"track"} if is_met else set())
        assert all(row.length < 12 for row in rows.values()), "the row is clipped"


ROUNDED_ENDS = [(-179.99999999999994, 180), (-180, 180.00000000000006), (-179.9999995, 179.9999995)]


@pytest.mark.parametrize(("west", "east"), ROUNDED_ENDS)
def test_a_continent_that_misses_180_by_a_rounding_error_is_found_and_clipped_as_a_feature(program, west, east):
    shape = continent(west, east)
    run = program.run("publish", write("input.geojson", {"south": shape}), LOCAL, "--report=json")
    assert run.reports[-1]["long_edges"] == 0 and "warning" not in run.said

    for name, window in WINDOWS.items():
        rows = delivered(program, window.wkt, "--clip")
        assert set(rows) == ({"south"} if shape.intersects(window) else set()), name
        for row in rows.values():
            assert row.symmetric_difference(shape.intersection(window)).area < 1e-4, name


@pytest.mark.parametrize(("west", "east"), ROUNDED_ENDS)
def test_a_continent_that_misses_180_by_a_rounding_error_is_an_area(program, west, east):
    points = {name: window.centroid for name, window in WINDOWS.items()} | {"on the cut": shapely.Point(180, -88)}
    program.run("publish", write("input.geojson", points), LOCAL)

    rows = delivered(program, write("areas.geojson", {"south": continent(west, east)}))

    assert set(rows) == {name for name, point in points.items() if continent(-180, 180).intersects(point)}
    assert "bay" not in rows and "on the cut" in rows


@pytest.mark.parametrize("edges", ["suspect", "cross"])
@pytest.mark.parametrize("near", [179.99997, 179.9999999])
def test_a_ring_that_crosses_close_to_180_is_missed_on_neither_side(program, edges, near):
    ring = [(179, -18), (near, -18), (-near, -18), (-179, -18), (-179, -16), (-near, -16), (near, -16), (179, -16)]
    file = write("input.geojson", {"strait": shapely.Polygon(ring)})

    said = program.run("publish", file, LOCAL, f"--long-edges={edges}").said

    assert ("edges over 180 degrees" in said) == (edges == "suspect")
    for window in [shapely.box(179.4, -17.1, 179.6, -16.9), shapely.box(-179.6, -17.1, -179.4, -16.9)]:
        assert set(delivered(program, window.wkt)) == {"strait"}
