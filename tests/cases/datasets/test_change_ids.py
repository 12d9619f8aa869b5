"""Where `push --changes` finds its ids, in the files that usual programs write with their defaults."""

import os
import sqlite3
from contextlib import closing
from pathlib import Path

import duckdb
import geopandas
import pytest

from program import PROGRAM, Program, changes, tool

STORE = ["--store=store", "--dataset=t"]


def text(path, content):
    Path(path).write_text(content)
    return path


def push(program, *options, code=0):
    return program.run("push", "--changes", "--quiet", *options, *STORE, code=code)


def names(program):
    program.pull("copy.gpkg", *STORE)
    with closing(sqlite3.connect("copy.gpkg")) as copy:
        return "".join(name for (name,) in copy.execute("SELECT name FROM t ORDER BY lower(name)"))


@pytest.fixture
def wells(program):
    """A to F, whose ids are the `fid`s 1 to 6."""
    frame = geopandas.GeoDataFrame({"name": list("ABCDEF")}, geometry=geopandas.points_from_xy(range(6), [47] * 6), crs=4326)
    frame.to_file("wells.gpkg")
    program.push("wells.gpkg", *STORE)
    return frame


@pytest.fixture
def roads(program):
    program.push(text("roads.csv", "road_id,name\n1,A\n2,B\n31,C\n32,D\n33,E\n34,F\n"), "--id-property=road_id", *STORE)


def test_the_row_numbers_of_geopandas_are_no_ids(program, wells):
    wells[4:].to_file("some.gpkg")
    wells[4:].to_file("some.shp")
    text("some.geojson", wells[4:].reset_index(drop=True).to_json())
    for option in ["some.gpkg", "--deleted=some.gpkg", "some.geojson"]:
        push(program, option, code=1).says("numbered anew", "--id-columns")
    push(program, "--deleted=some.shp", code=1).says('the column "fid"')
    push(program, text("d.geojson", wells[3:4].to_json()), code=1).says("not named like the key", "--id member")
    kept = geopandas.read_file("wells.gpkg", fid_as_index=True)
    assert not push(program, text("a.geojson", kept[:1].assign(name="a").to_json()), "--id=member").said
    kept[4:].to_file("kept.gpkg")
    assert not push(program, "--deleted=kept.gpkg").said
    assert names(program) == "aBCD"


def test_nor_is_the_column_that_a_shapefile_without_attributes_gets(program, wells):
    wells[4:].geometry.to_file("bare.shp")
    for name in ["bare.shp", text("gone.csv", "FID,why\n0,dry\n1,dry\n")]:
        push(program, f"--deleted={name}", code=1).says("numbered anew")
    assert not push(program, "--deleted", text("real.csv", "FID\n1\n2\n")).said
    assert names(program) == "CDEF"


def test_the_key_does_not_stand_in_for_a_mistyped_name(program, wells):
    gone = text("gone.csv", "fid,orig\n1,5\n2,6\n")
    push(program, "--deleted", gone, "--id-columns=orgi", code=1).says('no column "orgi"')
    assert not push(program, "--deleted", gone, "--id-columns=orig").said
    # This name is for the upserts.
    wells[:1].assign(name="a", well=1).to_file("upserts.gpkg")
    assert not push(program, "upserts.gpkg", "--deleted", text("real.csv", "fid,why\n3,dry\n"), "--id-columns=well").said
    assert names(program) == "aBD"


def test_nor_does_a_column_id(program, roads):
    push(program, "--deleted", text("log.csv", "id,road\n31,33\n"), "--id-columns=raod", code=1).says('no column "raod"')


def test_a_remembered_fid_does_not_vouch_for_a_later_file(program, wells):
    program.push("wells.gpkg", "--id-property=fid", "--allow-schema-change", *STORE)
    wells[4:].to_file("some.gpkg")
    for option in ["some.gpkg", "--deleted=some.gpkg"]:
        push(program, option, code=1).says("numbered anew")


def test_members_are_the_key_of_geojson_unless_they_are_a_new_index(dataset):
    feature = '{"type":"Feature","id":%s,"properties":{"name":"a","size":1},"geometry":{"type":"Point","coordinates":[8,47]}}'
    options = ["--changes", "--quiet", "--allow-schema-change", *dataset.place.writing]
    dataset.program.run("push", text("a.geojson", feature % '"0"'), *options, code=1).says("numbered anew", "--id member")
    assert changes(dataset.program.push(text("b.geojson", feature % 1), *options)) == (1, 0, 0)


def test_ogr2ogr_keeps_the_key_only_in_a_geopackage(program, wells):
    for name, chosen in {"a.gpkg": "A", "e.gpkg": "E", "f.geojson": "F", "f.csv": "F"}.items():
        tool("ogr2ogr", name, "wells.gpkg", "-where", f"name = '{chosen}'")
    push(program, "f.geojson", code=1).says("no id", "--id-columns")
    push(program, "--deleted=f.csv", code=1).says('the column "fid"')
    assert not push(program, "--deleted=e.gpkg").said
    push(program, "--deleted=a.gpkg", code=1).says("numbered anew")
    assert not push(program, "--deleted=a.gpkg", "--id-columns=fid").said
    assert names(program) == "BCDF"


