"""A random history of a dataset and its copies.

After a pull that exits with 0, the copy is its selection of the release that the store offers, or of the one that it is pinned
to. After any other end, it is as it was. A seed decides the steps. Only the point at which a kill arrives, and the winner of a
race, differ between runs. The store is checked with `oracles.py` after each step, and a copy whenever it is read.
"""

import contextlib
import json
import re
import time
from dataclasses import replace
from random import Random

import shapely

from copies import GeoPackage
from follower import LAYER, Follower, Holding, Release, counts, difference
from oracles import MARKER, ForeignFiles, Secrets, age
from places import Directory
from program import changes, wait_until
from selection import Selection
from source import AREAS, Source
from spellings import Spellings


def with_marker(line):
    """Gives a feature the property `private`."""
    return re.sub(r'("properties": ?{)(}?)', lambda it: f'{it[1]}"private":"{MARKER}"{it[2] or ","}', line, count=1)


class History:
    """The steps that work in any place."""

    def __init__(self, seed, program, place, copies):
        self.random, self.program, self.place = Random(seed), program, place
        self.source, self.spellings = Source.new(self.random), Spellings(seed)
        self.followers = [Follower(it) for it in copies]
        self.consumer = GeoPackage(program.folder / "consumed.gpkg")
        self.consumed_area = self.random.choice(AREAS[1:5])
        # All releases that the store was seen to offer, by their digests.
        self.known = {}
        # What the store may come to offer without a further input: the work of killed pushes.
        self.pending = []
        # How long each command last took. A kill comes after a part of that.
        self.seconds = {"push": 0.1, "pull": 0.1}
        self.steps, self.names = [], 0
        self.withholds = seed % 3 != 0
        self.secrets = Secrets()
        self.foreign = ForeignFiles()

    def play(self, steps):
        try:
            for step in ["push", *steps, "push", "end"]:
                self.steps.append(step)
                getattr(self, step)()
                if isinstance(self.place, Directory):
                    self.secrets.check(self.place.path)
                    self.foreign.check(self.place.store)
        except Exception as error:
            error.add_note(f"ids: {self.source.ids}; steps: {' '.join(self.steps)}")
            raise

    def new_path(self, suffix=""):
        self.names += 1
        return self.program.folder / f"{self.names}{suffix}"

    def offered(self):
        """Returns the release that the pointer names. A fresh copy shows which of the pending sources an unknown one has."""
        digest = self.place.digest()
        if digest not in self.known:
            fresh = Follower(GeoPackage(self.new_path(".gpkg")))
            number = self.program.pull(fresh.copy, *self.place.reading, "--layer", LAYER)["release"]
            assert self.pending, "the store offers a release that nobody has pushed"
            holdings = fresh.assert_holds(*[Holding(Release(digest, number, it), Selection(), []) for it in self.pending])
            self.known[digest] = holdings[0].release
        return self.known[digest]

    def after_part_of(self, command):
        deadline = time.monotonic() + self.random.random() * self.seconds[command]
        return lambda: time.monotonic() > deadline

    # The publisher

    def start_push(self, source):
        file = self.new_path(".geojsonl")
        earlier = [self.offered().source, *self.pending] if self.known else []
        is_known = bool(earlier) and all(it.columns == source.columns for it in earlier)
        lines = self.spellings.kept(source, source.lines(self.random, is_known), is_known)
        file.write_text("".join(map(with_marker, lines) if self.withholds else lines), encoding="utf-8")
        options = ["--inline-limit=2048", "--max-delete=100%", "--report=json"]
        if not self.known:
            options += ["--drop-columns=private"] * self.withholds
            options += ["--id-property=code"] * (source.ids == "column")
            options += ["--create-topic", "--partitions=2"] * ("--brokers" in self.place.writing)
        elif not all(source.keeps_columns_of(it) for it in earlier):
            options.append("--allow-schema-change")
        if self.withholds and any(source.columns.keys() - it.columns.keys() for it in earlier):
            # A new column would be withheld too.
            options += ["--all-columns", "--drop-columns=private"]
        return self.program.start("push", file, *self.place.writing, *options)

    def pushed(self, source, report):
        release = self.known.setdefault(self.place.digest(), Release(self.place.digest(), report["release"], source))
        assert (release.number, release.source.rows, release.source.columns) == (report["release"], source.rows, source.columns)
        assert report["features"] == len(source.rows)
        self.pending = []

    def push(self):
        before = self.offered().source if self.known and not self.pending else None
        with self.start_push(self.source) as run:
            start = time.monotonic()
            [report] = run.end().reports
            self.seconds["push"] = time.monotonic() - start
        if before and before.columns == self.source.columns:
            assert changes(report) == counts(before.rows, self.source.rows), report
            assert report["is_new"] == (before.rows != self.source.rows), report
        self.pushed(self.source, report)

    def change_rows(self):
        self.source = self.source.with_other_rows(self.random)
        self.push()

    def change_columns(self):
        self.source = self.source.with_other_columns(self.random)
        self.push()

    def kill_push(self):
        self.source = self.source.with_other_rows(self.random)
        if self.random.random() < 0.2:
            self.source = self.source.with_other_columns(self.random)
        offered = self.offered()
        moments = [
            self.after_part_of("push"),
            lambda: self.place.read(f"{offered.number + 1}.json"),
            lambda: self.place.digest() != offered.digest,
        ]
        with self.start_push(self.source) as run:
            run.kill_when(self.random.choice(moments))
        if run.code == 0:
            self.pushed(self.source, run.reports[0])
        else:
            self.pending = [*self.pending, offered.source, self.source]
        if self.random.random() < 0.7:
            self.consume()

    def push_twice(self):
        """Two pushers race. One may be refused, but the release with the highest number is the whole input of its pusher."""
        sources = [self.source.with_other_rows(self.random) for _ in range(2)]
        with contextlib.ExitStack() as stack:
            runs = [stack.enter_context(self.start_push(it)) for it in sources]
            done = [(run.reports[0], source) for run, source in zip(runs, sources, strict=True) if run.end((0, 1)).code == 0]
        assert done, [run.said for run in runs]
        numbers = [report["release"] for report, _ in done if report["is_new"]]
        assert len(set(numbers)) == len(numbers), done
        report, self.source = max(done, key=lambda it: it[0]["release"])
        self.pushed(self.source, report)

    def sweep(self):
        before, keep = self.offered(), self.random.choice([1, 1, 2, 3])
        if isinstance(self.place, Directory) and len(self.steps) % 2:
            age(self.place.store)
        self.program.run("sweep", *self.place.writing, "--delete", "--keep-releases", keep)
        if self.place.digest() != before.digest:
            self.pending = self.pending or [before.source]

    # The copies

    def goal(self, follower, **parts):
        """Returns what a copy must hold after a pull that replaces these parts of its selection."""
        held = follower.holding or Holding(None, Selection(), [])
        release = held.release if held.is_pinned else self.offered()
        return Holding(release, replace(held.selection, **parts), self.place.reading, held.is_pinned)

    def choose(self):
        follower = self.random.choice(self.followers)
        keeps_area = follower.holding and self.random.random() < 0.7
        return follower, self.goal(follower) if keeps_area else self.goal(follower, area=self.random.choice(AREAS))

    def is_ahead(self, follower):
        held, offered = follower.holding, self.offered()
        return held and not held.is_pinned and held.release != offered and offered.number <= held.release.number

    def is_lost(self, goal):
        return goal.is_pinned and not self.place.has_manifest(goal.release.digest)

    def has_obstacle(self, follower, goal):
        return self.is_ahead(follower) or self.is_lost(goal) or goal.selection.misfits(goal.release.source)

    def refused(self, follower, args, code=1):
        run = self.program.run(*args, code=code)
        follower.assert_holds(follower.holding)
        return run

    def pull(self, follower=None, goal=None):
        """A pull that must be refused is followed by one with the options that help."""
        if follower is None:
            follower, goal = self.choose()
        held, keys = follower.holding, follower.keys()
        goes_back = self.is_ahead(follower) and not goal.is_pinned
        if goes_back:
            if self.place.descends(held.release.digest, self.offered().digest):
                self.program.run(*follower.arguments(replace(held, address=goal.address)))
                follower.assert_holds(held)
                return
            self.refused(follower, follower.arguments(goal)).says("--release latest")
        if goal != held and self.is_lost(goal):
            self.refused(follower, follower.arguments(goal)).says("no longer keeps")
            goal = replace(goal, release=self.offered(), is_pinned=False)
        if misfits := goal.selection.misfits(goal.release.source):
            # Whether a number can be compared with a column of text depends on the values in the area.
            if any(goal.release.source.columns.get(name) != "text" for name in misfits):
                run = self.refused(follower, follower.arguments(goal, goes_back), code=2)
                assert any(it in run.said for it in misfits), run.said
            goal = replace(goal, selection=goal.selection.fitted_to(goal.release.source))
        args = follower.arguments(goal, goes_back)
        with self.program.start(*args) as run:
            start = time.monotonic()
            if self.random.random() < 0.4:
                wait_until(lambda: follower.assert_holds(held, goal) and run.has_ended(), 0.005)
            [report] = run.end().reports
            self.seconds["pull"] = time.monotonic() - start
        follower.holding = goal
        follower.assert_holds(goal)
        assert (report["release"], report["is_pinned"]) == (goal.release.number, goal.is_pinned), report
        if isinstance(follower.copy, GeoPackage):
            assert follower.copy.geometry_column(LAYER)[1] == (goal.selection.epsg or 4326)
        if held and held.shape() == goal.shape():
            assert changes(report) == counts(held.cells(), goal.cells()), report
        assert all(keys.get(name, key) == key for name, key in follower.keys().items()), "a row has another key"
        if follower is self.followers[0]:
            follower.annotate()

    def start_and_kill_pull(self, follower, goal):
        moments = [self.after_part_of("pull")]
        if isinstance(follower.copy, GeoPackage):
            moments.append(follower.copy.is_being_written)
        with self.program.start(*follower.arguments(goal)) as run:
            return run.kill_when(self.random.choice(moments))

    def kill_pull(self, follower=None, goal=None):
        if follower is None:
            follower, goal = self.choose()
        if self.has_obstacle(follower, goal):
            return self.pull(follower, goal)
        run = self.start_and_kill_pull(follower, goal)
        holdings = follower.assert_holds(goal, *[follower.holding] * (run.code != 0))
        if len(holdings) == 2:
            # The rows do not show whether the pull has committed.
            self.program.run(*run.args)
            follower.assert_holds(goal)
        follower.holding = holdings[0]

    def consume(self):
        if not self.place.has_topic:
            return
        area = f"--aoi={','.join(map(str, self.consumed_area))}"
        group = ["--group", self.place.topic] * ("--brokers" in self.place.writing)
        self.program.run("consume", *self.place.writing, *group, "--sink", self.consumer, area, "--until-end")
        found = {}
        for key, row in self.consumer.read("features").by("feature_id").items():
            values = {name: it for name, it in json.loads(row["properties"]).items() if it is not None and name != "code"}
            found[key] = values | {"geom": shapely.get_geometry(row["geom"], 0)}
        fault = difference(found, {str(key): row for key, row in self.offered().source.within(self.consumed_area).items()})
        assert fault is None, f"the copy of consume: {fault}"

    def end(self):
        self.consume()
        for follower in self.followers:
            self.pull(follower, self.goal(follower))
            assert follower.holding.release == self.offered()
            follower.copy.assert_indexed(LAYER)
        follower = self.random.choice(self.followers)
        self.program.run("verify", "--sink", follower.copy)
        fresh = Follower(GeoPackage(self.new_path(".gpkg")))
        self.pull(fresh, follower.holding)
        if isinstance(follower.copy, GeoPackage):
            assert follower.copy.geometry_column(LAYER) == fresh.copy.geometry_column(LAYER)
