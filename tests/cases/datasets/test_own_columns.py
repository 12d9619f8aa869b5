"""Columns that the user has added to a copy, and values that hardly fit a table."""

from types import SimpleNamespace

import pytest
import shapely

from copies import GeoPackage, PostGis
from dataset import parcel
from places import TOPIC, Directory

postgis = pytest.mark.postgis


def add_note(copy):
    copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
    copy.execute("UPDATE parcels SET note = 'on ' || name")


def assert_noted(copy):
    assert copy.read(TOPIC).values("note", "name") == {f"Parcel {it}": f"on Parcel {it}" for it in range(10)}


def set_column(dataset, name, value):
    """Makes a release in which all rows have this value, or with None lack the column."""
    for row in dataset.rows.values():
        row[name] = value
        if value is None:
            del row[name]
    dataset.push("--allow-schema-change")


def test_own_values_stay_when_the_source_takes_the_name_of_the_key_and_returns_it(dataset, copy):
    dataset.pull(copy)
    add_note(copy)
    for value, key in [(7, "id_2"), (None, "id")]:
        set_column(dataset, "id", value)
        dataset.program.pull(copy)
        assert_noted(copy)
        table = copy.read(TOPIC)
        assert table.by(key).keys() == dataset.rows.keys()
        assert {row["id"] for row in table.rows} == {7} if value else "id_2" not in table.columns


def test_own_values_stay_when_the_source_takes_the_name_of_the_geometry(dataset, copy):
    dataset.pull(copy)
    add_note(copy)
    source = dataset.program.folder / dataset.write()
    source.write_text(source.read_text().replace('"size"', '"geom": "round", "size"'))
    dataset.program.push(source, *dataset.place.writing)
    dataset.program.pull(copy)
    assert copy.query("SELECT count(geom_2) FROM parcels WHERE geom = 'round' AND note = 'on ' || name") == [(10,)]


def test_own_values_stay_when_whole_ids_become_texts(dataset, copy):
    dataset.rows = {number: parcel(number) for number in range(10)}
    dataset.place = Directory(dataset.program.folder / "numbered")
    dataset.push()
    dataset.pull(copy)
    add_note(copy)
    dataset.rows["new"] = dataset.rows.pop(9)
    dataset.push("--allow-schema-change")
    dataset.program.pull(copy)
    assert copy.read(TOPIC).values("note") == {str(it): f"on Parcel {it}" for it in range(9)} | {"new": None}


def test_neither_a_pull_nor_a_repair_overwrites_an_own_column(dataset, copy):
    dataset.pull(copy)
    add_note(copy)
    before = copy.read(TOPIC)
    set_column(dataset, "Note" if isinstance(copy, GeoPackage) else "note", "theirs")
    for command in [["pull"], ["verify", "--repair"]]:
        dataset.program.run(*command, copy, code=1).says('the column "note"', "rename or drop")
        assert copy.read(TOPIC) == before
    copy.execute("ALTER TABLE parcels DROP COLUMN note")
    dataset.program.pull(copy)
    dataset.assert_in(copy)


def test_verify_only_mentions_an_own_column_and_a_repair_keeps_it(dataset, copy):
    dataset.pull(copy)
    add_note(copy)
    dataset.program.run("verify", "--sink", copy).answers("columns of your own", "note")
    copy.execute("ALTER TABLE parcels DROP COLUMN size")
    [report] = dataset.program.run("verify", "--sink", copy, "--repair", "--report=json").reports
    assert report["own_columns"] == ["note"]
    assert_noted(copy)


def test_own_columns_keep_their_definitions(dataset, file):
    dataset.pull(file)
    with file.connect() as database:
        for column in [
            "\"state, (\" TEXT /* it's, */ NOT NULL DEFAULT 'a, ''b)'",
            'twice INTEGER GENERATED ALWAYS AS (max("size", 0) * 2)',
            "[grade] NUMERIC(3, 1) -- from 1, (\n DEFAULT 2 CHECK (grade > 0)",
        ]:
            database.execute(f"ALTER TABLE parcels ADD COLUMN {column}")
    own = "SELECT name, type, \"notnull\", dflt_value, hidden FROM pragma_table_xinfo('parcels') ORDER BY cid DESC LIMIT 3"
    before = file.query(own)
    dataset.rows["p10"] = parcel(10)
    for value in ["Town", None]:
        set_column(dataset, "owner", value)
        dataset.program.pull(file)
        assert file.query(own) == before
        assert file.query('SELECT "state, (", twice, grade FROM parcels ORDER BY size') == [
            ("a, 'b)", 200 + 2 * it, 2) for it in range(11)
        ]
    set_column(dataset, "size", None)
    dataset.program.run("pull", file, code=1).says("the column twice does not work")
    assert file.query("SELECT count(size), count(twice) FROM parcels") == [(11, 11)]


def test_an_empty_geometry_differs_from_none(dataset, copy):
    empty = SimpleNamespace(__geo_interface__=shapely.Polygon().__geo_interface__)
    for geom in [empty, None, empty]:
        dataset.rows["p1"]["geom"] = geom
        dataset.push()
        dataset.pull(copy)
        assert len(copy.query(f"SELECT 1 FROM {TOPIC} WHERE geom IS NULL")) == (geom is None)
        [diff] = dataset.program.run("diff", *dataset.place.reading, "--report=json").reports
        assert diff["changed"] == 1


@pytest.mark.parametrize("shape", ["POINT (8 47)", "POINT Z (8 47 3)", "MULTILINESTRING Z ((8 47 3, 9 47 3))"])
def test_empty_geometries_get_the_type_of_the_table(dataset, copy, shape):
    shapes = [shapely.from_wkt(it) for it in [shape, "POLYGON EMPTY", "POINT EMPTY", "GEOMETRYCOLLECTION EMPTY"]]
    # An empty geometry of shapely is false, which a dataset takes for none.
    written = [SimpleNamespace(__geo_interface__=it.__geo_interface__) for it in shapes]
    dataset.rows = {f"p{number}": parcel(number, geom=it) for number, it in enumerate(written)}
    dataset.place = Directory(dataset.program.folder / "empty")
    dataset.push()
    dataset.pull(copy)
    found = copy.read(TOPIC).values("geom")
    assert found.pop("p0") == shapes[0]
    assert [(it.geom_type, it.is_empty) for it in found.values()] == [(shapes[0].geom_type, True)] * 3
    dataset.program.run("verify", "--sink", copy)


@postgis
def test_nul_in_a_nested_value_is_named(dataset):
    copy = PostGis()
    set_column(dataset, "tags", {"a": r"\u0000"})
    dataset.pull(copy)
    dataset.rows["p3"]["tags"] = {"a": "\\\0"}
    dataset.push()
    dataset.program.run("pull", copy, code=1).says('"p3"', '"tags"', "NUL")


@postgis
def test_a_decimal_that_no_double_holds_is_verified(program, file):
    source = PostGis()
    source.execute(
        """CREATE EXTENSION IF NOT EXISTS postgis;
        CREATE TABLE parcels (id integer PRIMARY KEY, price numeric, geom geometry(Point, 4326));
        INSERT INTO parcels VALUES (1, 9007199254740993, 'SRID=4326;POINT(8 47)'), (2, 0.5, NULL)"""
    )
    place = ["--store=store", "--topic", TOPIC]
    program.push(source, "--layer=parcels", *place)
    program.pull(file, *place)
    assert file.read(TOPIC).values("price") == {1: "9007199254740993", 2: "0.5"}
    program.run("verify", "--sink", file)
