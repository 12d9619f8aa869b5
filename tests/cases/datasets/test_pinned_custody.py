"""What a release has withheld stays so, and what it has set aside returns: see `tests/compatibility`."""

import pytest

from copies import GeoPackage
from pinned import FIXTURES, restore, unpack
from town import layers_of

TOWN = ["--store=site", "--dataset=town"]
# Release 1 has these columns, and the table `hydrants`. Release 2 withholds them.
WITHHELD = {"parcels": "proprietor", "inspections": "result"}


@pytest.fixture(autouse=True, params=["5358a95", "0bf15354", "12df0999", "f8390cca", "46055e08", "c741a407"])
def release(program, request):
    unpack("site", release=FIXTURES / request.param)
    return FIXTURES / request.param


def source(night):
    return GeoPackage(FIXTURES / f"input/database-{night}.gpkg")


def assert_public_part_of(night, copy):
    tables = layers_of(source(night))
    for table, column in WITHHELD.items():
        for row in tables[table]:
            del row[column]
    assert values_of(layers_of(copy)) == values_of({it: tables[it] for it in WITHHELD})


def values_of(tables):
    """Leaves out the `fid` that a GeoPackage can add, and has any geometry in `geom`."""
    cells = lambda row: {name.removeprefix("the_"): it for name, it in row.items() if name != "fid"}  # noqa: E731
    return {name: {row.get("id") or row["fid"]: cells(row) for row in rows} for name, rows in tables.items()}


def test_a_push_and_a_rollback_withhold_the_same_columns_and_tables(program, file):
    assert not program.push(source(2), *TOWN)["is_new"]
    program.push(source(3), *TOWN, "--allow-schema-change")
    program.pull(file, *TOWN)
    assert_public_part_of(3, file)
    program.run("rollback", 1, *TOWN)
    program.pull(file)
    assert_public_part_of(1, file)


def test_the_log_omits_the_withheld_values_of_an_earlier_release(program):
    [parcel] = [it for it in layers_of(source(1))["parcels"] if it["fid"] == 9]
    printed = program.run("log", 9, *TOWN, "--tables=parcels", "--report=json").printed
    assert parcel["number"] in printed
    assert parcel["proprietor"] not in printed


def test_own_values_return_with_their_row_and_with_their_table(program, office, release):
    restore("town", office, release=release)
    first = layers_of(source(1))
    notes = {layer: {it["fid"]: f"Note {it['fid']}" for it in first[layer]} for layer in ["parcels", "hydrants"]}
    aside = sorted((it["layer"], int(it["id"]), it["value"]) for it in program.pull(office, "--list-set-aside")["values"])
    assert aside == [*(("hydrants", *it) for it in notes["hydrants"].items()), ("parcels", 9, "Note 9")]

    program.push(source(1), *TOWN, "--add-tables=hydrants", "--allow-schema-change")
    program.pull(office)
    layers = layers_of(office)
    assert {layer: {it["fid"]: it["note"] for it in layers[layer]} for layer in notes} == notes
    assert program.pull(office, "--list-set-aside")["values"] == []
    program.run("verify", office)
