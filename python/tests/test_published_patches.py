"""`publish` stores patches if it is asked to."""

from typing import Any

import geopandas
import shapely

import geoclaim


def test_a_changed_value_of_a_large_feature_gets_a_small_patch(place: dict[str, Any]) -> None:
    topic = geoclaim.connect(**place)
    lake = geopandas.GeoDataFrame({"id": ["lake"]}, geometry=[shapely.Point(8, 47).buffer(1, quad_segs=3_000)], crs=4326)
    first, second = (vars(topic.publish(lake.assign(depth=depth), patches=True)) for depth in (1, 2))
    assert (first["patches"], second["patches"]) == (0, 1)
    assert second["patch_bytes"] < 1_000 < second["patch_saved_bytes"]
    assert "patches" not in vars(topic.publish(lake.assign(depth=3)))
