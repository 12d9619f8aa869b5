"""A table has the same types and values, however its rows are split into files."""

import csv
import gzip
import json
import os
import random
import zipfile
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from pinned import FIXTURES, unpack
from program import changes
from typed_table import GEO

STORE = ["--store=store", "--dataset=split"]
SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "2")))

# The usual values of each column, and one that gives the whole column another type.
CELLS = {
    "zip": (["10115", "80331"], "01067"),
    "house": (["12", "7", ""], "12a"),
    "size": (["1", "-20"], "2.5"),
    "open": (["true", "FALSE"], "unknown"),
    "flag": (["1", "0"], "true"),
    "count": (["3", "4"], "NA"),
    "rare": ([""], "5"),
    "day": (["2024-05-01", ""], "soon"),
    "since": ([""], "2024-05-01"),
    "seen": (["2024-05-01T12:00:00+02:00"], "2024-05-01T12:00:00"),
}
VALUES = {
    "tags": ([[], None], ["a", None]),
    "sizes": ([[1, 2], []], [2.5]),
    "owner": ([{"name": None, "age": 3}, {"age": 4}, None], {"age": 1.5, "name": "Ann", "pets": ["cat"]}),
    "visits": ([[{"by": None}], []], [{"at": date(2024, 5, 1), "by": "Bo"}]),
    "share": ([1, 2, None], 0.5),
    "price": ([Decimal("1.5"), Decimal("200")], Decimal("0.125")),
    "seen": ([date(2024, 5, 1), None], datetime(2024, 5, 1, 12, 30)),
    "rare": ([None], "x"),
}


def draw_rows(columns, draw):
    rows = [{"id": key} | {name: draw.choice(usual) for name, (usual, _) in columns.items()} for key in range(24)]
    for name, (_, unusual) in columns.items():
        draw.choice(rows)[name] = unusual
    return rows


def split(rows, draw):
    cuts = sorted(draw.sample(range(1, len(rows)), 5))
    return [rows[start:end] for start, end in zip([0, *cuts], [*cuts, len(rows)], strict=True)]


def write_csv(path, rows):
    with open(path, "w", newline="") as file:
        writer = csv.DictWriter(file, [*rows[0], "lon", "lat"])
        writer.writeheader()
        writer.writerows(row | {"lon": 8.5, "lat": 47.5} for row in rows)
    return path


def write_parquet(path, rows):
    """Lets pyarrow infer the types. It takes no date beside a timestamp."""
    has_times = any(isinstance(row.get("seen"), datetime) for row in rows)
    rows = [row | {"geometry": shapely.Point(8, 47).wkb} for row in rows]
    for row in rows:
        if has_times and type(row["seen"]) is date:
            row["seen"] = datetime.combine(row["seen"], datetime.min.time())
    pyarrow.parquet.write_table(pa.Table.from_pylist(rows, metadata={"geo": json.dumps(GEO)}), path)
    return path


def write(name, text):
    Path(name).write_text(text)
    return name


def write_features(name, *properties):
    point = {"type": "Point", "coordinates": [8, 47]}
    features = [{"type": "Feature", "id": own["id"], "properties": own, "geometry": point} for own in properties]
    return write(name, "\n".join(map(json.dumps, features)))


def exported(program, *store):
    program.run("export", "export.parquet", *(store or STORE))
    return pyarrow.parquet.read_table("export.parquet")


def values(program, column):
    return exported(program).sort_by("id")[column].to_pylist()


