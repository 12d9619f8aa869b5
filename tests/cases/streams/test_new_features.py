"""New features from the log take the bulk path of a GeoPackage and of PostGIS, and keep each guarantee."""

import re
import subprocess
import uuid
from pathlib import Path
from random import Random

import pytest
import shapely

from copies import PostGis
from program import PATIENCE, wait_until
from regional import RoutedTopic, deletion, upsert

pytestmark = pytest.mark.kafka

POINT = shapely.Point(1, 1)
CONSUME = ["consume", "--aoi=0,0,10,10", "--until-end", "--report=json"]
# A batch with fewer events takes the usual path.
BULK_EVENTS = 200


@pytest.fixture
def world(program):
    world = RoutedTopic(program, {}).create()
    program.env["GEOCLAIM_GROUP"] = world.name
    return world


def follow(world, copy, *envelopes, code=0):
    world.send(*envelopes)
    return world.program.run(*CONSUME, "--sink", copy, code=code).reports[-1]


def buildings(count, event="new"):
    """Returns envelopes with random ids and places. A longer list begins with a shorter one."""
    random = Random(1)
    envelopes = []
    for number in range(count):
        x, y = (round(random.uniform(1, 9), 7) for _ in "xy")
        envelopes.append(upsert(f"{random.getrandbits(128):032x}", f"{event}-{number:05}", shapely.box(x, y, x + 1e-4, y + 1e-4)))
    return envelopes


def with_code(name, code):
    envelope = upsert(name, f"with-{code}", POINT)
    envelope["geojson"]["properties"]["code"] = code
    return envelope


def among_new(*envelopes):
    new = buildings(2_000)
    return [*new[:1_500], *envelopes, *new[1_500:]]


def written_bytes():
    """Includes the children that have ended."""
    return int(re.search(r"wchar: (\d+)", Path("/proc/self/io").read_text())[1])


def statistics(copy):
    """Returns the updated rows of the three tables, and the buffers that they and their indexes have touched."""
    sessions = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
    wait_until(lambda: not copy.query(sessions))
    [counts] = copy.query("""
        SELECT sum(n_tup_upd) AS updated, sum(heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read) AS buffers
        FROM pg_stat_user_tables JOIN pg_statio_user_tables USING (relname)
        WHERE relname IN ('features', 'geoclaim_features', 'geoclaim_ledger')""")
    return counts


def test_a_geopackage_writes_at_most_5_kb_for_a_new_feature(world, file):
    first, *new = buildings(10_001)
    follow(world, file, first)
    world.send(*new)
    before = written_bytes()
    assert follow(world, file)["applied"] == len(new)

    assert file.path.stat().st_size < written_bytes() - before <= 5_000 * len(new)
    recorded = file.query("SELECT feature_id, event_id FROM geoclaim_ledger WHERE outcome = 'applied'")
    assert set(recorded) >= {(envelope["feature_id"], envelope["event_id"]) for envelope in new}
    file.assert_indexed("features")


@pytest.mark.postgis
def test_new_features_among_changed_ones_update_no_other_rows(world):
    copy = PostGis(has_extension=True)
    follow(world, copy, *buildings(100, "first"))
    updated_before, buffers_before = statistics(copy)
    envelopes = buildings(10_100)
    Random(2).shuffle(envelopes)
    assert follow(world, copy, *envelopes)["applied"] == len(envelopes)

    updated, buffers = statistics(copy)
    # The clock decides where a batch ends, so some can be small.
    batches = copy.query("""
        SELECT count(*) AS events, count(*) FILTER (WHERE event_id >= 'new-00100') AS new
        FROM geoclaim_ledger WHERE event_id LIKE 'new-%' GROUP BY xmin::text""")
    in_small_batches = sum(new for events, new in batches if events < BULK_EVENTS)
    assert sum(new for _, new in batches) == 10_000 > in_small_batches
    # A changed feature has a row and a last change.
    assert updated - updated_before == 2 * 100 + in_small_batches
    # The usual path touches about 50 buffers for an event. The bulk path needs about 20, depending on the batches.
    assert buffers - buffers_before <= 25 * 10_000 + 50 * (100 + in_small_batches)


