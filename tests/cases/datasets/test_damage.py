"""A damaged store gives an error, and the copy stays as it was."""

import json
import os
import sqlite3

import pytest

from dataset import lake
from places import TOPIC
from web import LOGIN_PAGE

DAMAGES = {
    "flipped": lambda path, it: path.write_bytes(bytes(byte ^ (place % 50 == 20) for place, byte in enumerate(it))),
    "cut": lambda path, it: path.write_bytes(it[: len(it) // 2]),
    "empty": lambda path, _: path.write_bytes(b""),
    "missing": lambda path, _: path.unlink(),
    "a login page": lambda path, _: path.write_bytes(LOGIN_PAGE),
    # The file is sparse, and takes no space.
    "oversized": lambda path, _: (path.write_bytes(b""), os.truncate(path, 1 << 33)),
}


def news(dataset, copy):
    """Makes a release that the copy lacks. Returns the files that a pull then needs, by their kinds."""
    dataset.pull(copy)
    old = dataset.place.files()
    dataset.rows["lake"] = lake()
    dataset.push()
    new = [path for path in dataset.place.files() if path not in old]
    return {
        "pointer": [dataset.place.releases / "latest.json"],
        "manifest": [dataset.place.releases / f"files/{dataset.place.digest()}.json"],
        "part": [path for path in new if path.suffix == ".parquet"],
        "body": [path for path in new if "geom" in path.parts],
    }


@pytest.mark.parametrize("kind", ["pointer", "manifest", "part", "body"])
def test_each_damage_of_each_file_is_an_error(dataset, file, kind):
    intact = {path: path.read_bytes() for path in news(dataset, file)[kind]}
    assert intact
    before = file.read(TOPIC)
    for name, damage in DAMAGES.items():
        for path, content in intact.items():
            damage(path, content)
        said = dataset.program.run("pull", file, code=1).said
        assert any(path.name[:8] in said for path in intact) or (kind, name) == ("pointer", "missing"), f"{name}: {said}"
        assert file.read(TOPIC) == before, name
    for path, content in intact.items():
        path.write_bytes(content)
    dataset.program.pull(file)
    dataset.assert_in(file)


def test_a_pull_that_fails_late_changes_neither_rows_nor_columns(dataset, copy):
    dataset.pull(copy)
    before = copy.read(TOPIC)
    dataset.rows = {key: row | {"size": 0.5, "owner": "Town"} for key, row in dataset.rows.items()} | {"lake": lake()}
    dataset.push()
    for body in dataset.place.store.glob("geom/*/*"):
        body.unlink()
    dataset.program.run("pull", copy, code=1)
    assert copy.read(TOPIC) == before


@pytest.mark.parametrize(("kind", "damage"), [("part", "flipped"), ("part", "missing"), ("body", "flipped"), ("body", "missing")])
def test_resend_mends_the_store(dataset, file, kind, damage):
    for path in news(dataset, file)[kind]:
        DAMAGES[damage](path, path.read_bytes())
    dataset.push("--resend")
    dataset.program.pull(file)
    dataset.assert_in(file)


def test_a_pointer_cannot_lead_out_of_the_dataset(dataset, file, web):
    pointer = dataset.place.releases / "latest.json"
    pointer.write_text(json.dumps(json.loads(pointer.read_text()) | {"sha256": "../../../../elsewhere"}))
    dataset.program.run("pull", file, "--store", web.url, "--topic", TOPIC, code=1)
    assert [it.path for it in web.requests if "elsewhere" in it.path] == []
    assert file.read(TOPIC) is None


def test_a_file_that_is_no_geopackage_stays_untouched(dataset, file):
    file.path.write_text("my notes\n" * 100)
    dataset.program.run("pull", file, *dataset.place.reading, code=1).says("copy.gpkg")
    assert file.path.read_text() == "my notes\n" * 100


def test_a_pull_without_news_discards_the_log_of_a_replaced_file(dataset, file):
    dataset.pull(file)
    backup, log = file.path.read_bytes(), file.path.with_name(f"{file.path.name}-wal")
    writer = sqlite3.connect(file.path, isolation_level=None)
    writer.execute("PRAGMA journal_mode = WAL")
    writer.execute("UPDATE parcels SET size = 0")
    leftover = log.read_bytes()
    writer.close()
    file.path.write_bytes(backup)
    log.write_bytes(leftover)
    dataset.program.pull(file)
    dataset.assert_in(file)


def test_a_source_with_the_journal_of_a_killed_writer_stays_untouched(dataset, file):
    dataset.pull(file)
    source, journal = file.path.with_name("source.gpkg"), file.path.with_name("source.gpkg-journal")
    writer = sqlite3.connect(file.path, isolation_level=None)
    writer.executescript("PRAGMA cache_size = 1; BEGIN; CREATE TABLE filler AS SELECT zeroblob(1000000)")
    before = file.path.read_bytes(), file.path.with_name(f"{file.path.name}-journal").read_bytes()
    writer.close()
    source.write_bytes(before[0])
    journal.write_bytes(before[1])
    push = ["push", source, "--store=other", "--dataset=again", "--id-property=id"]
    dataset.program.run(*push, code=2).says("source.gpkg", "has ended while it changed the file")
    assert (source.read_bytes(), journal.read_bytes()) == before
    sqlite3.connect(source).execute("PRAGMA schema_version").connection.close()
    dataset.program.run(*push)
