"""A follower lets a loss wait, and holds it back beyond its limit. PostgreSQL says what a region must have."""

import contextlib
import json
import time

import pytest

from copies import PostGis
from followed_table import AREA, Zones, following, handling, other_commits, spot
from listener import table_of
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


def test_a_small_table_that_is_often_empty_needs_no_person(program):
    zones = zones_with(1)
    with stream(program, zones) as (follower, handler):
        for first in [10, 20, 30]:
            zones.execute("DELETE FROM zones")
            handler.wait_for({}, follower)
            zones.add(*range(first, first + 10))
            handler.wait_for(zones.region(), follower)

        assert "lacks" not in follower.log


def test_later_changes_and_deletions_wait_behind_nothing(program):
    zones = zones_with(8)
    with stream(program, zones, "--max-delete=2") as (follower, handler):
        waiting = {name: row for name, row in zones.region().items() if int(name) <= 3}

        zones.execute("DELETE FROM zones WHERE id <= 3")
        follower.wait_for_log("lacks 3 of 8")
        zones.execute("DELETE FROM zones WHERE id = 4; UPDATE zones SET name = 'second' WHERE id = 8")

        handler.wait_for(waiting | zones.region(), follower)
        assert held(program) == 3
        assert not follower.stop(code=1)["complete"]


def test_turnover_while_the_follower_is_stopped_needs_no_person(program):
    program.env["GEOCLAIM_TEST_SPEED"] = "30"
    zones = zones_with(200)
    program.run("publish", zones, "--input-layer=zones", "--delete-missing")
    zones.execute("UPDATE zones SET id = id + 1000 WHERE id <= 80")

    with stream(program, zones) as (follower, _):
        follower.wait_for_log("no deletions wait any more")

        assert "lacks 80 of 200" in follower.log
        assert follower.stop()["deleted"] == 80


def test_a_reload_in_parts_leaves_a_region_its_own_values(program):
    zones, copy = zones_with(300), PostGis(has_extension=True)
    consume = ["consume", AREA, f"--sink={copy}", "--until-end"]
    with stream(program, zones) as (follower, _):
        program.run(*consume)
        copy.execute("ALTER TABLE features ADD inspected bool; UPDATE features SET inspected = true")

        for part in range(5):
            zones.execute(f"DELETE FROM zones WHERE (id - 1) / 15 = {part}")
            follower.wait_for_log("lacks 15 of 300", part + 1)
            zones.add(*range(15 * part + 1, 15 * part + 16))
            follower.wait_for_log("no deletions wait any more", part + 1)
        assert follower.stop()["deleted"] == 0

    program.run(*consume)
    assert copy.query("SELECT count(*) FROM features WHERE inspected") == [(300,)]


def test_a_loop_whose_losses_empty_the_table_removes_nothing(program):
    program.env["GEOCLAIM_TEST_SPEED"] = "4"
    zones = zones_with(400)
    with stream(program, zones) as (follower, handler):
        for step in range(1, 21):
            zones.execute(f"DELETE FROM zones WHERE id <= {20 * step}")
        follower.wait_for_log("lacks 400 of 400")
        time.sleep(17)

        assert (held(program), removals(handler)) == (400, [])


def test_rows_without_a_geometry_neither_raise_the_limit_nor_count(program):
    zones = zones_with(40)
    zones.execute("INSERT INTO zones (id) SELECT generate_series(1001, 3000)")
    with stream(program, zones) as (follower, _):
        zones.execute("UPDATE zones SET geom = NULL WHERE id <= 40")
        follower.wait_for_log("cannot delete missing features: the table lacks 40 of 40")
        zones.execute("DELETE FROM zones WHERE id > 1000")

        follower.wait_for_log("published the deletions")
        assert follower.stop(code=1)["deleted"] == 2000


def test_a_reload_with_new_keys_waits_and_the_hint_names_stable_ids(program):
    zones = zones_with(100)
    with stream(program, zones) as (follower, handler):
        zones.execute("UPDATE zones SET id = id + 1000")

        follower.wait_for_log("stable ids")
        assert (held(program), removals(handler)) == (100, [])


def stopped_with_a_hold(program):
    zones = zones_with(80)
    with stream(program, zones) as (follower, _):
        zones.execute("DELETE FROM zones WHERE id > 50")
        follower.wait_for_log("lacks 30 of 80")
        follower.stop(code=1)
    return zones


def test_a_confirmation_outlasts_a_restart_and_covers_ten_more(program):
    zones = stopped_with_a_hold(program)
    program.run("writer", "--confirm-deletions")
    zones.execute("DELETE FROM zones WHERE id > 40")

    with stream(program, zones) as (follower, _):
        assert follower.stop()["deleted"] == 40
    assert held(program) is None


def test_a_confirmation_that_does_not_cover_a_loss_is_dropped_with_a_warning(program):
    zones = stopped_with_a_hold(program)
    program.run("writer", "--confirm-deletions")
    zones.execute("DELETE FROM zones WHERE id > 39")

    with following(program, zones) as follower:
        follower.wait_for_log("lacks 41 of 80")

        assert "confirm them again" in follower.log
        program.run("writer").answers("41 of 80", "--confirm-deletions")
        assert follower.stop(code=1)["deleted"] == 0


def test_a_confirmation_of_0_2_0_has_the_count_of_its_hold(program):
    zones = stopped_with_a_hold(program)
    file = program.folder / "feed/bodies/topics/state/writers/features"
    hold = {"count": 30, "existing": 80, "ids": ["51"], "digest": "-7"}
    file.write_text(json.dumps({"name": "public.zones", "hand_overs": 0, "held": hold, "confirmed": "-7"}))

    with stream(program, zones) as (follower, _):
        assert follower.stop()["deleted"] == 30


@pytest.mark.parametrize("follows", [True, False])
def test_the_limit_of_100_percent_sends_what_was_held(program, follows):
    zones = stopped_with_a_hold(program)

    if follows:
        with stream(program, zones, "--max-delete=100%") as (follower, _):
            assert "lacks" not in follower.log
    else:
        program.run("publish", zones, "--input-layer=zones", "--delete-missing", "--max-delete=100%")

    assert table_of(program).keys() == zones.region().keys()
    program.run("erase", "--delete")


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
        follower.wait_for_log("lacks 30 of 39")
        zones.execute(f"UPDATE zones SET geom = {spot(2, 2)} WHERE id = 1")
        handler.wait_for(before | zones.region(), follower)
        follower.wait_for_log("lacks 29 of 39")

        program.run("writer", "--confirm-deletions")
        handler.wait_for(zones.region(), follower)
        follower.wait_for_rounds()
        assert follower.stop()["deleted"] == 0


def test_an_erase_is_incomplete_while_deletions_wait(program):
    zones = zones_with(18)
    with stream(program, zones) as (follower, _):
        zones.execute("DELETE FROM zones WHERE id > 1")
        wait_until(lambda: held(program) == 17, 0.2)
        program.run("erase", "--delete", code=1).says("holds back the deletion of 17 features")

        program.run("writer", "--confirm-deletions")
        follower.wait_for_log("no deletions wait any more")
        program.run("erase", "--delete")
