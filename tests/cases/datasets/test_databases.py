"""Several tables are read at one moment, guarded together, and pulled in one transaction."""

import contextlib
import json
import math
import threading
import zipfile
from copy import deepcopy
from dataclasses import replace
from pathlib import Path

import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from program import changes, tool, wait_until
from town import (
    EPSG,
    NAME,
    NORTH,
    USES,
    Database,
    Relation,
    Town,
    aoi,
    building,
    by_table,
    difference,
    edit,
    layers_of,
    parcel,
    place_of,
    trees,
    write,
)

postgis = pytest.mark.postgis
ALL, ALLOW = "--all-tables", "--allow-schema-change"
UNCHANGED = dict.fromkeys(["parcels", "buildings", "hydrants", "uses", "inspections"], (0, 0, 0))
NIGHT = UNCHANGED | {"parcels": (1, 1, 1), "buildings": (1, 0, 1), "inspections": (1, 0, 1)}


def counted(report):
    """Returns the changes of each table, whose sums must be those of the dataset."""
    tables = {name: changes(it) for name, it in by_table(report).items()}
    assert changes(report) == tuple(map(sum, zip(*tables.values(), strict=True)))
    return tables


def assert_equal(layers, tables, box=None):
    assert difference(layers, tables, box) is None


def part_of(table, columns=None, keeps=lambda row: True):
    rows = {key: row for key, row in table.rows.items() if keeps(row)}
    return replace(table, columns={it: table.columns[it] for it in columns or table.columns}, rows=rows)


def names_in(copy):
    """Returns the names of all tables, indexes and triggers, and of what a GeoPackage registers."""
    if not isinstance(copy, GeoPackage):
        return str(copy.query("SELECT relname FROM pg_class"))
    registers = ["gpkg_contents", "gpkg_geometry_columns", "gpkg_extensions"]
    return str(
        copy.query(" UNION ".join(["SELECT name FROM sqlite_master", *(f"SELECT table_name FROM {it}" for it in registers)]))
    )


def test_a_copy_has_the_town_or_its_north(any_town, office):
    town, program = any_town, any_town.program
    assert counted(town.push(ALL)) == {name: (len(it.rows), 0, 0) for name, it in town.tables.items()}
    town.pull(office, aoi(NORTH))
    town.assert_in(office, box=NORTH)
    assert [len(layers_of(office)[it]) for it in ["parcels", "inspections"]] == [4, 5]

    town.night()
    assert counted(town.push()) == NIGHT
    report = program.pull(office)
    assert report["release"] == 2 and counted(report) == NIGHT | {"parcels": (1, 0, 1)}
    town.assert_in(office, box=NORTH)

    program.pull(office, "--all")
    town.assert_in(office)
    for name, shape in [("parcels", "POLYGON"), ("hydrants", "POINT")]:
        assert office.geometry_column(name) == (shape, EPSG)
        office.assert_indexed(name)
    if isinstance(office, GeoPackage):
        assert office.query("SELECT table_name FROM gpkg_contents WHERE data_type = 'attributes' ORDER BY 1") == [
            ("inspections",),
            ("uses",),
        ]
    assert not town.push()["is_new"]


# The tables of a dataset


def test_the_refusal_of_several_layers_advises_all_tables(any_town):
    any_town.refuses(code=(1, 2)).says(ALL)


def test_a_table_that_the_input_lacks_cannot_be_named(town):
    town.refuses("--tables=parcels,bildings", code=(1, 2)).says("bildings")
    town.refuses(ALL, "--drop-columns=parcel.proprietor", code=(1, 2)).says("parcel")
    town.refuses(ALL, "--drop-columns=parcels.propietor", code=(1, 2)).says("propietor")


def test_a_dataset_with_a_topic_has_one_table(town):
    write(town.source, town.tables)
    town.program.run("push", town.source, ALL, "--local=data", "--dataset", NAME, code=(1, 2)).says("topic")
    assert not list(Path("data").glob("**/latest.json"))


def test_a_later_table_is_mentioned_until_it_is_added(any_town, file):
    town, first = any_town, list(any_town.tables)
    town.push(ALL)
    town.tables["trees"] = trees()
    assert not town.try_push().says("trees").reports[0]["is_new"]
    town.night()
    town.try_push(ALL).says("trees")
    town.pull(file)
    town.assert_in(file, first)
    assert counted(town.push("--add-tables=trees")) == UNCHANGED | {"trees": (2, 0, 0)}
    town.program.pull(file)
    town.assert_in(file)


def test_the_named_tables_are_remembered(town, file):
    town.push("--tables=parcels,uses,hydrants")
    town.night()
    assert counted(town.push()).keys() == {"parcels", "uses", "hydrants"}
    town.refuses("--tables=parcels").says("uses", ALLOW)
    town.push("--tables=parcels", ALLOW)
    town.pull(file)
    town.assert_in(file, ["parcels"])


