"""A stream's copy has no longitude beyond ±180. GEOS cuts each shape on its own, and PROJ transforms it."""

import json
import math
from pathlib import Path
from random import Random

import numpy
import pyproj
import pytest
import shapely
from shapely.affinity import affine_transform, rotate, translate

from copies import GeoPackage
from regional import feature

LOCAL, CROSS, AS_WRITTEN = "--local=data", "--long-edges=cross", "--long-edges=suspect"
WORLD = "--aoi=-180,-90,180,90"
# A batch of 200 events takes the bulk path of a sink.
SMALL_BATCH = 70


def publish(program, shapes, *options):
    Path("input.geojsonl").write_text("".join(f"{json.dumps(feature(*it))}\n" for it in shapes.items()))
    program.run("publish", "input.geojsonl", LOCAL, *options)


def rows_of(copy, layer="features", column="coalesce(geom_z, geom)"):
    if isinstance(copy, GeoPackage):
        return copy.read(layer).values("geom", "feature_id")
    rows = copy.query(f"SELECT feature_id, encode(ST_AsBinary({column}), 'hex') FROM {layer}")
    return {name: shapely.from_wkb(wkb) for name, wkb in rows}


def consume(program, copy, *options):
    program.run("consume", LOCAL, f"--sink={copy}", "--until-end", *(options or [WORLD]))
    return rows_of(copy)


def cut(shape):
    """Returns the parts of a planar shape on each copy of the map, moved within ±180."""
    west, _, east, _ = shape.bounds
    centres = [x for x in range(-720, 721, 360) if west - 180 <= x <= east + 180]
    parts = [translate(shape & shapely.box(x - 180, -91, x + 180, 91), -x) for x in centres]
    parts = [part for part in shapely.get_parts(parts) if shapely.get_dimensions(part) == shapely.get_dimensions(shape)]
    return shapely.union_all(parts)


def assert_same(stored, expected, name=None):
    assert stored.is_valid, (name, shapely.is_valid_reason(stored), stored.wkt[:999])
    assert stored.bounds[0] >= -180 and stored.bounds[2] <= 180, name
    if expected.area:
        assert stored.area == pytest.approx(expected.area, abs=1e-5), name
        assert shapely.symmetric_difference(stored, expected, grid_size=1e-9).area < 1e-5, name
    else:
        assert stored.length == pytest.approx(expected.length, abs=1e-6), name
        assert stored.hausdorff_distance(expected) < 1e-6, name


def with_longitudes(shape, convert):
    def move(positions):
        positions[:, 0] = convert(positions[:, 0])
        return positions

    return shapely.transform(shape, move, include_z=shape.has_z)


def in_degrees(shape, epsg):
    transformer = pyproj.Transformer.from_crs(epsg, 4326, always_xy=True)
    return shapely.transform(shape, transformer.transform, include_z=shape.has_z, interleaved=False)


def cut_projected(shape, epsg, metres=100):
    """Its edges are straight in its own system, so it gets a position every few metres."""
    return cut(with_longitudes(in_degrees(shapely.segmentize(shape, metres), epsg), lambda x: x % 360))


def cells(random, columns=6, rows=5):
    """Returns a polygon of a raster, whose rings touch at corners."""
    boxes = [shapely.box(x, y, x + 1, y + 1) for x in range(columns) for y in range(rows) if random.random() < 0.7]
    return shapely.union_all(boxes)


def pierced(random):
    """Returns a polygon whose holes can touch its edges and each other."""
    polygon = shapely.Polygon([(0, 0), (6, 0), (6, 2), (3, 5), (0, 5)])
    for _ in range(25):
        x, y = random.randint(0, 4), random.randint(0, 3)
        hole = [(x + random.randint(0, 2), y + random.randint(0, 2)) for _ in range(3)]
        if (larger := shapely.Polygon(polygon.exterior, [*polygon.interiors, hole])).is_valid:
            polygon = larger
    return polygon


def star(random):
    angles = [(step + random.random()) * math.tau / 12 for step in range(12)]
    corners = [(angle, random.uniform(0.5, 3)) for angle in angles]
    return shapely.Polygon([(3 + radius * math.cos(angle), 3 + radius * math.sin(angle)) for angle, radius in corners])


def track(random):
    # An edge along the antimeridian would belong to both sides, so neighbours differ in longitude.
    return shapely.LineString([(x, y) for y, x in enumerate(random.sample(range(7), 7))])


