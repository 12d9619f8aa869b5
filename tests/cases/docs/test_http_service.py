"""The services in Python, Java and Express of the guide to `--sink http://`."""

import contextlib
import json
import os
import subprocess
from pathlib import Path

import pytest
import shapely

from guides import MANUAL, ROOT, blocks, shell
from nginx import free_port
from program import tool, wait_until
from regional import RoutedTopic, feature, static

GUIDE = "guides/http-service.md"
SERVICE = MANUAL / "examples/http/FeatureTable.java"


def rows():
    return list(Path("table").glob("*.geojson"))


def assert_table_equals(source, box):
    area = shapely.box(*box)
    expected = {
        row["id"]: json.loads(json.dumps(row)) for row in source if area.intersects(shapely.geometry.shape(row["geometry"]))
    }
    table = [json.loads(file.read_bytes()) for file in rows()]
    assert expected and sorted(row["id"] for row in table) == sorted(expected)
    assert [row["id"] for row in table if row != expected[row["id"]]] == []


@contextlib.contextmanager
def running_service(port):
    """Ends with SIGKILL."""
    with subprocess.Popen(["java", "-XX:TieredStopAtLevel=1", "-cp", ".", "FeatureTable", str(port), "table"]) as process:
        try:
            yield
        finally:
            process.kill()


def test_the_commands_of_the_guide_move_the_table_to_chile(program):
    port = str(free_port())
    [service] = blocks(GUIDE, "python")
    Path("service.py").write_text(service.replace("8080", port))
    commands = "".join(blocks(GUIDE, "sh")[1:]).replace("8080", port)  # test_path.py runs the first
    shell(program, f"trap 'kill $! || true' EXIT\n{commands}")
    assert_table_equals(json.loads((ROOT / "cli/sample/features.geojson").read_bytes())["features"], (-72, -35, -70, -32))


@pytest.mark.kafka
@pytest.mark.program("javac")
def test_the_table_equals_the_source_after_kills_a_moved_border_and_a_feature_of_30_mb(program):
    tool("javac", "-d", ".", SERVICE)
    port = free_port()
    world = RoutedTopic(program, {}).create()
    # A static member need not wait for the session of the killed one.
    consume = [
        "consume",
        f"--sink=http://127.0.0.1:{port}/features",
        f"--group={world.group}",
        "--concurrent-calls=8",
        *static(0),
    ]

    def publish(step, *others):
        """In each step, some features are deleted, come back, enter or leave."""
        numbers = [number for number in range(600) if number % 10 != step]
        source = [feature(f"../ü +%{number}", shapely.Point((number + step) % 8 + 0.5, 1), step=step) for number in numbers]
        world.publish([*source, *others], "--delete-missing", "--max-delete=100%")
        return [*source, *others]

    publish(0)
    with program.start(*consume, "--aoi=0,0,4,4") as run:
        with running_service(port):
            wait_until(lambda: run.has_ended() or rows(), 0.001)
        publish(1)
        wait_until(lambda: run.has_ended() or "retrying" in run.output(1))
        before = set(rows())
        with running_service(port):
            run.kill_when(lambda: set(rows()) != before)

    coast = feature("coast", shapely.segmentize(shapely.Point(3, 2).buffer(0.5), 4e-6))
    source = publish(2, coast)
    with running_service(port):
        program.run(*consume, "--aoi=0,0,4,4", "--until-end")
        assert_table_equals(source, (0, 0, 4, 4))
        assert max(file.stat().st_size for file in rows()) > 30_000_000

        before = set(rows())
        with program.start(*consume, "--aoi=3.75,0,7,4") as run:
            run.kill_when(lambda: set(rows()) != before)
        program.run(*consume, "--aoi=3.75,0,7,4", "--until-end")
        assert_table_equals(source, (3.75, 0, 7, 4))


EXPRESS = """
const express = require("express");
const fs = require("fs");
const app = express();
%s
app.post("/features", (request, response) => {
    const row = `table/${Buffer.from(decodeURIComponent(request.get("ce-subject"))).toString("hex")}.geojson`;
    if (request.get("ce-type") === "geoclaim.feature.upsert") {
        fs.writeFileSync(row, JSON.stringify(request.body));
    } else {
        fs.rmSync(row, {force: true});
    }
    response.sendStatus(204);
});
app.listen(Number(process.argv[2]), "127.0.0.1");
"""


@pytest.mark.express
def test_a_service_in_express_gets_a_feature_of_30_mb_with_the_line_of_the_guide(program):
    [line] = blocks(GUIDE, "js")
    Path("service.js").write_text(EXPRESS % line)
    Path("table").mkdir()
    coast = feature("coast", shapely.segmentize(shapely.Point(3, 2).buffer(0.5), 4e-6))
    source = [coast, feature("Zone 7/ü", shapely.Point(1, 1))]
    Path("source.geojsonl").write_text("\n".join(map(json.dumps, source)))
    program.run("publish", "source.geojsonl", "--local=feed")

    port = free_port()
    consume = ["consume", "--local=feed", f"--sink=http://127.0.0.1:{port}/features", "--until-end", "--sink-timeout=10m"]
    with subprocess.Popen(["node", "service.js", str(port)], env=program.env | {"NODE_PATH": os.environ["TEST_EXPRESS"]}) as node:
        try:
            program.run(*consume, "--aoi=0,0,4,4")
            assert_table_equals(source, (0, 0, 4, 4))
            assert max(file.stat().st_size for file in rows()) > 30_000_000
            program.run(*consume, "--aoi=2,0,4,4")
            assert_table_equals(source, (2, 0, 4, 4))
        finally:
            node.kill()
