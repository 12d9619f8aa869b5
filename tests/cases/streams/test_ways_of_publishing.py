"""The same rows go each way into a stream. PostGIS finds them in the copy where they are meant to lie, and nowhere else."""

import json
import subprocess
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import shapely

from copies import PostGis
from debezium import Relay, capture
from program import PATIENCE
from python_group import SUPPORT, link_module
from regional import feature

pytestmark = [pytest.mark.kafka, pytest.mark.debezium]

STRAIT = "POLYGON((178 -18, -178 -18, -178 -16, 178 -16, 178 -18))"
# The SRID and the rows of each table. EPSG:3035 has its northing first, and EPSG:3832 spans the antimeridian.
TABLES = {
    "degrees": (4326, {"east": "POINT(179.5 10)", "west": "POINT(-179.5 10)", "strait": STRAIT}),
    "europe": (3035, {"origin": "POINT(4321000 3210000)"}),
    "pacific": (3832, {"zone": "POLYGON((3100000 -100000, 3600000 -100000, 3600000 100000, 3100000 100000, 3100000 -100000))"}),
    "globe": (4326, {"flight": "LINESTRING(-74 41, 2 49)", "reef": STRAIT}),
}
# The features within 0.4 degrees of each place.
PLACES = {
    (179.5, 10): {"east"},
    (-179.5, 10): {"west"},
    (179, -17): {"strait", "reef"},
    (-179, -17): {"strait", "reef"},
    (10, 52): {"origin"},
    (179, 0): {"zone"},
    (-179, 0): {"zone"},
    (-35, 52.1): {"flight"},
} | {place: set() for place in [(15, -17), (177, -17), (-177, -17), (52, 10), (0, 0), (-35, 45.1)]}
WAYS = ["file", "table", "debezium", "topic", "feed", "dicts", "frame"]


def crs(code):
    return {"crs": {"type": "name", "properties": {"name": f"EPSG:{code}"}}}


@pytest.fixture(scope="module")
def database():
    """The URL of the tables, and their events."""
    tables = {}
    for name, (srid, rows) in TABLES.items():
        columns = f"id text PRIMARY KEY, geom {'geography' if name == 'globe' else 'geometry'}(Geometry, {srid})"
        tables[name] = columns, ",".join(f"('{key}', 'SRID={srid};{text}')" for key, text in rows.items())
    with capture(tables) as connector:
        yield connector.url, {name: connector.take(name, len(rows)) for name, (_, rows) in TABLES.items()}


def file_of(table):
    srid, rows = TABLES[table]
    shapes = shapely.from_wkt(list(rows.values()))
    if table == "globe":
        column = {"encoding": "WKB", "geometry_types": [], "edges": "spherical"}
        metadata = {"geo": json.dumps({"version": "1.1.0", "primary_column": "geom", "columns": {"geom": column}})}
        pq.write_table(pa.table({"id": list(rows), "geom": shapely.to_wkb(shapes)}, metadata=metadata), "globe.parquet")
        return Path("globe.parquet")
    path = Path(f"{table}.geojson")
    path.write_text(
        json.dumps({"type": "FeatureCollection", "features": list(map(feature, rows, shapes, strict=False))} | crs(srid))
    )
    return path


def publish(relay, database, way, files, edges):
    """Publishes the tables of some files, and returns the messages."""
    program, (url, events), option = relay.program, database, f"--long-edges={edges}"
    if way == "file":
        return program.run("publish", *files, "--create-topic", option).said
    if way == "table":
        return "".join(program.run("publish", url, "--layer", file.stem, "--create-topic", option).said for file in files)
    if way == "debezium":
        return relay.publish([event for file in files for event in events[file.stem]], option).said
    if way == "topic":
        return relay.publish([(None, file.read_text()) for file in files], option).said
    if "PYTHONPATH" not in program.env:
        program.env["PYTHONPATH"] = str(link_module(program.folder / "modules"))
    command = [sys.executable, SUPPORT / "python_publisher.py", way, edges, *files]
    run = subprocess.run(command, env=program.env, capture_output=True, text=True, timeout=PATIENCE)
    assert run.returncode == 0, run.stderr
    return run.stderr


def found_in_copy(program):
    copy = PostGis(has_extension=True)
    program.run("consume", "--aoi=-180,-90,180,90", "--sink", copy, "--until-end")
    query = "SELECT feature_id FROM features WHERE ST_DWithin(geom, ST_Point({}, {}, 4326), 0.4)"
    return {place: {name for (name,) in copy.query(query.format(*place))} for place in PLACES}


@pytest.mark.parametrize("way", WAYS)
def test_each_feature_lies_where_it_is_meant_to(program, database, way):
    # GeoJSON cannot carry a geography.
    tables = [name for name in TABLES if name != "globe" or way not in ("topic", "feed", "dicts")]
    assert "over 180 degrees" not in publish(Relay(program), database, way, list(map(file_of, tables)), "cross")
    sent = {name for table in tables for name in TABLES[table][1]}
    assert found_in_copy(program) == {place: names & sent for place, names in PLACES.items()}


@pytest.mark.parametrize("way", WAYS[:-1])
def test_long_edges_get_one_notice_with_the_setting(program, database, way):
    said = publish(Relay(program), database, way, [file_of("degrees")], "suspect")
    assert said.count("1 feature with edges over 180 degrees") == 1
    assert ('long_edges="cross"' if way in ("feed", "dicts") else "--long-edges cross") in said


@pytest.mark.parametrize("way", ["file", "topic", "feed", "dicts"])
def test_the_code_0_of_jts_names_no_system(program, database, way):
    files = []
    for name, code, place in [("east", 0, (179.5, 10)), ("origin", 3035, (4321000, 3210000))]:
        point = feature(name, shapely.Point(place))
        point["geometry"] |= crs(0)
        files.append(Path(f"{name}.geojson"))
        files[-1].write_text(json.dumps({"type": "FeatureCollection", "features": [point]} | crs(code)))
    publish(Relay(program), database, way, files, "suspect")
    assert found_in_copy(program) == {place: names & {"east", "origin"} for place, names in PLACES.items()}


def test_metres_with_the_code_0_need_a_declared_system(program):
    Path("a.geojson").write_text(json.dumps(feature("a", shapely.Point(4321000, 3210000)) | crs(0)))
    program.run("publish", "a.geojson", "--local=data", code=1).says("--crs")
    program.run("publish", "a.geojson", "--local=data", "--crs=EPSG:3035")
