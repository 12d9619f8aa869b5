"""A consumer with a cache downloads a patch instead of a body, and needs none."""

import json
import os
import threading

import pytest
import shapely

from coasts import DAMAGE_TO_BASES, DAMAGE_TO_PATCHES, Coasts, coast, digest_of, edited, frame_of, text_of, uses
from copies import PostGis
from places import Bucket
from program import PATIENCE
from web import Answer, Proxy

# A corner of the first coast.
CORNER = "--aoi=3.8,1.9,4,2.1"


@pytest.fixture
def coasts(program):
    """One feature of 46 kB."""
    coasts = Coasts(program)
    coasts.publish([coast("a", 2_000)])
    return coasts


def test_after_each_kind_of_damage_the_body_is_fetched_and_is_the_next_base(coasts):
    coasts.consume()
    for name, damage in (DAMAGE_TO_PATCHES | DAMAGE_TO_BASES).items():
        base = coasts.edit("a")
        if name in DAMAGE_TO_BASES:
            damage(coasts.cached(base))
        else:
            damage(coasts.patch_of(coasts.features["a"], base), text_of(base))
        whole = len(text_of(coasts.features["a"]))
        coasts.edit("a")
        report = coasts.consume()
        assert uses(report) == (1, 0, 1), name
        assert whole < report["bytes_fetched"] < whole + 1_000, name
        assert coasts.cached(base).exists() == (name in DAMAGE_TO_PATCHES), name
        coasts.assert_copied()


def test_a_patch_of_another_program_with_another_length_is_applied(coasts):
    coasts.consume()
    base = coasts.features["a"]
    # A higher level of compression makes a shorter patch of these words.
    words = " ".join(coasts.random.choices(["north", "south", "east", "west", "cape", "bay"], k=2_000))
    coasts.publish([base | {"properties": {"edit": 1, "note": words}}])
    patch = coasts.patch_of(coasts.features["a"], base)
    other = frame_of(text_of(coasts.features["a"]), text_of(base), write_content_size=False, write_checksum=True)
    assert len(other) < patch.stat().st_size
    patch.write_bytes(other)
    assert uses(coasts.consume()) == (1, 0, 0)
    coasts.assert_copied()


def test_a_backlog_costs_its_patches_in_each_order_and_with_memory_for_one_of_them(coasts):
    options = [[], ["--order=feature"], ["--memory-budget=150KiB"], ["--cache-size=60KiB"]]
    first = coasts.features["a"]
    for number in range(len(options)):
        coasts.consume(sink=f"{number}.gpkg", cache=f"cache-{number}")
    for _ in range(5):
        coasts.edit("a")
    # Back to the first version and on, so that a base is also the result of a later patch.
    coasts.publish([first])
    coasts.edit("a")
    patch_bytes = sum(it.stat().st_size for it in coasts.store.glob("geom/*/*.patch"))
    for number, own in enumerate(options):
        report = coasts.consume(*own, sink=f"{number}.gpkg", cache=f"cache-{number}")
        assert report["applied"] == 7 and uses(report) in [(6, 0, 0), (7, 0, 0)], own
        assert 0 < report["bytes_fetched"] <= patch_bytes < 2_000, own
        assert report["bytes_not_fetched"] >= report["patches"]["bytes_saved"] > 6 * 40_000, own
        coasts.assert_copied(f"{number}.gpkg")


def test_an_edit_passes_a_predecessor_that_has_neither_patch_nor_body(coasts, program):
    coasts.consume()
    base = coasts.edit("a")
    lost = coasts.edit("a")
    coasts.edit("a")
    coasts.patch_of(lost, base).unlink()
    coasts.patch_of(lost, base).with_name(f"{digest_of(lost)}.json").unlink()
    report = program.run(*coasts.consuming("--fresh-window=1s"), code=(0, 1)).reports[-1]
    assert (report["applied"], report["dead_lettered"], uses(report)) == (2, 1, (1, 1, 1))
    coasts.assert_copied()


def test_a_patch_that_does_not_fit_into_the_memory_means_a_whole_body(coasts, program):
    lines = {"sink": "stdout:"}
    program.run(*coasts.consuming("--group=g", **lines))
    coasts.edit("a")
    run = program.run(*coasts.consuming("--group=g", "--memory-budget=64KiB", **lines)).says("raise the memory budget")
    assert json.loads(run.printed.splitlines()[0])["geometry"] == coasts.features["a"]["geometry"]
    assert uses(run.reports[-1]) == (0, 0, 1)


def test_a_consumer_without_a_cache_says_so_once(coasts, program):
    assert "no cache" not in program.run(*coasts.consuming(cache=None)).said
    coasts.edit("a")
    coasts.edit("a")
    run = program.run(*coasts.consuming(cache=None))
    assert run.said.count("no cache") == 1 and uses(run.reports[-1]) == (0, 2, 0)
    run = program.run(*coasts.consuming(sink="cached.gpkg"))
    assert "no cache" not in run.said and run.reports[-1]["applied"] > 0


