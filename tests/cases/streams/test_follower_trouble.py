"""A follower harms neither its database nor its regions when the table is migrated, or its servers change."""

import contextlib
import itertools
import socket
import threading

import pytest

import psql
from followed_table import ZONES, DatabaseLine, Zones, command, disc, following, handling, other_commits, own_zones, spot
from program import PATIENCE, wait_until
from tcp_proxy import TcpProxy

pytestmark = pytest.mark.s3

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


@pytest.mark.parametrize(
    ("first", "last"),
    [
        ("REINDEX INDEX part_pkey", "ALTER TABLE zones ADD risk int DEFAULT 3"),
        ("TRUNCATE part", "ALTER TABLE zones DETACH PARTITION part"),
    ],
    ids=["index", "partition"],
)
def test_a_migration_that_locks_a_part_and_then_the_table_commits(program, first, last):
    zones = Zones(
        f"""{ZONES} PARTITION BY LIST (id);
        CREATE TABLE part PARTITION OF zones FOR VALUES IN (2); CREATE TABLE rest PARTITION OF zones DEFAULT"""
    )
    zones.add(1, 2, 3)
    with stream(program, zones) as (follower, handler):
        with other_commits(zones):
            zones.execute(f"BEGIN; {first}; SELECT pg_sleep(4); {last}; COMMIT")

        handler.wait_for(zones.region(), follower)
        assert FAILED_ROUND not in follower.log


def test_a_locked_table_is_named_once_and_costs_no_comparison(program):
    zones = Zones()
    zones.add(1, 2)
    with DatabaseLine(program, zones) as line, stream(program, line.url) as (follower, handler):
        connections = line.connections
        with zones.transaction("LOCK zones; UPDATE zones SET name = 'second'"), other_commits(zones):
            follower.wait_for_log("has locked the table")
            wait_until(lambda: follower.gauge("round_age_seconds") > 3)

        handler.wait_for(zones.region(), follower)
        assert (follower.log.count("has locked the table"), follower.log.count(WHOLE_ROUND)) == (1, 1)
        assert line.connections == connections


def test_a_stop_during_a_needed_comparison_has_the_status_1(program):
    zones = Zones()
    zones.execute(f"INSERT INTO zones SELECT id, 'first', {disc(vertices=4_000)} FROM generate_series(1, 20) id")
    with DatabaseLine(program, zones) as line, following(program, line.url) as follower:
        follower.wait_for_log(WHOLE_ROUND)

        with line.slow(20_000):
            zones.execute("ALTER TABLE zones ADD risk int DEFAULT 3")
            follower.wait_for_log("the columns, the key or the CRS of the table have changed")
            assert not follower.stop(code=1)["complete"]


def test_a_standby_that_is_behind_takes_nothing_back(program):
    with own_zones() as zones:
        zones.add(1, 2, 3)
        with (
            zones.lagging_standby() as port,
            DatabaseLine(program, zones) as line,
            stream(program, line.url) as (follower, handler),
        ):
            zones.execute("UPDATE zones SET name = 'second' WHERE id = 1; DELETE FROM zones WHERE id = 2")
            handler.wait_for(zones.region(), follower)
            changes = len(handler.changes())

            primary, line.target = line.target, ("127.0.0.1", port)
            zones.end_sessions()
            follower.wait_for_log("a standby that is behind", 2)
            line.target = primary
            zones.add(4)

            handler.wait_for(zones.region(), follower)
            assert len(handler.changes()) == changes + 1
            assert follower.log.count(WHOLE_ROUND) == 1


def test_a_promoted_standby_is_believed_although_it_was_behind(program):
    with own_zones() as zones:
        zones.add(1, 2, 3)
        before = zones.region()
        with (
            zones.server.standby() as port,
            DatabaseLine(program, zones) as line,
            stream(program, line.url) as (follower, handler),
        ):
            psql.execute(zones.url_at(port), "SELECT pg_promote()")
            zones.execute("DELETE FROM zones WHERE id = 2; CREATE TABLE filler AS SELECT generate_series(1, 10000)")
            handler.wait_for(zones.region(), follower)

            line.target = ("127.0.0.1", port)
            zones.end_sessions()

            handler.wait_for(before, follower)


