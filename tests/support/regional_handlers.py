"""Two members of an ordered group on a regional topic, whose lines go into one table."""

import contextlib
import itertools
import json
import tempfile

from program import Run, wait_until
from regional import SHORT_SESSION

BEGIN_ANEW = "begin anew, with a new group and without the features that you have"


class RegionalHandlers:
    def __init__(self, world, area):
        self.world, self.area = world, area
        self.lines = world.program.folder / f"lines-of-{area}.jsonl"
        self.numbers = itertools.count()
        self.begin_anew()

    def begin_anew(self):
        self.group = f"{self.world.name}-lines-{next(self.numbers)}"
        self.lines.write_bytes(b"")

    @contextlib.contextmanager
    def member(self, *options):
        world, program = self.world, self.world.program
        names = [f"--topic={world.topic_of(self.area)}", f"--group={self.group}", "--sink=stdout:"]
        arguments = ["consume", "--aoi", world.file_of({self.area: world.areas[self.area]}), *names, *SHORT_SESSION, *options]
        with self.lines.open("a+b") as out, tempfile.TemporaryFile() as err:
            run = Run(program.path, arguments, program.folder, program.env, (out, err))
            try:
                yield run
            finally:
                run.process.kill()
                run.process.wait()

    @contextlib.contextmanager
    def running(self, codes=0):
        """Both members have partitions when the block begins. After it, they must stop with one of these statuses."""
        with self.member() as first, self.member() as second:
            for member in [first, second]:
                self.world.wait_until_said(member, "waiting for events")
            wait_until(lambda: self.world.working_members(self.group) == 2, 0.2)
            yield
            for member in [first, second]:
                member.process.terminate()
            for member in [first, second]:
                member.end(codes)

    def table(self, may_be_incomplete=False):
        """Reads the topic to its end, and follows the printed remedy. Returns the property `event` of each feature."""
        with self.member("--until-end") as run:
            run.end((0, 1) if may_be_incomplete else 0)
        if run.code:
            run.says(BEGIN_ANEW)
            self.begin_anew()
            return self.table()
        last = {it["id"]: it for it in map(json.loads, self.lines.read_text().splitlines())}
        return {name: it["properties"]["event"] for name, it in last.items() if it["geometry"]}