def test_a_lost_or_renamed_table_is_a_change_of_the_schema(town, office):
    town.push(ALL)
    town.pull(office)
    del town.tables["hydrants"]
    town.refuses().says("hydrants", ALLOW)
    town.push(ALLOW)
    town.tables["houses"], town.tables["visits"] = town.tables.pop("buildings"), town.tables.pop("inspections")
    town.refuses(ALL).says(ALLOW)
    town.push(ALL, ALLOW)
    town.program.pull(office)
    town.assert_in(office)
    assert not [it for it in ["hydrants", "buildings", "inspections"] if it in names_in(office)]


def test_a_renamed_table_does_not_release_its_left_out_columns(town, file):
    town.push(ALL, "--drop-columns=parcels.proprietor")
    town.tables["plots"] = town.tables.pop("parcels")
    town.refuses(ALL, ALLOW).says("plots.*", "--drop-columns")
    town.push(ALL, ALLOW, "--drop-columns=plots.proprietor")
    town.rows("plots")[1]["area"] = 7.25
    town.push()
    town.pull(file)
    assert_equal(layers_of(file), town.tables | {"plots": part_of(town.tables["plots"], ["number", "kind", "area"])})


def test_one_refusal_stops_the_whole_release(town):
    town.push(ALL)
    town.night()
    good = town.tables
    # Whatever the order of the tables is, a good one with changes comes before one of these.
    for name in ["parcels", "buildings", "inspections"]:
        town.tables = good | {name: replace(good[name], rows={1: good[name].rows[1]})}
        town.refuses().says(name, "--max-delete")
    town.tables = good | {"uses": replace(good["uses"], columns={"text": "TEXT"})}
    town.refuses().says("uses", "label", ALLOW)
    town.tables = good
    town.refuses("--max-change=2").says("parcels", "--max-change")
    assert counted(town.push("--max-change=3")) == NIGHT


def test_each_table_remembers_its_ids(town, file):
    town.push(ALL, "--id-property=parcels.number", "--id-property=uses.label")
    town.pull(file)
    for name in ["parcels", "uses", "hydrants"]:
        town.tables[name].rows = {key + 100: row for key, row in town.rows(name).items()}
    town.rows("parcels")[101]["area"] = 7.25
    assert counted(town.push("--max-delete=100%")) == UNCHANGED | {"parcels": (0, 1, 0), "hydrants": (4, 0, 4)}
    town.program.pull(file)
    assert dict(file.query("SELECT number, area FROM parcels")) == {
        it["number"]: it["area"] for it in town.rows("parcels").values()
    }
    town.rows("parcels")[102]["number"] = "P-1"
    town.refuses().says("parcels", "P-1")


@postgis
def test_the_tables_of_a_database_are_those_of_one_schema_that_the_role_may_read(program, file):
    town = Town(program, Database())
    write(town.source, town.tables)
    role = f"reader_{town.source.url[-12:]}"
    town.source.execute(f"""CREATE TABLE public.other (id int PRIMARY KEY); SET search_path = town, public;
        CREATE VIEW towers AS SELECT fid AS id, floors FROM buildings WHERE floors = 5;
        CREATE TABLE readings (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE early_readings PARTITION OF readings DEFAULT; INSERT INTO readings VALUES (1), (2);
        CREATE TABLE qgis_projects (name text PRIMARY KEY, metadata jsonb, content bytea);
        CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA town TO {role};
        GRANT SELECT ON ALL TABLES IN SCHEMA town, public TO {role};
        CREATE TABLE salaries (id int PRIMARY KEY)""")
    url = town.source.url.replace("//postgres@", f"//{role}@")
    town.run("push", url, ALL, code=(1, 2)).says("--input-schema")
    town.run("push", url, ALL, "--input-schema=town")
    town.pull(file)
    towers = Relation("id", {"floors": "MEDIUMINT"}, {4: {"floors": 5}, 9: {"floors": 5}})
    assert_equal(layers_of(file), town.tables | {"towers": towers, "readings": Relation("id", {}, {1: {}, 2: {}})})
    assert not town.report("push", url)["is_new"]


def test_the_layers_of_an_archive_are_tables(town, file):
    write(town.source, town.tables)
    tool("ogr2ogr", "-f", "ESRI Shapefile", "shapes", town.source, "buildings", "hydrants")
    with zipfile.ZipFile("town.zip", "w") as archive:
        for it in Path("shapes").iterdir():
            archive.write(it, it.name)
    town.run("push", "town.zip", ALL)
    town.pull(file)
    layers = layers_of(file)
    assert layers.keys() == {"buildings", "hydrants"}
    for name, column in [("buildings", "parcel"), ("hydrants", "state")]:
        content = lambda rows, column=column: sorted((it[column], it["geom"].bounds) for it in rows)  # noqa: E731
        assert content(layers[name]) == content(town.rows(name).values())


# One moment


COUNTED = ["parcels", "buildings", "hydrants", "uses", "inspections"]


