"""What a compressed body costs, and how publishers with different settings of zstd share it."""

import json
import os
import time
from collections import Counter
from pathlib import Path

import pytest
import shapely
import zstandard

from coasts import WORLD, Coasts, coast, edited, flipped, text_of, uses
from copies import GeoPackage
from places import Bucket
from program import PROGRAM, Program

DEFAULT = "--encode=zstd"
# `test_pinned_bodies.py` shows that this writes the bytes of 0.1.2.
RELEASED = "--encode=zstd:3"
BOTH_WAYS = pytest.mark.parametrize(("first", "second"), [(RELEASED, DEFAULT), (DEFAULT, RELEASED)], ids=["up", "down"])
NIGHT = ["publish", "coasts.geojsonl", "--local=data", "--delete-missing"]


@pytest.fixture(scope="module")
def features():
    """A feature with a chunk table, and one without."""
    return [coast("chunked", 50_000), coast("whole", 15_000, west=10)]


@pytest.fixture
def source(program, features):
    Path("coasts.geojsonl").write_bytes(b"\n".join(map(text_of, features)))


def night(program, *options):
    """Returns the numbers of events that were sent, and of bodies that were written, repaired and renewed."""
    return effects(program.run(*NIGHT, "--report=json", *options))


def effects(run):
    report = run.reports[-1]
    assert ("damaged" in run.said) == (report["bodies_repaired"] > 0), run.said
    return tuple(report[name] for name in ["published", "bodies_written", "bodies_repaired", "bodies_renewed"])


def objects():
    return {path: path.read_bytes() for path in Path("data/bodies/geom").rglob("*.zst")}


def decoded(content):
    return zstandard.ZstdDecompressor().stream_reader(content, read_across_frames=True).read()


def instructions(program, *args):
    """Returns the numbers of instructions that a command spends in SHA-256, and in the encoder of zstd."""
    options = ["--tool=cachegrind", "--cache-sim=no", "--demangle=no", "--cachegrind-out-file=counts"]
    Program(program.folder, "valgrind").run(*options, PROGRAM, *args)
    counts, function = Counter(), ""
    for line in Path("counts").read_text().splitlines():
        if line.startswith("fn="):
            function = line
        elif line[:1].isdigit():
            counts[function] += int(line.split()[1])
    return [sum(count for name, count in counts.items() if part in name) for part in ["4sha2", "ZSTD_compressBlock"]]


@pytest.mark.program("valgrind")
def test_an_unchanged_body_is_hashed_once_and_not_compressed_and_a_reader_hashes_it_once(program, features):
    Path("coasts.geojsonl").write_bytes(text_of(features[0]))
    # This run hashes the body once, and compresses only its snapshot.
    once, compressed = instructions(program, "publish", "coasts.geojsonl", "--local=plain", "--delete-missing")
    assert once > len(text_of(features[0])) and compressed > 0
    night(program, DEFAULT)

    # The margins are for envelopes and the snapshot.
    hashed, compressed_again = instructions(program, *NIGHT, DEFAULT)
    read, _ = instructions(program, "consume", "--local=data", "--until-end", WORLD, "--sink=stdout:")
    assert (hashed / once, compressed_again, read / once) == pytest.approx((1, 0, 1), rel=0.03)


@pytest.mark.countries
def test_the_countries_take_less_room_than_with_the_released_setting(program):
    program.run("publish", os.environ["TEST_COUNTRIES"], "--id-property=A3", "--local=data", DEFAULT)
    sizes = [len(content) for content in objects().values()]
    bytes_of_release = 43_756_884
    assert len(sizes) == 93 and sum(sizes) <= 0.85 * bytes_of_release


@BOTH_WAYS
def test_another_compression_is_no_change(program, source, first, second):
    versioned = "--version-property=edit"
    assert night(program, first, versioned) == (2, 2, 0, 0)
    before = objects()
    assert night(program, second, versioned) == (0, 0, 0, 0)
    [report] = program.run(*NIGHT, second, versioned, "--dry-run", "--report=json").reports
    assert report["unchanged"] == 2
    assert night(program, second, versioned, "--resend") == (2, 0, 0, 0)
    assert objects() == before


