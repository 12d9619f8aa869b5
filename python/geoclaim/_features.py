"""Features that a call has read."""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from . import _display, _native
from ._errors import Error, IncompleteError
from ._events import Event, EventRow, time_of
from ._packages import require
from ._reports import ReadReport
from ._returning import is_json, remember

if TYPE_CHECKING:
    import geopandas
    import pyarrow


def _series_of(field: Any, column: Any, *, is_piece: bool) -> Any:
    """Returns a column for pandas. NumPy alone would round integers beside nulls, and mistake NaN for null.

    A piece of a table gets the type that holds any values, because the other pieces may need that.
    """
    pandas, pyarrow, compute = map(require, ("pandas", "pyarrow", "pyarrow.compute"))
    types = pyarrow.types
    if is_json(field):
        return pandas.Series([text and json.loads(text) for text in column.to_pylist()], dtype=object)
    if types.is_floating(field.type) and (is_piece or compute.any(compute.is_nan(column)).as_py()):
        return column.to_pandas(types_mapper=pandas.ArrowDtype)
    if types.is_nested(field.type) and (is_piece or _needs_objects(column.combine_chunks())):
        return pandas.Series(column.to_pylist(), dtype=object)
    if (is_piece or column.null_count) and types.is_boolean(field.type):
        return column.to_pandas(types_mapper=lambda _: pandas.BooleanDtype())
    if (is_piece or column.null_count) and types.is_integer(field.type):
        name = f"{'UInt' if types.is_unsigned_integer(field.type) else 'Int'}{field.type.bit_width}"
        return column.to_pandas(types_mapper=lambda _: pandas.api.types.pandas_dtype(name))
    return column.to_pandas()


def _needs_objects(array: Any) -> bool:
    """Returns whether an array has what NumPy lacks, at any depth: a null among numbers, or a time zone."""
    types = require("pyarrow").types
    if types.is_struct(array.type):
        return any(map(_needs_objects, array.flatten()))
    if types.is_nested(array.type):
        return _needs_objects(array.values)
    if types.is_timestamp(array.type):
        return array.type.tz is not None
    return array.null_count > 0 and bool(types.is_integer(array.type) or types.is_floating(array.type))


class Rows:
    """Features in WGS 84, in the order of their ids.

    As Arrow, they have the column `feature_id`, a typed column for each property, and `geometry` in GeoArrow's WKB.
    Iterating gives GeoJSON dicts.
    """

    def __init__(self, table: _native.Table) -> None:
        self._table = table

    def __len__(self) -> int:
        return len(self._table)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return map(json.loads, self._table.geojson())

    def __repr__(self) -> str:
        return f"<geoclaim.{type(self).__name__} with {len(self)} features: {_display.short(', '.join(self._table.columns()))}>"

    def _repr_html_(self) -> str:
        first, size = [], 0
        for text in self._table.geojson():
            first.append(json.loads(text))
            size += len(text)
            if len(first) == _display.MAX_ROWS or size > _display.MAX_BYTES:
                break
        return _display.feature_table(first, len(self), has_changes=isinstance(self, Batch))

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Returns a new Arrow stream, for DuckDB, Polars and others."""
        return self._table.arrow_stream()

    @property
    def __geo_interface__(self) -> dict[str, Any]:
        """The features as a GeoJSON feature collection."""
        return {"type": "FeatureCollection", "features": list(self)}

    def to_arrow(self) -> pyarrow.Table:
        """Returns a table of pyarrow."""
        return require("pyarrow").table(self)

    def to_geopandas(self) -> geopandas.GeoDataFrame:
        """Returns a GeoDataFrame with the ids as its index. That of a table without geometry has no active geometry."""
        return self._frame(is_piece=False)

    def _frame(self, *, is_piece: bool) -> geopandas.GeoDataFrame:
        geopandas, pyarrow = map(require, ("geopandas", "pyarrow"))
        table = self.to_arrow()
        ids = table.column_names[0]
        geometry = table.column_names[-1] if self._table.has_geometry() else None
        columns = {}
        for field, column in zip(table.schema, table.columns, strict=True):
            if field.name == geometry:
                wkb = column.cast(pyarrow.binary()).to_numpy(zero_copy_only=False)
                columns[field.name] = geopandas.GeoSeries.from_wkb(wkb, crs=self._table.crs(), on_invalid="warn")
            else:
                columns[field.name] = _series_of(field, column, is_piece=is_piece)
        return geopandas.GeoDataFrame(columns, geometry=geometry).set_index(ids)


class Features(Rows):
    """The features of a dataset or a stream. Made by `Connection.read`; `report` describes that call."""

    def __init__(self, table: _native.Table, report: ReadReport) -> None:
        super().__init__(table)
        self.report = report

    def to_geopandas(self) -> geopandas.GeoDataFrame:
        """Returns a GeoDataFrame with the ids as its index. Its `attrs` keep the Arrow types for a later `push`."""
        return self._frame(is_piece=False)

    def _frame(self, *, is_piece: bool) -> geopandas.GeoDataFrame:
        frame = super()._frame(is_piece=is_piece)
        if self.report.release is not None:
            remember(frame, require("pyarrow").RecordBatchReader.from_stream(self).schema)
        return frame


class Batch(Rows):
    """The last change of some features. Made by `Connection.changes`.

    The column `change` is `upsert`, `left` or `deleted`. The rows of the last two have only an id, which is also in the
    lists `left` and `deleted`. As GeoJSON, they have the field `geoclaim` with that word.

    `token` is a string to keep with the features, and to pass to `changes` in the next run.
    """

    # A default of the class, because the pickles of earlier releases lack it.
    _refusal: str | None = None

    def __init__(
        self,
        table: _native.Table,
        left: list[str],
        deleted: list[str],
        changes: _native.Changes,
        token: str = "",
        events: Sequence[EventRow] = (),
    ) -> None:
        super().__init__(table)
        self.left = left
        self.deleted = deleted
        self.token = token
        self._events = events
        self._changes: _native.Changes | None = changes
        self._is_committed = False
        self._process: int | None = os.getpid()

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_changes": None, "_process": None}

    @functools.cached_property
    def events(self) -> dict[str, Event]:
        """The event of each change, by the id of its feature. Removals have one too."""
        return {id: Event(event_id, version, time_of(millis)) for id, event_id, version, millis in self._events}

    def commit(self) -> None:
        """Lets the group move past this batch. Call it before you take the next one, or the batch comes again.

        Raises:
            IncompleteError: If another member has taken the partitions over while the batch was open. You can then have
                overwritten its newer changes. The message names the features, and says what to do.
        """
        if not self._is_committed:
            self._commit_once()
        if self._refusal is not None:
            raise IncompleteError(self._refusal)

    def _commit_once(self) -> None:
        if self._process != os.getpid():
            raise Error("cannot commit the batch: it is a copy, or belongs to another process; commit it in its loop")
        if self._changes is None:
            raise Error("cannot commit the batch: its loop has moved on or ended, so it comes again; commit it earlier")
        self._refusal = self._changes.commit()
        self._is_committed = True

    def _expire(self) -> None:
        self._changes = None
