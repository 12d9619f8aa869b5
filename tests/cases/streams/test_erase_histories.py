"""`erase` is killed at each of its steps, beside a publisher that sends old bodies again."""

import contextlib
import json
import random
import threading

import pytest
import shapely
from confluent_kafka import TopicPartition

from erasure import ANNOUNCEMENT, SHORT_TIMES, TrimmedTopic, body_keys, make_bodies_old, stored_keys, zone
from listener import listening, table_of
from program import PATIENCE, wait_until
from regional import PARTITIONS, SCALED
from seeds import seeds

pytestmark = pytest.mark.kafka

ERASE = ["erase", "--delete", "--lease=6s", *SHORT_TIMES]
PUBLISHER = ["--publish-deadline=2s", "-Xmessage.timeout.ms=900"]
EARLY_STEPS = ["lease", "list", "parts", "first snapshot", "second snapshot", "old snapshot", "records", "letters"]
LATE_STEPS = ["announcement", "plan", "body", "cleared plan"]


class EraseHistory:
    def __init__(self, world, listener, client, seed):
        self.world, self.store, self.listener, self.client = world, world.store, listener, client
        self.random = random.Random(seed)
        self.letters = f"{world.name}.dead-letters"
        self.source, self.edits = {}, 0

    def put(self, feature):
        self.listener.put_until_durable(feature, f"edit-{self.edits}")
        self.edits += 1
        self.source[feature["id"]] = feature["properties"]

    def edit(self):
        """Replaces each feature twice, and writes a letter. Returns the versions in between, whose bodies are then old."""
        earlier = [zone(f"zone-{number}", edit=self.edits) for number in range(6)]
        for feature in earlier:
            self.put(feature)
            self.put(zone(feature["id"], edit=self.edits))
        self.world.send_bytes("note", "no envelope", topic=self.letters)
        make_bodies_old(self.store)
        return earlier

    @contextlib.contextmanager
    def sending_again(self, features):
        """Sends each feature at a random time of the erase, unless the block has ended."""
        times = sorted(self.random.uniform(0, 12) for _ in features)
        has_ended = threading.Event()

        def send():
            for feature, earlier, time in zip(features, [0, *times], times, strict=False):
                if not has_ended.wait(time - earlier):
                    self.put(feature)

        sender = threading.Thread(target=send)
        sender.start()
        try:
            yield
        finally:
            has_ended.set()
            sender.join()

    def starts(self, topic):
        return [self.client.get_watermark_offsets(TopicPartition(topic, it), PATIENCE)[0] for it in range(PARTITIONS)]

    def sign_of(self, step):
        """Returns a function that tells whether the next erase has taken a step."""

        def files(pattern):
            return set(self.store.glob(pattern))

        def changes(look, compare):
            before = look()
            return lambda: compare(before, look())

        def gains(pattern, count=1):
            return changes(lambda: files(pattern), lambda before, now: len(now - before) >= count)

        def loses(pattern):
            return changes(lambda: files(pattern), lambda before, now: before - now)

        def is_written(pattern):
            def look():
                with contextlib.suppress(FileNotFoundError):
                    return {(path, path.stat().st_mtime_ns) for path in files(pattern)}
                return set()

            return changes(look, lambda before, now: now - before)

        def is_trimmed(topic):
            return changes(lambda: self.starts(topic), lambda before, now: before != now)

        has_deleted = loses("geom/*/*.json*")
        snapshots = f"state/{self.world.name}"
        return {
            "lease": gains("leases/*/*/*.claim"),
            "list": is_written("sweep/erasing/*"),
            "parts": gains(f"{snapshots}/*/*.parquet"),
            "first snapshot": gains(f"{snapshots}/*.json"),
            "second snapshot": gains(f"{snapshots}/*.json", 2),
            "old snapshot": loses(f"{snapshots}/*.json"),
            "records": is_trimmed(self.world.name),
            "letters": is_trimmed(self.letters),
            "announcement": is_written(ANNOUNCEMENT),
            "plan": is_written("sweep/plan/*.json"),
            "body": has_deleted,
            "cleared plan": lambda: has_deleted() and not files("sweep/plan/*.json"),
        }[step]

    def erase_until(self, step):
        """Without a step, the erase runs to its end."""
        # Two of the old bodies are not sent again, so that the erase has some to delete.
        old = self.random.sample(self.edit(), 4)
        has_taken = self.sign_of(step) if step else lambda: False
        with self.sending_again(old), self.world.program.start(*ERASE) as run:
            wait_until(lambda: run.has_ended() or has_taken(), 0.01 if step else 0.2)
            run.process.kill()
            # A body that is stored again just before the end is named, although its record follows.
            run.end((0, 1, -9))
        assert run.code != 1 or "has just stored it again" in run.said, run.said

        needed = body_keys(self.world)
        assert needed and needed <= stored_keys(self.store), f"after the step {step}"


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize("kills", [(1, 1), (len(EARLY_STEPS), len(LATE_STEPS))], ids=["short", "at_full_size"])
def test_no_envelope_lacks_its_body_and_the_next_erase_heals_a_kill(program, seed, kills):
    world = TrimmedTopic(program, {"west": shapely.box(0, 0, 5, 5)}).create()
    world.create_plain(f"{world.name}.dead-letters")
    program.run("sweep", *SCALED)
    usual = (world.store / ANNOUNCEMENT).read_bytes()
    assert json.loads(usual)["boundary_seconds"] > 86_400

    with listening(program, *PUBLISHER) as listener, world.client() as client:
        history = EraseHistory(world, listener, client, seed)
        steps = history.random.sample(EARLY_STEPS, kills[0]) + history.random.sample(LATE_STEPS, kills[1])
        history.random.shuffle(steps)
        for step in [*steps, None]:
            history.erase_until(step)
    make_bodies_old(world.store)
    program.run(*ERASE)

    assert (world.store / ANNOUNCEMENT).read_bytes() == usual
    assert [path.name for path in world.store.glob("sweep/**/*") if path.is_file() and "#" not in path.name] == ["boundary.json"]
    assert not world.records(world.name) and not world.records(history.letters)
    # A killed write of a manifest leaves a staging file, which is for the janitor.
    assert len([path for path in world.store.glob(f"state/{world.name}/*") if "#" not in path.name]) == 4, (
        "two manifests, and their folders"
    )
    assert stored_keys(world.store) == body_keys(world) and len(body_keys(world)) == 6
    assert {name: feature["properties"] for name, feature in table_of(program).items()} == history.source
