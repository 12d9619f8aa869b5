"""Handlers with their default settings repair a service's table by themselves, after a late call and after a refusal."""

import contextlib
import re
import signal
import threading
import time

import pytest

from counting_proxy import CountingProxy
from places import fetch
from program import wait_until
from shard import AREAS, Shard
from web_service import web_service

pytestmark = pytest.mark.kafka

FEATURES = range(40)
LOOK_SECONDS = 5


class Deployment(Shard):
    """A group whose members call one web service. Each names itself in a header."""

    def __init__(self, program, service, stack):
        super().__init__(program)
        self.service, self.stack = service, stack

    def start(self, name, *options):
        sink = [f"--sink={self.service.url}", f"--sink-header=X-Member: {name}", "--sink-timeout=5m"]
        area = ["--aoi", self.world.file_of({"west": AREAS["west"]})]
        return self.stack.enter_context(
            self.program.start("consume", *sink, *area, f"--group={self.group}", "--metrics=0", *options)
        )

    def rows(self):
        return {name: feature["properties"]["event"] for name, feature in dict(self.service.table).items()}

    def is_right(self):
        return self.rows() == self.expected()

    def is_listed_as_incomplete(self):
        [group] = self.program.run("status", "--report=json").reports[-1]["consumers"]
        return group["lacks_features"]

    def hold_calls(self, name):
        """Returns two events: a call of this member has begun, and its calls may end."""
        has_begun, may_end = threading.Event(), threading.Event()

        def answer(request):
            if request.headers["X-Member"] == name:
                has_begun.set()
                may_end.wait()
            return 204

        self.service.answer = answer
        self.stack.callback(may_end.set)
        return has_begun, may_end

    def overtake(self, name, interrupt):
        """Interrupts a member in a call, whose write lands after the other member has changed each feature again."""
        has_begun, may_end = self.hold_calls(name)
        for _ in range(3):
            self.put(FEATURES, "west")
        wait_until(has_begun.is_set)
        interrupt()
        self.put(FEATURES[::2], "west")
        self.put(FEATURES[1::2], "east")
        wait_until(self.is_right, 0.2)
        return may_end

    def end(self, *members):
        wait_until(lambda: self.is_right() and not any(map(is_incomplete, members)) and not self.is_listed_as_incomplete(), 1)
        if len(members) > 1:
            # Until its next look at the topic, a member answers for the list of a partition that it has given to another.
            time.sleep(2 * LOOK_SECONDS)
        for member in members:
            member.process.terminate()
        for member in members:
            member.end(0)
        assert self.is_right()


def metric(member, series):
    address = wait_until(lambda: re.search(r"metrics are at (\S+)", member.output(1)), 0.2)[1]
    return float(re.search(rf"^{re.escape(series)} (\S+)$", fetch(address).decode(), re.MULTILINE)[1])


def is_incomplete(member):
    return metric(member, "geoclaim_copy_incomplete") > 0


@pytest.fixture
def deployment(program):
    with web_service() as service, contextlib.ExitStack() as stack:
        yield Deployment(program, service, stack)


def start_two(deployment, *options_of_first):
    members = [deployment.start("first", *options_of_first), deployment.start("second")]
    deployment.put(FEATURES, "west")
    deployment.wait_for(*members)
    return members


def late_features(deployment):
    return {request.id for request in deployment.service.requests if "@late-" in request.event.get_id()}


def test_a_member_that_stands_still_with_a_backlog_has_its_features_sent_again(deployment):
    late, other = start_two(deployment)
    may_end = deployment.overtake("first", lambda: late.process.send_signal(signal.SIGSTOP))
    may_end.set()
    wait_until(lambda: not deployment.is_right())
    late.process.send_signal(signal.SIGCONT)
    deployment.end(late, other)

    assert late_features(deployment)
    assert all(f'"{name}"' in late.output(1) for name in late_features(deployment))


def test_a_member_that_has_lost_the_brokers_has_its_features_sent_again(deployment):
    proxy = deployment.stack.enter_context(CountingProxy(deployment.world.brokers))
    late, other = start_two(deployment, proxy.option)
    deployment.overtake("first", lambda: setattr(proxy, "is_down", True)).set()
    wait_until(lambda: not deployment.is_right())
    wait_until(lambda: is_incomplete(late), 0.5)
    # On a busy broker, the owner can find the list before `status` does.
    wait_until(lambda: deployment.is_listed_as_incomplete() or late_features(deployment), 0.5)
    proxy.is_down = False
    deployment.end(late, other)


def test_a_static_member_whose_calls_outlast_a_rebalance_also_lists_those_of_the_partition_that_it_was_to_keep(deployment):
    impatient = ["-Xgroup.instance.id=first", "-Xmax.poll.interval.ms=10000", "--concurrent-calls=64"]
    _, may_end = deployment.hold_calls("first")
    deployment.put(FEATURES, "west")
    late = deployment.start("first", *impatient)
    wait_until(lambda: deployment.service.requests)

    other = deployment.start("second", "-Xmax.poll.interval.ms=10000")
    deployment.put(FEATURES, "west")
    wait_until(deployment.is_right, 0.2)
    may_end.set()
    wait_until(lambda: not deployment.is_right())
    deployment.wait_for(late, other)
    deployment.end(late, other)


