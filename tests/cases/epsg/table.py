"""Writes geometry/src/reproject/epsg.tsv: how far each EPSG code is from PROJ, and better definitions.

Usage: table.py PROGRAM, where PROGRAM is the example `try_definitions`. `tests/long/epsg-codes table` runs it.
"""

import functools
import math
import re
import subprocess
import sys
from pathlib import Path

import numpy as np
import pyproj
from pyproj import CRS
from pyproj.exceptions import ProjError
from pyproj.transformer import TransformerGroup

from reference import LIMIT, Numbers, Sample, codes, horizontal, metres, sample, to_wgs84

TABLE = Path(__file__).parents[3] / "geometry/src/reproject/epsg.tsv"

# Distance that a definition may have, in metres. The rest of the limit is for places between the compared ones.
GOOD = 0.95 * LIMIT

# Distance around the area of use within which the origin counts as a part of it, in degrees.
MARGIN = 0.5


class Evaluator:
    """Transforms positions as geoclaim does."""

    def __init__(self, program: str) -> None:
        self.process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def places(self, definition: str, points: Sample) -> Numbers:
        """Returns longitudes and latitudes for a definition, or for that of a code."""
        assert self.process.stdin and self.process.stdout
        print(definition, " ".join(map(repr, points.written.ravel().tolist())), sep="\t", file=self.process.stdin)
        self.process.stdin.flush()
        found = np.array(self.process.stdout.readline().split(), dtype=np.float64)
        return found.reshape(-1, 2) if found.size else np.full_like(points.right, np.nan)

    def error(self, definition: str, points: Sample) -> float:
        """Returns the largest distance from PROJ."""
        return float(metres(self.places(definition, points), points.right).max())

    def offsets(self, definition: str, points: Sample) -> Numbers:
        """Returns the ways to the places of PROJ: east and north for each, in metres."""
        degrees = (points.right - self.places(definition, points) + 180) % 360 - 180
        degrees[:, 0] *= np.cos(np.radians(points.right[:, 1]))
        return degrees.ravel() * 111_200


def fitted(plain: str, points: Sample, evaluator: Evaluator) -> str:
    """Adds the seven parameters of a shift that come closest to PROJ.

    PROJ also chains shifts, and chooses them by place. Where one shift cannot follow that, the places that are
    farthest off get more weight, until they are near enough.
    """

    def definition(shift: Numbers) -> str:
        return f"{plain} +towgs84=" + ",".join(f"{it:.3f}" for it in shift)

    # Translations in metres, rotations in seconds of arc, and the scale in millionths.
    shift = np.full(7, 0.001)
    left = evaluator.offsets(definition(shift), points)
    if not np.abs(left).max() < 10_000:
        return plain
    slopes = np.column_stack([left - evaluator.offsets(definition(shift + step), points) for step in np.eye(7)])
    # A small area does not determine all parameters, so this keeps them small.
    damping = np.diag([1e-7] * 3 + [1e-4] * 4)
    weights = np.full(len(left), 1 / len(left))
    for attempt in range(60):
        weighted = slopes.T * weights
        shift = shift + np.linalg.solve(weighted @ slopes + damping, weighted @ left - damping @ shift)
        left = evaluator.offsets(definition(shift), points)
        distances = np.hypot(*left.reshape(-1, 2).T)
        if attempt > 0 and distances.max() < 0.95 * GOOD:
            break
        weights = weights * (np.repeat(distances, 2) + 0.1) ** 0.5
        weights /= weights.sum()
    return definition(shift)


