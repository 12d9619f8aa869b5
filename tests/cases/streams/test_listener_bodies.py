"""`publish --listen`: compressed bodies, byte order marks, and the place of a flaw."""

import codecs
import gzip
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from listener import Stream, by_id, listening, padded, path_of, point, table_of

LOCAL = "--local=feed"
GZIP = {"Content-Encoding": "gzip"}


def text_of(feature):
    return json.dumps(feature).encode()


def test_a_gzip_body_is_published_as_the_plain_one(program):
    # The last one is large also when it is compressed.
    source = by_id(point("small"), padded("large", 3_000_000), point("noise", text=Random(1).randbytes(600_000).hex()))
    halves = text_of(point("halves"))
    with listening(program, LOCAL) as listener:
        for name, feature in source.items():
            listener.ask("PUT", path_of(name), gzip.compress(text_of(feature)), GZIP).is_durable()
        members = gzip.compress(halves[:30]) + gzip.compress(halves[30:])
        listener.post("upsert", "halves", members, {"Content-Encoding": "X-GZip"}).is_durable()
        listener.delete("unknown", GZIP).is_durable()
    assert table_of(program, LOCAL) == source | by_id(point("halves"))


def test_a_damaged_gzip_body_gets_400(program):
    text = text_of(padded("a", 1_000))
    whole = gzip.compress(text)
    wrong_checksum = whole[:-8] + bytes([whole[-8] ^ 1]) + whole[-7:]
    with listening(program, LOCAL) as listener:
        for body in [b"", text, whole[:10], whole[:40], whole[:-1], wrong_checksum, whole + b"more"]:
            listener.ask("PUT", "/features/a", body, GZIP).is_problem(400, "gzip")
        listener.put(point("b")).is_durable()
    assert table_of(program, LOCAL) == by_id(point("b"))


@pytest.mark.parametrize("limit", [10_000, 1_000_000], ids=["memory", "spool"])
def test_the_limit_holds_for_the_decoded_body(program, limit):
    fitting = padded("a", limit - len(text_of(padded("a", 0))))
    with listening(program, LOCAL, f"--max-body={limit}") as listener:
        listener.ask("PUT", "/features/a", gzip.compress(text_of(fitting)), GZIP).is_durable()
        listener.ask("PUT", "/features/a", gzip.compress(text_of(fitting) + b" "), GZIP).is_problem(413, "--max-body")
    assert table_of(program, LOCAL) == by_id(fitting)


def test_bodies_that_inflate_beyond_the_limit_take_neither_memory_nor_the_spool(program):
    eight_gib = gzip.compress(b" " * (16 << 20)) * 512
    # No file can exceed 16 MiB.
    with listening(program, LOCAL, limits="trap '' XFSZ; ulimit -f 16384") as listener, ThreadPoolExecutor(4) as threads:
        before, start = listener.peak_mib(), time.monotonic()
        for answer in threads.map(lambda _: listener.ask("PUT", "/features/a", eight_gib, GZIP), range(4)):
            answer.is_problem(413)

        print(f"four times 413 after {time.monotonic() - start:.1f} s; peak from {before:.0f} to {listener.peak_mib():.0f} MiB")
        assert listener.peak_mib() - before < 128


@pytest.mark.kafka
def test_a_byte_order_mark_changes_nothing(program):
    stream = Stream(program)
    source = by_id(point("small"), padded("large", 300_000))
    with listening(program) as listener:
        for name, feature in source.items():
            marked = codecs.BOM_UTF8 + text_of(feature)
            listener.put(feature).is_durable()
            listener.ask("PUT", path_of(name), marked).is_durable()
            listener.ask("PUT", path_of(name), gzip.compress(marked), GZIP).is_durable()

    digests = {(it["feature_id"], it.get("body_sha256")) for it in stream.events()}
    assert len(digests) == 2 and ("small", None) in digests
    assert table_of(program) == source


@pytest.mark.parametrize("size", [10, 750_000], ids=["memory", "spool"])
def test_a_422_names_the_place_in_the_body(program, size):
    good = json.dumps(padded("a", size, x=7), indent=1)
    cases = [
        (good.replace("   7,", '   "7",'), '"7"'),
        (good.replace('"Point"', '"LineString"'), "7,"),
        (json.dumps(padded("a", size) | {"geometry": "POINT (7 1)"}), '"POINT'),
    ]
    with listening(program, LOCAL) as listener:
        for body, flaw in cases:
            byte = body.index(flaw)
            line, column = body.count("\n", 0, byte) + 1, byte - body.rfind("\n", 0, byte)
            listener.ask("PUT", "/features/a", body.encode()).is_problem(422, f"line {line}, column {column}, byte {byte}: ")


def test_a_422_names_the_same_cause_each_time(program):
    bodies = [{"event": "zone.updated", "data": point("a")}, json.dumps(point("a")), b"id,lon,lat"]
    with listening(program, LOCAL) as listener:
        rounds = [[listener.ask("PUT", "/features/a", body).is_problem(422).body for body in bodies] for _ in range(2)]
    assert rounds[0] == rounds[1]
    assert all(re.search(rb"byte 0: this is not GeoJSON", it) for it in rounds[1]), rounds[1]