def test_a_member_that_stands_still_while_idle_repeats_nothing(deployment):
    idle, other = start_two(deployment)
    # The rebalance at the start can repeat calls.
    before = len(deployment.service.requests)
    idle.process.send_signal(signal.SIGSTOP)
    deployment.put(FEATURES, "west")
    wait_until(deployment.is_right, 0.2)
    idle.process.send_signal(signal.SIGCONT)
    deployment.wait_for(idle, other)
    deployment.end(idle, other)
    assert len(deployment.service.requests) == before + len(FEATURES)


def test_the_list_of_a_late_member_that_is_stopped_waits_for_the_next_takeover(deployment):
    late, other = start_two(deployment)
    deployment.overtake("first", lambda: late.process.send_signal(signal.SIGSTOP)).set()
    wait_until(lambda: not deployment.is_right())
    other.process.terminate()
    other.end(0)
    late.process.terminate()
    late.process.send_signal(signal.SIGCONT)
    # If it joins again before it sees the signal, it finds its own list, and gives that as the cause.
    late.end(1).says("can have overwritten newer changes", "the copy is incomplete")

    assert not deployment.is_right()
    assert deployment.is_listed_as_incomplete()
    deployment.end(deployment.start("third"))


def test_a_running_owner_finds_the_list_of_a_late_member_without_a_rebalance(deployment):
    # Without the brokers, the late member cannot cause a rebalance on its way out.
    proxy = deployment.stack.enter_context(CountingProxy(deployment.world.brokers))
    late, other = start_two(deployment, proxy.option)
    deployment.overtake("first", lambda: setattr(proxy, "is_down", True)).set()
    wait_until(lambda: not deployment.is_right())
    wait_until(lambda: is_incomplete(late), 0.5)

    late.process.terminate()
    late.end(1)

    wait_until(deployment.is_right, 0.5)
    deployment.end(other)
    assert late_features(deployment)


def test_failed_features_delay_no_change_after_a_restart_a_join_or_a_leave(deployment):
    service, refused, blocked = deployment.service, range(1_000, 3_000), set()

    def is_refused(request):
        return int(request.id[1:]) in refused

    def answer(request):
        if is_refused(request):
            time.sleep(0.002)
            return 422
        return 503 if request.headers["X-Member"] in blocked else 204

    def calls_before_change(name, first_request):
        def calls():
            return [request for request in service.requests[first_request:] if request.headers["X-Member"] == name]

        wait_until(lambda: not all(map(is_refused, calls())), 0.2)
        return [*map(is_refused, calls())].index(False)

    def wait_for_summary(member):
        wait_until(lambda: "the retry has failed for" in member.output(1), 0.2)

    service.answer = answer
    deployment.put(refused, "west")
    deployment.start("earlier", "--until-end", "--concurrent-calls=16").end(1)

    deployment.put(FEATURES, "west")
    first = deployment.start("first")
    assert calls_before_change("first", 0) <= 50
    wait_for_summary(first)
    assert "the retry has failed for 2000 of 2000 features" in first.output(1)
    assert first.output(1).count("the retry of the feature") == 5

    # The first member cannot deliver the next changes, so they wait for the second.
    blocked.add("first")
    deployment.put(FEATURES, "west")
    second = deployment.start("second")
    assert calls_before_change("second", 0) <= 50
    wait_for_summary(second)

    first_request = len(service.requests)
    first.process.terminate()
    assert calls_before_change("second", first_request) <= 50


def test_a_running_member_retries_refused_changes_once_and_counts_no_further_dead_letter(deployment):
    member = deployment.start("only")
    deployment.put(FEATURES, "west")
    deployment.wait_for(member)
    service, refused = deployment.service, time.monotonic()
    # The retry of the third feature fails, as in an outage.
    service.answer = lambda _: 400
    deployment.put([0], "east")
    deployment.put([1, 2], "west")
    wait_until(lambda: is_incomplete(member), 0.5)
    deployment.wait_for(member)
    service.answer = lambda request: 503 if request.id == "f2" else 204

    wait_until(lambda: len(service.requests) == len(FEATURES) + 6, 1)
    assert service.requests[-1].time - refused >= 60
    wait_until(
        lambda: [name for name in deployment.source if deployment.rows().get(name) != deployment.expected().get(name)] == ["f2"]
    )
    service.answer = lambda _: 204
    deployment.put([2], "west")
    wait_until(lambda: deployment.is_right() and not is_incomplete(member), 0.5)

    assert len(service.requests) == len(FEATURES) + 7
    wait_until(lambda: "no longer incomplete" in member.output(1))
    assert member.output(1).count('the retry of the feature "f2" has failed') == 1
    assert metric(member, 'geoclaim_consumer_events_total{outcome="dead_lettered"}') == 3
    assert not deployment.is_listed_as_incomplete()

    deployment.end(member)
    assert "warning: this consumer is no longer incomplete" in member.said
    assert "geoclaim redrive lists them" not in member.said