@contextlib.contextmanager
def counting(source):
    """Adds 1 to the column `round` of all tables, in one transaction after the other."""
    if not isinstance(source, GeoPackage):
        updates = ", ".join(f"changed_{it} AS (UPDATE town.{it} SET round = round + 1)" for it in COUNTED)
        with source.session(f"SET synchronous_commit = off; WITH {updates} SELECT WHERE false \\watch 0.002"):
            yield
        return
    source.query("PRAGMA journal_mode = WAL")
    has_ended = threading.Event()

    def count():
        with source.connect() as database:
            database.execute("PRAGMA synchronous = OFF")
            while not has_ended.wait(0.001):
                database.executescript(f"BEGIN IMMEDIATE; {''.join(f'UPDATE {it} SET round = round + 1;' for it in COUNTED)} END")

    writer = threading.Thread(target=count)
    writer.start()
    try:
        yield
    finally:
        has_ended.set()
        writer.join()


def test_the_tables_are_those_of_one_moment_while_others_write(any_town, file):
    town = any_town
    for table in town.tables.values():
        table.columns["round"] = "INTEGER"
        table.rows = {key: row | {"round": 0} for key, row in table.rows.items()}
    write(town.source, town.tables)
    uses = "uses" if isinstance(town.source, GeoPackage) else "town.uses"
    seen = 0
    with counting(town.source):
        for _ in range(2):
            wait_until(lambda seen=seen: town.source.query(f"SELECT max(round) FROM {uses}")[0][0] > seen, 0.002)
            town.run("push", town.source, ALL)
            town.pull(file)
            rounds = {name: {it["round"] for it in rows} for name, rows in layers_of(file).items()}
            assert max(rounds["uses"]) > seen
            seen = max(rounds["uses"])
            assert rounds == {it: {seen} for it in COUNTED}


def renumber(town, prefix):
    """Gives each parcel another number, so that the buildings of one release find no parcel of another."""
    for key in town.rows("parcels"):
        town.rows("parcels")[key]["number"] = town.rows("buildings")[key]["parcel"] = f"{prefix}-{key}"


def first_number(copy):
    """Reads with one statement, and checks that each building has its parcel."""
    joined = "buildings LEFT JOIN parcels ON number = parcel"
    [(buildings, parcels, number)] = copy.query(f"SELECT count(*) AS buildings, count(number), min(number) FROM {joined}")
    assert (buildings, parcels) == (12, 12)
    return number


def test_beside_killed_pulls_each_building_has_its_parcel(town, office):
    town.push(ALL)
    town.pull(office)
    for prefix, blocked in [("Q", "parcels"), ("R", "buildings")]:
        before, held = deepcopy(town.tables), first_number(office)
        renumber(town, prefix)
        town.push()
        with contextlib.ExitStack() as stack:
            if isinstance(office, GeoPackage):
                # The second kill comes only when the reader sees a change.
                is_due = office.is_being_written if prefix == "Q" else lambda: False
            else:
                # The pull waits within this table, with all that it has written before.
                holder = stack.enter_context(office.session(f"BEGIN; SELECT 1 FROM {blocked} WHERE fid = 7 FOR UPDATE;"))
                assert holder.stdout.readline()
                waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
                is_due = lambda waiting=waiting: office.query(waiting)  # noqa: E731
            with town.program.start("pull", office) as run:
                run.kill_when(lambda is_due=is_due, held=held: first_number(office) != held or is_due())
            first_number(office)
        layers = layers_of(office)
        assert None in (difference(layers, before), difference(layers, town.tables))
        with town.program.start("pull", office) as run:
            wait_until(lambda: first_number(office) and run.has_ended(), 0.002)
            run.end()
        town.assert_in(office)


def test_a_table_that_fails_holds_back_all(town, office):
    town.push(ALL)
    town.pull(office)
    before = deepcopy(town.tables)
    town.night()
    town.tables["trees"] = trees()
    del town.tables["hydrants"]
    # Whatever the order of the tables is, one of these comes after another change.
    repeated = {"parcels": "area", "inspections": "day"}
    for table, column in repeated.items():
        town.rows(table)[13][column] = town.rows(table)[2][column]
    town.push("--add-tables=trees", ALLOW)
    for table, column in repeated.items():
        edit(office, f"CREATE UNIQUE INDEX mine ON {table} ({column})")
        town.program.run("pull", office, code=1).says("mine")
        assert_equal(layers_of(office), before)
        edit(office, "DROP INDEX mine")


# Tables without geometry


def write_csv(path, rows):
    Path(path).write_text("code,label\n" + "".join(f"{code},{it['label']}\n" for code, it in rows.items()))


def write_parquet(path, rows):
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist([{"code": code} | it for code, it in rows.items()]), path)


