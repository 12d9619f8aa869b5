"""The table is the user's, and so is all else in the copy."""

import shutil

import pytest
import shapely

from copies import GeoPackage, PostGis
from dataset import WEST, Dataset, parcel
from places import TOPIC, Directory, Local
from program import changes, tool


def towns(program):
    dataset = Dataset(program, Directory(program.folder / "store"))
    dataset.place.topic = "towns"
    dataset.push()
    return dataset


def test_programs_see_one_layer_with_the_columns_of_the_source(dataset, copy):
    dataset.pull(copy)
    is_file = isinstance(copy, GeoPackage)
    assert list(copy.read(TOPIC).columns) == ["fid"] * is_file + ["id", "name", "size"]
    assert copy.geometry_column(TOPIC) == ("POINT", 4326)
    listed = tool("ogrinfo", "-q", "-ro", copy if is_file else f"PG:{copy}".replace("postgres:/", "postgresql:/"))
    assert listed.strip() == "1: parcels (Point)"


@pytest.mark.parametrize("name", ["fid", "geom", "ID", 'say "x"; --', "größe in m²"])
def test_any_name_of_a_column_keeps_its_values(dataset, copy, name):
    dataset.program.folder.joinpath("named.geojsonl").write_text(
        '{"type":"Feature","id":"a","properties":{NAME:"kept"},"geometry":{"type":"Point","coordinates":[8,47]}}'.replace(
            "NAME", '"' + name.replace('"', '\\"') + '"'
        )
    )
    place = ["--store", "other", "--topic", TOPIC]
    dataset.program.push("named.geojsonl", *place)
    dataset.program.pull(copy, *place)
    [row] = copy.query("SELECT * FROM parcels")
    assert {"a", "kept"} <= {it for it in row if isinstance(it, str)}
    dataset.program.run("verify", "--sink", copy)


def test_views_indexes_and_other_tables_survive(dataset, copy):
    dataset.pull(copy)
    copy.execute("CREATE VIEW large AS SELECT id, name FROM parcels WHERE name > 'Parcel 7'")
    copy.execute("CREATE INDEX by_name ON parcels (name)")
    copy.execute("CREATE TABLE notes AS SELECT 'mine' AS note")
    for row in [parcel(9, name="Renamed"), parcel(9, name="Renamed", size=0.5, owner="Town")]:
        dataset.rows["p9"] = row
        dataset.push()
        dataset.program.pull(copy)
        dataset.assert_in(copy)
        assert copy.query("SELECT * FROM large ORDER BY id") == [("p8", "Parcel 8"), ("p9", "Renamed")]
    assert copy.query("SELECT * FROM notes") == [("mine",)]
    copy.execute("DROP INDEX by_name")
    copy.assert_indexed(TOPIC)


@pytest.mark.postgis
def test_grants_and_foreign_keys_survive(dataset):
    copy = PostGis()
    dataset.pull(copy)
    copy.execute("GRANT SELECT ON parcels TO PUBLIC; CREATE TABLE notes (parcel text REFERENCES parcels ON DELETE CASCADE)")
    copy.execute("INSERT INTO notes VALUES ('p1')")
    dataset.rows["p1"] = parcel(1, size=0.5)
    dataset.push("--resend")
    dataset.program.pull(copy)
    dataset.assert_in(copy)
    assert copy.query("SELECT parcel, has_table_privilege('public', 'parcels', 'SELECT') FROM notes") == [("p1", True)]


def test_a_view_that_blocks_a_change_is_named(dataset, copy):
    dataset.pull(copy)
    copy.execute("CREATE VIEW my_sizes AS SELECT id, size FROM parcels")
    before = copy.read(TOPIC)
    dataset.rows = {key: {"name": row["name"], "geom": row["geom"]} for key, row in dataset.rows.items()}
    dataset.push("--allow-schema-change")
    dataset.program.run("pull", copy, code=1).says("my_sizes")
    assert copy.read(TOPIC) == before
    copy.execute("DROP VIEW my_sizes")
    dataset.program.pull(copy)
    dataset.assert_in(copy)


