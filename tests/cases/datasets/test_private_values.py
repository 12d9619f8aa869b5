"""Each test plants a private value, and searches for it in all that `push`, `pull` and `export` write or print."""

import json
import stat
from pathlib import Path

import pytest

from followed_table import DatabaseLine, Zones, spot
from oracles import MARKER, Secrets

STORE = "--store=store"
HIVES = STORE, "--dataset=hives"
POINT = {"type": "Point", "coordinates": [8, 47]}


def push(program, *args, code=0):
    run = program.run("push", "--report=json", *args, code=code)
    assert MARKER not in run.said + run.printed
    if list(Path("store").rglob("*.json")):
        Secrets().check("store")
    return run


def released(program, *place):
    program.run("export", "released.geojson", *(place or HIVES))
    return {str(feature["id"]): feature["properties"] for feature in json.loads(Path("released.geojson").read_text())["features"]}


def hives(*properties, **members):
    """Writes one feature for each set of properties."""
    features = [
        {"type": "Feature", "id": f"h{number}", "properties": row, "geometry": POINT} | members
        for number, row in enumerate(properties)
    ]
    Path("hives.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    return "hives.geojson"


def csv(*lines):
    Path("hives.csv").write_text("\n".join([*lines, ""]))
    return "hives.csv"


def test_a_property_that_one_feature_gains_is_named_by_each_push_until_it_is_dropped(program):
    barn = {"site": "Barn", "keeper": MARKER}
    push(program, hives(barn, barn), *HIVES, "--drop-columns=keeper")

    for _ in range(2):
        push(program, hives(barn, barn | {"keeper_mobile": MARKER}), *HIVES, "-q").says('["keeper_mobile"] are withheld')

    push(program, "hives.geojson", *HIVES, "--drop-columns=keeper_mobile")
    assert push(program, "hives.geojson", *HIVES, "-q").said == ""
    assert released(program) == {"h0": {"site": "Barn"}, "h1": {"site": "Barn"}}


def test_a_published_column_that_was_missing_for_a_night_returns(program):
    whole = "id,lon,lat,site,size,keeper", f"h1,8,47,Barn,3,{MARKER}"
    push(program, csv(*whole), *HIVES, "--drop-columns=keeper")
    push(program, csv("id,lon,lat,site", "h1,8,47,Barn"), *HIVES, "--allow-schema-change")

    assert "withheld" not in push(program, csv(*whole), *HIVES).said
    assert released(program)["h1"]["size"] == 3


def test_changes_with_a_new_column_are_refused_because_it_can_mark_deletions(program):
    push(program, csv("id,lon,lat,site,keeper", f"h1,8,47,Barn,{MARKER}"), *HIVES, "--drop-columns=keeper")
    push(program, csv("id,lon,lat,site,op", "h1,8,47,Shed,delete"), *HIVES, "--changes", code=1).says('["op"]', "deleted")


def test_a_foreign_member_goes_with_any_dropped_column(program):
    push(program, hives({"site": "Barn", "keeper": MARKER}, contact={"name": MARKER}), *HIVES, "--drop-columns=keeper")
    assert released(program) == {"h0": {"site": "Barn"}}


def test_an_id_that_repeats_a_dropped_property_is_refused_whatever_its_name(program):
    source = hives({"site": "Barn", "uuid": MARKER}, id=MARKER)
    push(program, source, *HIVES, "--drop-columns=uuid", code=1).says('["uuid"]', "other ids")
    push(program, source, *HIVES, "--drop-columns=uuid", "--id-property=site")


@pytest.mark.parametrize("choice", ["--drop-columns=keeper", "--columns=id,site"])
def test_a_mistyped_dataset_does_not_release_what_its_neighbour_withholds(program, choice):
    source = csv("id,lon,lat,site,keeper", f"h1,8,47,Barn,{MARKER}")
    push(program, source, *HIVES, choice)

    run = push(program, source, STORE, "--dataset=hive", code=1)
    run.says('["keeper"]', '"hives"')
    assert run.said.index("correct the name") < run.said.index("--columns")

    push(program, source, STORE, "--dataset=hive", choice)
    push(program, csv("id,lon,lat,species", "b1,8,47,Owl"), STORE, "--dataset=birds")


@pytest.mark.postgis
def test_a_dataset_from_a_query_refuses_the_whole_table(program):
    zones = Zones()
    zones.execute(f"INSERT INTO zones VALUES (1, 'open', {spot()}), (2, '{MARKER}', {spot()})")
    push(program, zones, *HIVES, "--sql=SELECT id, name, geom FROM zones WHERE name = 'open'")

    push(program, zones, *HIVES, "--allow-schema-change", code=1).says("comes from a query", "--sql")
    assert "WHERE" not in Path("store/releases/hives/1.json").read_text()

    zones.execute("UPDATE zones SET name = 'open'")
    push(program, zones, *HIVES, "--all-columns")
    assert not push(program, zones, *HIVES).reports[-1]["is_new"]


def test_the_decimal_mark_is_remembered(program):
    push(program, csv("id;lon;lat;yield", "h1;8.5;47.5;12.500"), *HIVES, "--decimal-mark=comma")
    push(program, csv("id;lon;lat;yield", "h1;8.5;47.5;12.500", "h2;8.5;47.5;13.250"), *HIVES)
    assert [row["yield"] for row in released(program).values()] == [12_500, 13_250]


@pytest.mark.postgis
@pytest.mark.s3
def test_a_dropped_photo_stays_in_the_database(program):
    zones = Zones(f"""CREATE TABLE zones (id int PRIMARY KEY, geom geometry(Point, 4326), photo bytea);
        INSERT INTO zones SELECT id, {spot()}, convert_to(repeat('{MARKER}.......', 65536), 'UTF8')
        FROM generate_series(1, 40) id""")
    with DatabaseLine(program, zones) as line:
        assert push(program, line.url, *HIVES, "--drop-columns=photo").reports[-1]["added"] == 40
        options = "--local=feed", "--drop-columns=photo", "--max-body=1MiB", "--report=json"
        published = program.run("publish", line.url, *options)

    assert published.reports[-1]["published"] == 40 and "photo" not in published.said
    assert 0 < line.bytes_out < 1_000_000


HEADER = "id;lon;lat;site;keeper;state"
SHIFTED_ROWS = {
    "stray separator": [HEADER, f"h1;24;61;Shed;{MARKER};ok", f"h2;24;61;Barn; east wall;{MARKER};"],
    "missing cell": [HEADER, f"h1;24;61;Shed;{MARKER};ok", f"h2;24;61;{MARKER};ok"],
    "stray separator among closed rows": [HEADER, f"h1;24;61;Shed;{MARKER};ok;", f"h2;24;61;Barn; east wall;{MARKER};;"],
    "missing cell among closed rows": [HEADER, f"h1;24;61;Shed;{MARKER};ok;", f"h2;24;61;{MARKER};ok;"],
    "stray separator below a closed header": [f"{HEADER};", f"h1;24;61;Shed;{MARKER};ok", f"h2;24;61;Barn; east;{MARKER};"],
}


@pytest.mark.parametrize("flaw", SHIFTED_ROWS)
def test_a_row_of_another_width_shifts_no_private_value(program, flaw):
    source = csv(*SHIFTED_ROWS[flaw])
    push(program, source, *HIVES, "--drop-columns=keeper", code=1).says("values")
    assert MARKER not in program.run("publish", source, "--local=feed", "--drop-columns=keeper", code=1).said
    Secrets().check("feed")


@pytest.mark.parametrize(("header_end", "row_end"), [("", ";"), (";", ";"), (";", "")])
def test_rows_that_all_end_alike_are_read(program, header_end, row_end):
    source = csv(HEADER + header_end, f"h1;24;61;Shed;{MARKER};ok{row_end}", f"h2;24;61;Barn;{MARKER};{row_end}")
    push(program, source, *HIVES, "--drop-columns=keeper")
    assert [row["state"] for row in released(program).values()] == ["ok", None]


def test_a_wider_row_is_refused_also_if_nothing_is_withheld(program):
    source = csv(HEADER, "h1;24;61;Shed;Ann;ok", "h2;24;61;Barn; east wall;Bob;")
    push(program, source, *HIVES, code=1).says("line 3", "7 values")


def test_the_bytes_of_a_copy_lose_a_column_that_is_withheld_now(program):
    rows = [f"h{number},8,47,Barn,{MARKER * 50}" for number in range(200)]
    for count in [200, 190]:
        program.push(csv("id,lon,lat,site,keeper", *rows[:count]), *HIVES)
        program.pull("copy.gpkg", *HIVES)
    assert MARKER.encode() in Path("copy.gpkg").read_bytes()

    program.push("hives.csv", *HIVES, "--drop-columns=keeper", "--allow-schema-change")
    program.pull("copy.gpkg")

    assert [path for path in Path().glob("copy.gpkg*") if MARKER.encode() in path.read_bytes()] == []
    before = Path("copy.gpkg").read_bytes()
    program.pull("copy.gpkg")
    assert Path("copy.gpkg").read_bytes() == before, "the copy is still intact"
    program.run("verify", "copy.gpkg")


@pytest.mark.parametrize("ending", ["geojson", "parquet", "gpkg"])
def test_an_export_keeps_the_mode_of_the_file_that_it_replaces(program, ending):
    program.push(hives({"site": "Barn"}), *HIVES)
    output = Path(f"out.{ending}")
    program.run("export", output, *HIVES)
    output.chmod(0o600)

    program.run("export", output, *HIVES)

    assert stat.S_IMODE(output.stat().st_mode) == 0o600
