"""A small dataset that tests change by hand."""

import json
import math

import shapely

from places import TOPIC


def parcel(number, **values):
    """Parcels lie in a row, a tenth of a degree apart."""
    return {"name": f"Parcel {number}", "size": 100 + number, "geom": shapely.Point(8 + number / 10, 47.5)} | values


def lake(positions=400):
    """Returns a row that becomes a stored body."""
    angles = [2 * math.pi * n / positions for n in range(positions)]
    return {
        "name": "Lake",
        "size": positions,
        "geom": shapely.Polygon([(8.2 + math.cos(it) / 9, 47.2 + math.sin(it) / 9) for it in angles]),
    }


# The area of the parcels 0 to 4, and of the lake.
WEST = "--aoi=7.95,47,8.45,48"


class Dataset:
    def __init__(self, program, place):
        self.program, self.place = program, place
        self.rows = {f"p{number}": parcel(number) for number in range(10)}

    def write(self, name="parcels.geojsonl"):
        with open(self.program.folder / name, "w") as file:
            for key, row in self.rows.items():
                values = {name: value for name, value in row.items() if name != "geom"}
                geometry = None if row["geom"] is None else row["geom"].__geo_interface__
                print(json.dumps({"type": "Feature", "id": key, "properties": values, "geometry": geometry}), file=file)
        return name

    def push(self, *options):
        return self.program.push(self.write(), *self.place.writing, "--inline-limit=2048", *options)

    def change(self, key="p1"):
        """Makes a release in which one size has grown."""
        self.rows[key] = self.rows[key] | {"size": self.rows[key]["size"] + 1}
        return self.push()

    def refuses(self, *options, file=None):
        """Runs a push that must fail, and leave all releases as they are."""
        releases = lambda: {path: it for path, it in self.place.files().items() if "geom" not in path.parts}  # noqa: E731
        before = releases()
        run = self.program.run("push", file or self.write(), *self.place.writing, *options, code=1)
        assert releases() == before
        return run

    def pull(self, copy, *options):
        return self.program.pull(copy, *self.place.reading, *options)

    def assert_in(self, copy, keys=None, layer=TOPIC):
        """Checks that a copy has just these rows, or else all."""
        rows = copy.read(layer).by("id")
        found = {
            key: {name: it for name, it in row.items() if name not in ("fid", "id") and it is not None}
            for key, row in rows.items()
        }
        assert found == {key: {name: it for name, it in self.rows[key].items() if it is not None} for key in keys or self.rows}
