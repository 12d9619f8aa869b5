"""Partitions, topics, states and offsets change under a job. Its table ends right, or it says what to do."""

import contextlib
import json
import os
import signal
import threading

import pytest
import shapely
from confluent_kafka import TopicPartition

from counting_proxy import LosingProxy
from program import PATIENCE, wait_until
from regional import SHORT_SESSION, RoutedTopic, feature, upsert
from shard import AREAS, EARLIEST, LATEST, POINTS, Shard

pytestmark = pytest.mark.kafka

STATIC = ["-Xgroup.instance.id=one", "-Xsession.timeout.ms=120000"]
PUBLISH_WHOLE = "publish the whole source and delete missing features"
BEGIN_ANEW = "begin anew, with a new group and without the features that you have"
JOIN_GROUP, END_TXN = 11, 26


@pytest.fixture
def shard(program):
    shard = Shard(program)
    shard.put(range(20), "west")
    return shard


def publish_whole(shard):
    rows = [feature(name, POINTS[area], event=event) for name, (area, event) in shard.source.items()]
    shard.world.publish(rows, "--delete-missing", "--max-delete=100%")


def begin_anew(shard):
    shard.group += "-new"
    shard.table.write_bytes(b"")


def add_partitions(world):
    for _ in range(2):
        world.add_partition(world.name)
    world.renew_producer()


def shrink_topic_while_static_handler_is_away(shard):
    add_partitions(shard.world)
    shard.catch_up(*STATIC)
    shard.world.recreate_topic(shard.world.name)
    shard.world.renew_producer()
    publish_whole(shard)


def test_a_static_handler_that_returns_reads_added_partitions(shard):
    shard.catch_up(*STATIC)
    add_partitions(shard.world)
    with shard.member(*STATIC) as member:
        shard.put(range(40), "west")
        wait_until(lambda: member.has_ended() or shard.rows() == shard.expected(), 0.2)
        member.process.terminate()
        member.end()


def test_a_static_router_that_returns_reads_added_partitions(shard):
    shard.world.route(*STATIC)
    add_partitions(shard.world)
    shard.put(range(40), "west")
    shard.world.route(*STATIC)
    assert shard.world.latest("west") == shard.expected()


def test_a_static_handler_that_returns_to_fewer_partitions_ends(shard):
    shrink_topic_while_static_handler_is_away(shard)
    shard.run(*STATIC, code=1).says(BEGIN_ANEW)


def test_a_static_handler_that_returns_to_fewer_partitions_also_ends_after_a_rebalance(shard):
    shrink_topic_while_static_handler_is_away(shard)
    with shard.member("--until-end", "-v", *STATIC) as returned:
        shard.world.wait_until_said(returned, "assigned")
        with shard.member():
            returned.end(1).says("joining it again", BEGIN_ANEW)


def test_a_running_static_handler_gets_all_of_a_recreated_topic_and_says_that_it_must_start_over(shard):
    add_partitions(shard.world)
    with shard.member(*STATIC) as member:
        wait_until(lambda: shard.rows() == shard.expected(), 0.2)
        # A member that sees its topic missing may exit with 2.
        member.process.send_signal(signal.SIGSTOP)
        shard.world.recreate_topic(shard.world.name)
        shard.world.renew_producer()
        # The new partitions grow beyond the offsets of the group.
        shard.source = {f"f{number}": ("west", "new") for number in range(75)}
        publish_whole(shard)
        member.process.send_signal(signal.SIGCONT)
        wait_until(lambda: member.has_ended() or BEGIN_ANEW in member.output(1), 0.2)
        wait_until(lambda: member.has_ended() or shard.rows() == shard.expected(), 0.2)
        member.process.terminate()
        member.end(1).says(BEGIN_ANEW)


def test_each_group_is_incomplete_until_a_recreated_source_is_published_whole(shard):
    shard.program.run("snapshot")
    shard.catch_up()
    shard.world.recreate_topic(shard.world.name)
    shard.world.renew_producer()
    shard.put(range(20, 23), "west")
    shard.run(code=1).says(BEGIN_ANEW, PUBLISH_WHOLE)
    for options in [[], ["--from-state"], ["--without-group"]]:
        begin_anew(shard)
        shard.run(*options, code=1).says(PUBLISH_WHOLE, BEGIN_ANEW)

    publish_whole(shard)
    begin_anew(shard)
    assert shard.catch_up() >= 23


