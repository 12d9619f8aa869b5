"""A copy has the column types of the database that it is published from. PostgreSQL says which, and with which values."""

import json
from decimal import Decimal

import pytest
import shapely

from copies import PostGis
from followed_table import AREA, Zones, following, spot, wait_for_table
from places import Bucket
from program import wait_until
from regional import RoutedTopic, feature
from store_proxy import StoreProxy

pytestmark = pytest.mark.postgis

OWN_COLUMNS = {"fid", "consumer", "feature_id", "geom", "geom_z", "properties", "areas", "event_id", "version"}
OWN_COLUMNS |= {"occurred_at", "body_sha256", "left_at", "clipped_to"}

# For each type, usual values, and rare ones that have no bulk path.
VALUES = {
    "numeric": (["10.5", "21", "100 / 3.0", "-0.00012", "1e40 + 0.1", "9007199254740993", "0"], ["0.0000001", "1e21"]),
    "text": (["'2024-05-01'", "'2024-05-02'"], ["'A-17'", "''"]),
    "smallint": (["-32768", "7"], []),
    "integer": (["2147483647", "-1"], []),
    "bigint": (["9007199254740993", "-9223372036854775807"], []),
    "real": (["0.1", "-3.4028235e38", "1e-45"], []),
    "double precision": (["0.1::float8 + 0.2", "3", "1e300", "5e-324"], []),
    "boolean": (["true", "false"], []),
    "timestamptz": (["'2024-05-01 12:00:00.123456+02'", "'9999-12-31 23:59:59Z'"], ["'infinity'", "'0044-03-15 12:00Z BC'"]),
    "timestamp": (["'1969-12-31 23:59:59.5'"], ["'-infinity'"]),
    "date": (["'2024-02-29'", "'0001-01-01'"], ["'infinity'", "'0044-03-15 BC'"]),
    "time": (["'12:00:00.000001'"], ["'24:00'"]),
    "uuid": (["'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"], []),
    "bytea": ([r"'\x00ff10'", "''"], []),
    "jsonb": (["""'{"a": [1, null, 12345678901234567890.123]}'""", """'"12"'""", "'12'", "'true'", "'[]'"], []),
    "integer[]": (["'{1,NULL,3}'", "'{}'"], ["'{{1,2},{3,4}}'"]),
    "text[]": ([r"""ARRAY['a,b', '[x]', '"', E'\\\n', 'NULL', NULL, '']"""], ["'{{a},{b}}'"]),
    "numeric[]": (["ARRAY[1.5, 100 / 3.0]"], []),
    "boolean[]": (["'{t,f}'"], []),
    "timestamptz[]": (["'{2024-05-01 12:00+02}'"], ["'{infinity}'"]),
    "uuid[]": (["'{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}'"], []),
    "date[]": (["NULL"], []),
}


@pytest.fixture
def local(program):
    program.env["GEOCLAIM_LOCAL"] = str(program.folder / "feed")
    return program


def table(columns, *rows):
    zones = Zones(f"CREATE TABLE zones (id int PRIMARY KEY, geom geometry(Point, 4326) DEFAULT {spot()}, {columns})")
    for number, values in enumerate(rows, 1):
        zones.execute(f"INSERT INTO zones VALUES ({number}, DEFAULT, {values})")
    return zones


def table_of_all_types():
    return table(", ".join(f'"of {kind}" {kind}' for kind in VALUES))


def add_rows(zones, first, last, has_rare_values):
    cells = []
    for kind, (usual, rare) in VALUES.items():
        values = [*usual, *(rare if has_rare_values else []), "NULL"]
        cases = " ".join(f"WHEN {number} THEN ({value})::{kind}" for number, value in enumerate(values))
        cells.append(f"CASE id % {len(values)} {cases} END")
    zones.execute(f"INSERT INTO zones SELECT id, {spot()}, {', '.join(cells)} FROM generate_series({first}, {last}) id")


def publish(program, zones, *options, code=0):
    return program.run("publish", zones, "--input-layer=zones", "--delete-missing", *options, code=code)


def consume(program, copy, *options):
    return program.run("consume", AREA, "--sink", copy, "--until-end", *options)


def verify(program, copy, *options, code=0):
    return program.run("verify", AREA, "--sink", copy, *options, code=code)


