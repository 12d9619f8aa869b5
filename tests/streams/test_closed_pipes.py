"""A consumer whose reader has gone, as behind `| head`."""

import json
import os
import subprocess

import pytest
import shapely

from program import PATIENCE
from regional import RoutedTopic, upsert

pytestmark = pytest.mark.kafka


@pytest.mark.parametrize("options", [[], ["--until-end"], ["--from-state"]], ids=["live", "until-end", "from-state"])
def test_a_consumer_leaves_its_group_silently_and_the_next_run_gets_the_lines(program, options):
    world = RoutedTopic(program, {}).create()
    names = [f"f{number}" for number in range(20)]
    world.send(*(upsert(name, f"event-{name}", shapely.Point(1, 1)) for name in names))
    program.run("snapshot")
    # The broker must not end the session by itself before the test looks.
    args = ["consume", "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.group}", "-Xsession.timeout.ms=120000", *options]

    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as pipe:
        run = subprocess.run([program.path, *args], env=program.env, stdout=pipe, stderr=subprocess.PIPE, timeout=PATIENCE)
    said = [line for line in run.stderr.decode().splitlines() if "waiting for events" not in line]
    assert (run.returncode, said) == (0, [])
    assert world.admin().describe_consumer_groups([world.group])[world.group].result(PATIENCE).members == []

    rest = [] if "--until-end" in options else ["--until-end"]
    lines = program.run(*args, *rest).printed.splitlines()
    assert sorted(json.loads(line)["id"] for line in lines) == sorted(names)
