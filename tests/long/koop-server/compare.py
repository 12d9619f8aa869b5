"""Pushes layers of Koop, and compares each pulled copy with what GDAL reads there. `tests/long/koop` runs this."""

import json
import os
import random
import subprocess
import tempfile
from pathlib import Path

import shapely

ROWS = 2_490
FIELDS = {"OBJECTID": "Integer", "name": "String", "girth": "Integer", "height": "Double", "planted": "Date"}


def shape_of(kind, place):
    x, y = place.x, place.y
    ring = place.buffer(0.002, 3).difference(place.buffer(0.001, 2))
    return {
        "trees": place,
        "paths": shapely.MultiLineString([[(x, y), (x + 0.001, y)], [(x, y + 0.001), (x + 0.002, y + 0.003)]]),
        "parks": shapely.MultiPolygon([ring, place.buffer(0.0005, 2), shapely.box(x + 0.01, y, x + 0.02, y + 0.01)]),
    }[kind]


def feature(kind, number):
    chance = random.Random(number)
    values = {
        "OBJECTID": 3 * number,
        "name": f'Bäume "{number}"' if number % 7 else None,
        "girth": chance.randrange(500),
        "height": chance.random() * 30,
        "planted": f"{chance.randrange(1950, 2020)}-03-04T05:06:07.000Z",
    }
    place = shapely.Point(8 + chance.random(), 47 + chance.random())
    return {"type": "Feature", "properties": values, "geometry": shape_of(kind, place).__geo_interface__}


def serve(kind, numbers):
    fields = [{"name": name, "type": type_} for name, type_ in FIELDS.items()]
    metadata = {"name": kind, "idField": "OBJECTID", "maxRecordCount": 1_000, "fields": fields}
    features = [feature(kind, number) for number in numbers]
    Path(f"{kind}.geojson").write_text(json.dumps({"type": "FeatureCollection", "metadata": metadata, "features": features}))


def run(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=600).stdout


def read(dataset):
    """Returns the values and the geometry of each object id, as GDAL reads them."""
    text = run("ogr2ogr", "-f", "GeoJSON", "-preserve_fid", "-lco", "SIGNIFICANT_FIGURES=17", "/vsistdout/", dataset)
    rows = {}
    for it in json.loads(text)["features"]:
        values = {name: value for name, value in it["properties"].items() if name != "OBJECTID" and value is not None}
        rows[it["id"]] = values, shapely.normalize(shapely.geometry.shape(it["geometry"]))
    return rows


def compare(origin, kind, numbers, changes):
    serve(kind, numbers)
    layer = f"{origin}/town/rest/services/{kind}/FeatureServer/0"
    store = "--store=store", f"--dataset={kind}"
    report = json.loads(run(os.environ["TEST_PROGRAM"], "push", layer, *store, "--report=json"))
    run(os.environ["TEST_PROGRAM"], "pull", f"{kind}.gpkg", *store)
    copy, wanted = read(f"{kind}.gpkg"), read(f"ESRIJSON:{layer}/query?where=1%3D1&outFields=*&orderByFields=OBJECTID&f=json")
    assert len(wanted) == len(numbers), f"GDAL reads {len(wanted)} rows"
    assert copy.keys() == wanted.keys()
    for key, (values, geometry) in wanted.items():
        assert copy[key] == (values, geometry), f"{kind} {key}: {copy[key]} against {values, geometry}"
        assert values["planted"] and not geometry.is_empty
    assert (report["added"], report["changed"], report["deleted"]) == changes, report
    print(f"{kind}: release {report['release']} equals the {len(wanted)} rows that GDAL reads")


def main():
    server = Path(__file__).resolve().with_name("server.js")
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        with subprocess.Popen(["node", server, folder], stdout=subprocess.PIPE, text=True) as koop:
            try:
                port = next(line for line in koop.stdout if line.strip().isdigit())
                for kind in ["trees", "paths", "parks"]:
                    compare(f"http://127.0.0.1:{int(port)}", kind, range(1, ROWS + 1), (ROWS, 0, 0))
                compare(f"http://127.0.0.1:{int(port)}", "trees", range(11, ROWS + 6), (5, 0, 10))
            finally:
                koop.kill()


if __name__ == "__main__":
    main()
