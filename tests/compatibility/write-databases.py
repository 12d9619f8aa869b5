"""Writes three nights of the synthetic town of the tests: write-databases.py FOLDER. See README.md for its variables."""

import sys
from pathlib import Path

from copies import GeoPackage
from town import COLOURS, Relation, building, inspection, new_tables, parcel, qml, write


def save(night: int, tables: dict[str, Relation]) -> None:
    file = GeoPackage(Path(sys.argv[1], f"database-{night}.gpkg"))
    write(file, tables)
    with file.connect() as database:
        # Each table and each index takes at least a page.
        database.executescript("PRAGMA page_size = 512; VACUUM")


def main() -> None:
    tables = new_tables()
    parcels = tables["parcels"]
    buildings = tables["buildings"]
    save(1, tables)

    parcels.rows[13] = parcel(13)
    buildings.rows[13] = building(13)
    del parcels.rows[9]
    del buildings.rows[9]
    save(2, tables)

    parcels.rows[10]["area"] += 1
    buildings.rows[12]["floors"] = 1
    tables["inspections"].rows[13] = inspection(13)
    parcels.comments["area"] = "In ares, as measured"
    parcels.styles[0].qml = qml(parcels, dict.fromkeys(COLOURS, "128,128,128,255"))
    save(3, tables)


if __name__ == "__main__":
    main()
