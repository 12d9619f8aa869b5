"""What a dataset has withheld stays withheld until a command asks for it."""

import json
from pathlib import Path

import pytest

from private_tables import ALL, ALLOW, FOLDER, STORE, Register
from program import Program
from town import Database

PUBLIC = {"parcels": ["nr", "phone"], "roads": ["name"]}
HIDE = "UPDATE parcels SET owner = 'SECRET'"


@pytest.fixture
def register(program: Program) -> Register:
    return Register(program)


@pytest.mark.parametrize("choice", ["--drop-columns=parcels.owner", "--columns=parcels.nr,parcels.phone"])
def test_a_rollback_restores_only_what_is_not_withheld(register: Register, choice: str) -> None:
    register.push(ALL, "--licence=First")
    register.execute(f"{HIDE}, phone = 'wrong'; UPDATE roads SET name = 'SECRET'")
    register.push("--tables=parcels", choice, "--licence=Second", ALLOW).says("older releases", "owner", "--keep-releases 1")
    register.run("rollback", 1).says("does not restore", "owner", "roads", "licence")
    assert sorted(it["properties"]["phone"] for it in register.features()) == ["x", "y", "z"]
    for options in [["--dry-run"], [], [ALL, ALLOW], ["--resend"]]:
        register.push(*options)
        assert register.columns() == {"parcels": PUBLIC["parcels"]}
        assert register.manifest()["about"]["licence"] == "Second" and "roads" not in str(register.manifest())


def test_a_rollback_with_a_topic_and_large_geometries_equals_a_push(program: Program) -> None:
    place = "--local=data", "--dataset=lines"
    line = {"type": "LineString", "coordinates": [[8 + it / 1000, 47] for it in range(400)]}

    def push(name: str, *options: str) -> bool:
        feature = {"type": "Feature", "id": 1, "properties": {"name": name, "owner": "Ann"}, "geometry": line}
        Path("lines.geojson").write_text(json.dumps(feature))
        return program.push("lines.geojson", *place, "--inline-limit=2048", *options)["is_new"]

    assert push("right") and push("wrong", "--drop-columns=owner", ALLOW)
    program.run("rollback", 1, *place)
    assert not push("right", "--drop-columns=owner")


def test_dropped_columns_add_up_until_one_is_asked_for(register: Register) -> None:
    register.push(ALL, "--columns=parcels.nr,parcels.owner,parcels.phone", "--drop-columns=parcels.owner")
    register.execute("ALTER TABLE parcels ADD later TEXT")
    register.push("--drop-columns=parcels.phone", ALLOW)
    assert register.columns()["parcels"] == ["nr"]
    register.push("--all-columns", "--drop-columns=parcels.owner")
    assert register.columns()["parcels"] == ["nr", "phone", "later"]
    register.execute("ALTER TABLE parcels RENAME owner TO holder")
    register.push("--drop-columns=parcels.phone", ALLOW).says('["holder"] are withheld', "--drop-columns parcels.holder")
    assert "withheld" not in register.push("--drop-columns=parcels.holder").said
    register.execute("ALTER TABLE parcels ADD OWNER TEXT DEFAULT 'SECRET'")
    register.push(ALLOW).says('["OWNER"] are withheld')
    assert register.columns()["parcels"] == ["nr", "later"]


@pytest.mark.parametrize("choice", ["--drop-columns=parcels.owner", "--columns=parcels.nr,parcels.phone"])
def test_a_copy_of_a_table_does_not_release_its_columns(register: Register, choice: str) -> None:
    register.push(ALL, choice)
    register.execute(f"{HIDE}; CREATE TABLE backup AS SELECT * FROM parcels; ALTER TABLE roads RENAME name TO label")
    register.push(ALL, ALLOW).says("backup", "--add-tables")
    register.push("--add-tables=backup", code=1).says("owner", "similar")
    register.push("--add-tables=backup", "--drop-columns=backup.owner")
    assert "backup" in register.columns()


def test_a_renaming_releases_no_other_table(register: Register) -> None:
    register.push("--tables=roads")
    register.execute(f"""{HIDE}; ALTER TABLE parcels RENAME TO x; ALTER TABLE x RENAME TO Parcels;
        CREATE TABLE staff (fid INTEGER PRIMARY KEY, name TEXT); INSERT INTO staff VALUES (1, 'SECRET');
        ALTER TABLE roads RENAME TO streets""")
    register.push(ALL, ALLOW).says("staff")
    assert register.columns() == {"streets": ["name"]}
    register.execute("DROP TABLE streets")
    register.push(ALL, ALLOW, code=1).says("staff", "--tables")


@pytest.mark.parametrize("is_aged", [False, True])
@pytest.mark.parametrize("departure", [["rollback", "1"], ["push", "town.gpkg", "--tables=roads,uses", ALLOW]])
def test_a_table_returns_with_its_options(register: Register, departure: list[str], is_aged: bool) -> None:
    register.execute(f"{HIDE}; CREATE TABLE uses (fid INTEGER PRIMARY KEY, label TEXT)")
    register.push("--tables=roads")
    register.push("--add-tables=parcels", "--drop-columns=parcels.owner", "--id-property=parcels.nr")
    register.run(*departure, *(["--columns=uses.*"] if "push" in departure else []))
    if is_aged:
        register.age()
    register.push("--add-tables=parcels")
    assert register.columns()["parcels"] == PUBLIC["parcels"] and register.ids("parcels") == ["a", "b", "c"]