@pytest.mark.parametrize("ending", ["csv", "parquet"])
def test_the_serial_number_of_a_log_from_duckdb_is_no_id(program, roads, ending):
    def written(query):
        duckdb.sql(f"COPY ({query}) TO 'log.{ending}'")
        return f"--deleted=log.{ending}"

    log = written("SELECT row_number() OVER () AS id, range AS road FROM range(31, 33)")
    push(program, log, code=1).says("numbered anew", "--id-columns")
    assert not push(program, text("upserts.csv", "road_id,name\n1,a\n"), log, "--id-columns=road").said
    log = written("SELECT 33 AS id, 'gone' AS why")
    push(program, log, code=1).says('not named like the key "road_id"', "--id-columns")
    assert not push(program, log, "--id-columns=id").said
    assert not push(program, written("SELECT 1 AS id, 2 AS road_id")).said
    assert names(program) == "aF"


def test_a_single_column_of_another_name_must_be_named(program, roads):
    push(program, "--deleted", text("a.csv", "OBJECTID\n1\n"), code=1).says('"OBJECTID"', "numbered anew")
    push(program, "--deleted", text("b.csv", "Not Found"), code=1).says('"Not Found"')
    push(program, "--deleted", text("licences.csv", "licence\n31\n33\n"), code=1).says('"licence"', "--id-columns")
    assert names(program) == "ABCDEF"
    assert not push(program, "--deleted", text("c.csv", "id\n1\n"), "--id-columns=id").said
    assert not push(program, "--deleted", text("d.csv", "gone\n2\n"), "--id-property=gone").said
    assert not push(program, "--deleted", text("quiet.csv", ""), "--id-property=gone").said
    assert names(program) == "CDEF"


def test_each_list_without_a_known_id_is_a_warning_and_a_repeated_id_is_none(program):
    program.push(text("all.csv", "ref,name\nr1,A\nr2,B\nr3,C\nr4,D\n"), "--id-property=ref", *STORE)
    other = text("other.txt", "R-2\n")
    push(program, "--deleted", text("a.txt", "r1\n"), "--deleted", other).says("other.txt deletes nothing", "R-2")
    run = push(program, "--deleted", text("a.txt", "r3\nr9\nr3\n"), "--deleted", text("b.txt", "r9\nr3\n"), "--report=json")
    assert (run.said, run.reports[0]["deleted"], run.reports[0]["unknown_deletions"]) == ("", 1, 1)
    assert names(program) == "BD"


@pytest.mark.program("prlimit")
def test_a_line_of_2_gib_is_refused_in_1_gib_of_memory(program, roads):
    capped = Program(program.folder, "prlimit")
    for start in ["31\n", "road_id,why\n31,", "31 " * 400_000]:
        os.truncate(text("long.txt", start), 2 << 30)
        run = capped.run(f"--data={1 << 30}", PROGRAM, "push", "--changes", "--deleted=long.txt", *STORE, code=1)
        assert len(run.says("has more than").said) < 1_000
    os.remove("long.txt")
    assert len(push(program, "--deleted", text("wide.txt", "31 " * 200_000), code=1).says("512 bytes").said) < 1_000


def test_a_lone_change_of_the_first_row_is_first_told_to_name_its_key(program, wells):
    wells[:1].assign(name="a").to_file("first.gpkg")
    push(program, "first.gpkg", code=1).says('hint: if these are the ids of the table, name the key "fid"', "--id-columns")
    push(program, "first.gpkg", "--id-columns=fid")
    assert names(program) == "aBCDEF"


def test_a_list_with_a_title_or_stray_separators_deletes_its_rows_or_is_refused(program):
    program.push(text("all.csv", 'ref,name\nr1,A\nr2,B\n"r3, north",C\nr4;,D\nr5,E\n'), "--id-property=ref", *STORE)
    for content, cause in {
        "Closed in May\nref,reason\nr2,merged\n": "line 2 is a header",
        'Closed in May\n"reason";"REF"\n"merged";"r2"\n': "line 2 is a header",
        "Closed in May\nnumber,name\nr2,B\n": "line 2 is a header",
        "Closed in May,\nref,reason\nr2,merged\n": "no line above the header",
        "ref\nr1;\nr2;\n": "line 2 ends with a separator",
        "ref\nr1,\nr2\n": "line 2 ends with a separator",
        "r1;\nr2;\n": 'give it the column "ref"',
    }.items():
        push(program, "--deleted", text("gone.csv", content), code=1).says(cause)
    assert names(program) == "ABCDE"

    for content in ["Closed in May\nref\nr1\n", "ref;\nr2;\n", "ref\nr3, north\n", "ref,why\nr4;,dry\n"]:
        push(program, "--deleted", text("gone.csv", content))
    assert names(program) == "E"
