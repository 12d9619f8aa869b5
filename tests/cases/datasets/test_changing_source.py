"""A source without ids and declared types keeps a true history, and its errors say what to do."""

import json
import shlex
from pathlib import Path

import pytest

URL = "store/releases/fires/"
STORE = "--store=store", "--dataset=fires"


def write(rows):
    point = {"type": "Point", "coordinates": [-118, 34]}
    features = [{"type": "Feature", "properties": it, "geometry": point} for it in rows]
    Path("fires.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return "fires.geojson"


def push(program, values, *args, column="out", code=0):
    rows = [{"key": f"f{number}", column: it} for number, it in enumerate(values)]
    return program.run("push", write(rows), "--id-property=key", *STORE, *args, code=code)


@pytest.mark.parametrize(
    ("names", "best"),
    [
        (["AcresBurned", "Name", "UniqueId", "valid"], '"UniqueId" or "Name" or "AcresBurned"'),
        (["OBJECTID", "PARCELID", "grid", "incident_id", "name"], '"incident_id" or "OBJECTID" or "PARCELID"'),
    ],
)
def test_ids_are_suggested_before_names(program, names, best):
    rows = [{"id": "same"} | dict.fromkeys(names, f"v{number}") for number in range(3)]
    said = program.run("push", write(rows), *STORE, code=1).said
    assert f"from a property, such as {best}\n" in said


def test_a_property_that_repeats_late_is_not_suggested(program):
    rows = [{"id": number % 10_500, "name": f"n{number}"} for number in range(10_501)]
    program.run("push", write(rows), *STORE, code=1).says('from a property, such as "name"\n')


@pytest.mark.parametrize(
    ("usual", "odd", "change"),
    [
        ("2025-01-09T08:00:00.000-08:00", "", "was timestamp, and is text"),
        ("2025-01-09T10:00:00+02:00", 5, "was timestamp, and is json"),
        ("2025-01-09", "soon", "was date, and is text"),
        (1.5, "", "was float64, and is json"),
    ],
)
def test_the_value_that_changes_a_type_is_named_and_is_the_only_change(program, usual, odd, change):
    cause = f'the column "out" {change}, because the feature "f1" has the value {json.dumps(odd)}'
    push(program, [usual] * 3)
    push(program, [usual, odd, usual], code=1).says(cause, "--allow-schema-change")
    push(program, [usual, odd, usual], "--allow-schema-change").says(f"warning: {cause}")
    assert "because" not in push(program, [usual] * 3, "--allow-schema-change").said

    for old, new in [(1, 2), (2, 3)]:
        [diff] = program.run("diff", URL, old, new, "--report=json").reports
        assert diff["changed"] == 1
    program.run("diff", URL, 1, 2).answers(f"out: {json.dumps(usual)} → {json.dumps(odd)}")
    for key, releases in [("f0", [1]), ("f1", [3, 2, 1])]:
        [log] = program.run("log", URL, key, "--report=json").reports
        assert [it["release"] for it in log["versions"]] == releases


def test_the_value_that_changes_a_type_is_named_in_csv(program):
    for acres, code in [("7", 0), ("unknown", 1)]:
        Path("fires.csv").write_text(f"id,lon,lat,acres\na,-118,34,5\nb,-118,34,{acres}\n")
        run = program.run("push", "fires.csv", *STORE, code=code)
    run.says('the feature "b" has the value "unknown"')


def suggested(program, run):
    [command] = [it for it in run.said.splitlines() if it.startswith("  geoclaim ")]
    return program.run(*shlex.split(command.replace("DATASET-URL", URL))[1:])


def test_log_finds_the_ids_of_a_name(program):
    push(program, ["Old Palisades Fire", "Palisades Fire", "Eaton Fire", *["O'Neil $Ridge"] * 7], column="Name")
    said = program.run("log", URL, "palisades fire", code=1).said
    assert said.endswith(': "f1" ("Palisades Fire"), "f0" ("Old Palisades Fire")\n')
    run = program.run("log", URL, "o'neil $r", code=1).says('"f7"', "and 2 more")
    assert suggested(program, run).printed.count("added   O'Neil $Ridge (id f") == 7


def test_log_says_how_to_find_an_id_without_names(program):
    push(program, ["Palisades Fire"])
    suggested(program, program.run("log", URL, "Palisades Fire", code=1))
    assert "f0" in Path("features.csv").read_text()


def test_a_truncated_file_has_one_error(program):
    file = Path(write([{"key": "a"}, {"key": "b"}]))
    file.write_text(file.read_text()[:-30])
    said = program.run("push", file, "--id-property=key", *STORE, code=1).said
    assert said.count("error:") == said.count("fires.geojson:1:") == 1


def test_the_mistakes_of_a_first_push_are_named(program):
    file = write([{"UniqueId": "a", "Name": "Eaton"}, {"UniqueId": "b", "Name": "Hurst"}])
    program.run("push", file, URL, "--id-property=uniqueid", code=1).says('no id in the property "uniqueid"', 'as "UniqueId"')
    assert "--dataset" not in program.run("push", file, f"--store={URL}", code=2).says("as an argument, without --store").said
    program.push(file, URL, "--id-property=UniqueId")
    program.run("push", file, URL, "--id-property=Name", "--max-delete=1", code=1).says("the options choose other ids")
    program.run("export", URL, "fires.csv", code=2).says("hint: for CSV or another format")
