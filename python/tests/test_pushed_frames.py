"""What `push` knows and says about a frame."""

import geopandas
import pyarrow.parquet
import pyogrio
import pytest
import shapely

import geoclaim


@pytest.mark.parametrize("before", ["nothing", "typed", "untyped"])
def test_a_frame_has_its_geometry_type_unless_the_dataset_has_none(parcels: geopandas.GeoDataFrame, before: str) -> None:
    dataset = geoclaim.connect(store="store", dataset="parcels")
    frame = parcels[["parcel_id", "geometry"]].set_geometry(parcels.envelope)
    frame.to_parquet("typed.parquet")
    table = pyarrow.parquet.read_table("typed.parquet")
    geo = table.schema.metadata[b"geo"].replace(b'["Polygon"]', b"[]")
    pyarrow.parquet.write_table(table.replace_schema_metadata({"geo": geo}), "untyped.parquet")
    if before != "nothing":
        dataset.push(f"{before}.parquet", id="parcel_id")
    assert dataset.push(frame, id="parcel_id").is_new == (before == "nothing")
    dataset.pull("copy.gpkg")
    assert pyogrio.read_info("copy.gpkg", layer="parcels")["geometry_type"] == ("Unknown" if before == "untyped" else "Polygon")


def test_multipolygons_can_follow_polygons_without_an_option(parcels: geopandas.GeoDataFrame) -> None:
    dataset = geoclaim.connect(store="store", dataset="parcels")
    boxes = list(parcels.envelope)
    for shapes in [boxes, [shapely.MultiPolygon([it]) for it in boxes]]:
        dataset.push(parcels[["parcel_id", "geometry"]].set_geometry(shapes, crs=parcels.crs), id="parcel_id")
        dataset.pull("copy.gpkg")
        assert pyogrio.read_info("copy.gpkg", layer="parcels")["geometry_type"] == shapes[0].geom_type


def test_a_refused_frame_is_called_the_data(parcels: geopandas.GeoDataFrame) -> None:
    dataset = geoclaim.connect(store="store", dataset="parcels")
    dataset.push(parcels, id="parcel_id")
    with pytest.raises(geoclaim.InputError, match="the data lacks the columns"):
        dataset.push(parcels.drop(columns="owner"), changes=True)


def test_a_dask_frame_is_not_its_column_names(parcels: geopandas.GeoDataFrame) -> None:
    lazy = pytest.importorskip("dask_geopandas").from_geopandas(parcels, npartitions=2)
    dataset = geoclaim.connect(store="store", dataset="parcels")
    with pytest.raises(geoclaim.InputError, match="Dask frame"):
        dataset.push(lazy)
    with pytest.raises(geoclaim.InputError, match="Dask frame"):
        dataset.push(changes=True, deleted=lazy)
