"""Random histories of a followed table. At each quiet moment, a PostGIS copy and a handler have what PostgreSQL says."""

import contextlib
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
import shapely

from copies import PostGis
from followed_table import (
    AREA,
    CountingLine,
    DatabaseLine,
    disc,
    features_of,
    following,
    handling,
    other_commits,
    own_zones,
    repeating,
    spot,
    wait_for_table,
)
from listener import BrokerLine, Stream
from program import PATIENCE, wait_until
from regional import RARE_FETCHES, upsert
from seeds import seeds

pytestmark = [pytest.mark.postgis, pytest.mark.kafka]

IDS = 30
WRITERS = 3
FAILED_ROUND = "the round has failed"
# No writer touches this row, so the table is never empty.
FIXED_ID = 1_000


class History:
    def __init__(self, program, seed, stack):
        self.random, self.stack = Random(seed), stack
        self.topic = Stream(program, has_bucket=True)
        # With this encoding, the server takes bytes that it cannot send.
        self.zones = stack.enter_context(own_zones(encoding="SQL_ASCII"))
        self.copy = PostGis(has_extension=True)
        self.zones.add(FIXED_ID, *range(0, IDS, 2))

        self.store = stack.enter_context(CountingLine(program))
        self.database = stack.enter_context(DatabaseLine(program, self.zones))
        self.broker = stack.enter_context(BrokerLine(self.topic.brokers))
        self.follower = self.start_follower()

        sink = ["consume", AREA, f"--sink={self.copy}", f"--group={self.topic.name}", *RARE_FETCHES]
        program.run(*sink, "--until-end")
        stack.enter_context(program.start(*sink))
        self.handler = stack.enter_context(handling(program, *RARE_FETCHES))

    def start_follower(self):
        options = [self.broker.option, "--inline-limit=2048", "--max-delete=100%", *self.random.choice([[], ["--patches"]])]
        return self.stack.enter_context(following(self.store.program, self.database.url, *options))

    def statement(self):
        random = self.random
        row, other, name = random.randrange(IDS), random.randrange(IDS), random.randrange(3)
        geometry = random.choice([spot, disc])(random.randrange(7) + 0.5, random.randrange(4) + 0.25)
        return random.choice(
            [
                f"INSERT INTO zones (id, name, geom) VALUES ({row}, '{name}', {geometry}) ON CONFLICT DO NOTHING",
                f"UPDATE zones SET geom = {geometry} WHERE id = {row}",
                f"UPDATE zones SET name = '{name}' WHERE id % 7 = {row % 7}",
                f"UPDATE zones SET id = {other} WHERE id = {row} AND NOT EXISTS (SELECT FROM zones WHERE id = {other})",
                f"DELETE FROM zones WHERE id = {row}",
                f"SAVEPOINT part; DELETE FROM zones WHERE id < {row}; ROLLBACK TO part",
            ]
        )

    def transaction(self):
        statements = [self.statement() for _ in range(self.random.randint(1, 4))]
        pause = self.random.choice([0, 0, 0, 0.3, 2.5])
        end = self.random.choice(["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"])
        return "; ".join(["BEGIN", *statements, f"SELECT pg_sleep({pause})", end])

    def succeeds(self, sql):
        """A deadlock or a duplicate key only rolls the transaction back."""
        run = subprocess.run(self.zones.psql(sql), capture_output=True, text=True, timeout=PATIENCE)
        assert run.returncode == 0 or "deadlock" in run.stderr or "duplicate key" in run.stderr, run.stderr
        return run.returncode == 0

    @contextlib.contextmanager
    def writing(self):
        """Runs several writers beside the block."""

        def write(transactions):
            for sql in transactions:
                self.succeeds(sql)

        with ThreadPoolExecutor(WRITERS) as threads:
            writers = [threads.submit(write, [self.transaction() for _ in range(3)]) for _ in range(WRITERS)]
            yield
        for writer in writers:
            writer.result()

    def write(self):
        with self.writing():
            pass

    def alter(self, sql):
        with self.writing():
            wait_until(lambda: self.succeeds(sql))

    def check(self):
        expected = self.zones.region()
        self.handler.wait_for(expected, self.follower)
        select = "SELECT feature_id, properties, geom FROM features"
        wait_for_table(lambda: features_of(self.copy, select), expected, self.follower)

    def outage(self, away):
        failures = self.follower.log.count(FAILED_ROUND)
        with away:
            self.write()
            self.zones.execute(f"UPDATE zones SET geom = {disc(1 + self.random.random())} WHERE id = {FIXED_ID}")
            self.follower.wait_for_log(FAILED_ROUND, failures + 1)


def a_reload(history):
    kept = f"SELECT * FROM zones WHERE id % 3 <> 0 OR id = {FIXED_ID}"
    history.alter(f"LOCK zones; CREATE TEMP TABLE kept AS {kept}; TRUNCATE zones; INSERT INTO zones SELECT * FROM kept")


def a_swap_by_rename(history):
    history.zones.execute("CREATE TABLE next (LIKE zones INCLUDING ALL)")
    history.alter(
        "LOCK zones; INSERT INTO next SELECT * FROM zones WHERE id > 5; ALTER TABLE zones RENAME TO old;"
        "ALTER TABLE next RENAME TO zones"
    )


def changed_columns(history):
    history.alter("ALTER TABLE zones ADD risk int DEFAULT 3")
    history.check()
    history.alter(history.random.choice(["ALTER TABLE zones RENAME risk TO level", "ALTER TABLE zones DROP risk"]))


