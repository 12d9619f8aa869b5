"""`push --date` imports an archive with its own dates."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from dataset import Dataset, parcel
from places import Directory

URL = "store/releases/parcels/"
DATES = ["2020-01-07T00:00:00Z", "2020-01-09T22:30:00Z", "2020-01-09T22:30:00Z", "2020-02-01T00:00:00Z"]


@pytest.fixture
def archive(program):
    """Release N has 10 + N parcels."""
    archive = Dataset(program, Directory(program.folder / "store"))
    for number, date in enumerate(["2020-01-07", "2020-01-09T14:30:00-08:00", DATES[2], "2020-02-01"]):
        archive.rows[f"new{number}"] = parcel(number)
        archive.push("--date", date, "--pages")
    return archive


def releases(dataset):
    return dataset.program.run("status", URL, "--report=json").reports[0]["releases"][::-1]


def is_now(time):
    return abs(datetime.fromisoformat(time) - datetime.now(UTC)) < timedelta(hours=1)


def test_readers_see_the_dates_and_a_sweep_does_not(archive, file):
    archive.program.run("sweep", "--store=store", "--delete")
    assert [it["time"] for it in releases(archive)] == DATES
    assert all(is_now(it["pushed"]) for it in releases(archive))
    assert "2020-01-09 22:30 UTC" in Path(URL, "index.html").read_text("utf-8")
    [diff] = archive.program.run("diff", URL, "2020-01-08", "2020-01-09", "--report=json").reports
    assert (diff["from"], diff["to"], diff["from_time"], diff["added"]) == (1, 3, DATES[0], 2)
    assert archive.pull(file, "--release=2020-01-31")["added"] == 13
    archive.program.run("diff", URL, "2020-01-06", code=1).says("none is that old", DATES[0])


def test_a_date_is_not_remembered_and_never_decreases(archive):
    archive.rows["p1"] = parcel(99)
    for options in [[], ["--dry-run"]]:
        archive.refuses("--date=2020-01-31", *options).says("release 4 has the later date 2020-02-01")
    for date, cause in [("2999-01-01", "in the future"), ("2020-02-30", "expected a date"), ("2020-03-01T10:00", "offset")]:
        archive.program.run("push", archive.write(), *archive.place.writing, "--date", date, code=2).says(cause)
    archive.push()
    archive.program.run("rollback", 1, *archive.place.writing)
    assert [(is_now(it["time"]), "pushed" in it) for it in releases(archive)[4:]] == [(True, False)] * 2
    archive.refuses("--date=2020-03-01").says("release 6", "the time of its push")


def test_a_date_from_a_clock_that_is_ahead_is_not_undercut(archive):
    archive.rows["p1"] = parcel(99)
    archive.push("--date", (datetime.now(UTC) + timedelta(minutes=4)).isoformat())
    archive.change()
    times = [datetime.fromisoformat(it["time"]) for it in releases(archive)]
    assert len(times) == 6 and times == sorted(times)


def test_an_erasure_keeps_the_date_of_the_features(archive):
    assert json.loads(archive.place.read("4.json"))["tables"][0]["base"]["number"] < 4
    archive.program.run("sweep", "--store=store", "--delete", "--keep-releases=1")
    assert [(it["number"], it["time"]) for it in releases(archive)] == [(5, DATES[3])]
