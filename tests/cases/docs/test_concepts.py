"""Runs the examples of the concept pages, and compares what they print with what the pages show."""

import re

import pytest

from guides import ROOT, blocks, shell

CONCEPTS = ["streams", "event-ids", "handlers", "state", "patches", "selection", "geometries", "copies", "private-columns"]
DATASETS = ["push-and-pull", "databases", "changes", "history", "damage", "geometries"]


def follow(program, name):
    return shell(program, "".join(blocks(f"{name}.md", "sh")))


@pytest.mark.parametrize("name", [*(f"concepts/{name}" for name in CONCEPTS), *(f"datasets/{name}" for name in DATASETS)])
def test_an_example_prints_what_its_page_shows(program, name):
    page = (ROOT / f"docs/{name}.md").read_text("utf-8")
    # Output is a block of text directly after its commands.
    shown = "".join(re.findall(r"```\n\n```text\n(.*?)```", page, re.DOTALL)).splitlines()
    assert shown
    printed = follow(program, name)
    remaining = iter(printed.splitlines())
    for line in shown:
        pattern = ".*".join(map(re.escape, line.split("…")))
        assert any(re.fullmatch(pattern, it) for it in remaining), f"{line}\nis not in\n{printed}"


def test_the_clipped_island_is_a_fraction_of_the_download(program):
    sizes = re.findall(r"downloaded 1 body \(([\d.]+) kB", follow(program, "concepts/partial-fetch"))
    assert [float(it) for it in sizes] == pytest.approx([350, 40], rel=0.2)
