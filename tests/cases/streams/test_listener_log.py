"""`publish --listen`: what its log says about its topic and its events."""

import json
import time

import pytest

from listener import BrokerLine, StoreLine, Stream, listening, padded, point, table_of
from program import wait_until

JSON = "--log-format=json"


def logged(listener, level="WARN"):
    """Returns the fields of the whole lines of that level."""
    lines = map(json.loads, listener.run.output(1).split("\n")[:-1])
    return [line["fields"] for line in lines if line["level"] == level]


def refusals(listener, status, outcome):
    """Returns the number of the refusals that have a warning, or that a summary counts."""
    return sum(it["requests"] if it.get("outcome") == outcome else it.get("status") == status for it in logged(listener))


@pytest.mark.kafka
@pytest.mark.parametrize("options", [[], ["--create-topic"]], ids=["plain", "create_topic"])
def test_a_listener_warns_of_a_topic_without_a_state_until_the_remedy_is_taken(program, options):
    stream = Stream(program)
    stream.create_plain(f"{stream.name}-plain")
    program.env["GEOCLAIM_TOPIC"] = f"{stream.name}-plain"
    with listening(program, *options) as listener:
        said = listener.run.output(1)
        listener.put(point("a")).is_durable()
    assert all(it in said for it in ["warning", "keeps no state", "geoclaim snapshot", "restart"]), said

    program.run("snapshot")
    with listening(program, *options) as listener:
        assert "state" not in listener.stop().said


@pytest.mark.kafka
@pytest.mark.parametrize("stops", [False, True], ids=["running", "stopping"])
def test_each_failed_event_is_logged_or_counted_although_its_caller_has_left(program, stops):
    Stream(program, has_bucket=True)
    with StoreLine(program) as store, listening(store.program, JSON, seconds=4) as listener, store.away("still"):
        calls = [listener.begin(padded(f"f{number}", 300_000), {"ce-id": "left"}) for number in range(14)]
        wait_until(lambda: store.missed_bodies >= len(calls) or any(call.has_news() for call in calls))
        for call in calls:
            call.close()

        if stops:
            listener.stop()
        else:
            wait_until(lambda: refusals(listener, 503, "failed") >= len(calls))
        assert refusals(listener, 503, "failed") == len(calls)
        first = next(it for it in logged(listener) if "status" in it)
        assert first["feature_id"].startswith("f") and first["event_id"] == "left" and "stored" in first["message"]


@pytest.mark.kafka
def test_an_event_whose_caller_leaves_a_full_listener_is_logged_and_never_published(program):
    stream = Stream(program)
    with BrokerLine(stream.brokers) as broker, listening(program, broker.option, JSON, "--memory-budget=1MiB") as listener:
        left = []
        with broker.delaying():
            # The queue of the feed has room for about 35 of them.
            for number in range(300):
                call = listener.begin(padded(f"f{number}", 240_000))
                time.sleep(0.03)
                call.close()
                if left := [it["feature_id"] for it in logged(listener) if "has left" in it["message"]]:
                    break
        listener.put(point("last")).is_durable()
        listener.stop()

    table = table_of(program)
    assert left and len(table) > 1 and not table.keys() & left


def test_a_flood_of_refusals_is_counted_in_few_lines(program):
    with listening(program, "--local=feed", JSON) as listener:
        start, call = time.monotonic(), listener.connect()
        for _ in range(500):
            call.begin("GET", "/", {}).answer().is_problem(404)
        periods = (time.monotonic() - start) // 4 + 2

        wait_until(lambda: refusals(listener, 404, "rejected") == 500)
        assert len(logged(listener)) <= 11 * periods


def test_verbose_logs_each_accepted_event_with_its_ids(program):
    with listening(program, "--local=feed", JSON, "-v") as listener:
        listener.put(point("a"), {"ce-id": "first"}).is_durable()
        listener.put(padded("b", 300_000)).is_durable()
        listener.delete("a", {"ce-id": "third"}).is_durable()
        first, second, third = [(it["feature_id"], it["event_id"]) for it in logged(listener, "INFO") if "event_id" in it]
    assert (first, third) == (("a", "first"), ("a", "third"))
    assert second[0] == "b" and second[1].strip("0")

    with listening(program, "--local=feed") as listener:
        listener.put(point("quiet")).is_durable()
        assert "quiet" not in listener.stop().said
