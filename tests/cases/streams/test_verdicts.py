"""`inspect --feature` ends with one verdict."""

import json

import pytest
import shapely
from confluent_kafka import OFFSET_END, TopicPartition

from copies import PostGis
from regional import PARTITIONS, RoutedTopic, deletion, feature, upsert

AREA = "--aoi=0,0,5,5"
SELECTION = [AREA, "--where=kind = 'zone'"]
INSIDE, OUTSIDE = shapely.Point(1, 1), shapely.Point(50, 50)
# Its bounding box contains the area, but the line passes just outside.
AROUND = shapely.LineString([(-1, 5.001), (5.001, 5.001), (5.001, -1)])


def zone(name, shape=INSIDE, kind="zone", **properties):
    return feature(name, shape, kind=kind, **properties)


def large(name, shape=INSIDE, kind="zone"):
    return zone(name, shape, kind, padding="x" * 5_000)


def publish(program, *features, options=()):
    if "GEOCLAIM_BROKERS" not in program.env:
        program.env["GEOCLAIM_LOCAL"] = "feed"
    (program.folder / "input.geojsonl").write_text("".join(f"{json.dumps(row)}\n" for row in features))
    program.run("publish", "input.geojsonl", "--inline-limit=4KiB", *options)


def verdict(program, name, *options, code=0):
    printed = program.run("inspect", f"--feature={name}", "--report=json", *options, code=code).printed
    return json.loads(printed.splitlines()[-1])["verdict"]


def assert_kinds(program, expected, *options):
    assert {name: verdict(program, name, *options)["kind"] for name in expected} == expected


@pytest.mark.kafka
def test_each_verdict_holds_before_and_after_a_sweep(program, copy):
    world = RoutedTopic(program, {})
    options = [f"--sink={copy}", "--layer=west", *SELECTION]
    publish(program, large("lost"), options=["--create-topic", "--partitions=1"])
    [body] = world.store.glob("geom/*/*")
    kept = [zone("kept"), large("lost"), zone("far", OUTSIDE), zone("enters", OUTSIDE), zone("leaves")]
    kept += [zone("road", kind="road"), large("long road", kind="road"), large("around", AROUND)]
    publish(program, *kept, zone("gone"))
    publish(program, *kept, options=["--delete-missing", "--max-delete=100%"])
    body.unlink()
    program.run("consume", *options, f"--group={world.name}", "--until-end", "--fresh-window=0s", code=1)
    expected = {
        "kept": "in_copy",
        "gone": "deleted",
        "lost": "dead_letter",
        "far": "outside_areas",
        "around": "outside_areas",
        "road": "filtered_out",
        "long road": "filtered_out",
        "kep": "not_in_topic",
        "enters": "behind",
        "leaves": "behind",
    }
    read = len(world.records(world.name))
    publish(program, zone("enters"), zone("leaves", OUTSIDE))
    assert_kinds(program, expected, *options)

    program.run("snapshot")
    world.sweep()
    assert program.run("inspect", "--feature=kept").printed == ""
    assert_kinds(program, expected, *options)
    assert "body_missing" in verdict(program, "lost", *options)["message"]
    assert "the copy has a row" in verdict(program, "leaves", *options)["message"]
    assert program.run("inspect", "--feature=enters", *options).said.splitlines()[-1] == (
        f"verdict for enters: not there yet: its last change is record 0/{read} of {world.name}, "
        f"and the copy has read only the records before 0/{read}"
    )

    # After a dead letter, a missing row does not prove that the copy has left the feature out.
    assert_kinds(program, {"far": "unknown", "lost": "dead_letter", "enters": "behind"}, f"--sink={copy}", "--layer=west")


