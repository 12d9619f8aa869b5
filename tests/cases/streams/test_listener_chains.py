"""Our own sink and an SDK of CloudEvents send to `publish --listen`."""

from datetime import UTC, datetime
from pathlib import Path

import pytest
import shapely
from cloudevents.core.bindings.http import to_binary_event, to_structured_event
from cloudevents.core.v1.event import CloudEvent
from pyproj import Transformer

from listener import AWKWARD_IDS, EVERYWHERE, Stream, by_id, listening, padded, point, table_of
from program import Program
from regional import feature

pytestmark = pytest.mark.kafka

WEST, EAST = (0, 40, 8, 50), (10, 40, 14, 50)
SOURCE = "--to-crs=source"
NAMED = ["--version-property=version", "--event-id-property=event"]


@pytest.fixture
def second(program):
    """A program with a stream of its own."""
    Path("second").mkdir()
    return Stream(Program(program.folder / "second"))


def area_of(box):
    return f"--aoi={','.join(map(str, box))}"


@pytest.mark.parametrize("options", [[], ["--clip"]], ids=["whole", "clipped"])
def test_the_second_stream_equals_the_first_while_its_border_moves_out_and_back(program, second, options):
    first = Stream(program)
    shapes = {name: shapely.Point(1 + number / 10, 45) for number, name in enumerate(AWKWARD_IDS)}
    shapes |= {"eastern": shapely.Point(11, 45), "both": shapely.box(6, 44, 12, 46), "gone": shapely.Point(2, 44)}
    shapes["stored"] = shapely.box(5, 41, 9, 43).union(shapely.Point(5, 42).buffer(0.5, 7_000))
    shapes["moving"] = shapely.Point(3, 44)
    versions = dict.fromkeys(shapes, 5)

    def publish(*names):
        first.publish([feature(it, shapes[it], version=versions[it], event=f"ü %41+{versions[it]}") for it in names], *NAMED)

    def copy(box):
        program.run("consume", area_of(box), *options, f"--sink={listener.url}", f"--group={first.group}", "--until-end")
        table, area = table_of(second.program), shapely.box(*box)
        assert sorted(table) == sorted(name for name, shape in shapes.items() if shape.intersects(area))
        for name, row in table.items():
            found, source = shapely.geometry.shape(row["geometry"]), shapes[name]
            if options and not area.contains(source):
                # Clipping rounds to seven decimals.
                assert found.symmetric_difference(source.intersection(area)).area < 1e-6, name
            else:
                assert found.equals(source), name
            assert row["properties"] == {"version": versions[name], "event": f"ü %41+{versions[name]}"}

    with listening(second.program) as listener:
        publish(*shapes)
        copy(WEST)
        shapes["moving"] = shapely.Point(12, 44)
        versions |= {"moving": 6, "a+b": 6}
        publish("moving", "a+b")
        first.publish([feature("%41", shapely.Point(7, 41), version=4, event="late")], *NAMED)
        del shapes["gone"]
        program.run("publish", "--delete=gone", "--delete-version=6")
        for box in [WEST, EAST, WEST, (0, 40, 7, 50), WEST]:
            copy(box)
        listener.stop()
    assert any("body_key" in it for it in second.events())


def test_event_ids_of_256_bytes_pass_a_moved_border(program, second):
    first = Stream(program)
    source = by_id(point("ascii", 1, 45, event="e" * 256), point("umlauts", 1, 45, event="ü" * 128))
    first.publish(source.values(), "--event-id-property=event")
    with listening(second.program) as listener:
        for box in [WEST, EAST, WEST, EAST, WEST]:
            program.run("consume", area_of(box), f"--sink={listener.url}", f"--group={first.group}", "--until-end")
            assert table_of(second.program) == (source if box == WEST else {})


@pytest.mark.parametrize("size", [10, 300_000], ids=["inline", "stored"])
def test_a_projected_feature_keeps_its_crs_beside_others(program, second, size):
    first = Stream(program)
    bern = padded("bern", size, x=2_600_000, y=1_200_000)
    first.publish([bern], "--crs=EPSG:2056")
    first.publish([point("degrees", 7, 46)])
    with listening(second.program) as listener:
        program.run("consume", area_of(WEST), f"--sink={listener.url}", f"--group={first.group}", "--until-end", SOURCE)

    events = {it["feature_id"]: it for it in second.events()}
    position = Transformer.from_crs(2056, 4326, always_xy=True).transform(*bern["geometry"]["coordinates"])
    assert events["bern"]["crs"] == "EPSG:2056" and events["bern"]["bbox"] == pytest.approx(position * 2, abs=0.01)
    assert events["degrees"]["bbox"] == [7, 46, 7, 46]
    table = table_of(second.program, SOURCE)
    assert table == table_of(program, SOURCE) and table["bern"]["geometry"] == bern["geometry"]


def test_our_sink_sees_the_413_and_needs_the_token(program, second):
    first = Stream(program)
    first.publish([padded("large", 16_000_000), point("small")])
    second.program.env["GEOCLAIM_LISTEN_TOKEN"] = "hush4711"
    with listening(second.program, "--max-body=1MB") as listener:
        consume = ["consume", EVERYWHERE, f"--sink={listener.url}", f"--group={first.group}", "--until-end"]
        program.run(*consume, code=2).says("it answers 401")
        program.env["GEOCLAIM_SINK_HEADERS"] = "Authorization: Bearer hush4711"
        program.run(*consume, code=1)
    letters = first.records(f"{first.name}.dead-letters")
    assert {it.key() for it in letters} == {b"large"} and "it answers 413" in str(letters[0].headers())
    assert table_of(second.program) == by_id(point("small"))


def test_an_sdk_of_cloudevents_can_send(program):
    stream = Stream(program)
    time = datetime(2024, 5, 6, 7, 8, 9, 123_000, UTC)

    def send(kind, name, version, encode=to_binary_event):
        attributes = {"type": f"geoclaim.feature.{kind}", "source": "/survey", "specversion": "1.0", "subject": name}
        attributes |= {"id": f"ü %41+{version}", "time": time, "version": version}
        if kind == "upsert":
            attributes["datacontenttype"] = "application/geo+json"
        message = encode(CloudEvent(attributes, point(name) if kind == "upsert" else None))
        return listener.ask("POST", "/features", message.body, message.headers)

    with listening(program) as listener:
        for name in AWKWARD_IDS:
            send("upsert", name, 1).is_durable()
        send("deleted", AWKWARD_IDS[0], 2).is_durable()
        send("upsert", "structured", 1, to_structured_event).is_problem(415)

    events = [
        (it["feature_id"], it["event_id"], it["version"], datetime.fromisoformat(it["occurred_at"])) for it in stream.events()
    ]
    expected = [(name, "ü %41+1", 1, time) for name in AWKWARD_IDS] + [(AWKWARD_IDS[0], "ü %41+2", 2, time)]
    assert sorted(events) == sorted(expected)
    assert table_of(program) == by_id(*map(point, AWKWARD_IDS[1:]))