def mixed_types(report):
    return " ".join(note["detail"] for note in report.get("input_notes", []) if note["kind"] == "mixed_types")


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("ending", ["csv", "parquet"])
def test_the_release_of_the_parts_is_that_of_the_whole(program, ending, seed):
    draw = random.Random(seed)
    columns, write_rows = (CELLS, write_csv) if ending == "csv" else (VALUES, write_parquet)
    rows = draw_rows(columns, draw)
    whole = write_rows(f"whole.{ending}", rows)
    for number, part in enumerate(split(rows, draw)):
        write_rows(f"part-{number}.{ending}", part)
    assert not mixed_types(program.push(f"part-*.{ending}", *STORE))
    program.push(whole, "--store=other", "--dataset=split")
    found = exported(program).sort_by("id")
    assert found.equals(exported(program, "--store=other", "--dataset=split").sort_by("id"))
    if ending == "csv":
        for name in ["zip", "house", "open", "flag", "count", "day", "seen"]:
            assert found[name].to_pylist() == [row[name] or None for row in rows]
        assert [found[name].type for name in ["size", "rare", "since"]] == [pa.float64(), pa.int64(), pa.date32()]
    else:
        assert found.select(list(columns)).equals(pyarrow.parquet.read_table(whole, columns=list(columns)))
    assert not program.push(whole, *STORE)["is_new"]
    assert not program.push(f"part-*.{ending}", *STORE)["is_new"]


def postcodes():
    return write("a.csv", "id,zip,lon,lat\n1,10115,8,47\n"), write("b.csv", "id,zip,lon,lat\n2,01067,8,47\n")


def test_a_filter_finds_a_code_that_looks_like_a_number_in_its_file(program, file):
    program.push(*postcodes(), *STORE)
    program.pull(file, *STORE, "--where=zip = '10115'")
    assert file.query("SELECT id, zip FROM split") == [(1, "10115")]


def test_archives_and_pipes_are_parts_of_their_table(program):
    first, second = postcodes()
    Path("a.csv.gz").write_bytes(gzip.compress(Path(first).read_bytes()))
    with zipfile.ZipFile("c.zip", "w") as archive:
        archive.writestr("c.csv", "id;zip;lon;lat\n3;80331;8;47\n")
    with open(second) as text, program.start("push", "a.csv.gz", "c.zip", "-", *STORE, stdin=text) as run:
        run.end()
    assert values(program, "zip") == ["10115", "01067", "80331"]


def test_a_stream_gets_one_type_too(program):
    program.run("publish", *postcodes(), "--local=local")
    program.run("consume", "--local=local", "--aoi=7,46,9,48", "--where=zip = '10115'", "--sink=c.gpkg", "--until-end")
    assert GeoPackage("c.gpkg").query("SELECT feature_id FROM features") == [("1",)]


def test_a_file_takes_from_the_others_what_it_does_not_show(program):
    write("a.csv", "id;area;shape\n1;1,255;\n")
    write("b.csv", "id;area;code;shape\n2;0,5;7;POINT (8 47)\n")
    write("c.csv", "id;area;shape\n")
    program.push("?.csv", *STORE, "--text-columns=code")
    found = exported(program).sort_by("id")
    assert found.select(["area", "code"]).to_pydict() == {"area": [1.255, 0.5], "code": [None, "7"]}


def test_maps_are_united_and_an_empty_list_keeps_its_type(program):
    for key, (value, tags) in enumerate([(1, []), (2.5, ["a"])]):
        sizes = pa.array([[("a", value)]], pa.map_(pa.string(), pa.scalar(value).type))
        pyarrow.parquet.write_table(pa.table({"id": [key], "sizes": sizes, "tags": [tags]}), f"{key}.parquet")
    program.push("?.parquet", *STORE)
    assert values(program, "sizes") == [[("a", 1.0)], [("a", 2.5)]]
    pyarrow.parquet.write_table(pa.table({"id": [1], "sizes": sizes, "tags": [[]]}), "1.parquet")
    assert changes(program.push("?.parquet", *STORE)) == (0, 1, 0)
    assert exported(program)["tags"].type.value_type == pa.string()


