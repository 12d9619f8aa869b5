"""`push` with `changes=True`."""

from pathlib import Path

import geopandas
import pyarrow
import pyarrow.parquet
import pytest

import geoclaim


@pytest.fixture
def dataset(parcels: geopandas.GeoDataFrame) -> geoclaim.Connection:
    dataset = geoclaim.connect(store="store", dataset="parcels")
    dataset.push(parcels, id="parcel_id")
    return dataset


def test_frames_and_what_was_read_are_upserts(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    parcels.loc[[1, 2], "owner"] = "new"
    pushed = dataset.push(parcels.loc[[1]], changes=True, deleted=[3, "4", 99], parent=1, expect_features=10)
    assert (pushed.changed, pushed.deleted, vars(pushed)["unknown_deletions"]) == (1, 2, 1)
    assert dataset.push(dataset.read(where="parcel_id = 2").to_geopandas().assign(owner="new"), changes=True).changed == 1
    assert not dataset.push(parcels.drop([3, 4])).is_new


def test_ids_come_in_many_forms(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    Path("ids.txt").write_text("6\n")
    table = pyarrow.table({"why": ["gone"], "parcel_id": [0]})
    read = pyarrow.table(dataset.read(where="parcel_id = 7"))
    forms = [table, pyarrow.chunked_array([[1]]), parcels.parcel_id[2:3], parcels[3:4], {4}, 5, "ids.txt", read]
    assert [dataset.push(changes=True, deleted=ids).deleted for ids in forms] == [1] * len(forms)
    assert not dataset.push(parcels[:0], changes=True, deleted=pyarrow.table({})).is_new
    assert not dataset.push(parcels[8:]).is_new


def test_a_number_deletes_no_text(parcels: geopandas.GeoDataFrame) -> None:
    dataset = geoclaim.connect(store="store", dataset="codes")
    dataset.push(parcels.assign(code=[f"{number:03}" for number in range(len(parcels))]), id="code")
    with pytest.raises(geoclaim.InputError, match="as text"):
        dataset.push(changes=True, deleted=[7])
    assert dataset.push(changes=True, deleted=["007"]).deleted == 1


def test_workers_write_the_files_and_some_are_empty(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    parcels["owner"] = parcels.owner.where(parcels.parcel_id != 5, "new")
    for folder in ["upserts", "deleted"]:
        Path(folder).mkdir()
    for worker, (rows, ids) in enumerate([(parcels[:0], []), (parcels[5:6], ["11"])]):
        rows.to_parquet(f"upserts/{worker}.parquet")
        pyarrow.parquet.write_table(pyarrow.table({"feature_id": ids}), f"deleted/{worker}.parquet")
    lists = dataset.push(
        ["upserts/0.parquet", "upserts/1.parquet"], changes=True, deleted=["deleted/0.parquet", "deleted/1.parquet"], dry_run=True
    )
    folders = dataset.push("upserts", changes=True, deleted=Path("deleted"))
    assert (lists.changed, lists.deleted) == (folders.changed, folders.deleted) == (1, 1)
    assert not dataset.push(parcels[:11]).is_new


def test_mappings_name_the_tables(parcels: geopandas.GeoDataFrame) -> None:
    town = geoclaim.connect(store="store", dataset="town")
    town.push({"a": parcels, "b": parcels, "c": parcels}, id="parcel_id")
    upserts = parcels[:1].assign(owner="new")
    pushed = town.push({"a": upserts}, changes=True, deleted={"b": [1, 2]})
    assert [(table["changed"], table["deleted"]) for table in vars(pushed)["tables"]] == [(1, 0), (0, 2), (0, 0)]
    assert town.push(upserts, changes=True, tables=["c"], deleted=[5]).features == 33
    with pytest.raises(geoclaim.ConfigurationError, match="several tables"):
        town.push(changes=True, deleted=[6])


def test_refusals_name_the_arguments(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    with pytest.raises(geoclaim.InputError, match="parent="):
        dataset.push(changes=True, deleted=[1], parent=2)
    with pytest.raises(geoclaim.InputError, match="expect_features="):
        dataset.push(parcels, expect_features=1)
    with pytest.raises(geoclaim.ConfigurationError, match="changes=True"):
        dataset.push(parcels, deleted=[1])
    with pytest.raises(geoclaim.ConfigurationError, match="parent=-1"):
        dataset.push(parcels, parent=-1)
