"""A number or a date names an ancestor of the latest release, whatever other manifests a store or a cache has."""

import hashlib
import json
import shutil
from datetime import UTC, datetime

import pytest

from dataset import Dataset, parcel
from places import Directory


def edit_latest(place, edit):
    """Changes the latest manifest, as if another program or another clock had written it."""
    pointer = json.loads(place.read("latest.json"))
    commit = place.releases / f"{pointer['number']}.json"
    manifest = json.loads(commit.read_text())
    edit(manifest)
    text = json.dumps(manifest).encode()
    (place.releases / f"files/{pointer['sha256']}.json").unlink()
    pointer["sha256"] = hashlib.sha256(text).hexdigest()
    commit.write_bytes(text)
    (place.releases / f"files/{pointer['sha256']}.json").write_bytes(text)
    (place.releases / "latest.json").write_text(json.dumps(pointer))


class Diary(Dataset):
    """A dataset of one row, whose name tells the release."""

    def __init__(self, program):
        super().__init__(program, Directory(program.folder / "store"))

    def add(self, name, day, has_links=True):
        """Makes a release at noon of a day of January 2020. Version 0.1.0 writes no links."""

        def edit(manifest):
            manifest["written_ms"] = int(datetime(2020, 1, day, 12, tzinfo=UTC).timestamp() * 1000)
            if not has_links:
                manifest.pop("ancestors", None)

        self.rows = {"p": parcel(0, name=name)}
        self.push()
        edit_latest(self.place, edit)

    def export(self, choice, code=0):
        return self.program.run("export", "out.geojson", *self.place.reading, f"--release={choice}", code=code)

    def name_in(self, choice):
        self.export(choice)
        [feature] = json.loads((self.program.folder / "out.geojson").read_text())["features"]
        return feature["properties"]["name"]

    def lose(self, number):
        digest = hashlib.sha256(self.place.read(f"{number}.json")).hexdigest()
        (self.place.releases / f"{number}.json").unlink()
        (self.place.releases / f"files/{digest}.json").unlink()


@pytest.fixture
def diary(program):
    return Diary(program)


@pytest.mark.parametrize("has_links", [True, False], ids=["links", "no links"])
def test_no_manifest_from_before_a_restore_is_taken(diary, has_links):
    releases = diary.place.releases
    diary.add("first", 1, has_links)
    shutil.copytree(releases, "backup")
    for number in range(2, 5):
        diary.add(f"abandoned {number}", number, has_links)
    shutil.move(releases, "cache")
    shutil.copytree("backup", releases)
    for number in range(2, 11):
        diary.add(f"real {number}", number, has_links)

    def add_cached_files():
        shutil.copytree("cache", releases, dirs_exist_ok=True, ignore=shutil.ignore_patterns("latest.json"))

    shutil.copytree(releases, "real")
    add_cached_files()
    assert [diary.name_in(it) for it in [1, 2, 4, "2020-01-03"]] == ["first", "real 2", "real 4", "real 3"]
    shutil.rmtree(releases)
    shutil.move("real", releases)
    diary.program.run("sweep", "--store=store", "--delete", "--keep-releases=5")
    add_cached_files()
    diary.export(3, code=1).says("nothing shows that 3.json belongs to the history")
    diary.export("2020-01-03", code=1).says("before release 6", "no longer kept")


@pytest.mark.parametrize("unlinked", [[], [6, 7], range(1, 15)], ids=["links", "some links", "no links"])
def test_a_date_finds_the_same_release_as_a_walk_although_clocks_were_wrong(diary, unlinked):
    days = [2, 3, 20, 21, 22, 23, 24, 25, 26, 6, 27, 4, 28, 29]
    for number, day in enumerate(days, 1):
        diary.add(str(number), day, number not in unlinked)
    for day in [2, 3, 4, 6, 22, 28]:
        expected = max(number for number, own in enumerate(days, 1) if own <= day)
        assert diary.name_in(f"2020-01-{day:02}") == str(expected)
    diary.export("2020-01-01", code=1).says("none is that old")


def test_links_bridge_lost_manifests(diary):
    for number in range(1, 9):
        diary.add(str(number), number)
    for number in [4, 5, 6]:
        diary.lose(number)
    assert [diary.name_in(it) for it in [3, 2, "2020-01-03"]] == ["3", "2", "3"]
    diary.export(5, code=1)
    diary.export("2020-01-05", code=1)
