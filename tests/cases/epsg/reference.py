"""Positions in the area of use of each EPSG code, with the longitudes and latitudes that PROJ gives them."""

import warnings
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from pyproj import CRS, Geod, Transformer
from pyproj.database import query_crs_info
from pyproj.enums import TransformDirection
from pyproj.exceptions import ProjError

# A row for each position, or a number for each.
Numbers = NDArray[np.float64]

# Largest accepted distance from PROJ, in metres.
LIMIT = 10.0

EARTH = Geod(ellps="WGS84")

# PROJ warns of each grid that is not installed.
warnings.simplefilter("ignore", UserWarning)


class Sample(NamedTuple):
    """Positions as a file has them, and in WGS 84."""

    written: Numbers
    right: Numbers


def codes() -> list[int]:
    """Returns the codes of all systems that can have a horizontal part."""
    found = query_crs_info("EPSG", allow_deprecated=True)
    kinds = {"GEOGRAPHIC_2D_CRS", "GEOGRAPHIC_3D_CRS", "PROJECTED_CRS", "COMPOUND_CRS"}
    return sorted({int(it.code) for it in found if it.type.name in kinds and int(it.code) < 2**16})


def horizontal(crs: CRS) -> CRS:
    """Returns a system without its heights."""
    return crs.sub_crs_list[0] if crs.is_compound else crs


def to_wgs84(crs: CRS, *, guesses: bool = True) -> Transformer | None:
    """Returns the transformation of PROJ. A guess leaves out the shift of a datum where PROJ knows none."""
    try:
        return Transformer.from_crs(horizontal(crs), 4326, always_xy=True, allow_ballpark=guesses)
    except ProjError:
        return None


def sample(code: int, side: int, *, guesses: bool = False) -> Sample:
    """Returns a grid of up to `side` times `side` positions.

    Unless `guesses` is set, it lacks the places where PROJ guesses, although it knows the shift elsewhere. These are
    corners of the box around the area of use.
    """
    crs = CRS.from_epsg(code)
    transformer = to_wgs84(crs)
    if crs.area_of_use is None or transformer is None:
        return Sample(np.empty((0, 2)), np.empty((0, 2)))
    west, south, east, north = crs.area_of_use.bounds
    east += 360 * (east < west)
    shares = np.linspace(0.02, 0.98, side)
    across, up = (it.ravel() for it in np.meshgrid(shares, shares))
    places = np.column_stack([(west + (east - west) * across + 180) % 360 - 180, south + (north - south) * up])
    written = np.column_stack(transformer.transform(*places.T, direction=TransformDirection.INVERSE))
    right = np.column_stack(transformer.transform(*written.T))
    # Otherwise, the projection is not defined there.
    is_kept = metres(places, right) < 5000
    if not guesses and (sure := to_wgs84(crs, guesses=False)):
        is_sure = is_kept & (metres(np.column_stack(sure.transform(*written.T)), right) < 0.001)
        is_kept = is_sure if is_sure.any() else is_kept
    return Sample(written[is_kept], right[is_kept])


def metres(ones: Numbers, others: Numbers) -> Numbers:
    """Returns the distances of places; infinity where one is invalid."""
    distances = np.asarray(EARTH.inv(*ones.T, *others.T)[2], dtype=np.float64)
    return np.where(np.isfinite(distances), distances, np.inf)
