"""`push` and `pull` are good guests in PostgreSQL."""

import contextlib
import os
import shutil
import subprocess
import uuid
from urllib.parse import urlsplit

import pytest

from copies import PostGis
from places import TOPIC
from pooler import pooler
from program import changes, tool, wait_until

pytestmark = pytest.mark.postgis

PLACE = ["--store=store", "--topic", TOPIC]


@pytest.fixture
def source(program):
    database = PostGis()
    database.execute("""CREATE EXTENSION IF NOT EXISTS postgis;
        CREATE TABLE parcels (id integer PRIMARY KEY, name text, owner text, geom geometry(Point, 4326));
        INSERT INTO parcels SELECT n, 'Parcel ' || n, 'Secret', ST_Point(8, 47, 4326) FROM generate_series(1, 100) n""")
    return database


def role_in(database, rights):
    """Returns the URL for a new role. `ROLE` in the statements stands for its name."""
    name = f"guest_{uuid.uuid4().hex}"
    database.execute(f"CREATE ROLE {name} LOGIN; {rights.replace('ROLE', name)}")
    return f"postgres://{name}@{database.url.split('@')[1]}"


def name_of(database):
    return urlsplit(database.url).path[1:]


@contextlib.contextmanager
def open_transaction(database, sql):
    """Yields the process id of a session that has run a statement, and has not committed."""
    pipe = subprocess.PIPE
    with subprocess.Popen(["psql", "-XqAt", database.url], stdin=pipe, stdout=pipe, text=True) as session:
        print(f"BEGIN; {sql}; SELECT pg_backend_pid();", file=session.stdin, flush=True)
        yield session.stdout.readline().strip()


def test_a_policy_stops_a_push_until_it_is_accepted(program, source, file):
    url = role_in(source, "GRANT SELECT ON parcels TO ROLE")
    program.push(url, *PLACE)
    source.execute("ALTER TABLE parcels ENABLE ROW LEVEL SECURITY; CREATE POLICY some_rows ON parcels USING (id % 4 > 0)")
    for query in [[], ["--sql=SELECT * FROM parcels"]]:
        program.run("push", url, *query, *PLACE, code=1).says("row-level security", "--accept-row-security")
    assert program.pull(file, *PLACE)["added"] == 100
    # The owner of the table sees all rows.
    assert not program.push(source, *PLACE)["is_new"]
    assert changes(program.push(url, *PLACE, "--accept-row-security", "--max-delete=25")) == (0, 0, 25)
    source.execute("DELETE FROM parcels WHERE id = 1")
    assert changes(program.push(url, *PLACE)) == (0, 0, 1)


def test_a_policy_stops_only_a_publisher_that_deletes(program, source):
    url = role_in(source, "GRANT SELECT ON parcels TO ROLE")
    publish = ["publish", url, "--local=data", "--report=json"]
    program.run(*publish)
    source.execute("ALTER TABLE parcels ENABLE ROW LEVEL SECURITY; CREATE POLICY some_rows ON parcels USING (id % 4 > 0)")
    program.run(*publish)
    program.run(*publish, "--delete-missing", code=1).says("--accept-row-security")
    assert program.run(*publish, "--delete-missing", "--accept-row-security", "--max-delete=25").reports[-1]["deleted"] == 25


def test_a_role_needs_the_right_only_for_the_columns_that_it_takes(program, source, file):
    url = role_in(source, "GRANT SELECT (id, name, geom) ON parcels TO ROLE")
    program.run("push", url, *PLACE, code=1).says('"owner"', "--drop-columns")
    for choice in [["--columns=name,id"], ["--drop-columns=owner"], []]:
        program.push(url, *PLACE, *choice)
        program.pull(file, *PLACE)
        assert list(file.read(TOPIC).columns) == ["fid", "id", "name"]


def test_the_time_limits_of_a_role_do_not_end_a_long_statement(program, source):
    url = role_in(source, "GRANT SELECT ON parcels TO ROLE; GRANT CREATE ON SCHEMA public TO ROLE")
    source.execute(f"ALTER ROLE {urlsplit(url).username} SET statement_timeout = '1s'")
    slow = "SELECT parcels.* FROM parcels, (SELECT pg_sleep(1.5) OFFSET 0) slow"
    assert program.push(url, "--sql", slow, *PLACE)["added"] == 100
    program.pull(url, *PLACE, "--layer=copied")
    source.execute("""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1.5); RETURN NULL; END';
        CREATE TRIGGER slow AFTER DELETE ON copied FOR EACH ROW EXECUTE FUNCTION slow(); DELETE FROM parcels WHERE id = 1""")
    program.push(source, "--input-layer=parcels", "--all-columns", *PLACE)
    assert changes(program.pull(url)) == (0, 0, 1)


