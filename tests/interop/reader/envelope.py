"""Decodes the value of a record, in the form of geoclaim or of CloudEvents."""

import base64
import hashlib
import json
import re
import struct
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NoReturn

Members = dict[str, Any]
# West, south, east and north.
Box = list[float]

WGS_84 = "EPSG:4326"
FEATURE_ID_BYTES = 512
EVENT_ID_BYTES = 256

# The member for which each attribute of CloudEvents stands.
ATTRIBUTES = {
    "subject": "feature_id",
    "id": "event_id",
    "time": "occurred_at",
    "data": "geojson",
    "dataref": "body_key",
    "datasha256": "body_sha256",
    "dataencoding": "body_encoding",
    "encodedsha256": "body_encoded_sha256",
    "patchbasesha256": "patch_base_sha256",
}
INTEGER_ATTRIBUTES = {
    "sequence": "version",
    "vertexcount": "vertex_count",
    "databytes": "body_bytes",
    "encodedbytes": "body_encoded_bytes",
    "patchbasebytes": "patch_base_bytes",
    "patchbytes": "patch_bytes",
}


@dataclass(frozen=True)
class Claim:
    """The key of a stored body, with the digest and the length of its uncompressed bytes."""

    key: str
    sha256: str
    bytes: int


@dataclass(frozen=True)
class Event:
    """One change of one feature. It has `geojson` or `claim`, or is `deleted`."""

    feature_id: str
    event_id: str
    version: int | None = None
    crs: str = WGS_84
    bbox: Box | None = None
    cover: str | None = None
    vertex_count: int | None = None
    geojson: Members | None = None
    claim: Claim | None = None
    deleted: bool = False


def decode(value: bytes) -> Event:
    """Raises ValueError if the value is no valid envelope."""
    written = parse_object(value)
    members = {name: member for name, member in written.items() if member is not None}
    if "specversion" in members:
        if "bbox" not in written and "cover" not in written:
            raise ValueError("the CloudEvents event has no attribute bbox")
        members = from_cloud_event(members)
    elif "event_id" not in members and ("occurred_at" in members or "version" in members):
        members["event_id"] = f"derived:{hashlib.sha256(value).hexdigest()}"

    check_time(optional(members, "occurred_at", str))
    optional(members, "suspect", bool)
    bbox, cover = place_of(members)
    claim = claim_of(members)
    inline = [optional(members, name, dict) for name in ("geometry", "geojson") if name in members]
    deleted = bool(optional(members, "deleted", bool))
    if not deleted and len(inline) + (claim is not None) != 1:
        raise ValueError("expected exactly one of geometry, geojson and a claim check")
    return Event(
        feature_id=checked_id("feature_id", members.get("feature_id"), FEATURE_ID_BYTES),
        event_id=checked_id("event_id", members.get("event_id"), EVENT_ID_BYTES),
        version=integer(members, "version", range(-(2**63), 2**63)),
        crs=optional(members, "crs", str) or WGS_84,
        bbox=bbox,
        cover=cover,
        vertex_count=integer(members, "vertex_count"),
        geojson=inline[0] if inline and not deleted else None,
        claim=None if deleted else claim,
        deleted=deleted,
    )


def tombstone(key: bytes | None, partition: int, offset: int) -> Event:
    """Returns the deletion for which a record without a value stands. Each one is a new event."""
    feature_id = checked_id("the key of a tombstone", (key or b"").decode(), FEATURE_ID_BYTES)
    return Event(feature_id, f"tombstone:{partition}/{offset}", deleted=True)


def parse_object(value: bytes) -> Members:
    """Parses strict JSON. Only the members of the outermost object must have distinct names."""
    last_count = 0

    def to_object(pairs: list[tuple[str, Any]]) -> Members:
        nonlocal last_count
        last_count = len(pairs)
        return dict(pairs)

    def refuse(constant: str) -> NoReturn:
        raise ValueError(f"{constant} is not JSON")

    try:
        members = json.loads(value.decode(), object_pairs_hook=to_object, parse_constant=refuse)
    except RecursionError as error:
        raise ValueError("the JSON is nested too deeply") from error
    if not isinstance(members, dict):
        raise ValueError("expected an object")
    if len(members) != last_count:
        raise ValueError("a member occurs twice")
    return members


