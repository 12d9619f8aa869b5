"""A sweep that finds too many bodies due keeps them, and still bounds the named topics. An unnamed one loses nothing."""

import json
import os
import time

import pytest
import shapely

from dataset import Dataset
from listener import padded
from places import Directory
from program import wait_until
from regional import SCALED, RoutedTopic, upsert

pytestmark = pytest.mark.kafka


def test_a_sweep_that_refuses_bodies_trims_records_and_snapshots_but_no_release(program):
    world = RoutedTopic(program, {}).create()
    dataset = Dataset(program, Directory(world.store))
    dataset.place.topic = world.name + "-parcels"
    dataset.push("--create-topic")
    dataset.rows.popitem()
    dataset.push()
    for number in range(4):
        world.send(upsert("ship", f"move-{number}", shapely.Point(number, 1)))
        program.run("snapshot")
    bodies = [world.store / world.stored({"geojson": number})["body_key"] for number in range(5)]
    then = time.time() - 90 * 86_400
    for path in [*bodies, *world.store.glob("state/**/*")]:
        os.utime(path, (then, then))

    def sweep(*options, code=0):
        named = [f"--topic={dataset.place.topic}", f"--also-topic={world.name}", "--keep-releases=1", "--keep-events=0s"]
        return program.run("sweep", *named, "--report=json", *SCALED, *options, code=code).reports[-1]

    def snapshots():
        return len(list(world.store.glob(f"state/{world.name}/[0-9]*.json")))

    wait_until(lambda: sweep()["deletable"] == len(bodies), 2)
    releases = set(dataset.place.releases.rglob("*"))
    before = snapshots()

    assert "cannot delete 5 of 5 bodies" in sweep("--delete", code=1)["refused"]
    assert all(body.exists() for body in bodies) and releases <= set(dataset.place.releases.rglob("*"))
    assert snapshots() < before and any(start > 0 for start, _, _ in world.positions())

    assert sweep("--delete", "--max-share=100")["releases_deleted"] > 0
    assert not any(body.exists() for body in bodies)


def test_an_unnamed_topic_keeps_its_bodies_records_snapshots_and_releases(program):
    world = RoutedTopic(program, {}).create()
    other = f"--topic={world.name}-new"
    dataset = Dataset(program, Directory(world.store))
    dataset.place.topic = world.name + "-parcels"
    dataset.push("--create-topic")
    dataset.rows.popitem()
    dataset.push()
    for night in range(4):
        (program.folder / "new.geojson").write_text(json.dumps(padded("large", 300_000, night=night)))
        program.run("publish", "new.geojson", other, "--create-topic")
        program.run("snapshot", other)

    def kept():
        files = [*world.store.glob(f"state/{world.name}-new/**/*"), *dataset.place.releases.rglob("*")]
        return sorted(files), sorted(program.run("inspect", other, "--json").printed.splitlines())

    before, bodies = kept(), set(world.store.glob("geom/*/*"))
    orphan = world.store / world.stored({"geojson": 0})["body_key"]
    then = time.time() - 90 * 86_400
    for path in [orphan, *bodies, *world.store.glob("state/**/*")]:
        os.utime(path, (then, then))

    sweep = ["sweep", "--delete", "--max-share=100", "--keep-releases=1", "--keep-events=0s", *SCALED]
    wait_until(lambda: program.run(*sweep) and not orphan.exists(), 2)

    assert len(bodies) >= 4
    assert (kept(), set(world.store.glob("geom/*/*"))) == (before, bodies)
