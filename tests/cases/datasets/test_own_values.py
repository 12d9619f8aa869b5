"""The values in a user's own columns wait in the copy while their features are away."""

import json
import subprocess
from pathlib import Path

import pytest

from copies import GeoPackage, PostGis
from dataset import WEST, parcel
from places import TOPIC, Directory
from program import wait_until
from test_guest import role_in

postgis = pytest.mark.postgis

ALLOW = "--allow-schema-change"
PLACE = ["--store=numbered", "--topic", TOPIC]


def sql(copy, statements: str) -> None:
    if isinstance(copy, PostGis):
        copy.execute(statements)
        return
    with copy.connect() as database:
        # The triggers of the spatial index name these functions, but no geometry changes here.
        for name in ["IsEmpty", "MinX", "MaxX", "MinY", "MaxY"]:
            database.create_function(f"ST_{name}", 1, lambda _: None)
        database.executescript(statements)


def annotate(copy, layer: str = TOPIC, key: str = "name") -> None:
    sql(copy, f"ALTER TABLE {layer} ADD note TEXT; UPDATE {layer} SET note = 'on ' || {key}")


def noted(copy, layer: str = TOPIC, key: str = "name", column: str = "note") -> int:
    """Returns the number of notes, each of which must be with its feature."""
    rows = copy.query(f"SELECT {key}, {column} FROM {layer} WHERE {column} IS NOT NULL")
    assert [it for it in rows if it[1] != f"on {it[0]}"] == []
    return len(rows)


def counts(report: dict) -> list[int]:
    return [report.get(f"own_values_{it}", 0) for it in ["set_aside", "restored", "rejected"]]


def aside(program, copy, *options: str) -> list[tuple]:
    return sorted(
        tuple(it[key] for key in ["id", "column", "value"]) for it in program.pull(copy, "--list-set-aside", *options)["values"]
    )


def push_rows(program, rows: list[dict], *options: str) -> None:
    point = {"type": "Point", "coordinates": [8, 47]}
    lines = [json.dumps({"type": "Feature", "geometry": point, "properties": it}) + "\n" for it in rows]
    Path("rows.geojsonl").write_text("".join(lines))
    program.push("rows.geojsonl", *PLACE, ALLOW, "--max-delete=100%", *options)


def test_notes_return_after_a_bad_release_and_after_another_selection(dataset, copy):
    program = dataset.program
    dataset.pull(copy)
    annotate(copy)
    dataset.rows = dict(list(dataset.rows.items())[:6])
    dataset.push()
    program.run("pull", copy).says("set aside 4 of your own values")
    assert aside(program, copy) == [(f"p{it}", "note", f"on Parcel {it}") for it in range(6, 10)]
    program.run("rollback", 1, *dataset.place.writing)
    assert counts(program.pull(copy)) == [0, 4, 0]
    for away, count in [(["--aoi=47,8,48,9"], 10), (["--release=2"], 4), (["--where=size < 103", "--columns=name"], 7)]:
        assert counts(program.pull(copy, *away)) == [count, 0, 0]
        assert counts(program.pull(copy, "--all", "--release=latest")) == [0, count, 0]
        assert noted(copy) == 10
    program.pull(copy, WEST)
    assert program.pull(copy, "--purge-set-aside", "--layer=other")["values"] == []
    program.run("pull", copy, "--purge-set-aside", WEST, code=2).says("cannot purge a selection")
    assert "parcels\tp9\tnote\ton Parcel 9\n" in program.run("pull", copy, "--list-set-aside").printed
    program.run("pull", copy, "--purge-set-aside").says("5 own values are purged")
    program.pull(copy, "--all")
    assert noted(copy) == 5