class TakingTurns(TcpProxy):
    """Gives each transaction of a connection to the other one of two servers, as a pooler can. Needs `trust` and no TLS."""

    daemon_threads = True

    def __init__(self, ports):
        super().__init__(ports[0])
        self.ports, self.connections = ports, 0

    def finish_request(self, client, address):
        self.connections += 1
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            servers = [stack.enter_context(socket.create_connection(("127.0.0.1", port))) for port in self.ports]
            answers = [server.makefile("rb") for server in servers]
            login = client.recv(1 << 16)
            for server, answer in zip(servers, answers, strict=True):
                server.sendall(login)
                greeting, _ = until_ready(answer)
            client.sendall(greeting)

            requests, turns = client.makefile("rb"), itertools.cycle(zip(servers, answers, strict=True))
            server, answer = next(turns)
            while (message := read_message(requests))[:1] not in (b"", b"X"):
                server.sendall(message)
                if message[:1] in (b"Q", b"S"):
                    result, is_idle = until_ready(answer)
                    client.sendall(result)
                    if is_idle:
                        server, answer = next(turns)


def read_message(stream):
    head = stream.read(5)
    return head + stream.read(int.from_bytes(head[1:]) - 4) if head else b""


def until_ready(stream):
    """Returns the answer of a server up to its ReadyForQuery, and whether no transaction is open then."""
    messages = [read_message(stream)]
    while messages[-1][:1] not in (b"Z", b""):
        messages.append(read_message(stream))
    return b"".join(messages), messages[-1].endswith(b"I")


def test_servers_that_take_turns_get_a_message_and_few_connections(program):
    with own_zones() as zones:
        zones.add(1)
        with (
            zones.server.standby() as port,
            TakingTurns([zones.server.port, port]) as pooler,
            following(program, f"{zones.url_at(pooler.port)}?sslmode=disable") as follower,
        ):
            follower.wait_for_log("give the address of one server", 3)

            assert pooler.connections < 12


def test_a_connection_that_the_server_closes_is_replaced_without_a_comparison(program):
    with own_zones() as zones:
        zones.add(1, 2)
        with stream(program, zones.url, "--interval=500ms") as (follower, handler):
            for row in range(3, 6):
                wait_until(lambda: zones.end_sessions("state = 'idle' AND now() - state_change BETWEEN '0.1s' AND '0.3s'"))
                zones.add(row)
                handler.wait_for(zones.region(), follower)

            # By bad luck, one of the three can end a session that has just begun a round.
            assert follower.log.count(WHOLE_ROUND) == 1 and follower.log.count(FAILED_ROUND) < 3


def test_a_password_that_stays_refused_ends_the_job_with_2(program):
    with own_zones() as zones:
        zones.add(1)
        zones.execute("SET password_encryption = 'scram-sha-256'; CREATE USER dora SUPERUSER PASSWORD 'first'")
        zones.server.write("pg_hba.conf", "local all all trust\nhost all dora 127.0.0.1/32 scram-sha-256\n")
        zones.server.run("pg_ctl", "reload")
        program.env |= {"PGPASSWORD": "first", "GEOCLAIM_TEST_SPEED": "100"}
        with following(program, zones.url.replace("//postgres@", "//dora@")) as follower:
            follower.wait_for_log(WHOLE_ROUND)

            zones.server.execute("ALTER USER dora PASSWORD 'second'")
            zones.end_sessions()

            follower.run.end(2).says("password", FAILED_ROUND)


