"""The examples of the README and of docs/reference/python.md, locally and on Kafka with S3."""

import asyncio
import os
import re
from pathlib import Path

import geopandas
import pytest
import shapely

import geoclaim

ROOT = Path(__file__).parents[2]
MANUAL = Path(os.environ.get("TEST_MANUAL", ROOT))
PAGE = MANUAL / "docs/reference/python.md"


class EnoughError(Exception):
    """Ends the example that follows the topic."""


def test_the_examples_run(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    first, follow, follow_async, *others = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    local = 'local="data", topic="parcels"'
    assert local in first
    handled: list[str] = []

    def handle(batch: geoclaim.Batch) -> None:
        handled.extend(feature["id"] for feature in batch)
        if len(handled) == 3:
            raise EnoughError

    canton = geopandas.GeoSeries([shapely.box(7, 45, 10, 47)], crs=4326).to_crs(2056)
    names = {"gdf": parcels, "canton": canton, "handle": handle, "place": place}
    exec(first.replace(local, "**place"), names)
    assert list(names["part"].parcel_id) == [7, 8, 9]
    assert sorted(geopandas.read_file("alps.gpkg").parcel_id) == [5, 6, 7, 8, 9, 10]
    with pytest.raises(EnoughError):
        exec(follow, names)
    assert sorted(handled) == ["7", "8", "9"]
    handled.clear()
    exec(follow_async, names)
    with pytest.raises(EnoughError):
        asyncio.run(names["follow"]())
    assert sorted(handled) == ["7", "8", "9"]
    for example in others:
        exec(example, names)
    assert len(names["owners"]) == 3
    assert len(geopandas.read_parquet("canton.parquet")) == 3


def test_the_examples_of_datasets_run(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    code = "".join(re.findall(r"```py\n(.*?)```", PAGE.read_text(), re.DOTALL))
    local = 'store="store", dataset="cadastre"'
    assert local in code
    canton = geopandas.GeoSeries([shapely.box(7, 45, 10, 47)], crs=4326).to_crs(2056)
    names = {"gdf": parcels.assign(status=["active", "planned"] * 6), "canton": canton, "place": place}
    exec(code if "local" in place else code.replace(local, "**place"), names)
    assert sorted(geopandas.read_file("canton.gpkg", layer=names["pulled"].layer).owner) == ["owner 7", "owner 8", "owner 9"]
    assert list(names["active"].owner) == ["owner 8"]
    assert sum(map(len, names["tables"])) == 3
    assert names["counts"].sum() == len(names["cadastre"].read()) == 10
    assert sorted(names["owners"].owner) == sorted(parcels.owner)


def test_the_examples_of_the_readme_run(place: dict[str, str]) -> None:
    code = "".join(re.findall(r"```py(?:thon)?\n(.*?)```", (MANUAL / "README.md").read_text(), re.DOTALL))
    assert "connect(" in code
    Path("cli").symlink_to(ROOT / "cli")
    names = {"place": place}
    exec(code if "local" in place else re.sub(r"connect\(.*?\)", "connect(**place)", code), names)
    source = geopandas.read_file("cli/sample/features.geojson")
    expected = source[source.intersects(shapely.box(-72, -35, -70, -32))]
    assert list(names["chile"].name) == list(expected.name) == ["Chile"]
    assert list(names["chile"].geometry) == list(expected.geometry)
