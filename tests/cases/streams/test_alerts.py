"""A real Prometheus scrapes consumers, publishers and the example `service`, and evaluates the shipped alerts.

Each case has its own topic. The cases wait for about two minutes, so they all run side by side.
"""

import contextlib
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.error import HTTPError

import pytest
import shapely
from confluent_kafka import OFFSET_END, TopicPartition

from copies import PostGis
from dataset import Dataset, lake
from followed_table import Zones, command
from listener import Listener, StoreLine
from places import Bucket, Directory, fetch
from program import PROGRAM, Program, wait_until
from prometheus import INTERVAL, alert_names, panel_queries, prometheus_in, shortened
from regional import PARTITIONS, RARE_FETCHES, RoutedTopic, feature, upsert

pytestmark = [pytest.mark.kafka, pytest.mark.prometheus]

AREA = "0,40,10,50"
HERE = shapely.Point(8, 47)
# Seconds for which an alert must keep firing.
LASTS = 10
# Seconds after which the cause of an alert about single events comes again.
REPEATS = 5
PUBLISHER_PANEL = "Published events by outcome"
FOLLOWER_PANEL = "Followed tables: age of the last complete round"
# Makes each write to the table fail as in an outage.
REFUSAL = """
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE too_many_connections; END';
    CREATE TRIGGER refuse BEFORE INSERT OR UPDATE ON west EXECUTE FUNCTION refuse()"""


class Member:
    """A process that Prometheus scrapes."""

    def __init__(self, region, number, run, readiness):
        self.prometheus, self.run, self.readiness = region.prometheus, run, readiness
        self.instance = f"{region.name}-{number}"
        self.address = wait_until(self.printed_address, 0.2)[1]
        self.prometheus.scrape(self.instance, self.address)

    def printed_address(self):
        assert not self.run.has_ended(), self.run.output(1)
        return re.search(r"(?:listening on |metrics are at http://)([\d.:]+)[\n/]", self.run.output(0) + self.run.output(1))

    def is_ready(self):
        assert not self.run.has_ended(), self.run.output(1)
        try:
            return fetch(f"http://{self.address}/{self.readiness}") is not None
        except HTTPError:
            return False

    def values(self, metric, labels=""):
        return self.prometheus.values(f'{metric}{{instance="{self.instance}",{labels}}}')

    def stop(self, code=0):
        """Ends the process, which also leaves the targets, as with any discovery of services."""
        self.prometheus.scrape(self.instance, None)
        self.run.process.terminate()
        self.run.end(code)


