"""`status` and `diff` tell what releases hold, and `rollback` goes back to one."""

import json
import os
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pyarrow.parquet
import pyproj
import pytest
import shapely

from copies import GeoPackage
from dataset import WEST, Dataset, lake, parcel
from places import TOPIC, Local
from program import changes

RAISED = ["--max-delete=100%", "--max-change=100", "--allow-schema-change"]
NIGHT = {"added": 1, "changed": 4, "deleted": 1, "geometry": 1, "columns": {"name": 1, "size": 3}}


def diff(dataset, *options):
    [report] = dataset.program.run("diff", *options, *dataset.place.reading, "--report=json").reports
    return report


def counted(report):
    return {name: report[name] for name in NIGHT}


@pytest.fixture
def night(dataset):
    """Release 2 has a stored body. The rows have the changes of NIGHT, which are not yet pushed."""
    dataset.rows["lake"] = lake()
    dataset.push("--allow-schema-change")
    dataset.before = dict(dataset.rows)
    dataset.rows |= {
        "p1": parcel(1, size=2**53 + 1),
        "p2": parcel(2, name="</script><img src=x>", size=None),
        "p8": parcel(8, geom=shapely.Point(8.25, 47.25)),
        "lake": lake() | {"size": 1},
        "p10": parcel(10),
    }
    del dataset.rows["p3"]
    return dataset


def sides(night):
    """Returns the rows that the output of a diff must have, by id and side."""
    differing = {"p1": ["size"], "p2": ["name", "size"], "p8": ["geometry"], "lake": ["size"]}
    rows = {("p10", "new"): ("added", [], night.rows["p10"]), ("p3", "old"): ("deleted", [], night.before["p3"])}
    for key, columns in differing.items():
        rows |= {(key, "old"): ("changed", columns, night.before[key]), (key, "new"): ("changed", columns, night.rows[key])}
    return rows


def read_sides(name):
    if name.endswith(".parquet"):
        table = pyarrow.parquet.read_table(name)
        assert str(table.schema.field("size").type) == "int64"
        geometry = json.loads(table.schema.metadata[b"geo"])["primary_column"]
        rows = [(it["feature_id"], it, shapely.from_wkb(it[geometry])) for it in table.to_pylist()]
    else:
        features = json.loads(Path(name).read_text())["features"]
        rows = [(it["id"], it["properties"], shapely.geometry.shape(it["geometry"])) for it in features]
    found = {}
    for key, values, shape in rows:
        columns = json.loads(values["changed"]) if isinstance(values["changed"], str) else values["changed"]
        row = {"name": values["name"], "size": values.get("size"), "geom": shape}
        found[key, values["side"]] = (values["change"], sorted(columns or []), row)
    assert len(found) == len(rows)
    return found


def test_the_bad_night_is_undone(dataset, copy):
    dataset.rows = {key: row | {"active": True, "share": 0.5, "info": {"n": 2**53 + 1}} for key, row in dataset.rows.items()}
    dataset.rows["lake"] = lake()
    dataset.push(*RAISED)
    dataset.pull(copy)
    first = copy.read(TOPIC), copy.geometry_column(TOPIC)

    # Most rows are lost, numbers have become text, and columns are missing.
    dataset.rows = {f"p{number}": parcel(number, size=f"{number} m2", share=1) for number in range(3)}
    dataset.refuses()
    dataset.push(*RAISED)
    dataset.program.pull(copy)
    dataset.assert_in(copy)
    report = diff(dataset)
    assert (report["from"], report["to"], *changes(report)) == (2, 3, 0, 3, 8)
    assert report["columns"] == {"size": 3, "active": 3, "share": 3, "info": 3}

    dataset.program.run("rollback", 2, *dataset.place.writing)
    assert dataset.program.pull(copy)["release"] == 4
    table = copy.read(TOPIC)
    # A row that was deleted returns with another key of the GeoPackage.
    content = lambda table: {key: row | {"fid": None} for key, row in table.by("id").items()}  # noqa: E731
    assert (table.columns, content(table), copy.geometry_column(TOPIC)) == (first[0].columns, content(first[0]), first[1])
    assert changes(diff(dataset, 2, 4)) == (0, 0, 0)
    dataset.program.run("verify", "--sink", copy)


