"""The module keeps the signatures of the latest release, and continues what releases wrote. See tests/compatibility/README.md."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import geoclaim

FIXTURES = Path(__file__).parents[2] / "tests/compatibility"
PINNED = FIXTURES / "e1a5237"
LATEST = FIXTURES / "c741a407"
RELEASES = ["e1a5237", "623e24a", "5358a95", "0bf15354", "12df0999", "f8390cca", "46055e08", "c741a407"]


def test_no_name_argument_or_default_is_lost() -> None:
    released = (LATEST / "python.txt").read_text().splitlines()
    found = subprocess.check_output([sys.executable, "-B", FIXTURES / "record.py", "signatures"], text=True).splitlines()
    assert "Connection.publish has partitions=6" in released
    # These defaults have their step in docs/upgrading.md.
    changed = ["Connection.publish has long_edges='reject'", "Connection.push has long_edges='suspect'"]
    assert [line for line in released if line not in found] == changed


@pytest.mark.parametrize("release", RELEASES)
def test_a_group_keeps_its_note_and_its_token_and_gets_only_new_changes(release: str) -> None:
    shutil.copytree(FIXTURES / release / "stream", "stream")
    for path in list(Path("stream").rglob("*%3A*")):
        path.rename(str(path).replace("%3A", ":"))
    stream = geoclaim.connect(local="stream")
    third = FIXTURES / "input/third.geojsonl"
    stream.publish(third, delete_missing=True)
    # Only the note of the release can make the job refuse these.
    with pytest.raises(geoclaim.ConfigurationError, match="other areas"):
        list(stream.changes((8, 47, 9, 48), group="changes", until_end=True))

    token = (FIXTURES / release / "stream-token.txt").read_text().strip()
    upserts, deleted = {}, []
    for batch in stream.changes(FIXTURES / "input/areas.geojson", group="changes", until_end=True, token=token):
        deleted += batch.deleted
        upserts.update({it["id"]: it["geometry"] for it in batch if it["id"] not in batch.deleted})
        batch.commit()
    source = {it["id"]: it["geometry"] for it in map(json.loads, third.read_text().splitlines())}
    assert deleted == ["road"]
    assert upserts == {key: source[key] for key in ["spring", "well", "lake"]}


def test_arrow_data_gives_the_envelopes_of_the_release() -> None:
    def envelopes(lines: bytes) -> list[dict[str, Any]]:
        # As bytes, numbers keep their spelling and differ from texts.
        return [json.loads(line, parse_int=str.encode, parse_float=str.encode) for line in lines.splitlines()]

    command = [sys.executable, "-B", str(FIXTURES / "record.py"), "arrow", str(PINNED / "input/types.parquet")]
    found = envelopes(subprocess.check_output(command, env={**os.environ, "GEOCLAIM_LOCAL": "data"}))
    released = envelopes((PINNED / "readers/arrow.publish.jsonl").read_bytes())
    assert len(found) == len(released) > 0
    for new, old in zip(found, released, strict=False):
        del old["event_id"], old["occurred_at"]
        assert {name: new.get(name) for name in old} == old
