"""`publish --listen`: its requests and options, and who may call it."""

import gzip
import json
import socket
from datetime import UTC, datetime
from pathlib import Path

import pytest
from pyproj import Transformer

from listener import AWKWARD_IDS, Stream, by_id, listening, padded, point, table_of

LOCAL = "--local=feed"
TOKEN = "hush4711"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
OPEN_RING = point("ring") | {"geometry": {"type": "Polygon", "coordinates": [[[0, 0], [1, 0], [1, 1], [0, 1]]]}}
BERN = (2_600_000, 1_200_000)
CRS84 = "<http://www.opengis.net/def/crs/OGC/1.3/CRS84>"
EPSG_4326 = "<http://www.opengis.net/def/crs/EPSG/0/4326>"
# A body takes one of two ways into the listener.
SIZES = pytest.mark.parametrize("size", [10, 300_000], ids=["memory", "spool"])


def crs(code):
    return {"crs": {"type": "name", "properties": {"name": f"urn:ogc:def:crs:EPSG::{code}"}}}


def without_id(feature):
    return {name: value for name, value in feature.items() if name != "id"}


@pytest.fixture
def listener(program):
    with listening(program, LOCAL) as listener:
        yield listener


@SIZES
def test_each_form_writes_and_deletes_and_its_204_outlasts_a_kill(program, listener, size):
    for name in "abcd":
        listener.put(padded(name, size, step=1)).is_durable()
    listener.post("upsert", "a", padded("a", size, step=2)).is_durable()
    listener.post("deleted", "b").is_durable()
    listener.post("left", "c").is_durable()
    listener.delete("d").is_durable()
    listener.delete("unknown").is_durable()
    listener.put(padded("e", size)).is_durable()
    listener.run.process.kill()
    assert table_of(program, LOCAL) == by_id(padded("a", size, step=2), padded("e", size))


@pytest.mark.parametrize("form", ["path", "subject"])
def test_the_id_is_decoded_once(program, listener, form):
    source = by_id(*map(point, AWKWARD_IDS))
    for name, feature in source.items():
        (listener.put(feature) if form == "path" else listener.post("upsert", name, feature)).is_durable()
    assert table_of(program, LOCAL) == source
    for name in source:
        (listener.delete(name) if form == "path" else listener.post("deleted", name)).is_durable()
    assert table_of(program, LOCAL) == {}


@pytest.mark.kafka
@SIZES
def test_a_body_without_an_id_gets_that_of_the_request(program, size):
    stream = Stream(program)
    body = without_id(padded("", size))
    with listening(program) as listener:
        listener.ask("PUT", "/features/roads/a+b%20c", body).is_durable()
        listener.post("upsert", "posted", body).is_durable()
        listener.ask("PUT", "/features/null", padded(None, size)).is_durable()
        listener.ask("PUT", "/features/17", padded(17, size)).is_durable()
    names = ["17", "null", "posted", "roads/a+b c"]
    assert sorted(it["feature_id"] for it in stream.events()) == names
    assert table_of(program) == by_id(*(padded(name, size) for name in names))


@SIZES
def test_a_body_can_have_line_breaks_and_come_in_chunks(program, listener, size):
    source = by_id(*(padded(name, size, place="Zürich") for name in ["pretty", "windows", "chunks"]))
    listener.ask("PUT", "/features/pretty", f"\n{json.dumps(source['pretty'], indent=2)}\n\n".encode()).is_durable()
    listener.ask(
        "PUT", "/features/windows", json.dumps(source["windows"], indent="\t").replace("\n", "\r\n").encode()
    ).is_durable()
    body = json.dumps(source["chunks"], ensure_ascii=False).encode()
    middle = body.index("ü".encode()) + 1
    call = listener.connect().begin("PUT", "/features/chunks", {"Transfer-Encoding": "chunked"})
    call.send(*(b"%x\r\n%b\r\n" % (len(it), it) for it in [body[:middle], body[middle:], b""])).answer().is_durable()
    assert table_of(program, LOCAL) == source


