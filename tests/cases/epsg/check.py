"""Compares the places that geoclaim gives with those of PROJ, at other positions than the table has used."""

import argparse
import json
import subprocess
import sys
from collections import defaultdict

import numpy as np

from reference import LIMIT, codes, metres, sample


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--every", type=int, default=1, help="compare only each N-th code")
    parser.add_argument("--also", default="", help="codes that must be accepted, with commas")
    args = parser.parse_args()
    needed = [int(code) for code in args.also.split(",") if code]
    samples = {code: sample(code, 6) for code in codes()[:: args.every] + needed}
    points = (
        {"type": "Feature", "id": code, "crs": f"EPSG:{code}", "geometry": {"type": "Point", "coordinates": position}}
        for code, found in samples.items()
        for position in found.written.tolist()
    )
    text = "\n".join(map(json.dumps, points))
    output = subprocess.run([args.program, "extent", "-"], input=text, capture_output=True, text=True).stdout
    places = defaultdict(list)
    for feature in map(json.loads, output.splitlines()):
        if "bbox" in feature:
            places[int(feature["feature_id"])].append(feature["bbox"][:2])
    partly = [code for code, found in places.items() if len(found) != len(samples[code].right)]
    whole = (code for code in places if code not in partly)
    errors = {code: float(metres(np.array(places[code]), samples[code].right).max()) for code in whole}
    worst = max(errors, key=errors.__getitem__)
    print(f"{len(places)} codes accepted, {len(samples) - len(places)} refused")
    print(f"largest distance from PROJ: {errors[worst]:.1f} m (EPSG:{worst})")
    wrong = partly + [code for code in needed if code not in places] + [it for it in errors if errors[it] > LIMIT]
    if wrong:
        sys.exit(f"refused or too far off: {[(code, errors.get(code)) for code in wrong]}")


if __name__ == "__main__":
    main()
