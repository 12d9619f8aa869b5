"""A topic has one writer, and a whole input is judged before anything is sent."""

import geopandas
import pytest

import geoclaim


def test_a_cut_frame_changes_nothing(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    topic.publish(parcels, id="parcel_id", delete_missing=True)

    with pytest.raises(geoclaim.InputError, match=r"lacks 7 of 12.*nothing was sent.*max_delete="):
        topic.publish(parcels[:5].assign(owner="other"), id="parcel_id", delete_missing=True)

    assert sorted(topic.read().to_geopandas().owner) == sorted(parcels.owner)


def test_a_feed_needs_the_name_of_the_writer_or_a_hand_over(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    topic.publish(parcels, id="parcel_id", delete_missing=True)

    with pytest.raises(geoclaim.ConfigurationError, match=r'belongs to the writer "files".*writer='), topic.feed():
        pass
    with topic.feed(writer="files"):
        pass
    topic.hand_over("changes")

    with pytest.raises(geoclaim.ConfigurationError, match='belongs to the writer "changes"'):
        topic.publish(parcels, id="parcel_id", delete_missing=True)