@SIZES
def test_a_bad_body_gets_422_and_costs_only_itself(program, listener, size):
    good = padded("a", size)
    text = json.dumps(good).encode()
    bodies = {
        "another id": padded("b", size),
        "a collection": {"type": "FeatureCollection", "features": [good]},
        "an empty collection": {"type": "FeatureCollection", "features": []},
        "an array": [good],
        "a latitude of 91": padded("a", size, y=91),
        "an unknown geometry": good | {"geometry": {"type": "Circle", "coordinates": [1, 1]}},
        "an unknown CRS": good | crs(999_999),
        "two features": text + text,
        "two lines": text + b"\n" + text + b"\n",
        "a text after the feature": text + b" more",
        "half a feature": text[:-20],
        "invalid UTF-8": text.replace(b"xx", b"\xfc\xff", 1),
        "CSV": b"id,lon,lat\na,1,1\n",
        "gzip": gzip.compress(text),
        "null": b"null",
        "spaces": b" " * size,
        "nothing": b"",
    }
    answers = {}
    for kind, body in bodies.items():
        answers[kind, "PUT"] = listener.ask("PUT", "/features/a", body)
        answers[kind, "POST"] = listener.post("upsert", "a", body)
        listener.put(point(kind)).is_durable()
    assert {case: it.status for case, it in answers.items() if it.status != 422} == {}
    for answer in answers.values():
        answer.is_problem(422)
    answers["a latitude of 91", "PUT"].is_problem(422, "91")
    answers["another id", "PUT"].is_problem(422, "another id")
    assert table_of(program, LOCAL) == by_id(*map(point, bodies))
    listener.stop()


def test_a_bad_request_gets_its_status_and_publishes_nothing(program, listener):
    upsert = {"ce-type": "geoclaim.feature.upsert", "ce-subject": "a"}
    cases = [
        (400, "PUT", "/features/a?version=2", {}),
        (400, "PUT", "/features/%FF", {}),
        (400, "PUT", "/features/a%00", {}),
        (400, "PUT", f"/features/{'a' * 513}", {}),
        (400, "DELETE", f"/features/{'a' * 513}", {}),
        (400, "POST", "/features", {}),
        (400, "POST", "/features", upsert | {"ce-type": None}),
        (400, "POST", "/features", upsert | {"ce-type": "org.example.other"}),
        (400, "POST", "/features", upsert | {"ce-subject": None}),
        (400, "POST", "/features", upsert | {"ce-subject": ""}),
        (400, "POST", "/features", upsert | {"ce-subject": "%FF"}),
        (404, "PUT", "/", {}),
        (404, "PUT", "/featuresa", {}),
        (404, "GET", "/metrics", {}),
        (405, "GET", "/features/a", {}),
        (405, "POST", "/features/a", upsert),
        (405, "PUT", "/features", {}),
        (405, "DELETE", "/features", {}),
        (415, "PUT", "/features/a", {"Content-Type": "text/plain"}),
        (415, "PUT", "/features/a", {"Content-Type": "multipart/form-data; boundary=a"}),
        (415, "PUT", "/features/a", {"Content-Encoding": "br"}),
        (415, "PUT", "/features/a", {"Content-Encoding": "gzip, gzip"}),
        (415, "POST", "/features", {"Content-Type": "application/cloudevents+json; charset=utf-8"}),
        (415, "POST", "/features", {"Content-Type": "application/cloudevents-batch+json"}),
    ]
    invalid = [("ce-id", ""), ("ce-id", "%FF"), ("ce-id", "a%00"), ("ce-version", "one"), ("ce-version", "1.5")]
    invalid += [("ce-version", 2**63), ("ce-time", "yesterday"), ("ce-time", "2024-05-06T07:08:09")]
    for method, path, headers in [("PUT", "/features/a", {}), ("DELETE", "/features/a", {}), ("POST", "/features", upsert)]:
        cases += [(400, method, path, headers | {name: value}) for name, value in invalid]

    listener.put(point("a")).is_durable()
    body = without_id(point("a", step="refused"))
    answers = [listener.ask(method, path, b"" if method == "DELETE" else body, headers) for _, method, path, headers in cases]
    assert [(case, it.status) for case, it in zip(cases, answers, strict=True) if it.status != case[0]] == []
    for answer in answers:
        answer.is_problem(answer.status)
        assert bool(answer.headers["Allow"]) == (answer.status == 405)
    twice = listener.connect().send(b"DELETE /features/a HTTP/1.1\r\nHost: localhost\r\nce-id: 1\r\nce-id: 2\r\n\r\n")
    twice.answer().is_problem(400, "ce-id")
    assert table_of(program, LOCAL) == by_id(point("a"))


