"""The datasets and the copies of the release 623e24a continue: see `tests/compatibility`."""

from pathlib import Path

import pyarrow.parquet
import pytest

from copies import GeoPackage
from pinned import (
    FIXTURES,
    LIMIT,
    PINNED,
    difference,
    parcels,
    parcels_file,
    parcels_in,
    places,
    places_consumed,
    places_file,
    places_pulled,
    restore,
    unpack,
)
from program import changes
from test_descriptions import comments_of, default_style, shown, terms_of
from test_pages import listed, page
from town import ATTRIBUTION, LICENCE, layers_of

RELEASE = FIXTURES / "623e24a"
TOWN = ["--store=site", "--dataset=town"]
PARCELS = ["--store=site", "--dataset=parcels"]
# The tables that the release has chosen, with their keys.
KEYS = {"parcels": "fid", "buildings": "fid", "uses": "code", "inspections": "id"}
WITHHELD = "proprietor"


@pytest.fixture(autouse=True)
def site(program):
    unpack("site", release=RELEASE)


def source(night):
    """The release pushed the nights 1 and 2."""
    return GeoPackage(FIXTURES / f"input/database-{night}.gpkg")


def rows_of(layers, layer, key):
    """Returns the rows by their key, with any geometry in `geom`, and without the `fid` that a GeoPackage can add."""
    return {row[key]: {name.removeprefix("the_"): it for name, it in row.items() if name != "fid"} for row in layers[layer]}


def town_in(copy):
    layers = layers_of(copy)
    return {name: rows_of(layers, name, key) for name, key in KEYS.items()}


def town_of(night):
    tables = town_in(source(night))
    for row in tables["parcels"].values():
        del row[WITHHELD]
    return tables


def assert_changes(report, old, new):
    found = {it["table"]: changes(it) for it in report["tables"]}
    assert found == {name: difference(old[name], new[name]) for name in KEYS}


def assert_described(copy, night):
    comments = comments_of(source(night), "parcels")
    style = shown(default_style(source(night)))
    del comments[WITHHELD], style["aliases"][WITHHELD]
    assert comments_of(copy, "parcels") == comments
    assert shown(default_style(copy)) == style
    assert terms_of(copy, "parcels") == (LICENCE, ATTRIBUTION)


def files(store):
    """Leaves out the pages, whose layout can change."""
    return {it: it.read_bytes() for it in Path(store).rglob("*") if it.is_file() and it.suffix not in (".lock", ".html")}


def kept(dataset):
    return sorted(int(it.stem) for it in Path("site/releases", dataset).glob("[0-9]*.json"))


def test_each_release_has_the_tables_and_the_values_of_its_source(program):
    for night in [1, 2]:
        program.run("export", f"town-{night}.gpkg", *TOWN, f"--release={night}")
        assert town_in(GeoPackage(f"town-{night}.gpkg")) == town_of(night)
    for night in [1, 2, 3]:
        program.pull(f"parcels-{night}.gpkg", *PARCELS, f"--release={night}")
        assert parcels_in(GeoPackage(f"parcels-{night}.gpkg")) == parcels(night)
    [diff] = program.run("diff", 1, 2, *TOWN, "--report=json").reports
    assert_changes(diff, town_of(1), town_of(2))


def test_a_push_of_the_same_source_writes_no_release(program):
    before = files("site")
    assert not program.push(source(2), *TOWN)["is_new"]
    assert not program.push(parcels_file(3), *PARCELS, LIMIT)["is_new"]
    # Only the stable downloads are new, with the lists that name them.
    written = {it for it, content in files("site").items() if before.get(it) != content}
    assert {it.name for it in written if it.parent.name != "latest"} <= {"latest-files.json", "summary.json", "index.json"}
    assert before.keys() <= files("site").keys()


@pytest.mark.parametrize("name", ["types.csv", "types.geojsonl", "types.gpkg", "types.parquet", "arcs.gpkg"])
def test_each_type_of_value_keeps_its_digest(program, name):
    unpack("types", release=RELEASE)
    [path] = PINNED.rglob(name)
    report = program.push(path, "--store=types", "--dataset", name.replace(".", "-"))
    assert not report["is_new"]
    assert report["unchanged"] == report["features"] > 0


def test_a_push_uses_the_remembered_tables_columns_and_descriptions(program, file):
    assert_changes(program.push(source(3), *TOWN), town_of(2), town_of(3))
    program.pull(file, *TOWN)
    assert layers_of(file).keys() == KEYS.keys()
    assert town_in(file) == town_of(3)
    assert_described(file, 3)