def corrected(crs: CRS, points: Sample, evaluator: Evaluator) -> tuple[float, str]:
    """Returns the best definition that starts from that of PROJ, after its distance."""
    try:
        plain = re.sub(r" \+(type|no_defs|towgs84|nadgrids|vunits)\S*", "", crs.to_proj4() or "")
    except ProjError:
        return math.inf, ""
    if (error := evaluator.error(plain, points)) < 0.1:
        return error, plain
    # The name of a datum has a shift of its own.
    ellipsoid = crs.ellipsoid
    assert ellipsoid
    plain = re.sub(r"\+datum=\S+", f"+a={ellipsoid.semi_major_metre} +b={ellipsoid.semi_minor_metre:.4f}", plain)
    definition = fitted(plain, points, evaluator)
    return evaluator.error(definition, points), definition


@functools.cache
def lacks_grid(datum: str) -> bool:
    """Returns whether the best shift of a geographic system needs a grid."""
    return not TransformerGroup(CRS.from_wkt(datum), 4326).best_available


@functools.cache
def is_guessed(datum: str) -> bool:
    """Returns whether PROJ has no shift for a geographic system."""
    return to_wgs84(CRS.from_wkt(datum), guesses=False) is None


def uses_origin(crs: CRS) -> bool:
    """Returns whether the position [0, 0] is in the area of use."""
    transformer = to_wgs84(crs)
    assert transformer and crs.area_of_use
    x, y = transformer.transform(0, 0)
    west, south, east, north = crs.area_of_use.bounds
    width = east - west + 360 * (east < west)
    return bool(south - MARGIN <= y <= north + MARGIN and (x - west + MARGIN) % 360 <= width + 2 * MARGIN)


def usual_error(code: int, definition: str, evaluator: Evaluator) -> float:
    """Returns the distance from PROJ at the centre of the area of use, or a larger one that nine tenths of it have."""
    points = sample(code, 9, guesses=True)
    distances = metres(evaluator.places(definition, points), points.right)
    return float(max(distances[len(distances) // 2], np.sort(distances)[len(distances) // 10]))


def line(code: int, evaluator: Evaluator) -> str | None:
    """Returns the line of a code; `None` if no definition can be used."""
    crs, points = CRS.from_epsg(code), sample(code, 7, guesses=True)
    geodetic = horizontal(crs).geodetic_crs
    if geodetic is None or not points.right.size:
        return None
    error, better, datum = evaluator.error(str(code), points), [], geodetic.to_wkt()
    # PROJ has no grids here, so its own result is only rough.
    if (is_guessed(datum) or not math.isfinite(error)) and lacks_grid(datum):
        return None
    if is_doubted := error > 1:
        points = sample(code, 25)
        error = evaluator.error(str(code), points)
    # Published boxes depend on a definition, so it is replaced only if it is not good enough.
    if error > GOOD:
        least, definition = corrected(horizontal(crs), points, evaluator)
        if least < error:
            error, better = (least, [definition]) if least <= LIMIT else (min(error, least), [])
    if not math.isfinite(error):
        return None
    # The compared places can be a small part of the area. PROJ shifts nothing in the rest, and geoclaim would.
    if is_doubted and error <= LIMIT and (usual := usual_error(code, [*better, str(code)][0], evaluator)) > LIMIT:
        error, better = usual, []
    has_origin = error <= LIMIT and crs.is_projected and uses_origin(crs)
    return "\t".join([str(code), f"{math.ceil(error * 10) / 10:g}", str(int(has_origin)), crs.name, *better])


def main() -> None:
    evaluator = Evaluator(sys.argv[1])
    registry = pyproj.database.get_database_metadata("EPSG.VERSION")
    head = [
        f"# Written by tests/cases/epsg/table.py from PROJ {pyproj.proj_version_str} and the EPSG Dataset {registry} of IOGP.",
        "# Code, largest distance from PROJ in metres, whether [0, 0] is in the area of use, name, own definition.",
        "# The definitions are fitted to PROJ, and are not those of the EPSG Dataset.",
    ]
    lines = (line(code, evaluator) for code in codes())
    TABLE.write_text("".join(f"{it}\n" for it in [*head, *lines] if it), encoding="utf-8")


if __name__ == "__main__":
    main()
