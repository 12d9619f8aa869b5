"""A diff names its features, and has the old and new values of their sources: as text, JSON and CSV, and on a map."""

import base64
import csv
import json
import os
import random
import re
import subprocess
import unicodedata
from copy import deepcopy
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pyarrow.parquet
import pytest
import shapely

from dataset import WEST, parcel
from diffs import csv_records, neighbours
from private_tables import Register
from program import PROGRAM
from typed_table import TypedTable, single

STORE = ["--store=store", "--topic=typed"]
SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1")))
ANY_CHANGE = ["--max-delete=100percent", "--max-change=1000", "--allow-schema-change"]
UNSAFE = "\x1b[2J\x07\r\n\x7f\x9b\u202e\u2066"


def diff(dataset, *options):
    return dataset.program.run("diff", *dataset.place.reading, *options)


def is_value(found, source, column):
    """Returns whether a value of JSON or a field of CSV is that of the source, to the last bit."""
    if found is None or source is None:
        return found is source
    if isinstance(source, float):
        return repr(single(float(found)) if column == "single" else float(found)) == repr(source)
    if isinstance(source, bool | list | dict):
        return (json.loads(found) if isinstance(found, str) else found) == source
    parsers = {bytes: base64.b64decode, datetime: datetime.fromisoformat, date: date.fromisoformat, time: time.fromisoformat}
    parsers |= {int: int, Decimal: Decimal, UUID: UUID, str: lambda it: it}
    return parsers[type(source)](found) == source


def differences(old, new, columns):
    """Returns the kind of each change, its columns, and whether it has another geometry."""
    found = {}
    for key in sorted(old.keys() | new.keys()):
        before, after = old.get(key, {}), new.get(key, {})
        names = [name for name in columns if repr(before.get(name)) != repr(after.get(name))]
        has_moved = bool(before and after) and before["geom"] != after["geom"]
        if names or has_moved:
            found[key] = ("changed" if before and after else "added" if after else "deleted", names, has_moved)
    return found


@pytest.mark.parametrize("seed", SEEDS)
def test_json_and_csv_have_the_values_of_the_sources(program, seed):
    table, history = TypedTable(seed, "parquet", 30), [{}]
    for _ in range(4):
        program.push(table.write_parquet("source.parquet"), "--id-property=id", *STORE, *ANY_CHANGE)
        history.append({key: {"id": key} | row for key, row in deepcopy(table.rows).items()})
        table.change()
        for row in table.rng.sample(list(table.rows.values()), 12):
            name = table.rng.choice(sorted(row))
            row[name] = table.draw()[name]
    columns = ["id", *table.kinds]
    for first, last in [(0, 1), (1, 2), (3, 4), (1, 4), (4, 2)]:
        sides = {"old": history[first], "new": history[last]}
        expected = differences(*sides.values(), columns)
        command = ["diff", first, last, *STORE, "--report=json"]
        listed = json.loads(program.run(*command, "--all", "--output=all.csv").printed, parse_float=Decimal)["changes"]
        assert json.loads(program.run(*command).printed, parse_float=Decimal)["changes"] == listed[:10]
        found = [(int(it["id"]), (it["change"], [value["column"] for value in it["values"]], it["geometry"])) for it in listed]
        assert found == list(expected.items()) and len(found) > 10
        for feature in listed:
            key = int(feature["id"])
            old_name, new_name = (rows.get(key, {}).get("label") for rows in sides.values())
            assert feature["name"] == (new_name or old_name or None)
            for value in feature["values"]:
                for side, rows in sides.items():
                    assert is_value(value[side], rows.get(key, {}).get(value["column"]), value["column"]), (key, value)
        records = csv_records("all.csv")
        assert [(int(it["feature_id"]), it["side"], it["change"]) for it in records] == [
            (key, side, change[0]) for key, change in expected.items() for side, rows in sides.items() if key in rows
        ]
        for record in records:
            row = sides[record["side"]][int(record["feature_id"])]
            for name in columns:
                field = record[name] and re.sub("^'(?=[-+])", "", record[name])
                assert is_value(field, row[name], name), (name, record)


