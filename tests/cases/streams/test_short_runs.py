"""What a `consume --until-end` waits for, and what it leaves behind."""

import os
import ssl
import threading
import time
from pathlib import Path

import pytest
import shapely

from places import Bucket
from program import PATIENCE
from regional import RoutedTopic, upsert

pytestmark = pytest.mark.kafka

POINT = shapely.Point(1, 1)
# Seconds after which the broker answers a fetch at the end of a partition. A run takes far less.
FETCH_WAIT = 240


@pytest.fixture
def world(program):
    return RoutedTopic(program, {})


def consume(world, sink, *options):
    group = f"--group={world.group}"
    return world.program.run("consume", "--aoi=0,0,4,4", f"--sink={sink}", group, "--until-end", "--report=json", *options)


def report_without_a_wait(world):
    """Returns the report of a run, unless that has waited for a fetch without records."""
    started = time.monotonic()
    run = consume(world, "copy.gpkg", f"-Xfetch.wait.max.ms={FETCH_WAIT * 1_000}", "-Xsocket.timeout.ms=300000")
    assert time.monotonic() - started < FETCH_WAIT
    return run.reports[-1]


def test_a_run_with_nothing_new_waits_for_no_fetch(world):
    world.create()
    world.send(upsert("well", "first", POINT))
    assert consume(world, "copy.gpkg").reports[-1]["applied"] == 1

    assert report_without_a_wait(world)["consumed"] == 0


def test_a_run_waits_for_no_fetch_after_its_last_record(world):
    # The client can begin to fetch one partition before the others, which then wait behind its next fetch.
    world.create(partitions=1)
    consume(world, "copy.gpkg")
    world.send(*(upsert(f"well-{number}", "first", POINT) for number in range(100)))

    assert report_without_a_wait(world)["applied"] == 100


def test_a_run_has_committed_and_left_its_group_when_it_exits(world):
    world.create()
    for number in range(5):
        world.send(upsert("well", f"edit-{number}", POINT))

        assert consume(world, "copy.gpkg").reports[-1]["applied"] == 1

        group = world.admin().describe_consumer_groups([world.group])[world.group].result(PATIENCE)
        assert not group.members
        assert all(offset == end for _, offset, end in world.positions())


def test_the_clients_of_a_store_read_the_authorities_once(program, world):
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    world.create()
    authorities = Path(ssl.get_default_verify_paths().cafile or "/etc/ssl/certs/ca-certificates.crt").read_bytes()
    # Each reading gets a new pipe, so that none can continue the one before.
    pipe = program.folder / "authorities.pem"
    os.mkfifo(pipe)
    readings = []

    def serve():
        while True:
            with pipe.open("wb") as reader:
                readings.append(1)
                pipe.unlink()
                os.mkfifo(pipe)
                reader.write(authorities)

    threading.Thread(target=serve, daemon=True).start()
    program.env["SSL_CERT_FILE"] = str(pipe)

    consume(world, "copy.gpkg")

    assert 1 <= len(readings) <= 2, "a slow start reads them a second time"
