"""`push` takes the dates of an archive, and `log` lists the versions of a feature."""

import datetime

import geopandas
import pytest

import geoclaim


def test_the_versions_of_a_feature_have_the_dates_of_their_releases(parcels: geopandas.GeoDataFrame) -> None:
    dataset = geoclaim.connect(store="store", dataset="parcels")
    dataset.push(parcels, id="parcel_id", date=datetime.date(2025, 1, 7))
    parcels.loc[3, "owner"] = "the town"
    noon = datetime.datetime(2025, 1, 9, 12)
    with pytest.raises(geoclaim.ConfigurationError, match="no zone"):
        dataset.push(parcels, date=noon)
    with pytest.raises(geoclaim.InputError, match="has the later date"):
        dataset.push(parcels, date="2025-01-06")
    dataset.push(parcels, date=noon.replace(tzinfo=datetime.timezone(datetime.timedelta(hours=1))))

    versions = dataset.log(3, columns=["owner"])["versions"]
    assert [(it["time"], it["change"], it["values"]) for it in versions] == [
        ("2025-01-09T11:00:00Z", "changed", [{"column": "owner", "old": "owner 3", "new": "the town"}]),
        ("2025-01-07T00:00:00Z", "added", [{"column": "owner", "old": None, "new": "owner 3"}]),
    ]
    with pytest.raises(geoclaim.Error, match='cannot find the feature "12"'):
        dataset.log(12)