def test_a_group_that_has_got_nothing_goes_on_after_the_refill_of_its_region(shard):
    world = shard.world
    topic = f"--topic={world.topic_of('west')}"
    world.route()
    world.recreate_topic(world.topic_of("west"))
    shard.group += "-west"
    shard.run(topic, code=1).says("run its router")
    world.route()
    shard.catch_up(topic)


def test_a_group_is_incomplete_after_a_repair_of_its_state(shard):
    shard.catch_up()
    # A retention deletes records that no snapshot has.
    ends = [TopicPartition(shard.world.name, number, end) for number, (end, _) in enumerate(shard.offsets(LATEST))]
    shard.world.delete_records(ends)
    shard.run(code=1).says(PUBLISH_WHOLE)

    del shard.source["f0"]
    publish_whole(shard)
    for _ in range(2):
        shard.run(code=1).says(BEGIN_ANEW)
    begin_anew(shard)
    assert shard.catch_up() == 19


def test_a_new_group_that_is_set_to_the_earliest_offsets_gets_the_snapshot(shard):
    shard.trim()
    shard.put(range(20, 23), "west")
    shard.set_offsets(shard.offsets(EARLIEST))
    assert "ordering rule" not in shard.run().said
    assert shard.rows() == shard.expected()
    assert shard.catch_up() == 0


def test_a_router_waits_for_the_offsets_behind_the_transaction_of_a_crashed_one(program):
    world = RoutedTopic(program, {"west": AREAS["west"]}).create()
    events = [upsert("a", f"e{number}", POINTS["west"]) for number in range(4)]
    with LosingProxy(world.brokers) as proxy, program.start(*world.router(0), *SHORT_SESSION, proxy.option) as crashing:
        world.send(events[0])
        world.wait_for(crashing)
        proxy.keys = [END_TXN]
        world.send(*events[1:])
        wait_until(lambda: proxy.has_cut)
    with program.start(*world.router(1), *SHORT_SESSION) as successor:
        world.wait_for(successor)
        assert "open transaction of a crashed member" in successor.output(1)
    assert [envelope["event_id"] for envelope in world.envelopes("west")] == ["e0", "e1", "e2", "e3"]


def test_a_job_with_an_end_fails_if_its_coordinator_does_not_let_it_join(shard):
    with LosingProxy(shard.world.brokers) as proxy:
        proxy.keys = [JOIN_GROUP]
        shard.run(proxy.option, code=1).says(f"cannot join the group {shard.group}")


@contextlib.contextmanager
def member_in_a_call(shard):
    """Yields a member whose pipe is full, and a function that lets its lines go on to the table."""

    def forward():
        with shard.table.open("ab", buffering=0) as table:
            for line in lines:
                table.write(line)

    reading, writing = os.pipe()
    reader = threading.Thread(target=forward)
    with open(reading, "rb") as lines, open(writing, "wb") as pipe, shard.member(pipe=pipe) as member:
        pipe.close()
        lines.peek(1)
        yield member, reader.start
        member.process.terminate()
        reader.join(PATIENCE)
        member.process.wait(PATIENCE)
        member.said = member.output(1)


@pytest.mark.parametrize("has_successor", [False, True])
def test_a_frozen_member_names_its_feature_only_if_it_has_written_after_a_successor(program, has_successor):
    shard = Shard(program)
    line = shapely.LineString([(1 + number / 20_000, 1) for number in range(10_000)])
    assert len(json.dumps(feature("f0", line))) > 2**17, "the line must fill the pipe"
    shard.world.send(upsert("f0", "first", line))
    shard.source["f0"] = ("west", "first")
    with member_in_a_call(shard) as (frozen, go_on):
        frozen.process.send_signal(signal.SIGSTOP)
        wait_until(lambda: shard.world.working_members() == 0, 0.2)
        shard.put([0], "west")
        if has_successor:
            shard.catch_up()
        frozen.process.send_signal(signal.SIGCONT)
        go_on()
        shard.wait_for(frozen)
        # The successor has written two lines before the late one.
        wait_until(lambda: len(shard.lines()) > 3 * has_successor and shard.rows() == shard.expected(), 0.2)

    assert frozen.process.returncode == 0, frozen.said
    assert ('["f0"]' in frozen.said) == has_successor
    assert shard.rows() == shard.expected()
    assert shard.catch_up() == 0
