"""Histories in directories, which are also moved and restored."""

import shutil
from copy import deepcopy
from dataclasses import replace
from random import Random

from choices import Choices
from copies import GeoPackage
from places import Directory, Local
from program import Program

# With these weights, the six seeds of the test suite have each step at least once.
WEIGHTS = {
    "change_rows": 10,
    "change_columns": 4,
    "push": 1,
    "kill_push": 4,
    "push_twice": 1,
    "sweep": 3,
    "pull": 7,
    "kill_pull": 3,
    "consume": 1,
    "serve_old_pointer": 2,
    "put_back_old_pointer": 1,
    "move_store": 1,
    "restore_store": 2,
    "move_copy": 1,
    "restore_copy": 2,
    "select_rows": 4,
    "select_columns": 3,
    "select_system": 4,
    "pin": 3,
    "unpin": 2,
    "rollback": 3,
}


class Mishaps(Choices):
    def __init__(self, seed, program):
        place = [Directory, Local][seed % 2](program.folder / "data")
        super().__init__(seed, program, place, [GeoPackage(program.folder / f"{it}.gpkg") for it in "ab"])
        # The pointers since the last sweep.
        self.pointers = []
        self.store_backups, self.copy_backups = [], []

    def push(self):
        super().push()
        self.pointers.append(self.place.read("latest.json"))
        if not self.store_backups or self.random.random() < 0.3:
            self.store_backups.append(
                (shutil.copytree(self.place.path, self.new_path()), list(self.pointers), deepcopy(self.foreign))
            )

    def pull(self, follower=None, goal=None):
        super().pull(follower, goal)
        follower = self.random.choice(self.followers)
        if follower.holding and self.random.random() < 0.5:
            self.copy_backups.append((follower.copy.path.read_bytes(), follower.holding, deepcopy(follower.notes)))

    def sweep(self):
        super().sweep()
        self.pointers = []

    def serve_old_pointer(self):
        """A cache answers one pull."""
        pointer = self.place.releases / "latest.json"
        current = pointer.read_bytes()
        pointer.write_bytes(self.random.choice(self.pointers[-3:] or [current]))
        self.pull()
        pointer.write_bytes(current)

    def put_back_old_pointer(self):
        """A backup is copied over the store. The next push moves the pointer again, also without changes."""
        self.pending = [*self.pending, self.offered().source]
        if self.pointers:
            (self.place.releases / "latest.json").write_bytes(self.random.choice(self.pointers))
        self.push()

    def move_store(self):
        self.place.path = self.place.path.rename(self.new_path())

    def restore_store(self):
        backup, pointers, foreign = self.random.choice(self.store_backups)
        self.foreign = deepcopy(foreign)
        shutil.rmtree(self.place.path)
        shutil.copytree(backup, self.place.path)
        self.pointers, self.pending = list(pointers), []

    def move_copy(self):
        folder = self.new_path()
        folder.mkdir()
        copy = self.random.choice(self.followers).copy
        if copy.path.exists():
            copy.path = copy.path.rename(folder / "moved.gpkg")

    def restore_copy(self):
        """A backup replaces a file, whose log a killed pull may have left."""
        follower, goal = self.choose()
        if not self.copy_backups or self.has_obstacle(follower, goal):
            return
        if self.random.random() < 0.5:
            self.start_and_kill_pull(follower, goal)
        content, follower.holding, notes = self.random.choice(self.copy_backups)
        follower.notes = deepcopy(notes)
        follower.copy.path.write_bytes(content)
        goal = self.unpinned(follower, area=goal.selection.area)
        goal = replace(goal, selection=goal.selection.fitted_to(goal.release.source))
        # Only geoclaim can know that the log is of another file, so nothing reads the copy before.
        self.program.run(*follower.arguments(goal, goes_back=True))
        follower.assert_holds(goal)
        follower.holding = goal

    def end(self):
        # After a restore, a copy can be ahead of the store.
        while any(self.is_ahead(it) for it in self.followers):
            self.change_rows()
        super().end()


def play(seed, folder):
    steps = Random(seed).choices(list(WEIGHTS), list(WEIGHTS.values()), k=18)
    Mishaps(seed, Program(folder)).play(steps)
