"""An edit of the areas counts while a job opens, and a file without an edit causes no reload."""

import json

import pytest
import shapely

from places import Bucket
from program import wait_until
from regional import RoutedTopic, feature, upsert
from store_proxy import StoreProxy

pytestmark = pytest.mark.kafka

SMALL, LARGE = shapely.box(0, 0, 4, 4), shapely.box(0, 0, 8, 4)
RELOAD = "loaded 1 area from"


@pytest.fixture
def world(program):
    world = RoutedTopic(program, {"west": SMALL})
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    world.create().send(upsert("near", "first", shapely.Point(1, 1)), upsert("far", "first", shapely.Point(7, 1)))
    return world


def write_areas(path, shape):
    # The area without a geometry gives a warning whenever the file is loaded.
    areas = [feature("west", shape), {"type": "Feature", "id": "empty", "properties": {}, "geometry": None}]
    draft = path.with_name("draft")
    draft.write_text(json.dumps({"type": "FeatureCollection", "features": areas}))
    draft.replace(path)


class EditingProxy(StoreProxy):
    """Enlarges the area at the first request. The job has then read the file, and cannot run yet."""

    def __init__(self, program, areas):
        super().__init__(program)
        self.edits = [areas]

    def note(self, method, path):
        if self.edits:
            write_areas(self.edits.pop(), LARGE)


@pytest.mark.parametrize("job", ["router", "handler", "copy"])
def test_an_edit_during_the_start_counts(world, job):
    program, areas = world.program, world.program.folder / "areas.geojson"
    write_areas(areas, SMALL)
    consume = ["consume", "--aoi", areas, f"--group={world.name}-{job}"]
    arguments = {
        "router": world.router(areas=areas),
        "handler": [*consume, "--sink=stdout:"],
        "copy": [*consume, "--sink=a.gpkg"],
    }

    def has_far(run):
        if job == "router":
            return world.topic_id(world.topic_of("west")) and "far" in world.latest("west")
        if job == "handler":
            return '"far"' in run.output(0)
        return program.run("verify", *arguments[job][1:], code=(0, 1)).code == 0

    with EditingProxy(program, areas) as proxy, proxy.program.start(*arguments[job]) as run:
        world.wait_until_said(run, RELOAD)
        wait_until(lambda: has_far(run), 0.5)
        run.process.terminate()
        assert run.end().said.count(RELOAD) == 1


def test_an_unchanged_file_is_not_reloaded(world):
    areas = world.program.folder / "areas.geojson"
    write_areas(areas, SMALL)
    # The filter changes the digests of the areas.
    arguments = ["consume", "--aoi", areas, f"--group={world.name}-lines", "--sink=stdout:", "--where=event = 'first'"]
    with world.program.start(*arguments) as run:
        wait_until(lambda: run.has_ended() or '"near"' in run.output(0))
        assert run.output(1).count("has no geometry") == 1
        # This warning comes after all that the first look at the file has caused.
        areas.unlink()
        world.wait_until_said(run, "keeping the previous areas")
        run.process.terminate()
        said = run.end().said
    assert (said.count(RELOAD), said.count("cannot reload"), said.count("has no geometry")) == (0, 1, 1), said
