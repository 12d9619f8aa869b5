"""Runs the commands of `custody_history.py`, and those that their messages advise. The oracles are checked after each."""

import json
import os
import re
import shutil
from copy import deepcopy
from random import Random

import advice
from copies import GeoPackage
from oracles import ForeignFiles, Notes, Secrets, files_in
from register import names_ids
from town import NAME, layers_of

ORACLES = os.environ.get("TEST_ORACLES", "withheld foreign notes").split()
# How many refusals in a row a user may meet who follows their advice.
ROUNDS = 6


class Custody:
    def __init__(self, seed, program, copies, source=None):
        self.random = Random(seed)
        self.program = program
        self.source = source or GeoPackage(program.folder / "town.gpkg")
        self.store = program.folder / "store"
        self.folder = self.store / "releases" / NAME
        self.address = [f"--store={self.store}", f"--dataset={NAME}"]
        self.secrets = Secrets()
        self.foreign = ForeignFiles()
        self.notes = {it: Notes() for it in copies}
        self.layers = {it: {} for it in copies}
        self.register = None
        # The tables that the last push or rollback has reported. They decide what the user types, never what is expected.
        self.released = []
        # The tags of the values that were public once, or never, and that the last push has withheld.
        self.hidden = []
        # The tables whose ids the user has changed, so that values which are set aside need not return.
        self.rekeyed = set()
        # The releases before this one may have been given up as damaged.
        self.first_sound = 1
        self.log = []

    def own_files(self, folder):
        return [it for it in files_in(folder) if str(it.relative_to(self.store)) not in self.foreign.names]

    def check_store(self):
        if "withheld" in ORACLES:
            self.secrets.check(self.store)
        if "foreign" in ORACLES:
            self.foreign.check(self.store)

    def check_copy(self, copy):
        self.layers[copy] = layers_of(copy)
        for name in self.rekeyed:
            self.notes[copy].give_up(name)
        for name, rows in self.layers[copy].items():
            self.notes[copy].check(name, "name", rows)

    def assert_clean(self, paths):
        """Checks that files also lack the values that a withheld column had while it was public."""
        if "withheld" in ORACLES:
            self.secrets.assert_lack(paths, self.hidden)

    def run(self, args):
        """Runs one command, which may be refused. A push gets a source with markers in all that stays withheld."""
        args = list(map(str, args))
        is_push = args[0] == "push" and str(self.source) in args
        id_options = []
        if is_push:
            register = deepcopy(self.register)
            register.obey(args)
            register.write(self.source)
            id_options = register.id_options(args)
        self.log.append(" ".join(["  $", *args, *id_options]))
        report = ["--report=json"] * (args[0] in ("push", "rollback"))
        run = self.program.run(*args, *id_options, *report, code=(0, 1, 2))
        run.said += "" if report else run.printed
        self.log += [f"    {it}" for it in run.said.splitlines() if run.code]
        assert "Usage:" not in run.said and "try '--help'" not in run.said, run.said
        if run.code == 0 and (is_push or args[0] == "rollback") and "--dry-run" not in args:
            self.released = [it["table"] for it in run.reports[-1]["tables"] if not it.get("is_dropped")]
            if is_push:
                self.pushed(register, args)
            downloads = [*self.own_files(self.folder / "downloads"), *self.own_files(self.folder / "latest")]
            self.assert_clean([*downloads, *self.store.rglob("index.html")])
        if run.code == 0 and "--give-up-damaged" in args:
            self.first_sound = self.latest()
        self.check_store()
        for copy in self.notes:
            if str(copy) in args:
                self.check_copy(copy)
        return run

    def pushed(self, register, args):
        assert {*advice.values(args, "--tables"), *advice.values(args, "--add-tables")} <= set(self.released)
        self.register = register
        self.hidden = register.withheld_tags()
        for name, sheet in register.present().items():
            sheet.is_known |= name in self.released
            if names_ids(args, name):
                self.rekeyed.add(name)

    def achieve(self, *args, may_fail=False):
        """Runs a command, and follows the advice of each refusal. Advice that is not chosen is tried on a backup of the store."""
        args = list(map(str, args))
        for _ in range(ROUNDS):
            run = self.run(args)
            if run.code == 0:
                return run
            commands = self.advised(args, run)
            if not commands:
                break
            self.random.shuffle(commands)
            for it in commands[1:]:
                self.try_out(it)
            if commands[0][0] == args[0] != "verify":
                args = commands[0]
            else:
                self.run(commands[0])
        assert may_fail, f"no advice helps: {run.said}"
        return run

    def try_out(self, args):
        if args[0] == "pull":
            self.run(args)
            return
        backup = shutil.copytree(self.store, self.program.folder / "backup")
        model = deepcopy({it: getattr(self, it) for it in ["register", "released", "hidden", "rekeyed", "foreign"]})
        self.run(args)
        self.log.append("    (undone)")
        shutil.rmtree(self.store)
        backup.rename(self.store)
        vars(self).update(model)

    def advised(self, args, run):
        """Returns the commands that a refusal advises."""
        message = run.said.split("error: ", 1)[-1]
        commands = self.commands_in(run)
        if args[0] == "push" and (choices := advice.column_choices(message)):
            commands.append(with_choice(args, [word for it in choices for word in it]))
        for option in advice.options(message):
            base = ["push", str(self.source), *self.address] if option == ["--resend"] and args[0] != "push" else args
            more = self.filled(option, args, message)
            if not set(more) <= set(base):
                replaced = REPLACED.get(option[0], ())
                commands.append([it for it in base if not it.startswith(replaced)] + more)
        return commands

    def commands_in(self, run):
        """Returns the commands that a run prints or describes."""
        text = run.said
        described = advice.described_commands(text)
        return advice.whole_commands(text) + [[*it, *[str(self.source)] * (it[0] == "push"), *self.address] for it in described]

    def filled(self, option, args, message):
        """Gives an advised option the value that a user would give who wants to withhold the same as before."""
        register = deepcopy(self.register)
        register.obey(args)
        sheets = register.present()
        named = [it for it in sheets if re.search(rf"\b{it}\b", message)]
        taken = [it for it in sheets if it in [*self.released, *advice.values(args, "--add-tables")]]
        taken = advice.values(args, "--tables") or taken
        match option:
            case ["--max-delete" | "--max-change"]:
                values = ["100percent"]
            case ["--drop-columns"]:
                values = [f"{name}.{it}" for name in taken for it in sheets[name].texts if it in sheets[name].withheld]
                values += [f"{it}.{sheets[it].texts[0]}" for it in named if it in taken and not sheets[it].is_known]
            case ["--columns"]:
                values = re.findall(r"'(\w+\.\*)'", message) or [f"{it}.*" for it in named]
            case ["--add-tables"]:
                values = [it for it in named if it not in taken]
            case ["--tables"]:
                values = self.released if args[0] == "pull" else taken
            case ["--id-property", *_]:
                return [f"--id-property={it}.name" for it in named]
            case ["--id-columns", *_]:
                values = [f"{name}.{it}" for name in named for it in ["name", "size"]]
            case ["--table-id", *_]:
                values = [f"{it}=content" for it in named]
            case _:
                return ["=".join(option)] if len(option) == 2 else option
        return [f"{option[0]}={','.join(values)}"] * bool(values)

    def kept(self):
        numbers = [int(it.stem) for it in self.folder.iterdir() if re.fullmatch(r"[1-9]\d*\.json", it.name)]
        return sorted(it for it in numbers if it >= self.first_sound)

    def latest(self):
        return json.loads((self.folder / "latest.json").read_bytes())["number"]


def with_choice(args, choice):
    """Replaces what a command says about the columns of the tables that an advised choice names."""
    tables = tuple(it.split(".")[0] + "." for it in advice.values(choice, "--columns"))
    result = [it for it in args if not it.startswith(("--columns", "--drop-columns", "--all-columns"))]
    for option in ["--columns", "--drop-columns"]:
        names = [it for it in advice.values(args, option) if not it.startswith(tables)] + advice.values(choice, option)
        result += [f"{option}={','.join(names)}"] * bool(names)
    return result


# The options that an advised one takes the place of.
REPLACED = {
    "--all-columns": ("--columns", "--drop-columns"),
    "--all-tables": ("--tables", "--add-tables"),
    "--tables": ("--tables", "--all-tables"),
    "--drop-columns": ("--drop-columns", "--all-columns"),
    "--release": ("--release",),
}
