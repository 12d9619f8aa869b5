"""`verify --rows` for the shapes that tables have, and the dry run that compares the source with the topic."""

import csv
import json
import re
import time
from pathlib import Path

import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import PostGis
from own_table import differences
from program import tool
from regional import feature

WORLD = ["--local=feed", "--aoi=-180,-90,180,90"]
VALUES = {
    "label": "Zürich, 'Nord'",
    "code": "007",
    "count": 2**53 + 1,
    "share": 0.123456789,
    "amount": 10.5,
    "is_open": True,
    "day": "2024-05-01",
    "seen": "2024-05-01T14:00:00.120+02:00",
    "tags": {"b": [1, 2.0], "a": "x"},
    "note": None,
}
SHAPES = {
    1: shapely.Point(8.123456789, 47.123456789, 400),
    2: shapely.LineString([(8, 47), (8.5, 47.5)]),
    3: shapely.Point(9, 48).buffer(0.1).difference(shapely.Point(9, 48).buffer(0.01)),
}
FEATURES = [feature(*it, **VALUES) for it in SHAPES.items()]
COLUMNS = """label varchar(20), code text, count bigint, share real, amount numeric(8, 3), is_open boolean, day timestamp,
    seen timestamptz, tags jsonb, note text"""


def write(path, features):
    Path(path).write_text("\n".join(map(json.dumps, features)))


@pytest.fixture
def topic(program):
    write("source.geojsonl", FEATURES)
    program.run("publish", "source.geojsonl", "--local=feed")


@pytest.fixture
def database(topic):
    """The table `parcels` has text as its ids, a column of its own, and flat multi-geometries in UTM."""
    database = PostGis(has_extension=True)
    database.execute(f"""
        CREATE TABLE parcels (id text PRIMARY KEY, {COLUMNS}, stored timestamptz, geom geometry(Geometry, 25832));
        CREATE TABLE lines AS SELECT jsonb_array_elements($${json.dumps(FEATURES)}$$) line;
        INSERT INTO parcels
          SELECT line ->> 'id', typed.*, now(), ST_Multi(ST_Force2D(ST_Transform(ST_GeomFromGeoJSON(line -> 'geometry'), 25832)))
          FROM lines, jsonb_to_record(line -> 'properties') typed ({COLUMNS})""")
    return database


def verify(program, rows, *options, code=0):
    [report] = program.run("verify", *WORLD, f"--rows={rows}", "--report=json", *options, code=code).reports
    return report


@pytest.mark.postgis
def test_the_types_and_the_crs_of_a_database_make_no_difference(program, database):
    report = verify(program, database, "--input-layer=parcels")
    assert (report["equal"], report["own_columns"]) == (3, ["stored"])
    assert report["columns"] == dict.fromkeys([*VALUES, "geometry"], 0)

    for query in [
        "SELECT id::int, count::text, is_open::int, tags::text, code::int, ST_Transform(geom, 4326) FROM parcels",
        "SELECT id::numeric(5, 1) AS id, ST_Reverse(ST_Transform(geom, 2154)) FROM parcels WHERE id = '3'"
        " UNION ALL SELECT id::int, ST_Transform(geom, 2154) FROM parcels WHERE id <> '3'",
        "SELECT id, amount FROM parcels",
        "SELECT id FROM parcels",
        "SELECT line ->> 'id' AS id, line -> 'properties' AS properties FROM lines",
    ]:
        report = verify(program, database, f"--sql={query}")
        assert (report["equal"], report.get("own_columns")) == (3, None), query


