"""`consume --sink http://` behind a proxy, through deploys of either side, and with slow answers."""

import contextlib
import json
import re
import ssl
import threading
import time
from pathlib import Path

import pytest
from shapely import Point

from nginx import certify, nginx
from program import PATIENCE, wait_until
from regional import RoutedTopic, feature, upsert
from web_service import publish, web_service

INSIDE = Point(1, 1)
CONSUME = ["consume", "--aoi=0,0,4,4"]
LOCAL = [*CONSUME, "--local=feed"]
TIMEOUT = "--sink-timeout=9s"


@pytest.fixture
def service(program):
    with web_service() as service:
        program.env["GEOCLAIM_SINK"] = service.url
        yield service


def wait_while_running(run, condition):
    wait_until(lambda: run.has_ended() or condition())
    assert not run.has_ended(), run.output(1)


def stop(run, code=0):
    run.process.terminate()
    return run.end(code)


@contextlib.contextmanager
def proxy(program, service, directives="proxy_read_timeout 1s;"):
    with nginx(program.folder / "nginx", f"location /data {{ proxy_pass {service.url}; {directives} }}") as url:
        program.env |= {"GEOCLAIM_SINK": url, "SSL_CERT_FILE": "nginx/authority.pem"}
        yield


class LateWrite:
    """The first request for the feature `z` gets no answer, and its write lands as late as the rules allow."""

    def __init__(self, service, is_cut, seconds=4):
        self.service, self.is_cut, self.seconds = service, is_cut, seconds
        self.has_begun, self.has_ended = threading.Event(), threading.Event()
        service.answer = self.answer

    def answer(self, request):
        if request.id != "z" or self.has_begun.is_set():
            return 204
        self.has_begun.set()
        threading.Timer(self.seconds, self.write, [request]).start()
        if not self.is_cut:
            self.has_ended.wait(PATIENCE)
        return None

    def write(self, request):
        # On a busy machine, the service abandons the request rather than break the timeout.
        if time.monotonic() - request.time < self.seconds + 1:
            self.service.table["z"] = request.event.get_data()
        self.has_ended.set()

    def assert_table(self, expected):
        assert self.has_ended.wait(PATIENCE)
        assert self.service.table == expected


@pytest.mark.nginx
def test_with_the_defaults_a_write_after_a_504_overwrites_no_later_change(program, service):
    publish(program, ["z", "a"], level=1)
    source = publish(program, ["z", "a"], level=2)
    late = LateWrite(service, is_cut=False, seconds=18)
    with proxy(program, service):
        run = program.run(*LOCAL, "--until-end")
    late.assert_table(source)
    run.says('the feature "z" may still run', "504")


@pytest.mark.nginx
@pytest.mark.parametrize(("failure", "calls"), [("504", 16), ("502", 16), ("cut", 1), ("cut", 16)])
def test_a_late_write_brings_no_removed_feature_back(program, service, failure, calls):
    publish(program, ["z", "a"])
    source = publish(program, ["a", "b"], "--delete-missing")
    late = LateWrite(service, is_cut=failure != "504")
    with contextlib.nullcontext() if failure == "cut" else proxy(program, service):
        program.run(*LOCAL, "--until-end", TIMEOUT, f"--concurrent-calls={calls}")
    late.assert_table(source)


@pytest.mark.parametrize("ending", ["stop", "end"])
def test_a_job_waits_out_its_doubt_before_the_next_one_begins(program, service, ending):
    publish(program, ["z"], level=1)
    late = LateWrite(service, is_cut=True)
    if ending == "end":
        program.run(*LOCAL, TIMEOUT, "--until-end")
    else:
        with program.start(*LOCAL, TIMEOUT) as run:
            wait_while_running(run, lambda: service.table)
            stop(run)

    source = publish(program, ["z"], level=2)
    program.run(*LOCAL, TIMEOUT, "--until-end")
    late.assert_table(source)


