"""Fetches a stored body, and verifies it against its claim check."""

import hashlib
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import BinaryIO, cast

import zstandard

from .envelope import Claim

MOST_BODY_BYTES = 256 * 2**20
MOST_WINDOW_BYTES = 8 * 2**20
# For this long after the timestamp of its record, a missing body can still appear.
FRESH_SECONDS = 60


class BodyError(ValueError):
    """The store does not have the body of a claim check. `reason` is the word that a dead letter of geoclaim has."""

    def __init__(self, claim: Claim, reason: str) -> None:
        super().__init__(f"cannot read {claim.key}: {reason}")
        self.reason = reason


def fetch(store: str, claim: Claim, timestamp: float) -> bytes:
    """Returns the verified body. Raises OSError if the store fails, which says nothing about the body."""
    if claim.bytes > MOST_BODY_BYTES:
        raise BodyError(claim, "too_large")
    deadline = min(timestamp, time.time()) + FRESH_SECONDS
    while (stored := open_object(store, claim.key)) is None:
        if time.time() >= deadline:
            raise BodyError(claim, "body_missing")
        time.sleep(0.5)
    with stored:
        body = decompress(stored, claim) if claim.key.endswith(".zst") else stored.read(claim.bytes + 1)
    if len(body) != claim.bytes:
        raise BodyError(claim, "body_truncated" if len(body) < claim.bytes else "body_lengthened")
    if hashlib.sha256(body).hexdigest() != claim.sha256:
        raise BodyError(claim, "body_corrupt")
    return body


def open_object(store: str, key: str) -> BinaryIO | None:
    """Returns None for a missing object. For a private bucket, call the client of its cloud here."""
    try:
        if store.startswith(("http://", "https://")):
            return cast(BinaryIO, urllib.request.urlopen(f"{store.rstrip('/')}/{key}", timeout=60))
        return Path(store, key).open("rb")
    except FileNotFoundError:
        return None
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
        return None


def decompress(stored: BinaryIO, claim: Claim) -> bytes:
    """Reads all frames, up to one byte more than declared. `zstandard.decompress` would stop after the first frame."""
    frames = zstandard.ZstdDecompressor(max_window_size=MOST_WINDOW_BYTES).stream_reader(stored, read_across_frames=True)
    try:
        return bytes(frames.read(claim.bytes + 1))
    except zstandard.ZstdError as error:
        raise BodyError(claim, "body_corrupt") from error
