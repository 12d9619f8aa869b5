"""The partitions of a release have each of its rows once, with one schema."""

import json
import math
import os
import pickle
import random
import shutil
import subprocess
import sys
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import dask_geopandas
import geopandas
import numpy
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import shapely
from support.web import Answer, WebServer

import geoclaim

RELEASED = Path(__file__).parents[2] / "tests/compatibility"
GEOMETRY = pa.field("geometry", pa.binary(), metadata={"ARROW:extension:name": "geoarrow.wkb"})


@pytest.fixture
def dataset() -> geoclaim.Connection:
    return geoclaim.connect(store="store", dataset="things")


def rows_of(table: pa.Table) -> list[str]:
    return sorted(map(repr, table.to_pylist()))


def joined(dataset: geoclaim.Connection, rows: int, **selection: Any) -> pa.Table:
    """Returns the rows of all partitions, after a comparison with the whole."""
    whole = dataset.read(**selection).to_arrow()
    partitions = pickle.loads(pickle.dumps(dataset.partitions(rows=rows, **selection)))
    tables = [it.to_arrow() for it in partitions]
    for schema in [partitions[0].schema, *(it.schema for it in tables)]:
        assert schema.equals(whole.schema, check_metadata=True), (schema, whole.schema)
    table = pa.concat_tables(tables)
    assert rows_of(table) == rows_of(whole)
    return table.replace_schema_metadata({"partitions": str(len(tables))})


def count_of(table: pa.Table) -> int:
    return int(table.schema.metadata[b"partitions"])


def shape(chance: random.Random) -> bytes | None:
    """Returns geometries of each class of size, large ones, and many at one place."""
    centre = shapely.Point(chance.uniform(0, 20), chance.uniform(40, 60))
    kinds = [centre, shapely.Point(8, 47), centre.buffer(0.5, 1), centre.buffer(4, 1), centre.buffer(0.01, 40), shapely.Point()]
    geometry = chance.choices([*kinds, None], [60, 10, 8, 4, 1, 2, 8])[0]
    return None if geometry is None else geometry.wkb


@pytest.mark.parametrize("seed", range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1"))))
def test_a_history_with_moved_deleted_and_revived_rows(dataset: geoclaim.Connection, seed: int) -> None:
    chance = random.Random(seed)
    schema = pa.schema([("id", pa.int64()), ("night", pa.int64()), ("text", pa.string()), GEOMETRY])
    rows, nights = {}, []
    for night in range(7):
        # The text makes a part of each few dozen rows. Some rows are so long that they are parts of their own.
        for key in chance.sample(range(60), 25) if night else range(1_200):
            old = rows.pop(key, None)
            if not night or chance.random() < 0.75:
                text = "x" * (1 << 20 if key in (3, 4, 5) and chance.random() < 0.5 else 5_000)
                geometry = old["geometry"] if old and chance.random() < 0.3 else shape(chance)
                rows[key] = {"id": key, "night": night, "text": text, "geometry": geometry}
        dataset.push(pa.Table.from_pylist(list(rows.values()), schema), inline_limit=8_192)
        nights.append({key: (row["night"], row["geometry"]) for key, row in rows.items()})
    assert json.loads(Path("store/releases/things/7.json").read_text())["tables"][0]["base"]["number"] == 1
    assert list(Path("store/geom").rglob("*.zst"))

    for release, size in [(7, 60), (7, 300), (3, 300), (1, 300)]:
        table = joined(dataset, size, release=release, columns=["night"])
        assert count_of(table) >= 1_200 // size
        found = sorted((it["id"], (it["night"], it["geometry"])) for it in table.to_pylist())
        assert found == sorted(nights[release - 1].items())
    area = shapely.box(5, 45, 15, 55)
    table = joined(dataset, 200, aoi=area, where="id < 900", columns=["night"], to_crs=3857, clip=True)
    inside = [key for key, row in rows.items() if key < 900 and area.intersects(shapely.from_wkb(row["geometry"]))]
    assert (sorted(table["id"].to_pylist()), count_of(table) > 1) == (sorted(inside), True)


def write_points(rows: list[dict[str, Any]]) -> str:
    """Writes points from west to east. As in an export of PostGIS, `price` has no scale, and the times have no unit."""
    time = {"time_text": "timestamp"}
    types = {"price": "numeric", "seen": time, "late": time}
    note = {"id_column": "feature_id", "types": types}
    table = pa.Table.from_pylist([{"feature_id": str(at), **row} for at, row in enumerate(rows)])
    points = shapely.to_wkb(shapely.points([(at / 100, 47) for at in range(len(rows))]))
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}
    metadata = {"geo": json.dumps(geo), "geoclaim:export": json.dumps(note)}
    pq.write_table(table.append_column("geometry", [points]).replace_schema_metadata(metadata), "things.parquet")
    return "things.parquet"


