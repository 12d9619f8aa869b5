"""The handlers, the router and the patches of the release 5358a95 continue: see `tests/compatibility`.

Each group has read two nights, and the release has published a third. On Kafka, the tests publish the fourth before a group
continues, so that a resync would also lose the first of two changes. A local group reads the third night first, because
a local publisher deletes old records and patches.
"""

import json
from itertools import pairwise
from pathlib import Path

import pytest
import shapely

from coasts import uses
from pinned import FIXTURES, LIMIT, unpack
from pinned_kafka import PinnedBroker
from regional import RoutedTopic

COMMIT = "5358a95"
RELEASE = FIXTURES / COMMIT
# Ranges of longitudes: those of the handlers before and after their move, and those of the router.
OLD, NEW = (0, 10), (5, 20)
REGIONS = {"west": (0, 14), "east": (14, 30)}


def night_file(night):
    return RELEASE / f"input/night-{night}.geojsonl"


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


def held_by(group, place):
    """Returns the features that the release has left with the reader of a group."""
    changes = changes_in((RELEASE / f"{place}-lines/{group}.jsonl").read_text())
    return {name: it[-1] for name, it in changes.items() if it[-1]}


def handle(program, group, strip, *options, code=0):
    area = f"--aoi={strip[0]},-1,{strip[1]},5"
    return program.run("consume", "--until-end", "--sink=stdout:", f"--group={COMMIT}.{group}", area, *options, code=code)


def publish_fourth_night(program):
    program.run("publish", night_file(4), "--delete-missing", "--patches", LIMIT)


def use_local(program):
    unpack("local", release=RELEASE)
    program.env["GEOCLAIM_LOCAL"] = "local"


def use_kafka(program, place):
    unpack(place, release=RELEASE)
    broker = PinnedBroker(RELEASE / f"{place}.jsonl")
    program.env |= {"GEOCLAIM_BROKERS": broker.address, "GEOCLAIM_TOPIC": f"{place}-{COMMIT}", "GEOCLAIM_STORE": place}
    return broker


def assert_groups_continue(program, place, last_night):
    nights = [source(it, NEW) for it in range(2, last_night + 1)]
    failed = nights[0] | {"marsh": source(1, NEW)["marsh"]}
    for group, held in {"steady": nights[0], "killed": nights[0], "moved": failed, "moving": source(2, OLD)}.items():
        assert held_by(group, place) == held, group
        assert changes_in(handle(program, group, NEW).printed) == changes_through(held, *nights), group
    for group in ["moved", "moving"]:
        assert handle(program, group, NEW).printed == "", group


def test_each_local_group_gets_just_what_it_lacks(program):
    use_local(program)
    assert_groups_continue(program, "local", 3)
    publish_fourth_night(program)
    for group in ["steady", "killed", "moved", "moving"]:
        assert changes_in(handle(program, group, NEW).printed) == changes_through(source(3, NEW), source(4, NEW)), group


@pytest.mark.kafka
def test_each_group_on_kafka_gets_just_what_it_lacks(program):
    with use_kafka(program, "handled") as broker:
        publish_fourth_night(program)
        assert broker.repeat(f"handled-{COMMIT}", "spring") == 3
        assert_groups_continue(program, "handled", 4)


def test_a_border_that_moves_with_the_upgrade_gives_the_difference_and_the_failed_feature(program):
    use_local(program)
    expected = changes_through(held_by("moved", "local"), source(2, OLD), source(3, OLD))
    assert changes_in(handle(program, "moved", OLD).printed) == expected


def test_a_failed_feature_keeps_its_group_incomplete_while_the_cause_lasts(program):
    use_local(program)
    run = handle(program, "moved", NEW, "--max-body=6KiB", code=1)
    assert changes_in(run.printed) == changes_through(source(2, NEW), source(3, NEW))
    assert changes_in(handle(program, "moved", NEW).printed) == {"marsh": [source(3, NEW)["marsh"]]}


def assert_lake_is_patched(program, night):
    run = handle(program, "steady", NEW, "--cache=cache", "--report=json")
    *features, report = run.reports
    assert uses(report) == (1, 0, 0)
    assert [it for it in features if it["id"] == "lake"] == [source(night, NEW)["lake"]]


def test_the_patch_and_the_cache_of_the_release_spare_each_download_of_a_body(program):
    use_local(program)
    unpack("cache", release=RELEASE)
    assert_lake_is_patched(program, 3)
    publish_fourth_night(program)
    assert_lake_is_patched(program, 4)


def checkpoints():
    """Returns the offset of the last resync of each partition, and the topics that are in sync."""
    files = {it: json.loads(it.read_bytes() or "{}") for it in Path("routed/topics/state").iterdir()}
    return {path: (it["from"], it["marks"]) for path, it in files.items() if "marks" in it}


def change_of(envelope):
    if "body_key" in envelope:
        return json.loads(Path("routed", envelope["body_key"]).read_text())
    return envelope.get("geojson")


@pytest.mark.kafka
def test_the_router_sends_each_new_change_once_and_a_regional_group_continues(program):
    topic, reader = f"routed-{COMMIT}", RoutedTopic(program, {})
    with use_kafka(program, "routed") as broker:
        before = checkpoints()
        publish_fourth_night(program)
        assert broker.repeat(topic, "spring") == 3
        program.run("consume", "--until-end", "--aoi", RELEASE / "input/border-14.geojson", f"--sink=kafka:{topic}.{{area}}")

        for area, strip in REGIONS.items():
            ends = broker.topics[f"{topic}.{area}"]["ends"]
            new = [json.loads(it.value()) for it in reader.records(f"{topic}.{area}") if it.offset() >= ends[it.partition()]]
            expected = changes_through(*(source(it, strip) for it in [2, 3, 4]))
            assert by_feature((it["feature_id"], change_of(it)) for it in new) == expected, area
        # A resync of a topic that is right sends nothing, so only the checkpoints show it.
        assert len(before) == 2 and checkpoints() == before

        west = REGIONS["west"]
        expected = changes_through(held_by("west", "routed"), source(3, west), source(4, west))
        assert changes_in(handle(program, "west", west, f"--topic={topic}.west").printed) == expected
        [status] = program.run("status", f"--topic={topic}.east", "--report=json").reports
        assert (status["router"]["source"], status["router"]["lag"]) == (topic, 0)
