"""The values that a site shows of the latest release: the download under its stable URL, and the rows of the page."""

import json
import re
import shutil
import urllib.request
from pathlib import Path

import pyarrow.parquet
import pytest

from copies import GeoPackage
from dataset import Dataset, parcel
from places import Bucket
from test_pages import MARKUP, page, sizes, sweep

FOLDER = Path("store/releases/parcels")
LATEST = FOLDER / "latest/parcels.parquet"
PAGE = FOLDER / "index.html"
WITHHOLD = "--drop-columns=name", "--allow-schema-change"


def source_sizes(dataset):
    return sorted(it["size"] for it in dataset.rows.values())


def rows_on_page():
    block = PAGE.read_text("utf-8").partition('class="rows"')[2].partition("</table>")[0]
    rows = [re.findall(r"<td.*?>(?:<bdi>)?(.*?)<", it) for it in block.splitlines()]
    return [it for it in rows if it]


def test_one_url_follows_pushes_rollbacks_and_sweeps(dataset):
    [file] = dataset.push("--pages", "--download=parquet")["downloads"]
    first = source_sizes(dataset)
    assert Path("store", file["latest"]) == LATEST and sizes(LATEST) == first
    assert "../.././releases/parcels/latest/parcels.parquet" in page(PAGE).links
    with LATEST.open("rb") as reader:
        before = LATEST.read_bytes()
        for _ in range(2):
            dataset.change()
            assert sizes(LATEST) == source_sizes(dataset)
        assert reader.read() == before, "the file was written in place"
    written = LATEST.stat().st_mtime_ns
    dataset.push()
    assert LATEST.stat().st_mtime_ns == written
    dataset.program.run("rollback", 1, *dataset.place.writing)
    assert sizes(LATEST) == first
    sweep(dataset, "--keep-releases=1")
    assert sizes(LATEST) == first
    dataset.program.run("verify", FOLDER)


def test_racing_pushes_leave_the_last_release(dataset):
    dataset.push("--download=parquet")
    starts = []
    for size in [1, 2]:
        dataset.rows["p1"] = parcel(1, size=size)
        starts.append(dataset.program.start("push", dataset.write(f"{size}.geojsonl"), *dataset.place.writing, "--report=json"))
    with starts[0] as one, starts[1] as other:
        winner = 1 if one.end().reports[0]["release"] > other.end().reports[0]["release"] else 2
    assert sizes(LATEST)[0] == winner


def test_another_format_or_none_leaves_nothing_behind(dataset):
    dataset.push("--download=parquet")
    dataset.push("--download=gpkg")
    [file] = LATEST.parent.iterdir()
    dataset.assert_in(GeoPackage(file))
    shutil.copyfile(file, f"{file}#1")
    dataset.push("--download=none")
    assert not list(FOLDER.glob("latest/*")) and not list(FOLDER.glob("latest-*"))


def test_a_table_keeps_its_url_and_a_withheld_one_loses_it(town):
    town.push("--all-tables", "--download=parquet")
    assert {it.name for it in Path("store/releases/town/latest").iterdir()} == {f"town.{it}.parquet" for it in town.tables}
    town.push("--tables=parcels", "--allow-schema-change")
    assert [it.name for it in Path("store/releases/town/latest").iterdir()] == ["town.parcels.parquet"]


@pytest.mark.parametrize("withholds", [False, True])
def test_after_a_failed_export_the_old_file_stays_unless_it_has_withheld_values(dataset, withholds):
    dataset.push("--pages", "--download=parquet")
    first = source_sizes(dataset)
    shutil.rmtree(FOLDER / "downloads")
    (FOLDER / "downloads").write_text("in the way")
    dataset.rows["p1"] = parcel(1, size=0)
    dataset.program.run("push", dataset.write(), *dataset.place.writing, *WITHHOLD * withholds).says("until the next push")
    assert not LATEST.exists() if withholds else sizes(LATEST) == first
    (FOLDER / "downloads").unlink()
    dataset.push()
    assert sizes(LATEST) == source_sizes(dataset)
    assert ("name" in pyarrow.parquet.read_schema(LATEST).names) != withholds


