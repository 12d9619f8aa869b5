"""Each command that an error advises gives a file with the same features."""

import bz2
import json
import lzma
import os
import re
import struct
import subprocess
import sys
from pathlib import Path

import geopandas
import pyarrow
import pyarrow.parquet
import pytest
import shapely

pytestmark = pytest.mark.newest_gdal

POINT = shapely.Point(8.5, 47.25)
TOWN = {"id": 7, "name": "Zürich"}
FRAME = geopandas.GeoDataFrame([TOWN], geometry=[POINT], crs=4326)
TEXT = FRAME.to_json(drop_id=True, ensure_ascii=False)
ESRI = {
    "geometryType": "esriGeometryPoint",
    "spatialReference": {"wkid": 4326},
    "fields": [{"name": "id", "type": "esriFieldTypeInteger"}, {"name": "name", "type": "esriFieldTypeString"}],
    "features": [{"attributes": TOWN, "geometry": {"x": 8.5, "y": 47.25}}],
}
TOWNS = {"type": "GeometryCollection", "geometries": [{**shapely.geometry.mapping(POINT), "properties": TOWN}]}


def saved(content):
    return lambda: Path("t").write_bytes(content if isinstance(content, bytes) else content.encode())


def packed(command):
    """The packed file has the name `t.geojson`, as a converted one has."""

    def write():
        Path("t.geojson").write_text(TEXT)
        subprocess.run(command + " && rm t.geojson", shell=True, check=True, capture_output=True)

    return write


def in_old_system():
    FRAME.to_crs(4230).to_file("t", driver="GeoJSON")


FILES = {
    "bzip2": saved(bz2.compress(TEXT.encode())),
    "xz": saved(lzma.compress(TEXT.encode())),
    "LZ4": packed("lz4 t.geojson t"),
    "7-Zip": packed("7z a t.7z t.geojson && mv t.7z t"),
    "tar": packed("tar -cf t t.geojson"),
    "UTF-32": saved(TEXT.encode("utf-32")),
    "UTF-16LE": saved(TEXT.encode("utf-16-le")),
    "UTF-16BE": saved(TEXT.encode("utf-16-be")),
    "Latin-1": saved(TEXT.encode("cp1252")),
    "Feather": lambda: FRAME.to_feather("t"),
    "GML": lambda: (FRAME.to_file("x.gml", XSISCHEMA="OFF"), Path("x.gml").rename("t")),
    "Esri JSON": saved(json.dumps(ESRI)),
    "TopoJSON": saved(json.dumps({"type": "Topology", "arcs": [], "objects": {"towns": TOWNS}})),
    "refused system": in_old_system,
}


def follow(program, *options, file="t"):
    """Publishes a file that is refused, and runs the advised command. Returns the file that it has made."""
    program.run("publish", file, *options, code=(1, 2))
    command = re.search(r"(?:\n  |with )((?:ogr2ogr|iconv|python3|bzip2|xz|lz4|7z|tar|unzip) [^\n]+)", program.said).group(1)
    command = re.sub(r", or .*| \(--.*", "", command).replace("FILE", file)
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    before = set(Path().glob("t.*"))
    subprocess.run(command, shell=True, check=True, capture_output=True, env={**os.environ, "PATH": path})
    (made,) = set(Path().glob("t.*")) - before - {Path("t.gfs")}
    return made


@pytest.mark.parametrize("name", [pytest.param(it, marks=pytest.mark.program("7z")) if it == "7-Zip" else it for it in FILES])
def test_the_converted_file_has_the_same_feature(program, name):
    FILES[name]()
    program.publish(follow(program), "--id-property", "id")
    copy = program.copy()
    assert list(copy.index) == ["7"] and copy.json["7"]["name"] == "Zürich"
    assert copy.geometry["7"].equals_exact(POINT, 1e-4 if name == "refused system" else 0)


def test_a_declared_system_that_is_refused_is_transformed(program):
    Path("t").write_text(FRAME.to_crs(4230).set_crs(None, allow_override=True).to_json(drop_id=True))
    program.publish(follow(program, "--crs", "EPSG:4230"), "--id-property", "id")
    assert program.copy().geometry["7"].equals_exact(POINT, 1e-4)


def test_a_shapefile_without_its_table_gives_its_geometries(program):
    FRAME.to_file("t.shp")
    Path("t.dbf").unlink()
    program.publish(follow(program, file="t.shp"))
    assert list(program.copy().geometry) == [POINT]


def test_curves_in_csv_are_made_straight_and_the_values_stay(program):
    Path("t.csv").write_text('id;course;zip;people\n7;"CIRCULARSTRING (0 0, 1 1, 2 0)";01067;5\n')
    program.publish("t.csv")
    assert program.properties() == {"7": {"id": 7, "zip": "01067", "people": 5}}
    assert program.copy().geometry["7"].length == pytest.approx(3.14, abs=0.01)


def test_curves_in_parquet_are_made_straight(program):
    geo = {"version": "1.1.0", "primary_column": "g", "columns": {"g": {"encoding": "WKB"}}}
    arc = struct.pack("<BII6d", 1, 8, 3, 0, 0, 1, 1, 2, 0)
    pyarrow.parquet.write_table(pyarrow.table({"id": [7], "g": [arc]}, metadata={"geo": json.dumps(geo)}), "t.parquet")
    program.publish("t.parquet", "--id-property", "id")
    assert program.copy().geometry["7"].length == pytest.approx(3.14, abs=0.01)


def test_lists_in_spatialite_arrive_or_are_converted(program):
    Path("lists.geojson").write_text(TEXT.replace('"Zürich"', '["a,b", "c"]'))
    subprocess.run(["ogr2ogr", "-f", "SQLite", "t.sqlite", "lists.geojson"], check=True, capture_output=True)
    if program.publish("t.sqlite", code=(0, 1))["rejected"]:
        program.publish(follow(program, file="t.sqlite"))
    assert next(iter(program.properties().values()))["name"] == ["a,b", "c"]


def test_a_spreadsheet_becomes_csv(program):
    Path("towns.csv").write_text("id,name,lon,lat\n7,Zürich,8.5,47.25\n")
    subprocess.run(["ogr2ogr", "t.xlsx", "towns.csv"], check=True, capture_output=True)
    program.publish(follow(program, file="t.xlsx"))
    assert program.properties() == {"7": TOWN}
