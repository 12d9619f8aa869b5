"""Brings the ids to delete, and the other arguments of a push of changes, into the forms of the native library."""

import json
import numbers
import os
from collections.abc import Iterable, Mapping
from typing import Any

from ._arrow import stream_of
from ._errors import ConfigurationError, InputError
from ._inputs import ArrowData, FilePath, path_of, refuse_dask
from ._json import is_of

Deleted = FilePath | ArrowData | int | Iterable[FilePath | int]


def id_of(row: int, value: object) -> str | float:
    if isinstance(value, str):
        return value
    if isinstance(value, numbers.Integral) and not isinstance(value, bool):
        return int(value)
    # A larger float can be another id, rounded.
    if isinstance(value, float) and abs(value) < 2**53:
        return int(value) if value.is_integer() else value
    raise InputError(f"cannot delete features: row {row}: {value!r} is no id; give text or numbers", row)


def is_empty(data: Any) -> bool:
    """Returns whether data is absent, or a table without rows. Such a table may have any columns, or none."""
    is_frame = is_of(data, "pandas", "DataFrame", "Series")
    return data is None or (len(data) if is_frame else getattr(data, "num_rows", None)) == 0


def _is_path(item: object) -> bool:
    """Returns whether an item of a list names a file with ids, and is no id itself."""
    if not isinstance(item, str):
        return isinstance(item, os.PathLike)
    is_file = item.lower().endswith((".parquet", ".geoparquet", ".csv", ".tsv", ".txt", ".gz"))
    return is_file or item.startswith(("s3://", "gs://", "az://")) or (len(item) > 1 and os.path.isdir(item) and os.sep in item)


def _deletion_of(deleted: Any) -> tuple[list[str | float], object]:
    """Returns ids, or else paths or an Arrow stream."""
    refuse_dask(deleted)
    if is_empty(deleted):
        return [], None
    if isinstance(deleted, (str, os.PathLike)):
        return [], [path_of(deleted)]
    if is_of(deleted, "geopandas", "GeoDataFrame"):
        deleted = deleted.to_wkb()
    # A single column can have the interface of a table too.
    is_column = is_of(deleted, "pyarrow", "Array", "ChunkedArray") or hasattr(deleted, "dtype")
    if hasattr(deleted, "__arrow_c_stream__") and not is_column:
        return [], stream_of(deleted)
    if isinstance(deleted, (bytes, bytearray, Mapping)):
        raise InputError(f"cannot delete features: a {type(deleted).__name__} is no list of ids; give ids, paths or a table")
    deleted = deleted.to_pylist() if hasattr(deleted, "to_pylist") else deleted
    items = list(deleted) if isinstance(deleted, Iterable) else [deleted]
    if any(map(_is_path, items)):
        if not all(map(_is_path, items)):
            raise InputError("cannot delete features: the list has both ids and names of files; give the ids as an Arrow table")
        return [], [path_of(item) for item in items]
    return [id_of(*each) for each in enumerate(items)], None


def change_options(
    *, changes: bool = False, deleted: object = None, parent: int | None = None, expect_features: int | None = None
) -> dict[str, object]:
    """Returns the arguments for the changes of a push, and for what it expects."""
    if deleted is not None and not changes:
        raise ConfigurationError("cannot use deleted= in a push of the whole table; also give changes=True")
    counts = {"parent": parent, "expect_features": expect_features}
    for name, count in counts.items():
        if count is not None and (isinstance(count, bool) or not isinstance(count, numbers.Integral) or not 0 <= count < 2**64):
            raise ConfigurationError(f"cannot use {name}={count!r}: it is no count; give an integer from 0 on")
    tables = deleted.items() if isinstance(deleted, Mapping) else [(None, deleted)]
    lists = [(None if table is None else str(table), *_deletion_of(own)) for table, own in tables]
    return {
        "changes": bool(changes),
        "deleted_ids": [(table, json.dumps(ids)) for table, ids, _ in lists if ids],
        "deleted_data": [(table, data) for table, _, data in lists if data is not None],
        **counts,
    }
