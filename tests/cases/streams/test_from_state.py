"""A new region pays for its features, not for the history of the world."""

import contextlib
import json
import sqlite3
from random import Random

import pytest
import shapely
from confluent_kafka import TopicPartition

from counting_proxy import CountingProxy
from program import PATIENCE
from regional import PARTITIONS, RoutedTopic, deletion, feature, upsert

CONSUME = ["consume", "--aoi=0,0,4,4", "--until-end"]
LINES = [*CONSUME, "--sink=stdout:"]


def changes(run):
    """Returns the id and the property `event` of each line. A removal has none."""
    return sorted(((it["id"], it["geometry"] and it["properties"]["event"]) for it in run.reports), key=lambda it: it[0])


def files(folder):
    return {it for it in folder.rglob("*") if it.is_file()}


@pytest.mark.kafka
def test_a_new_region_reads_at_most_a_quarter_of_the_log_and_then_each_change(program):
    world = RoutedTopic(program, {}).create()
    random = Random(1)
    shapes = {f"f{it}": shapely.Point(random.uniform(0, 60), 2).buffer(random.uniform(0.01, 0.1), 56) for it in range(2_000)}
    world.publish(feature(*it, event="first") for it in shapes.items())
    program.run("snapshot")
    inside = sorted(name for name, shape in shapes.items() if shape.intersects(shapely.box(0, 0, 4, 4)))
    from_state = ["--from-state", f"--group={world.name}-state"]
    read = []
    for options in [[f"--group={world.name}-log"], from_state]:
        with CountingProxy(world.brokers) as broker:
            assert changes(program.run(*LINES, *options, broker.option)) == [(it, "first") for it in inside]
        read.append(broker.bytes_out)
    print(f"bytes from the broker, for the log and for the state: {read}")
    assert read[0] > 2_000_000 and 0 < read[1] <= read[0] / 4, read

    moved, gone = inside[:2]
    world.send(*(upsert(moved, it, shapely.Point(1, 1)) for it in ["second", "third"]), deletion(gone, "last"))
    program.run("snapshot")
    assert changes(program.run(*LINES, *from_state)) == [(moved, "second"), (moved, "third"), (gone, None)]


@pytest.mark.kafka
def test_of_50_versions_one_body_is_fetched_and_a_job_without_a_group_leaves_nothing(program):
    world = RoutedTopic(program, {}).create()
    versions = [world.stored(upsert("zone", f"v{it}", shapely.Point(1, 1))) for it in range(50)]
    world.send(*versions)
    program.run("snapshot")
    # A request for another body would now end in a dead letter.
    for it in versions[:-1]:
        (world.store / it["body_key"]).unlink()
    program.env["GEOCLAIM_GROUP"] = world.name
    [report] = program.run(*CONSUME, "--fresh-window=0s", f"--group={world.name}-copy", "--report=json").reports
    assert (report["fetched"], report["applied"]) == (1, 1)
    assert changes(program.run(*LINES, "--fresh-window=0s", "--from-state")) == [("zone", "v49")]

    world.send(upsert("zone", "v50", shapely.Point(2, 2)))
    before = files(world.store)
    assert changes(program.run(*LINES, "--without-group")) == [("zone", "v49"), ("zone", "v50")]
    assert files(world.store) == before
    groups = [it.group_id for it in world.admin().list_consumer_groups().result(PATIENCE).valid]
    assert world.name in groups
    # The broker deletes an empty group without offsets at its next check.
    for group in (it for it in groups if it.startswith(f"{world.name}.from-state.")):
        with world.client(**{"group.id": group}) as client:
            offsets = client.committed([TopicPartition(world.name, it) for it in range(PARTITIONS)], PATIENCE)
        assert max(it.offset for it in offsets) < 0


def test_a_local_directory_keeps_nothing_of_a_job_without_a_group(program):
    for event in ["first", "second"]:
        (program.folder / "zone.json").write_text(json.dumps(feature("zone", shapely.Point(1, 1), event=event)))
        program.run("publish", "zone.json", "--local=data")
    program.run("snapshot", "--local=data")
    left = []
    for _ in range(2):
        assert changes(program.run(*LINES, "--local=data", "--without-group")) == [("zone", "second")]
        left.append({it for it in files(program.folder / "data") if not it.name.endswith(("-wal", "-shm"))})
    assert left[0] == left[1]
    with contextlib.closing(sqlite3.connect(program.folder / "data/features.topic")) as topic:
        assert topic.execute("SELECT name FROM geoclaim_groups").fetchall() == []


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        (["--from-state", "--from-start"], "a replay reads the log"),
        (["--without-group"], "it needs a group"),
        (["--from-state", "--sink=file://FOLDER/clipped"], "this sink takes the events of the log"),
    ],
)
def test_a_job_that_cannot_start_from_the_state_is_refused(program, options, cause):
    options = [it.replace("FOLDER", str(program.folder)) for it in options]
    program.run(*CONSUME, "--local=data", *options, code=2).says("cannot start from the state", cause)
