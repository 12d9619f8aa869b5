"""`--where` chooses the rows that PostgreSQL chooses. TEST_FILTERS is the number of random filters for each table."""

import json
import os
from datetime import UTC, date, datetime
from pathlib import Path
from random import Random

import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import PostGis
from dataset import WEST, Dataset, lake, parcel
from places import TOPIC, Local
from program import changes, tool

FILTERS = int(os.environ.get("TEST_FILTERS", "15"))

# The last two have another order in UTF-16 than in UTF-8.
TEXTS = ["", "a", "A", "ab", "a b", "a%", "a_b", "it's", "7", "007", "null", "Zürich", "Київ", "北京", "القاهرة", "ﬁ", "𠮷野"]
VALUES = {
    "text": TEXTS,
    "bigint": [0, 1, -1, 7, 40_000, 2**53, 2**53 + 1, -(2**53) - 1, 2**63 - 2, 2**63 - 1, -(2**63)],
    "float8": [0.0, 0.1, 0.3, 0.30000000000000004, -2.5, 7.0, 1e-9, 1.5e20],
    "boolean": [True, False],
    "date": [date(1969, 12, 31), date(2024, 2, 29), date(2024, 3, 1), date(2100, 1, 1)],
    "timestamptz": [
        datetime(1969, 12, 31, 23, 59, 59, tzinfo=UTC),
        datetime(2024, 2, 29, 12, tzinfo=UTC),
        datetime(2024, 2, 29, 12, 0, 0, 1, tzinfo=UTC),
        datetime(2024, 2, 29, 12, 0, 0, 500_000, tzinfo=UTC),
    ],
}
# A name with dots is a member of a nested value. For PostgreSQL, it is a column.
COLUMNS = {
    "type": "text",
    "id": "bigint",
    "name": "text",
    "größe in m²": "float8",
    "count": "bigint",
    "active": "boolean",
    "info.level": "bigint",
    "info.owner.name": "text",
}
TIMES = {"day": "date", "seen": "timestamptz"}


def literal(value):
    """Returns a value in CQL2 and in SQL."""
    if isinstance(value, datetime):
        text = value.isoformat().replace("+00:00", "Z")
        return f"TIMESTAMP('{text}')", f"timestamptz '{text}'"
    if isinstance(value, date):
        return f"DATE('{value}')", f"date '{value}'"
    text = "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value).upper()
    return text, text


def joined(*parts):
    """Joins words that both languages share, and pairs of CQL2 and SQL."""
    return tuple(" ".join(it if isinstance(it, str) else it[language] for it in parts) for language in (0, 1))


def pattern(random):
    escaped = lambda letter: "\\" + letter if letter in "%_" else letter  # noqa: E731
    letters = [random.choice([escaped(it), escaped(it), escaped(it), "_", "%"]) for it in random.choice(TEXTS)]
    return random.choice(["", "", "%"]) + "".join(letters[: random.choice([1, 2, 9])]) + random.choice(["", "%"])


def predicate(random, columns):
    name, kind = random.choice(list(columns.items()))
    is_bare = "." in name or (name.isidentifier() and random.random() < 0.7)
    column = (name if is_bare else f'"{name}"', f'"{name}"')
    others = {"bigint": [0.5, -1.5, 7.0], "float8": [0, 7, -3]}.get(kind, [])
    value = lambda: literal(random.choice(VALUES[kind] + others))  # noqa: E731
    word = random.choice([str.upper, str.lower])
    negation = word(random.choice(["", "NOT"]))
    forms = ["compare", "compare", "null"] + ["in", "between"] * (kind != "boolean") + ["like"] * 3 * (kind == "text")
    match random.choice(forms):
        case "compare":
            return joined(column, random.choice(["=", "<>"] + ["<", "<=", ">", ">="] * (kind != "boolean")), value())
        case "null":
            return joined(column, word("IS"), negation, word("NULL"))
        case "in":
            more = [part for _ in range(random.randrange(4)) for part in (",", value())]
            return joined(column, negation, word("IN"), "(", value(), *more, ")")
        case "between":
            return joined(column, negation, word("BETWEEN"), value(), word("AND"), value())
        case _:
            return joined(column, negation, word("LIKE"), literal(pattern(random)))


def condition(random, columns, depth):
    if depth == 0:
        return predicate(random, columns) if random.random() < 0.97 else literal(random.random() < 0.5)
    part = lambda: condition(random, columns, random.randrange(depth))  # noqa: E731
    match random.choice(["not", "bare", "bare", "brackets"]):
        case "not":
            return joined("NOT (", part(), ")")
        case "bare":
            return joined(part(), random.choice(["AND", "OR"]), random.choice(["", "NOT"]), predicate(random, columns))
        case _:
            return joined("(", part(), ")", random.choice(["AND", "OR"]), "(", part(), ")")


