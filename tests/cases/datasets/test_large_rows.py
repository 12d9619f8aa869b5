"""A large geometry is sent only when it changes, and a row with a very long value arrives."""

import hashlib
import json
import os
import random
from pathlib import Path

import pytest
import shapely

from dataset import WEST, lake
from program import changes


@pytest.mark.countries
def test_a_new_name_for_russia_costs_less_than_50_kb(program, file, web):
    codes = ["FIN", "LIE", "RUS", "SMR"]
    with open(os.environ["TEST_COUNTRIES"]) as lines:
        features = [json.loads(line.rstrip(",\n")) for line in lines if any(f'"{it}"' in line[-40:] for it in codes)]

    def push(name):
        for feature in features:
            feature["properties"]["name"] = name if feature["properties"]["A3"] == "RUS" else "other"
        Path("countries.geojsonl").write_text("".join(json.dumps(it) + "\n" for it in features))
        return program.push("countries.geojsonl", "--id-property=A3", "--store=store", "--topic=countries")

    push("Russia")
    program.pull(file, "--store", web.url, "--topic=countries")
    before = file.query("SELECT geom FROM countries WHERE A3 = 'RUS'")
    assert push("Russian Federation")["bytes_stored"] < 50_000
    web.requests.clear()
    assert changes(program.pull(file)) == (0, 1, 0)
    assert sum(it.sent for it in web.requests) < 50_000
    assert file.query("SELECT geom FROM countries WHERE name = 'Russian Federation'") == before


@pytest.mark.parametrize("options", [[], [WEST], ["--aoi=8.2,47,9,48", "--clip"], ["--to-crs=EPSG:2056"]], ids=" ".join)
def test_a_copy_keeps_a_large_geometry_whose_values_change(dataset, copy, options):
    dataset.rows["lake"] = lake()
    dataset.push()
    dataset.pull(copy, *options)
    before = copy.read("parcels").by("id")["lake"]
    dataset.change("lake")
    dataset.change("lake")
    report = dataset.pull(copy)
    assert (changes(report), report["body_bytes"]) == ((0, 1, 0), 0)
    assert copy.read("parcels").by("id")["lake"] == before | {"size": before["size"] + 2}
    dataset.program.run("verify", copy)


def test_a_filter_downloads_a_large_geometry_only_once_its_row_matches(dataset, file):
    dataset.rows["lake"] = lake(400)
    dataset.push()
    assert dataset.pull(file, "--where=size > 400")["body_bytes"] == 0
    dataset.change("lake")
    assert dataset.pull(file)["body_bytes"] > 0
    dataset.assert_in(file, ["lake"])


def test_a_geometry_that_changed_between_two_pulls_is_downloaded(dataset, file):
    dataset.rows["lake"] = lake(400)
    dataset.push()
    dataset.pull(file)
    dataset.rows["lake"] = lake(500)
    dataset.push()
    dataset.change("lake")
    dataset.pull(file)
    dataset.assert_in(file)


@pytest.mark.parametrize("place", [["--store=store", "--topic=features"], ["--local=local"]], ids=["store", "topic"])
@pytest.mark.parametrize("megabytes", [4, 200], ids=["small", "at_full_size"])
def test_a_point_with_a_very_long_text_arrives(program, file, place, megabytes):
    text = random.Random(1).randbytes(1000).hex() * 500 * megabytes
    point = '{"type":"Feature","id":%d,"properties":{"text":"%s"},"geometry":{"type":"Point","coordinates":[%d,47]}}\n'
    Path("points.geojsonl").write_text(point % (1, text, 8) + point % (2, "short", 20))
    expected = hashlib.sha256(text.encode()).digest()
    program.push("points.geojsonl", *place)
    program.pull(file, *place)
    [(found,)] = file.query("SELECT text FROM features WHERE fid = 1")
    assert hashlib.sha256(found.encode()).digest() == expected
    assert program.pull("east.gpkg", *place, "--aoi=19,46,21,48")["bytes_downloaded"] < 10_000
    if "--local=local" in place:
        [feature] = program.run("consume", *place, "--aoi=7,46,9,48", "--sink=stdout:", "--until-end").reports
        assert hashlib.sha256(feature["properties"]["text"].encode()).digest() == expected


@pytest.mark.parametrize("command", [["rollback", 2], ["sweep", "--keep-releases=1", "--delete"]], ids=["rollback", "sweep"])
def test_a_box_across_the_antimeridian_survives_a_writer_without_that_option(dataset, file, command):
    for south in [10, 11]:
        dataset.rows["band"] = lake() | {"geom": shapely.box(-100, south, 100, 20)}
        dataset.push("--long-edges=cross")
    dataset.program.run(*command, *dataset.place.writing)
    assert changes(dataset.pull(file, "--aoi=0,12,1,13")) == (0, 0, 0)
    assert changes(dataset.pull(file, "--aoi=170,12,171,13")) == (1, 0, 0)
