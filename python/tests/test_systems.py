"""A frame keeps its reference system, and areas are compared in it."""

import geopandas
import pytest
import shapely

import geoclaim

CUSTOM = "+proj=tmerc +lat_0=46.5 +lon_0=7.25 +k=1 +x_0=2000 +y_0=3000 +ellps=GRS80 +units=m"


def stones(crs: str) -> geopandas.GeoDataFrame:
    places = [shapely.Point(500_000 + step, 1_004_000 - step) for step in range(0, 4_000, 500)]
    return geopandas.GeoDataFrame({"id": range(9)}, geometry=[*places, shapely.Point(504_000, 1_004_000)], crs=crs)


@pytest.mark.parametrize("crs", ["EPSG:32632", "EPSG:26717", CUSTOM])
def test_a_frame_comes_back_in_its_system_with_the_points_on_a_border(crs: str) -> None:
    dataset = geoclaim.connect(store="store", topic="stones")
    frame = stones(crs)
    dataset.push(frame)
    triangle = shapely.Polygon([(500_000, 1_000_000), (504_000, 1_000_000), (500_000, 1_004_000)])
    found = dataset.read(aoi=geopandas.GeoSeries([triangle], crs=crs), to_crs="source").to_geopandas().sort_values("id")
    assert found.crs.equals(crs)
    assert list(found.geometry) == list(frame.geometry[:8])


def test_a_topic_and_a_dataset_in_degrees_get_a_custom_system_transformed(topic: geoclaim.Connection) -> None:
    dataset = geoclaim.connect(store="store", topic="stones")
    dataset.push(stones(CUSTOM).to_crs(4326))
    assert not dataset.push(stones(CUSTOM)).is_new
    assert topic.push(stones(CUSTOM)).added == 9


def test_reading_in_degrees_says_what_works_instead() -> None:
    dataset = geoclaim.connect(store="store", topic="stones")
    dataset.push(stones("EPSG:26717"))
    with pytest.raises(geoclaim.ConfigurationError, match='to_crs="source"'):
        dataset.read()
