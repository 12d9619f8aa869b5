"""A deleted value leaves the topic and the store with a daily sweep, and `redrive` does not bring it back."""

import hashlib
import json
import os

import pyarrow.parquet
import pytest

from judged import JudgedTopic, points
from listener import EVERYWHERE, padded, point
from program import wait_until
from regional import SCALED

pytestmark = pytest.mark.kafka

PRIVATE = "+41 79 555 01 23"
DAY = 86_400


@pytest.fixture
def topic(program):
    return JudgedTopic(program, "kafka")


def places_with_the_value(topic):
    records = topic.kafka.records(topic.kafka.name)
    places = {"topic" for record in records if PRIVATE.encode() in record.value()}
    for path in topic.store.glob("**/*.*"):
        text = str(pyarrow.parquet.read_table(path).to_pylist()) if path.suffix == ".parquet" else str(path.read_bytes())
        if PRIVATE in text:
            places.add(path.relative_to(topic.store).parts[0])
    return places


def sweep_after(topic, days):
    for path in topic.store.glob("state/*/*.json"):
        manifest = json.loads(path.read_text())
        manifest["snapshot"]["written_ms"] -= days * DAY * 1000
        manifest["sha256"] = hashlib.sha256(json.dumps(manifest["snapshot"]).encode()).hexdigest()
        modified = path.stat().st_mtime
        path.write_text(json.dumps(manifest))
        os.utime(path, (modified, modified))
    for path in [*topic.store.glob("state/**/*"), *topic.store.glob("geom/*/*")]:
        os.utime(path, (path.stat().st_mtime - days * DAY,) * 2)
    return topic.program.run("sweep", "--delete", "--keep-events=0s", "--max-share=100", "--report=json", *SCALED).reports[-1]


def test_daily_sweeps_remove_a_deleted_value_from_a_quiet_topic(topic):
    others = points(range(40))
    topic.whole([point("station", phone=PRIVATE), padded("zone", 300_000, phone=PRIVATE), *others])
    topic.whole(others)
    assert places_with_the_value(topic) == {"topic", "state", "geom"}

    written = [sweep_after(topic, days)["snapshots_written"] for days in [8, 1, 1, 1]]

    assert written == [1, 1, 0, 0]
    assert places_with_the_value(topic) <= {"geom"}
    wait_until(lambda: sweep_after(topic, 0) and not places_with_the_value(topic), 2)
    assert len(topic.table()) == 40


def dead_letter_of_a_zone(topic, *sinks):
    """Each of the sinks misses the body of the zone, which then returns."""
    topic.whole([padded("zone", 300_000, phone=PRIVATE), *points(range(3))])
    [body] = topic.store.glob("geom/*/*")
    body.rename(aside := topic.program.folder / "aside")
    for number, sink in enumerate(sinks):
        group = f"--group={topic.kafka.name}-{number}"
        topic.program.run("consume", EVERYWHERE, f"--sink={sink}", group, "--fresh-window=0s", "--until-end", code=1)
    aside.rename(body)


def redriven(topic):
    report = topic.program.run("redrive", "--send", "--report=json").reports[-1]
    return report["sent"], report["outdated"]


@pytest.mark.parametrize("sink", ["copy.gpkg", "stdout:"])
def test_redrive_skips_the_letter_of_a_deleted_feature(topic, sink):
    dead_letter_of_a_zone(topic, sink)
    topic.program.run("publish", "--delete=zone")
    before = len(topic.kafka.records(topic.kafka.name))

    assert redriven(topic) == (0, 1)
    assert len(topic.kafka.records(topic.kafka.name)) == before


def test_redrive_sends_the_letter_of_a_current_feature(topic):
    dead_letter_of_a_zone(topic, "copy.gpkg")

    assert redriven(topic) == (1, 0)


def test_redrive_sends_an_old_letter_if_one_sink_needs_each_event(topic):
    dead_letter_of_a_zone(topic, f"file://{topic.program.folder}/objects", "copy.gpkg")
    topic.whole([padded("zone", 300_000), *points(range(3))])

    assert redriven(topic) == (1, 0)
