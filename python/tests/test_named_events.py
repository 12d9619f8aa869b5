"""A source gives its events their ids, versions and times."""

import datetime
import sqlite3
from contextlib import closing
from typing import Any

import geopandas
import pandas
import pytest

import geoclaim

THEN = datetime.datetime(2001, 9, 9, 3, 46, 40, tzinfo=datetime.timezone(datetime.timedelta(hours=2)))


def test_a_frame_that_comes_again_changes_nothing(place: dict[str, Any], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    frame = parcels[:2].assign(event=[17.0, 18.0], revision=5, seen=THEN)

    def publish() -> None:
        topic.publish(frame, id="parcel_id", event_id_property="event", version_property="revision", time_property="seen")

    publish()
    topic.consume("copy.gpkg", group=place["topic"], until_end=True)
    assert topic.delete(1, event_id=19, version=6, occurred_at=THEN).deleted == 1
    publish()
    topic.consume("copy.gpkg", group=place["topic"], until_end=True)
    with closing(sqlite3.connect("copy.gpkg")) as copy:
        rows = copy.execute("SELECT feature_id, event_id, version, occurred_at FROM features").fetchall()
        deleted = copy.execute("SELECT feature_id, event_id, version FROM geoclaim_features WHERE NOT held").fetchall()
    assert rows == [("0", "17", 5, "2001-09-09T01:46:40.000Z")]
    assert deleted == [("1", "19", 6)]


def test_invalid_metadata_is_refused(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    cases: list[tuple[dict[str, Any], str]] = [
        ({"event_id": ""}, "0 bytes"),
        ({"event_id": 1.5}, "no text"),
        ({"version": 2**63}, "64 bits"),
        ({"version": True}, "64 bits"),
        ({"occurred_at": THEN.replace(tzinfo=None)}, "with a zone"),
        ({"occurred_at": pandas.NaT}, "with a zone"),
    ]
    for arguments, cause in cases:
        with pytest.raises(geoclaim.ConfigurationError, match=cause):
            topic.delete(1, **arguments)
    with pytest.raises(geoclaim.InputError, match=r"row 1.*as the event id"):
        topic.publish(parcels[:2].assign(event=["a", None]), id="parcel_id", event_id_property="event")