@pytest.mark.parametrize(
    ("kind", "office"),
    [("gpkg", "gpkg"), pytest.param("postgis", "postgis", marks=postgis), ("csv", "gpkg"), ("parquet", "gpkg")],
    indirect=["office"],
)
def test_the_only_table_needs_no_geometry(program, office, kind):
    town = Town(program, Database() if kind == "postgis" else None)
    uses = town.tables["uses"]
    town.tables = {"uses": uses}

    def push():
        if kind in ("gpkg", "postgis"):
            return town.try_push("--input-layer", "uses" if kind == "gpkg" else "town.uses")
        (write_csv if kind == "csv" else write_parquet)(f"uses.{kind}", uses.rows)
        return town.run("push", f"uses.{kind}", "--id-property=code")

    warnings = {"csv": ["--geometry-columns"], "parquet": ["geometry"]}
    push().says(*warnings.get(kind, []))
    town.pull(office, aoi(NORTH), "--clip", "--to-crs=EPSG:3857")
    assert_equal(layers_of(office), {NAME: uses})
    uses.rows = {1: {"label": "Homes"}, 2: uses.rows[2], 3: uses.rows[3], 5: {"label": "Water"}}
    push()
    assert changes(program.pull(office)) == (1, 1, 1)
    assert_equal(layers_of(office), {NAME: uses})
    program.run("verify", office)


@pytest.mark.parametrize(
    "inputs", [["files"], ["files/codes.csv", "files/uses.parquet", "files/stops.csv"]], ids=["folder", "list"]
)
def test_each_file_is_a_table(town, file, inputs):
    Path("files").mkdir()
    write_csv("files/codes.csv", town.rows("uses"))
    write_parquet("files/uses.parquet", town.rows("uses"))
    Path("files/stops.csv").write_text("name,lon,lat\nMarket,9,50\nStation,10,50\n")
    town.run("push", *inputs, ALL, "--id-property=code", "--id-property=stops.name")
    town.pull(file, "--aoi=8.5,49,9.5,51")
    layers = layers_of(file)
    assert [(it["name"], it["geom"]) for it in layers.pop("stops")] == [("Market", shapely.Point(9, 50))]
    assert_equal(layers, dict.fromkeys(["codes", "uses"], town.tables["uses"]))
    write_csv("files/codes.csv", town.rows("uses") | {5: {"label": "Water"}})
    assert counted(town.report("push", *inputs)) == {"codes": (1, 0, 0), "uses": (0, 0, 0), "stops": (0, 0, 0)}


def test_a_table_can_lose_its_geometry_and_gain_one(town, office):
    town.tables = {"trees": trees()}
    town.push(ALL)
    town.pull(office, aoi(NORTH))
    for shape in [None, "POINT"]:
        town.tables["trees"].shape = shape
        town.refuses().says(ALLOW)
        town.push(ALLOW, "--max-delete=100%")
        town.program.pull(office)
        town.assert_in(office, box=NORTH)
    office.assert_indexed("trees")


def test_a_row_without_a_key_is_identified_by_its_values(town, file):
    for labels, expected in [(["a", "b", "c"], (3, 0, 0)), (["d", "c", "b"], (1, 0, 1))]:
        Path("links.csv").write_text("parcel,label\n" + "".join(f"1,{it}\n" for it in labels))
        assert changes(town.report("push", "links.csv", ALL, *["--id=content"] * ("a" in labels))) == expected
    town.pull(file)
    assert file.query("SELECT parcel, label FROM links ORDER BY label") == [(1, "b"), (1, "c"), (1, "d")]


# What a copy chooses


def test_a_copy_remembers_its_tables(town, file):
    program = town.program
    town.push(ALL)
    town.run("pull", file, "--tables=parcels,bildings", code=(1, 2)).says("bildings")
    town.pull(file, "--tables=parcels,uses")
    town.night()
    town.tables["trees"] = trees()
    town.push("--add-tables=trees")
    program.pull(file)
    town.assert_in(file, ["parcels", "uses"])
    program.pull(file, "--tables=buildings,uses")
    town.assert_in(file, ["buildings", "uses"])
    program.pull(file, ALL)
    town.tables["shrubs"] = trees()
    town.push("--add-tables=shrubs")
    program.pull(file)
    town.assert_in(file)


def test_a_chosen_table_that_leaves_the_release_needs_another_choice(town, file):
    town.push(ALL)
    town.pull(file, "--tables=hydrants,uses")
    del town.tables["hydrants"]
    town.push(ALLOW)
    town.program.run("pull", file, code=2).says("hydrants", "remembers")
    assert set(layers_of(file)) == {"hydrants", "uses"}
    town.program.pull(file, "--tables=uses")
    town.assert_in(file, ["uses"])