def any_shape(random, kinds=(cells, pierced, star, track)):
    """Returns a shape from 0 to about 6. Every second one has a height of ten times its y."""
    shape = random.choice(kinds)(random)
    if random.random() < 0.5:
        return shape
    return shapely.transform(shapely.force_3d(shape), lambda it: numpy.c_[it[:, :2], 10 * it[:, 1]], include_z=True)


def in_degrees_across(random, west):
    shape = translate(any_shape(random), west - random.choice([0, 1, 2, 3, 2.5, 1.375, 6]))
    return shape, cut(shape)


def wrapped_across(random):
    shape, expected = in_degrees_across(random, 180)
    return with_longitudes(shape, lambda x: numpy.where(x > 180, x - 360, x)), expected


def wrapped_at_greenwich(random):
    shape, expected = in_degrees_across(random, 0)
    return with_longitudes(shape, lambda x: x % 360), expected


def around_the_earth(random):
    """Its two ends meet at a meridian. It can reach the pole."""
    shape = any_shape(random, [cells, pierced])
    shape = affine_transform(shape, [60, 0, 0, 1, random.choice([0, 0, -360, 20.5, 100]), random.choice([0, 85])])
    return shape, cut(shape)


def wider_than_the_earth(random):
    shape = any_shape(random, [cells, pierced, star])
    west, _, east, _ = shape.bounds
    factor = random.choice([360.25, 365, 480]) / (east - west)
    shape = affine_transform(shape, [factor, 0, 0, 1, random.choice([-180.125, 0]) - west * factor, 0])
    # Rounding can move a corner across the edge that it has touched.
    return (shape, cut(shape)) if shape.is_valid else wider_than_the_earth(random)


def projected_across(random):
    """EPSG:3832 has the antimeridian at 3,339,585 m."""
    shape = any_shape(random, [cells, star, track])
    shape = affine_transform(shape, [50_000, 0, 0, 50_000, 3_339_585 - random.randint(1, 299_999), -1_900_000])
    west, _, east, _ = shape.bounds
    # A shape beside the antimeridian is not cut, and keeps its positions.
    return shape, cut_projected(shape, 3832, 250) if west < 3_339_585 < east else in_degrees(shape, 3832)


def around_a_pole(random):
    """Its edges are short, so that they are nearly straight in degrees too. Where they cross, they have a position."""
    shape = shapely.segmentize(any_shape(random, [cells]), 0.25)
    x, y = (-100_000 * (random.randint(1, 3) + random.choice([0.25, 0.5, 0.75])) for _ in range(2))
    shape = affine_transform(shape, [100_000, 0, 0, 100_000, x, y])

    def inside(ring):
        positions = shapely.get_coordinates(in_degrees(ring, 3031))[:-1]
        # From the nearest position, the way to the pole does not cross the ring.
        nearest = positions[:, 1].argmin()
        positions = numpy.concatenate([positions[nearest:], positions[: nearest + 1]])
        positions[:, 0] = numpy.unwrap(positions[:, 0], period=360)
        first, last = positions[[0, -1], 0]
        along_pole = [(last, -90), (first, -90)] if abs(last - first) > 180 else []
        return cut(shapely.Polygon([*positions, *along_pole]))

    rings = shapely.get_rings(shapely.get_parts(shape))
    expected = shapely.Polygon()
    for ring in rings:
        expected = shapely.symmetric_difference(expected, inside(ring), grid_size=1e-9)
    return shape, expected


# The options of `publish`, and functions that return a shape as it is written, and as a copy must have it.
SPELLINGS = {
    "beyond": ([AS_WRITTEN], [lambda random: in_degrees_across(random, random.choice([180, -180, 540, 200])), around_the_earth]),
    "wide": ([AS_WRITTEN], [wider_than_the_earth]),
    "wrapped": ([CROSS], [wrapped_across, wrapped_across, wrapped_at_greenwich]),
    "projected": (["--crs=EPSG:3832"], [projected_across]),
    "polar": (["--crs=EPSG:3031"], [around_a_pole]),
}


def random_shapes(seed, spelling, count):
    random = Random(f"{seed} {spelling}")
    _, makers = SPELLINGS[spelling]
    return {f"{spelling} {number}": random.choice(makers)(random) for number in range(count)}


