"""ArcGIS servers as they are: busy, old, or loose with their own format. GDAL reads their answers and the copies."""

import itertools
import json
import math
import re
import time
from pathlib import Path

import pytest
import shapely

from portal import answer, failure, field, parameters, tree
from program import tool
from test_arcgis import STORE, released, square, with_geometries
from web import LOGIN_PAGE, Answer

QUOTA = {
    "code": 429,
    "message": "Unable to perform query. Too many requests.",
    "details": ["API calls quota exceeded! maximum allowed request units (6000) per Minute. Retry after 60 sec."],
}
ADAPTOR = answer({"status": "error", "messages": ["Could not access any server machines."]})


def read_by_gdal(source):
    """Returns the features by their names."""
    features = json.loads(tool("ogr2ogr", "-f", "GeoJSON", "/vsistdout/", source))["features"]
    return {it["properties"]["name"]: it for it in features}


def answer_read_by_gdal(portal):
    page = {"geometryType": portal.layer["geometryType"], "fields": portal.layer["fields"], "features": portal.features}
    Path("answer.json").write_text(json.dumps(page))
    return read_by_gdal("ESRIJSON:answer.json")


def pages(portal):
    return [parameters(it)["objectIds"].split(",") for it in portal.requests if "objectIds" in parameters(it)]


def add_field(portal, kind, values):
    portal.layer["fields"].append(field("v", kind))
    portal.features = portal.features[: len(values)]
    for feature, value in zip(portal.features, values, strict=True):
        feature["attributes"]["v"] = value


def advised(portal, run):
    """Returns the address that the error advises."""
    return portal.layer_url + re.search(r"add (\S+) to the address", run.said)[1]


def test_a_large_layer_arrives_through_a_quota_slow_answers_heavy_rows_and_an_outage(program, portal, file):
    paths = [[[at / 1e4, 0], [at / 1e4, 1]] for at in range(20_000)]
    paths[9_400:9_440] = [[[at / 1e4, step / 7e3] for step in range(3_000)] for at in range(9_400, 9_440)]
    with_geometries(portal, "Polyline", [{"paths": [path]} for path in paths])
    portal.layer["maxRecordCount"] = 2_000
    minute, numbers, quota_ends = 60 / int(program.env["GEOCLAIM_TEST_SPEED"]), itertools.count(1), [0]
    outage = {11: ADAPTOR, 12: ADAPTOR, 13: Answer(503), 14: failure(500), 15: failure(400), 16: failure(500)}

    def disturb(_):
        number = next(numbers)
        if number % 25 == 6:
            quota_ends.append(time.monotonic() + minute * 0.9)
        if number in (3, 20):
            time.sleep(minute)
        return answer({"error": QUOTA}) if time.monotonic() < quota_ends[-1] else outage.get(number)

    portal.intercept = disturb
    portal.on_page = lambda _, page: failure(500) if len((whole := answer(page)).body) > 1e6 else whole
    program.run("push", portal.layer_url, *STORE).says("quota exceeded", "asking again in 60 s")
    assert len(quota_ends) > 2 and len(portal.requests) <= 100
    program.pull(file, *STORE)
    found = {name: it["geometry"]["coordinates"] for name, it in read_by_gdal(file).items()}
    assert found.keys() == {f"Tree {at}" for at in range(20_000)}
    assert [len(found[f"Tree {at}"][0]) for at in range(20_000)] == list(map(len, paths))


@pytest.mark.parametrize(
    ("first", "mishap"),
    [
        (0, ADAPTOR),
        (0, failure(400)),
        (1, failure(400)),
        (6, failure(400)),
        (6, failure(500, "Service not found")),
        (8, Answer(200, LOGIN_PAGE)),
    ],
    ids=["adaptor", "layer", "count", "second count", "restart", "page of a proxy"],
)
def test_a_passing_error_with_the_status_200_discards_no_row(program, portal, file, first, mishap):
    # Before any answer, a wrong address is more likely.
    failing = range(first, first + (6 if first or mishap is ADAPTOR else 2))
    portal.intercept = lambda _: len(portal.requests) in failing and mishap
    portal.assert_in(released(program, file, portal.layer_url))
    assert len(portal.requests) == 9 + len(failing) and len(pages(portal)) == 3