def test_a_filter_and_a_choice_of_columns_apply_to_their_table(town, file):
    program, tables = town.program, town.tables
    town.push(ALL)
    names = ["parcels", "buildings", "inspections"]
    filters = ["--where=buildings: floors > 2", "--where=inspections: result IS NULL"]
    town.pull(file, f"--tables={','.join(names)}", *filters, "--columns=parcels.number,parcels.area,inspections.day")
    town.night()
    town.push()
    program.pull(file, "--where=buildings: floors = 1", "--columns=parcels.kind")
    expected = {
        "parcels": part_of(tables["parcels"], ["kind"]),
        "buildings": part_of(tables["buildings"], keeps=lambda it: it["floors"] == 1),
        "inspections": part_of(tables["inspections"], ["day"], lambda it: it["result"] is None),
    }
    assert_equal(layers_of(file), expected)
    for option, word in [("--where=bildings: floors = 2", "bildings"), ("--where=parcels: floors = 2", "floors")]:
        program.run("pull", file, option, code=(1, 2)).says(word)
    assert_equal(layers_of(file), expected)
    program.pull(file, "--all")
    town.assert_in(file)


def test_clipping_and_another_system_apply_to_each_table_with_geometry(town, file):
    town.push(ALL)
    west, south, east, north = NORTH[0], NORTH[1] + 0.0004, *NORTH[2:]
    town.pull(file, aoi((west, south, east, north)), "--clip", "--to-crs=EPSG:4326")
    layers = layers_of(file)
    for name in ["parcels", "buildings"]:
        assert [it["geom"].bounds[1] for it in layers[name]] == pytest.approx([south] * 4, abs=1e-6)
    assert [file.geometry_column(it)[1] for it in ["parcels", "buildings", "hydrants"]] == [4326] * 3
    assert_equal({it: layers[it] for it in ["uses", "inspections"]}, {it: town.tables[it] for it in ["uses", "inspections"]})


def test_a_pattern_names_the_layers(town, office):
    is_file = isinstance(office, GeoPackage)
    town.push(ALL)
    if not is_file:
        office.execute("CREATE SCHEMA north")
    town.pull(office, "--layer", "north_*" if is_file else "north.*", aoi(NORTH))
    town.night()
    town.tables["trees"] = trees()
    town.push("--add-tables=trees")
    town.program.pull(office)
    assert_equal(layers_of(office, "north"), {"north_" * is_file + name: it for name, it in town.tables.items()}, NORTH)
    assert is_file or not layers_of(office)


def test_a_table_does_not_replace_one_of_the_user(town, office):
    town.push(ALL)
    town.pull(office)
    office.execute("CREATE TABLE trees AS SELECT 'mine' AS note")
    town.tables["trees"] = trees()
    town.push("--add-tables=trees")
    town.program.run("pull", office, code=2).says("trees")
    assert office.query("SELECT * FROM trees") == [("mine",)]


def test_a_layer_is_not_dropped_with_what_the_user_has_built_on_it(town, office):
    town.push(ALL)
    town.pull(office)
    office.execute("ALTER TABLE hydrants ADD COLUMN note TEXT")
    del town.tables["hydrants"]
    town.night()
    town.push(ALLOW)
    for word, making, removal in [
        ("notes", "CREATE INDEX notes ON hydrants (note)", "DROP INDEX notes"),
        ("broken", "CREATE VIEW broken AS SELECT fid FROM hydrants WHERE state = 'broken'", "DROP VIEW broken"),
        ("photos", "CREATE TABLE photos (hydrant bigint REFERENCES hydrants)", "DROP TABLE photos"),
    ]:
        office.execute(making)
        town.program.run("pull", office, code=1).says("hydrants", word)
        assert office.query("SELECT (SELECT count(*) FROM hydrants) AS hydrants, max(fid) FROM parcels") == [(4, 12)]
        office.execute(removal)
    town.program.pull(office)
    town.assert_in(office)


def test_a_renamed_layer_is_kept(town, office):
    town.push(ALL)
    town.pull(office)
    office.execute("ALTER TABLE hydrants RENAME TO old_hydrants")
    town.tables["old_hydrants"] = town.tables.pop("hydrants")
    town.push(ALLOW)
    town.program.pull(office)
    town.assert_in(office)


# Foreign keys between the tables of a copy


def relate(copy, action=""):
    """Adds two keys to a primary key, and one to a natural key."""
    copy.execute(f"""CREATE UNIQUE INDEX numbers ON parcels (number);
        ALTER TABLE parcels ADD CONSTRAINT has_use FOREIGN KEY (kind) REFERENCES uses {action};
        ALTER TABLE buildings ADD CONSTRAINT stands_on FOREIGN KEY (parcel) REFERENCES parcels (number) {action};
        ALTER TABLE inspections ADD CONSTRAINT concerns FOREIGN KEY (building) REFERENCES buildings {action}""")
    return keys_of(copy)


def keys_of(copy):
    found = "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'f' AND conname NOT LIKE 'geoclaim%'"
    return dict(copy.query(found))


@pytest.fixture
def database(town):
    """A copy of the whole town in PostGIS."""
    database = Database()
    town.push(ALL)
    town.pull(database)
    return database


