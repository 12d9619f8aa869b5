"""A small area costs only small parts of large bodies."""

import json
import os
from pathlib import Path

import pytest
import shapely

ICELAND = (-25, 63, -13, 67)

# The countries whose boxes meet that of Iceland, if the antimeridian is ignored.
CODES = ["GRL", "ISL", "RUS", "USA"]


@pytest.mark.countries
def test_iceland_downloads_less_than_a_megabyte_of_bodies(program, file, web):
    countries = Path("countries.geojsonl")
    with open(os.environ["TEST_COUNTRIES"]) as lines:
        countries.write_text("".join(line.rstrip(",\n") + "\n" for line in lines if any(f'"{it}"' in line[-40:] for it in CODES)))
    assert program.push(countries, "--id-property=A3", "--store=store", "--topic=countries")["features"] == len(CODES)
    area = ",".join(map(str, ICELAND))
    report = program.pull(file, "--store", web.url, "--topic=countries", f"--aoi={area}", "--clip")
    assert 0 < report["body_bytes"] == sum(it.sent for it in web.requests if "/geom/" in it.path) < 1_000_000

    with open(countries) as lines:
        [iceland] = [json.loads(line.rstrip(",\n")) for line in lines if '"ISL"' in line[-40:]]
    expected = shapely.geometry.shape(iceland["geometry"])
    found = file.read("countries").values("geom", "A3")
    assert found.keys() == {"ISL"}
    assert found["ISL"].bounds == expected.bounds and found["ISL"].area == pytest.approx(expected.area, rel=1e-6)