def test_a_header_that_the_listener_cannot_honour_is_refused(program, listener):
    headers = [("If-Match", '"1"'), ("If-None-Match", "*"), ("If-Unmodified-Since", "Mon, 06 May 2024 07:08:09 GMT")]
    headers += [("Content-Range", "bytes 0-9/100"), ("Content-Crs", EPSG_4326), ("Content-Crs", f"{EPSG_4326}, {CRS84}")]
    listener.put(point("a")).is_durable()

    for name, value in headers:
        listener.put(point("a", step="refused"), {name: value}).is_problem(400, name)
        listener.post("upsert", "a", point("a", step="refused"), {name: value}).is_problem(400, name)
        listener.delete("a", {name: value}).is_problem(400, name)
    assert table_of(program, LOCAL) == by_id(point("a"))


def test_content_crs_can_name_crs84_unless_the_listener_has_another_crs(program):
    names = [CRS84, "http://www.opengis.net/def/crs/OGC/0/CRS84", "urn:ogc:def:crs:OGC:1.3:CRS84", "[OGC:CRS84]"]
    with listening(program, LOCAL) as listener:
        for name in names:
            listener.put(point(name), {"Content-Crs": name}).is_durable()
    with listening(program, LOCAL, "--crs=EPSG:2056") as listener:
        for name in [CRS84, "<http://www.opengis.net/def/crs/EPSG/0/2056>"]:
            listener.put(point("bern", *BERN), {"Content-Crs": name}).is_problem(400, "Content-Crs")
    assert table_of(program, LOCAL) == by_id(*map(point, names))


def test_each_type_of_json_is_accepted_on_one_connection_also_after_a_refusal(program, listener):
    types = ["application/json", "Application/JSON; charset=UTF-8", "application/geo+json", "application/x-www-form-urlencoded"]
    call = listener.connect()
    for name in types:
        for path, status in [("other", 422), (name, 204)]:
            body = json.dumps(point(name)).encode()
            headers = {"Content-Type": name, "Content-Length": len(body)}
            assert call.begin("PUT", f"/features/{path.replace(' ', '%20')}", headers).send(body).answer().status == status
    assert table_of(program, LOCAL) == by_id(*map(point, types))


@pytest.mark.kafka
def test_the_headers_give_the_event_its_id_version_and_time_in_each_form(program):
    stream = Stream(program)
    headers = {"ce-id": "first%20%C3%BC+%2541", "ce-version": -(2**63), "ce-time": "2024-05-06T09:08:09.123+02:00"}
    with listening(program) as listener:
        listener.put(point("put"), headers).is_durable()
        listener.put(padded("stored", 300_000), headers).is_durable()
        listener.delete("delete", headers).is_durable()
        listener.post("upsert", "upsert", point("upsert"), headers).is_durable()
        listener.post("left", "left", headers=headers).is_durable()
        for sequence in [7, "no number"]:
            listener.post("upsert", "plain", point("plain"), {"ce-sequence": sequence}).is_durable()

    events = stream.events()
    given = [(it["event_id"], it.get("version"), it["occurred_at"]) for it in events if it["feature_id"] != "plain"]
    time = datetime(2024, 5, 6, 7, 8, 9, 123_000, UTC)
    assert [(*it[:2], datetime.fromisoformat(it[2])) for it in given] == [("first ü+%41", -(2**63), time)] * 5
    first, second = (it for it in events if it["feature_id"] == "plain")
    assert first["event_id"] != second["event_id"] and first.get("version") is second.get("version") is None