@pytest.mark.parametrize(("one", "other"), [(["a"], "b"), (1, "b"), ({"n": 1}, {"n": "b"})])
def test_a_fallback_to_json_is_named_and_changes_the_schema(program, one, other):
    program.push(write_parquet("a.parquet", [{"id": 1, "tags": one}]), *STORE)
    write_parquet("b.parquet", [{"id": 2, "tags": other}])
    program.run("push", "?.parquet", *STORE, code=1).says("--allow-schema-change")
    warning = mixed_types(program.push("?.parquet", *STORE, "--allow-schema-change"))
    assert all(word in warning for word in ['"tags"', "a.parquet", "b.parquet", "JSON"])


def test_floats_beside_an_integer_that_they_would_round_are_decimals(program):
    for key, number in enumerate([2**53 + 1, 0.5]):
        pyarrow.parquet.write_table(pa.table({"id": [key], "size": [number], "sizes": [[number]]}), f"{key}.parquet")
    program.push("?.parquet", *STORE)
    assert list(map(Decimal, values(program, "size"))) == [2**53 + 1, Decimal("0.5")]
    assert [Decimal(size) for [size] in values(program, "sizes")] == [2**53 + 1, Decimal("0.5")]
    assert not program.push("?.parquet", *STORE)["is_new"]


def test_floats_beside_such_an_integer_in_geojson_are_decimals(program):
    write("a.csv", "id,size,lon,lat\n1,0.5,8,47\n")
    write_features("b.geojsonl", {"id": 2, "size": 2**53 + 1})
    program.push("a.csv", "b.geojsonl", *STORE)
    assert list(map(Decimal, values(program, "size"))) == [Decimal("0.5"), 2**53 + 1]


def test_numbers_with_another_decimal_mark_than_the_given_one_are_named(program):
    write("a.csv", "id;size;lon;lat\n1;1,5;8,1;47,1\n")
    write("b.csv", 'id,size,lon,lat\n2,"1,234",8.1,47.1\n3,2.5,8.1,47.1\n')
    program.run("push", "?.csv", *STORE, "--decimal-mark=comma").says('"size" of b.csv', '"2.5"', "stays text")
    assert values(program, "size") == ["1,5", "1,234", "2.5"]


def test_a_date_beside_an_instant_is_named(program):
    pyarrow.parquet.write_table(pa.table({"id": [1], "seen": [date(2024, 5, 1)]}), "a.parquet")
    pyarrow.parquet.write_table(pa.table({"id": [2], "seen": [datetime(2024, 5, 1, 12, tzinfo=UTC)]}), "b.parquet")
    assert "midnight in UTC" in mixed_types(program.push("?.parquet", *STORE))
    assert values(program, "seen") == [datetime(2024, 5, 1, hour, tzinfo=UTC) for hour in [0, 12]]


def test_geojson_with_numbers_and_texts_is_named(program):
    write_features("a.geojsonl", {"id": 1, "zip": 10115, "tags": ["a"], "size": 1})
    write_features("b.geojsonl", {"id": 2, "zip": "01067", "tags": [], "size": 1.5})
    warning = mixed_types(program.push("?.geojsonl", *STORE))
    assert '"zip"' in warning and "tags" not in warning and "size" not in warning


def test_dates_in_csv_beside_texts_in_geojson_are_text(program):
    write("a.csv", "id,day,seen,lon,lat\n1,2024-05-01,2024-05-01T12:00:00+02:00,8,47\n")
    write_features("b.geojsonl", {"id": 2, "day": "soon", "seen": "never"})
    program.push("a.csv", "b.geojsonl", *STORE)
    assert values(program, "day") + values(program, "seen") == ["2024-05-01", "soon", "2024-05-01T12:00:00+02:00", "never"]
    assert not program.push("a.csv", "b.geojsonl", *STORE)["is_new"]


def test_an_empty_column_returns_in_another_case_without_a_suffix(program, copy):
    for properties in [{"Note": None}, {}, {"note": "x"}]:
        program.push(write_features("a.geojsonl", {"id": 1} | properties), *STORE)
        program.pull(copy, *STORE)
    assert copy.query("SELECT note FROM split") == [("x",)]
    assert [name for name in exported(program).column_names if name.lower().startswith("note")] == ["note"]


