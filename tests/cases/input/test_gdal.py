"""GeoPackages, and the formats that GDAL reads. `.ci/release` repeats these tests with the GDAL of Debian."""

import json
import shutil
import sqlite3
import struct
import subprocess
import zipfile
from pathlib import Path

import geopandas
import pytest
import shapely

pytestmark = pytest.mark.newest_gdal

NAMES = ["Zürich", "Bern", "Chur"]
POINTS = [shapely.Point(8.54, 47.37), shapely.Point(7.44, 46.95), shapely.Point(9.53, 46.85)]
TOWNS = {str(n): {"id": n, "name": name} for n, name in enumerate(NAMES, 1)}


def towns(shapes=POINTS, crs=4326, **columns):
    return geopandas.GeoDataFrame(columns or {"id": [1, 2, 3], "name": NAMES}, geometry=list(shapes), crs=crs)


def ogr2ogr(*args):
    subprocess.run(["ogr2ogr", *args], check=True, capture_output=True)


def from_wkt(file, shapes, *options):
    Path("shapes.csv").write_text("WKT,name\n" + "".join(f'"{it}",a\n' for it in shapes))
    ogr2ogr(file, "shapes.csv", "-a_srs", "EPSG:4326", "-oo", "KEEP_GEOM_COLUMNS=NO", *options)


def zipped(file, pattern, name=str):
    with zipfile.ZipFile(file, "w") as archive:
        for part in Path().glob(pattern):
            archive.writestr(zipfile.ZipInfo(name(part)), part.read_bytes())


def cut(file, count):
    Path(file).write_bytes(Path(file).read_bytes()[:-count])


def set_geometry(file, fid, blob):
    with sqlite3.connect(file) as database:
        database.execute("UPDATE t SET geom = ? WHERE fid = ?", [blob, fid])


def test_a_geopackage_in_wgs_84_needs_no_gdal_and_stays_as_it_is(program):
    towns().to_file("t.gpkg")
    sqlite3.connect("t.gpkg").executescript("PRAGMA journal_mode = WAL").connection.close()
    before = Path("t.gpkg").read_bytes()
    program.publish("t.gpkg", env={"PATH": ""})
    assert program.properties() == TOWNS
    assert list(program.copy().geometry) == POINTS
    assert (list(Path().glob("t.gpkg*")), Path("t.gpkg").read_bytes()) == ([Path("t.gpkg")], before)
    towns().to_crs(2056).to_file("lv95.gpkg")
    program.publish("lv95.gpkg", env={"PATH": ""}, code=1)
    assert "it is not in WGS 84" in program.said and "install GDAL" in program.said


def test_a_view_of_a_geopackage_and_its_key_as_a_property(program):
    towns().to_file("t.gpkg")
    sqlite3.connect("t.gpkg").executescript("""CREATE VIEW v AS SELECT fid AS OGC_FID, geom, name FROM t WHERE id > 1;
        INSERT INTO gpkg_contents (table_name, data_type, identifier, srs_id) VALUES ('v', 'features', 'v', 4326);
        INSERT INTO gpkg_geometry_columns VALUES ('v', 'geom', 'POINT', 4326, 0, 0)""")
    program.publish("t.gpkg|layername=v")
    assert program.properties() == {"2": {"name": "Bern"}, "3": {"name": "Chur"}}
    program.publish("t.gpkg|layername=t", "--id-property", "fid", "--columns", "name")
    assert program.properties()["1"] == {"fid": 1, "name": "Zürich"}


@pytest.mark.parametrize("crs", [4326, 2056])
def test_a_lost_shape_keeps_its_last_state_and_a_null_one_leaves(program, crs):
    towns().to_crs(crs).to_file("t.shp")
    program.publish("t.shp")
    towns([None, *POINTS[1:]]).to_crs(crs).to_file("t.shp")
    cut("t.shp", 9)
    report = program.publish("t.shp", "--delete-missing", "--max-delete=100%", code=1)
    assert (report["read"], report["rejected"], report["changed"]) == (3, 1, 1)
    assert "row 3: id 3: its shape cannot be read" in program.said
    assert list(program.copy().index) == ["2", "3"]


@pytest.mark.parametrize("crs", [4326, 2056])
def test_a_damaged_geometry_of_a_geopackage_keeps_its_last_state(program, crs):
    towns().to_crs(crs).to_file("t.gpkg", SPATIAL_INDEX="NO")
    program.publish("t.gpkg")
    set_geometry("t.gpkg", 1, None)
    set_geometry("t.gpkg", 2, b"GP\0\1\0\0\0\0\1\1\0\0\0cut")
    assert program.publish("t.gpkg", "--delete-missing", "--max-delete=100%", code=1)["rejected"] == 1
    assert list(program.copy().index) == ["2", "3"]


