"""Runs Debezium with the settings of the manual, and publishes the records of a source topic."""

import contextlib
import json
import os
import subprocess
import uuid

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic

import psql
from guides import ROOT, blocks
from program import PATIENCE, wait_until
from regional import RoutedTopic, admin_of
from secure_postgres import secure_server

PAGE = "reference/kafka-input.md"


def new_topic():
    """Returns the name of a new topic with one partition."""
    name, admin = f"source-{uuid.uuid4().hex[:8]}", admin_of(os.environ["TEST_BROKERS"])
    admin.create_topics([NewTopic(name, 1)])[name].result(PATIENCE)
    wait_until(lambda: name in admin.list_topics(timeout=PATIENCE).topics)
    return name


class Connector:
    def __init__(self, url, reader):
        self.url, self.reader, self.tables = url, reader, {}

    def execute(self, sql):
        return psql.execute(self.url, sql)

    def take(self, table, count):
        """Returns the keys and values of the next events of a table."""
        events = self.tables.setdefault(table, [])
        while len(events) < count:
            record = self.reader.poll(PATIENCE)
            assert record is not None, f"{table} has only {events}"
            name = json.loads(record.value())["schema"]["name"].split(".")[2]
            self.tables.setdefault(name, []).append((record.key(), record.value()))
        return [events.pop(0) for _ in range(count)]


@contextlib.contextmanager
def capture(tables, *settings):
    """Starts a database and its connector. `tables` has the columns and the first rows of each table."""
    brokers, topic = os.environ["TEST_BROKERS"], new_topic()
    with secure_server() as server, contextlib.closing(Consumer({"bootstrap.servers": brokers, "group.id": topic})) as reader:
        server.execute("ALTER SYSTEM SET wal_level = logical")
        server.run("pg_ctl", "restart", "-l", server.log)
        statements = ["CREATE EXTENSION postgis"]
        for name, (columns, rows) in tables.items():
            statements += [f"CREATE TABLE {name} ({columns})", f"INSERT INTO {name} VALUES {rows}"]
            statements.append(blocks(PAGE, "sql")[0].replace("places", name))
        server.execute(";".join(statements))

        command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{os.environ['TEST_DEBEZIUM']}/*"]
        command += [ROOT / "tests/interop/debezium/Capture.java", "127.0.0.1", str(server.port), "postgres", "postgres"]
        command += [",".join(f"public.{name}" for name in tables), brokers, topic, "true", "1000000"]
        with subprocess.Popen([*command, *blocks(PAGE, "properties")[0].split(), *settings], stdout=subprocess.PIPE) as java:
            try:
                assert java.stdout.readline() == b"ready\n"
                reader.assign([TopicPartition(topic, 0, 0)])
                yield Connector(f"postgres://postgres@127.0.0.1:{server.port}/postgres", reader)
            finally:
                java.kill()


def without_schemas(events):
    """Returns events as the converter writes them with `schemas.enable=false`."""
    return [[json.dumps(json.loads(part)["payload"]) for part in event] for event in events]


class Relay:
    """A new source topic, and a new target as the topic of the program."""

    def __init__(self, program):
        self.program, self.source, self.target = program, new_topic(), RoutedTopic(program, {})
        self.target.store.mkdir(exist_ok=True)
        self.command = ["publish", "--from", self.source, "--create-topic", "--partitions=1"]

    def send(self, records):
        for key, value in records:
            self.target.send_bytes(key, value, self.source)

    def publish(self, records, *options, code=0):
        self.send(records)
        return self.program.run(*self.command, "--until-end", *options, code=code)

    def expire(self):
        """Deletes all records of the source, as its retention does."""
        self.target.delete_records([TopicPartition(self.source, 0, -1)])

    def features(self):
        """Returns the state of the target, by id."""
        path = self.program.folder / f"{uuid.uuid4().hex}.geojson"
        self.program.run("export", path)
        return {str(feature["id"]): feature for feature in json.loads(path.read_text())["features"]}

    def places(self):
        return {name: feature["geometry"]["coordinates"] for name, feature in self.features().items() if feature["geometry"]}
