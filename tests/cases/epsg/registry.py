"""Writes the definitions and the direct datum shifts of the EPSG Dataset, and the EPSG codes for those of ESRI, into
geometry/src/system.

`tests/long/epsg-codes registry` runs it.
"""

import functools
import json
import re
import sqlite3
from pathlib import Path

import numpy as np
import pyproj
import zstandard
from pyproj import CRS, Transformer
from pyproj.database import query_crs_info
from pyproj.exceptions import CRSError, ProjError

from reference import Numbers, metres

FOLDER = Path(__file__).parents[3] / "geometry/src/system"

# Code of the datum of WGS 84.
WGS_84 = 6326

# Largest distance from PROJ that a listed shift has, in metres.
EXACT = 0.01

DATABASE = sqlite3.connect(f"file:{pyproj.datadir.get_data_dir()}/proj.db?mode=ro", uri=True)

DATUM = """WITH flat (code) AS
  (SELECT coalesce((SELECT horiz_crs_code FROM compound_crs WHERE auth_name = 'EPSG' AND code = ?1), ?1))
  SELECT datum_code FROM geodetic_crs, flat WHERE auth_name = 'EPSG' AND geodetic_crs.code =
    coalesce((SELECT geodetic_crs_code FROM projected_crs own WHERE auth_name = 'EPSG' AND own.code = flat.code), flat.code)"""

# Systems that one transformation of the dataset connects without a grid and without a time.
PAIRS = """SELECT DISTINCT source_crs_code, target_crs_code FROM helmert_transformation
  WHERE auth_name = 'EPSG' AND source_crs_auth_name = 'EPSG' AND target_crs_auth_name = 'EPSG'
  AND NOT deprecated AND rate_tx IS NULL"""

# Codes of ESRI, each with the EPSG code that ESRI has replaced it by, if any. Lower codes look like those of EPSG.
ESRI_CODES = """SELECT code, (SELECT min(replacement_code) FROM deprecation
    WHERE deprecated_auth_name = 'ESRI' AND deprecated_code = code AND replacement_auth_name = 'EPSG')
  FROM crs_view WHERE auth_name = 'ESRI' AND table_name IN ('geodetic_crs', 'projected_crs') AND code >= 32768 ORDER BY code"""

# Current projected systems of EPSG with the same geographic system as one of ESRI.
SAME_BASE = """SELECT epsg.code FROM projected_crs esri JOIN projected_crs epsg USING (geodetic_crs_auth_name, geodetic_crs_code)
  WHERE esri.auth_name = 'ESRI' AND esri.code = ? AND epsg.auth_name = 'EPSG' AND NOT epsg.deprecated"""

system = functools.cache(CRS.from_epsg)


def plain(name: str) -> str:
    """Returns the name of a datum as `plain_datum` in wkt.rs does."""
    return re.sub("[^a-z0-9]", "", name.removeprefix("D_").lower()).removesuffix("ensemble")


def wkt(crs: CRS, version: str) -> str:
    try:
        return crs.to_wkt(version)
    except CRSError:
        return ""


def datum_code(crs: CRS) -> int:
    """Returns the code of the horizontal datum, or 0."""
    found = DATABASE.execute(DATUM, [crs.to_json_dict()["id"]["code"]]).fetchone()
    return int(found[0]) if found else 0


def line(code: int) -> str:
    """Returns the code, that of its datum, the names of its datum, its WKT, that of ESRI, and its PROJJSON."""
    crs = CRS.from_epsg(code)
    texts = [wkt(crs, "WKT1_GDAL") or wkt(crs, "WKT2_2019"), wkt(crs, "WKT1_ESRI")]
    names = []
    if not crs.is_compound and not crs.is_geocentric:
        names = re.findall(r'\b(?:DATUM|ENSEMBLE)\["([^"]*)"', "".join([*texts, wkt(crs, "WKT2_2019")]))
    projjson = {
        key: value for key, value in crs.to_json_dict().items() if key not in ("scope", "area", "bbox", "usages", "remarks")
    }
    columns = [str(code), str(datum_code(crs)), " ".join(sorted(set(map(plain, names)))), *texts]
    return "\t".join([*columns, json.dumps(projjson, separators=(",", ":"), ensure_ascii=False)])


def shared_places(one: CRS, other: CRS) -> Numbers:
    """Returns a grid over the box that the areas of use share."""
    assert one.area_of_use and other.area_of_use
    west, south = np.maximum(one.area_of_use.bounds, other.area_of_use.bounds)[:2]
    east, north = np.minimum(one.area_of_use.bounds, other.area_of_use.bounds)[2:]
    shares = np.linspace(0.2, 0.8, 5) if west < east and south < north else np.empty(0)
    return np.array([[west + x * (east - west), south + y * (north - south)] for x in shares for y in shares])


