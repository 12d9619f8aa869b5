"""A table of PostGIS, the jobs that follow it, and PostgreSQL's own answer to what a region must have."""

import contextlib
import json
import re
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import shapely

import psql
from copies import PostGis
from listener import StoreLine, metrics_url
from places import fetch
from program import wait_until
from secure_postgres import secure_server

AREA = "--aoi=0,0,4,4"
ZONES = "CREATE TABLE zones (id int PRIMARY KEY, name text, geom geometry(Geometry, 4326))"


def spot(x=1, y=1):
    return f"ST_SetSRID(ST_MakePoint({x}, {y}), 4326)"


def disc(x=1, y=1, vertices=400):
    return f"ST_SnapToGrid(ST_Buffer({spot(x, y)}, 0.4, {vertices // 4}), 0.000001)"


def spelled(geometry):
    return shapely.to_wkt(shapely.normalize(shapely.geometry.shape(geometry)), rounding_precision=7)


def features_of(database, select):
    """`select` has an id, properties and a geometry."""
    rows = database.query(f"SELECT id::text, properties, ST_AsGeoJSON(geom, 15)::json FROM ({select}) t (id, properties, geom)")
    return {name: (properties, spelled(geometry)) for name, properties, geometry in rows}


class Zones(PostGis):
    """A new database with the table `zones`."""

    def __init__(self, statements=ZONES):
        super().__init__(has_extension=True)
        self.name = self.url.rsplit("/", 1)[1]
        self.execute(statements)

    def add(self, *ids):
        self.execute(f"INSERT INTO zones SELECT id, 'first', {spot()} FROM unnest(ARRAY{list(ids)}) id")

    def region(self, id="id", properties="to_jsonb(zones) - 'geom'", geometry="geom"):
        """Returns what a copy of `AREA` must have."""
        near = f"ST_Intersects({geometry}, ST_MakeEnvelope(0, 0, 4, 4, 4326))"
        return features_of(self, f"SELECT {id}, {properties}, {geometry} FROM zones WHERE {near}")

    def reader(self, columns=""):
        """Returns the URL of a new role that may only read."""
        role = f"reader_{self.name}"
        self.execute(f"CREATE ROLE {role} LOGIN; GRANT SELECT {columns} ON zones TO {role}")
        return self.url.replace("//postgres@", f"//{role}@")

    @contextlib.contextmanager
    def transaction(self, statements):
        """Runs statements, and commits them at the end of the block."""
        pipe = subprocess.PIPE
        with subprocess.Popen([*self.psql("BEGIN"), "-f", "-"], stdin=pipe, stdout=pipe, text=True) as session:
            print(f"{statements};\n\\echo done", file=session.stdin, flush=True)
            assert "done\n" in iter(session.stdout.readline, "")
            yield
            session.communicate("COMMIT;\n")
        assert session.returncode == 0


def command(url, *options):
    return ["publish", url, "--input-layer=zones", "--delete-missing", "--follow", *options]


class Follower:
    def __init__(self, run):
        self.run, self.url = run, metrics_url(run)

    def gauge(self, name):
        assert not self.run.has_ended(), self.log
        found = re.search(rf"^geoclaim_follower_{name}\{{.*\}} (\S+)$", fetch(f"{self.url}/metrics").decode(), re.MULTILINE)
        return float(found[1]) if found else 0

    @property
    def log(self):
        return self.run.output(1)

    def wait_for_log(self, words, count=1):
        def has_words():
            assert not self.run.has_ended(), self.log
            return self.log.count(words) >= count

        try:
            wait_until(has_words)
        except AssertionError as error:
            error.add_note(f"expected {words!r} in: {self.log[-3000:]}")
            raise

    def wait_for_rounds(self, count=2):
        """Waits until so many complete rounds have ended."""
        for _ in range(count):
            ages = [self.gauge("round_age_seconds")]
            wait_until(lambda ages=ages: ages.append(self.gauge("round_age_seconds")) or ages[-1] < ages[-2], 0.1)

    def stop(self, code=0):
        self.run.process.terminate()
        return self.run.end(code).reports[-1]


@contextlib.contextmanager
def following(program, url, *options):
    with program.start(*command(url, *options), "--metrics=0", "--report=json", "-v") as run:
        yield Follower(run)


