"""A topic is deleted and created again under a running job.

librdkafka ignores the new topic if its leader epochs are lower, so each old topic here has had another leader.
"""

import json
import signal
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext, suppress

import pytest
import shapely
from confluent_kafka import TopicPartition

from program import PATIENCE, Program, wait_until
from regional import PARTITIONS, RoutedTopic, feature, upsert
from two_brokers import TwoBrokers

pytestmark = pytest.mark.kafka

WEST = {"west": shapely.box(0, 0, 4, 4)}
HERE = shapely.Point(1, 1)
OLD = [f"old-{number}" for number in range(6)]
NEW = [f"new-{number}" for number in range(12)]
# Seconds between two looks at a topic, each of which needs a new client.
PAUSE = 2
# For so long after its start, librdkafka itself waits for a missing topic.
TRUSTING_SECONDS = 31
GAP_SECONDS = 3
# Longer than a writer waits for the id of its topic, and shorter than the time until it asks again.
STALL_SECONDS = 3


class OldTopic(RoutedTopic):
    """A topic with a state in the cluster of two brokers."""

    def __init__(self, folder, cluster):
        folder.mkdir()
        super().__init__(Program(folder), WEST)
        self.cluster, self.brokers = cluster, cluster.address
        self.program.env["GEOCLAIM_BROKERS"] = self.brokers
        self.renew_producer()
        self.store.mkdir()
        cluster.create_old(self.name)
        self.program.run("snapshot")

    def another(self, suffix):
        self.cluster.create_old(self.name + suffix)
        return self.name + suffix

    def recreate(self, topic):
        self.cluster.recreate(topic)
        self.renew_producer()

    def send_points(self, names):
        self.send(*[upsert(name, name, HERE) for name in names])

    def send_features(self, topic, names):
        for name in names:
            self.send_bytes(name, json.dumps(feature(name, HERE)), topic)

    def keys(self, topic):
        return sorted(record.key().decode() for record in self.records(topic))

    def wait_for_keys(self, topic, names, run):
        """Waits until a topic has each of these keys once, and no other."""
        try:
            wait_until(lambda: run.has_ended() or set(names) <= set(self.keys(topic)), PAUSE)
        except AssertionError as error:
            raise AssertionError(f"{topic} has only {self.keys(topic)}; the job has said: {run.output(1)}") from error
        assert not run.has_ended(), run.output(1)
        assert self.keys(topic) == sorted(names)


def source_of_a_publisher(world):
    source = world.another(".source")
    world.send_features(source, OLD)
    with world.program.start("publish", "--from", source) as run:
        world.wait_for_keys(world.name, OLD, run)
        world.recreate(source)
        world.send_features(source, NEW)
        world.wait_for_keys(world.name, OLD + NEW, run)


def source_of_a_publisher_that_restarts(world):
    source = world.another(".source")
    command = ["publish", "--from", source, "--from-group", world.group, "--until-end"]
    world.send_features(source, OLD)
    world.program.run(*command)
    with world.client() as client:
        offsets = client.committed([TopicPartition(source, number) for number in range(PARTITIONS)], PATIENCE)
    world.recreate(source)
    world.send_features(source, NEW)
    # The last commit of a publisher can arrive when the new topic exists.
    with world.client() as client:
        late = [TopicPartition(source, old.partition, old.offset, old.metadata or "") for old in offsets if old.offset > 0]
        assert late
        client.commit(offsets=late, asynchronous=False)
    world.program.run(*command)
    world.program.run(*command)
    assert world.keys(world.name) == sorted(OLD + NEW)


def target_of_a_publisher(world):
    source = world.another(".source")
    world.send_features(source, OLD)
    with world.program.start("publish", "--from", source) as run:
        world.wait_for_keys(world.name, OLD, run)
        world.recreate(world.name)
        world.send_features(source, NEW)
        world.wait_for_keys(world.name, NEW, run)


def target_of_a_feed(world, first_events=nullcontext):
    with world.program.start("publish", "-", stdin=subprocess.PIPE) as run:

        def feed(names):
            run.process.stdin.write("".join(json.dumps(feature(name, HERE)) + "\n" for name in names).encode())
            run.process.stdin.flush()

        with first_events():
            feed(OLD)
        world.wait_for_keys(world.name, OLD, run)
        time.sleep(TRUSTING_SECONDS)
        world.delete_topic(world.name)
        world.cluster.wait_until_gone(world.name)
        # These events are pending while there is no topic.
        feed(NEW[:6])
        time.sleep(GAP_SECONDS)
        world.cluster.create(world.name)
        feed(NEW[6:])
        world.wait_for_keys(world.name, NEW, run)


