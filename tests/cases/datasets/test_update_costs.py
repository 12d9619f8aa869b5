"""An update of a copy, and a diff, download and write little more than what has changed."""

import json
import os
import random
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import shapely

import psql
from dataset import WEST, lake, parcel
from diffs import neighbours
from program import changes, tool, wait_until
from tcp_proxy import TcpProxy

counts_bytes = pytest.mark.skipif(sys.platform != "linux", reason="counts bytes in /proc")

CLIP = ["--aoi=8.2,47,9,48", "--clip"]
LAKES = [f"lake{number}" for number in range(12)]


def written_by(program, *args):
    """Returns the report of a command, and the number of bytes that it has written to any file."""
    with program.start(*args, "--report=json") as run:
        os.waitid(os.P_PID, run.process.pid, os.WEXITED | os.WNOWAIT)
        counters = dict(line.split(": ") for line in Path(f"/proc/{run.process.pid}/io").read_text().splitlines())
        return run.end().reports[-1], int(counters["wchar"])


def bodies(web):
    return [request.path for request in web.take_requests() if "/geom/" in request.path]


class DatabaseLine(TcpProxy):
    """Has another URL of a database, and the lengths of all that clients send to it."""

    def __init__(self, url):
        address = urlsplit(url)
        super().__init__(address.port)
        self.url = url.replace(f"{address.hostname}:{address.port}", f"127.0.0.1:{self.port}")
        self.sent = []

    def forwarded(self, source, is_request):
        for data in super().forwarded(source, is_request):
            if is_request:
                self.sent.append(len(data))
            yield data


def hide_edits(copy):
    """Removes the marks of the triggers, so that the next pull does not compare all rows."""
    copy.execute("DELETE FROM geoclaim_parcels_pull WHERE status NOT LIKE '%layer%'")


def grow(dataset, keys):
    for key in keys:
        dataset.rows[key] = dataset.rows[key] | {"size": dataset.rows[key]["size"] + 1}
    dataset.push()


@pytest.fixture
def lakes(dataset):
    """Large geometries only. One has two parts, and one passes so near the areas that only its body tells."""
    dataset.rows = {key: lake(200 + number) for number, key in enumerate(LAKES)}
    dataset.rows["lake0"]["geom"] = shapely.MultiPolygon([lake()["geom"], shapely.box(8.4, 47.4, 8.41, 47.41)])
    dataset.rows["shore"] = lake() | {
        "geom": shapely.box(7, 46, 10, 49).difference(shapely.box(7.9, 46.9999, 9.1, 48.1)).segmentize(0.1)
    }
    dataset.push("--max-delete=100percent", "--allow-schema-change")
    return dataset


@pytest.mark.parametrize("options", [[], [WEST], CLIP, ["--to-crs=EPSG:2056"]], ids=" ".join)
def test_new_values_fetch_no_large_geometry(lakes, file, web, options):
    def pull(count):
        assert changes(lakes.program.pull(file)) == (0, count, 0)
        assert bodies(web) == []

    count = lakes.program.pull(file, "--store", web.url, "--topic=parcels", *options)["added"]
    assert len(bodies(web)) >= count >= len(LAKES)
    geometries = file.read("parcels").values("geom")
    grow(lakes, ["lake0", "lake1"])
    pull(2)
    # Such a release has a new base and no change set.
    grow(lakes, lakes.rows)
    pull(count)
    # These have sets, with a new base between them.
    grow(lakes, LAKES[:5])
    grow(lakes, LAKES[4:6])
    pull(6)
    lakes.rows = {key: row | {"depth": 5} for key, row in lakes.rows.items()}
    lakes.push("--allow-schema-change")
    pull(count)
    found = file.read("parcels")
    assert found.values("geom") == geometries
    assert found.values("size") == {key: lakes.rows[key]["size"] for key in geometries}
    lakes.program.run("verify", file)


