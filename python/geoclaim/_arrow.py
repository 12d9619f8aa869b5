"""Rewrites the two types of an Arrow stream that do not survive the library's way through Parquet.

An interval becomes text. An interleaved position `xym` becomes a struct, because only its name tells it from `xyz`.
Other streams are passed on untouched, and need no pyarrow.
"""

import ctypes
from typing import Any

from ._errors import InputError
from ._json import interval_text
from ._packages import require


class _ArrowSchema(ctypes.Structure):
    """The struct of Arrow's C data interface."""


_ArrowSchema._fields_ = [
    ("format", ctypes.c_char_p),
    ("name", ctypes.c_char_p),
    ("metadata", ctypes.c_void_p),
    ("flags", ctypes.c_int64),
    ("n_children", ctypes.c_int64),
    ("children", ctypes.POINTER(ctypes.POINTER(_ArrowSchema))),
    ("dictionary", ctypes.POINTER(_ArrowSchema)),
    ("release", ctypes.CFUNCTYPE(None, ctypes.POINTER(_ArrowSchema))),
    ("private_data", ctypes.c_void_p),
]


class _ArrowArrayStream(ctypes.Structure):
    """The struct of Arrow's C stream interface."""

    _fields_ = (
        ("get_schema", ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.POINTER(_ArrowSchema))),
        ("get_next", ctypes.c_void_p),
        ("get_last_error", ctypes.c_void_p),
        ("release", ctypes.c_void_p),
        ("private_data", ctypes.c_void_p),
    )


class _OpenStream:
    """A stream that has been requested. Some sources give theirs only once."""

    def __init__(self, capsule: object) -> None:
        self._capsule = capsule

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self._capsule

    def column_to_rewrite(self) -> str | None:
        """Returns the name of the first column that must be rewritten. This reads no rows."""
        signature = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)
        address = signature(("PyCapsule_GetPointer", ctypes.pythonapi))(self._capsule, b"arrow_array_stream")
        stream, schema = _ArrowArrayStream.from_address(address), _ArrowSchema()
        # The library reports a stream that is used up or has no schema.
        if not stream.release or stream.get_schema(address, schema) != 0:
            return None
        try:
            if schema.format != b"+s":
                raise TypeError("it is a single column")
            names = (column.name or b"" for column in _children(schema) if _needs_rewriting(column))
            return next((name.decode(errors="replace") for name in names), None)
        finally:
            schema.release(schema)


def _children(schema: _ArrowSchema) -> list[_ArrowSchema]:
    return [schema.children[at].contents for at in range(schema.n_children)]


def _needs_rewriting(schema: _ArrowSchema) -> bool:
    children = _children(schema) + ([schema.dictionary.contents] if schema.dictionary else [])
    is_xym = schema.format == b"+w:3" and children[0].name == b"xym"
    return is_xym or schema.format == b"tin" or any(map(_needs_rewriting, children))


def stream_of(data: Any) -> object:
    """Returns Arrow data as a stream for the native library."""
    try:
        stream = _OpenStream(data.__arrow_c_stream__())
        name = stream.column_to_rewrite()
    except Exception as error:  # Each source has exceptions of its own.
        advice = "give a table with a geometry column, or a GeoDataFrame"
        raise InputError(f"cannot read the {type(data).__name__} as Arrow: {error}; {advice}") from error
    if name is None:
        return stream
    try:
        pyarrow = require("pyarrow")
    except ModuleNotFoundError as error:
        problem = f"column {name!r} has intervals or measures (M), which need pyarrow"
        raise InputError(f"cannot publish the table: {problem}; install it, or convert the column to text or WKB") from error
    reader = pyarrow.RecordBatchReader.from_stream(stream)
    schema = pyarrow.schema(map(_new_field, reader.schema), reader.schema.metadata)
    batches = (
        pyarrow.record_batch(list(map(_new_array, batch.columns, schema.types, strict=True)), schema=schema) for batch in reader
    )
    return pyarrow.RecordBatchReader.from_batches(schema, batches)


def _is_xym(kind: Any) -> bool:
    return getattr(kind, "list_size", None) == 3 and kind.value_field.name == "xym"


def _new_field(field: Any) -> Any:
    kind = field.type
    storage = getattr(kind, "storage_type", kind)
    new = _new_type(storage)
    if new == storage:
        return field
    if hasattr(kind, "__arrow_ext_serialize__"):
        # A package has registered the extension, so its name and its reference system are not in the field.
        extension = {b"ARROW:extension:name": kind.extension_name, b"ARROW:extension:metadata": kind.__arrow_ext_serialize__()}
        field = field.with_metadata({**(field.metadata or {}), **extension})
    return field.with_type(new)


def _new_type(kind: Any) -> Any:
    pyarrow = require("pyarrow")
    if kind == pyarrow.month_day_nano_interval():
        return pyarrow.string()
    if _is_xym(kind):
        return pyarrow.struct([(name, kind.value_type) for name in "xym"])
    if pyarrow.types.is_dictionary(kind):
        return pyarrow.dictionary(kind.index_type, _new_type(kind.value_type), kind.ordered)
    if pyarrow.types.is_struct(kind):
        return pyarrow.struct(map(_new_field, kind))
    if pyarrow.types.is_map(kind):
        return pyarrow.map_(_new_field(kind.key_field), _new_field(kind.item_field), kind.keys_sorted)
    if pyarrow.types.is_large_list(kind):
        return pyarrow.large_list(_new_field(kind.value_field))
    if pyarrow.types.is_list(kind) or pyarrow.types.is_fixed_size_list(kind):
        return pyarrow.list_(_new_field(kind.value_field), getattr(kind, "list_size", -1))
    return kind


def _new_array(array: Any, new: Any) -> Any:
    """Returns an array in the type that `_new_field` has chosen for it."""
    pyarrow = require("pyarrow")
    if array.type == new:
        return array
    array = getattr(array, "storage", array)
    if new == pyarrow.string():
        return pyarrow.array([None if value is None else interval_text(*value) for value in array.to_pylist()], new)
    if pyarrow.types.is_dictionary(new):
        return pyarrow.DictionaryArray.from_arrays(
            array.indices, _new_array(array.dictionary, new.value_type), ordered=new.ordered
        )
    if pyarrow.types.is_struct(new):
        if _is_xym(array.type):
            members = [require("pyarrow.compute").list_element(array, at) for at in range(3)]
        else:
            members = [_new_array(array.field(at), field.type) for at, field in enumerate(new)]
        return pyarrow.StructArray.from_arrays(members, fields=list(new), mask=array.is_null())
    # A slice of a list has the elements of all rows, and this copy only its own.
    array = pyarrow.concat_arrays([array])
    elements = _new_array(array.values, new.field(0).type)
    if pyarrow.types.is_map(new):
        # A null offset marks a null map. `from_buffers` would end the process for a map that it doubts.
        is_null = pyarrow.concat_arrays([array.is_null(), pyarrow.array([False])])
        offsets = require("pyarrow.compute").if_else(is_null, None, array.offsets)
        return pyarrow.MapArray.from_arrays(offsets, elements.field(0), elements.field(1), type=new)
    return pyarrow.Array.from_buffers(new, len(array), array.buffers()[: new.num_buffers], children=[elements])
