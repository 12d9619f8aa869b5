"""What `--long-edges cross` has settled stays settled. GEOS judges, with longitudes that continue beyond 180."""

import json
from pathlib import Path
from random import Random

import numpy
import pytest
import shapely
from shapely.affinity import translate

from coasts import Coasts, uses
from copies import GeoPackage
from regional import RoutedTopic, feature, upsert

LOCAL, CROSS = "--local=data", "--long-edges=cross"
WORLD = "--aoi=-180,-90,180,90"
STRAIT = shapely.box(178, -18, 182, -16)
SHELL = "(178 -18,182 -18,182 -16,178 -16,178 -18)"
TEXTS = {
    "strait": f"POLYGON({SHELL})",
    "triangle": "POLYGON((182.1 -18,178.3 -16,178.3 -18,182.1 -18))",
    "holes": f"POLYGON({SHELL},(181 -17.5,181.5 -17.5,181 -16.5,181 -17.5),(178.5 -17,179 -17,179 -16.5,178.5 -17))",
    "crossing hole": f"POLYGON({SHELL},(181 -17.5,181 -16.5,179 -17,181 -17.5))",
    "touching hole": f"POLYGON({SHELL},(180 -17,181 -17.5,181 -16.5,180 -17))",
    "hole along the cut": f"POLYGON({SHELL},(180 -17.5,180 -16.5,179 -17,180 -17.5))",
    "notch": "POLYGON((178 -18,182 -18,180 -17,182 -16,178 -16,178 -18))",
    "up to the cut": "POLYGON((180 -18,182 -18,182 -16,180 -16,180 -18))",
    "line": "LINESTRING(178 -18,182 -17,178 -16)",
    "lines": "MULTILINESTRING((181 -18,179 -16),(181.5 -17,182 -17))",
    "islands": f"MULTIPOLYGON(((183 -18,184 -18,184 -16,183 -18)),({SHELL}))",
    "collection": f"GEOMETRYCOLLECTION(POINT(183 -17),LINESTRING(179 -15,181 -15),GEOMETRYCOLLECTION(POLYGON({SHELL})))",
    "slope": "POLYGON Z((178 -18 0,182 -18 40,182 -16 40,178 -16 0,178 -18 0))",
    "flight": "LINESTRING Z(179 -17 10,183 -16 50)",
}
SHAPES = {name: shapely.from_wkt(text) for name, text in TEXTS.items()} | {"large": shapely.Point(180.01, -17).buffer(1, 2000)}


def wrapped(shape):
    """Returns a shape as people write it, with all longitudes within ±180."""

    def wrap(positions):
        positions[positions[:, 0] > 180, 0] -= 360
        return positions.round(7)

    return shapely.transform(shape, wrap, include_z=shape.has_z)


def features_of(shapes):
    return [feature(name, wrapped(shape)) for name, shape in shapes.items()]


def write(name, features):
    Path(name).write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return name


def publish(program, shapes, *options):
    program.run("publish", write("input.geojson", features_of(shapes)), LOCAL, CROSS, *options)


def geometries(copy, column="geom"):
    if isinstance(copy, GeoPackage):
        return copy.read("features").values("geom", "feature_id")
    rows = copy.query(f"SELECT feature_id, encode(ST_AsBinary({column}), 'hex') FROM features")
    return {name: shapely.from_wkb(wkb) for name, wkb in rows}


def consume(program, copy, *options):
    run = program.run("consume", LOCAL, f"--sink={copy}", "--until-end", *options)
    assert "ambiguous" not in run.said
    return geometries(copy)


def assert_cut(found, shapes):
    assert found.keys() == shapes.keys()
    for name, shape in shapes.items():
        stored = found[name]
        assert stored.is_valid, (name, shapely.is_valid_reason(stored), stored.wkt[:999])
        assert stored.bounds[0] >= -180 and stored.bounds[2] <= 180, name
        assert stored.area == pytest.approx(shape.area, abs=1e-5), name
        assert not stored.intersects(shapely.box(-170, -90, 170, 90)), name
        unrolled = shapely.transform(stored, lambda positions: numpy.c_[positions[:, 0] % 360, positions[:, 1]])
        assert unrolled.buffer(1e-5).covers(shape) and shape.buffer(1e-5).covers(unrolled), name


@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_a_copy_has_each_kind_cut_and_verify_accepts_it(program, copy, source):
    publish(program, {"strait": STRAIT})
    if source == "log":
        consume(program, copy, WORLD)
    publish(program, SHAPES)
    if source == "snapshot":
        program.run("snapshot", LOCAL)

    found = consume(program, copy, WORLD)
    assert_cut(found, SHAPES)
    assert [-177.9, -18] in shapely.get_coordinates(found["triangle"]).tolist()
    found = geometries(copy, "geom_z")
    for name in ["slope", "flight"]:
        assert {z for x, _, z in shapely.get_coordinates(found[name], include_z=True) if abs(x) == 180} == {20}
    copy.assert_indexed("features")
    program.run("verify", LOCAL, f"--sink={copy}", WORLD)


def test_a_shape_that_begins_on_the_antimeridian_and_continues_lies_on_the_map(program, file):
    eastward, westward = shapely.box(180, 0, 185, 1), shapely.LineString([(-180, 0), (-181, 0)])
    program.run("publish", write("input.geojson", [feature("east", eastward), feature("west", westward)]), LOCAL)
    assert_cut(consume(program, file, WORLD), {"east": eastward, "west": translate(westward, 360)})


