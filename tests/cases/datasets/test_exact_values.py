"""A column gets a type that holds its values, and a filter drops no row because a value is text."""

import json
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest

from copies import GeoPackage, PostGis
from test_types import STORE, write

WORLD = "--aoi=7,46,9,48"


def write_csv(values, separator=","):
    rows = [["id", "v", "lon", "lat"], *([f"r{at}", value, "8", "47"] for at, value in enumerate(values))]
    Path("t.csv").write_text("".join(separator.join(row) + "\n" for row in rows))
    return "t.csv"


def values(copy, layer="typed"):
    return [value for (value,) in copy.query(f"SELECT v FROM {layer} ORDER BY id")]


def test_a_column_of_decimals_widens_when_a_value_does_not_fit(program, file):
    numbers = []
    for number, declared in [(7, "REAL"), (2**53 + 1, "INTEGER"), (10**19 + 1, "TEXT"), (8, "TEXT")]:
        numbers.append(Decimal(number))
        program.push(write("source.parquet", v=pa.array(numbers, pa.decimal128(20, 0))), *STORE)
        program.pull(file, *STORE)
        program.run("export", "export.gpkg", *STORE)

        for copy, layer in [(file, "typed"), (GeoPackage("export.gpkg"), "export")]:
            assert copy.read(layer).columns["v"] == declared
            assert list(map(Decimal, values(copy, layer))) == numbers
        program.run("verify", file)


@pytest.mark.postgis
def test_register_numbers_of_a_database_stay_apart(program, copy):
    numbers = ["12345678901234567890", "12345678901234567891"]
    source = PostGis(has_extension=True)
    source.execute("CREATE TABLE source (id numeric(20,0) PRIMARY KEY, v numeric(20,0), geom geometry(Point, 4326))")
    source.execute(";".join(f"INSERT INTO source VALUES ({it}, {it}, ST_Point(8, 47, 4326))" for it in numbers))

    program.push(source, "--input-layer=source", *STORE)
    program.pull(copy, *STORE)

    assert copy.query("SELECT CAST(id AS TEXT), CAST(v AS TEXT) FROM typed ORDER BY 1") == [(it, it) for it in numbers]
    program.run("verify", copy)


@pytest.mark.parametrize(
    ("written", "expected"),
    [(["7.1", "7.10"], ["7.1", "7.10"]), (["7.2", "7.10"], ["7.2", "7.10"]), (["4.50", "12.00"], [4.5, 12])],
)
def test_codes_are_text_and_prices_are_numbers(program, copy, written, expected):
    program.push(write_csv(written), *STORE)
    program.pull(copy, *STORE)
    assert values(copy) == expected


def test_a_column_of_numbers_stays_until_two_values_would_be_one(program, file):
    program.push(write_csv(["7.1", "7.2"]), *STORE)
    program.run("push", write_csv(["7.1", "7.20"]), *STORE, "--quiet").says('"7.20" loses its last zero')

    program.run("push", write_csv(["7.1", "7.10"]), *STORE, code=1).says('"v"', "--allow-schema-change")
    program.push("t.csv", *STORE, "--allow-schema-change")
    program.pull(file, *STORE)
    assert values(file) == ["7.1", "7.10"]


def test_changes_warn_of_a_number_that_can_be_a_code(program):
    program.push(write_csv(["7.1", "7.2"]), *STORE)
    Path("new.csv").write_text("id,v,lon,lat\nr2,7.10,8,47\n")
    program.run("push", "--changes", "new.csv", *STORE).says('"7.10" loses its last zero')


@pytest.mark.parametrize("source", ["t.csv", "t.geojsonl"])
@pytest.mark.parametrize(
    ("written", "kind"),
    [(["1234567890123456.78", "1234567890123456.79"], str), (["0.10000000000000001", "0.10000000000000000555"], float)],
)
def test_long_decimals_of_a_text_file_stay_apart_and_doubles_stay_doubles(program, file, source, written, kind):
    write_csv(written)
    feature = '{"type":"Feature","id":"rN","geometry":{"type":"Point","coordinates":[8,47]},"properties":{"id":"rN","v":V}}\n'
    Path("t.geojsonl").write_text("".join(feature.replace("N", str(at)).replace("V", it) for at, it in enumerate(written)))
    expected = list(map(kind, written))

    program.push(source, *STORE)
    program.pull(file, *STORE)
    assert values(file) == expected
    program.run("verify", file)

    stream = GeoPackage("stream.gpkg")
    program.run("publish", source, "--local=feed")
    program.run("consume", "--local=feed", "--sink", stream, WORLD, "--until-end")
    assert [value for (value,) in stream.query("SELECT v FROM features ORDER BY feature_id")] == expected


def test_thousands_are_no_codes(program, file):
    program.push(write_csv(["12.500", "1.250,5"], ";"), *STORE, "--decimal-mark=comma")
    program.pull(file, *STORE)
    assert values(file) == [12500, 1250.5]


@pytest.mark.parametrize(("written", "words"), [(["1,234", "5"], "stays text"), (["4", "n/a"], '"n/a"')])
def test_quiet_hides_no_warning_about_a_type(program, written, words):
    program.run("push", write_csv(written, "\t"), *STORE, "--quiet").says(words)


@pytest.mark.parametrize(
    ("written", "where"),
    [
        (["2025-02-05", "28.11.2024"], "v >= '2025-01-01'"),
        (["2025-02-05", "11/28/2024"], "v = DATE '2024-11-28'"),
        (["30", "n/a"], "v > 10"),
        (["30", "1.234", "-"], "NOT v BETWEEN 1 AND 10"),
    ],
)
def test_a_value_that_a_filter_cannot_compare_is_refused(program, copy, written, where):
    program.push(write_csv(written), *STORE)
    program.pull(copy, *STORE)
    program.run("publish", "t.csv", "--local=feed")

    for command in [["pull", copy], ["export", "out.geojson", *STORE], ["export", "out.geojson", "--local=feed"]]:
        program.run(*command, "--where", where, code=(1, 2)).says('"v"', f'"{written[1]}"')
    assert values(copy) == written
    assert not Path("out.geojson").exists()


def test_a_filter_reads_the_numbers_in_a_column_of_text(program, copy):
    program.push(write_csv(["4", "n/a", "30", ""]), *STORE)
    program.pull(copy, *STORE, "--where=v > 10 AND v <> 'n/a'")
    assert values(copy) == ["30"]


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_consumer_rejects_only_the_feature_that_its_filter_cannot_compare(program, copy, has_snapshot):
    program.run("publish", write_csv(["4", "n/a", "30"]), "--local=feed")
    if has_snapshot:
        program.run("snapshot", "--local=feed")

    run = program.run("consume", "--local=feed", "--sink", copy, WORLD, "--where=v > 10", "--until-end", code=1)

    run.says("n/a", "incomplete")
    assert copy.query("SELECT feature_id FROM features") == [("r2",)]


def test_a_word_differs_from_each_number_of_a_stream(program):
    point = {"type": "Point", "coordinates": [8, 47]}
    features = [{"type": "Feature", "id": f"{it}", "geometry": point, "properties": {"v": it}} for it in [4, "n/a", 30, "40"]]
    Path("t.geojsonl").write_text("\n".join(map(json.dumps, features)))
    program.run("publish", "t.geojsonl", "--local=feed")

    program.run("export", "out.geojson", "--local=feed", "--where=v <> 'n/a' AND v > 10")

    assert {feature["id"] for feature in json.loads(Path("out.geojson").read_text())["features"]} == {"30", "40"}
