"""With a cache, an edit of a large feature costs only its patch."""

import random
from pathlib import Path

import geopandas
import pytest
import shapely

import geoclaim


def test_consume_and_changes_apply_patches(topic: geoclaim.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    numbers = random.Random(1)
    line = [(round(numbers.random(), 9), round(numbers.random(), 9)) for _ in range(20_000)]
    for edit in range(3):
        line[edit * 1_000] = (0.5, 0.5)
        topic.publish({"type": "Feature", "id": "a", "geometry": {"type": "LineString", "coordinates": line}}, patches=True)
        if edit == 2:
            # Only the patch can bring this version.
            max(Path("data/bodies/geom").glob("*/*.json"), key=lambda it: it.stat().st_mtime_ns).unlink()
        report = vars(topic.consume("copy.gpkg", until_end=True, cache="cache"))
        assert report["patches"]["applied"] == min(edit, 1)
        assert edit == 0 or report["bytes_fetched"] < 1_000
        assert geopandas.read_file("copy.gpkg").geometry[0] == shapely.LineString(line)
        with monkeypatch.context() as patched:
            patched.setenv("GEOCLAIM_BODY_CACHE", "own")
            shapes = []
            for batch in topic.changes(group="alerts", until_end=True):
                shapes += list(batch.to_geopandas().geometry)
                batch.commit()
        assert shapes == [shapely.LineString(line)]


def test_a_cache_size_must_be_a_number_of_bytes(topic: geoclaim.Connection) -> None:
    with pytest.raises(geoclaim.ConfigurationError, match="cache_size=-1"):
        topic.consume("copy.gpkg", cache="cache", cache_size=-1)
