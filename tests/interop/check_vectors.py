"""Runs the test vectors with the reader in Python and with the JSON Schema. Prints how many of each file have passed."""

import base64
import json
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path

from jsonschema import Draft202012Validator

from reader.area import Area
from reader.body import BodyError, fetch
from reader.envelope import Members, decode, parse_object
from reader.patch import apply, patch_of
from reader.region import REDRIVEN_FROM, Record, Region

HERE = Path(__file__).resolve().parent
SCHEMA = Draft202012Validator(json.loads((HERE / "../../docs/reference/envelope.schema.json").read_bytes()))


def expect(name: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"{name}: expected {expected!r}, found {found!r}")


def fits_schema(value: str) -> bool:
    try:
        return bool(SCHEMA.is_valid(parse_object(value.encode())))
    except ValueError:
        return False


def check_envelope(vector: Members, _store: str) -> None:
    try:
        members = asdict(decode(vector["value"].encode()))
        event = {name: it for name, it in members.items() if it is not None and name != "cover"}
    except ValueError:
        event = None
    expect(vector["name"], event, vector["event"])
    expect(f"schema: {vector['name']}", fits_schema(vector["value"]), vector.get("fits_schema", event is not None))


def check_body(vector: Members, store: str) -> None:
    claim = decode(vector["value"].encode()).claim
    assert claim, vector["name"]
    try:
        expect(vector["name"], fetch(store, claim, timestamp=0).decode(), vector.get("body"))
    except BodyError as error:
        expect(vector["name"], error.reason, vector.get("error"))


def check_patch(vector: Members, store: str) -> None:
    name, value = vector["name"], vector["value"].encode()
    claim = decode(value).claim
    assert claim, name
    patch = patch_of(value, claim)
    expect(name, patch and asdict(patch), vector["patch"])
    body = apply(store, claim, patch, vector["base"].encode()) if patch else None
    expect(name, body is not None, vector["applies"])
    expect(name, (body or fetch(store, claim, timestamp=0)).decode(), vector["body"])
    expect(f"schema: {name}", fits_schema(vector["value"]), vector.get("fits_schema", True))


def check_history(vector: Members, store: str) -> None:
    region = Region(store, Area(vector["area"]))
    held = None
    for offset, record in enumerate(vector["records"]):
        value = None if record["value"] is None else record["value"].encode()
        line = region.take(Record(0, offset, 0, vector["key"].encode(), value, REDRIVEN_FROM in record.get("headers", {})))
        if line["outcome"] in ("inline", "fetched"):
            held = line["event_id"]
        elif line["outcome"] in ("deleted", "left"):
            held = None
        expect(f"{vector['name']}, record {offset}", (held, region.failed), (record["holds"], {}))


def main() -> None:
    checks = {"envelopes": check_envelope, "bodies": check_body, "patches": check_patch, "histories": check_history}
    for name, check in checks.items():
        vectors = json.loads((HERE / f"vectors/{name}.json").read_bytes())
        for vector in vectors:
            with tempfile.TemporaryDirectory() as store:
                for key, text in vector.get("objects", {}).items():
                    Path(store, key).parent.mkdir(parents=True, exist_ok=True)
                    Path(store, key).write_bytes(base64.b64decode(text))
                check(vector, store)
        print(name, len(vectors))


if __name__ == "__main__":
    main()
