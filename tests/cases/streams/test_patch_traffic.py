"""A small edit to Russia, among the 250 countries, is a small download. A proxy before the store counts the bytes."""

import os
import re
import shutil
from pathlib import Path

import pytest
import shapely

from coasts import uses
from copies import GeoPackage
from places import Bucket
from web import Proxy

MOST_BYTES = 100_000

# A position that is neither the first nor the last of its ring.
VERTEX = re.compile(rb"(?<=\d\],)\[(-?\d+\.\d+),(-?\d+\.\d+)\](?=,\[-?\d)")
# A polygon without holes, after another one.
ISLAND = re.compile(rb"(?<=\]\]\]),\[\[\[[^\]]*(\],\[[^\]]*){3,200}\]\]\]")


def replaced(text, pattern, start, replacement):
    found = pattern.search(text, start)
    return text[: found.start()] + found.expand(replacement) + text[found.end() :]


EDITS = [
    lambda text, start: text.replace(b'"properties":{', b'"properties":{"note_%d":true,' % start),
    lambda text, start: replaced(text, VERTEX, start, rb"[\g<1>1,\2]"),
    lambda text, start: replaced(text, VERTEX, start, rb"\g<0>,[\g<1>1,\g<2>1]"),
    lambda text, start: replaced(text, ISLAND, start, b""),
]


@pytest.mark.s3
@pytest.mark.countries
def test_each_of_ten_edits_costs_less_than_100_kb_alone_and_in_a_backlog(program):
    place = ["--local=data", *Bucket(program, has_topic=False).reading]
    publish = ["publish", *place, "--id-property=A3", "--patches", "--report=json"]
    assert program.run(*publish, os.environ["TEST_COUNTRIES"]).reports[-1]["published"] == 250
    with open(os.environ["TEST_COUNTRIES"], "rb") as lines:
        [russia] = [line.rstrip(b",\n") for line in lines if b'"RUS"' in line[-40:]]

    with Proxy(os.environ["AWS_ENDPOINT"], lambda _, forward: forward()) as proxy:

        def consume(name, *options):
            """Returns the report of a consumer in Siberia, and all bytes that it has got from the store."""
            program.env["AWS_ENDPOINT"] = proxy.origin
            own = [f"--sink={name}.gpkg", f"--cache={name}", "--aoi=90,60,100,65", "--until-end", "--report=json"]
            report = program.run("consume", *place, *own, *options).reports[-1]
            program.env["AWS_ENDPOINT"] = os.environ["AWS_ENDPOINT"]
            return report, sum(it.sent for it in proxy.take_requests())

        _, whole = consume("prompt")
        assert whole > 5_000_000
        shutil.copy("prompt.gpkg", "late.gpkg")
        shutil.copytree("prompt", "late")
        costs = []
        for number in range(10):
            russia = EDITS[number % len(EDITS)](russia, number * len(russia) // 11)
            Path("russia.geojson").write_bytes(russia)
            program.run(*publish, "russia.geojson")
            report, sent = consume("prompt")
            assert (report["applied"], uses(report)) == (1, (1, 0, 0))
            costs.append(sent)
        report, backlog = consume("late")
    print(f"bytes of the whole body: {whole}; of each edit: {costs}; of all in a backlog: {backlog}")
    assert min(costs) > 0 and max(costs) < MOST_BYTES
    assert uses(report) == (10, 0, 0) and report["bytes_fetched"] <= backlog <= sum(costs)

    expected = shapely.from_geojson(russia)
    for name in ["prompt", "late"]:
        [row] = GeoPackage(f"{name}.gpkg").read("features").rows
        assert row["geom"].equals_exact(expected, 0) and row["properties"].count("note_") == 3
