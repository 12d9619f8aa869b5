"""What a user has built on a copy stays with its features, also when the key of the source changes."""

import json
from random import Random

import pytest
import shapely

from annotations import PLACE, Annotations, Cadastre, User
from copies import GeoPackage, PostGis
from dataset import parcel
from places import TOPIC, Directory
from program import changes, tool
from seeds import seeds

postgis = pytest.mark.postgis


@pytest.fixture
def source(program):
    return Cadastre(program, Random(0))


def annotated(source, copy, *options):
    source.push()
    source.program.pull(copy, *PLACE, *options)
    user = User(copy)
    user.annotate(list(source.rows)[:9])
    return user


@pytest.mark.parametrize("seed", seeds(4))
def test_the_values_of_a_user_stay_with_their_features_in_a_random_history(program, copy, seed):
    Annotations(seed, program, copy).play()


@pytest.mark.parametrize(
    "key",
    [
        {"type": "double"},
        {"type": "decimal"},
        {"type": "text"},
        {"column": "gid"},
        {"column": None},
        {"column": None, "type": "text"},
        {"column": "b", "numbering": "b"},
        {"numbering": "b", "column": "fid"},
    ],
    ids=str,
)
def test_a_row_follows_its_feature_to_another_key_and_back(source, copy, key):
    user, first = annotated(source, copy), dict(vars(source))
    for parts in [key, {name: first[name] for name in key}]:
        before = user.names()
        vars(source).update(parts)
        source.push()
        source.program.pull(copy)
        user.assert_follows(before, source)
    source.program.run("verify", copy)


def test_a_column_that_becomes_the_key_finds_rows_that_have_changed_meanwhile(source, copy):
    source.has_numberings = True
    user = annotated(source, copy)
    before = user.names()
    source.rows["Parcel 1"] |= {"size": 7, "geom": shapely.Point(1, 1)}
    del source.rows["Parcel 2"]
    source.add()
    source.numbering = source.column = "b"
    source.push()
    source.program.pull(copy)
    user.assert_follows(before, source)


def test_new_ids_that_nothing_explains_are_refused_until_the_values_are_removed(source, copy):
    user = annotated(source, copy)
    before = user.state()
    source.rows["Parcel 1"] |= {"size": 7, "geom": shapely.Point(1, 1)}
    source.numbering, source.column = "b", "gid"
    source.push()
    source.program.run("pull", copy, code=1).says("ids now come from another place", "unchanged")
    assert user.state() == before
    copy.execute("UPDATE parcels SET note = NULL WHERE name = 'Parcel 1'")
    copy.execute("DELETE FROM visits WHERE name = 'Parcel 1'")
    source.program.pull(copy)
    assert copy.read(TOPIC).values("note", "name")["Parcel 2"] == "on Parcel 2"


def test_the_notes_of_one_dataset_do_not_reach_another(dataset, copy):
    dataset.pull(copy)
    copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
    copy.execute("UPDATE parcels SET note = 'on ' || name")
    dataset.rows = {f"p{number}": parcel(number + 20) for number in range(10)}
    dataset.place = Directory(dataset.program.folder / "other")
    dataset.push()
    dataset.program.run("pull", copy, *dataset.place.reading, "--replace", code=1).says("your own columns")


def test_an_id_that_is_missing_in_one_property_moves_no_note(dataset, copy):
    dataset.rows = {number * 3: parcel(number, id=number * 3) for number in range(1, 10)}
    dataset.place = Directory(dataset.program.folder / "numbered")
    dataset.push()
    dataset.pull(copy)
    copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
    copy.execute("UPDATE parcels SET note = 'on ' || name")
    for value in [None, 3]:
        dataset.rows[3]["id"] = value
        dataset.push()
        dataset.program.pull(copy)
        assert copy.query("SELECT count(*) FROM parcels WHERE note = 'on ' || name") == [(9,)]


def test_a_geopackage_that_has_the_ids_as_its_key_moves_no_note(source, copy):
    user = annotated(source, copy)
    before = user.names()
    source.program.run("export", "t.geojson", *PLACE)
    tool("ogr2ogr", "t.gpkg", "t.geojson", "-lco", "FID=id")
    source.program.push("t.gpkg", *PLACE, "--id=member", "--allow-schema-change")
    source.program.pull(copy)
    user.assert_follows(before, source)


def test_a_unique_index_holds_at_the_end_of_a_pull_and_not_in_between(source, copy):
    user = annotated(source, copy)
    before, rows = user.names(), source.rows
    rows["Parcel 1"]["code"], rows["Parcel 2"]["code"] = rows["Parcel 2"]["code"], rows["Parcel 1"]["code"]
    source.add(code=rows.pop("Parcel 9")["code"])
    source.push()
    assert changes(source.program.pull(copy)) == (1, 2, 1)
    user.assert_follows(before, source)

    held = user.state()
    rows["Parcel 3"]["code"] = rows["Parcel 4"]["code"]
    source.push()
    source.program.run("pull", copy, code=1).says("codes")
    assert user.state() == held