@postgis
@pytest.mark.parametrize("action", ["NO ACTION", "CASCADE", "RESTRICT"])
def test_foreign_keys_do_not_block_a_release(town, database, action):
    keys = relate(database, f"ON DELETE {action} ON UPDATE {action}")
    database.execute("ALTER TABLE buildings ADD note text; UPDATE buildings SET note = 'On ' || fid")
    town.night()
    parcels = town.rows("parcels")
    # The buildings of these parcels do not change, so only an action could touch them.
    parcels[20] = parcels.pop(2)
    parcels[3]["number"], parcels[4]["number"] = parcels[4]["number"], parcels[3]["number"]
    parcels[5]["number"] = town.rows("buildings")[5]["parcel"] = "P-5a"
    town.push()
    town.program.pull(database)
    assert keys_of(database) == keys
    assert database.query("SELECT fid FROM buildings WHERE note IS DISTINCT FROM 'On ' || fid") == [(13,)]
    database.execute("ALTER TABLE buildings DROP note")
    town.assert_in(database)


@postgis
def test_a_release_that_violates_a_foreign_key_is_refused(town, database):
    keys = relate(database, "ON DELETE CASCADE")
    before = deepcopy(town.tables)
    del town.rows("parcels")[2]
    town.push()
    town.program.run("pull", database, code=1).says("stands_on")
    assert_equal(layers_of(database), before)
    assert keys_of(database) == keys


@postgis
def test_a_foreign_key_that_an_area_violates_is_not_valid(town, database):
    keys = relate(database, "ON DELETE CASCADE")
    town.program.run("pull", database, aoi(NORTH)).says("concerns")
    town.assert_in(database, box=NORTH)
    assert keys_of(database) == keys | {"concerns": f"{keys['concerns']} NOT VALID"}
    # This building is in the north, and its parcel is not.
    town.night()
    town.rows("buildings")[14] = building(14, parcel="P-1")
    town.push()
    town.program.run("pull", database).says("stands_on")
    town.assert_in(database, box=NORTH)
    assert keys_of(database) == keys | {it: f"{keys[it]} NOT VALID" for it in ["concerns", "stands_on"]}


@postgis
def test_a_foreign_key_goes_with_its_table_its_column_or_its_type(town, database):
    relate(database)
    del town.tables["uses"], town.tables["buildings"].columns["parcel"]
    town.tables["inspections"].columns["building"] = "TEXT"
    for row in town.rows("inspections").values():
        row["building"] = f"B-{row['building']}"
    town.push(ALLOW)
    town.program.run("pull", database).says("has_use", "stands_on", "concerns")
    town.assert_in(database)
    assert not keys_of(database)


def test_foreign_keys_in_a_geopackage_survive_and_do_not_act(town, file):
    town.push(ALL)
    town.pull(file)
    with file.connect() as database:
        database.execute("CREATE UNIQUE INDEX numbers ON parcels (number)")
        database.execute("PRAGMA writable_schema = ON")
        edited = """replace(sql, '"parcel" TEXT', '"parcel" TEXT REFERENCES parcels (number) ON DELETE CASCADE')"""
        database.execute(f"UPDATE sqlite_master SET sql = {edited} WHERE name = 'buildings'")
    town.night()
    town.rows("parcels")[20] = town.rows("parcels").pop(2)
    for name in ["parcels", "buildings"]:
        town.tables[name].columns["remark"] = "TEXT"
    town.push()
    town.program.pull(file)
    town.assert_in(file)
    assert file.query("""SELECT "table", on_delete FROM pragma_foreign_key_list('buildings')""") == [("parcels", "CASCADE")]
    assert not file.query("PRAGMA foreign_key_check")


# The other commands


def test_status_lists_the_tables_and_the_layers(town, file):
    town.push(ALL)
    town.pull(file, "--layer=my_*", "--tables=parcels,uses")
    town.night()
    town.push()
    report = town.report("status")
    assert report["features"] == sum(len(it.rows) for it in town.tables.values())
    assert by_table(report).keys() == town.tables.keys()
    for name, found in by_table(report).items():
        table = town.tables[name]
        assert found["features"] == len(table.rows)
        assert [it["name"] for it in found["columns"] if it["name"] != table.key] == list(table.columns)
    town.run("status").answers(*town.tables, "proprietor", "label")
    [report] = town.program.run("status", file, "--report=json").reports
    layers = {(it["layer"], it["table"], it["behind"]) for it in report["layers"]}
    assert layers == {("my_parcels", "parcels", 1), ("my_uses", "uses", 1)}


def test_verify_finds_and_repairs_an_edit_in_any_layer(town, office):
    town.push(ALL)
    town.pull(office, aoi(NORTH))
    town.program.run("verify", office)
    office.execute("UPDATE uses SET label = 'Mine' WHERE code = 2")
    office.execute("DELETE FROM hydrants WHERE fid = 11")
    town.program.run("verify", office, code=1).answers("uses", "hydrants")
    office.execute("DROP TABLE inspections")
    town.program.run("verify", office, "--repair")
    town.assert_in(office, box=NORTH)


