"""One follower for the tables of a database, and one consumer for each region. PostgreSQL says what each must have."""

import contextlib
import itertools
import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random
from urllib.parse import urlsplit

import pytest

from followed_database import EAST, WEST, Agency, Copy, aoi, serving
from followed_table import disc, spelled, spot
from listener import listening, point
from program import PATIENCE, wait_until
from regional import RARE_FETCHES, SHORT_SESSION
from seeds import chosen_steps, seeds
from sockets import ConnectionCount

pytestmark = [pytest.mark.postgis, pytest.mark.kafka]

TABLES = ["zones", "parcels", "stations", "roads", "trees"]
IDS = 16
# No writer touches the rows from this id on, so no table is ever empty.
FIXED_ID = 12
WRITERS = 2


class History:
    def __init__(self, program, seed, stack):
        self.program, self.random, self.stack = program, Random(seed), stack
        self.agency = Agency(program).add(*TABLES, rows=IDS)
        self.database = self.agency.database
        self.postgis, self.file, self.service = Copy.in_postgis(), Copy.in_file(), stack.enter_context(serving())
        self.regions = [self.postgis, self.file, self.service]
        # What each region had of a table when that was dropped.
        self.dropped = {}
        self.numbers = itertools.count()

        self.follower = self.start_follower()
        wait_until(lambda: self.follower.run.has_ended() or len(list(self.agency.store.glob("topics/state/writers/*"))) == 5)
        self.members = [(region, self.start_member(region)) for region in [self.postgis, *self.regions]]

    @property
    def tables(self):
        return [table for table in self.agency.tables if table not in self.dropped]

    def start_follower(self):
        options = ["--partitions=2", "--inline-limit=2048", "--max-delete=100%", *self.random.choice([[], ["--patches"]])]
        return self.stack.enter_context(self.agency.following(*options))

    def restart_follower(self):
        self.follower.run.process.terminate()
        self.follower.run.end((0, 1))
        self.follower = self.start_follower()

    def start_member(self, region):
        return self.stack.enter_context(self.program.start("consume", *region.options, *RARE_FETCHES, *SHORT_SESSION))

    def statement(self):
        random = self.random
        table, row, other = random.choice(self.tables), random.randrange(FIXED_ID), random.randrange(FIXED_ID)
        name = f"edit {random.randrange(3)}"
        geometry = random.choice([spot, disc])(random.randrange(9) + 0.5, random.randrange(4) + 0.25)
        return random.choice(
            [
                f"INSERT INTO {table} (id, name, geom) VALUES ({row}, '{name}', {geometry}) ON CONFLICT DO NOTHING",
                f"UPDATE {table} SET geom = {geometry} WHERE id = {row}",
                f"UPDATE {table} SET name = '{name}' WHERE id % 5 = {row % 5}",
                f"UPDATE {table} SET id = {other} WHERE id = {row} AND NOT EXISTS (SELECT FROM {table} WHERE id = {other})",
                f"DELETE FROM {table} WHERE id = {row}",
            ]
        )

    def transaction(self):
        """It changes several tables."""
        statements = [self.statement() for _ in range(self.random.randint(2, 6))]
        pause = self.random.choice([0, 0, 0.3, 1])
        end = self.random.choice(["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"])
        return "; ".join(["BEGIN", *statements, f"SELECT pg_sleep({pause})", end])

    def succeeds(self, sql):
        """A deadlock or a duplicate key only rolls the transaction back."""
        run = subprocess.run(self.database.psql(sql), capture_output=True, text=True, timeout=PATIENCE)
        assert run.returncode == 0 or "deadlock" in run.stderr or "duplicate key" in run.stderr, run.stderr
        return run.returncode == 0

    @contextlib.contextmanager
    def writing(self):
        """Runs several writers beside the block."""
        with ThreadPoolExecutor(WRITERS) as threads:
            writes = [threads.submit(self.succeeds, self.transaction()) for _ in range(3 * WRITERS)]
            yield writes
        for write in writes:
            write.result()

    def write(self):
        with self.writing():
            pass

    @contextlib.contextmanager
    def amid_writes(self):
        """Runs the block when some transactions have ended, and others have not."""
        with self.writing() as writes:
            self.random.choice(writes[:3]).result()
            yield

    def alter(self, sql):
        with self.amid_writes():
            wait_until(lambda: self.succeeds(sql))

    def check(self):
        for region in self.regions:
            expected = {table: self.agency.region(table, region.box) for table in self.tables}
            expected |= {table: had[region] for table, had in self.dropped.items()}
            region.wait_for(expected, self.follower.run, *(run for _, run in self.members))

    def add(self):
        self.agency.add(f"wells_{next(self.numbers)}", rows=IDS)

    def drop(self):
        """Its copies must keep their rows, because a missing table can be a migration that has failed."""
        table = self.random.choice(self.tables)
        self.dropped[table] = {region: self.agency.region(table, region.box) for region in self.regions}
        self.alter(f"DROP TABLE {table}")
        return table


