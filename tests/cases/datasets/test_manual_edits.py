"""After a pull, the publisher's columns equal the release, and each value that a user has typed is kept."""

import json
import os
from pathlib import Path
from random import Random

import pytest

from copies import GeoPackage, PostGis
from dataset import parcel
from places import TOPIC, Directory
from program import changes, tool, wait_until
from test_guest import open_transaction, role_in
from test_own_values import PLACE, annotate, aside, noted, sql

SEEDS = range(int(os.environ.get("GEOCLAIM_TEST_SEEDS", "1")))
CORRECTION = "UPDATE parcels SET name = 'Corrected' WHERE id = 'p1'"
CORRECTED = [("p1", "name", "Corrected")]


def remove_triggers(copy):
    """Leaves the layer as the release 0.1.5 has it."""
    if isinstance(copy, GeoPackage):
        sql(copy, ";".join(f"DROP TRIGGER geoclaim_parcels_{event}" for event in ["insert", "update", "delete"]))
    else:
        copy.execute("DROP FUNCTION geoclaim_parcels_edited CASCADE")


@pytest.mark.parametrize("has_triggers", [True, False])
def test_a_corrected_cell_is_set_aside_when_its_row_changes(dataset, copy, has_triggers):
    dataset.pull(copy)
    if not has_triggers:
        remove_triggers(copy)
    copy.execute(CORRECTION)
    dataset.change("p1")
    dataset.change("p2")

    run = dataset.program.run("pull", copy, "--quiet", "--report=json").says("edited by hand", "1 edited value")

    assert run.reports[0]["edits_set_aside"] == 1
    dataset.assert_in(copy)
    assert aside(dataset.program, copy) == CORRECTED
    assert changes(dataset.program.pull(copy)) == (0, 0, 0)


def test_an_added_row_is_set_aside_and_a_deleted_one_returns(dataset, copy):
    dataset.pull(copy)
    copy.execute("INSERT INTO parcels (id, name, geom) SELECT 'mine', 'Mine', geom FROM parcels WHERE id = 'p3'")
    dataset.rows["p0"] = parcel(0, owner="Town")
    dataset.push()
    dataset.program.pull(copy)
    dataset.assert_in(copy)
    cells = {column: value for _, column, value in aside(dataset.program, copy)}
    assert (cells.keys(), cells["name"]) == ({"id", "name", "geom"}, "Mine")

    copy.execute("DELETE FROM parcels WHERE id = 'p4'")
    assert changes(dataset.program.pull(copy)) == (1, 0, 0)
    dataset.assert_in(copy)
    copy.assert_indexed(TOPIC)


def test_an_edit_outlives_the_release_that_the_copy_has(dataset, copy):
    dataset.pull(copy)
    copy.execute(CORRECTION)
    dataset.change("p2")
    dataset.program.run("sweep", *dataset.place.writing, "--delete", "--keep-releases=1")

    dataset.program.pull(copy)

    dataset.assert_in(copy)
    assert CORRECTED[0] in aside(dataset.program, copy)


@pytest.mark.parametrize("leaving", ["row", "column", "dataset"])
def test_an_edit_in_what_leaves_outlives_the_release_that_the_copy_has(dataset, copy, leaving):
    dataset.pull(copy)
    copy.execute(CORRECTION)
    if leaving == "dataset":
        dataset.place = Directory(dataset.program.folder / "other")
    elif leaving == "row":
        del dataset.rows["p1"]
    dataset.change("p2")
    dataset.program.run("sweep", *dataset.place.writing, "--delete", "--keep-releases=1")

    dataset.pull(copy, *{"row": [], "column": ["--columns=size"], "dataset": ["--replace"]}[leaving])

    assert CORRECTED[0] in aside(dataset.program, copy)
    dataset.program.run("verify", copy)


def test_a_withheld_column_leaves_what_is_set_aside(dataset, copy):
    dataset.pull(copy)
    copy.execute("UPDATE parcels SET name = 'Corrected', size = 7 WHERE id = 'p1'")
    dataset.program.pull(copy, "--columns=name")
    assert len(aside(dataset.program, copy)) == 2

    dataset.push("--drop-columns=name", "--allow-schema-change")
    dataset.program.pull(copy, "--all")

    assert aside(dataset.program, copy) == [("p1", "size", "7")]


