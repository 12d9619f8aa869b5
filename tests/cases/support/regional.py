"""A topic in Kafka with a router, its regional topics, and copies of them."""

import contextlib
import functools
import hashlib
import json
import os
import sqlite3
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import shapely
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from program import PATIENCE, wait_until

PARTITIONS = 3
# With these, a sweep deletes a body five seconds after it has planned that.
SCALED = [
    "--publish-deadline=2s",
    "--margin=19s",
    "--grace=5s",
    "--settle=2s",
    "--delete-deadline=1s",
    "-Xmessage.timeout.ms=900",
]
SHORT_SESSION = ["-Xsession.timeout.ms=3000", "-Xheartbeat.interval.ms=300"]
# An idle member then fetches twice a second, instead of twenty times. A record still ends the wait at once.
RARE_FETCHES = ["-Xfetch.wait.max.ms=500"]


def static(member):
    return [f"-Xgroup.instance.id=member-{member}"]


def feature(name, shape, **properties):
    return {"type": "Feature", "id": name, "properties": properties, "geometry": shapely.geometry.mapping(shape)}


def upsert(name, event, shape, **members):
    """Returns an inline envelope. Its feature has the id of the event as a property."""
    return {"bbox": shape.bounds, "feature_id": name, "event_id": event, "geojson": feature(name, shape, event=event), **members}


def deletion(name, event, **members):
    return {"bbox": None, "feature_id": name, "event_id": event, "deleted": True, **members}


@functools.cache
def admin_of(brokers):
    return AdminClient({"bootstrap.servers": brokers})


