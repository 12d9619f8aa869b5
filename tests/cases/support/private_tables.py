"""A small database with private values, and what a store shows of it."""

import contextlib
import json
import sqlite3
from pathlib import Path
from typing import Any

import pyarrow.parquet

from program import Program, Run

STORE = "--store=store", "--dataset=town"
ALL, ALLOW = "--all-tables", "--allow-schema-change"
FOLDER = Path("store/releases/town")
TABLES = """
    CREATE TABLE gpkg_contents (table_name, data_type, identifier, description);
    CREATE TABLE parcels (fid INTEGER PRIMARY KEY, nr TEXT, owner TEXT, phone TEXT);
    INSERT INTO parcels VALUES (1, 'a', 'Ann', 'x'), (2, 'b', 'Bob', 'y'), (3, 'c', 'Cy', 'z');
    CREATE TABLE roads (fid INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO roads VALUES (1, 'High'), (2, 'Low');
"""


class Register:
    """Pushes tables without geometry. No value that begins with SECRET may reach the store."""

    def __init__(self, program: Program, source: str = "town.gpkg") -> None:
        self.program = program
        self.source = source
        self.execute(TABLES)

    def execute(self, sql: str) -> None:
        with contextlib.closing(sqlite3.connect("town.gpkg")) as connection:
            connection.executescript(sql)

    def run(self, *args: object, code: int = 0) -> Run:
        run = self.program.run(*args, *STORE, code=code)
        for path in FOLDER.rglob("*.*"):
            text = str(pyarrow.parquet.read_table(path).to_pydict()) if path.suffix == ".parquet" else path.read_text()
            assert "SECRET" not in text, path
        return run

    def push(self, *options: str, code: int = 0) -> Run:
        return self.run("push", self.source, *options, code=code)

    def manifest(self) -> dict[str, Any]:
        number = json.loads((FOLDER / "latest.json").read_text())["number"]
        return json.loads((FOLDER / f"{number}.json").read_text())

    def columns(self) -> dict[str, list[str]]:
        return {table["name"]: [it["name"] for it in table["schema"]["columns"]] for table in self.manifest()["tables"]}

    def features(self, table: str = "") -> list[dict[str, Any]]:
        """Returns the features of the latest release."""
        output = Path("features.geojson")
        output.unlink(missing_ok=True)
        self.run("export", output, *([f"--tables={table}"] if table else []))
        return json.loads(output.read_text())["features"]

    def ids(self, table: str = "") -> list[str]:
        return sorted(str(it["id"]) for it in self.features(table))

    def age(self) -> None:
        """Gives the latest manifest only what version 0.1.0 has after a rollback. The next push offers it."""
        manifest = self.manifest()
        del manifest["dataset_rules"]
        for table in manifest["tables"]:
            table["rules"] = {name: table["rules"][name] for name in ["id", "kept", "dropped"]}
        (FOLDER / f"{manifest['number']}.json").write_text(json.dumps(manifest))
        (FOLDER / "latest.json").unlink()
