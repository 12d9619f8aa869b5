"""Texts, notebook tables and pickles of the objects, and `async for`."""

import asyncio
import pickle
from xml.etree import ElementTree

import geopandas
import pytest

import geoclaim


def cells(shown: geoclaim.Connection | geoclaim.Features | geoclaim.Batch) -> list[list[str | None]]:
    return [[cell.text for cell in row] for row in ElementTree.fromstring(shown._repr_html_()).iter("tr")]


def test_a_connection_shows_its_places_and_no_secret() -> None:
    topic = geoclaim.connect(brokers="localhost:1", topic="a", store="s3://b/c", kafka_properties={"client.id": "secret"})
    assert repr(topic) == "<geoclaim.Connection brokers='localhost:1' topic='a' store='s3://b/c'>"
    assert cells(topic) == [["brokers", "topic", "store"], ["localhost:1", "a", "s3://b/c"]]
    for rest in ("me:secret@localhost/a", "me:secret/?@localhost", "localhost/a?sig=secret", "localhost?a=@secret"):
        web = geoclaim.connect(store=f"https://{rest}")
        assert "store=" in repr(web)
        assert "secret" not in repr(web) + web._repr_html_()


def test_features_show_their_first_rows(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels.assign(owner="<b>&"), id="parcel_id")
    features = topic.read()
    names, *rows = cells(features)
    assert len(rows) == 10
    assert dict(zip(names, rows[0], strict=True)) == {"feature_id": "0", "parcel_id": "0", "owner": "<b>&", "geometry": "Polygon"}
    assert all(word in repr(features) for word in ("12 features", "owner"))
    assert cells(topic.read((50, 0, 51, 1))) == [["feature_id", "geometry"]]
    with topic.changes((0, 45, 1, 47), group="a") as batches:
        next(batches).commit()
        topic.delete(0)
        assert cells(next(batches)) == [["feature_id", "change", "geometry"], ["0", "deleted", None]]


@pytest.mark.parametrize("protocol", [2, pickle.HIGHEST_PROTOCOL])
def test_pickles_keep_all_values(protocol: int, topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    pickle.loads(pickle.dumps(topic, protocol)).publish(parcels, id="parcel_id")
    with topic.changes(group="a") as batches:
        for rows in (topic.read(), next(batches)):
            copy = pickle.loads(pickle.dumps(rows, protocol))
            assert list(copy) == list(rows) != []
            assert copy.to_arrow().equals(rows.to_arrow(), check_metadata=True)
        with pytest.raises(geoclaim.Error, match="commit it in its loop"):
            copy.commit()


def test_async_for_waits_beside_other_tasks(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    topic.publish(parcels[:1], id="parcel_id")

    async def follow() -> None:
        async with topic.changes(group="a") as batches:
            (await batches.__anext__()).commit()
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(batches.__anext__(), 0.1)
            asyncio.get_running_loop().call_later(0.1, topic.delete, 0)
            assert (await batches.__anext__()).deleted == ["0"]
        deleted = []
        async for batch in topic.changes(group="a", until_end=True):
            deleted.append(batch.deleted)
            batch.commit()
        assert deleted == [["0"]]
        with pytest.raises(geoclaim.ConfigurationError, match=r"missing\.json"):
            await topic.changes("missing.json", group="b").__anext__()

    asyncio.run(asyncio.wait_for(follow(), 600))


def test_a_break_and_a_cancelled_task_leave_the_group(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels[:1], id="parcel_id")

    async def commit_and_cancel() -> None:
        async for batch in topic.changes(group="a"):
            batch.commit()
            asyncio.current_task().cancel()

    async def follow() -> None:
        async for _ in topic.changes(group="a"):
            break
        task = asyncio.ensure_future(commit_and_cancel())
        await asyncio.wait([task])
        assert task.cancelled()
        assert [batch async for batch in topic.changes(group="a", until_end=True)] == []

    asyncio.run(asyncio.wait_for(follow(), 600))