def test_a_trigger_sees_the_deletions_of_a_pull_that_changes_the_columns(source, copy):
    user = annotated(source, copy)
    before = user.names()
    del source.rows["Parcel 3"], source.rows["Parcel 12"]
    source.has_numberings = True
    source.push()
    source.program.pull(copy)
    user.assert_follows(before, source)


def test_an_index_on_a_column_that_goes_is_named(dataset, copy):
    dataset.pull(copy)
    copy.execute("CREATE INDEX sizes ON parcels (name, size)")
    for row in dataset.rows.values():
        del row["size"]
    dataset.push("--allow-schema-change")
    dataset.program.run("pull", copy, code=1).says("index sizes")


def test_the_key_of_a_deleted_feature_is_not_given_out_again(dataset, file):
    dataset.pull(file)
    keys = file.read(TOPIC).values("fid")
    del dataset.rows[max(keys, key=keys.get)]
    dataset.push()
    dataset.program.pull(file)
    dataset.rows["new"] = parcel(20, owner="Town")
    dataset.push()
    dataset.program.pull(file)
    assert file.read(TOPIC).values("fid")["new"] not in keys.values()


def test_constraints_survive_a_new_column(dataset, file):
    dataset.pull(file)
    with file.connect() as database:
        database.execute("PRAGMA writable_schema = ON")
        edited = """replace(sql, '"size" INTEGER', '"size" INTEGER NOT NULL, CHECK (size < 500), UNIQUE (name)')"""
        database.execute(f"UPDATE sqlite_master SET sql = {edited} WHERE name = 'parcels'")
        database.execute("UPDATE sqlite_master SET sql = replace(sql, ', UNIQUE (name)', '') WHERE name = 'parcels'")
    dataset.rows["p1"]["owner"] = "Town"
    dataset.push()
    dataset.program.pull(file)
    for size in [None, 500]:
        dataset.rows["p1"]["size"] = size
        dataset.push()
        dataset.program.run("pull", file, code=1).says("constraint")


def test_a_table_that_another_program_has_numbered_anew_keeps_its_notes(dataset, file):
    dataset.pull(file)
    file.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
    file.execute("UPDATE parcels SET note = 'on ' || name")
    reversed_rows = "SELECT geom, id, name, size, note FROM parcels ORDER BY fid DESC"
    tool("ogr2ogr", "other.gpkg", file, "-sql", reversed_rows, "-nln", "parcels")
    tool("ogr2ogr", "-overwrite", file, "other.gpkg", "parcels")
    dataset.change()
    dataset.program.pull(file)
    assert file.query("SELECT count(*) FROM parcels WHERE note = 'on ' || name") == [(10,)]


@postgis
@pytest.mark.parametrize("value", [0.5, {"a": 1}])
def test_not_null_does_not_block_another_type(dataset, value):
    copy = PostGis()
    dataset.pull(copy)
    copy.execute("ALTER TABLE parcels ALTER size SET NOT NULL, ALTER name SET NOT NULL")
    for row in dataset.rows.values():
        row["size"] = row["name"] = value
    dataset.push("--allow-schema-change")
    dataset.program.pull(copy)
    required = (
        "SELECT count(*) FROM pg_attribute WHERE attrelid = 'parcels'::regclass AND attname IN ('size', 'name') AND attnotnull"
    )
    assert copy.query(required) == [(2,)]
    dataset.program.run("verify", copy)


def test_a_geopackage_of_version_1_4_gets_the_triggers_of_that_version(dataset):
    file = GeoPackage("new.gpkg")
    dataset.pull(file, "--layer=first")
    file.query("PRAGMA user_version = 10400")
    dataset.pull(file)
    dataset.rows["p1"]["geom"], dataset.rows["p2"]["geom"] = shapely.Point(9, 48), None
    for _ in range(2):
        dataset.push()
        dataset.program.run("pull", file)
        dataset.rows["p2"]["geom"] = shapely.Point(7, 46)
        for layer in ["first", TOPIC]:
            names = file.query(
                f"SELECT replace(name, 'rtree_{layer}_geom_', '') FROM sqlite_master WHERE name GLOB 'rtree_{layer}_geom_update*'"
            )
            assert sorted(names) == [(f"update{it}",) for it in [2, 4, 5, 6, 7]]
            file.assert_indexed(layer)


def push_points(program, rows, *options):
    """Pushes points, each with an id, a longitude and its properties."""
    with open(program.folder / "t.geojsonl", "w") as file:
        for key, x, properties in rows:
            geometry = {"type": "Point", "coordinates": [x, 47]}
            print(json.dumps({"type": "Feature", "id": key, "geometry": geometry, "properties": properties}), file=file)
    program.push("t.geojsonl", *PLACE, "--allow-schema-change", "--max-delete=100%", *options)


