"""The coordinator of a group stands still for longer than its clients wait, and then answers."""

import threading
import time

import pytest
import shapely

from counting_proxy import CountingProxy
from program import PATIENCE, wait_until
from regional import SHORT_SESSION, RoutedTopic, static, upsert
from web_service import web_service

pytestmark = pytest.mark.kafka

OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT, SYNC_GROUP, DESCRIBE_GROUPS = 8, 10, 11, 12, 14, 15
TXN_OFFSET_COMMIT = 28
# The answer to a heartbeat, after its header: no throttling, and the error FENCED_INSTANCE_ID.
FENCED_HEARTBEAT = bytes(4) + (82).to_bytes(2)
POINT = shapely.Point(1, 1)
STATIC_MEMBER = [*SHORT_SESSION, *static(0)]
# Twice the session timeout of that member.
STALL_SECONDS = 6


class StallingProxy(CountingProxy):
    """Holds each request about a group whose key is in `held`. Like a stalled broker, it lets no session expire."""

    def __init__(self, world, *held):
        super().__init__(world.brokers)
        self.group = world.group.encode()
        self.has_fenced = False
        self.stalled_connections = set()
        self.hold(*held)

    def passed(self, frame, is_request):
        if not is_request and frame[8:] == FENCED_HEARTBEAT:
            self.has_fenced = True
        if not is_request or self.group not in frame:
            return frame
        key = int.from_bytes(frame[4:6])
        connection = threading.current_thread()
        # A client gives up a stalled connection, and joins on a new one. If its first request to join arrives after that,
        # it is fenced as by another process, which docs/internals/corner-cases.md names as a limit.
        if key == JOIN_GROUP and connection in self.stalled_connections:
            raise ConnectionResetError
        if key in self.held & {OFFSET_COMMIT, HEARTBEAT}:
            self.stalled_connections.add(connection)
        self.seen.append(key)
        wait_until(lambda: key not in self.held)
        if key == JOIN_GROUP:
            session = frame.index(self.group) + len(self.group)
            return frame[:session] + (300_000).to_bytes(4) + frame[session + 4 :]
        return frame

    def hold(self, *keys):
        self.seen = []
        self.held = set(keys)

    def release(self):
        self.held = set()

    def wait_for(self, key, run):
        wait_until(lambda: key in self.seen or run.has_ended())
        assert key in self.seen, run.output(1)

    def __exit__(self, *_):
        self.release()
        super().__exit__()


@pytest.fixture
def world(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 2, 2)}).create()
    world.send(upsert("a", "before", POINT))
    return world


def handler_of(world):
    return ["consume", "--aoi=0,0,2,2", "--sink=stdout:", f"--group={world.group}"]


def stop_after_one_more_event(world, run):
    world.send(upsert("a", "after", POINT))
    world.wait_for(run)
    run.process.terminate()
    return run.end()


def events_of(run):
    return [line["properties"]["event"] for line in run.reports]


def test_a_static_handler_joins_again_after_each_stall(world):
    with StallingProxy(world) as proxy, world.program.start(*handler_of(world), *STATIC_MEMBER, proxy.option) as run:
        for event in ["first", "second"]:
            proxy.wait_for(SYNC_GROUP, run)
            world.wait_for(run)
            proxy.hold(OFFSET_COMMIT)
            world.send(upsert("a", event, POINT))
            proxy.wait_for(OFFSET_COMMIT, run)
            proxy.hold(OFFSET_COMMIT, HEARTBEAT, JOIN_GROUP)
            time.sleep(STALL_SECONDS)
            proxy.release()
        stop_after_one_more_event(world, run)
    # An event whose commit has failed comes again.
    assert list(dict.fromkeys(events_of(run))) == ["before", "first", "second", "after"]


def test_a_static_handler_replaces_a_client_that_its_own_heartbeat_has_fenced(world):
    answered = threading.Event()
    with StallingProxy(world) as proxy, web_service() as service:
        # While this call runs, the member cannot give up its partitions, and goes on with its heartbeats.
        service.answer = lambda _: answered.wait(PATIENCE) and 204
        command = ["consume", "--aoi=0,0,2,2", f"--sink={service.url}", f"--group={world.group}", *STATIC_MEMBER]
        with world.program.start(*command, proxy.option) as run:
            wait_until(lambda: service.requests or run.has_ended())
            proxy.hold(HEARTBEAT)
            time.sleep(STALL_SECONDS)
            proxy.release()
            # The client ignores the answer to a heartbeat once it has begun to join again.
            wait_until(lambda: proxy.has_fenced or run.has_ended())
            answered.set()
            world.wait_until_said(run, "the session in the group has timed out")
            stop_after_one_more_event(world, run)
    assert service.table["a"]["properties"] == {"event": "after"}


def test_a_static_router_repeats_a_transaction_of_its_lost_session(world):
    with StallingProxy(world) as proxy, world.program.start(*world.router(), *STATIC_MEMBER, proxy.option) as run:
        world.wait_for(run)
        proxy.hold(TXN_OFFSET_COMMIT)
        world.send(upsert("a", "during", POINT))
        proxy.wait_for(TXN_OFFSET_COMMIT, run)
        proxy.hold(TXN_OFFSET_COMMIT, HEARTBEAT, JOIN_GROUP)
        time.sleep(STALL_SECONDS)
        # The offsets arrive when the member has a new id.
        proxy.hold(TXN_OFFSET_COMMIT)
        proxy.wait_for(SYNC_GROUP, run)
        proxy.release()
        stop_after_one_more_event(world, run)
    assert [envelope["event_id"] for envelope in world.envelopes("west")] == ["before", "during", "after"]


def test_only_one_of_two_processes_with_the_same_id_goes_on(world):
    command = [*handler_of(world), *static(0)]
    with world.program.start(*command) as first:
        world.wait_for(first)
        with world.program.start(*command) as second:
            wait_until(lambda: first.has_ended() or second.has_ended())
            fenced, other = (first, second) if first.has_ended() else (second, first)
            fenced.end(2).says("give each member its own group.instance.id")
            world.send(upsert("a", "after", POINT))
            world.wait_for(other)
            assert '"after"' in other.output(0)


def test_a_member_outlives_a_question_whose_coordinator_is_found_too_late(world):
    command = [*handler_of(world), *static(0), "-vv"]
    with StallingProxy(world, SYNC_GROUP) as proxy, world.program.start(*command, proxy.option) as run:
        # A static member asks for the owners of the partitions after its first assignment.
        proxy.wait_for(SYNC_GROUP, run)
        proxy.hold(FIND_COORDINATOR)
        world.wait_until_said(run, "ask for the members of the group")
        proxy.release()
        proxy.wait_for(DESCRIBE_GROUPS, run)
        assert events_of(stop_after_one_more_event(world, run)) == ["before", "after"]


def test_the_status_fails_if_the_coordinator_of_a_group_is_not_found(world):
    world.program.run(*handler_of(world), "--until-end")
    with StallingProxy(world, FIND_COORDINATOR) as proxy:
        world.program.run("status", proxy.option, code=1).says("Timed out")


def test_the_status_fails_if_the_coordinator_of_a_running_group_is_not_found(world):
    with world.program.start(*handler_of(world)) as run, StallingProxy(world, FIND_COORDINATOR) as proxy:
        world.wait_for(run)
        world.program.run("status", proxy.option, code=1).says("cannot list the groups of each broker", "Timed out")
