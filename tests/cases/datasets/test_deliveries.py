"""Files as other programs write them lose nothing without a word, and a message lets their reader find the row."""

import hashlib
import json
import sqlite3
import struct
from contextlib import closing
from pathlib import Path

import geopandas
import pyarrow
import pyarrow.parquet
import pyproj
import pytest
import shapely

from copies import PostGis
from geometries import Shape, write_csv, write_gpkg
from program import changes, tool

STORE = ["--store=store", "--dataset=source"]


def points(count=2, x=8.0, y=47.0):
    return {key: Shape(1, "", [[x + key, y]]) for key in range(1, count + 1)}


def edit(sql, path="source.gpkg"):
    with closing(sqlite3.connect(path)) as database:
        database.executescript(sql)
    return path


def column(copy, name, layer="source"):
    return [value for (value,) in copy.query(f"SELECT {name} FROM {layer} ORDER BY id")]


def system_in(path):
    return pyproj.CRS(tool("ogrinfo", "-ro", "-so", path, "source").split("Layer SRS WKT:\n")[1].split("\nData axis")[0])


def test_all_tables_are_taken_or_named(program, file):
    write_gpkg(points(), 4326)
    edit("""CREATE TABLE photos (id INTEGER PRIMARY KEY, data BLOB); INSERT INTO photos VALUES (7, x'01');
        CREATE TABLE links (base_id INTEGER, related_id INTEGER); INSERT INTO links VALUES (2, 7);
        CREATE TABLE notes (id INTEGER PRIMARY KEY); CREATE TABLE relief (id INTEGER PRIMARY KEY);
        INSERT INTO gpkg_contents (table_name, data_type) VALUES ('photos', 'attributes'), ('relief', 'tiles');
        CREATE TABLE gpkgext_relations (base_table_name, related_table_name, mapping_table_name);
        INSERT INTO gpkgext_relations VALUES ('source', 'photos', 'Links')""")
    program.run("push", "source.gpkg", "--all-tables", *STORE).says('["relief", "notes"]', "--add-tables")
    program.pull(file, *STORE)
    assert file.query("SELECT base_id, related_id FROM links") == [(2, 7)]
    program.run("push", "source.gpkg", "--add-tables=notes", *STORE).says('["relief"]')
    named = program.run("push", "source.gpkg", "--tables=source,photos", "--store=store", "--dataset=named")
    assert "notes" not in named.said


@pytest.mark.postgis
def test_a_table_that_the_role_may_not_read_is_named(program):
    database = PostGis(has_extension=True)
    role = f"reader_{str(database).rsplit('/', 1)[1]}"
    database.execute(f"""CREATE TABLE open (id int PRIMARY KEY); CREATE TABLE closed (id int); INSERT INTO open VALUES (1);
        CREATE ROLE {role}; GRANT SELECT ON open TO {role}""")
    program.env["PGOPTIONS"] = f"-c role={role}"
    program.run("push", database, "--all-tables", *STORE).says('["closed"]')


def test_a_float_column_keeps_its_doubles(program, copy):
    write_gpkg(points(), 4326)
    edit("ALTER TABLE source ADD north FLOAT; ALTER TABLE source ADD share FLOAT; UPDATE source SET north = 1.5, share = 0.1")
    program.push("source.gpkg", *STORE)
    program.pull(copy, *STORE)
    edit("UPDATE source SET north = 5512345.678 WHERE id = 2")
    program.run("push", "source.gpkg", *STORE).says('["north"]', "DOUBLE")
    program.pull(copy, *STORE)
    assert list(map(float, column(copy, "north"))) == [1.5, 5512345.678]
    assert copy.read("source").columns["share"] in ("FLOAT", "real")
    program.run("publish", "source.gpkg", "--local=data").says('"north"', "5512345.678", "rounded")
    edit("UPDATE source SET north = 1.5")
    assert changes(program.push("source.gpkg", *STORE)) == (0, 1, 0)


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        ("DATETIME", "28.11.2024"),
        ("DATETIME", "202411281530"),
        ("DATE", "2023-02-30"),
        ("DATE", "2023-02-28T12:30:00Z"),
    ],
)
def test_a_time_that_cannot_be_read_makes_its_column_text(program, copy, declared, value):
    write_gpkg(points(), 4326)
    edit(f"ALTER TABLE source ADD seen {declared}; UPDATE source SET seen = iif(id = 1, '2022-04-15', '{value}')")

    program.run("push", "source.gpkg", *STORE, "--quiet").says('"seen"', value, "so it is text")
    program.pull(copy, *STORE)
    assert column(copy, "seen") == ["2022-04-15", value]

    edit("UPDATE source SET seen = '2022-04-15'")
    assert changes(program.push("source.gpkg", *STORE)) == (0, 1, 0)


