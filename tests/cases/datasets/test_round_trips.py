"""An export that is pushed back makes no release, unless it has named a loss."""

import json
import os
from pathlib import Path

import pyarrow as pa
import pyarrow.compute
import pyarrow.parquet
import pytest
import shapely

from copies import PostGis
from dataset import lake
from program import changes, tool
from typed_table import GEO, TypedTable

STORE = ["--store=store", "--dataset=trees"]
SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1")))
POINT = {"type": "Point", "coordinates": [8, 47]}


def export(program, *options, name="export.parquet"):
    """Returns the losses that the export names."""
    [report] = program.run("export", name, "--report=json", *STORE, *options).reports
    return report.get("losses", [])


def assert_returns(program, *options, name="export.parquet"):
    assert export(program, *options, name=name) == []
    report = program.push(name, *STORE)
    assert (report["is_new"], changes(report)) == (False, (0, 0, 0))


def write_trees(*, has_ids=False, **members):
    rows = [{"code": f"t{row}", "row": row % 2, "height": row + 0.5, "note": None} for row in range(5)]
    shapes = [lake()["geom"].__geo_interface__, POINT, POINT, None, {"type": "MultiPolygon", "coordinates": []}]
    features = [
        {"type": "Feature", "properties": row, "geometry": shape} | members for row, shape in zip(rows, shapes, strict=True)
    ]
    features = [feature | {"id": 10 + row} if has_ids else feature for row, feature in enumerate(features)]
    Path("trees.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return "trees.geojson"


def edit_export(change):
    table = pyarrow.parquet.read_table("export.parquet")
    pyarrow.parquet.write_table(change(table), "edited.parquet")
    return "edited.parquet"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("source", ["parquet", "gpkg", pytest.param("postgis", marks=pytest.mark.postgis)])
def test_a_typed_table_returns_from_geoparquet(program, source, seed):
    table = TypedTable(seed, source)
    if source == "postgis":
        database = PostGis(has_extension=True)
        table.write_postgis(database, "source")
        program.push(database, "--layer=source", *STORE)
        [loss] = export(program)
        assert '"share"' in loss and "one scale" in loss
        database.execute("UPDATE source SET share = trim_scale(share)")
        database.execute("ALTER TABLE source ADD code char(4) DEFAULT 'a', ADD parts numeric[] DEFAULT '{1.50,2}'")
        program.push(database, "--layer=source", *STORE)
    else:
        write = table.write_parquet if source == "parquet" else table.write_gpkg
        program.push(write(f"source.{source}"), "--id-property=id", *STORE)
    if source == "gpkg":
        assert_returns(program, name="export.gpkg")
    assert_returns(program)


@pytest.mark.parametrize("rule", ["--id-property=code", "--id-columns=row,code", "--id=member", "--id=content", "--id=index"])
def test_each_source_of_ids_returns_and_an_edit_changes_only_its_row(program, rule):
    source = write_trees(has_ids=rule == "--id=member")
    program.push(source, rule, "--inline-limit=2048", *STORE)
    assert_returns(program, name="export.geojson")
    assert_returns(program, name="export.gpkg")
    assert_returns(program)
    columns = pyarrow.parquet.read_schema("export.parquet").names

    def change(table):
        table = table.filter(pyarrow.compute.field("code") != "t1")
        heights = pyarrow.compute.if_else(pyarrow.compute.equal(table["code"], "t2"), 99.0, table["height"])
        return table.set_column(columns.index("height"), "height", heights)

    assert changes(program.push(edit_export(change), *STORE)) == (0, 1, 1)
    export(program)
    assert pyarrow.parquet.read_schema("export.parquet").names == columns
    assert changes(program.push(source, *STORE)) == (1, 1, 0)


@pytest.mark.parametrize("name", ["trees.gpkg", "trees.shp", "trees.csv"])
def test_a_projected_layer_returns(program, name):
    rows = [shapely.box(2_600_000, 1_200_000, 2_600_010 + row, 1_200_010) for row in range(3)]
    rows.append(shapely.MultiPolygon([rows[0], shapely.box(2_700_000, 1_200_000, 2_700_010, 1_200_010)]))
    Path("trees.csv").write_text("WKT,name,id\n" + "".join(f'"{shape.wkt}",tree {row},{row}\n' for row, shape in enumerate(rows)))
    if name != "trees.csv":
        tool("ogr2ogr", "-a_srs", "EPSG:2056", "-select", "name", name, "trees.csv")
    program.push(name, "--crs=EPSG:2056", "--describe", *STORE)
    assert_returns(program, "--to-crs=source")
    export(program)
    program.run("push", "export.parquet", *STORE, code=1).says("were in EPSG:2056")


def test_further_geometry_columns_and_the_names_of_added_ones_return(program):
    shapes = pa.array([shapely.Point(8, 47).wkb] * 2)
    geo = GEO | {"primary_column": "place", "columns": dict.fromkeys(["place", "geometry"], GEO["columns"]["geometry"])}
    columns = {"id": [1, 2], "feature_id": ["x", "y"], "bbox": [3, 4], "geometry": shapes, "place": shapes}
    pyarrow.parquet.write_table(pa.table(columns, metadata={"geo": json.dumps(geo)}), "trees.parquet")
    program.push("trees.parquet", *STORE)
    assert_returns(program)


def test_a_table_without_geometry_returns_with_its_bytes(program):
    Path("trees.csv").write_text("id,name\n1,oak\n")
    tool("ogr2ogr", "-nln", "trees", "trees.gpkg", "trees.csv")
    tool("ogrinfo", "-q", "trees.gpkg", "-sql", "ALTER TABLE trees ADD wkb BLOB DEFAULT x'00ff'")
    program.push("trees.gpkg", *STORE)
    assert_returns(program)


def test_an_edited_copy_can_be_pushed_back(dataset, file):
    dataset.pull(file)
    push = [file, *dataset.place.writing]
    assert not dataset.program.push(*push)["is_new"]
    file.execute("UPDATE parcels SET size = 0 WHERE id = 'p1'")
    assert changes(dataset.program.push(*push)) == (0, 1, 0)
    assert changes(dataset.push()) == (0, 1, 0)


def test_the_descriptions_return(town):
    town.push("--tables=parcels", "--describe", "--title=Town")
    town.run("export", "parcels.parquet", "--to-crs=source")
    assert not town.report("push", "parcels.parquet")["is_new"]


def test_an_export_names_the_members_that_it_leaves_out(program):
    program.push(write_trees(has_ids=True, title="Tree"), *STORE)
    for name in ["export.parquet", "export.geojson", "export.gpkg"]:
        [loss] = export(program, name=name)
        assert '"title"' in loss


def test_a_new_dataset_gets_the_ids_of_an_export_and_not_their_column(program):
    program.push(write_trees(has_ids=True), *STORE)
    export(program)
    for dataset, options, added in [("same", [], set()), ("named", ["--id-property=feature_id"], {"feature_id"})]:
        other = ["--store=store", f"--dataset={dataset}"]
        program.push("export.parquet", *options, *other)
        assert not program.push("export.parquet", *other)["is_new"]
        program.run("export", "other.geojson", *other)
        features = json.loads(Path("other.geojson").read_text())["features"]
        assert [int(feature["id"]) for feature in features] == [10, 11, 12, 13, 14]
        assert set(features[0]["properties"]) == {"code", "row", "height", "note"} | added


def test_the_ids_of_an_export_do_not_carry_a_dropped_column_on(program):
    program.push(write_trees(), "--id-columns=row,code", *STORE)
    export(program)
    run = program.run("push", "export.parquet", "--drop-columns=code", "--store=store", "--dataset=public", code=1)
    run.says("the ids are the values of", "code")


@pytest.mark.parametrize("time", ["2024-01-02T03:04:05+02:00", "2024-01-02T03:04:05Z"])
def test_the_times_of_csv_return_from_a_geopackage(program, time):
    Path("trees.csv").write_text(f"id,seen,lon,lat\n1,{time},8,47\n")
    program.push("trees.csv", *STORE)
    assert_returns(program, name="export.gpkg")


def test_the_export_of_an_unknown_dataset_says_so(program):
    program.push(write_trees(has_ids=True), *STORE)
    run = program.run("export", "store/releases/none/", "export.gpkg", code=1).says("cannot find the dataset none")
    assert "geoclaim snapshot" not in run.said
