"""Lets the program in TEST_PROGRAM follow and copy two tables: record-template.py FOLDER. See README.md."""

import contextlib
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

from copies import GeoPackage, PostGis
from followed_table import Zones, disc, spot
from pinned_template import (
    TABLES,
    fill,
    following_tables,
    kafka_variables,
    local_variables,
    publish_edit,
    template_of,
    unread_lines,
)
from program import Program, tool

# No value shows the type of `closed`. Zone 3 goes to the store, and zone 4 is outside the area.
DATABASE = f"""CREATE TABLE zones (id integer PRIMARY KEY, name text, risk smallint, price numeric(9,2), is_open boolean,
  surveyed date, seen timestamptz, token uuid, uses text[], owner jsonb, closed date, geom geometry(Geometry, 4326));
INSERT INTO zones (id, name, geom) VALUES (1, 'first', {spot()}), (2, 'first', {spot(2, 2)}),
  (3, 'Zürich', {disc(3, 3)}), (4, NULL, {spot(50, 50)}), (5, 'first', {spot(1, 3)});
UPDATE zones SET risk = id, price = id + 0.25, is_open = id > 1, surveyed = date '2024-05-01' + id,
  seen = '2024-05-06 07:08:09.123Z', token = md5(id::text)::uuid, uses = '{{farm,wood}}', owner = '{{"shares": [1, 2]}}'
  WHERE id <> 5;
CREATE TABLE stations (id integer PRIMARY KEY, name text, keeper text, geom geometry(Point, 4326));
INSERT INTO stations VALUES (1, 'Weir', 'Keeper Annika', {spot()}), (2, 'Bridge', 'Keeper Benno', {spot(2, 1)}),
  (3, 'Mill', 'Keeper Carla', {spot(3, 1)}), (4, 'Ford', 'Keeper Dario', {spot(3, 2)});
"""
COPIED_EDIT = "UPDATE zones SET name = 'second' WHERE id = 1;\n"
# The copies have not read these. The follower holds back the deletions of the stations.
LAST_EDITS = """UPDATE zones SET risk = 9 WHERE id = 5;
DELETE FROM zones WHERE id = 2;
DELETE FROM stations WHERE id > 1;
"""


def follow(variables: dict[str, str], commit: str, copies: list[GeoPackage | PostGis], *options: str) -> None:
    """Follows a new database through its edits. The region adds a column to each layer of its copies."""
    program = Program(Path.cwd())
    program.env |= variables
    database = Zones(DATABASE)
    with following_tables(program, database, "--drop-columns=stations.keeper", *options) as follower:
        for copy in copies:
            fill(program, commit, copy)
            for table in TABLES:
                copy.execute(f"ALTER TABLE {table} ADD note TEXT")
                copy.execute(f"UPDATE {table} SET note = 'Note ' || feature_id")

        publish_edit(follower, database, COPIED_EDIT)
        for copy in copies:
            fill(program, commit, copy)

        database.execute(LAST_EDITS)
        follower.wait_for_log("published the deletions")
        follower.wait_for_log("--confirm-deletions")
        follower.stop(code=1)
    unread_lines(program, commit)


def dump(database: PostGis) -> str:
    lines = tool("pg_dump", "--no-owner", "--no-privileges", "--inserts", "--exclude-table-data=spatial_ref_sys", database)
    # The lines with a backslash are commands of psql, not SQL.
    return "".join(line for line in lines.splitlines(keepends=True) if not line.startswith(("\\", "--", "\n")))


def main(folder: Path) -> None:
    commit = folder.name
    region = PostGis(has_extension=True)
    follow(local_variables(commit), commit, [GeoPackage("template-local.gpkg")])
    on_kafka = kafka_variables(commit, os.environ["GEOCLAIM_BROKERS"])
    follow(on_kafka, commit, [GeoPackage("template.gpkg"), region], "--create-topic", "--partitions=1")

    (folder / "template-source.sql").write_text(DATABASE + COPIED_EDIT + LAST_EDITS, "utf-8")
    (folder / "template.sql").write_text(dump(region), "utf-8")
    topics = [template_of(commit).format(table=table) + suffix for table in TABLES for suffix in ["", ".dead-letters"]]
    record = [sys.executable, "-B", str(Path(__file__).with_name("record.py"))]
    (folder / "template.jsonl").write_bytes(subprocess.check_output([*record, "topics", *topics]))
    for file in [*Path("template-local").glob("*.topic"), *Path().glob("*.gpkg")]:
        with contextlib.closing(sqlite3.connect(file)) as database:
            database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    for name in ["template", "template-local"]:
        shutil.copytree(name, folder / name, ignore=shutil.ignore_patterns("*.lock", "*.reading", "*.publishing"))
        shutil.copyfile(f"{name}.gpkg", folder / f"{name}.gpkg")


if __name__ == "__main__":
    os.environ["TEST_POSTGRES"] = os.environ["POSTGIS"]
    out = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        main(out)