def test_the_text_names_features_and_tells_null_from_empty_text(dataset):
    dataset.rows["p1"] |= {"size": 15832, "name": ""}
    dataset.rows["p2"] |= {"name": None, "geom": shapely.Point(9, 48)}
    dataset.rows["p3"] |= {"name": "null"}
    dataset.rows["q"] = dataset.rows.pop("p4")
    dataset.push(*ANY_CHANGE)
    run = diff(dataset)
    assert run.said == "" and run.printed.split("\n\n")[1].splitlines() == [
        "changed Parcel 1 (id p1)",
        '  name: "Parcel 1" → ""',
        "  size: 101 → 15832",
        "changed Parcel 2 (id p2)",
        "  the geometry changed",
        '  name: "Parcel 2" → null',
        "changed null (id p3)",
        '  name: "Parcel 3" → "null"',
        "deleted Parcel 4 (id p4)",
        "  size: 104",
        "added   Parcel 4 (id q)",
        "  size: 104",
    ]


def test_the_first_changes_say_how_to_get_all(dataset, file):
    dataset.pull(file)
    dataset.rows |= {str(number): parcel(number) for number in range(25)}
    planned = dataset.program.run("push", dataset.write(), *dataset.place.writing, "--dry-run")
    planned.answers("added   Parcel 9 (id 9)", "15 more features", "--output")
    dataset.push()
    for source in [dataset.place.reading, [file]]:
        first = dataset.program.run("diff", *source).answers("15 more features; --all").printed
        assert re.findall(r"\(id (\w+)\)", first) == list(map(str, range(10)))
        whole = dataset.program.run("diff", *source, "--all").printed
        assert re.findall(r"\(id (\w+)\)", whole) == list(map(str, range(25))) and "more" not in whole


def test_each_table_shows_some_of_its_changes(town):
    town.push("--all-tables")
    town.night()
    town.push()
    report = town.report("diff", "--all")
    counts = {it["table"]: it["added"] + it["changed"] + it["deleted"] for it in report["tables"]}
    assert {name: sum(it["table"] == name for it in report["changes"]) for name in counts} == counts
    differing = {name for name, count in counts.items() if count}
    assert set(re.findall(r"^table (\w+):$", town.run("diff").printed, re.MULTILINE)) == differing and len(differing) > 1


def test_a_column_named_geometry_is_not_the_geometry(dataset):
    for value, place in [("a", 1), ("b", 1), ("b", 2), ("c", 3)]:
        dataset.rows["p1"] |= {"geometry": value, "geom": shapely.Point(place, 0)}
        dataset.push(*ANY_CHANGE)
    found = [diff(dataset, number, number + 1, "--report=json").reports[0]["changes"][0] for number in [2, 3, 4]]
    assert [(len(it["values"]), it["geometry"]) for it in found] == [(1, False), (0, True), (1, True)]


def test_no_control_character_reaches_a_terminal_and_lines_fit(dataset):
    long = "東京" * 500
    for mark in "AB":
        dataset.rows["key" + UNSAFE] = parcel(1, name=UNSAFE * 9, **{"c" + UNSAFE: [UNSAFE + mark], "long": long + mark + long})
        dataset.push(*ANY_CHANGE)
    for options in [[], ["--all"], [1, 2], [2, 1], ["--report=json"], ["--report=json", "--all"]]:
        run = diff(dataset, *options).answers("key")
        assert not set(run.printed + run.said) & set(UNSAFE) - set("[2J\n")
    assert run.reports[0]["changes"][0]["id"] == "key" + UNSAFE
    lines = diff(dataset).answers("京A東", "京B東").printed.splitlines()
    assert max(sum(1 + (unicodedata.east_asian_width(it) == "W") for it in line) for line in lines) <= 80


def test_a_formula_stays_text_in_csv(dataset):
    formulas = ["=1+1", "+1", "-1+1", "@A1", "\t=1", "\r=1", " =1", "'=1"]
    dataset.rows = {it: parcel(0, name=it, size=-5, **{"=sum": -1.5e-7, "code": "-7"}) for it in formulas}
    dataset.push(*ANY_CHANGE)
    diff(dataset, 0, "--output=all.csv")
    with open("all.csv", newline="", encoding="utf-8") as text:
        records = list(csv.DictReader(text))
    assert {(it["feature_id"], it["name"]) for it in records} == {("'" + it, "'" + it) for it in formulas}
    assert {(it["size"], float(it["'=sum"]), it["code"]) for it in records} == {("-5", -1.5e-7, "-7")}


