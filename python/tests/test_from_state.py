"""`changes` and `consume` with `from_state=True`."""

import subprocess
import sys

import pytest

import geoclaim


def point(name: str) -> dict[str, object]:
    return {"type": "Feature", "id": name, "properties": {}, "geometry": {"type": "Point", "coordinates": [1, 1]}}


def test_a_new_group_starts_from_the_state_and_so_does_each_call_without_a_group() -> None:
    ships = geoclaim.connect(local="ships")
    ships.publish([point(it) for it in "abcde"])
    ships.delete(["e"])
    subprocess.run([sys.executable, "-m", "geoclaim", "snapshot", "--local=ships"], check=True)

    def follow(group: str | None, from_state: bool = True) -> tuple[int, list[str]]:
        count, deleted = 0, []
        for batch in ships.changes(group=group, from_state=from_state, until_end=True):
            count += len(batch)
            deleted += list(batch.deleted)
            batch.commit()
        return count, deleted

    assert follow("log", from_state=False)[1] == ["e"]
    assert [follow("state"), follow("state")] == [(4, []), (0, [])]
    assert [follow(None), follow(None)] == [(4, []), (4, [])]
    with pytest.raises(geoclaim.ConfigurationError, match="from_state=True"):
        follow(None, from_state=False)
    assert ships.consume("log.gpkg", until_end=True).applied == 5
    assert ships.consume("state.gpkg", until_end=True, from_state=True).applied == 4
