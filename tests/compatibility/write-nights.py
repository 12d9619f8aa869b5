"""Writes four nights of a synthetic valley, and the areas of its router: write-nights.py FOLDER. See README.md."""

import json
import sys
from pathlib import Path
from random import Random
from typing import Any

import shapely
from coasts import coast, edited, text_of
from regional import feature

# The longitude of each point in each night.
POINTS = {
    "mill": [1, 1, 1, 2],
    "oak": [3, 3, 3, 3],
    "spring": [6, 6.1, 6.2, 6.3],
    "mast": [7, 7, 7, 7],
    "hut": [8, None, None, None],
    "barn": [9, 9, None, None],
    "cart": [6, 6, 16, 40],
    "tower": [12, 12, 12, 12],
    "ferry": [12, 12, 12, 2],
    "well": [None, None, None, 17],
    "gate": [18, 18.1, 18.2, 18.3],
    "far": [50, 51, 52, 53],
    "marsh": [7, None, None, None],
}


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    random = Random(0)
    lake: dict[str, Any] = coast("lake", 200, west=5.5)
    for night in range(4):
        features = [feature(name, shapely.Point(at[night], 1)) for name, at in POINTS.items() if at[night]]
        lake = edited(lake, random)
        features.append(lake)
        if night > 0:
            features.append(coast("marsh", 300, west=5.5))
        (folder / f"night-{night + 1}.geojsonl").write_bytes(b"".join(text_of(it) + b"\n" for it in features))
    for border in [10, 14]:
        areas = [feature("west", shapely.box(0, -1, border, 5)), feature("east", shapely.box(border, -1, 30, 5))]
        (folder / f"border-{border}.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": areas}) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
