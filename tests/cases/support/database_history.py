"""Random histories of a dataset with several tables.

After a pull that exits with 0, a copy is its selection of the release that the store offers. After any other end, it is wholly
that, or wholly as it was. A seed decides the steps. Only the point at which a kill arrives differs between runs. With
TEST_POSTGRES, each fourth history has a copy in PostGIS, and each eighth also its source. The store is checked with
`oracles.py` after each step, and a copy after each pull.
"""

import json
import re
import time
from copy import deepcopy
from dataclasses import dataclass, replace
from random import Random

import shapely

from copies import GeoPackage
from oracles import MARKER, NOTE, ForeignFiles, Notes, Secrets, age, change, without_note
from program import Program
from town import NORTH, Database, Relation, Town, aoi, area, difference, layers_of, place_of, quoted, write

WEIGHTS = {
    "change_rows": 5,
    "change_columns": 2,
    "add_table": 3,
    "drop_table": 3,
    "rename_table": 3,
    "describe": 1,
    "rollback": 2,
    "sweep": 2,
    "kill_push": 2,
    "pull": 6,
    "kill_pull": 3,
    "choose_tables": 2,
    "choose_area": 2,
}
VALUES = {
    "TEXT": ["", "a", "Zürich", 'it\'s "so"'],
    "TEXT(40)": ["007", "x" * 40],
    "INTEGER": [0, -7, 2**53 + 1],
    "REAL": [0.1, -2.5],
    "DATE": ["2026-03-01", "1999-12-31"],
}
# The last one has no parcel.
AREAS = [None, NORTH, area(-10, -10, 230, 1000), area(2000, 2000, 3000, 3000)]
# A name can return with another table. Some are the beginning of others, or of the names of bookkeeping.
NAMES = ["roads", "roads_rows", "roads_geom", "trees", "codes", "Lamps", "bus stops", "order"]
# The source always has this table, and no command asks for it.
PRIVATE = {"staff": Relation("id", {"name": "TEXT"}, {1: {"name": MARKER}})}


@dataclass(frozen=True)
class Choice:
    """What a copy has of a release. Without `names`, it has all tables."""

    tables: dict
    names: tuple = None
    box: tuple = None

    def layers(self):
        return set(self.names or self.tables)

    def fault_in(self, layers):
        layers = {name: list(map(without_note, rows)) for name, rows in layers.items()}
        return difference(layers, {name: it for name, it in self.tables.items() if name in (self.names or [name])}, self.box)


