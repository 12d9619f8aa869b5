"""The source of a table's ids changes only on request."""

import json
from pathlib import Path

import pyarrow.csv
import pyarrow.parquet
import pytest

from portal import Portal
from private_tables import ALL, ALLOW, FOLDER, Register
from program import Program, tool

SHARES = "parcel,person,lon,lat\n1,a/b,8,47\n1,c,8,47\n2,c,8,47\n"
ROWS = "INSERT INTO shares (parcel, person) VALUES (1, 'a/b'), (1, 'c'), (2, 'c')"
KEYED = f"CREATE TABLE shares (person TEXT, parcel INTEGER, PRIMARY KEY (parcel, person)); {ROWS}"
IDS = ["1/a%2Fb", "1/c", "2/c"]


@pytest.mark.parametrize("has_geometry", [False, True])
def test_a_composite_key_identifies_the_rows(program: Program, has_geometry: bool) -> None:
    register = Register(program)
    if has_geometry:
        Path("town.gpkg").unlink()
        Path("shares.csv").write_text(SHARES)
        tool("ogr2ogr", "town.gpkg", "shares.csv", "-nlt", "POINT", "-a_srs", "EPSG:4326", "-lco", "SPATIAL_INDEX=NO")
    register.execute(f"DROP TABLE IF EXISTS shares; {KEYED}" + "; ALTER TABLE shares ADD geom POINT" * has_geometry)
    register.push(ALL)
    assert register.ids("shares") == IDS


@pytest.mark.parametrize("ending", ["csv", "parquet", "geojson", "gpkg"])
def test_several_columns_can_be_named_and_are_remembered(program: Program, ending: str) -> None:
    register = Register(program, f"shares.{ending}")
    Path("shares.csv").write_text(SHARES)
    if ending == "parquet":
        pyarrow.parquet.write_table(pyarrow.csv.read_csv("shares.csv"), register.source)
    elif ending != "csv":
        tool("ogr2ogr", register.source, "shares.csv")
    register.push("--id-columns=parcel,nobody", code=1).says("nobody")
    register.push("--id-columns=parcel,person")
    assert "no changes" in register.push().said and register.ids() == IDS


def test_an_earlier_dataset_keeps_its_positions_and_is_told_of_the_key(program: Program) -> None:
    register = Register(program)
    register.execute(f"CREATE TABLE shares (person TEXT, parcel INTEGER); {ROWS}")
    register.push(ALL)
    register.age()
    register.execute(f"DROP TABLE shares; {KEYED}")
    register.push().says("shares.parcel,shares.person", "--id-columns")
    assert register.ids("shares") == ["1", "2", "3"]
    register.push("--id-columns=shares.parcel,shares.person", "--max-delete=100%", ALLOW)
    assert register.ids("shares") == IDS


def test_an_earlier_dataset_keeps_its_key_of_floating_point_numbers(program: Program) -> None:
    register = Register(program)
    register.execute("CREATE TABLE uses (id REAL, label TEXT); INSERT INTO uses VALUES (1, 'a'), (3, 'b'), (4, 'c')")
    register.push("--tables=uses")
    register.age()
    register.push()
    assert register.ids("uses") == ["1", "3", "4"]


def test_a_renamed_table_does_not_fall_back_to_the_default_ids(program: Program) -> None:
    register = Register(program)
    register.push(ALL, "--id-property=parcels.nr")
    register.execute("ALTER TABLE parcels RENAME TO plots")
    register.push("--add-tables=plots", ALLOW, code=1).says("plots", '"nr"', "--id-columns")
    register.push("--add-tables=plots", ALLOW, "--id-columns=plots.nr")
    assert register.ids("plots") == ["a", "b", "c"]


def test_a_rule_for_all_tables_leaves_a_remembered_one_alone(program: Program) -> None:
    register = Register(program)
    register.push(ALL, "--id-property=parcels.nr")
    register.execute(f"CREATE TABLE shares (person TEXT, parcel INTEGER); {ROWS}")
    for options in [["--add-tables=shares", "--id=content"], ["--id=index"]]:
        register.push(*options, "--max-delete=100%", ALLOW).says("--table-id")
        assert (register.ids("parcels"), register.ids("roads")) == (["a", "b", "c"], ["1", "2"])
    register.push("--table-id=parcel=member", code=2).says("parcel")
    register.push("--table-id=parcels=member", "--max-delete=100%", ALLOW)
    assert register.ids("parcels") == ["1", "2", "3"]


def test_a_column_does_not_give_way_to_positions(program: Program) -> None:
    register = Register(program)
    register.execute("CREATE TABLE uses (id INTEGER, label TEXT); INSERT INTO uses VALUES (1, 'a'), (2, 'b'), (3, 'c')")
    register.push(ALL)
    register.execute("UPDATE uses SET id = 2 WHERE id = 3")
    register.push(ALLOW, code=1).says("uses", '"2"')
    register.execute("ALTER TABLE uses DROP id")
    register.push(ALLOW, code=1).says("positions")


