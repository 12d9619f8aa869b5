"""Converts the frames of geopandas and pandas to Arrow, and finds their ids."""

import json
import numbers
from typing import Any

from ._arrow import stream_of
from ._columns import JSON_FIELD, column_of, is_mixed, json_texts
from ._errors import InputError
from ._packages import require
from ._returning import NOTE, FrameOrigin
from ._systems import DegreesError, check_degrees, in_wgs_84

ID = "feature_id"


def _is_read_index(name: object) -> bool:
    return str(name).lstrip("_") == ID


def _default_id(frame: Any) -> str | None:
    """Returns the column or index with the ids; None for the column `id`."""
    name = frame.index.name
    if not _is_read_index(name):
        return None if name is None or "id" in frame.columns else str(name)
    # A column that has the ids already saves a further property.
    return next((str(column) for column, values in frame.items() if _has_ids(values, frame.index)), str(name))


def _has_ids(values: Any, ids: Any) -> bool:
    pairs = zip(values, ids, strict=False)
    return len(ids) > 0 and all(isinstance(value, (str, numbers.Integral)) and str(value) == text for value, text in pairs)


def _description_of(crs: Any) -> dict[str, object]:
    """Returns the metadata of GeoArrow for a reference system. A database needs WKT, and GeoParquet PROJJSON."""
    if crs is None:
        return {"crs": None}
    if (code := crs.to_epsg()) is not None:
        return {"crs": f"EPSG:{code}"}
    try:
        wkt = crs.to_wkt("WKT1_GDAL")
    except RuntimeError:
        wkt = None
    return {"crs": crs.to_json_dict(), "crs_wkt": wkt or crs.to_wkt()}


def _shapes_of(frame: Any, *, keeps_system: bool) -> tuple[Any, dict[str, str]]:
    """Returns the active geometry as Arrow, and the metadata of its field."""
    pyarrow = require("pyarrow")
    try:
        check_degrees(frame.geometry)
        shapes = frame.geometry if keeps_system else in_wgs_84(frame.geometry)
    except DegreesError as error:
        raise InputError(f"cannot publish the frame: {error}", error.row) from error
    except RuntimeError as error:
        raise InputError(f"cannot convert the frame to WGS 84: {error}; correct its system with set_crs") from error
    metadata = {"ARROW:extension:name": "geoarrow.wkb"}
    if keeps_system:
        metadata["ARROW:extension:metadata"] = json.dumps(_description_of(frame.crs))
    return pyarrow.array(shapes.to_wkb(flavor="iso"), pyarrow.large_binary()), metadata


def _check_names(frame: Any) -> None:
    if not frame.columns.is_unique:
        raise InputError("cannot publish the frame: several columns have the same name; rename them")


def was_read(frame: Any) -> bool:
    """Returns whether a frame still has the ids that `to_geopandas` has given it, as its index or as a column."""
    note = FrameOrigin(frame).note
    if _is_read_index(frame.index.name):
        # Ids are read as text, so integers under that name are the user's own column.
        return bool(note) or frame.index.dtype.kind not in "iu"
    return note.get("id_column", ()) in list(frame.columns)


def returning_table_of(frame: Any, *, keeps_system: bool) -> object:
    """Returns a frame that was read as the Arrow table that it was made from, with the changes since."""
    pyarrow = require("pyarrow")
    origin = FrameOrigin(frame)
    note = origin.note
    geometry = getattr(frame, "active_geometry_name", None)
    if geometry is None and note and not note.get("lacks_geometry"):
        raise InputError("cannot publish the frame: it has no active geometry; call set_geometry")
    if _is_read_index(frame.index.name):
        ids = str(frame.index.name)
        key = _default_id(frame)
        note = {**note, "id_column": ids, "key_column": note.get("key_column") or (None if key == ids else key)}
        frame = frame.reset_index(drop=ids in frame.columns)
    _check_names(frame)
    fields, columns = [], []
    for name, values in frame.items():
        column, metadata = _shapes_of(frame, keeps_system=keeps_system) if name == geometry else origin.column_of(name, values)
        fields.append(pyarrow.field(str(name), column.type, metadata=metadata))
        columns.append(column)
    return pyarrow.table(columns, schema=pyarrow.schema(fields, {NOTE: json.dumps(note)}))


def table_of(frame: Any, id_name: str | None, *, is_whole: bool, keeps_system: bool = False) -> tuple[object, str | None]:
    """Returns a GeoDataFrame as Arrow: in WGS 84, or with `keeps_system` in its own system."""
    pyarrow = require("pyarrow")
    if frame.active_geometry_name not in frame.columns:
        raise InputError("cannot publish the frame: it has no active geometry; call set_geometry")
    if id_name is None:
        id_name = _default_id(frame)
    # The index of a frame that was read is no property, unless it is the only source of the ids.
    levels = [name for name in frame.index.names if name is not None and name not in frame.columns]
    levels = [name for name in levels if not _is_read_index(name) or name == id_name]
    frame = frame.reset_index(levels) if levels else frame
    _check_names(frame)
    shapes = _shapes_of(frame, keeps_system=keeps_system)
    if id_name is not None and id_name not in map(str, frame.columns):
        raise InputError(f"cannot publish the frame: it has no column {id_name!r}; give one of {list(frame.columns)}")
    if is_whole and (id_name or "id") in frame.columns:
        _check_unique(frame[id_name or "id"])
    fields, columns = [], []
    for name, values in frame.items():
        column, metadata = shapes if name == frame.active_geometry_name else column_of(name, values)
        fields.append(pyarrow.field(str(name), column.type, metadata=metadata))
        columns.append(column)
    return pyarrow.table(columns, schema=pyarrow.schema(fields)), id_name


def plain_table_of(frame: Any) -> object:
    """Returns a DataFrame of pandas as it is, or as Arrow if it has mixed columns, which pandas would change."""
    mixed = {at: json_texts(name, values) for at, (name, values) in enumerate(frame.items()) if is_mixed(values)}
    if not mixed:
        return frame
    pyarrow = require("pyarrow")
    frame = frame.copy(deep=False)
    for at, texts in mixed.items():
        frame.isetitem(at, require("pandas").array(texts, "string"))
    table = pyarrow.RecordBatchReader.from_stream(stream_of(frame)).read_all()
    for at in mixed:
        table = table.set_column(at, table.field(at).with_metadata(JSON_FIELD), table.column(at))
    return table


def _check_unique(ids: Any) -> None:
    is_repeated = (ids.astype(str).duplicated() & ids.notna()).to_numpy()
    if is_repeated.any():
        row = int(is_repeated.argmax())
        raise InputError(f"cannot publish the frame: row {row} repeats the id {ids.iloc[row]}; give each row its own", row)
