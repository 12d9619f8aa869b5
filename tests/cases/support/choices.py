"""Steps in which a copy takes another selection or release, or the dataset goes back to an earlier one."""

from dataclasses import replace

from conditions import random_condition
from follower import counts
from history import History
from program import changes
from selection import SYSTEMS


class Choices(History):
    def aim(self, follower, goal):
        (self.kill_pull if self.random.random() < 0.2 else self.pull)(follower, goal)

    def select(self, part, choose):
        """Gives one part of the selection of a copy the value that `choose` makes of the columns, or sometimes drops it."""
        follower = self.random.choice(self.followers)
        goal = self.goal(follower)
        drops = getattr(goal.selection, part) and self.random.random() < 0.3
        self.aim(follower, self.goal(follower, **{part: None if drops else choose(goal.release.source.columns)}))

    def select_rows(self):
        self.select("condition", lambda columns: random_condition(self.random, columns))

    def select_columns(self):
        self.select("columns", lambda columns: tuple(self.random.sample(list(columns), self.random.randint(1, len(columns)))))

    def select_system(self):
        self.select("epsg", lambda _: self.random.choice(SYSTEMS))

    def kept_release(self):
        """Returns one that no sweep or restore has removed, if possible not the latest."""
        offered = self.offered()
        earlier = [it for it in self.known.values() if it.number < offered.number and self.place.has_manifest(it.digest)]
        return self.random.choice(earlier) if earlier and self.random.random() < 0.9 else offered

    def pin(self):
        follower, goal = self.choose()
        self.aim(follower, replace(goal, release=self.kept_release(), is_pinned=True))

    def unpinned(self, follower, **parts):
        return replace(self.goal(follower, **parts), release=self.offered(), is_pinned=False)

    def pinned_followers(self):
        return [it for it in self.followers if it.holding and it.holding.is_pinned]

    def unpin(self):
        follower = self.random.choice(self.pinned_followers() or self.followers)
        self.aim(follower, self.unpinned(follower))

    def rollback(self):
        before, release = self.offered().source, self.kept_release()
        [report] = self.program.run("rollback", release.number, *self.place.writing, "--report=json").reports
        if not self.pending and before.columns == release.source.columns:
            assert changes(report) == counts(before.rows, release.source.rows), report
        # The serial goes on, so that no later column gets the name of one that was rolled back.
        self.source = replace(release.source, serial=self.source.serial)
        self.pushed(self.source, report)
        if self.random.random() < 0.5:
            self.pull()

    def end(self):
        for follower in self.pinned_followers():
            self.pull(follower, self.goal(follower))
            self.pull(follower, self.unpinned(follower))
        super().end()