def test_the_doubt_outlasts_a_moved_border(program, service):
    def set_area(centre):
        Path("draft").write_text(json.dumps(feature("area", centre.buffer(2))))
        Path("draft").rename("area.geojson")

    publish(program, ["z"])
    set_area(INSIDE)
    late = LateWrite(service, is_cut=True, seconds=8)
    with program.start("consume", "--local=feed", "--aoi=area.geojson", "--sink-timeout=13s") as run:
        wait_while_running(run, lambda: service.table)
        set_area(Point(20, 20))
        wait_while_running(run, lambda: not service.requests[-1].body)
        stop(run)
    late.assert_table({})


@pytest.mark.kafka
@pytest.mark.nginx
def test_a_rolling_deploy_waits_out_the_doubt(program, service):
    world = RoutedTopic(program, {}).create()
    world.send(upsert("z", "first", INSIDE))
    late = LateWrite(service, is_cut=False, seconds=8)
    member = [*CONSUME, f"--group={world.group}", "--sink-timeout=13s", "--concurrent-calls=16", "-Xheartbeat.interval.ms=300"]
    with proxy(program, service), program.start(*member) as old:
        wait_while_running(old, lambda: service.table)
        with program.start(*member) as new:
            old.process.terminate()
            world.send(upsert("z", "second", INSIDE))
            old.end()
            world.wait_for(new)
            stop(new)
    assert late.has_ended.wait(PATIENCE)
    assert service.table["z"]["properties"] == {"event": "second"}


@pytest.mark.kafka
@pytest.mark.parametrize("is_answered", [True, False], ids=["in_doubt", "open"])
def test_with_the_defaults_a_stop_keeps_its_partitions_until_a_slow_write_has_come(program, service, is_answered):
    world = RoutedTopic(program, {}).create()
    member = [*CONSUME, f"--group={world.group}", "-Xheartbeat.interval.ms=300"]
    late = LateWrite(service, is_cut=is_answered, seconds=26)
    with program.start(*member) as old, contextlib.ExitStack() as stack:
        world.send(upsert("z", "first", INSIDE))
        wait_while_running(old, lambda: service.table if is_answered else late.has_begun.is_set())

        old.process.terminate()
        new = stack.enter_context(program.start(*member))
        world.send(upsert("z", "second", INSIDE))
        old.end()
        world.wait_for(new)
        stop(new)

    assert late.has_ended.wait(PATIENCE)
    assert service.table["z"]["properties"] == {"event": "second"}
    assert not any("@late" in request.event.get_id() for request in service.requests)


def test_a_stop_repeats_no_request_that_is_in_doubt(program, service):
    publish(program, ["z"])
    is_stopped = threading.Event()
    service.answer = lambda _: is_stopped.wait(PATIENCE) and 502

    with program.start(*LOCAL, "--sink-timeout=20s") as run:
        wait_while_running(run, lambda: service.requests)
        run.process.terminate()
        # The source looks for a stop many times in this time.
        time.sleep(3)
        is_stopped.set()
        run.end()

    [request] = service.requests
    assert time.monotonic() - request.time > 19


@pytest.mark.kafka
def test_a_revocation_waits_out_the_doubt(program, service):
    world = RoutedTopic(program, {}).create()
    # Each partition has some of these, so the second member gets some.
    names = [f"f{number}" for number in range(20)]
    cut = set()

    def answer(request):
        is_first = request.id not in cut
        cut.add(request.id)
        return None if is_first else 204

    service.answer = answer
    member = [*CONSUME, f"--group={world.group}", TIMEOUT, "--concurrent-calls=16", "-Xheartbeat.interval.ms=300"]
    with program.start(*member) as old:
        world.wait_for(old)
        begun = time.monotonic()
        world.send(*(upsert(name, "first", INSIDE) for name in names))
        wait_while_running(old, lambda: len(service.table) == len(names))
        with program.start(*member, "--sink-header=X-Member: new") as new:
            wait_while_running(new, lambda: world.working_members() == 2)
            world.send(*(upsert(name, "second", INSIDE) for name in names))
            world.wait_for(old, new)

    later = [request for request in service.requests if request.event.get_id() == "second"]
    assert any(request.headers["X-Member"] for request in later)
    assert min(request.time for request in later) - begun >= 9