def test_an_old_body_is_renewed_only_if_its_event_is_sent(program, source):
    night(program, RELEASED)
    # What a sweep with the default times announces.
    times = {"publish_deadline": 600, "margin": 86_400, "settle": 10, "delete_deadline": 5, "grace": 3_600}
    announcement = {"boundary_seconds": 31 * 86_400, "timing": {f"{name}_seconds": times[name] for name in times}}
    Path("data/bodies/sweep").mkdir(exist_ok=True)
    Path("data/bodies/sweep/boundary.json").write_text(json.dumps(announcement))
    for path in objects():
        os.utime(path, (time.time() - 20 * 86_400,) * 2)
    assert night(program, DEFAULT) == (0, 0, 0, 0)
    # The version changes the envelopes, but not the bodies.
    assert night(program, DEFAULT, "--version-property=edit") == (2, 0, 0, 2)


def mark(path, content):
    path.write_bytes(flipped(content))
    Path("data/bodies/damaged").mkdir(exist_ok=True)
    Path("data/bodies/damaged", path.name).touch()


DAMAGE = {
    "missing": lambda path, _: path.unlink(),
    "empty": lambda path, _: path.write_bytes(b""),
    # Of a body in chunks, this cuts only the table.
    "cut": lambda path, content: path.write_bytes(content[:-9]),
    "lengthened": lambda path, content: path.write_bytes(content + b"\n"),
    "another_body": lambda path, content: path.write_bytes(zstandard.compress(flipped(decoded(content)), 1)),
    "marked": mark,
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_an_unchanged_body_is_repaired_without_an_event(program, source, features, damage):
    night(program, RELEASED)
    for path, content in objects().items():
        DAMAGE[damage](path, content)
    assert night(program, DEFAULT) == ((0, 2, 0, 0) if damage == "missing" else (0, 0, 2, 0))
    assert set(map(decoded, objects().values())) == set(map(text_of, features))
    assert night(program, DEFAULT) == (0, 0, 0, 0)
    assert_partly_fetched(program, features[0], "--local=data")


def assert_partly_fetched(program, feature, *place):
    options = ["--aoi=1.9,3.8,2.1,4", "--clip", "--partial-from=1KiB", "--sink=part.gpkg", "--report=json"]
    [report] = program.run("consume", "--until-end", *place, *options).reports
    assert report["partly_fetched"] == report["fetched"] > 0 and report["chunk_failures"] == 0
    [row] = GeoPackage("part.gpkg").read("features").rows
    expected = shapely.geometry.shape(feature["geometry"]) & shapely.box(1.9, 3.8, 2.1, 4)
    assert (row["geom"] ^ expected).area < 1e-6 < expected.area


@pytest.mark.kafka
@BOTH_WAYS
def test_a_feed_keeps_the_objects_of_another_compression(program, source, features, first, second):
    topic = f"bodies-{time.time_ns()}"
    program.env |= {
        "GEOCLAIM_STORE": Bucket(program, has_topic=False).reading[1],
        "GEOCLAIM_BROKERS": os.environ["TEST_BROKERS"],
        "GEOCLAIM_TOPIC": topic,
    }
    for encoding, written in [(first, 2), (second, 0)]:
        options = [] if encoding == DEFAULT else [encoding]
        run = program.run("publish", "coasts.geojsonl", "--create-topic", "--partitions=1", "--report=json", *options)
        assert effects(run) == (2, written, 0, 0)

    assert len({envelope["body_encoded_bytes"] for envelope in program.run("inspect", "--json").reports}) == 4
    program.run("audit", "--all")
    assert_partly_fetched(program, features[0], f"--group={topic}")
    program.run("verify", "--aoi=1.9,3.8,2.1,4", "--clip", "--sink=part.gpkg", f"--group={topic}")


@BOTH_WAYS
def test_a_patch_has_a_base_in_another_compression(program, features, first, second):
    coasts = Coasts(program)
    coasts.publish(features[:1], first)
    coasts.consume()
    # The second event returns to the body that the state has.
    coasts.publish([edited(features[0], coasts.random), features[0]], second)
    assert len(list(coasts.store.rglob("*.patch"))) == 2
    coasts.consume()
    coasts.edit("chunked", second)
    assert uses(coasts.consume()) == (1, 0, 0)
    coasts.assert_copied()
