"""What a router writes, reports and refuses."""

import json
import re
import socket

import pytest
import shapely

from counting_proxy import CountingProxy
from places import fetch
from program import PATIENCE, wait_until
from regional import PARTITIONS, RoutedTopic, deletion, upsert

pytestmark = pytest.mark.kafka

AREAS = {"west": shapely.box(0, 0, 5, 5), "east": shapely.box(5, 0, 10, 5)}
WEST, EAST, ELSEWHERE = shapely.Point(1, 1), shapely.Point(9, 1), shapely.Point(50, 50)


@pytest.fixture
def world(program):
    return RoutedTopic(program, AREAS).create()


def test_envelopes_arrive_unchanged_in_compressed_batches_and_need_no_body(world):
    inline = json.dumps(upsert("a", "1", WEST, later={"member": [1.50, "ü"]}, padding="x" * 100_000), indent=3).encode()
    stored = world.stored(upsert("b", "2", shapely.box(4, 1, 6, 2), later=True))
    # A router that asked for the body would not get it.
    (world.store / stored["body_key"]).unlink()
    claim = json.dumps(stored).encode()
    world.send_bytes("a", inline, headers=[("origin", b"survey")])
    world.send_bytes("b", claim)
    world.route()
    with CountingProxy(world.brokers) as proxy:
        world.brokers = proxy.address
        west, east = ({it.key(): (it.value(), it.headers()) for it in world.records(world.topic_of(area))} for area in AREAS)
    assert proxy.has_seen_zstd and proxy.bytes_out < len(inline) / 2
    assert west == {b"a": (inline, [("origin", b"survey")]), b"b": (claim, None)}
    assert east == {b"b": (claim, None)}


def test_each_departure_is_one_removal_with_its_version(world):
    world.send(upsert("a", "1", WEST, version=1))
    world.route()
    world.send(upsert("a", "3", EAST, version=3), upsert("a", "late", WEST, version=2), upsert("a", "4", EAST, version=4))
    world.send(deletion("a", "5", version=5), upsert("a", "6", ELSEWHERE, version=6), deletion("a", "7", version=7))
    world.route()
    west, east = ([(it["version"], it.get("deleted", False)) for it in world.envelopes(area)] for area in AREAS)
    assert west == [(1, False), (3, True)]
    assert east == [(3, False), (4, False), (5, True)]


def test_a_record_that_is_no_envelope_becomes_one_dead_letter(world):
    world.send_bytes("a", b"hello")
    world.send(upsert("a", "1", WEST))
    world.route(code=1)
    world.route()
    assert [it.value() for it in world.records(f"{world.name}.dead-letters")] == [b"hello"]
    assert [[it["event_id"] for it in world.envelopes(area)] for area in AREAS] == [["1"], []]


def test_status_and_a_metric_show_the_lag(world):
    world.route()
    world.send(*(upsert(f"f{it}", str(it), EAST) for it in range(7)))
    assert world.router_status("west") == {
        "source": world.name,
        "group": world.group,
        "area": "west",
        "lag": 7,
        "is_retired": False,
    }
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with world.program.start(*world.router(), "--metrics", address) as router:
        world.wait_for(router)

        def lags():
            metrics = fetch(f"http://{address}/metrics").decode()
            return re.findall(rf'^geoclaim_consumer_lag_records{{.*"{world.name}".*}} (\S+)$', metrics, re.MULTILINE)

        wait_until(lambda: lags() == ["0"] * PARTITIONS, 0.2)
    assert world.router_status("west")["lag"] == 0


def test_options_and_names_that_cannot_work_are_refused_before_a_topic_is_created(world):
    for option, words in [
        ("--clip", "cannot clip features in a router"),
        ("--where=height > 1", "cannot filter features in a router"),
        ("--emit=feature", "cannot emit features in a router"),
        ("--from-start", "cannot replay a topic in a router"),
    ]:
        world.route(option, code=2).says(words)
    for names, words in [(["west", "Zürich"], "only the letters"), (["a.b", "A_b"], "collides")]:
        world.areas = dict(zip(names, AREAS.values(), strict=True))
        world.route(code=2).says(names[1], words)
    with world.client() as client:
        assert not [it for it in client.list_topics(timeout=PATIENCE).topics if it.startswith(world.topic_of(""))]


def test_a_topic_with_foreign_records_is_refused(world):
    world.create_plain(world.topic_of("east"))
    world.send_bytes("a", json.dumps(upsert("a", "foreign", EAST)), topic=world.topic_of("east"))
    world.route(code=2).says(world.topic_of("east"), "records that no router of this store has written")
    assert [it["event_id"] for it in world.envelopes("east")] == ["foreign"]


def test_a_source_without_a_state_is_refused(program):
    world = RoutedTopic(program, AREAS)
    world.store.mkdir()
    world.create_plain(world.name)
    world.send(upsert("a", "1", WEST))
    world.route(code=2).says("keeps no state")


def test_a_regional_consumer_takes_the_routed_area_or_a_part_of_it(world):
    world.send(upsert("a", "1", WEST), upsert("b", "2", shapely.Point(4, 4)))
    world.route()
    assert world.copy_of("west") == {"a": "1", "b": "2"}
    assert world.copy_of("west", copy="part", shape=shapely.box(0, 0, 2, 2)) == {"a": "1"}
    world.consume("west", copy="wider", shape=shapely.box(0, 0, 5.1, 5), code=2).says("does not contain it", world.name)
