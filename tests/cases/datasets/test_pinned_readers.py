"""Each reader gives the schema, the ids from content and the envelopes that it gave in the release e1a5237.

An id from content is a digest of the text of a feature, so the order of members and the spelling of numbers count.
"""

import json
import re
from datetime import datetime
from pathlib import Path

import pytest

from copies import PostGis
from pinned import LIMIT, PINNED, unpack
from program import tool

READERS = {name: args for name, *args in map(str.split, (PINNED / "readers.txt").read_text().splitlines())}

# These differ from run to run, or with the version of zstd.
UNSTABLE = ["event_id", "occurred_at", "body_encoded_sha256", "body_encoded_bytes"]


def by_value(envelope):
    """A push writes GeoJSON from typed values. So its numbers and times can have another spelling, and a body other bytes."""

    def plain(value):
        if isinstance(value, tuple):
            members = {name: plain(it) for name, it in value if it is not None}
            # Some readers have made an empty geometry null.
            return {name: it for name, it in members.items() if name != "geometry" or it.get("coordinates") != []}
        if isinstance(value, bytes):
            return float(value) if b"." in value or b"e" in value.lower() else int(value)
        if isinstance(value, str) and re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-][\d:]+)?", value):
            return datetime.fromisoformat(value).isoformat()
        if isinstance(value, list):
            # WKB has one form of an empty polygon.
            return [] if value == [[]] else [plain(it) for it in value]
        return value

    return {name: plain(value) for name, value in envelope.items() if name not in ("body_sha256", "body_bytes", "body_key")}


def envelopes(text):
    """Returns the envelopes by their ids, with `geojson` as pairs of names and values, and its numbers as they are spelled."""
    found = {}
    for line in text.split("\n")[:-1]:
        envelope = {name: value for name, value in json.loads(line).items() if name not in UNSTABLE}
        if "geojson" in envelope:
            members = json.loads(line, object_pairs_hook=tuple, parse_int=str.encode, parse_float=str.encode)
            envelope["geojson"] = dict(members)["geojson"]
        if envelope.get("crs", "EPSG:4326") != "EPSG:4326":
            # The last digits of a transformed position depend on the mathematical library.
            envelope |= {"bbox": [round(side, 9) for side in envelope["bbox"]], "cover": "cover" in envelope}
        found[envelope["feature_id"]] = envelope
    return found


@pytest.mark.parametrize("reader", [pytest.param(it, marks=[pytest.mark.postgis] * (it == "postgis")) for it in READERS])
def test_a_reader_gives_what_it_gave_in_the_release(program, reader):
    unpack("input")
    commands, *source = READERS[reader]
    if reader == "postgis":
        database = PostGis()
        tool("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", "input/types.sql", database)
        source = [database if it == "DATABASE" else it for it in source]
    # A new table with 1.10 beside 0.1 needs this step of the upgrade to keep its numbers. An existing dataset does not.
    declaration = Path("input/types.csvt")
    if reader == "csv":
        declaration.write_text(",,,,,Real,,,,,,")

    [schema] = program.run("schema", *source, "--report=json").reports
    released = json.loads((PINNED / f"readers/{reader}.schema.json").read_text())
    # A column may gain members.
    schema["columns"] = schema["columns"] and [{name: it[name] for name in ["name", "type"]} for it in schema["columns"]]
    assert {name: schema.get(name) for name in released} == released

    for command in commands.split(","):
        program.run(command, *source, "--id=content", LIMIT, "--local", command)
        found = envelopes(program.run("inspect", "--local", command, "--json").printed)
        released = envelopes((PINNED / f"readers/{reader}.{command}.jsonl").read_text())
        assert released
        if command == "push":
            found, released = ({key: by_value(it) for key, it in all.items()} for all in [found, released])
        assert found.keys() == released.keys(), command
        # An envelope may gain members.
        for key, envelope in released.items():
            assert {name: found[key].get(name) for name in envelope} == envelope, command

    declaration.unlink(missing_ok=True)
    if "push" in commands:
        unpack(f"readers/{reader}")
        # The dataset remembers that its ids come from the content.
        assert not program.push(*source, LIMIT, f"--store=readers/{reader}", "--topic=types")["is_new"]
