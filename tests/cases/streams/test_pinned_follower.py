"""A follower continues the topic that the follower of the release 46055e08 has written: see `tests/compatibility`."""

import pytest

from followed_table import AREA, Zones, following, spelled, spot
from pinned import FIXTURES, LIMIT, unpack
from pinned_kafka import PinnedBroker

COMMIT = "46055e08"
RELEASE = FIXTURES / COMMIT


def assert_only_new_edits_arrive(program):
    zones = Zones((RELEASE / "followed.sql").read_text("utf-8"))
    zones.execute("DELETE FROM zones WHERE id = 5")

    with following(program, zones.url, LIMIT) as follower:
        follower.wait_for_log("compared the whole table")
        zones.execute(f"UPDATE zones SET geom = {spot(2, 1)} WHERE id = 4")
        follower.wait_for_rounds()
        follower.stop()

    consume = ["consume", "--until-end", AREA, "--sink=stdout:"]
    changes = program.run(*consume, f"--group={COMMIT}.followed").reports
    assert sorted((str(change["id"]), change.get("geoclaim")) for change in changes) == [("4", None), ("5", "deleted")]

    state = program.run(*consume, f"--group={COMMIT}.new", "--from-state").reports
    table = {str(line["id"]): (line["properties"], spelled(line["geometry"])) for line in state if "geoclaim" not in line}
    assert table == zones.region()


@pytest.mark.postgis
def test_a_local_follower_sends_only_the_edits_since_the_release(program):
    unpack("followed-local", release=RELEASE)
    program.env["GEOCLAIM_LOCAL"] = "followed-local"

    assert_only_new_edits_arrive(program)


@pytest.mark.kafka
def test_a_follower_on_kafka_sends_only_the_edits_since_the_release(program):
    unpack("followed", release=RELEASE)

    with PinnedBroker(RELEASE / "followed.jsonl") as broker:
        program.env |= {"GEOCLAIM_BROKERS": broker.address, "GEOCLAIM_TOPIC": f"followed-{COMMIT}", "GEOCLAIM_STORE": "followed"}
        assert_only_new_edits_arrive(program)