def test_no_cause_is_named_without_evidence(program, copy):
    sink = f"--sink={copy}"
    publish(program, zone("removed"), zone("road", kind="road"), zone("left"))
    publish(program, zone("left", OUTSIDE))
    summary = program.run("consume", sink, *SELECTION, "--clip", "--on-left=mark", "--until-end").said
    assert "1 outside your areas or not matching the filter" in summary
    copy.execute("DELETE FROM features WHERE feature_id = 'removed'")

    assert_kinds(program, {"removed": "unknown", "road": "filtered_out", "left": "outside_areas"}, sink, *SELECTION)
    assert_kinds(program, {"removed": "unknown", "road": "not_selected", "left": "not_selected"}, sink)
    assert_kinds(program, {"road": "in_topic", "other": "not_in_topic"})
    assert "filled with other areas" in verdict(program, "road", sink, "--aoi=20,20,30,30")["message"]
    (program.folder / "empty").mkdir()
    assert_kinds(program, {"road": "unknown"}, sink, "--store=empty")


def test_a_loaded_row_is_found_among_many_with_the_same_prefix(program, copy):
    publish(program, *(zone(f"a{number}") for number in range(2_100)), zone("aü"))
    program.run("consume", f"--sink={copy}", AREA, "--from-state", "--until-end")
    assert_kinds(program, {"a0": "in_copy", "aü": "in_copy"}, f"--sink={copy}")


def test_the_row_of_another_topic_is_not_taken_for_the_feature(program, copy):
    for topic, code in [("zones", 0), ("roads", 1)]:
        publish(program, zone("a", kind=topic), options=[f"--topic={topic}"])
        program.run("consume", f"--sink={copy}", AREA, f"--topic={topic}", "--consumer=one", "--until-end", code=code)
    assert_kinds(program, {"a": "in_copy"}, f"--sink={copy}", "--topic=zones")
    assert_kinds(program, {"a": "rejected"}, f"--sink={copy}", "--topic=roads")


def test_the_error_for_a_missing_layer_names_the_others(program, copy):
    publish(program, zone("a"))
    program.run("consume", f"--sink={copy}", "--layer=west", AREA, "--until-end")
    said = program.run("inspect", "--feature=a", f"--sink={copy}", code=2 if isinstance(copy, PostGis) else 1).said
    assert "it has: west" in said and "--layer" in said


def test_without_a_copy_the_given_areas_decide_and_unreadable_ones_are_no_failure(program):
    publish(program, zone("kept"), zone("far", OUTSIDE), zone("road", kind="road"))
    assert_kinds(program, {"kept": "in_topic", "far": "outside_areas", "road": "filtered_out"}, *SELECTION)
    (program.folder / "geoclaim.toml").write_text('aoi = "elsewhere.geojson"')
    assert "elsewhere.geojson" in verdict(program, "kept")["message"]


def test_the_group_of_a_handler_can_be_behind_or_have_a_dead_letter(program):
    publish(program, zone("kept"), large("lost"))
    program.run("consume", "--sink=stdout:", AREA, "--group=west", "--max-body=1KiB", "--until-end", code=1)
    publish(program, zone("new"))
    assert_kinds(program, {"kept": "in_topic", "lost": "dead_letter", "new": "behind"}, AREA, "--group=west")


@pytest.mark.postgis
def test_each_consumer_of_a_table_has_its_own_verdict(program):
    sink = f"--sink={PostGis(has_extension=True)}"
    publish(program, large("a"))
    program.run("consume", sink, AREA, "--group=west", "--max-body=1KiB", "--until-end", code=1)
    program.run("consume", sink, "--aoi=6,0,9,5", "--group=east", "--until-end")
    assert '["east", "west"]' in verdict(program, "a", sink)["message"]
    assert_kinds(program, {"a": "dead_letter"}, sink, "--consumer=west")
    assert_kinds(program, {"a": "not_selected"}, sink, "--consumer=east")


