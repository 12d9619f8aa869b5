"""Partitions of a release, and the frame of Dask that consists of them."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from . import _jobs, _native
from ._errors import IncompleteError
from ._features import Features
from ._inputs import FilePath, path_of
from ._packages import require
from ._reports import ReadReport

if TYPE_CHECKING:
    import geopandas
    import pyarrow


class Partition:
    """Some rows of one release and selection. Made by `Connection.partitions`; `release` is the number of that release.

    Its pickle has no credentials. A worker takes those of a bucket from its own environment, and the token of an
    HTTP URL from `GEOCLAIM_STORE`. In each call, `store` replaces the URL or the directory of the store.
    """

    def __init__(self, text: str, release: int, position: tuple[int, int], connection: Mapping[str, object]) -> None:
        self.release = release
        self._text = text
        self._position = position
        # These hold only on this machine, and the store can have a token.
        self._local = {name: connection.get(name) for name in ("store", "spool")}

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_local": {}}

    def __dask_tokenize__(self) -> str:
        return self._text

    def __repr__(self) -> str:
        at, count = self._position
        return f"<geoclaim.Partition {at + 1} of {count}, of release {self.release}>"

    def read(self, *, store: FilePath | None = None) -> Features:
        """Returns its features, as `Connection.read` does.

        Raises:
            Error: If the store no longer has the release.
            IncompleteError: If a body is damaged. Its `result` has the other features.
        """
        return self._read(store, has_rows=True)

    def to_arrow(self, *, store: FilePath | None = None) -> pyarrow.Table:
        """Returns a table of pyarrow, with the schema of the whole selection."""
        return self.read(store=store).to_arrow()

    def to_geopandas(self, *, store: FilePath | None = None) -> geopandas.GeoDataFrame:
        """Returns a GeoDataFrame with the ids as its index.

        All partitions have the same dtypes. So integers and booleans are nullable, and floats have an `ArrowDtype`.
        """
        return self.read(store=store)._frame(is_piece=True)

    @property
    def schema(self) -> pyarrow.Schema:
        """The Arrow schema of all partitions. Getting it downloads the manifest of the release, but no rows."""
        return self._read(None, has_rows=False).to_arrow().schema

    def _read(self, store: FilePath | None, *, has_rows: bool) -> Features:
        arguments = {
            "has_rows": has_rows,
            "store": None if store is None else path_of(store),
            "addresses": [it for it in (self._local.get("store"), os.environ.get("GEOCLAIM_STORE")) if it],
            "spool": self._local.get("spool") or path_of(os.environ.get("GEOCLAIM_SPOOL", "")) or None,
        }
        report, gap, table = _jobs.run(_native.read_partition(self._text, arguments), progress=False)
        assert table is not None
        features = Features(table, ReadReport._parse(report))
        if gap is not None:
            raise IncompleteError(gap, features)
        return features


def _frame_of(partition: Partition, *, has_rows: bool = True) -> Any:
    frame = partition._read(None, has_rows=has_rows)._frame(is_piece=True)
    # Some versions of geopandas have already made it a plain frame.
    return frame if getattr(frame, "active_geometry_name", None) is not None else require("pandas").DataFrame(frame)


def dask_frame_of(partitions: list[Partition]) -> Any:
    """Returns a lazy frame. dask-geopandas must be imported, which makes Dask recognise a GeoDataFrame."""
    dask, frames = require("dask", "dask"), require("dask.dataframe", "dask")
    meta = _frame_of(partitions[0], has_rows=False)
    # Dask would turn each column of objects into text, also dates, decimals, bytes and lists.
    with dask.config.set({"dataframe.convert-string": False}):
        return frames.from_map(_frame_of, partitions, meta=meta, label="geoclaim-partition", enforce_metadata=False)
