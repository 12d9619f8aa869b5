"""Transforms the geometries of geopandas to WGS 84, with the care that the library takes for files."""

from typing import Any

from ._jobs import logger
from ._packages import require

# Distance around the area of use within which the origin counts as a part of it, in degrees, as in the library's table.
_MARGIN = 0.5


class DegreesError(ValueError):
    """A row has degrees, but the frame names a projected system."""

    def __init__(self, row: int, system: str) -> None:
        super().__init__(
            f"row {row}: the coordinates look like degrees, and are outside the area of {system}; "
            "correct the system with set_crs(4326, allow_override=True)"
        )
        self.row = row


def check_degrees(shapes: Any) -> None:
    """Checks that the coordinates of a GeoSeries in a projected system are not degrees, until one row shows it.

    Degrees that may be valid places of the system are only logged.

    Raises:
        DegreesError: If they look like degrees, and are outside the area of the system.
    """
    crs = shapes.crs
    if crs is None or not crs.is_projected:
        return
    largest = abs(shapes.bounds.to_numpy()).max(axis=1)
    is_plausible = largest > 180
    (rows,) = (largest[: is_plausible.argmax() if is_plausible.any() else None] > 0).nonzero()
    if len(rows) == 0:
        return
    authority = crs.to_authority()
    system = ":".join(authority) if authority else f"the system {crs.name!r}"
    if not _may_use_origin(crs):
        raise DegreesError(int(rows[0]), system)
    logger.warning(
        "%s in %s with coordinates that look like degrees; if they are, call set_crs(4326, allow_override=True)",
        "1 row" if len(rows) == 1 else f"{len(rows)} rows",
        system,
    )


def _may_use_origin(crs: Any) -> bool:
    """Returns whether the position (0, 0) is in the area of use of a system, or that area is unknown."""
    area = _area_of_use(crs)
    if area is None:
        return True
    x, y = _transformer(crs).transform(0, 0)
    west, south, east, north = area.bounds
    width = east - west + 360 * (east < west)
    return bool(south - _MARGIN <= y <= north + _MARGIN and (x - west + _MARGIN) % 360 <= width + 2 * _MARGIN)


def _area_of_use(crs: Any) -> Any:
    if crs.area_of_use is not None:
        return crs.area_of_use
    if crs.is_bound or crs.is_compound:
        return _area_of_use(crs.source_crs if crs.is_bound else crs.sub_crs_list[0])
    # The text of a .prj file or of PROJ has no area, but the registry can know the system.
    authority = crs.to_authority()
    return authority and require("pyproj").CRS.from_authority(*authority).area_of_use


def _transformer(crs: Any) -> Any:
    return require("pyproj").Transformer.from_crs(crs, 4326, always_xy=True)


def in_wgs_84(shapes: Any) -> Any:
    """Returns a GeoSeries in WGS 84. What crosses the antimeridian only there is cut, as GDAL cuts it."""
    crs = shapes.crs
    if crs is None or crs.equals(4326, ignore_axis_order=True):
        return shapes
    from ._antimeridian import AntimeridianCutter  # It needs shapely and NumPy.

    transformed = shapes.to_crs(4326)
    AntimeridianCutter(crs, _transformer(crs)).mend(shapes.array, transformed.array)
    return transformed
