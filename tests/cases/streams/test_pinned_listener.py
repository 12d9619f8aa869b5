"""A listener answers and publishes as those of the releases since f8390cca have done: see `tests/compatibility`."""

import json

import pytest

from pinned import FIXTURES
from pinned_listener import exchanges

FILES = {path.stem: path for path in sorted((FIXTURES / "f8390cca/listener").iterdir())}


def recorded(name):
    """Returns the setup of a listener, and its exchanges."""
    setup, *lines = map(json.loads, FILES[name].read_text().splitlines())
    return setup, lines


def without_additions(members, released):
    """Leaves out the members that none of the released objects has."""
    return {name: value for name, value in members.items() if any(name in it for it in released)}


@pytest.mark.parametrize("name", FILES)
def test_each_request_gets_the_answer_and_the_envelope_of_the_release(program, name):
    setup, released = recorded(name)
    envelopes = [it["envelope"] for file in FILES for it in recorded(file)[1] if "envelope" in it]
    found = exchanges(program, setup, [it["request"] for it in released])

    assert released
    for new, old in zip(found, released, strict=True):
        if "envelope" in new:
            new["envelope"] = without_additions(new["envelope"], envelopes)
        if "problem" in new["answer"]:
            new["answer"]["problem"] = without_additions(new["answer"]["problem"], [old["answer"].get("problem", {})])
        assert new == old, old["request"]
