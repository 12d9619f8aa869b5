"""Poles, wide edges and shared arcs in copies that geoclaim transforms. GDAL is the oracle."""

import math
from pathlib import Path

import pyarrow.parquet
import pyproj
import pytest
import shapely

from copies import GeoPackage
from geometries import Shape, wkb_in, write_gpkg
from program import tool

STORE = ["--store=store", "--topic=shapes"]


def polygon(*rings):
    return Shape(3, "", [[[float(x), float(y)] for x, y in [*ring, ring[0]]] for ring in rings])


def circle(radius, count, y=0):
    angles = [math.tau * (at + 0.3) / count for at in range(count)]
    return [(radius * math.cos(angle), y + radius * math.sin(angle)) for angle in angles]


def shapes_in(copy, layer="shapes"):
    return {key: shapely.from_wkb(wkb) for key, wkb in wkb_in(copy, layer).items()}


def shapes_in_parquet(path):
    table = pyarrow.parquet.read_table(path).to_pylist()
    return {int(row["feature_id"]): shapely.from_wkb(row["geometry"]) for row in table}


def shapes_of_gdal(*options):
    Path("gdal.gpkg").unlink(missing_ok=True)
    tool("ogr2ogr", "-preserve_fid", "-lco", "GEOMETRY_NAME=geom", "-lco", "FID=id", *options, "gdal.gpkg", "source.gpkg")
    return shapes_in(GeoPackage("gdal.gpkg"), "source")