class RoutedTopic:
    """A new topic with a state, whose store is a folder. It is written as by a foreign publisher."""

    def __init__(self, program, areas):
        self.program, self.areas = program, dict(areas)
        self.name = f"world-{uuid.uuid4().hex[:8]}"
        self.group = f"{self.name}-router"
        self.store = program.folder / "store"
        self.brokers = os.environ["TEST_BROKERS"]
        self.renew_producer()
        program.env |= {"GEOCLAIM_BROKERS": self.brokers, "GEOCLAIM_TOPIC": self.name, "GEOCLAIM_STORE": str(self.store)}

    def renew_producer(self):
        """A producer notices added partitions only after five minutes."""
        self.producer = Producer({"bootstrap.servers": self.brokers, "partitioner": "murmur2_random"})

    def create(self, partitions=PARTITIONS):
        self.store.mkdir(exist_ok=True)
        self.publish([feature("pole", shapely.Point(0, -89))], "--create-topic", f"--partitions={partitions}")
        return self

    def admin(self):
        return admin_of(self.brokers)

    def create_plain(self, topic, settings=None):
        admin = self.admin()
        admin.create_topics([NewTopic(topic, PARTITIONS, config=settings or {})])[topic].result(PATIENCE)
        # The controller confirms a new topic before the broker has learnt of it.
        wait_until(lambda: topic in admin.list_topics(timeout=PATIENCE).topics)

    def delete_topic(self, topic):
        admin = self.admin()
        before = self.topic_id(topic)
        admin.delete_topics([topic])[topic].result(PATIENCE)
        wait_until(lambda: self.topic_id(topic) != before)

    def recreate_topic(self, topic):
        """Acts as a tool that reconciles topics. A running router can be quicker."""
        self.delete_topic(topic)
        try:
            self.create_plain(topic, {"retention.ms": "-1"})
        except KafkaException as error:
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise

    def partitions(self, topic):
        return len(self.admin().list_topics(timeout=PATIENCE).topics[topic].partitions)

    def topic_id(self, topic):
        """Returns None if the topic does not exist."""
        with contextlib.suppress(KafkaException):
            return str(self.admin().describe_topics(TopicCollection([topic]))[topic].result(PATIENCE).topic_id)
        return None

    def add_partition(self, topic):
        count = self.partitions(topic) + 1
        self.admin().create_partitions([NewPartitions(topic, count)])[topic].result(PATIENCE)
        wait_until(lambda: self.partitions(topic) == count)

    def checkpoints(self):
        """Returns when each checkpoint of the routers was written. Only they show a resync that sends nothing."""
        files = [it for it in self.store.glob("topics/state/output=*") if "#" not in it.name]
        return {it.name: it.stat().st_mtime_ns for it in files if b'"marks"' in it.read_bytes()}

    def working_members(self, name=None):
        """Returns the number of routers, or of the members of another group, that have partitions."""
        name = name or self.group
        group = self.admin().describe_consumer_groups([name])[name].result(PATIENCE)
        return sum(bool(member.assignment.topic_partitions) for member in group.members)

    def delete_records(self, ends):
        # The shared client can still remember a recreated topic as deleted.
        admin = AdminClient({"bootstrap.servers": self.brokers})
        for deleted in admin.delete_records(ends).values():
            deleted.result(PATIENCE)

    def wait_for_empty_group(self, name=None):
        name = name or self.group
        wait_until(lambda: not self.admin().describe_consumer_groups([name])[name].result(PATIENCE).members, 0.2)

    def publish(self, features, *options):
        path = self.program.folder / "input.geojsonl"
        path.write_text("".join(f"{json.dumps(it)}\n" for it in features))
        return self.program.run("publish", path, *options)

    def topic_of(self, area):
        return f"{self.name}.in.{area}"

    def stored(self, envelope):
        """Returns the envelope with a claim check instead of its feature."""
        members = dict(envelope)
        body = json.dumps(members.pop("geojson")).encode()
        digest = hashlib.sha256(body).hexdigest()
        key = f"geom/{digest[:2]}/{digest}.json"
        (self.store / key).parent.mkdir(parents=True, exist_ok=True)
        (self.store / key).write_bytes(body)
        return members | {"body_key": key, "body_sha256": digest, "body_bytes": len(body)}

    def send(self, *envelopes, timestamp=0):
        """The timestamp is in milliseconds, and 0 stands for now."""
        for envelope in envelopes:
            self.producer.produce(self.name, json.dumps(envelope), envelope["feature_id"], timestamp=timestamp)
        assert self.producer.flush(PATIENCE) == 0

    def send_bytes(self, key, value, topic=None, headers=()):
        self.producer.produce(topic or self.name, value, key, headers=list(headers))
        assert self.producer.flush(PATIENCE) == 0

    def file_of(self, areas):
        text = json.dumps({"type": "FeatureCollection", "features": [feature(*it) for it in areas.items()]})
        path = self.program.folder / f"areas-{hashlib.sha256(text.encode()).hexdigest()[:8]}.geojson"
        if not path.exists():
            path.write_text(text)
        return path

    def router(self, member=0, areas=None):
        """Returns the arguments of a router. It ends the open transaction of an earlier one with its number."""
        names = [f"--sink=kafka:{self.topic_of('{area}')}", f"--group={self.group}", f"--transactional-id={self.group}-{member}"]
        return ["consume", "--aoi", areas or self.file_of(self.areas), *names]

    def unnamed_router(self):
        """Returns the arguments of a router with the default transactional ids."""
        return [it for it in self.router() if "--transactional-id" not in str(it)]

    def route(self, *options, code=0):
        return self.program.run(*self.router(), "--until-end", *options, code=code)

    def router_status(self, area):
        return self.program.run("status", "--topic", self.topic_of(area), "--report=json").reports[-1]["router"]

    def consume(self, area, *options, copy=None, shape=None, code=0):
        copy = copy or area
        areas = self.file_of({area: shape or self.areas[area]})
        names = [f"--topic={self.topic_of(area)}", f"--sink={copy}.gpkg", f"--group={self.name}-{copy}"]
        return self.program.run("consume", "--aoi", areas, *names, "--until-end", *options, code=code)

    def copy_of(self, area, *options, copy=None, shape=None, code=0):
        """Brings a GeoPackage up to date. Returns the property `event` of each feature."""
        self.consume(area, *options, copy=copy, shape=shape, code=code)
        with contextlib.closing(sqlite3.connect(self.program.folder / f"{copy or area}.gpkg")) as file:
            return {name: json.loads(it)["event"] for name, it in file.execute("SELECT feature_id, properties FROM features")}

    def copies(self, *options):
        """Does that for all areas, a few at a time."""
        with ThreadPoolExecutor(4) as threads:
            return dict(zip(self.areas, threads.map(lambda it: self.copy_of(it, *options), self.areas), strict=True))

    def client(self, **others):
        settings = {"bootstrap.servers": self.brokers, "group.id": self.group, "enable.auto.commit": False}
        return contextlib.closing(Consumer(settings | {"enable.partition.eof": True, "fetch.wait.max.ms": 10} | others))

    def records(self, topic):
        """Returns the committed records, in the order of each partition."""
        with self.client() as client:
            partitions = client.list_topics(topic, PATIENCE).topics[topic].partitions
            client.assign([TopicPartition(topic, it, 0) for it in partitions])
            records, ended = [], set()
            while len(ended) < len(partitions):
                record = client.poll(PATIENCE)
                if record.error():
                    assert record.error().code() == KafkaError._PARTITION_EOF
                    ended.add(record.partition())
                else:
                    records.append(record)
            return records

    def envelopes(self, area):
        return [json.loads(it.value()) for it in self.records(self.topic_of(area))]

    def latest(self, area):
        """Returns the property `event` of each feature, by its last record in a regional topic."""
        last = {envelope["feature_id"]: envelope for envelope in self.envelopes(area)}
        return {name: envelope["geojson"]["properties"]["event"] for name, envelope in last.items() if "geojson" in envelope}

    def positions(self):
        """Returns the first offset of each partition, that of the routers, and the end."""
        with self.client() as client:
            return self.positions_from(client)

    def positions_from(self, client):
        partitions = client.list_topics(self.name, PATIENCE).topics[self.name].partitions
        committed = client.committed([TopicPartition(self.name, it) for it in sorted(partitions)], PATIENCE)
        bounds = [client.get_watermark_offsets(it, PATIENCE) for it in committed]
        return [(start, max(it.offset, 0), end) for it, (start, end) in zip(committed, bounds, strict=True)]

    def wait_for(self, *members, group=None):
        """Waits until the routers, or the members of another group, have committed the end of each partition."""
        last = []

        def is_read():
            assert not any(it.has_ended() for it in members), [it.output(1) for it in members]
            # The positions cost two requests for each partition, so they wait until the group has moved.
            behind = [TopicPartition(self.name, number) for number, (_, at, end) in enumerate(last) if at < end]
            if behind and any(max(it.offset, 0) == last[it.partition][1] for it in client.committed(behind, PATIENCE)):
                return False
            last[:] = self.positions_from(client)
            return all(at == end for _, at, end in last)

        with self.client(**{"group.id": group or self.group}) as client:
            wait_until(is_read, 0.2)

    def wait_for_refill(self, area, *routers):
        """Waits until the status of a regional topic shows a router without lag."""

        def has_no_lag():
            assert not any(it.has_ended() for it in routers), [it.output(1) for it in routers]
            status = self.program.run("status", "--topic", self.topic_of(area), "--report=json", code=(0, 1, 2))
            return status.code == 0 and (status.reports[-1].get("router") or {}).get("lag") == 0

        wait_until(has_no_lag, 2)

    def wait_until_said(self, router, words):
        wait_until(lambda: router.has_ended() or words in router.output(1))
        assert words in router.output(1)

    def sweep(self):
        """Deletes all that a sweep may delete when the bodies and snapshots are three months old."""
        then = time.time() - 90 * 86_400
        for path in [*self.store.glob("geom/**/*"), *self.store.glob("state/**/*")]:
            if path.stat().st_mtime > then + 86_400:
                os.utime(path, (then, then))
        return self.program.run("sweep", "--delete", "--keep-events=0s", "--max-share=100", "--report=json", *SCALED).reports[-1]
