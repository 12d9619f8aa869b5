"""Brings data and areas into the forms that the native library takes: paths, GeoJSON text and Arrow streams."""

import os
from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from ._arrow import stream_of
from ._errors import ConfigurationError, InputError
from ._features import Batch, Features, Rows
from ._frames import plain_table_of, returning_table_of, table_of, was_read
from ._json import JSON_ERRORS, JsonWriter, is_of
from ._systems import DegreesError, check_degrees, in_wgs_84

# Properties with the distance around an area. The library finds them in any case.
DISTANCES = ("radius_m", "buffer_m")


class ArrowData(Protocol):
    """A table with the PyCapsule interface of Arrow."""

    def __arrow_c_stream__(self, requested_schema: Any = None) -> object: ...


class GeoObject(Protocol):
    """A shapely geometry, a GeoDataFrame, or anything else that describes itself as GeoJSON."""

    @property
    def __geo_interface__(self) -> Any: ...


FilePath = str | os.PathLike[str]
Area = Iterable[float] | FilePath | GeoObject | Mapping[str, Any]
Data = FilePath | ArrowData | GeoObject | Mapping[str, Any] | Iterable[FilePath | GeoObject | Mapping[str, Any]]


def path_of(path: FilePath) -> str:
    """Returns a path as text, with `~` expanded."""
    return os.path.expanduser(os.fspath(path))


def area_of(
    aoi: Any,
    *,
    clip: bool,
    aoi_where: str | None = None,
    where: str | Mapping[str, str] | None = None,
    tables: list[str] | None = None,
    columns: list[str] | None = None,
    to_crs: str | int | None = None,
) -> dict[str, object]:
    """Returns the arguments for some areas, and for what else a call selects."""
    text = written = path = None
    try:
        if is_of(aoi, "geopandas", "GeoDataFrame", "GeoSeries"):
            written = _written_areas(aoi)
            aoi = _areas_of_frame(aoi)
        if isinstance(aoi, os.PathLike) or (isinstance(aoi, str) and not _is_typed(aoi)):
            path = path_of(aoi)
        elif aoi is not None:
            text = aoi if isinstance(aoi, str) else JsonWriter().encode_strictly(aoi)
            # As the command takes a box, so that both give the area the same name.
            if text.startswith("[") and not set(text[1:]) & set("[{"):
                text = text.strip("[]") or text
                if "null" in text.split(","):
                    raise ValueError("a side of the box is NaN, infinite or None")
    except DegreesError as error:
        raise ConfigurationError(f"cannot read aoi: {error}") from error
    except Exception as error:  # pyproj and shapely have exceptions of their own.
        raise ConfigurationError(f"cannot read aoi: {error}; give a box, a path or a geometry") from error
    areas = {"text": text, "written": written, "path": path, "aoi_where": aoi_where}
    general, of_tables = (None, dict(where)) if isinstance(where, Mapping) else (where, {})
    chosen = {"where": general, "table_filters": of_tables, "tables": tables, "columns": columns}
    return {**areas, **chosen, "clip": clip, "to_crs": crs_name_of(to_crs)}


def crs_name_of(crs: str | int | None) -> str | None:
    return f"EPSG:{crs}" if isinstance(crs, int) else crs


def _written_areas(frame: Any) -> str | None:
    """Returns a GeoDataFrame or GeoSeries as GeoJSON in its own system, unless that is WGS 84 or it has distances."""
    crs = frame.crs
    has_distances = any(str(name).lower() in DISTANCES for name in getattr(frame, "columns", ()))
    if crs is None or has_distances or len(frame) == 0 or crs.equals(4326, ignore_axis_order=True):
        return None
    code = crs.to_epsg()
    member = {"type": "name", "properties": {"name": crs.to_json() if code is None else f"EPSG:{code}"}}
    return JsonWriter().encode_strictly({**frame.geometry.__geo_interface__, "crs": member})