@pytest.mark.kafka
def test_two_listeners_share_a_topic_in_which_a_repeat_and_a_lower_version_lose(program):
    Stream(program)
    with listening(program) as one, listening(program) as other:
        for listener, step in [(one, 1), (one, 2), (other, 1)]:
            listener.put(point("repeated", step=step), {"ce-id": step}).is_durable()
        for listener, step in [(one, 2), (other, 1)]:
            listener.put(point("late", step=step), {"ce-version": step}).is_durable()
        other.delete("deleted", {"ce-version": 2}).is_durable()
        one.put(point("deleted"), {"ce-version": 1}).is_durable()
        one.stop()
        other.stop()
    assert table_of(program) == by_id(point("repeated", step=2), point("late", step=2))


@pytest.mark.kafka
@SIZES
def test_the_crs_is_that_of_the_body_or_of_the_option(program, size):
    stream = Stream(program)
    plain = without_id(padded("", size, x=BERN[0], y=BERN[1]))
    with listening(program) as listener:
        listener.ask("PUT", "/features/metres", plain).is_problem(422)
        listener.ask("PUT", "/features/declared", plain | crs(2056)).is_durable()
        listener.put(point("degrees")).is_durable()
    with listening(program, "--crs=EPSG:2056") as listener:
        listener.ask("PUT", "/features/option", plain).is_durable()
    with listening(program, "--crs=EPSG:2056", "--ignore-crs") as listener:
        listener.ask("PUT", "/features/ignored", plain | crs(3857)).is_durable()

    events = {it["feature_id"]: it for it in stream.events()}
    assert events.pop("degrees")["bbox"] == [1, 1, 1, 1]
    assert sorted(events) == ["declared", "ignored", "option"]
    position = Transformer.from_crs(2056, 4326, always_xy=True).transform(*BERN)
    for event in events.values():
        assert event["crs"] == "EPSG:2056" and event["bbox"] == pytest.approx(position * 2, abs=0.01)


@pytest.mark.kafka
def test_the_options_for_a_feature_hold(program):
    stream = Stream(program)
    ferry = point("ferry") | {"geometry": {"type": "LineString", "coordinates": [[179, 1], [-179, 2]]}}
    with listening(program) as listener:
        listener.put(OPEN_RING).is_durable()
        listener.put(ferry).is_problem(422, "short way", "long way", "--long-edges cross")
    with listening(program, "--long-edges=suspect") as listener:
        listener.put(ferry).is_durable()
    with listening(program, "--strict", "--long-edges=cross") as listener:
        listener.put(OPEN_RING).is_problem(422, "ring")
        listener.put(ferry).is_durable()
    with listening(program, "--version-property=v", "--event-id-property=e", "--time-property=t") as listener:
        listener.put(point("named", v=7, e="seventh", t="2024-05-06T07:08:09Z")).is_durable()
        listener.put(point("named", e="eighth", t="2024-05-06T07:08:09Z")).is_problem(422)
    with listening(program, "--inline-limit=2KiB", "--encode=zstd", "--envelope=cloudevents") as listener:
        listener.put(padded("stored", 3_000)).is_durable()

    events = {}
    for event in stream.events():
        events.setdefault(event.get("feature_id") or event["subject"], []).append(event)
    assert len(events["ring"]) == 1
    assert [it["bbox"] for it in events["ferry"]] == [[-180, 1, 180, 2], [179, 1, -179, 2]]
    assert [(it["version"], it["event_id"], it["occurred_at"]) for it in events["named"]] == [
        (7, "seventh", "2024-05-06T07:08:09Z")
    ]
    [stored] = events["stored"]
    assert stored["specversion"] == "1.0" and stored["dataencoding"] == "zstd"