def test_a_large_batch_keeps_the_order_and_the_ledger_of_each_feature(world, copy):
    known = [upsert(name, "1", POINT, version=1) for name in ["deleted", "forgotten", "unlisted", "repeated"]]
    follow(world, copy, *known, with_code("narrow", 1))
    follow(world, copy, deletion("deleted", "5", version=5), deletion("forgotten", "2"))
    copy.execute("DELETE FROM geoclaim_features WHERE feature_id IN ('forgotten', 'unlisted')")

    envelopes = among_new(
        upsert("deleted", "3", POINT, version=3),
        upsert("forgotten", "1", POINT, version=1),
        upsert("unlisted", "2", POINT),
        upsert("repeated", "1", POINT, version=1),
        *(upsert("twice", event, POINT) for event in "121"),
        *(upsert("late", str(version), POINT, version=version) for version in [2, 1]),
        upsert("brief", "1", POINT),
        deletion("brief", "2"),
        deletion("unborn", "5", version=5),
        with_code("wide", "text"),
    )
    report = follow(world, copy, *envelopes)
    assert (report["applied"], report["duplicate"], report["stale"]) == (2_006, 3, 2)
    assert follow(world, copy, upsert("unborn", "3", POINT, version=3), *envelopes)["applied"] == 0

    expected = {envelope["feature_id"]: envelope["event_id"] for envelope in among_new()}
    expected |= {"unlisted": "2", "repeated": "1", "twice": "2", "late": "2", "narrow": "with-1", "wide": "with-text"}
    assert dict(copy.query("SELECT feature_id, event FROM features")) == expected
    assert copy.query("SELECT code FROM features WHERE code IS NOT NULL ORDER BY 1") == [("1",), ("text",)]
    copy.assert_indexed("features")


def test_a_row_that_a_users_index_refuses_costs_only_itself(world, copy):
    follow(world, copy, with_code("holder", 1))
    copy.execute("CREATE UNIQUE INDEX codes ON features (code)")
    report = follow(world, copy, *among_new(with_code("rival", 1)), code=1)

    assert (report["applied"], report["rejected"] + report["dead_lettered"]) == (2_000, 1)
    assert copy.query("SELECT feature_id FROM features WHERE code = 1") == [("holder",)]


def test_a_users_trigger_sees_each_new_feature_once(world, copy):
    follow(world, copy, upsert("first", "1", POINT))
    copy.execute("CREATE TABLE seen (feature_id text)")
    action = "INSERT INTO seen VALUES (NEW.feature_id);"
    trigger = "CREATE TRIGGER see AFTER INSERT ON features FOR EACH ROW"
    if isinstance(copy, PostGis):
        copy.execute(f"CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {action} RETURN NULL; END'")
        copy.execute(f"{trigger} EXECUTE FUNCTION see()")
    else:
        copy.query(f"{trigger} BEGIN {action} END")
    envelopes = among_new()
    follow(world, copy, *envelopes)

    assert sorted(copy.query("SELECT * FROM seen")) == sorted((envelope["feature_id"],) for envelope in envelopes)
    if not isinstance(copy, PostGis):
        positions = "SELECT partition, record_offset FROM seen JOIN geoclaim_features USING (feature_id) ORDER BY 1, seen.rowid"
        assert copy.query(positions) == sorted(copy.query(positions))


@pytest.mark.postgis
def test_a_role_under_row_security_gets_its_new_features(world):
    copy = PostGis(has_extension=True)
    role = f"writer_{uuid.uuid4().hex}"
    copy.execute(f"CREATE ROLE {role} LOGIN; GRANT ALL ON SCHEMA public TO {role}")
    url = re.sub("//[^@]*@", f"//{role}@", copy.url)
    follow(world, url, upsert("first", "1", POINT))
    copy.execute("ALTER TABLE features ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    copy.execute("CREATE POLICY everything ON features USING (true)")

    follow(world, url, *among_new())
    assert copy.query("SELECT count(*) FROM features") == [(2_001,)]


@pytest.mark.postgis
def test_a_racing_writer_with_a_newer_version_wins(world, program):
    copy = PostGis(has_extension=True)
    follow(world, copy, upsert("first", "1", POINT))
    world.send(*among_new(upsert("contested", "1", POINT, version=1)))
    newer = f"BEGIN; INSERT INTO geoclaim_features VALUES ('{world.name}', 'contested', '9', 9); SELECT 'begun'"
    # `COPY` gives way, and the usual path waits.
    waiting = """SELECT 1 FROM pg_stat_activity
        WHERE datname = current_database() AND wait_event = 'transactionid' AND query LIKE 'INSERT%'"""

    with subprocess.Popen([*copy.psql(newer), "-f", "-"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as rival:
        assert rival.stdout.readline() == "begun\n"
        with program.start(*CONSUME, "--sink", copy) as consumer:
            wait_until(lambda: consumer.has_ended() or copy.query(waiting))
            rival.communicate("COMMIT", PATIENCE)
            report = consumer.end().reports[-1]

    # A comparison can restore the feature afterwards, because the topic lacks the newer version.
    assert (report["stale"], report["rejected"]) == (1, 0)
    assert copy.query("SELECT count(*) FROM geoclaim_ledger WHERE event_id LIKE 'new-%' AND outcome = 'applied'") == [(2_000,)]
