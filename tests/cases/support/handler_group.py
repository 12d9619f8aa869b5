"""The members of an ordered group, whose lines go into one table."""

import contextlib
import itertools
import json
import tempfile

from program import Run
from regional import SHORT_SESSION

BEGIN_ANEW = "begin anew, with a new group and without the features that you have"


class HandlerGroup:
    def __init__(self, world, topic, name):
        self.world, self.topic, self.name = world, topic, name
        self.lines = world.program.folder / f"lines-of-{name}.jsonl"
        self.numbers = itertools.count()
        self.begin_anew()

    def begin_anew(self):
        self.group = f"{self.world.name}-lines-of-{self.name}-{next(self.numbers)}"
        self.lines.write_bytes(b"")

    @contextlib.contextmanager
    def writer(self, path, arguments, env):
        """Runs a program that appends its output to the table."""
        with self.lines.open("a+b") as out, tempfile.TemporaryFile() as err:
            run = Run(path, arguments, self.world.program.folder, env, (out, err))
            try:
                yield run
            finally:
                run.process.kill()
                run.process.wait()

    def consumer(self, areas, *options):
        names = [f"--topic={self.topic}", f"--group={self.group}", "--sink=stdout:"]
        program = self.world.program
        return self.writer(program.path, ["consume", "--aoi", areas, *names, *SHORT_SESSION, *options], program.env)

    def changes(self):
        """The last line can be unfinished, and a member writes an empty one after a kill."""
        return [json.loads(it) for it in self.lines.read_text().split("\n")[:-1] if it]

    def rows(self):
        """Returns the property `event` of each feature."""
        last = {it["id"]: it for it in self.changes()}
        return {name: it["properties"]["event"] for name, it in last.items() if it["geometry"]}
