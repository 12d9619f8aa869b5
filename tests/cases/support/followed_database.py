"""A database whose tables each have a topic, the jobs of their template, and PostgreSQL's own answer for each region."""

import contextlib
import json
import os
import uuid
from collections import defaultdict

from confluent_kafka import TopicPartition

from copies import GeoPackage, PostGis
from followed_table import Follower, Zones, features_of, spelled
from program import PATIENCE, wait_until
from regional import RoutedTopic
from web_service import web_service

WEST, MIDDLE, EAST = (0, 0, 4, 4), (2, 0, 6, 4), (3, 0, 8, 4)


def aoi(box):
    return f"--aoi={','.join(map(str, box))}"


class Agency(RoutedTopic):
    """A new database, and a new template for its topics. The store is a folder."""

    def __init__(self, program):
        super().__init__(program, {})
        self.store.mkdir()
        self.template = self.topic("{table}")
        program.env["GEOCLAIM_TOPIC"] = self.template
        self.database = Zones("SELECT 1")
        self.tables = []

    def topic(self, table):
        return f"{self.name}.{table}"

    def add(self, *tables, rows=8):
        """Creates tables whose points lie in a row through all areas. All have the same ids, but other values."""
        statements = [
            f"""CREATE TABLE {table} (id int PRIMARY KEY, name text, geom geometry(Geometry, 4326));
            INSERT INTO {table} SELECT id, '{table} ' || id, ST_Point(id % 8 + 0.5, 1 + id / 8 * 0.001, 4326)
            FROM generate_series(0, {rows - 1}) id"""
            for table in tables
        ]
        self.database.execute("; ".join(statements))
        self.tables += [table for table in tables if table not in self.tables]
        return self

    def publisher(self, *options):
        tables = ",".join(self.tables)
        return ["publish", self.database.url, f"--tables={tables}", "--create-topic", "--delete-missing", *options]

    @contextlib.contextmanager
    def following(self, *options):
        with self.program.start(*self.publisher("--follow", "--metrics=0", "-v", *options)) as run:
            yield Follower(run)

    def region(self, table, box):
        """Returns what a copy of the table must have within a box."""
        near = f"ST_Intersects(geom, ST_MakeEnvelope({', '.join(map(str, box))}, 4326))"
        return features_of(self.database, f"SELECT id, to_jsonb(t) - 'geom', geom FROM {table} t WHERE {near}")

    def regions(self, box):
        return {table: self.region(table, box) for table in self.tables}

    def ends(self, table):
        """Returns the end offset of each partition of the table's topic."""
        topic = self.topic(table)
        with self.client() as client:
            numbers = sorted(client.list_topics(topic, PATIENCE).topics[topic].partitions)
            return [client.get_watermark_offsets(TopicPartition(topic, number), PATIENCE)[1] for number in numbers]


class Region:
    """A sink with its area and its group."""

    def __init__(self, sink, box):
        self.sink, self.box = sink, box
        self.group = f"region-{uuid.uuid4().hex[:8]}"

    @property
    def options(self):
        return [aoi(self.box), f"--sink={self.sink}", f"--group={self.group}"]

    def wait_for(self, expected, *runs):
        """Waits until the region has these features of each table, while the jobs keep running."""
        waiting = dict(expected)

        def are_equal():
            assert not any(run.has_ended() for run in runs), "a job has ended"
            for table in [table for table, features in waiting.items() if self.features(table) == features]:
                del waiting[table]
            return not waiting

        try:
            wait_until(are_equal, 0.3)
        except AssertionError as error:
            for table, features in waiting.items():
                found = self.features(table) or {}
                wrong = [name for name in found.keys() | features.keys() if found.get(name) != features.get(name)]
                error.add_note(f"{self.sink}, {table}: {[(name, found.get(name), features.get(name)) for name in wrong[:3]]}")
            for run in runs:
                error.add_note(f"geoclaim {' '.join(run.args)}\n{run.output(1)[-2000:]}")
            raise


class Copy(Region):
    """A GeoPackage or a database, with a layer for each table."""

    @classmethod
    def in_postgis(cls, box=WEST):
        return cls(PostGis(has_extension=True), box)

    @classmethod
    def in_file(cls, box=MIDDLE):
        return cls(GeoPackage("copy.gpkg"), box)

    def features(self, table):
        """Returns None without the layer. The values are those of the columns, which a user's query would read."""
        layer = self.sink.read(table)
        if layer is None:
            return None
        features = {}
        for name, row in layer.by("feature_id").items():
            properties = {key: row.get(key, "no such column") for key in json.loads(row["properties"])}
            features[name] = properties, spelled(row["geom"])
        return features


class Service(Region):
    """Keeps a table for each path."""

    def __init__(self, server, box):
        super().__init__(f"{server.url}/{{table}}", box)
        self.requests, self.tables = server.requests, defaultdict(dict)
        server.answer = self.answer

    def answer(self, request):
        table = self.tables[os.path.basename(request.path)]
        if request.body:
            feature = json.loads(request.body)
            table[request.id] = feature["properties"], spelled(feature["geometry"])
        else:
            table.pop(request.id, None)
        return 200

    def features(self, table):
        return dict(self.tables[table])


@contextlib.contextmanager
def serving(box=EAST):
    with web_service() as server:
        yield Service(server, box)
