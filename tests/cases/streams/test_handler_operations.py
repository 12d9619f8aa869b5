"""The acts of the runbook, with `stdout:` as the handler. Its reader upserts and deletes by feature id."""

import contextlib
import http.client
import json
import os
import signal
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from confluent_kafka import Producer

from places import Bucket
from program import wait_until
from regional import feature
from shard import AREAS, EARLIEST, LATEST, POINTS, Shard

pytestmark = pytest.mark.kafka

FOREIGN = "has changed the offset of the group"
UNEXPECTED = "in an unexpected partition"
OTHER_AREAS = "another member of the group"


@pytest.fixture
def shard(program):
    shard = Shard(program)
    shard.put(range(30), "west")
    shard.put(range(30, 40), "east")
    return shard


@pytest.mark.parametrize("copies_labels", [False, True])
def test_a_table_ends_right_after_each_reset_of_its_offsets(shard, copies_labels):
    assert shard.catch_up() == 30
    shard.put(range(5), "west")
    shard.put(range(5, 10), "east")
    shard.set_offsets(shard.offsets(LATEST, copies_labels))
    assert shard.catch_up() == 10

    # A move changes no offset.
    table, offsets = shard.table.read_bytes(), shard.offsets(copies_labels=copies_labels)
    shard.area = "east"
    assert shard.catch_up() == 40
    shard.table.write_bytes(table)
    shard.set_offsets(offsets)
    shard.catch_up()

    shard.put(range(10, 25), "east")
    shard.trim()
    shard.table.write_bytes(b"")
    shard.set_offsets(shard.offsets(EARLIEST, copies_labels))
    shard.catch_up()
    assert shard.catch_up() == 0


def test_a_reset_after_a_kill_in_the_first_batch_skips_nothing(shard):
    with shard.member() as member:
        member.kill_when(lambda: shard.table.stat().st_size)
    shard.put(range(10), None)
    shard.set_offsets(shard.offsets(LATEST))
    shard.run().says(FOREIGN)
    assert shard.rows() == shard.expected()


@pytest.mark.parametrize(("is_commit_stored", "copies_labels"), [(False, False), (True, True)])
def test_a_table_from_before_a_move_is_restored_after_a_kill(shard, is_commit_stored, copies_labels):
    """Until the checkpoints have the first commit after the move, only a reset without labels shows the restore."""

    def is_time_to_kill():
        files = [it for it in shard.world.store.glob("topics/state/*") if "#" not in it.name]
        stored = [json.loads(it.read_bytes() or "{}") for it in files]
        moved = [it for it in stored if it.get("moves") and not it["earlier"]]
        return len(moved) == len(offsets) and not (is_commit_stored and any(it["offset"]["adopted"] for it in moved))

    shard.catch_up()
    table, offsets = shard.table.read_bytes(), shard.offsets(copies_labels=copies_labels)
    shard.area = "east"
    with shard.member() as member:
        member.kill_when(is_time_to_kill)

    shard.table.write_bytes(table)
    shard.set_offsets(offsets)
    assert shard.catch_up() == 40


def test_ten_restarts_and_rebalances_cause_no_resync(shard):
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(shard.member()) for _ in range(2)]
        for turn in range(10):
            shard.wait_for(*members[-2:])
            members[-2].process.send_signal(signal.SIGKILL if turn == 4 else signal.SIGTERM)
            members[-2].end((0, -9))
            shard.put(range(6), "west")
            members.append(stack.enter_context(shard.member()))
        shard.wait_for(*members[-2:])
        assert not any(FOREIGN in it.output(1) or OTHER_AREAS in it.output(1) for it in members)
    assert shard.rows() == shard.expected()
    assert sum(int(it["id"][1:]) >= 6 for it in shard.lines()) == 24