@pytest.mark.parametrize("declared", ["DATE", "DATETIME"])
def test_a_column_of_dates_becomes_text_only_as_a_change_of_the_schema(program, file, declared):
    write_gpkg(points(), 4326)
    edit(f"ALTER TABLE source ADD built {declared}; UPDATE source SET built = '0000-00-00'")
    program.run("push", "source.gpkg", *STORE).says("0000-00-00", "read as null")

    edit("UPDATE source SET built = iif(id = 1, '31.12.2020', '2020-12-31')")
    program.run("push", "source.gpkg", *STORE, code=1).says('"built"', "31.12.2020", "--allow-schema-change")
    program.push("source.gpkg", *STORE, "--allow-schema-change")
    program.pull(file, *STORE)
    assert column(file, "built") == ["31.12.2020", "2020-12-31"]


@pytest.mark.parametrize("command", [["push", *STORE], ["publish", "--local=data"]], ids=["push", "publish"])
def test_a_message_about_a_row_of_a_csv_file_gives_its_id(program, command):
    Path("points.csv").write_text("id,code,lon,lat\n4711,a,8,47\n4712,b,east,47\n")
    program.run(*command, "points.csv", code=1).says("id 4712: line 3: ", "ask the owner of the data")
    Path("shapes.csv").write_text("id,code,wkt\n4711,a,POINT (8 47)\n4712,b,POINT (8\n")
    program.run(*command, "shapes.csv", "--id-property=code", code=1).says("id b: line 3: ", "ask the owner of the data")


@pytest.mark.parametrize("command", [["push", *STORE], ["publish", "--local=data"]], ids=["push", "publish"])
@pytest.mark.parametrize("form", ["gpkg", "parquet", pytest.param("postgis", marks=pytest.mark.postgis)])
def test_a_message_about_a_row_gives_its_id(program, command, form):
    rows = [(4711, "a", shapely.Point(8, 47).wkb), (4712, "b", shapely.Point(8, 100).wkb)]
    if form == "postgis":
        source = [PostGis(has_extension=True), "--layer=source"]
        values = ", ".join(f"({key}, '{code}', ST_SetSRID('{wkb.hex()}'::geometry, 4326))" for key, code, wkb in rows)
        source[0].execute(
            f"CREATE TABLE source (id int PRIMARY KEY, code text, geom geometry); INSERT INTO source VALUES {values}"
        )
    else:
        rows.append((4713, "c", shapely.Point(8, 47).wkb[:-3]))
        source = [f"source.{form}"]
    if form == "parquet":
        columns = dict(zip(["id", "code", "geometry"], zip(*rows, strict=True), strict=True))
        pyarrow.parquet.write_table(pyarrow.table(columns), "source.parquet")
    if form == "gpkg":
        header = (b"GP\0\1" + struct.pack("<i", 4326)).hex()
        values = ", ".join(f"({key}, '{code}', x'{header}{wkb.hex()}')" for key, code, wkb in rows)
        edit(f"ALTER TABLE source ADD code TEXT; INSERT INTO source (id, code, geom) VALUES {values}", write_gpkg({}, 4326))
    program.run(*command, *source, code=1).says(*[f"id {key}: " for key, _, _ in rows[1:]])
    run = program.run(*command, *source, "--id-property=code", code=1).says(*[f"id {code}: " for _, code, _ in rows[1:]])
    assert form == "postgis" or "ask the owner of the data" in run.said


def test_a_value_that_fits_no_column_is_named_with_its_id(program):
    write_gpkg(points(), 4326)
    edit("ALTER TABLE source ADD size INTEGER; UPDATE source SET size = 'big', id = 4711 WHERE id = 2")
    program.run("push", "source.gpkg", *STORE, code=1).says("id 4711: ", "ask the owner", "--drop-columns")


def test_an_undefined_cartesian_system_stays_so_under_any_number(program, file):
    write_gpkg(points(), 2056)
    edit("""UPDATE gpkg_spatial_ref_sys SET srs_name = 'Undefined Cartesian SRS with unknown unit', organization = 'NONE',
        definition = 'LOCAL_CS["Undefined Cartesian SRS with unknown unit",UNIT["unknown",0]]' WHERE srs_id = 2056""")
    program.run("push", "source.gpkg", *STORE).says("no place on the Earth")
    program.pull(file, *STORE)
    assert system_in(file).is_engineering


@pytest.mark.parametrize("form", ["parquet", "gpkg", "fgb"])
def test_a_lost_coordinate_epoch_is_named(program, form):
    if form == "parquet":
        geopandas.GeoDataFrame({"id": [1]}, geometry=[shapely.Point(8, 47)], crs=9000).to_parquet("epoch.parquet")
        table = pyarrow.parquet.read_table("epoch.parquet")
        geo = json.loads(table.schema.metadata[b"geo"])
        geo["columns"]["geometry"]["epoch"] = 2021.5
        pyarrow.parquet.write_table(table.replace_schema_metadata({"geo": json.dumps(geo)}), "epoch.parquet")
    else:
        tool("ogr2ogr", "-a_srs", "EPSG:9000", "-a_coord_epoch", "2021.5", f"epoch.{form}", write_gpkg(points(), 4326))
    program.run("push", f"epoch.{form}", *STORE).says("coordinate epoch 2021.5")


