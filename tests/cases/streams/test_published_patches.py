"""What `publish --patches` stores and sends, and what deletes it. The program `zstd` applies the patches."""

import hashlib
import json
import os
import random
import subprocess
import time
from pathlib import Path

import pytest
import shapely

from program import tool, wait_until
from regional import SCALED, RoutedTopic

pytestmark = pytest.mark.program("zstd")

# With it, a feature of `coast` is a stored body.
LIMIT = "--inline-limit=4KiB"
MEMBERS = ["patch_base_sha256", "patch_base_bytes", "patch_bytes"]
ATTRIBUTES = ["patchbasesha256", "patchbasebytes", "patchbytes"]


def coast(edit, name="coast", seed=0, west=1, vertices=2_000):
    """Returns the text of a feature. Each edit moves another vertex."""
    numbers = random.Random(seed)
    line = [[round(1 + numbers.random(), 6), round(1 + numbers.random(), 6)] for _ in range(vertices)]
    line[0][0], line[1 + edit] = west, [1.5, 1.5]
    geometry = {"type": "LineString", "coordinates": line}
    return json.dumps({"type": "Feature", "id": name, "properties": {"edit": edit}, "geometry": geometry})


def sha256(text):
    return hashlib.sha256(text.encode()).hexdigest()


def key_of(body, base):
    return f"geom/{sha256(body)[:2]}/{sha256(body)}.{sha256(base)}.patch"


def patches_in(store):
    return {it.relative_to(store).as_posix() for it in store.glob("geom/*/*.patch")}


def assert_patch(store, envelope, body, base, names=MEMBERS):
    patch = store / key_of(body, base)
    assert [envelope.get(it) for it in names] == [sha256(base), len(base), patch.stat().st_size]
    Path("base.json").write_text(base)
    assert tool("zstd", "-d", "-c", "--patch-from=base.json", patch) == body


def publish(program, texts, *options, code=0):
    Path("input.geojsonl").write_text("".join(f"{it}\n" for it in texts))
    return program.run("publish", "input.geojsonl", LIMIT, "--report=json", *options, code=code).reports[-1]


def make_old(*paths, days):
    for path in paths:
        os.utime(path, (time.time() - days * 86_400,) * 2)


class LocalTopic:
    def __init__(self, program):
        self.program, self.store = program, program.folder / "feed/bodies"

    def publish(self, *texts, options=()):
        return publish(self.program, texts, "--local=feed", "--patches", *options)

    def envelopes(self):
        return self.program.run("inspect", "--local=feed", "--json").reports


@pytest.fixture
def local(program):
    return LocalTopic(program)


@pytest.fixture
def world(program):
    return RoutedTopic(program, {"west": shapely.box(0, 0, 5, 5)})


def values(world, topic=None):
    return [json.loads(it.value()) for it in world.records(topic or world.name) if it.key() == b"coast"]


@pytest.mark.parametrize("option", ["--encode=auto", "--encode=zstd", "--delete-missing", "--resend", "--memory-budget=16KiB"])
def test_each_new_process_finds_the_base_in_the_state(local, option):
    # The third has a larger box than the snapshot knows, and the fourth is in the store already.
    versions = [coast(0), coast(1), coast(2, west=-40), coast(1)]
    reports = [local.publish(it, options=[option]) for it in versions]
    assert [(it["patches"], it["patch_failures"]) for it in reports] == [(0, 0), (1, 0), (1, 0), (1, 0)]
    first, *later = local.envelopes()
    assert not first.keys() & MEMBERS
    for envelope, body, base, report in zip(later, versions[1:], versions[:-1], reports[1:], strict=True):
        assert_patch(local.store, envelope, body, base)
        stored = (local.store / envelope["body_key"]).stat().st_size
        assert (report["patch_bytes"], report["patch_saved_bytes"]) == (envelope["patch_bytes"], stored - envelope["patch_bytes"])
    assert local.publish(versions[-1], options=[option])["unchanged"] == 1


