"""A consumer whose reader has gone, as behind `| head`."""

import json
import os
import subprocess

import pytest
import shapely

from program import PATIENCE
from regional import RoutedTopic, upsert


def run_without_reader(program, *args):
    """Returns the exit status, and the messages."""
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as pipe:
        run = subprocess.run([program.path, *args], env=program.env, stdout=pipe, stderr=subprocess.PIPE, timeout=PATIENCE)
    return run.returncode, run.stderr.decode()


@pytest.mark.parametrize("report", ["text", "json"])
def test_a_closed_pipe_is_a_failure_only_with_a_group(program, report):
    (program.folder / "points.csv").write_text("id,lon,lat\na,1,1\n")
    program.run("publish", "points.csv", "--local=feed")
    args = ["consume", "--local=feed", "--aoi=0,0,4,4", "--sink=stdout:", "--until-end", f"--report={report}"]
    assert run_without_reader(program, *args) == (0, "")

    program.env["GEOCLAIM_GROUP"] = "reader"
    code, said = run_without_reader(program, *args)
    assert code == 1 and "the reader has closed the pipe" in said


@pytest.mark.kafka
@pytest.mark.parametrize("options", [[], ["--until-end"], ["--from-state"]], ids=["live", "until-end", "from-state"])
def test_a_consumer_fails_and_leaves_its_group_and_the_next_run_gets_the_lines(program, options):
    world = RoutedTopic(program, {}).create()
    names = [f"f{number}" for number in range(20)]
    world.send(*(upsert(name, f"event-{name}", shapely.Point(1, 1)) for name in names))
    program.run("snapshot")
    # The broker must not end the session by itself before the test looks.
    args = ["consume", "--aoi=0,0,4,4", "--sink=stdout:", f"--group={world.group}", "-Xsession.timeout.ms=120000", *options]

    code, said = run_without_reader(program, *args)
    assert code == 1 and "the reader has closed the pipe" in said
    assert world.admin().describe_consumer_groups([world.group])[world.group].result(PATIENCE).members == []

    rest = [] if "--until-end" in options else ["--until-end"]
    lines = program.run(*args, *rest).printed.splitlines()
    assert sorted(json.loads(line)["id"] for line in lines) == sorted(names)