@pytest.mark.parametrize("polar_shapes", [2, 20], ids=["small", "at_full_size"])
def test_random_shapes_agree_with_an_independent_cut_in_batches_of_both_sizes(program, copy, polar_shapes):
    large_batch, load = ([WORLD, f"--layer={name}", f"--group={name}"] for name in ["large_batch", "loaded"])
    publish(program, {"first": shapely.Point(0, 0)})
    consume(program, copy)
    consume(program, copy, *large_batch)

    expected, written = {}, {}
    for spelling, (options, _) in SPELLINGS.items():
        pairs = random_shapes(0, spelling, {"polar": polar_shapes, "wide": 20}.get(spelling, SMALL_BATCH))
        written |= {name: shape for name, (shape, _) in pairs.items()}
        expected |= {name: shape for name, (_, shape) in pairs.items()}
        publish(program, {name: written[name] for name in pairs}, *options)
        small = consume(program, copy)
    consume(program, copy, *large_batch)
    # A new layer is loaded from the snapshot, which always takes the bulk path.
    program.run("snapshot", LOCAL)
    consume(program, copy, *load)
    for layer in ["large_batch", "loaded"]:
        assert {name: it.wkb for name, it in rows_of(copy, layer).items()} == {name: it.wkb for name, it in small.items()}

    del small["first"]
    assert small.keys() == expected.keys()
    random = numpy.random.default_rng(0)
    for name, stored in small.items():
        assert_same(stored, expected[name], name)
        for part in shapely.get_parts(expected[name])[:3]:
            x, y = random.uniform(part.bounds[:2], part.bounds[2:], (20, 2)).T
            assert not part.area or (shapely.contains_xy(stored, x, y) == shapely.contains_xy(expected[name], x, y)).all(), name
        assert stored.has_z == written[name].has_z, name
        if stored.has_z and name.startswith(("beyond", "wide", "wrapped")):
            _, y, z = shapely.get_coordinates(stored, include_z=True).T
            assert z == pytest.approx(10 * (y % 85)), name

    flat = rows_of(copy, "large_batch", "geom")
    assert all(shapely.force_2d(flat[name]) == shapely.force_2d(stored) for name, stored in small.items())
    copy.assert_indexed("features")
    for options in [[WORLD], large_batch, load]:
        program.run("verify", LOCAL, f"--sink={copy}", *options)


TEXTS = {
    "country": "MULTIPOLYGON(((172 -44,174 -44,174 -41,172 -41,172 -44)),((183 -44.3,184 -44.3,184 -43.5,183 -43.5,183 -44.3)))",
    "town": "POINT(183.44 -43.95)",
    "first cell": "POLYGON((180 0,181 0,181 1,180 1,180 0))",
    "next cell": "POLYGON((181 0,182 0,182 1,181 1,181 0))",
    "half of the Earth": "POLYGON((120 -10,300 -10,300 10,120 10,120 -10))",
    "line over half of it": "LINESTRING(100 0,280 5)",
    "hole at a corner": "POLYGON((178 0,182 0,182 4,178 4,178 2,178 0),(178 2,181 1,181 3,178 2))",
    "world": "POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90))",
    "world from 0": "POLYGON((0 -90,360 -90,360 90,0 90,0 -90))",
    "cap": "POLYGON((0 70,90 75,180 70,270 75,360 70,360 90,0 90,0 70))",
    "parallel": "LINESTRING(-180 5,180 5)",
    "parallel from 0": "LINESTRING(0 5,360 5)",
    "halves at Greenwich": "MULTIPOLYGON(((0 50,2 50,2 53,0 53,0 50)),((355 50,360 50,360 54,355 54,355 50)))",
}


@pytest.mark.parametrize("options", [[AS_WRITTEN], [CROSS]], ids=["suspect", "cross"])
def test_each_shape_beyond_the_antimeridian_is_moved_or_cut(program, copy, options):
    shapes = {name: shapely.from_wkt(text) for name, text in TEXTS.items()}
    rounded = shapely.box(179, 60, 180.00005, 61)
    publish(program, shapes | {"rounded": rounded}, *options)
    found = consume(program, copy)
    assert found.pop("rounded") == rounded
    assert found.keys() == shapes.keys()
    for name, shape in shapes.items():
        assert_same(found[name], cut(shape), name)
    assert found["country"].contains(found["town"])
    assert found["first cell"].touches(found["next cell"])
    program.run("verify", LOCAL, f"--sink={copy}", WORLD)


WIDE_TEXTS = {
    "cells of a global raster": "POLYGON((-180.125 -60,0 -60,180.125 -60,180.125 60,0 60,-180.125 60,-180.125 -60))",
    "Antarctica": "POLYGON((-180.001 -90,0 -90,180.001 -90,180.001 -78,60 -66,-60 -70,-180.001 -78,-180.001 -90))",
}


