"""Short forms of the histories of `custody_history.py`. Together they have each kind of step and each kind of key."""

import gzip
import io
import sqlite3
import zipfile

import pyarrow.csv
import pyarrow.parquet
import pytest
import zstandard

from custody_history import WEIGHTS, CustodyHistory, play
from oracles import MARKER, Secrets
from register import KEYS
from seeds import seeds
from town import Database

# The keys of the tables, and the steps.
ROUTES = {
    "rollback": (["serial", "named"], "leave_out_table drop_column rollback add_table read"),
    "columns": (["pair"], "drop_column add_column drop_column lose_column rename_column ask_for_columns list_columns"),
    "tables": (["named", "serial"], "drop_column lose_table add_table back_up_table rename_table"),
    "site": (["serial"], "change_site kill_push drop_column sweep erase damage"),
    "styles": (["serial", "undeclared"], "restyle repeat_id"),
    "private_key": (["private"], "drop_key rollback"),
    "grid": (["serial"], "sightings repeat_header repeat_header"),
    "id_columns": (["named pair"], "night"),
    "rows": (["pair", "position"], "bad_night night select look_back repair"),
}


def test_the_routes_have_each_step_and_each_key():
    assert {it for keys, _ in ROUTES.values() for it in keys} == set(KEYS)
    assert {it for _, steps in ROUTES.values() for it in steps.split()} == set(WEIGHTS)


@pytest.mark.parametrize("route", ROUTES)
def test_nothing_withheld_is_released_and_no_foreign_file_or_note_is_lost(route, program, file):
    keys, steps = ROUTES[route]
    CustodyHistory(route, program, [file]).play(steps.split(), keys)


@pytest.mark.postgis
@pytest.mark.parametrize("seed", seeds(1))
def test_nor_after_random_steps(seed, tmp_path):
    play(seed, tmp_path)


@pytest.mark.postgis
def test_nor_from_postgis_to_postgis(program):
    steps = ["bad_night", "drop_key", "lose_table", "rollback"]
    CustodyHistory(1, program, [Database()], Database()).play(steps, ["pair", "private"])


def encodings(text):
    parquet = io.BytesIO()
    table = pyarrow.csv.read_csv(io.BytesIO(f"a\n{text}".encode()))
    pyarrow.parquet.write_table(table, parquet, compression="gzip", write_statistics=False)
    yield parquet.getvalue()
    yield zstandard.compress(gzip.compress(text.encode()))
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as it:
        it.writestr("a", text)
    yield archive.getvalue()
    database = sqlite3.connect(":memory:")
    database.executescript(f"PRAGMA encoding = 'UTF-16'; CREATE TABLE a AS SELECT '{text}' AS a")
    yield database.serialize()
    yield f'["{text}"]'.replace("T", "\\u0054").encode()
    yield f"<p>{text}</p>".replace("T", "&#84;").encode()


def test_the_oracle_finds_a_marker_in_each_format(tmp_path):
    for content in encodings(MARKER * 20):
        assert MARKER.encode() not in content
        (tmp_path / "file").write_bytes(content)
        with pytest.raises(AssertionError, match="withheld"):
            Secrets().check(tmp_path)