def a_second_follower_after_a_kill(history):
    second = history.start_follower()
    second.wait_for_log("waiting for another publisher")
    with history.amid_writes():
        history.follower.run.process.kill()
    history.follower = second


def killed_consumers(history):
    numbers = history.random.sample(range(len(history.members)), 3)
    with history.amid_writes():
        for number in numbers:
            history.members[number][1].process.kill()
    for number in numbers:
        region, run = history.members[number]
        run.end(-9)
        history.members[number] = region, history.start_member(region)


def an_added_table(history):
    history.add()
    with history.amid_writes():
        history.restart_follower()


def a_dropped_table_that_returns(history):
    table = history.drop()
    history.write()
    history.check()

    history.agency.add(table, rows=IDS)
    del history.dropped[table]
    history.write()


def changed_columns(history):
    table = history.random.choice(history.tables)
    history.alter(f"ALTER TABLE {table} ADD risk int DEFAULT 3")
    history.check()
    history.alter(f"ALTER TABLE {table} {history.random.choice(['RENAME risk TO level', 'DROP risk', 'ALTER risk TYPE text'])}")


def a_kill_of_all_jobs(history):
    runs = [history.follower.run, *(run for _, run in history.members)]
    with history.amid_writes():
        for run in runs:
            run.process.kill()
    for run in runs:
        run.end(-9)
    history.members = [(region, history.start_member(region)) for region, _ in history.members]
    history.follower = history.start_follower()


def a_member_that_leaves_and_returns(history):
    region, run = history.members.pop(0)
    with history.amid_writes():
        run.process.kill()
    history.check()
    with history.amid_writes():
        history.members.insert(0, (region, history.start_member(region)))


def a_second_member_for_the_service(history):
    with history.amid_writes():
        history.members.append((history.service, history.start_member(history.service)))


def a_locked_table(history):
    """The other tables must arrive while the lock is held."""
    locked, *others = history.random.sample(history.tables, len(history.tables))
    with history.database.transaction(f"LOCK {locked}"):
        history.database.execute("; ".join(f"UPDATE {table} SET name = 'beside a lock'" for table in others))
        for region in history.regions:
            region.wait_for({table: history.agency.region(table, region.box) for table in others}, history.follower.run)
    history.write()


def a_reload(history):
    table = history.random.choice(history.tables)
    kept = f"SELECT * FROM {table} WHERE id % 3 <> 0"
    history.alter(f"LOCK {table}; CREATE TEMP TABLE kept AS {kept}; TRUNCATE {table}; INSERT INTO {table} SELECT * FROM kept")


def a_table_that_is_given_up(history):
    """The operator takes the steps of the manual."""
    table = history.drop()
    history.agency.tables.remove(table)
    history.restart_follower()
    history.agency.delete_topic(history.agency.topic(table))
    history.program.run("sweep", f"--forget-topic={history.agency.topic(table)}")
    history.write()


def a_sweep(history):
    with history.amid_writes():
        history.program.run("sweep", "--delete", "--keep-events=0s")


def much_at_once(history):
    """The second follower has a further table. All else happens while the first one's lease runs out."""
    history.drop()
    history.add()
    a_second_follower_after_a_kill(history)
    killed_consumers(history)
    history.alter(f"ALTER TABLE {history.random.choice(history.tables)} ADD depth int DEFAULT 7")


STEPS = [a_second_follower_after_a_kill, killed_consumers, an_added_table, a_dropped_table_that_returns, changed_columns]
STEPS += [a_kill_of_all_jobs, a_member_that_leaves_and_returns, a_second_member_for_the_service, a_locked_table]
STEPS += [a_reload, a_table_that_is_given_up, a_sweep]


def play(program, seed, usual_steps):
    with contextlib.ExitStack() as stack:
        history = History(program, seed, stack)
        for step in [History.write, *chosen_steps(history.random, [much_at_once], STEPS, usual_steps)]:
            print(step.__name__, flush=True)
            step(history)
            history.check()

        for region in [history.postgis, history.file]:
            [report] = program.run("verify", *region.options, "--report=json").reports
            assert [layer["table"] for layer in report["tables"]] == sorted(history.agency.tables)


@pytest.mark.parametrize("seed", seeds(1))
def test_each_region_equals_the_database_at_each_quiet_moment(program, seed):
    play(program, seed, usual_steps=1)


def test_at_full_size_each_region_equals_the_database_after_each_kind_of_step(program):
    play(program, seed=1, usual_steps=1 + len(STEPS))


