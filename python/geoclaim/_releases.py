"""Arguments that name releases."""

import datetime
import numbers

from ._errors import ConfigurationError
from ._inputs import FilePath, path_of

# A number, "latest", or a date or a time: as an object, or as text.
Release = int | str | datetime.date

# A date or a time: as an object, or as text.
Date = str | datetime.date


def text_of(release: Release) -> str:
    """Returns a release as the command names it."""
    if isinstance(release, datetime.datetime) and release.utcoffset() is None:
        raise ConfigurationError(f"cannot find the release of {release}: that time has no zone; give it one, or give a date")
    if isinstance(release, datetime.date):
        return release.isoformat()
    return release if isinstance(release, str) else str(_number_of(release))


def optional_text_of(release: Release | None) -> str | None:
    return None if release is None else text_of(release)


def text_of_date(date: Date | None) -> str | None:
    """Returns the date of a push as the command takes it."""
    if date is None or isinstance(date, str):
        return date
    if not isinstance(date, datetime.date):
        raise ConfigurationError(f"cannot use date={date!r}: it is no date; give a date, a datetime, or their text")
    if isinstance(date, datetime.datetime) and date.utcoffset() is None:
        raise ConfigurationError(f"cannot use date={date}: that time has no zone; give it one, or give a date")
    return date.isoformat()


def _number_of(release: int) -> int:
    if not (isinstance(release, numbers.Integral) and 0 <= release < 2**63):
        raise ConfigurationError(f"cannot find release {release!r}: that is no number of a release; give one from 1 on")
    return int(release)


def sides_of(
    old: Release | None, new: Release | None, since: int | str | None, copy: FilePath | None, layer: str | None
) -> dict[str, object]:
    """Returns what a diff compares."""
    if sum(it is not None for it in (old, since, copy)) > 1:
        raise ConfigurationError("cannot compare: old=, since= and copy= each name the old values; give one of them")
    if since is not None and new is not None:
        raise ConfigurationError("cannot use new=: since= compares with the latest release; give old= instead of since=")
    if layer is not None and copy is None:
        raise ConfigurationError("cannot use layer=: no copy is given; give copy=, or choose a table with table=")
    return {
        "old": optional_text_of(old),
        "new": optional_text_of(new),
        "since": since if since is None or isinstance(since, str) else str(_number_of(since)),
        "copy": None if copy is None else path_of(copy),
        "layer": layer,
    }
