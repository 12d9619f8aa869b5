"""A push is all or nothing."""

import json
from pathlib import Path

import pytest
import shapely

from dataset import Dataset, lake, parcel
from places import TOPIC, Directory, Local
from program import changes, tool


def without(rows, column):
    return {key: {name: it for name, it in row.items() if name != column} for key, row in rows.items()}


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('{"type":"Feature","id":"bad","properties":{},"geometry":{"type":"Point","coordinates":[8]}}', "parcels.geojsonl:11"),
        ('{"type":"Feature","id":"p3","properties":{},"geometry":null}', "p3"),
        ('{"type":"Feature","properties":{},"geometry":null}', "id"),
        ('{"type":"Feature","id":"cut","properties":{"na', "parcels.geojsonl"),
    ],
    ids=["faulty", "repeated", "nameless", "cut"],
)
def test_one_bad_row_stops_all(dataset, line, words):
    dataset.rows["p1"] = parcel(1, size=0)
    file = Path(dataset.write())
    file.write_text(file.read_text() + line)
    dataset.refuses(file=file).says(words)


def test_half_of_the_rows_may_go_and_more_need_the_option(dataset):
    rows = list(dataset.rows.items())
    dataset.rows = dict(rows[:4])
    dataset.refuses().says(6, 10, "--max-delete")
    dataset.refuses("--max-delete=5").says(6, "--max-delete")
    dataset.rows = dict(rows[:5])
    dataset.refuses("--max-delete=49%").says("--max-delete")
    assert changes(dataset.push()) == (0, 0, 5)
    dataset.rows = dict(rows[:1])
    assert changes(dataset.push("--max-delete=4")) == (0, 0, 4)


@pytest.mark.parametrize(("count", "most"), [(3, 1), (40, 10), (200, 20)])
def test_by_default_a_tenth_or_ten_rows_may_go(program, count, most):
    dataset = Dataset(program, Directory(program.folder / "store"))
    rows = [(f"p{number}", parcel(number)) for number in range(count)]
    dataset.rows = dict(rows)
    dataset.push()

    dataset.rows = dict(rows[most + 1 :])
    dataset.refuses().says(f"lacks {most + 1} of {count}", "--max-delete")

    dataset.rows = dict(rows[most:])
    assert changes(dataset.push()) == (0, 0, most)


@pytest.mark.parametrize("options", [[], ["--changes"]], ids=["whole", "changes"])
@pytest.mark.parametrize("lost", [None, shapely.GeometryCollection()], ids=["null", "empty"])
def test_a_lost_geometry_counts_as_a_deletion(dataset, lost, options):
    dataset.rows["p0"] = lake(5_000)
    dataset.push("--allow-schema-change")
    for number in range(6):
        dataset.rows[f"p{number}"]["geom"] = lost

    dataset.refuses(*options).says("lacks 6 of 10 features (of 6, only the geometry)", "--max-delete")
    assert changes(dataset.push(*options, "--max-delete=6")) == (0, 6, 0)

    # A row that has had no geometry before loses none.
    dataset.rows["p1"]["size"] += 1
    assert changes(dataset.push("--max-delete=0")) == (0, 1, 0)


def test_a_first_push_counts_the_geometries_that_its_topic_would_lose(program):
    dataset = Dataset(program, Local(program.folder / "feed"))
    program.run("publish", dataset.write(), *dataset.place.writing)

    dataset.rows = {key: row | {"geom": None} for key, row in dataset.rows.items()} | {"p0": parcel(0)}

    program.run("push", dataset.write(), *dataset.place.writing, code=1).says("lacks 9 of 10")


def test_a_changed_large_geometry_is_not_lost(dataset):
    for positions in [5_000, 5_001]:
        dataset.rows["p0"] = lake(positions)
        assert changes(dataset.push("--allow-schema-change", "--max-delete=0")) == (0, 1, 0)


def test_an_empty_export_is_refused(dataset):
    Path("empty.geojson").write_text('{"type":"FeatureCollection","features":[]}')
    dataset.refuses(file="empty.geojson").says("--max-delete")


def test_all_kinds_of_change_count_for_their_limit(dataset):
    dataset.rows |= {"p1": parcel(1, size=0), "new": dataset.rows.pop("p2")}
    dataset.refuses("--max-change=2").says(3, "--max-change")
    dataset.refuses("--max-change=29%").says("--max-change")
    assert changes(dataset.push("--max-change=3")) == (1, 1, 1)


@pytest.mark.parametrize("change", ["lost", "retyped"])
def test_a_lost_or_retyped_column_needs_the_option(dataset, file, change):
    dataset.pull(file)
    rows = dataset.rows
    dataset.rows = without(rows, "size") if change == "lost" else {key: row | {"size": "n/a"} for key, row in rows.items()}
    dataset.refuses().says("size", "--allow-schema-change")
    dataset.push("--allow-schema-change")
    dataset.pull(file)
    dataset.assert_in(file)

    # A bad night leaves no trace.
    dataset.rows = rows
    dataset.push("--allow-schema-change")
    dataset.pull(file)
    dataset.assert_in(file)
    assert file.read(TOPIC).columns["size"] == "INTEGER"


def test_whole_numbers_may_become_decimals_and_nulls_anything(dataset, copy):
    dataset.rows = {key: row | {"owner": None} for key, row in dataset.rows.items()}
    dataset.push()
    dataset.pull(copy)
    dataset.rows["p1"] = parcel(1, size=0.5, owner=7, more=True)
    assert changes(dataset.push()) == (0, 1, 0)
    dataset.pull(copy)
    dataset.assert_in(copy)