def test_types_that_depend_on_values_are_those_of_the_whole_selection(dataset: geoclaim.Connection) -> None:
    rows = [{"n": at, "price": "1.5", "seen": "2026-01-01T10:00:00Z", "late": None, "text": "x" * 5_000} for at in range(200)]
    rows[5].update(price="0.12345678901234567890123")
    rows[100].update(price="12345678901234567890123456789.25")
    rows[190].update(seen="2026-01-01T10:00:00.123456789Z")

    def types(**selection: Any) -> list[str]:
        table = joined(dataset, 70, **selection)
        assert count_of(table) > 1
        return [str(table[name].type) for name in ("price", "seen")]

    dataset.push(write_points(rows))
    assert types() == ["decimal256(52, 23)", "timestamp[ns, tz=UTC]"]
    assert types(where="n < 50") == ["decimal128(38, 23)", "timestamp[us, tz=UTC]"]
    assert types(aoi=(0.9, 46, 3, 48)) == ["decimal128(38, 2)", "timestamp[ns, tz=UTC]"]
    assert types(where="n < 0") == ["decimal128(38, 0)", "timestamp[us, tz=UTC]"]
    # The base keeps the replaced values, and lacks the type of `late`.
    rows[5].update(price="2.5", late="2026-02-01T10:00:00.000000001Z")
    rows[190].update(seen=None)
    dataset.push(write_points(rows))
    assert types() == ["decimal128(38, 2)", "timestamp[us, tz=UTC]"]
    rows[7].update(n=0.5)
    dataset.push(write_points(rows))
    assert joined(dataset, 70)["n"].type == pa.float64()


def test_tables_without_geometry_or_rows(dataset: geoclaim.Connection) -> None:
    codes = pa.table({"id": [f"a long common prefix {at}" for at in range(100)], "n": range(100)})
    dataset.push({"codes": codes, "none": codes.slice(0, 0)}, id="id")
    dataset.push({"codes": codes.slice(10), "none": codes.slice(0, 0)})
    table = joined(dataset, 25, table="codes", aoi=(0, 0, 1, 1))
    assert (sorted(table["n"].to_pylist()), count_of(table) > 3) == (list(range(10, 100)), True)
    assert joined(dataset, 25, table="none").column_names == ["feature_id", "id", "n"]
    assert dataset.to_dask(table="codes", rows=50).n.sum().compute() == sum(range(10, 100))
    with pytest.raises(geoclaim.ConfigurationError, match="several tables"):
        dataset.partitions()


@pytest.mark.parametrize(("store", "name"), [("e1a5237/store", "parcels"), ("623e24a/site", "parcels")])
def test_releases_of_earlier_versions(store: str, name: str) -> None:
    shutil.copytree(RELEASED / store, "store")
    assert len(joined(geoclaim.connect(store="store", dataset=name), 10, to_crs="source")) > 10


def test_a_worker_needs_neither_the_folder_nor_the_file_of_areas(
    dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame, monkeypatch: pytest.MonkeyPatch
) -> None:
    dataset.push(parcels, id="parcel_id")
    geopandas.GeoSeries([shapely.box(7, 45, 10, 47)], crs=4326).to_crs(2056).to_file("canton.gpkg")
    pickles = [pickle.dumps(it) for it in dataset.partitions("canton.gpkg", rows=2)]
    Path("canton.gpkg").unlink()
    dataset.push(parcels.assign(owner="another"))
    monkeypatch.chdir("/")
    owners = [owner for it in pickles for owner in pickle.loads(it).to_geopandas().owner]
    assert sorted(owners) == ["owner 7", "owner 8", "owner 9"]