def shift(source: CRS, target: CRS) -> list[float] | None:
    """Returns the seven parameters that lead from one datum to another, if PROJ takes these all over their area."""
    places = shared_places(source, target)
    if not places.size:
        return None
    transformer = Transformer.from_crs(source, target, always_xy=True, allow_ballpark=False)
    right = np.column_stack(transformer.transform(*places.T))
    transformer.transform(*places[len(places) // 2])
    used = transformer if transformer.operations else transformer.get_last_used_operation()
    steps = [it for it in used.definition.split("step") if "proj=helmert" in it]
    if len(steps) != 1:
        return None
    words = dict(re.findall(r"(\w+)=(\S+)", steps[0]))
    signs = [1, 1, 1, *[-1 if words.get("convention") == "coordinate_frame" else 1] * 3, 1]
    way = -1 if "inv" in steps[0].split() else 1
    numbers = [
        way * sign * float(words.get(name, 0)) + 0.0
        for sign, name in zip(signs, ["x", "y", "z", "rx", "ry", "rz", "s"], strict=True)
    ]
    ends = []
    for crs, parameters in [(source, numbers), (target, [0.0] * 3)]:
        assert crs.ellipsoid
        axes = f"+a={crs.ellipsoid.semi_major_metre} +b={crs.ellipsoid.semi_minor_metre}"
        ends.append(f"+proj=longlat {axes} +towgs84={','.join(map(str, parameters))}")
    found = np.column_stack(Transformer.from_crs(ends[0], ends[1], always_xy=True).transform(*places.T))
    return numbers if metres(found, right).max() <= EXACT else None


def shifts() -> dict[tuple[int, int], list[float]]:
    found = {}
    for codes in DATABASE.execute(PAIRS).fetchall():
        pair = [CRS.from_epsg(it) for it in codes]
        if any(it.type_name != "Geographic 2D CRS" or datum_code(it) == WGS_84 for it in pair):
            continue
        for source, target in (pair, pair[::-1]):
            try:
                if (numbers := shift(source, target)) is not None:
                    found[datum_code(source), datum_code(target)] = numbers
            except ProjError:
                continue
    return found


def twin(code: int, replacement: int | None) -> int | None:
    """Returns the EPSG code of a system of ESRI: its replacement, or else the only current one with its definition."""
    if replacement:
        return replacement
    crs = CRS.from_authority("ESRI", code)
    candidates = [candidate for (candidate,) in DATABASE.execute(SAME_BASE, [code])]
    equal = [candidate for candidate in candidates if system(candidate).equals(crs, ignore_axis_order=True)]
    return equal[0] if len(equal) == 1 else None


def write_twins() -> None:
    twins = {code: twin(code, replacement) for code, replacement in DATABASE.execute(ESRI_CODES).fetchall()}
    lines = [
        f"# Written by tests/cases/epsg/registry.py from PROJ {pyproj.proj_version_str}.",
        "# A code of ESRI, and the EPSG code of the same system.",
        *(f"{code}\t{epsg}" for code, epsg in twins.items() if epsg and epsg < 2**16),
    ]
    (FOLDER / "esri.tsv").write_text("".join(f"{it}\n" for it in lines), encoding="utf-8")


def main() -> None:
    write_twins()
    systems = [it for it in query_crs_info("EPSG", allow_deprecated=True) if int(it.code) < 2**16]
    # Of several codes with one definition, the first is taken.
    codes = dict.fromkeys(int(it.code) for it in sorted(systems, key=lambda it: (it.deprecated, int(it.code))))
    text = "".join(f"{line(code)}\n" for code in codes)
    parameters = zstandard.ZstdCompressionParameters.from_level(17, window_log=21)
    (FOLDER / "registry.tsv.zst").write_bytes(zstandard.ZstdCompressor(compression_params=parameters).compress(text.encode()))
    registry = pyproj.database.get_database_metadata("EPSG.VERSION")
    lines = [
        f"# Written by tests/cases/epsg/registry.py from PROJ {pyproj.proj_version_str} and the EPSG Dataset {registry} of IOGP.",
        "# Codes of two datums, and the parameters of the shift from the first to the second, as +towgs84 takes them.",
        *(
            f"{source}\t{target}\t{','.join(f'{it:.10g}' for it in numbers)}"
            for (source, target), numbers in sorted(shifts().items())
        ),
    ]
    (FOLDER / "shifts.tsv").write_text("".join(f"{it}\n" for it in lines), encoding="utf-8")


if __name__ == "__main__":
    main()
