"""Each change that a copy would show is released, and a sweep deletes only what it is asked to."""

import json
import os

import pytest

from dataset import Dataset, lake
from places import TOPIC, Local
from program import changes, tool
from web import Answer

NESTED = [
    ({"a": 1, "b": None}, {"a": 1}),
    ([{"a": {}}], [{"a": {"b": None}}]),
    ({"at": "08:30:00.000"}, {"at": "08:30:00"}),
]
TIMES = [("08:30:00.000", "08:30:00"), ("2024-05-01T12:00:00+02:00", "2024-05-01T11:00:00+01:00")]


@pytest.fixture
def local(program):
    return Dataset(program, Local(program.folder / "data"))


def push_value(dataset, value):
    dataset.rows["p1"]["note"] = value
    return dataset.push()


@pytest.mark.parametrize(("old", "new"), NESTED)
def test_nulls_and_times_count_in_nested_values(dataset, file, old, new):
    push_value(dataset, old)
    dataset.pull(file)
    assert changes(push_value(dataset, new)) == (0, 1, 0)
    dataset.pull(file)
    assert json.loads(file.read(TOPIC).by("id")["p1"]["note"]) == new


@pytest.mark.parametrize(("old", "new"), [*TIMES, ({"a": 1, "b": None}, {"b": None, "a": 1.0})])
def test_another_spelling_is_no_change(dataset, old, new):
    release = push_value(dataset, old)["release"]
    dataset.rows["p2"]["note"] = None
    assert push_value(dataset, new)["release"] == release


@pytest.mark.parametrize(("old", "new"), TIMES)
def test_a_time_in_a_text_column_is_text(program, file, old, new):
    for at, value in enumerate([old, new]):
        (program.folder / "in.csv").write_text(f'code,note,WKT\na,{value},"POINT (8 47)"\n')
        tool("ogr2ogr", "-a_srs", "EPSG:4326", "-select", "code,note", f"in{at}.gpkg", "in.csv")
        report = program.push(f"in{at}.gpkg", "--store=store", "--topic", TOPIC, "--id-property=code")
        program.pull(file, "--store=store")
    assert changes(report) == (0, 1, 0)
    assert file.read(TOPIC).by("code")["a"]["note"] == new


@pytest.mark.parametrize(("old", "new"), NESTED)
def test_a_first_push_sends_a_stream_just_what_differs(local, old, new):
    local.rows["p1"]["note"], local.rows["p2"]["note"] = old, old
    # Only equal bytes show a stream that such a value is the same, and a push writes no spaces.
    source = local.program.folder / local.write()
    source.write_text(source.read_text().replace(", ", ",").replace(": ", ":"))
    local.program.run("publish", source, *local.place.writing)
    local.rows["p3"]["note"] = None
    assert push_value(local, new)["sent"] == 1


@pytest.mark.parametrize(
    "option", ["--also-topic=features", "--grace=7d", "--max-share=50", "--archive=a.jsonl", "--forget-topic=old"]
)
def test_a_sweep_without_brokers_refuses_what_it_would_ignore(dataset, option):
    dataset.change()
    before = dataset.place.files()
    run = dataset.program.run("sweep", *dataset.place.writing, "--delete", "--keep-releases=1", option, code=2)
    run.says(option.split("=")[0], "--brokers")
    assert dataset.place.files() == before


def test_a_reader_takes_a_refused_manifest_as_gone(dataset, file, web):
    first = dataset.place.digest()
    dataset.change()
    web.intercept = lambda request: Answer(403) if first in request.path else None
    dataset.program.run("pull", file, "--store", web.url, "--topic", TOPIC, "--release=1", code=1).says("no longer kept")


@pytest.mark.skipif(os.name != "posix" or os.geteuid() == 0, reason="root reads each file")
def test_a_sweep_stops_at_a_refused_manifest(dataset):
    first = dataset.place.releases / "files" / f"{dataset.place.digest()}.json"
    dataset.change()
    before = dataset.place.files()
    first.chmod(0)
    dataset.program.run("sweep", *dataset.place.writing, "--delete", code=(1, 2))
    first.chmod(0o644)
    assert dataset.place.files() == before


def refuse_first_push(dataset):
    (dataset.program.folder / "bad.geojsonl").write_text('{"type":"Feature","properties":{},"geometry":null}\n')
    dataset.program.run("push", "bad.geojsonl", "--store", dataset.place.store, "--topic=typo", code=1)
    return dataset.place.store / "releases" / "typo" / "dataset"


def test_a_deleting_sweep_removes_what_a_refused_first_push_has_left(dataset, file):
    marker = refuse_first_push(dataset)
    dataset.program.run("sweep", *dataset.place.writing)
    assert marker.exists()
    dataset.program.run("sweep", *dataset.place.writing, "--delete")
    assert not marker.exists()
    dataset.program.pull(file, "--store", dataset.place.store)
    assert dataset.program.push(dataset.write(), "--store", dataset.place.store, "--topic=typo")["release"] == 1


def test_a_refused_first_push_does_not_stop_the_cleaning_of_bodies(local):
    local.push()
    marker, stream = refuse_first_push(local), ["--local", local.place.path, "--topic=stream"]
    local.rows["lake"] = lake()
    local.program.run("publish", local.write(), "--local=other", "--inline-limit=2048")
    [body] = [it for it in (local.program.folder / "other").glob("bodies/geom/**/*") if it.is_file()]
    unused = local.place.store / body.relative_to(local.program.folder / "other" / "bodies")
    unused.parent.mkdir(parents=True, exist_ok=True)
    body.rename(unused)
    del local.rows["lake"]
    for size in range(4):
        local.rows["p1"]["size"] = size
        local.program.run("publish", local.write(), *stream)
        local.program.run("snapshot", *stream)
    assert marker.exists()
    assert not unused.exists()
