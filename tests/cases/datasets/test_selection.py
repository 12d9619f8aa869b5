"""A copy has chosen columns, in a chosen reference system, within areas that a filter chooses."""

import json
import math
from pathlib import Path

import pyarrow.parquet
import pyproj
import pytest
import shapely

from copies import GeoPackage
from dataset import WEST, lake, parcel
from places import TOPIC
from program import changes

# National systems, each with a place in its country.
SYSTEMS = {
    2056: (8.2, 46.8),
    2100: (22.5, 38.8),
    2154: (2.5, 46.6),
    2157: (-8.0, 53.3),
    2180: (19.3, 52.0),
    2193: (172.0, -43.0),
    2263: (-73.3, 40.8),
    3006: (15.5, 62.0),
    3057: (-18.5, 65.0),
    3067: (26.0, 63.5),
    3763: (-8.2, 39.6),
    5186: (127.0, 36.5),
    5514: (15.3, 49.8),
    6677: (139.6, 36.3),
    7855: (147.0, -34.0),
    23700: (19.3, 47.1),
    27700: (-1.8, 53.0),
    28992: (5.4, 52.2),
    31287: (14.5, 47.4),
    31370: (4.6, 50.7),
}
TABLE = Path(__file__).parents[3] / "geometry/src/reproject/epsg.tsv"


def write_features(name, features, **members):
    features = [
        {"type": "Feature", "id": key, "properties": values, "geometry": shape.__geo_interface__}
        for key, values, shape in features
    ]
    Path(name).write_text(json.dumps({"type": "FeatureCollection", **members, "features": features}))
    return name


def own_columns(copy):
    return [it for it in copy.read(TOPIC).columns if it not in ("fid", "id")]


def test_national_systems_have_their_stated_accuracy(program):
    """Prints the error of each system; see it with `pytest -s`."""
    stated = dict(line.split("\t")[:2] for line in TABLE.read_text(encoding="utf-8").splitlines() if line[0] != "#")
    steps = [-0.3, 0, 0.3]
    places = {code: [(x + east, y + north) for east in steps for north in steps] for code, (x, y) in SYSTEMS.items()}
    source = write_features("places.geojson", [(code, {"code": code}, shapely.MultiPoint(it)) for code, it in places.items()])
    place = ["--store=store", "--topic", TOPIC]
    program.push(source, *place)
    errors = {}
    for code, positions in places.items():
        file = GeoPackage(f"in{code}.gpkg")
        program.run("export", file, *place, f"--to-crs=EPSG:{code}", f"--where=code = {code}")
        assert file.geometry_column(f"in{code}")[1] == code
        [row] = file.read(f"in{code}").rows
        proj = pyproj.Transformer.from_crs(4326, code, always_xy=True)
        metres = proj.target_crs.axis_info[0].unit_conversion_factor
        pairs = zip(shapely.get_coordinates(row["geom"]), positions, strict=True)
        errors[code] = max(math.dist(found, proj.transform(*position)) for found, position in pairs) * metres
    print({code: f"{error:.4f} m" for code, error in errors.items()})
    assert {code: error for code, error in errors.items() if not error <= float(stated[str(code)])} == {}


def test_the_system_of_the_source_is_exact(program, copy):
    ring = [(2_683_000.123456789 + 99 * math.cos(n / 64), 1_247_000.1 + 99 * math.sin(n / 64)) for n in range(400)]
    shapes = {"small": shapely.Polygon(ring[::100]), "stored": shapely.Polygon(ring)}
    crs = {"type": "name", "properties": {"name": "EPSG:2056"}}
    source = write_features("swiss.geojson", [(key, {}, it) for key, it in shapes.items()], crs=crs)
    place = ["--store=store", "--topic", TOPIC]
    program.push(source, *place, "--inline-limit=2048")
    for back in ["EPSG:2056", "source"]:
        program.pull(copy, *place, "--aoi=8,47,9,48", "--to-crs=EPSG:25832")
        assert copy.geometry_column(TOPIC)[1] == 25832
        found = copy.read(TOPIC).values("geom")["stored"].exterior.coords[0]
        assert math.dist(found, pyproj.Transformer.from_crs(2056, 25832, always_xy=True).transform(*ring[0])) < 0.2
        program.pull(copy, "--to-crs", back)
        assert copy.geometry_column(TOPIC)[1] == 2056
        assert copy.read(TOPIC).values("geom") == shapes
        copy.assert_indexed(TOPIC)


def test_a_system_is_remembered(dataset, copy):
    dataset.pull(copy, "--to-crs=EPSG:2056")
    dataset.rows["p1"] = parcel(1, geom=shapely.Point(7.5, 47))
    dataset.push()
    assert changes(dataset.program.pull(copy)) == (0, 1, 0)
    expected = pyproj.Transformer.from_crs(4326, 2056, always_xy=True).transform(7.5, 47)
    assert math.dist(copy.read(TOPIC).values("geom")["p1"].coords[0], expected) < 0.1
    copy.assert_indexed(TOPIC)
    dataset.program.run("verify", "--sink", copy)
    dataset.program.pull(copy, "--all")
    assert copy.geometry_column(TOPIC) == ("POINT", 2056)
    dataset.program.pull(copy, "--to-crs=source")
    dataset.assert_in(copy)


