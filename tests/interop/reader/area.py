"""Compares an event with a box: first by its envelope, then by its geometry."""

from collections.abc import Iterator
from typing import Any

import shapely
from shapely.geometry import shape

import cover

from .envelope import Box, Event, Members


class Area:
    """A box in WGS 84, with its boundary."""

    def __init__(self, box: Box) -> None:
        west, south, east, north = box
        self.boxes = planar(box)
        # The longitudes 180 and -180 are one meridian, and a pole has all longitudes.
        self.boxes += [[-side, south, -side, north] for side in (west, east) if abs(side) == 180]
        self.boxes += [[-180, side, 180, side] for side in (south, north) if abs(side) == 90]
        self.shapes = [shapely.box(*it).convex_hull for it in self.boxes]

    def may_meet(self, event: Event) -> bool:
        """Returns whether the body is needed."""
        if event.bbox is None:
            return event.vertex_count != 0
        return self.meets_box(event.bbox) and any(map(self.meets_box, cover.boxes(event.cover, event.bbox)))

    def meets_box(self, box: Box) -> bool:
        return any(a[0] <= b[2] and b[0] <= a[2] and a[1] <= b[3] and b[1] <= a[3] for a in planar(box) for b in self.boxes)

    def meets(self, geojson: Members) -> bool:
        """Compares GeoJSON in WGS 84. Raises ValueError if Shapely cannot read it."""
        try:
            return any(may_wrap(part) or any(part.intersects(self.shapes)) for part in parts_of(geojson))
        except (AttributeError, LookupError, OverflowError, TypeError, shapely.errors.ShapelyError) as error:
            raise ValueError(f"cannot read the GeoJSON: {error!r}") from error


def planar(box: Box) -> list[Box]:
    """Returns one box, or two if the box crosses the antimeridian."""
    west, south, east, north = box
    return [box] if west <= east else [[west, south, 180, north], [-180, south, east, north]]


def may_wrap(part: Any) -> bool:
    """Returns whether a part may cross the antimeridian. A planar test could then lose it, so the envelope decides alone."""
    west, _, east, _ = part.bounds
    return bool(east - west > 180 or west < -180 or east > 180)


def parts_of(geojson: Members | None) -> Iterator[Any]:
    """Yields the points, lines and polygons."""
    if geojson is None:
        return
    if geojson["type"] == "Feature":
        yield from parts_of(geojson.get("geometry"))
    elif geojson["type"] == "FeatureCollection":
        for feature in geojson["features"]:
            yield from parts_of(feature)
    else:
        yield from shapely.get_parts(shape(geojson))
