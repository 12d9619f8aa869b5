"""Cuts geometries that a transformation lays across the antimeridian.

A transformation moves only positions. An edge from 179 to -179 degrees would then run around the Earth, and a ring
around a pole would not contain it. So each long edge is followed in the system of the source.

A path is an array with a row for each position: turn, longitude, latitude, and the height if there is one. Adding 360
degrees for each turn makes the longitudes continuous. The turn is kept apart, so that no longitude loses a digit.
"""

import math
from typing import Any

from ._packages import require

numpy, shapely = require("numpy"), require("shapely")

# Number of pieces in which an edge is followed.
_PIECES = 64

# Distance within which a position counts as on the antimeridian or on a pole, in degrees: 0.1 mm.
_NEAR = 1e-9

# An edge across the whole map whose ends are at most this many degrees apart is a short one, which an earlier
# transformation has laid across the seam of the map. It keeps the short way.
_SEAM = 30


class AntimeridianCutter:
    """Transforms geometries of one system to WGS 84, and cuts them at ±180 degrees."""

    def __init__(self, crs: Any, transformer: Any) -> None:
        self._transformer = transformer
        # 45 degrees, or 5,000 km. A shorter edge does not go the long way around the Earth.
        self._long = (math.pi / 4 if crs.is_geographic else 5e6) / crs.axis_info[0].unit_conversion_factor

    def mend(self, sources: Any, transformed: Any) -> None:
        """Replaces those in an array of transformed geometries that must be cut. All others stay as they are."""
        before, after = sources.bounds, transformed.bounds
        with numpy.errstate(invalid="ignore"):
            is_wide = (after[:, 2] - after[:, 0] > 180) | (before[:, 2:] - before[:, :2] > self._long).any(axis=1)
        # The library rejects a position that has no longitude and latitude.
        for row in numpy.flatnonzero(is_wide & numpy.isfinite(after).all(axis=1)):
            transformed[row] = self._cut(sources[row], transformed[row])

    def _cut(self, source: Any, transformed: Any) -> Any:
        """Returns `transformed` itself if it needs no cut."""
        if source.is_empty or source.geom_type in ("Point", "MultiPoint"):
            return transformed
        if source.geom_type == "Polygon":
            return self._cut_polygon(source, transformed)
        if not hasattr(source, "geoms"):
            path = self._path(source, transformed)
            return _lines_of(path) if path[:, 0].any() else transformed
        parts = list(transformed.geoms)
        cut = list(map(self._cut, source.geoms, parts, strict=False))
        if all(new is old for new, old in zip(cut, parts, strict=False)):
            return transformed
        return type(source)(cut if source.geom_type == "GeometryCollection" else list(shapely.get_parts(cut)))

    def _cut_polygon(self, source: Any, transformed: Any) -> Any:
        rings = shapely.get_rings(source)
        paths = list(map(self._path, rings, shapely.get_rings(transformed), strict=False))
        if not any(path[:, 0].any() for path in paths):
            return transformed
        shell, *holes = (_region_of(self._closed(ring, path)) for ring, path in zip(rings, paths, strict=False))
        region = shell.difference(shapely.union_all(holes)) if holes else shell
        if region.is_empty:
            return transformed
        # The library doubts the direction of an edge over more than 180 degrees.
        return region if region.has_z else region.segmentize(180)

    def _path(self, source: Any, transformed: Any) -> Any:
        """Returns the path of a line or ring, with a position wherever it crosses the antimeridian."""
        written = shapely.get_coordinates(source)
        at = shapely.get_coordinates(transformed, include_z=transformed.has_z)
        is_on_cut = abs(abs(at[:, 0]) - 180) < _NEAR
        at[is_on_cut, 0] = numpy.copysign(180, at[is_on_cut, 0])
        steps = abs(numpy.diff(at[:, 0]))
        is_long = (abs(numpy.diff(written, axis=0)) > self._long).any(axis=1)
        turns = numpy.zeros(len(at))
        for edge in numpy.flatnonzero((steps > 180) | (is_long & (steps > _SEAM))):
            _, longitudes, _ = self._follow(written[edge : edge + 2], at[edge, 0], 0, 1)
            turns[edge + 1] = round((longitudes[-1] - at[edge + 1, 0]) / 360)
        path = numpy.column_stack([turns.cumsum(), at])
        longitudes = _longitudes(path)
        # Each antimeridian that lies strictly between the ends of an edge, by the turn that it ends.
        first = numpy.floor((numpy.minimum(longitudes[:-1], longitudes[1:]) - 180) / 360) + 1
        last = numpy.ceil((numpy.maximum(longitudes[:-1], longitudes[1:]) - 180) / 360) - 1
        places, crossings = [], []
        for edge in numpy.flatnonzero(first <= last):
            for turn in numpy.arange(first[edge], last[edge] + 1)[:: 1 if longitudes[edge] < longitudes[edge + 1] else -1]:
                places.append(edge + 1)
                crossings.append(self._crossing(written[edge : edge + 2], path[edge : edge + 2], turn))
        return numpy.insert(path, places, crossings, axis=0) if places else path

    def _follow(self, edge: Any, longitude: float, start: float, end: float) -> tuple[Any, Any, Any]:
        """Returns shares of an edge from `start` to `end`, their continuous longitudes from `longitude` on, and latitudes."""
        shares = numpy.linspace(start, end, _PIECES + 1)
        x, y = self._transformer.transform(*(numpy.outer(edge[0], 1 - shares) + numpy.outer(edge[1], shares)))
        # An edge can leave the map between its ends.
        is_valid = numpy.isfinite(x)
        x = numpy.degrees(numpy.unwrap(numpy.radians(x[is_valid])))
        return shares[is_valid], x + 360 * round((longitude - x[0]) / 360), y[is_valid]

    def _crossing(self, edge: Any, ends: Any, turn: float) -> Any:
        """Returns the position of a path at which an edge meets the antimeridian at the end of a turn."""
        meridian, longitude = 180 + 360 * turn, _longitudes(ends)[0]
        side = numpy.sign(longitude - meridian)
        start, end, latitude = 0, 1, ends[0, 2]
        for _ in range(7):
            shares, longitudes, latitudes = self._follow(edge, longitude, start, end)
            beyond = numpy.flatnonzero((longitudes[1:] - meridian) * side <= 0)
            # Rounding can leave the last position just short of the meridian.
            at = beyond[0] if len(beyond) else len(shares) - 2
            start, end, longitude, latitude = shares[at], shares[at + 1], longitudes[at], latitudes[at]
        return [turn, 180, latitude, *(ends[0, 3:] + start * (ends[1, 3:] - ends[0, 3:]))]

    def _closed(self, ring: Any, path: Any) -> Any:
        """Returns the path of a ring so that it ends where it begins: along a pole, if it touches or surrounds one."""
        is_at_pole = abs(path[:-1, 2]) > 90 - _NEAR
        if is_at_pole.any() and not is_at_pole.all():
            pole = math.copysign(90, path[is_at_pole.argmax(), 2])
            if self._written(0, pole).distance(self._written(90, pole)) < self._long * _NEAR:
                # The pole is one point of the source, so its longitude means nothing.
                path = _rotated(path, is_at_pole.argmax())
                return _along_pole(path[abs(path[:, 2]) <= 90 - _NEAR], pole)
        if path[0, 0] == path[-1, 0]:
            return path
        inside = [pole for pole in (90, -90) if shapely.Polygon(ring).intersects(self._written(0, pole))]
        pole = inside[0] if len(inside) == 1 else math.copysign(90, path[:, 2].mean())
        # From the crossing that is nearest to the pole, the way there meets no edge.
        nearness = numpy.where(abs(path[:-1, 1]) == 180, path[:-1, 2] * pole, -math.inf)
        return _along_pole(_rotated(path, nearness.argmax()), pole)

    def _written(self, longitude: float, latitude: float) -> Any:
        """Returns a point in the system of the source; an empty one if the system lacks the place."""
        at = self._transformer.transform(longitude, latitude, direction="INVERSE")
        return shapely.Point(at) if numpy.isfinite(at).all() else shapely.Point()


