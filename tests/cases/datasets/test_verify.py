"""`verify` finds what hands have done to a copy, and `--repair` undoes it."""

import pytest

from copies import GeoPackage, PostGis
from dataset import WEST, lake
from places import TOPIC
from program import tool

EDITS = [
    "UPDATE parcels SET size = 0 WHERE id = 'p1'",
    "UPDATE parcels SET name = NULL WHERE id = 'lake'",
    "UPDATE parcels SET geom = (SELECT geom FROM parcels WHERE id = 'p3') WHERE id = 'p2'",
    "UPDATE parcels SET id = 'other' WHERE id = 'p4'",
    "DELETE FROM parcels WHERE id = 'p0'",
    "INSERT INTO parcels (id, name) VALUES ('mine', 'Mine')",
    "ALTER TABLE parcels DROP COLUMN size",
    "DELETE FROM parcels",
]


def test_each_edit_is_found_and_undone(dataset, copy):
    dataset.rows["lake"] = lake()
    dataset.push()
    dataset.pull(copy, WEST)
    verify = ["verify", "--sink", copy]
    for edit in EDITS:
        copy.execute(edit)
        edited = copy.read(TOPIC)
        dataset.program.run(*verify, code=1)
        assert copy.read(TOPIC) == edited, edit
        dataset.program.run(*verify, "--repair")
        dataset.assert_in(copy, ["p0", "p1", "p2", "p3", "p4", "lake"])
    dataset.program.run(*verify)
    copy.assert_indexed(TOPIC)


def test_a_copy_that_lacks_a_release_differs(dataset, file):
    dataset.pull(file)
    dataset.pull(file, "--layer=other")
    dataset.change()
    dataset.program.pull(file, "--layer=other")
    dataset.program.run("verify", "--sink", file, "--layer=other")
    dataset.program.run("verify", "--sink", file, "--layer", TOPIC, code=1)
    dataset.program.run("verify", "--sink", file, code=1)


def test_a_dropped_table_is_filled_anew(dataset, copy):
    dataset.pull(copy)
    copy.execute("DELLAYER:parcels" if isinstance(copy, GeoPackage) else "DROP TABLE parcels")
    dataset.pull(copy)
    dataset.assert_in(copy)


@pytest.mark.postgis
def test_a_table_that_is_restored_without_its_bookkeeping_is_compared(dataset):
    copy = PostGis()
    dataset.pull(copy)
    tool("pg_dump", "--clean", "--table=parcels", "--file=dump.sql", copy)
    dataset.change()
    dataset.program.pull(copy)
    tool("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "--file=dump.sql", copy)
    dataset.program.pull(copy)
    dataset.assert_in(copy)
