"""Random histories that put private values, foreign files and a user's notes at risk.

The store is a web site. The publisher withholds columns and tables, has bad nights, and does what each refusal advises.
With TEST_POSTGRES, each fourth history has a copy in PostGIS, and each eighth also its source.
"""

import os
import re
import shutil
from copy import deepcopy
from dataclasses import replace
from random import Random

import pyarrow
import pyarrow.parquet

from copies import GeoPackage
from custody import ORACLES, Custody
from oracles import MARKED_LONGITUDE, MARKER, NOTE, age, change
from program import Program
from register import CONNECTIONS, KEYS, Register, Sheet
from town import NORTH, Database, aoi

WEIGHTS = {
    "night": 3,
    "bad_night": 2,
    "repeat_id": 1,
    "drop_column": 4,
    "list_columns": 1,
    "drop_key": 1,
    "ask_for_columns": 1,
    "add_column": 1,
    "lose_column": 1,
    "rename_column": 1,
    "leave_out_table": 2,
    "back_up_table": 1,
    "rename_table": 1,
    "lose_table": 2,
    "add_table": 3,
    "restyle": 1,
    "change_site": 2,
    "sightings": 1,
    "repeat_header": 2,
    "kill_push": 1,
    "rollback": 4,
    "sweep": 2,
    "erase": 1,
    "damage": 1,
    "select": 3,
    "look_back": 1,
    "repair": 1,
    "read": 1,
}