def test_each_added_partition_causes_one_resync(shard):
    def add_partition(numbers):
        shard.world.add_partition(shard.world.name)
        shard.put(numbers, "west")
        shard.world.renew_producer()
        shard.put(numbers, None)

    def deliveries():
        counts = Counter(it["id"] for it in shard.lines())
        return {counts[f"f{it}"] for it in range(30)}

    with shard.member() as one, shard.member() as other:
        shard.wait_for(one, other)
        add_partition(range(30, 60))
        wait_until(lambda: min(deliveries()) > 1 and shard.rows() == shard.expected(), 0.2)
        # A resync that is interrupted begins again.
        shard.put(range(100, 120), "west")
        shard.wait_for(one, other)
        for member in [one, other]:
            member.process.terminate()
            assert UNEXPECTED not in member.end().said
    shard.program.run("snapshot")
    assert shard.catch_up() == 0

    before = deliveries()
    add_partition(range(60, 90))
    assert UNEXPECTED not in shard.run().said
    assert shard.rows() == shard.expected()
    assert deliveries() == {it + 1 for it in before}
    assert shard.catch_up() == 0

    shard.trim()
    shard.group += "-new"
    shard.table.write_bytes(b"")
    assert shard.catch_up() == len(shard.expected())


def test_another_partitioner_gives_one_warning_and_no_resync(shard):
    shard.catch_up()
    shard.world.producer = Producer({"bootstrap.servers": shard.world.brokers})
    shard.put(range(20), None)
    assert shard.run().said.count(UNEXPECTED) == 1
    assert (shard.rows(), len(shard.lines())) == (shard.expected(), 50)


def test_members_that_keep_different_areas_are_incomplete_until_one_has_left(shard):
    with shard.member() as west, shard.member(area="east") as east:
        for member in [west, east]:
            shard.world.wait_until_said(member, OTHER_AREAS)
        east.process.terminate()
        east.end(1)
        shard.world.wait_until_said(west, "this consumer is no longer incomplete")
        west.process.terminate()
        west.end()


def test_a_group_that_changes_its_topic_is_incomplete_until_it_begins_anew(shard):
    west, east = (f"--topic={shard.world.topic_of(it)}" for it in AREAS)
    remedy = "begin anew, with a new group and without the features that you have"
    shard.group += "-source"
    shard.catch_up()
    shard.put(range(10), "east")
    shard.trim()
    shard.world.route()
    for _ in range(2):
        shard.run(west, code=1).says("has read another topic", remedy)

    shard.group += "-west"
    shard.table.write_bytes(b"")
    assert shard.catch_up(west) == 20
    shard.run(code=1).says(remedy)
    shard.group += "-again"
    shard.run(west)
    shard.area = "east"
    shard.run(east, code=1).says(remedy)


class ReadOnlyProxy(BaseHTTPRequestHandler):
    """Stands in front of the S3 server, and refuses what a client without `PutObject` may not do."""

    def do_GET(self):
        with contextlib.closing(http.client.HTTPConnection(os.environ["AWS_ENDPOINT"].removeprefix("http://"))) as server:
            server.request(self.command, self.path, headers=dict(self.headers))
            answer = server.getresponse()
            self.send_response_only(answer.status)
            for name, value in answer.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.read())

    def do_HEAD(self):
        self.do_GET()

    def do_PUT(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(403)
        self.end_headers()
        self.wfile.write(b"<Error><Code>AccessDenied</Code></Error>")


@contextlib.contextmanager
def read_only(program):
    with ThreadingHTTPServer(("127.0.0.1", 0), ReadOnlyProxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.02]).start()
        program.env["AWS_ENDPOINT"] = f"http://127.0.0.1:{proxy.server_port}"
        try:
            yield
        finally:
            program.env["AWS_ENDPOINT"] = os.environ["AWS_ENDPOINT"]
            proxy.shutdown()


def test_the_offsets_do_not_pass_what_a_refused_checkpoint_records(program):
    shard = Shard(program)
    place = Bucket(program, has_topic=True).writing
    shard.source = {f"f{it}": ("west", "first") for it in range(6)}
    features = [feature(f"f{it}", POINTS["west"], event="first", text="x" * 9_000 * (it < 2)) for it in range(6)]
    shard.world.publish(features, *place, "--create-topic", "--partitions=2", "--inline-limit=4KiB")
    with read_only(program):
        shard.run(*place, "--max-body=6KiB", code=1).says("the next run at once")
        assert len(shard.rows()) == 4
        shard.catch_up(*place)
        assert shard.catch_up(*place) == 0
    assert shard.catch_up(*place) == 0
    with read_only(program):
        shard.area = "east"
        shard.run(*place, code=2).says("its checkpoint cannot be stored")
        shard.area = "west"
        assert shard.catch_up(*place) == 0
