"""Runs `erase` with short times, and searches records and files for a value."""

import json
import os
import re
import sqlite3
import time
from contextlib import closing

import zstandard

from decoding import decoded
from listener import padded
from regional import RoutedTopic

PRIVATE = "+41 79 555 01 23"
# With these, the least boundary is 10 seconds, and the least grace period 5.
SHORT_TIMES = ["--publish-deadline=2s", "--settle=2s", "--delete-deadline=1s", "-Xmessage.timeout.ms=900"]
ANNOUNCEMENT = "sweep/boundary.json"


class TrimmedTopic(RoutedTopic):
    def client(self, **others):
        """By default, a client that asks for a trimmed offset jumps to the end, and finds no record."""
        return super().client(**{"auto.offset.reset": "earliest", "log_level": 3} | others)


def zone(name, **properties):
    """Returns a feature whose body is stored."""
    return padded(name, 300_000, **properties)


def make_bodies_old(store):
    """Spares the wait for the boundary. No publisher may be sending."""
    then = time.time() - 3_600
    for path in store.glob("geom/*/*"):
        if path.stat().st_mtime > then + 600:
            os.utime(path, (then, then))


def erase(world, *options, code=0):
    make_bodies_old(world.store)
    return world.program.run("erase", "--delete", "--report=json", *SHORT_TIMES, *options, code=code)


def files_in(folder):
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def unpacked(path, content):
    """Returns the bytes of a file, and all that they encode. A patch counts by its literal bytes."""
    if path.suffix == ".patch":
        return content
    if path.suffix != ".topic":
        return decoded(content)
    # A block keeps its frame when some of its records are trimmed.
    with closing(sqlite3.connect(path)) as topic:
        frames = topic.execute("SELECT value FROM geoclaim_records WHERE typeof(key) = 'integer'").fetchall()
    return content + b"".join(zstandard.decompress(frame) for [frame] in frames)


def files_with(value, folder):
    return {name for name, content in files_in(folder).items() if value.encode() in unpacked(folder / name, content)}


def topics_of(world):
    return [name for name in world.admin().list_topics(timeout=60).topics if name.startswith(world.name)]


def topics_with(value, world):
    def has_value(record):
        return value.encode() in repr([record.key(), record.value(), record.headers()]).encode()

    return {topic for topic in topics_of(world) if any(map(has_value, world.records(topic)))}


def body_keys(world):
    """Returns the keys that the records of all topics, and the snapshots with a manifest, refer to."""
    texts = [record.value() or b"" for topic in topics_of(world) for record in world.records(topic)]
    for manifest in world.store.glob("state/*/[0-9]*.json"):
        parts = json.loads(manifest.read_text())["snapshot"]["parts"]
        texts += [decoded((manifest.parent / part["key"]).read_bytes()) for part in parts]
    return {key.decode() for text in texts for key in re.findall(rb"geom/\w\w/\w{64}\.json(?:\.zst)?", text)}


def stored_keys(store):
    return {path.relative_to(store).as_posix() for path in store.glob("geom/*/*") if "#" not in path.name}