def dead_letters(world):
    letters = world.another(".dead-letters")
    with world.program.start("consume", "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.group}") as run:
        world.send_bytes("before", "no envelope")
        world.wait_for_keys(letters, ["before"], run)
        world.recreate(letters)
        world.send_bytes("after", "no envelope")
        world.wait_for_keys(letters, ["after"], run)
        world.wait_for(run)


def output_of_a_sink(world):
    output = world.another(".out")
    world.send_points(OLD)
    with world.program.start("consume", "--aoi=0,0,4,4", f"--sink=kafka:{output}", f"--group={world.group}") as run:
        world.wait_for_keys(output, OLD, run)
        world.recreate(output)
        world.send_points(NEW)
        world.wait_for_keys(output, OLD + NEW, run)
        world.wait_until_said(run, "the output topic was recreated")


def output_of_a_router(world):
    output = world.another(".in.west")
    world.send_points(OLD)
    with world.program.start(*world.router()) as run:
        world.wait_for_keys(output, OLD, run)
        world.recreate(output)
        world.send_points(NEW)
        wait_until(lambda: run.has_ended() or set(world.latest("west")) == set(OLD + NEW), PAUSE)
        assert not run.has_ended(), run.output(1)


def source_of_consumers(world):
    def copied():
        with (
            suppress(sqlite3.Error),
            closing(sqlite3.connect(f"file:{world.program.folder}/copy.gpkg?mode=ro", uri=True)) as file,
        ):
            return {name for (name,) in file.execute("SELECT feature_id FROM features")}

    def all_have(names):
        assert not any(run.has_ended() for run in runs), [run.output(1) for run in runs]
        is_handled = all(f'"{name}"' in handler.output(0) for name in names)
        return is_handled and copied() == set(names) == set(world.latest("west"))

    world.cluster.create(world.topic_of("west"))
    world.send_points(OLD)
    consume = ["consume", "--aoi=0,0,4,4"]
    with (
        world.program.start(*consume, "--sink=stdout:", f"--group={world.name}-handler") as handler,
        world.program.start(*consume, "--sink=copy.gpkg", f"--group={world.name}-copy") as copy,
        world.program.start(*world.router()) as router,
    ):
        runs = [handler, copy, router]
        wait_until(lambda: all_have(OLD), PAUSE)
        world.recreate(world.name)
        world.publish([feature(name, HERE, event=name) for name in NEW], "--resend", "--delete-missing", "--max-delete=100%")
        wait_until(lambda: all_have(NEW), PAUSE)


CASES = [
    source_of_a_publisher,
    source_of_a_publisher_that_restarts,
    target_of_a_publisher,
    target_of_a_feed,
    dead_letters,
    output_of_a_sink,
    output_of_a_router,
    source_of_consumers,
]


def run_case(case, folder, cluster):
    case(OldTopic(folder / case.__name__, cluster))


@pytest.fixture(scope="module")
def started():
    return {}


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.__name__)
def test_a_job_goes_on_with_the_new_topic(case, started, tmp_path):
    # The cases mostly wait, so the first one runs them all.
    if not started:
        with TwoBrokers(tmp_path / "brokers") as cluster, ThreadPoolExecutor(len(CASES)) as threads:
            started |= {each: threads.submit(run_case, each, tmp_path, cluster) for each in CASES}
    started[case].result()


def test_a_feed_goes_on_with_the_new_topic_although_its_first_look_at_the_old_one_has_timed_out(tmp_path):
    @contextmanager
    def stall():
        # The feed shows nothing when it has started. An earlier stall would only delay that start.
        time.sleep(2 * STALL_SECONDS)
        for broker in cluster.processes.values():
            broker.send_signal(signal.SIGSTOP)
        yield
        time.sleep(STALL_SECONDS)
        for broker in cluster.processes.values():
            broker.send_signal(signal.SIGCONT)

    with TwoBrokers(tmp_path / "brokers") as cluster:
        target_of_a_feed(OldTopic(tmp_path / "feed", cluster), stall)
