"""The jobs of a template share their connections to a GeoPackage or to PostGIS."""

import contextlib
import os
import subprocess
import uuid
from pathlib import Path

import pytest

import psql
from copies import GeoPackage, PostGis
from program import PATIENCE, wait_until

# More than a consumer has connections.
TABLES = [f"table_{number}" for number in range(9)]
CONSUME = ["consume", "--local=feed", "--topic=agency.{table}"]
WEST = "--aoi=0,0,4,4"
MOST_CONNECTIONS = 6


def publish(program, tables, name, rows=3, column="name"):
    for table in tables:
        lines = [f"{number},{table} {name},1,1" for number in range(rows)]
        (program.folder / "points.csv").write_text("\n".join([f"id,{column},lon,lat", *lines, ""]))
        program.run("publish", "points.csv", "--local=feed", f"--topic=agency.{table}", "--delete-missing")


def have(copy, tables, name, rows=3):
    layers = {table: copy.read(table) for table in tables}
    return all(layer and [row.get("name") for row in layer.rows] == [f"{table} {name}"] * rows for table, layer in layers.items())


def wait_for(copy, tables, name, consumer, rows=3):
    wait_until(lambda: consumer.has_ended() or have(copy, tables, name, rows), 0.2)
    assert not consumer.has_ended(), consumer.output(1)


def sessions(database):
    activity = "pg_stat_activity WHERE datname = current_database() AND application_name = 'geoclaim'"
    return {pid for (pid,) in database.query(f"SELECT pid FROM {activity} AND backend_type = 'client backend'")}


@contextlib.contextmanager
def locked(database, tables, mode):
    command = [*database.psql(f"BEGIN; LOCK {', '.join(tables)} IN {mode} MODE; SELECT 'locked'"), "-f", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout.readline() == "locked\n"
        try:
            yield
        finally:
            holder.communicate("COMMIT", PATIENCE)


@pytest.mark.postgis
def test_locked_layers_keep_no_connection_from_the_other_one(program):
    database = PostGis(has_extension=True)
    free, *others = TABLES
    publish(program, TABLES, "first")

    with program.start(*CONSUME, WEST, f"--sink={database}") as consumer:
        wait_for(database, TABLES, "first", consumer)
        before = sessions(database)
        with locked(database, others, "ACCESS EXCLUSIVE"):
            publish(program, others, "second")
            wait_until(lambda: all(f"another session has locked {table}" in consumer.output(1) for table in others))
            publish(program, [free], "second")
            wait_for(database, [free], "second", consumer)
        wait_for(database, others, "second", consumer)
        after = sessions(database)

    assert before and before <= after, "a lock costs no connection"
    assert len(after) <= MOST_CONNECTIONS


@pytest.mark.postgis
@pytest.mark.parametrize("mode", ["ACCESS EXCLUSIVE", "SHARE"])
def test_a_run_with_an_end_waits_for_a_layer_that_is_locked_at_its_start(program, mode):
    database = PostGis(has_extension=True)
    command = [*CONSUME, WEST, f"--sink={database}", "--until-end"]
    tables = blocked, free = TABLES[:2]
    publish(program, tables, "first")
    program.run(*command)
    # So many new rows are written with `COPY`.
    publish(program, tables, "second", rows=500)

    with contextlib.ExitStack() as stack:
        with locked(database, [blocked], mode):
            consumer = stack.enter_context(program.start(*command))
            wait_for(database, [free], "second", consumer, rows=500)
            wait_until(lambda: consumer.has_ended() or f"another session has locked {blocked}" in consumer.output(1))
        consumer.end()

    assert have(database, tables, "second", rows=500)


@pytest.mark.postgis
def test_a_layer_gets_a_column_while_the_change_of_another_layer_goes_on(program):
    database = PostGis(has_extension=True)
    tables = slow, quick = TABLES[:2]
    publish(program, tables, "first")
    sleeping = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"

    with program.start(*CONSUME, WEST, f"--sink={database}") as consumer:
        wait_for(database, tables, "first", consumer)
        database.execute(f"""CREATE TABLE go_on (); CREATE FUNCTION linger() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
            WHILE current_query() LIKE '%{slow}%' AND NOT EXISTS (TABLE go_on) LOOP PERFORM pg_sleep(0.1); END LOOP; END $$;
            CREATE EVENT TRIGGER linger ON ddl_command_start WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION linger()""")
        try:
            publish(program, [slow], "second", column="title")
            wait_until(lambda: database.query(sleeping))
            publish(program, [quick], "second", column="title")
            wait_until(lambda: [row.get("title") for row in database.read(quick).rows] == [f"{quick} second"] * 3, 0.2)
        finally:
            database.execute("INSERT INTO go_on DEFAULT VALUES")


@pytest.mark.postgis
def test_two_consumers_create_the_same_layers_at_once_with_a_few_connections_each(program):
    database = PostGis(has_extension=True)
    role = f"writer_{uuid.uuid4().hex}"
    database.execute(f"CREATE ROLE {role} LOGIN CONNECTION LIMIT {2 * MOST_CONNECTIONS}; GRANT ALL ON SCHEMA public TO {role}")
    command = [*CONSUME, f"--sink=postgres://{role}@{database.url.partition('@')[2]}", "--until-end"]
    publish(program, TABLES, "first")

    with program.start(*command, WEST, "--group=west") as west, program.start(*command, "--group=east", "--aoi=0,0,9,4") as east:
        for consumer in [west, east]:
            assert "too many connections" not in consumer.end().said

    assert have(database, TABLES, "first", rows=6), "each consumer has its own rows"
    for table in TABLES:
        database.assert_indexed(table)


@pytest.mark.postgis
def test_all_layers_continue_after_their_connections_have_ended(program):
    database = PostGis(has_extension=True)
    tables = TABLES[:3]
    publish(program, tables, "first")

    with program.start(*CONSUME, WEST, f"--sink={database}") as consumer:
        wait_for(database, tables, "first", consumer)
        ended = sessions(database)
        psql.execute(os.environ["TEST_POSTGRES"], "; ".join(f"SELECT pg_terminate_backend({pid}, 60000)" for pid in ended))
        publish(program, tables, "second")
        wait_for(database, tables, "second", consumer)


def test_the_layers_of_a_geopackage_share_one_connection_and_the_last_one_closes_the_file(program):
    copy = GeoPackage(program.folder / "copy.gpkg")
    log = Path(f"{copy}-wal")
    publish(program, TABLES, "first")

    with program.start(*CONSUME, WEST, f"--sink={copy}") as consumer:
        wait_for(copy, TABLES, "first", consumer)
        # Each connection opens the log.
        files = [os.path.realpath(link) for link in Path(f"/proc/{consumer.process.pid}/fd").iterdir()]
        consumer.process.terminate()
        consumer.end()
    publish(program, TABLES, "second")
    program.run(*consumer.args, "--until-end")

    assert files.count(os.path.realpath(log)) == 1
    assert not log.exists()
    assert copy.query("PRAGMA journal_mode") == [("delete",)]
    assert have(copy, TABLES, "second")
    for table in TABLES:
        copy.assert_indexed(table)