class Region(RoutedTopic):
    """A topic with a bucket, and the program as its consumer."""

    # Each scrape has this metric.
    METRIC = "geoclaim_copy_incomplete"

    def __init__(self, program, prometheus, stack):
        super().__init__(program, {})
        self.prometheus, self.stack = prometheus, stack
        self.group = f"{self.name}-west"
        self.selector = f'instance=~"{self.name}-.*"'
        self.database = None
        program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]

    def create(self):
        self.publish([feature("first", HERE)], "--create-topic", f"--partitions={PARTITIONS}")

    def start(self, *args, number=0):
        run = self.stack.enter_context(self.program.start(*args, "--metrics=0"))
        return Member(self, number, run, "readyz")

    def handler(self, group, *options):
        return self.start("consume", f"--aoi={AREA}", "--sink=stdout:", f"--group={group}", *RARE_FETCHES, *options)

    def start_shard(self, number):
        sink = [f"--sink={self.database}", "--layer=west"]
        return self.start("consume", f"--aoi={AREA}", *sink, f"--group={self.group}", *RARE_FETCHES, number=number)

    def shard(self, number=0):
        """Starts a member that fills the table `west`, and waits until it is ready."""
        self.database = self.database or PostGis(has_extension=True)
        member = self.start_shard(number)
        wait_until(member.is_ready, 0.5)
        return member

    def wait_for_row(self, name):
        wait_until(lambda: self.database.query(f"SELECT 1 FROM west WHERE feature_id = '{name}'"), 1)

    @contextlib.contextmanager
    def outage_with_backlog(self):
        """The waiting events are old."""
        self.database.execute(REFUSAL)
        self.send(*[upsert(f"waiting-{number}", f"old-{number}", HERE) for number in range(30)], timestamp=1)
        yield
        self.database.execute("DROP TRIGGER refuse ON west")

    def firing(self):
        found = self.prometheus.result("query", query=f'ALERTS{{alertstate="firing",{self.selector}}}')
        return {series["metric"]["alertname"] for series in found}

    def fired_since(self, start):
        found = self.prometheus.history(f'ALERTS{{alertstate="firing",{self.selector}}}', start)
        return {series["metric"]["alertname"] for series in found}

    def wait_for_alerts(self, names, repeat=lambda: None, pause=REPEATS, lapse=None):
        """Waits until the alerts fire, and checks that they keep firing.

        `repeat` is called in the meantime. `lapse` is a query for the times at which that was too slow to be their cause.
        """
        since = {}
        # On a busy machine, a scrape can fail. That ends each alert about a gauge.
        reasons = f"up{{{self.selector}}} == 0" + (f" or {lapse}" if lapse else "")

        def have_lasted():
            repeat()
            now, firing = time.time(), self.firing()
            if ended := since.keys() - firing:
                assert self.prometheus.history(reasons, min(since.values())), f"{ended} has ended"
                since.clear()
            for name in names & firing:
                since.setdefault(name, now)
            return since.keys() == names and now - max(since.values()) >= LASTS

        with self.explained():
            wait_until(have_lasted, pause)

    def wait_for_silence(self):
        """Waits until no alert fires or is about to, although Prometheus has the metrics."""
        query = f"{self.METRIC}{{{self.selector}}} unless on () ALERTS{{{self.selector}}}"
        with self.explained():
            wait_until(lambda: self.prometheus.values(query), INTERVAL)

    def wait_until_quiet(self, member):
        """Waits until a member has finished nothing for so long that a lag would fire `GeoclaimStuck`."""
        seconds = shortened(300)
        rate = f'sum(rate(geoclaim_consumer_events_total{{instance="{member.instance}"}}[{seconds}s]))'
        query = f"max_over_time({rate}[{seconds + 3 * INTERVAL}s:{INTERVAL}s]) == 0"
        wait_until(lambda: self.prometheus.values(query), INTERVAL)

    @contextlib.contextmanager
    def explained(self):
        try:
            yield
        except AssertionError as error:
            error.add_note(f"firing: {self.firing()}; have fired: {self.fired_since(self.prometheus.started)}")
            raise


class EmbeddedRegion(Region):
    """The example `service` is the consumer."""

    def start_shard(self, number):
        service = Program(self.program.folder, Path(PROGRAM).parent / "examples/service")
        service.env = self.program.env | {"POSTGIS": str(self.database)}
        run = self.stack.enter_context(service.start("run", "127.0.0.1:0", f"west={AREA}"))
        return Member(self, number, run, "health")


class PublishedRegion(Region):
    """Prometheus scrapes a publisher."""

    METRIC = "geoclaim_publisher_events_total"


def an_outage_of_the_sink(region):
    """Also fills each panel of a consumer: it has retries, and a body to fetch before and after."""
    alerts = {"GeoclaimStalled", "GeoclaimStuck", "GeoclaimLate", "GeoclaimRetrying"}
    region.create()
    member = region.shard()
    region.publish([feature("lake", lake()["geom"])], "--inline-limit=2048")
    region.wait_for_row("lake")
    region.wait_for_silence()

    with region.outage_with_backlog():
        region.wait_for_alerts(alerts)
        assert not member.is_ready()
    region.publish([feature("lake", lake(500)["geom"])], "--inline-limit=2048")
    region.wait_for_silence()
    assert member.is_ready()

    queries = list(panel_queries(member.instance))
    assert [title for title, _ in queries[:2]] == ["Incomplete", "Stuck"]
    empty = [title for title, query in queries if not region.prometheus.history(query, region.prometheus.started)]
    assert empty == [PUBLISHER_PANEL, FOLLOWER_PANEL]
    return alerts


