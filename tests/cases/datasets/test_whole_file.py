"""A finished GeoPackage is one whole file, or the command says that it is not."""

import contextlib

import pytest

from copies import GeoPackage
from dataset import WEST, Dataset
from places import Local
from program import tool


@contextlib.contextmanager
def reading(file, table):
    with file.connect() as database:
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("BEGIN")
        database.execute(f"SELECT count(*) FROM {table}").fetchall()
        yield database


def size_in_copy_of(file, sql):
    # Closing the file in this process would end the locks of its reader.
    tool("cp", file.path, "alone.gpkg")
    [(size,)] = GeoPackage("alone.gpkg").query(sql)
    return size


@pytest.mark.parametrize("command", ["pull", "consume"])
def test_a_log_that_remains_is_reported_until_it_is_merged(program, file, command):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.push()
    args, table, key = {
        "pull": (["pull", file], "parcels", "id"),
        "consume": (["consume", "--sink", file, WEST, "--until-end"], "features", "feature_id"),
    }[command]
    args += [*dataset.place.reading, "--report=json"]
    size = f"SELECT size FROM {table} WHERE {key} = 'p1'"
    assert not program.run(*args, "--require-whole-file").reports[0]["needs_log"]
    dataset.change()
    with reading(file, table) as reader:
        assert program.run(*args).says("copy.gpkg-wal", "reads older data").reports[0]["needs_log"]
        assert size_in_copy_of(file, size) == 101
        # This run has no news.
        program.run(*args, "--require-whole-file", code=1).says("copy.gpkg-wal")
        reader.execute("COMMIT")
        assert not program.run(*args, "--require-whole-file").reports[0]["needs_log"]
        assert size_in_copy_of(file, size) == 102
