"""The commands and the producer in Node of the guide to `publish --listen`."""

import json
from pathlib import Path

import pytest
import shapely

from guides import MANUAL, ROOT, blocks, shell
from listener import AWKWARD_IDS, by_id, listening, padded, point, producing, table_of
from nginx import free_port
from program import wait_until
from web_service import web_service

pytestmark = pytest.mark.program("node")

GUIDE = "guides/http-producer.md"
# `fetch` refuses the ports of some other protocols, of which this is the highest.
LAST_BLOCKED_PORT = 10_080


def port_for_fetch():
    return wait_until(lambda: (port := free_port()) > LAST_BLOCKED_PORT and port, 0)


def produce(program, lines, *urls, code=0):
    with producing(program, *urls) as producer:
        for line in lines:
            producer.send(json.dumps(line).encode())
        producer.writer.submit(producer.run.process.stdin.close)
        return producer.run.end(code)


@pytest.mark.program("curl")
def test_the_commands_of_the_guide_give_a_stream_with_chur_and_chile(program):
    Path("examples").symlink_to(MANUAL / "examples")
    commands = "".join(blocks(GUIDE, "sh")).replace("8080", str(port_for_fetch()))
    assert "\nchur\nbern\n" in shell(program, f"trap 'kill $(jobs -p) || true' EXIT\n{commands}")

    sample = json.loads((ROOT / "cli/sample/features.geojson").read_bytes())["features"]
    chile = [it for it in sample if shapely.geometry.shape(it["geometry"]).intersects(shapely.box(-72, -35, -70, -32))]
    assert chile and table_of(program, "--local=feed") == by_id(point("chur", 9.53, 46.85), *chile)
    assert len(json.loads(Path("feed.geojson").read_bytes())["features"]) == len(chile) + 1


def test_the_producer_sends_any_id_with_its_token_and_gives_up_a_refused_line(program):
    program.env["GEOCLAIM_LISTEN_TOKEN"] = "hush4711"
    source = [*map(point, AWKWARD_IDS), padded("stored", 500_000)]
    refused = [point("latitude", y=91), padded("large", 8_000_000), {"type": "Feature"}]
    with listening(program, "--local=feed", "--max-body=1MB") as listener:
        run = produce(program, [*refused, *source, {"id": "..", "deleted": True}], listener.url, code=1)
    assert run.says(": 422: ", ": 413: ", "without an id").printed == "".join(f"{it['id']}\n" for it in [*source, point("..")])
    assert table_of(program, "--local=feed") == by_id(*(it for it in source if it["id"] != ".."))


def test_the_producer_repeats_an_event_under_its_id_at_each_address_in_turn(program):
    answers = [408, None, 503, 204, 204]
    with web_service() as service:
        service.answer = lambda _: answers.pop(0)
        produce(program, [point("a", step=1), point("a", step=2)], f"{service.url}/1", f"{service.url}/2")
    assert [it.path[-1] for it in service.requests] == list("12122")
    *repeated, later = (it.event.get_id() for it in service.requests)
    assert len(set(repeated)) == 1 and later not in repeated