@pytest.mark.parametrize("options", [[], CLIP, ["--to-crs=EPSG:2056"]], ids=" ".join)
def test_a_new_value_restores_a_large_geometry_that_was_edited(lakes, copy, web, options):
    lakes.program.pull(copy, "--store", web.url, "--topic=parcels", *options)
    geometries = copy.read("parcels").values("geom")
    copy.execute("UPDATE parcels SET geom = (SELECT geom FROM parcels WHERE id = 'lake3') WHERE id = 'lake1'")
    hide_edits(copy)
    assert copy.read("parcels").values("geom") != geometries
    grow(lakes, ["lake1", "lake2"])
    web.requests.clear()
    assert changes(lakes.program.pull(copy)) == (0, 2, 0)
    assert len(set(bodies(web))) == 1
    assert copy.read("parcels").values("geom") == geometries


@pytest.mark.postgis
@pytest.mark.parametrize("copy", ["postgis"], indirect=True)
def test_a_pull_of_many_large_geometries_opens_at_most_three_connections(lakes, copy):
    def sessions():
        def ask(sql):
            name = copy.url.rsplit("/", 1)[1]
            return int(tool("psql", "-XAtc", f"{sql} WHERE datname = '{name}'", os.environ["TEST_POSTGRES"]))

        psql.disconnect()
        wait_until(lambda: ask("SELECT count(*) FROM pg_stat_activity") == 0)
        return ask("SELECT sessions FROM pg_stat_database")

    lakes.pull(copy)
    for keys in [LAKES[:6], list(lakes.rows)]:
        grow(lakes, keys)
        before = sessions()
        report = lakes.program.pull(copy)
        assert (changes(report), report["body_bytes"]) == ((0, len(keys), 0), 0)
        assert 0 < sessions() - before <= 3
    lakes.program.run("verify", copy)


@pytest.mark.postgis
@pytest.mark.parametrize("copy", ["postgis"], indirect=True)
@pytest.mark.parametrize("has_z", [False, True], ids=["xy", "xyz"])
def test_postgis_is_sent_no_large_geometry_that_it_has(dataset, copy, has_z):
    dataset.rows = {key: lake(6_000 + number) for number, key in enumerate(LAKES[:4])}
    for row in dataset.rows.values() if has_z else ():
        row["geom"] = shapely.force_3d(row["geom"], 400)
    dataset.push("--max-delete=100percent", "--allow-schema-change")
    dataset.pull(copy)
    copy.execute("UPDATE parcels SET geom = ST_Translate(geom, 1, 0) WHERE id = 'lake1'")
    hide_edits(copy)
    dataset.rows["lake2"]["geom"] = shapely.reverse(dataset.rows["lake2"]["geom"])
    grow(dataset, dataset.rows)
    with DatabaseLine(copy.url) as line:
        assert changes(dataset.pull(line.url)) == (0, 4, 0)
    dataset.assert_in(copy)
    # Only the edited geometry and the changed one travel.
    assert sum(line.sent) // len(dataset.rows["lake0"]["geom"].wkb) == 2


@pytest.mark.postgis
@pytest.mark.parametrize("copy", ["postgis"], indirect=True)
def test_a_geography_is_kept_or_replaced_like_a_geometry(program, copy):
    copy.execute(
        """CREATE TABLE source (id int PRIMARY KEY, size int, geom geography(Polygon));
        INSERT INTO source SELECT id, 0, ST_Buffer(ST_Point(id, 47, 4326), 0.1, 400) FROM generate_series(1, 3) id"""
    )
    change = "UPDATE source SET size = 1; UPDATE source SET geom = ST_Reverse(geom::geometry) WHERE id = 2"
    for sql in ["SELECT", change]:
        copy.execute(sql)
        program.push(copy, "--input-layer=source", "--store=store", "--topic=shapes")
        report = program.pull(copy, "--store=store", "--topic=shapes")
    assert changes(report) == (0, 3, 0)
    rows = "SELECT id, size, geom::text, pg_typeof(geom) FROM {} ORDER BY id"
    assert copy.query(rows.format("shapes")) == copy.query(rows.format("source"))