def test_values_keep_their_types_and_defaults_are_no_values(dataset, copy):
    dataset.pull(copy)
    values = {
        "TEXT": "'007'",
        "DOUBLE PRECISION": "0.30000000000000004",
        "BIGINT": "9007199254740993",
        "TEXT DEFAULT 'open'": "NULL",
    }
    values |= {"NUMERIC(4, 2) DEFAULT 1": "2.5", "BOOLEAN NOT NULL DEFAULT false": "true"}
    if isinstance(copy, GeoPackage):
        values |= {"BLOB": "x'00ff'", "DATE": "'a' || char(0) || 'b'", "": "1.0"}
    else:
        values |= {"bytea": r"'\x00ff'", "json": """'{"b":1,  "a":2}'""", "int[]": "'{1,NULL}'", "char(3)": "'ab'"}
        values |= {"geometry": "'SRID=2056;POINT(1 2)'", "timestamptz": "now()", "interval": "'-1 day 2 hours'"}
    steps = [
        f"""ALTER TABLE parcels ADD "it's {at}" {kind}; UPDATE parcels SET "it's {at}" = {value} WHERE id = 'p9'"""
        for at, (kind, value) in enumerate(values.items())
    ]
    sql(copy, ";".join(steps))
    names = ", ".join(f'''"it's {at}"''' for at in range(len(values)))
    query = f"SELECT {names} FROM parcels ORDER BY id"
    before = repr(copy.query(query))
    assert counts(dataset.pull(copy, WEST)) == [len(values), 0, 0]
    shelf = "gpkgext_" * isinstance(copy, GeoPackage) + "geoclaim_parcels_aside"
    assert "Parcel 9" not in repr(copy.query(f"SELECT * FROM {shelf}"))
    dataset.pull(copy, "--all")
    assert repr(copy.query(query)) == before


def test_a_rejected_value_waits_and_overwrites_no_later_one(dataset, copy):
    dataset.pull(copy)
    annotate(copy)
    sql(copy, "ALTER TABLE parcels ADD rank INTEGER; UPDATE parcels SET rank = size")
    is_file = isinstance(copy, GeoPackage)
    sql(
        copy,
        "CREATE UNIQUE INDEX ranks ON parcels (rank)" if is_file else "ALTER TABLE parcels ADD UNIQUE (rank) INITIALLY DEFERRED",
    )
    dataset.pull(copy, WEST)
    sql(copy, "UPDATE parcels SET rank = size + 8 WHERE size < 102")
    assert counts(dataset.pull(copy, "--all")) == [0, 8, 2]
    assert noted(copy) == 10
    sql(copy, "UPDATE parcels SET rank = -size WHERE id IN ('p0', 'p1', 'p9')")
    assert counts(dataset.pull(copy)) == [0, 1, 0]
    assert copy.query("SELECT rank FROM parcels WHERE size > 107 ORDER BY size") == [(108,), (-109,)]
    assert aside(dataset.program, copy) == [("p9", "rank", "109")]


def test_values_follow_a_renamed_column_and_enter_no_other(dataset, copy):
    dataset.pull(copy)
    annotate(copy)
    dataset.pull(copy, WEST)
    sql(copy, "ALTER TABLE parcels RENAME note TO remark")
    dataset.pull(copy, "--all")
    assert noted(copy, column="remark") == 10
    dataset.pull(copy, WEST)
    sql(copy, "ALTER TABLE parcels DROP remark; ALTER TABLE parcels ADD phone TEXT")
    dataset.pull(copy, "--all")
    assert noted(copy, column="phone") == 0 and len(aside(dataset.program, copy)) == 5


def test_values_wait_for_their_own_dataset_and_outlive_a_repair(dataset, copy):
    dataset.pull(copy)
    annotate(copy)
    dataset.pull(copy, WEST)
    first = dataset.place
    dataset.place = Directory(dataset.program.folder / "other")
    dataset.rows["p9"] = parcel(20)
    del dataset.rows["p0"]
    dataset.push()
    assert counts(dataset.pull(copy, "--replace", "--all")) == [1, 0, 0]
    assert noted(copy) == 4
    sql(copy, "INSERT INTO parcels (id, note) VALUES ('mine', 'drawn')")
    dataset.program.run("verify", copy, "--repair").says("set aside 1")
    dataset.program.pull(copy, *first.reading, "--replace")
    assert noted(copy) == 10
    assert [it[2] for it in aside(dataset.program, copy)] == ["mine", "drawn"]