def types(database, name="features"):
    """Returns the columns of the properties, in their order."""
    columns = f"pg_attribute WHERE attrelid = to_regclass('{name}') AND attnum > 0 AND NOT attisdropped"
    found = database.query(f"SELECT attname, format_type(atttypid, NULL) FROM {columns} ORDER BY attnum")
    return [(column, kind) for column, kind in found if column not in OWN_COLUMNS]


def content(database, name="features"):
    """Returns the types and the exact values."""
    declared = dict(types(database, name))
    texts = database.query(f"SELECT to_jsonb(t)::text FROM {name} t") if declared else []
    rows = [json.loads(text, parse_float=Decimal) for [text] in texts]
    return {"types": declared} | {row["id"]: {it: row[it] for it in row.keys() - OWN_COLUMNS} for row in rows}


def writer_file(program):
    # A file with "#" is an upload that is not complete yet.
    [path] = [it for it in program.folder.glob("**/topics/state/writers/*") if "#" not in it.name]
    return path


def guessed_copy(program, zones, copy):
    """Fills a copy as from a publisher that stores no types. Then the publisher stores them."""
    publish(program, zones)
    path = writer_file(program)
    path.write_text(json.dumps(json.loads(path.read_text()) | {"types": []}))
    consume(program, copy)
    publish(program, zones)


def test_an_empty_table_gets_its_columns_and_its_rows_their_exact_values(local):
    zones, copy = table_of_all_types(), PostGis(has_extension=True)
    publish(local, zones)
    consume(local, copy)
    assert types(copy) == types(zones, "zones")

    copy.execute("""CREATE VIEW total AS SELECT sum("of numeric")::text FROM features; CREATE TABLE statements (sql text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO statements SELECT current_query(); RETURN NULL; END';
        CREATE TRIGGER note AFTER INSERT ON features EXECUTE FUNCTION note()""")
    for first, last, has_rare_values in [(1, 600, False), (601, 1_200, True), (1_201, 1_220, True)]:
        add_rows(zones, first, last, has_rare_values)
        publish(local, zones)
        consume(local, copy)
        assert content(copy) == content(zones, "zones")

    assert copy.query("SELECT true FROM statements WHERE sql LIKE 'COPY%'"), "the usual values were written in bulk"
    assert copy.query("SELECT * FROM total") == zones.query('SELECT sum("of numeric")::text FROM zones')
    verify(local, copy)


def test_a_copy_with_guessed_types_learns_the_true_ones_under_its_views(local):
    zones, copy = table_of_all_types(), PostGis(has_extension=True)
    add_rows(zones, 1, 20, has_rare_values=True)
    guessed_copy(local, zones, copy)
    copy.execute("CREATE VIEW everything AS SELECT * FROM features")
    assert dict(types(copy))["of numeric"] == "text"
    verify(local, copy, code=1).answers("of numeric")

    consume(local, copy)

    assert content(copy) == content(copy, "everything") == content(zones, "zones")
    verify(local, copy)


def test_a_repair_gives_the_true_types_and_names_the_view_that_prevents_one(local):
    zones, copy = table("amount numeric, code text", "10.5, '2024-05-01'"), PostGis(has_extension=True)
    guessed_copy(local, zones, copy)
    copy.execute("CREATE VIEW due AS SELECT code + 1 AS day FROM features")

    verify(local, copy, "--repair", code=1).answers("VIEW due is in the way")
    assert dict(types(copy)) == {"id": "integer", "amount": "numeric", "code": "date"}

    copy.execute("DROP VIEW due")
    verify(local, copy, "--repair")
    assert content(copy) == content(zones, "zones")


def test_a_geopackage_gets_the_nearest_types_and_rounds_no_number(local, file):
    columns = "price numeric, share numeric, big bigint, code text, day date, mark bytea, tags text[], note jsonb, unused real"
    zones = table(columns, r"""10.5, 10.5, 9007199254740993, '2024-05-01', '2024-05-01', '\x00ff', '{a}', '"b"', NULL""")
    guessed_copy(local, zones, file)
    zones.execute("INSERT INTO zones (id, share) VALUES (2, 100 / 3.0)")
    publish(local, zones)
    consume(local, file)

    layer = file.read("features")
    first, second = layer.by("id")[1], layer.by("id")[2]
    assert {name: (kind, first[name]) for name, kind in layer.columns.items() if name not in OWN_COLUMNS} == {
        "id": ("MEDIUMINT", 1),
        "price": ("REAL", 10.5),
        "share": ("TEXT", "10.5"),
        "big": ("INTEGER", 9007199254740993),
        "code": ("TEXT", "2024-05-01"),
        "day": ("DATE", "2024-05-01"),
        "mark": ("BLOB", b"\x00\xff"),
        "tags": ("TEXT", '["a"]'),
        "note": ("TEXT", '"b"'),
        "unused": ("FLOAT", None),
    }
    assert second["share"] == "33.3333333333333333"
    verify(local, file)

    zones.execute("ALTER TABLE zones DROP mark; DELETE FROM zones WHERE id = 2")
    publish(local, zones)
    consume(local, file)
    layer = file.read("features")
    assert "mark" not in layer.columns
    assert layer.values("share") == {1: 10.5}


