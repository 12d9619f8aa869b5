"""The publisher sees damage, and can repair it. With GEOCLAIM_TEST_EVERY_FILE=1, each file of the store is damaged in turn."""

import hashlib
import json
import os
import re
import shlex
import shutil
from pathlib import Path

import pytest

from copies import GeoPackage
from dataset import Dataset, lake, parcel
from places import TOPIC, Directory
from program import Program

ADDRESS = f"store/releases/{TOPIC}/"
FOLDER = Path(ADDRESS)
SWEEP = ["sweep", "--store=store", "--delete"]
IS_LONG = bool(os.environ.get("GEOCLAIM_TEST_EVERY_FILE"))


def files():
    return {it for it in Path("store").rglob("*") if it.is_file() and not it.name.endswith(".lock")}


def backdate(folder, days):
    """Makes all releases older."""
    renamed = {}
    for path in [*sorted(folder.glob("[0-9].json")), folder / "latest.json"]:
        text = path.read_text()
        old = hashlib.sha256(text.encode()).hexdigest()
        for before, after in renamed.items():
            text = text.replace(before, after)
        text = re.sub(r'(?<="written_ms":)\d+', lambda it: str(int(it[0]) - days * 86_400_000), text)
        path.write_text(text)
        if path.name != "latest.json":
            renamed[old] = hashlib.sha256(text.encode()).hexdigest()
            (folder / f"files/{old}.json").rename(folder / f"files/{renamed[old]}.json").write_text(text)


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """Five releases of 60 days ago, which stay forever, and the rows of each. The first and the fourth have a base."""
    folder = tmp_path_factory.mktemp("archive")
    dataset = Dataset(Program(folder), Directory(folder / "store"))
    dataset.rows = {f"p{n}": parcel(n) for n in range(30)}
    rows = {}
    for number in range(1, 6):
        dataset.rows = rows[number] = dataset.rows | {"p1": parcel(1, size=number), "lake": lake(400 + (number > 2))}
        dataset.push("--keep-releases=forever", "--title=Parcels", *["--resend"] * (number == 4))
    backdate(dataset.place.releases, 60)
    dataset.push("--pages", "--download=parquet")
    return folder / "store", rows


@pytest.fixture
def archive(program, original):
    dataset = Dataset(program, Directory(shutil.copytree(original[0], program.folder / "store")))
    dataset.history = original[1]
    dataset.rows = dict(dataset.history[5])
    return dataset


def table(number):
    return json.loads((FOLDER / f"{number}.json").read_text())["tables"][0]


def manifest(number):
    return by_digest(hashlib.sha256((FOLDER / f"{number}.json").read_bytes()).hexdigest())


def by_digest(digest):
    return FOLDER / f"files/{digest}.json"


def part(digest):
    return FOLDER / f"files/{json.loads(by_digest(digest).read_text())[0]['sha256']}.parquet"


def one_of_each_kind():
    return [
        *(FOLDER / it for it in ["latest.json", "settings.json", "dataset", "2.json", "summary.json", "index.html"]),
        manifest(4),
        by_digest(table(4)["changes"][-1]["parts"]),
        by_digest(table(5)["description"]),
        part(table(5)["base"]["parts"]),
        min(Path("store").glob("geom/*/*")),
        min(FOLDER.glob("downloads/*")),
    ]


def follow_advice(dataset, run):
    for _ in range(3):
        if run.code == 0:
            return run
        advice = run.printed + run.said
        if "repeat the push with --resend" in advice:
            dataset.push("--resend")
            run = dataset.program.run("verify", ADDRESS, code=(0, 1))
        else:
            run = dataset.program.run(*shlex.split(re.search(r"`geoclaim (.*?)`", advice)[1]), code=(0, 1))
    return run.end()


def assert_has(archive, number, rows_of=None):
    copy = GeoPackage(f"{number}.gpkg")
    archive.pull(copy, f"--release={number}")
    expected = Dataset(archive.program, archive.place)
    expected.rows = archive.history[rows_of or number]
    expected.assert_in(copy)
    copy.path.unlink()