def test_the_spelling_of_a_whole_number_does_not_widen_its_column(dataset, file):
    dataset.rows |= {"p1": parcel(1, size=101.0), "p2": parcel(2, size=0)}
    assert changes(dataset.push()) == (0, 1, 0)
    dataset.pull(file)
    assert file.read(TOPIC).columns["size"] == "INTEGER"


def test_another_reference_system_needs_the_option(dataset, copy):
    dataset.pull(copy)
    dataset.rows = {
        key: row | {"geom": shapely.Point(2_680_000.125 + row["size"], 1_250_000)} for key, row in dataset.rows.items()
    }
    dataset.refuses("--crs=EPSG:2056").says("2056", "--allow-schema-change")
    dataset.push("--crs=EPSG:2056", "--allow-schema-change")
    dataset.pull(copy)
    dataset.assert_in(copy)
    assert copy.geometry_column(TOPIC) == ("POINT", 2056)


def test_the_id_rule_and_the_columns_are_remembered(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.push("--id-property=name", "--drop-columns=size")
    dataset.rows = {f"other {key}": row | {"size": 0} for key, row in dataset.rows.items()}
    assert not dataset.push()["is_new"]
    dataset.pull(file)
    assert list(file.read(TOPIC).columns) == ["fid", "name"]
    assert changes(dataset.push("--all-columns")) == (0, 10, 0)
    assert not dataset.push()["is_new"]
    dataset.pull(file)
    assert set(file.read(TOPIC).values("size", "name").values()) == {0}


def test_a_dry_run_and_an_unchanged_input_write_nothing(dataset):
    before = dataset.place.files()
    report = dataset.push()
    assert (report["release"], report["is_new"], report["unchanged"], report["bytes_stored"]) == (1, False, 10, 0)
    dataset.rows["new"] = parcel(11, name="x" * 5000)
    assert changes(dataset.push("--dry-run")) == (1, 0, 0)
    assert dataset.place.files() == before


def test_the_same_table_in_another_format_is_no_change(program, file):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.rows = {number: parcel(number) for number in range(1, 9)}
    dataset.push()
    tool("ogr2ogr", "-preserve_fid", "-lco", "FID=number", "parcels.gpkg", dataset.write())
    assert changes(program.push("parcels.gpkg", *dataset.place.writing, "--allow-schema-change")) == (0, 0, 0)


def test_a_dataset_with_a_topic_has_no_other_writers(program):
    dataset = Dataset(program, Local(program.folder / "data"))
    assert dataset.push()["sent"] == 10
    dataset.rows["p1"] = parcel(1, size=0)
    before = dataset.place.files()
    program.run("publish", dataset.write(), *dataset.place.writing, code=2).says("push")
    program.run("push", dataset.write(), "--store", dataset.place.store, "--topic", TOPIC, code=1).says("topic")
    assert dataset.place.files() == before
    assert dataset.push()["sent"] == 1


@pytest.mark.parametrize("name", ["owner_name", "OWNER"])
@pytest.mark.parametrize("ending", ["geojsonl", "csv"])
def test_a_dropped_column_is_not_published_under_another_name(dataset, file, name, ending):
    def write(**values):
        dataset.rows = {
            key: {"name": row["name"], "size": row["size"], "geom": row["geom"]} | values for key, row in dataset.rows.items()
        }
        if ending == "geojsonl":
            return dataset.write()
        (dataset.program.folder / "parcels.csv").unlink(missing_ok=True)
        tool("ogr2ogr", "parcels.csv", dataset.write(), "-lco", "GEOMETRY=AS_WKT")
        return "parcels.csv"

    def push(path, *options):
        return dataset.program.push(path, *dataset.place.writing, *options)

    push(write(owner="Secret"), "--drop-columns=owner")
    renamed = write(**{name: "Secret"})
    dataset.program.run("push", renamed, *dataset.place.writing).says(f'"{name}"', "are withheld", "--drop-columns")
    push(renamed, "--drop-columns", name)
    dataset.pull(file)
    assert b"Secret" not in file.path.read_bytes()
    push(renamed, "--all-columns")


def test_a_pipe_that_lacks_the_dropped_column_makes_no_release(program):
    feature = '{"type":"Feature","id":1,"properties":{"Owner":"Secret"},"geometry":{"type":"Point","coordinates":[8,47]}}'
    (program.folder / "t.geojson").write_text(feature)
    push = ["push", "-", "--store=store", "--topic=parcels", "--drop-columns=owner"]
    with open(program.folder / "t.geojson") as pipe, program.start(*push, stdin=pipe) as run:
        run.end(1).says('no column "owner"')
    assert not list(program.folder.glob("store/**/latest.json"))


@pytest.mark.parametrize("name", ["zones.csv", "zones.geojson"])
def test_a_long_edge_of_a_file_needs_its_reading(program, name):
    zone = shapely.Polygon([(175, 55), (-172, 55), (-172, 48), (175, 48)])
    feature = {"type": "Feature", "id": 1, "properties": {}, "geometry": shapely.geometry.mapping(zone)}
    (program.folder / name).write_text(f'id,wkt\n1,"{zone.wkt}"\n' if name.endswith("csv") else json.dumps(feature))
    place = ["--store=store", "--dataset=zones"]

    program.run("push", name, *place, code=1).says("175", "-172", "--long-edges suspect", "--long-edges cross")
    program.run("push", name, *place, "--long-edges=cross")

    assert program.pull("bering.gpkg", *place, "--aoi=176,50,179,52")["added"] == 1
    assert program.pull("germany.gpkg", *place, "--aoi=7,50,12,52")["added"] == 0