def scatter(dataset, count, seed, **values):
    """Makes a release whose rows lie at random places. Each seed also gives them other sizes."""
    places = random.Random(seed)
    sizes = places.sample(range(count), count)
    dataset.rows = {
        f"p{number}": parcel(number, size=size, geom=shapely.Point(8 + places.random(), 47 + places.random()), **values)
        for number, size in enumerate(sizes)
    }
    dataset.push("--allow-schema-change")


@counts_bytes
@pytest.mark.parametrize("has_unique_index", [False, True])
def test_moving_all_geometries_writes_at_most_ten_times_the_file(dataset, file, has_unique_index):
    scatter(dataset, 3_000, 1)
    dataset.pull(file)
    if has_unique_index:
        file.query("CREATE UNIQUE INDEX sizes ON parcels (size)")
    scatter(dataset, 3_000, 2)
    report, written = written_by(dataset.program, "pull", file)
    assert changes(report) == (0, 3_000, 0)
    assert written <= 10 * file.path.stat().st_size
    dataset.assert_in(file)
    file.assert_indexed("parcels")
    assert len(file.query("SELECT 1 FROM sqlite_schema WHERE name = 'sizes'")) == has_unique_index
    # The triggers are back.
    file.execute("DELETE FROM parcels WHERE id = 'p1'")
    file.assert_indexed("parcels")


def test_a_reader_and_a_kill_meet_the_old_spatial_index_or_the_new_one(dataset, file):
    def west_of(reader):
        join = "parcels JOIN rtree_parcels_geom AS box ON box.id = fid"
        return {key for (key,) in reader.execute(f"SELECT parcels.id FROM {join} WHERE minx < 8.5")}

    def western():
        return {key for key, row in dataset.rows.items() if row["geom"].x < 8.5}

    scatter(dataset, 2_000, 1)
    dataset.pull(file)
    old = western()
    scatter(dataset, 2_000, 2)
    with file.connect() as reader:
        reader.execute("PRAGMA journal_mode = wal")
        assert west_of(reader) == old
        with dataset.program.start("pull", file) as run:
            run.kill_when(file.is_being_written)
        assert west_of(reader) in (old, western())
        file.assert_indexed("parcels")
        dataset.pull(file)
        assert west_of(reader) == western()


def test_a_trigger_that_reads_the_spatial_index_keeps_it_while_all_geometries_move(dataset, file):
    scatter(dataset, 200, 1)
    dataset.pull(file)
    file.query("CREATE TABLE seen (boxes)")
    file.query(
        "CREATE TRIGGER seeing AFTER UPDATE ON parcels BEGIN INSERT INTO seen SELECT count(*) FROM rtree_parcels_geom; END"
    )
    scatter(dataset, 200, 2)
    dataset.pull(file)
    assert file.query("SELECT boxes, count(*) FROM seen GROUP BY 1") == [(200, 200)]


@pytest.mark.parametrize("options", [[], ["--memory-budget=64KiB"]], ids=["in memory", "sorted"])
def test_a_pull_without_a_change_set_writes_only_the_rows_that_differ(dataset, file, options):
    scatter(dataset, 1_000, 1)
    dataset.pull(file)
    file.query("UPDATE parcels SET name = 'mine' WHERE id = 'p999'")
    hide_edits(file)
    for number in range(100):
        dataset.rows[f"new{number}"] = dataset.rows.pop(f"p{number}")
    grow(dataset, [f"p{number}" for number in range(100, 700)])
    assert changes(dataset.pull(file, *options)) == (100, 600, 100)
    dataset.rows["p999"]["name"] = "mine"
    dataset.assert_in(file)
    file.assert_indexed("parcels")


def diff(dataset, web, *args):
    return dataset.program.run("diff", *args, "--store", web.url, "--topic=parcels", "--report=json").reports[-1]