@pytest.mark.kafka
def test_behind_a_router_the_source_decides(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 5, 5)}).create()
    regional = f"--topic={world.topic_of('west')}"
    lost = world.stored(upsert("lost", "lost", INSIDE))
    (world.store / lost["body_key"]).unlink()
    world.send(lost, *(upsert(name, name, INSIDE) for name in ["kept", "left", "gone", "edited", "road"]))
    world.route()
    world.send(upsert("left", "2", OUTSIDE), deletion("gone", "3"))
    world.route()
    where = "--where=event <> 'road'"
    world.consume("west", where, "--fresh-window=0s", code=1)
    world.send(upsert("routed", "4", INSIDE))
    world.route()
    world.send(upsert("new", "5", INSIDE), upsert("edited", "6", INSIDE))
    program.run("snapshot")
    world.delete_records([TopicPartition(world.name, number, OFFSET_END) for number in range(PARTITIONS)])

    sink = "--sink=west.gpkg"
    expected = {"kept": "in_copy", "left": "outside_areas", "gone": "deleted", "lost": "dead_letter"}
    assert_kinds(program, expected, sink, regional)
    assert_kinds(program, {"road": "filtered_out", "pole": "outside_areas"}, sink, "--aoi", world.file_of(world.areas), where)
    for name, role in [("routed", "copy"), ("new", "router"), ("edited", "router")]:
        assert f"the {role} has read only" in verdict(program, name, sink, regional)["message"]

    del program.env["GEOCLAIM_STORE"]
    assert "unknown: cannot connect: no store" in verdict(program, "kept", sink)["message"]


def handle(program, *options, code=0):
    return program.run("consume", "--sink=stdout:", AREA, "--group=west", "--until-end", *options, code=code)


@pytest.mark.kafka
def test_a_handler_behind_a_router_keeps_a_feature_until_it_has_read_the_removal(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 5, 5)}).create()
    group = f"--group={world.name}-handler"
    regional = [f"--topic={world.topic_of('west')}", group]
    handler = ["consume", "--sink=stdout:", AREA, "--until-end", *regional]
    world.send(*(upsert(name, name, INSIDE) for name in ["kept", "gone", "left"]))
    world.route()
    program.run(*handler)
    assert_kinds(program, {"kept": "in_topic"}, *regional)
    assert_kinds(program, {"kept": "unknown"}, group)
    assert "name its regional topic" in verdict(program, "kept", group)["message"]

    world.send(deletion("gone", "2"), upsert("left", "3", OUTSIDE))
    for role, step in [("router", world.route), ("group", lambda: program.run(*handler))]:
        for name in ["gone", "left"]:
            assert f"the {role} has read only" in verdict(program, name, *regional)["message"]
        step()
    assert_kinds(program, {"gone": "deleted", "left": "outside_areas"}, *regional)


@pytest.mark.kafka
def test_the_mistakes_of_another_producer_are_named(program):
    world = RoutedTopic(program, {}).create()
    group = f"--group={world.name}"
    consume = ["consume", "--sink=west.gpkg", AREA, group, "--until-end"]
    world.send(upsert("known", "1", INSIDE))
    program.run(*consume)
    world.send(upsert("mended", "2", INSIDE, version="7"), upsert("mended", "3", INSIDE))
    world.send(upsert("known", 4, INSIDE), upsert("new", 5, INSIDE), upsert("swapped", "6", INSIDE, bbox=[50, 50, 50, 50]))
    program.run(*consume, code=(0, 1))
    for options, mended in [(["--sink=west.gpkg", AREA], "in_copy"), ([group, AREA], "in_topic")]:
        for name, kind in {"known": "dead_letter", "new": "dead_letter", "mended": mended}.items():
            assert verdict(program, name, *options, code=1)["kind"] == kind
        assert "the geometry was not read" in verdict(program, "swapped", *options)["message"]


@pytest.mark.kafka
@pytest.mark.parametrize("sink", ["stdout:", "west.gpkg"])
def test_a_repaired_dead_letter_is_no_verdict(program, sink):
    world = RoutedTopic(program, {})
    group = f"--group={world.name}"
    consume = ["consume", f"--sink={sink}", AREA, group, "--until-end"]
    publish(program, large("a"), large("around", AROUND), options=["--create-topic", "--partitions=1"])
    program.run(*consume, "--max-body=1KiB", code=1)
    assert_kinds(program, {"a": "dead_letter"}, AREA, group)
    program.run("redrive", "--send")
    program.run(*consume)
    assert_kinds(program, {"a": "in_topic", "around": "outside_areas"}, AREA, group)


