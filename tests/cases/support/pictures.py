"""Makes what the pictures of the manual show: pictures.py FOLDER. `tests/long/pictures` runs this, and takes them.

The town of the tests grows to 150 parcels. FOLDER gets its store with two releases, the copy `north.gpkg`,
and the map `changes.html`.
"""

import random
import sys
from pathlib import Path

import shapely
from shapely import affinity

from program import Program
from town import Style, Town, X, Y, aoi, area, building, parcel, qml

ROW = 15
COLOURS = {1: "244,204,168,255", 2: "142,180,220,255", 3: "190,168,208,255", 4: "160,208,148,255"}


def add_parcel(town, number, chance):
    """The parcels lie in blocks of three by two, between streets."""
    column, row = (number - 1) % ROW, (number - 1) // ROW
    x, y = X + column * 40 + column // 3 * 14, Y + row * 34 + row // 2 * 14
    turned = lambda *box: affinity.rotate(shapely.box(*box), 8, origin=(X, Y))  # noqa: E731
    kind = chance.choices([1, 2, 3, 4], [6, 2, 1, 2])[0]
    town.rows("parcels")[number] = parcel(number, kind=kind, area=13.6, geom=turned(x, y, x + 40, y + 34))
    town.rows("buildings").pop(number, None)
    if kind != 4:
        outline = turned(x + 8, y + 8, x + chance.randint(20, 33), y + chance.randint(18, 27))
        town.rows("buildings")[number] = building(number, geom=outline)


def main(folder):
    town, chance = Town(Program(folder)), random.Random(1)
    parcels = town.tables["parcels"]
    parcels.aliases["proprietor"] = "Holder"
    parcels.styles = [Style("By use", qml(parcels, COLOURS))]
    for number in range(1, 10 * ROW + 1):
        add_parcel(town, number, chance)
    town.push("--all-tables", "--describe", "--title=The town", "--pages", "--download=gpkg", "-m", "First release")
    town.pull("north.gpkg", aoi(area(-100, 230, 1000, 1000)))
    for number in range(10 * ROW + 1, 10 * ROW + 10):
        add_parcel(town, number, chance)
    for number in chance.sample(range(1, 10 * ROW), 16):
        town.rows("parcels")[number]["proprietor"] = "The town"
    for number in [28, 29, 30, 43, 44, 45]:
        del town.rows("parcels")[number]
        town.rows("buildings").pop(number, None)
    town.push("-m", "New quarter in the north")
    town.pull("north.gpkg")
    town.run("diff", "--tables=parcels", "--output=changes.html")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
