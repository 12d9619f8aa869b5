"""`push --changes`: small files in any format, lists of ids, and what is refused."""

import contextlib
import datetime
import json
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import shapely

from copies import GeoPackage
from places import TOPIC, Directory
from program import changes, tool
from town import by_table, parcel

TYPES = {
    "id": pa.int32(),
    "code": pa.string(),
    "area": pa.float64(),
    "share": pa.float32(),
    "price": pa.decimal128(9, 2),
    "day": pa.date32(),
    "open": pa.bool_(),
    "note": pa.null(),
}


def row(number, **values):
    shape = shapely.MultiPolygon([shapely.box(number, 47, number + 0.5, 47.5)])
    usual = {"code": f"c{number}", "area": 0.5, "share": 0.25, "price": Decimal("1.25"), "day": datetime.date(2026, 1, 1)}
    return {"id": number, **usual, "open": True, "note": None, "geometry": shape} | values


def parquet(path, rows, types=TYPES, **geo):
    """A type that is None is inferred."""
    columns = {name: pa.array([it[name] for it in rows], kind) for name, kind in types.items()}
    columns["geometry"] = pa.array([it["geometry"].wkb for it in rows], pa.binary())
    kinds = sorted({it["geometry"].geom_type + " Z" * it["geometry"].has_z for it in rows})
    geo = {"primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": kinds, **geo}}}
    pq.write_table(pa.table(columns, metadata={"geo": json.dumps(geo)}), path)
    return path


def text(path, content):
    Path(path).write_bytes(content if isinstance(content, bytes) else content.encode())
    return path


class Table:
    """Twelve rows with declared types, as release 1."""

    def __init__(self, program):
        self.program, self.place = program, Directory(program.folder / "store")
        self.rows = {number: row(number) for number in range(12)}
        self.push_all()

    def push_all(self, *options, types=TYPES):
        return self.program.push(parquet("all.parquet", self.rows.values(), types), *self.place.writing, *options)

    def push(self, *options):
        return self.program.push("--changes", *self.place.writing, *options)

    def refuses(self, *options, code=1):
        before = self.place.files()
        run = self.program.run("push", "--changes", *self.place.writing, *options, code=code)
        assert self.place.files() == before
        return run

    def assert_whole(self, types=TYPES):
        assert not self.push_all(types=types)["is_new"]


@pytest.fixture
def table(program):
    return Table(program)


def test_csv_gets_the_types_of_the_table(table):
    shape = shapely.box(3, 47, 4, 48)
    table.rows[3] = row(3, code="1067", area=7.0, share=0.1, price=Decimal("2.50"), day=None, open=False, geometry=shape)
    table.rows[20] = row(20, code="01067", area=8.0, price=Decimal(3), day=None, geometry=shape)
    lines = f'wkt,open,day,price,share,area,code,id\n"{shape}",0,,2.5,0.1,7,1067,3\n"{shape}",1,,3,0.25,8,01067,20\n'
    assert changes(table.push(text("upserts.csv", lines))) == (1, 1, 0)
    table.program.pull("copy.gpkg", *table.place.reading)
    copy = GeoPackage("copy.gpkg")
    assert copy.read(TOPIC).values("code") == {key: it["code"] for key, it in table.rows.items()}
    assert copy.geometry_column(TOPIC) == ("GEOMETRY", 4326)
    table.assert_whole()


def test_parquet_gets_the_types_of_the_table(table):
    table.rows[3] = row(3, area=7.0, price=Decimal("2.50"), code=None)
    upsert = table.rows[3] | {"area": 7, "price": Decimal("2.5000"), "day": datetime.datetime(2026, 1, 1)}
    types = dict.fromkeys(reversed(TYPES)) | {"code": pa.float64(), "note": pa.string()}
    assert changes(table.push(parquet("upserts.parquet", [upsert], types))) == (0, 1, 0)
    table.assert_whole()