def test_a_file_of_someone_else_stays(dataset):
    LATEST.parent.mkdir()
    LATEST.write_text("mine")
    run = dataset.program.run("push", dataset.write(), *dataset.place.writing, "--download=parquet", "--report=json")
    assert "latest" not in run.says("latest/parcels.parquet in the store stays").reports[0]["downloads"][0]
    dataset.push("--download=none")
    assert LATEST.read_text() == "mine"


@pytest.mark.parametrize("damage", ["lost", "cut", "outdated", "unfinished"])
def test_a_check_finds_and_repairs_the_file(dataset, damage):
    dataset.push("--download=parquet")
    earlier = {it: it.read_bytes() for it in [LATEST, FOLDER / "latest-files.json"]}
    dataset.change()
    if damage == "outdated":
        # Version 0.1.0 makes a release without these files, and leaves them out of its summary.
        summary = json.loads((FOLDER / "summary.json").read_text())
        del summary["downloads"][0]["latest"]
        for path, content in (earlier | {FOLDER / "summary.json": json.dumps(summary).encode()}).items():
            path.write_bytes(content)
    elif damage == "unfinished":
        (FOLDER / "latest-files.json").write_text('{"parcels.parquet":null}')
    else:
        LATEST.unlink() if damage == "lost" else LATEST.write_bytes(b"PAR1")
    [report] = dataset.program.run("verify", FOLDER, "--report=json", code=1).reports
    assert [it["path"] for it in report["damaged"]] == ["releases/parcels/latest/parcels.parquet"]
    dataset.program.run("verify", FOLDER, "--repair")
    assert sizes(LATEST) == source_sizes(dataset)


def test_the_file_stays_ours_without_its_note(dataset):
    dataset.push("--download=parquet")
    (FOLDER / "latest-files.json").write_text("")
    dataset.push(*WITHHOLD)
    assert "name" not in pyarrow.parquet.read_schema(LATEST).names


@pytest.mark.kafka
def test_a_bucket_forbids_caches_to_keep_the_file(program):
    dataset = Dataset(program, Bucket(program, has_topic=False))
    dataset.push()
    dataset.push("--download=parquet")
    url = f"{dataset.place.url}/{dataset.change()['downloads'][0]['latest']}"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as answer:
        assert answer.headers["Cache-Control"] == "no-cache"
        assert sizes(pyarrow.BufferReader(answer.read())) == source_sizes(dataset)


def test_the_page_shows_current_rows_as_text(dataset):
    dataset.rows = {f"p{it}": parcel(it) for it in range(40)}
    dataset.push("--pages")
    for _ in range(3):
        rows = rows_on_page()
        assert len(rows) == 5
        assert rows == [[key, dataset.rows[key]["name"], str(dataset.rows[key]["size"])] for key, *_ in rows]
        del dataset.rows[rows[0][0]]
        dataset.rows[rows[1][0]] = parcel(300, size=0)
        dataset.push()
    dataset.rows = {MARKUP: parcel(1, **{"name": MARKUP[:50], "<i>": "<!-- end of the rows -->", "long": "é" * 999})}
    dataset.push("--max-delete=100percent")
    shown = page(PAGE)
    assert MARKUP[:50] in shown.text and "<i>" in shown.text and "é" * 60 + "…" in shown.text
    assert not {"img", "b", "i"} & set(shown.tags) and "cargo install --path cli" in shown.text


@pytest.mark.parametrize("encoding", [None, "utf-8", "cp1252"])
def test_no_page_keeps_a_value_that_is_withheld_later(dataset, encoding):
    dataset.push("--pages")
    if encoding:
        PAGE.write_text(PAGE.read_text("utf-8").replace("<h1>", "<h1>Grüße "), encoding, "replace")
    edited = PAGE.read_bytes()
    dataset.change()
    assert b"Parcel " in PAGE.read_bytes() and (PAGE.read_bytes() == edited) == bool(encoding)
    dataset.push(*WITHHOLD)
    text = PAGE.read_text(encoding or "utf-8")
    assert "Parcel " not in text and ("Grüße" in text if encoding else len(rows_on_page()) == 5)
