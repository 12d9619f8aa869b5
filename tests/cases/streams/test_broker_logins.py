"""Brokers that refuse logins cost few connections and lines, and a refusal that lasts ends the job."""

import base64
import contextlib
import json
import os
import threading
import time
import uuid

import pytest
import shapely
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from broker_cluster import BrokerCluster
from gates import AREAS, Gate, Pipeline, brokers_option, gates_before
from listener import listening, point
from program import PATIENCE, wait_until
from regional import RoutedTopic, feature

pytestmark = pytest.mark.kafka

# tests/long/brokers has the full size.
IS_FULL = "GEOCLAIM_FULL_BROKERS" in os.environ
BROKERS = int(os.environ.get("GEOCLAIM_TEST_BROKER_COUNT", "3" if IS_FULL else "1"))
REFUSAL_SECONDS = 60 if IS_FULL else 20
JOBS = ["listener", "router", "consumer"]
SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
SASL_AUTHENTICATION_FAILED = 58
SCRAM = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with BrokerCluster(tmp_path_factory.mktemp("cluster"), BROKERS, BROKERS, has_sasl=True) as cluster:
        yield cluster


@pytest.fixture
def world(program, cluster, monkeypatch):
    monkeypatch.setenv("TEST_BROKERS", cluster.address)
    world = RoutedTopic(program, AREAS).create()
    world.route()
    return world


class User:
    """A new user of the cluster, whose password is in a file."""

    def __init__(self, program, cluster):
        self.program, self.cluster, self.name = program, cluster, uuid.uuid4().hex
        self.file = program.folder / "kafka.properties"
        self.option = f"--kafka-config={self.file}"
        self.write("first")
        self.set_at_broker("first")
        self.wait_until_accepted()

    def write(self, password):
        login = f"sasl.mechanism=SCRAM-SHA-256\nsasl.username={self.name}\nsasl.password={password}\n"
        self.file.write_text(f"security.protocol=SASL_PLAINTEXT\n{login}")

    def set_at_broker(self, password):
        change = UserScramCredentialUpsertion(self.name, SCRAM, password.encode())
        self.cluster.admin.alter_user_scram_credentials([change])[self.name].result(PATIENCE)

    def statuses(self):
        """Returns how a new job ends at each broker."""
        inspect = ["inspect", self.option]
        return {
            self.program.run(*inspect, f"--brokers=127.0.0.1:{port}", code=(0, 1, 2)).code for port in self.cluster.sasl_ports
        }

    def wait_until_accepted(self):
        wait_until(lambda: self.statuses() == {0})

    def wait_until_refused(self):
        wait_until(lambda: self.statuses() == {2})


@pytest.fixture
def user(program, cluster, world):
    return User(program, cluster)


def test_refused_logins_cost_few_connections_and_lines_and_lose_nothing(world, cluster, user):
    with contextlib.ExitStack() as stack:
        gates = {job: stack.enter_context(gates_before(cluster.sasl_ports)) for job in JOBS}
        pipeline = Pipeline(world, stack, {job: [user.option, brokers_option(gates[job])] for job in JOBS})
        pipeline.pass_on("before")

        def counts():
            lines = {job: pipeline.runs[job].output(1).count("\n") for job in JOBS}
            return {job: [len(gate.connections) for gate in gates[job]] for job in JOBS}, lines

        user.set_at_broker("another")
        user.wait_until_refused()
        connections_before, lines_before = counts()
        started = time.monotonic()
        for job in JOBS:
            for gate in gates[job]:
                gate.cut()
        world.publish([point("during")])

        def has_lasted():
            """The listener learns the cause from a trial login, which can time out on a busy machine."""
            assert pipeline.listener.put(point("repeated"), {"ce-id": "repeated"}).status == 503
            is_explained = all("invalid credentials" in pipeline.runs[job].output(1) for job in JOBS)
            return is_explained and time.monotonic() - started >= REFUSAL_SECONDS

        wait_until(has_lasted, pause=0)
        connections, lines = counts()
        seconds = time.monotonic() - started

        user.set_at_broker("first")
        for job in JOBS:
            opened = [now - before for now, before in zip(connections[job], connections_before[job], strict=True)]
            logged = lines[job] - lines_before[job]
            print(f"{job}: {opened} connections and {logged} lines in {seconds:.0f} s")
            assert 0 < max(opened) <= 10 * seconds, job
            assert logged <= seconds, pipeline.runs[job].output(1)
        pipeline.pass_on("repeated")
        pipeline.wait_for("during")


