"""The compressed bodies of the releases open whole, in part and by their patch: see `tests/compatibility`."""

import hashlib
import json
from pathlib import Path

import pytest
import shapely
import zstandard

from coasts import uses
from copies import GeoPackage
from pinned import FIXTURES, unpack

# The value of `--encode` that gives the bytes of each release.
ENCODINGS = {"0bf15354": "zstd:3", "12df0999": "zstd", "f8390cca": "zstd", "46055e08": "zstd", "c741a407": "zstd"}
WHOLE = "--aoi=0,0,10,5"


@pytest.fixture(params=ENCODINGS)
def commit(request):
    return request.param


@pytest.fixture
def texts(program, commit):
    """The two versions of the comb, as another library decodes them."""
    unpack("packed", release=FIXTURES / commit)
    program.env["GEOCLAIM_LOCAL"] = "packed"
    versions = {}
    for path in Path("packed/bodies/geom").rglob("*.zst"):
        text = zstandard.ZstdDecompressor().stream_reader(path.read_bytes(), read_across_frames=True).read()
        assert path.name.startswith(hashlib.sha256(text).hexdigest())
        versions[json.loads(text)["properties"]["edit"]] = text
    return versions[0], versions[1]


def put_into_cache(text):
    digest = hashlib.sha256(text).hexdigest()
    path = Path(f"cache/geoclaim-bodies/geom/{digest[:2]}/{digest}.json")
    path.parent.mkdir(parents=True)
    path.write_bytes(text)


def handle(program, commit):
    options = ["--sink=stdout:", f"--group={commit}.packed", "--cache=cache", "--report=json"]
    [feature, report] = program.run("consume", "--until-end", WHOLE, *options).reports
    return feature, uses(report)


def test_without_its_base_a_body_arrives_whole(program, commit, texts):
    assert handle(program, commit) == (json.loads(texts[1]), (0, 1, 0))


def test_the_patch_applies_and_the_next_one_has_the_compressed_body_as_its_base(program, commit, texts):
    put_into_cache(texts[0])
    assert handle(program, commit) == (json.loads(texts[1]), (1, 0, 0))

    third = texts[1].replace(b'"edit":1', b'"edit":2')
    Path("third.geojson").write_bytes(third)
    program.run("publish", "third.geojson", "--encode=zstd", "--patches")
    assert handle(program, commit) == (json.loads(third), (1, 0, 0))


def test_the_chunk_table_gives_the_part_near_an_area(program, texts):
    options = ["--aoi=4.99,0.5,5.01,4", "--clip", "--partial-from=1KiB", "--sink=copy.gpkg", "--report=json"]
    [report] = program.run("consume", "--until-end", *options).reports
    assert report["partly_fetched"] == report["fetched"] > 0 and report["chunk_failures"] == 0

    [row] = GeoPackage("copy.gpkg").read("features").rows
    expected = shapely.from_geojson(texts[1]) & shapely.box(4.99, 0.5, 5.01, 4)
    assert (row["geom"] ^ expected).area < 1e-9 < expected.area


def objects_in(folder):
    return {path.name: path.read_bytes() for path in Path(folder, "bodies/geom").rglob("*.zst")}


def test_the_nightly_publish_sends_nothing_however_the_release_has_compressed(program, commit, texts):
    Path("comb.geojson").write_bytes(texts[1])
    pinned = objects_in("packed")
    for folder, encoding in [("named", "zstd:3"), ("default", "zstd")]:
        program.run("publish", "comb.geojson", f"--local={folder}", f"--encode={encoding}")
        [(name, content)] = objects_in(folder).items()
        assert (content == pinned[name]) == (encoding == ENCODINGS[commit])

    [report] = program.run("publish", "comb.geojson", "--encode=zstd", "--delete-missing", "--report=json").reports
    assert (report["read"], report["published"]) == (1, 0)
    assert objects_in("packed")[name] == pinned[name]
