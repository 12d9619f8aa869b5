"""Lines, a service and a topic of features get one id for each feature, and the places that a copy has."""

import json
from pathlib import Path

import pytest
import shapely
from pyproj import Transformer

from copies import PostGis
from regional import RoutedTopic, feature
from web_service import web_service

LOCAL = "--local=data"
CONSUME = ["consume", LOCAL, "--aoi=5,45,15,55", "--until-end"]
TO_DEGREES = Transformer.from_crs(25832, 4326, always_xy=True).transform
PARCEL = shapely.box(495_800, 5_495_580, 495_900, 5_495_700)


def write(*features):
    Path("input.geojsonl").write_text("".join(f"{json.dumps(it)}\n" for it in features))
    return "input.geojsonl"


def apply_lines(table, run):
    for line in run.reports:
        if "geoclaim" in line:
            del table[line["id"]]
        else:
            table[line["id"]] = line


def shape_of(found):
    return shapely.geometry.shape(found["geometry"])


def assert_in_degrees(found, metres):
    assert "crs" not in found and "bbox" not in found
    assert shape_of(found).equals_exact(shapely.transform(metres, TO_DEGREES, interleaved=False), 1e-7)


@pytest.mark.postgis
def test_a_service_and_a_reader_of_lines_have_what_a_copy_has_of_a_projected_table(program):
    source, copy, lines = PostGis(has_extension=True), PostGis(has_extension=True), {}
    source.execute("""CREATE TABLE parcels (id serial PRIMARY KEY, geom geometry(Polygon, 25832));
        INSERT INTO parcels (geom)
        SELECT ST_Buffer(ST_Point(495800 + n * 900, 5495580, 25832), 400, CASE n WHEN 1 THEN 4000 ELSE 2 END)
        FROM generate_series(1, 4) n""")
    edit = "DELETE FROM parcels WHERE id = 2; UPDATE parcels SET geom = ST_Translate(geom, 0, -9e5) WHERE id = 3"

    with web_service() as service:
        for statement, ids in [("SELECT 1", {"1", "2", "3", "4"}), (edit, {"1", "4"})]:
            source.execute(statement)
            program.run("publish", source, LOCAL, "--delete-missing")
            program.run(*CONSUME, f"--sink={copy}", "--group=copy")
            program.run(*CONSUME, f"--sink={service.url}", "--group=service")
            apply_lines(lines, program.run(*CONSUME, "--sink=stdout:", "--group=lines"))

            rows = copy.read("features").values("geom", "feature_id")
            assert set(rows) == ids
            for table in [lines, service.table]:
                assert {found["id"]: shape_of(found) for found in table.values()} == rows


@pytest.mark.parametrize("name", [1, 2.0, "Zürich"])
def test_an_upsert_and_a_removal_spell_the_id_alike(program, name):
    spelled = name if isinstance(name, str) else int(name)
    program.run("publish", write(feature(name, shapely.Point(8, 47))), LOCAL)
    program.run("publish", f"--delete={spelled}", LOCAL)

    lines = program.run(*CONSUME, "--sink=stdout:").printed.replace(" ", "").splitlines()

    assert [f'"id":"{spelled}",' in line for line in lines] == [True, True]


def test_only_the_source_crs_keeps_the_coordinates(program):
    program.run("publish", write(feature("a", PARCEL) | {"bbox": PARCEL.bounds, "title": "kept"}), LOCAL, "--crs=EPSG:25832")

    [default] = program.run(*CONSUME, "--sink=stdout:").reports
    [source] = program.run(*CONSUME, "--sink=stdout:", "--to-crs=source").reports

    assert_in_degrees(default, PARCEL)
    assert default["title"] == "kept"
    assert shape_of(source) == PARCEL and source["crs"]["properties"]["name"] == "EPSG:25832"
    program.run(*CONSUME, "--sink=a.gpkg", "--to-crs=source", code=2).says("cannot keep the CRS")
    for file in ["a.gpkg", "a.geojson"]:
        program.run("export", file, LOCAL, "--to-crs=source", code=2).says("each of its features can have another")


def test_a_collection_and_a_bare_geometry_are_transformed_too(program):
    bodies = [{"type": "FeatureCollection", "features": [feature(n, PARCEL) for n in [1, 2]]}, shapely.geometry.mapping(PARCEL)]
    for name, body in enumerate(bodies):
        Path(f"{name}.geojson").write_text(json.dumps(body))
    program.run("publish", "0.geojson", "1.geojson", LOCAL, "--crs=EPSG:25832", "--as=body", "--id=index")

    collection, bare = program.run(*CONSUME, "--sink=stdout:").reports

    assert [collection["id"], bare["id"]] == ["0", "1"]
    assert [it["id"] for it in collection["features"]] == [1, 2]
    for found in [*collection["features"], bare]:
        assert_in_degrees(found, PARCEL)


@pytest.mark.kafka
def test_a_topic_of_features_has_text_ids_and_degrees(program):
    world = RoutedTopic(program, {}).create()
    world.publish([feature(7, PARCEL)], "--crs=EPSG:25832")
    program.run("publish", "--delete=7")
    output = f"{world.name}-out"

    options = [f"--sink=kafka:{output}", "--emit=feature", "--create-topic", f"--group={world.group}"]
    program.run("consume", "--aoi=5,45,15,55", "--until-end", *options)

    upsert, removal = (json.loads(record.value()) for record in world.records(output))
    assert upsert["id"] == removal["id"] == "7"
    assert_in_degrees(upsert, PARCEL)


def test_with_clipping_all_tiles_from_0_to_360_lie_within_180(program):
    tiles = {str(west): shapely.box(west, 0, west + 10, 10) for west in [10, 200, 210]}
    program.run("publish", write(*(feature(*it) for it in tiles.items())), LOCAL)
    consume = ["consume", LOCAL, "--aoi=-165,-5,-145,15", "--sink=stdout:", "--until-end"]

    clipped = {found["id"]: shape_of(found).bounds for found in program.run(*consume, "--clip").reports}

    assert clipped == {"200": (-160, 0, -150, 10), "210": (-150, 0, -145, 10)}
    assert [shape_of(found) for found in program.run(*consume).reports] == [tiles["200"], tiles["210"]]
