"""The handlers, the router and the patches of the releases since 5358a95 continue: see `tests/compatibility`.

Each group has read two nights, and the release has published a third. On Kafka, the tests publish the fourth before a group
continues, so that a resync would also lose the first of two changes. A local group reads the third night first, because
a local publisher deletes old records and patches.
"""

import json
import os
from itertools import pairwise
from pathlib import Path

import pytest
import shapely

import group_offsets
from coasts import uses
from pinned import FIXTURES, LIMIT, unpack
from pinned_kafka import PinnedBroker
from regional import RoutedTopic

# The releases that label the offsets of handlers, and whose router writes snapshots.
LABELLING = ["0bf15354", "12df0999", "f8390cca", "46055e08", "c741a407"]
each_release = pytest.mark.parametrize("commit", ["5358a95", *LABELLING])
each_labelling_release = pytest.mark.parametrize("commit", LABELLING)
INPUT = FIXTURES / "5358a95/input"
# Ranges of longitudes: those of the handlers before and after their move, and those of the router.
OLD, NEW = (0, 10), (5, 20)
REGIONS = {"west": (0, 14), "east": (14, 30)}


def night_file(night):
    return INPUT / f"night-{night}.geojsonl"


def source(night, strip):
    area = shapely.box(strip[0], -1, strip[1], 5)
    features = map(json.loads, night_file(night).read_text().splitlines())
    return {it["id"]: it for it in features if area.intersects(shapely.geometry.shape(it["geometry"]))}


def changes_through(*states):
    """Returns the changes of each feature that lead from one state to the next. None is a removal."""
    steps = pairwise(states)
    return by_feature((name, new.get(name)) for old, new in steps for name in old | new if old.get(name) != new.get(name))


def by_feature(changes):
    found = {}
    for name, change in changes:
        found.setdefault(name, []).append(change)
    return found


def changes_in(lines):
    features = map(json.loads, lines.splitlines())
    return by_feature((it["id"], it if it["geometry"] else None) for it in features)


def held_by(commit, group, place):
    """Returns the features that the release has left with the reader of a group."""
    changes = changes_in((FIXTURES / commit / f"{place}-lines/{group}.jsonl").read_text())
    return {name: it[-1] for name, it in changes.items() if it[-1]}


def handle(program, commit, group, strip, *options, code=0):
    area = f"--aoi={strip[0]},-1,{strip[1]},5"
    run = program.run("consume", "--until-end", "--sink=stdout:", f"--group={commit}.{group}", area, *options, code=code)
    assert code != 0 or "incomplete" not in run.said, run.said
    return run


def resyncs_of(broker, topic, group):
    """Returns the number of resyncs in the label of each partition, as the release has left it, and as it is now."""
    before = broker.topics[topic]["metadata"][group]
    now = {it: group_offsets.metadata_of(os.environ["TEST_BROKERS"], group, topic, int(it)) for it in before}
    return [{it: int(label.rpartition("resyncs ")[2]) for it, label in labels.items()} for labels in [before, now]]


def assert_no_resync(broker, topic, group):
    before, now = resyncs_of(broker, topic, group)
    assert before and now == before, group


def publish_fourth_night(program):
    program.run("publish", night_file(4), "--delete-missing", "--patches", LIMIT)


def use_local(program, commit):
    unpack("local", release=FIXTURES / commit)
    program.env["GEOCLAIM_LOCAL"] = "local"


def use_kafka(program, commit, place):
    unpack(place, release=FIXTURES / commit)
    broker = PinnedBroker(FIXTURES / commit / f"{place}.jsonl")
    program.env |= {"GEOCLAIM_BROKERS": broker.address, "GEOCLAIM_TOPIC": f"{place}-{commit}", "GEOCLAIM_STORE": place}
    return broker


def assert_groups_continue(program, commit, place, last_night):
    nights = [source(it, NEW) for it in range(2, last_night + 1)]
    failed = nights[0] | {"marsh": source(1, NEW)["marsh"]}
    for group, held in {"steady": nights[0], "killed": nights[0], "moved": failed, "moving": source(2, OLD)}.items():
        assert held_by(commit, group, place) == held, group
        assert changes_in(handle(program, commit, group, NEW).printed) == changes_through(held, *nights), group
    for group in ["moved", "moving"]:
        assert handle(program, commit, group, NEW).printed == "", group


@each_release
def test_each_local_group_gets_just_what_it_lacks(program, commit):
    use_local(program, commit)
    assert_groups_continue(program, commit, "local", 3)
    publish_fourth_night(program)
    for group in ["steady", "killed", "moved", "moving"]:
        assert changes_in(handle(program, commit, group, NEW).printed) == changes_through(source(3, NEW), source(4, NEW)), group


@pytest.mark.kafka
@each_release
def test_each_group_on_kafka_gets_just_what_it_lacks(program, commit):
    with use_kafka(program, commit, "handled") as broker:
        publish_fourth_night(program)
        assert broker.repeat(f"handled-{commit}", "spring") == 3
        assert_groups_continue(program, commit, "handled", 4)
        if commit in LABELLING:
            for group in ["steady", "killed"]:
                assert_no_resync(broker, f"handled-{commit}", f"{commit}.{group}")