@pytest.mark.parametrize("epsg", [3031, 3995])
def test_a_polygon_around_a_pole_becomes_the_cap_that_gdal_gives(program, file, epsg):
    # The hook crosses the antimeridian three times, on either side of the pole.
    hook = [(-4, -4), (4, -4), (4, 4), (1, 4), (1, 7), (-4, 7), (-4, 6), (0.5, 6), (0.5, 3), (-4, 3)]
    rows = {
        1: polygon([(1e6, 0), (0, 1e6), (-1e6, 0), (0, -1e6)]),
        2: polygon(circle(1e6, 6_000)),
        3: polygon(circle(1e6, 40), circle(5e5, 40)),
        4: polygon(circle(1e6, 40), circle(1e5, 40, 5e5), circle(1e5, 40, -5e5)),
        5: polygon([(x * 1e5, y * 1e5) for x, y in hook]),
        6: polygon([(x * 1e5, y * -1e5) for x, y in hook]),
    }
    for key in [5, 6]:
        rows[key] = polygon(shapely.from_wkb(rows[key].wkb).segmentize(2e4).exterior.coords[:-1])
    tool("ogr2ogr", "-nlt", "POLYGON", "-preserve_fid", "polygons.gpkg", write_gpkg(rows, epsg))
    program.push("polygons.gpkg", *STORE)
    program.pull(file, *STORE, "--to-crs=EPSG:4326")
    program.run("verify", file)
    program.run("export", "out.parquet", *STORE)
    # GDAL gives no area to a polygon whose hole has the pole, so it gets each ring on its own.
    rings = {10 * key + at: Shape(3, "", [ring]) for key, row in rows.items() for at, ring in enumerate(row.items)}
    write_gpkg(rings, epsg)
    expected = {}
    for number, inside in sorted(shapes_of_gdal("-t_srs", "EPSG:4326", "-wrapdateline").items()):
        expected[number // 10] = expected.get(number // 10, shapely.Polygon()) ^ inside
    for found in [shapes_in(file), shapes_in_parquet("out.parquet")]:
        assert found.keys() == rows.keys()
        for key, shape in found.items():
            assert shape.is_valid, (key, shapely.is_valid_reason(shape))
            assert (shape ^ expected[key]).area < 1e-4 * expected[key].area, key
    assert {shape.geom_type for shape in shapes_in(file).values()} == {"MultiPolygon"}


def test_lines_and_rectangles_of_web_mercator_can_be_wider_than_half_the_earth(program, file):
    def rectangle(west, east, y):
        return [(west, -y), (west, y), (east, y), (east, -y)]

    rows = {
        1: Shape(2, "", [[-13_600_000.0, 4_500_000.0], [13_500_000.0, 3_600_000.0]]),
        2: polygon(rectangle(-1.9e7, 1.9e7, 1e6), rectangle(1e7, 1.1e7, 5e5)),
    }
    program.push(write_gpkg(rows, 3857), *STORE)
    program.pull(file, *STORE, "--to-crs=EPSG:4326")
    expected = shapes_of_gdal("-t_srs", "EPSG:4326")
    assert {key: shape.equals_exact(expected[key], 1e-9) for key, shape in shapes_in(file).items()} == {1: True, 2: True}
    for number, (box, keys) in enumerate({"0,30,1,40": {1}, "0,0,1,1": {2}, "94,0,95,1": set(), "175,0,180,40": set()}.items()):
        region = GeoPackage(f"{number}.gpkg")
        program.pull(region, *STORE, f"--aoi={box}")
        assert set(wkb_in(region)) == keys, box


def test_a_ring_that_begins_on_the_edge_of_the_web_map_stays_on_that_map(program, file):
    # The usual extent is rounded, and lies just beyond the antimeridian.
    edge = 20_037_508.3428
    rows = {key: polygon([(x, 0), (-x, 0), (-x, 1e6), (x, 1e6)]) for key, x in {1: -edge, 2: edge}.items()}
    program.push(write_gpkg(rows, 3857), *STORE)
    program.pull(file, *STORE, "--to-crs=EPSG:4326")
    expected = shapes_of_gdal("-t_srs", "EPSG:4326")
    found = shapes_in(file)
    assert [found[key].bounds for key in rows] == [pytest.approx(expected[key].bounds, abs=1e-6) for key in rows]


def test_a_published_line_of_web_mercator_takes_the_way_across_its_map(program):
    line = Shape(2, "", [[-13_600_000.0, 4_000_000.0], [13_500_000.0, 4_000_000.0]])
    program.run("publish", write_gpkg({1: line}, 3857), "--local=feed", "--long-edges=cross")
    program.run("export", "out.parquet", "--local=feed", "--aoi=-1,30,1,40")
    assert list(shapes_in_parquet("out.parquet")) == [1]


@pytest.mark.parametrize(
    "shape",
    [
        Shape(2, "", [[800_000.0 + x, 7_500_000.0 + y] for x, y in [(0, 0), (3_000, 2_000), (3_100, 2_500)]]),
        Shape(2, "", [[800_000.0 + x, 7_500_000.0 + y] for x, y in circle(80_000, 300)]),
        Shape(8, "", [[800_000.0, 7_500_000.0], [804_000.0, 7_503_000.0], [800_000.0, 7_500_000.0]]),
    ],
    ids=["small", "large", "arc"],
)
def test_the_extent_of_a_projected_table_has_no_margin(program, shape):
    program.push(write_gpkg({1: shape}, 25832), *STORE)
    finely = ["--config", "OGR_ARC_STEPSIZE", "0.1", "-nlt", "CONVERT_TO_LINEAR"]
    to_degrees = pyproj.Transformer.from_crs(25832, 4326, always_xy=True).transform
    west, south, east, north = shapely.transform(shapes_of_gdal(*finely)[1].segmentize(100), to_degrees, interleaved=False).bounds
    extent = program.run("status", "--report=json", *STORE).reports[-1]["extent"]
    # The box of a row has single precision.
    assert extent == pytest.approx([west, south, east, north], abs=1e-5)
    assert shapely.box(*extent).contains(shapely.box(west, south, east, north))


def test_neighbours_that_share_an_arc_have_neither_gaps_nor_overlaps(program, file):
    arc = [[500_000.0, 5_500_000.0], [500_100.0, 5_500_020.0], [500_200.0, 5_500_000.0]]

    def parcel(arc, y):
        rest = [arc[-1], [arc[-1][0], y], [arc[0][0], y], arc[0]]
        return Shape(10, "", [Shape(9, "", [Shape(8, "", arc), Shape(2, "", rest)])])

    program.push(write_gpkg({1: parcel(arc, 5_499_900.0), 2: parcel(arc[::-1], 5_500_100.0)}, 25832), *STORE)
    program.run("export", "out.parquet", "--to-crs=source", *STORE)
    program.pull(file, *STORE, "--to-crs=EPSG:25833")
    program.pull("clipped.gpkg", *STORE, "--clip", "--aoi=SRID=25832;" + shapely.box(499_000, 5_499_950, 501_000, 5_500_050).wkt)
    linear = shapes_of_gdal("-nlt", "CONVERT_TO_LINEAR")
    exported = shapes_in_parquet("out.parquet")
    assert exported[1].area == pytest.approx(linear[1].area, rel=1e-3)
    for found in [linear, exported, shapes_in(file), shapes_in(GeoPackage("clipped.gpkg"))]:
        both = found[1] | found[2]
        assert (found[1] & found[2]).area < 1e-3
        assert (both.geom_type, len(both.interiors)) == ("Polygon", 0)
