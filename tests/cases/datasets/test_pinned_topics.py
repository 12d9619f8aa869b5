"""The dataset with a topic and the stream of the release e1a5237 continue, and so do their consumers."""

import json
from pathlib import Path

import shapely

from copies import GeoPackage
from pinned import LIMIT, difference, places, places_consumed, places_file, places_pulled, restore, unpack
from program import changes

# The path of the sink is part of the default group.
CONSUMER = ["--local=local", "--aoi=8,47,9,48", "--sink=gpkg:/proc/self/cwd/consumed.gpkg", "--layer=dataset"]
# The areas of the two owners in the copies of the stream.
OWNERS = {"near": "--aoi=8,47,9,48", "far": "--aoi=120,-31,121,-30"}


def publish(program, path):
    [report] = program.run("publish", path, "--local=stream", "--delete-missing", LIMIT, "--report=json").reports
    return report


def test_a_dataset_sends_only_its_changes_and_its_consumer_catches_up(program, file):
    unpack("local", "consumed.gpkg")
    consumed = GeoPackage("consumed.gpkg")
    assert places_consumed(consumed, "dataset") == places("first", without="far")
    program.run("consume", *CONSUMER, "--until-end")
    assert places_consumed(consumed, "dataset") == places("second", without="far")

    report = program.push(places_file("second"), "--local=local", LIMIT)
    assert (report["is_new"], report["sent"]) == (False, 0)
    report = program.push(places_file("third"), "--local=local", LIMIT)
    expected = difference(places("second"), places("third"))
    assert (report["release"], changes(report), report["sent"]) == (3, expected, sum(expected))

    [report] = program.run("consume", *CONSUMER, "--until-end", "--report=json").reports
    assert (report["consumed"], report["other_owners"]) == (sum(expected), [])
    assert places_consumed(consumed, "dataset") == places("third", without="far")
    program.run("verify", *CONSUMER)
    program.pull(file, "--local=local")
    assert places_pulled(file) == places("third")


def test_a_rollback_reaches_a_new_consumer(program, file):
    unpack("local")
    [report] = program.run("rollback", 1, "--local=local", "--report=json").reports
    assert report["sent"] == sum(difference(places("second"), places("first")))
    program.run("consume", "--local=local", "--aoi=-180,-90,180,90", "--sink", file, "--until-end")
    assert places_consumed(file) == places("first")


def test_a_dataset_still_refuses_writers_that_would_leave_out_its_topic_or_its_store(program):
    unpack("local")
    program.run("publish", places_file("third"), "--local=local", code=(1, 2)).says("dataset", "push")
    program.run("push", places_file("third"), "--store=local/bodies", "--topic=features", code=(1, 2)).says("has a topic")


def test_the_snapshot_of_a_stream_has_its_state(program):
    unpack("stream")
    program.run("export", "state.geojson", "--store=stream/bodies", "--topic=features")
    found = {it["id"]: it for it in json.loads(Path("state.geojson").read_text())["features"]}
    source = map(json.loads, places_file("second").read_text().splitlines())
    assert found == {it["id"]: it for it in source}


def test_the_same_values_in_another_spelling_are_no_change(program):
    unpack("stream")
    with open("spelled.geojsonl", "w") as file:
        for line in places_file("second").read_text().splitlines():
            print(json.dumps(json.loads(line, parse_int=float), sort_keys=True), file=file)
    report = publish(program, "spelled.geojsonl")
    assert (report["published"], report["unchanged"]) == (0, len(places("second")))


def test_both_owners_of_a_copy_continue_a_stream(program, copy):
    unpack("stream")
    restore("consumed", copy)
    kind = "gpkg" if isinstance(copy, GeoPackage) else "postgis"

    def source(state, **options):
        # In PostGIS, the column `geom` of a consumer has no heights.
        flatten = shapely.force_2d if kind == "postgis" else lambda shape: shape
        return {key: row | {"geom": flatten(row["geom"])} for key, row in places(state, **options).items()}

    assert places_consumed(copy) == source("second")
    expected = difference(places("second"), places("third"))
    assert changes(publish(program, places_file("third"))) == expected
    for owner, area in OWNERS.items():
        consumer = ["--local=stream", area, f"--group={owner}.{kind}", "--sink", copy]
        [report] = program.run("consume", *consumer, "--until-end", "--report=json").reports
        assert report["consumed"] == sum(expected)
    assert places_consumed(copy) == source("third")

    [report] = program.run("owners", "--sink", copy, "--report=json").reports
    rows = {it["consumer"]: it["rows"] for it in report["owners"]}
    assert (len(report["owners"]), rows) == (2, {f"near.{kind}": len(places("third")) - 1, f"far.{kind}": 1})
    program.run("owners", "--sink", copy, f"--remove=far.{kind}")
    assert places_consumed(copy) == source("third", without="far")
    program.run("verify", "--local=stream", OWNERS["near"], f"--group=near.{kind}", "--sink", copy)
