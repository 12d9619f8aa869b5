"""The store of the release e1a5237 opens whole, and takes further releases."""

import json
from pathlib import Path

import pyarrow.parquet
import pytest

from copies import GeoPackage
from pinned import LATEST, LIMIT, difference, parcels, parcels_file, parcels_in, places_file, restore, unpack
from program import changes

STORE = ["--store=store", "--topic=parcels"]


@pytest.fixture(autouse=True)
def store(program):
    unpack("store")


def files():
    return {path: path.read_bytes() for path in Path("store").rglob("*") if path.is_file() and path.suffix != ".lock"}


def bodies():
    return [path for path in files() if "geom" in path.parts]


@pytest.mark.parametrize("night", [1, 2, 3])
def test_each_release_is_exported_with_the_values_of_its_source(program, night):
    program.run("export", "parcels.gpkg", *STORE, f"--release={night}")
    exported = GeoPackage("parcels.gpkg")
    [(layer,)] = exported.query("SELECT table_name FROM gpkg_geometry_columns")
    assert parcels_in(exported, layer) == parcels(night)
    assert exported.geometry_column(layer) == ("POLYGON", 2056)


def test_a_new_copy_has_the_values_and_the_columns_of_the_release(program, copy):
    program.pull(copy, *STORE)
    assert parcels_in(copy) == parcels(3)
    copy.assert_indexed("parcels")
    if isinstance(copy, GeoPackage):
        kind, sql = "pulled-gpkg", "SELECT t.name, c.name, c.type FROM sqlite_master t, pragma_table_info(t.name) c"
    else:
        kind, sql = "pulled-postgis", "SELECT attrelid::regclass, attname, format_type(atttypid, atttypmod) FROM pg_attribute"
    found = {" ".join([kind, *column]) for column in copy.query(sql)}
    released = {line for line in (LATEST / "columns.txt").read_text().splitlines() if line.startswith(kind)}
    assert released
    assert released - found == set()


def test_status_and_diff_tell_the_history(program):
    [status] = program.run("status", *STORE, "--report=json").reports
    assert status["crs"] == "EPSG:2056"
    assert [it["name"] for it in status["columns"]] == [name for name in parcels(3)[0] if name != "geom"]
    assert [(it["number"], it["message"], changes(it)) for it in status["releases"]] == [
        (night, f"Night {night}", difference(parcels(night - 1) if night > 1 else {}, parcels(night))) for night in [3, 2, 1]
    ]
    [diff] = program.run("diff", 1, 3, *STORE, "--report=json").reports
    assert changes(diff) == difference(parcels(1), parcels(3))
    assert (diff["columns"], diff["geometry"]) == ({"area": 1, "floors": 1}, 2)


def test_a_push_of_the_same_table_writes_nothing(program):
    before = files()
    assert not program.push(parcels_file(3), *STORE, LIMIT)["is_new"]
    assert files() == before


def test_after_the_upgrade_a_push_writes_only_what_has_changed(program, file):
    program.push(parcels_file(3), *STORE, LIMIT, "--resend")
    before = files()
    report = program.push(parcels_file(4), *STORE, LIMIT)
    assert (report["release"], changes(report)) == (5, difference(parcels(3), parcels(4)))
    written = {path: data for path, data in files().items() if data != before.get(path)}
    assert [path.name for path in written if path in before or "geom" in path.parts] == ["latest.json"]
    released = sum(len(data) for path, data in before.items() if "parcels" in path.parts)
    assert sum(map(len, written.values())) < released / 4
    program.pull(file, *STORE)
    assert parcels_in(file) == parcels(4)


def test_a_new_base_keeps_the_unchanged_rows(program, file):
    # A change of more than a quarter of the rows makes a base.
    source = pyarrow.parquet.ParquetFile(parcels_file(3))
    table = source.read().slice(20).replace_schema_metadata(source.metadata.metadata)
    pyarrow.parquet.write_table(table, "fewer.parquet")
    assert changes(program.push("fewer.parquet", *STORE, LIMIT, "--max-delete=20")) == (0, 0, 20)
    program.pull(file, *STORE)
    assert parcels_in(file) == dict(list(parcels(3).items())[20:])


def test_a_push_uses_the_remembered_ids_and_columns(program, file):
    towns = [json.loads(line) for line in places_file("towns").read_text().splitlines()]
    assert not program.push(places_file("towns"), "--store=store", "--topic=towns")["is_new"]
    program.pull(file, "--store=store", "--topic=towns")
    table = file.read("towns")
    assert table.by("name").keys() == {town["properties"]["name"] for town in towns}
    assert "people" not in table.columns


def test_a_rollback_brings_back_the_first_release(program, file):
    restore("plain", file)
    [report] = program.run("rollback", 1, *STORE, "--report=json").reports
    assert (report["release"], changes(report)) == (4, difference(parcels(3), parcels(1)))
    assert changes(program.pull(file)) == difference(parcels(2), parcels(1))
    assert parcels_in(file) == parcels(1)


def test_a_sweep_deletes_the_old_lakes_and_keeps_the_latest_release(program, file):
    assert len(bodies()) == 2
    program.run("sweep", "--store=store", "--keep-releases=1", "--delete")
    # With the default limit, the new base has the latest lake in a part.
    assert bodies() == []
    program.pull(file, *STORE)
    assert parcels_in(file) == parcels(3)
