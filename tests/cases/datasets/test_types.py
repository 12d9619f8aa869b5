"""The values of a source arrive with their types and their bits, and a filter selects what PostgreSQL does."""

import json
import math
import os
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import duckdb
import pyarrow as pa
import pyarrow.parquet
import pyogrio
import pytest
import shapely

from copies import GeoPackage, PostGis
from program import changes, tool
from typed_table import GEO, KINDS, TypedTable, in_sqlite

STORE = ["--store=store", "--topic=typed"]
# `tests/long/typed-tables` sets more.
SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1")))
SOURCES = ["parquet", "gpkg", pytest.param("postgis", marks=pytest.mark.postgis)]


def push(program, table, database=None):
    if table.source == "postgis":
        database = database or PostGis(has_extension=True)
        table.write_postgis(database, "source")
        return program.push(database, "--layer=source", *STORE)
    write = table.write_parquet if table.source == "parquet" else table.write_gpkg
    return program.push(write(f"source.{table.source}"), "--id-property=id", *STORE)


def bits(value):
    """Returns a form in which NaN equals itself, and the zeros differ."""
    if isinstance(value, datetime) and value.tzinfo:
        return value.astimezone(UTC)
    return repr(value) if isinstance(value, float) else value


def assert_in_geopackage(table, file, layer="typed"):
    parsers = {datetime: datetime.fromisoformat, date: date.fromisoformat, time: time.fromisoformat, UUID: UUID}
    parsers |= {list: json.loads, dict: json.loads}
    found = file.read(layer).by("id")
    assert found.keys() == table.rows.keys()
    for key, row in table.rows.items():
        parsed = {name: parsers.get(type(value), lambda it: it)(found[key][name]) for name, value in row.items()}
        # An exact number can be a double, an integer or a text there.
        exact = [name for name, value in row.items() if value is not None and (isinstance(value, Decimal) or name == "natural64")]
        parsed |= {name: Decimal(str(parsed[name])) for name in exact}
        assert {name: bits(it) for name, it in parsed.items()} == {name: bits(in_sqlite(it)) for name, it in row.items()}


def assert_in_parquet(table, path):
    found = pyarrow.parquet.read_table(path)
    for name, kind in table.kinds.items():
        # PostgreSQL has fewer types, and its `jsonb` is JSON in any copy.
        if kind.arrow and (table.source != "postgis" or name not in ("tiny", "natural32", "natural64", "owner")):
            assert found.schema.field(name).type == kind.arrow, name
    rows = {row["id"]: row | {"geom": shapely.from_wkb(row["geometry"])} for row in found.to_pylist()}
    assert rows.keys() == table.rows.keys()
    for key, row in table.rows.items():
        if table.source == "postgis":
            rows[key]["owner"] = json.loads(rows[key]["owner"] or "null")
        assert {name: bits(rows[key][name]) for name in row} == {name: bits(it) for name, it in row.items()}


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("source", SOURCES)
def test_a_geopackage_and_the_exports_have_the_values_of_the_source(program, file, source, seed):
    table = TypedTable(seed, source)
    for expected in [(60, 0, 0), (1, None, 1)]:
        added, changed, deleted = changes(push(program, table))
        assert (added, deleted) == expected[::2]
        assert changes(program.pull(file, *STORE)) == (added, changed, deleted)
        assert_in_geopackage(table, file)
        program.run("export", "export.parquet", *STORE)
        assert_in_parquet(table, "export.parquet")
        program.run("export", "export.gpkg", *STORE)
        assert_in_geopackage(table, GeoPackage("export.gpkg"), "export")
        assert not push(program, table)["is_new"]
        table.change()
    program.run("verify", file)
    info = pyogrio.read_info(file.path)
    types = dict(zip(info["fields"], info["dtypes"], strict=True))
    assert [types[it] for it in ["flag", "short", "medium", "long", "single"]] == ["bool", "int16", "int32", "int64", "float32"]


@pytest.mark.postgis
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("source", ["parquet", "gpkg", "postgis"])
def test_postgis_has_the_values_of_the_source(program, source, seed):
    table, database = TypedTable(seed, source), PostGis(has_extension=True)
    columns = ", ".join(f"{name}::text AS {name}" for name in ["id", *table.kinds, "geom"])
    for _ in range(2):
        push(program, table, database)
        assert "losses" not in program.pull(database, *STORE)
        table.write_postgis(database, "expected", as_copy=True)
        assert database.query(f"SELECT {columns} FROM typed ORDER BY id") == database.query(
            f"SELECT {columns} FROM expected ORDER BY id"
        )
        table.change()
    program.run("verify", database)


