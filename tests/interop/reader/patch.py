"""Makes a stored body from an earlier one and a patch. A reader may leave all of this out."""

import hashlib
from dataclasses import dataclass

import zstandard

from .body import MOST_BODY_BYTES, open_object
from .envelope import Claim, digest_of, from_cloud_event, integer, parse_object

LENGTHS = range(1, 2**64)


@dataclass(frozen=True)
class Patch:
    """The key and the greatest length of a patch, with the digest and the length of its uncompressed base."""

    key: str
    base_sha256: str
    base_bytes: int
    bytes: int


def patch_of(value: bytes, claim: Claim) -> Patch | None:
    """Returns None if the envelope names no patch, or an invalid one."""
    members = parse_object(value)
    if members.get("specversion") is not None:
        members = from_cloud_event(members)
    try:
        base = digest_of(members, "patch_base_sha256")
        base_bytes = integer(members, "patch_base_bytes", LENGTHS)
        length = integer(members, "patch_bytes", LENGTHS)
    except ValueError:
        return None
    if base is None or base_bytes is None or length is None or base == claim.sha256:
        return None
    return Patch(f"geom/{claim.sha256[:2]}/{claim.sha256}.{base}.patch", base, base_bytes, length)


def apply(store: str, claim: Claim, patch: Patch, base: bytes) -> bytes | None:
    """Returns the verified body, or None if the caller must fetch the whole one."""
    if not patch.bytes < claim.bytes <= MOST_BODY_BYTES:
        return None
    dictionary = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
    decompressor = zstandard.ZstdDecompressor(dict_data=dictionary, max_window_size=MOST_BODY_BYTES)
    try:
        if (stored := open_object(store, patch.key)) is None:
            return None
        with stored:
            body = bytes(decompressor.stream_reader(stored.read(patch.bytes)).read(claim.bytes + 1))
    except OSError, zstandard.ZstdError:
        return None
    return body if len(body) == claim.bytes and hashlib.sha256(body).hexdigest() == claim.sha256 else None
