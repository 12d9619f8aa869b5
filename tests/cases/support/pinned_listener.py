"""Sends requests to a listener, and describes what comes of them as the folder `listener` of a release does."""

import json
from pathlib import Path

from listener import listening

# The headers of an answer on which a caller acts.
HEADERS = ["allow", "content-type", "retry-after", "www-authenticate"]


def described(answer):
    """Of a problem's `detail`, only the type counts."""
    found = {"status": answer.status, "headers": {name: answer.headers[name] for name in HEADERS if name in answer.headers}}
    if answer.body:
        problem = json.loads(answer.body)
        found["problem"] = problem | {"detail": "TEXT" if problem["detail"].strip() else ""}
    return found


def without_chance(envelope, request):
    """Replaces what the listener makes up if a request does not name it."""
    names = {"event_id": "ce-id", "occurred_at": "ce-time"}
    return envelope | {name: "ANY" for name, header in names.items() if envelope[name] and header not in request["headers"]}


def exchanges(program, setup, requests):
    """Returns each request with its answer, and after a 204 with its envelope and with its stored body."""
    program.env |= setup.get("variables", {})
    for name, text in setup.get("files", {}).items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)

    with listening(program, "--local=feed", *setup["options"], seconds=None) as listener:
        answers = [listener.ask(it["method"], it["path"], it["body"].encode(), it["headers"]) for it in requests]
        listener.stop()
    found = [{"request": request, "answer": described(answer)} for request, answer in zip(requests, answers, strict=True)]

    # As texts, fractions keep their spelling.
    lines = program.run("inspect", "--local=feed", "--json").printed.splitlines()
    envelopes = [json.loads(line, parse_float=str) for line in lines]
    accepted = [it for it in found if it["answer"]["status"] == 204]
    assert len(accepted) == len(envelopes), (found, envelopes)
    for exchange, envelope in zip(accepted, envelopes, strict=True):
        exchange["envelope"] = without_chance(envelope, exchange["request"])
        if "body_key" in envelope:
            exchange["stored"] = Path("feed/bodies", envelope["body_key"]).read_text()
    return found
