"""The id, the version and the time of an event."""

from __future__ import annotations

import datetime
import numbers
import uuid
from typing import NamedTuple, Optional, Tuple

from ._errors import ConfigurationError

_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)

# Feature id, event id, version, and time in milliseconds.
EventRow = Tuple[str, str, Optional[int], Optional[int]]


class Event(NamedTuple):
    """The event that has made a change. Its time is in UTC; a removal that is taken from the state has none."""

    event_id: str
    version: int | None
    occurred_at: datetime.datetime | None


def time_of(millis: int | None) -> datetime.datetime | None:
    """Returns None for a time before the year 1, which only a foreign publisher can send."""
    try:
        return None if millis is None else _EPOCH + datetime.timedelta(milliseconds=millis)
    except OverflowError:
        return None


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