@pytest.mark.parametrize("damage", [Path.unlink, lambda it: it.write_bytes(b"")], ids=["removed", "emptied"])
def test_each_damaged_file_is_named_costs_no_other_and_has_a_repair(archive, original, damage):
    program = archive.program
    paths = [it for it in sorted(files()) if it.stat().st_size or damage is Path.unlink] if IS_LONG else one_of_each_kind()
    for path in paths:
        print(path)
        shutil.rmtree("store")
        shutil.copytree(original[0], "store")
        damage(path)
        # An empty page of the whole store can be that of someone else.
        is_doubtful = path.exists() and path.name == "index.html" and path.parent != FOLDER
        run = program.run("verify", ADDRESS, code=int(not is_doubtful))
        (run.says if is_doubtful else run.answers)(path.relative_to("store").as_posix())
        before = files()
        program.run(*SWEEP, code=(0, 1))
        assert before <= files()
        if path.exists() and damage is Path.unlink:
            path.unlink()
        follow_advice(archive, run)
        program.run(*SWEEP)
        assert json.loads((FOLDER / "settings.json").read_text())["keep_releases"] == "forever"
        assert_has(archive, "latest", rows_of=5)
        if IS_LONG:
            [report] = program.run("verify", ADDRESS, "--report=json").reports
            assert set(archive.history) <= {*report["sound_releases"], *report["given_up"]}
            for number in set(archive.history) - set(report["given_up"]):
                assert_has(archive, number)


def test_a_web_server_is_checked_by_digests(archive, web):
    address = f"{web.url}/releases/{TOPIC}/"
    archive.program.run("verify", address).answers("sound releases: 1 to 5")
    path = part(table(1)["base"]["parts"])
    path.write_bytes(path.read_bytes()[::-1])
    [report] = archive.program.run("verify", address, "--report=json", code=1).reports
    [file] = report["damaged"]
    assert (Path("store", file["path"]), file["releases"], file["remedy"]) == (path, [1, 2, 3], "give_up")


def test_a_gap_stops_only_its_own_dataset_and_can_be_given_up(archive):
    other = Dataset(archive.program, Directory(archive.place.path))
    other.place.topic = "roads"
    other.push("--keep-releases=2")
    other.change()
    other.change()
    manifest(3).unlink()
    (FOLDER / "3.json").unlink()
    before = files()
    run = archive.program.run(*SWEEP, "--report=json", code=1)
    assert {it.parts[2] for it in before - files()} == {"roads"} and run.reports[0]["error"]["cause"] == "damaged"
    follow_advice(archive, run).answers("releases given up: 3")
    archive.program.run(*SWEEP)
    assert_has(archive, 1)


@pytest.mark.parametrize("kind", ["part", "manifest", "pointer"])
def test_a_damaged_release_does_not_block_a_rollback(archive, kind):
    {"part": part(table(5)["base"]["parts"]), "manifest": manifest(5), "pointer": FOLDER / "latest.json"}[kind].write_text("")
    manifest(4).write_text("")
    archive.program.run("rollback", 3, *archive.place.writing)
    assert_has(archive, "latest", rows_of=3)
    archive.program.run("status", ADDRESS)
    archive.program.run(*SWEEP, "--keep-releases=1")
    archive.program.run("verify", ADDRESS)


def test_a_dataset_without_its_latest_manifest_can_go_back(archive):
    manifest(5).unlink()
    (FOLDER / "5.json").write_text("")
    before = files()
    for command in [SWEEP, ["verify", ADDRESS]]:
        run = archive.program.run(*command, code=1).says("5.json", "latest.json", "move both out of the store")
        assert "releases kept: 0" not in run.said
    assert files() == before
    for name in ["5.json", "latest.json"]:
        (FOLDER / name).rename(name)
    follow_advice(archive, archive.program.run("verify", ADDRESS, code=1)).answers("sound releases: 1 to 4")
    assert_has(archive, "latest", rows_of=4)
    archive.program.run(*SWEEP)
    assert archive.push()["release"] == 5
    archive.program.run("verify", ADDRESS).answers("sound releases: 1 to 5")


def test_a_dataset_of_an_earlier_program_outlasts_the_loss_of_its_retention(archive):
    (FOLDER / "dataset").write_text("")
    (FOLDER / "settings.json").unlink()
    archive.program.run(*SWEEP, "--keep-releases=30d").says("warning", "settings.json")
    (FOLDER / "summary.json").unlink(missing_ok=True)
    archive.change()
    archive.program.run("verify", ADDRESS).says("settings.json")
    archive.program.run(*SWEEP).says("warning", "settings.json")
    assert_has(archive, 1)
    archive.push("--keep-releases=30d")
    archive.program.run(*SWEEP).says("deleted 4 old releases")


def test_the_default_retention_still_deletes(dataset):
    dataset.change()
    dataset.change()
    backdate(FOLDER, 60)
    dataset.program.run(*SWEEP).says("deleted 1 old release")