def row_versions(copy, table):
    """Any write gives a row another `xmin`, also one of the same values."""
    return dict(copy.sink.query(f"SELECT feature_id, xmin::text FROM {table}"))


def test_the_jobs_of_single_tables_move_into_the_template_and_nothing_is_sent_again(program):
    agency = Agency(program).add("zones", "parcels")
    copy = Copy.in_postgis()
    with serving() as service:
        for table in agency.tables:
            topic = f"--topic={agency.topic(table)}"
            program.run("publish", agency.database.url, f"--input-layer={table}", topic, "--create-topic", "--delete-missing")
            program.run("consume", topic, *copy.options, f"--layer={table}", "--until-end")
            names = [f"--sink={service.sink.format(table=table)}", f"--group={service.group}-{table}"]
            program.run("consume", topic, aoi(EAST), *names, "--until-end")
        ends = {table: sum(agency.ends(table)) for table in agency.tables}
        versions = {table: row_versions(copy, table) for table in agency.tables}
        service.requests.clear()

        with (
            agency.following() as follower,
            program.start("consume", *copy.options, "--report=json") as copier,
            program.start("consume", aoi(EAST), f"--sink={service.sink}", f"--group={service.group}-{{table}}") as caller,
        ):
            follower.wait_for_log("compared the whole table", 2)
            # The feature 3 lies in both areas.
            agency.database.execute(
                "UPDATE zones SET name = 'moved' WHERE id = 3; UPDATE parcels SET name = 'moved' WHERE id = 3"
            )
            for region in [copy, service]:
                region.wait_for(agency.regions(region.box), follower.run, copier, caller)
            for run in [follower.run, copier, caller]:
                run.process.terminate()
                run.end()
        # Each partition is read to its end, so that a repeated event would have arrived.
        program.run(*copier.args, "--until-end")
        program.run(*caller.args, "--until-end")

    assert sorted((request.path, request.id) for request in service.requests) == [
        ("/features/parcels", "3"),
        ("/features/zones", "3"),
    ]
    assert copier.reports[-1]["consumed"] == 2, "the new groups begin where the copy is"
    for table in agency.tables:
        assert sum(agency.ends(table)) == ends[table] + 1, "only the edit is a new record"
        assert [name for name, version in row_versions(copy, table).items() if version != versions[table][name]] == ["3"]
    program.run("verify", *copy.options)


def test_one_consumer_copies_the_tables_of_a_follower_and_the_topic_of_a_listener(program):
    agency = Agency(program).add("zones", "parcels")
    copy = Copy.in_postgis()
    warning = point("flood", level="high")

    program.run(*agency.publisher())
    with listening(program, f"--topic={agency.topic('warnings')}", "--create-topic") as listener:
        listener.put(warning).is_durable()
    program.run("consume", *copy.options, "--until-end")

    assert {table: copy.features(table) for table in agency.tables} == agency.regions(WEST)
    assert copy.features("warnings") == {"flood": ({"level": "high"}, spelled(warning["geometry"]))}


@pytest.mark.parametrize(("tables", "rows"), [pytest.param(12, 8, id="small"), pytest.param(50, 4_000, id="at_full_size")])
def test_many_tables_share_a_few_connections(program, tables, rows):
    agency = Agency(program).add(*(f"table_{number}" for number in range(tables)), rows=rows)
    copy = Copy.in_postgis((0, 0, 8, 4))
    broker_port, database_port = int(agency.brokers.rpartition(":")[2]), urlsplit(copy.sink.url).port

    def have_rows(condition, count, *runs):
        assert not any(run.has_ended() for run in runs), [run.output(1)[-2000:] for run in runs]
        layers = {name for (name,) in copy.sink.query("SELECT tablename FROM pg_tables")}
        counts = " UNION ".join(f"SELECT count(*) FROM {table} t WHERE {condition}" for table in agency.tables)
        return layers >= set(agency.tables) and copy.sink.query(counts) == [(count,)]

    with agency.following() as follower, ConnectionCount(follower.run.process.pid, broker_port) as to_broker:
        follower.wait_for_log("compared the whole table", tables)
        with program.start("consume", *copy.options) as consumer, ConnectionCount(consumer.process.pid, database_port) as to_copy:
            wait_until(lambda: have_rows("true", rows, follower.run, consumer), 0.5)
            agency.database.execute("; ".join(f"UPDATE {table} SET name = 'edited' WHERE id < 4" for table in agency.tables))
            wait_until(lambda: have_rows("name = 'edited'", 4, follower.run, consumer), 0.5)

    print(f"connections: {to_broker.most} of the follower to the broker, {to_copy.most} of the consumer to PostGIS")
    assert 0 < to_broker.most <= 10
    assert 0 < to_copy.most <= 8
