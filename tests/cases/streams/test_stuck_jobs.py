"""A job says for how long it has been stuck. That takes 30 seconds, so all jobs wait side by side."""

import contextlib
import re
import subprocess
import threading
from urllib.error import HTTPError

import pytest
import shapely
from confluent_kafka import OFFSET_END, TopicPartition

from copies import PostGis
from counting_proxy import CountingProxy
from places import Bucket, fetch
from program import PATIENCE, wait_until
from regional import RARE_FETCHES, RoutedTopic, feature, upsert
from store_proxy import StoreProxy
from web_service import web_service


class WatchedJob:
    def __init__(self, run):
        self.run = run
        self.url = self.wait_for(r"metrics are at (\S+)/metrics")[1]
        wait_until(lambda: self.probe("readyz") == 200, 0.2)

    def wait_for(self, pattern):
        def found():
            assert not self.run.has_ended(), self.run.output(1)
            return re.search(pattern, self.run.output(1))

        return wait_until(found, 0.2)

    def probe(self, route):
        try:
            fetch(f"{self.url}/{route}")
        except HTTPError as error:
            return error.code
        return 200

    def stalled_seconds(self):
        metrics = fetch(f"{self.url}/metrics").decode()
        return float(re.search(r"^geoclaim_consumer_stalled_seconds (.+)", metrics, re.MULTILINE)[1])


@contextlib.contextmanager
def locked(database):
    locks = "pg_locks WHERE relation = 'features'::regclass AND mode = 'AccessExclusiveLock' AND granted"
    locks += " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
    with subprocess.Popen(database.psql("BEGIN; LOCK features; SELECT pg_sleep(1200)"), stderr=subprocess.DEVNULL):
        [(holder,)] = wait_until(lambda: database.query(f"SELECT pid FROM {locks}"))
        try:
            yield
        finally:
            database.execute(f"SELECT pg_terminate_backend({holder})")


@pytest.mark.kafka
@pytest.mark.postgis
def test_a_stuck_job_names_what_it_waits_for_and_stays_alive_and_an_idle_or_slow_one_is_not_stuck(program):
    world = RoutedTopic(program, {})
    world.store.mkdir()
    world.publish([feature("first", shapely.Point(1, 1))], "--create-topic", "--partitions=1")
    database = PostGis(has_extension=True)
    is_over = threading.Event()

    def answer(request):
        if request.id == "hanging":
            is_over.wait(PATIENCE)
        elif request.id.startswith("slow"):
            is_over.wait(1)
        return 503 if request.id == "failing" and not is_over.is_set() else 200

    with CountingProxy(world.brokers) as proxy, web_service() as service, contextlib.ExitStack() as stack:
        stack.callback(is_over.set)
        service.answer = answer
        calls = [f"--sink={service.url}", "--concurrent-calls=2", "--sink-timeout=4m"]

        def start(group, *options):
            command = ["consume", f"--group={world.name}-{group}", "--metrics=0", *RARE_FETCHES, *options]
            # On a busy machine, a lost session would end the wait.
            command.append("-Xsession.timeout.ms=120000")
            return WatchedJob(stack.enter_context(program.start(*command)))

        # One of the two gets no partition.
        healthy = [start("idle", "--aoi=20,0,24,4", "--sink=stdout:") for _ in range(2)]
        healthy.append(start("slow", "--aoi=50,0,54,4", *calls))
        stuck = {
            'the feature "hanging" waits for the sink': start("hanging", "--aoi=30,0,34,4", *calls),
            'the feature "failing" waits for the sink: .*503': start("failing", "--aoi=40,0,44,4", *calls),
            'the feature "rhine" waits for the sink': start("lock", "--aoi=0,0,4,4", f"--sink={database}"),
            'the feature "elbe" waits for its body': start("body", "--aoi=5,0,9,4", "--sink=stdout:", "--fresh-window=1h"),
            "the job waits for .*the brokers": start("cut", "--aoi=20,0,24,4", "--sink=cut.gpkg", proxy.option),
        }
        wait_until(lambda: database.query("SELECT 1 FROM features"))
        elbe = upsert("elbe", "late", shapely.Point(6, 1))
        envelope = world.stored(elbe)
        body = world.store / envelope["body_key"]
        hidden = body.rename(program.folder / "hidden")

        with locked(database):
            world.send(*[upsert(f"slow{number}", "old", shapely.Point(51, 1)) for number in range(400)], timestamp=1)
            proxy.is_down = True
            for name, east in [("hanging", 31), ("failing", 41)]:
                world.send(*[upsert(key, key, shapely.Point(east, 1)) for key in [f"before-{name}", name, f"after-{name}"]])
            world.send(upsert("rhine", "blocked", shapely.Point(1, 1)), envelope)
            program.run("inspect", "--feature=rhine", f"--sink={database}").says("verdict for rhine: unknown", "a lock")
            for cause, job in stuck.items():
                job.wait_for(rf"stalled for \d+ s: {cause}")
                wait_until(lambda job=job: job.stalled_seconds() >= 30 and job.probe("readyz") == 503, 0.2)
                assert job.probe("healthz") == 200
            wait_until(lambda: all(job.stalled_seconds() == 0 for job in healthy))
            assert "slow0" in service.table and 'the feature "slow' not in healthy[-1].run.output(1)

        is_over.set()
        proxy.is_down = False
        hidden.rename(body)
        wait_until(lambda: all(job.stalled_seconds() == 0 and job.probe("readyz") == 200 for job in stuck.values()), 0.5)
        wait_until(lambda: database.query("SELECT 1 FROM features WHERE feature_id = 'rhine'"))


class PartlyFailingStore(StoreProxy):
    """Answers requests for manifests, but closes the connection for each part with features."""

    is_failing = True

    def note(self, method, path):
        if self.is_failing and "/features-" in path:
            raise ConnectionAbortedError

    def handle_error(self, *_):
        pass


@pytest.mark.kafka
def test_a_load_that_fails_again_and_again_is_stuck(program):
    world = RoutedTopic(program, {})
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    world.publish([feature("first", shapely.Point(1, 1))], "--create-topic", "--partitions=1")
    program.run("snapshot")
    world.delete_records([TopicPartition(world.name, 0, OFFSET_END)])
    consume = ["consume", "--aoi=0,0,4,4", *RARE_FETCHES]
    with (
        PartlyFailingStore(program) as store,
        store.program.start(*consume, "--sink=copy.gpkg", f"--group={world.name}-copy") as copy,
        store.program.start(*consume, "--sink=stdout:", f"--group={world.name}-handler") as handler,
    ):
        world.wait_until_said(copy, "stalled for")
        world.wait_until_said(handler, "stalled for")
        store.is_failing = False
        wait_until(lambda: '"first"' in handler.output(0))
