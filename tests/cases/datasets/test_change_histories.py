"""Pushes of changes give what pushes of the whole table give, through long random histories."""

import csv
import datetime
import json
import math
from pathlib import Path
from random import Random

import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from places import TOPIC, Directory, Local
from program import changes
from seeds import seeds

COLUMNS = {"id": pyarrow.int64(), "code": pyarrow.string(), "area": pyarrow.float64(), "day": pyarrow.date32()}
GEO = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}
WEST = shapely.box(0, 40, 5, 50)


def shape(random):
    x, y = round(random.uniform(0, 10), 4), round(random.uniform(41, 49), 4)
    kind = random.random()
    if kind < 0.1:
        return None
    if kind < 0.25:
        # More than the inline limit.
        angles = [n * math.tau / 200 for n in range(200)]
        return shapely.Polygon([(round(x + math.cos(it) / 9, 5), round(y + math.sin(it) / 9, 5)) for it in angles])
    return shapely.Point(x, y)


def values(random):
    day = random.choice([None, datetime.date(2026, 1, random.randint(1, 28))])
    return {
        "code": random.choice(["01067", "1067", "a"]),
        "area": random.choice([None, 5.0, random.randint(1, 99) / 4]),
        "day": day,
    }


def write(path, rows):
    """Writes rows in the format that the name says."""
    rows = [{"id": key} | row for key, row in rows.items()]
    if path.endswith(".parquet"):
        columns = {name: pyarrow.array([row[name] for row in rows], kind) for name, kind in COLUMNS.items()}
        columns["geometry"] = pyarrow.array([row["geom"] and row["geom"].wkb for row in rows], pyarrow.binary())
        pyarrow.parquet.write_table(pyarrow.table(columns, metadata={"geo": json.dumps(GEO)}), path)
    elif path.endswith(".csv"):
        with open(path, "w", newline="") as file:
            names = ["geom", *reversed(COLUMNS)]
            csv.writer(file).writerows([names, *([row[name] for name in names] for row in rows)])
    else:
        with open(path, "w") as file:
            for row in rows:
                geometry = row["geom"] and row["geom"].__geo_interface__
                feature = {
                    "type": "Feature",
                    "id": row["id"],
                    "properties": {it: row[it] for it in COLUMNS},
                    "geometry": geometry,
                }
                print(json.dumps(feature, default=str), file=file)
    return path


class History:
    """One table in two datasets: `changed` gets its changes, and `whole` all its rows."""

    def __init__(self, program, seed):
        self.program, self.random = program, Random(seed)
        self.changed, self.whole = [Directory, Local][seed % 2](program.folder / "changed"), Directory(program.folder / "whole")
        self.rows = {key: values(self.random) | {"geom": shape(self.random)} for key in range(80)}
        self.states = {1: self.rows}
        self.bases = set()
        for place in [self.changed, self.whole]:
            self.push_all(place)

    def push_all(self, place):
        return self.program.push(write("all.parquet", self.rows), *place.writing, "--inline-limit=2048", "--max-delete=100%")

    def table(self, place):
        return json.loads(place.read(f"files/{place.digest()}.json"))["tables"][0]

    def next_changes(self):
        random = self.random
        keys = random.sample(sorted(self.rows), random.choice([2, 2, 3, 4, 6, 45]))
        gone = [key for key in keys[1:6] if random.random() < 0.3]
        edit = lambda: random.choice([values(random), {"geom": shape(random)}, {}])  # noqa: E731
        upserts = {key: self.rows[key] | edit() for key in keys if key not in gone}
        # A deleted id can return.
        new = random.choice([key for key in range(200) if key not in self.rows])
        return upserts | {new: values(random) | {"geom": shape(random)}}, gone

    def push_changes(self, kills):
        upserts, gone = self.next_changes()
        parent = max(self.states)
        self.rows = {key: row for key, row in (self.rows | upserts).items() if key not in gone}
        Path("ids.txt").write_text("".join(f"{key}\n" for key in [*gone, 999]))
        file = write(self.random.choice(["upserts.parquet", "upserts.csv", "upserts.geojsonl"]), upserts)
        options = [file, "--changes", "--deleted=ids.txt", f"--parent={parent}", f"--expect-features={len(self.rows)}"]
        options += [*self.changed.writing, "--inline-limit=2048", "--max-delete=100%"]
        expected = self.push_all(self.whole)
        if kills:
            folder = self.changed.releases / "files"
            count = len(list(folder.iterdir())) + self.random.randint(0, 3)
            with self.program.start("push", *options) as run:
                run.kill_when(lambda: len(list(folder.iterdir())) > count)
        if self.changed.read(f"{parent + 1}.json"):
            self.program.run("push", *options, code=1).says("--parent")
        else:
            report = self.program.push(*options)
            assert (changes(report), report["features"], report["unknown_deletions"]) == (changes(expected), len(self.rows), 1)
        self.states[parent + 1] = self.rows
        self.bases.add(self.table(self.changed)["base"]["number"])

    def roll_back(self):
        number = self.random.choice(sorted(self.states)[:-1])
        for place in [self.changed, self.whole]:
            self.program.run("rollback", number, *place.writing)
        if self.states[number] != self.rows:
            self.rows = self.states[max(self.states) + 1] = self.states[number]

    def assert_in(self, rows, area=None):
        cells = lambda row: (row["code"], row["area"], row["day"] and str(row["day"]), row["geom"])  # noqa: E731
        expected = {key: cells(row) for key, row in self.rows.items() if not area or area.intersects(row["geom"])}
        assert {int(key): cells(row) for key, row in rows.items()} == expected

    def pull(self, name, area=None):
        self.program.pull(name, *self.changed.reading, *([f"--aoi={area.wkt}"] if area else []))
        self.assert_in(GeoPackage(name).read(TOPIC).by("id"), area)


@pytest.mark.parametrize("seed", seeds(2))
def test_changes_give_the_checksums_and_the_copies_of_whole_tables(program, seed):
    history = History(program, seed)
    for step in range(1, 45):
        if step % 11 == 0:
            history.roll_back()
        else:
            history.push_changes(kills=step % 6 == 0)
        ours, theirs = history.table(history.changed), history.table(history.whole)
        assert [ours[it] for it in ["tally", "extent"]] == [theirs[it] for it in ["tally", "extent"]], step
        if step % 3 == 0:
            history.pull("west.gpkg", WEST)
    assert len(history.states) > 40 and 2 < len(history.bases) < 30
    history.pull("all.gpkg")
    assert not history.push_all(history.changed)["is_new"]
    program.run("verify", *history.changed.reading, "--no-copy")
    if history.changed.has_topic:
        program.run("consume", *history.changed.writing, "--sink=consumed.gpkg", "--aoi=-180,-90,180,90", "--until-end")
        found = GeoPackage("consumed.gpkg").read("features").by("feature_id")
        placed = {str(key): row["geom"] for key, row in history.rows.items() if row["geom"]}
        assert {key: row["geom"] for key, row in found.items() if row["geom"]} == placed
