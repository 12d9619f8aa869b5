"""Only a sink that cannot lose events to another one has a default group."""

import pytest
import shapely

from copies import GeoPackage
from regional import RoutedTopic, feature

pytestmark = pytest.mark.kafka

CONSUME = ["consume", "--aoi=0,0,4,4", "--until-end"]


@pytest.fixture
def world(program):
    world = RoutedTopic(program, {})
    world.publish([feature(name, shapely.Point(1, 1)) for name in "abc"], "--create-topic", "--partitions=1")
    return world


def ids(run):
    return sorted(line["id"] for line in run.reports)


def test_a_sink_that_keeps_no_position_is_refused_before_it_takes_an_event(program, world):
    folder = program.folder / "clipped"
    for sink in ["stdout:", "http://127.0.0.1:1/", f"kafka:{world.name}.out", folder.as_uri()]:
        run = program.run(*CONSUME, f"--sink={sink}", code=2).says("--group", "--without-group", "geoclaim continues")
        assert not run.printed

    assert not folder.exists()
    assert ids(program.run(*CONSUME, "--sink=stdout:", f"--group={world.group}")) == ["a", "b", "c"]


def test_a_look_and_a_replay_need_no_group(program, world):
    for option in ["--without-group", "--from-start"]:
        assert ids(program.run(*CONSUME, "--sink=stdout:", option)) == ["a", "b", "c"]


def test_two_geopackages_without_a_group_both_get_all_features(program, world):
    for name in "de":
        world.publish([feature(name, shapely.Point(1, 1))])
        for file in ["first.gpkg", "second.gpkg"]:
            program.run(*CONSUME, f"--sink={file}")

    for file in ["first.gpkg", "second.gpkg"]:
        assert GeoPackage(file).query("SELECT feature_id FROM features ORDER BY 1") == [(name,) for name in "abcde"]