def test_a_wrong_condition_and_forbidden_queries_are_not_waited_for(program, portal):
    portal.intercept = lambda request: request.path.endswith("/query") and failure(400)
    program.run("push", f"{portal.layer_url}?where=x", *STORE, code=2).says("parameter where")
    portal.layer["capabilities"] = "Map"
    program.run("push", portal.layer_url, *STORE, code=2).says("allows no queries")
    assert len(portal.requests) == 6


def test_pages_shrink_to_one_row_and_grow_again(program, portal, file):
    portal.features, portal.layer["maxRecordCount"] = [tree(it) for it in range(1, 1_201)], 100
    portal.on_page = lambda ids, _: len(ids) > 1 and min(ids) <= 3 and failure(500)
    portal.assert_in(released(program, file, portal.layer_url))
    sizes = list(map(len, pages(portal)))
    assert 1 in sizes and sizes[-3] == 100 and len(sizes) < 35


def test_one_cut_page_leaves_the_others_as_large_as_they_were(program, portal, file):
    portal.on_page = lambda ids, page: (
        ids == set(range(1, 11)) and answer(page | {"features": [tree(1)], "exceededTransferLimit": True})
    )
    portal.assert_in(released(program, file, portal.layer_url))
    assert len(pages(portal)) == 4


def test_an_answer_that_is_too_long_is_dropped_for_smaller_ones(program, portal, file):
    portal.layer["maxRecordCount"] = 100
    portal.on_page = lambda ids, page: len(ids) > 12 and Answer(200, answer(page).body + b" " * (33 << 20))
    portal.assert_in(released(program, file, portal.layer_url))
    assert list(map(len, pages(portal)))[:2] == [25, 6]


def test_a_cut_character_and_undeclared_heights_give_warnings(program, portal, file):
    with_geometries(portal, "Point", [{"x": 8, "y": 47, "z": 400}] * 2)
    portal.features[1]["attributes"]["name"] = "Oak \U0001f333\ud83c"
    portal.on_page = lambda _, page: answer(page | {"hasZ": True})
    program.run("push", portal.layer_url, "--quiet", *STORE).says("U+FFFD", "object id 1", "heights (Z)")
    program.pull(file, *STORE)
    assert "Oak \U0001f333\ufffd" in read_by_gdal(file)


# What is wrong with the row 15, and the command that meets it.
FLAWS = {
    "error": ({}, "push"),
    "other type": ({"geometry": {"rings": []}}, "push"),
    "invalid value": ({"attributes": tree(15)["attributes"] | {"name": ["\ud83c"]}}, "push"),
    "beyond the pole": ({"geometry": {"x": 8, "y": 95}}, "push"),
    "in a stream": ({"geometry": {"x": 8, "y": 95}}, "publish"),
}


@pytest.mark.parametrize("flaw", FLAWS)
def test_an_unreadable_row_is_named_with_advice_that_works(program, portal, file, flaw):
    change, command = FLAWS[flaw]
    with_geometries(portal, "Point", [{"x": 8, "y": 47}] * 20)
    del portal.features[:10]
    portal.features[5] |= change
    portal.on_page = lambda ids, _: flaw == "error" and 15 in ids and failure(500)
    run = program.run(command, portal.layer_url, *(STORE if command == "push" else ["--local=data"]), code=1)
    assert "object id 15" in run.said and "correct" not in run.said
    table = released(program, file, advised(portal, run))
    del portal.features[5]
    portal.assert_in(table)


def test_loose_json_is_read(program, portal, file):
    def loosen(request):
        body = portal.serve(request).body.replace(b'"extent": {', b'"extent": {"xmin": NaN, ')
        return Answer(200, body.replace(rb"\u0001", b"\x01").replace(rb"\t", b"\t"))

    with_geometries(portal, "Point", [{"x": 8, "y": 47}, {"x": math.nan, "y": math.nan}, {"x": 9, "y": 47}])
    add_field(portal, "String", ["a\tb\x01", 'NaN "NaN"', "Infinity"])
    wanted = answer_read_by_gdal(portal)
    for feature in portal.features:
        feature["attributes"]["OBJECTID"] += 64_579_816.0
    portal.intercept = loosen
    released(program, file, portal.layer_url)
    found = read_by_gdal(file)
    assert [it["properties"]["v"] for it in map(found.get, wanted)] == [it["properties"]["v"] for it in wanted.values()]
    assert [found[name]["geometry"] for name in wanted] == [wanted["Tree 0"]["geometry"], None, wanted["Tree 2"]["geometry"]]