@each_release
def test_a_border_that_moves_with_the_upgrade_gives_the_difference_and_the_failed_feature(program, commit):
    use_local(program, commit)
    expected = changes_through(held_by(commit, "moved", "local"), source(2, OLD), source(3, OLD))
    assert changes_in(handle(program, commit, "moved", OLD).printed) == expected


@each_release
def test_a_failed_feature_keeps_its_group_incomplete_while_the_cause_lasts(program, commit):
    use_local(program, commit)
    run = handle(program, commit, "moved", NEW, "--max-body=6KiB", code=1)
    assert changes_in(run.printed) == changes_through(source(2, NEW), source(3, NEW))
    assert changes_in(handle(program, commit, "moved", NEW).printed) == {"marsh": [source(3, NEW)["marsh"]]}


def assert_lake_is_patched(program, commit, night):
    run = handle(program, commit, "steady", NEW, "--cache=cache", "--report=json")
    *features, report = run.reports
    assert uses(report) == (1, 0, 0)
    assert [it for it in features if it["id"] == "lake"] == [source(night, NEW)["lake"]]


@each_release
def test_the_patch_and_the_cache_of_the_release_spare_each_download_of_a_body(program, commit):
    use_local(program, commit)
    unpack("cache", release=FIXTURES / commit)
    assert_lake_is_patched(program, commit, 3)
    publish_fourth_night(program)
    assert_lake_is_patched(program, commit, 4)


def checkpoints():
    """Returns the offset of the last resync of each partition, and the topics that are in sync."""
    files = {it: json.loads(it.read_bytes() or "{}") for it in Path("routed/topics/state").iterdir() if it.is_file()}
    return {path: (it["from"], it["marks"]) for path, it in files.items() if "marks" in it}


def change_of(envelope):
    if "body_key" in envelope:
        return json.loads(Path("routed", envelope["body_key"]).read_text())
    return envelope.get("geojson")


@pytest.mark.kafka
@pytest.mark.xdist_group("pinned-router")
@each_release
def test_the_router_sends_each_new_change_once_and_a_regional_group_continues(program, commit):
    topic, reader = f"routed-{commit}", RoutedTopic(program, {})
    with use_kafka(program, commit, "routed") as broker:
        before = checkpoints()
        publish_fourth_night(program)
        assert broker.repeat(topic, "spring") == 3
        program.run("consume", "--until-end", "--aoi", INPUT / "border-14.geojson", f"--sink=kafka:{topic}.{{area}}")

        for area, strip in REGIONS.items():
            ends = broker.topics[f"{topic}.{area}"]["ends"]
            new = [json.loads(it.value()) for it in reader.records(f"{topic}.{area}") if it.offset() >= ends[it.partition()]]
            expected = changes_through(*(source(it, strip) for it in [2, 3, 4]))
            assert by_feature((it["feature_id"], change_of(it)) for it in new) == expected, area
        # A resync of a topic that is right sends nothing, so only the checkpoints show it.
        assert len(before) == 2 and checkpoints() == before

        west = REGIONS["west"]
        expected = changes_through(held_by(commit, "west", "routed"), source(3, west), source(4, west))
        assert changes_in(handle(program, commit, "west", west, f"--topic={topic}.west").printed) == expected
        [status] = program.run("status", f"--topic={topic}.east", "--report=json").reports
        assert (status["router"]["source"], status["router"]["lag"]) == (topic, 0)
        if commit in LABELLING:
            assert_no_resync(broker, f"{topic}.west", f"{commit}.west")


@pytest.mark.kafka
@pytest.mark.xdist_group("pinned-router")
@each_labelling_release
def test_a_new_group_starts_from_the_snapshot_that_the_router_has_written(program, commit):
    with use_kafka(program, commit, "routed"):
        east = REGIONS["east"]
        # The router of the release has stopped before the third night, so the job waits for it in vain.
        program.env["GEOCLAIM_TEST_SPEED"] = "25"
        run = handle(program, commit, "east", east, f"--topic=routed-{commit}.east", "--from-state", code=1).says("router")
    # The log has two versions of the gate, and the features that the moved border has removed.
    assert changes_in(run.printed) == changes_through({}, source(2, east))


@pytest.mark.kafka
@each_labelling_release
def test_groups_continue_after_added_partitions_a_reset_and_a_start_from_the_state(program, commit):
    topic, nights = f"grown-{commit}", [source(it, NEW) for it in [2, 3, 4]]
    with use_kafka(program, commit, "grown") as broker:
        publish_fourth_night(program)
        for group in ["resynced", "reset", "late"]:
            assert held_by(commit, group, "grown") == nights[0], group
            assert changes_in(handle(program, commit, group, NEW).printed) == changes_through(*nights), group
            assert_no_resync(broker, topic, f"{commit}.{group}")

        # This group has known only two partitions, so the one resync is still due.
        changes = changes_in(handle(program, commit, "behind", NEW).printed)
        table = held_by(commit, "behind", "grown") | {name: it[-1] for name, it in changes.items()}
        assert {name: it for name, it in table.items() if it} == nights[-1]
        before, now = resyncs_of(broker, topic, f"{commit}.behind")
        assert now == {partition: count + 1 for partition, count in before.items()}

        # These runs read the checkpoints that the new program has written.
        for group in ["resynced", "behind"]:
            assert handle(program, commit, group, NEW).printed == "", group