def test_other_features_pass_those_in_doubt_and_a_second_signal_ends_the_wait_for_them(program, service):
    cut = [f"cut{number}" for number in range(6)]
    publish(program, cut, level=1)
    publish(program, cut, level=2)
    others = publish(program, [f"other{number}" for number in range(50)] + ["429", "503", "hanging"])
    others |= publish(program, ["429", "503"], level=2)
    del others["hanging"]
    failures = dict.fromkeys(cut) | {"429": 429, "503": 503}
    is_over = threading.Event()
    service.answer = lambda request: is_over.wait(PATIENCE) and 204 if request.id == "hanging" else failures.pop(request.id, 204)

    # More features are in doubt than there are calls, and no wait for them would ever end.
    with program.start(*LOCAL, "--sink-timeout=24h", "--concurrent-calls=4") as run:
        wait_while_running(run, lambda: all(service.table.get(name) == row for name, row in others.items()))
        wait_while_running(run, lambda: set(cut) <= set(service.table))
        run.process.terminate()
        wait_while_running(run, lambda: "again to stop now" in run.output(1))
        # A signal right after the first one counts as its repeat.
        wait_until(lambda: run.process.terminate() or run.has_ended(), 0.5)
        run.end(130)
    is_over.set()
    assert run.said.count("may still run") == 1
    assert [service.table[name]["properties"] for name in cut] == [{"level": 1}] * len(cut)


def test_a_server_that_closes_idle_connections_causes_no_wait(program, service):
    # The server closes only between the steps. A request that crosses the closing would rightly be in doubt.
    service.closes_idle = threading.Event()
    publish(program, ["first"])
    with program.start(*LOCAL, "--sink-timeout=24h", "--concurrent-calls=4") as run:
        for step in range(3):
            source = publish(program, [f"f{step}-{number}" for number in range(20)])
            wait_while_running(run, lambda source=source: {"first", *source} <= set(service.table))
            service.closes_idle.set()
            wait_until(lambda: not service.connections)
            service.closes_idle.clear()
        # A request on a closed connection would be in doubt for a day, and the stop would wait for it.
        stop(run)


@pytest.mark.kafka
def test_a_held_call_holds_up_only_its_feature_and_its_offset(program, service):
    world = RoutedTopic(program, {})
    world.store.mkdir()
    world.publish([feature("before", INSIDE)], "--create-topic", "--partitions=1")
    world.send(upsert("held", "first", INSIDE), upsert("held", "second", INSIDE))
    world.send(*(upsert(f"f{number}", "only", INSIDE) for number in range(1_000)))
    may_end = threading.Event()
    service.answer = lambda request: (request.id != "held" or may_end.wait(PATIENCE)) and 204

    with program.start(*CONSUME, f"--group={world.group}", "--concurrent-calls=16", "--sink-timeout=1h") as run:
        wait_while_running(run, lambda: len(service.table) == 1_001)
        wait_while_running(run, lambda: world.positions()[0][1] > 0)
    assert world.positions() == [(0, 1, 1_003)]
    assert [request.event.get_id() for request in service.requests if request.id == "held"] == ["first"]
    may_end.set()


def test_large_features_get_as_many_calls_as_small_ones(program, service):
    source = publish(program, list("abcdef"), text="x" * 5_000_000)
    all_calls = threading.Barrier(len(source), timeout=PATIENCE)

    def answer(_):
        all_calls.wait()
        return 204

    service.answer = answer
    program.run(*LOCAL, "--until-end", "--concurrent-calls=16", "--sink-timeout=1h")
    assert service.table == source


@pytest.mark.nginx
def test_a_job_outlasts_six_seconds_without_its_route(program, service):
    source = publish(program, ["a"])
    away = program.folder / "away"
    with proxy(program, service, f"if (-f {away}) {{ return 404; }}"):
        away.touch()
        program.run(*LOCAL, code=2).says("it answers 404", "check the URL")
        away.unlink()

        with program.start(*LOCAL) as run:
            wait_while_running(run, lambda: service.table)
            away.touch()
            source |= publish(program, ["b"])
            wait_while_running(run, lambda: "it answers 404" in run.output(1))
            time.sleep(6)
            away.unlink()
            wait_while_running(run, lambda: service.table == source)
            stop(run)