@pytest.mark.postgis
def test_a_small_edit_of_any_column_is_found(program, database):
    database.execute("""UPDATE parcels SET label = lower(label), code = '7', count = count - 1, share = 0.1234569,
        amount = 10.501, is_open = false, day = day + '1 day', seen = seen + '1 ms', tags = tags - 'a', note = 'x',
        geom = ST_Translate(geom, 0, 0.02) WHERE id = '2'""")

    report = verify(program, database, "--input-layer=parcels", code=1)
    assert differences(report) == {"different": {"2"}}
    assert report["columns"] == dict.fromkeys([*VALUES, "geometry"], 1)

    query = "SELECT line ->> 'id' AS id, (line -> 'properties') - 'day' AS properties FROM lines"
    assert verify(program, database, f"--sql={query}", code=1)["columns"] == {"properties": 3}
    query = "SELECT id, NULL::geometry FROM parcels"
    assert verify(program, database, f"--sql={query}", code=1)["columns"] == {"geometry": 3}


@pytest.mark.postgis
def test_the_dumps_of_a_right_table_are_equal(program, database):
    database.execute(f"ALTER TABLE parcels ALTER share TYPE float8 USING {VALUES['share']}")
    database.execute("CREATE VIEW plain AS SELECT id AS key, label, seen FROM parcels")
    for name, query in [("copied", "TABLE parcels"), ("plain", "SELECT id, label, is_open FROM parcels")]:
        Path(f"{name}.csv").write_text(database.execute(f"COPY ({query}) TO STDOUT (FORMAT csv, HEADER)"))
    url = database.url.replace("postgres:", "postgresql:")
    tool("ogr2ogr", "rfc.geojson", url, "parcels", "-lco", "RFC7946=YES")
    tool("ogr2ogr", "utm.gpkg", url, "parcels")
    tool("ogr2ogr", "wkt.csv", url, "parcels", "-lco", "GEOMETRY=AS_WKT")
    tool("ogr2ogr", "plain.gpkg", url, "plain")
    pyarrow.parquet.write_table(pyarrow.table({"id": [1, 2, 3], "amount": [10.5] * 3}), "plain.parquet")

    for rows, options, columns in [
        ("copied.csv", [], [*VALUES, "geometry"]),
        ("rfc.geojson", [], [*VALUES, "geometry"]),
        ("utm.gpkg", ["--id-property=id"], [*VALUES, "geometry"]),
        ("wkt.csv", ["--crs=EPSG:25832", "--drop-columns=note"], [*VALUES.keys() - {"note"}, "geometry"]),
        ("plain.csv", [], ["label", "is_open"]),
        ("plain.gpkg", ["--id-property=key"], ["label", "seen"]),
        ("plain.parquet", [], ["amount"]),
        (database, ["--input-layer=plain", "--id-property=key"], ["label", "seen"]),
    ]:
        report = verify(program, rows, *options)
        assert (report["equal"], set(report["columns"])) == (3, set(columns)), rows


def test_an_empty_dump_lacks_all_features(program, topic):
    Path("empty.csv").write_text("id,name\n")
    Path("ids.csv").write_text("id\n")
    Path("empty.geojsonl").touch()
    Path("empty.geojson").write_text('{"type": "FeatureCollection", "features": []}')

    for rows in "empty.csv", "ids.csv", "empty.geojsonl", "empty.geojson":
        assert differences(verify(program, rows, code=1)) == {"missing": {"1", "2", "3"}}


def test_a_cent_in_a_million_and_an_empty_point_are_differences(program):
    point = shapely.Point(1, 1)
    write("source.geojsonl", [feature(1, point, amount=1_000_000.01), feature(2, point)])
    program.run("publish", "source.geojsonl", "--local=feed")
    write("dump.geojsonl", [feature(1, point, amount=1_000_000.0), feature(2, shapely.Point())])

    assert verify(program, "dump.geojsonl", code=1)["columns"] == {"amount": 1, "geometry": 1}


def test_a_list_of_ids_is_enough(program, topic):
    Path("ids.csv").write_text("id\n1\n2\n9\n")

    assert differences(verify(program, "ids.csv", code=1)) == {"missing": {"3"}, "extra": {"9"}}


def test_an_id_with_two_rows_is_different_although_both_are_right(program, topic):
    write("dump.geojsonl", [*FEATURES, FEATURES[0]])

    run = program.run("verify", *WORLD, "--rows=dump.geojsonl", code=1)

    run.answers("the table is not equal; 2 features right", "1 different: id 1", "1 feature with several rows")


