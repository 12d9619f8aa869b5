"""A repair keeps the selection of its copy."""

import json

import pytest
import shapely

from regional import feature

WEST = "--aoi=0,0,4,4"


@pytest.fixture
def run(program, copy):
    """Runs a command on a copy that has the clipped west of a local topic."""
    zones = [feature("border", shapely.box(3, 1, 5, 2), kind="lake"), feature("east", shapely.box(7, 1, 8, 2), kind="lake")]
    (program.folder / "zones.geojsonl").write_text("".join(json.dumps(zone) + "\n" for zone in zones))
    program.run("publish", "zones.geojsonl", "--local=feed")

    def run(command, *options, code=0):
        return program.run(command, "--local=feed", f"--sink={copy}", *options, code=code)

    run("consume", WEST, "--clip", "--group=west", "--until-end")
    return run


def test_a_repair_refuses_another_selection(run, copy):
    before = copy.read("features").by("feature_id")

    for selection in [[WEST], ["--aoi=6,0,9,4", "--clip"], [WEST, "--clip", "--where=knid = 'lake'"]]:
        for name in [[], ["--group=west"]]:
            run("verify", "--repair", *selection, *name, code=2).says("cannot repair the copy", "--aoi, --where and --clip")

    assert list(before) == ["border"]
    assert copy.read("features").by("feature_id") == before


def test_a_repair_takes_the_selection_that_its_consumer_has_changed_to(run, copy):
    east = ["--aoi=6,0,9,4", "--group=west"]
    run("consume", *east, "--until-end")
    copy.execute("DELETE FROM features")

    run("verify", "--repair", *east)

    assert copy.query("SELECT feature_id FROM features") == [("east",)]