@pytest.mark.parametrize("order", ["input", "feature"])
def test_edits_in_flight_form_a_chain_for_each_feature(local, order):
    versions = {name: [coast(it, name, seed=name) for it in range(12)] for name in "ab"}
    texts = [it for pair in zip(*versions.values(), strict=True) for it in pair]
    assert local.publish(*texts, options=[f"--order={order}"])["patches"] == 22
    envelopes = local.envelopes()
    for name, bodies in versions.items():
        sent = [it for it in envelopes if it["feature_id"] == name]
        assert [it["body_sha256"] for it in sent] == [sha256(it) for it in bodies]
        for envelope, body, base in zip(sent[1:], bodies[1:], bodies[:-1], strict=True):
            assert_patch(local.store, envelope, body, base)
    assert len(patches_in(local.store)) == 22


def test_standard_input_gets_each_patch_while_it_stays_open(local):
    with local.program.start("publish", "-", "--local=feed", "--patches", LIMIT, stdin=subprocess.PIPE) as run:
        for edit in range(3):
            run.process.stdin.write(f"{coast(edit)}\n".encode())
            run.process.stdin.flush()
            wait_until(lambda edit=edit: run.has_ended() or len(patches_in(local.store)) == edit)
        run.process.stdin.close()
        run.end().says("2 patches")
    assert_patch(local.store, local.envelopes()[-1], coast(2), coast(1))


def test_the_quarter_is_one_of_the_stored_size(local):
    def renewed(text):
        feature = json.loads(text)
        feature["geometry"]["coordinates"][:700] = json.loads(coast(0, seed=1))["geometry"]["coordinates"][:700]
        return json.dumps(feature)

    for name, encoding, expected in [("plain", "identity", (1, 0)), ("packed", "zstd", (0, 1))]:
        report = local.publish(coast(0, name), renewed(coast(0, name)), options=[f"--encode={encoding}"])
        assert (report["patches"], report["patches_too_large"]) == expected
    assert len(patches_in(local.store)) == 1


def test_a_body_that_is_not_sent_is_no_base(local):
    local.publish(coast(0))
    spelled = coast(0).replace(", ", ",")
    # The mark shows that the job has held back the same values in other bytes.
    with local.program.start("publish", "-", "--local=feed", "--patches", LIMIT, stdin=subprocess.PIPE) as run:
        run.process.stdin.write(f"{spelled}\n{coast(0, 'mark', vertices=2)}\n".encode())
        run.process.stdin.flush()
        wait_until(lambda: run.has_ended() or len(local.envelopes()) == 2, 0.3)
        run.process.stdin.write(f"{coast(1)}\n".encode())
        run.process.stdin.close()
        run.end()
    assert_patch(local.store, local.envelopes()[-1], coast(1), coast(0))


@pytest.mark.parametrize("mishap", ["missing base", "damaged base", "unwritable patch"])
def test_an_event_is_sent_without_the_patch_that_fails(local, mishap):
    local.publish(coast(0))
    base = local.store / local.envelopes()[0]["body_key"]
    if mishap == "missing base":
        base.unlink()
    elif mishap == "damaged base":
        base.write_text(coast(0).replace("coast", "toast"))
    else:
        (local.store / key_of(coast(1), coast(0)) / "obstacle").mkdir(parents=True)
    report = local.publish(coast(1), coast(2))
    assert [report[it] for it in ("published", "failed", "patches", "patch_failures")] == [2, 0, 1, 1]
    _, failed, patched = local.envelopes()
    assert not failed.keys() & MEMBERS
    assert_patch(local.store, patched, coast(2), coast(1))


def test_a_dry_run_and_a_run_without_the_option_make_no_patch(local):
    local.publish(coast(0))
    assert "patches" not in local.publish(coast(1), options=["--dry-run"])
    assert "patches" not in publish(local.program, [coast(2)], "--local=feed")
    assert not patches_in(local.store)