class DatabaseHistory:
    def __init__(self, seed, program, copies, source=None):
        self.random, self.program, self.town = Random(seed), program, Town(program, source)
        self.town.tables = {name: self.new_table() for name in self.random.sample(NAMES, self.random.choice([2, 3]))}
        self.copies = copies
        # What each copy holds, once a pull has succeeded.
        self.held = {}
        # The tables of each release that the store was seen to have, by its number.
        self.releases = {}
        # How long each command last took. A kill comes after a part of that.
        self.seconds = {"push": 0.1, "pull": 0.1}
        self.steps = []
        self.secrets = Secrets()
        self.foreign = ForeignFiles()
        # The notes in the first copy, and the key that each of its layers last had.
        self.notes = Notes()
        self.keys = {}

    def play(self, steps):
        try:
            for step in ["push", "pull", *steps, "end"]:
                self.steps.append(step)
                getattr(self, step)()
                self.secrets.check(self.town.place.store)
                self.foreign.check(self.town.place.store)
        except Exception as error:
            error.add_note(f"steps: {' '.join(self.steps)}")
            raise

    def timed(self, *args):
        start = time.monotonic()
        [report] = self.program.run(*args, "--report=json").reports
        self.seconds[args[0]] = time.monotonic() - start
        return report

    def killed(self, args, *moments):
        with self.program.start(*args) as run:
            deadline = time.monotonic() + self.random.random() * self.seconds[args[0]]
            return run.kill_when(self.random.choice([lambda: time.monotonic() > deadline, *moments]))

    # The source

    def new_table(self):
        columns = {f"c_{it}": kind for it, kind in enumerate(self.random.sample(sorted(VALUES), 2))}
        table = Relation(self.random.choice(["fid", "id", "code"]), columns, {}, self.random.choice([None, "POINT", "POLYGON"]))
        table.rows = {key: self.new_row(table) for key in range(1, self.random.choice([1, 4, 13, 30]))}
        return table

    def new_row(self, table):
        row = {name: self.random.choice([*VALUES[kind], None]) for name, kind in table.columns.items()}
        x, y = place_of(self.random.randint(1, 12))
        # A square with so many positions is a stored body.
        square = shapely.segmentize(shapely.box(x, y, x + 64, y + 64), self.random.choice([64, 64, 64, 1]))
        shape = {None: None, "POINT": shapely.Point(x, y), "POLYGON": square}[table.shape]
        return row | {"geom": shape if self.random.random() < 0.9 else None}

    def any_name(self):
        return self.random.choice(sorted(self.town.tables))

    def free_name(self):
        return self.random.choice([it for it in NAMES if it not in self.town.tables])

    def edit_rows(self):
        for _ in range(self.random.choice([1, 3, 12])):
            table, key = self.town.tables[self.any_name()], self.random.randint(1, 15)
            table.rows[key] = self.new_row(table)
            if self.random.random() < 0.3:
                del table.rows[key]

    def edit_names(self, action):
        tables = self.town.tables
        if len(tables) == 1 and action == "drop":
            action = "add"
        elif len(tables) == 5 and action == "add":
            action = "drop"
        name = self.free_name()
        table = self.new_table() if action == "add" else tables.pop(self.any_name())
        if action != "drop":
            tables[name] = table

    # The publisher

    def kept(self):
        return sorted(int(it.stem) for it in self.town.place.releases.iterdir() if re.fullmatch(r"[1-9]\d*\.json", it.name))

    def note(self, tables):
        """Each release that is new in the store has these tables."""
        for number in self.kept():
            self.releases.setdefault(number, deepcopy(tables))

    def offered(self):
        return json.loads(self.town.place.read("latest.json"))["number"]

    def push_arguments(self):
        """Writes the source, and gives only the options that its changes need."""
        tables, last = self.town.tables, self.releases[max(self.releases)] if self.releases else None
        write(self.town.source, tables | PRIVATE)
        args = ["push", self.town.source, *self.town.address, "--inline-limit=2048", "--max-delete=100%"]
        if last is None:
            return [*args, f"--tables={','.join(tables)}", *["--describe"] * self.random.choice([0, 1])]
        kind = lambda table: (table.key, table.shape)  # noqa: E731
        fits = lambda old, new: new and kind(old) == kind(new) and old.columns.items() <= new.columns.items()  # noqa: E731
        if not all(fits(it, tables.get(name)) for name, it in last.items()):
            args.append("--allow-schema-change")
        return [*args, *(f"--add-tables={it}" for it in tables if it not in last)]

    def push(self):
        report = self.timed(*self.push_arguments())
        self.note(self.town.tables)
        assert report["release"] == self.offered() == max(self.releases)
        assert report["features"] == sum(len(it.rows) for it in self.town.tables.values())
        # Also without a new release, the latest one has the rows of the source.
        cells = lambda tables: {name: it.cells() for name, it in tables.items()}  # noqa: E731
        assert cells(self.releases[report["release"]]) == cells(self.town.tables)

    def change_rows(self):
        self.edit_rows()
        self.push()

    def change_columns(self):
        table = self.town.tables[self.any_name()]
        name, kind = self.random.choice([*table.columns, f"new_{len(self.steps)}"]), self.random.choice(sorted(VALUES))
        if name in table.columns and len(table.columns) > 1 and self.random.random() < 0.5:
            del table.columns[name]
        else:
            table.columns[name] = kind
            for row in table.rows.values():
                row[name] = self.random.choice(VALUES[kind])
        self.push()

    def add_table(self):
        self.edit_names("add")
        self.change_rows()

    def drop_table(self):
        self.edit_names("drop")
        self.change_rows()

    def rename_table(self):
        self.edit_names("rename")
        self.push()

    def describe(self):
        self.town.tables[self.any_name()].description = f"As of step {len(self.steps)}."
        self.push()

    def kill_push(self):
        if self.random.random() < 0.5:
            self.edit_names(self.random.choice(["add", "drop", "rename"]))
        self.edit_rows()
        self.killed(self.push_arguments(), (self.town.place.releases / f"{max(self.releases) + 1}.json").exists)
        self.note(self.town.tables)

    def rollback(self):
        number = self.kept()[int(self.random.random() * len(self.kept()))]
        self.town.run("rollback", number)
        self.note(self.releases[number])
        # Otherwise, the next push undoes the rollback.
        if self.random.random() < 0.7:
            self.town.tables = deepcopy(self.releases[number])

    def sweep(self):
        if len(self.steps) % 2:
            age(self.town.place.store)
        self.town.run("sweep", "--delete", "--keep-releases", self.random.choice([1, 1, 2, 3]))
        self.note(self.releases[max(self.releases)])

    # The copies

    def plan(self, copy, **parts):
        """Returns what a copy must hold after a pull that replaces these parts of its choice, and the arguments of that pull.

        A chosen table that is gone is taken out of the choice.
        """
        held = self.held.get(copy, Choice({}))
        goal = replace(held, tables=self.releases[self.offered()], **parts)
        goal = replace(goal, names=tuple(it for it in goal.names or [] if it in goal.tables) or None)
        if copy is self.copies[0]:
            self.give_up_notes(held, goal)
        args = ["pull", copy, *self.town.address * (copy not in self.held)]
        if held.box and not goal.box:
            args.append("--all")
            held = Choice({})
        if goal.names != held.names:
            args.append(f"--tables={','.join(goal.names)}" if goal.names else "--all-tables")
        return goal, args + ([aoi(goal.box)] if goal.box != held.box else [])

    def give_up_notes(self, held, goal):
        """A table with another key is another table, so the user removes the notes of the layer with its name."""
        if goal.layers() - held.layers():
            # If this is a renaming, the notes go to the new name.
            for name in held.layers() - goal.layers():
                self.notes.give_up(name)
        for name in [name for name, it in goal.tables.items() if self.keys.get(name, it.key) != it.key]:
            self.notes.give_up(name)
            if name in held.tables and any(it.get(NOTE) for it in layers_of(self.copies[0]).get(name, [])):
                change(self.copies[0], f"UPDATE {quoted(name)} SET {NOTE} = NULL")

    def check_and_write_notes(self, copy, layers):
        for name, rows in layers.items() if copy is self.copies[0] else []:
            self.keys[name] = self.held[copy].tables[name].key
            self.notes.check(name, self.keys[name], rows)
            # The publisher has not named the keys, so they can be row numbers.
            self.notes.write(copy, name, self.keys[name], [it for it in rows if it[self.keys[name]] % 2], has_ids=False)

    def finish(self, copy, goal, args):
        assert self.timed(*args)["release"] == self.offered()
        layers = layers_of(copy)
        fault = goal.fault_in(layers)
        assert fault is None, f"after {args}: {fault}"
        self.held[copy] = goal
        self.check_and_write_notes(copy, layers)

    def pull(self, copy=None, **parts):
        copy = copy or self.random.choice(self.copies)
        self.finish(copy, *self.plan(copy, **parts))

    def other_tables(self):
        names = sorted(self.releases[self.offered()])
        return {"names": self.random.choice([None, *(tuple(self.random.sample(names, min(it, len(names)))) for it in [1, 2])])}

    def other_area(self):
        return {"box": self.random.choice(AREAS)}

    def choose_tables(self):
        self.pull(**self.other_tables())

    def choose_area(self):
        self.pull(**self.other_area())

    def kill_pull(self):
        copy = self.random.choice(self.copies)
        goal, args = self.plan(copy, **self.random.choice([dict, dict, self.other_tables, self.other_area])())
        run = self.killed(args, *[copy.is_being_written] if isinstance(copy, GeoPackage) else [])
        if isinstance(copy, Database):
            copy.wait_for_others()
        layers = layers_of(copy)
        old, new = self.held.get(copy, Choice({})).fault_in(layers), goal.fault_in(layers)
        assert new is None or (run.code != 0 and old is None), f"after {args} with status {run.code}: {old}; and {new}"
        if new is None and old is None:
            # The rows do not show whether the pull has committed.
            self.finish(copy, goal, args)
        elif new is None:
            self.held[copy] = goal
        self.check_and_write_notes(copy, layers_of(copy))

    def end(self):
        self.push()
        for copy in self.copies:
            self.pull(copy)
            self.program.run("verify", copy)
        self.pull(GeoPackage(self.program.folder / "fresh.gpkg"))


def play(seed, folder):
    program = Program(folder)
    copies = [GeoPackage(program.folder / f"{it}.gpkg") for it in "ab"]
    databases = [Database() for it in [4, 8] if seed % it == 0]
    history = DatabaseHistory(seed, program, [*databases[:1], *copies][:2], *databases[1:])
    history.play(Random(seed).choices(list(WEIGHTS), list(WEIGHTS.values()), k=16))
    for it in databases:
        it.drop()
