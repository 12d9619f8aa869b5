"""`publish` takes feeds of alerts and ships as their sources write them."""

import json
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest
import shapely

from copies import PostGis
from regional import RoutedTopic, feature


def alert(name, sent):
    return feature(name, shapely.Point(5, 45), sent=sent)


def copied(program, columns):
    """Updates a copy, and returns its rows."""
    program.run("consume", "--local=data", "--aoi=0,40,20,50", "--sink=copy.gpkg", "--until-end")
    with closing(sqlite3.connect("copy.gpkg")) as copy:
        return sorted(copy.execute(f"SELECT feature_id, {columns} FROM features"))


@pytest.mark.parametrize(
    ("version", "when", "expected"),
    [("seen", "seconds", 1767225900000), ("seq", "millis", 2), ("seconds", "seconds", 1767225900)],
)
def test_the_newer_position_wins_and_a_clock_that_jumps_costs_only_its_row(program, version, when, expected):
    ahead = int(time.time()) + 2 * 86_400
    Path("ships.csv").write_text(
        "id,seen,seconds,millis,seq,lon,lat\n"
        f"ferry,{time.strftime('%FT%TZ', time.gmtime(ahead))},{ahead},unknown,3.0,9.9,47.6\n"
        "ferry,2026-01-01T01:05:00+01:00,1767225900,1767225900000,2.0,9.5,47.6\n"
        "ferry,2026-01-01T00:01:00Z,1767225660,1767225660000,1.0,9.1,47.6\n"
    )
    run = program.run("publish", "ships.csv", "--local=data", "--version-property", version, "--time-property", when, code=1)
    run.says("1 rejected feature", "no Unix time" if version == "seq" else "more than a day ahead")
    assert copied(program, "version, occurred_at") == [("ferry", expected, "2026-01-01T00:05:00.000Z")]
    program.run("publish", "--local=data", "--delete=ferry", "--delete-version=2026-01-01T00:06:00Z", "--delete-time=1767225960")
    assert copied(program, "version") == []


def poll(program, alerts, *options, code=0):
    Path("alerts.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": alerts}))
    return program.run("publish", "alerts.geojson", "--local=data", "--delete-missing", "--report=json", *options, code=code)


def test_a_valid_empty_input_deletes_what_the_limit_allows(program):
    poll(program, [alert("flood", 1), alert("storm", 1)])
    poll(program, [], code=1).says("has no features", "--max-delete").answers("bad_input")
    poll(program, [], "--max-delete=1", code=1).says("lacks 2 of 2")
    for name, text in [("a.geojson", ""), ("a.geojsonl", "\n"), ("a.csv", ""), ("b.csv", "Sorry, try later"), ("a.json", "{}")]:
        Path(name).write_text(text)
        program.run("publish", name, "--local=data", "--delete-missing", "--max-delete=100%", code=(1, 2)).says(name)
    assert len(copied(program, "version")) == 2
    for deleted in [2, 0]:
        assert poll(program, [], "--max-delete=100%").reports[-1]["deleted"] == deleted
    assert copied(program, "version") == []


@pytest.mark.parametrize(
    "text",
    [
        '{"type" : "FeatureCollection", "features" : null}',
        '{"features":null,"type":"FeatureCollection"}\n',
        '[{"type":"FeatureCollection","features":null}]',
        '\x1e{"type":"FeatureCollection","features":null}\n',
    ],
)
def test_a_collection_whose_features_are_null_ends_the_last_alert(program, text):
    poll(program, [alert("flood", 1)])
    Path("none.geojson").write_text(text)
    publish = ["publish", "none.geojson", "--local=data", "--delete-missing"]

    program.run(*publish, code=1).says("has no features", "--max-delete")
    assert copied(program, "version") == [("flood", None)]

    program.run(*publish, "--max-delete=100%")
    assert copied(program, "version") == []


@pytest.mark.parametrize("options", [[], ["--as=body", "--id=index"]])
def test_a_collection_without_the_member_features_gets_a_hint_and_deletes_nothing(program, options):
    poll(program, [alert("flood", 1)])
    Path("none.geojson").write_text('{"type":"FeatureCollection"}')

    run = program.run("publish", "none.geojson", "--local=data", "--delete-missing", "--max-delete=100%", *options, code=1)

    run.says('write "features": []')
    assert copied(program, "version") == [("flood", None)]