def test_the_shape_grows_where_no_other_row_changes(table):
    table.rows[3] = row(3, note="first", geometry=shapely.force_3d(table.rows[3]["geometry"], 400))
    types = TYPES | {"note": pa.string()}
    assert changes(table.push(parquet("upserts.parquet", [table.rows[3]], types))) == (0, 1, 0)
    table.program.pull("copy.gpkg", *table.place.reading)
    found = GeoPackage("copy.gpkg").read(TOPIC).by("id")
    assert {key: (it["note"], it["geom"]) for key, it in found.items()} == {
        key: (it["note"], it["geometry"]) for key, it in table.rows.items()
    }
    table.assert_whole(types)


SQUARE = shapely.box(3, 47, 4, 48)
ODD = {
    "single": SQUARE,
    "height": shapely.force_3d(shapely.MultiPolygon([SQUARE]), 400),
    "large": shapely.force_3d(shapely.Point(3, 47).buffer(1, 64), 400),
}


def shaped(path, rows):
    if path.endswith(".parquet"):
        return parquet(path, rows)
    return text(path, "id,wkt\n" + "".join(f'{it["id"]},"{it["geometry"].wkt}"\n' for it in rows))


@pytest.mark.parametrize(("ending", "odd"), [("parquet", "single"), ("parquet", "large"), ("csv", "single"), ("csv", "height")])
def test_the_shape_is_that_of_whole_tables(program, ending, odd):
    changed, whole = (Directory(program.folder / name) for name in ["changed", "whole"])
    rows = {number: row(number) for number in range(12)}

    def push_all(place):
        return program.push(shaped(f"all.{ending}", rows.values()), *place.writing, "--inline-limit=2048")

    def assert_same(*options):
        report = program.push("--changes", *options, *changed.writing, "--inline-limit=2048")
        push_all(whole)
        ours, theirs = (json.loads(it.read(f"{report['release']}.json"))["tables"][0] for it in [changed, whole])
        assert ours["schema"] == theirs["schema"]
        assert not push_all(changed)["is_new"]

    push_all(changed)
    push_all(whole)
    rows |= {number: row(number, geometry=ODD[odd]) for number in [3, 4]}
    assert_same(shaped(f"upserts.{ending}", [rows[3], rows[4]]))
    for number in [3, 4]:
        del rows[number]
        assert_same("--deleted", text("ids.txt", str(number)))


def test_the_last_arc_takes_its_type_along(program):
    place = Directory(program.folder / "store")
    lines = 'id,wkt\n1,"LINESTRING (8 47,9 47)"\n2,"LINESTRING (8 46,9 46)"\n'
    program.push(text("all.csv", lines + '3,"CIRCULARSTRING (8 47,8.5 48,9 47)"\n'), *place.writing)
    program.push("--changes", "--deleted", text("ids.txt", "3"), *place.writing)
    assert "extended_types" not in json.loads(place.read("2.json"))["tables"][0]["schema"]
    assert not program.push(text("all.csv", lines), *place.writing)["is_new"]


def test_another_declaration_is_no_news_after_changes(table):
    del table.rows[3]
    table.push("--deleted", text("ids.txt", "3"))
    whole = [parquet("untyped.parquet", table.rows.values(), geometry_types=[]), *table.place.writing]
    assert not table.program.push(*whole)["is_new"]
    table.program.push(*whole, "--resend")
    assert json.loads(table.place.read("3.json"))["tables"][0]["schema"]["geometry_type"] is None
    assert table.push_all()["is_new"]


def test_a_value_that_would_change_is_refused(table):
    noon = datetime.datetime(2026, 1, 1, 12)
    for name, value in {"code": 1067, "share": 0.123456789, "price": 1.255, "day": noon, "open": 2, "area": 2**53 + 1}.items():
        table.refuses(parquet("upserts.parquet", [row(3, **{name: value})], TYPES | {name: None})).says(f'"{name}"', "id 3")


