"""Checks the manual's producer and the README's shard for `service-from-git`: readme_service.py PROGRAMS COUNTRIES WORK

PROGRAMS is the folder of both, and WORK a folder for their input. The variables of `tests/services` name the servers.
shapely computes from the source what each shard must hold, and a proxy notes each request of a shard to the store.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import urlsplit

import shapely

# The last area crosses the antimeridian.
AREAS = {"alps": (5, 45, 11, 48), "andes": (-80, -35, -62, -5), "pacific": (165, -48, -168, -12)}

INLINE_LIMIT_BYTES = 256 << 10

# Each job asks once for this body, which does not exist, to check its access to the store.
ACCESS_CHECK_DIGEST = hashlib.sha256(b"geoclaim start-up check").hexdigest()


@dataclass(frozen=True)
class Feature:
    id: str
    body: bytes
    geometry: shapely.Geometry

    @property
    def is_stored(self) -> bool:
        return len(self.body) > INLINE_LIMIT_BYTES


def make_point(name: str, longitude: float, latitude: float) -> Feature:
    point = shapely.Point(longitude, latitude)
    body = {"type": "Feature", "id": name, "properties": {}, "geometry": point.__geo_interface__}
    return Feature(name, json.dumps(body).encode(), point)


def read_countries(file: Path) -> list[Feature]:
    """Returns the countries with their codes as ids. The file has one on each line."""
    countries = []
    for line in file.read_bytes().splitlines()[1:-1]:
        text = line.rstrip(b",")
        code = json.loads(b"{" + text[text.rindex(b'"properties"') :])["properties"]["A3"]
        body = text[:-1] + f',"id":"{code}"}}'.encode()
        countries.append(Feature(code, body, shapely.from_geojson(text)))
    return countries


class StoreProxy(ThreadingHTTPServer):
    """Passes requests on to the store, and notes their methods and paths."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.requests: list[str] = []
        Thread(target=self.serve_forever, daemon=True).start()


class Forwarder(BaseHTTPRequestHandler):
    server: StoreProxy

    def forward(self) -> None:
        self.server.requests.append(f"{self.command} {self.path}")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        store = HTTPConnection(urlsplit(os.environ["AWS_ENDPOINT"]).netloc, timeout=120)
        # The signature covers the header Host, so that stays as it is.
        store.request(self.command, self.path, body or None, dict(self.headers))
        answer = store.getresponse()
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in ("connection", "transfer-encoding"):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer.read())
        store.close()

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward  # noqa: N815


@dataclass
class Shard:
    name: str
    area: tuple[int, int, int, int]
    # The size of the WKB of each feature that the handler has upserted and not deleted.
    table: dict[str, int] = field(default_factory=dict)

    def meets(self, feature: Feature) -> bool:
        west, south, east, north = self.area
        spans = [(west, east)] if west < east else [(west, 180), (-180, east)]
        return any(shapely.box(left, south, right, north).intersects(feature.geometry) for left, right in spans)

    def apply(self, line: str) -> None:
        match line.split():
            case ["upsert", name, size, "bytes"]:
                self.table[name] = int(size)
            case ["delete", name] if name in self.table:
                del self.table[name]
            case _:
                raise AssertionError(f"{self.name}: {line!r} is no upsert, and no removal of a held feature")


@dataclass
class ShardRun:
    lines: list[str]
    requests: list[str]

    @property
    def fetched_digests(self) -> set[str]:
        return set(re.findall(r"/geom/\w\w/(\w{64})", " ".join(self.requests))) - {ACCESS_CHECK_DIGEST}

    @property
    def manifests(self) -> set[str]:
        return {it for it in self.requests if re.search(r"/state/\w+/\d+\.json$", it)}


