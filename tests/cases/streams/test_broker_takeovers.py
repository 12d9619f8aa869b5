"""A member joins, stops, crashes or freezes, and another one takes over. tests/long/brokers has the full sizes."""

import contextlib
import itertools
import os
import signal
import threading
import time

import pytest
import shapely

from counting_proxy import CountingProxy, LosingProxy
from places import Bucket
from program import PATIENCE, PROGRAM, Program, wait_until
from regional import SHORT_SESSION, RoutedTopic, upsert
from shard import Shard
from store_proxy import StoreProxy
from traffic import FEATURES, Traffic

pytestmark = pytest.mark.kafka

IS_FULL = "GEOCLAIM_FULL_BROKERS" in os.environ
PRODUCE, JOIN_GROUP, HEARTBEAT, END_TXN, TXN_OFFSET_COMMIT = 0, 11, 12, 26, 28
FETCH, OFFSET_COMMIT = 1, 8
# No test waits so long for the broker to abort a transaction.
LONG_TRANSACTIONS = "-Xtransaction.timeout.ms=900000"
WEST = {"west": shapely.box(0, 0, 4, 4)}


@pytest.fixture
def world(program):
    return RoutedTopic(program, WEST).create()


def partition_counts(world):
    group = world.admin().describe_consumer_groups([world.group])[world.group].result(PATIENCE)
    return [len(member.assignment.topic_partitions) for member in group.members]


def wait_for_members(world, count):
    wait_until(lambda: world.working_members() == count, 0.1)


def test_a_successor_ends_the_transaction_of_a_killed_router(world):
    router = [*world.unnamed_router(), *SHORT_SESSION, LONG_TRANSACTIONS]
    requests = itertools.islice(itertools.cycle([END_TXN, PRODUCE, TXN_OFFSET_COMMIT]), 20 if IS_FULL else 2)
    with world.program.start(*router) as survivor:
        with Traffic(world) as traffic:
            for request in requests:
                with LosingProxy(world.brokers) as proxy, world.program.start(*router, proxy.option) as crashing:
                    wait_for_members(world, 2)
                    traffic.wait_for_routers(survivor, crashing)
                    proxy.keys = [request]
                    wait_until(lambda proxy=proxy: proxy.has_cut, 0.005)
                traffic.wait_for_routers(survivor)
        world.wait_for(survivor)
        assert "open transaction" not in survivor.output(1)
    traffic.check_region()


def test_a_router_that_wakes_after_its_successor_has_begun_routes_nothing_twice(world):
    router = [*world.unnamed_router(), *([] if IS_FULL else SHORT_SESSION), LONG_TRANSACTIONS]
    with (
        LosingProxy(world.brokers) as proxy,
        world.program.start(*router) as survivor,
        world.program.start(*router, proxy.option) as frozen,
    ):
        with Traffic(world) as traffic:
            wait_for_members(world, 2)
            traffic.wait_for_routers(survivor, frozen)
            proxy.keys = [END_TXN]
            wait_until(lambda: proxy.has_cut, 0.005)
            frozen.process.send_signal(signal.SIGSTOP)
            wakes = time.monotonic() + (30 if IS_FULL else 0)
            proxy.keys = []
            traffic.wait_for_routers(survivor)
            time.sleep(max(0, wakes - time.monotonic()))

            frozen.process.send_signal(signal.SIGCONT)
            wait_for_members(world, 2)
            for _ in range(3):
                traffic.wait_for_routers(survivor, frozen)
        world.wait_for(survivor, frozen)
    traffic.check_region()


def test_a_rolling_deploy_and_its_rollback_route_each_event_once(world):
    other = Program(world.program.folder, os.environ.get("TEST_OTHER_PROGRAM", PROGRAM))
    other.env = world.program.env
    with contextlib.ExitStack() as stack:
        routers = []
        with Traffic(world) as traffic:
            for program in [other, other, world.program, world.program, other, other]:
                if len(routers) == 2:
                    routers[0].process.terminate()
                    routers.pop(0).end()
                    traffic.wait_for_routers(*routers)
                routers.append(stack.enter_context(program.start(*world.unnamed_router())))
                wait_for_members(world, len(routers))
                traffic.wait_for_routers(*routers)
        world.wait_for(*routers)
    traffic.check_region()


class RequestCounter(CountingProxy):
    """Counts the requests that do not come with each moment of a member's life."""

    count = 0

    def passed(self, frame, is_request):
        self.count += is_request and int.from_bytes(frame[4:6]) not in (FETCH, HEARTBEAT, OFFSET_COMMIT)
        return frame


def in_bucket(program, areas):
    world = RoutedTopic(program, areas)
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    return world


