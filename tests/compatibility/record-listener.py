"""Records how the listener in TEST_PROGRAM answers, and what it publishes: record-listener.py FOLDER. See README.md."""

import contextlib
import hashlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from listener import padded, point
from pinned_listener import exchanges
from program import Program

Request = dict[str, Any]

TOKEN = "pinned-token"
PATIENT = "--listen-timeout=300s"
IMPATIENT = "--listen-timeout=3s"
SMALL = "--inline-limit=2KiB"
GEOJSON = {"Content-Type": "application/geo+json"}


def ask(method: str, path: str, body: Any = "", headers: dict[str, str] | None = None) -> Request:
    text = body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)
    return {"method": method, "path": path, "headers": headers or {}, "body": text}


def put(name: str, headers: dict[str, str] | None = None) -> Request:
    return ask("PUT", f"/features/{name}", point(name), headers)


def post(kind: str, subject: str, body: Any = "", headers: dict[str, str] | None = None) -> Request:
    event = {"ce-specversion": "1.0", "ce-source": "/survey", "ce-type": f"geoclaim.feature.{kind}", "ce-subject": subject}
    return ask("POST", "/features", body, event | (headers or {}))


def accepted() -> list[Request]:
    nameless = (
        '{"type": "Feature", "properties": {"height": 1.0e3}, "geometry": {"type": "Point", "coordinates": [7.450, 46.95]}}'
    )
    projected = point("mast", 780000, 110000) | {"crs": {"type": "name", "properties": {"name": "EPSG:3857"}}}
    dated = {"ce-version": "1099511627776", "ce-time": "2024-05-06T09:08:09.123+02:00"}
    types = ["application/json; charset=utf-8", "application/geo+json", "application/x-www-form-urlencoded"]
    return [
        put("oak"),
        # A repeat is accepted again.
        *[put("oak", {"ce-id": "survey-1"})] * 2,
        *(put("oak", {"Content-Type": it}) for it in types),
        put("oak", {"Content-Encoding": "identity", "Host": "localhost"}),
        ask("PUT", "/features/bern", nameless, {"ce-id": "survey-2"}),
        ask("PUT", "/features/7", point(7)),
        ask("PUT", "/features/Z%C3%BCrich%20+%2541%3F", point("Zürich +%41?"), {"ce-id": "Z%C3%BCrich%201"}),
        ask("PUT", "/features/way/1", point("way/1")),
        ask("PUT", "/features/way%2F2", point("way/2")),
        ask("PUT", "/features/mast", projected),
        ask("PUT", "/features/well", padded("well", 2100), GEOJSON | {"ce-id": "survey-3"}),
        put("spring", dated),
        put("cart", {"ce-version": "-5"}),
        put("gate", {"ce-version": "2024-05-06T07:08:09.123Z"}),
        put("barn", {"ce-id": "e" * 256}),
        put("barn", {"ce-id": "e" * 257}),
        ask("DELETE", "/features/oak"),
        ask("DELETE", "/features/never%20seen", headers=dated | {"ce-id": "survey-4"}),
        post("upsert", "a%2F..%20%C3%BC", point("a/.. ü"), GEOJSON | dated | {"ce-id": "survey-5"}),
        # The sequence of the HTTP sink is no version.
        post("upsert", "hut", nameless, GEOJSON | {"ce-id": "survey-6@move-1", "ce-sequence": "7"}),
        post("deleted", "hut", headers={"ce-id": "survey-7"}),
        post("left", "bern", headers={"ce-id": "survey-8"}),
    ]


def refused() -> list[Request]:
    return [
        ask("DELETE", "/features/"),
        ask("DELETE", "/features/%FF"),
        ask("DELETE", "/features/oak?force"),
        put("oak", {"ce-id": ""}),
        put("oak", {"ce-version": "1.5"}),
        put("oak", {"ce-time": "2024-05-06T07:08:09"}),
        post("unknown", "oak", point("oak")),
        ask("POST", "/features", point("oak"), {"ce-subject": "oak"}),
        ask("POST", "/features", point("oak"), {"ce-type": "geoclaim.feature.upsert"}),
        put("oak", {"Origin": "http://localhost"}),
        put("oak", {"Host": "maps.example"}),
        ask("PUT", "/places/oak", point("oak")),
        ask("GET", "/features/oak"),
        ask("PATCH", "/features/oak", point("oak")),
        ask("DELETE", "/features"),
        ask("PUT", "/features/well", padded("well", 4100)),
        put("oak", {"Content-Type": "text/csv"}),
        put("oak", {"Content-Encoding": "br"}),
        ask("POST", "/features", {"specversion": "1.0"}, {"Content-Type": "application/cloudevents+json"}),
        ask("PUT", "/features/oak"),
        ask("PUT", "/features/oak", '{"type": "Feature", "geometry": '),
        ask("PUT", "/features/oak", point("oak", 1, 91)),
        ask("PUT", "/features/oak", point("elm")),
        ask("PUT", "/features/oak", {"type": "FeatureCollection", "features": [point("oak")]}),
        # The listener goes on.
        put("oak"),
    ]


def with_token() -> list[Request]:
    bearer = {"Authorization": f"Bearer {TOKEN}"}
    return [
        put("oak"),
        put("oak", {"Authorization": "Bearer wrong"}),
        put("oak", {"Authorization": f"Basic {TOKEN}"}),
        ask("DELETE", "/features/oak"),
        put("oak", bearer | {"Origin": "http://localhost"}),
        put("oak", bearer),
        put("oak", {"Authorization": f"bearer {TOKEN}", "Host": "maps.example"}),
        ask("DELETE", "/features/oak", headers=bearer),
    ]


def unstorable() -> tuple[dict[str, Any], list[Request]]:
    """A folder has the place of the body in the store."""
    request = ask("PUT", "/features/well", padded("well", 2100))
    digest = hashlib.sha256(request["body"].encode()).hexdigest()
    return {"options": [IMPATIENT, SMALL], "files": {f"feed/bodies/geom/{digest[:2]}/{digest}.json/file": ""}}, [request]


# The setup and the requests of each listener.
LISTENERS: dict[str, tuple[dict[str, Any], list[Request]]] = {
    "accepted": ({"options": [PATIENT, SMALL]}, accepted()),
    "refused": ({"options": [PATIENT, SMALL, "--max-body=4KiB"]}, refused()),
    "projected": ({"options": [PATIENT, "--crs=EPSG:3857"]}, [ask("PUT", "/features/mast", point("mast", 780000, 110000))]),
    "token-variable": ({"options": [PATIENT], "variables": {"GEOCLAIM_LISTEN_TOKEN": TOKEN}}, with_token()),
    "token-file": ({"options": [PATIENT, "--listen-token-file=token"], "files": {"token": f"{TOKEN}\n"}}, with_token()),
    "without-token": (
        {"options": [PATIENT, "--listen-without-token"]},
        [put("oak", {"Origin": "http://localhost"}), put("oak", {"Host": "maps.example"})],
    ),
    "unfinished": ({"options": [IMPATIENT]}, [put("oak", {"Content-Length": "1000"})]),
    "unstorable": unstorable(),
}


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, (setup, requests) in LISTENERS.items():
        with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
            lines = [setup, *exchanges(Program(work), setup, requests)]
        (folder / f"{name}.jsonl").write_text("".join(f"{json.dumps(line)}\n" for line in lines))


if __name__ == "__main__":
    main(Path(sys.argv[1], "listener").resolve())