def test_random_polygons_with_corners_on_the_antimeridian_stay_valid(program, file):
    random, shapes = Random(0), {}
    while len(shapes) < 300:
        shape = shapely.Polygon([(random.randint(178, 182), random.randint(0, 6)) for _ in range(random.randint(3, 8))])
        if shape.is_valid:
            shapes[str(len(shapes))] = shapely.box(177, -1, 183, 7) - shape if len(shapes) % 2 else shape
    publish(program, shapes)
    assert_cut(consume(program, file, WORLD), shapes)


def test_a_feature_is_in_just_the_areas_that_it_meets(program, file):
    corners = [(177.6213 + x * 0.4, -18.33 + y * 0.4) for x in range(17) for y in range(9)] + [(17, -17)]
    areas = {str(number): shapely.box(x, y, x + 0.1, y + 0.1) for number, (x, y) in enumerate(corners)}
    areas["touching"] = shapely.box(182.1, -19, 182.2, -18)
    publish(program, SHAPES)
    consume(program, file, "--aoi", write("areas.geojson", features_of(areas)))
    found = file.read("features").values("areas", "feature_id")
    for name, shape in SHAPES.items():
        assert set(json.loads(found[name])) == {key for key, area in areas.items() if area.intersects(shape)}, name


def test_clipping_reads_the_edges_as_crossing(program, copy):
    publish(program, SHAPES)
    options = ["--aoi=179.2,-17.8,-178.8,-16.4", "--clip"]
    area = shapely.box(179.2, -17.8, 181.2, -16.4)
    assert_cut(consume(program, copy, *options), {name: shape & area for name, shape in SHAPES.items()})
    program.run("verify", LOCAL, f"--sink={copy}", *options)


def test_a_sink_of_clipped_copies_takes_the_feature(program):
    publish(program, {"strait": STRAIT})
    Path("clipped").mkdir()
    program.run("consume", LOCAL, "--aoi=170,-20,-170,-10", f"--sink=file://{program.folder}/clipped", "--until-end")
    [path] = [path for path in Path("clipped").rglob("*json") if b"coordinates" in path.read_bytes()]
    assert_cut({"strait": shapely.from_geojson(path.read_text())}, {"strait": STRAIT})


def test_another_geographic_crs_is_cut_too(program, file):
    publish(program, {"strait": STRAIT}, "--crs=EPSG:4167")
    area = f"--aoi=SRID=4167;{shapely.box(179, -17.5, 179.5, -17)}"
    assert_cut(consume(program, file, area), {"strait": STRAIT})


def test_a_patched_body_is_cut(program, file):
    coasts, shapes = Coasts(program), {"large": SHAPES["large"]}
    for version in range(2):
        coasts.publish([feature("large", wrapped(shapes["large"]), version=version)], CROSS)
        report = coasts.consume()
    assert uses(report) == (1, 0, 0)
    assert_cut(geometries(file), shapes)


def test_a_repair_cuts_a_row_that_was_stored_as_written(program, copy):
    publish(program, {"strait": STRAIT})
    consume(program, copy, WORLD)
    written = f"ST_GeomFromText('{wrapped(STRAIT)}', 4326)"
    copy.execute(f"UPDATE features SET geom = {f'AsGPB({written})' if isinstance(copy, GeoPackage) else written}")
    verify = ["verify", LOCAL, f"--sink={copy}", WORLD]
    program.run(*verify, code=1)
    program.run(*verify, "--repair")
    assert_cut(geometries(copy), {"strait": STRAIT})


def test_handlers_pulled_copies_and_unsettled_features_stay_as_written(program, file):
    publish(program, SHAPES)
    written = {name: wrapped(shape) for name, shape in SHAPES.items()}
    lines = program.run("consume", LOCAL, WORLD, "--sink=stdout:", "--until-end").reports
    assert {line["id"]: shapely.geometry.shape(line["geometry"]) for line in lines} == written

    pair = {name: SHAPES[name] for name in ["strait", "large"]}
    program.push(write("pair.geojson", features_of(pair)), "--store=store", "--dataset=features", CROSS)
    for options in [[], ["--aoi=179,-17.5,179.5,-17", "--clip"]]:
        program.pull("pulled.gpkg", "--store=store", *options)
        pulled = GeoPackage("pulled.gpkg").read("features").values("geom")
        assert all(list(shapely.get_parts(pulled[name])) == [written[name]] for name in pair)

    program.run(
        "publish",
        write("other.geojson", [feature("suspect", written["strait"]), feature("beyond", STRAIT)]),
        LOCAL,
        "--long-edges=suspect",
    )
    found = consume(program, file, WORLD)
    assert found["suspect"] == written["strait"]
    # A geography is published in this form, whose direction is not in doubt.
    assert_cut({"beyond": found["beyond"]}, {"beyond": STRAIT})


@pytest.mark.kafka
def test_a_router_and_a_kafka_sink_pass_on_what_is_settled(program):
    world = RoutedTopic(program, {"fiji": shapely.box(170, -20, 190, -10)}).create()
    world.publish(features_of(SHAPES), CROSS)
    # The planar box of another publisher settles nothing.
    planar = wrapped(translate(STRAIT, yoff=1))
    world.send(upsert("planar", "1", planar))
    world.route()
    world.areas["piped"] = world.areas["fiji"]
    world.create_plain(world.topic_of("piped"))
    sink = [f"--sink=kafka:{world.topic_of('piped')}", "--emit=envelope", f"--group={world.name}-pipe"]
    program.run("consume", WORLD, *sink, "--until-end")

    for area in world.areas:
        world.consume(area)
        found = geometries(GeoPackage(f"{area}.gpkg"))
        assert shapely.equals(found.pop("planar"), planar)
        assert_cut(found, SHAPES)