def test_withheld_values_are_not_shown(dataset, file):
    for number, row in enumerate(dataset.rows.values()):
        row["name"] = f"SECRET {number}"
    dataset.push(*ANY_CHANGE)
    dataset.pull(file)
    assert "SECRET" in diff(dataset).printed
    dataset.rows["p1"]["size"] = 4711
    drop = ["--drop-columns=name", *ANY_CHANGE]
    texts = [dataset.program.run("push", dataset.write(), *dataset.place.writing, "--dry-run", *drop).answers(4711).printed]
    dataset.push(*drop)
    place = dataset.place.reading
    for sides in [[file, 1], place, [1, 2, *place], [0, 2, *place], [3, 2, *place], [file]]:
        for options in [[], ["--all"], ["--report=json", "--output=a.csv"], ["--report=json", "--all", "--output=a.html"]]:
            texts.append(dataset.program.run("diff", *sides, *options).answers("p1").printed)
        texts += [Path(name).read_text("utf-8") for name in ["a.csv", "a.html"]]
    for sides in [[file], [0, 2, *place], place]:
        dataset.program.run("diff", *sides, "--output=a.geojson")
        dataset.program.run("diff", *sides, "--output=a.parquet")
        texts += [Path("a.geojson").read_text("utf-8"), str(pyarrow.parquet.read_table("a.parquet").to_pylist())]
        assert all("size" in it and "p1" in it for it in texts[-2:])
    assert "4711" in texts[-1] and "4711" in texts[-2]
    assert not [it for it in texts if "SECRET" in it]
    diff(dataset).answers("withheld, and not shown: name")


def test_withheld_ids_and_tables_have_only_counts(program):
    register = Register(program)
    register.execute("UPDATE parcels SET owner = 'PRIVATE' || nr; UPDATE roads SET name = 'PRIVATE'")
    register.push("--all-tables", "--id-property=parcels.owner")
    assert "PRIVATE" in register.run("diff").printed
    register.push("--tables=parcels", "--id-property=parcels.nr", "--drop-columns=parcels.owner", *ANY_CHANGE)
    for options in [[], ["--all"], [0, 1], ["--report=json"], ["--report=json", "--all"]]:
        assert "PRIVATE" not in register.run("diff", *options).answers("withheld").printed
    for table, name in [("parcels", "a.csv"), ("roads", "a.html"), ("parcels", "a.geojson"), ("roads", "a.parquet")]:
        register.run("diff", "--tables", table, "--output", name, code=2).says("withholds")
        assert not Path(name).exists()


def test_the_map_has_the_current_unchanged_neighbours_of_its_selection(dataset):
    rng = random.Random(1)
    dataset.rows |= {f"far{number}": parcel(number, geom=shapely.Point(rng.randint(20, 30), number / 8)) for number in range(200)}
    dataset.push()
    dataset.rows["p2"] |= {"geom": shapely.Point(8.2, 47.25)}
    del dataset.rows["p3"]
    dataset.push()
    dataset.change("p1")

    def check(*options, keys):
        diff(dataset, *options, "--output=a.html")
        places = sorted(dataset.rows[key]["geom"].coords[0] for key in keys)
        assert sorted(tuple(box[:2]) for box in neighbours("a.html")) == places

    check(keys=dataset.rows.keys() - {"p1"})
    check(WEST, keys=["p0", "p2", "p4"])
    check(WEST, "--where=size < 104", keys=["p0", "p2"])


def test_answers_go_to_standard_output(dataset, file):
    dataset.change()
    dataset.pull(file)
    place = dataset.place.reading
    for command in [[name, *of] for name in ["diff", "status", "verify"] for of in [place, [file]]] + [["sweep", *place]]:
        run = dataset.program.run(*command)
        assert run.printed and not run.said, command
    diff(dataset, "--output=a.csv").answers("1 changed").says("wrote the changes")
    with open("/dev/full", "w") as full:
        failed = subprocess.run([PROGRAM, "diff", *place], stdout=full, stderr=subprocess.PIPE, text=True, timeout=600)
    assert failed.returncode == 1 and "cannot write to standard output" in failed.stderr


def test_a_closed_pipe_keeps_the_exit_status(dataset, file):
    dataset.pull(file)
    file.execute("UPDATE parcels SET size = 0")
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w") as closed:
        for command, code in [(["verify", file], 1), (["diff", "--all", *dataset.place.reading], 0)]:
            line = [PROGRAM, *map(str, command)]
            run = subprocess.run(line, env=dataset.program.env, stdout=closed, stderr=subprocess.PIPE, timeout=600)
            assert (run.returncode, run.stderr) == (code, b"")
