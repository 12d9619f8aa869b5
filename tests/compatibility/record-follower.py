"""Lets the program in TEST_PROGRAM follow a table: record-follower.py FOLDER. See README.md."""

import contextlib
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

from followed_table import AREA, ZONES, Zones, disc, following, spot
from program import Program

# The disc goes to the store, and zone 4 is outside the area.
ROWS = f"(1, 'first', {spot()}), (2, 'first', {spot(2, 2)}), (3, 'Zürich', {disc(3, 3)}), (4, NULL, {spot(50, 50)})"
TABLE = f"{ZONES};\nINSERT INTO zones VALUES {ROWS};\n"
# A later round sends these.
EDITS = f"""UPDATE zones SET name = 'second' WHERE id = 1;
DELETE FROM zones WHERE id = 2;
INSERT INTO zones VALUES (5, 'new', {spot(1, 3)});
"""


def follow(variables: dict[str, str], group: str, *options: str) -> None:
    """Follows a new table through its edits. Then the group reads the topic to its end."""
    program = Program(Path.cwd())
    program.env |= variables
    zones = Zones(TABLE)
    with following(program, zones.url, "--inline-limit=4KiB", *options) as follower:
        follower.wait_for_log("compared the whole table")
        zones.execute(EDITS)
        follower.wait_for_rounds()
        follower.stop()
    program.run("consume", "--until-end", AREA, "--sink=stdout:", f"--group={group}")


def main(folder: Path) -> None:
    topic, group = f"followed-{folder.name}", f"{folder.name}.followed"
    follow({"GEOCLAIM_LOCAL": "followed-local"}, group)
    on_kafka = {"GEOCLAIM_BROKERS": os.environ["GEOCLAIM_BROKERS"], "GEOCLAIM_TOPIC": topic, "GEOCLAIM_STORE": "followed"}
    follow(on_kafka, group, "--create-topic", "--partitions=2")

    (folder / "followed.sql").write_text(TABLE + EDITS, "utf-8")
    record = [sys.executable, "-B", str(Path(__file__).with_name("record.py"))]
    (folder / "followed.jsonl").write_bytes(subprocess.check_output([*record, "topics", topic, f"{topic}.dead-letters"]))
    for file in Path("followed-local").glob("*.topic"):
        with contextlib.closing(sqlite3.connect(file)) as database:
            database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    for name in ["followed", "followed-local"]:
        shutil.copytree(name, folder / name, ignore=shutil.ignore_patterns("*.lock", "*.reading", "*.publishing"))


if __name__ == "__main__":
    os.environ["TEST_POSTGRES"] = os.environ["POSTGIS"]
    out = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        main(out)