def test_a_withheld_column_that_the_copy_does_not_select_leaves_what_is_set_aside(dataset, copy):
    dataset.pull(copy)
    copy.execute("UPDATE parcels SET name = 'Corrected', size = 7 WHERE id = 'p1'")
    dataset.program.pull(copy, "--columns=size")
    assert len(aside(dataset.program, copy)) == 2

    dataset.push("--drop-columns=name", "--allow-schema-change")
    dataset.program.pull(copy)

    assert aside(dataset.program, copy) == [("p1", "size", "7")]
    assert not isinstance(copy, GeoPackage) or b"Corrected" not in copy.path.read_bytes()


def test_a_withheld_table_leaves_what_is_set_aside(program, copy):
    for table in ["parcels", "staff"]:
        Path(f"{table}.csv").write_text("id,name,lon,lat\np1,One,8,47\np2,Two,9,47\n")
    for table, options in [("parcels", []), ("staff", ["-update"])]:
        tool("ogr2ogr", *options, "source.gpkg", f"{table}.csv", "-nln", table)
    program.push("source.gpkg", *PLACE, "--tables=parcels,staff")
    program.pull(copy, *PLACE)
    copy.execute(CORRECTION)
    copy.execute("UPDATE staff SET name = 'Private' WHERE id = 'p2'")
    program.pull(copy)
    assert len(aside(program, copy)) == 2

    program.push("source.gpkg", *PLACE, "--tables=parcels", "--allow-schema-change")
    program.pull(copy)

    assert [value for *_, value in aside(program, copy)] == ["Corrected"]


def test_edits_of_own_columns_cost_no_download(dataset, copy):
    dataset.pull(copy)
    idle = dataset.program.pull(copy)["requests"]
    copy.execute("ALTER TABLE parcels ADD note TEXT")
    (copy.query if isinstance(copy, GeoPackage) else copy.execute)("UPDATE parcels SET note = 'seen'")
    assert dataset.program.pull(copy)["requests"] == idle


