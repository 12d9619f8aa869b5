"""What a person reads about a feature that a consumer cannot apply."""

import json
import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
import shapely

from regional import RoutedTopic, feature

LOCAL = "--local=feed"
CONSUME = ["consume", "--aoi=0,0,5,5", "--until-end", "--fresh-window=0s"]


def publish(program, *options):
    Path("rhine.geojson").write_text(json.dumps(feature("rhine", shapely.Point(1, 1), padding="x" * 5_000)))
    program.run("publish", "rhine.geojson", "--inline-limit=4KiB", *options)


@pytest.mark.parametrize("log", ["text", "json"])
def test_a_limit_is_named_by_its_option_everywhere(program, log):
    publish(program, LOCAL)
    options = [LOCAL, "--max-body=1KiB", f"--log-format={log}"]
    consumed = program.run(*CONSUME, "--sink=stdout:", "--group=west", *options, code=1).said
    exported = program.run("export", "all.geojson", *options, code=1).said
    letters = program.run("inspect", LOCAL, "--topic=features.dead-letters").printed
    verdict = program.run("inspect", LOCAL, "--feature=rhine", "--group=west", "--report=json").printed

    for text in consumed, exported, letters, verdict:
        assert "rhine" in text and "--max-body" in text and "body_bytes" not in text, text
    assert "dead letter" not in exported and "publish" not in exported
    if log == "json":
        assert "too_large" in str([json.loads(line)["fields"].get("reason") for line in consumed.splitlines()])

    program.run(*CONSUME, LOCAL, "--sink=stdout:", "--group=west").answers("rhine")


def test_a_lost_body_names_its_feature_and_a_remedy_that_works(program):
    publish(program, LOCAL)
    [body] = Path("feed/bodies").glob("geom/*/*")
    body.unlink()
    run = program.run(*CONSUME, LOCAL, "--sink=copy.gpkg", code=1)
    run.says('the feature "rhine" becomes a dead letter', "publish it again", "the store has no geom/")
    run.says("the copy is incomplete")
    program.run("status", "copy.gpkg").answers("phase: incomplete")
    program.run("status", "copy.gpkg", "--report=json").answers('"doubtful"')

    publish(program, LOCAL)
    program.run(*CONSUME, LOCAL, "--sink=copy.gpkg")
    with closing(sqlite3.connect("copy.gpkg")) as copy:
        assert copy.execute("SELECT feature_id FROM features").fetchall() == [("rhine",)]


@pytest.mark.kafka
def test_redrive_names_the_consumer_and_the_time_of_a_letter(program):
    world = RoutedTopic(program, {})
    publish(program, "--create-topic", "--partitions=1")
    program.run(*CONSUME, "--sink=stdout:", f"--group={world.name}", "--max-body=1KiB", code=1)
    program.run("redrive").answers("(--max-body)", "1 dead letter: 1 would be sent")

    [body] = world.store.glob("geom/*/*")
    body.unlink()
    listed = program.run("redrive", code=1).printed
    assert re.search(rf'rhine, consumer "{world.name}", 2\S+Z: not sent: the body is still missing', listed), listed
