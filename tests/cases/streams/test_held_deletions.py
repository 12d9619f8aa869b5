"""Beyond its limit, a follower holds its deletions back. PostgreSQL says what a region must have."""

import contextlib
import time

import pytest

from followed_table import Zones, following, handling, other_commits, spot
from program import wait_until

pytestmark = pytest.mark.postgis


@pytest.fixture(autouse=True)
def local_topic(program):
    program.env["GEOCLAIM_LOCAL"] = str(program.folder / "feed")


def zones_with(count):
    zones = Zones()
    zones.add(*range(1, count + 1))
    return zones


@contextlib.contextmanager
def stream(program, zones, *options):
    with following(program, zones, *options) as follower:
        follower.wait_for_log("compared the whole table")
        with handling(program) as handler:
            handler.wait_for(zones.region(), follower)
            yield follower, handler


def held(program):
    [report] = program.run("writer", "--report=json").reports
    return report["held"] and report["held"]["count"]


def removals(handler):
    return sorted(int(line["id"]) for line in handler.changes() if "geoclaim" in line)


def test_a_table_of_three_loses_a_row_at_once(program):
    zones = zones_with(3)
    with stream(program, zones) as (follower, handler):
        zones.execute("DELETE FROM zones WHERE id = 2")

        handler.wait_for(zones.region(), follower)
        assert "lacks" not in follower.log


def test_other_changes_pass_while_deletions_wait_and_add_up(program):
    zones = zones_with(8)
    with stream(program, zones, "--max-delete=2") as (follower, handler):
        all_rows = zones.region()

        zones.execute("DELETE FROM zones WHERE id <= 3")
        follower.wait_for_log("lacks 3 of 8")
        zones.execute("DELETE FROM zones WHERE id = 4; UPDATE zones SET name = 'second' WHERE id = 8")
        follower.wait_for_log("lacks 4 of 8")

        handler.wait_for(all_rows | zones.region(), follower)
        assert not follower.stop(code=1)["complete"]


def test_a_reload_in_several_transactions_removes_only_what_stays_away(program):
    zones = zones_with(400)
    with stream(program, zones) as (follower, handler):
        zones.execute("TRUNCATE zones")
        follower.wait_for_log("lacks 400 of 400")
        zones.add(*range(1, 381))
        follower.wait_for_log("lacks 20 of 400")
        follower.stop(code=1)

        # Also a restart does not take the last rows of the reload for deleted ones.
        with following(program, zones) as follower:
            follower.wait_for_log("lacks 20 of 400")
            zones.add(*range(381, 399))
            returned = time.monotonic()
            handler.wait_for(zones.region(), follower)

            assert time.monotonic() - returned > 55
            assert removals(handler) == [399, 400]
            wait_until(lambda: held(program) is None)


def test_rows_with_new_keys_do_not_raise_the_limit(program):
    zones = zones_with(120)
    with stream(program, zones, "--max-delete=50%") as (follower, handler):
        zones.execute("UPDATE zones SET id = id + 1000")
        follower.wait_for_log("lacks 120 of 120")
        zones.add(*range(2000, 2010))

        wait_until(lambda: len(handler.table()) == 250)
        assert follower.log.count("lacks") == 1
        assert held(program) == 120


def test_a_confirmation_sends_a_purge_without_a_restart(program):
    zones = zones_with(40)
    program.run("publish", zones, "--input-layer=zones", "--delete-missing")
    program.run("writer", "--confirm-deletions", code=2).says("none are waiting")
    with stream(program, zones) as (follower, handler):
        zones.execute("DELETE FROM zones WHERE id > 10")
        follower.wait_for_log("--confirm-deletions")

        program.run("writer", "--confirm-deletions").answers("30 of 40", "confirmed")
        handler.wait_for(zones.region(), follower)

        # The same rows need a new confirmation.
        wait_until(lambda: held(program) is None)
        zones.add(*range(11, 41))
        handler.wait_for(zones.region(), follower)
        zones.execute("DELETE FROM zones WHERE id > 10")
        follower.wait_for_log("lacks 30 of 40", count=2)
        assert follower.stop(code=1)["deleted"] == 30


def test_a_confirmation_does_not_cover_later_deletions(program):
    zones = zones_with(60)
    with stream(program, zones) as (follower, handler):
        zones.execute("DELETE FROM zones WHERE id > 40")
        follower.wait_for_log("lacks 20 of 60")

        # The follower's next round waits for the lock, and then finds both the confirmation and further deletions.
        with zones.transaction("LOCK zones; DELETE FROM zones"), other_commits(zones):
            follower.wait_for_log("has locked the table")
            program.run("writer", "--confirm-deletions")
        follower.wait_for_log("lacks 40 of 40")

        wait_until(lambda: removals(handler) == list(range(41, 61)))
        assert follower.stop(code=1)["deleted"] == 20


def test_lost_geometries_wait_like_deletions(program):
    zones = zones_with(40)
    with stream(program, zones) as (follower, handler):
        zones.execute("UPDATE zones SET geom = NULL WHERE id = 40")
        handler.wait_for(zones.region(), follower)
        before = zones.region()

        zones.execute("UPDATE zones SET geom = NULL WHERE id < 31")
        follower.wait_for_log("lacks 30 of 40")
        zones.execute(f"UPDATE zones SET geom = {spot(2, 2)} WHERE id = 1")
        handler.wait_for(before | zones.region(), follower)
        follower.wait_for_log("lacks 29 of 40")

        program.run("writer", "--confirm-deletions")
        handler.wait_for(zones.region(), follower)
        follower.wait_for_rounds()
        assert follower.stop()["deleted"] == 0


def test_an_erase_is_incomplete_while_deletions_wait(program):
    zones = zones_with(8)
    with stream(program, zones) as (follower, _):
        zones.execute("DELETE FROM zones WHERE id > 1")
        wait_until(lambda: held(program) == 7, 0.2)
        program.run("erase", "--delete", code=1).says("holds back the deletion of 7 features")

        program.run("writer", "--confirm-deletions")
        follower.wait_for_log("no deletions wait any more")
        program.run("erase", "--delete")