@pytest.mark.kafka
def test_an_edit_of_a_large_feature_gets_a_patch(program):
    stream = Stream(program)
    with listening(program, "--patches") as listener:
        for step in range(2):
            listener.put(padded("a", 2_000_000, step=step)).is_durable()
    first, second = stream.events()
    assert second["patch_base_sha256"] == first["body_sha256"]
    assert table_of(program) == by_id(padded("a", 2_000_000, step=1))


def test_an_option_that_cannot_hold_is_refused(program):
    Path("input.geojson").write_text(json.dumps(point("a")))
    options = """input.geojson - --from=other --id=index --id-property=a --id-columns=a,b --as=body
        --bbox=0,0,1,1 --run=a --resend --dry-run --delete=a --delete-missing --delete-version=1 --delete-event-id=a
        --delete-time=2024-05-06T07:08:09Z --order=input"""
    for option in options.split():
        run = program.run("publish", "--listen=0", LOCAL, option, code=2).says("--listen")
        assert not option.startswith("--") or option.split("=")[0] in run.said
    assert not Path("feed").exists()


@pytest.mark.kafka
def test_a_wrong_setting_ends_it_before_it_listens(program):
    Stream(program)
    Path("empty").write_text("\n")
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = busy.getsockname()[1]
        cases = [
            ([f"--listen={port}"], port),
            (["--listen=nowhere"], "--listen"),
            (["--listen=0", "--listen-timeout=0s"], "--listen-timeout"),
            (["--listen=0", "--listen-token-file=missing"], "token"),
            (["--listen=0", "--listen-token-file=empty"], "token"),
            (["--listen=0", "--topic=missing-topic"], "missing-topic"),
            (["--listen=0", "--crs=EPSG:999999"], "999999"),
            (["--listen=0", "--spool=empty/spool"], "empty/spool"),
        ]
        for options, word in cases:
            assert "listening at" not in program.run("publish", *options, code=2).says(word).said


def test_another_address_than_loopback_needs_a_token_or_the_waiver(program):
    # The port is taken, so the program gets as far as its socket, and never listens beyond loopback.
    with socket.create_server(("127.0.0.1", 0)) as busy:
        command = ["publish", LOCAL, f"--listen=0.0.0.0:{busy.getsockname()[1]}"]
        program.run(*command, code=2).says("GEOCLAIM_LISTEN_TOKEN", "--listen-without-token")
        program.run(*command, "--listen-without-token", code=2).says("in use")
        program.env["GEOCLAIM_LISTEN_TOKEN"] = ""
        assert "in use" not in program.run(*command, code=2).said
        program.env["GEOCLAIM_LISTEN_TOKEN"] = TOKEN
        program.run(*command, code=2).says("in use")