@pytest.mark.parametrize("topic", ["local", pytest.param("plain", marks=pytest.mark.kafka)])
def test_the_first_ten_features_that_the_input_lacks_are_named(program, topic):
    if topic == "plain":
        world = RoutedTopic(program, {})
        world.store.mkdir()
        world.create_plain(world.name)
    else:
        program.env["GEOCLAIM_LOCAL"] = "data"
    others = [f"other-{number:02}" for number in range(12)]
    Path("others.geojsonl").write_text("".join(json.dumps(alert(name, 1)) + "\n" for name in others))
    Path("table.geojson").write_text(json.dumps(alert("own", 1)))
    program.run("publish", "others.geojsonl", "table.geojson")
    nightly = ["publish", "table.geojson", "--delete-missing", "--max-delete=12"]
    listed = ", ".join(others[:10]) + ", …"

    program.run(*nightly, "--dry-run").answers(f"would delete what the input lacks: {listed}")
    [report] = program.run(*nightly, "--dry-run", "--report=json").reports
    assert (report["deleted"], report["deleted_ids"]) == (12, others[:10])
    program.run(*nightly).says(f"deleted what the input lacks: {listed}")

    program.run("publish", "others.geojsonl", "--writer=files")
    [report] = program.run(*nightly, "--report=json", "--delete=other-00", "--delete=other-01").reports
    assert (report["deleted"], report["deleted_ids"]) == (12, others[2:])
    assert "the input lacks" not in program.run(*nightly).said


# Single rows, a bulk write of events, and a load from the state.
@pytest.mark.postgis
@pytest.mark.parametrize(("count", "options"), [(2, []), (300, []), (300, ["--from-state"])])
def test_postgis_stores_a_feature_without_the_nul_in_its_names_and_values(program, count, options):
    database = PostGis(has_extension=True)
    copy = ["--local=data", "--aoi=0,40,20,50", "--sink", database]
    for level in [1, 3]:
        padded = {"name": "Aare\0\0", "le\0vel": level, "day": "2026-01-01\0", "tags": {"a\0": ["\0b"]}, "path": "\\u0000"}
        poll(program, [alert(f"zone-{number}", 1) | {"properties": padded} for number in range(count)])

        run = program.run("consume", *copy, "--until-end", "--report=json", *options)

        run.says("NUL characters are left out")
        assert run.reports[-1]["omissions"]["nul_characters"] == count
        stored = {"name": "Aare", "level": level, "day": "2026-01-01", "tags": {"a": ["b"]}, "path": "\\u0000"}
        assert database.query("SELECT name, level, properties FROM features") == [("Aare", level, stored)] * count
        assert program.run("verify", *copy, "--report=json").reports[-1]["equal"] == count


LONG = "x" * 256


# For each poll: the events of the storm, how many of them are sent, and the event that a copy then has.
@pytest.mark.parametrize(
    ("polls", "options"),
    [
        ([([1], 1, 1), ([], 0, None), ([1], 1, 1), ([1], 0, 1), ([], 0, None), ([1], 1, 1)], ["--version-property=sent"]),
        ([([1, 2], 2, 2), ([], 0, None), ([2], 1, 2), ([1], 0, 2), ([], 0, None), ([1, 2], 2, 2), ([3], 1, 3)], []),
        ([([LONG], 1, LONG), ([], 0, None), ([LONG], 1, LONG), ([LONG], 0, LONG)], []),
    ],
    ids=["twice", "stale", "long"],
)
def test_a_row_that_was_missing_from_one_poll_comes_back_with_its_event_id(program, polls, options):
    for events, sent, current in polls:
        run = poll(program, [alert("storm", it) for it in events], "--event-id-property=sent", "--max-delete=1", *options)
        assert run.reports[-1]["published"] == sent
        assert dict(copied(program, "json_extract(properties, '$.sent')")).get("storm") == current


@pytest.mark.kafka
def test_a_plain_topic_warns_that_such_a_row_stays_deleted(program):
    topic = RoutedTopic(program, {})
    topic.create_plain(topic.name)
    topic.store.mkdir()
    topic.publish([alert("storm", 1)], "--delete-missing", "--event-id-property=sent").says("returns with its old event id")


@pytest.mark.kafka
def test_the_advice_after_a_mistyped_option_publishes_the_skipped_records(program):
    topic = RoutedTopic(program, {})
    source = f"{topic.name}-source"
    topic.create_plain(source)
    for name in ["flood", "storm"]:
        topic.send_bytes(name, json.dumps(alert(name, "2026-05-01T10:00:00Z")), source)
    command = ["publish", "--from", source, "--create-topic", "--partitions=1", "--until-end"]
    run = program.run(*command, "--time-property=time", "--quiet", code=1).says("were skipped")
    assert run.said.count("correct the name") == 2
    assert run.said.count("\nhint: this group does not read skipped records again") == run.said.count("--from-group") == 1
    program.run(*command, "--time-property=sent").says("no new features", "--from-group")
    program.run(*command, "--time-property=sent", "--from-group", source)
    assert sorted(it.key() for it in topic.records(topic.name)) == [b"flood", b"storm"]
