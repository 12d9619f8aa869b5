"""Push, pull, diff and rollback, with the frames as the oracle."""

import contextlib
import datetime
import sqlite3
import subprocess
import sys
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import geopandas
import pandas
import pytest
from geopandas import GeoDataFrame

import geoclaim


@pytest.fixture
def dataset(parcels: GeoDataFrame) -> geoclaim.Connection:
    dataset = geoclaim.connect(store="store", topic="parcels")
    assert dataset.push(parcels.to_crs(3857), id="parcel_id", message="first").added == 12
    return dataset


def bad_night(parcels: GeoDataFrame) -> GeoDataFrame:
    later = parcels[parcels.parcel_id != 3].to_crs(3857)
    later.loc[5, "owner"] = "nobody"
    return later


def test_a_copy_has_the_selection_in_the_system_of_the_frame(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    assert dataset.pull("copy.gpkg", (0, 40, 6, 50), where="owner <> 'owner 1'", columns=["owner"]).added == 5
    copy, wanted = geopandas.read_file("copy.gpkg"), parcels.to_crs(3857).iloc[[0, 2, 3, 4, 5]]
    assert copy.crs.to_epsg() == 3857
    assert list(copy.owner) == list(wanted.owner)
    assert list(copy.geometry) == list(wanted.geometry)
    dataset.pull("copy.gpkg", everything=True, to_crs=4326)
    copy = geopandas.read_file("copy.gpkg").sort_values("parcel_id", ignore_index=True)
    assert copy.geometry.geom_equals_exact(parcels.geometry, 1e-9).all()
    assert dataset.verify("copy.gpkg")


def test_a_bad_night_is_seen_and_undone(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    dataset.pull("copy.gpkg")
    assert dataset.preview(parcels.to_crs(3857), id="parcel_id").empty
    planned = dataset.preview(bad_night(parcels), id="parcel_id")
    dataset.push(bad_night(parcels), id="parcel_id")
    for changes in [planned, dataset.diff()]:
        rows = list(zip(changes.index, changes.change, changes.side, changes.owner, strict=True))
        assert rows == [("3", "deleted", "old", "owner 3"), ("5", "changed", "old", "owner 5"), ("5", "changed", "new", "nobody")]
        assert changes.attrs["columns"] == {"owner": 1}
        assert changes.attrs["changes"][1]["values"] == [{"column": "owner", "old": "owner 5", "new": "nobody"}]
    listed = dataset.diff(0, 1, all_changes=True).attrs["changes"]
    assert [it["id"] for it in listed] == [str(it) for it in sorted(parcels.parcel_id)]
    assert dataset.status("copy.gpkg")["layers"][0]["behind"] == 1
    assert dataset.rollback(1).release == 3
    assert [it["number"] for it in dataset.status()["releases"]] == [3, 2, 1]
    assert list(dataset.read().to_geopandas().owner) == list(parcels.owner)
    assert list(dataset.read(where="parcel_id = 5", release=2).to_geopandas().owner) == ["nobody"]


def test_own_values_are_set_aside_until_they_are_purged(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    dataset.pull("copy.gpkg")
    with contextlib.closing(sqlite3.connect("copy.gpkg")) as copy:
        # The triggers of the spatial index name these functions, but no geometry changes here.
        for name in ["IsEmpty", "MinX", "MaxX", "MinY", "MaxY"]:
            copy.create_function(f"ST_{name}", 1, lambda _: None)
        copy.executescript("ALTER TABLE parcels ADD note TEXT; UPDATE parcels SET note = 'on ' || parcel_id")
    dataset.push(bad_night(parcels), id="parcel_id")
    dataset.pull("copy.gpkg")
    values = [{"layer": "parcels", "id": "3", "column": "note", "value": "on 3"}]
    assert dataset.set_aside("copy.gpkg") == values
    assert dataset.set_aside("copy.gpkg", layer="other", purge=True) == []
    assert dataset.set_aside("copy.gpkg", purge=True) == values
    assert dataset.set_aside("copy.gpkg") == []


def test_a_lost_file_of_the_store_is_named_and_restored(dataset: geoclaim.Connection) -> None:
    assert dataset.verify_dataset()["sound_releases"] == [1]
    key = "releases/parcels/1.json"
    manifest = Path("store", key)
    intact = manifest.read_bytes()
    manifest.unlink()
    report = dataset.verify_dataset()
    assert not report["is_sound"]
    assert not manifest.exists()
    assert [(it["path"], it["flaw"], it["remedy"]) for it in report["damaged"]] == [(key, "missing", "repair")]
    assert dataset.verify_dataset(repair=True)["repaired"] == [key]
    assert manifest.read_bytes() == intact
    assert dataset.verify_dataset(give_up_damaged=True)["is_sound"]


def test_an_export_names_its_system(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    dataset.export("out.parquet", where="parcel_id < 2", to_crs="source")
    found = geopandas.read_parquet("out.parquet").sort_values("parcel_id")
    assert found.crs.to_epsg() == 3857
    assert list(found.geometry) == list(parcels.to_crs(3857).geometry[:2])


def test_an_unknown_column_is_named(dataset: geoclaim.Connection) -> None:
    with pytest.raises(geoclaim.ConfigurationError, match='no column "Owner"'):
        dataset.read(where="Owner = 'x'")


def test_a_frame_gets_the_box_that_the_command_has_given(parcels: GeoDataFrame) -> None:
    parcels.to_parquet("parcels.parquet")
    command = ["push", "parcels.parquet", "--store=store", "--topic=boxed", "--id-property=parcel_id", "--bbox=7,45,10,47"]
    subprocess.run([sys.executable, "-m", "geoclaim", *command], check=True)
    dataset, inside = geoclaim.connect(store="store", topic="boxed"), len(parcels.cx[7:10, 45:47])
    assert dataset.push(parcels).features == inside < len(parcels)
    with pytest.raises(geoclaim.InputError, match="no_bbox="):
        dataset.push(parcels.to_crs(3857))
    assert len(dataset.preview(parcels, no_bbox=True)) == len(parcels) - inside
    assert dataset.push(parcels, no_bbox=True).features == len(parcels)


def test_an_address_names_the_dataset(dataset: geoclaim.Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GEOCLAIM_LOCAL", "elsewhere")
    assert geoclaim.connect(Path("store/releases/parcels")).pull("copy.gpkg").added == 12
    assert geoclaim.connect(Path("store/releases/parcels/index.html").absolute().as_uri()).status()["topic"] == "parcels"
    with pytest.raises(geoclaim.ConfigurationError, match="does not end with releases/NAME/"):
        geoclaim.connect("store")
    with pytest.raises(geoclaim.ConfigurationError, match="names its own store and dataset"):
        geoclaim.connect("store/releases/parcels", dataset="other")


def test_a_time_names_a_release(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    dataset.push(bad_night(parcels), id="parcel_id")
    second, first = (it["time"] for it in dataset.status()["releases"])
    moment = pandas.Timestamp(first).tz_convert("Asia/Tokyo").to_pydatetime()
    assert len(dataset.read(release=moment)) == dataset.export("out.gpkg", release=first).features == 12
    assert dataset.pull("copy.gpkg", release=moment).release == 1
    assert dataset.diff(moment, datetime.date.fromisoformat(second[:10])).attrs["deleted"] == 1
    assert dataset.rollback(moment).features == 12
    with pytest.raises(geoclaim.Error, match="none is that old"):
        dataset.read(release=datetime.date(2001, 1, 1))
    with pytest.raises(geoclaim.ConfigurationError, match="no zone"):
        dataset.read(release=moment.replace(tzinfo=None))


def test_a_copy_and_a_job_get_their_changes(dataset: geoclaim.Connection, parcels: GeoDataFrame) -> None:
    dataset.pull("copy.gpkg", (4, 40, 20, 50))
    everything = dataset.diff(since=0)
    assert list(everything.change) == ["added"] * 12
    dataset.push(bad_night(parcels), id="parcel_id")
    news = dataset.diff(since=everything.attrs["to"])
    assert list(news.index) == ["3", "5", "5"]
    assert dataset.diff(since=news.attrs["to"]).empty
    assert dataset.diff(since=news.attrs["cursor"]).empty
    assert list(dataset.diff(copy="copy.gpkg").owner) == ["owner 5", "nobody"]
    with pytest.raises(geoclaim.ConfigurationError, match="give one of them"):
        dataset.diff(1, since=1)


def test_a_web_address_is_an_input(parcels: GeoDataFrame, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    parcels.to_file("served.gpkg")
    with HTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            address = f"http://127.0.0.1:{server.server_port}/served.gpkg"
            assert geoclaim.connect(store="store", dataset="parcels").push(address, id="parcel_id").added == 12
            assert geoclaim.connect(local="stream").publish(address, id="parcel_id").published == 12
            with pytest.raises(geoclaim.InputError, match=r"more than 100 bytes.*max_download="):
                geoclaim.connect(store="store", dataset="small").push(address, max_download=100)
            with pytest.raises(geoclaim.InputError, match=r"is one page.*accept_page="):
                geoclaim.connect(store="store", dataset="part").push(f"{address}?offset=5")
            assert geoclaim.connect(store="store", dataset="part").push(f"{address}?offset=5", accept_page=True).added == 12
            with pytest.raises(geoclaim.ConfigurationError, match=r"read http://127.*it contains credentials"):
                geoclaim.connect(store="store", dataset="parcels").push(address.replace("//", "//ann:two@"))
        finally:
            server.shutdown()