@pytest.mark.parametrize("rule", ["index", "content"])
def test_without_lasting_ids_a_note_follows_the_equal_row(program, copy, rule):
    rows = [{"name": it, "size": 1} for it in ("abccde" if rule == "index" else "abcdef")]
    push_rows(program, rows, f"--id={rule}")
    program.pull(copy, *PLACE)
    annotate(copy)
    for night, expected, notes in [
        (rows[1:], [1, 0, 0], 5),
        ([{"name": "z", "size": 1}, *rows[1:]], [0, 0, 0], 5),
        ([it | {"owner": "Town"} for it in reversed(rows)], [0, 1, 0], 6),
        (rows[:2], [4, 0, 0], 2),
    ]:
        push_rows(program, night)
        assert counts(program.pull(copy)) == expected
        assert noted(copy) == notes


def test_a_number_of_another_rule_takes_no_note_along(program, copy):
    push_rows(program, [{"name": it} for it in "abcde"], "--id=index")
    program.pull(copy, *PLACE)
    annotate(copy)
    push_rows(program, [{"name": name, "b": at} for at, name in enumerate("abcdz")], "--id-property=b")
    assert counts(program.pull(copy)) == [1, 0, 0]
    assert noted(copy) == 4


@pytest.fixture
def hydrants(town, office) -> list[tuple]:
    """The rows of a layer with a filter, a choice of columns and notes."""
    town.rows("hydrants")[20] = town.rows("hydrants")[1] | {"state": "working"}
    town.push("--all-tables")
    town.pull(office, "--where=hydrants: state <> 'broken'", "--columns=hydrants.state")
    annotate(office, "hydrants", "fid")
    rows = office.query("SELECT * FROM hydrants ORDER BY fid")
    assert 0 < len(rows) < len(town.rows("hydrants"))
    return rows


def test_a_table_returns_with_its_selection_and_its_notes(town, office, hydrants):
    table = town.tables.pop("hydrants")
    town.push(ALLOW)
    obstacles = [("CREATE INDEX mine ON hydrants (state)", "index mine", "DROP INDEX mine")]
    if isinstance(office, PostGis):
        obstacles.append(
            ("GRANT SELECT (note) ON hydrants TO PUBLIC", "grant of SELECT to PUBLIC", "REVOKE ALL ON hydrants FROM PUBLIC")
        )
    for making, words, removal in obstacles:
        sql(office, making)
        town.program.run("pull", office, code=1).says(words)
        sql(office, removal)
    assert counts(town.pull(office)) == [len(hydrants), 0, 0]
    town.assert_in(office)
    town.run("rollback", 1)
    assert counts(town.pull(office)) == [0, len(hydrants), 0]
    assert office.query("SELECT * FROM hydrants ORDER BY fid") == hydrants

    town.pull(office, "--tables=uses")
    town.tables["plugs"] = table
    town.push(ALLOW, "--add-tables=plugs")
    town.pull(office, "--all-tables")
    assert noted(office, "plugs", "fid") == len(hydrants)


def test_a_layer_is_not_dropped_with_what_would_not_return(town, office, hydrants):
    sql(office, "ALTER TABLE hydrants ADD grade INTEGER CHECK (grade > 0)")
    words = ["trigger audit", "generated column twice"]
    generated = "ALTER TABLE hydrants ADD twice BIGINT GENERATED ALWAYS AS (fid * 2)"
    removal = "ALTER TABLE hydrants DROP twice; DROP TRIGGER audit"
    if isinstance(office, PostGis):
        sql(office, f"{generated} STORED, ADD ticket int GENERATED ALWAYS AS IDENTITY")
        # That rewrites the table, which counts as replaced until the next pull.
        town.pull(office)
        words += ["generated column ticket", "constraint differs", "policy mine"]
        making = """ALTER TABLE hydrants ADD CONSTRAINT differs CHECK (note <> state);
            CREATE TRIGGER audit BEFORE UPDATE ON hydrants FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
            CREATE POLICY mine ON hydrants USING (true)"""
        removal += " ON hydrants; DROP POLICY mine ON hydrants; ALTER TABLE hydrants DROP ticket, DROP CONSTRAINT differs"
    else:
        making = f"{generated}; CREATE TRIGGER audit AFTER DELETE ON hydrants BEGIN SELECT 1; END"
    sql(office, making)
    del town.tables["hydrants"]
    town.push(ALLOW)
    town.program.run("pull", office, code=1).says(*words)
    sql(office, removal)
    assert counts(town.pull(office)) == [len(hydrants), 0, 0]


