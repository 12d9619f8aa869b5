"""A group with `stdout:` as the handler. Its reader upserts and deletes by feature id."""

import contextlib
import json
import tempfile

import shapely
from confluent_kafka import TopicPartition

import group_offsets
from program import Run, wait_until
from regional import RoutedTopic, deletion, upsert

AREAS = {"west": shapely.box(0, 0, 5, 5), "east": shapely.box(5, 0, 10, 5)}
POINTS = {"west": shapely.Point(1, 1), "east": shapely.Point(9, 1)}
# Columns of `RoutedTopic.positions`.
EARLIEST, COMMITTED, LATEST = range(3)
SESSION = ["-Xsession.timeout.ms=6000", "-Xheartbeat.interval.ms=300"]


class Shard:
    """A source, and a group whose members append their lines to one file."""

    def __init__(self, program):
        self.program, self.world = program, RoutedTopic(program, AREAS).create()
        self.group, self.area = self.world.group, "west"
        self.table = program.folder / "table"
        self.table.touch()
        self.source, self.edits = {}, 0

    def put(self, numbers, area):
        """Deletes the features if the area is None."""
        self.edits += 1
        events = {f"f{it}": f"e{self.edits}-{it}" for it in numbers}
        self.source |= {name: (area, event) for name, event in events.items()}
        self.world.send(*(upsert(*it, POINTS[area]) if area else deletion(*it) for it in events.items()))

    @contextlib.contextmanager
    def member(self, *options, area=None, pipe=None):
        """With a `pipe`, the lines go there instead."""
        area = area or self.area
        args = ["consume", "--sink=stdout:", f"--group={self.group}", "--aoi", self.world.file_of({area: AREAS[area]})]
        with self.table.open("a+b") as out, tempfile.TemporaryFile() as err:
            run = Run(self.program.path, [*args, *SESSION, *options], self.program.folder, self.program.env, (pipe or out, err))
            try:
                yield run
            finally:
                run.process.kill()
                run.process.wait()

    def run(self, *options, code=0):
        with self.member("--until-end", *options) as run:
            return run.end(code)

    def lines(self):
        return [json.loads(it) for it in self.table.read_text().split("\n")[:-1]]

    def rows(self):
        last = {it["id"]: it for it in self.lines()}
        return {name: it["properties"]["event"] for name, it in last.items() if it["geometry"]}

    def expected(self):
        return {name: event for name, (area, event) in self.source.items() if area == self.area}

    def catch_up(self, *options):
        """Returns the number of lines with which a run makes the table right."""
        before = len(self.lines())
        self.run(*options)
        assert self.rows() == self.expected()
        return len(self.lines()) - before

    def wait_for(self, *members):
        wait_until(lambda: self.world.working_members() == len(members), 0.2)
        self.world.wait_for(*members)

    def offsets(self, column=COMMITTED, copies_labels=False):
        """Returns the first offsets, those of the group, or the ends, each with its metadata."""
        world = self.world
        return [
            (it[column], group_offsets.metadata_of(world.brokers, self.group, world.name, number) if copies_labels else "")
            for number, it in enumerate(world.positions())
        ]

    def set_offsets(self, offsets):
        wait_until(lambda: self.world.working_members() == 0, 0.2)
        for partition, offset in enumerate(offsets):
            assert group_offsets.commit(self.world.brokers, self.group, self.world.name, partition, *offset)

    def trim(self):
        self.program.run("snapshot")
        ends = [TopicPartition(self.world.name, number, end) for number, (end, _) in enumerate(self.offsets(LATEST))]
        self.world.delete_records(ends)