@pytest.mark.parametrize("source", ["variable", "file", "file_variable", "env_file"])
def test_only_the_token_lets_a_caller_in_and_no_output_has_it(program, source):
    options = [LOCAL, "-vv", "--metrics=0"]
    Path("token").write_text(f"{TOKEN}\n")
    if source == "variable":
        program.env |= {"GEOCLAIM_LISTEN_TOKEN": TOKEN, "GEOCLAIM_LOG": "trace"}
    elif source == "file":
        options += ["--listen-token-file=token", "--log-format=json", "--report=json"]
    elif source == "file_variable":
        program.env["GEOCLAIM_LISTEN_TOKEN_FILE"] = "token"
    else:
        Path("geoclaim.env").write_text(f"GEOCLAIM_LISTEN_TOKEN={TOKEN}\n")

    with listening(program, *options) as listener:
        answers = []
        for value in [None, "Bearer", f"Bearer {TOKEN[:-1]}", f"Bearer {TOKEN}1", f"Basic {TOKEN}", TOKEN]:
            headers = {"Authorization": value}
            answers += [listener.put(point("b"), headers), listener.post("upsert", "b", point("b"), headers)]
            listener.put(point("a"), BEARER).is_durable()
            answers.append(listener.delete("a", headers))
        for answer in answers:
            assert answer.is_problem(401).headers["WWW-Authenticate"].startswith("Bearer")
        answers.append(listener.put(point("b", y=91), BEARER).is_problem(422))
        answers.append(listener.ask("PUT", f"/features/b?access_token={TOKEN}", point("b"), BEARER).is_problem(400))
        listener.put(point("c"), {"Authorization": f"bearer {TOKEN}", "Host": "features.example"}).is_durable()
        runs = [listener.stop()]

    Path("geoclaim.toml").write_text("")
    runs += [program.run("publish", "--help"), program.run("config", "check", "-vv")]
    runs.append(program.run("publish", "--listen=0", *options, "--id-property=a", code=2))
    runs.append(program.run("publish", "--listen=0", LOCAL, f"--listen-token-file={TOKEN}", code=2))
    assert table_of(program, LOCAL) == by_id(point("a"), point("c"))
    texts = [f"{it.headers}{it.body}" for it in answers] + [it.said + it.printed for it in runs]
    texts += [it.read_bytes().decode("latin-1") for it in Path("feed").rglob("*") if it.is_file()]
    assert [text for text in texts if TOKEN[:-1] in text] == []


def test_each_line_of_the_token_file_is_a_token(program):
    Path("tokens").write_bytes(b"\nold\r\n \r\n new \nnewest")
    with listening(program, LOCAL, "--listen-token-file=tokens") as listener:
        for token in ["old", "new", "newest"]:
            listener.put(point(token), {"Authorization": f"Bearer {token}"}).is_durable()
            listener.put(point("page"), {"Authorization": f"Bearer {token}", "Origin": "null"}).is_problem(403)
        for token in ["", "other", "old new"]:
            listener.put(point("refused"), {"Authorization": f"Bearer {token}"}).is_problem(401)
    assert table_of(program, LOCAL) == by_id(point("old"), point("new"), point("newest"))

    Path("tokens").write_text("old\ntwo words\n")
    assert "words" not in program.run("publish", "--listen=0", LOCAL, "--listen-token-file=tokens", code=2).says("token").said


def test_a_token_in_the_settings_file_is_refused_and_not_shown(program):
    Path("geoclaim.toml").write_text(f'[publish]\nlisten-token = "{TOKEN}"\n')
    for command in [["config", "check"], ["publish", "--listen=0", LOCAL]]:
        run = program.run(*command, code=(1, 2)).says("listen-token")
        assert TOKEN not in run.said + run.printed


@pytest.mark.parametrize("guard", ["loopback", "token", "waiver"])
def test_a_web_page_cannot_publish(program, guard):
    if guard == "token":
        program.env["GEOCLAIM_LISTEN_TOKEN"] = TOKEN
    with listening(program, LOCAL, *(["--listen-without-token"] if guard == "waiver" else [])) as listener:
        for origin in ["https://page.example", "null", f"http://127.0.0.1:{listener.port}"]:
            headers = BEARER | {"Origin": origin}
            listener.put(point("page"), headers).is_problem(403)
            listener.post("upsert", "page", point("page"), headers).is_problem(403)
            preflight = listener.ask("OPTIONS", "/features/page", headers=headers | {"Access-Control-Request-Method": "PUT"})
            assert preflight.is_problem(403).headers["Access-Control-Allow-Origin"] is None

        # A page can let its own name resolve to this machine.
        own = ["localhost", f"localhost:{listener.port}", f"[::1]:{listener.port}"]
        others = [f"page.example:{listener.port}", "localhost.page.example", "127.0.0.1.page.example"]
        accepted = own if guard == "loopback" else own + others
        statuses = {host: listener.put(point(host), BEARER | {"Host": host}).status for host in own + others}
        assert statuses == dict.fromkeys(others, 403) | dict.fromkeys(accepted, 204)
    assert table_of(program, LOCAL) == by_id(*map(point, accepted))