def test_each_answer_that_would_stop_a_job_is_an_outage_after_a_success(program, service):
    statuses = [301, 308, 401, 403, 404, 405, 409, 415]
    failures = {str(status): status for status in statuses}
    service.answer = lambda request: failures.pop(request.id, 204)
    source = publish(program, ["first", *failures])
    with program.start(*LOCAL) as run:
        wait_while_running(run, lambda: service.table == source)
        stop(run)
    assert len(service.requests) == 1 + 2 * len(statuses)


def mount_token(token):
    """Replaces the file `secret/headers` as the kubelet does: by a link to a new folder."""
    folder = Path("secret", f"..{token}")
    folder.mkdir(parents=True)
    (folder / "headers").write_text(f"Authorization: Bearer {token}\n")
    Path("secret/..data_tmp").symlink_to(folder.name)
    Path("secret/..data_tmp").rename("secret/..data")
    if not Path("secret/headers").is_symlink():
        Path("secret/headers").symlink_to("..data/headers")


def test_a_replaced_token_is_read_again_also_before_the_first_request(program, service):
    Path("far.geojsonl").write_text(json.dumps(feature("far", Point(9, 9))))
    program.run("publish", "far.geojsonl", "--local=feed")
    valid = []
    service.answer = lambda request: 204 if request.headers["Authorization"] == f"Bearer {valid[-1]}" else 401
    mount_token("first")

    with program.start(*LOCAL, "--sink-header-file=secret/headers", "--sink-header=X-Other: stays") as run:
        wait_while_running(run, lambda: "waiting for events" in run.output(1))
        valid.append("second")
        mount_token("second")
        source = publish(program, ["a"])
        wait_while_running(run, lambda: service.table == source)

        # This time, the service knows the new token before the file has it.
        valid.append("third")
        source |= publish(program, ["b"])
        wait_while_running(run, lambda: "it answers 401" in run.output(1))
        mount_token("third")
        wait_while_running(run, lambda: service.table == source)
        assert "Bearer" not in stop(run).said
    assert service.requests[-1].headers["X-Other"] == "stays"

    valid.append("fourth")
    publish(program, ["c"])
    program.run(*LOCAL, "--sink-header-file=secret/headers", code=2).says("it answers 401")


def test_the_type_of_a_body_can_be_replaced(program, service):
    publish(program, ["a", "b"])
    source = publish(program, ["b"], "--delete-missing")
    service.answer = lambda request: 204 if request.headers["Content-Type"] in ["application/json", None] else 415
    program.run(*LOCAL, "--until-end", code=2).says("it answers 415", "Content-Type: application/json")

    service.requests.clear()
    program.run(*LOCAL, "--until-end", "--sink-header=Content-Type: application/json")
    assert service.table == source
    assert [request.headers.get_all("Content-Type") for request in service.requests] == [["application/json"]] * 2 + [None]


def test_a_400_before_the_first_success_names_the_likely_settings(program, service):
    source = publish(program, ["early", "good", "late"])
    service.answer = lambda request: 204 if request.id == "good" else 400
    run = program.run(*LOCAL, "--until-end", code=1)
    early, late = re.findall(".*becomes a dead letter.*", run.said)
    assert "host name" in early and "client certificate" in early and "redrive" not in early
    assert "host name" not in late and "publish a corrected one" in late

    service.answer = lambda _: 204
    program.run(*LOCAL, "--until-end")
    assert service.table == source


@pytest.mark.program("openssl")
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_a_server_that_wants_a_client_certificate_gets_that_hint(program, version):
    publish(program, ["a"])
    certify(program.folder)
    program.env["SSL_CERT_FILE"] = "authority.pem"
    with web_service(program.folder) as service:
        service.socket.context.verify_mode = ssl.CERT_REQUIRED
        service.socket.context.maximum_version = version
        with program.start(*LOCAL, f"--sink={service.url}") as run:
            wait_until(lambda: run.has_ended() or "cannot post" in run.output(1))
            assert "if the server wants a client certificate" in run.output(1)
    assert service.requests == []