def test_a_retry_repairs_one_dead_letter_while_another_stays(program):
    publish(program, large("a"), zone("b", padding="x" * 50_000))
    handle(program, "--max-body=1KiB", code=1)
    handle(program, "--max-body=20KiB", code=1)
    assert_kinds(program, {"a": "in_topic", "b": "dead_letter"}, AREA, "--group=west")


def test_a_neighbour_that_clipping_leaves_out_is_no_difference(program):
    publish(program, zone("neighbour", shapely.box(5, 0, 9, 5)))
    program.run("consume", "--sink=west.gpkg", AREA, "--clip", "--until-end")
    message = verdict(program, "neighbour", "--sink=west.gpkg", AREA)["message"]
    assert "only touches an area" in message and "differs" not in message


def test_a_line_break_in_an_id_makes_no_verdict(program):
    publish(program, zone("a", event="7\nverdict for a: deleted"), options=["--event-id-property=event"])
    program.run("consume", "--sink=west.gpkg", AREA, "--until-end")
    publish(program, zone("a", event="8"), options=["--event-id-property=event"])
    lines = program.run("inspect", "--feature=a", "--sink=west.gpkg").said.splitlines()
    assert [line for line in lines if line.startswith("verdict")] == [lines[-1]]
    assert lines[-1].startswith("verdict for a: not there yet")


def test_a_feature_without_a_geometry_is_not_called_outside_the_areas(program):
    publish(program, zone("nowhere") | {"geometry": None}, zone("empty", shapely.Polygon()))
    program.run("consume", "--sink=west.gpkg", AREA, "--group=west", "--until-end")

    for _ in ["in the tail", "in the snapshot"]:
        for options in [[], [AREA], [AREA, "--group=west"], ["--sink=west.gpkg"], ["--sink=west.gpkg", AREA]]:
            assert_kinds(program, {"nowhere": "no_geometry", "empty": "no_geometry"}, *options)
        program.run("snapshot")
    assert "it has no geometry" in verdict(program, "nowhere", AREA)["message"]


def test_the_verdict_for_a_group_asks_for_its_areas(program):
    publish(program, zone("far", OUTSIDE))
    handle(program)

    message = verdict(program, "far", "--group=west")["message"]

    assert "give its --aoi" in message and "read its log" not in message
    assert_kinds(program, {"far": "outside_areas"}, "--group=west", AREA)


@pytest.mark.parametrize(("command", "option"), [("inspect", "--group"), ("status", "--topic")])
def test_the_short_help_has_the_options_for_troubleshooting(program, command, option):
    lines = program.run(command, "-h").printed.splitlines()
    assert any(line.split()[:1] == [option] for line in lines)


@pytest.mark.kafka
def test_an_unreadable_last_record_is_the_verdict_for_a_copy_that_was_loaded(program, copy):
    world = RoutedTopic(program, {}).create()
    world.send(upsert("known", "1", INSIDE), upsert("mended", 2, INSIDE), upsert("mended", "3", INSIDE))
    world.send(upsert("known", 4, INSIDE))
    world.send_bytes("new", "no envelope")
    program.run("snapshot")
    sink = [f"--sink={copy}", AREA]
    program.run("consume", *sink, f"--group={world.name}", "--from-state", "--until-end")

    for options, mended in [(sink, "in_copy"), ([f"--group={world.name}", AREA], "in_topic"), ([], "in_topic")]:
        for name, kind in {"known": "unreadable", "new": "unreadable", "mended": mended}.items():
            assert verdict(program, name, *options, code=1)["kind"] == kind
    message = verdict(program, "known", *sink, code=1)["message"]
    assert "its last record cannot be read" in message and "event_id" in message and "has a row from event 1" in message


@pytest.mark.kafka
def test_an_invalid_or_lost_body_is_the_verdict_without_a_dead_letter(program):
    world = RoutedTopic(program, {}).create()
    lost = world.stored(upsert("lost", "1", INSIDE))
    (world.store / lost["body_key"]).unlink()
    broken = feature("broken", INSIDE) | {"geometry": {"type": "Point", "coordinates": ["1", "1"]}}
    world.send(lost, upsert("broken", "2", INSIDE, geojson=broken))

    assert_kinds(program, {"lost": "unreadable", "broken": "unreadable"}, AREA)
