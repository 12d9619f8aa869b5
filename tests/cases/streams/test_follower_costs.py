"""What `publish --follow` costs its servers, and what it does when they stall or refuse it."""

import re
import signal
from pathlib import Path

import pytest

from followed_table import CountingLine, Zones, command, disc, following, handling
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
        CountingLine(program, zones) as database,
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


class LineWithoutBodies(CountingLine):
    """Delays each upload of a body until it is open. Leases pass."""

    is_open = True

    def note(self, data, source):
        if b"/geom/" in data:
            wait_until(lambda: self.is_open or self.outage)


def holds_lock(zones):
    of_database = "JOIN pg_database d ON d.oid = database AND datname = current_database()"
    return zones.query(f"SELECT FROM pg_locks {of_database} WHERE relation = 'zones'::regclass")


def test_a_stalled_round_lets_the_ddl_of_users_pass(program):
    Stream(program, has_bucket=True)
    zones = large_zones(1)
    options = ["--memory-budget=4MiB", "--max-body=1MiB", "--inline-limit=2048", "--max-delete=100%"]
    with LineWithoutBodies(program) as store, following(store.program, zones, *options) as follower:
        follower.wait_for_log(WHOLE_ROUND)
        store.is_open = False
        zones.execute("INSERT INTO zones SELECT number, name, geom FROM zones, generate_series(2, 80) number")
        follower.wait_for_log("the round has failed")
        assert "no row has moved for 30 s" in follower.log
        zones.execute("ALTER TABLE zones ADD risk int DEFAULT 3; DELETE FROM zones WHERE id > 2")

        store.is_open = True
        with handling(program) as handler:
            handler.wait_for(zones.region(), follower)


def test_the_server_ends_the_transaction_of_a_follower_that_stands_still(program):
    zones = large_zones(1)
    with following(program, zones, "--local=feed") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        with zones.transaction("LOCK zones"):
            wait_until(lambda: holds_lock(zones) == [(), ()])
            follower.run.process.send_signal(signal.SIGSTOP)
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