def nested(row):
    """Returns the properties of a row. A nested value without members is null."""
    level, name = row["info.level"], row["info.owner.name"]
    owner = None if name is None else {"name": name}
    info = None if level is None and owner is None else {"level": level, "owner": owner}
    return {name: value for name, value in row.items() if "." not in name} | {"info": info}


def write_geojson(rows, random):
    with open("table.geojsonl", "w") as file:
        for row in rows:
            values = {name: it for name, it in nested(row).items() if it is not None or random.random() < 0.5}
            feature = {"type": "Feature", "properties": values, "geometry": {"type": "Point", "coordinates": [8, 47]}}
            print(json.dumps(feature, ensure_ascii=random.random() < 0.5), file=file)
    return file.name


def write_parquet(rows, _random):
    table = pyarrow.Table.from_pylist([nested(row) | {"geometry": shapely.Point(8, 47).wkb} for row in rows])
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": {"encoding": "WKB", "geometry_types": []}}}
    pyarrow.parquet.write_table(table.replace_schema_metadata({"geo": json.dumps(geo)}), "table.parquet")
    return "table.parquet"


@pytest.mark.postgis
@pytest.mark.parametrize(("seed", "write", "columns"), [(1, write_geojson, COLUMNS), (2, write_parquet, COLUMNS | TIMES)])
def test_random_filters_agree_with_postgresql(program, file, seed, write, columns):
    random = Random(seed)
    cell = lambda kind: random.choice(VALUES[kind]) if random.random() < 0.8 else None  # noqa: E731
    rows = [{"code": f"r{number}"} | {name: cell(kind) for name, kind in columns.items()} for number in range(80)]
    place = ["--store=store", "--topic", TOPIC]
    program.push(write(rows, random), "--id-property=code", *place)

    filters = [condition(random, columns, random.randrange(4)) for _ in range(FILTERS)]
    declared = ", ".join(f'"{name}" {kind}' + ' COLLATE "C"' * (kind == "text") for name, kind in columns.items())
    script = [f"CREATE TABLE t (code text, {declared})"]
    script += [
        f"INSERT INTO t VALUES ({', '.join('NULL' if it is None else literal(it)[1] for it in row.values())})" for row in rows
    ]
    script += [f"SELECT to_json(array(SELECT code FROM t WHERE {sql}))" for _, sql in filters]
    Path("oracle.sql").write_text("SET client_encoding = 'UTF8';\n" + ";\n".join(script), encoding="utf-8")
    answers = tool("psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "--file=oracle.sql", PostGis()).splitlines()
    answers = [set(json.loads(line)) for line in answers]
    assert sum(0 < len(it) < len(rows) for it in answers) > FILTERS / 2, "most filters must tell rows apart"

    for (cql, _), expected in zip(filters, answers, strict=True):
        # One copy follows all filters, so that rows also leave it.
        program.pull(file, *place, "--where", cql)
        assert {code for (code,) in file.query("SELECT code FROM parcels")} == expected, cql


def test_a_filter_is_remembered_and_rows_follow_their_values(dataset, copy):
    dataset.pull(copy, WEST, "--where=size >= 103")
    dataset.assert_in(copy, ["p3", "p4"])
    dataset.rows |= {"p0": parcel(0, size=200), "p3": parcel(3, size=None), "p9": parcel(9, size=200)}
    dataset.push()
    assert changes(dataset.program.pull(copy)) == (1, 0, 1)
    dataset.assert_in(copy, ["p0", "p4"])
    dataset.program.run("verify", "--sink", copy)
    assert changes(dataset.program.pull(copy, "--where=size IS NULL OR size = 104")) == (1, 0, 1)
    dataset.assert_in(copy, ["p3", "p4"])
    dataset.program.pull(copy, "--all")
    dataset.assert_in(copy)


def test_a_bad_filter_is_named_and_empties_nothing(dataset, file):
    dataset.pull(file, "--where=size < 102")
    for where, word in [
        ("sise < 102", "sise"),
        ("size < 102 OR owner IS NULL", "owner"),
        ("size = 'large'", "size"),
        ("name > 5", "name"),
        ("size LIKE '1%'", "size"),
        ("size IN (100, 'x')", "size"),
        ("size > DATE('2024-01-01')", "size"),
        ("name.first = 'x'", "name"),
        ("size <", "filter"),
        ("name = 'open", "filter"),
        ("size = 1; DELETE FROM parcels", "filter"),
        ("(" * 20_000 + "size = 1" + ")" * 20_000, "filter"),
    ]:
        dataset.program.run("pull", file, "--where", where, code=(1, 2)).says(word)
        dataset.assert_in(file, ["p0", "p1"])
    assert changes(dataset.program.pull(file)) == (0, 0, 0)
    for command in [["export", "out.geojson"], ["diff", 1, 1, "--output=out.geojson"]]:
        dataset.program.run(*command, *dataset.place.reading, "--where=sise < 102", code=(1, 2)).says("sise")
        assert not Path("out.geojson").exists()


def test_a_release_without_the_column_of_a_filter_empties_nothing(dataset, file):
    dataset.pull(file, "--where=size < 102")
    before = file.read(TOPIC)
    dataset.rows = {key: {"name": row["name"], "geom": row["geom"]} for key, row in dataset.rows.items()}
    dataset.push("--allow-schema-change")
    dataset.program.run("pull", file, code=(1, 2)).says("size")
    assert file.read(TOPIC) == before
    dataset.program.pull(file, "--where=name = 'Parcel 1'")
    dataset.assert_in(file, ["p1"])


def test_text_of_a_filter_is_never_sql(dataset, copy):
    dataset.rows["p1"] = parcel(1, name="x'); DROP TABLE parcels; --")
    dataset.push()
    dataset.pull(copy, "--where", "name = " + literal(dataset.rows["p1"]["name"])[0])
    dataset.change()
    dataset.program.pull(copy)
    dataset.assert_in(copy, ["p1"])


@pytest.fixture
def topic(program):
    """Parcels and a stored body, in a dataset with a topic."""
    dataset = Dataset(program, Local(program.folder / "data"))
    dataset.rows["lake"] = lake()
    dataset.push()
    return dataset


def consumed(copy):
    return {key for (key,) in copy.query("SELECT feature_id FROM consumed")}


def test_a_consumer_follows_values_and_filters(topic, copy):
    sink = [*topic.place.reading, "--sink", copy, "--layer=consumed", WEST]

    def assert_consumes(where, keys):
        options = [*sink, *(["--where", where] if where else [])]
        topic.program.run("consume", *options, "--until-end")
        assert consumed(copy) == keys, where
        topic.program.run("verify", *options)

    assert_consumes("size > 102", {"p3", "p4", "lake"})
    topic.rows |= {"p0": parcel(0, size=200), "p3": parcel(3, size=None), "lake": lake() | {"size": 1}}
    topic.push()
    assert_consumes("size > 102", {"p0", "p4"})
    assert_consumes("size <= 102", {"p1", "p2", "lake"})
    assert_consumes(None, {"p0", "p1", "p2", "p3", "p4", "lake"})
    assert_consumes("name LIKE 'L%'", {"lake"})


def test_verify_finds_and_repairs_what_a_filter_chooses(topic, copy):
    options = [*topic.place.reading, "--sink", copy, "--layer=consumed", WEST, "--where=size > 102"]
    topic.program.run("consume", *options, "--until-end")
    copy.execute("DELETE FROM consumed WHERE feature_id IN ('p3', 'lake')")
    topic.program.run("verify", *options, code=1)
    topic.program.run("verify", *options, "--repair")
    assert consumed(copy) == {"p3", "p4", "lake"}


def test_a_consumer_of_a_dataset_refuses_a_bad_filter(topic, file):
    consume = ["consume", *topic.place.reading, "--sink", file, "--layer=consumed", WEST, "--until-end"]
    topic.program.run(*consume, "--where=size > 102")
    for where, word in [("sise > 102", "sise"), ("size = 'large'", "size")]:
        topic.program.run(*consume, "--where", where, code=(1, 2)).says(word)
        assert consumed(file) == {"p3", "p4", "lake"}


def test_a_stream_is_filtered_without_a_schema(program, file):
    stream = Dataset(program, Local(program.folder / "data"))
    stream.rows |= {"p3": parcel(3, size="103"), "p2": {"geom": parcel(2)["geom"]}, "lake": lake()}
    program.run("publish", stream.write(), *stream.place.writing, "--inline-limit=2048")
    program.run("consume", *stream.place.reading, "--sink", file, "--layer=consumed", WEST, "--until-end", "--where=size > 101")
    assert consumed(file) == {"p3", "p4", "lake"}