def test_diff_counts_each_table_and_writes_one(town):
    town.push(ALL)
    town.night()
    before = town.place.files()
    assert counted(town.push("--dry-run")) == NIGHT
    assert town.place.files() == before
    town.push()
    report = town.report("diff")
    assert counted(report) == NIGHT and by_table(report)["parcels"]["columns"] == {"area": 1}
    town.run("diff", "--output=changes.geojson", code=(1, 2)).says("--table")
    for name, column, gone, come in [("buildings", "parcel", "P-9", "P-13"), ("inspections", "building", 9, 13)]:
        town.run("diff", f"--output={name}.geojson", "--table", name)
        found = [it["properties"] for it in json.loads(Path(f"{name}.geojson").read_text())["features"]]
        assert sorted((it["change"], it[column]) for it in found) == [("added", come), ("deleted", gone)]
    town.tables["trees"] = trees()
    del town.tables["hydrants"]
    town.push("--add-tables=trees", ALLOW)
    assert counted(town.report("diff")) == UNCHANGED | {"trees": (2, 0, 0), "hydrants": (0, 0, 4)}


def test_export_writes_all_tables_or_one(town):
    town.push(ALL)
    assert by_table(town.report("export", "all.gpkg")).keys() == town.tables.keys()
    town.assert_in(GeoPackage("all.gpkg"))
    town.run("export", "some.gpkg", "--tables=parcels,uses", aoi(NORTH))
    town.assert_in(GeoPackage("some.gpkg"), ["parcels", "uses"], NORTH)
    town.run("export", "all.parquet", code=(1, 2)).says("--table")
    assert not Path("all.parquet").exists()
    town.run("export", "uses.parquet", "--table=uses", aoi(NORTH))
    table = pyarrow.parquet.read_table("uses.parquet")
    assert sorted(table["label"].to_pylist()) == sorted(USES.values())
    assert "geometry" not in table.column_names and b"geo" not in (table.schema.metadata or {})
    town.run("export", "buildings.geojson", "--table=buildings", aoi(NORTH))
    features = json.loads(Path("buildings.geojson").read_text())["features"]
    assert {it["properties"]["parcel"] for it in features} == {"P-9", "P-10", "P-11", "P-12"}


def test_a_rollback_restores_all_tables_and_their_names(town, file):
    first = deepcopy(town.tables)
    town.push(ALL)
    town.night()
    town.tables["trees"] = trees()
    del town.tables["hydrants"], town.tables["parcels"].columns["area"]
    town.push("--add-tables=trees", ALLOW)
    town.pull(file)
    assert town.report("rollback", 1)["release"] == 3
    town.program.pull(file)
    assert_equal(layers_of(file), first)
    town.program.pull(file, "--release=2")
    town.assert_in(file)
    town.tables = first | {"trees": trees()}
    assert not town.push()["is_new"]


def pond(number, positions):
    """Returns a geometry that becomes a stored body."""
    (x, y), angles = place_of(number), [2 * math.pi * it / positions for it in range(positions)]
    return shapely.Polygon([(x + 50 + 40 * math.cos(it), y + 50 + 40 * math.sin(it)) for it in angles])


def test_a_sweep_keeps_what_any_table_needs_and_erases_the_rest(town, file):
    bodies = lambda: set(town.place.store.glob("geom/*/*"))  # noqa: E731
    parts = lambda: str([pyarrow.parquet.read_table(it).to_pylist() for it in town.place.releases.glob("**/*.parquet")])  # noqa: E731
    town.rows("buildings")[1]["geom"], town.rows("parcels")[2]["geom"] = pond(1, 300), pond(2, 300)
    # With so many rows, one deletion makes no new base.
    town.rows("inspections").update({it: {"building": 1} for it in range(100, 200)})
    town.push(ALL, "--inline-limit=2048")
    needed = bodies()
    assert len(needed) == 2
    town.rows("inspections")[50] = {"result": "Private remark"}
    town.tables["secrets"] = replace(town.tables["parcels"], title=None, rows={1: parcel(1, number="Private", geom=pond(3, 400))})
    town.push("--add-tables=secrets", "--inline-limit=2048")
    town.pull(file)
    second = deepcopy(town.tables)
    del town.rows("inspections")[50], town.tables["secrets"]
    town.push(ALLOW, "--inline-limit=2048")

    town.run("sweep", "--delete", "--keep-releases=2")
    pinned = GeoPackage("pinned.gpkg")
    town.pull(pinned, "--release=2")
    assert_equal(layers_of(pinned), second)
    assert "Private" in parts()

    town.run("sweep", "--delete", "--keep-releases=1")
    assert "Private" not in parts() and bodies() == needed
    for each in [file, GeoPackage("fresh.gpkg")]:
        town.pull(each)
        town.assert_in(each)


