"""Bad input raises a typed exception, and deletes nothing."""

import asyncio
import logging
import pickle
from collections.abc import Iterator
from pathlib import Path

import geopandas
import pyarrow
import pytest
import shapely

import geoclaim


def test_a_bad_row_is_named_and_nothing_is_deleted(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    few = parcels[:4]
    features = list(few.iterfeatures())
    for data, cause in [
        (few.assign(parcel_id=[0, 1, None, 3]), "parcel_id"),
        (few.assign(parcel_id=[0, 1, 1, 3]), "repeats the id 1"),
        (few.set_geometry([*few.geometry[:2], shapely.Point(0, 95), few.geometry[3]]), "latitude"),
        (few.assign(owner=["a", "b", object(), "d"]), "column 'owner'"),
        (pyarrow.table({"parcel_id": [0, 1, 2], "geometry": [*few.geometry[:2].to_wkb(), b"\x01\x01"]}), "ends too early"),
        ([*features[:2], {**features[2], "geometry": {"type": "Blob"}}], "Blob"),
        ([*features[:2], {**features[2], "properties": {"a": object()}}], "no value of the type object"),
    ]:
        with pytest.raises(geoclaim.InputError, match=f"row 2.*{cause}") as raised:
            topic.publish(data, id="parcel_id", delete_missing=True)
        assert pickle.loads(pickle.dumps(raised.value)).row == 2
        assert len(topic.read()) == 12


def test_input_that_is_wrong_as_a_whole_deletes_nothing(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    table = pyarrow.table(parcels.to_arrow())

    def failing() -> Iterator[pyarrow.RecordBatch]:
        yield from table[:2].to_batches()
        raise OSError("the database has gone")

    union = pyarrow.UnionArray.from_sparse(pyarrow.array([0] * 12, pyarrow.int8()), [pyarrow.array(range(12))])
    for data, cause in [
        (parcels[:0], "lacks 12 of 12"),
        ([], "lacks 12 of 12"),
        (parcels[:2], "max_delete="),
        (parcels.drop(columns="parcel_id"), "no column 'parcel_id'"),
        (table.drop_columns("geometry"), "no geometry"),
        (table.append_column("union", union), "is a union"),
        (pyarrow.RecordBatchReader.from_batches(table.schema, failing()), "the database has gone"),
        (5, "cannot publish a int"),
        (parcels.set_crs('LOCAL_CS["site",UNIT["metre",1]]', allow_override=True), "to WGS 84"),
    ]:
        with pytest.raises(geoclaim.InputError, match=cause):
            topic.publish(data, id="parcel_id", delete_missing=True, max_delete="50%")
        assert len(topic.read()) == 12


def test_a_wrong_argument_says_what_to_do(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    for call, cause in [
        (lambda: geoclaim.connect(), "give local="),
        (lambda: geoclaim.connect(brokers="127.0.0.1:1"), "give topic= and store="),
        (lambda: geoclaim.connect(store="a").publish(parcels), "only read and export"),
        (lambda: topic.read(), "publish to it first"),
        (lambda: topic.read(aoi=(1, 2, 3)), "cannot read areas"),
        (lambda: topic.read(aoi=object()), "cannot read aoi"),
        (lambda: topic.read(aoi=geopandas.GeoDataFrame({"a": [1]})), "cannot read aoi"),
        (lambda: topic.read(aoi=parcels[:0]), "no rows"),
        (lambda: topic.publish(parcels, partitions=-1), "partitions=-1"),
        (lambda: topic.read(aoi="none.geojson"), "none.geojson"),
        (lambda: topic.publish("none.geojson"), "none.geojson"),
        (lambda: topic.publish(parcels, max_delete="many"), "max_delete"),
        (lambda: next(topic.changes(group="a")), "publish to it first"),
    ]:
        with pytest.raises(geoclaim.ConfigurationError, match=cause):
            call()


def test_a_damaged_body_is_logged_and_raised_with_the_other_features(
    topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame, caplog: pytest.LogCaptureFixture
) -> None:
    parcels.loc[3, "owner"] = "x" * 300_000
    topic.publish(parcels, id="parcel_id")
    (body,) = (path for path in Path("data/bodies/geom").rglob("*") if path.is_file())
    body.write_bytes(body.read_bytes().replace(b"xx", b"yy"))
    with pytest.raises(geoclaim.IncompleteError, match='such as "3"') as raised:
        topic.read()
    assert len(raised.value.result) == 11
    assert any(record.name == "geoclaim" and record.levelno >= logging.WARNING for record in caplog.records)
    with pytest.raises(geoclaim.IncompleteError, match="cannot apply all changes"):
        topic.consume("a.gpkg", until_end=True)


def test_a_handler_is_complete_once_a_later_change_has_replaced_its_dead_letter(
    topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame
) -> None:
    parcels.loc[3, "owner"] = "x" * 300_000
    topic.publish(parcels, id="parcel_id")
    (body,) = (path for path in Path("data/bodies/geom").rglob("*") if path.is_file())
    body.write_bytes(body.read_bytes().replace(b"xx", b"yy"))
    parcels.loc[3, "owner"] = "x"
    topic.publish(parcels, id="parcel_id")

    consumed = topic.consume("stdout:", group="lines", until_end=True)

    assert consumed.dead_lettered == 1


def test_a_live_loop_shows_its_gap_while_it_lasts(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    parcels.loc[3, "owner"] = "x" * 300_000
    topic.publish(parcels, id="parcel_id")
    (body,) = (path for path in Path("data/bodies/geom").rglob("*") if path.is_file())
    body.write_bytes(body.read_bytes().replace(b"xx", b"yy"))

    async def follow_until(batches: geoclaim.Changes, has_gap: bool) -> None:
        async def follow() -> None:
            async for batch in batches:
                batch.commit()

        following = asyncio.create_task(follow())
        while (batches.gap is not None) != has_gap:
            await asyncio.wait([following], timeout=0.05)
            assert not following.done()
        following.cancel()

    with topic.changes(group="a") as batches:
        assert batches.gap is None
        asyncio.run(asyncio.wait_for(follow_until(batches, True), 300))
        assert "could not be applied" in batches.gap
        topic.delete(3)
        asyncio.run(asyncio.wait_for(follow_until(batches, False), 300))
    assert batches.gap is None


def test_only_ids_are_deleted(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    for ids in ([True, False], {"1": "a"}, bytearray([1]), parcels.rename(columns={"owner": "1"}), [2.0**53], [float("inf")]):
        with pytest.raises(geoclaim.InputError, match="cannot delete features"):
            topic.delete(ids)
    assert len(topic.read()) == 12


def test_removals_are_not_published_as_features(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    for batch in topic.changes(group="a", until_end=True):
        batch.commit()
    topic.delete(3)
    for batch in topic.changes(group="a", until_end=True):
        with pytest.raises(geoclaim.InputError, match="it has removals"):
            topic.publish(batch)
        batch.commit()
    assert batch.deleted == ["3"]


def test_a_frame_that_was_read_keeps_its_ids(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels.assign(id=range(100, 112)), id="parcel_id")
    assert topic.publish(topic.read().to_geopandas(), delete_missing=True).unchanged == 12
    narrower = topic.read().to_geopandas().drop(columns="parcel_id")
    with pytest.raises(geoclaim.InputError, match=r'lacks the column "parcel_id".*allow_schema_change='):
        topic.publish(narrower, delete_missing=True)
    topic.publish(narrower, delete_missing=True, allow_schema_change=True)
    again = topic.read().to_geopandas()
    assert sorted(map(int, again.index)) == list(range(12))
    assert topic.publish(again, delete_missing=True).unchanged == 12


def test_each_connection_sorts_in_its_own_spool(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    # Their envelopes are more than sorting keeps in memory.
    twice = parcels.iloc[[*range(12)] * 2]
    topic.publish(twice.assign(parcel_id=range(24), text="x" * 250_000), id="parcel_id")
    with pytest.raises(geoclaim.ConfigurationError, match="scratch"):
        geoclaim.connect(local="data", spool="scratch")
    Path("scratch").mkdir()
    other = geoclaim.connect(local="data", spool="scratch")
    assert len(other.read()) == 24
    Path("scratch").rmdir()
    with pytest.raises(geoclaim.Error, match=r"temporary file in .*scratch"):
        other.read()
    assert len(topic.read()) == 24
