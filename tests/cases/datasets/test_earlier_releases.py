"""A first push continues what earlier releases of geoclaim wrote: see `tests/compatibility`."""

import json
import shutil
from pathlib import Path

import pytest
import shapely

from copies import GeoPackage
from program import changes

FIXTURES = Path(__file__).parents[2] / "compatibility"


def unpack(release):
    shutil.copytree(FIXTURES / release, ".", dirs_exist_ok=True)
    for path in list(Path().rglob("*%3A*")):
        path.rename(str(path).replace("%3A", ":"))


def state(name):
    features = map(json.loads, (FIXTURES / f"input/{name}.geojsonl").read_text().splitlines())
    return {it["id"]: (it["properties"], shapely.geometry.shape(it["geometry"])) for it in features}


def assert_consumed(copy, name):
    rows = copy.read("features").by("feature_id")
    found = {key: (json.loads(row["properties"]), row["geom"]) for key, row in rows.items()}
    assert found == {key: it for key, it in state(name).items() if key != "far"}


def assert_pulled(copy, name):
    found = {}
    for key, row in copy.read("features").by("id").items():
        found[key] = {it: row[it] for it in row if it not in ("fid", "id", "geom") and row[it] is not None}, row["geom"]
    assert found == state(name)


@pytest.mark.parametrize(("release", "directory"), [("65f2631", "local"), ("2e0710a", "local"), ("2e0710a", "trimmed")])
@pytest.mark.parametrize("first", ["second", "third"])
def test_a_directory_becomes_a_dataset_and_its_copy_continues(program, file, release, directory, first):
    unpack(release)
    place = ["--local", directory]
    # The path of the sink is part of the default group.
    consume = ["consume", *place, "--aoi=8,47,9,48", "--sink", f"gpkg:/proc/self/cwd/{directory}.gpkg", "--until-end"]
    for name in [first, "first"]:
        report = program.push(FIXTURES / f"input/{name}.geojsonl", *place, "--inline-limit=4KiB", "--allow-schema-change")
        assert report["is_new"]
        program.run(*consume)
        assert_consumed(GeoPackage(f"{directory}.gpkg"), name)
        program.pull(file, *place)
        assert_pulled(file, name)


def test_the_first_push_is_guarded_by_what_the_topic_has(program):
    unpack("2e0710a")
    towns = FIXTURES / "input/towns.geojsonl"
    program.run("push", towns, "--local=local", "--max-delete=50%", code=1).says("it lacks")
    assert changes(program.push(towns, "--local=local", "--topic=towns")) == (2, 0, 0)
    # The other topic of the directory is still a stream.
    program.run("publish", FIXTURES / "input/third.geojsonl", "--local=local")