def test_jobs_end_after_a_changed_password_and_their_restart_works(program, world, cluster, user):
    if not IS_FULL:
        program.env["GEOCLAIM_TEST_SPEED"] = "30"

    with gates_before(cluster.sasl_ports) as gates:
        options = dict.fromkeys(JOBS, (user.option, brokers_option(gates)))
        with contextlib.ExitStack() as stack:
            pipeline = Pipeline(world, stack, options)
            pipeline.pass_on("before")

            user.set_at_broker("second")
            user.wait_until_refused()
            user.write("second")
            changed = time.monotonic()
            for gate in gates:
                gate.cut()
            world.publish([point("during")])

            for job, run in pipeline.runs.items():
                run.end(2).says("invalid credentials", "only a restart reads a changed secret")
                print(f"{job}: has ended after {time.monotonic() - changed:.0f} s")

        with contextlib.ExitStack() as stack:
            pipeline = Pipeline(world, stack, options)
            pipeline.pass_on("after")
            pipeline.wait_for("during")
            print(f"all work again after {time.monotonic() - changed:.0f} s")


class BusyGate(Gate):
    """Fails the logins of seven seconds: by cutting the handshake, or with the answer of Amazon MSK at its limit."""

    def __init__(self, broker_port, failure):
        super().__init__(broker_port)
        self.failure, self.failed_at = failure, []
        self.refused = set()

    def passed(self, frame, is_request):
        kind = int.from_bytes(frame[4:6])
        if is_request and kind == self.failure and (not self.failed_at or time.monotonic() < self.failed_at[0] + 7):
            self.failed_at.append(time.monotonic())
            if kind == SASL_HANDSHAKE:
                raise ConnectionResetError
            self.refused.add(frame[8:12])
        elif not is_request and frame[4:8] in self.refused:
            self.refused.remove(frame[4:8])
            words = b"[8c1f]: Too many connects"
            answer = frame[4:8] + SASL_AUTHENTICATION_FAILED.to_bytes(2) + len(words).to_bytes(2) + words + bytes(12)
            return len(answer).to_bytes(4) + answer
        return frame


@pytest.mark.parametrize("failure", [SASL_HANDSHAKE, SASL_AUTHENTICATE], ids=["cut-handshake", "too-many-connects"])
def test_a_login_that_fails_for_a_moment_at_the_start_is_an_outage(world, cluster, user, failure):
    with BusyGate(cluster.sasl_ports[0], failure) as gate:
        world.publish([feature("a", shapely.Point(1, 1))], user.option, gate.option)

    assert gate.failed_at
    assert b"a" in [record.key() for record in world.records(world.name)]


def token_for(seconds):
    claims = {"sub": "pod", "iat": time.time() - 1, "exp": time.time() + seconds}
    parts = [base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=").decode() for part in [{"alg": "none"}, claims]]
    return f"{parts[0]}.{parts[1]}.\n"


def token_options(cluster, file):
    properties = [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=OAUTHBEARER",
        f"sasl.oauthbearer.token.endpoint.url={file.as_uri()}",
    ]
    settings = file.with_suffix(".properties")
    settings.write_text("\n".join(properties))
    return [f"--kafka-config={settings}", f"--brokers=127.0.0.1:{cluster.sasl_ports[0]}"]


def test_a_token_file_is_read_again_when_its_first_token_has_expired(program, world, cluster):
    lifetime = 15
    file = program.folder / "token"
    file.write_text(token_for(lifetime))
    has_ended = threading.Event()

    def renew():
        while not has_ended.wait(1):
            file.with_suffix(".new").write_text(token_for(lifetime))
            file.with_suffix(".new").replace(file)

    threading.Thread(target=renew, daemon=True).start()
    with contextlib.ExitStack() as stack:
        stack.callback(has_ended.set)
        gates = stack.enter_context(gates_before(cluster.sasl_ports))
        listener = stack.enter_context(listening(program, token_options(cluster, file)[0], brokers_option(gates)))
        assert listener.put(point("first")).status == 204

        time.sleep(lifetime + 1)
        for gate in gates:
            gate.cut()
        assert listener.put(point("second")).status == 204


def test_a_missing_token_file_is_a_wrong_setting(program, world, cluster):
    options = token_options(cluster, program.folder / "absent")

    program.run("inspect", *options, code=2).says("cannot read a token from file:", "absent")