def test_a_swept_or_replaced_release_fails(dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    dataset.push(parcels, id="parcel_id")
    partitions = dataset.partitions(rows=6)
    dataset.push(parcels.assign(owner="another"))
    sweep = ["sweep", "--store=store", "--keep-releases=1", "--delete"]
    subprocess.run([sys.executable, "-m", "geoclaim", *sweep], check=True, capture_output=True)
    with pytest.raises(geoclaim.Error, match="no longer has release 1 of things"):
        partitions[0].to_arrow()
    shutil.rmtree("store")
    dataset.push(parcels.assign(owner="a third"), id="parcel_id")
    with pytest.raises(geoclaim.Error, match="no longer has release 1 of things"):
        partitions[1].to_arrow()


def test_a_pickle_has_no_token(
    dataset: geoclaim.Connection, parcels: geopandas.GeoDataFrame, monkeypatch: pytest.MonkeyPatch
) -> None:
    dataset.push(parcels, id="parcel_id")
    with WebServer(Path("store")) as web:
        web.intercept = lambda request: None if request.query == "sig=secret" else Answer(403)
        address = f"{web.url}/releases/things/?sig=secret"
        [partition] = geoclaim.connect(address, kafka_properties={"sasl.password": "secret"}).partitions()
        pickled = pickle.dumps(partition)
        assert b"secret" not in pickled + repr(partition).encode()
        assert len(pickled) < 1_000
        assert len(partition.read()) == 12
        monkeypatch.setenv("GEOCLAIM_STORE", f"{web.origin}/other?sig=secret")
        with pytest.raises(geoclaim.ConfigurationError, match="the address had a token"):
            pickle.loads(pickled).read()
        assert len(pickle.loads(pickled).read(store="store")) == 12
        for variable in [address, f"{web.url}?sig=secret"]:
            monkeypatch.setenv("GEOCLAIM_STORE", variable)
            assert len(pickle.loads(pickled).read()) == 12
        with pytest.raises(geoclaim.ConfigurationError, match="contains credentials"):
            geoclaim.connect(address.replace("//", "//user:secret@")).partitions()


def test_what_has_no_partitions_is_refused(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    with pytest.raises(geoclaim.ConfigurationError, match="this is a stream"):
        topic.partitions()
    with pytest.raises(geoclaim.ConfigurationError, match="rows=0"):
        topic.partitions(rows=0)


def download_ratio(web: WebServer, rows: int | None = None, **selection: Any) -> float:
    """Returns the bytes of the plan and of all partitions, as a multiple of those of an export."""
    remote = geoclaim.connect(store=web.url, dataset="things")
    features = remote.export("export.parquet", **selection).features
    exported = sum(it.sent for it in web.take_requests())
    partitions = remote.partitions(rows=rows, **selection)
    assert sum(len(it.read()) for it in partitions) == features
    assert len(partitions) > 1
    ratio = sum(it.sent for it in web.take_requests()) / exported
    print(f"{len(partitions)} partitions download {ratio:.2f} times an export")
    return ratio


def test_all_partitions_download_little_more_than_an_export(dataset: geoclaim.Connection) -> None:
    count, chance = 24_000, numpy.random.default_rng(1)
    places = chance.random((count, 2)) * 10 + (0, 40)

    def table_of(keys: Any) -> pa.Table:
        noise = pa.array([chance.bytes(1_000) for _ in keys])
        return pa.table({"id": keys, "noise": noise}).append_column(GEOMETRY, [shapely.to_wkb(shapely.points(places[keys]))])

    dataset.push(table_of(numpy.arange(count)))
    with WebServer(Path("store")) as web:
        assert download_ratio(web) <= 1.3
        for _ in range(30):
            keys = chance.choice(count, 150, replace=False)
            places[keys[:30]] = chance.random((30, 2)) * 10 + (0, 40)
            dataset.push(table_of(keys), changes=True)
        assert json.loads(Path("store/releases/things/31.json").read_text())["tables"][0]["base"]["number"] == 1
        assert download_ratio(web) <= 1.3
        assert download_ratio(web, aoi=(1, 41, 9, 48)) <= 1.3


def test_long_rows_without_geometry_are_divided_and_downloaded_once(dataset: geoclaim.Connection) -> None:
    chance = random.Random(1)
    rows = {key: chance.randbytes(10 if key % 2 else 1 << 20) for key in range(24)}
    dataset.push(pa.table({"id": list(rows), "scan": list(rows.values())}), id="id")
    rows.update({2: b"short", 3: chance.randbytes(1 << 20), 8: chance.randbytes(1 << 20)})
    del rows[20]
    dataset.push(pa.table({"id": list(rows), "scan": list(rows.values())}))
    tables = [pickle.loads(pickle.dumps(it)).to_arrow() for it in dataset.partitions(rows=4)]
    assert sorted((it["id"], it["scan"]) for it in pa.concat_tables(tables).to_pylist()) == sorted(rows.items())
    assert max(it.nbytes for it in tables) < 6 << 20
    with WebServer(Path("store")) as web:
        assert download_ratio(web, rows=4) <= 1.1


def test_the_plan_reads_few_rows_although_the_widest_decimal_is_not_selected(dataset: geoclaim.Connection) -> None:
    chance = random.Random(1)
    rows = [{"n": at, "price": "1.5", "noise": chance.randbytes(4_000)} for at in range(3_000)]
    rows[5].update(price="0.125")
    dataset.push(write_points(rows))
    assert dataset.partitions(where="n <> 5")[0].schema.field("price").type == pa.decimal128(38, 1)
    with WebServer(Path("store")) as web:
        assert download_ratio(web, where="n <> 5") <= 1.3


def test_rows_that_are_added_in_one_place_get_partitions_of_their_own(dataset: geoclaim.Connection) -> None:
    def table_of(keys: range, west: float) -> pa.Table:
        points = shapely.points(numpy.random.default_rng(keys.start).random((len(keys), 2)) + numpy.array([west, 40]))
        return pa.table({"id": keys, "text": ["x" * 1_000] * len(keys)}).append_column(GEOMETRY, [shapely.to_wkb(points)])

    dataset.push(table_of(range(8_000), 0))
    for start in range(8_000, 10_400, 600):
        dataset.push(table_of(range(start, start + 600), 50), changes=True)
    sizes = [len(it.read()) for it in dataset.partitions(rows=700, columns=[])]
    assert sum(sizes) == 10_400
    # Cuts in the base alone would leave all added rows in one partition. A cut is only as precise as the parts are small.
    assert max(sizes) < 2_400, sizes


def test_a_dask_frame_is_lazy_and_keeps_the_values(dataset: geoclaim.Connection) -> None:
    columns = {
        "id": [1, 2, 3, 4],
        "count": [2**60 + 1, 2, 3, None],
        "real": [1.5, 2.5, math.nan, None],
        "flag": [True, False, True, None],
        "day": [date(2026, 1, 1), None, None, None],
        "price": [Decimal("1.10"), None, None, None],
        "mark": [b"\xff", None, None, None],
        "tags": [[1], [2], [None], None],
    }
    points = [shapely.Point(x, 47).wkb for x in (6, 7, 8)]
    dataset.push(pa.table(columns).append_column(GEOMETRY, [[*points, None]]))
    frame = dataset.to_dask(rows=1, to_crs=2056)
    assert isinstance(frame, dask_geopandas.GeoDataFrame)
    assert (frame.npartitions, frame.crs.to_epsg()) == (4, 2056)
    assert all(it.to_geopandas().dtypes.equals(frame.dtypes) for it in dataset.partitions(rows=1))
    found = frame.compute().sort_index()
    assert {name: repr(pa.array(found[name]).to_pylist()) for name in columns} == {name: repr(it) for name, it in columns.items()}
    assert frame.geometry.x.max().compute() == found.geometry.x.max() > 2_600_000
    assert not dataset.push(dataset.to_dask(rows=1).compute()).is_new
    for part in Path("store").rglob("*.parquet"):
        part.unlink()
    frame = dataset.to_dask()
    with pytest.raises(geoclaim.Error, match="it is missing"):
        frame.compute()
