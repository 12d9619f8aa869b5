"""`publish --from` with the events of the real Debezium, which is set up as the manual says, and with other records."""

import json

import pytest
import shapely

from debezium import PAGE, Relay, capture, without_schemas
from guides import blocks, shell
from program import wait_until
from regional import feature

pytestmark = [pytest.mark.kafka, pytest.mark.debezium]

KEY = "id int PRIMARY KEY"
GENERATED = "geom geometry GENERATED ALWAYS AS (ST_Point(lon, 47, 4326)) STORED"
POINT = "'SRID=4326;POINT(8 47)'"
FENCE = """'{"type":"LineString","coordinates":[[8,47],[8.123,47.5]]}', 'LINESTRING(7 46, 8 47.25)', 8.123, -47.2"""
TABLES = {
    "fences": (f"{KEY}, shape jsonb, wkt text, lon numeric(9, 6), lat float8", f"(1, {FENCE}), (2, {FENCE})"),
    "stops": (f"{KEY}, lon float8, note text, {GENERATED}", "(1, 8)"),
    "labelled": (f"{KEY}, lon float8, {GENERATED}, label geometry", "(1, 8, DEFAULT, 'POINT(1 1)')"),
    "wells": (f"{KEY}, geom geometry", f"(1, {POINT}), (2, {POINT})"),
    "owners": (f"{KEY}, name text", "(1, 'old')"),
    "lakes": (f"{KEY}, ref text, centre geometry, geom geometry", f"(1, 'L1', {POINT}, 'LINESTRING(7 46, 9 48)')"),
    "shops": (f"{KEY}, status text DEFAULT 'open', geom geometry", f"(1, NULL, {POINT}), (2, 'shut', {POINT})"),
    "places": ("region text, id int, geom geometry, PRIMARY KEY (region, id)", f"('s', 1, {POINT}), ('s', 2, {POINT})"),
    "flat": (f"{KEY}, type text, geom geometry", f"(1, 'well', {POINT})"),
    "ranches": (f"{KEY}, geom geometry", "(1, 'SRID=4267;POINT(-100 40)')"),
    "meters": ("no numeric(10) PRIMARY KEY, tags jsonb, geom geometry", f"""(4711, '{{"a": [1, "b"]}}', {POINT})"""),
    "bends": (f"{KEY}, geom geometry", "(1, 'SRID=4326;CIRCULARSTRING M (0 0 1, 1 1 2, 2 0 3)')"),
}
FLATTENING = """transforms=flat transforms.flat.type=io.debezium.transforms.ExtractNewRecordState transforms.flat.predicate=flat
    predicates=flat predicates.flat.type=org.apache.kafka.connect.transforms.predicates.TopicNameMatches
    predicates.flat.pattern=.*flat"""
ABSENT = "if that column is generated, make it an ordinary one"


@pytest.fixture(scope="module")
def connector():
    with capture(TABLES, *FLATTENING.split()) as connector:
        yield connector


@pytest.fixture(scope="module")
def stops(connector):
    """The snapshot, an insertion, an update, and the two events that follow the advice of the manual."""
    connector.execute("INSERT INTO stops VALUES (2, 9); UPDATE stops SET lon = 8.5 WHERE id = 1")
    events = connector.take("stops", 3)
    connector.execute(blocks(PAGE, "sql")[1])
    return events + connector.take("stops", 2)


@pytest.fixture
def relay(program):
    return Relay(program)


@pytest.mark.parametrize("form", [list, without_schemas])
def test_events_without_their_generated_column_remove_nothing(relay, stops, form):
    snapshot, insertion, update, *repairs = form(stops)
    relay.publish([snapshot])
    run = relay.publish([insertion, update], code=1)
    assert run.said.count(ABSENT) == 2
    assert "--from-group" not in run.said
    relay.expire()
    relay.publish([update], code=1).says(ABSENT)
    relay.publish([insertion], "--geometry-columns=geom", code=1).says(ABSENT)
    assert relay.places() == {"1": [8, 47]}
    relay.publish(repairs)
    assert relay.places() == {"1": [8.5, 47], "2": [9, 47]}


