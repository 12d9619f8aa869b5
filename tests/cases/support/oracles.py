"""Three checks that the random histories make after each step. None of them reads the bookkeeping of geoclaim."""

import hashlib
import os
import re
import struct
import time
from pathlib import Path

from copies import GeoPackage
from decoding import decoded
from town import literal, quoted

# A source has these values only in what is withheld at that time.
MARKER = "T0PSECRET"
MARKED_LONGITUDE = 8.7654321987
NOTE = "note"

DIGEST = hashlib.sha256(b"foreign").hexdigest()
LOOK_ALIKES = [
    "2026-licence.pdf",
    "1.json.bak",
    "2025-03.json",
    "0001.json",
    "latest.json~",
    "index.htm",
    "minutes.pdf#1",
    "town-1-final.gpkg",
    f"{DIGEST}.pdf",
    f"{DIGEST}.parquet.orig",
    f"{DIGEST[:63]}.json",
    f"{DIGEST[:40]}.json.zst",
]
# Some of these have the exact form of a name of geoclaim, but in a folder that is not its own.
WEB_SITE = [
    "releases/press/2025-03-budget.pdf",
    "releases/press/2025/01.html",
    "releases/press/index.html",
    "releases/budget/2025.json",
    f"releases/budget/files/{DIGEST}.parquet",
    "geom/lessons/1.json",
]


def paths_in(folder):
    return sorted(f"{parent}/{it}" for parent, _, names in os.walk(folder) for it in names)


def content_of(path):
    """Returns None for a missing file. This runs for each file after each command, and pathlib takes several times as long."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read()
    except FileNotFoundError:
        return None


def files_in(folder):
    return [Path(it) for it in paths_in(folder)]


def age(folder):
    """Makes all files older than each grace of a sweep."""
    then = time.time() - 60 * 86400
    for it in paths_in(folder):
        os.utime(it, (then, then))


class Secrets:
    """No decoded file of a store has a marker."""

    def __init__(self):
        self.decoded = {}

    def read(self, path):
        content = content_of(path)
        if content not in self.decoded:
            try:
                self.decoded[content] = decoded(content)
            except Exception:
                # Only the temporary file of a killed writer may be incomplete.
                if "#" not in os.path.basename(path):
                    raise
                return content
        return self.decoded[content]

    def assert_lack(self, paths, values):
        for path in paths:
            content = os.fsencode(path) + self.read(path)
            for it in values:
                assert it not in content, f"withheld: {path} has {re.search(re.escape(it) + b'.{0,40}', content)[0]}"

    def check(self, store):
        markers = [MARKER.encode(), str(MARKED_LONGITUDE)[:9].encode(), struct.pack("<d", MARKED_LONGITUDE)]
        self.assert_lack(paths_in(store), markers)
        assert self.decoded, "the store has no file"


class ForeignFiles:
    """Files of other people stay as they are. Each has its own path as its content."""

    def __init__(self):
        self.names = set()
        self.folders = set()

    def put(self, store, name):
        path = store / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(name)
        os.utime(path, (1e9, 1e9))
        self.names.add(name)

    def check(self, store):
        """Also puts files into each folder that is new."""
        for name in sorted(self.names):
            assert content_of(f"{store}/{name}") == name.encode(), f"foreign: {name} is deleted or changed"
        folders = {os.path.relpath(it, store) for it, _, _ in os.walk(store)}
        if folders <= self.folders:
            return
        for folder in folders - self.folders:
            # The many folders of bodies share the names.
            is_of_bodies = re.fullmatch("geom/[0-9a-f]{2}", folder)
            names = LOOK_ALIKES[int(folder[-2:], 16) % 6 :: 6] if is_of_bodies else [*LOOK_ALIKES, "2024/1.json"]
            for name in names:
                self.put(store, os.path.normpath(f"{folder}/{name}"))
        for name in set(WEB_SITE) - self.names:
            self.put(store, name)
        self.folders = {os.path.relpath(it, store) for it, _, _ in os.walk(store)}


def change(copy, script):
    if not isinstance(copy, GeoPackage):
        copy.execute(script)
        return
    with copy.connect() as database:
        # The triggers of the spatial index name these functions, but a change of a note does not need their results.
        for name in ["ST_IsEmpty", "ST_MinX", "ST_MaxX", "ST_MinY", "ST_MaxY"]:
            database.create_function(name, 1, lambda _: None)
        database.executescript(f"PRAGMA synchronous = OFF; {script}")


def without_note(row):
    return {name: it for name, it in row.items() if name != NOTE}


class Notes:
    """A note is with its feature whenever the copy has that feature, and never with another.

    The column `key` tells the features apart, and each note names its feature. It need not be the id that geoclaim uses.
    """

    def __init__(self):
        # By layer and feature, the values that a row must have for its note to be due. None if it is never due.
        self.due = {}

    def write(self, copy, layer, key, rows, has_ids=True):
        """Without ids, a feature is only known again by all its values."""
        rows = [it for it in rows if (layer, it[key]) not in self.due]
        if not rows:
            return
        script = "" if NOTE in rows[0] else f"ALTER TABLE {quoted(layer)} ADD COLUMN {NOTE} TEXT;"
        features = ", ".join(literal(it[key]) for it in rows)
        change(copy, f"{script} UPDATE {quoted(layer)} SET {NOTE} = 'on ' || {key} WHERE {key} IN ({features})")
        self.due |= {(layer, it[key]): {} if has_ids else without_note(it) for it in rows}

    def give_up(self, layer):
        """The notes of a layer need not return any more, but must still not reach other features."""
        self.due |= {it: None for it in self.due if it[0] == layer}

    def check(self, layer, key, rows):
        for row in rows:
            note = row.get(NOTE)
            assert note in (None, f"on {row[key]}"), f"notes: {row[key]} of {layer} has the note {note!r}"
            is_due = self.due.get((layer, row[key])) in ({}, without_note(row))
            assert note or not is_due, f"notes: {row[key]} of {layer} has lost its note"
            if note and self.due.get((layer, row[key])):
                self.due[layer, row[key]] = without_note(row)
