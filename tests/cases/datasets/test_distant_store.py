"""Requests to a distant store overlap, and their number and size do not grow with the history of a dataset."""

import json
import os
import random
import sqlite3
from contextlib import closing
from datetime import UTC, datetime

import geopandas
import pyarrow.parquet
import pytest
import shapely

from dataset import Dataset, lake, parcel
from places import TOPIC, Bucket, Directory
from waves import WaveProxy


@pytest.fixture
def bucket(program):
    return Bucket(program, has_topic=False)


@pytest.fixture
def distant(program, bucket):
    """Returns a function that runs a command on the bucket, and returns its waves of requests."""
    with WaveProxy(os.environ["AWS_ENDPOINT"]) as proxy:

        def waves(*args):
            program.env["AWS_ENDPOINT"] = proxy.origin
            found = proxy.waves_of(program, *args, *bucket.reading)
            program.env["AWS_ENDPOINT"] = os.environ["AWS_ENDPOINT"]
            assert max(map(len, found)) <= 36
            return found

        yield waves


def requests_in(waves, method, ending):
    return sum(request.method == method and request.path.endswith(ending) for wave in waves for request in wave)


def write_table(path, columns, **options):
    """Writes rows that are points in a row, with their numbers as ids."""
    count = len(next(iter(columns.values())))
    points = [shapely.Point(8 + at / count, 47) for at in range(count)]
    frame = geopandas.GeoDataFrame({"id": range(count)} | columns, geometry=points, crs=4326)
    frame.to_parquet(path) if path.endswith(".parquet") else frame.to_file(path, **options)


def values_in(copy, layer, column):
    with closing(sqlite3.connect(copy)) as database:
        return [value for (value,) in database.execute(f'SELECT "{column}" FROM "{layer}" ORDER BY id')]


@pytest.mark.s3
def test_many_parts_travel_together(distant):
    texts = [f"{at:08}" * 4_000 for at in range(900)]
    write_table("table.parquet", {"text": texts})
    pushed, pulled = distant("push", "table.parquet"), distant("pull", "copy.gpkg")
    assert requests_in(pushed, "PUT", ".parquet") > 64
    assert len(pushed) <= 27
    assert len(pulled) <= 7
    assert values_in("copy.gpkg", TOPIC, "text") == texts


@pytest.mark.s3
def test_change_sets_travel_together(program, bucket, distant):
    sizes = [0] * 100
    for update in range(8):
        sizes[update] = 1
        write_table("table.parquet", {"size": sizes})
        if update < 7:
            program.push("table.parquet", *bucket.writing)
    pushed, pulled = distant("push", "table.parquet"), distant("pull", "copy.gpkg")
    assert requests_in(pulled, "GET", ".parquet") == 8
    assert len(pushed) <= 27
    assert len(pulled) <= 10
    assert values_in("copy.gpkg", TOPIC, "size") == sizes


@pytest.mark.s3
def test_small_tables_travel_together(distant):
    tables = {f"table_{number}": [number] * (10 + number) for number in range(20)}
    for name, sizes in tables.items():
        write_table("tables.gpkg", {"size": sizes}, layer=name)
    for update in range(2):
        pushed, pulled = distant("push", "tables.gpkg", "--tables", ",".join(tables)), distant("pull", "copy.gpkg")
        assert requests_in(pulled, "GET", ".parquet") == 20
        assert len(pushed) <= 27
        assert len(pulled) <= 10
        assert {name: values_in("copy.gpkg", name, "size") for name in tables} == tables
        for name, sizes in tables.items() if update == 0 else ():
            sizes[0] += 1
            write_table("tables.gpkg", {"size": sizes}, layer=name)
    assert len(distant("export", "export.gpkg")) <= 10
    assert {name: values_in("export.gpkg", name, "size") for name in tables} == tables
    # A push that changes one table fetches no more of the others than costs no round trip.
    write_table("tables.gpkg", {"size": [7] * 10}, layer="table_0")
    assert requests_in(distant("push", "tables.gpkg"), "GET", ".parquet") <= 32