def test_a_local_directory_deletes_patches_by_age_and_with_their_bodies(local):
    local.publish(coast(0), coast(1), coast(2))
    old, young = key_of(coast(1), coast(0)), key_of(coast(2), coast(1))
    orphan, foreign = key_of("no body", coast(0)), f"{old}.bak"
    for key in (orphan, foreign):
        (local.store / key).parent.mkdir(exist_ok=True)
        (local.store / key).write_text("text")
    make_old(local.store / old, local.store / foreign, days=8)
    for name in "abc":
        local.publish(coast(0, name))
    assert patches_in(local.store) == {young} and (local.store / foreign).exists()


@pytest.mark.kafka
@pytest.mark.parametrize(("form", "names"), [("geoclaim", MEMBERS), ("cloudevents", ATTRIBUTES)])
def test_a_plain_topic_has_bases_too_and_records_stay_small(world, form, names):
    world.store.mkdir()
    world.create_plain(world.name)
    # The record grows by seven bytes with each letter of these ids. The longest are refused even without a patch.
    ids = ["coast", *("\1" * it for it in range(100, 250, 10))]
    for edit in range(2):
        report = publish(world.program, [coast(edit, it) for it in ids], "--patches", f"--envelope={form}", code=1)
    assert report["patches"] > 1 and report["patches_too_large"] > 0 and report["failed"] == 0
    assert_patch(world.store, values(world)[-1], coast(1), coast(0), names)
    # The rest is the framing of a record that is alone in its batch.
    assert max(len(it.key()) + len(it.value()) for it in world.records(world.name)) + 82 < 2_048


@pytest.mark.kafka
def test_features_from_a_topic_get_patches_under_their_final_ids(world):
    world.create()
    source = f"{world.name}-source"
    world.create_plain(source)
    versions = [coast(it, "ast") for it in range(4)]
    for texts in (versions[:1], versions[1:]):
        for text in texts:
            world.send_bytes("ast", text, topic=source)
        world.program.run("publish", "--from", source, "--until-end", "--id-prefix=co", "--patches", LIMIT)
    for envelope, body, base in zip(values(world)[1:], versions[1:], versions[:-1], strict=True):
        assert_patch(world.store, envelope, body, base)


@pytest.mark.kafka
def test_a_router_passes_patches_on_and_a_sweep_deletes_them(world):
    world.create()
    for edit in range(3):
        publish(world.program, [coast(edit)], "--patches")
    world.route()
    assert_patch(world.store, values(world, world.topic_of("west"))[-1], coast(2), coast(1))

    def sweep(*options):
        return world.program.run("sweep", "--max-share=100", "--report=json", *SCALED, *options).reports[-1]

    # A body without a record is old, and the patch to it is young.
    orphan = world.store / world.stored({"geojson": "orphan"})["body_key"]
    orphan.with_name(f"{orphan.stem}.{sha256('base')}.patch").write_text("patch")
    make_old(orphan, world.store / key_of(coast(1), coast(0)), days=90)
    report = sweep()
    assert [report[it] for it in ("patches_listed", "patches_deleted", "ignored")] == [3, 0, 0]
    wait_until(lambda: sweep("--delete") and not orphan.exists(), 2)
    assert patches_in(world.store) == {key_of(coast(2), coast(1))}
    assert len(list(world.store.glob("geom/*/*.json"))) == 3


@pytest.mark.countries
def test_an_edit_at_either_end_of_russia_is_a_few_kilobytes(local):
    with open(os.environ["TEST_COUNTRIES"]) as file:
        russia = next(it for it in file if '"RUS"' in it[-40:]).rstrip(",\n")
    first, second = russia.index("]]],[[["), russia.rindex("]]],[[[")
    edited = russia[:first] + russia[russia.index("]]],[[[", first + 1) : second] + "],[179.5,71" + russia[second:]
    Path("input.geojsonl").write_text(f"{russia}\n{edited}\n")
    local.program.run("publish", "input.geojsonl", "--local=feed", "--patches", "--id-property=A3")
    envelope = local.envelopes()[-1]
    assert envelope["patch_bytes"] < 10_000
    assert_patch(local.store, envelope, edited, russia)