@pytest.mark.parametrize(
    ("version", "old", "new"),
    [
        ("WKT1_GDAL", '"false_northing",0', '"false_northing",-5000000'),
        ("WKT1_GDAL", '"false_easting",500000', '"false_easting",0'),
        ("WKT2_2019", '"Longitude of natural origin",9', '"Longitude of natural origin",10'),
    ],
)
def test_an_edited_parameter_makes_a_custom_system(program, file, version, old, new):
    write_csv(points(x=5e5, y=5e5), 25832)
    wkt = pyproj.CRS(25832).to_wkt(version)
    Path("source.prj").write_text(wkt)
    program.push("source.csv", *STORE)
    assert old in wkt
    Path("source.prj").write_text(wkt.replace(old, new))
    program.run("push", "source.csv", *STORE, code=1).says("were in EPSG:25832", "other parameters")
    program.push("source.csv", "--allow-schema-change", *STORE)
    program.pull(file, *STORE)
    expected, found = [pyproj.Proj(system)(9, 50) for system in [wkt.replace(old, new), system_in(file)]]
    assert found == pytest.approx(expected)


def test_a_dataset_of_an_earlier_version_gets_its_edited_system_without_an_option(program, file):
    write_csv(points(x=5e5, y=5e5), 25832)
    program.push("source.csv", *STORE)
    # Version 0.1.0 has written this release also for the edited file, apart from one member.
    folder = Path("store/releases/source")
    manifest = (folder / "1.json").read_text().replace('"is_cumulative":true', '"is_cumulative":false')
    digest = hashlib.sha256(manifest.encode()).hexdigest()
    for name in ["1.json", f"files/{digest}.json"]:
        (folder / name).write_text(manifest)
    (folder / "latest.json").write_text(json.dumps(json.loads((folder / "latest.json").read_text()) | {"sha256": digest}))
    program.pull(file, *STORE)
    wkt = pyproj.CRS(25832).to_wkt("WKT1_GDAL").replace('"false_northing",0', '"false_northing",-5000000')
    Path("source.prj").write_text(wkt)
    program.run("push", "source.csv", *STORE).says("other parameters")
    assert not program.push("source.csv", *STORE)["is_new"]
    program.pull(file, *STORE)
    assert pyproj.Proj(system_in(file))(9, 50) == pytest.approx(pyproj.Proj(wkt)(9, 50))


def test_a_page_with_a_wrong_checksum_is_refused(program):
    table = pyarrow.table({"id": [1, 2], "name": ["first", "second"]})
    options = {"compression": "none", "write_statistics": False, "write_page_checksum": True}
    pyarrow.parquet.write_table(table, "source.parquet", **options)
    program.push("source.parquet", *STORE)
    Path("source.parquet").write_bytes(Path("source.parquet").read_bytes().replace(b"second", b"secend"))
    with pytest.raises(OSError, match="CRC"):
        pyarrow.parquet.read_table("source.parquet", page_checksum_verification=True)
    program.run("push", "source.parquet", *STORE, code=1).says("checksum")


def test_a_column_of_short_integers_keeps_its_long_ones(program, file):
    write_gpkg(points(), 4326)
    edit("ALTER TABLE source ADD people MEDIUMINT; ALTER TABLE source ADD depth SMALLINT")
    edit("UPDATE source SET people = iif(id = 1, 5000000000, 3), depth = iif(id = 1, -32769, NULL)")
    program.run("push", "source.gpkg", *STORE).says('["people", "depth"]', "wider")
    program.pull(file, *STORE)
    assert file.query("SELECT people, depth FROM source ORDER BY id") == [(5000000000, -32769), (3, None)]
    edit("UPDATE source SET people = 3, depth = NULL")
    assert changes(program.push("source.gpkg", *STORE)) == (0, 1, 0)


def test_a_boolean_that_is_neither_0_nor_1_is_named(program):
    write_gpkg(points(), 4326)
    edit("ALTER TABLE source ADD lit BOOLEAN; UPDATE source SET lit = id")
    program.run("push", "source.gpkg", *STORE).says('"lit"', "2 (id 2)", "read as true")
    program.run("publish", "source.gpkg", "--local=data").says('"lit"', "read as true")
    assert '"lit"' not in program.run("push", "source.gpkg", "--drop-columns=lit", "--store=other", "--dataset=source").said


def test_a_view_of_numbers_without_a_type_is_read_as_its_table(program):
    write_gpkg(points(), 4326)
    edit("CREATE TABLE extra (a, b); INSERT INTO extra VALUES (1, 2.5); CREATE VIEW seen AS SELECT * FROM extra")
    for layer in ["extra", "seen"]:
        store = ["--store=store", f"--dataset={layer}"]
        program.push("source.gpkg", f"--input-layer={layer}", *store)
        program.run("export", "export.parquet", *store)
        assert pyarrow.parquet.read_table("export.parquet", columns=["a", "b"]).to_pylist() == [{"a": "1", "b": "2.5"}]