def test_a_rollback_to_a_former_name_withholds_the_column_too(register: Register) -> None:
    register.push(ALL)
    register.execute(f"{HIDE}; ALTER TABLE parcels RENAME TO plots")
    register.push(ALL, ALLOW, "--drop-columns=plots.owner")
    register.run("rollback", 1)
    assert register.columns() == PUBLIC


def test_an_earlier_dataset_that_shows_a_column_again_is_warned_once(register: Register) -> None:
    register.push(ALL, "--drop-columns=parcels.owner")
    register.push("--all-columns")
    register.age()
    register.push().says("owner", "release 1 withheld")
    assert "withheld" not in register.push().said


@pytest.mark.parametrize("grid", ["grid_e,grid_n", "longitude,latitude"])
def test_the_geometry_columns_of_a_file_are_remembered(program: Program, grid: str) -> None:
    register = Register(program, "nests.csv")
    Path("nests.csv").write_text(f"id,species,lon,lat,{grid}\n1,owl,8.123,47.456,8,47\n")
    register.push("--geometry-columns=lon,lat")
    register.push(f"--geometry-columns={grid}", "--columns=species", ALLOW)
    register.push()
    register.run("rollback", 1, code=1).says("the geometries")
    assert [it["geometry"]["coordinates"] for it in register.features()] == [[8, 47]]


@pytest.mark.postgis
def test_a_database_releases_neither_its_exact_geometries_nor_a_dropped_key(program: Program) -> None:
    database = Database()
    database.execute("""CREATE TABLE nests (ring text PRIMARY KEY, exact geometry(Point, 4326), grid geometry(Point, 4326));
        INSERT INTO nests VALUES ('SECRET', 'POINT(8.123 47.456)', 'POINT(8 47)')""")
    register = Register(program, database.url)
    options = "--layer=nests", "--geometry-columns=grid", "--drop-columns=exact,ring"
    register.push(*options, code=1).says("ring", "--id content")
    register.push(*options, "--id=content")
    register.push("--layer=nests", ALLOW)
    assert [it["geometry"]["coordinates"] for it in register.features()] == [[8, 47]]


@pytest.mark.parametrize("ids", ["--id=content", "--id=index", "--id-property=name"])
@pytest.mark.parametrize(
    ("source", "choice"), [("people.csv", "--drop-columns=id"), ("town.gpkg|layername=people", "--columns=name")]
)
def test_a_withheld_key_is_in_no_id(program: Program, source: str, choice: str, ids: str) -> None:
    register = Register(program, source)
    register.execute("CREATE TABLE people (ssn TEXT PRIMARY KEY, name TEXT); INSERT INTO people VALUES ('SECRET', 'Ann')")
    Path("people.csv").write_text("id,name,lon,lat\nSECRET,Ann,8,47\n")
    register.push(choice, code=1).says("leaves out", "other ids")
    register.push(choice, ids)
    register.push("--resend")
    assert register.columns() == {"": ["name"]}


def test_a_key_of_numbers_is_released_only_if_it_is_listed(program: Program) -> None:
    register = Register(program, "town.gpkg|layername=people")
    register.execute("CREATE TABLE people (ssn INTEGER PRIMARY KEY, name TEXT); INSERT INTO people VALUES (7561234, 'Ann')")
    register.push("--columns=name", code=1).says("ssn", "other ids")
    register.push("--columns=ssn,name")
    assert register.ids() == ["7561234"]
    register.push("--columns=name", "--id=content", "--max-delete=100%", ALLOW).says("older releases still have the ids")
    register.run("rollback", 1, code=1).says("the ids")
    assert "no changes" in register.push().said and "7561234" not in str(register.features())


def test_a_rollback_does_not_restore_withheld_ids(register: Register) -> None:
    register.push(ALL, "--id-property=parcels.owner")
    register.push("--id-property=parcels.nr", "--drop-columns=parcels.owner", ALLOW, "--max-delete=100%")
    register.run("rollback", 1, code=1).says("the ids")


def test_a_rollback_passes_a_damaged_release_and_keeps_its_memory(register: Register) -> None:
    register.push(ALL)
    sound = set(FOLDER.glob("files/*"))
    register.execute(HIDE)
    register.push("--drop-columns=parcels.owner", ALLOW)
    for path in set(FOLDER.glob("files/*")) - sound:
        path.unlink()
    register.program.run("rollback", 1, *STORE)
    assert len(register.features("parcels")) == 3
    register.push()
    assert register.columns() == PUBLIC


def test_text_columns_outlive_a_change_of_the_schema(program: Program) -> None:
    register = Register(program, "codes.csv")
    for code, options, value in [("1.10", ["--text-columns=code"], "1.10"), ("2", [], "2"), ("3", ["--text-columns="], 3)]:
        Path("codes.csv").write_text(f"id,code,lon,lat\n1,{code},8,47\n")
        register.push(ALLOW, *options)
        assert [it["properties"]["code"] for it in register.features()] == [value]
