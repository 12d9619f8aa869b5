"""Publishes and consumes a feature of 8 MB with an installed geoclaim, for `installations` and `image`.

  large_feature.py COMMAND...    with the program that this command starts
  large_feature.py               with the module of this Python

Each run has a new topic. The variables of `tests/services` name the servers, or GEOCLAIM_LOCAL a directory.
"""

import json
import math
import os
import subprocess
import sys
import uuid
from typing import Any

VERTICES = 200_000
AREA = (5, 45, 11, 48)

Feature = dict[str, Any]


def make_circle(name: str, longitude: float, latitude: float, vertices: int = VERTICES) -> Feature:
    angles = (math.tau * it / vertices for it in range(vertices))
    ring = [[longitude + math.cos(it), latitude + math.sin(it)] for it in angles]
    geometry = {"type": "Polygon", "coordinates": [[*ring, ring[0]]]}
    return {"type": "Feature", "id": name, "properties": {"name": name}, "geometry": geometry}


def pass_through_program(command: list[str], topic: str, features: list[Feature]) -> list[Feature]:
    """Uses only pipes, because the program can have another root."""
    lines = "".join(json.dumps(it) + "\n" for it in features)
    subprocess.run(
        [*command, "publish", "-", "--topic", topic, "--create-topic"], input=lines, text=True, check=True, timeout=600
    )
    options = ["--topic", topic, "--group", topic, "--aoi", ",".join(map(str, AREA)), "--sink", "stdout:", "--until-end"]
    printed = subprocess.check_output([*command, "consume", *options], timeout=600)
    return [json.loads(it) for it in printed.splitlines()]


def pass_through_module(topic: str, features: list[Feature]) -> list[Feature]:
    import geoclaim

    names = [it for it in ["local", "brokers", "store"] if f"GEOCLAIM_{it.upper()}" in os.environ]
    stream = geoclaim.connect(topic=topic, **{it: os.environ[f"GEOCLAIM_{it.upper()}"] for it in names})
    stream.publish(features)
    received: list[Feature] = []
    with stream.changes(group=topic, aoi=AREA, until_end=True) as changes:
        for batch in changes:
            received.extend(batch)
            batch.commit()
    return received


def main(command: list[str]) -> None:
    topic = f"large-{uuid.uuid4().hex}"
    inside = make_circle("inside", 8, 46.5)
    sent = [inside, make_circle("outside", -70, -33)]
    received = pass_through_program(command, topic, sent) if command else pass_through_module(topic, sent)
    ids = [it["id"] for it in received]
    assert ids == ["inside"], ids
    for member in ["properties", "geometry"]:
        assert received[0][member] == inside[member], f"the member {member} has changed"
    print(f"the {'program' if command else 'module'} has passed a feature of {len(json.dumps(inside))} bytes unchanged")


if __name__ == "__main__":
    main(sys.argv[1:])