@pytest.mark.postgis
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("source", ["parquet", "postgis"])
def test_random_filters_select_what_postgresql_does(program, file, source, seed):
    table, database = TypedTable(seed, source), PostGis(has_extension=True)
    push(program, table, database)
    table.write_postgis(database, "expected")
    conditions = [table.test_of(name) for name in table.kinds] + [table.condition() for _ in range(15)]
    selected = set()
    for text, sql in conditions:
        program.pull(file, *STORE, "--where", text, "--columns=id")
        expected = database.query(f"SELECT id FROM expected WHERE {sql} ORDER BY id")
        assert file.query("SELECT id FROM typed ORDER BY id") == expected, text
        selected.add(len(expected))
    assert len(selected) > 10


@pytest.mark.postgis
def test_a_consumer_and_a_copy_compare_long_decimals_as_numbers(program, file):
    database = PostGis(has_extension=True)
    database.execute("CREATE EXTENSION IF NOT EXISTS postgis")
    database.execute(
        """CREATE TABLE shares AS SELECT n AS id, n / 7.0 AS share, ST_Point(8, 47, 4326)::geometry(Point, 4326) AS geom
        FROM generate_series(1, 200) n; ALTER TABLE shares ADD PRIMARY KEY (id)"""
    )
    expected = database.query("SELECT id FROM shares WHERE share > 10 ORDER BY id")
    program.push(database, "--layer=shares", "--local=local")
    program.pull(file, "--local=local", "--where=share > 10")
    assert file.query("SELECT id FROM features ORDER BY id") == expected
    program.run("consume", "--local=local", "--aoi=7,46,9,48", "--where=share > 10", "--sink=consumed.gpkg", "--until-end")
    assert GeoPackage("consumed.gpkg").query("SELECT CAST(feature_id AS INTEGER) FROM features ORDER BY 1") == expected


def write(path, **columns):
    count = len(next(iter(columns.values())))
    columns = {"id": list(range(count)), **columns, "geometry": [shapely.Point(8, 47).wkb] * count}
    pyarrow.parquet.write_table(pa.table(columns, metadata={"geo": json.dumps(GEO)}), path)
    return path


def test_each_destination_names_the_columns_that_it_cannot_hold(program, file):
    columns = {
        "plain": pa.array([Decimal("1.50"), None]),
        "long": pa.array([Decimal("0.12345678901234567890"), None]),
        "huge": pa.array([2**64 - 1, 1], pa.uint64()),
        "missing": [math.nan, 1.0],
        "endless": [math.inf, 1.0],
        "twins": pa.array([[(1, "x"), (1, "y")], [(1, "x"), (2, "y")]], pa.map_(pa.int8(), pa.string())),
        "never": pa.array([2**31 - 1, 0], pa.date32()),
    }
    program.push(write("source.parquet", **columns), *STORE)
    commands = {
        ("pull", file): {"missing", "twins", "never"},
        ("export", "export.gpkg"): {"missing", "twins", "never"},
        ("export", "export.geojson"): {"missing", "endless", "twins"},
        ("export", "export.parquet"): set(),
    }
    for command, names in commands.items():
        run = program.run(*command, *STORE, "--report=json")
        assert {name for name in columns for _ in range(run.said.count(f'"{name}"'))} == names
        assert len(run.reports[0].get("losses", [])) == len(names) == run.said.count("in the column")


def test_null_empty_nan_and_both_zeros_differ(program):
    values = {"number": [None, math.nan, 0.0, -0.0], "text": [None, "", "null", "0"], "list": [None, [], [None], [0]]}
    types = {"number": pa.float64(), "text": pa.string(), "list": pa.list_(pa.int8())}
    arrays = {name: pa.array(it, types[name]) for name, it in values.items()}
    program.push(write("source.parquet", **arrays), *STORE)
    for name, column in values.items():
        for turn in range(1, 5):
            turned = {name: pa.array(column[turn:] + column[:turn], types[name])}
            assert changes(program.push(write("source.parquet", **arrays | turned), *STORE)) == (0, 4, 0)
    [diff] = program.run("diff", *STORE, "--report=json").reports
    assert diff["columns"] == {"list": 4}


def test_a_diff_has_the_types_of_its_releases(program):
    table = TypedTable(0, "parquet")
    push(program, table)
    before = table.rows[7]
    table.rows[7] = before | {"owner": {"name": "new", "parts": [], "age": 1}, "wide": Decimal("123e-10")}
    push(program, table)
    program.run("diff", *STORE, "--output=diff.parquet")
    found = pyarrow.parquet.read_table("diff.parquet")
    assert [found.schema.field(it).type for it in ["owner", "wide"]] == [KINDS[it].arrow for it in ["owner", "wide"]]
    assert [(it["side"], it["owner"], it["wide"], json.loads(it["changed"])) for it in found.to_pylist()] == [
        (side, row["owner"], row["wide"], ["owner", "wide"]) for side, row in [("old", before), ("new", table.rows[7])]
    ]