def test_the_ends_of_a_polygon_that_overlap_are_united(program, copy):
    shapes = {name: shapely.from_wkt(text) for name, text in WIDE_TEXTS.items()}
    publish(program, shapes, AS_WRITTEN)
    band = shapely.box(-20_048_966, -1e6, 20_048_966, 1e6)
    publish(program, {"band": band}, "--crs=EPSG:3857")
    _, south, _, north = in_degrees(band, 3857).bounds
    found = consume(program, copy)
    assert_same(found["band"], shapely.box(-180, south, 180, north))
    for name, shape in shapes.items():
        assert_same(found[name], cut(shape), name)


def test_parts_that_touch_at_a_corner_stay_valid(program, copy):
    random = Random(0)
    shapes = {}
    for number in range(400):
        size = random.choice([0.1, 0.01])
        place = [180 - size * random.choice([1, 1.5, 2]), random.randint(-50, 50)]
        shape = rotate(affine_transform(cells(random, 4, 4), [size, 0, 0, size, *place]), 45)
        if shape.is_valid and shape.bounds[2] > 180.0001:
            shapes[str(number)] = shape
    publish(program, shapes)
    found = consume(program, copy)
    for name, shape in shapes.items():
        assert_same(found[name], cut(shape), name)
        assert not any(180 - 1e-12 < abs(x) < 180 for x, _ in shapely.get_coordinates(found[name])), name


def test_a_cut_follows_the_projected_edges_in_a_copy_and_in_a_dataset(program, copy):
    shelf = shapely.box(-1e6, -1e6, 1e6, -5e5)
    sloping = shapely.transform(shapely.force_3d(shelf), lambda it: numpy.c_[it[:, :2], it[:, 0] / 1e3], include_z=True)
    publish(program, {"shelf": shelf, "sloping": sloping}, "--crs=EPSG:3031")
    found = consume(program, copy)
    publish(program, {"shelf": shelf}, "--crs=EPSG:3031")
    program.run("push", "input.geojsonl", "--store=store", "--dataset=shelves", "--crs=EPSG:3031")
    program.run("export", "out.geojson", "--store=store", "--dataset=shelves")
    [exported] = json.loads(Path("out.geojson").read_text())["features"]

    expected = cut_projected(shelf, 3031)
    for stored in [found["shelf"], found["sloping"], shapely.geometry.shape(exported["geometry"])]:
        assert stored.is_valid
        assert shapely.symmetric_difference(stored, expected).area < 1e-4
    longitudes, latitudes, heights = shapely.get_coordinates(found["sloping"], include_z=True).T
    x, _ = pyproj.Transformer.from_crs(4326, 3031, always_xy=True).transform(longitudes, latitudes)
    assert heights == pytest.approx(x / 1e3, abs=1e-3)


def test_a_track_whose_halves_were_joined_crosses_and_is_nowhere_else(program, copy):
    publish(program, {"track": shapely.LineString([(179, 0), (180, 0.5), (-180, 0.5), (-179, 1)])}, CROSS)
    halves = shapely.MultiLineString([[(179, 0), (180, 0.5)], [(-180, 0.5), (-179, 1)]])
    assert consume(program, copy, "--aoi=10,-5,20,5") == {}
    assert_same(consume(program, copy)["track"], halves)
    assert_same(consume(program, copy, "--aoi=-179.5,-5,179.5,5", "--clip")["track"], halves & shapely.box(-179.5, -5, 179.5, 5))


def test_a_repair_moves_the_rows_that_version_0_1_3_has_left_beyond(program, copy):
    shapes = {name: shapely.from_wkt(TEXTS[name]) for name in ["town", "next cell", "world from 0"]}
    publish(program, shapes)
    consume(program, copy)
    for name in shapes:
        written = f"ST_GeomFromText('{TEXTS[name]}', 4326)"
        written = f"AsGPB({written})" if isinstance(copy, GeoPackage) else written
        copy.execute(f"UPDATE features SET geom = {written} WHERE feature_id = '{name}'")
    verify = ["verify", LOCAL, f"--sink={copy}", WORLD]
    program.run(*verify, code=1)
    program.run(*verify, "--repair")
    for name, stored in rows_of(copy).items():
        assert_same(stored, cut(shapes[name]), name)
    copy.assert_indexed("features")


def test_a_reader_gets_a_projected_feature_cut_with_its_heights(program):
    corners = [(3_300_000, -1_900_000, 5), (3_400_000, -1_900_000, 5), (3_400_000, -1_800_000, 5)]
    publish(program, {"reef": shapely.Polygon(corners)}, "--crs=EPSG:3832")
    program.run("export", "out.gpkg", LOCAL)
    [row] = GeoPackage("out.gpkg").read("out").rows
    assert_same(row["geom"], cut_projected(shapely.Polygon(corners), 3832))
    assert set(shapely.get_coordinates(row["geom"], include_z=True)[:, 2]) == {5}