class Service:
    """Runs the two programs, and keeps the source as it is after all events."""

    def __init__(self, programs: Path, work: Path) -> None:
        self.programs = programs
        self.input = work / "input.geojsonl"
        self.proxy = StoreProxy()
        # Each run of the producer sends this feature with the same event id.
        self.source = {"ferry": make_point("ferry", 9.4, 47.6)}

    def publish(self, features: list[Feature]) -> None:
        self.input.write_bytes(b"\n".join(it.body for it in features))
        subprocess.run([self.programs / "producer", self.input], check=True, timeout=1200)
        self.source.update((it.id, it) for it in features)

    def command_of(self, shard: Shard) -> list[str]:
        return [str(self.programs / "shard"), shard.name, ",".join(map(str, shard.area))]

    def consume(self, shard: Shard) -> ShardRun:
        """Runs a shard to the end of the topic, and compares its table with the source."""
        self.proxy.requests = []
        variables = os.environ | {"AWS_ENDPOINT": f"http://127.0.0.1:{self.proxy.server_port}"}
        lines = subprocess.check_output(self.command_of(shard), env=variables, text=True, timeout=600).splitlines()
        for line in lines:
            shard.apply(line)
        expected = {it.id: len(it.geometry.wkb) for it in self.source.values() if shard.meets(it)}
        assert shard.table == expected != {}, f"{shard.name} has {shard.table}, and the source has {expected}"
        return ShardRun(lines, self.proxy.requests)


def check_first_load(service: Service, shards: list[Shard], countries: list[Feature]) -> None:
    """Each shard gets its countries once, and asks for no other body."""
    service.publish(countries)
    codes = {hashlib.sha256(it.body).hexdigest(): it.id for it in countries}
    for shard in shards:
        run = service.consume(shard)
        fetched = {codes[it] for it in run.fetched_digests}
        needed = {it.id for it in countries if it.is_stored and shard.meets(it)}
        print(f"{shard.name}: has {' '.join(sorted(shard.table))}; {len(fetched)} bodies, {len(run.requests)} requests")
        assert fetched == needed != set(), f"{shard.name} has fetched {fetched}, and needs {needed}"
        assert len(run.lines) == len(shard.table), run.lines


def check_discards(service: Service, shards: list[Shard], countries: list[Feature]) -> None:
    """A run that discards many events sends no more requests than a run that discards one."""
    elsewhere = [it for it in countries if not any(shard.meets(it) for shard in shards)]
    stored = sum(it.is_stored for it in elsewhere)
    assert stored > 30
    service.publish(elsewhere[:1])
    short_runs = [service.consume(it) for it in shards]
    service.publish(elsewhere)
    for shard, short in zip(shards, short_runs, strict=True):
        long = service.consume(shard)
        print(
            f"{shard.name}: {len(short.requests)} requests with 1 country elsewhere, "
            f"{len(long.requests)} with {len(elsewhere)}, of which {stored} have a stored body"
        )
        assert short.lines == long.lines == [], (short.lines, long.lines)
        assert not long.fetched_digests, long.requests
        # The producer can write a snapshot meanwhile. A shard reads its manifest at the start, before any event.
        new_snapshots = len(long.manifests - short.manifests)
        assert 0 < len(long.requests) <= len(short.requests) + new_snapshots, (short.requests, long.requests)


def check_moves(service: Service, shards: list[Shard]) -> None:
    """The ferry moves to the Andes, and the producer's retry does not bring it back. The Alps get another border."""
    service.publish([make_point("ferry", -69.4, -15.8)])
    shards[0].area = (12, 45, 20, 49)
    for shard in shards:
        run = service.consume(shard)
        print(f"{shard.name}: {len(run.lines)} changes after the moves; has {' '.join(sorted(shard.table))}")


def check_kill(service: Service) -> None:
    """A new shard is killed after its first call, and its successor completes the table."""
    shard = Shard("killed", (-30, 35, 60, 72))
    with subprocess.Popen(service.command_of(shard), stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        first = process.stdout.readline()
        process.kill()
        for line in [first, *process.stdout]:
            shard.apply(line)

    before = len(shard.table)
    service.consume(shard)
    print(f"{shard.name}: {before} features at the kill, and {len(shard.table)} after the next run")
    assert 0 < before < len(shard.table), "the kill has come too late"


def main(programs: Path, file: Path, work: Path) -> None:
    countries = read_countries(file)
    assert len({it.id for it in countries}) == 250
    service = Service(programs, work)
    shards = [Shard(name, area) for name, area in AREAS.items()]
    check_first_load(service, shards, countries)
    check_kill(service)
    check_discards(service, shards, countries)
    check_moves(service, shards)
    print("all shards equal the source")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
