"""Writes the files of the tests in suite/input into the current folder: files.py PROGRAM KIND."""

import json
import sqlite3
import struct
import sys
import zipfile
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import shapely

POINT = shapely.Point(8.5, 47.4)
BERN = shapely.Point(2_600_000, 1_200_000)


def write(path, columns, shapes, options=None, **about):
    """Writes GeoParquet. `about` is the metadata of its geometry column."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    geo = {"version": "1.1.0", "primary_column": "g", "columns": {"g": {"encoding": "WKB", **about}}}
    wkb = [shape if isinstance(shape, bytes) else shape.wkb for shape in shapes]
    table = pa.table({**columns, "g": wkb}, metadata={"geo": json.dumps(geo)})
    pq.write_table(table, path, **(options or {}))


def types():
    import duckdb

    duckdb.sql("""COPY (SELECT 1 id, 12.5 small, 100::DECIMAL(30, 0) whole, 12345678901234567890.123456789 long,
        'nan'::DOUBLE nan, 18446744073709551615::UBIGINT unsigned, INTERVAL '14 months 3 days 1500 milliseconds' span,
        '\\x00\\x01'::BLOB bytes, DATE '2024-05-01' "day", TIMESTAMP '2024-05-01 01:02:03.000004' naive,
        TIMESTAMP 'infinity' endless, TIME '24:00:00' midnight, 'b'::ENUM('a', 'b') kind, [1.5, NULL] list,
        {'a': 'x'} "struct", MAP {'k': 1} "map", '{"a": [1, "x"], "b": true}'::JSON::VARIANT "variant",
        'POINT (8.5 47.4)'::GEOMETRY geometry) TO 'duckdb.parquet'""")
    columns = {
        "id": [2],
        "time": pa.array([1_714_525_323_000_004_005], pa.timestamp("ns")),
        "times": pa.array([[-500]], pa.list_(pa.timestamp("ms"))),
    }
    write("spark.parquet", columns, [POINT], {"flavor": "spark", "use_deprecated_int96_timestamps": True})


def index():
    import geopandas
    import pandas

    columns = {"month": pandas.period_range("2020-01", periods=3, freq="M")}
    rows = pandas.RangeIndex(100, 106, 2, name="id")
    geopandas.GeoDataFrame(columns, geometry=[POINT] * 3, index=rows).to_parquet("index.parquet", row_group_size=2)


def hive():
    write("hive/canton=Z%C3%BCrich%2FStadt/year=2025/0.parquet", {"id": [1]}, [POINT])
    write("hive/canton=BE/year=1999/0.parquet", {"id": [2], "year": [2026]}, [POINT])
    Path("hive/_SUCCESS").touch()
    Path("hive/canton=BE/year=1999/.0.parquet.crc").write_text("x")


def geodesic():
    from pyproj import Geod

    zurich, vancouver = (8.5, 47.4), (-123.1, 49.3)
    line, boxes = shapely.LineString([zurich, vancouver]), {}
    write("planar.parquet", {"id": ["planar"]}, [line])
    write("ellipsoidal.parquet", {"id": ["ellipsoidal"]}, [line], edges="karney")
    write_typed("spherical", line, {"edges": "spherical"})
    for name, earth in [("spherical", Geod(ellps="sphere")), ("ellipsoidal", Geod(ellps="WGS84"))]:
        x, y = earth.npts(*zurich, *vancouver, 6)[2]
        boxes[name] = [x - 5e-5, y - 5e-5, x + 5e-5, y + 5e-5]
    Path("boxes.json").write_text(json.dumps(boxes))


def write_typed(name, shape, about, metadata=None):
    """Writes a file with Parquet's own type GEOMETRY or GEOGRAPHY."""

    class Wkb(pa.ExtensionType):
        def __arrow_ext_serialize__(self):
            return json.dumps(about).encode()

        @classmethod
        def __arrow_ext_deserialize__(cls, storage, _):
            return cls(storage, "geoarrow.wkb")

    column = Wkb(pa.binary(), "geoarrow.wkb").wrap_array(pa.array([shape.wkb]))
    table = pa.table({"id": [Path(name).name], "g": column})
    with pq.ParquetWriter(f"{name}.parquet", table.schema, store_schema=False) as writer:
        writer.write_table(table)
        writer.add_key_value_metadata(metadata or {})


def systems():
    from pyproj import CRS

    write("known/a.parquet", {"id": ["projjson"]}, [BERN], crs=CRS("EPSG:2056+5728").to_json_dict())
    write("known/b.parquet", {"id": ["text"]}, [BERN], crs=CRS(2056).to_wkt())
    write("known/c.parquet", {"id": ["ewkb"]}, [shapely.to_wkb(shapely.set_srid(BERN, 2056), include_srid=True)])
    write_typed("known/srid", BERN, {"crs": "srid:2056"})
    write_typed("known/key", BERN, {"crs": "projjson:mine"}, {"mine": CRS(2056).to_json()})
    write("unknown.parquet", {"id": [1, 2, 3]}, [BERN] * 3, crs=CRS("+proj=moll").to_json_dict())


def flaws():
    measured = shapely.to_wkb(shapely.from_wkt("POINT M (8 47 3)"), flavor="iso")
    no_height = struct.pack("<BIddd", 1, 1001, 8, 47, float("nan"))
    shapes = [no_height, measured, POINT.wkb[:-1], shapely.Point(8, 100)]
    write("flaws.parquet", {"id": [0, 1, 2, 3]}, shapes)


def gdal():
    from geopandas import GeoDataFrame

    def table(columns, shapes):
        return GeoDataFrame(columns, geometry=shapes, crs=4326)

    table({"fid": [10, 2**53 + 1]}, [POINT] * 2).to_file("./-two.gpkg", layer="roads")
    table({"fid": [7]}, [POINT]).to_file("./-two.gpkg", layer="other", SPATIAL_INDEX="NO")
    with sqlite3.connect("-two.gpkg") as file:
        file.execute('ALTER TABLE other RENAME TO "-where"')
        for name in ["contents", "geometry_columns", "ogr_contents"]:
            file.execute(f"UPDATE gpkg_{name} SET table_name = '-where' WHERE table_name = 'other'")
    table({"name": ["Zürich"]}, [shapely.box(8.4, 47.3, 8.6, 47.5)]).to_crs(2056).to_file("canton.shp")
    for name in ["many.shp", "many.fgb"]:
        table({"id": range(100)}, [POINT] * 100).to_file(name)
    for ending in ["gpkg", "shp"]:
        table({"ref": ["a", "b", "c"]}, [POINT] * 3).to_file(f"first.{ending}")
        table({"ref": ["b", "c"]}, [POINT] * 2).to_file(f"second.{ending}")
    table({"id": [None, None]}, [POINT, shapely.Point(0, 0)]).to_file("towns.shp")
    with zipfile.ZipFile("nested.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        for file in Path().glob("towns.*"):
            archive.write(file, f"export/2026/{file}")
            archive.writestr(f"__MACOSX/export/._{file}", "")
    with zipfile.ZipFile("page.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("a.geojson", table({}, [POINT]).to_json()[:-1] + ', "numberMatched": 9}')


def areas():
    """Prints the area of each feature of the copy, as geopandas reads it."""
    from geopandas import read_file

    print(shapely.area(read_file("c.gpkg", layer="features").sort_values("feature_id").geometry.values).tolist())


if __name__ == "__main__":
    globals()[sys.argv[2]]()