def test_a_running_copy_follows_migrations_and_never_guesses(local):
    zones, copy = table("level int, code text, old text", "3, 'abc', 'x'", "4, 'de', 'y'"), PostGis(has_extension=True)
    with following(local, zones) as follower:
        follower.wait_for_log("compared the whole table")
        with local.start("consume", AREA, "--sink", copy):
            wait_for_table(lambda: content(copy), content(zones, "zones"), follower)
            copy.execute("""CREATE VIEW total AS SELECT sum(level) FROM features; CREATE TABLE changes (sql text);
                CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql
                AS 'BEGIN INSERT INTO changes SELECT current_query(); END';
                CREATE EVENT TRIGGER note ON ddl_command_end WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION note()""")

            for migration in [
                "ADD label text DEFAULT '2024-05-01'",
                "ALTER level TYPE numeric USING level / 3.0",
                "ALTER code TYPE smallint USING length(code), DROP old",
                "ADD unused uuid",
            ]:
                zones.execute(f"ALTER TABLE zones {migration}")
                wait_for_table(lambda: content(copy), content(zones, "zones"), follower)

    changes = [sql.split("COLUMN ")[1].split(" USING")[0].split(";")[0] for [sql] in copy.query("SELECT * FROM changes")]
    assert sorted(changes) == ['"code" TYPE int2', '"label" text', '"level" TYPE numeric', '"old"', '"unused" uuid']


def test_a_dropped_column_stays_while_a_view_or_a_row_of_the_user_needs_it(local):
    zones, copy = table("shown text, filled text, unused text", "'a', 'b', 'c'"), PostGis(has_extension=True)
    publish(local, zones)
    consume(local, copy)
    copy.execute("""CREATE VIEW shown AS SELECT shown FROM features;
        INSERT INTO features (consumer, feature_id, areas, event_id, filled) VALUES ('me', 'mine', '{}', '', 'mine')""")

    zones.execute("ALTER TABLE zones DROP shown, DROP filled, DROP unused")
    publish(local, zones)
    consume(local, copy)

    assert [name for name, _ in types(copy)] == ["id", "shown", "filled"]
    assert copy.query("SELECT shown, filled FROM features ORDER BY id") == [(None, None), (None, "mine")]


def test_a_dropped_column_stays_while_the_layer_has_a_trigger_of_the_user(local):
    zones, copy = table("height int, owner text", "3, 'Ada'"), PostGis(has_extension=True)
    publish(local, zones)
    consume(local, copy)
    copy.execute("""CREATE TABLE seen (id int, height int, owner text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO seen VALUES (NEW.id, NEW.height, NEW.owner); RETURN NULL; END';
        CREATE TRIGGER note AFTER INSERT ON features FOR EACH ROW EXECUTE FUNCTION note()""")

    for change in ["ALTER TABLE zones DROP height", "INSERT INTO zones (id) VALUES (2)"]:
        zones.execute(change)
        publish(local, zones, "--drop-columns=owner")
        consume(local, copy)
    assert copy.query("SELECT * FROM seen WHERE id = 2") == [(2, None, None)]

    copy.execute("DROP TRIGGER note ON features")
    consume(local, copy)
    assert types(copy) == [("id", "integer")]


def test_a_trigger_of_the_user_reads_a_column_whose_type_changes_while_the_consumer_runs(local):
    zones, copy = table("height int", "3"), PostGis(has_extension=True)
    publish(local, zones)
    consume(local, copy)
    copy.execute("""CREATE TABLE seen (height numeric);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO seen VALUES (NEW.height); RETURN NULL; END';
        CREATE TRIGGER note AFTER INSERT OR UPDATE ON features FOR EACH ROW EXECUTE FUNCTION note()""")

    with following(local, zones) as follower, local.start("consume", AREA, "--sink", copy):
        for change in ["UPDATE zones SET height = 4", "ALTER TABLE zones ALTER height TYPE numeric USING 4.5"]:
            zones.execute(change)
            wait_for_table(lambda: content(copy), content(zones, "zones"), follower)

    assert copy.query("SELECT * FROM seen ORDER BY 1") == [(4,), (4.5,)]


