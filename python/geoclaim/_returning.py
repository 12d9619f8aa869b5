"""Lets a frame that was read return to a dataset with the ids and the types that it has come with.

pandas has no structs or maps, so the frame remembers the Arrow schema in its `attrs`.
"""

import base64
import datetime
import decimal
import json
import numbers
import uuid
from typing import Any

from ._columns import JSON_FIELD, column_of, json_texts
from ._json import is_missing, is_of
from ._packages import require

# Key in the metadata of an Arrow schema, by which the library recognises features that were read.
NOTE = "geoclaim:export"

_ATTRIBUTE = "geoclaim"


def is_json(field: Any) -> bool:
    extension = getattr(field.type, "extension_name", "").encode()
    return b"arrow.json" in (extension, *(field.metadata or {}).values())


def remember(frame: Any, schema: Any) -> None:
    """Notes in a frame which Arrow types its columns stand for. Only plain values survive `to_parquet`."""
    frame.attrs[_ATTRIBUTE] = {
        "schema": base64.b64encode(schema.serialize().to_pybytes()).decode(),
        "dtypes": {name: str(dtype) for name, dtype in frame.dtypes.items()},
    }


class FrameOrigin:
    """What a frame that was read remembers. Some operations of pandas drop that, and then only its index is left."""

    def __init__(self, frame: Any) -> None:
        pyarrow = require("pyarrow")
        known = frame.attrs.get(_ATTRIBUTE)
        self._schema = pyarrow.schema([])
        self._dtypes: dict[str, str] = {}
        if isinstance(known, dict) and "schema" in known:
            self._schema = pyarrow.ipc.read_schema(pyarrow.py_buffer(base64.b64decode(known["schema"])))
            self._dtypes = known["dtypes"]
        self.note: dict[str, Any] = json.loads((self._schema.metadata or {}).get(NOTE.encode(), "{}"))

    def column_of(self, name: object, values: Any) -> tuple[Any, dict[Any, Any] | None]:
        """Returns a column with the type that it was read with, if that still holds its values, and its metadata."""
        pyarrow = require("pyarrow")
        if self._dtypes.get(str(name)) != str(values.dtype):
            return column_of(name, values)
        field = self._schema.field(str(name))
        if is_json(field):
            return pyarrow.array(json_texts(name, values), pyarrow.large_string()), JSON_FIELD
        try:
            if values.dtype.name != "object":
                return pyarrow.array(values, from_pandas=True).cast(field.type), field.metadata
            plain = [None if _is_nan(value) else _fitted(value, field.type) for value in values]
            return pyarrow.array(plain, _storage_of(field.type)).cast(field.type), field.metadata
        except pyarrow.ArrowException, OverflowError, TypeError, ValueError:
            return column_of(name, values)


def _is_nan(value: object) -> bool:
    return isinstance(value, float) and value != value


def _storage_of(kind: Any) -> Any:
    """Returns a type without its extensions, for which pyarrow takes no Python objects."""
    pyarrow = require("pyarrow")
    if pyarrow.types.is_struct(kind):
        return pyarrow.struct([(field.name, _storage_of(field.type)) for field in kind])
    if pyarrow.types.is_map(kind):
        return pyarrow.map_(_storage_of(kind.key_type), _storage_of(kind.item_type))
    if pyarrow.types.is_list(kind):
        return pyarrow.list_(_storage_of(kind.value_type))
    return getattr(kind, "storage_type", kind)


def _fitted(value: Any, kind: Any) -> Any:
    """Returns a value as pyarrow takes it for a type.

    Raises:
        TypeError: If pyarrow would drop a part of it, such as a further member of a struct.
    """
    types = require("pyarrow").types
    is_list = isinstance(value, (list, tuple)) or is_of(value, "numpy", "ndarray")
    if is_missing(value):
        return None
    if types.is_struct(kind) and isinstance(value, dict) and set(value) <= {field.name for field in kind}:
        return {field.name: _fitted(value.get(field.name), field.type) for field in kind}
    if types.is_map(kind) and (is_list or isinstance(value, dict)):
        pairs = value.items() if isinstance(value, dict) else value
        return [(_fitted(key, kind.key_type), _fitted(item, kind.item_type)) for key, item in pairs]
    if types.is_list(kind) and is_list:
        return [_fitted(element, kind.value_type) for element in value]
    if isinstance(value, uuid.UUID) and getattr(kind, "extension_name", "") == "arrow.uuid":
        return value.bytes
    if not _is_scalar_of(value, getattr(kind, "storage_type", kind)):
        raise TypeError(f"{value!r} is no {kind}")
    return value


def _is_scalar_of(value: Any, kind: Any) -> bool:
    types = require("pyarrow").types
    if isinstance(value, bool) or is_of(value, "numpy", "bool_"):
        return bool(types.is_boolean(kind))
    if isinstance(value, datetime.datetime):
        return bool(types.is_timestamp(kind)) and (value.tzinfo is None) == (kind.tz is None)
    if is_of(value, "numpy", "datetime64"):
        return bool(types.is_timestamp(kind))
    tests = [
        (str, types.is_string(kind)),
        (bytes, types.is_binary(kind) or types.is_fixed_size_binary(kind)),
        (numbers.Integral, types.is_integer(kind) or types.is_floating(kind) or types.is_decimal(kind)),
        (numbers.Real, types.is_floating(kind)),
        (decimal.Decimal, types.is_decimal(kind)),
        (datetime.date, types.is_date(kind)),
        (datetime.time, types.is_time(kind)),
    ]
    return next((bool(fits) for own, fits in tests if isinstance(value, own)), False)
