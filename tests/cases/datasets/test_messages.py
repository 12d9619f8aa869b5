"""What `push` and `pull` tell a person: progress on a terminal, and the warning about an empty copy."""

import contextlib
import os
import pty
import re
import select
import subprocess
import termios
import threading
from collections.abc import Iterator

import pytest

from copies import GeoPackage
from dataset import WEST, Dataset
from places import TOPIC
from program import PATIENCE, PROGRAM, Program, tool
from web import Request, WebServer


@contextlib.contextmanager
def in_terminal(program: Program, *args: str) -> Iterator[int]:
    """Starts the program, and yields the descriptor from which its terminal is read."""
    screen, device = pty.openpty()
    termios.tcsetwinsize(device, (24, 200))
    env = program.env | {"TERM": "xterm"}
    with subprocess.Popen([PROGRAM, *args], env=env, stdin=subprocess.DEVNULL, stderr=device) as process:
        os.close(device)
        try:
            yield screen
        finally:
            process.kill()
            os.close(screen)


def wait_for_text(screen: int, text: str) -> None:
    shown = b""
    # Reading fails when the program has ended.
    with contextlib.suppress(OSError):
        while text.encode() not in shown and select.select([screen], [], [], PATIENCE)[0]:
            shown += os.read(screen, 4096)
    assert text.encode() in shown, shown[-2000:]


def test_a_pull_shows_its_total_while_it_waits_for_a_part(program: Program, dataset: Dataset, web: WebServer) -> None:
    is_seen = threading.Event()

    def hold_parts(request: Request) -> None:
        if web.serve(request).body.startswith(b"PAR1"):
            is_seen.wait(PATIENCE)

    web.intercept = hold_parts
    with in_terminal(program, "pull", "copy.gpkg", f"--store={web.url}", f"--topic={TOPIC}") as screen:
        try:
            wait_for_text(screen, f": 0 of {len(dataset.rows)}")
        finally:
            is_seen.set()
        wait_for_text(screen, "10 added")


@pytest.mark.parametrize("had_rows", [False, True])
def test_a_pull_warns_once_if_its_area_misses_the_dataset(dataset: Dataset, copy: GeoPackage, had_rows: bool) -> None:
    def pull(*options: str) -> str:
        return dataset.program.run("pull", copy, *dataset.place.reading, *options).said

    if had_rows:
        assert "warning" not in pull()
        smaller = pull(WEST)
        assert "5 deleted" in smaller and "warning" not in smaller
    assert f'warning: the layer "{TOPIC}" is empty' in pull("--aoi=47,8,48,9")
    assert "warning" not in pull()


def test_a_wrong_address_is_named_as_a_cause(dataset: Dataset, file: GeoPackage, web: WebServer) -> None:
    run = dataset.program.run("pull", file, "--store", f"{web.url}/wrong", "--topic", dataset.place.topic, code=1)
    run.says("the folder above releases/", "\n  --store ", "\n  --topic ")


def test_a_web_server_is_not_taken_for_another_kind_of_store(dataset: Dataset, file: GeoPackage, web: WebServer) -> None:
    run = dataset.program.run
    run("push", dataset.write(), "--store", web.url, "--topic=parcels", code=2).says("the directory or the bucket that it serves")
    run("pull", file, "--store", web.url.replace("://", "://office:sesame@"), code=2).says("~/.netrc")


def test_a_first_push_names_its_dataset_and_a_key_that_can_change(dataset: Dataset) -> None:
    tool("ogr2ogr", "export.gpkg", dataset.write(), "-select", "name")
    push = ["push", "export.gpkg", "--store=store"]
    dataset.program.run(*push, "--topic=numbered").says("created the dataset numbered", 'the key "fid"', "--id-property")
    tool("ogr2ogr", "-update", "export.gpkg", dataset.write(), "-select", "name", "-nln", "roads")
    several = dataset.program.run(*push, "--topic=several", "--all-tables").says('the key "fid"').said
    assert re.search(r'the ids in the tables \[.*"roads".*\] are', several), several
    tool("ogrinfo", "export.gpkg", "-sql", "DROP TABLE roads")
    again = dataset.program.run(*push, "--topic=numbered", "--resend").says("release 2").said
    assert "created" not in again and "--id-property" not in again
    assert "--id-property" not in dataset.program.run(*push, "--topic=named", "--id-property=name").says("created").said
    other_ids = ["--topic=numbered", "--id-property=name", "--max-delete=50%"]
    dataset.program.run(*push, *other_ids, code=1).says("all its ids are new", "--max-delete")
