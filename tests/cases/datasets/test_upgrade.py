"""A dataset of format 1 gets format 2 with its next release. See `tests/compatibility`."""

import json
import math
from pathlib import Path

import pyarrow.parquet
import pytest

from dataset import Dataset, lake
from pinned import LIMIT, PINNED, difference, parcels, parcels_file, parcels_in, restore, unpack
from places import Local
from program import changes, tool

STORE = ["--store=store", "--topic=parcels"]
LOSSY = {"arcs": PINNED / "arcs.gpkg", "types": PINNED / "input/types.parquet"}


def formats(folder):
    return [json.loads(path.read_text())["format"] for path in sorted(Path(folder).glob("[0-9]*.json"))]


@pytest.mark.parametrize("name", LOSSY)
def test_what_format_1_could_not_record_trips_no_guard_and_sends_nothing(program, file, name):
    unpack("lossy")
    place = ["--local=lossy", f"--topic={name}"]
    program.pull(file, *place)
    keys = file.query(f"SELECT rowid FROM {name}")
    push = [LOSSY[name], *place, "--max-change=0"]
    assert not program.push(*push)["is_new"]
    [report] = program.run("push", *push, "--resend", "--report=json").says("format 2").reports
    assert (changes(report), report["sent"]) == ((0, 0, 0), 0)
    assert formats(f"lossy/bodies/releases/{name}") == [1, 2]
    report = program.push(*push)
    assert (report["is_new"], report["sent"]) == (False, 0)
    [diff] = program.run("diff", *place, "--report=json").reports
    assert changes(diff) == (0, 0, 0)
    assert changes(program.pull(file))[::2] == (0, 0)
    assert file.query(f"SELECT rowid FROM {name}") == keys
    if name == "arcs":
        geometries = [tool("ogrinfo", "-q", "-al", "-nomd", "-fields=NO", it, name) for it in [file, LOSSY[name]]]
        assert "CIRCULARSTRING" in geometries[0] and geometries[0] == geometries[1]


def test_the_upgrade_brings_the_values_that_were_lost(program):
    unpack("lossy")
    place = ["--local=lossy", "--topic=types"]
    program.push(LOSSY["types"], *place, "--resend")
    program.run("export", "types.parquet", *place)
    source, found = (pyarrow.parquet.read_table(it) for it in [LOSSY["types"], "types.parquet"])
    assert found["struct"].type == source["struct"].type
    assert sum(it is not None and math.isnan(it) for it in found["double"].to_pylist()) == 1


def test_releases_of_both_formats_are_compared_pulled_and_restored(program, copy):
    unpack("store")
    restore("plain", copy)
    program.run("push", parcels_file(4), *STORE, LIMIT).says("format 2")
    assert formats("store/releases/parcels") == [1, 1, 1, 2]
    for old, new in [(2, 4), (4, 1)]:
        [diff] = program.run("diff", old, new, *STORE, "--report=json").reports
        assert changes(diff) == difference(parcels(old), parcels(new))
    for old, new in [(2, 4), (4, 3)]:
        assert changes(program.pull(copy, f"--release={new}")) == difference(parcels(old), parcels(new))
        assert parcels_in(copy) == parcels(new)
    [report] = program.run("rollback", 1, *STORE, "--report=json").reports
    assert changes(report) == difference(parcels(4), parcels(1))
    program.run("sweep", *STORE, "--keep-releases=1", "--delete")
    assert changes(program.pull(copy, "--release=latest")) == difference(parcels(3), parcels(1))
    assert parcels_in(copy) == parcels(1)


@pytest.mark.parametrize("command", [["rollback", 2], ["sweep", "--keep-releases=1", "--delete"]], ids=["rollback", "sweep"])
def test_other_writers_say_that_they_upgrade(program, command):
    unpack("store")
    program.run(*command, *STORE).says("release 4 of parcels has format 2")
    assert formats("store/releases/parcels")[-1] == 2


def test_a_filtered_copy_gets_the_rows_that_its_filter_had_lost(program, file):
    unpack("store")
    restore("chosen", file)
    # The bookkeeping of a row that the release's filter never gave to the copy.
    lost = min(file.read("parcels").by("id"))
    file.execute(f"DELETE FROM parcels WHERE id = {lost}")
    file.query(f"DELETE FROM geoclaim_parcels_rows WHERE id = '{lost}'")
    assert changes(program.pull(file, "--layer=parcels", "--release=1")) == (1, 0, 0)


def test_a_consumer_gets_a_large_feature_after_a_kill_and_a_sweep(program, file):
    dataset = Dataset(program, Local(program.folder / "local"))
    dataset.push()
    dataset.rows["lake"] = lake(200_000)
    with program.start("push", dataset.write(), *dataset.place.writing) as run:
        assert run.kill_when((dataset.place.releases / "2.json").exists).code == -9
    consume = ["consume", *dataset.place.reading, "--aoi=7,46,10,48", "--sink", file, "--until-end"]
    for sent in [1, 0]:
        program.run("sweep", *dataset.place.writing, "--delete", "--keep-releases=1")
        program.run(*consume)
        [row] = [it for it in file.read("features").rows if it["feature_id"] == "lake"]
        assert (json.loads(row["properties"])["size"], row["geom"]) == (200_000, dataset.rows["lake"]["geom"])
        assert dataset.push()["sent"] == sent


def test_a_push_after_the_upgrade_by_a_rollback_still_trips_no_guard(program):
    unpack("lossy")
    place = ["--local=lossy", "--topic=types"]
    source = pyarrow.parquet.ParquetFile(LOSSY["types"])
    pyarrow.parquet.write_table(source.read().slice(1).replace_schema_metadata(source.metadata.metadata), "fewer.parquet")
    assert changes(program.push("fewer.parquet", *place)) == (0, 0, 1)
    program.run("rollback", 1, *place)
    for options in [[], ["--resend"]]:
        report = program.push(LOSSY["types"], *place, "--max-change=0", *options)
        assert (report["is_new"], report["sent"]) == (bool(options), 0)
