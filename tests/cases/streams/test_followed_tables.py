"""`publish --follow` keeps a local topic equal to its table. PostgreSQL says what a region must have."""

import contextlib
import os
import subprocess
from urllib.parse import urlsplit

import pytest

from followed_table import ZONES, Zones, command, disc, following, handling, other_commits, spot
from guides import blocks
from places import fetch
from pooler import pooler
from program import PATIENCE, wait_until
from secure_postgres import secure_server

pytestmark = pytest.mark.postgis

WHOLE_ROUND = "compared the whole table"
FAILED_ROUND = "the round has failed"


@pytest.fixture(autouse=True)
def local_topic(program):
    program.env["GEOCLAIM_LOCAL"] = str(program.folder / "feed")


@contextlib.contextmanager
def stream(program, url, *options):
    with following(program, url, "--max-delete=100%", *options) as follower:
        follower.wait_for_log(WHOLE_ROUND)
        with handling(program) as handler:
            yield follower, handler


def play(zones, follower, handler, *steps, **region):
    for statements in ["SELECT", *steps]:
        zones.execute(statements)
        handler.wait_for(zones.region(**region), follower)


EDITS = [
    f"INSERT INTO zones VALUES (4, 'new', {spot(2, 2)})",
    "UPDATE zones SET name = 'second' WHERE id = 1; DELETE FROM zones WHERE id = 2",
    f"UPDATE zones SET id = 17, geom = {disc()} WHERE id = 3",
]


def test_a_reader_publishes_each_committed_edit_and_only_that(program):
    zones = Zones()
    zones.add(1, 2, 3)
    with stream(program, zones.reader()) as (follower, handler):
        # The older transaction commits after the newer ones.
        with zones.transaction(f"INSERT INTO zones VALUES (5, 'late', {spot()})"):
            play(zones, follower, handler, *EDITS)
        zones.execute("UPDATE zones SET name = name; BEGIN; DELETE FROM zones; ROLLBACK")
        play(zones, follower, handler, "VACUUM FULL zones", f"UPDATE zones SET geom = {spot(50, 50)} WHERE id = 4")
        follower.wait_for_rounds()
        report = follower.stop()

    assert (report["published"], report["deleted"], report["complete"]) == (8, 2, True)
    assert follower.run.said.count(WHOLE_ROUND) == 1


def test_changes_that_leave_each_mark_as_it_was_arrive_too(program):
    types = "CREATE TYPE risk AS ENUM ('low'); CREATE TYPE rating AS (risks risk[], year int)"
    zones = Zones(f"{types}; {ZONES}")
    zones.add(1, 2)
    with stream(program, zones) as (follower, handler):
        play(
            zones,
            follower,
            handler,
            "ALTER TABLE zones ADD rating rating DEFAULT ('{low}', 2020)",
            "ALTER TYPE risk RENAME VALUE 'low' TO 'small'",
            "ALTER TYPE rating RENAME ATTRIBUTE year TO since",
            "ALTER TABLE zones RENAME name TO title",
            "ALTER TABLE zones DROP title, ADD title text",
            "CREATE TABLE next (LIKE zones INCLUDING ALL); INSERT INTO next SELECT * FROM zones WHERE id = 1; DROP TABLE zones;"
            "ALTER TABLE next RENAME TO zones",
        )


def test_a_partitioned_table_with_a_composite_key(program):
    zones = Zones(
        """CREATE TABLE zones (land text, id int, geom geometry(Point, 4326), PRIMARY KEY (land, id)) PARTITION BY LIST (land);
        CREATE TABLE north PARTITION OF zones FOR VALUES IN ('a/b'); CREATE TABLE south PARTITION OF zones FOR VALUES IN ('c')"""
    )
    zones.execute(f"INSERT INTO zones SELECT land, id, {spot()} FROM unnest(ARRAY['a/b', 'c']) land, generate_series(1, 3) id")
    with stream(program, zones.reader()) as (follower, handler):
        play(
            zones,
            follower,
            handler,
            "UPDATE zones SET land = 'c', id = 9 WHERE land = 'a/b' AND id = 1",
            "ALTER TABLE zones DETACH PARTITION north",
            "ALTER TABLE zones ATTACH PARTITION north FOR VALUES IN ('a/b')",
            "TRUNCATE south",
            id="replace(land, '/', '%2F') || '/' || id",
        )


