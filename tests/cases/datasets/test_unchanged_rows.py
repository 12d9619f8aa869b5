"""A push stores only the rows that have changed. The result is that of a push which stores them all."""

import datetime
import json
from pathlib import Path

import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from dataset import Dataset, lake, parcel
from places import TOPIC, Directory
from program import changes

RAISED = ["--allow-schema-change", "--max-delete=100%"]


@pytest.fixture
def table(program):
    """Forty parcels that are not yet pushed. With so many, a few changes make no new base."""
    table = Dataset(program, Directory(program.folder / "store"))
    table.rows = {f"p{number}": parcel(number) for number in range(40)}
    return table


def fresh(table, *options):
    copy = GeoPackage("fresh.gpkg")
    copy.path.unlink(missing_ok=True)
    table.pull(copy, *options)
    return copy


def assert_arrives(table, file):
    """Checks a copy that follows the changes, and one that reads the whole release."""
    table.pull(file)
    table.assert_in(file)
    table.assert_in(fresh(table))


def base_of(table, report):
    return json.loads(table.place.read(f"{report['release']}.json"))["tables"][0]["base"]["number"]


# A counter of eight bits would take 257 for 1.
@pytest.mark.parametrize(("same", "other"), [(2, 0), (1, 1), (2, 1), (257, 0)])
def test_an_unchanged_row_is_no_excuse_for_a_repeated_id(dataset, same, other):
    lines = Path(dataset.write()).read_text().splitlines(keepends=True)
    lines += [lines[3]] * (same - 1) + [lines[3].replace("Parcel", "Other")] * other
    for order in [lines, lines[::-1]]:
        Path("twice.geojsonl").write_text("".join(order))
        dataset.refuses(file="twice.geojsonl").says("p3")


@pytest.mark.parametrize(("between", "back"), [({"p1": parcel(30)}, (0, 1, 0)), ({}, (1, 0, 0))], ids=["changed", "deleted"])
def test_a_row_returns_to_the_text_of_the_base(table, file, between, back):
    first = table.rows
    table.push()
    table.rows = {key: row for key, row in first.items() if key != "p1"} | between
    assert changes(table.push()) == back[::-1]
    assert_arrives(table, file)
    table.rows = first
    report = table.push()
    assert (changes(report), base_of(table, report)) == (back, 1)
    assert_arrives(table, file)
    assert not table.push()["is_new"]


def test_the_same_text_gets_its_id_from_another_property(table):
    table.rows = {key: row | {"code": f"c{key}"} for key, row in table.rows.items()}
    table.push("--id-property=name")
    assert changes(table.push("--id-property=code", *RAISED)) == (40, 0, 40)
    assert fresh(table).read(TOPIC).values("name", "code") == {it["code"]: it["name"] for it in table.rows.values()}


def test_rows_that_swap_their_places_swap_their_index_ids(table):
    table.push("--id=index")
    rows = list(table.rows.items())
    rows[2], rows[7] = rows[7], rows[2]
    table.rows = dict(rows)
    assert changes(table.push()) == (0, 2, 0)
    assert fresh(table).read(TOPIC).values("name", "fid") == {index: row["name"] for index, (_, row) in enumerate(rows)}


def test_the_same_coordinates_are_elsewhere_in_another_system(table):
    table.rows = {key: row | {"geom": shapely.Point(2_680_000 + row["size"], 1_250_000)} for key, row in table.rows.items()}
    areas = {2056: "--aoi=8,47,9,48", 3857: "--aoi=24,11,25,12"}
    for epsg, area in areas.items():
        table.push(f"--crs=EPSG:{epsg}", *RAISED)
        copy = fresh(table, area)
        table.assert_in(copy)
        assert copy.geometry_column(TOPIC) == ("POINT", epsg)
    assert fresh(table, areas[2056]).read(TOPIC).rows == []


def test_the_same_text_gives_other_columns(table):
    table.push()
    for option, names in [("--columns=name", ["name"]), ("--all-columns", ["name", "size"]), ("--drop-columns=name", ["size"])]:
        assert changes(table.push(option, *RAISED)) == (0, 40, 0)
        found = fresh(table).read(TOPIC)
        assert list(found.columns) == ["fid", "id", *names]
        assert all(found.values(name) == {key: row[name] for key, row in table.rows.items()} for name in names)


def test_another_inline_limit_changes_no_row(table, file):
    # These geometries are large only under the lower limit.
    table.rows |= {"p1": lake(40), "p2": lake(400)}
    push = lambda limit, *more: table.program.push(table.write(), *table.place.writing, f"--inline-limit={limit}", *more)  # noqa: E731
    push(65536)
    for limit, size in [(2048, 1), (65536, 2)]:
        table.rows["p3"] = parcel(3, size=size)
        assert changes(push(limit)) == (0, 1, 0)
        assert_arrives(table, file)
    push(2048, "--resend")
    assert len(list(table.place.store.glob("geom/*/*"))) == 2
    assert_arrives(table, file)


