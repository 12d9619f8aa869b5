"""A command writes only the rows to temporary files that it must, and its result is the same for that."""

import json
import os
import sys
from datetime import date, datetime, timedelta
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import shapely

from program import changes
from web import WebServer

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="counts bytes in /proc")

STORE = ["--store=store", "--topic=rows"]
# With this padding, they are twice what a temporary file keeps in memory.
COUNT = 4_000
PADDING = "x" * 2_000
# Length of a cover that has only a bounding box.
BOX_LENGTH = 44


def circle(x, y, radius, corners):
    angles = np.linspace(0, 2 * np.pi, corners, endpoint=False)
    return shapely.Polygon(np.column_stack([x + radius * np.cos(angles), y + radius * np.sin(angles)]).round(6)).wkb


def rows_of(count=COUNT):
    places = np.random.default_rng(1).uniform([8, 47], [9, 48], (count, 2))
    points = shapely.to_wkb(shapely.points(places))
    return [{"id": f"r{at}", "size": at, "padding": PADDING, "geometry": wkb} for at, wkb in enumerate(points)]


def write(rows, path="in.parquet", size=None, **about):
    geo = {"version": "1.1.0", "primary_column": "geometry"}
    geo["columns"] = {"geometry": {"encoding": "WKB", "geometry_types": [], **about}}
    columns = {"id": pa.string(), "size": size or pa.int32(), "padding": pa.string(), "geometry": pa.binary()}
    schema = pa.schema(columns, metadata={"geo": json.dumps(geo)})
    pq.write_table(pa.Table.from_pylist(rows, schema), path, row_group_size=500, use_dictionary=False)
    return path


def weight(rows):
    return sum(len(row["padding"]) + len(row["geometry"]) for row in rows)


def counted(program, *args, code=0):
    """Runs a command. Returns the run, and the number of bytes that it has written to any file."""
    with program.start(*args, "--report=json") as run:
        os.waitid(os.P_PID, run.process.pid, os.WEXITED | os.WNOWAIT)
        counters = dict(line.split(": ") for line in Path(f"/proc/{run.process.pid}/io").read_text().splitlines())
        return run.end(code), int(counters["wchar"])


def pushed(program, *args):
    """Returns the report of a push, and the bytes that it has written outside of the store."""
    run, written = counted(program, "push", *args, *STORE)
    report = run.reports[-1]
    return report, written - report["bytes_stored"]


def assert_released(program, rows, *place):
    program.run("export", "out.parquet", *(place or STORE))
    found = pq.read_table("out.parquet", columns=list(rows[0])).to_pylist()
    assert len(found) == len(rows)
    assert {row["id"]: row for row in found} == {row["id"]: row for row in rows}


def table_of(release):
    [manifest] = Path("store/releases/rows").glob(f"*{release}.json")
    return json.loads(manifest.read_text())["tables"][0]


def test_an_update_stages_only_what_has_changed(program):
    rows = rows_of(3 * COUNT)
    _, temporary = pushed(program, write(rows))
    assert temporary < weight(rows) / 4, "a first push sorts at once, and these rows are one run"
    program.pull("copy.gpkg", *STORE)
    for row in rows[::100]:
        row["size"] += 1
    rows[-2]["geometry"] = shapely.Point(20, 50).wkb
    rows[-1]["id"] = "new"
    report, temporary = pushed(program, write(rows))
    assert changes(report) == (1, 121, 1)
    assert temporary < weight(rows) / 4
    assert changes(program.pull("copy.gpkg")) == (1, 121, 1)
    assert_released(program, rows)


def test_a_row_that_is_left_out_still_counts_for_repeated_ids_and_guards(program):
    rows = rows_of()
    program.push(write(rows), *STORE)
    repeated = [*rows, rows[3_500], rows[3_500], rows[3_400] | {"size": 0}]
    program.run("push", write(repeated), *STORE, code=1).says('3 of its features have the id of another one, such as "r3400"')
    program.run("push", write(rows[:-41]), *STORE, "--max-delete=1percent", code=1).says("41")
    assert changes(program.push(write(rows[:-40]), *STORE, "--max-delete=1percent")) == (0, 0, 40)


def test_a_topic_gets_only_the_changes(program):
    rows = rows_of()
    program.push(write(rows), "--local=local")
    rows[-2]["size"] = 0
    assert program.push(write(rows[:-1]), "--local=local")["sent"] == 2
    assert_released(program, rows[:-1], "--local=local")