def test_upserts_must_be_whole_rows_of_the_table(table):
    partial = {name: kind for name, kind in TYPES.items() if name != "area"}
    table.refuses(parquet("a.parquet", [row(3)]), parquet("b.parquet", [row(4)], partial)).says("b.parquet", '"area"')
    table.refuses(parquet("c.parquet", [row(3, more=1)], TYPES | {"more": None})).says('"more"', "--drop-columns")
    pq.write_table(pq.read_table("a.parquet").drop_columns("geometry").replace_schema_metadata(), "d.parquet")
    table.refuses("d.parquet").says("lacks the geometries")
    table.refuses(parquet("e.parquet", [row(3)], crs="EPSG:4258")).says("4258", "4326")
    table.refuses(parquet("f.parquet", [row(3, geometry=shapely.Point(1, 2))])).says("Point", "--allow-schema-change")
    table.refuses(text("g.geojson", '{"type":"Feature","id":3,"properties":{"id":3},"geometry":null}')).says('"code"')


def test_an_id_has_only_one_change(table):
    table.refuses(parquet("twice.parquet", [row(3), row(3)])).says('"3"', "twice among the upserts")
    table.refuses(parquet("one.parquet", [row(30)]), "--deleted", text("ids.txt", "30\n")).says('"30"', "both")


def test_withheld_columns_stay_out(table):
    table.push_all("--drop-columns=code", "--allow-schema-change")
    table.rows[3] = row(3, area=9.5, code="private")
    upserts = parquet("upserts.parquet", [table.rows[3] | {"kind": "UPDATE"}], TYPES | {"kind": None})
    assert changes(table.push(upserts, "--drop-columns=kind")) == (0, 1, 0)
    assert not table.push(upserts)["is_new"]
    table.assert_whole()
    table.refuses(upserts, "--all-columns", code=2).says("withheld")
    table.refuses("--deleted", text("ids.txt", "1"), "--drop-columns=area").says('"area"', "whole table")


def test_a_quiet_day_makes_no_release(table):
    for name in ["folder", "parts"]:
        Path(name).mkdir()
    pq.write_table(pa.table({"other": pa.array([], pa.null())}), "parts/0.parquet")
    text("parts/1.parquet", "")
    files = [text(f"empty.{it}", "") for it in ["csv", "parquet", "gpkg"]]
    files += [text("header.csv", "id,code\r\n"), text("blank.csv", "\ufeff\r\n"), "folder", "parts"]
    for options in [files, [f"--deleted={it}" for it in files], ["-"]]:
        report = table.push(*options)
        assert (report["is_new"], report["unchanged"], report["unknown_deletions"]) == (False, 12, 0)


def test_ids_come_in_many_forms(table):
    pq.write_table(pa.table({"why": ["gone"], "id": [5.0]}), "a.parquet")
    pq.write_table(pa.table({"id": ["6", "77"]}), "b.parquet")
    files = ["a.parquet", "b.parquet", text("c.txt", "0\r\n\r\n1"), text("d.csv", '\ufeffwhy;ID\r\n"a;b";2\r\n')]
    files += [text("e.csv", "id\n3\n88\n"), text("f.txt", "feature_id\n4\n".encode("utf-16"))]
    report = table.push("--max-delete=7", *(f"--deleted={it}" for it in files))
    assert (changes(report), report["unknown_deletions"]) == ((0, 0, 7), 2)
    table.rows = {key: it for key, it in table.rows.items() if key > 6}
    table.assert_whole()
    table.refuses("--deleted", text("g.csv", "a,b\n7,8\n")).says("g.csv", '"id"')
    table.refuses("--deleted", text("h.csv", "id,why\n,gone\n")).says("line 2")
    table.refuses("--deleted", text("i.csv", "area\n7\n")).says("i.csv", '"id"')
    table.refuses("--deleted", text("j.txt", "1e+01\n")).says("1e+01", "integers")
    table.refuses("--deleted", text("k.txt", "roads.7\n")).says("roads.7", "integers")
    table.refuses("--deleted=missing.csv", code=2).says("missing.csv")


