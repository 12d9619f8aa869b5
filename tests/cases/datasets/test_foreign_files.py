"""Commands delete only the files of geoclaim, and count them."""

import json
import os
import shutil
from pathlib import Path

import pytest

from copies import GeoPackage
from dataset import Dataset, lake
from places import Directory, Local
from program import tool


def contents(folder):
    return {it: it.read_bytes() for it in folder.rglob("*") if it.is_file()}


def plant(store):
    """Writes old files with names like those of geoclaim into each folder, and copies of its files. Returns their bytes."""
    planted = {}
    for path, content in contents(store).items():
        if "topics" not in path.parts:
            for name in [f"{path.name}.bak", f"0{path.name}", f"{path.stem}.old{path.suffix}", f"1-old/{path.name}"]:
                planted[path.parent / name] = content
    others = ["releases/press", "releases/press/2025", "clock", "self-test", "leases", "jobs", "runs", "state/ohio"]
    for folder in {it.parent for it in planted} | {store / it for it in others}:
        for name in ["2025-03-budget.pdf", "01.html", "invoice#7", f"{'a' * 64}.parquet", "2024.json.gz#1"]:
            planted[folder / name] = b"mine"
    for name in ["press/1.json", "press/1.json#1", "press/latest.json", "parcels/2025.json"]:
        planted[store / "releases" / name] = b'{"mine": true}'
    planted[store / "releases/parcels/99.json"] = (store / "releases/parcels/1.json").read_bytes()
    # These would be another dataset.
    planted = {path: it for path, it in planted.items() if path.parent != store / "releases/1-old"}
    for path, content in planted.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        os.utime(path, (1e9, 1e9))
    return planted


# Only the program with the client of Kafka has a janitor.
@pytest.mark.parametrize("has_janitor", [False, pytest.param(True, marks=pytest.mark.kafka)])
@pytest.mark.parametrize("place", [Directory, Local])
def test_files_with_similar_names_stay_in_every_folder(program, place, has_janitor):
    dataset = Dataset(program, place(program.folder / "data"))
    store = dataset.place.store
    dataset.rows["lake"] = lake()
    dataset.push("--pages", "--download=parquet", "--keep-releases=2")
    planted = plant(store)
    for number in range(3):
        dataset.rows["lake"] = lake(500 + number)
        dataset.push()
        if place is Local:
            program.run("snapshot", *dataset.place.writing)
    Path(f"{min(set(store.glob('geom/*/*.zst')) - set(planted))}#1").write_text("half")
    before = contents(store)
    [report] = program.run("sweep", *dataset.place.writing[:2], "--delete", "--keep-releases=1", "--report=json").reports
    gone = [it for path, it in before.items() if not path.exists()]
    assert (report["files_deleted"], report["bytes_deleted"]) == (len(gone), sum(map(len, gone))) and gone
    if has_janitor:
        program.run("janitor", "--store", store, "--delete")
    assert [path for path, it in planted.items() if not path.exists() or path.read_bytes() != it] == []
    assert not list(store.glob("state/*/1.json"))
    program.run("verify", dataset.place.releases)


@pytest.mark.parametrize(("name", "code"), [("parcels.bak", 0), ("old", 1)])
def test_a_backup_beside_its_dataset_is_swept_only_by_its_name(dataset, name, code):
    dataset.push("--keep-releases=2")
    dataset.change()
    dataset.change()
    backup = shutil.copytree(dataset.place.releases, dataset.place.releases.with_name(name))
    before = contents(backup)
    sweep = ["sweep", "--store=store", "--delete"]
    dataset.program.run(*sweep).says("warning", f"releases/{name} keeps all")
    dataset.change()
    dataset.program.run(*sweep, "--keep-releases=1", code=code).says(f"releases/{name} keeps all")
    dataset.program.run(*sweep)
    assert contents(backup) == before and not (dataset.place.releases / "3.json").exists()
    dataset.program.run(*sweep, "--dataset", name).says("deleted 1 old release")


def test_a_sweep_erases_the_staging_files_of_a_killed_push(dataset):
    digest = "ab" * 32
    names = [f"releases/parcels/files/{digest}.parquet#1", "releases/parcels/2.json#1", f"geom/ab/{digest}.json.zst#2"]
    paths = [Path("store", it) for it in names]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("private")
    dataset.program.run("sweep", "--store=store").answers("3 files")
    dataset.program.run("sweep", "--store=store", "--delete", "--keep-releases=1").says("3 files")
    assert not any(it.exists() for it in paths)


@pytest.mark.parametrize("name", ["README.txt", "bodies/geom/mine.json", "features.old.topic"])
def test_a_demo_replaces_no_file_of_the_user(program, name):
    Path("demo/bodies/geom").mkdir(parents=True)
    Path("demo/README.txt").write_text("Results of `geoclaim demo`. The next demo in this directory replaces them.\n")
    Path("demo", name).write_text("mine")
    program.run("demo", "--dir=demo", code=2).says("it has other files")
    assert Path("demo", name).read_text() == "mine"


def test_the_unit_m_is_refused_because_it_can_mean_months(dataset):
    dataset.change()
    dataset.change()
    before = dataset.place.files()

    for command in [["push", dataset.write()], ["sweep", "--delete"]]:
        dataset.program.run(*command, *dataset.place.writing, "--keep-releases=1m", code=2).says("mo (months)", "min (minutes)")

    assert dataset.place.files() == before


def test_the_minutes_that_an_earlier_version_has_stored_still_open(dataset):
    dataset.push("--keep-releases=1min")
    files = [file for file in Path("store").rglob("*") if file.is_file() and b'"1min"' in file.read_bytes()]
    for file in files:
        file.write_text(file.read_text().replace('"1min"', '"1m"'))
    assert len(files) == 2, "the settings and their copy"

    dataset.change()

    dataset.program.run("status", *dataset.place.writing).answers("keeps releases: 1 minute")


def test_an_export_replaces_only_a_geopackage_whose_tables_it_writes(dataset):
    export = ["export", "project.gpkg", *dataset.place.reading]
    project = GeoPackage("project.gpkg")
    dataset.program.run(*export)
    dataset.change()
    dataset.program.run(*export)
    assert project.read("project").values("size")["p1"] == dataset.rows["p1"]["size"]

    tool("ogr2ogr", "-update", "project.gpkg", dataset.write(), "-nln", "survey")
    project.execute("CREATE TABLE qgis_projects (name TEXT)")
    before = Path("project.gpkg").read_bytes()
    dataset.program.run(*export, code=2).says('"survey"', '"qgis_projects"')

    assert Path("project.gpkg").read_bytes() == before
    assert not list(Path().glob(".geoclaim-export-*"))


def test_minutes_are_spelled_out_and_months_are_stored_as_days(dataset):
    run, place = dataset.program.run, dataset.place.writing
    run("push", dataset.write(), *place, "--keep-releases=6min")
    run("status", *place).answers("keeps releases: 6 minutes")
    run("sweep", *place).says("warning", "only 6 minutes")
    for given, stored in [("6mo", "186d"), ("2y", "732d"), ("3w", "21d")]:
        dataset.push(f"--keep-releases={given}")
        assert json.loads(dataset.place.read("settings.json"))["keep_releases"] == stored