def with_changed_start(rows):
    """Changes a third of the rows, which needs a new base. The last batches do not show that."""
    return [row | {"size": -1} if at < len(rows) / 3 else row for at, row in enumerate(rows)]


def test_a_base_that_falls_due_has_the_rows_that_were_left_out(program):
    rows = rows_of()
    rows[-1]["geometry"] = circle(8.5, 47.5, 0.1, 5_000)
    program.push(write(rows), *STORE)
    rows[-2]["size"] = 0
    del rows[-3]
    program.push(write(rows), *STORE)
    rows = with_changed_start(rows)
    program.push(write(rows), *STORE)
    assert table_of(3)["base"]["number"] == 3
    assert_released(program, rows)
    program.push("in.parquet", *STORE, "--resend")
    for member in ["tally", "extent", "body_bytes"]:
        assert table_of(3)[member] == table_of(4)[member]
    assert table_of(3)["base"]["parts"] == table_of(4)["base"]["parts"]


def damage_a_part(content=None):
    parts = json.loads(Path(f"store/releases/rows/files/{table_of(1)['base']['parts']}.json").read_text())
    part = Path(f"store/releases/rows/files/{parts[0]['sha256']}.parquet")
    part.write_bytes(content) if content else part.unlink()


@pytest.mark.parametrize("way", ["file", "tables", "url"])
def test_such_a_base_comes_from_a_second_reading_if_the_rows_before_are_damaged(program, way):
    Path("site").mkdir()
    with WebServer(program.folder / "site") as site:
        path = "site/rows.parquet"
        source = {"file": [path], "tables": [path, "--tables=rows"], "url": [f"{site.url}/rows.parquet"]}[way]
        rows = rows_of()
        write(rows, path)
        program.push(*source, *STORE)
        damage_a_part(b"wrong" if way == "file" else None)
        rows = with_changed_start(rows)
        write(rows, path)
        site.take_requests()
        run = program.run("push", *source, *STORE, "--report=json")
        assert run.said.count("reading the input again") == 1
        assert changes(run.reports[-1]) == (0, 1_334, 0)
        assert sum(request.sent > 0 for request in site.requests) == (way == "url")
    assert_released(program, rows)


@pytest.mark.postgis
@pytest.mark.parametrize("copy", ["postgis"], indirect=True)
@pytest.mark.parametrize("option", ["--input-layer=rows", "--tables=rows"])
def test_a_database_is_read_a_second_time_too(program, copy, option):
    copy.execute(
        f"""CREATE TABLE rows (id text PRIMARY KEY, size integer, padding text, geom geometry(Point, 4326));
        INSERT INTO rows SELECT 'r' || at, at, repeat('x', 2000), ST_Point(8, 47) FROM generate_series(1, {2 * COUNT}) at"""
    )
    program.push(copy, option, *STORE)
    damage_a_part()
    copy.execute(
        "TRUNCATE rows; INSERT INTO rows SELECT 'r' || at, greatest(at, 2500), repeat('x', 2000), ST_Point(8, 47)"
        f" FROM generate_series(1, {2 * COUNT}) at"
    )
    program.run("push", copy, option, *STORE).says("reading the input again")
    assert_released(program, [{"id": f"r{at}", "size": max(at, 2_500)} for at in range(1, 2 * COUNT + 1)])


def test_a_pipe_needs_no_rows_of_the_release_before(program):
    def push(rows):
        point = {"type": "Point", "coordinates": [8, 47]}
        values = [{name: row[name] for name in ["id", "size", "padding"]} for row in rows]
        features = [{"type": "Feature", "properties": own, "geometry": point} for own in values]
        Path("in.geojsonl").write_text("".join(json.dumps(feature) + "\n" for feature in features))
        with open("in.geojsonl") as text, program.start("push", "-", *STORE, "--id-property=id", stdin=text) as run:
            return run.end()

    rows = [row | {"geometry": shapely.Point(8, 47).wkb} for row in rows_of()]
    push(rows)
    damage_a_part()
    rows = with_changed_start(rows)
    assert "again" not in push(rows).said
    assert_released(program, rows)


