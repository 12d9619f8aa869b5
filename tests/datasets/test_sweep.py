"""History is bounded, and old data can be erased."""

import pyarrow.parquet
import pytest

from copies import GeoPackage
from dataset import Dataset, lake, parcel
from places import TOPIC, Directory, Local


def sweep(dataset, *options):
    dataset.program.run("sweep", *dataset.place.writing, *options)


def has(place, text):
    for path, content in place.files().items():
        if text in str(pyarrow.parquet.read_table(path).to_pylist() if path.suffix == ".parquet" else content):
            return True
    return False


def test_recent_releases_stay_by_default_and_nothing_goes_without_delete(dataset, file):
    for _ in range(3):
        dataset.change()
    before = dataset.place.files()
    sweep(dataset, "--delete")
    sweep(dataset, "--keep-releases=1")
    assert dataset.place.files() == before
    assert dataset.pull(file, "--release=1")["release"] == 1


def test_kept_releases_stay_whole_and_older_copies_continue(dataset, file):
    dataset.pull(file)
    for positions in [400, 500, 600]:
        dataset.rows["lake"] = lake(positions)
        dataset.push()
    sweep(dataset, "--delete", "--keep-releases=2")
    pinned = GeoPackage("pinned.gpkg")
    dataset.program.run("pull", pinned, *dataset.place.reading, "--release=2", code=1)
    dataset.pull(pinned, "--release=3")
    assert pinned.read(TOPIC).values("geom")["lake"] == lake(500)["geom"]
    dataset.program.pull(file)
    dataset.assert_in(file)


@pytest.mark.parametrize("place", [Directory, Local])
def test_one_kept_release_has_nothing_of_a_deleted_row(program, file, place):
    dataset = Dataset(program, place(program.folder / "data"))
    # With so many rows, one deletion makes no new base.
    dataset.rows = {f"p{n}": parcel(n / 100) for n in range(300)} | {"lake": lake()}
    dataset.push()
    kept = set(dataset.place.store.glob("geom/*/*"))
    dataset.rows |= {"private-id": parcel(1, name="private name"), "pond": lake(300)}
    dataset.push("--resend")
    dataset.pull(file)
    assert has(dataset.place, "private")
    del dataset.rows["private-id"], dataset.rows["pond"]
    dataset.push()
    sweep(dataset, "--delete", "--keep-releases=1")
    assert not has(dataset.place, "private")
    program.pull(file)
    dataset.assert_in(file)
    if place is Directory:
        assert set(dataset.place.store.glob("geom/*/*")) == kept


def test_a_body_of_another_dataset_stays(dataset, file):
    other = Dataset(dataset.program, Directory(dataset.place.path))
    other.place.topic = "lakes"
    for each in [dataset, other]:
        each.rows["lake"] = lake()
        each.push()
    del dataset.rows["lake"]
    dataset.push()
    sweep(dataset, "--delete", "--keep-releases=1")
    other.pull(file)
    other.assert_in(file, layer="lakes")
