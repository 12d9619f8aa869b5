"""Areas as people bring them: neighbours, detailed districts with a buffer, and files that need a hint."""

import json
import math
from pathlib import Path
from random import Random

import pyproj
import pytest
import shapely
from shapely.affinity import affine_transform

from copies import GeoPackage
from regional import feature
from seeds import seeds

LOCAL = "--local=data"
CONSUME = ["consume", LOCAL, "--sink=copy.gpkg", "--until-end"]


def write(name, shapes, **properties):
    features = [feature(key, shape, **properties) for key, shape in shapes.items()]
    Path(name).write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return name


def copied(column="geom"):
    return GeoPackage("copy.gpkg").read("features").values(column, "feature_id")


def clipped(program, command, shapes, areas):
    source, options = write("input.geojson", shapes), ["--aoi", write("areas.geojson", areas), "--clip"]
    if command == "consume":
        program.run("publish", source, LOCAL)
        program.run(*CONSUME, *options)
        return copied()
    program.push(source, "--store=store", "--dataset=features")
    program.pull("copy.gpkg", "--store=store", *options)
    return GeoPackage("copy.gpkg").read("features").values("geom")


def rounded(shape, decimals):
    return shapely.transform(shape, lambda positions: positions.round(decimals))


@pytest.mark.parametrize("command", ["consume", "pull"])
def test_a_field_along_the_border_of_two_areas_is_one_valid_polygon(program, command):
    border = [(8.8491597, 47.0040045), (8.849557, 47.0246779), (8.8530309, 47.0404873), (8.8470878, 47.0610849)]
    field, west, east = (shapely.Polygon([(x, 47.0040045), *border, (x, 47.0610849)]) for x in [8.8, 8.79, 8.9])
    found = clipped(program, command, {"field": field}, {"east": rounded(east, 5), "west": rounded(west, 5)})
    [polygon] = shapely.get_parts(found["field"])
    assert polygon.is_valid and not polygon.interiors
    assert polygon.area == pytest.approx((field & (rounded(east, 5) | rounded(west, 5))).area, rel=1e-7)