@pytest.mark.newest_gdal
def test_duckdb_and_gdal_open_a_part(program):
    table = TypedTable(0, "parquet")
    push(program, table)
    files = Path("store/releases/typed/files")
    [described] = json.loads(Path("store/releases/typed/1.json").read_text())["tables"]
    parts = [
        str(files / f"{it['sha256']}.parquet") for it in json.loads((files / f"{described['base']['parts']}.json").read_text())
    ]
    found = duckdb.sql(f"SELECT id, wide, owner.name, ST_AsWKB(geometry) FROM read_parquet({parts}) ORDER BY id").fetchall()
    assert found == [(key, it["wide"], (it["owner"] or {}).get("name"), it["geom"].wkb) for key, it in table.rows.items()]

    from_gdal = {}
    for part in parts:
        tool(
            "ogr2ogr", "-overwrite", "-nln", "part", "-lco", "GEOMETRY_NAME=geom", "-select", "id,label,medium", "part.gpkg", part
        )
        from_gdal |= {it["id"]: (it["label"], it["medium"], it["geom"]) for it in GeoPackage("part.gpkg").read("part").rows}
    assert from_gdal == {key: (it["label"], it["medium"], it["geom"]) for key, it in table.rows.items()}


def test_two_columns_with_one_name_both_arrive(program, file):
    arrays = [pa.array([1]), pa.array(["first"]), pa.array(["second"]), pa.array([shapely.Point(8, 47).wkb])]
    table = pa.Table.from_arrays(arrays, ["id", "name", "name", "geometry"], metadata={"geo": json.dumps(GEO)})
    pyarrow.parquet.write_table(table, "twice.parquet")
    program.run("push", "twice.parquet", *STORE).says("name")
    program.pull(file, *STORE)
    [row] = file.read("typed").rows
    assert [value for name, value in row.items() if name.startswith("name")] == ["first", "second"]


def test_files_with_other_types_get_one_that_holds_both(program):
    write("one.parquet", price=pa.array([Decimal("1.5")]), count=pa.array([-1], pa.int64()))
    other = pyarrow.parquet.read_table(
        write("other.parquet", price=pa.array([Decimal("0.125")]), count=pa.array([2**64 - 1], pa.uint64()))
    )
    pyarrow.parquet.write_table(other.set_column(0, "id", [[1]]), "other.parquet")
    program.push("one.parquet", "other.parquet", *STORE)
    program.run("export", "export.parquet", *STORE)
    found = pyarrow.parquet.read_table("export.parquet", columns=["price", "count"]).to_pydict()
    assert found == {"price": [Decimal("1.5"), Decimal("0.125")], "count": [-1, 2**64 - 1]}


def test_codes_in_a_csv_file_stay_text(program, file):
    def push_codes(codes, *options):
        Path("codes.csv").write_text("id,code,lon,lat\n" + "".join(f"{at},{it},8,47\n" for at, it in enumerate(codes)))
        run = program.run("push", "codes.csv", *STORE, "--id-property=id", *options)
        program.pull(file, *STORE)
        assert list(file.read("typed").values("code").values()) == codes
        return run

    push_codes(["1.10", "1.1"], "--text-columns=code")
    push_codes(["2.10", "20"])
    Path("codes.csvt").write_text("Integer,String,CoordX,CoordY")
    push_codes(["3.10", "30"], "--allow-schema-change")


def test_a_double_becomes_a_whole_number(program, file):
    for values in [pa.array([1.7145648e18]), pa.array([1_714_564_800_000_000_000])]:
        assert program.push(write("source.parquet", nanos=values), *STORE, "--allow-schema-change")["is_new"]
        program.pull(file, *STORE)
    assert file.query("SELECT nanos, typeof(nanos) FROM typed") == [(1_714_564_800_000_000_000, "integer")]


def test_a_time_in_a_column_of_text_is_compared_as_text(program, file):
    for text in ["2024-05-01 23:30:00+00:00", "2024-05-02 01:30:00+02:00"]:
        Path("seen.csv").write_text(f"id,seen,lon,lat\n1,{text},8,47\n")
        program.push("seen.csv", *STORE)
        program.pull(file, *STORE)
        assert file.query("SELECT seen FROM typed") == [(text,)]


def foreign_geopackage(**columns):
    """Returns a GeoPackage with one row. Each column has its declared type and its value."""
    source = GeoPackage(TypedTable(0, "gpkg", 1).write_gpkg("foreign.gpkg"))
    for name, (declared, value) in columns.items():
        source.query(f"ALTER TABLE source ADD {name} {declared}")
        source.query(f"UPDATE source SET {name} = {value}")
    return source