@pytest.mark.parametrize("form", [{"size": pa.int64()}, {"edges": "spherical"}], ids=["type", "edges"])
def test_unchanged_rows_follow_a_new_schema(program, form):
    rows = rows_of()
    rows[-1]["geometry"] = circle(8.5, 47.5, 0.1, 5_000)
    rows[-2]["geometry"] = shapely.LineString([(-60, 60), (60, 60)]).wkb
    program.push(write(rows), *STORE)
    assert changes(program.push(write(rows, **form), *STORE)) == (0, 0, 0)
    program.push("in.parquet", *STORE, "--resend")
    assert table_of(2)["base"] | {"number": 3} == table_of(3)["base"]


def test_a_first_push_names_the_row_that_a_later_file_makes_unfit(program):
    rows = rows_of(40)
    write(rows[20:], "b.parquet", pa.float64())
    write(rows[:20], "a.parquet", pa.int64())
    program.push("a.parquet", "b.parquet", *STORE)
    assert_released(program, rows)
    # Nanoseconds reach only to the year 2262.
    days = [row | {"size": date(9999 if at == 7 else 2000, 1, 1)} for at, row in enumerate(rows[:20])]
    write(days, "a.parquet", pa.date32())
    write([row | {"size": 1} for row in rows[20:]], "b.parquet", pa.timestamp("ns"))
    program.run("push", "a.parquet", "b.parquet", "--store=other", "--topic=rows", code=1).says("a.parquet", "row 8")


def test_rows_that_were_left_out_follow_the_type_of_a_later_file(program):
    rows = [row | {"size": date(2000, 1, 1) + timedelta(row["size"])} for row in rows_of()]
    rows[-1]["geometry"] = circle(8.5, 47.5, 0.1, 5_000)
    program.push(write(rows, "a.parquet", pa.date32()), *STORE)
    later = [rows[0] | {"id": "later", "size": datetime(2020, 1, 1, 12)}]
    write(later, "b.parquet", pa.timestamp("us"))
    assert changes(program.push("a.parquet", "b.parquet", *STORE, "--allow-schema-change")) == (1, COUNT, 0)
    rows = [row | {"size": datetime.combine(row["size"], datetime.min.time())} for row in rows]
    assert_released(program, rows + later)
    # Now the file with the type of the release is the large one.
    write(rows[1:] + later, "a.parquet", pa.timestamp("us"))
    write([rows[0] | {"size": date(1999, 1, 1)}], "b.parquet", pa.date32())
    assert changes(program.push("a.parquet", "b.parquet", *STORE)) == (0, 1, 0)
    assert_released(program, [rows[0] | {"size": datetime(1999, 1, 1)}, *rows[1:], *later])


@pytest.mark.parametrize("is_geojson", [False, True], ids=["parquet", "geojson"])
def test_a_large_geometry_is_written_once(program, is_geojson):
    rows = [row | {"geometry": circle(row["size"], 47, 0.1, 20_000)} for row in rows_of(20)]
    path = write(rows)
    if is_geojson:
        line = '{"type":"Feature","properties":%s,"geometry":%s}\n'
        lines = [
            line % (json.dumps(row | {"geometry": None}), shapely.to_geojson(shapely.from_wkb(row["geometry"]))) for row in rows
        ]
        path = Path("in.geojsonl")
        path.write_text("".join(lines).replace(', "geometry": null', ""))
    _, temporary = pushed(program, path, "--id-property=id")
    assert 0.9 < temporary / weight(rows) < 1.1
    assert_released(program, rows)


def test_only_a_geometry_that_its_box_describes_badly_has_cells(program):
    steps = np.linspace(0, 1, 5_000)
    shapes = {
        "small": shapely.LineString(np.column_stack([steps, steps]) / 20).wkb,
        "round": circle(8, 47, 0.5, 5_000),
        "diagonal": shapely.LineString(np.column_stack([steps, steps])).wkb,
        "wide": circle(8, 47, 5, 5_000),
    }
    program.push(write([{"id": name, "geometry": wkb} for name, wkb in shapes.items()]), *STORE)
    has_cover = {}
    for part in Path("store/releases/rows/files").glob("*.parquet"):
        for row in pq.read_table(part).to_pylist():
            has_cover[row["geoclaim_id"] or row["id"]] = len(json.loads(row["geoclaim_claim"])["cover"]) > BOX_LENGTH
    assert has_cover == {"small": False, "round": False, "diagonal": True, "wide": True}
