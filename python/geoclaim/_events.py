"""Arguments that give a deletion its event id, version and time."""

from __future__ import annotations

import datetime
import numbers
import uuid

from ._errors import ConfigurationError

_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)


def metadata_of(event_id: object, version: object, occurred_at: object) -> dict[str, object]:
    """Checks the types of the arguments, and returns them for the native library."""
    return {
        "event_id": None if event_id is None else _id_of(event_id),
        "version": None if version is None else _version_of(version),
        "millis": None if occurred_at is None else _millis_of(occurred_at),
    }


def _id_of(event_id: object) -> str:
    if isinstance(event_id, (str, uuid.UUID, numbers.Integral)) and not isinstance(event_id, bool):
        return str(event_id)
    raise ConfigurationError(f"cannot use event_id={event_id!r}: it is no text, integer or UUID; convert it to a text")


def _version_of(version: object) -> int:
    if isinstance(version, numbers.Integral) and not isinstance(version, bool) and -(2**63) <= int(version) < 2**63:
        return int(version)
    raise ConfigurationError(f"cannot use version={version!r}: it is no integer of 64 bits; give one")


def _millis_of(time: object) -> int:
    if isinstance(time, datetime.datetime) and time.tzinfo is not None:
        return (time - _EPOCH) // datetime.timedelta(milliseconds=1)
    raise ConfigurationError(f"cannot use occurred_at={time!r}: it is no datetime with a zone; give one")