def bad_events(region):
    alerts = {"GeoclaimRejected", "GeoclaimDeadLetters", "GeoclaimCopyIncomplete"}
    region.create()
    member = region.shard()
    region.wait_for_silence()

    region.database.execute("ALTER TABLE west ADD CHECK (NOT properties ? 'unwanted')")

    def send_bad_events():
        region.send(upsert("bad", f"bad-{time.time_ns()}", HERE, geojson=feature("bad", HERE, unwanted=True)))
        region.send_bytes("bad", "no envelope")

    region.wait_for_alerts(alerts, send_bad_events)
    assert member.is_ready()

    region.send(upsert("bad", "corrected", HERE))
    region.wait_for_silence()
    return alerts


def a_rolling_deploy(region):
    region.create()
    first = region.shard()
    region.wait_for_row("first")

    # The first member loses partitions that have a lag.
    with region.outage_with_backlog():
        wait_until(lambda: sum(lag > 1 for lag in first.values("geoclaim_consumer_lag_records")) == PARTITIONS, INTERVAL)
        second = region.start_shard(1)
        wait_until(lambda: b'change="revoked"' in fetch(f"http://{first.address}/metrics"), 0.5)
    region.wait_for(first.run, second.run)
    with region.explained():
        wait_until(lambda: first.values("geoclaim_consumer_lag_records") == [0] * PARTITIONS, INTERVAL)
    region.wait_for_silence()

    began, old = time.time(), [second, region.shard(2), first]
    for number, member in enumerate(old, len(old)):
        if member is first:
            region.wait_until_quiet(first)
        region.shard(number)
        wait_until(lambda: region.working_members() == PARTITIONS, 1)
        member.stop()
    region.send(upsert("last", "last", HERE))
    region.wait_for_row("last")
    region.wait_for_silence()
    assert region.fired_since(began) == set()
    return None


def a_recreated_topic(region):
    """Only a person can close this gap of a handler, so the job sets its gauge once."""
    alerts = {"GeoclaimCopyIncomplete"}
    region.create()
    region.program.run("consume", f"--aoi={AREA}", "--sink=stdout:", f"--group={region.group}", "--until-end")
    region.recreate_topic(region.name)
    region.publish([feature("second", HERE)], "--resend", "--delete-missing", "--max-delete=100%")

    member = region.handler(region.group)
    region.wait_for_alerts(alerts)
    member.stop(code=1)

    region.handler(f"{region.name}-anew")
    region.wait_for_silence()
    return alerts


def expired_records(region):
    """The consumer counts them as it starts, before Prometheus has seen its counter at 0."""
    alerts = {"GeoclaimRecordsExpired"}
    region.create_plain(region.name)
    region.send(*[upsert(f"read-{number}", f"read-{number}", HERE) for number in range(9)])
    region.program.run("consume", f"--aoi={AREA}", "--sink=stdout:", f"--group={region.group}", "--until-end")
    region.send(*[upsert(f"lost-{number}", f"lost-{number}", HERE) for number in range(9)])
    region.delete_records([TopicPartition(region.name, number, OFFSET_END) for number in range(PARTITIONS)])

    member = region.handler(region.group, "--accept-expired")
    region.prometheus.scrape(member.instance, None)
    wait_until(lambda: re.search(rb"\ngeoclaim_consumer_expired_total [1-9]", fetch(f"http://{member.address}/metrics")), 0.5)
    region.prometheus.scrape(member.instance, member.address)
    region.wait_for_alerts(alerts)
    wait_until(lambda: not region.firing(), INTERVAL)
    return alerts


