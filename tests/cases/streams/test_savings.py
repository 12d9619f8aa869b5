"""The downloaded and the skipped bytes add up to the bodies in the store."""

from pathlib import Path

import pytest

from coasts import Coasts, coast, edited
from places import Bucket

SAMPLE = Path(__file__).parents[3] / "cli/sample/features.geojson"
WEST = "--aoi=0,0,4,4"
CORNER = "--aoi=3.8,1.9,4,2.1"


def accounted(report):
    return report["bytes_fetched"] + report["bytes_not_fetched"]


def stored(coasts):
    return sum(path.stat().st_size for path in coasts.store.glob("geom/*/*") if path.suffix != ".patch")


@pytest.mark.kafka
@pytest.mark.s3
def test_the_sample_in_a_bucket(program):
    bucket = Bucket(program, has_topic=True)
    [published] = program.run("publish", SAMPLE, *bucket.writing, "--create-topic", "--report=json").reports
    assert published["bytes_saved"] > published["bytes_stored"]
    for number, options in enumerate([[], ["--sink=stdout:", "--from-state"]]):
        region = ["--aoi=-72,-35,-70,-32", f"--group={bucket.topic}-{number}", *options]
        report = program.run("consume", *bucket.writing, *region, "--until-end", "--report=json").reports[-1]
        assert report["fetched"] == 1
        assert accounted(report) == published["bytes_stored"], options


@pytest.mark.parametrize("form", ["geoclaim", "cloudevents"])
def test_events_and_loads_of_copies_and_handlers(program, form):
    coasts = Coasts(program)
    options = ["--encode=zstd", f"--envelope={form}"]
    coasts.publish([coast(str(number), 500, 10 * number) for number in range(8)], *options)
    # This one stays in the tail.
    coasts.publish([coast("late", 500, 100)], *options)
    for name, start in [("log", []), ("state", ["--from-state"])]:
        for sink in [f"{name}.gpkg", "stdout:"]:
            report = coasts.consume(f"--group={name}-{sink.strip(':')}", *start, sink=sink, cache=None, area=WEST)
            assert accounted(report) == stored(coasts), (name, sink)

    program.run("snapshot", *coasts.place)
    assert accounted(coasts.consume("--from-state", cache=None, area=WEST)) == stored(coasts)
    # A comparison with the new snapshot counts nothing again.
    assert coasts.consume("--group=log-log.gpkg", sink="log.gpkg", area=WEST)["bytes_not_fetched"] == 0


def test_patches_partial_downloads_and_a_feature_that_leaves(program):
    coasts = Coasts(program)
    patched, clipped = [], []
    first = coast("a", 50_000)
    for version in [first, edited(first, coasts.random), coast("a", 500, 50)]:
        coasts.publish([version], "--encode=zstd")
        patched.append(coasts.consume(area=WEST))
        clipped.append(coasts.consume("--clip", "--partial-from=1KiB", sink="clipped.gpkg", cache=None, area=CORNER))

    assert [report["patches"]["applied"] for report in patched] == [0, 1, 0]
    assert [report["partly_fetched"] for report in clipped] == [1, 1, 0]
    assert sum(map(accounted, patched)) == sum(map(accounted, clipped)) == stored(coasts)