def requests_of_a_takeover(program, area_count, turns, limit=0):
    """Returns the fewest requests of some takeovers, and stops at the first that is within the limit.

    The router's regular looks at its topics, and their upkeep, fall into more takeovers the slower the machine is.
    """
    areas = {f"r{number}": shapely.box(number, 0, number + 1, 1) for number in range(area_count)}
    world = in_bucket(program, areas)
    # Such a state begins with an epoch, so the regions can remember more than it does.
    world.create_plain(world.name, {"retention.ms": "-1"})
    program.run("snapshot")
    point = shapely.Point(0.5, 0.5)
    world.send(*(upsert(name, "first", area.centroid) for name, area in areas.items()))
    counts = []
    with (
        StoreProxy(program) as store,
        RequestCounter(world.brokers) as broker,
        store.program.start(*world.unnamed_router(), broker.option) as survivor,
    ):
        world.wait_for(survivor)
        for turn in range(turns):
            with program.start(*world.unnamed_router()) as leaving:
                wait_for_members(world, 2)
                before = len(store.requests) + broker.count
                leaving.process.terminate()
                leaving.end()
            world.send(*(upsert(f"f{number}", f"{turn}", point) for number in range(FEATURES)))
            world.wait_for(survivor)
            wait_until(lambda: time.monotonic() - store.requests[-1][0] > 0.5)
            counts.append(len(store.requests) + broker.count - before)
            if counts[-1] <= limit:
                break
    return min(counts)


def test_a_takeover_makes_at_most_three_requests_for_each_area(program):
    few = requests_of_a_takeover(program, 4, turns=3)
    limit = few + 3 * 40
    many = requests_of_a_takeover(program, 44, turns=12, limit=limit)
    print(f"{few} requests with 4 areas, and {many} with 44")
    assert few > 0 and many <= limit


class HoldingStore(StoreProxy):
    """Holds each request while it is closed."""

    def __init__(self, program):
        super().__init__(program)
        self.is_open = threading.Event()
        self.is_open.set()

    def note(self, method, path):
        self.is_open.wait(PATIENCE)


def test_a_router_goes_on_with_its_partitions_while_it_reads_for_the_gained_ones(program):
    world = in_bucket(program, WEST).create()

    with HoldingStore(program) as store, store.program.start(*world.unnamed_router()) as survivor:
        with Traffic(world) as traffic:
            with program.start(*world.unnamed_router()) as leaving:
                wait_for_members(world, 2)
                traffic.wait_for_routers(survivor, leaving)
                store.is_open.clear()
                leaving.process.terminate()
                leaving.end()
            wait_until(lambda: partition_counts(world) == [3], 0.1)
            later = traffic.rounds + 10
            wait_until(lambda: any(it["event_id"].endswith(f"-{later}") for it in world.envelopes("west")), 0.5)
            assert any(at < end - 10 for _, at, end in world.positions()), "the gained partitions have not waited"
            store.is_open.set()
        world.wait_for(survivor)
    traffic.check_region()


def test_a_stopped_handler_does_not_give_up_its_partitions_again_after_a_late_rebalance(program):
    """A commit in the callback of a closing client races with the end of that client, and can abort the process."""
    shard = Shard(program)
    patient = ["-vv", "-Xsession.timeout.ms=30000"]

    reading, writing = os.pipe()
    with open(reading, "rb") as lines, open(writing, "wb") as pipe, shard.member(*patient, pipe=pipe) as slow:
        pipe.close()
        with shard.member() as other:
            wait_for_members(shard.world, 2)
            # The lines do not fit into the pipe, so the member stops polling long before it can end.
            shard.put(range(3000), "west")
            assert lines.peek()
            wait_until(lambda: len(shard.lines()) > 500)
            log_before = slow.output(1)
            slow.process.terminate()
            other.process.terminate()
            # On a slow machine, the member would give up its call before the rebalance.
            deadline = time.monotonic() + 7
            wait_until(lambda: partition_counts(shard.world) == [3] or time.monotonic() > deadline, 0.1)
            rest = lines.read()
            other.end()
        with shard.table.open("ab") as table:
            table.write(rest)
        assert slow.process.wait(PATIENCE) == 0, slow.output(1)
        assert "assigned" in log_before
        assert "revoked" not in slow.output(1).removeprefix(log_before)
    shard.catch_up()


class StrictProxy(CountingProxy):
    """Lets the broker refuse a session below 20 seconds. Notes those that were asked for."""

    def __init__(self, broker, group):
        super().__init__(broker)
        self.group, self.sessions = group.encode(), set()

    def passed(self, frame, is_request):
        if not is_request or int.from_bytes(frame[4:6]) != JOIN_GROUP:
            return frame
        at = frame.index(self.group) + len(self.group)
        session = int.from_bytes(frame[at : at + 4])
        self.sessions.add(session)
        return frame if session >= 20_000 else frame[:at] + (1).to_bytes(4) + frame[at + 4 :]


def test_only_the_default_session_gives_way_if_the_broker_refuses_it(world):
    world.send(upsert("a", "a", shapely.Point(1, 1)))
    handler = ["consume", "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.group}", "--until-end"]
    with StrictProxy(world.brokers, world.group) as proxy:
        world.program.run(*handler, proxy.option, "-Xsession.timeout.ms=10000", code=2).says("group.min.session.timeout.ms")
        proxy.sessions.clear()
        assert [line["id"] for line in world.program.run(*handler, proxy.option).reports] == ["a"]
    assert proxy.sessions == {10_000, 45_000}


def test_the_broker_gets_the_timeout_of_a_transaction(world):
    world.route("-Xtransaction.timeout.ms=999999999", code=2).says("lower transaction.timeout.ms")
    world.route("-Xtransaction.timeout.ms=1000")
    world.send(upsert("a", "a", shapely.Point(1, 1)))
    world.route("-Xtransaction.timeout.ms=20000", "-Xsocket.timeout.ms=30000", "-Xmax.poll.interval.ms=20000")
    assert world.latest("west") == {"a": "a"}
