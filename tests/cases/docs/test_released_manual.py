"""The commands in the user documentation of the latest release still work: see `tests/compatibility`.

`check-manual.py` there checks its Rust code, and `tests/long/released-manual` the pages that need a setup. What the commands
print can change.
"""

import os
import re
import shlex

import pytest
from compatibility import released_manual as manual

from guides import shell
from nginx import free_port
from places import Bucket


def commands_of(page, language="sh"):
    return "".join(manual.blocks(manual.released(page), language))


def assert_parsed(program, commands):
    lines = re.findall(r"^geoclaim (.*)", commands.replace("\\\n", ""), re.MULTILINE)

    assert lines
    for line in lines:
        # The program refuses a wrong argument before it reaches --help.
        program.run(*shlex.split(re.split(r" [>|] ", line)[0], comments=True), "--help")


def test_each_exception_changes_its_file_and_quotes_an_upgrade_step():
    steps = manual.upgrade_steps()

    for exception in manual.exceptions():
        assert exception["old"] in (manual.PINNED / exception["file"]).read_text("utf-8"), exception
        assert exception["step"].strip() and exception["step"] in steps, f"{manual.STEPS!r} lacks the step of {exception}"


def test_each_file_with_commands_has_its_way_to_run():
    pages = {name for name in manual.files() for language in manual.COMMANDS if manual.blocks(manual.released(name), language)}
    programs = {name for name in manual.files() if not name.endswith((".md", ".rs"))}

    assert pages | programs == {*manual.STANDALONE, *manual.ON_KAFKA, *manual.WITH_SETUP, *manual.ILLUSTRATIONS}


@pytest.mark.parametrize("page", manual.STANDALONE)
def test_the_commands_of_a_page_succeed(program, page):
    commands = commands_of(page).replace("8085", str(free_port())).replace("--duration 30s", "--duration 1s")
    commands = commands.replace("https://maps.example.org/data", "store")

    assert shell(program, f"trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n{commands}")


@pytest.mark.kafka
@pytest.mark.parametrize("page", manual.ON_KAFKA)
def test_the_commands_of_a_page_succeed_on_kafka(program, page):
    bucket = Bucket(program, has_topic=True)
    topic, store = bucket.topic, bucket.reading[1]
    program.env |= {"GEOCLAIM_BROKERS": os.environ["TEST_BROKERS"], "GEOCLAIM_TOPIC": topic, "GEOCLAIM_STORE": store}
    # All tests share a broker, so groups and topics get a prefix.
    commands = re.sub(r"(--group |--topic |kafka:)", rf"\1{topic}-", commands_of(page))

    assert shell(program, commands)


@pytest.mark.parametrize("page", manual.ILLUSTRATIONS)
def test_the_program_parses_the_commands_that_name_the_servers_of_the_reader(program, page):
    assert_parsed(program, commands_of(page))


def test_the_program_parses_the_commands_of_the_shell_blocks(program):
    assert_parsed(program, "".join(commands_of(page, "shell") for page in manual.files()))
