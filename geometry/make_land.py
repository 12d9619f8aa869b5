#!/usr/bin/env python3
"""Creates land.bin, the coasts and borders behind all maps.

    npm pack world-atlas@2.0.2 && tar xzf world-atlas-2.0.2.tgz
    python3 make_land.py package/countries-50m.json

The source is Natural Earth at 1:50,000,000, which is in the public domain. Uses only the standard library. The output is
the same bytes on every run.

Format: the rings of the land, a zero, the borders between countries, a zero. A ring or a border is its number of points,
followed by the points: longitude and latitude in hundredths of a degree, each as the difference from the point before.
All numbers are variable-length integers of seven bits per byte, lowest first. Differences have the sign in the lowest bit.
"""

import hashlib
import json
import pathlib
import sys

SOURCE_SHA256 = "04342cdc1e3016bcd7db1630de95684d67b79fe3c8c460321e87aef469502394"


def unsigned(number):
    coded = bytearray()
    while number > 127:
        coded.append(number & 127 | 128)
        number >>= 7
    coded.append(number)
    return bytes(coded)


def signed(number):
    return unsigned(number * 2 if number >= 0 else -number * 2 - 1)


def line(points, fewest):
    """Codes a line without repeated points. Returns nothing if fewer than `fewest` are left."""
    kept = [point for at, point in enumerate(points) if at == 0 or point != points[at - 1]]
    if len(kept) < fewest:
        return b""
    coded, last = unsigned(len(kept)), (0, 0)
    for point in kept:
        coded += signed(point[0] - last[0]) + signed(point[1] - last[1])
        last = point
    return coded


def main():
    text = pathlib.Path(sys.argv[1]).read_bytes()
    digest = hashlib.sha256(text).hexdigest()
    if digest != SOURCE_SHA256:
        sys.exit(f"{sys.argv[1]} has the SHA-256 {digest}, expected {SOURCE_SHA256}")
    source = json.loads(text)
    scale, origin = source["transform"]["scale"], source["transform"]["translate"]
    arcs = []
    for steps in source["arcs"]:
        x = y = 0
        points = []
        for dx, dy in steps:
            x, y = x + dx, y + dy
            points.append(tuple(round(100 * (n * s + o)) for n, s, o in zip((x, y), scale, origin)))
        arcs.append(points)

    def ring(indices):
        points = []
        for index in indices:
            points += arcs[index] if index >= 0 else arcs[~index][::-1]
        return points

    def polygons(geometry):
        return [geometry["arcs"]] if geometry["type"] == "Polygon" else geometry["arcs"]

    land = source["objects"]["land"]["geometries"]
    coded = b"".join(line(ring(r), 4) for g in land for polygon in polygons(g) for r in polygon)
    uses = {}
    for country in source["objects"]["countries"]["geometries"]:
        for index in {i if i >= 0 else ~i for polygon in polygons(country) for r in polygon for i in r}:
            uses[index] = uses.get(index, 0) + 1
    borders = b"".join(line(arcs[index], 2) for index in sorted(uses) if uses[index] > 1)
    (pathlib.Path(__file__).parent / "src/land.bin").write_bytes(coded + b"\0" + borders + b"\0")


main()
