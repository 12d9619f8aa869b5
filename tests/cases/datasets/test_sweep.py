"""History is bounded, and old data can be erased."""

import os
import re
import shlex
import uuid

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


ERASE = ["--keep-releases=1", "--delete"]


def with_history(program, name, *options):
    """Returns a dataset whose first release has a private name and a body, which the second one lacks."""
    dataset = Dataset(program, Directory(program.folder / "my store"))
    dataset.place.topic = name
    dataset.rows |= {"gone": parcel(1, name="private"), "lake": lake(300 + len(name))}
    dataset.push(*options)
    del dataset.rows["gone"], dataset.rows["lake"]
    dataset.push(*options)
    return dataset


def is_erased(dataset):
    parts = list(dataset.place.releases.glob("files/*.parquet"))
    assert parts
    return not any("private" in str(pyarrow.parquet.read_table(it).to_pylist()) for it in parts)


def advised_commands(run):
    return [shlex.split(it) for it in re.findall(r"`geoclaim (.*?)`", run.said)]


def test_an_erasure_of_several_datasets_spares_the_archives_and_prints_their_commands(program, file):
    store = "--store=my store"
    only = with_history(program, "only", "--keep-releases=forever")
    program.run("sweep", store, *ERASE)
    assert is_erased(only)
    only.push("--keep-releases=1")

    archives = [with_history(program, f"kept-{it}", f"--keep-releases={it}") for it in ["forever", "2y", "5"]]
    plain = with_history(program, "plain")
    [plan] = program.run("sweep", store, "--keep-releases=1", "--report=json", code=1).reports
    assert (plan["error"]["cause"], len(plan["problems"])) == ("refused", 3)
    run = program.run("sweep", store, *ERASE, "--quiet", code=1)
    assert is_erased(plain) and not any(map(is_erased, archives))
    assert len(list(plain.place.store.glob("geom/*/*"))) == len(archives)
    assert archives[0].pull(file, "--release=1")["added"] == 12
    for command in advised_commands(run):
        program.run(*command)
    assert all(map(is_erased, archives))


@pytest.mark.kafka
def test_an_erasure_with_brokers_spares_the_archives_among_the_other_topics(program):
    brokers = f"--brokers={os.environ['TEST_BROKERS']}"
    names = [f"erased-{uuid.uuid4().hex[:8]}" for _ in range(3)]
    named, *archives = (with_history(program, it, brokers, "--create-topic", "--keep-releases=forever") for it in names)
    run = program.run("sweep", *named.place.writing, brokers, *(f"--also-topic={it}" for it in names[1:]), *ERASE, code=1)
    assert is_erased(named) and not any(map(is_erased, archives))
    for command in advised_commands(run):
        program.run(*command)
    assert all(map(is_erased, archives))