def test_notes_are_recovered_after_a_renaming_with_a_new_column(town, office, hydrants):
    town.tables["plugs"] = town.tables.pop("hydrants")
    town.tables["plugs"].columns["colour"] = "TEXT"
    for row in town.rows("plugs").values():
        row["colour"] = "red"
    town.push(ALLOW, "--add-tables=plugs")
    assert counts(town.pull(office)) == [len(hydrants), 0, 0]
    town.pull(office, "--release=1")
    office.execute("ALTER TABLE hydrants RENAME TO plugs")
    town.pull(office, "--release=latest")
    assert office.query("SELECT * FROM plugs ORDER BY fid") == hydrants


@pytest.mark.parametrize("is_by_hand", [False, True])
def test_a_layer_follows_its_renamed_table(town, office, hydrants, is_by_hand):
    sql(office, "CREATE INDEX mine ON hydrants (note); CREATE VIEW seen AS SELECT fid, note FROM hydrants")
    town.tables["plugs"] = town.tables.pop("hydrants")
    del town.rows("plugs")[hydrants[0][0]]
    town.push(ALLOW, "--add-tables=plugs")
    if is_by_hand:
        office.execute("ALTER TABLE hydrants RENAME TO plugs")
    town.program.run("pull", office).says('"hydrants" is "plugs" now')
    assert office.query("SELECT * FROM plugs ORDER BY fid") == hydrants[1:]
    assert noted(office, "seen", "fid") == len(hydrants) - 1
    town.program.run("verify", office)
    town.run("rollback", 1)
    town.pull(office)
    assert office.query("SELECT * FROM hydrants ORDER BY fid") == hydrants
    office.assert_indexed("hydrants")
    sql(office, "DROP INDEX mine")


def test_a_layer_keeps_its_selection_when_its_dataset_gets_named_tables(town, office):
    town.push("--input-layer=hydrants")
    count = town.pull(office, "--where=state <> 'broken'")["added"]
    annotate(office, "town", "fid")
    town.push("--all-tables", ALLOW)
    town.pull(office)
    assert noted(office, "hydrants", "fid") == count == len(office.query("SELECT fid FROM hydrants"))


@postgis
def test_a_role_that_may_only_change_rows_loses_no_note(dataset):
    copy = PostGis()
    dataset.pull(copy)
    annotate(copy)
    writer = role_in(copy, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ROLE")
    dataset.program.run("pull", writer, WEST, code=1).says("a role that may create tables")
    dataset.pull(copy, WEST)
    assert counts(dataset.pull(writer, "--all")) == [0, 5, 0]


@postgis
def test_a_pull_waits_for_a_note_and_passes_over_a_layer_that_is_dropped_meanwhile(dataset):
    copy = PostGis()
    dataset.pull(copy)
    dataset.pull(copy, "--layer=scratch.other")
    annotate(copy)
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    for key, statement in [("p1", "DROP SCHEMA scratch CASCADE"), ("p2", "UPDATE parcels SET note = 'late' WHERE id = 'p2'")]:
        del dataset.rows[key]
        dataset.push()
        with subprocess.Popen(["psql", "-XqAt", copy.url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
            print(f"BEGIN; {statement}; SELECT 1;", file=other.stdin, flush=True)
            other.stdout.readline()
            with dataset.program.start("pull", copy) as run:
                wait_until(lambda: run.has_ended() or copy.query(waiting))
                other.communicate("COMMIT;")
                run.end()
    assert aside(dataset.program, copy) == [("p1", "note", "on Parcel 1"), ("p2", "note", "late")]
