"""A command says which columns it makes public or removes, and its advice works as it is printed."""

import json
import re
from pathlib import Path

import geopandas
import pyarrow.parquet
import pytest
import shapely

import advice
from guides import blocks, shell
from private_tables import ALL, ALLOW, FOLDER, Register


class Farms(Register):
    def __init__(self, program):
        super().__init__(program, "farms.csv")

    def write(self, header, file="farms.csv"):
        """The columns `owner` and `holder` are secret."""
        values = ["SECRET" if it in ("owner", "holder") else f"a {it}" for it in header.split(",")]
        Path(file).write_text(f"id,lon,lat,{header}\n{file},8,47,{','.join(values)}\n")
        return self

    def follow(self, run, *options):
        *_, choice = advice.column_choices(run.said)
        return self.push(*options, *choice)

    def public(self):
        return set(self.features()[0]["properties"]) - {"id"}


@pytest.fixture
def farms(program):
    return Farms(program)


def stored():
    return str([pyarrow.parquet.read_table(it).to_pydict() for it in FOLDER.rglob("*.parquet")])


def test_a_column_that_was_released_by_mistake_can_be_erased(farms):
    farms.write("name,owner").push("--drop-columns=owner", "-q").says("created the dataset town")
    farms.follow(farms.write("name,owner,e mail").push("-q"))
    farms.push("--resend")
    farms.run("pull", "copy.gpkg")
    farms.run("rollback", 1).says('the column "e mail" is gone')
    farms.run("pull", "copy.gpkg").says('the column "e mail" is gone')
    withheld = farms.push("--drop-columns=e mail", ALLOW, "-q").says('still have the column "e mail"', "from release 2 to 3;")
    assert farms.public() == {"name"} and "a e mail" in stored()
    [erasure] = advice.described_commands(withheld.said)
    farms.run(*erasure)
    assert "a e mail" not in stored() and farms.push("-q").said == ""


def test_a_first_push_withholds_a_dropped_name_in_another_case(farms):
    first = farms.write("name,owner,Owner").push("--drop-columns=owner", "-q").says('["Owner"] are withheld')
    assert farms.public() == {"name"} and "a Owner" not in stored()
    farms.follow(first)
    assert farms.public() == {"name", "Owner"}


def test_a_new_column_of_an_open_table_is_only_a_note(farms):
    farms.write("name").push()
    trial = farms.write("name,colour").push("--dry-run").answers('the column "colour" is new')
    assert "is new" not in trial.said
    farms.push().says('the column "colour" is new')
    assert farms.write("name,colour,size").push("-q").said == ""


@pytest.mark.parametrize("ending", ["csv", "parquet"])
def test_a_repeated_name_does_not_evade_the_choice(farms, ending):
    names = ["id", "name", "owner", "owner"]
    farms.write("name,owner,owner").source = f"farms.{ending}"
    pyarrow.parquet.write_table(pyarrow.table([["a"], ["b"], ["SECRET"], ["SECRET"]], names=names), "farms.parquet")
    farms.push("--columns=id,owner", code=1).says('several columns "owner"')
    [twin] = set(re.findall(r'also leave out "(\w+)"', farms.push("--drop-columns=owner", code=1).said))
    farms.push(f"--drop-columns=owner,{twin}").says('several columns "owner"')
    assert farms.public() == {"name"} and farms.push("-q").said == ""


def test_a_public_name_that_comes_twice_is_a_warning_until_one_is_dropped(farms):
    nightly = "--columns=id,name", "-q"
    farms.write("name").push(*nightly)
    farms.write("name,name").push(*nightly).says("warning", 'also leave out "name_2"', "--drop-columns")
    farms.push("--drop-columns=name_2")
    assert farms.push(*nightly).said == "" and farms.public() == {"name"}


@pytest.mark.parametrize("choice", ["--drop-columns=owner,phone", "--columns=name"])
def test_one_column_is_released_again_also_after_a_rollback(farms, choice):
    farms.write("name,owner,phone").push(choice, "--id-property=id")
    farms.follow(farms.push("--columns=phone", code=1).says('"name" is left out'))
    assert farms.public() == {"name", "phone"}
    for releases in [[1], [1, 2]]:
        *_, back = [farms.run("rollback", it, "-q") for it in releases]
        assert farms.public() == {"name"}
        farms.follow(back)
        assert farms.push("-q").said == "" and farms.public() == {"name", "phone"}


def test_a_list_that_has_replaced_all_columns_can_be_undone(farms):
    farms.write("name,owner,phone").push("--drop-columns=owner,phone")
    farms.follow(farms.push("--columns=phone", ALLOW, "-q"))
    assert farms.public() == {"name", "phone"}
    farms.push("--columns=phone", ALLOW)
    farms.follow(farms.run("rollback", 1, code=1).says("withholds all columns"))
    assert farms.public() == {"name"}