class CustodyHistory(Custody):
    def play(self, steps, keys=None):
        """`keys` are the kinds of keys of the first tables."""
        try:
            self.begin(keys or self.random.sample(self.keys(), 3))
            for step in [*steps, "end"]:
                self.log.append(step)
                getattr(self, step)()
        except Exception as error:
            error.add_note("\n".join(self.log).replace(f"{self.program.folder}/", ""))
            raise

    def begin(self, keys):
        self.serial = 0
        self.register = Register({self.new_name(it.replace(" ", "_")): self.new_sheet(it) for it in keys})
        site = self.random.choice([[], ["--pages", "--download=parquet"], ["--pages", "--download=gpkg"]])
        self.push("--all-tables", "--describe", *site)
        for copy in self.notes:
            self.pull(copy, *self.address)

    def end(self):
        """All rows return, and with them the notes."""
        for sheet in self.register.sheets.values():
            sheet.sizes = dict.fromkeys(range(1, 13), 1)
        self.push()
        for copy in self.notes:
            self.pull(copy, "--all", "--release=latest")
            assert {name: len(rows) for name, rows in self.layers[copy].items()} == dict.fromkeys(self.released, 12)
            assert self.notes[copy].due or "notes" not in ORACLES

    # The source

    def keys(self):
        """The rows of a database have no positions."""
        return [it for it in KEYS if it != "position" or isinstance(self.source, GeoPackage)]

    def new_name(self, stem):
        self.serial += 1
        return f"{stem}_{self.serial}"

    def new_sheet(self, key):
        return Sheet(key, self.serial, dict.fromkeys(range(1, 13), 1), ["owner", "phone", *["ssn"] * (key == "private")])

    def public(self):
        return {name: it for name, it in self.register.present().items() if name in self.released}

    def any_public(self):
        """Prefers a table with withheld columns."""
        if not self.public():
            self.add_table()
        sheets = self.public()
        return self.random.choices(list(sheets.items()), [1 + 2 * bool(it.withheld) for it in sheets.values()])[0]

    def any_column(self, sheet):
        return self.random.choice([it for it in sheet.texts if it != "ssn"])

    def edit_rows(self):
        for sheet in self.register.sheets.values():
            for number in self.random.sample(range(1, 13), 2):
                if number in sheet.sizes and len(sheet.sizes) > 3 and self.random.random() < 0.5:
                    del sheet.sizes[number]
                else:
                    sheet.sizes[number] = self.random.randint(1, 2)

    # The publisher

    def push_arguments(self, *options):
        return ["push", self.source, *self.address, "--inline-limit=2048", *options]

    def push(self, *options, may_fail=False):
        run = self.achieve(*self.push_arguments(*options), may_fail=may_fail)
        if self.random.random() < 0.2:
            for it in self.commands_in(run):
                self.achieve(*it)
        return run

    def release(self, *options, may_fail=False):
        self.push(*options, may_fail=may_fail)
        if self.random.random() < 0.6:
            self.pull()

    def night(self):
        self.edit_rows()
        self.release(*self.random.choice([[], [], ["--all-tables"], ["--all-tables", "--allow-schema-change"], ["--resend"]]))

    def bad_night(self):
        """An export lacks many rows, and is rolled back after the copies have it."""
        good = self.latest()
        sizes = {name: it.sizes for name, it in self.register.sheets.items()}
        for sheet in self.register.sheets.values():
            sheet.sizes = dict(self.random.sample(sorted(sheet.sizes.items()), self.random.randint(2, len(sheet.sizes))))
        self.push()
        for copy in self.notes:
            self.pull(copy)
        for name, it in sizes.items():
            self.register.sheets[name].sizes = it
        if good in self.kept():
            self.roll_back_to(good)

    def repeat_id(self):
        for name in [name for name, it in self.public().items() if it.key == "undeclared"]:
            self.register.sheets[name].repeats_id = True
            self.release("--allow-schema-change", may_fail=True)
            self.register.sheets[name].repeats_id = False

    def drop_column(self):
        name, sheet = self.any_public()
        site = self.random.choice([[], [], ["--pages", "--download=parquet"]])
        column = min(set(sheet.texts) - sheet.withheld - {"ssn"}, default=self.any_column(sheet))
        self.release(f"--drop-columns={name}.{column}", *site)

    def list_columns(self):
        name, sheet = self.any_public()
        columns = [*sheet.public_columns(), self.any_column(sheet), *{"ssn"} & set(sheet.texts)]
        self.release(f"--columns={','.join(f'{name}.{it}' for it in columns)}")

    def drop_key(self):
        for name in [name for name, it in self.public().items() if it.key == "private"]:
            self.release(f"--drop-columns={name}.ssn", "--allow-schema-change", "--max-delete=100%")

    def ask_for_columns(self):
        self.release(self.random.choice([f"--columns={self.any_public()[0]}.*", "--all-columns"]))

    def add_column(self):
        name, sheet = self.any_public()
        column = self.new_name("mail")
        sheet.texts.append(column)
        if sheet.is_listed or sheet.withheld:
            sheet.withheld.add(column)
        self.release(*self.random.choice([[], [f"--drop-columns={name}.{column}"]]))

    def lose_column(self):
        """A column is missing for one night."""
        name, sheet = self.any_public()
        texts = list(sheet.texts)
        sheet.texts.remove(self.any_column(sheet))
        self.night()
        self.register.sheets[name].texts = texts
        self.push()

    def rename_column(self):
        _, sheet = self.any_public()
        old = self.any_column(sheet)
        new = self.new_name("holder")
        sheet.texts[sheet.texts.index(old)] = new
        if old in sheet.withheld:
            sheet.withheld.add(new)
        self.night()

    def leave_out_table(self):
        name, _ = self.any_public()
        if others := [it for it in self.public() if it != name]:
            self.release(f"--tables={','.join(others)}")

    def back_up_table(self):
        """A table appears that nobody has asked for."""
        name, sheet = self.any_public()
        backup = replace(deepcopy(sheet), withheld=set(), is_withheld=True, is_listed=False, is_known=False)
        self.register.sheets[self.new_name(f"{name}_backup")] = backup
        self.release("--all-tables", "--allow-schema-change")

    def rename_table(self):
        sheets = self.register.sheets
        old = self.random.choice(list(self.register.present()))
        sheet = sheets.pop(old)
        new = old.swapcase() if sheet.is_withheld and not sheet.is_known else self.new_name("renamed")
        sheets[new] = replace(sheet, is_known=False, is_listed=False, is_withheld=True)
        self.release("--all-tables" if sheet.is_withheld else f"--add-tables={new}")

    def lose_table(self):
        _, sheet = self.any_public()
        sheet.is_present = len(self.public()) == 1
        self.night()

    def add_table(self):
        """A table returns, or else a new one comes."""
        sheets = self.register.sheets
        others = [it for it in sheets if it not in self.public()]
        if not others:
            key = self.random.choice(self.keys())
            others = [self.new_name(key.replace(" ", "_"))]
            sheets[others[0]] = self.new_sheet(key)
        name = self.random.choice(others)
        sheets[name].is_present = True
        self.edit_rows()
        self.release(f"--add-tables={name}", *self.random.choice([[], ["--id=content"]]))

    def restyle(self):
        for sheet in self.register.sheets.values():
            sheet.connection = self.random.choice(CONNECTIONS)
        self.release()

    def change_site(self):
        self.push(self.random.choice(["--pages", "--no-pages"]), f"--download={self.random.choice(['parquet', 'gpkg', 'none'])}")

    def sightings(self):
        """Another dataset of the store has the cells of a grid instead of exact places."""
        file = self.program.folder / "birds.csv"
        first = [["--geometry-columns=grid_e,grid_n", "--columns=species", "--id-property=id"]] * (not file.exists())
        for options in [*first, self.random.choice([[], ["--allow-schema-change"]])]:
            rows = [f"{it},{self.new_name('Owl')},{MARKED_LONGITUDE},47.51,8.5,47.5,{MARKER}" for it in range(3)]
            file.write_text("\n".join(["id,species,lon,lat,grid_e,grid_n,finder", *rows]))
            self.achieve("push", file, self.address[0], "--dataset=birds", *options)

    def repeat_header(self):
        """Another dataset of the store comes from a join, which has the name of a private column several times."""
        names = ["id", "name", *["owner"] * self.random.randint(2, 3)]
        self.random.shuffle(names)
        row = [{"id": "1", "name": self.new_name("Farm"), "owner": MARKER}[it] for it in names]
        file = self.program.folder / f"farms.{self.random.choice(['csv', 'parquet'])}"
        if file.suffix == ".csv":
            file.write_text(f"{','.join(names)}\n{','.join(row)}\n")
        else:
            pyarrow.parquet.write_table(pyarrow.table([[it] for it in row], names=names), file)
        push = ["push", file, self.address[0], "--dataset=farms", "--id-property=id", "--allow-schema-change"]
        if not (self.store / "releases/farms/latest.json").exists() or self.random.random() < 0.5:
            push += self.random.choices(["--drop-columns=owner", "--columns=name"], [4, 1])
        for _ in names:
            run = self.run(push)
            if run.code == 0:
                return
            [twin] = set(re.findall(r'also leave out "(\w+)"', run.said))
            push.append(f"--drop-columns={twin}")
        raise AssertionError(f"no advice helps: {run.said}")

    def kill_push(self):
        self.push()
        self.edit_rows()
        self.register.write(self.source)
        count = len(os.listdir(self.folder / "files")) + self.random.randrange(8)
        with self.program.start(*self.push_arguments("--max-delete=100%")) as run:
            run.kill_when(lambda: len(os.listdir(self.folder / "files")) > count)
        self.check_store()

    def roll_back_to(self, number):
        """A release cannot be restored if its ids or all its tables are withheld now."""
        run = self.achieve("rollback", number, *self.address, may_fail=bool(self.hidden or self.rekeyed))
        copy = self.pull()
        if run.code == 0 and "withheld" in ORACLES:
            assert not [it for it in self.hidden if it.decode() in str(self.layers[copy])], "withheld: a rollback restores it"

    def rollback(self):
        kept = self.kept()
        self.roll_back_to(kept[int(self.random.random() ** 2 * (len(kept) - 1))])
        self.any_public()
        self.night()

    def sweep(self):
        age(self.store)
        keep = self.random.choice([[], ["--keep-releases=2"], ["--keep-releases=3"]])
        self.achieve("sweep", *self.address[: self.random.choice([1, 2])], "--delete", *keep)

    def erase(self):
        """Each part also has the temporary file that a killed push leaves."""
        for it in self.own_files(self.folder / "files"):
            if it.suffix == ".parquet":
                shutil.copy(it, f"{it}#1")
        age(self.store)
        self.achieve("sweep", *self.address, "--delete", "--keep-releases=1")
        self.assert_clean(self.own_files(self.store))

    def damage(self):
        """The repair of a lost or emptied file must not make the dataset forget."""
        self.push()
        groups = [self.own_files(self.folder / "files"), [self.folder / "latest.json", self.folder / f"{self.latest()}.json"]]
        files = self.random.choice(groups)
        file = files[int(self.random.random() * len(files))]
        file.unlink()
        if self.random.random() < 0.5:
            file.touch()
        self.log.append(f"  {'emptied' if file.exists() else 'removed'} {file}")
        self.achieve("verify", f"{self.folder}/")
        self.night()

    # The user of the copies

    def any_copy(self):
        return self.random.choice(list(self.notes))

    def pull(self, copy=None, *options):
        """Then writes some notes."""
        copy = copy or self.any_copy()
        run = self.achieve("pull", copy, *options, may_fail=bool(self.rekeyed))
        if run.code:
            # After a requested change of the ids, this advice is for the user's hands.
            run.says("cannot be found again", "remove them and pull again")
            for name in self.rekeyed & self.layers[copy].keys():
                if any(it.get(NOTE) for it in self.layers[copy][name]):
                    change(copy, f"UPDATE {name} SET {NOTE} = NULL")
            self.achieve("pull", copy, *options)
        for name, rows in sorted(self.layers[copy].items()):
            chosen = [it for it in sorted(rows, key=lambda it: it["name"]) if self.random.random() < 0.5]
            if "notes" in ORACLES and (sheet := self.register.sheets.get(name)):
                self.notes[copy].write(copy, name, "name", chosen, has_ids=sheet.key != "position")
        return copy

    def select(self):
        name = self.random.choice(self.released)
        swapped = [NORTH[it] for it in [1, 0, 3, 2]]
        copy = self.pull(None, self.random.choice([aoi(NORTH), aoi(swapped), f"--where={name}: size = 2", f"--tables={name}"]))
        if self.random.random() < 0.5:
            self.pull(copy, "--all")

    def look_back(self):
        copy = self.pull(None, f"--release={self.kept()[0]}")
        self.pull(copy, "--release=latest")

    def repair(self):
        self.achieve("verify", self.any_copy(), "--repair")

    def read(self):
        self.achieve("status", *self.address)
        self.achieve("diff", *self.address, "--since=0")
        self.achieve(*self.push_arguments("--dry-run", "--all-columns"))
        file = self.program.folder / f"{self.new_name('export')}.gpkg"
        self.achieve("export", file, *self.address)
        self.assert_clean([file])


def play(seed, folder):
    databases = [Database() for it in [4, 8] if seed % it == 0]
    copies = databases[:1] or [GeoPackage(f"{folder}/copy.gpkg")]
    history = CustodyHistory(seed, Program(folder), copies, *databases[1:])
    history.play(Random(seed).choices(list(WEIGHTS), list(WEIGHTS.values()), k=12))
    for it in databases:
        it.drop()