def test_a_dataset_has_both_spellings_in_each_command(dataset, file):
    dataset.change()
    program, written = dataset.program, dataset.write()
    for name in ["--dataset", "--topic"]:
        place = ["--store=store", name, "parcels"]
        commands = [
            ["push", written],
            ["pull", file],
            ["status"],
            ["diff"],
            ["export", f"{name[2:]}.gpkg"],
            ["rollback", 2],
            ["sweep"],
        ]
        for command in commands:
            program.run(*command, *place)
        program.run("pull", file)
        program.run("verify", file, *place)
    dataset.assert_in(file)
    program.run("verify", "--sink", file)
    assert program.run("status", file).answers("parcels").printed == program.run("status", "--sink", file).printed
    assert "tables" not in program.pull(file)


def test_of_200_tables_only_the_changed_one_is_stored_and_downloaded(town, file, web):
    program, releases = town.program, town.place.releases
    rows = lambda number: {it: {f"of_{number}": it, "geom": shapely.Point(place_of(it))} for it in range(1, 6)}  # noqa: E731
    town.tables = {
        f"table_{it}": Relation("fid", {f"of_{it}": "INTEGER"}, rows(it), "POINT" if it % 10 == 7 else None) for it in range(200)
    }
    town.push(ALL)
    program.pull(file, "--store", web.url, "--dataset", NAME)
    web.take_requests()
    program.pull(file)
    assert [it.path for it in web.take_requests()] == [f"/data/releases/{NAME}/latest.json"]

    # Without the parts of the other tables, nobody can read them.
    is_other = lambda part: "of_117" not in pyarrow.parquet.read_schema(part).names  # noqa: E731
    has_values = lambda part: any(it.startswith("of_") for it in pyarrow.parquet.read_schema(part).names)  # noqa: E731
    others = [it for it in releases.glob("files/*.parquet") if has_values(it) and is_other(it)]
    assert len(others) == 199
    for it in others:
        it.unlink()
    stamps = lambda: {it: (it.stat().st_ino, it.stat().st_mtime_ns) for it in releases.glob("**/*") if it.is_file()}  # noqa: E731
    before = stamps()
    town.rows("table_117")[1]["of_117"] = 0
    town.push()
    written = {it for it, stamp in stamps().items() if before.get(it) != stamp}
    manifests = {releases / it for it in ["latest.json", "2.json", f"files/{town.place.digest()}.json"]}
    # A change set is a part and a list.
    assert manifests <= written and sorted(it.suffix for it in written - manifests) == [".json", ".parquet"]
    assert not any(is_other(it) for it in written if it.suffix == ".parquet")

    assert changes(program.pull(file)) == (0, 1, 0)
    requested = [web.folder / it.path.removeprefix("/data/") for it in web.take_requests()]
    assert set(requested) <= written and len(requested) == len(set(requested))
    town.assert_in(file)


# Names that could be taken for others


def test_a_table_of_qgis_is_neither_pushed_nor_pulled(town, file):
    town.refuses("--tables=parcels,layer_styles", code=2).says("layer_styles", "--describe")
    town.tables["styles"] = trees()
    town.push(ALL)
    town.run("pull", file, "--tables=styles", "--layer=layer_*", code=(1, 2)).says("layer_styles")
    assert not file.path.exists() or not layers_of(file)


def test_a_table_that_comes_back_still_leaves_out_its_columns(town, file):
    town.push(ALL, "--drop-columns=parcels.proprietor")
    parcels = town.tables.pop("parcels")
    town.push(ALLOW)
    town.tables["plots"] = parcels
    town.refuses("--add-tables=plots").says("plots")
    town.tables["parcels"] = town.tables.pop("plots")
    town.push("--add-tables=parcels")
    town.pull(file)
    assert_equal(layers_of(file), town.tables | {"parcels": part_of(parcels, ["number", "kind", "area"])})


def test_a_table_that_was_left_out_by_name_is_not_one_of_all(town, file):
    town.push("--tables=parcels,uses")
    town.tables["trees"] = trees()
    town.push(ALL, ALLOW)
    town.pull(file)
    town.assert_in(file, ["parcels", "uses"])


@postgis
def test_two_schemas_with_one_dataset_are_two_copies(town):
    database = Database()
    database.execute("CREATE SCHEMA north; CREATE SCHEMA whole")
    town.push(ALL)
    town.pull(database, "--layer=north.*", aoi(NORTH))
    town.pull(database, "--layer=whole.*")
    town.night()
    town.push()
    town.program.run("pull", database)
    assert_equal(layers_of(database, "north"), town.tables, NORTH)
    assert_equal(layers_of(database, "whole"), town.tables)


def test_two_options_for_one_table_are_refused(town, file):
    town.refuses(ALL, "--id-property=parcels.number", "--id-property=parcels.kind", code=2).says("parcels")
    town.push(ALL)
    town.run("pull", file, "--where=buildings: floors > 2", "--where=buildings: floors < 4", code=2).says("twice")
    town.program.run("verify", "nowhere.gpkg", code=2).says("no such file")