@pytest.mark.parametrize(
    "swap",
    [
        "ALTER TABLE zones DETACH PARTITION part; ALTER TABLE zones ATTACH PARTITION next FOR VALUES IN (2)",
        "INSERT INTO next SELECT * FROM rest; ALTER TABLE zones RENAME TO old; ALTER TABLE next RENAME TO zones",
    ],
    ids=["partition", "table"],
)
def test_a_swap_between_the_snapshot_of_a_round_and_its_lock_deletes_nothing(program, swap):
    zones = Zones(
        f"""{ZONES} PARTITION BY LIST (id); CREATE TABLE next (LIKE zones INCLUDING ALL);
        CREATE TABLE part PARTITION OF zones FOR VALUES IN (2); CREATE TABLE rest PARTITION OF zones FOR VALUES IN (1, 3)"""
    )
    zones.add(1, 2, 3)
    with following(program, zones, "--max-delete=100%") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        with zones.transaction(f"INSERT INTO next SELECT * FROM part; {swap}"), other_commits(zones):
            waiting = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
            wait_until(lambda: zones.query(waiting))
        follower.wait_for_rounds()
        report = follower.stop()

    assert (report["published"], report["deleted"]) == (3, 0)


@pytest.mark.parametrize(
    ("kind", "values", "options"),
    [
        ("numeric(5, 1)", ["1.0", "2.5", "3"], []),
        ("timestamptz", [f"'2020-01-0{day} 01:00:00.5+02'" for day in [1, 2, 3]], ["--id-property=code"]),
        ("text", ["'a/\"b'", "'ü%'", "'c'"], ["--id-columns=code,name"]),
        ("uuid", ["gen_random_uuid()"] * 3, ["--id-property=code", "--columns=name"]),
    ],
)
def test_a_deletion_has_the_id_under_which_its_row_was_published(program, kind, values, options):
    key = "UNIQUE NOT NULL" if options else "PRIMARY KEY"
    zones = Zones(f"CREATE TABLE zones (code {kind} {key}, name text NOT NULL, geom geometry(Point, 4326))")
    zones.execute(f"INSERT INTO zones SELECT code, 'x', {spot()} FROM unnest(ARRAY[{','.join(values)}]::{kind}[]) code")
    with following(program, zones, *options, "--max-delete=100%") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        zones.execute("DELETE FROM zones")
        follower.wait_for_log("published the deletions")
        assert follower.stop()["published"] == 3

    assert program.run("snapshot", "--report=json").reports[-1]["features"] == 0


def test_the_columns_and_the_crs_hold_in_each_round(program):
    zones = Zones("CREATE TABLE zones (id int PRIMARY KEY, name text, secret text, geom geometry(Point, 3857))")
    insert = "INSERT INTO zones VALUES ({}, 'open', 'private', ST_Transform(" + spot(1.5, 2.5) + ", 3857))"
    zones.execute(insert.format(1))
    url = zones.reader("(id, name, geom)")
    grant = f"GRANT SELECT (xmin, tableoid, ctid) ON public.zones TO {urlsplit(url).username}"
    program.run(*command(url, "--columns=id,name"), code=2).says(grant)
    zones.execute(grant)
    program.run(*command(url), code=2).says('may not read the column "secret"')

    with stream(program, url, "--columns=id,name") as (_, handler):
        zones.execute(insert.format(2))
        wait_until(lambda: len(handler.changes()) == 2)
        assert [it["properties"] for it in handler.changes()] == [{"id": 1, "name": "open"}, {"id": 2, "name": "open"}]
        assert handler.changes()[1]["geometry"]["coordinates"] == pytest.approx([1.5, 2.5])


def test_an_edit_of_a_large_zone_has_a_patch(program):
    zones = Zones()
    line = f"ST_ExteriorRing({disc(vertices=60_000)})"
    zones.execute(f"INSERT INTO zones VALUES (1, 'first', {line})")
    with stream(program, zones, "--patches") as (follower, handler):
        play(zones, follower, handler, "UPDATE zones SET name = 'second'")
        assert b'geoclaim_publisher_patches_total{outcome="sent"} 1' in fetch(f"{follower.url}/metrics")