def _areas_of_frame(frame: Any) -> Any:
    """Returns the geometries of a GeoDataFrame or GeoSeries in WGS 84, with their distances."""
    if len(frame) == 0:
        raise ValueError("it has no rows")
    check_degrees(frame.geometry)
    # An edge that is straight in metres is curved in degrees. This adds no position to degrees.
    shapes = in_wgs_84(frame.geometry.segmentize(1_000))
    distances = [name for name in getattr(frame, "columns", ()) if str(name).lower() in DISTANCES]
    return frame[[*distances, frame.geometry.name]].set_geometry(shapes) if distances else shapes


def _is_typed(aoi: str) -> bool:
    """Returns whether a text is a box, WKT or GeoJSON, and no path."""
    return "," in aoi and not os.path.exists(path_of(aoi))


def is_database(data: object) -> bool:
    """Returns whether data is a mapping from the names of tables to their data, and no GeoJSON."""
    if not isinstance(data, Mapping) or not data:
        return False
    is_geojson = isinstance(data.get("type"), str) or isinstance(data.get("features"), list) or "geometry" in data
    return not is_geojson


def returning_data_of(data: Any, *, keeps_system: bool) -> object | None:
    """Returns what was read from a dataset as an Arrow stream for a push; None for other data."""
    if isinstance(data, Features) and data.report.release is not None:
        return stream_of(data)
    if is_of(data, "pandas", "DataFrame") and was_read(data):
        return stream_of(returning_table_of(data, keeps_system=keeps_system))
    return None


def refuse_dask(data: object) -> None:
    """Refuses a Dask frame, which would count as the list of its column names."""
    if is_of(data, "dask.dataframe", "DataFrame"):
        raise InputError("cannot read a Dask frame: it is lazy; call compute(), or give the folder that to_parquet() writes")


def data_of(data: Any, id_name: str | None, *, is_whole: bool, keeps_system: bool = False) -> tuple[object, str | None]:
    """Returns the data for the native library, and the property with the ids. `is_whole` says that it is the whole dataset."""
    refuse_dask(data)
    if isinstance(data, Batch) and (data.left or data.deleted):
        raise InputError("cannot publish the batch: it has removals; publish its upserts, and pass the other ids to delete")
    if is_of(data, "geopandas", "GeoSeries"):
        if id_name is None and data.index.name is None and "id" not in data.index.names:
            raise InputError("cannot publish the GeoSeries: it has no ids; name its index, as with rename_axis('id')")
        data = data.to_frame("geometry")
    if is_of(data, "geopandas", "GeoDataFrame"):
        data, id_name = table_of(data, id_name, is_whole=is_whole, keeps_system=keeps_system)
    elif is_of(data, "pandas", "DataFrame"):
        data = plain_table_of(data)
    if hasattr(data, "__arrow_c_stream__") and not isinstance(data, Rows):
        return stream_of(data), id_name
    data = getattr(data, "__geo_interface__", data)
    if isinstance(data, (str, os.PathLike)) or (isinstance(data, Mapping) and "features" not in data):
        data = [data]
    crs = data.get("crs") if isinstance(data, Mapping) else None
    items = data["features"] if isinstance(data, Mapping) else data
    if not isinstance(items, Iterable) or isinstance(items, bytes):
        raise InputError(f"cannot publish a {type(data).__name__}: give a GeoDataFrame, Arrow data, GeoJSON or paths")
    items = list(items)
    if items and not isinstance(data, Mapping) and all(isinstance(item, (str, os.PathLike)) for item in items):
        return [path_of(item) for item in items], id_name
    writer = JsonWriter()
    start = '{"type":"FeatureCollection",' + (f'"crs":{writer.encode(crs)},' if crs else "") + '"features":['
    features = b",".join(_text_of(row, item, writer) for row, item in enumerate(items))
    writer.warn_of_binary("properties of the data")
    return start.encode() + features + b"]}", id_name


def _text_of(row: int, feature: object, writer: JsonWriter) -> bytes:
    try:
        return writer.encode(feature).encode()
    except JSON_ERRORS as error:
        raise InputError(f"cannot publish the data: row {row}: {error}; convert the value to text", row) from error
