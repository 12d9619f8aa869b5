"""Tables without geometry, as spreadsheets and Dask write them."""

from pathlib import Path

import dask.dataframe
import pandas
import pytest

from program import changes

STORE = ["--store=store", "--dataset=t"]
INDEX = "__null_dask_index__"


def released(program):
    program.run("export", "out.parquet", *STORE)
    frame = pandas.read_parquet("out.parquet")
    Path("out.parquet").unlink()
    return frame


@pytest.mark.parametrize(
    ("lines", "key"),
    [("id,\nA,x\nB,y\n", "id"), ("code;;\nA;x;u\nB;y;v\n", "code"), ("Title,\nid,name\nA,x\nB,y\n", "id"), ("id\nA\nB\n", "id")],
    ids=["unnamed", "key", "title", "single"],
)
def test_a_header_can_have_only_one_name(program, lines, key):
    Path("t.csv").write_text(lines)
    program.push("t.csv", *STORE, *([] if key == "id" else ["--id-property", key]))
    assert sorted(released(program)[key]) == ["A", "B"]


def test_a_warning_about_two_files_names_the_option(program):
    for name in "ab":
        Path(f"{name}.csv").write_text(f"id,size\n{name},1\n")
    program.run("push", "a.csv", "b.csv", *STORE).says("(and 1 more)", "--geometry-columns")


@pytest.mark.parametrize("had_index", [False, True])
def test_the_index_of_dask_stays_only_in_a_dataset_that_has_it(program, had_index):
    def push(ids, *options):
        dask.dataframe.from_pandas(pandas.DataFrame({"id": list(ids)})).to_parquet("parts")
        return changes(program.push("parts", *STORE, *options))

    if had_index:
        Path("t.csv").write_text(f"id,{INDEX}\na,0\nb,1\nc,2\n")
        program.push("t.csv", *STORE)
    push("abc")
    assert push("bc") == (0, 2 * had_index, 1)
    assert push("bc", "--allow-schema-change") == (0, 0, 0)
    assert (INDEX in released(program)) == had_index
    assert push("bc", "--drop-columns", INDEX, "--allow-schema-change") == (0, 2 * had_index, 0)