@pytest.mark.parametrize(
    "use",
    [
        'CREATE VIEW tall AS SELECT "height" FROM features',
        'CREATE INDEX tall ON features ("height")',
        "CREATE TRIGGER tall AFTER INSERT ON features BEGIN SELECT NEW.height; END",
        "CREATE TRIGGER tall AFTER INSERT ON features BEGIN UPDATE features SET height = NULL WHERE fid = NEW.fid; END",
    ],
    ids=["view", "index", "reading trigger", "writing trigger"],
)
def test_a_geopackage_keeps_a_dropped_column_that_the_user_needs(local, file, use):
    zones = table("height int", "3")
    publish(local, zones)
    consume(local, file)
    file.execute(use)

    for change in ["ALTER TABLE zones DROP height", "INSERT INTO zones VALUES (2)"]:
        zones.execute(change)
        publish(local, zones)
        consume(local, file)

    assert file.read("features").values("height") == {1: None, 2: None}


@pytest.mark.parametrize("kind", ["postgis", "gpkg"])
def test_columns_that_the_user_has_added_are_never_dropped_or_changed(local, file, kind):
    zones, copy = table("level int, old text", "3, 'x'"), PostGis(has_extension=True) if kind == "postgis" else file
    publish(local, zones)
    consume(local, copy)
    for column in ["empty text", "remark text DEFAULT '7'", "level_2 bigint DEFAULT 3"]:
        copy.execute(f"ALTER TABLE features ADD {column}")
    before = copy.read("features").columns

    zones.execute("ALTER TABLE zones DROP old, ALTER level TYPE smallint")
    publish(local, zones)
    consume(local, copy)
    verify(local, copy, "--repair")

    after = copy.read("features").columns
    assert {name for name in before if before[name] != after.get(name)} == {"old", "level"}
    assert copy.query("SELECT empty, remark, level_2 FROM features") == [(None, "7", 3)]


def test_only_a_repair_refreshes_a_materialized_view_for_a_type(local):
    zones, copy = table("amount numeric", "10.5"), PostGis(has_extension=True)
    guessed_copy(local, zones, copy)
    copy.execute("""CREATE VIEW amounts AS SELECT amount FROM features;
        CREATE MATERIALIZED VIEW month_end AS SELECT sum(amount), clock_timestamp() FROM amounts""")
    snapshot = copy.query("SELECT * FROM month_end")

    zones.execute("UPDATE zones SET amount = 20.5")
    publish(local, zones)
    consume(local, copy).says("MATERIALIZED VIEW month_end is in the way")
    verify(local, copy, code=1).answers("MATERIALIZED VIEW month_end is in the way")
    assert copy.query("SELECT * FROM month_end") == snapshot
    assert types(copy) == [("amount", "double precision"), ("id", "integer")]

    verify(local, copy, "--repair")
    assert content(copy) == content(zones, "zones")
    assert copy.query("SELECT sum FROM month_end") == [(20.5,)]


@pytest.mark.parametrize("kind", ["tables", "queries", "databases"])
def test_partial_inputs_with_different_columns_leave_a_copy_alone(local, kind):
    zones, copy = table("level int, north text", "3, NULL"), PostGis(has_extension=True)
    zones.execute("""CREATE TABLE others (id int PRIMARY KEY, geom geometry(Point, 4326), level bigint, south text);
        INSERT INTO others SELECT 2, geom, 4 FROM zones""")
    if kind == "databases":
        others = table("level bigint, south text", "4, NULL")
        others.execute("UPDATE zones SET id = 2")
        inputs = [(database, "--input-layer=zones") for database in [zones, others]]
    else:
        option = "--input-layer=" if kind == "tables" else "--sql=SELECT * FROM "
        inputs = [(zones, option + name) for name in ["zones", "others"]]

    states = []
    for source in inputs * 2:
        local.run("publish", *source)
        consume(local, copy)
        states.append((types(copy), copy.query("SELECT pg_relation_filenode('features')")))

    assert states[1] == states[2] == states[3]
    assert copy.query("SELECT level FROM features ORDER BY id") == [(3,), (4,)]


