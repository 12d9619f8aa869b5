"""A push leaves out the unchanged rows of a large GeoParquet file. The copy is still that file."""

import json

import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from places import TOPIC, Directory
from program import changes

GEO = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}


class Table:
    """The first rows are so long that the table has several batches."""

    def __init__(self, program):
        self.program, self.place = program, Directory(program.folder / "store")
        self.rows = [
            {
                "id": f"p{at}",
                "text": "x" * 60_000 * (at < 150),
                "a": 1,
                "b": 23,
                "real": 0.5,
                "geometry": shapely.Point(8, at / 10).wkb,
            }
            for at in range(300)
        ]

    def line(self, *options):
        table = pyarrow.Table.from_pylist(self.rows, metadata={"geo": json.dumps(GEO)})
        pyarrow.parquet.write_table(table, "table.parquet")
        return "table.parquet", *self.place.writing, *options

    def push(self, *options):
        return self.program.push(*self.line(*options))

    def assert_arrives(self):
        copy = GeoPackage("copy.gpkg")
        self.program.run("pull", copy.path, *self.place.writing)
        found = {key: (a, b, geom[8:]) for key, a, b, geom in copy.query(f"SELECT id, a, b, geom FROM {TOPIC}")}
        assert found == {it["id"]: (it["a"], it["b"], it["geometry"]) for it in self.rows}


@pytest.fixture
def table(program):
    return Table(program)


def test_each_change_of_a_cell_arrives_and_a_new_base_has_the_other_rows(table):
    table.rows[290]["real"] = float("nan")
    table.push()
    table.rows[200] |= {"a": 12, "b": 3}
    table.rows[201]["geometry"] = shapely.Point(8.000000000000002, 20.1).wkb
    table.rows[202]["id"] = "other"
    report = table.push()
    assert changes(report) == (1, 2, 1)
    table.assert_arrives()
    for row in table.rows[210:]:
        row["a"] = None
    assert changes(table.push()) == (0, 90, 0)
    table.assert_arrives()


def test_rows_that_are_left_out_count_as_repeats_and_for_the_numbers_of_others(table):
    table.push()
    table.rows.append(table.rows[250])
    table.program.run("push", *table.line(), code=1).says("p250")
    table.rows[-1] = table.rows[250] | {"id": "cut", "geometry": b"\x01\x01"}
    table.program.run("push", *table.line(), code=1).says("row 301")


def test_a_dropped_column_counts_again_when_it_is_chosen(table):
    table.push("--drop-columns=b")
    table.rows[250]["b"] = 0
    assert not table.push()["is_new"]
    assert changes(table.push("--all-columns")) == (0, 300, 0)
    table.assert_arrives()


def test_a_changed_row_cannot_take_the_id_of_one_that_is_left_out(table):
    table.push()
    table.rows.append(table.rows[250] | {"a": 2})
    table.program.run("push", *table.line(), code=1).says("1 of its features", "p250")


def test_the_extent_and_the_count_include_the_rows_that_are_left_out(table):
    table.push()
    for _ in range(2):
        table.rows.pop()
        table.rows[200]["a"] += 1
        assert table.push()["features"] == len(table.rows)
        [status] = table.program.run("status", *table.place.reading, "--report=json").reports
        assert status["extent"] == pytest.approx([8, 0, 8, (len(table.rows) - 1) / 10], abs=1e-4)
    table.assert_arrives()
