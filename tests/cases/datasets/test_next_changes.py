"""`diff COPY` shows what the next pull will change, and `diff --since` gives a job what it lacks."""

import json
from pathlib import Path

import pyarrow.parquet
import pytest
import shapely

from dataset import WEST, lake, parcel
from places import TOPIC
from program import changes
from town import NORTH, aoi, by_table

RAISED = ["--max-delete=100%", "--allow-schema-change"]


def diff(program, *args):
    [report] = program.run("diff", *args, "--report=json").reports
    return report


def features(name):
    return [json.loads(line) for line in Path(name).read_text().splitlines()]


def sweep(dataset):
    dataset.program.run("sweep", "--store=store", "--delete", "--keep-releases=2")


def push_two_nights(dataset):
    """Parcels come, go, move into and out of the west, and change a column. A field grows only outside the west."""
    dataset.rows |= {"p1": parcel(1, name="Other"), "p8": parcel(8, geom=shapely.Point(8.25, 47.25)), "p10": parcel(10)}
    dataset.push()
    dataset.rows |= {"p2": parcel(2, size=500), "p4": parcel(4, geom=shapely.Point(9, 47)), "lake": lake() | {"size": 1}}
    dataset.rows["field"] = parcel(0, geom=shapely.box(8.3, 47.1, 8.9, 47.2))
    del dataset.rows["p3"]
    dataset.push()


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        ([], (1, 6, 1)),
        ([WEST], (1, 4, 2)),
        ([WEST, "--clip"], (1, 3, 2)),
        (["--where=size < 200", "--columns=size", "--to-crs=EPSG:2056"], (2, 3, 2)),
    ],
    ids=["all", "areas", "clipped", "filtered"],
)
def test_the_diff_of_a_copy_is_its_next_pull(dataset, copy, selection, expected):
    program = dataset.program
    dataset.rows |= {"lake": lake(), "field": parcel(0, geom=shapely.box(8.3, 47.1, 8.7, 47.2))}
    dataset.push(*RAISED)
    dataset.pull(copy, *selection)
    push_two_nights(dataset)
    before = copy.read(TOPIC).by("id")
    report = diff(program, copy, "--output=next.geojsonl")
    assert copy.read(TOPIC).by("id") == before
    assert (report["layer"], report["from"], report["to"]) == (TOPIC, 2, 4)
    assert changes(report) == changes(program.pull(copy)) == expected
    after = copy.read(TOPIC).by("id")
    assert {it["id"] for it in features("next.geojsonl")} == {key for key in before | after if before.get(key) != after.get(key)}
    assert changes(diff(program, copy)) == (0, 0, 0)


def test_the_diff_of_a_copy_follows_its_columns(dataset, copy):
    dataset.pull(copy)
    dataset.rows = {key: {"size": row["size"], "geom": row["geom"]} for key, row in dataset.rows.items()}
    dataset.rows["p1"]["owner"] = "me"
    dataset.push(*RAISED)
    report = diff(dataset.program, copy)
    assert sorted(report["schema_changes"]) == ['the column "name" is gone', 'the column "owner" is new']
    assert changes(report) == changes(dataset.program.pull(copy)) == (0, 1, 0)


def test_the_diff_of_a_copy_has_its_tables(town, file):
    town.push("--all-tables")
    town.pull(file, aoi(NORTH), "--where=parcels: area > 0")
    town.night()
    del town.tables["hydrants"]
    town.push(*RAISED)
    report = diff(town.program, file)
    town.program.run("diff", file, "--output=next.geojsonl", code=2).says("--tables")
    parcels = diff(town.program, file, "--tables=parcels", "--output=next.html")
    pulled = town.program.pull(file)
    assert {name: changes(it) for name, it in by_table(report).items()} == {
        name: changes(it) for name, it in by_table(pulled).items()
    }
    assert changes(parcels) == changes(by_table(pulled)["parcels"]) != (0, 0, 0)
    assert by_table(pulled)["hydrants"]["is_dropped"]


def test_each_layer_has_its_diff(dataset, file):
    program = dataset.program
    assert changes(diff(program, f"store/releases/{TOPIC}", file, WEST)) == (5, 0, 0)
    program.run("diff", file, code=2).says("no such file")
    dataset.pull(file, "--layer=pinned", "--release=1")
    dataset.pull(file, "--layer=west", WEST)
    dataset.change()
    reports = program.run("diff", file, "--report=json").reports
    assert {it["layer"]: (it["to"], it["changed"]) for it in reports} == {"pinned": (1, 0), "west": (2, 1)}
    assert diff(program, file, "latest", "--layer=pinned")["changed"] == 1
    program.run("diff", file, "--output=next.html", code=2).says("pinned, west", "--layer")
    program.run("diff", file, "--layer=west", "--where=size > 1", code=2).says("another filter")

    dataset.change()
    sweep(dataset)
    pinned, west = program.run("diff", file, "--report=json", code=1).says("no longer keeps its release 1").reports
    assert (changes(pinned), west["layer"], west["error"]["cause"]) == ((0, 0, 0), "west", "not_found")


def test_a_job_gets_each_change_once(dataset):
    held, release = {}, 0
    for work in [lambda: None, lambda: push_two_nights(dataset), lambda: None, dataset.change]:
        work()
        release = diff(dataset.program, *dataset.place.reading, "--since", release, "--output=news.geojsonl")["to"]
        for feature in features("news.geojsonl"):
            values = feature["properties"]
            row = {"name": values["name"], "size": values["size"], "geom": shapely.geometry.shape(feature["geometry"])}
            if values["side"] == "old":
                assert held.pop(feature["id"]) == row
            else:
                assert held.setdefault(feature["id"], row) is row
        assert held == dataset.rows
    assert release == 4


def test_a_job_without_news_or_without_its_release_is_told(dataset):
    program, place = dataset.program, dataset.place.reading
    dataset.change()
    dataset.change()
    assert changes(diff(program, 0, 2, *place)) == (10, 0, 0)
    report = diff(program, "--since=3", "--output=none.parquet", *place)
    assert (report["from"], report["to"], pyarrow.parquet.read_table("none.parquet").num_rows) == (3, 3, 0)
    sweep(dataset)
    for number, cause in [(1, "no longer kept"), (4, "the latest one is 3")]:
        program.run("diff", "--since", number, "--output=news.geojsonl", *place, code=1).says(cause, "begin again with 0")
    assert not Path("news.geojsonl").exists()


def test_the_map_names_the_dataset_and_its_releases(dataset):
    dataset.rows["p1"]["size"] = 1
    dataset.push("--message=</p><img src=x> & {{script}}")
    dataset.program.run("diff", *dataset.place.reading, "--output=map.html")
    second, first = dataset.program.run("status", *dataset.place.reading, "--report=json").reports[0]["releases"]
    minute = lambda release: release["time"][:16].replace("T", ", ")  # noqa: E731
    header = Path("map.html").read_text("utf-8").split("<header>\n")[1].split("\n</header>")[0]
    assert header.splitlines() == [
        f"<h1>{TOPIC}: release 1 to release 2</h1>",
        "<p>0 added, 1 changed, 0 deleted",
        f"Release 1 of {minute(first)} UTC",
        f"Release 2 of {minute(second)} UTC: &lt;/p>&lt;img src=x> &amp; {{{{script}}}}</p>",
    ]
