"""`STORE/releases/NAME/` names a dataset."""

from pathlib import Path

import pytest

from copies import GeoPackage
from dataset import WEST
from places import TOPIC
from program import changes

ADDRESS = f"store/releases/{TOPIC}/"


def report(program, *args):
    [found] = program.run(*args, "--report=json").reports
    return found


def test_each_spelling_names_the_dataset(dataset, web):
    for number, address in enumerate(
        [
            ADDRESS,
            ADDRESS.rstrip("/"),
            f"~/{ADDRESS}index.html",
            dataset.place.releases.as_uri(),
            f"{web.url}/releases/p%61rcels/index.html#releases",
            f"{web.url}/releases/{TOPIC}?token=a/b",
        ]
    ):
        web.take_requests()
        copy = GeoPackage(f"{number}.gpkg")
        dataset.program.pull(address, copy)
        dataset.assert_in(copy)
    assert {it.query for it in web.take_requests()} == {"token=a/b"}
    assert b"token=a" not in copy.path.read_bytes()


def test_each_command_takes_the_address(dataset, web, file):
    program, address = dataset.program, f"{web.url}/releases/{TOPIC}/"
    dataset.change()
    assert program.run("-v", "pull", "--aoi", WEST.split("=")[1], address, "--report", "json", file).reports[0]["added"] == 5
    assert program.pull(file)["release_before"] == 2
    assert report(program, "export", address, "out.gpkg", "--release", 1)["features"] == 10
    assert changes(report(program, "diff", "-o", "releases.geojson", address, 1, 2)) == (0, 1, 0)
    assert report(program, "status", address)["release"] == report(program, "status", "--dataset", address)["release"] == 2
    assert report(program, "verify", ADDRESS, file)["equal"] == 5
    for command in ["pull", "export", "diff", "status", "verify"]:
        printed = program.run(command, "--help").printed
        assert f"geoclaim {command} [OPTIONS] [URL" in printed and "https://example.org/releases/trees/" in printed


def test_the_address_wins_over_the_settings(dataset, file):
    program = dataset.program
    program.env |= {"GEOCLAIM_STORE": "nowhere", "GEOCLAIM_LOCAL": "nowhere"}
    Path("geoclaim.toml").write_text('topic = "other"\nbrokers = "127.0.0.1:1"\nsince = "2h"\n')
    assert report(program, "status", ADDRESS)["features"] == report(program, "diff", ADDRESS)["added"] == 10
    program.pull(ADDRESS, file)
    [layer] = report(program, "status", file)["layers"]
    assert (layer["store"], layer["topic"]) == (str(dataset.place.store), TOPIC)


@pytest.mark.parametrize("option", ["--store=other", "--dataset=other", "--topic=other", "--local=store"])
def test_an_option_must_not_contradict_the_address(dataset, file, option):
    dataset.program.run("pull", ADDRESS, file, option, code=2).says("cannot use both the URL of a dataset and --")
    assert not file.path.exists()
    dataset.program.pull(ADDRESS, file, "--store=store/", "--dataset", TOPIC)


def test_a_wrong_address_is_explained(dataset, web, file):
    run = dataset.program.run
    run("pull", web.url, file, code=2).says("write STORE/releases/NAME/")
    run("pull", ADDRESS, code=2).says("<COPY>")
    run("status", "store/releases/a%2Fb/", code=2).says("as the name of a dataset")
    run("pull", "store/releases/none/", file, code=1).says("cannot find the dataset none in store")
    run("pull", file, "--store", ADDRESS, code=1).says("give it as the first argument")


def test_copies_files_and_stores_can_lie_in_a_folder_of_releases(dataset):
    program, copy = dataset.program, "office/releases/copy.gpkg"
    Path(copy).parent.mkdir(parents=True)
    Path("store").rename("office/releases/store")
    program.pull(copy, "--store=office/releases/store")
    assert report(program, "status", copy)["layers"][0]["release"] == report(program, "diff", copy)["to"] == 1
    assert report(program, "verify", copy)["is_equal"]
    assert report(program, "export", "office/releases/out.geojson", "--store=office/releases/store")["features"] == 10