def a_crash(region):
    alerts = {"GeoclaimDown"}
    region.create()
    member = region.handler(region.group)
    region.wait_for_silence()

    member.run.process.kill()
    region.wait_for_alerts(alerts)

    region.handler(region.group)
    region.wait_for_silence()
    return alerts


def a_member_that_keeps_restarting(region):
    alerts = {"GeoclaimRebalancing"}
    region.create()
    region.handler(region.group)
    region.wait_for_silence()

    def come_and_go():
        command = ["consume", f"--aoi={AREA}", "--sink=stdout:", f"--group={region.group}", *RARE_FETCHES]
        with region.program.start(*command) as run:
            wait_until(lambda: region.working_members() == 2, 0.5)
            run.process.terminate()
            run.end()

    # On a busy machine, a restart can take so long that the group no longer rebalances too often.
    assigned = f'geoclaim_consumer_rebalances_total{{change="assigned",{region.selector}}}'
    region.wait_for_alerts(alerts, come_and_go, pause=1, lapse=f"increase({assigned}[{shortened(900)}s]) <= 7")
    region.wait_for_silence()
    return alerts


def a_pull_that_fails(region):
    alerts = {"GeoclaimCopyIncomplete"}
    dataset = Dataset(Program(region.program.folder), Directory(region.program.folder / "store"))
    dataset.push()
    region.program = dataset.program
    region.start("pull", "copy.gpkg", *dataset.place.reading, "--follow", "--interval=2s")
    region.wait_for_silence()

    pointer = dataset.place.releases / "latest.json"
    right = pointer.read_bytes()
    pointer.write_text("damaged")
    region.wait_for_alerts(alerts)

    pointer.write_bytes(right)
    region.wait_for_silence()
    return alerts


def a_listener_without_its_store(region):
    alerts = {"GeoclaimPublishFailed"}
    region.create()
    store = region.stack.enter_context(StoreLine(region.program))
    region.program = store.program
    member = region.start("publish", "--listen=0", "--listen-timeout=10s", "--inline-limit=2048")
    listener = Listener(member.run, region.stack)

    listener.put(feature("invalid", shapely.Point(8, 947))).is_problem(422)
    wait_until(lambda: member.values(region.METRIC, 'outcome="rejected"') == [1], INTERVAL)
    region.wait_for_silence()
    assert region.fired_since(region.prometheus.started) == set()

    large = feature("lake", lake()["geom"])
    with store.away("cut"):
        region.wait_for_alerts(alerts, lambda: listener.put(large).is_problem(503))
        assert member.is_ready()
    listener.put_until_durable(large, "repeat")
    region.wait_for_silence()

    [query] = [query for title, query in panel_queries(member.instance) if title == PUBLISHER_PANEL]
    shown = region.prometheus.history(query, region.prometheus.started)
    assert {series["metric"]["outcome"] for series in shown} == {"inline", "stored", "rejected", "failed"}
    risen = region.prometheus.history(f"{query} > 0", region.prometheus.started)
    assert "failed" in {series["metric"]["outcome"] for series in risen}

    # Whether the retries last long enough for their own alert depends on the speed of the machine.
    return alerts | (region.fired_since(region.prometheus.started) & {"GeoclaimRetrying"})


def a_publisher_from_a_topic(region):
    """It reads a topic as a consumer does, but no alert about consumers may take it for one."""
    source = f"{region.name}-source"
    region.create()
    region.create_plain(source)
    publisher = region.start("publish", f"--from={source}", *RARE_FETCHES)
    wait_until(publisher.is_ready, 0.5)
    region.send_bytes("ferry", json.dumps(feature("ferry", HERE)), source)
    wait_until(lambda: publisher.values(region.METRIC, 'outcome="inline"') == [1], INTERVAL)
    region.wait_for_silence()
    # With this series at 0, a backlog of the source would fire `GeoclaimStuck`.
    assert publisher.values("geoclaim_consumer_events_total") == []

    alerts = {"GeoclaimRecordsSkipped"}
    region.send_bytes("wreck", "no feature", source)
    region.wait_for_alerts(alerts)
    wait_until(lambda: not region.firing(), INTERVAL)
    return alerts