def test_a_key_of_several_columns(program):
    place = Directory(program.folder / "store").writing
    program.push(text("all.csv", "zip,road,n\n01067,a/b,1\n1067,c,2\n01067,c,3\n"), "--id-columns=zip,road", *place)
    upserts, ids = text("upserts.csv", "n,road,zip\n9,c,1067\n"), text("ids.csv", "road,zip\na/b,01067\n")
    assert changes(program.push(upserts, "--changes", "--deleted", ids, *place)) == (0, 1, 1)
    assert not program.push(text("all.csv", "zip,road,n\n1067,c,9\n01067,c,3\n"), *place)["is_new"]


def test_a_number_deletes_no_text(program):
    place = Directory(program.folder / "store").writing
    program.push(text("all.csv", "id,n\n01067,1\n1067,2\na,3\n"), *place)
    pq.write_table(pa.table({"id": [1067]}), "ids.parquet")
    program.run("push", "--changes", "--deleted=ids.parquet", *place, code=1).says("1067", "as text")
    program.push("--changes", "--deleted", text("ids.csv", "id\n01067\n"), *place)
    assert not program.push(text("all.csv", "id,n\n1067,2\na,3\n"), *place)["is_new"]


def test_the_values_of_a_deleted_key_get_the_types_of_their_columns(table):
    table.push_all("--id-columns=id,code,price,day,open", "--max-delete=100%")
    key = {"id": [3.0], "code": ["c3"], "price": [1.25], "day": [datetime.datetime(2026, 1, 1)], "open": [1]}
    pq.write_table(pa.table(key), "a.parquet")
    files = ["a.parquet", text("b.csv", "open,day,price,code,id\nTRUE,2026-01-01,1.250,c7,007\n")]
    files += [text("c.txt", "1.0/c1/1.25/2026-01-01/true\n")]
    assert changes(table.push(*(f"--deleted={it}" for it in files))) == (0, 0, 3)
    table.rows = {number: it for number, it in table.rows.items() if number not in [1, 3, 7]}
    table.assert_whole()
    table.refuses("--deleted", text("d.txt", "2\n")).says("line 1", "5 columns")
    table.refuses("--deleted", text("e.txt", "2.5/c2/1.25/2026-01-01/true\n")).says("2.5", "integers")
    pq.write_table(pa.table(key | {"code": [3]}), "f.parquet")
    table.refuses("--deleted=f.parquet").says("row 1", "as text")


def test_a_key_that_would_be_spelled_otherwise_is_refused(table):
    table.push_all("--id-columns=id,day", "--max-delete=100%")
    upsert = row(3, day=datetime.datetime(2026, 1, 1))
    table.refuses(parquet("upserts.parquet", [upsert], TYPES | {"day": None})).says('"day"')


def test_a_time_keeps_or_lacks_its_zone(program):
    place = Directory(program.folder / "store").writing
    pq.write_table(pa.table({"id": [1], "at": [datetime.datetime(2026, 1, 1, 12)]}), "all.parquet")
    program.push("all.parquet", *place)
    program.run("push", text("a.csv", "id,at\n1,2026-01-01T12:00:00+02:00\n"), "--changes", *place, code=1).says('"at"')
    assert not program.push(text("b.csv", "id,at\n1,2026-01-01 12:00:00\n"), "--changes", *place)["is_new"]


def test_each_file_of_geojson_needs_all_columns(dataset):
    partial = text("partial.geojson", '{"type":"Feature","id":"new","properties":{"name":"a"},"geometry":null}')
    dataset.refuses("partial.geojson", "--changes").says(partial, '"size"')


def test_upserts_in_a_pipe_are_not_ignored(table):
    arguments = ["push", "--changes", "--deleted", text("ids.txt", "1"), *table.place.writing]
    with open(text("upserts.csv", "id,code\n")) as upserts, table.program.start(*arguments, stdin=upserts) as run:
        run.end(2).says("standard input")


