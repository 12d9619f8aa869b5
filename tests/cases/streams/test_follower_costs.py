"""What `publish --follow` costs its servers, and what it does when they stall or refuse it."""

import re
import signal
import time
from pathlib import Path

import pytest

from followed_table import (
    CountingLine,
    DatabaseLine,
    Zones,
    command,
    disc,
    following,
    handling,
    other_commits,
    own_zones,
    repeating,
)
from listener import BrokerLine, Stream
from program import wait_until
from regional import RoutedTopic
from store_proxy import Forwarder, StoreProxy

pytestmark = [pytest.mark.postgis, pytest.mark.kafka]

WHOLE_ROUND = "compared the whole table"


def large_zones(count):
    zones = Zones()
    ring = f"ST_ExteriorRing({disc(vertices=20_000)})"
    zones.execute(f"INSERT INTO zones SELECT id, 'first', {ring} FROM generate_series(1, {count}) id")
    return zones


def resident_kib(run):
    return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{run.process.pid}/status").read_text())[1])


def test_an_edit_reads_one_geometry_and_an_idle_job_sends_and_opens_nothing(program):
    topic = Stream(program, has_bucket=True)
    zones = large_zones(8)
    zones.add(*range(100, 300))
    [(size,)] = zones.query("SELECT length(ST_AsEWKB(geom)) FROM zones WHERE id = 1")

    with (
        CountingLine(program) as store,
        DatabaseLine(program, zones) as database,
        BrokerLine(topic.brokers) as broker,
        following(store.program, database.url, broker.option, "--max-delete=100%") as follower,
    ):
        follower.wait_for_log(WHOLE_ROUND)
        before = database.bytes_out
        zones.execute("UPDATE zones SET name = 'second' WHERE id = 3")
        follower.wait_for_log("published the changed rows", 2)
        assert "rows=1 events=1" in follower.log
        assert size < database.bytes_out - before < 2 * size

        follower.wait_for_rounds(3)
        used = lambda: (database.connections, len(broker.connections), store.connections, len(topic.events()))  # noqa: E731
        before, memory = used(), resident_kib(follower.run)
        follower.wait_for_rounds(12)
        assert used() == before
        assert resident_kib(follower.run) < memory + 4_096