def test_a_single_partial_input_passes_its_migrations_on(local):
    zones, copy = table("level int, old text", "3, 'x'"), PostGis(has_extension=True)
    for migration in ["ADD day date", "DROP old, ALTER level TYPE numeric"]:
        zones.execute(f"ALTER TABLE zones {migration}")
        local.run("publish", zones, "--input-layer=zones")
        consume(local, copy)
        assert content(copy) == content(zones, "zones")


def test_the_consumer_of_a_template_does_not_doubt_the_name_of_an_empty_table(local):
    zones, copy = table("level int"), PostGis(has_extension=True)
    local.run("publish", zones, "--tables=zones", "--topic=agency.{table}", "--delete-missing")

    result = consume(local, copy, "--topic=agency.{table}")

    assert "check its name" not in result.printed + result.said
    assert types(copy, "zones") == types(zones, "zones")


def test_private_columns_get_neither_into_the_types_nor_into_a_copy(local):
    zones, copy = table("name text, keeper text", "'a', 'Ada'"), PostGis(has_extension=True)
    publish(local, zones, "--drop-columns=keeper")
    zones.execute("ALTER TABLE zones ADD keeper_mail text")
    publish(local, zones)
    consume(local, copy)

    assert json.loads(writer_file(local).read_text())["types"] == [
        {"name": "id", "type": "int32", "is_array": False},
        {"name": "name", "type": "text", "is_array": False},
    ]
    assert types(copy) == [("id", "integer"), ("name", "text")]


def test_values_of_another_publisher_widen_their_columns_until_they_are_gone(local):
    zones = table("big bigint, ratio float8, amount numeric, tags int[]", "9007199254740993, 0.1::float8 + 0.2, 1, '{1}'", "1")
    copy, path = PostGis(has_extension=True), local.folder / "correction.geojson"
    publish(local, zones)
    consume(local, copy)

    misfits = {"big": 0.5, "ratio": 2**53 + 1, "amount": "007", "tags": [[1], 2]}
    path.write_text(json.dumps(feature(2, shapely.Point(1, 1), id=2, **misfits)))
    local.run("publish", path)
    consume(local, copy)
    assert content(copy) == {
        "types": {"id": "integer", "big": "numeric", "ratio": "numeric", "amount": "text", "tags": "text"},
        1: {"id": 1, "big": 2**53 + 1, "ratio": Decimal("0.30000000000000004"), "amount": "1", "tags": "[1]"},
        2: {"id": 2, **misfits, "tags": "[[1], 2]"},
    }
    verify(local, copy)

    publish(local, zones)
    consume(local, copy)
    assert content(copy) == content(zones, "zones")


def test_a_file_that_replaces_a_query_takes_its_types_away(local):
    zones, copy, path = table("code text", "'A-17'"), PostGis(has_extension=True), local.folder / "zones.geojson"
    local.run("publish", zones, "--sql=SELECT * FROM zones", "--delete-missing")
    assert "code" in writer_file(local).read_text()

    path.write_text(json.dumps(feature(1, shapely.Point(1, 1), id=1, code=17)))
    local.run("publish", path, "--delete-missing")
    consume(local, copy)

    assert dict(types(copy)) == {"id": "bigint", "code": "bigint"}


def test_a_listener_takes_the_types_of_its_first_load_away(local):
    publish(local, table("code text", "'A-17'"), "--writer=changes")
    assert "code" in writer_file(local).read_text()

    with local.start("publish", "--listen=0"):
        wait_until(lambda: "code" not in writer_file(local).read_text())


@pytest.mark.kafka
def test_a_copy_behind_a_router_gets_the_types_without_a_request_for_each_batch(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4)})
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    zones, copy = table("amount numeric", "0"), PostGis(has_extension=True)
    publish(program, zones, "--create-topic", "--partitions=1")
    world.route()
    regional = [f"--topic={world.topic_of('west')}", f"--group={world.name}-west"]

    with (
        following(program, zones) as follower,
        program.start(*world.router()),
        StoreProxy(program) as proxy,
        proxy.program.start("consume", AREA, "--sink", copy, *regional),
    ):
        wait_for_table(lambda: content(copy), content(zones, "zones"), follower)
        for amount in range(1, 21):
            zones.execute(f"UPDATE zones SET amount = {amount}")
            wait_until(lambda amount=amount: copy.query("SELECT amount FROM features") == [(amount,)])

    assert 0 < sum("/writers/" in path for _, _, path in proxy.requests) < 15
