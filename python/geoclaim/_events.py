"""The id, the version and the time of an event."""

import datetime
import numbers
import uuid
from typing import NamedTuple

from ._errors import ConfigurationError

_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)

EventId = str | int | uuid.UUID
# A version or a time: a number, a text, or a time with its zone.
EventValue = int | float | str | datetime.datetime
# Feature id, event id, version, and time in milliseconds.
EventRow = tuple[str, str, int | None, int | None]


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
        "version": None if version is None else _text_of("version", version),
        "time": None if occurred_at is None else _text_of("occurred_at", occurred_at),
    }


def _id_of(event_id: object) -> str:
    if isinstance(event_id, (str, uuid.UUID, numbers.Integral)) and not isinstance(event_id, bool):
        return str(event_id)
    raise ConfigurationError(f"cannot use event_id={event_id!r}: it is no text, integer or UUID; convert it to a text")


def _text_of(name: str, value: object) -> str:
    """Returns a version or a time as text, which the library reads as it reads a property."""
    if isinstance(value, numbers.Integral) and not isinstance(value, bool):
        return str(int(value))
    if not isinstance(value, datetime.datetime):
        return str(value)
    if value.tzinfo is None:
        raise ConfigurationError(f"cannot use {name}={value!r}: it is no datetime with a zone; give one")
    return value.isoformat()