def test_a_rollback_brings_back_the_tables_and_the_descriptions(program, file):
    program.push(source(3), *TOWN)
    program.run("rollback", 1, *TOWN)
    program.pull(file, *TOWN)
    assert town_in(file) == town_of(1)
    assert_described(file, 1)


def test_a_push_replaces_the_pages_and_the_oldest_downloads(program):
    before = {it: it.read_bytes() for it in Path("site").rglob("index.html")}
    report = program.push(source(3), *TOWN, "-m", "Night 3")
    assert [path.read_bytes() != old for path, old in before.items()] == [True] * 3
    for text in ["Register of the town", "Night 2", "Night 3"]:
        assert text in page(Path("site", report["page"])).text

    assert listed("site").keys() == {"town"}
    downloads = {(it["release"], it["table"]): Path("site", it["path"]) for it in listed("site")["town"]["downloads"]}
    assert downloads.keys() == {(night, table) for night in [2, 3] for table in KEYS}
    assert set(Path("site/releases/town/downloads").iterdir()) == set(downloads.values())
    for night in [2, 3]:
        areas = pyarrow.parquet.read_table(downloads[night, "parcels"])["area"].to_pylist()
        assert sorted(areas) == sorted(it["area"] for it in town_of(night)["parcels"].values())


def test_a_sweep_keeps_the_releases_that_the_settings_ask_for(program, file):
    program.push(source(3), *TOWN)
    program.run("sweep", "--store=site", "--delete")
    assert (kept("town"), kept("parcels")) == ([2, 3], [1, 2, 3])
    for place, setting in [(TOWN, "2"), (PARCELS, "forever")]:
        [status] = program.run("status", *place, "--report=json").reports
        assert status["keep_releases"] == setting
    restore("town", file, release=RELEASE)
    program.run("pull", file)
    assert town_in(file) == town_of(3)


def test_a_copy_takes_only_the_changes_and_keeps_its_selection_and_the_column_of_the_user(program, office):
    restore("town", office, release=RELEASE)
    if not isinstance(office, GeoPackage):
        # A style names its database, which has another name in each test.
        office.execute("UPDATE layer_styles SET f_table_catalog = current_database()")
    assert town_in(office) == town_of(1)
    program.push(source(3), *TOWN)
    reports = {it["layer"]: it for it in program.run("pull", office, "--report=json").reports}

    assert_changes(reports["*"], town_of(1), town_of(3))
    assert town_in(office) == town_of(3)
    assert_described(office, 3)

    layers = layers_of(office)
    assert {it for it in layers if it.startswith("north_")} == {"north_buildings", "north_uses"}
    # The area has the buildings from 9 on. The user has written the notes at night 1.
    notes = {key: f"Note {key}" for key in town_of(1)["buildings"]}
    assert sorted(layers["north_buildings"], key=lambda row: row["fid"]) == [
        {"fid": key, "the_geom": row["geom"], "floors": row["floors"], "note": notes.get(key)}
        for key, row in town_of(3)["buildings"].items()
        if key >= 9 and row["floors"] > 1
    ]
    program.run("verify", office)


def test_a_copy_of_one_table_takes_only_the_changes(program, office):
    restore("parcels", office, release=RELEASE)
    assert changes(program.push(parcels_file(4), *PARCELS, LIMIT)) == difference(parcels(3), parcels(4))
    assert changes(program.pull(office)) == difference(parcels(2), parcels(4))
    assert parcels_in(office) == parcels(4)
    office.assert_indexed("parcels")
    program.run("verify", office)


def test_a_dataset_with_a_topic_sends_only_its_changes_and_its_consumer_catches_up(program, file):
    unpack("local", "consumed.gpkg", release=RELEASE)
    assert program.push(places_file("second"), "--local=local", LIMIT)["sent"] == 0
    sent = program.push(places_file("third"), "--local=local", LIMIT)["sent"]
    assert sent == sum(difference(places("second"), places("third")))
    # The path of the sink is part of the default group.
    consumer = ["--local=local", "--aoi=8,47,9,48", "--sink=gpkg:/proc/self/cwd/consumed.gpkg", "--layer=dataset"]
    [report] = program.run("consume", *consumer, "--until-end", "--report=json").reports
    assert report["other_owners"] == []
    assert places_consumed(GeoPackage("consumed.gpkg"), "dataset") == places("third", without="far")
    program.run("verify", *consumer)
    program.pull(file, "--local=local")
    assert places_pulled(file) == places("third")