def test_a_rejected_row_keeps_its_last_form_blocks_no_deletion_and_is_reported_once(program):
    zones = Zones()
    zones.add(1, 2, 3, 4, 5, 6)
    program.run("publish", zones, "--delete-missing")
    before = zones.region()
    zones.execute(f"UPDATE zones SET geom = {spot(1, 947)} WHERE id = 1; DELETE FROM zones WHERE id = 2")

    with stream(program, zones, "--max-body=1MiB") as (follower, handler):
        handler.wait_for(zones.region() | {"1": before["1"]}, follower)
        zones.execute(
            f"UPDATE zones SET geom = {disc(vertices=100_000)} WHERE id = 3; DELETE FROM zones WHERE id = 4;"
            "UPDATE zones SET name = 'after the large one' WHERE id = 5"
        )
        stale = {name: before[name] for name in "13"}
        handler.wait_for(zones.region() | stale, follower)

        program.run("publish", "--delete=6")
        follower.wait_for_log(WHOLE_ROUND, 2)
        handler.wait_for(zones.region() | stale, follower)
        assert follower.gauge("rejected_rows") == 2
        assert follower.log.count("cannot publish a row") == 2

        zones.execute(f"UPDATE zones SET geom = {spot(2, 2)} WHERE id = 1; DELETE FROM zones WHERE id = 3")
        handler.wait_for(zones.region(), follower)
        wait_until(lambda: follower.gauge("rejected_rows") == 0)
        assert FAILED_ROUND not in follower.log


def test_a_row_is_rejected_if_only_the_escapes_of_json_make_it_too_large(program):
    zones = Zones()
    zones.add(1, 2)
    with stream(program, zones, "--max-body=1MiB") as (follower, handler):
        before = zones.region()

        zones.execute("UPDATE zones SET name = CASE id WHEN 1 THEN repeat(chr(34), 900000) ELSE 'second' END")

        handler.wait_for(zones.region() | {"1": before["1"]}, follower)
        wait_until(lambda: follower.gauge("rejected_rows") == 1)


@pytest.mark.parametrize("geometry", [spot(), disc()], ids=["inline", "stored"])
def test_a_value_that_returns_to_an_earlier_one_is_sent(program, geometry):
    zones = Zones()
    zones.execute(f"INSERT INTO zones SELECT id, 'first', {geometry} FROM generate_series(1, 3) id")
    program.run("publish", zones, "--delete-missing", "--inline-limit=2048")
    with following(program, zones, "--inline-limit=2048") as follower, handling(program) as handler:
        for statement in [
            "UPDATE zones SET name = 'second' WHERE id = 1",
            "UPDATE zones SET name = 'first' WHERE id = 1",
            "DELETE FROM zones WHERE id = 2",
            f"INSERT INTO zones VALUES (2, 'first', {geometry})",
        ]:
            zones.execute(statement)
            handler.wait_for(zones.region(), follower)


def test_a_second_follower_waits_is_ready_and_takes_over(program):
    zones = Zones()
    zones.add(1, 2, 3)
    with stream(program, zones) as (first, handler), following(program, zones) as second, following(program, zones) as third:
        for follower in [second, third]:
            follower.wait_for_log("waiting for another publisher")
            fetch(f"{follower.url}/readyz")
        assert third.stop()["rounds"] == 0
        play(zones, first, handler, EDITS[0])
        assert WHOLE_ROUND not in second.log

        first.stop()
        play(zones, second, handler, *EDITS[1:])


@pytest.mark.pooler
def test_behind_a_pooler_whose_connections_are_renewed(program):
    zones = Zones()
    zones.add(1, 2, 3)
    with pooler(zones, os.environ["TEST_PGBOUNCER"], server_lifetime=0) as url, stream(program, url) as (follower, handler):
        play(zones, follower, handler, *EDITS, "ALTER TABLE zones ALTER id TYPE bigint", "DELETE FROM zones WHERE id = 1")
        assert FAILED_ROUND not in follower.log


def test_on_a_hot_standby(program):
    zones = Zones("SELECT")
    with secure_server() as primary:
        zones.url = f"postgres://postgres@127.0.0.1:{primary.port}/postgres"
        zones.execute(f"CREATE EXTENSION postgis; {ZONES}")
        zones.add(1, 2, 3)
        with primary.standby() as port, stream(program, f"postgres://postgres@127.0.0.1:{port}/postgres") as (follower, handler):
            play(zones, follower, handler, *EDITS, "ALTER TABLE zones RENAME name TO title")


