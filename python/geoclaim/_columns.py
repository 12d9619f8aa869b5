"""Converts columns of pandas to Arrow, so that no value takes the type of another."""

import datetime
import json
import numbers
import re
import uuid
from typing import Any

from ._errors import InputError
from ._json import JSON_ERRORS, JsonWriter, is_missing, is_of
from ._packages import require

JSON_FIELD = {"ARROW:extension:name": "arrow.json", "ARROW:extension:metadata": ""}

_MANY_DIGITS = re.compile(r"\d{19}")


def column_of(name: object, values: Any) -> tuple[Any, dict[str, str] | None]:
    """Returns a column as Arrow, and the metadata of its field. A column that fits no type of Arrow becomes JSON."""
    pyarrow = require("pyarrow")
    if not is_mixed(values):
        try:
            return pyarrow.array(_with_texts(values), from_pandas=True), None
        except pyarrow.ArrowException, OverflowError, TypeError, ValueError:
            pass
    return pyarrow.array(json_texts(name, values), pyarrow.large_string()), JSON_FIELD


def _with_texts(values: Any) -> Any:
    """Returns geometries, periods and UUIDs as text, and other columns unchanged."""
    if values.dtype.name == "geometry":
        return values.to_wkt(rounding_precision=-1)
    has_uuids = values.dtype.name == "object" and isinstance(next(iter(values.dropna()), None), uuid.UUID)
    return values.astype("string") if has_uuids or values.dtype.name.startswith("period") else values


def json_texts(name: object, values: Any) -> list[str | None]:
    """Returns each value of a column as JSON; None for a null."""
    writer = JsonWriter()
    texts: list[str | None] = []
    for row, value in enumerate(values):
        try:
            text = writer.encode_strictly(value)
            text.encode()  # Fails for half of a surrogate pair.
            if _MANY_DIGITS.search(text):
                json.loads(text, parse_int=_check_integer)
        except JSON_ERRORS as error:
            problem = f"row {row}, column {name!r}: {error}; convert the value to text, or drop the column"
            raise InputError(f"cannot publish the frame: {problem}", row) from error
        texts.append(None if text == "null" else text)
    writer.warn_of_binary(f"column {name!r}")
    return texts


def _check_integer(digits: str) -> None:
    if not -(2**63) <= int(digits) < 2**64:
        raise ValueError(f"{digits} has more than 64 bits")


def is_mixed(values: Any) -> bool:
    """Returns whether a column has objects that one type of Arrow would change, such as dates beside times."""
    if values.dtype.name == "category":
        values = values.cat.categories
    try:
        return values.dtype.name == "object" and _differ(values.dropna().tolist())
    except RecursionError:
        return True


def _differ(values: list[Any]) -> bool:
    """Returns whether values differ in their kind, or else their elements, or their members of the same name."""
    types = set(map(type, values))
    if len(types) <= 1 and types <= {str, bytes, bool, int, float, datetime.date}:
        return False
    values = [value for value in values if not (is_missing(value) or (isinstance(value, float) and value != value))]
    kinds = set(map(_kind_of, values))
    if kinds == {list}:
        # The elements of a typed array are all alike, but can be too large for the floats of another.
        parts = ([value.min(), value.max()] if _has_numbers(value) else value for value in values)
        return _differ([element for part in parts for element in part])
    if kinds == {dict}:
        members: dict[object, list[Any]] = {}
        for value in values:
            for key, member in value.items():
                members.setdefault(key, []).append(member)
        # Parquet has no group without members.
        return not members or any(map(_differ, members.values()))
    if kinds == {int, float}:
        return any(isinstance(value, numbers.Integral) and abs(int(value)) > 2**53 for value in values)
    return None in kinds or len(kinds) > 1


def _has_numbers(value: Any) -> bool:
    return is_of(value, "numpy", "ndarray") and value.dtype.kind in "iuf" and value.size > 0


def _kind_of(value: Any) -> object:
    """Returns what values must share to fit one type of Arrow; None if pyarrow would drop a part of the value."""
    for kind in (str, bool, int, float, dict):
        if isinstance(value, kind):
            return kind
    if isinstance(value, (list, tuple, set)):
        return list
    if isinstance(value, (bytes, bytearray)):
        return bytes
    if isinstance(value, datetime.datetime):
        return None if getattr(value, "nanosecond", 0) else (datetime.datetime, value.tzinfo is None)
    if isinstance(value, datetime.time):
        return None if value.tzinfo else datetime.time
    if isinstance(value, datetime.timedelta):
        return None if getattr(value, "nanoseconds", 0) else datetime.timedelta
    if is_of(value, "numpy", "ndarray"):
        return list if value.ndim > 0 else None
    if is_of(value, "numpy", "generic"):
        return {"b": bool, "i": int, "u": int}.get(value.dtype.kind, value.dtype.str)
    return type(value)
