"""Random deletions and reloads of a followed table, with default settings. A model of the rule says what a region has."""

import contextlib
import time
from random import Random

import pytest

from followed_table import Zones, following, handling, spot, wait_for_table
from seeds import seeds

pytestmark = pytest.mark.postgis

SPEED = 10
MINUTE = 60 / SPEED


class Model:
    """The rule of the manual. `region` has the ids that a region must have."""

    def __init__(self, rows):
        self.rows, self.region, self.losses = set(rows), set(rows), []

    def round(self, rows):
        """Takes the ids of the rows with a geometry."""
        gone, before = self.rows - rows, len(self.rows)
        self.rows = rows
        self.region |= rows
        # A row that returns was a part of the table before each later loss.
        losses, returned = [], 0
        for ids, size in self.losses:
            losses += [(ids - rows, size + returned)] if ids - rows else []
            returned += len(ids & rows)
        self.losses, before = losses, before + returned
        if len(gone) > 10 and len(gone) > before / 100:
            self.losses.append((gone, before))
        else:
            self.region -= gone

    def passes(self, loss):
        ids, before = loss
        return len(ids) <= 10 or (len(self.rows) >= 0.9 * before and len(ids) <= before / 2)

    def send(self, is_due):
        for loss in [it for it in self.losses if is_due(it)]:
            self.losses.remove(loss)
            self.region -= loss[0]

    def waiting(self):
        return sum(len(ids) for ids, _ in self.losses)


class History:
    def __init__(self, program, seed, stack):
        program.env |= {"GEOCLAIM_LOCAL": str(program.folder / "feed"), "GEOCLAIM_TEST_SPEED": str(SPEED)}
        self.program, self.random, self.stack = program, Random(seed), stack
        self.zones, self.next_id = Zones(), 1
        self.zones.execute(self.insertion(self.new_ids(300)))
        self.model = Model(self.rows())
        self.start()
        self.handler = stack.enter_context(handling(program))
        # Each id that the model has ever removed. The region may have lost no other, even for a moment.
        self.removed = set()

    def start(self):
        self.follower = self.stack.enter_context(following(self.program, self.zones))
        self.follower.wait_for_log("compared the whole table")

    def rows(self):
        return {name for (name,) in self.zones.query("SELECT id FROM zones WHERE geom IS NOT NULL")}

    def new_ids(self, count):
        self.next_id += count
        return range(self.next_id - count, self.next_id)

    def some(self, count):
        return self.random.sample(sorted(self.model.rows), min(count, len(self.model.rows)))

    def insertion(self, ids):
        rows = f"SELECT id, 'first', {spot()} FROM unnest(ARRAY{list(ids)}::int[]) id"
        return f"INSERT INTO zones {rows} ON CONFLICT (id) DO UPDATE SET geom = excluded.geom"

    def commit(self, gone=(), added=()):
        """Waits until the follower has seen the transaction, so that each is a round of its own."""
        removal = self.random.choice(["DELETE FROM zones", "DELETE FROM zones", "UPDATE zones SET geom = NULL"])
        self.zones.execute(f"{removal} WHERE id = ANY (ARRAY{list(gone)}::int[]); {self.insertion(added)}")
        self.note(lambda: self.model.round(self.rows()))
        self.check()

    def note(self, change):
        before = set(self.model.region)
        change()
        self.removed |= before - self.model.region

    def found(self):
        [report] = self.program.run("writer", "--report=json").reports
        return {"region": set(map(int, self.handler.table())), "waiting": (report["held"] or {"count": 0})["count"]}

    def check(self):
        """A slow machine can let the minute of a loss pass within a step."""

        def found():
            now = self.found()
            self.note(lambda: self.model.send(lambda loss: self.model.passes(loss) and not loss[0] & now["region"]))
            return {"is right": now == {"region": self.model.region, "waiting": self.model.waiting()}}

        wait_for_table(found, {"is right": True}, self.follower)
        assert {int(line["id"]) for line in self.handler.changes() if "geoclaim" in line} <= self.removed

    def let_a_minute_pass(self):
        if self.model.losses:
            time.sleep(MINUTE + 1.5)
        self.note(lambda: self.model.send(self.model.passes))
        self.check()


def ordinary_deletions(history):
    history.commit(gone=history.some(history.random.randint(1, 10)))


def turnover(history):
    count = history.random.randint(11, 100)
    history.commit(gone=history.some(count), added=history.new_ids(count - history.random.randrange(10)))


def a_reload_in_parts(history):
    for _ in range(3):
        part = history.some(history.random.randint(11, 25))
        history.commit(gone=part)
        history.commit(added=part)


def a_reload_beside_turnover(history):
    rows = sorted(history.model.rows)
    history.commit(gone=rows)
    history.commit(added=rows[1:])
    for _ in range(3):
        history.commit(gone=history.some(1), added=history.new_ids(1))


def a_crashed_loader(history):
    rows = sorted(history.model.rows)
    history.commit(gone=rows)
    history.commit(added=rows[: len(rows) * 3 // 4])


def new_keys(history):
    history.commit(gone=history.model.rows, added=history.new_ids(len(history.model.rows)))


def a_loop(history):
    for _ in range(3):
        history.commit(gone=history.some(20))


def turnover_while_stopped(history):
    a_confirmation(history)
    history.follower.stop((0, 1))
    gone = history.some(40)
    history.zones.execute(f"DELETE FROM zones WHERE id = ANY (ARRAY{gone}::int[]); {history.insertion(history.new_ids(40))}")
    history.note(lambda: history.model.round(history.rows()))
    history.start()


def a_confirmation(history):
    if history.model.losses:
        history.program.run("writer", "--confirm-deletions")
        history.note(lambda: history.model.send(lambda _: True))
        history.check()


STEPS = [ordinary_deletions, turnover, a_reload_in_parts, a_reload_beside_turnover, a_crashed_loader, new_keys, a_loop]
STEPS += [turnover_while_stopped, a_confirmation]


@pytest.mark.parametrize("seed", seeds(1))
def test_a_region_has_what_the_rule_leaves(program, seed):
    with contextlib.ExitStack() as stack:
        history = History(program, seed, stack)
        for step in history.random.sample(STEPS, len(STEPS)):
            print(step.__name__, flush=True)
            step(history)
            history.let_a_minute_pass()

        a_confirmation(history)
        history.handler.wait_for(history.zones.region(), history.follower)