def test_a_dump_that_cannot_be_read_whole_gives_no_verdict(program, topic):
    Path("cut.geojsonl").write_text(Path("source.geojsonl").read_text()[:-20])
    Path("unnamed.csv").write_text("id,name\n1,a\n,b\n")

    for rows in "cut.geojsonl", "unnamed.csv":
        run = program.run("verify", *WORLD, f"--rows={rows}", code=1).says("cannot verify the rows", rows)
        assert "equal" not in run.printed


def test_the_settings_of_a_publisher_do_not_apply_to_the_rows(program, topic):
    Path("geoclaim.toml").write_text('id-property = "code"\ncrs = "EPSG:25832"\nmax-delete = "100%"\n')

    assert verify(program, "source.geojsonl")["equal"] == 3
    program.run("consume", *WORLD, "--sink=copy.gpkg", "--until-end")
    program.run("verify", *WORLD, "--sink=copy.gpkg")


def test_a_dry_run_names_the_differences_of_the_source_and_can_exit_with_1(program, topic):
    dry_run = ["publish", "source.geojsonl", "--local=feed", "--delete-missing", "--dry-run"]
    program.run(*dry_run, "--exit-code")

    for features, line in [
        ([*FEATURES, feature(4, SHAPES[1])], "would add: 4"),
        ([*FEATURES[:2], feature(3, SHAPES[1])], "would change: 3"),
        (FEATURES[1:], "would delete what the input lacks: 1"),
    ]:
        write("source.geojsonl", features)
        program.run(*dry_run).answers(line)
        program.run(*dry_run, "--exit-code", code=1).answers(line)

    write("source.geojsonl", [FEATURES[0], feature(2, SHAPES[1]), feature(4, SHAPES[1])])
    [report] = program.run(*dry_run, "--report=json").reports
    assert (report["added_ids"], report["changed_ids"], report["deleted_ids"]) == (["4"], ["2"], ["3"])


def measured(program, *args, code=0):
    """Returns the report of a command, its seconds, and the peak of its memory in MiB."""
    started = time.monotonic()
    with program.start(*args, "--report=json") as run:
        peak = 0
        # The peak that `wait4` reports includes the memory that the process had as a fork of pytest.
        while not run.has_ended():
            found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{run.process.pid}/status").read_text())
            peak = int(found[1]) / 1024 if found else peak
            time.sleep(0.01)
        return json.loads(run.end(code).printed), time.monotonic() - started, peak


@pytest.mark.postgis
@pytest.mark.parametrize("count", [10_000, 1_000_000], ids=["small", "at_full_size"])
def test_many_rows_are_compared_within_the_memory_budget(program, count):
    """With `-s`, it prints the ratio to the time for a copy."""
    with open("source.csv", "w", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["id", "risk", "name", "lon", "lat"])
        writer.writerows([row, row % 7, f"parcel {row}", row % 1000 / 100, row // 1000 / 100] for row in range(count))
    program.run("publish", "source.csv", "--local=feed")
    database = PostGis(has_extension=True)
    program.run("consume", *WORLD, f"--sink={database}", "--until-end")
    database.execute("CREATE TABLE parcels AS SELECT feature_id::int AS id, risk, name, geom FROM features")
    database.execute("UPDATE parcels SET risk = 9 WHERE id = 4711")

    options = [*WORLD, "--memory-budget=128MiB"]
    copy, copy_seconds, _ = measured(program, "verify", *options, f"--sink={database}")
    report, seconds, peak = measured(program, "verify", *options, f"--rows={database}", "--input-layer=parcels", code=1)

    print(f"{count} rows: {seconds:.1f} s, {peak:.0f} MiB, {seconds / copy_seconds:.2f} times the time for a copy")
    assert (copy["equal"], report["equal"]) == (count, count - 1)
    assert differences(report) == {"different": {"4711"}}
    assert 0 < peak < 128 + 64