def test_consumers_and_the_next_push_follow_a_rollback(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    first = dataset.rows = dataset.rows | {"lake": lake()}
    dataset.push()
    sink = [*dataset.place.reading, "--sink", file, "--layer=consumed", WEST]

    def consumed():
        program.run("consume", *sink, "--until-end")
        return {key: (json.loads(row["properties"]), row["geom"]) for key, row in file.read("consumed").by("feature_id").items()}

    before = consumed()
    dataset.rows = {"p1": parcel(1, size="none"), "stray": parcel(2, size="none")}
    dataset.push(*RAISED)
    assert consumed().keys() == {"p1", "stray"}
    program.run("rollback", 1, *dataset.place.writing)
    assert consumed() == before
    dataset.rows = first
    assert changes(dataset.change()) == (0, 1, 0)


def test_after_a_rollback_a_repair_gives_a_consumer_its_types_back(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    sink = [*dataset.place.reading, "--sink", file, WEST]
    for size in [101, "none"]:
        dataset.rows["p1"] = parcel(1, size=size)
        dataset.push(*RAISED)
        program.run("consume", *sink, "--until-end")
    program.run("rollback", 1, *dataset.place.writing)
    program.run("consume", *sink, "--until-end")
    program.run("verify", *sink, "--repair")
    program.run("verify", *sink)


def test_a_release_that_does_not_exist_is_named(dataset):
    before = dataset.place.files()
    for command in [["rollback", 77], ["diff", 1, 77], ["export", "out.gpkg", "--release=77"]]:
        dataset.program.run(*command, *dataset.place.reading, code=(1, 2)).says(77)
    assert dataset.place.files() == before and not Path("out.gpkg").exists()


def test_a_pinned_copy_takes_other_selections_and_no_rollback(dataset, copy):
    dataset.change()
    second = dict(dataset.rows)
    dataset.change()
    dataset.pull(copy, "--release=2", "--where=size = 102")
    dataset.program.run("rollback", 1, *dataset.place.writing)
    assert dataset.program.pull(copy)["release"] == 2
    dataset.rows = second
    dataset.assert_in(copy, ["p1", "p2"])
    assert dataset.program.pull(copy, "--all")["release"] == 2
    dataset.assert_in(copy)
    dataset.program.run("export", "second.gpkg", *dataset.place.reading, "--release=2")
    dataset.assert_in(GeoPackage("second.gpkg"), layer="second")
    assert dataset.program.pull(copy, "--release=latest")["release"] == 4
    dataset.rows["p1"] = parcel(1)
    dataset.assert_in(copy)


def test_a_diff_counts_within_a_selection(night):
    night.push()
    assert counted(diff(night)) == NIGHT
    assert counted(diff(night, 3, 2)) == NIGHT
    assert changes(diff(night, 1)) == (2, 3, 1)
    # As in a copy, a feature that moves into the area is added, and one that stops matching is deleted.
    assert changes(diff(night, WEST)) == (1, 3, 1)
    assert changes(diff(night, "--where=size BETWEEN 100 AND 200")) == (1, 1, 3)
    assert counted(diff(night, "--columns=name")) == NIGHT | {"changed": 2, "columns": {"name": 1}}
    run = night.program.run("diff", *night.place.reading)
    assert all(word in run.printed for word in ["added", "changed", "deleted", "size", "name", "geometry"])


@pytest.mark.parametrize("name", ["changes.geojson", "changes.parquet"])
def test_a_dry_run_and_a_diff_write_old_and_new_values(night, name):
    before = night.place.files()
    assert counted(night.push("--dry-run", f"--output=dry-{name}")["diff"]) == NIGHT
    assert night.place.files() == before
    assert read_sides(f"dry-{name}") == sides(night)
    night.push()
    assert counted(diff(night, "--output", name)) == NIGHT
    assert read_sides(name) == sides(night)


def test_columns_with_the_names_of_a_diff_keep_their_values(dataset):
    dataset.rows["p1"] = parcel(1, change="mine", side="left")
    dataset.push()
    diff(dataset, "--output=changes.geojson")
    _, new = (it["properties"] for it in json.loads(Path("changes.geojson").read_text())["features"])
    assert list(new.values())[:2] == ["changed", "new"]
    assert (new["change"], new["side"]) == ("mine", "left")


def test_the_map_of_a_projected_dataset_is_in_degrees(program):
    place = ["--store=store", "--topic", TOPIC]
    for east in [2_600_000, 2_683_000]:
        geometry = {"type": "Point", "coordinates": [east, 1_247_000]}
        feature = {"type": "Feature", "id": 1, "properties": {"name": "</script><img src=x>"}, "geometry": geometry}
        Path("swiss.geojsonl").write_text(json.dumps(feature))
        program.push("swiss.geojsonl", "--crs=EPSG:2056", *place, *RAISED)
    program.run("diff", *place, "--output=map.html")
    page = Path("map.html").read_text(encoding="utf-8")
    assert "<img src=x" not in page
    [(_, box)] = json.loads(page.split('id="diff">')[1].split("</script>")[0])["marks"]
    expected = pyproj.Transformer.from_crs(2056, 4326, always_xy=True).transform(2_683_000, 1_247_000)
    assert box[:2] == pytest.approx(expected, abs=1e-5)


def test_status_describes_datasets_and_their_groups(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.push("--message=first")
    program.run("consume", *dataset.place.reading, "--sink", file, WEST, "--group=office", "--until-end")
    del dataset.rows["p0"]
    dataset.change()
    program.run("publish", dataset.write(), "--local=data", "--topic=events")

    [store] = program.run("status", "--local=data", "--report=json").reports
    assert [(it["topic"], it["release"], it["features"]) for it in store["datasets"]] == [(TOPIC, 2, 9)]
    assert store["streams"] == ["events"]
    assert [(it["topic"], it["features"]) for it in store["stream_details"]] == [("events", 9)]
    [status] = program.run("status", *dataset.place.reading, "--report=json").reports
    assert status["extent"] == pytest.approx([8.1, 47.5, 8.9, 47.5], abs=1e-4)
    assert [(it["name"], it["type"]) for it in status["columns"]] == [("name", "text"), ("size", "int64")]
    assert [(it["number"], it["message"], *changes(it)) for it in status["releases"]] == [
        (2, "", 0, 1, 1),
        (1, "first", 10, 0, 0),
    ]
    assert status["groups"] == [{"group": "office", "lag": 2}]
    assert 0 < status["bytes"] <= sum(map(len, dataset.place.files().values()))


def test_status_describes_the_layers_of_a_copy(dataset, copy):
    dataset.pull(copy, "--layer=chosen", "--where=size > 101", "--columns=name", "--to-crs=EPSG:2056", "--release=1")
    dataset.change()
    dataset.pull(copy, "--layer=whole")
    dataset.change()
    [status] = dataset.program.run("status", "--sink", copy, "--report=json").reports
    members = ["topic", "release", "behind", "is_pinned"]
    layers = {it["layer"]: it for it in status["layers"]}
    found = {name: [layer[it] for it in members] for name, layer in layers.items()}
    assert found == {"chosen": [TOPIC, 1, 2, True], "whole": [TOPIC, 2, 1, False]}
    assert [layers["chosen"][it] for it in ["where", "columns", "crs"]] == ["size > 101", ["name"], "EPSG:2056"]

    # Without its source, a copy still tells what it holds.
    dataset.place.path.rename("moved")
    [status] = dataset.program.run("status", "--sink", copy, "--report=json", code=(0, 1)).reports
    assert [bool(it["problem"]) for it in status["layers"]] == [True, True]


def test_no_output_replaces_an_input_or_a_copy(dataset, file):
    dataset.pull(file)
    before = Path(str(file)).read_bytes()
    dataset.program.run("export", file, *dataset.place.reading, code=2).says("pulled layer")
    assert Path(str(file)).read_bytes() == before
    text = '{"type":"Feature","id":"a","properties":{},"geometry":null}'
    Path("in.geojson").write_text(text)
    dataset.program.run("push", "in.geojson", *dataset.place.writing, "--dry-run", "--output=./in.geojson", code=2).says(
        "names an input"
    )
    assert Path("in.geojson").read_text() == text


def test_a_running_consumer_keeps_its_rows_at_a_release_that_its_filter_does_not_fit(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.rows["p1"] = parcel(1, size=101)
    dataset.push()
    sink = [*dataset.place.reading, "--sink", file, WEST, "--where=size = 101"]
    program.run("consume", *sink, "--until-end")
    with subprocess.Popen([os.environ["TEST_PROGRAM"], "consume", *map(str, sink)], stderr=subprocess.PIPE, text=True) as running:
        try:
            assert any("waiting for events" in line for line in running.stderr)
            dataset.rows = {name: parcel(1, size="none") for name in dataset.rows}
            dataset.push(*RAISED)
            assert any('has the value \\"none\\"' in line for line in running.stderr)
        finally:
            running.kill()
    program.run("consume", *sink, "--until-end", code=1).says("the copy is incomplete")
    with closing(sqlite3.connect(str(file))) as copy:
        assert ("p1",) in copy.execute("SELECT feature_id FROM features").fetchall()