@pytest.mark.parametrize("rows", [20_000, 200_000], ids=["small", "at_full_size"])
def test_an_idle_follower_and_an_edit_take_few_bytes(program, rows):
    topic = Stream(program)
    points = (
        f"INSERT INTO zones SELECT id, 'first', ST_SetSRID(ST_MakePoint(id / 1e4, 1), 4326) FROM generate_series(1, {rows}) id"
    )
    with own_zones() as zones, DatabaseLine(program, zones) as database, BrokerLine(topic.brokers) as broker:
        zones.execute(points)
        with following(program, database.url, broker.option) as follower:

            def bytes_for(edit):
                """Returns the bytes from the database and from the broker, until the topic has the event."""
                sent = lambda: len(re.findall(r"changed rows .*events=1\b", follower.log))  # noqa: E731
                sent_before, before = sent(), (database.bytes_out, broker.bytes_out)
                zones.execute(edit)
                wait_until(lambda: sent() == sent_before + 1)
                return database.bytes_out - before[0], broker.bytes_out - before[1]

            def update_a_fifth():
                """Asks the topic, because the log does not count a batch that the loss of the lease has interrupted."""
                records = lambda: sum(end for _, _, end in topic.positions())  # noqa: E731
                before = records()
                zones.execute(f"UPDATE zones SET name = 'bulk' WHERE id <= {rows // 5}")
                wait_until(lambda: records() >= before + rows // 5, 1)
                assert records() == before + rows // 5

            def idle_bytes_a_second():
                start, before = time.monotonic(), database.bytes_out
                time.sleep(4)
                return (database.bytes_out - before) / (time.monotonic() - start)

            follower.wait_for_log(WHOLE_ROUND)
            figures = [idle_bytes_a_second(), bytes_for("UPDATE zones SET name = 'second' WHERE id = 7")]
            update_a_fifth()
            # Once, after 30 s, the follower checks its snapshot against the topic. That can fall into an edit.
            edits = [bytes_for(f"UPDATE zones SET name = 'edit {number}' WHERE id = {rows // 2}") for number in range(9)]
            figures.append(min(edits, key=lambda edit: edit[1]))
            with repeating(lambda: zones.execute("SELECT txid_current()"), 0.25):
                beside_other_commits = idle_bytes_a_second()
            print(figures, beside_other_commits)

    idle, *edits = figures
    assert 0 < idle < 10_000 and beside_other_commits < 10_000
    assert all(from_database < 200_000 and from_broker < 50_000 for from_database, from_broker in edits), edits


def test_a_rewritten_table_is_listed_again_and_no_geometry_is_read(program):
    zones = large_zones(3)
    zones.add(*range(100, 3_000))
    zones.execute("DELETE FROM zones WHERE id BETWEEN 100 AND 1500")
    with DatabaseLine(program, zones) as line, following(program, line.url, "--local=feed") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        batches = follower.log.count("published the changed rows")

        zones.execute("VACUUM FULL zones")
        zones.execute("DELETE FROM zones WHERE id = 2000")

        follower.wait_for_log("published the deletions events=1")
        assert (follower.log.count("published the changed rows"), follower.log.count(WHOLE_ROUND)) == (batches, 1)


class LineWithoutBodies(CountingLine):
    """Delays each upload of a body until it is open. Leases pass."""

    is_open, has_delayed = True, False

    def note(self, data, source):
        if b"/geom/" in data:
            self.has_delayed |= not self.is_open
            wait_until(lambda: self.is_open or self.outage)


def holds_lock(zones):
    of_database = "JOIN pg_database d ON d.oid = database AND datname = current_database()"
    return zones.query(f"SELECT FROM pg_locks {of_database} WHERE relation = 'zones'::regclass")


def test_a_round_that_waits_for_the_bucket_lets_the_ddl_of_users_pass(program):
    Stream(program, has_bucket=True)
    zones = large_zones(1)
    options = ["--memory-budget=4MiB", "--max-body=1MiB", "--inline-limit=2048", "--max-delete=100%"]
    with LineWithoutBodies(program) as store, following(store.program, zones, *options) as follower:
        follower.wait_for_log(WHOLE_ROUND)
        store.is_open = False
        zones.execute("INSERT INTO zones SELECT number, name, geom FROM zones, generate_series(2, 80) number")
        wait_until(lambda: store.has_delayed)
        zones.execute("SET lock_timeout = '20s'; ALTER TABLE zones ADD risk int DEFAULT 3; DELETE FROM zones WHERE id > 2")

        store.is_open = True
        with handling(program) as handler:
            handler.wait_for(zones.region(), follower)


def test_the_server_ends_the_transaction_of_a_follower_that_stands_still(program):
    zones = large_zones(1)
    with DatabaseLine(program, zones) as line, following(program, line.url, "--local=feed") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        stops = []

        def stop_at_the_scan(data, source):
            if b"hashint8" in data and not stops:
                follower.run.process.send_signal(signal.SIGSTOP)
                stops.append(data)

        line.note = stop_at_the_scan
        with other_commits(zones):
            wait_until(lambda: stops)
        assert holds_lock(zones)
        zones.execute("ALTER TABLE zones ADD risk int")

        follower.run.process.send_signal(signal.SIGCONT)
        follower.wait_for_log(WHOLE_ROUND, 2)


def test_a_plain_topic_is_refused(program):
    topic = RoutedTopic(program, {})
    topic.create_plain(topic.name)
    program.run(*command(Zones()), code=2).says("plain topic", "geoclaim snapshot")


class RefusingLeases(Forwarder):
    def do_PUT(self):  # noqa: N802
        if "/leases/" in self.path:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_error(403)
        else:
            self.forward()


def test_a_follower_that_may_write_no_lease_is_refused(program):
    topic = Stream(program, has_bucket=True)
    zones = Zones()
    zones.add(1)
    with StoreProxy(program) as store:
        store.RequestHandlerClass = RefusingLeases
        store.program.run(*command(zones), code=2).says("without a lease")
    assert topic.events() == []


def test_a_recreated_topic_is_filled_again(program):
    topic = Stream(program)
    zones = Zones()
    zones.add(1, 2, 3)
    with following(program, zones, "--max-delete=100%") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        topic.recreate_topic(topic.name)
        follower.wait_for_log(WHOLE_ROUND, 2)
        with handling(program) as handler:
            handler.wait_for(zones.region(), follower)