@pytest.mark.parametrize("file", ["t.gpkg", "t.shp"])
def test_surfaces_become_multipolygons(program, file):
    faces = "(((8 47 1,9 47 1,9 48 2,8 47 1)),((8 47 1,9 48 2,8 48 3,8 47 1)))"
    options = ["-lco", "SHPT=MULTIPATCH"] if file == "t.shp" else []
    from_wkt(file, [f"TIN Z {faces}", f"POLYHEDRALSURFACE Z {faces}"], *options)
    program.publish(file)
    copy = program.copy()
    assert list(copy.geom_type) == ["MultiPolygon"] * 2 and all(copy.has_z)
    assert [sum(part.area for part in it.geoms) for it in copy.geometry] == [1, 1]


@pytest.mark.parametrize("damage", ["older table", "cut table", "older index"])
def test_a_shapefile_whose_parts_disagree_is_refused(program, damage):
    towns().to_file("t.shp")
    program.publish("t.shp")
    towns()[:2].to_file("old.shp")
    if damage == "cut table":
        cut("t.dbf", 5)
    else:
        shutil.copy(*[f"{name}.{'dbf' if damage == 'older table' else 'shx'}" for name in ["old", "t"]])
    zipped("all.zip", "t.*")
    program.publish("all.zip", "--delete-missing", code=1)
    counts = (2, 3) if damage == "older index" else (3, 2)
    assert "it has {} shapes, but its .dbf file has {} rows".format(*counts) in program.said
    assert program.properties() == TOWNS


@pytest.mark.parametrize("file", ["t.shp", "t.gpkg", "t.fgb"])
def test_text_in_brackets_stays_text(program, file):
    texts = ["[1] closed, see [2]", "[007]", '{"a": 1}']
    towns(id=[1, 2, 3], note=texts).to_file(file)
    program.publish(file)
    assert [it["note"] for it in program.properties().values()] == texts


@pytest.mark.parametrize("file", ["t.gpkg", "t.fgb"])
def test_times_keep_their_zones(program, file):
    times = ["2024-05-01T12:00:00+02:00", "2024-05-01T12:00:00.120Z", "2024-05-01T12:00:01"]
    Path("t.csv").write_text("id,x,y,seen\n" + "".join(f"{n},8,47,{it}\n" for n, it in enumerate(times, 1)))
    Path("t.csvt").write_text("Integer,CoordX,CoordY,DateTime")
    ogr2ogr("--config", "OGR2OGR_USE_ARROW_API", "NO", file, "t.csv", "-a_srs", "EPSG:4326")
    program.publish(file)
    assert [it["seen"] for it in program.properties().values()] == times


def test_degrees_under_a_projected_system_are_refused_as_data_and_as_areas(program):
    towns([it.buffer(0.1) for it in POINTS], 25832).to_file("t.shp")
    assert program.publish("t.shp", code=1)["published"] == 0
    assert "look like degrees" in program.said and "--ignore-crs" in program.said
    program.publish("t.shp", "--ignore-crs")
    program.run("consume", "--aoi", "t.shp", "--sink", "c.gpkg", "-e", code=2)
    ogr2ogr(*program.said.split("with ogr2ogr")[1].replace("FILE", "t.shp").split())
    assert list(program.copy(["--aoi", "t.shp.gpkg"]).index) == ["1", "2", "3"]


@pytest.mark.parametrize("file", ["t.gpkg", "t.shp"])
def test_an_empty_point_and_a_stray_one_do_not_end_a_projected_file(program, file):
    right = towns().to_crs(25832).geometry[0]
    towns([shapely.Point(), shapely.Point(9e9, 9e9), right], 25832).to_file(file)
    report = program.publish(file, code=1)
    assert (report["published"], report["rejected"]) == (2, 1)
    assert "row 2: id 2: GDAL cannot transform" in program.said
    copy = program.copy()
    assert list(copy.index) == ["3"] and copy.geometry["3"].equals_exact(POINTS[0], 1e-7)


