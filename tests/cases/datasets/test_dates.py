"""A date or a time names a release."""

import hashlib
import json
from datetime import datetime

import pytest

from program import changes

# Release 2 is the last of its day in UTC, and release 3 the first of the next day.
TIMES = ["2020-02-27T09:00:00Z", "2020-03-01T23:59:59.999Z", "2020-03-02T00:00:00Z"]


@pytest.fixture
def dated(dataset):
    """Three releases with the TIMES in their manifests. The size of p1 is 100 more than the number of the release."""
    dataset.change()
    dataset.change()
    folder, parent = dataset.place.releases, None
    renamed = {}
    for number, time in enumerate(TIMES, 1):
        commit = folder / f"{number}.json"
        text = commit.read_text()
        old = hashlib.sha256(text.encode()).hexdigest()
        for before, after in renamed.items():
            text = text.replace(before, after)
        text = json.dumps(json.loads(text) | {"written_ms": round(datetime.fromisoformat(time).timestamp() * 1000)})
        parent = renamed[old] = hashlib.sha256(text.encode()).hexdigest()
        commit.write_text(text)
        (folder / f"files/{old}.json").unlink()
        (folder / f"files/{parent}.json").write_text(text)
    pointer = folder / "latest.json"
    pointer.write_text(json.dumps(json.loads(pointer.read_text()) | {"sha256": parent}))
    return dataset


def run(dataset, *args, code=0):
    return dataset.program.run(*args, *dataset.place.reading, "--report=json", code=code)


def test_a_date_is_the_end_of_its_day_in_utc(dated):
    dated.program.env["TZ"] = "Asia/Tokyo"
    for time, release in [
        ("2020-02-27", 1),
        ("2020-02-29", 1),
        ("2020-03-01", 2),
        ("2020-03-02", 3),
        ("2999-01-01", 3),
        ("2020-03-01T23:59:59Z", 1),
        ("2020-03-02T00:59:59.999+01:00", 2),
        (TIMES[2], 3),
    ]:
        assert run(dated, "export", "out.geojson", "--release", time).reports[0]["release"] == release, time


def test_each_command_takes_a_date(dated, file):
    pulled = dated.pull(file, "--release=2020-03-01")
    assert (pulled["release"], pulled["is_pinned"], dated.program.pull(file)["release"]) == (2, True, 2)
    assert file.read("parcels").values("size")["p1"] == 102
    [diff] = run(dated, "diff", "2020-02-28", "2020-03-01").reports
    assert (diff["from"], diff["to"], diff["from_time"], diff["to_time"], changes(diff)) == (1, 2, *TIMES[:2], (0, 1, 0))
    run(dated, "rollback", "2020-02-28")
    dated.pull(file, "--release=latest")
    assert file.read("parcels").values("size")["p1"] == 101


def test_no_later_release_stands_in_for_a_date(dated, file):
    run(dated, "pull", file, "--release=2020-02-26", code=1).says("none is that old", TIMES[0])
    dated.program.run("sweep", "--store=store", "--delete", "--keep-releases=2")
    for command in [["pull", file, "--release"], ["export", "out.gpkg", "--release"], ["diff"], ["rollback"]]:
        run(dated, *command, "2020-02-28", code=1).says("before release 2", "no longer kept")
    assert dated.pull(file, "--release=2020-03-01")["release"] == 2
    for wrong in ["2020-02-30", "2020-03-01T12:00:00", "March"]:
        run(dated, "diff", wrong, code=2).says("a date such as 2026-03-01")