def test_a_line_that_stands_still_fails_the_round_and_keeps_the_list(program):
    zones = Zones()
    zones.add(1, 2)
    with DatabaseLine(program, zones) as line, stream(program, line.url) as (follower, handler):
        is_stuck, has_ended = threading.Event(), threading.Event()

        def stick_once(data, source):
            if b"stuck" in data and not is_stuck.is_set():
                is_stuck.set()
                has_ended.wait(PATIENCE)

        line.note = stick_once
        zones.execute("UPDATE zones SET name = 'stuck' WHERE id = 1")

        handler.wait_for(zones.region(), follower)
        has_ended.set()
        assert "the database has sent nothing for 30 s" in follower.log
        assert (follower.log.count(FAILED_ROUND), follower.log.count(WHOLE_ROUND)) == (1, 1)


def test_a_column_that_is_dropped_between_a_listing_and_its_batch_shifts_no_withheld_value(program):
    zones = Zones("CREATE TABLE zones (id int PRIMARY KEY, geom geometry(Point, 4326), name text, keeper text)")
    with DatabaseLine(program, zones) as line, stream(program, line.url, "--drop-columns=keeper") as (follower, handler):
        steps = [b"string_agg", b"REPEATABLE READ"]

        def drop_before_the_batch(data, source):
            if steps and steps[0] in data:
                steps.pop(0)
                if not steps:
                    zones.execute("ALTER TABLE zones DROP name, ADD other text")

        line.note = drop_before_the_batch
        zones.execute(f"INSERT INTO zones VALUES (1, {spot()}, 'open', 'private')")

        wait_until(handler.changes)
        assert not steps and follower.log.count(WHOLE_ROUND) <= 2
        assert [change["properties"] for change in handler.changes()] == [{"id": 1}]


@pytest.mark.parametrize(
    ("statements", "kind", "values"),
    [
        ("SELECT", "int[]", ["'[0:1]={1,2}'", "'{3}'"]),
        ("CREATE SCHEMA far; CREATE EXTENSION ltree SCHEMA far", "far.ltree", ["'a.b'", "'c'"]),
        ("CREATE SCHEMA far; CREATE EXTENSION citext SCHEMA far", "far.citext", ["'A'", "'b'"]),
        ("CREATE TYPE base AS ENUM ('a', 'b'); CREATE DOMAIN code AS base", "code", ["'a'", "'b'"]),
        ("CREATE DOMAIN code AS char(4)", "code", ["'it''s'", "E'a\\t\\\\'"]),
        ("SELECT", "float8", ["0.1", "1e300"]),
    ],
    ids=["array", "ltree", "citext", "enum", "padded", "float"],
)
def test_a_key_of_any_type_finds_its_row(program, statements, kind, values):
    zones = Zones(f"{statements}; CREATE TABLE zones (id {kind} PRIMARY KEY, name text, geom geometry(Point, 4326))")
    zones.execute(f"INSERT INTO zones VALUES {', '.join(f"({value}, 'first', {spot()})" for value in values)}")
    with stream(program, zones.reader()) as (_, handler):
        zones.execute("UPDATE zones SET name = 'second'")

        wait_until(lambda: [properties["name"] for properties, _ in handler.table().values()] == ["second", "second"])


def test_a_moved_primary_key_takes_effect_at_once(program):
    zones = Zones()
    zones.execute(f"INSERT INTO zones SELECT id, 'zone ' || id, {spot()} FROM generate_series(1, 3) id")
    with stream(program, zones) as (follower, handler):
        zones.execute("ALTER TABLE zones DROP CONSTRAINT zones_pkey, ADD PRIMARY KEY (name)")

        handler.wait_for(zones.region(id="name"), follower)