def test_a_diff_reads_only_the_parts_near_its_changes(dataset, web):
    def check(*args, expected):
        web.requests.clear()
        assert changes(diff(dataset, web, *args, "--output=changes.geojson")) == expected
        assert sum(request.sent for request in web.requests) < stored / 2
        features = json.loads(Path("changes.geojson").read_text())["features"]
        return {(feature["id"], feature["properties"]["side"]): feature for feature in features}

    scatter(dataset, 4_000, 1)
    texts = random.Random(1)
    for row in dataset.rows.values():
        row["name"] = texts.randbytes(1_000).hex()
    stored = dataset.push()["bytes_stored"]
    old = dict(dataset.rows)
    dataset.rows["p1"] = old["p1"] | {"geom": shapely.Point(20, 20)}
    dataset.push()
    dataset.rows["new"] = dataset.rows.pop("p2") | {"geom": None}
    dataset.push()
    found = check(3, 5, expected=(1, 1, 1))
    assert found.keys() == {("p1", "old"), ("p1", "new"), ("p2", "old"), ("new", "new")}
    assert shapely.geometry.shape(found["p1", "old"]["geometry"]) == old["p1"]["geom"]
    assert found["p2", "old"]["properties"]["name"] == old["p2"]["name"]
    assert check(5, 3, expected=(1, 1, 1)).keys() == {("p1", "old"), ("p1", "new"), ("p2", "new"), ("new", "old")}
    # No change set leads to a release whose column has another type, so the indexes name the changes.
    dataset.rows["p3"] = old["p3"] | {"size": 0.5}
    dataset.push("--allow-schema-change")
    web.requests.clear()
    report = diff(dataset, web, 3, 6)
    assert (changes(report), report["columns"], report["geometry"]) == ((1, 2, 1), {"size": 1}, 1)
    assert sum(request.sent for request in web.requests) < stored


@pytest.mark.parametrize("keys", [LAKES[:3], LAKES], ids=["with a set", "without"])
def test_a_diff_fetches_an_unchanged_large_geometry_only_to_write_it(lakes, web, keys):
    grow(lakes, keys)
    for options in [[], [WEST], ["--where=size > 0"]]:
        report = diff(lakes, web, *options)
        assert (changes(report), report["columns"], report["geometry"]) == ((0, len(keys), 0), {"size": len(keys)}, 0)
        assert bodies(web) == []
    for option in ["--all", "--output=changes.csv"]:
        assert diff(lakes, web, option)["changed"] == len(keys) and bodies(web) == []
    diff(lakes, web, "--output=changes.geojson")
    assert len(bodies(web)) == len(keys)
    features = json.loads(Path("changes.geojson").read_text())["features"]
    assert [(feature["id"], feature["properties"]["side"]) for feature in features] == [
        (key, side) for key in sorted(keys) for side in ["old", "new"]
    ]
    assert all(shapely.geometry.shape(feature["geometry"]) == lakes.rows[feature["id"]]["geom"] for feature in features)


@pytest.mark.parametrize("options", [[], ["--output=changes.geojson"]], ids=["counts", "file"])
def test_a_diff_fetches_an_unchanged_large_geometry_at_a_border_once(lakes, web, options):
    grow(lakes, ["lake1", "shore"])
    report = diff(lakes, web, "--aoi=8.2,47,8.45,48", *options)
    assert [it["id"] for it in report["changes"]] == ["lake1"] and changes(report) == (0, 1, 0)
    fetched = bodies(web)
    assert len(fetched) == len(set(fetched)) == 2


def test_the_map_of_a_diff_downloads_only_some_neighbours(lakes, web):
    texts = random.Random(1)
    for number in range(20_000):
        place = shapely.Point(8 + texts.random(), 47 + texts.random())
        lakes.rows[f"p{number}"] = parcel(number, name=texts.randbytes(150).hex(), geom=place)
    stored = lakes.push()["bytes_stored"]
    grow(lakes, ["p1"])
    web.requests.clear()
    diff(lakes, web, "--output=changes.html")
    assert sum(request.sent for request in web.requests) < stored / 2 and bodies(web) == []
    assert len(neighbours("changes.html")) == 2_000