def test_a_private_column_can_leave_the_source_and_return(farms):
    nightly = "--drop-columns=owner,holder", "-q"
    farms.write("name,owner,holder").push(*nightly)
    assert farms.write("name,holder").push(*nightly).said == ""
    farms.write("name,holder,colour").push("--all-columns", *nightly, code=1).says('no column "owner"')
    farms.follow(farms.push(*nightly))
    assert farms.write("name,owner,holder,colour").push("-q").said == ""
    assert farms.public() == {"name", "colour"}


def test_advice_keeps_a_column_private_that_only_some_files_have(farms):
    farms.write("name,owner").write("name,owner", "more.csv").push("more.csv", "--drop-columns=owner")
    farms.follow(farms.write("name,colour").push("more.csv"), "more.csv")
    assert farms.public() == {"name", "colour"}


def test_all_columns_ends_the_withholding_of_a_column_that_only_changes_have_had(farms):
    farms.write("name").push()
    farms.write("name,op").push("--changes", "--drop-columns=op")
    farms.write("name,colour").push().says('["colour"] are withheld')
    farms.push("--all-columns")
    farms.write("name,colour,size").push()
    assert farms.public() == {"name", "colour", "size"}


def test_advice_for_one_table_releases_nothing_of_another(program):
    register = Register(program)
    register.execute("UPDATE parcels SET owner = 'SECRET'; UPDATE roads SET name = 'SECRET'")
    register.push(ALL, "--drop-columns=parcels.owner,parcels.phone,roads.name")
    register.execute("ALTER TABLE parcels RENAME phone TO office")
    [choice] = advice.column_choices(register.push().said)
    register.push(*choice)
    register.execute("CREATE TABLE staff AS SELECT 'SECRET' AS name")
    register.push("-q").says("staff", "name the public tables", "--tables")
    assert register.push("-q", "--tables=parcels,roads").said == register.push("-q").said == ""
    assert register.columns() == {"parcels": ["nr", "office"], "roads": []}


@pytest.mark.parametrize("choice", ["--columns=name", "--drop-columns=owner"])
def test_foreign_members_follow_the_choice_also_in_a_rollback(program, choice):
    register = Register(program, "a.geojson")
    feature = {"type": "Feature", "id": 1, "owner": "Annabel", "assets": "a link", "properties": {"name": "n", "owner": "o"}}
    Path("a.geojson").write_text(json.dumps(feature | {"geometry": {"type": "Point", "coordinates": [8, 47]}}))
    register.push().says("each reader of the store", "--columns")
    assert "Annabel" in stored()
    register.push(choice, ALLOW)
    register.run("rollback", 1)
    register.run("sweep", "--keep-releases=1", "--delete")
    assert "Annabel" not in stored() and "a link" not in stored()
    register.push().says("no changes")


def test_a_withheld_member_of_a_geometry_gives_no_warning(program):
    geometry = {"type": "Point", "coordinates": [8, 47], "k": "SECRET"}
    Path("a.geojson").write_text(json.dumps({"type": "Feature", "id": 1, "properties": {"k": "n"}, "geometry": geometry}))
    assert "each reader" not in Register(program, "a.geojson").push("--columns=k").said


def test_withheld_members_leave_the_ids_from_content_as_they_were(program):
    register = Register(program, "a.geojsonl")
    feature = {"type": "Feature", "properties": {"name": "n"}, "geometry": {"type": "Point", "coordinates": [8, 47]}}
    lines = [json.dumps(feature | {"owner": it}, separators=(",", ":")) for it in ["Annabel", "Benedict"]]
    Path("a.geojsonl").write_text("\n".join(lines))
    register.push("--id=content")
    ids = register.ids()
    assert register.push("--columns=name", "-q").said == ""
    register.run("sweep", "--keep-releases=1", "--delete")
    assert register.ids() == ids and "Annabel" not in stored()


def test_only_moved_rows_suggest_a_renumbering(program):
    register = Register(program, "wells.gpkg")

    def warns(first, year, *options):
        numbers = range(first, 60)
        points = shapely.points([[8, it] for it in numbers])
        Path("wells.gpkg").unlink(missing_ok=True)
        geopandas.GeoDataFrame({"nr": numbers, "year": year}, geometry=points, crs=4326).to_file("wells.gpkg")
        return "numbered them anew" in register.push("-q", *options).said

    assert [warns(0, 1), warns(0, 2), warns(0, 2, "--drop-columns=year", ALLOW), warns(1, 2)] == [False, False, False, True]


def test_the_example_of_the_manual_ends_with_its_public_columns(program):
    page = "datasets/withholding.md"
    printed = shell(program, "".join(blocks(page, "sh")))
    for text in blocks(page, "text"):
        assert " ".join(text.split()) in " ".join(printed.split())
    [row] = json.loads(Path("public.geojson").read_text())["features"]
    assert set(row["properties"]) == {"id", "name", "phone", "colour"}