def test_a_corrected_definition_of_the_crs_moves_the_features(program):
    definition = "'+proj=tmerc +lon_0={} +datum=WGS84'"
    zones = Zones(
        f"""INSERT INTO spatial_ref_sys (srid, proj4text) VALUES (300001, {definition.format(1)});
        CREATE TABLE zones (id int PRIMARY KEY, geom geometry(Point, 300001)); INSERT INTO zones VALUES (1, 'POINT(0 99999)')"""
    )
    with stream(program, zones) as (follower, handler):
        handler.wait_for(zones.region(geometry="ST_Transform(geom, 4326)"), follower)

        zones.execute(f"UPDATE spatial_ref_sys SET proj4text = {definition.format(2)} WHERE srid = 300001")

        handler.wait_for(zones.region(geometry="ST_Transform(geom, 4326)"), follower)
        assert [round(change["geometry"]["coordinates"][0]) for change in handler.changes()] == [1, 2]


def test_a_new_expression_of_a_generated_column_arrives(program):
    with own_zones() as zones:
        if int(zones.server.execute("SHOW server_version_num")) < 180000:
            # An older server has only stored columns, so the test changes the expression without a change of the rows.
            zones.execute("ALTER TABLE zones ADD risk int GENERATED ALWAYS AS (id * 2) STORED, ADD other int DEFAULT 3")
            change = "UPDATE pg_attrdef SET adbin = (SELECT adbin FROM pg_attrdef WHERE adnum = 5) WHERE adnum = 4"
        else:
            zones.execute("ALTER TABLE zones ADD risk int GENERATED ALWAYS AS (id * 2) VIRTUAL")
            change = "ALTER TABLE zones ALTER risk SET EXPRESSION AS (3)"
        zones.execute(f"INSERT INTO zones (id, name, geom) VALUES (1, 'first', {spot()})")
        with stream(program, zones.url) as (follower, handler):
            zones.execute(change)

            follower.wait_for_log(WHOLE_ROUND, 2)
            handler.wait_for(zones.region(), follower)


def test_a_role_that_loses_its_right_to_all_rows_during_a_round_deletes_nothing(program):
    zones = Zones(f"{ZONES}; ALTER TABLE zones ENABLE ROW LEVEL SECURITY; CREATE POLICY some_rows ON zones USING (id > 2)")
    zones.add(1, 2, 3)
    zones.reader()
    role = f"reader_{zones.name}"
    zones.execute(f"ALTER ROLE {role} BYPASSRLS")
    with (
        DatabaseLine(program, zones) as line,
        following(program, line.url.replace("postgres@", f"{role}@"), "--max-delete=100%") as follower,
    ):
        follower.wait_for_log(WHOLE_ROUND)

        def revoke_before_the_scan(data, source):
            if b"hashint8" in data:
                zones.execute(f"ALTER ROLE {role} NOBYPASSRLS")

        line.note = revoke_before_the_scan
        zones.add(4)
        follower.wait_for_log("use a role with BYPASSRLS")

        assert follower.stop(code=1)["deleted"] == 0


def test_several_geometry_columns_need_a_choice(program):
    zones = Zones(f"{ZONES}; ALTER TABLE zones ADD label geometry(Point, 4326)")
    zones.add(1)

    program.run(*command(zones), code=2).says('"geom"', '"label"', "--geometry-columns")

    with stream(program, zones, "--geometry-columns=geom", "--drop-columns=label") as (follower, handler):
        zones.execute(f"ALTER TABLE zones DROP geom, ADD geom geometry(Point, 4326) DEFAULT {spot(2, 2)}")
        handler.wait_for(zones.region(properties="to_jsonb(zones) - 'geom' - 'label'"), follower)


def test_a_role_without_the_right_to_ctid_follows_all_the_same(program):
    zones = Zones()
    zones.add(*range(1, 3_000))
    with stream(program, zones.reader("(id, name, geom, xmin, tableoid)")) as (follower, handler):
        for statements in [
            "UPDATE zones SET name = 'second' WHERE id % 500 = 0",
            "VACUUM FULL zones",
            "DELETE FROM zones WHERE id > 9",
        ]:
            zones.execute(statements)
            handler.wait_for(zones.region(), follower)

        assert follower.stop()["published"] == 2_999 + 5