def test_a_layer_that_was_numbered_anew_is_refused(town):
    town.push("--all-tables")
    for name, options in {"anew.gpkg": ["-unsetFid"], "kept.gpkg": ["-preserve_fid"]}.items():
        tool("ogr2ogr", name, town.source, "parcels", "-where", "fid > 9", *options)
    town.run("push", "anew.gpkg", "--changes", code=1).says("numbered anew", "-preserve_fid")
    assert not town.report("push", "kept.gpkg", "--changes")["is_new"]


def test_no_file_reaches_another_table(program):
    place = Directory(program.folder / "store").writing
    files = [text(f"{name}.csv", f"id,name\n1,{name}\n2,b\n3,c\n") for name in ["roads", "private", "rivers"]]
    program.push(*files, "--tables=roads", *place)
    assert not program.push("roads.csv", "private.csv", "--changes", *place)["is_new"]
    program.push(*files, "--add-tables=rivers", *place)
    upserts = ["push", "roads.csv", "--changes", *place]
    program.run(*upserts, "--deleted", text("rivers_gone.txt", "1"), code=2).says("--tables")
    program.run(*upserts, text("rivers.csv", ""), "--deleted", text("gone.txt", "1"), code=2).says("--tables")
    Path("rivers").mkdir()
    pq.write_table(pa.table({"id": [1]}), "rivers/part-0.parquet")
    report = program.push(*upserts[1:], "--deleted=rivers")
    assert {name: it["deleted"] for name, it in by_table(report).items()} == {"roads": 0, "rivers": 1}


def test_a_replay_completes_the_release_of_a_killed_push(table):
    pointer, options = table.place.read("latest.json"), ["--deleted", text("ids.txt", "1"), "--parent=1"]
    table.push(*options)
    (table.place.releases / "latest.json").write_bytes(pointer)
    table.program.run("push", "--changes", *options, *table.place.writing, code=1).says("--parent")
    assert json.loads(table.place.read("latest.json"))["number"] == 2


def test_a_column_can_bring_the_ids_of_geojson(dataset):
    dataset.rows["p1"] |= {"size": 7}
    upserts = text("upserts.csv", f"id,name,size,wkt\np1,Parcel 1,7,{dataset.rows['p1']['geom']}\n")
    assert changes(dataset.program.push(upserts, "--changes", *dataset.place.writing)) == (0, 1, 0)
    assert not dataset.push()["is_new"]


def test_csv_turns_no_object_into_a_string(dataset):
    dataset.rows["p1"] |= {"tags": {"a": 1}}
    dataset.push()
    upserts = text("upserts.csv", 'id,name,size,tags,wkt\np1,Parcel 1,7,"{""a"":1}",POINT (8 47)\n')
    dataset.refuses("--changes", file=upserts).says('"tags"')


def test_the_guards_count_against_the_whole_table(table):
    ids = text("ids.txt", "\n".join(map(str, range(7))))
    table.refuses("--deleted", ids).says("7 of 12", "--max-delete")
    upserts = parquet("upserts.parquet", [row(3, area=1.5), row(4)])
    table.refuses(upserts, "--max-change=8%").says("--max-change")
    table.refuses(upserts, "--expect-features=11").says(12, 11, "--expect-features")
    assert changes(table.push(upserts, "--max-change=9%", "--expect-features=12")) == (0, 1, 0)


def test_a_dry_run_shows_only_the_changes(table):
    before = table.place.files()
    upserts = parquet("upserts.parquet", [row(3, area=1.5), row(4), row(20)])
    report = table.push(upserts, "--deleted", text("ids.txt", "5\n50\n"), "--dry-run", "--output=diff.geojson")
    assert changes(report) == changes(report["diff"]) == (1, 1, 1)
    assert (report["release"], report["features"], report["unchanged"], report["unknown_deletions"]) == (2, 12, 10, 1)
    assert table.place.files() == before