@pytest.mark.parametrize("end", ["shp", "gpkg"])
def test_numbers_of_several_files_are_kept_apart(program, end):
    towns(name=NAMES).to_file(f"a.{end}")
    towns(POINTS[:2], name=["Sion", "Zug"]).to_file(f"b.{end}")
    assert program.changes(f"*.{end}") == {"added": 5}
    assert f'begin with "b.{end}/"' in program.said
    assert program.changes(f"a.{end}", f"b.{end}") == {}
    assert sorted(it["name"] for it in program.properties().values()) == sorted([*NAMES, "Sion", "Zug"])
    assert program.changes(f"*.{end}", "--id", "index").get("deleted", 0) < 5
    assert len(program.copy()) == 5


def test_keys_that_differ_stay_and_a_file_does_not_take_those_of_a_broken_one(program):
    towns(fid=[1, 3, 5]).to_file("a.gpkg")
    towns(fid=[2, 4, 6]).to_file("b.gpkg")
    program.publish("a.gpkg", "b.gpkg")
    assert list(program.copy().index) == list("123456")
    for name in "ab":
        towns(name=[name] * 3).to_file(f"{name}.shp")
    program.changes("*.shp")
    before = program.properties()
    cut("a.dbf", 5)
    program.publish("*.shp", code=1)
    assert program.properties() == before


@pytest.mark.parametrize("other", ["ids.shp", "ids.geojson"])
def test_row_numbers_do_not_replace_the_ids_of_another_file(program, other):
    towns(name=NAMES).to_file("rows.shp")
    towns().to_file(other, **({"ID_FIELD": "id"} if other == "ids.geojson" else {}))
    assert program.publish("rows.shp", other, code=1)["repeated_ids"] == 0
    assert "name this input first" in program.said
    program.changes(other, "rows.shp")
    assert len(program.copy()) == 6


def test_numbers_of_32_bits_have_the_digits_that_gdal_prints(program):
    frame = towns(size=[1.1, 0.7, 3.14159]).astype({"size": "float32"})
    frame.to_file("t.gpkg")
    ogr2ogr("t.geojson", "t.gpkg")
    program.publish("t.gpkg")
    assert list(program.properties().values()) == [
        it["properties"] for it in json.loads(Path("t.geojson").read_text())["features"]
    ]


def test_folders_of_kml_have_the_same_ids_with_each_gdal(program):
    mark = '<Placemark id="l.{0}"><name>{0}</name><Point><coordinates>8,47,500</coordinates></Point></Placemark>'
    folders = "".join(f"<Folder><name>{name}</name>{mark.format(name)}</Folder>" for name in ["West", "East"])
    Path("f.kml").write_text(f'<kml xmlns="http://www.opengis.net/kml/2.2"><Document>{folders}</Document></kml>')
    report = program.publish("f.kml|layername=West", "f.kml|layername=East")
    assert [it["kind"] for it in report["input_notes"]] == ["row_numbers", "prefixed_ids"]
    copy = program.copy()
    assert list(copy.index) == ["1", "f.kml:East/1"] and list(copy.geometry.z) == [500, 500]
    assert "id" not in copy.json["1"]


@pytest.mark.parametrize("file", ["t.fgb", "t.gpkg"])
def test_curves_are_named_whatever_the_layer_declares(program, file):
    from_wkt(file, ["CURVEPOLYGON (CIRCULARSTRING (0 0,2 0,0 0))"])
    if file == "t.gpkg":
        sqlite3.connect(file).executescript("UPDATE gpkg_geometry_columns SET geometry_type_name = 'MULTIPOLYGON'")
    assert "curves" in [it["kind"] for it in program.publish(file)["input_notes"]]
    assert program.copy().geometry.iloc[0].area == pytest.approx(3.14, abs=0.01)


def test_a_file_geodatabase_keeps_every_digit_that_gdal_reads(program):
    towns(name=NAMES).to_file("t.gdb", driver="OpenFileGDB")
    zipped("all.zip", "t.gdb/*")
    program.publish("all.zip")
    assert list(program.copy().geometry) == list(geopandas.read_file("t.gdb").geometry)


@pytest.mark.parametrize("name", ["Gebäude", 'pipes 6"', "a\\b", "two\nlines", "-where", "it's"])
@pytest.mark.parametrize("end", ["shp", "gpkg"])
def test_no_name_of_a_layer_is_read_as_sql_or_as_an_option(program, name, end):
    frame = towns().to_crs(2056)
    if end == "shp":
        frame.to_file("t.shp")
        for part in Path().glob("t.*"):
            part.rename(name + part.suffix)
        program.publish(f"./{name}.shp")
    else:
        frame.to_file("t.gpkg", layer="other")
        frame.to_file("t.gpkg", layer="t", SPATIAL_INDEX="NO")
        with sqlite3.connect("t.gpkg") as database:
            database.execute('ALTER TABLE t RENAME TO "{}"'.format(name.replace('"', '""')))
            for table in ["contents", "geometry_columns", "ogr_contents"]:
                database.execute(f"UPDATE gpkg_{table} SET table_name = ? WHERE table_name = 't'", [name])
        program.publish("t.gpkg", f"--input-layer={name}")
    assert program.properties() == TOWNS


