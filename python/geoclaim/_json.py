"""Writes values of Python, NumPy and pandas as JSON."""

import base64
import datetime
import decimal
import json
import sys
import uuid
from collections.abc import Mapping
from typing import Any

from ._jobs import logger

# What `JsonWriter.encode` raises for a value that it cannot write.
JSON_ERRORS = (TypeError, ValueError, RecursionError)


def is_of(value: object, package: str, *classes: str) -> bool:
    """Returns whether a value has a class of an optional package. It can exist only if the package is imported."""
    module = sys.modules.get(package)
    return module is not None and isinstance(value, tuple(getattr(module, name) for name in classes))


def is_missing(value: object) -> bool:
    """Returns whether a value is None, or one of the nulls of pandas."""
    pandas = sys.modules.get("pandas")
    return value is None or (pandas is not None and (value is pandas.NaT or value is pandas.NA))


def interval_text(months: int, days: int, nanoseconds: int) -> str:
    """Returns an interval as the library writes an INTERVAL of Parquet, such as `P1M2DT3.5S`."""
    whole, fraction = divmod(abs(nanoseconds), 10**9)
    seconds = f"{whole}.{fraction:09}".rstrip("0").rstrip(".")
    return f"P{months}M{days}DT{'-' * (nanoseconds < 0)}{seconds}S"


class JsonWriter(json.JSONEncoder):
    """Writes NaN and Infinity as such, which the library reads in features. Remembers whether bytes became text."""

    def __init__(self) -> None:
        super().__init__(ensure_ascii=False, separators=(",", ":"))
        self._has_binary = False

    def encode_strictly(self, value: object) -> str:
        """Returns valid JSON, with null for NaN and Infinity."""
        text = self.encode(value)
        if "NaN" in text or "Infinity" in text:
            return self.encode(json.loads(text, parse_constant=lambda _: None))
        return text

    def warn_of_binary(self, where: str) -> None:
        """Logs a warning if bytes were written."""
        if self._has_binary:
            logger.warning("binary values are published as text: %s, in Base64", where)

    def default(self, value: Any) -> Any:
        """Returns a value that JSON has, for one that it lacks."""
        if is_missing(value):
            return None
        if hasattr(value, "__geo_interface__"):
            return value.__geo_interface__
        if isinstance(value, Mapping):
            return dict(value)
        if is_of(value, "numpy", "ndarray", "generic") and value.dtype.kind in "mM":
            return _of_numpy_time(value)
        for method in ("isoformat", "tolist"):
            if hasattr(value, method):
                return getattr(value, method)()
        if isinstance(value, (bytes, bytearray)):
            self._has_binary = True
            return base64.b64encode(value).decode()
        if isinstance(value, (set, frozenset)):
            # The order of a set differs between runs, which would look like a change.
            return sorted(value, key=self.encode)
        if isinstance(value, decimal.Decimal):
            return _of_decimal(value)
        if isinstance(value, datetime.timedelta):
            return interval_text(0, value.days, value.seconds * 10**9 + value.microseconds * 1_000)
        if isinstance(value, uuid.UUID) or is_of(value, "pandas", "Period"):
            return str(value)
        raise TypeError(f"JSON has no value of the type {type(value).__name__}")


def _of_numpy_time(value: Any) -> Any:
    if value.ndim > 0:
        return list(value)
    plain = value.tolist()
    # NumPy gives a bare number for a time that `datetime` cannot hold, such as one in nanoseconds.
    return str(value) if isinstance(plain, int) and value.dtype.kind == "M" else plain


def _of_decimal(value: decimal.Decimal) -> int | float | str:
    """Returns a number, or text if that would lose digits."""
    if not value.is_finite():
        return float("nan")
    if value.as_tuple().exponent == 0 and -(2**63) <= value < 2**63:
        return int(value)
    return float(value) if decimal.Decimal(repr(float(value))) == value else str(value)