def test_of_pushes_with_one_parent_only_one_makes_a_release(table):
    files = [parquet(f"{number}.parquet", [row(number)]) for number in range(20, 23)]
    with contextlib.ExitStack() as stack:
        start = lambda file: table.program.start("push", file, "--changes", "--parent=1", *table.place.writing)  # noqa: E731
        runs = [run.end((0, 1)) for run in [stack.enter_context(start(it)) for it in files]]
    assert sorted(run.code for run in runs) == [0, 1, 1]
    assert all(run.says("latest release is 2", "--parent") for run in runs if run.code)
    assert table.place.read("3.json") is None


def test_a_whole_table_has_expectations_too(dataset):
    dataset.rows.pop("p1")
    dataset.refuses("--parent=0").says("--parent")
    dataset.refuses("--parent=2", "--dry-run").says("--parent")
    dataset.refuses("--expect-features=10").says(9, "--expect-features")
    assert dataset.push("--parent=1", "--expect-features=9")["release"] == 2


def test_changes_need_a_release_with_lasting_ids_and_all_places(program):
    upserts, place = parquet("upserts.parquet", [row(3)]), Directory(program.folder / "store")
    program.run("push", upserts, "--changes", *place.writing, code=1).says("no release")
    assert not place.path.exists()
    for name, (option, words) in {
        "a": ("--id=index", "positions"),
        "b": ("--id=content", "content"),
        "c": ("--bbox=0,0,9,50", "box"),
    }.items():
        place.topic = name
        program.push(upserts, option, "--parent=0", *place.writing)
        program.run("push", upserts, "--changes", *place.writing, code=1).says(words, "whole table")


def test_a_damaged_part_stops_a_new_base(table):
    base = json.loads(table.place.read("1.json"))["tables"][0]["base"]
    [part] = json.loads(table.place.read(f"files/{base['parts']}.json"))
    (table.place.releases / f"files/{part['sha256']}.parquet").write_text("damaged")
    table.refuses(parquet("upserts.parquet", [row(it, area=1.5) for it in range(5)])).says("damaged", "whole table", "--resend")


def test_a_known_url_is_read_again_after_changes(table, web):
    parquet(table.place.path / "all.parquet", table.rows.values())
    whole = [f"{web.url}/all.parquet", *table.place.writing]
    assert not table.program.push(*whole)["is_new"]
    table.program.run("push", *whole, "--expect-features=3", code=1).says("--expect-features")
    table.push("--deleted", text("ids.txt", "5"))
    assert changes(table.program.push(*whole)) == (1, 0, 0)


def test_other_tables_and_descriptions_stay(town, file):
    town.push("--all-tables", "--describe", "--pages", "--download=parquet")
    town.pull(file)
    town.rows("parcels")[2] = new = parcel(2, area=9.5)
    del town.rows("parcels")[3]
    lines = f'fid,number,kind,area,proprietor,wkt\n2,P-2,{new["kind"]},9.5,Family 2,"{new["geom"]}"\n'
    options = ["push", text("upserts.csv", lines), "--changes", "--deleted", text("ids.csv", "fid\n3\n"), "--crs=EPSG:25832"]
    town.run(*options, code=2).says('"parcels"', "--tables")
    report = town.report(*options, "--tables=parcels", "--id-property=fid")
    assert {name: changes(it) for name, it in by_table(report).items() if it["is_new"]} == {"parcels": (0, 1, 1)}
    assert report["page"] and report["downloads"][0]["release"] == 2
    # Files go by their names.
    town.rows("uses")[1]["label"] = "Homes"
    del town.rows("hydrants")[6]
    report = town.report(
        "push",
        text("uses.csv", "code,label\n1,Homes\n"),
        "--id-property=uses.code",
        "--changes",
        "--deleted",
        text("hydrants.txt", "6"),
    )
    assert changes(report) == (0, 1, 1)
    town.pull(file)
    town.assert_in(file)
    assert not town.push()["is_new"]