def test_pgoptions_apply(program, source):
    source.execute("CREATE SCHEMA other; CREATE TABLE other.parcels AS SELECT * FROM parcels LIMIT 3")
    program.env["PGOPTIONS"] = "-c search_path=other"
    assert program.push(source, "--sql=SELECT * FROM parcels", *PLACE)["added"] == 3


def test_a_faulty_row_is_named_by_its_key(program, source):
    source.execute("INSERT INTO parcels (id, geom) VALUES (2800, ST_Point(8, 470, 4326))")
    program.run("push", source, *PLACE, code=1).says("id 2800")
    program.run("publish", source, "--local=data", code=1).says("id 2800")


@pytest.mark.parametrize("is_first", [True, False])
def test_a_publication_does_not_block_a_pull(dataset, is_first):
    copy = PostGis()
    if not is_first:
        dataset.pull(copy)
        # As the release before has left it.
        copy.execute("ALTER TABLE geoclaim_parcels_pull REPLICA IDENTITY DEFAULT")
    copy.execute("CREATE PUBLICATION everything FOR ALL TABLES")
    dataset.pull(copy)
    del dataset.rows["p2"]
    dataset.change()
    dataset.program.pull(copy)
    dataset.assert_in(copy)
    dataset.push("--id-property=name", "--max-delete=100%")
    dataset.program.pull(copy)
    dataset.program.run("verify", copy)


def test_readers_go_on_while_a_pull_waits_to_add_a_column(dataset):
    copy = PostGis()
    dataset.pull(copy)
    dataset.rows["p1"]["owner"] = "Town"
    dataset.push()
    with contextlib.ExitStack() as reader:
        session = reader.enter_context(open_transaction(copy, "SELECT FROM parcels LIMIT 0"))
        with dataset.program.start("pull", copy) as run:
            wait_until(lambda: run.has_ended() or f"session {session}" in run.output(1))
            wait_until(lambda: copy.query("SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'parcels'::regclass"))
            # Behind a request that stays, this would wait until the reader ends, which is never.
            assert copy.query("SELECT count(*) FROM parcels") == [(10,)]
            assert not run.has_ended()
            reader.close()
            run.end()
    dataset.assert_in(copy)


def test_a_role_that_may_only_change_rows_pulls_and_one_that_may_only_read_verifies(dataset):
    copy = PostGis()
    dataset.pull(copy)
    copy.execute(f"REVOKE TEMPORARY ON DATABASE {name_of(copy)} FROM PUBLIC")
    writer = role_in(copy, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ROLE")
    reader = role_in(copy, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO ROLE")
    # A standby refuses the same statements.
    copy.execute(f"ALTER ROLE {urlsplit(reader).username} SET default_transaction_read_only = on")
    del dataset.rows["p2"]
    dataset.change()
    dataset.program.run("verify", reader, code=1).answers("1 extra: id p2", "1 different: id p1")
    dataset.program.pull(writer)
    dataset.assert_in(copy)
    copy.execute("DELETE FROM parcels WHERE id = 'p3'")
    dataset.program.run("verify", writer, "--repair")
    dataset.program.run("verify", reader)


@pytest.mark.program("pgbouncer")
def test_no_setting_reaches_the_next_client_of_a_pooler(program, source):
    source.execute(f"ALTER DATABASE {name_of(source)} SET default_transaction_isolation = serializable")
    with pooler(source, shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")) as url:
        # A module adds its settings when it is loaded, as plpgsql is for the triggers.
        query = "SELECT name, setting FROM pg_settings WHERE name NOT LIKE 'plpgsql.%' ORDER BY 1"
        settings = lambda: tool("psql", "-XAtc", query, url)  # noqa: E731
        before = settings()
        for night in range(2):
            source.execute(f"UPDATE parcels SET name = 'Night {night}' WHERE id = 1")
            for command in [
                ["push", url, "--input-layer=parcels", *PLACE],
                ["pull", url, *PLACE, "--layer=copied"],
                ["verify", url],
            ]:
                program.run(*command)
                assert settings() == before, command
    assert source.query("SELECT name FROM copied WHERE id = 1") == [("Night 1",)]


def test_a_policy_in_the_copy_hides_no_deletion(program, source):
    copy = PostGis()
    copy.execute("CREATE EXTENSION IF NOT EXISTS postgis")
    url = role_in(copy, "GRANT CREATE ON SCHEMA public TO ROLE")
    program.push(source.url, "--input-layer=parcels", *PLACE)
    program.run("pull", url, *PLACE)
    copy.execute("""ALTER TABLE parcels ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE POLICY some_rows ON parcels USING (id > 1)""")
    source.execute("DELETE FROM parcels WHERE id = 1")
    program.push(source.url, "--input-layer=parcels", *PLACE)
    for command in ["pull", "verify"]:
        program.run(command, url, code=1).says("row-level security")