def test_a_pull_without_options_updates_each_layer_within_its_areas(dataset, copy):
    other = towns(dataset.program)
    dataset.pull(copy)
    dataset.pull(copy, "--layer=west", WEST)
    other.pull(copy)
    dataset.change("p9")
    other.change("p1")
    reports = dataset.program.run("pull", copy, "--report=json").reports
    assert sorted((it["layer"], it["topic"], it["changed"]) for it in reports) == [
        (TOPIC, TOPIC, 1),
        ("towns", "towns", 1),
        ("west", TOPIC, 0),
    ]
    dataset.assert_in(copy)
    dataset.assert_in(copy, ["p0", "p1", "p2", "p3", "p4"], "west")
    other.assert_in(copy, layer="towns")
    assert changes(dataset.program.pull(copy, "--layer=west", "--all")) == (5, 0, 0)


def test_another_dataset_is_refused_unless_asked_for(dataset, copy):
    dataset.pull(copy)
    shutil.rmtree(dataset.place.path)
    before = copy.read(TOPIC)
    dataset.change()
    dataset.program.run("pull", copy, code=1).says("--replace")
    assert copy.read(TOPIC) == before
    dataset.program.pull(copy, "--replace")
    dataset.assert_in(copy)


def test_a_copy_stays_at_a_chosen_release(dataset, file):
    first = dict(dataset.rows)
    dataset.change()
    dataset.pull(file)
    assert dataset.program.pull(file, "--release=1")["release"] == 1
    dataset.change()
    assert dataset.program.pull(file)["release"] == 1
    dataset.program.run("pull", file, "--release=9", code=1).says(9)
    assert file.read(TOPIC).values("size") == {key: row["size"] for key, row in first.items()}
    assert dataset.program.pull(file, "--release=latest")["release"] == 3
    dataset.assert_in(file)


def test_clipping_is_stored_and_can_be_undone(dataset, copy):
    dataset.rows = {"field": parcel(0, geom=shapely.box(8, 47.25, 9, 47.75))}
    dataset.push("--max-delete=100%", "--allow-schema-change")
    dataset.pull(copy, "--aoi=7,47,8.5,48", "--clip")
    dataset.change("field")
    dataset.program.pull(copy)
    [row] = copy.read(TOPIC).rows
    assert (row["size"], row["geom"].geom_type) == (101, "MultiPolygon") and row["geom"].equals(shapely.box(8, 47.25, 8.5, 47.75))
    dataset.program.run("verify", "--sink", copy)
    dataset.program.pull(copy, "--no-clip")
    dataset.assert_in(copy)


def test_a_table_of_the_user_is_not_taken(dataset, copy):
    towns(dataset.program).pull(copy)
    copy.execute("CREATE TABLE parcels AS SELECT 'mine' AS note")
    dataset.program.run("pull", copy, *dataset.place.reading, code=2).says(TOPIC)
    assert copy.query("SELECT * FROM parcels") == [("mine",)]


def test_a_layer_belongs_to_pull_or_to_consume(program, copy):
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.push()
    consume = ["consume", *dataset.place.reading, "--sink", copy, WEST, "--until-end"]
    dataset.pull(copy)
    program.run(*consume, "--layer=consumed")
    before = [copy.read(it) for it in [TOPIC, "consumed"]]
    program.run(*consume, "--layer", TOPIC, code=2).says("pull")
    program.run("pull", copy, *dataset.place.reading, "--layer=consumed", code=2).says("consume")
    assert program.pull(copy)["layer"] == TOPIC
    assert [copy.read(it) for it in [TOPIC, "consumed"]] == before


def test_a_stream_cannot_be_pulled(program, file):
    stream = Dataset(program, Local(program.folder / "data"))
    program.run("publish", stream.write(), *stream.place.writing)
    program.run("pull", file, *stream.place.reading, code=1).says("consume", "push")