@pytest.mark.parametrize(
    ("statements", "words"),
    [
        ("ALTER TABLE zones RENAME TO base; CREATE VIEW zones AS SELECT * FROM base", "it is a view"),
        ("ALTER TABLE zones RENAME TO base; CREATE MATERIALIZED VIEW zones AS SELECT * FROM base", "it is a view"),
        ("CREATE TABLE child () INHERITS (zones)", "inherit"),
        (
            """DROP TABLE zones; CREATE TABLE zones (id int, geom geometry) PARTITION BY LIST (id);
            CREATE EXTENSION file_fdw; CREATE SERVER files FOREIGN DATA WRAPPER file_fdw;
            CREATE FOREIGN TABLE far PARTITION OF zones DEFAULT SERVER files OPTIONS (filename '/dev/null')""",
            "foreign table",
        ),
        ("ALTER TABLE zones DROP CONSTRAINT zones_pkey", "unique and NOT NULL"),
        ("ALTER TABLE zones DROP CONSTRAINT zones_pkey, ALTER id DROP NOT NULL, ADD UNIQUE (id)", "unique and NOT NULL"),
        ("ALTER TABLE zones DROP CONSTRAINT zones_pkey; CREATE UNIQUE INDEX ON zones (id) WHERE id > 0", "unique and NOT NULL"),
        ("ALTER TABLE zones ENABLE ROW LEVEL SECURITY", "BYPASSRLS"),
    ],
    ids=["view", "materialized", "inheritance", "foreign", "no_key", "nullable", "partial", "policy"],
)
def test_a_table_whose_marks_or_ids_could_mislead_is_refused(program, statements, words):
    zones = Zones(f"{ZONES}; {statements}")
    program.run(*command(zones.reader()), code=2).says("cannot follow", words, "hint:")
    assert not (program.folder / "feed").exists()


def test_each_option_that_does_not_fit_is_refused(program):
    zones = Zones()
    zones.add(1)
    for option in [
        *["--version-property=id", "--event-id-property=id", "--accept-row-security", "--resend", "--dry-run"],
        *["--delete=1", "--as=body", "--id=index", "--id-property=name", "--id-property=absent"],
    ]:
        program.run(*command(zones, option), code=2).says("cannot follow", "hint:")

    (program.folder / "points.csv").write_text("id,lon,lat\n1,1,1\n")
    for inputs in [["points.csv"], [zones, zones], [zones, "--sql=SELECT * FROM zones"]]:
        program.run("publish", *inputs, "--delete-missing", "--follow", code=2).says("not one table")
    program.run("publish", zones, "--follow", code=2).says("--delete-missing")
    assert not (program.folder / "feed").exists()


def test_a_setting_for_pulls_does_not_make_a_publisher_follow(program):
    (program.folder / "geoclaim.toml").write_text('follow = true\ninterval = "1m"\n')
    (program.folder / "points.csv").write_text("id,lon,lat\n1,1,1\n")
    program.run("publish", "points.csv").says("published 1 of 1")


def test_a_system_for_pulls_does_not_concern_a_consumer(program):
    (program.folder / "geoclaim.toml").write_text('to-crs = "EPSG:2056"\n')
    (program.folder / "points.csv").write_text("id,lon,lat\n1,8,47\n")
    program.run("publish", "points.csv")
    run = program.run("consume", "--aoi=5,45,10,48", "--sink=stdout:", "--until-end")
    assert '"coordinates":[8' in run.printed


@pytest.mark.parametrize("first_command", [-2, 0], ids=["table", "database"])
def test_the_guide_goes_from_the_table_to_a_region(program, first_command):
    zones, region = Zones("SELECT"), Zones("SELECT")
    role = f"reader_{zones.name}"
    [table, stations, edit, *_] = blocks("guides/follow-a-table.md", "sql")
    [publish, consume] = blocks("guides/follow-a-table.md", "sh")[first_command:][:2]

    @contextlib.contextmanager
    def running(line, address, url):
        assert address in line
        line = line.replace(address, url).replace("geoclaim", f"exec {program.path}")
        with subprocess.Popen(["bash", "-c", line], env=program.env) as process:
            try:
                yield
            finally:
                process.terminate()
        assert process.wait(PATIENCE) == 0

    def copy():
        has_table = region.query("SELECT FROM pg_tables WHERE tablename = 'zones'")
        return has_table and region.query("SELECT feature_id, properties ->> 'risk' FROM zones ORDER BY 1")

    zones.execute((table + stations).replace("reader", role))
    with running(publish, "postgres://reader@db/gis", zones.url.replace("//postgres@", f"//{role}@")):
        wait_until(lambda: len(list(program.folder.glob("feed/*.publishing"))) == (2 if "--tables" in publish else 1))
        with running(consume, "postgres://writer@west-db/gis", region.url):
            wait_until(lambda: copy() == [("1", "2")])
            zones.execute(edit)
            wait_until(lambda: copy() == [("1", "2"), ("2", "5")])