def a_full_vacuum(history):
    history.alter("VACUUM FULL zones")


def a_kill(history):
    with history.writing():
        history.follower.wait_for_rounds(1)
        history.follower.run.process.kill()
    history.follower = history.start_follower()


def a_follower_that_stands_still(history):
    first, second = history.follower, history.start_follower()
    second.wait_for_log("waiting for another publisher")
    # The first follower stops with a record that the broker gets only after those of the second one.
    with history.broker.delaying(b"overtaken"):
        history.zones.execute(f"UPDATE zones SET name = 'overtaken', geom = {spot()} WHERE id = {FIXED_ID}")
        wait_until(lambda: history.broker.delayed)
        first.run.process.send_signal(signal.SIGSTOP)
        history.zones.execute(f"UPDATE zones SET name = 'later', geom = {spot(2)} WHERE id = {FIXED_ID}")
        history.follower = second
        history.write()
        history.check()
    first.run.process.send_signal(signal.SIGCONT)
    second.wait_for_log("the topic has changed without this job")
    history.write()
    first.run.process.terminate()
    first.run.end((0, 1))


def a_foreign_record(history):
    warnings = history.follower.log.count("the topic has changed without this job")
    history.topic.send(upsert("stranger", "foreign", shapely.Point(1, 1)))
    history.topic.program.run("publish", f"--delete={FIXED_ID}")
    history.follower.wait_for_log("the topic has changed without this job", warnings + 1)


def an_outage_of_the_database(history):
    history.outage(history.database.away("cut"))


def an_outage_of_the_broker(history):
    history.outage(history.broker.cut())


def an_outage_of_the_bucket(history):
    history.outage(history.store.away("cut"))


def a_migration_that_must_commit(history):
    [(index,)] = history.zones.query("SELECT indexrelid::regclass FROM pg_index WHERE indrelid = 'zones'::regclass")
    with other_commits(history.zones):
        history.zones.execute(
            f"BEGIN; REINDEX INDEX {index}; SELECT pg_sleep(2); ALTER TABLE zones ADD note int DEFAULT 1; COMMIT"
        )
    history.write()


def a_lagging_standby(history):
    line, zones = history.database, history.zones
    with zones.lagging_standby() as port:
        history.write()
        zones.execute(f"UPDATE zones SET name = 'after the standby', geom = {spot(3)} WHERE id = {FIXED_ID}")
        history.check()
        refusals = history.follower.log.count("a standby that is behind")

        primary, line.target = line.target, ("127.0.0.1", port)
        zones.end_sessions()
        history.follower.wait_for_log("a standby that is behind", refusals + 2)
        history.check()
        line.target = primary
    history.write()


def a_row_that_takes_40_seconds(history):
    with history.database.slow(8_000):
        # Each vertex has 16 bytes.
        history.zones.execute(f"UPDATE zones SET geom = ST_ExteriorRing({disc(vertices=20_000)}) WHERE id = {FIXED_ID}")
        history.write()
        history.check()
    history.zones.execute(f"UPDATE zones SET geom = {spot()} WHERE id = {FIXED_ID}")


def a_server_that_ends_transactions_after_15_seconds(history):
    zones = history.zones
    with history.database.slow(20_000), repeating(lambda: zones.end_sessions("now() - xact_start > '15s'"), 0.5):
        # Together, the rows take 20 s.
        zones.execute(f"INSERT INTO zones (id, geom) SELECT id, {disc(vertices=640)} FROM generate_series(2000, 2039) id")
        history.write()
        history.check()
    zones.execute("DELETE FROM zones WHERE id BETWEEN 2000 AND 2039")


def bad_rows(history):
    """No writer changes a row with a negative id."""
    zones = history.zones
    with history.writing():
        rows = rf"(-1, E'\x81', {spot(50)}), (-2, 'far', {spot(1, 947)}), (-3, 'good', {spot()}), (-4, E'\xff', {spot(50)})"
        wait_until(lambda: history.succeeds(f"INSERT INTO zones (id, name, geom) VALUES {rows}"))
    wait_until(lambda: history.follower.gauge("rejected_rows") == 3)
    history.check()

    zones.execute(f"UPDATE zones SET name = 'mended', geom = {spot()} WHERE id = -1; DELETE FROM zones WHERE id < -1")
    wait_until(lambda: history.follower.gauge("rejected_rows") == 0)


STEPS = [a_reload, a_kill, changed_columns, an_outage_of_the_broker, a_foreign_record]
STEPS += [a_migration_that_must_commit, a_row_that_takes_40_seconds, bad_rows]
OTHER_STEPS = [a_swap_by_rename, a_follower_that_stands_still, a_full_vacuum, an_outage_of_the_database, an_outage_of_the_bucket]
OTHER_STEPS += [a_lagging_standby, a_server_that_ends_transactions_after_15_seconds]


@pytest.mark.parametrize("seed", seeds(2))
def test_each_region_equals_the_table_at_each_quiet_moment(program, seed):
    with contextlib.ExitStack() as stack:
        history = History(program, seed, stack)
        # The two usual seeds divide the steps among them.
        steps = {0: STEPS, 1: OTHER_STEPS}.get(seed, STEPS + OTHER_STEPS)
        for step in [History.write, *history.random.sample(steps, len(steps))]:
            print(step.__name__, flush=True)
            step(history)
            history.check()
            history.follower.wait_for_rounds()
            history.check()
        history.follower.stop()