def test_a_running_publisher_reports_at_once(program, relay, stops):
    relay.send([*stops[1:3], ("a", json.dumps(feature("a", shapely.LineString([(178, 0), (-178, 0)]))))])
    with program.start(*relay.command, "--long-edges=suspect") as run:
        wait_until(lambda: all(words in run.output(1) for words in [ABSENT, "without a geometry", "--long-edges cross"]))
        run.process.terminate()
        assert run.end(1).said.count("without a geometry") == 1


def test_a_second_geometry_does_not_replace_an_absent_one(relay, connector):
    connector.execute("UPDATE labelled SET lon = 9; UPDATE labelled SET lon = 10")
    assert relay.publish(connector.take("labelled", 3), code=1).said.count(ABSENT) == 2
    assert relay.places() == {"1": [8, 47]}


def test_a_null_removes_a_feature_and_a_renamed_column_still_counts(relay, connector):
    relay.publish(connector.take("wells", 2))
    relay.expire()
    connector.execute("UPDATE wells SET geom = NULL WHERE id = 1; UPDATE wells SET geom = NULL WHERE id = 1")
    events = connector.take("wells", 2)
    connector.execute("ALTER TABLE wells RENAME geom TO shape; UPDATE wells SET shape = 'POINT(1 2)' WHERE id = 2")
    relay.publish(without_schemas(events + connector.take("wells", 1)))
    assert relay.places() == {"2": [1, 2]}


def test_a_table_without_a_geometry_is_published_with_warnings(relay, connector):
    connector.execute("UPDATE owners SET name = 'new'")
    relay.publish(connector.take("owners", 2)).says("2 features without a geometry", "--geometry-columns")


@pytest.fixture(scope="module")
def fences(connector):
    """The snapshot of two rows, and the updates that move the first one and empty the second."""
    moved = "shape = ST_AsGeoJSON(ST_Point(9, 48))::jsonb, wkt = 'POINT (9 48)', lon = 9, lat = 48"
    connector.execute(f"UPDATE fences SET {moved} WHERE id = 1")
    connector.execute("UPDATE fences SET shape = NULL, wkt = NULL, lon = NULL, lat = NULL WHERE id = 2")
    return connector.take("fences", 4)


@pytest.mark.parametrize(
    ("columns", "first"), [("shape", [[8, 47], [8.123, 47.5]]), ("wkt", [[7, 46], [8, 47.25]]), ("lon,lat", [8.123, -47.2])]
)
def test_named_columns_have_the_forms_of_a_csv_file(relay, fences, columns, first):
    option = f"--geometry-columns={columns}"
    assert "warning" not in relay.publish(fences[:2], option).said
    assert relay.places() == {"1": first, "2": first}
    assert set(relay.features()["1"]["properties"]) == {"id", "shape", "wkt", "lon", "lat"} - set(columns.split(","))
    relay.publish(fences[2:], option)
    assert relay.places() == {"1": [9, 48]}


def event(operation, after):
    source = {"connector": "postgresql", "db": "d", "schema": "public", "table": "t"}
    return json.dumps({"op": operation, "before": None, "after": after, "source": source})


def test_named_columns_need_neither_a_schema_nor_the_old_row(relay):
    rows = [event("c", {"x": 8, "y": "47.5", "note": None}), event("u", {"x": 9.5, "y": 47, "note": None})]
    relay.publish([('{"id":1}', row) for row in rows], "--geometry-columns=x,y")
    assert relay.places() == {"1": [9.5, 47]}

    shapes = [{"type": "Point", "coordinates": [1, 2]}, "POINT(1", 7]
    records = [(json.dumps({"id": 2 + number}), event("c", {"x": shape})) for number, shape in enumerate(shapes)]
    assert relay.publish(records, "--geometry-columns=x", code=1).said.count("column x: the geometry is no valid WKT") == 2
    assert relay.places() == {"1": [9.5, 47], "2": [1, 2]}

    relay.publish([], "--geometry-columns=x,y,z", code=2).says("one column, or two")
    relay.publish([('{"id":"a"}', event("c", '{"_id": "a"}'))], code=1).says("events of MongoDB are not read")