def test_old_versions_leave_a_full_cache_before_the_base_of_another_feature(coasts):
    coasts.publish([coast("b", 2_000, west=10)])
    coasts.consume()
    for _ in range(4):
        coasts.edit("a")
    assert uses(coasts.consume("--cache-size=160KiB")) == (4, 0, 0)
    coasts.edit("b")
    assert uses(coasts.consume("--cache-size=160KiB")) == (1, 0, 0)


@pytest.mark.postgis
def test_each_sink_gets_patched_bodies(coasts, program):
    database = PostGis(has_extension=True)
    sinks = {"postgis": database, "lines": "stdout:", "objects": (program.folder / "objects").as_uri()}
    for applied in [0, 1]:
        if applied:
            coasts.edit("a")
        for name, sink in sinks.items():
            assert uses(coasts.consume(f"--group={name}", sink=sink, cache=name)) == (applied, 0, 0), name
    coasts.assert_copied(database)
    assert sorted(json.loads(it.read_text())["properties"]["edit"] for it in program.folder.glob("objects/jobs/*/*")) == [0, 1]


def test_a_consumer_that_clips_takes_the_patch_only_if_it_is_cheaper_than_its_chunks(program, file):
    coasts, clip = Coasts(program), ["--clip", "--partial-from=1KiB"]
    coasts.publish([coast("a", 50_000)], "--encode=zstd")

    def downloads():
        """Returns the reports of a consumer whose cache a neighbour has filled, and of one that has only chunks."""
        shared = coasts.consume(*clip, area=CORNER)
        alone = coasts.consume(*clip, area=CORNER, sink="alone.gpkg", cache="own")
        assert alone["partly_fetched"] == 1 and shared["bytes_fetched"] <= alone["bytes_fetched"]
        expected = shapely.geometry.shape(coasts.features["a"]["geometry"]).buffer(0) & shapely.box(3.8, 1.9, 4, 2.1)
        assert file.read("features").rows[0]["geom"].area == pytest.approx(expected.area)
        coasts.consume(sink="neighbour.gpkg")
        return shared, alone

    coasts.consume(sink="neighbour.gpkg")
    downloads()
    coasts.edit("a", "--encode=zstd")
    shared, alone = downloads()
    assert (uses(shared), uses(alone)) == ((1, 0, 0), (0, 1, 0)) and shared["bytes_fetched"] < 2_000

    base = coasts.edit("a", "--encode=zstd")
    coasts.patch_of(coasts.features["a"], base).unlink()
    shared, _ = downloads()
    assert (uses(shared), shared["partly_fetched"]) == ((0, 0, 1), 1)

    # The far side changes much.
    base = coasts.features["a"]
    [ring], [other] = base["geometry"]["coordinates"], coast("other", 50_000)["geometry"]["coordinates"]
    geometry = {"type": "Polygon", "coordinates": [ring[:20_000] + other[20_000:28_000] + ring[28_000:]]}
    coasts.publish([base | {"geometry": geometry}], "--encode=zstd")
    shared, _ = downloads()
    assert (uses(shared), shared["partly_fetched"]) == ((0, 0, 0), 1)
    assert shared["bytes_fetched"] < coasts.patch_of(coasts.features["a"], base).stat().st_size


@pytest.mark.s3
def test_a_patch_that_is_missing_forbidden_or_hanging_gets_one_request(program):
    coasts = Coasts(program, ["--local=data", *Bucket(program, has_topic=False).reading])
    coasts.publish([coast("a", 2_000)])
    coasts.consume()
    versions = [coasts.features["a"]]
    for _ in range(4):
        versions.append(edited(versions[-1], coasts.random))
        coasts.publish(versions[-1:])
    asked, has_ended = [], threading.Event()

    def disturb(request, forward):
        if not request.path.endswith(".patch"):
            return forward()
        asked.append(request.path)
        if len(asked) == 3:
            has_ended.wait(PATIENCE)
        return forward() if len(asked) == 4 else Answer(403 if len(asked) == 2 else 404)

    with Proxy(os.environ["AWS_ENDPOINT"], disturb) as proxy:
        program.env["AWS_ENDPOINT"] = proxy.origin
        try:
            assert uses(coasts.consume()) == (1, 0, 3)
        finally:
            has_ended.set()
    assert len(asked) == len(set(asked)) == 4
    coasts.assert_copied()


def test_inspect_names_the_patch_and_its_base(coasts, program):
    base = coasts.edit("a")
    first, second = program.run("inspect", *coasts.place).printed.splitlines()
    assert "patch" not in first
    assert f"  patch of {coasts.patch_of(coasts.features['a'], base).stat().st_size} B from {digest_of(base)}" in second