def neighbourhood(random):
    """Returns some neighbouring areas that fill the unit square, and awkward polygons that reach beyond it."""

    def blob():
        x, y = random.random(), random.random()
        rays = [(step * math.tau / 9, random.uniform(0.1, 0.7)) for step in range(9)]
        return shapely.Polygon([(x + reach * math.cos(angle), y + reach * math.sin(angle)) for angle, reach in rays])

    border = [(random.uniform(0.4, 0.6), step / 7) for step in range(8)]
    west, east = (shapely.Polygon([(x, 0), *border, (x, 1)]) for x in [0, 1])
    square, enclave = shapely.box(0, 0, 1, 1), blob()
    halves = [shapely.box(0, 0, 0.5, 1), shapely.box(0.5, 0, 1, 1)]
    areas = random.choice([[west, east], [west, east], [square - enclave, square & enclave], halves, [square]])
    field = shapely.Polygon([(-0.1, 0), *border, (-0.1, 1)])
    crack = blob().exterior.buffer(10 ** random.uniform(-9, -6), join_style="mitre")
    return areas, [field, field & blob(), blob() - field, blob() ^ blob(), blob() - crack, blob() | crack, enclave, blob()]


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize("command", ["consume", "pull"])
def test_random_valid_polygons_are_clipped_to_valid_ones_with_the_right_area(program, command, seed):
    random, areas, shapes, expected = Random(seed), {}, {}, {}
    for cell in range(72):
        size = 10 ** random.uniform(-2.5, 0.9)
        place = [size, 0, 0, size, cell % 12 * 25 - 150 + random.random(), cell // 12 * 25 - 70 + random.random()]
        neighbours, polygons = neighbourhood(random)
        decimals = random.choice([5, 6, 7, 12])
        neighbours = [rounded(affine_transform(area, place), decimals) for area in neighbours]
        if not all(area.is_valid for area in neighbours):
            continue
        areas |= {f"{cell}.{number}": area for number, area in enumerate(neighbours)}
        for number, polygon in enumerate(polygons):
            shape = rounded(affine_transform(polygon, place), random.choice([7, 9, 12]))
            if shape.is_valid and shape.area > 0:
                shapes[f"{cell}.{number}"] = shape
                expected[f"{cell}.{number}"] = shape & shapely.union_all(neighbours), max(1e-9, size * 2e-7)

    found = clipped(program, command, shapes, areas)
    assert len(found) > 400
    assert {name: shapely.is_valid_reason(shape) for name, shape in found.items() if not shape.is_valid} == {}
    for name, (part, step) in expected.items():
        assert found.get(name, shapely.Polygon()).area == pytest.approx(part.area, abs=2 * step * part.length), name


@pytest.mark.parametrize("latitude", [47, -78])
def test_the_buffer_of_a_detailed_district_selects_all_within_it_and_can_clip(program, latitude):
    random, projection = Random(0), pyproj.Proj(proj="aeqd", lon_0=8, lat_0=latitude, ellps="WGS84")
    angles = [step * math.tau / 6_000 for step in range(6_000)]
    rays = [(angle, 15_000 + 3_000 * math.sin(7 * angle) + random.uniform(0, 60)) for angle in angles]
    district = shapely.Polygon([(reach * math.cos(angle), reach * math.sin(angle)) for angle, reach in rays])

    def in_degrees(shape):
        return shapely.transform(shape, lambda x, y: projection(x, y, inverse=True), interleaved=False)

    shapes = {"country": shapely.box(0, latitude - 2, 16, latitude + 2)}
    for number, angle in enumerate(angles[::20]):
        way = shapely.shortest_line(district, shapely.Point(24_000 * math.cos(angle), 24_000 * math.sin(angle)))
        shapes |= {f"near {number}": in_degrees(way.interpolate(5_000)), f"far {number}": in_degrees(way.interpolate(5_055))}
    program.run("publish", write("input.geojson", shapes), LOCAL)
    program.run(*CONSUME, "--clip", "--aoi", write("areas.geojson", {"district": in_degrees(district)}, buffer_m=5_000))

    found = copied()
    assert found.keys() == {name for name in shapes if not name.startswith("far")}
    # Clipping gives up above 4,000 polygons, so this also limits the cost of the buffer.
    assert {name for name, shape in shapes.items() if found["country"].intersects(shape)} == found.keys()


def test_the_buffer_of_a_plain_area_keeps_the_digest_of_the_release(program):
    program.run("publish", write("input.geojson", {"country": shapely.box(0, 40, 20, 50)}), LOCAL)
    area = shapely.GeometryCollection([shapely.box(8, 47, 8.001, 48), shapely.Point(10, 46)])
    program.run(*CONSUME, "--clip", "--aoi", write("areas.geojson", {"district": area}, buffer_m=5_000))
    assert copied("clipped_to") == {"country": "56f80ab19467e50f"}


def test_the_hint_for_a_district_with_its_centre_works(program):
    centre = shapely.Point(8.5, 47.4)
    program.run("publish", write("input.geojson", {"hall": centre}), LOCAL)
    areas = [feature("relation/1", shapely.box(8, 47, 9, 48), boundary="administrative"), feature("node/2", centre)]
    Path("areas.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": areas}))
    program.run(*CONSUME, "--aoi=areas.geojson", code=2).says("node/2", "radius_m", "or leave the feature out", "--aoi-where")
    program.run(*CONSUME, "--aoi=areas.geojson", "--aoi-where=boundary IS NOT NULL")
    assert copied().keys() == {"hall"}


def test_both_hints_for_an_area_with_a_long_edge_work(program):
    program.run("publish", write("input.geojson", {"alps": shapely.Point(8, 47), "adak": shapely.Point(-177, 52)}), LOCAL)
    refused = program.run(*CONSUME, "--aoi=POLYGON((-25 35,170 35,170 75,-25 75,-25 35))", code=2)
    refused.says("add a position in between", "write -175 as 185")
    program.run(*CONSUME, "--aoi=POLYGON((-25 35,70 35,170 35,170 75,70 75,-25 75,-25 35))")
    assert copied().keys() == {"alps"}
    program.run(*CONSUME, "--aoi=POLYGON((335 35,170 35,170 75,335 75,335 35))")
    assert copied().keys() == {"adak"}


@pytest.mark.parametrize("none", [0, 0.0, "0", "", " ", None])
def test_a_distance_may_be_in_quotes_and_zero_or_a_blank_means_none(program, none):
    depot, district = shapely.Point(8, 47), shapely.box(9, 47, 10, 48)
    areas = [feature("depot", depot, radius_m="500", buffer_m=none), feature("district", district, radius_m=none)]
    Path("areas.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": areas}))
    walk = pyproj.Geod(ellps="WGS84").fwd
    points = {f"{metres} m": shapely.Point(walk(8, 47, 90, metres)[:2]) for metres in [490, 520]}
    points |= {"inside": district.centroid, "beside": shapely.Point(walk(9, 47.5, 270, 1)[:2])}
    program.run("publish", write("points.geojson", points), LOCAL)

    program.run(*CONSUME, "--aoi=areas.geojson")

    assert set(copied()) == {"490 m", "inside"}
