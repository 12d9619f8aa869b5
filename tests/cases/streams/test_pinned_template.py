"""A follower and its regions continue the template that a release has followed: see `tests/compatibility`.

The release has withheld the keepers of the stations, and has held back the deletion of all stations but the first.
"""

import json
from datetime import datetime

import pytest

from copies import GeoPackage, PostGis
from followed_table import Zones, features_of, spelled, spot
from pinned import FIXTURES, restore, unpack
from pinned_kafka import PinnedBroker
from pinned_template import (
    TABLES,
    copy_options,
    fill,
    following_tables,
    kafka_variables,
    local_variables,
    publish_edit,
    template_of,
    unread_lines,
)

pytestmark = [pytest.mark.postgis, pytest.mark.parametrize("commit", ["c741a407"])]

LOCAL = "template-local"
KAFKA = "template"


def on_kafka(*values, id):
    return pytest.param(KAFKA, *values, id=id, marks=[pytest.mark.kafka, pytest.mark.xdist_group("pinned-template")])


each_place = pytest.mark.parametrize("place", [pytest.param(LOCAL, id="local"), on_kafka(id="kafka")], indirect=True)
each_copy = pytest.mark.parametrize(
    ("place", "sink"),
    [pytest.param(LOCAL, "gpkg", id="local-gpkg"), on_kafka("gpkg", id="kafka-gpkg"), on_kafka("postgis", id="kafka-postgis")],
    indirect=["place"],
)


@pytest.fixture
def place(request, program, commit):
    """Restores the topics, in a local directory unless the test asks for Kafka."""
    name = getattr(request, "param", LOCAL)
    unpack(name, release=FIXTURES / commit)
    if name == LOCAL:
        program.env |= local_variables(commit)
        yield name
    else:
        with PinnedBroker(FIXTURES / commit / "template.jsonl") as broker:
            program.env |= kafka_variables(commit, broker.address)
            yield name


@pytest.fixture
def source(commit):
    return Zones((FIXTURES / commit / "template-source.sql").read_text("utf-8"))


def confirm_deletions(program, commit):
    program.run("writer", "--topic", template_of(commit).format(table="stations"), "--confirm-deletions")


def changes_of(lines):
    return sorted((line["table"], line["id"], line.get("geoclaim", "upsert")) for line in lines)


def comparable(name, value):
    """The copies spell times in their own ways, and a GeoPackage has JSON as text."""
    if isinstance(value, str) and name in ("uses", "owner"):
        return json.loads(value)
    return datetime.fromisoformat(value) if value and name == "seen" else value


def assert_equals_source(copy, source, table):
    near = "ST_Intersects(geom, ST_MakeEnvelope(0, 0, 4, 4, 4326))"
    expected = features_of(source, f"SELECT id, to_jsonb(t) - 'geom' - 'keeper', geom FROM {table} t WHERE {near}")
    rows = copy.read(table).by("feature_id")

    assert rows.keys() == expected.keys()
    for key, (values, geometry) in expected.items():
        assert spelled(rows[key]["geom"]) == geometry
        for name, value in values.items():
            assert comparable(name, rows[key][name]) == comparable(name, value), f"{name} of {table} {key}"


@each_place
def test_a_follower_of_the_template_sends_only_the_edits_since_the_release(program, commit, place, source):
    source.execute("DELETE FROM zones WHERE id = 5")

    with following_tables(program, source) as follower:
        publish_edit(follower, source, f"UPDATE zones SET geom = {spot(2, 1)} WHERE id = 4")
        follower.stop(code=1)

    assert changes_of(unread_lines(program, commit)) == [("zones", "4", "upsert"), ("zones", "5", "deleted")]


@each_place
def test_the_withheld_column_and_a_new_one_stay_private_without_an_option(program, commit, place, source):
    source.execute("ALTER TABLE stations ADD phone text DEFAULT '555-0100'; UPDATE stations SET name = 'Dam'")

    with following_tables(program, source) as follower:
        follower.stop(code=1)

    assert [line["properties"] for line in unread_lines(program, commit)] == [{"id": 1, "name": "Dam"}]


def test_the_topic_of_a_table_refuses_another_writer(program, commit, place, source):
    topic = template_of(commit).format(table="zones")

    refused = program.run("publish", source, "--input-layer=stations", "--delete-missing", "--topic", topic, code=2)

    refused.says("public.zones")


def test_a_confirmation_covers_the_deletions_that_the_release_has_held_back(program, commit, place, source):
    confirm_deletions(program, commit)

    with following_tables(program, source) as follower:
        follower.stop()

    assert changes_of(unread_lines(program, commit)) == [("stations", key, "deleted") for key in "234"]


@each_copy
def test_a_copy_continues_to_the_source_and_keeps_the_values_of_its_region(program, commit, place, sink, source):
    copy = restore(place, GeoPackage("copy.gpkg") if sink == "gpkg" else PostGis(), release=FIXTURES / commit)
    before = {table: copy.read(table) for table in TABLES}
    source.execute(f"""UPDATE zones SET price = 7.5, closed = '2025-01-02' WHERE id = 1; UPDATE stations SET name = 'Dam';
        INSERT INTO zones (id, geom) VALUES (6, {spot(2, 3)})""")
    confirm_deletions(program, commit)
    with following_tables(program, source) as follower:
        follower.stop()

    fill(program, commit, copy)

    for table in TABLES:
        assert_equals_source(copy, source, table)
        assert copy.read(table).columns == before[table].columns
    assert copy.read("zones").values("note") == {1: "Note 1", 3: "Note 3", 5: "Note 5", 6: None}
    assert copy.read("stations").values("note") == {1: "Note 1"}
    program.run("verify", *copy_options(commit, copy))