@pytest.mark.parametrize(
    ("answered", "values", "wanted"),
    [
        ("Double", [520_300_400_007, 1], "Real"),
        ("String", ["007", "8"], "String"),
        ("Integer", [1, 520_300_400_007], "Integer64"),
        (None, [1, 2.5], "Real"),
    ],
)
def test_a_field_gets_the_type_of_its_values(program, portal, file, answered, values, wanted):
    add_field(portal, "Integer", values)
    portal.on_page = lambda _, page: answered and page.update(fields=[field("v", answered)])
    program.run("push", portal.layer_url, *STORE).says('the field "v"', "not of the declared type Integer")
    program.pull(file, *STORE)
    found = read_by_gdal(file)
    assert [found[f"Tree {at}"]["properties"]["v"] for at in (1, 2)] == values
    assert f"v: {wanted} (" in tool("ogrinfo", "-so", file, "trees")


def test_the_ends_of_the_calendar_arrive_and_other_times_become_null(program, portal, file):
    add_field(portal, "Date", [0, 253_402_318_799_000, -62_135_600_400_000, 2**62, "0000-00-00"])
    program.run("push", portal.layer_url, *STORE).says("in 2 of its rows", "for the object id", "are null")
    program.pull(file, *STORE)
    times = ["1970-01-01T00:00:00.000Z", "10000-01-01T04:59:59.000Z", "0000-12-31T23:00:00.000Z", None, None]
    assert file.query("SELECT v FROM trees ORDER BY name") == [(it,) for it in times]
    read = tool("ogrinfo", "-q", file, "trees")
    assert "= 10000/01/01 04:59:59+00" in read and "= 0000/12/31 23:00:00+00" in read


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        ("Date", ["12/23/2005 12:00:00 AM", "1/2/2006 1:00:00 PM"]),
        ("Date", ["2005-12-23T00:00:00Z", "28.11.2024"]),
        ("Double", [0.1 + 0.2, "n/a", "NaN"]),
    ],
)
def test_values_that_only_a_text_can_hold_stay_as_they_are(program, portal, file, kind, values):
    add_field(portal, kind, values)
    program.run("push", portal.layer_url, *STORE).says("has the type Text")
    program.pull(file, *STORE)
    assert file.query("SELECT v FROM trees ORDER BY name") == [(str(it),) for it in values]


def test_a_server_that_cannot_count_is_read_by_its_ids(program, portal, file):
    unknown = ["returnCountOnly"]
    portal.most_ids = 7
    portal.intercept = lambda request: any(it in parameters(request) for it in unknown) and answer({"features": [tree(1)]})
    portal.assert_in(released(program, file, portal.layer_url))
    unknown.append("returnIdsOnly")
    program.run("push", portal.layer_url, *STORE, code=2).says("too old")


@pytest.mark.parametrize("lists_distinct", [False, True])
def test_a_join_that_repeats_object_ids_needs_other_ids(program, portal, file, lists_distinct):
    def list_once(request):
        if lists_distinct and "returnIdsOnly" in parameters(request):
            return answer({"objectIds": sorted(portal.matching(parameters(request)["where"]))})

    portal.layer["fields"][1]["type"] = "esriFieldTypeGUID"
    del portal.layer["globalIdField"]
    for feature in portal.features:
        feature["attributes"]["OBJECTID"] = 1 + feature["attributes"]["OBJECTID"] // 3
    portal.intercept = list_once
    program.run("push", portal.layer_url, *STORE, code=1).says("several rows have the object id 1", "join", "--id-columns")
    program.run("schema", portal.layer_url)
    released(program, file, portal.layer_url, "--id-property=name")
    found = {name: it["properties"]["OBJECTID"] for name, it in read_by_gdal(file).items()}
    assert found == {it["attributes"]["name"]: it["attributes"]["OBJECTID"] for it in portal.features}