@pytest.mark.parametrize(
    ("before", "after", "declared", "cell"),
    [
        (pyarrow.array([7], "int32"), pyarrow.array([7], "int64"), "INTEGER", 7),
        (pyarrow.array(["2024-05-01"]), pyarrow.array([datetime.date(2024, 5, 1)]), "DATE", "2024-05-01"),
        (pyarrow.array(["YWJj"]), pyarrow.array([b"abc"]), "BLOB", b"abc"),
    ],
    ids=["wider", "date", "bytes"],
)
def test_the_same_values_get_another_declared_type(table, file, before, after, declared, cell):
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}
    for values in [before, after]:
        columns = {"id": ["a"], "value": values, "geometry": [shapely.Point(8, 47).wkb]}
        pyarrow.parquet.write_table(pyarrow.table(columns, metadata={"geo": json.dumps(geo)}), "typed.parquet")
        assert table.program.push("typed.parquet", *table.place.writing, *RAISED)["is_new"]
        table.pull(file)
    for found in [file.read(TOPIC), fresh(table).read(TOPIC)]:
        assert (found.columns["value"], found.values("value")) == (declared, {"a": cell})


@pytest.mark.parametrize(
    ("key", "values", "expected"),
    [
        (99, {"geom": shapely.LineString([(8, 47), (9, 48)])}, {"geometry": "GEOMETRY"}),
        (99, {"geom": shapely.Point(8, 47, 400)}, {"has_heights": True}),
        (99, {"geom": None}, {"notes": [("no_geometry", 1)]}),
        ("text", {}, {"id": "TEXT"}),
        (99, {"size": 0.5}, {"size": "REAL"}),
        (99, {"size": "n/a", "owner": True}, {"size": "TEXT", "owner": "BOOLEAN", "notes": [("mixed_types", 1)]}),
    ],
    ids=["line", "height", "no geometry", "text id", "decimal", "text and a further column"],
)
def test_one_unchanged_row_decides_what_the_table_is(table, key, values, expected):
    plain = {"fid": "INTEGER", "name": "TEXT", "size": "INTEGER", "geometry": "POINT", "has_heights": False, "notes": []}
    table.rows = {number: parcel(number) for number in range(1, 20)} | {key: parcel(20, **values)}
    table.push()
    table.rows[1] = parcel(1, size=0)
    report, copy = table.push(), fresh(table)
    [(geometry, heights)] = copy.query("SELECT geometry_type_name, z FROM gpkg_geometry_columns")
    notes = [(it["kind"], it["count"]) for it in report.get("input_notes", [])]
    assert copy.read(TOPIC).columns | {"geometry": geometry, "has_heights": heights > 0, "notes": notes} == plain | expected


@pytest.mark.parametrize("cause", ["rows", "change sets"])
def test_a_new_base_has_the_unchanged_and_the_changed_rows(table, file, cause):
    table.rows = {f"p{number}": parcel(number) for number in range(200)}
    table.push()
    table.pull(file)
    del table.rows["p0"]
    table.rows |= {"new": parcel(200), "p1": parcel(1, geom=None), "p2": parcel(2, name="x" * 5000)}
    assert base_of(table, table.push()) == 1
    if cause == "rows":
        table.rows |= {f"p{number}": parcel(number, size=0) for number in range(100, 160)}
    else:
        # So small a base is followed by at most eight change sets.
        for number in range(100, 107):
            assert base_of(table, table.change(f"p{number}")) == 1
    del table.rows["p3"]
    report = table.change("p4")
    assert (base_of(table, report), report["features"]) == (report["release"], len(table.rows))
    table.program.run("sweep", *table.place.writing, "--delete", "--keep-releases=1")
    assert_arrives(table, file)
    table.assert_in(fresh(table, "--aoi=8.35,47,8.65,48"), ["p4", "p5", "p6"])
    assert changes(table.change("p5")) == (0, 1, 0)
    assert_arrives(table, file)


@pytest.mark.parametrize("count", [2, 30], ids=["change set", "base"])
def test_a_push_after_a_rollback_compares_with_the_restored_rows(table, file, count):
    first = table.rows
    table.push()
    table.rows = second = first | {f"p{number}": parcel(number, size=0) for number in range(count)}
    table.push()
    table.program.run("rollback", 1, *table.place.writing)
    table.rows = first
    assert not table.push()["is_new"]
    assert_arrives(table, file)
    table.rows = second
    assert changes(table.push()) == (0, count, 0)
    assert_arrives(table, file)


def test_a_whole_document_with_white_space_keeps_its_columns(table):
    def push(size):
        for key, values in {"a": {"only": 1}, "b": {"size": size}}.items():
            feature = {"type": "Feature", "id": key, "properties": values, "geometry": parcel(0)["geom"].__geo_interface__}
            Path(f"{key}.json").write_text(f"\n  {json.dumps(feature)}\n")
        return table.program.push("a.json", "b.json", "--as=body", *table.place.writing)

    push(1)
    assert changes(push(2)) == (0, 1, 0)
    assert fresh(table).read(TOPIC).values("only") == {"a": 1, "b": None}


def test_a_release_that_changes_most_rows_needs_no_earlier_part(table, file):
    table.push()
    [manifest] = json.loads(table.place.read("1.json"))["tables"]
    for part in json.loads(table.place.read(f"files/{manifest['base']['parts']}.json")):
        (table.place.releases / f"files/{part['sha256']}.parquet").unlink()
    table.rows |= {f"p{number}": parcel(number, size=0) for number in range(30)}
    assert changes(table.push()) == (0, 30, 0)
    assert_arrives(table, file)