def from_cloud_event(attributes: Members) -> Members:
    members = attributes | {member: attributes[name] for name, member in ATTRIBUTES.items() if name in attributes}
    for name, member in INTEGER_ATTRIBUTES.items():
        if name in attributes:
            number = attributes[name]
            members[member] = int(number) if re.fullmatch("-?(0|[1-9][0-9]*)", str(number)) else number
    if str(attributes.get("type")).endswith(".delete"):
        members.pop("geojson", None)
        members["deleted"] = True
    return members


def optional[T](members: Members, name: str, kind: type[T]) -> T | None:
    member = members.get(name)
    if member is not None and type(member) is not kind:
        raise ValueError(f"{name} must have the type {kind.__name__}")
    return member


def integer(members: Members, name: str, allowed: range = range(2**64)) -> int | None:
    number = optional(members, name, int)
    if number is not None and number not in allowed:
        raise ValueError(f"{name} is out of range")
    return number


def checked_id(name: str, text: object, most_bytes: int) -> str:
    if not isinstance(text, str) or not 1 <= len(text.encode()) <= most_bytes or "\0" in text:
        raise ValueError(f"{name} must be a string of 1 to {most_bytes} bytes without NUL")
    return text


def check_time(text: str | None) -> None:
    # RFC 3339 allows lower case and leap seconds, and `datetime` does not.
    if text is not None and datetime.fromisoformat(re.sub(r"(:\d\d):60", r"\1:59", text.upper())).tzinfo is None:
        raise ValueError("occurred_at has no offset from UTC")


def box_of(numbers: object) -> Box:
    """Reads a list of numbers, or a string with commas. Leaves out heights."""
    if isinstance(numbers, str):
        numbers = [float(number) for number in numbers.split(",")]
    if not isinstance(numbers, list) or len(numbers) not in (4, 6) or any(type(it) not in (int, float) for it in numbers):
        raise ValueError("a box must have the numbers west, south, east and north")
    west, south, east, north = numbers if len(numbers) == 4 else numbers[:2] + numbers[3:5]
    if not (abs(west) <= 180 and abs(east) <= 180 and -90 <= south <= north <= 90):
        raise ValueError(f"{numbers} is no box in degrees")
    return [west, south, east, north]


def place_of(members: Members) -> tuple[Box | None, str | None]:
    """Returns the bbox, and the cover if its version is known."""
    bbox = box_of(members["bbox"]) if "bbox" in members else None
    cover = optional(members, "cover", str)
    if cover is None:
        return bbox, None
    if not re.fullmatch("[A-Za-z0-9_-]+", cover):
        raise ValueError("cover is not base64url")
    packed = base64.urlsafe_b64decode(cover + "=" * (-len(cover) % 4))
    if packed[0] > 1 and bbox:
        return bbox, None
    if packed[0] != 1 or len(packed) < 33:
        raise ValueError("cover has no known version with a box")
    covered = box_of(list(struct.unpack_from("<4d", packed, 1)))
    if bbox not in (None, covered):
        raise ValueError("cover and bbox differ")
    return covered, cover


def digest_of(members: Members, name: str) -> str | None:
    digest = optional(members, name, str)
    if digest is not None and not re.fullmatch("[0-9a-f]{64}", digest):
        raise ValueError(f"{name} must have 64 hexadecimal digits in lower case")
    return digest


def claim_of(members: Members) -> Claim | None:
    encoding = members.get("body_encoding", "identity")
    if encoding not in ("identity", "zstd"):
        raise ValueError("body_encoding must be identity or zstd")
    is_compressed = encoding == "zstd"
    stored_bytes = integer(members, "body_encoded_bytes")
    if any((it is not None) != is_compressed for it in (digest_of(members, "body_encoded_sha256"), stored_bytes)):
        raise ValueError("a compressed body needs body_encoding, body_encoded_sha256 and body_encoded_bytes")

    key = optional(members, "body_key", str)
    digest = digest_of(members, "body_sha256")
    length = integer(members, "body_bytes")
    if key is None and digest is None and length is None:
        return None
    if key is None or digest is None or length is None:
        raise ValueError("a claim check needs body_key, body_sha256 and body_bytes")
    if (stored_bytes or 0) > length:
        raise ValueError("body_encoded_bytes exceeds body_bytes")
    if key != f"geom/{digest[:2]}/{digest}.json" + (".zst" if is_compressed else ""):
        raise ValueError("body_key does not match body_sha256")
    return Claim(key, digest, length)