def test_keys_as_text_never_merge_rows(relay):
    def row(key, lon, **columns):
        return key, event("c", {"lon": lon, "lat": 47, **columns})

    records = [row("Struct{id=4}", 1, id=4), row("Struct{id=a,b}", 2, id="a,b"), row("5", 3, id=5), row(None, 4, id=6)]
    refused = [row("Struct{fid=7}", 5, id=4), row("Struct{id=4,region=s}", 6, id=4), row("8", 7, id=4), row("Struct{fid=9}", 8)]
    run = relay.publish(records + refused, "--geometry-columns=lon,lat", code=1)
    assert run.said.count("key.converter") == len(refused)
    assert relay.places() == {"4": [1, 47], "a,b": [2, 47], "5": [3, 47], "6": [4, 47]}


def test_the_named_column_is_the_geometry_and_the_key_stays_the_id(relay, connector):
    relay.publish(connector.take("lakes", 1), "--geometry-columns=geom", "--id-property=ref").says("no effect", "--id-property")
    assert relay.places() == {"1": [[7, 46], [9, 48]]}


def test_null_does_not_become_the_default(relay, connector):
    connector.execute("UPDATE shops SET status = NULL WHERE id = 2; INSERT INTO shops (id, geom) VALUES (3, 'POINT(1 1)')")
    relay.publish(connector.take("shops", 4))
    assert {name: row["properties"]["status"] for name, row in relay.features().items()} == {"1": None, "2": None, "3": "open"}


def test_the_advice_after_a_truncation_keeps_each_row_once(program, relay, connector):
    connector.execute(f"INSERT INTO places VALUES ('n', 3, {POINT})")
    connector.execute(f"TRUNCATE places; INSERT INTO places VALUES ('s', 1, {POINT})")
    assert "--from-group" not in relay.publish(connector.take("places", 5), code=1).says("truncated").said
    program.env["DATABASE_URL"] = connector.url
    shell(program, blocks(PAGE, "sh")[1])
    assert relay.features()["1:s"]["properties"]["key"] == "1:s"
    assert relay.places() == {"1:s": [8, 47]}
    connector.execute(f"UPDATE places SET geom = 'POINT(1 2)'; INSERT INTO places VALUES ('n', 3, {POINT})")
    relay.publish(connector.take("places", 2))
    assert relay.places() == {"1:s": [1, 2], "3:n": [8, 47]}
    connector.execute("TRUNCATE places")
    shell(program, blocks(PAGE, "sh")[1])
    assert relay.places() == {}


def test_errors_have_advice_for_a_topic(relay, connector):
    flat = connector.take("flat", 1)
    ranch = feature("a", shapely.Point(-100, 40)) | {"crs": {"type": "name", "properties": {"name": "EPSG:4267"}}}
    run = relay.publish([*flat, *without_schemas(flat), *connector.take("ranches", 1), ("a", json.dumps(ranch))], code=1)
    run.says("transform the column in the database", "in their producer")
    assert run.said.count("remove the transform ExtractNewRecordState") == 2
    assert "ogr2ogr" not in run.said
    assert "--topic" not in relay.publish([], "--dry-run", code=2).says("publish files instead").said


def test_a_curve_with_measures_is_read_as_in_a_table(relay, connector):
    relay.publish(connector.take("bends", 1)).says("curved edges", "measures (M)")
    assert shapely.LineString(relay.places()["1"]).length == pytest.approx(3.1416, abs=0.01)


def test_wrapped_features_and_flagged_tombstones_are_read(relay):
    text, struct, gone = (feature(name, shapely.Point(1, 2)) for name in ["text", "struct", "gone"])
    wrapped = [{"schema": {"type": "string"}, "payload": json.dumps(text)}, {"schema": None, "payload": struct}]
    relay.publish([*((None, json.dumps(value)) for value in wrapped), ("\0gone", f"\0{json.dumps(gone)}"), ("\0gone", None)])
    assert relay.places() == {"text": [1, 2], "struct": [1, 2]}


def test_a_decimal_key_and_a_column_of_jsonb_have_their_values(relay, connector):
    relay.publish(connector.take("meters", 1))
    assert {name: it["properties"] for name, it in relay.features().items()} == {"4711": {"no": 4711, "tags": {"a": [1, "b"]}}}
    connector.execute("DELETE FROM meters")
    relay.publish(connector.take("meters", 1))
    assert relay.features() == {}
