"""A copy on a network share never has a write-ahead log."""

import contextlib
import shutil
import sqlite3

from copies import GeoPackage
from dataset import Dataset, parcel
from places import TOPIC, Directory
from program import wait_until


def large_dataset(program):
    """Its change exceeds the cache of SQLite, so a pull writes to the file before it commits."""
    dataset = Dataset(program, Directory(program.folder / "store"))
    dataset.rows = {f"p{n}": parcel(n / 1000, name=f"{n:4}" * 2_500) for n in range(4_000)}
    dataset.program.push(dataset.write(), *dataset.place.writing)
    return dataset


def rename_all(dataset):
    dataset.rows = {key: row | {"name": row["name"] + "!"} for key, row in dataset.rows.items()}
    dataset.program.push(dataset.write(), *dataset.place.writing)


def is_hot(journal):
    with contextlib.suppress(FileNotFoundError), open(journal, "rb") as file:
        return file.read(4) == bytes.fromhex("d9d505f9")


def test_a_store_and_a_copy_work_on_a_share(share, linux):
    program, name, folder = share
    dataset = Dataset(linux, None)
    for size in [1, 2]:
        dataset.rows["p1"]["size"] = size
        program.push(dataset.write(), "--store", f"{name}Ablage ä", "--dataset", TOPIC, "--pages")
        program.pull(f"{name}Bezirk ö.gpkg", "--store", f"{name}Ablage ä")
        dataset.assert_in(GeoPackage(folder / "Bezirk ö.gpkg"))
    program.run("verify", f"{name}Bezirk ö.gpkg")
    program.run("sweep", "--store", f"{name}Ablage ä", "--delete", "--keep-releases=1")
    assert sorted(it.name for it in folder.iterdir()) == ["Ablage ä", "Bezirk ö.gpkg"]


def test_a_stream_reaches_a_copy_on_a_share_that_had_a_log(share, linux):
    program, name, folder = share
    dataset = Dataset(linux, None)
    for size in [1, 2]:
        dataset.rows["p1"]["size"] = size
        program.run("publish", dataset.write(), "--local=data")
        program.run("consume", "--local=data", f"--sink={name}copy.gpkg", "--aoi=0,0,20,60", "--until-end")
        with contextlib.closing(sqlite3.connect(folder / "copy.gpkg")) as file:
            assert file.execute("PRAGMA journal_mode").fetchall() == [("delete",)]
            assert file.execute("SELECT count(*), min(size) FROM features").fetchall() == [(10, size)]
            file.execute("PRAGMA journal_mode = wal")


def test_a_killed_pull_leaves_a_journal_that_only_its_own_file_takes(share, linux):
    program, name, folder = share
    dataset = large_dataset(linux)
    copy, journal = folder / "copy.gpkg", folder / "copy.gpkg-journal"
    program.pull(f"{name}copy.gpkg", *dataset.place.reading)
    shutil.copy(copy, "backup.gpkg")
    rename_all(dataset)
    program.pull(f"{name}copy.gpkg")

    for restores in [False, True]:
        rename_all(dataset)
        with program.start("pull", f"{name}copy.gpkg") as run:
            wait_until(lambda: is_hot(journal) or run.has_ended(), 0.001)
            assert not (folder / "copy.gpkg-wal").exists()
            assert run.kill_when(lambda: True).code == -9
        assert is_hot(journal)
        if restores:
            shutil.copy("backup.gpkg", copy)
        [status] = program.run("status", f"{name}copy.gpkg", "--report=json").reports
        assert status["layers"][0]["release"] == (1 if restores else 2)
        program.pull(f"{name}copy.gpkg")
        assert GeoPackage(copy).query("PRAGMA integrity_check") == [("ok",)]
        dataset.assert_in(GeoPackage(copy))
