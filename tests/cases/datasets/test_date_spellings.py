"""Dates and times as other programs write them."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

STORE = ["--store=store", "--dataset=t"]


def write(**properties):
    point = {"type": "Point", "coordinates": [8, 47]}
    Path("a.geojson").write_text(json.dumps({"type": "Feature", "id": "a", "geometry": point, "properties": properties}))
    return "a.geojson"


def pulled(program, *options):
    program.pull("copy.gpkg", *options, *STORE)
    with closing(sqlite3.connect("copy.gpkg")) as copy:
        return copy.execute("SELECT built FROM t").fetchone()[0]


@pytest.mark.parametrize(
    ("first", "written", "expected"),
    [
        ("1980-01-01", "1990-03-04Z", "1990-03-04"),
        ("1980-01-01", "1990-03-04+13:00", "1990-03-04"),
        ("1980-01-01", "1990/03/04", "1990-03-04"),
        ("1980-01-01T00:00:00Z", "1990/03/04 12:30:00+00", "1990-03-04T12:30:00"),
    ],
)
def test_an_upsert_can_have_the_dates_of_geoserver_and_gdal(program, first, written, expected):
    program.push(write(built=first), *STORE)
    program.push(write(built=written), "--changes", *STORE)
    assert pulled(program)[:19] == expected


def test_an_upsert_in_csv_can_have_slashes_but_no_ambiguous_date(program):
    def push(date, *options, code=0):
        Path("a.csv").write_text(f"id,lon,lat,built\na,8,47,{date}\n")
        return program.run("push", "a.csv", *options, *STORE, code=code)

    push("1980-01-01")
    assert "warning" not in push("03/04/1990", "--changes", "--allow-schema-change", code=1).says("cannot hold").said
    push("1990/03/04", "--changes")
    assert pulled(program) == "1990-03-04"


def test_a_compact_date_names_a_release(program):
    for day in "123":
        program.push(write(built=f"day {day}"), f"--date=2025010{day}", *STORE)
    program.run("diff", "20250101", "20250102", *STORE).answers("day 1", "day 2")
    assert pulled(program, "--release=20250102") == "day 2"


def test_a_replay_begins_at_a_date(program):
    program.run("publish", write(), "--local=feed")
    program.run("consume", "--local=feed", "--sink=stdout:", "-e", "--aoi=7,46,9,48", "--from=20200101").says("1 applied")


@pytest.mark.parametrize("time", [20260601120000, "19991231235959", 202606011200])
def test_a_compact_time_is_not_taken_for_milliseconds(program, time):
    options = ["--local=feed", "--time-property=at"]
    program.run("publish", write(at=time), *options, code=1).says(time, "without an offset")
    program.run("publish", write(at=2026060112000), *options)
    program.run("inspect", "--local=feed", "--json").answers("2034-03-15T18:28:32")
