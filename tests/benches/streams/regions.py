"""Large features in regions that cut them: real countries for the strips and the copies, and generated bodies otherwise."""

import itertools
import json
import math
import random
import tempfile
from collections.abc import Callable
from pathlib import Path

from database import Database
from figures import Figures, expect
from jobs import Site, Variant, empty_site, new_site
from large_features import HANDLER, countries
from table_stream import geopackage_rows

WORLD = "-180,-90,180,90"
# Cuts each generated body.
BOX = "10,40,20,60"
# About 1 MiB of text in degrees.
VERTICES = 46_000
EARTH_METRES = 6_378_137

Position = list[float]


def strips() -> str:
    """Returns 90 boxes with a width of 2 degrees, and gaps of 2 degrees."""
    return json.dumps([[west, -90, west + 2, 90] for west in range(-180, 180, 4)])


def in_degrees(x: float, y: float) -> Position:
    return [round(x, 7), round(y, 7)]


def in_web_mercator(x: float, y: float) -> Position:
    return [round(EARTH_METRES * math.radians(x), 2), round(EARTH_METRES * math.asinh(math.tan(math.radians(y))), 2)]


def feature(number: int, position: Callable[[float, float], Position]) -> dict[str, object]:
    """Returns a ring with bays around 10° E, 50° N. It begins outside of `BOX`."""
    generator = random.Random(number)
    phase = generator.uniform(0, math.tau)
    ring = []
    for vertex in range(VERTICES):
        angle = math.tau * vertex / VERTICES
        radius = 0.5 + 0.1 * math.sin(9 * angle + phase) + generator.uniform(0, 0.00005)
        ring.append(position(10 - radius * math.cos(angle), 50 - radius * math.sin(angle)))
    return {"type": "Feature", "id": number, "properties": {}, "geometry": {"type": "Polygon", "coordinates": [[*ring, ring[0]]]}}


def compact(value: object, sort_keys: bool = False) -> str:
    return json.dumps(value, separators=(",", ":"), sort_keys=sort_keys) + "\n"


def write_forms(folder: Path, count: int) -> dict[str, list[str]]:
    """Returns the arguments of `publish` for each form of the same bodies. The slow forms have fewer bodies."""
    usual = [compact(feature(number, in_degrees)) for number in range(count)]
    forms = {
        "usual text": usual,
        "sorted keys": [compact(json.loads(line), sort_keys=True) for line in usual],
        "text with spaces": [line.replace(",", ", ").replace("[", "[ ").replace("]", " ]") for line in usual],
        "projected": [compact(feature(number, in_web_mercator)) for number in range(math.ceil(count / 4))],
    }
    arguments = {}
    for form, lines in forms.items():
        file = folder / f"{form}.geojsonl"
        file.write_text("".join(lines))
        arguments[form] = [str(file), *(["--crs=EPSG:3857"] if form == "projected" else [])]
    return arguments


def read(site: Site, areas: str, job: str) -> tuple[float, int]:
    """Returns the processor seconds of a handler, and the number of its features."""
    result = site.run("consume", f"--aoi={areas}", "--sink=stdout:", f"--group={site.topic}-{job}", "--until-end", measured=job)
    with result.output.open("rb") as output:
        return result.processor_seconds, sum(b'"coordinates"' in line for line in output)


def measure_form(site: Site, form: str, arguments: list[str], figures: Figures) -> tuple[float, float]:
    """Returns the processor seconds of the publisher and of the region."""
    written = site.run("publish", *arguments, "--create-topic", "--report=json", measured="form-write")
    seconds, count = read(site, BOX, "form-read")
    expect("the number of features in the region", count, written.report()["stored"])

    name = site.variant.name
    figures.add(f"{form}, MB of GeoJSON", name, Path(arguments[0]).stat().st_size / 1e6)
    figures.add(f"{form} published, processor seconds", name, written.processor_seconds)
    figures.add(f"{form} read in one box, processor seconds", name, seconds)
    return written.processor_seconds, seconds


def measure_countries(site: Site, source: Path, figures: Figures) -> None:
    name = site.variant.name
    count = site.run("publish", str(source), "--id-property=A3", "--create-topic", "--report=json").report()["published"]
    areas = site.folder / "strips.json"
    areas.write_text(strips())

    seconds, in_strips = read(site, str(areas), "strips")
    figures.add("countries in the strips", name, in_strips)
    figures.add("countries read in the strips, processor seconds", name, seconds)

    copy = site.folder / "strips.gpkg"
    result = site.run("consume", f"--aoi={areas}", f"--sink={copy}", f"--group={site.topic}-gpkg", "--until-end", measured="gpkg")
    expect("the number of rows of the GeoPackage", geopackage_rows(copy), in_strips)
    figures.add("countries into a GeoPackage with the strips, processor seconds", name, result.processor_seconds)

    database = Database(site)
    before = database.processor_seconds()
    result = site.run("consume", f"--aoi={WORLD}", *database.options, "--until-end", measured="postgis")
    server_seconds = database.processor_seconds() - before
    expect("the number of rows in PostGIS", database.rows(), count)
    figures.add("countries into PostGIS, processor seconds of the server", name, server_seconds)
    figures.add("countries into PostGIS, processor seconds with the server", name, result.processor_seconds + server_seconds)


def measure(variants: list[Variant], country_count: int, body_count: int, rounds: int, figures: Figures) -> None:
    # A new broker is slow with its first topic and its first group, which would count for the first variant.
    with new_site(variants[0]) as site:
        site.run(*HANDLER, f"--group={site.topic}", "--until-end")

    with tempfile.TemporaryDirectory() as inputs:
        source = Path(inputs) / "countries.geojsonl"
        source.write_bytes(b"".join(itertools.islice(countries(), country_count)))
        forms = write_forms(Path(inputs), body_count)

        for number in range(rounds):
            turns = variants[::-1] if number % 2 else variants
            for variant in turns:
                with empty_site(variant) as site:
                    measure_countries(site, source, figures)

            seconds = {}
            for form, variant in itertools.product(forms, turns):
                with empty_site(variant) as site:
                    seconds[form, variant] = measure_form(site, form, forms[form], figures)
            for variant in turns:
                pairs = zip(seconds["sorted keys", variant], seconds["usual text", variant], strict=True)
                for job, (with_sorted_keys, usual) in zip(["published", "read"], pairs, strict=True):
                    figures.add(f"sorted keys {job}, factor of the usual order", variant.name, with_sorted_keys / usual)