@pytest.mark.parametrize("folder", ["export\\2026\\", "./", "/", "a/./"])
def test_paths_in_an_archive_can_be_those_of_any_program(program, folder):
    towns().to_file("t.shp")
    Path("t.json").write_text(json.dumps({"title": "Towns"}))
    zipped("all.zip", "t.*", lambda part: f"{folder}{part}")
    program.publish("all.zip")
    assert program.properties() == TOWNS


def test_an_id_property_in_another_case_is_proposed(program):
    towns(name=NAMES, TOWN_ID=[7, 8, 9]).to_file("t.shp")
    program.publish("t.shp", "--id-property", "town_id", code=1)
    assert "\n  --id-property TOWN_ID" in program.said
    program.publish("t.shp", "--id-property", "TOWN_ID")
    assert list(program.copy().index) == ["7", "8", "9"]


def test_the_advice_for_text_in_a_shapefile_fits_its_cause(program):
    towns([it.buffer(0.1) for it in POINTS]).to_file("t.shp", encoding="CP1252")
    Path("t.cpg").unlink()
    table = bytearray(Path("t.dbf").read_bytes())
    table[29] = 0
    Path("t.dbf").write_bytes(table)
    program.publish("t.shp", code=1)
    assert "SHAPE_ENCODING=CP1252" in program.said
    program.publish("t.shp", env={"SHAPE_ENCODING": "CP1252"})
    assert program.changes("t.shp", "--input-encoding", "windows-1252") == {}
    assert program.properties() == TOWNS
    program.run("consume", "--aoi", "t.shp", "--sink", "c.gpkg", "-e", code=2)
    assert "SHAPE_ENCODING=CP1252" in program.said and "iconv" not in program.said
    program.run("consume", "--aoi", "t.shp", "--sink", "c.gpkg", "-e", env={"SHAPE_ENCODING": "CP1252"})

    towns(id=[1, 2, 3], name=["Genève", "Bern", "Chur"]).to_file("u.shp")
    Path("u.dbf").write_bytes(Path("u.dbf").read_bytes().replace("ève".encode(), b"\xc3   "))
    assert program.publish("u.shp", code=1)["rejected"] == 1
    assert "cut inside a letter" in program.said and "SHAPE_ENCODING" not in program.said


def test_columns_that_differ_only_in_case_keep_their_names(program):
    towns(id=[1, 2, 3], name=NAMES, nama=NAMES).to_file("t.shp")
    Path("t.dbf").write_bytes(Path("t.dbf").read_bytes().replace(b"nama", b"NAME"))
    program.publish("t.shp")
    assert program.properties()["2"] == {"id": 2, "name": "Bern", "NAME": "Bern"}


def test_the_schema_has_the_declared_types_and_the_own_system(program):
    frame = towns(small=[1, 2, 3], never=[None] * 3, real=[0.5] * 3, flag=[True] * 3).astype({"small": "int16"})
    for file in ["t.gpkg", "t.fgb"]:
        frame.to_crs(2056).to_file(file)
        schema = program.schema(file)
        assert schema["columns"] == [("small", "int16"), ("never", "text"), ("real", "float64"), ("flag", "boolean")]
        assert (schema["geometry_type"], schema["crs"]) == ("Point", "EPSG:2056")
        assert schema["id_column"] == ("fid" if file == "t.gpkg" else None)


def test_a_declared_system_keeps_the_exact_coordinates(program):
    frame = towns().to_crs(2056)
    frame.to_file("t.gpkg", SPATIAL_INDEX="NO")
    program.publish("t.gpkg", "--crs", "EPSG:2056", env={"PATH": ""})
    blobs = sqlite3.connect("t.gpkg").execute("SELECT geom FROM t")
    program.run("snapshot")
    envelopes = (
        geopandas.pd.read_parquet(sorted(Path("data").glob("**/features-*.parquet"))[-1]).sort_values("feature_id").envelope
    )
    found = [json.loads(it)["geojson"]["geometry"]["coordinates"] for it in envelopes]
    assert found == [list(struct.unpack("<dd", blob[-16:])) for (blob,) in blobs]