@pytest.mark.postgis
def test_a_role_that_may_not_create_triggers_compares_in_each_pull(dataset):
    copy = PostGis(has_extension=True)
    dataset.pull(copy)
    copy.execute(CORRECTION)
    dataset.program.pull(copy)
    remove_triggers(copy)
    writer = role_in(copy, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ROLE")

    for key in ["p2", "p3"]:
        copy.execute(f"UPDATE parcels SET size = 0 WHERE id = '{key}'")
        dataset.change(key)
        assert dataset.program.pull(writer)["edits_set_aside"] == 1
        dataset.assert_in(copy)


@pytest.mark.postgis
def test_an_editor_needs_no_right_to_the_bookkeeping(dataset):
    copy = PostGis(has_extension=True)
    dataset.pull(copy)
    editor = role_in(copy, "GRANT SELECT, UPDATE ON parcels TO ROLE").split("//")[1].split("@")[0]
    copy.execute(f"SET ROLE {editor}; {CORRECTION}")
    dataset.program.pull(copy)
    assert aside(dataset.program, copy) == CORRECTED


@pytest.mark.postgis
def test_an_edit_that_is_committed_during_a_pull_is_set_aside(dataset):
    copy = PostGis(has_extension=True)
    dataset.pull(copy)
    dataset.change("p1")
    copy.execute("CREATE TABLE go ()")
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    edit = (
        f"{CORRECTION}; SELECT 1; DO 'BEGIN WHILE NOT EXISTS (SELECT FROM go) LOOP PERFORM pg_sleep(0.05); END LOOP; END'; COMMIT"
    )

    with open_transaction(copy, edit), dataset.program.start("pull", copy) as run:
        wait_until(lambda: run.has_ended() or copy.query(waiting))
        copy.execute("INSERT INTO go DEFAULT VALUES")
        run.end()

    dataset.assert_in(copy)
    assert aside(dataset.program, copy) == CORRECTED


def push_numbered(program, form, rows):
    """Takes the name, the size and the longitude of each row. Its id is its position."""
    if form == "csv":
        lines = [f"{at},{name},{size},{x},47\n" for at, (name, size, x) in enumerate(rows, 1)]
        Path("rows.csv").write_text("id,name,size,lon,lat\n" + "".join(lines))
    else:
        features = [
            {
                "type": "Feature",
                "id": {"text": str(at), "number": at, "prefix": f"east.gpkg/{at}"}[form],
                "properties": {"name": name, "size": size},
                "geometry": {"type": "Point", "coordinates": [x, 47]},
            }
            for at, (name, size, x) in enumerate(rows)
        ]
        Path("rows.geojsonl").write_text("\n".join(map(json.dumps, features)))
    return program.push("rows.csv" if form == "csv" else "rows.geojsonl", *PLACE, "--max-delete=100%")


@pytest.mark.parametrize("form", ["csv", "text", "number", "prefix"])
def test_any_number_can_be_a_row_number(program, copy, form):
    rows = [(f"n{it}", 1, it) for it in range(12)]
    push_numbered(program, form, rows)
    program.pull(copy, *PLACE)
    annotate(copy)

    del rows[3]
    push_numbered(program, form, rows)
    program.pull(copy)
    assert noted(copy) == 11

    # The last number is given out again.
    rows[-1] = ("new", 1, 50)
    push_numbered(program, form, rows)
    program.pull(copy)
    assert noted(copy) == 10
    assert sorted(value for *_, value in aside(program, copy)) == ["on n11", "on n3"]


@pytest.mark.parametrize("seed", SEEDS)
def test_each_typed_value_is_on_its_feature_or_set_aside(program, copy, seed):
    random = Random(seed)
    form = random.choice(["csv", "text", "number"])
    places = iter(range(100))
    rows = [(f"n{x}", 1, x) for x in [next(places) for _ in range(random.choice([3, 8]))]]
    releases = {push_numbered(program, form, rows)["release"]: rows}
    program.pull(copy, *PLACE)
    copy.execute("ALTER TABLE parcels ADD note TEXT")
    notes, edits = {}, set()

    for step in range(8):
        free = [name for (name,) in copy.query("SELECT name FROM parcels WHERE note IS NULL ORDER BY name")]
        for name in random.sample(free, min(2, len(free))):
            notes[f"note {step} on {name}"] = name
            sql(copy, f"UPDATE parcels SET note = 'note {step} on {name}' WHERE name = '{name}'")
        edit = random.choice(["cell", "row", "deletion", "none"])
        name = random.choice(rows)[0]
        if edit == "cell":
            copy.execute(f"UPDATE parcels SET name = 'typed {step}' WHERE name = '{name}'")
        elif edit == "row":
            key = "id" if "id" in copy.read(TOPIC).columns else "fid"
            copy.execute(f"INSERT INTO parcels ({key}, name) VALUES ({len(rows) + 1}, 'typed {step}')")
        elif edit == "deletion":
            copy.execute(f"DELETE FROM parcels WHERE name = '{name}' AND note IS NULL")
        if edit in ("cell", "row"):
            edits.add(f"typed {step}")

        rows = list(rows)
        for act in random.sample(["delete", "add", "resize", "move", "both", "shuffle"], 2):
            at, x = random.randrange(len(rows)), next(places)
            name, size, old_x = rows[at]
            if act == "shuffle":
                random.shuffle(rows)
            elif act == "add":
                rows.insert(random.randint(0, len(rows)), (f"n{x}", 1, x))
            elif act == "delete" and len(rows) > 1:
                del rows[at]
            else:
                rows[at] = (name, size + (act != "move"), old_x if act == "resize" else x)
        if step % 4 == 3:
            number = random.choice(list(releases))
            rows = releases[number]
            program.run("rollback", number, *PLACE)
        else:
            releases[push_numbered(program, form, rows)["release"]] = rows
        program.pull(copy)

        found = copy.read(TOPIC).rows
        assert sorted((row["name"], row["size"], row["geom"].x) for row in found) == sorted(rows)
        placed = {row["note"]: row["name"] for row in found if row["note"]}
        assert placed.items() <= notes.items()
        assert {value for *_, value in aside(program, copy)} >= edits | (notes.keys() - placed.keys())