def test_geoparquet_names_its_system_and_has_the_chosen_columns(dataset):
    dataset.program.run(
        "export", "out.parquet", *dataset.place.reading, "--to-crs=EPSG:2056", "--columns=name", "--where=size=101"
    )
    table = pyarrow.parquet.read_table("out.parquet")
    geo = json.loads(table.schema.metadata[b"geo"])
    assert pyproj.CRS.from_user_input(geo["columns"][geo["primary_column"]]["crs"]).to_epsg() == 2056
    [row] = table.to_pylist()
    assert row["name"] == "Parcel 1" and "size" not in row
    expected = pyproj.Transformer.from_crs(4326, 2056, always_xy=True).transform(8.1, 47.5)
    assert math.dist(shapely.from_wkb(row[geo["primary_column"]]).coords[0], expected) < 0.1


def test_a_change_in_another_column_rewrites_no_row(dataset, copy):
    dataset.rows["lake"] = lake()
    dataset.push("--allow-schema-change")
    dataset.pull(copy, "--columns=name")
    assert own_columns(copy) == ["name"]
    if isinstance(copy, GeoPackage):
        with copy.connect() as database:
            database.execute("CREATE TABLE written (id TEXT)")
            for event in ["INSERT", "UPDATE"]:
                database.execute(
                    f"CREATE TRIGGER on_{event} AFTER {event} ON parcels BEGIN INSERT INTO written VALUES (new.id); END"
                )
    else:
        copy.execute("CREATE TABLE earlier AS SELECT id, xmin::text AS version FROM parcels")
        copy.execute("CREATE VIEW written AS SELECT id FROM parcels JOIN earlier USING (id) WHERE parcels.xmin::text <> version")
    dataset.rows |= {"p1": parcel(1, size=0), "p2": parcel(2, name="Renamed"), "lake": lake() | {"size": 0}}
    dataset.push()
    assert changes(dataset.program.pull(copy)) == (0, 1, 0)
    dataset.rows["p3"] = parcel(3, size=0.5, owner="Town")
    dataset.push()
    assert changes(dataset.program.pull(copy)) == (0, 0, 0)
    assert copy.query("SELECT DISTINCT id FROM written") == [("p2",)]
    assert own_columns(copy) == ["name"]
    dataset.program.run("verify", "--sink", copy)


def test_a_copy_follows_other_columns(dataset, copy):
    dataset.pull(copy, "--columns=name", "--where=size < 102")
    assert copy.read(TOPIC).values("name") == {"p0": "Parcel 0", "p1": "Parcel 1"}
    dataset.program.pull(copy, "--columns=size")
    assert own_columns(copy) == ["size"]
    assert copy.read(TOPIC).values("size") == {"p0": 100, "p1": 101}
    dataset.program.pull(copy, "--all")
    dataset.assert_in(copy)


@pytest.fixture
def cantons(program):
    boxes = {"AG": (7.95, 47, 8.15, 48), "ZH": (8.15, 47, 8.45, 48), "TG": (8.75, 47, 9, 48)}
    features = [(name, {"name": name, "rank": rank}, shapely.box(*box)) for rank, (name, box) in enumerate(boxes.items())]
    return "--aoi=" + write_features("cantons.geojson", features)


def test_a_filter_chooses_areas(dataset, file, cantons):
    dataset.pull(file, cantons, "--aoi-where=name = 'ZH'")
    dataset.change("p2")
    dataset.program.pull(file)
    dataset.assert_in(file, ["p2", "p3", "p4"])
    assert changes(dataset.program.pull(file, cantons, "--aoi-where=rank <> 1")) == (4, 0, 3)
    dataset.assert_in(file, ["p0", "p1", "p8", "p9"])
    dataset.program.run("export", "out.gpkg", *dataset.place.reading, cantons, "--aoi-where=name LIKE 'T_'")
    dataset.assert_in(GeoPackage("out.gpkg"), ["p8", "p9"], "out")


def test_a_bad_selection_is_named_and_changes_nothing(dataset, file, cantons):
    dataset.pull(file, WEST)
    before = file.read(TOPIC)
    for options, word in [
        (["--columns=name,sise"], "sise"),
        (["--to-crs=EPSG:1"], "EPSG:1"),
        ([cantons, "--aoi-where=name = 'BE'"], "cantons.geojson"),
        ([cantons, "--aoi-where=nmae = 'ZH'"], "cantons.geojson"),
        ([WEST, "--aoi-where=name = 'ZH'"], "--aoi-where"),
        (["--aoi-where=name = 'ZH'"], "--aoi"),
    ]:
        dataset.program.run("pull", file, *options, code=(1, 2)).says(word)
        assert file.read(TOPIC) == before, options
    assert changes(dataset.program.pull(file)) == (0, 0, 0)