def _longitudes(path: Any) -> Any:
    return path[:, 1] + 360 * path[:, 0]


def _in_turn(path: Any, turn: float) -> Any:
    """Returns the coordinates of a path, moved so that one turn lies between -180 and 180 degrees."""
    return numpy.column_stack([path[:, 1] + 360 * (path[:, 0] - turn), path[:, 2:]])


def _rotated(path: Any, start: int) -> Any:
    """Returns the path of a ring from another position on."""
    rest = path[1 : start + 1].copy()
    rest[:, 0] += path[-1, 0] - path[0, 0]
    return numpy.vstack([path[start:], rest])


def _along_pole(path: Any, pole: float) -> Any:
    """Closes a path: from its end to a pole, along the pole, and to its start."""
    corners = path[[-1, 0]]
    corners[:, 2] = pole
    return numpy.vstack([path, corners, path[:1]])


def _lines_of(path: Any) -> Any:
    longitudes = _longitudes(path)
    turns = numpy.floor(((longitudes[:-1] + longitudes[1:]) / 2 + 180) / 360)
    starts = [0, *(numpy.flatnonzero(numpy.diff(turns)) + 1)]
    lines = [_in_turn(path[start : end + 1], turns[start]) for start, end in zip(starts, [*starts[1:], len(turns)], strict=True)]
    return shapely.MultiLineString(lines) if len(lines) > 1 else shapely.LineString(lines[0])


def _region_of(path: Any) -> Any:
    """Returns the inside of a closed path, between -180 and 180 degrees."""
    longitudes, polygons = _longitudes(path), []
    for turn in range(math.floor((longitudes.min() + 180) / 360), math.ceil((longitudes.max() + 180) / 360)):
        for whole in _polygons_of(shapely.make_valid(shapely.Polygon(_in_turn(path, turn)))):
            polygons += _polygons_of(whole.intersection(shapely.box(-180, -91, 180, 91)))
    return shapely.union_all(polygons)


def _polygons_of(shape: Any) -> list[Any]:
    parts = shapely.get_parts(shapely.get_parts(shape))
    return [part for part in parts if part.geom_type == "Polygon" and not part.is_empty]
