"""A follower continues the topics that the followers of the releases have written: see `tests/compatibility`."""

import pytest

from followed_table import AREA, Zones, following, spelled, spot
from pinned import FIXTURES, LIMIT, unpack
from pinned_kafka import PinnedBroker

pytestmark = pytest.mark.parametrize("commit", ["46055e08", "c741a407"])


def assert_only_new_edits_arrive(program, commit):
    zones = Zones((FIXTURES / commit / "followed.sql").read_text("utf-8"))
    zones.execute("DELETE FROM zones WHERE id = 5")

    with following(program, zones.url, LIMIT) as follower:
        follower.wait_for_log("compared the whole table")
        zones.execute(f"UPDATE zones SET geom = {spot(2, 1)} WHERE id = 4")
        follower.wait_for_rounds()
        follower.stop()

    consume = ["consume", "--until-end", AREA, "--sink=stdout:"]
    changes = program.run(*consume, f"--group={commit}.followed").reports
    assert sorted((str(change["id"]), change.get("geoclaim")) for change in changes) == [("4", None), ("5", "deleted")]

    state = program.run(*consume, f"--group={commit}.new", "--from-state").reports
    table = {str(line["id"]): (line["properties"], spelled(line["geometry"])) for line in state if "geoclaim" not in line}
    assert table == zones.region()


@pytest.mark.postgis
def test_a_local_follower_sends_only_the_edits_since_the_release(program, commit):
    unpack("followed-local", release=FIXTURES / commit)
    program.env["GEOCLAIM_LOCAL"] = "followed-local"

    assert_only_new_edits_arrive(program, commit)


@pytest.mark.kafka
def test_a_follower_on_kafka_sends_only_the_edits_since_the_release(program, commit):
    unpack("followed", release=FIXTURES / commit)

    with PinnedBroker(FIXTURES / commit / "followed.jsonl") as broker:
        program.env |= {"GEOCLAIM_BROKERS": broker.address, "GEOCLAIM_TOPIC": f"followed-{commit}", "GEOCLAIM_STORE": "followed"}
        assert_only_new_edits_arrive(program, commit)