@pytest.mark.s3
def test_bodies_travel_together_and_before_the_commit(program, bucket, distant, file):
    dataset = Dataset(program, bucket)
    dataset.rows = {f"lake{number}": lake(200 + number) for number in range(60)}
    pushed = distant("push", dataset.write(), "--inline-limit=2048")
    assert requests_in(pushed, "PUT", ".zst") == 60
    assert len(pushed) <= 32
    writes = [(at, request.path) for at, wave in enumerate(pushed) for request in wave if request.method == "PUT"]
    [bar] = [at for at, path in writes if "geoclaim-with-releases" in path]
    [commit] = [at for at, path in writes if path.endswith("/1.json")]
    assert all(bar < at < commit for at, path in writes if path.endswith(".zst"))
    assert all(at < commit for at, path in writes if path.endswith(".parquet"))
    dataset.pull(file)
    dataset.assert_in(file)


@pytest.mark.s3
def test_bodies_in_wkb_are_downloaded_together(program, bucket, distant):
    # Geometries in a local CRS are stored as WKB.
    crs = 'LOCAL_CS["site",UNIT["metre",1]]'
    lakes = [lake(200 + number)["geom"] for number in range(32)]
    geopandas.GeoDataFrame({"id": range(32)}, geometry=lakes, crs=crs).to_file("site.gpkg")
    program.push("site.gpkg", *bucket.writing, "--inline-limit=2048")
    pulled = distant("pull", "copy.gpkg")
    assert requests_in(pulled, "GET", ".zst") == 32
    assert len(pulled) <= 10
    assert list(geopandas.read_file("copy.gpkg").sort_values("id").geometry) == lakes


@pytest.mark.parametrize(("columns", "count", "least_rows"), [(4, 9_000, 2_000), (150, 1_500, 500)])
def test_parts_grow_with_their_columns(program, columns, count, least_rows):
    place = Directory(program.folder / "store")
    write_table("table.parquet", {f"c{column}": [column + 0.5] * count for column in range(columns)})
    program.push("table.parquet", *place.writing)
    [table] = json.loads(place.read("1.json"))["tables"]
    parts = json.loads(place.read(f"files/{table['base']['parts']}.json"))
    rows = [pyarrow.parquet.read_metadata(place.releases / f"files/{part['sha256']}.parquet").num_rows for part in parts]
    assert sum(rows) == count
    # A small region still needs only a share of the table.
    assert len(rows) > 1
    assert all(least_rows <= it <= 3 * least_rows for it in rows[:-1])


def test_a_long_history_costs_few_requests(program, web, file):
    place = Directory(program.folder / "store")
    dataset = Dataset(program, place)
    dataset.rows = {f"p{number}": parcel(number) for number in range(200)}
    dataset.push()
    states = [dict(dataset.rows)]
    for _ in range(19):
        dataset.change()
        states.append(dict(dataset.rows))
    manifests = [json.loads(place.read(f"{number}.json")) for number in range(1, 21)]
    assert max(len(manifest["tables"][0]["changes"]) for manifest in manifests) == 8

    def pull(choice, number):
        """Checks that a choice gives the release with a number. Returns the number of manifests that were read."""
        web.take_requests()
        assert program.pull(file, "--store", web.url, "--topic", TOPIC, "--release", choice)["release"] == number
        dataset.rows = states[number - 1]
        dataset.assert_in(file)
        paths = [place.store / request.path.removeprefix("/data/") for request in web.take_requests()]
        return sum(path.is_file() and b'"written_ms"' in path.read_bytes() for path in paths)

    assert pull(1, 1) == 2
    time = datetime.fromtimestamp(manifests[1]["written_ms"] / 1000, UTC).isoformat(timespec="milliseconds")
    assert pull(time, 2) <= 6
    # A reader needs no file by its number.
    (place.releases / "3.json").write_text(json.dumps(manifests[0] | {"number": 3}))
    assert pull(3, 3) <= 6
    (place.releases / "4.json").unlink()
    web.status_of_missing = 403
    assert pull(4, 4) <= 6


def test_heavy_change_sets_lead_to_a_new_base(dataset, file):
    dataset.rows = {f"p{number}": parcel(number) for number in range(200)}
    noise = random.Random(1)
    for _ in range(5):
        dataset.rows["p1"] = parcel(1, name=noise.randbytes(300_000).hex())
        dataset.push()
    assert dataset.pull(file)["bytes_downloaded"] < 700_000
    dataset.assert_in(file)