def test_a_clockwise_hole_is_a_hole_and_its_island_an_island(program, portal, file):
    land, lake, island, other = square(0, 0, 10), square(1, 1, 8), square(2, 2, 4), square(20, 0, 5)
    corner = [[0, 0], [0, 10], [5, 10], [5, 5], [10, 5], [10, 0], [0, 0]]
    cases = [[land, lake], [island, other, land, lake], [land, lake[::-1], island], [corner, square(3, 3, 4)], [land, land]]
    with_geometries(portal, "Polygon", [{"rings": rings} for rings in cases])
    released(program, file, portal.layer_url)
    found = {name: shapely.geometry.shape(it["geometry"]) for name, it in read_by_gdal(file).items()}
    assert found["Tree 0"].equals(shapely.geometry.shape(answer_read_by_gdal(portal)["Tree 0"]["geometry"]))
    # The rings of the last two overlap, so they stay shells.
    assert [found[f"Tree {at}"].area for at in range(5)] == [36, 36 + 16 + 25, 36 + 16, 75 + 16, 200]


def test_a_domain_that_a_subtype_replaces_is_left_out(program, portal, file):
    def coded(name, label):
        return {"type": "codedValue", "name": name, "codedValues": [{"name": label, "code": 1}]}

    add_field(portal, "SmallInteger", [1])
    portal.layer["fields"][-1]["domain"] = coded("Metals", "Iron")
    portal.layer["types"] = [{"id": 2, "domains": {"v": coded("Soils", "Clay"), "species": {"type": "inherited"}}}]
    program.run("push", portal.layer_url, *STORE, "--describe").says('the field "v"', "depend on the subtype")
    program.pull(file, *STORE)
    assert re.findall(r"domain name=(\w+)", tool("ogrinfo", "-so", file, "trees")) == ["Species"]


def test_a_code_of_esri_without_a_definition_gets_a_warning(program, portal):
    portal.system, path = {"wkid": 102003}, program.env["PATH"]
    program.env["PATH"] = ""
    program.run("push", portal.layer_url, *STORE).says("no definition of the CRS 102003", "install GDAL")
    program.env["PATH"] = path
    assert "no definition" not in program.run("push", portal.layer_url, *STORE).said


@pytest.mark.parametrize(("wkid", "epsg"), [(102718, 2263), (102039, 5070)])
def test_a_code_of_esri_becomes_its_epsg_code(program, portal, file, wkid, epsg):
    with_geometries(portal, "Point", [{"x": 987_000, "y": 1_210_000}])
    portal.system = {"wkid": wkid}
    program.push(portal.layer_url, *STORE)
    program.pull(file, *STORE)
    assert tool("gdalsrsinfo", "-o", "epsg", file).strip() == f"EPSG:{epsg}"
    moved = json.loads(tool("ogr2ogr", "-f", "GeoJSON", "-t_srs", f"ESRI:{wkid}", "/vsistdout/", file))
    assert moved["features"][0]["geometry"]["coordinates"] == pytest.approx([987_000, 1_210_000], abs=0.001)
    portal.system["latestWkid"] = epsg
    assert not program.push(portal.layer_url, *STORE)["is_new"]


@pytest.mark.parametrize("later", [{"wkid": 102718}, {"wkid": 102718, "latestWkid": 2263}, {"wkid": 2263}])
def test_a_dataset_with_a_code_of_esri_continues_under_the_newer_code(program, portal, file, later):
    # A GeoPackage keeps the code of Esri, as earlier versions have done for a service.
    Path("trees.csv").write_text("name,x,y\nTree 1,950001.25,6000000.5\n")
    names = "-oo", "X_POSSIBLE_NAMES=x", "-oo", "Y_POSSIBLE_NAMES=y", "-oo", "KEEP_GEOM_COLUMNS=NO"
    tool("ogr2ogr", "begun.gpkg", "trees.csv", *names, "-a_srs", "ESRI:102718")
    program.push("begun.gpkg", *STORE, "--id-property=name")
    program.pull(file, *STORE)
    portal.system = later
    program.run("push", portal.layer_url, *STORE).says("keeps the code ESRI:102718", "--allow-schema-change")
    program.pull(file, *STORE)
    portal.assert_in(file.read("trees"))
    portal.system = {"wkid": 102719}
    program.run("push", portal.layer_url, *STORE, code=1).says("were in ESRI:102718, and are in EPSG:2264")
