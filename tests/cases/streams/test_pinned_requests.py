"""The HTTP sink sends the requests of the releases, also for their failed and late features: see `tests/compatibility`."""

import json
from pathlib import Path

import pytest

from pinned import FIXTURES, unpack
from pinned_kafka import PinnedBroker
from web_service import described, web_service

pytestmark = [pytest.mark.kafka, pytest.mark.xdist_group("pinned-requests")]

# These releases have sent each feature in the CRS of its source, for which later ones need an option.
WITH_SOURCE_CRS = ["12df0999", "f8390cca", "46055e08"]
each_release = pytest.mark.parametrize("commit", [*WITH_SOURCE_CRS, "c741a407"])
AREA = "--aoi=5,-1,20,5"
# The service of the group `refused` has refused two upserts, a feature that has left, and a deletion.
FAILED = {"well", "spring", "cart", "hut"}
# A member of each group of `overtaken` has made late calls for these features.
LATE = {"well", "spring", "cart", "hut", "barn"}


def by_feature(requests):
    found = {}
    for request in requests:
        found.setdefault(request["headers"]["ce-subject"], []).append(request)
    return found


def released(commit, group, place="posted"):
    lines = (FIXTURES / commit / f"{place}-requests/{group}.jsonl").read_text().splitlines()
    return by_feature(with_text_id(json.loads(line)) for line in lines)


def with_text_id(request):
    """The releases before 0.2.0 have sent the one id that was published as a number in that form."""
    body = request["body"].replace('"id":7,', '"id":"7",')
    if body != request["body"]:
        request["headers"]["content-length"] = str(len(body.encode()))
    return request | {"body": body}


def checkpoints(place="posted"):
    files = {it: json.loads(it.read_bytes() or "{}") for it in Path(place, "topics/state").iterdir() if it.is_file()}
    return {path: it for path, it in files.items() if "failed" in it}


def failed(place="posted"):
    return {name for it in checkpoints(place).values() for name in it["failed"]}


def post(program, commit, group, *options, refused=(), code=0):
    """Returns the requests of a run."""
    with web_service() as service:
        service.answer = lambda request: 422 if request.id in refused else 204
        sink = [f"--sink={service.url}"]
        if commit in WITH_SOURCE_CRS:
            sink.append("--to-crs=source")
        program.run("consume", "--until-end", *sink, f"--group={commit}.{group}", *options, code=code)
    return by_feature(map(described, service.requests))


def use_kafka(program, commit, place):
    unpack(place, release=FIXTURES / commit)
    broker = PinnedBroker(FIXTURES / commit / f"{place}.jsonl")
    program.env |= {"GEOCLAIM_BROKERS": broker.address, "GEOCLAIM_TOPIC": f"{place}-{commit}", "GEOCLAIM_STORE": place}
    return broker


@pytest.fixture
def posted(program, commit):
    with use_kafka(program, commit, "posted"):
        yield


@each_release
def test_each_group_gets_the_requests_that_the_release_sends(program, commit, posted):
    assert failed() == FAILED
    groups = {"new": [AREA], "late": [AREA, "--from-state"], "refused": [AREA], "moving": ["--aoi=0,-1,10,5"]}
    for group, options in groups.items():
        assert post(program, commit, group, *options) == released(commit, group) != {}, group
    assert failed() == set()
    assert post(program, commit, "refused", AREA) == {}


@each_release
def test_a_failed_feature_stays_listed_until_the_service_takes_it(program, commit, posted):
    assert post(program, commit, "refused", AREA, refused={"well", "hut"}, code=1) == released(commit, "refused")
    assert failed() == {"well", "hut"}
    assert post(program, commit, "refused", AREA) == {name: released(commit, "refused")[name] for name in ["well", "hut"]}


@each_release
def test_a_group_knows_which_state_it_has_followed(program, commit, posted):
    for path, checkpoint in checkpoints().items():
        assert checkpoint["epoch"] > 0
        path.write_text(json.dumps(checkpoint | {"epoch": 0}))
    post(program, commit, "refused", AREA, code=1)
    assert failed() == set() and any(it["has_lost_log"] for it in checkpoints().values())


@pytest.mark.parametrize("commit", ["f8390cca", "46055e08", "c741a407"])
def test_the_late_features_of_the_release_are_repaired_under_its_event_ids(program, commit):
    place = "overtaken"
    with use_kafka(program, commit, place):
        assert [set(it["late"]) for it in checkpoints(place).values()] == [LATE] * 3
        for group in ["listed", "refused", "killed"]:
            expected = released(commit, group, place)
            assert any("@late-" in it["headers"]["ce-id"] for requests in expected.values() for it in requests)
            assert post(program, commit, group, AREA) == expected, group
        assert failed(place) == set()
        assert post(program, commit, "killed", AREA) == {}