def test_values_that_all_rows_share_prove_no_pair(program, copy):
    push_points(program, [(it, it, {"kind": "tree"}) for it in range(1, 6)])
    program.pull(copy, *PLACE)
    copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT DEFAULT 'seen'")
    push_points(program, [(0, it + 20, {"kind": "tree", "gid": it}) for it in range(1, 6)], "--id-property=gid")
    program.run("pull", copy, code=1).says("ids now come from another place")


def test_one_id_that_stays_does_not_delete_the_other_rows(program, copy):
    push_points(program, [(it, it, {"name": f"n{it}"}) for it in range(1, 6)])
    program.pull(copy, *PLACE)
    copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
    copy.execute("UPDATE parcels SET note = 'on ' || name")
    push_points(program, [(0, it, {"name": f"n{it}", "gid": it**3}) for it in range(1, 6)], "--id-property=gid")
    program.pull(copy)
    assert copy.query("SELECT count(*) FROM parcels WHERE note = 'on ' || name") == [(5,)]


def test_a_table_that_refers_to_a_referring_one_is_not_left_behind(source, copy):
    source.column = "fid"
    user = annotated(source, copy)
    copy.execute("CREATE TABLE photos (parcel BIGINT REFERENCES visits (parcel))")
    before = user.state()
    source.numbering, source.column = "b", None
    source.push()
    source.program.run("pull", copy, code=1).says("foreign key", "photos")
    assert user.state() == before


def test_a_reference_to_a_deleted_row_does_not_find_the_next_owner_of_its_id(program, file):
    push_points(program, [(it, it, {"name": f"n{it}"}) for it in range(3)])
    program.pull(file, *PLACE)
    file.execute("CREATE TABLE visits (parcel INTEGER REFERENCES parcels)")
    file.execute("INSERT INTO visits VALUES (0), (1)")
    push_points(program, [(it, it, {"name": f"n{it}"}) for it in range(1, 3)])
    program.pull(file)
    push_points(program, [(0, it, {"name": f"n{it}", "fid": it - 1}) for it in range(1, 3)], "--id-property=fid")
    program.run("pull", file, code=1).says("visits refers to the deleted feature 0")


def test_a_key_can_change_only_the_case_of_its_name(source, copy):
    source.column = "OBJECTID"
    user = annotated(source, copy)
    before = user.names()
    source.column = "objectid"
    source.push()
    source.program.pull(copy)
    user.assert_follows(before, source)


def test_a_decimal_key_is_no_new_key_in_each_pull(source, copy):
    source.type = "decimal"
    annotated(source, copy)
    source.add()
    source.rows["Parcel 13"]["geom"] = shapely.Point(0.5, 0.5)
    source.push()
    assert changes(source.program.pull(copy, "--aoi=0,0,1,1")) == (1, 0, 12)


def test_a_reference_moves_to_the_new_key_if_the_old_column_stays(program, copy):
    push_points(program, [(0, 1, {"a": 1, "p": "x"}), (0, 2, {"a": 2, "p": "y"})], "--id-property=a")
    program.pull(copy, *PLACE)
    key = "fid" if isinstance(copy, GeoPackage) else "a"
    copy.execute("CREATE TABLE photos (parcel bigint REFERENCES parcels)")
    copy.execute(f"INSERT INTO photos SELECT {key} FROM parcels WHERE p = 'x'")
    for x, y in [(1, 2), (3, 1), (3, 3)]:
        push_points(program, [(0, 1, {"a": x, "p": "x"}), (0, 2, {"a": y, "p": "y"})], "--id-property=p")
        program.pull(copy)
        key = "fid" if isinstance(copy, GeoPackage) else "p"
        assert copy.query(f"SELECT p FROM photos JOIN parcels ON parcel = {key}") == [("x",)]


def test_rows_without_values_of_the_user_follow_their_features_too(program, copy):
    rows = [(0, it, {"a": it, "p": f"p{it}"}) for it in range(1, 4)]
    push_points(program, rows, "--id-property=a")
    program.pull(copy, *PLACE)
    push_points(program, rows, "--id-property=p")
    assert changes(program.pull(copy)) == (0, 0, 0)


@pytest.mark.parametrize("is_of_0_1_1", [False, True])
def test_a_reference_moves_to_the_key_when_the_column_of_a_former_key_goes(source, file, is_of_0_1_1):
    source.column = "fid"
    user = annotated(source, file)
    before = user.names()
    del source.rows["Parcel 2"]
    # The column stays, but only an integer can be the key.
    source.type = "double"
    source.push()
    source.program.pull(file)
    if is_of_0_1_1:
        file.execute("DROP INDEX IF EXISTS geoclaim_parcels_fid_key")
        file.execute("CREATE UNIQUE INDEX IF NOT EXISTS parcels_fid_key ON parcels (fid)")
    source.numbering = source.column = "b"
    source.push()
    source.program.pull(file)
    user.assert_follows(before, source)