class Handler:
    """A running consumer that prints each change."""

    def __init__(self, run):
        self.run = run

    def changes(self):
        assert not self.run.has_ended(), self.run.output(1)
        return [json.loads(line) for line in self.run.output(0).split("\n")[:-1]]

    def table(self):
        table = {}
        for line in self.changes():
            if "geoclaim" in line:
                table.pop(str(line["id"]), None)
            else:
                table[str(line["id"])] = line["properties"], spelled(line["geometry"])
        return table

    def wait_for(self, expected, *followers):
        wait_for_table(self.table, expected, *followers)


def wait_for_table(read, expected, *followers):
    def is_equal():
        assert not any(it.run.has_ended() for it in followers), "a follower has ended"
        return read() == expected

    try:
        wait_until(is_equal, 0.3)
    except AssertionError as error:
        found = read()
        error.add_note(f"wrong: {[it for it in found.keys() | expected.keys() if found.get(it) != expected.get(it)][:9]}")
        error.add_note("\n".join(it.log[-3000:] for it in followers))
        raise


@contextlib.contextmanager
def handling(program, *options):
    with program.start("consume", AREA, "--sink=stdout:", f"--group=handler-{uuid.uuid4().hex}", *options) as run:
        yield Handler(run)


class CountingLine(StoreLine):
    """A proxy to S3 that counts its connections."""

    connections = 0

    def finish_request(self, client, address):
        self.connections += 1
        super().finish_request(client, address)


class DatabaseLine(CountingLine):
    """Leads to a database instead, and counts the bytes of the server. It can be slow, or get another `target`."""

    def __init__(self, program, database):
        super().__init__(program)
        port = urlsplit(database.url).port
        self.target = ("127.0.0.1", port)
        self.url = database.url.replace(f":{port}/", f":{self.port}/")
        self.bytes_out, self.bytes_per_second = 0, None

    def forwarded(self, source, is_request):
        for data in super().forwarded(source, is_request):
            while data:
                rate = None if is_request else self.bytes_per_second
                piece, data = (data[:1_000], data[1_000:]) if rate else (data, b"")
                self.bytes_out += 0 if is_request else len(piece)
                time.sleep(len(piece) / rate if rate else 0)
                yield piece

    @contextlib.contextmanager
    def slow(self, bytes_per_second):
        self.bytes_per_second = bytes_per_second
        try:
            yield
        finally:
            self.bytes_per_second = None


class OwnZones(Zones):
    """The table `zones` on a server of its own, where nothing else commits."""

    def __init__(self, server, statements=ZONES, encoding="UTF8"):
        self.server, self.name = server, "gis"
        server.execute(f"CREATE DATABASE gis TEMPLATE template0 ENCODING '{encoding}'")
        self.url = self.url_at(server.port)
        self.execute(f"CREATE EXTENSION postgis; {statements}")

    def url_at(self, port):
        return f"postgres://postgres@127.0.0.1:{port}/gis"

    def end_sessions(self, condition="true"):
        """Ends those of geoclaim, and returns their number."""
        sessions = f"pg_stat_activity WHERE application_name = 'geoclaim' AND {condition}"
        return int(self.server.execute(f"SELECT count(pg_terminate_backend(pid)) FROM {sessions}"))

    @contextlib.contextmanager
    def lagging_standby(self):
        """Yields the port of a standby that has replayed all so far, and then stands still."""
        with self.server.standby() as port:
            psql.execute(self.url_at(port), "SELECT pg_wal_replay_pause()")
            yield port


@contextlib.contextmanager
def own_zones(*args, **options):
    with secure_server() as server:
        yield OwnZones(server, *args, **options)


@contextlib.contextmanager
def repeating(action, pause):
    """Calls a function again and again beside the block."""
    has_ended = threading.Event()

    def repeat():
        while not has_ended.wait(pause):
            action()

    with ThreadPoolExecutor(1) as threads:
        repeater = threads.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
    repeater.result()


def other_commits(zones):
    """Lets the follower look at its table again and again during the block."""
    return repeating(lambda: zones.execute("SELECT txid_current()"), 0.1)