def a_follower_with_a_row_that_it_rejects(region):
    alerts = {"GeoclaimRowsRejected"}
    zones = Zones()
    zones.add(1, 2)
    zones.execute("UPDATE zones SET geom = ST_Point(1, 947, 4326) WHERE id = 1")
    region.start(*command(zones, "--create-topic"))
    region.wait_for_alerts(alerts)
    zones.execute("UPDATE zones SET geom = ST_Point(1, 1, 4326) WHERE id = 1")
    wait_until(lambda: not region.firing(), INTERVAL)
    return alerts


def a_follower_whose_deletions_wait(region):
    """Its alert has no instance, because a second follower has no rounds."""
    alerts = {"GeoclaimFollowerBehind"}
    zones = Zones()
    zones.add(1, 2)
    first = region.start(*command(zones, "--create-topic", "--max-delete=0"))
    wait_until(lambda: first.values(region.METRIC, 'outcome="inline"') == [2], INTERVAL)
    second = region.start(*command(zones, "--max-delete=0"), number=1)
    wait_until(lambda: max(second.values("geoclaim_follower_round_age_seconds"), default=0) > shortened(300), INTERVAL)
    [query] = [query for title, query in panel_queries(first.instance) if title == FOLLOWER_PANEL]
    assert region.prometheus.history(query, region.prometheus.started)
    region.selector = f'topic="{region.name}"'
    assert not region.firing()

    zones.execute("DELETE FROM zones WHERE id = 1")
    region.wait_for_alerts(alerts)
    zones.add(1)
    wait_until(lambda: not region.firing(), INTERVAL)
    return alerts


OF_BOTH = [an_outage_of_the_sink, bad_events, a_rolling_deploy]
OF_THE_PROGRAM = [a_recreated_topic, expired_records, a_crash, a_member_that_keeps_restarting, a_pull_that_fails]
OF_PUBLISHERS = [a_listener_without_its_store, a_publisher_from_a_topic, a_follower_whose_deletions_wait]
OF_PUBLISHERS += [a_follower_with_a_row_that_it_rejects]
CASES = {f"program-{case.__name__}": (case, Region) for case in OF_BOTH + OF_THE_PROGRAM}
CASES |= {f"example-{case.__name__}": (case, EmbeddedRegion) for case in OF_BOTH}
CASES |= {f"publisher-{case.__name__}": (case, PublishedRegion) for case in OF_PUBLISHERS}


def run_case(name, folder, prometheus):
    """A case returns its alerts, and no other one may have fired. None leaves that check to the case."""
    case, kind = CASES[name]
    (folder / name).mkdir()
    with contextlib.ExitStack() as stack:
        region = kind(Program(folder / name), prometheus, stack)
        alerts = case(region)
        assert alerts is None or region.fired_since(prometheus.started) == alerts
        return alerts or set()


@pytest.fixture(scope="module")
def started():
    return {}


@pytest.fixture
def outcomes(started, tmp_path):
    if not started:
        with prometheus_in(tmp_path / "prometheus") as prometheus, ThreadPoolExecutor(len(CASES)) as threads:
            started |= {name: threads.submit(run_case, name, tmp_path, prometheus) for name in CASES}
    return started


@pytest.mark.parametrize("name", CASES)
def test_the_alerts_fire_for_as_long_as_their_cause_lasts(name, outcomes):
    outcomes[name].result()


def test_each_shipped_alert_has_a_case(outcomes):
    assert set().union(*(outcome.result() for outcome in outcomes.values())) == alert_names()
