"""Jobs create topics at brokers that refuse them, learn of them late, or have other defaults."""

import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import shapely

from counting_proxy import CountingProxy
from program import Program, wait_until
from regional import RoutedTopic, feature, upsert

pytestmark = pytest.mark.kafka

LIST_OFFSETS, METADATA, CREATE_TOPICS, DESCRIBE_CONFIGS = 2, 3, 19, 32
LAG_SECONDS = 4
WEST = {"west": shapely.box(0, 0, 4, 4)}
EAST = {"east": shapely.box(5, 0, 9, 4)}


def kind_of(request):
    return int.from_bytes(request[4:6])


class LaggingProxy(CountingProxy):
    """Lets the answers about a new topic know it up to the first request of one kind, and those of the next seconds not.

    Meanwhile, it asks the broker for a topic with another name.
    """

    def __init__(self, broker, topic, knowing):
        super().__init__(broker)
        self.topic = topic.encode()
        self.name = bytes([len(topic) + 1]) + self.topic
        self.unknown = self.name[:1] + self.topic.upper()
        self.awaited = [CREATE_TOPICS, knowing]
        self.lag_end = None
        self.denials = 0

    def passed(self, frame, is_request):
        if not is_request:
            return frame.replace(self.unknown, self.name)
        if self.awaited:
            if kind_of(frame) == self.awaited[0] and self.topic in frame:
                self.awaited = self.awaited[1:]
        elif kind_of(frame) == METADATA and self.name in frame:
            self.lag_end = self.lag_end or time.monotonic() + LAG_SECONDS
            if time.monotonic() < self.lag_end:
                self.denials += 1
                return frame.replace(self.name, self.unknown)
        return frame


def of_a_file(world, knowing):
    world.store.mkdir()
    with LaggingProxy(world.brokers, world.name, knowing) as proxy:
        world.publish([feature("a", shapely.Point(1, 1))], "--create-topic", proxy.option)
    return proxy, world.name


def of_a_feed(world, knowing):
    world.store.mkdir()
    with (
        LaggingProxy(world.brokers, world.name, knowing) as proxy,
        world.program.start("publish", "-", "--create-topic", proxy.option, stdin=subprocess.PIPE) as feed,
    ):
        feed.process.communicate(json.dumps(feature("a", shapely.Point(1, 1))).encode())
        feed.end()
    return proxy, world.name


def of_dead_letters(world, knowing):
    world.create().send_bytes("a", "no envelope")
    with LaggingProxy(world.brokers, f"{world.name}.dead-letters", knowing) as proxy:
        world.program.run(
            "consume", "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.group}", "--until-end", proxy.option, code=(0, 1)
        )
    return proxy, f"{world.name}.dead-letters"


def of_a_sink(world, knowing):
    world.create().send(upsert("a", "first", shapely.Point(1, 1)))
    output = f"{world.name}.out"
    with LaggingProxy(world.brokers, output, knowing) as proxy:
        options = [f"--sink=kafka:{output}", "--create-topic", f"--group={world.group}", "--until-end", proxy.option]
        world.program.run("consume", "--aoi=0,0,4,4", *options)
    return proxy, output


def of_an_added_area(world, knowing):
    world.create().send(upsert("a", "first", shapely.Point(6, 1)), upsert("b", "first", shapely.Point(1, 1)))
    areas = world.program.folder / "areas.geojson"
    areas.write_bytes(world.file_of(WEST).read_bytes())
    with (
        LaggingProxy(world.brokers, world.topic_of("east"), knowing) as proxy,
        world.program.start(*world.router(areas=areas), proxy.option) as router,
    ):
        wait_until(lambda: router.has_ended() or (world.topic_id(world.topic_of("west")) and world.latest("west")), 0.5)
        os.replace(world.file_of(WEST | EAST), areas)
        wait_until(lambda: router.has_ended() or world.topic_id(world.topic_of("east")), 0.5)
        wait_until(lambda: router.has_ended() or "does not exist" in router.output(1) or world.latest("east"), 0.5)
        assert not router.has_ended() and "does not exist" not in router.output(1), router.output(1)
    return proxy, world.topic_of("east")


# The request for its settings is the last one before a job takes a new topic for known.
CASES = [(job, DESCRIBE_CONFIGS) for job in [of_a_file, of_a_feed, of_dead_letters, of_a_sink, of_an_added_area]]
CASES += [(of_a_file, METADATA), (of_a_sink, LIST_OFFSETS)]


def outlive_lag(folder, job, knowing):
    folder.mkdir()
    world = RoutedTopic(Program(folder), WEST)
    proxy, topic = job(world, knowing)
    assert proxy.denials > 0
    assert [record.key() for record in world.records(topic)] == [b"a"]


@pytest.fixture(scope="module")
def started():
    return {}


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case[0].__name__}-{case[1]}")
def test_a_job_outlives_brokers_that_learn_of_its_new_topic_late(case, started, tmp_path):
    # The cases mostly wait, so the first one runs them all.
    if not started:
        with ThreadPoolExecutor(len(CASES)) as threads:
            started |= {each: threads.submit(outlive_lag, tmp_path / str(number), *each) for number, each in enumerate(CASES)}
    started[case].result()


def test_a_refused_topic_has_the_words_of_the_broker(program):
    world = RoutedTopic(program, WEST).create()
    world.create_plain(f"{world.name}_dead-letters")
    program.run("consume", "--aoi=0,0,4,4", "--sink=copy.gpkg", "--until-end", code=2).says("collides with existing topic")


def test_a_router_takes_a_prepared_topic_with_the_record_size_of_its_source(program):
    world = RoutedTopic(program, WEST)
    for topic in [world.name, world.topic_of("west")]:
        world.create_plain(topic, {"retention.ms": "-1", "max.message.bytes": "1048576"})
    world.create().send(upsert("a", "first", shapely.Point(1, 1)))
    world.route()
    assert world.latest("west") == {"a": "first"}


class PausingProxy(CountingProxy):
    """Calls a function before it passes on the first request for offsets."""

    def __init__(self, broker, meanwhile):
        super().__init__(broker)
        self.pending = [meanwhile]
        self.lock = threading.Lock()

    def passed(self, frame, is_request):
        if is_request and kind_of(frame) == LIST_OFFSETS:
            with self.lock:
                while self.pending:
                    self.pending.pop()()
        return frame


def test_a_sweep_says_to_run_it_again_if_a_router_has_added_a_topic_meanwhile(program):
    world = RoutedTopic(program, WEST).create()
    with PausingProxy(world.brokers, world.route) as proxy:
        refused = program.run("sweep", proxy.option, code=1).says("further topics", "run it again")
    assert "forget" not in refused.said
    program.run("sweep")