def test_the_object_id_is_taken_on_request_beside_a_global_id(program: Program) -> None:
    with Portal(3) as portal:
        register = Register(program, portal.layer_url)
        register.push("--columns=OBJECTID,GlobalID")
        assert register.columns() == {"": ["OBJECTID", "GlobalID"]}
        register.push("--id-property=OBJECTID", "--max-delete=100%")
        assert register.ids() == sorted(str(it["attributes"]["OBJECTID"]) for it in portal.features)


def test_one_row_does_not_change_the_kind_of_ids(program: Program) -> None:
    with Portal(3) as portal:
        register = Register(program, portal.layer_url)
        publish = "publish", portal.layer_url, "--local=data"
        other = "push", portal.layer_url, "--store=store", "--dataset=other", "--max-delete=100%", ALLOW
        program.run(*publish)
        program.run(*other)
        row = portal.features[0]["attributes"]
        known = row["GlobalID"]
        row["GlobalID"] = None
        program.run(*publish, code=1).says("lack or share", "OBJECTID")
        program.run(*publish, "--topic=numbered", "--id-columns=OBJECTID")
        program.run(*other, code=1).says("lack or share")
        register.push()
        numbers = register.ids()
        row["GlobalID"] = known
        register.push().says("GlobalID", "--id-columns")
        assert register.ids() == numbers


def test_the_member_id_of_geojson_does_not_release_a_dropped_property(program: Program) -> None:
    register = Register(program, "people.geojsonl")
    line = '{"type":"Feature","id":"SECRET#","properties":{"ssn":"SECRET#","nr":#},"geometry":null}\n'
    Path(register.source).write_text("".join(line.replace("#", it) for it in "123"))
    register.push("--drop-columns=ssn", code=1).says("ssn", "--id-columns")
    register.push("--drop-columns=ssn", "--id=content", code=1)
    register.push("--drop-columns=ssn", "--id-columns=nr")
    assert "no changes" in register.push().said and len(register.features()) == 3


def people(program: Program, rows: dict[object, dict[str, object]]) -> Register:
    """Writes GeoJSON with these ids and properties, and with the public property `nr`."""
    features = [
        {"type": "Feature", "id": key, "properties": row | {"nr": f"n{number}"}, "geometry": None}
        for number, (key, row) in enumerate(rows.items())
    ]
    Path("people.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return Register(program, "people.geojson")


@pytest.mark.parametrize("option", ["--drop-columns=ssn", "--columns=nr"])
@pytest.mark.parametrize("first", [{}, {"ssn": None}, {"ssn": "unknown"}])
def test_one_feature_does_not_hide_that_the_ids_are_withheld(program: Program, option: str, first: dict[str, object]) -> None:
    register = people(program, {"SECRET1": first, "SECRET2": {"ssn": "SECRET2"}, "SECRET3": {"ssn": "SECRET3"}})
    register.push(option, code=1).says("ssn", "--id-columns")
    register.push(option, "--id-columns=nr")
    assert "no changes" in register.push().said and register.ids() == ["n0", "n1", "n2"]


@pytest.mark.parametrize("option", ["--drop-columns=ssn", "--columns=nr"])
def test_ids_that_begin_to_repeat_a_withheld_property_are_refused(program: Program, option: str) -> None:
    register = people(program, {it: {"ssn": f"SECRET{it}"} for it in "abc"})
    register.push(option)
    source = Path(register.source)
    source.write_text(source.read_text().replace('"id": "', '"id": "SECRET'))
    register.push("--max-delete=100%", code=1).says("ssn", "--id-columns")
    assert register.ids() == ["a", "b", "c"]


def test_surrogates_and_coincidences_need_not_be_listed(program: Program) -> None:
    register = people(program, {it: {"fid": it, "floors": it % 4, "lifts": 1 if it == 1 else None} for it in range(1, 6)})
    assert "leaves out" not in register.push("--columns=nr").said


def test_an_earlier_dataset_whose_ids_repeat_an_unlisted_property_must_list_it(program: Program) -> None:
    register = people(program, {it: {"code": it} for it in "abc"})
    register.push("--columns=nr,code")
    register.push("--columns=nr", ALLOW, code=1).says("code")
    manifest = register.manifest()
    manifest["tables"][0]["rules"]["kept"] = ["nr"]
    (FOLDER / "1.json").write_text(json.dumps(manifest))
    register.age()
    register.push(ALLOW, code=1).says("code", "take other ids")
    register.push("--columns=nr,code")


def test_a_requested_change_of_ids_is_only_told_of_the_limit(program: Program) -> None:
    register = people(program, {it: {} for it in range(20)})
    register.push()
    said = register.push("--id-property=nr", code=1).says("all its ids are new").said
    assert "--id" not in said and said.count("--max-delete") == 1
    register.push("--id-property=nr", "--max-delete=100%")
