"""The messages about an input say what it is, and their advice works."""

import gzip
import json
from pathlib import Path

import pytest

LOCAL = "--local=feed"


def write(name, **members):
    point = {"type": "Point", "coordinates": [8, 47]}
    Path(name).write_text(json.dumps({"type": "Feature", "geometry": point, "properties": {}} | members))
    return name


def test_json_with_a_description_is_no_error_of_a_server(program):
    Path("zones.json").write_text(json.dumps({"description": "Drone zones", "features": [{"identifier": "A"}]}))
    assert "server" not in program.run("publish", "zones.json", LOCAL, code=1).says("JSON, but not GeoJSON").said


def test_endless_text_is_refused_with_the_limit_of_the_option(program):
    start = b'{"type":"Feature","id":1,"geometry":null,"properties":{"text":"'
    Path("huge.geojson.gz").write_bytes(gzip.compress(start) + gzip.compress(b"x" * 2**20) * 80)
    run = program.run("publish", "huge.geojson.gz", LOCAL, "--max-body=1MiB", code=1)
    assert str(64 << 20) not in run.says("1048576 bytes", "--max-body").said


@pytest.mark.parametrize("key", ["area", "day"])
def test_a_daily_file_of_one_feature_is_advised_to_take_its_index(program, key):
    first, second = {"area": (1.5, 2.5), "day": ("Monday", "Tuesday")}[key]
    program.run("publish", write("1.geojson", properties={key: first}), LOCAL, code=1).says("--id index")
    program.run("publish", "1.geojson", LOCAL, "--id=index")
    program.run("publish", write("2.geojson", properties={key: second}), LOCAL, "--id=index").says("0 added, 1 changed")


def test_the_summary_counts_features_and_no_unreadable_files(program):
    Path("broken.geojson.gz").write_bytes(b"\x1f\x8bcut")
    run = program.run("publish", "broken.geojson.gz", LOCAL, code=1).says("broken.geojson.gz")
    assert "published" not in run.said and "rejected" not in run.said

    run = program.run("publish", write("a.geojson", id="a"), "broken.geojson.gz", LOCAL, code=1)
    assert "rejected" not in run.says("published 1 of 1 feature (", "1 inline, 0 in the store").said