def test_an_empty_column_in_another_case_is_the_same_column(program, file):
    write("a.csv", "id,Note,lon,lat\n1,,8,47\n")
    write("b.csv", "id,note,lon,lat\n2,x,8,47\n")
    for files in ["a.csv", "?.csv"]:
        program.push(files, *STORE)
        program.pull(file, *STORE)
    assert file.query("SELECT note FROM split ORDER BY id") == [(None,), ("x",)]


@pytest.fixture
def released(program, monkeypatch):
    """Datasets of 623e24a in which the files have made some columns JSON."""
    unpack("parts", release=FIXTURES / "623e24a")
    program.folder /= "parts"
    monkeypatch.chdir(program.folder)


@pytest.mark.parametrize(("name", "column"), [("keyed", "zip"), ("content", "zip"), ("nested", "tags")])
def test_a_dataset_with_a_json_column_continues(program, released, name, column):
    report = program.push(f"{name}-*", "--store=store", f"--dataset={name}")
    assert not report["is_new"] and f'"{column}"' in mixed_types(report)


def test_such_a_column_gets_its_type_if_that_is_allowed(program, released):
    store = ["--store=store", "--dataset=keyed"]
    assert changes(program.push("keyed-*", *store, "--allow-schema-change")) == (0, 2, 0)
    assert exported(program, *store).sort_by("id")["zip"].to_pylist() == ["10115", "80331", "01067", None]


def test_a_stream_keeps_its_ids_from_content(program, released, file):
    program.pull(file, "--store=store", "--dataset=content")
    program.run("publish", "content-*", "--id=content", "--local=local").says('"zip"', "--text-columns")
    program.run("consume", "--local=local", "--aoi=7,46,10,49", "--sink=c.gpkg", "--until-end")
    expected = file.query("SELECT id FROM content WHERE nr < 4 ORDER BY id")
    assert len(expected) == 3 and GeoPackage("c.gpkg").query("SELECT feature_id FROM features ORDER BY 1") == expected


CODES = "id,label,rate\n1,Farm,2\n2,Wood,3\n"


@pytest.mark.parametrize(
    ("text", "title"),
    [
        ("sep=;\n" + CODES.replace(",", ";"), None),
        ('\ufeff"sep=|"\r\n' + CODES.replace(",", "|"), None),
        ("Land use codes\n\n" + CODES, "Land use codes"),
        ("Land use codes,,\nSource,Survey,\n,,\n" + CODES, "Land use codes"),
        ("sep=;\nCodes, of 2024\n" + CODES.replace(",", ";"), "Codes, of 2024"),
        ("id,label,rate,note\n1,Farm,2\n2,Wood,3\n", None),
        ('id, "label", "rate"\n1, "Farm", 2\n2, "Wood" , 3\n', None),
    ],
)
def test_a_csv_file_without_geometry_has_its_true_header(program, text, title):
    report = program.push(write("codes.csv", text), *STORE)
    skipped = [note["detail"] for note in report["input_notes"] if note["kind"] == "skipped_rows"]
    assert [title in detail for detail in skipped] == ([True] if title else [])
    found = exported(program).sort_by("id").select(["id", "label", "rate"]).to_pydict()
    assert found == {"id": [1, 2], "label": ["Farm", "Wood"], "rate": [2, 3]}


@pytest.mark.parametrize(
    ("title", "separator", "label"),
    [("", ";", "Smith, John"), ("", ",", "oak|elm|ash"), ("Owners\n", "\t", "Main St, Salem, OR")],
    ids=["comma", "bars", "title"],
)
def test_a_sign_in_the_values_does_not_make_the_header_a_title(program, title, separator, label):
    text = title + "".join(f"{key}{separator}{value}\n" for key, value in [("id", "label"), (1, label), (2, label), (3, label)])
    program.push(write("codes.csv", text), *STORE)
    assert exported(program).sort_by("id").select(["id", "label"]).to_pydict() == {"id": [1, 2, 3], "label": [label] * 3}
