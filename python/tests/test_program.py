"""The command of the wheel, as people use it on any system. These tests also run on Windows and macOS."""

import contextlib
import json
import os
import re
import sqlite3
import subprocess
import sys
from pathlib import Path

PLACE = ["--store", "Ablage ä", "--dataset", "trees"]


def run(*arguments: str | Path, code: int = 0) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "geoclaim", *map(str, arguments)]
    ended = subprocess.run(command, input="", capture_output=True, encoding="utf-8", timeout=300)
    assert ended.returncode == code, ended.stderr
    return ended


def write(name: str, heights: dict[str, int]) -> None:
    Path(name).parent.mkdir(exist_ok=True)
    point = {"type": "Point", "coordinates": [8.5, 47.4]}
    features = [{"type": "Feature", "id": key, "properties": {"height": it}, "geometry": point} for key, it in heights.items()]
    Path(name).write_text(json.dumps({"type": "FeatureCollection", "features": features}), "utf-8")


def opened(name: str) -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(name))


def heights(file: sqlite3.Connection) -> dict[str, int]:
    return dict(file.execute("SELECT id, height FROM trees"))


def test_wildcards_spaces_and_umlauts_need_no_shell() -> None:
    write("Bäume 2026/Süd.geojson", {"a": 1})
    write("Bäume 2026/Nord.geojson", {"b": 2})
    run("push", Path("Bäume 2026", "*.geojson").absolute(), *PLACE)
    run("pull", Path("Büro 1.gpkg").absolute(), *PLACE)
    with opened("Büro 1.gpkg") as copy:
        assert heights(copy) == {"a": 1, "b": 2}
    assert sorted(os.listdir()) == ["Ablage ä", "Bäume 2026", "Büro 1.gpkg"]


def test_a_pull_updates_a_copy_that_is_open_and_an_export_replaces_it_or_says_why_not() -> None:
    write("trees.geojson", {"a": 1})
    run("push", "trees.geojson", *PLACE)
    run("pull", "copy.gpkg", *PLACE)
    run("export", "trees.gpkg", *PLACE)
    write("trees.geojson", {"a": 2})
    run("push", "trees.geojson", *PLACE)
    with opened("copy.gpkg") as copy, opened("trees.gpkg") as exported:
        assert heights(copy) == heights(exported) == {"a": 1}
        run("pull", "copy.gpkg")
        assert heights(copy) == {"a": 2}
        if os.name == "nt":
            assert "open in another program, such as QGIS" in run("export", "trees.gpkg", *PLACE, code=1).stderr
            assert heights(exported) == {"a": 1}
    run("export", "trees.gpkg", *PLACE)
    with opened("trees.gpkg") as exported:
        assert heights(exported) == {"a": 2}
    assert not list(Path().glob(".*"))


def test_a_local_stream_has_only_names_that_windows_allows_and_bars_older_sweeps() -> None:
    write("trees.geojson", {"a": 1, "b": 2})
    run("publish", "trees.geojson", "--local=data")
    run("push", "trees.geojson", "--local=data", "--dataset=trees")
    run("consume", "--local=data", "--aoi=8,47,9,48", "--sink=copy.gpkg", "--until-end")
    with opened("copy.gpkg") as copy:
        assert dict(copy.execute("SELECT feature_id, height FROM features")) == {"a": 1, "b": 2}
    assert [it for it in Path("data").rglob("*") if re.search(r'[<>:"|?*%]|[. ]$', it.name)] == []

    # An older sweep refuses a store that lists a topic which it was not given. Kafka allows no topic of such a name.
    listed = [it for it in Path("data/bodies/topics").rglob("*") if it.is_file() and re.search(r"[^\w.-]", it.name)]
    folders = {it.parent.name for it in listed}
    # The versions that know no snapshots read both folders, and those that know no releases the second.
    assert {"state", "releases"} <= folders
