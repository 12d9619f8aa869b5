"""A copy with a few of the rows keeps its notes when an export numbers all rows anew."""

import contextlib
import sqlite3
import struct
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
import shapely

from seeds import seeds
from test_own_values import PLACE, annotate, counts, noted, sql
from test_renumbered_rows import TABLES


class Parcel(NamedTuple):
    name: str
    # Its longitude, and the hundreds of its size, so that an area and a filter select the same rows.
    zone: int
    north: float
    edits: int = 0


def parcel(number, zone):
    return Parcel(f"p{number}", zone, 40 + number / 1000)


def selection(kind, zones):
    """Returns the option for the first zones."""
    return f"--aoi=-0.5,30,{zones - 0.5},50" if kind == "area" else f"--where=size < {100 * zones}"


def export(program, parcels, *options):
    Path("export.gpkg").unlink(missing_ok=True)
    header = b"GP\0\1" + struct.pack("<i", 4326)
    rows = [(it.name, 100 * it.zone + it.edits, header + shapely.Point(it.zone, it.north).wkb) for it in parcels]
    with contextlib.closing(sqlite3.connect("export.gpkg")) as file, file:
        file.executescript(TABLES)
        file.executemany("INSERT INTO parcels VALUES (NULL, ?, ?, ?)", rows)
    program.push("export.gpkg", *PLACE, *options)


@pytest.mark.parametrize("kind", ["area", "filter"])
def test_notes_outlast_a_deletion_elsewhere_a_reused_number_and_the_advised_repair(program, copy, kind):
    parcels = [parcel(it, it % 10) for it in range(1, 201)]
    export(program, parcels)
    program.pull(copy, *PLACE, selection(kind, 1))
    annotate(copy)
    # The new parcel gets the number that the last one of the copy had at first.
    for night in [parcels[1:], [*parcels[1:], parcel(201, 0)]]:
        export(program, night)
        assert counts(program.pull(copy)) == [0, 0, 0]
        assert noted(copy) == 20
    program.run("rollback", 1, *PLACE)
    export(program, parcels[1:], "--id-property=name", "--allow-schema-change", "--max-delete=100%")
    program.pull(copy)
    assert noted(copy) == 20


def test_the_features_of_another_selection_get_no_notes_for_having_the_same_places(program, file):
    export(program, [Parcel(f"p{it}-{year}", 0, 40 + it, year) for year in [1, 2] for it in range(5)])
    program.pull(file, *PLACE, "--where=size = 1")
    annotate(file)
    assert counts(program.pull(file, "--where=size = 2")) == [5, 0, 0]
    assert noted(file) == 0


class Region:
    """A source that is exported each night, and an office that has a note on each row of its zones."""

    def __init__(self, seed, program, copy):
        self.random = Random(seed)
        self.program = program
        self.copy = copy
        self.kind = ["area", "filter"][seed % 2]
        self.all_zones = self.random.choice([5, 20, 40])
        self.zones = 1
        self.made = 200
        self.parcels = [parcel(it, it % self.all_zones) for it in range(self.made)]
        self.random.shuffle(self.parcels)
        # The last state of each parcel that has had a note.
        self.annotated = {}

    def numbers(self, parcels):
        return {it: number for number, it in enumerate(parcels, 1) if it.zone < self.zones}

    def changed(self):
        random = self.random
        parcels = list(self.parcels)
        del parcels[random.randrange(len(parcels))]
        inside = [at for at, it in enumerate(parcels) if it.zone < self.zones]
        at = random.choice(inside or [0])
        match random.choice(["nothing", "delete", "add", "edit", "return", "shuffle"]):
            case "delete":
                del parcels[at]
            case "add":
                self.made += 1
                parcels.insert(random.randint(0, len(parcels)), parcel(self.made, 0))
            case "edit":
                parcels[at] = parcels[at]._replace(edits=parcels[at].edits + 1)
            case "return":
                names = {it.name for it in self.parcels}
                parcels += [it for it in self.annotated.values() if it.name not in names][:1]
            case "shuffle":
                random.shuffle(parcels)
        return parcels

    def pass_night(self):
        """Exports a change. Avoids two limits: a swap, and a new or edited row while no unchanged one moves."""
        old = self.numbers(self.parcels)
        while True:
            parcels = self.changed()
            new = self.numbers(parcels)
            moves = {old[it]: new[it] for it in old.keys() & new.keys() if old[it] != new[it]}
            is_reordered = [it for it in old if it in new] != [it for it in new if it in old]
            has_others = any(it not in old for it in new)
            if (moves or not has_others) and not (is_reordered and len(moves) < 3):
                break
        self.parcels = parcels
        export(self.program, parcels)
        self.program.pull(self.copy)

    def check_and_annotate(self):
        held = self.numbers(self.parcels)
        notes = dict(self.copy.query("SELECT name, note FROM parcels"))
        assert notes == {it.name: f"on {it.name}" if it.name in self.annotated else None for it in held}
        sql(self.copy, "UPDATE parcels SET note = 'on ' || name WHERE note IS NULL")
        self.annotated |= {it.name: it for it in held}

    def play(self):
        export(self.program, self.parcels)
        self.program.pull(self.copy, *PLACE, selection(self.kind, self.zones))
        sql(self.copy, "ALTER TABLE parcels ADD note TEXT")
        self.check_and_annotate()
        for _ in range(8):
            if self.random.random() < 0.2:
                self.zones = 3 - self.zones
                self.program.pull(self.copy, selection(self.kind, self.zones))
            else:
                self.pass_night()
            self.check_and_annotate()
        assert self.annotated


@pytest.mark.parametrize("seed", seeds(2))
def test_notes_stay_with_their_features_in_a_random_history(program, copy, seed):
    Region(seed, program, copy).play()