def test_a_geopackage_of_another_program_has_the_values_that_gdal_reads(program, file):
    columns = {
        "a": ("INT8", 10),
        "b": ("FLOAT8", 0.5),
        "c": ("BOOL", 1),
        "d": ("DATE", "'2024-05-01T00:00:00'"),
        "e": ("DATETIME", "'2024/05/01 12:30:00'"),
        "f": ("DATE", "''"),
        "g": ("DATETIME", "'2024-05-01T12:30'"),
    }
    program.push(foreign_geopackage(**columns), *STORE)
    program.pull(file, *STORE)
    [(*values, slashes, empty, short)] = file.query(f"SELECT {', '.join(columns)} FROM typed")
    assert (values, empty) == ([10, 0.5, 1, "2024-05-01"], None)
    assert datetime.fromisoformat(slashes) == datetime.fromisoformat(short) == datetime(2024, 5, 1, 12, 30)


def test_the_first_time_in_an_empty_column_is_no_change_of_the_schema(program, file):
    for value in ["NULL", "'2024-05-01T12:30:00'"]:
        program.push(foreign_geopackage(seen=("DATETIME", value)), *STORE)
    program.pull(file, *STORE)
    assert [datetime.fromisoformat(it) for (it,) in file.query("SELECT seen FROM typed")] == [datetime(2024, 5, 1, 12, 30)]


def test_a_filter_follows_a_wider_type_of_a_column_that_the_copy_lacks(program, file):
    single = pa.array([0.1, 0.05], pa.float32())
    for values, expected in [(single, [(0,), (1,)]), (single.cast(pa.float64()), [(1,)])]:
        program.push(write("source.parquet", x=values), *STORE)
        program.pull(file, *STORE, "--columns=id", "--where=x <= 0.1")
        assert file.query("SELECT id FROM typed ORDER BY id") == expected


def test_each_entry_of_a_map_counts_as_a_change(program):
    for first in [1, 7]:
        report = program.push(
            write("source.parquet", tags=pa.array([[("a", first), ("a", 2)]], pa.map_(pa.string(), pa.int8()))), *STORE
        )
    assert changes(report) == (0, 1, 0)


def test_a_value_that_no_envelope_can_have_is_refused_before_the_release(program):
    deep = pa.array(["[" * 200 + "]" * 200], pa.json_())
    program.run("push", write("source.parquet", deep=deep), "--local=local", code=1).says('"deep"', "nested")
    assert program.push(write("source.parquet", deep=pa.array(["[]"], pa.json_())), "--local=local")["release"] == 1


def test_geojson_keeps_the_offsets_of_its_times_and_its_absent_properties(program):
    properties = [{"seen": "2024-05-01T23:30:00.000-05:00"}, {"seen": None, "name": "b"}]
    features = [{"type": "Feature", "id": at, "properties": it, "geometry": None} for at, it in enumerate(properties)]
    Path("source.geojsonl").write_text("".join(json.dumps(it) + "\n" for it in features))
    program.push("source.geojsonl", *STORE)
    program.run("export", "export.geojson", *STORE)
    assert json.loads(Path("export.geojson").read_text())["features"] == features


@pytest.mark.parametrize("later", [{"k": 1}, {"primary": "a", "k": "1"}, [1]], ids=["lost member", "other member", "list"])
def test_a_struct_that_breaks_queries_is_a_change_of_the_schema(program, later):
    program.push(write("source.parquet", names=[{"primary": "a", "k": 1}]), *STORE)
    was = '"names" was struct<'
    program.run("push", write("source.parquet", names=[later]), *STORE, code=1).says(was, "--allow-schema-change")
    program.push(write("source.parquet", names=[{"primary": "a", "k": 1.5, "more": True}]), *STORE)
    [diff] = program.run("diff", *STORE, "--report=json").reports
    assert [was in it and "more: boolean" in it for it in diff["schema_changes"]] == [True]


def test_nested_instants_keep_their_zone_and_durations_are_named(program):
    instants = pa.array([[{"at": 0}]], pa.list_(pa.struct({"at": pa.timestamp("ns", "Asia/Tokyo")})))
    source = write("source.parquet", visits=instants, wait=pa.array([1], pa.duration("s")))
    program.run("push", source, *STORE).says('"wait"', "a number of that unit")
    program.run("export", "export.parquet", *STORE)
    assert pyarrow.parquet.read_table("export.parquet")["visits"].type == instants.type


@pytest.mark.parametrize("text", ["half = 0.1", "seen = '2024-05-01 12:00:00+02'"])
def test_a_literal_is_cast_to_its_column(program, file, text):
    half = pa.array([0.1, 0.2], pa.float32()).cast(pa.float16())
    program.push(write("source.parquet", half=half, seen=[datetime(2024, 5, 1, 12), datetime(2024, 5, 1, 10)]), *STORE)
    program.pull(file, *STORE, "--where", text)
    assert file.query("SELECT id FROM typed") == [(0,)]
