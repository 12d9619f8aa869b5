"""Runs the commands of the guides. Only addresses, ports and absolute paths are replaced."""

import contextlib
import json
import re
import socket
import ssl
import urllib.request
from pathlib import Path

import geopandas
import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from guides import MANUAL, SCHEDULE, blocks, shell
from nginx import nginx
from portal import Portal, tree
from program import PATIENCE, wait_until
from town import NORTH, layers_of, write


def follow(program, page, address, replacement):
    """Runs the commands of a page, and returns what they print."""
    commands = "".join(blocks(page, "sh"))
    assert address in commands
    return shell(program, commands.replace(address, replacement))


@pytest.mark.nginx
def test_offices_get_a_new_name_over_https(program):
    [locations] = blocks("datasets/table-to-offices.md", "nginx")
    program.env["SSL_CERT_FILE"] = str(program.folder / "nginx/authority.pem")
    with nginx(program.folder / "nginx", locations.replace("/srv", str(program.folder))) as url:
        follow(program, "datasets/table-to-offices.md", "https://maps.example.org/data", url)
        tls = ssl.create_default_context(cafile=program.env["SSL_CERT_FILE"])
        client = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        with client.open(f"{url}/releases/countries/latest.json", timeout=PATIENCE) as pointer:
            assert pointer.headers["Cache-Control"] == "no-cache"

    for file, name in [("vaduz.gpkg", "Fürstentum Liechtenstein"), ("iceland.gpkg", "Iceland")]:
        assert list(GeoPackage(file).read("countries").by("name")) == [name]


def test_offices_get_their_names_back_after_a_bad_night(program):
    push = "geoclaim push --store store --dataset countries --max-delete 10percent"
    commands = f"""
        cp cli/sample/features.geojson nightly.geojson
        {push} nightly.geojson
        geoclaim pull store/releases/countries/ vaduz.gpkg --aoi=5,45,11,48
        geoclaim pull store/releases/countries/ iceland.gpkg --aoi=-25,63,-13,67
        sed -i 's/"name":"Liechtenstein"/"name":"Fürstentum Liechtenstein"/' nightly.geojson
        {push} nightly.geojson
        sed '10,40d' nightly.geojson > broken.geojson
        {push} broken.geojson || echo "refused with status $?"
        sed 's/"name":"[^"]*"/"name":"n.a."/' nightly.geojson > broken.geojson
        {push} broken.geojson
        geoclaim pull vaduz.gpkg
        geoclaim diff store/releases/countries/
        geoclaim rollback 2 --store store --dataset countries
        for copy in vaduz.gpkg iceland.gpkg; do geoclaim pull $copy; geoclaim verify $copy; done
    """

    printed = shell(program, commands)

    assert "release 2 to release 3: 0 added, 74 changed, 0 deleted\n  74 name\n" in printed
    assert "refused with status 1" in printed
    assert printed.count("compared with release 4") == 2, printed
    for file, name in [("vaduz.gpkg", "Fürstentum Liechtenstein"), ("iceland.gpkg", "Iceland")]:
        assert list(GeoPackage(file).read("countries").by("name")) == [name]


def write_buildings(month):
    """Writes a row of 100 buildings, of which 38 are in Zurich. In December, each tenth is higher."""
    rows = [
        {
            "id": f"b{number}",
            "height": 12.5 if month == 12 and number % 10 == 0 else 9.5,
            "version": month,
            "sources": [{"dataset": f"survey {month}"}],
            "geometry": shapely.box(8.301 + number * 0.005, 47.37, 8.3012 + number * 0.005, 47.3702).wkb,
        }
        for number in range(100)
    ]
    column = {"encoding": "WKB", "geometry_types": ["Polygon"]}
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": column}}
    folder = Path(f"provider/2026-{month}/buildings")
    folder.mkdir(parents=True)
    table = pyarrow.Table.from_pylist(rows).replace_schema_metadata({"geo": json.dumps(geo)})
    pyarrow.parquet.write_table(table, folder / "part-0.parquet")


def test_a_month_changes_only_the_buildings_of_the_city_that_differ(program):
    write_buildings(11)
    write_buildings(12)
    printed = follow(program, "datasets/monthly-geoparquet.md", "s3://releases", "provider")

    assert "buildings has release 2: 0 added, 4 changed, 0 deleted" in printed
    assert Path("changes.html").exists()
    copy = GeoPackage("zurich.gpkg")
    heights = {key: row["height"] for key, row in copy.read("buildings").by("id").items()}
    assert heights == {f"b{number}": 12.5 if number % 10 == 0 else 9.5 for number in range(28, 66)}
    assert copy.geometry_column("buildings") == ("POLYGON", 2056)


def test_a_district_gets_the_town_with_its_styles(town, web):
    page, program = "datasets/qgis.md", town.program
    first_push, first_pull, night = [it.replace("https://maps.example.org/data", web.url) for it in blocks(page, "sh")]
    Path("north.geojson").write_text(shapely.to_geojson(shapely.box(*NORTH)))
    write(town.source, town.tables)
    shell(program, first_push + first_pull)
    town.night()
    write(town.source, town.tables)
    printed = shell(program, night)

    assert "compared with release 2" in printed
    copy = GeoPackage("north.gpkg")
    layers = layers_of(copy)
    assert {it["number"] for it in layers["parcels"]} == {f"P-{it}" for it in range(10, 14)}
    assert len(layers["inspections"]) == len(town.rows("inspections"))
    assert "By use" in str(copy.query("SELECT styleName FROM layer_styles"))
    assert "the_geom" in str(copy.query("SELECT column_name FROM gpkg_geometry_columns"))


@pytest.mark.program("jq")
def test_each_week_reports_its_changes_once(program):
    with Portal() as portal:
        commands = [it.replace("https://example.org", portal.origin) for it in blocks("datasets/web-service.md", "sh")]
        first, script, week, look_back, _ = commands
        shell(program, first + script.replace("PATH/TO/CLONE", str(MANUAL)))
        weekly = Path("weekly.sh")
        weekly.write_text(weekly.read_text().replace("https://example.org", portal.origin))
        portal.features[0]["attributes"]["name"] = "The old oak"
        portal.features[1:3] = [tree(26)]
        assert "1 added, 1 changed, 2 deleted" in shell(program, week).splitlines()
        assert shell(program, week) == ""
        for feature in portal.features[1:]:
            feature["attributes"]["name"] += " (pruned)"
        assert shell(program, week) == "0 added, 23 changed, 0 deleted\n"
        assert sorted(it.name for it in Path().glob("*.html")) == ["changes-2.html", "changes-3.html"]
        assert "The old oak" in Path("changes-2.html").read_text("utf-8")
        # The list starts anew.
        portal.features[1:] = []
        assert "alert: more than a fifth" in shell(program, week, code=1)
        portal.features.append(tree(27))
        assert "1 added, 0 changed, 0 deleted\n" in shell(program, week)
        oak = portal.features[0]["attributes"]["GlobalID"]
        assert '"Tree 1" → "The old oak"' in shell(program, look_back.replace("TREE-ID", oak))
        portal.assert_in(GeoPackage("trees.gpkg").read("trees"))
    assert [len(it) for it in layers_of(GeoPackage("first-week.gpkg")).values()] == [25]


def test_an_archive_is_imported_with_every_version(program):
    Path("archive").mkdir()
    days = {"07": {1: "2025-01-07"}, "08": {}, "09": {2: "2025-01-09", 3: "2025-01-09"}, "10": {2: "2025-01-09", 3: ""}}
    for day, fires in days.items():
        point = {"type": "Point", "coordinates": [-118, 34]}
        features = [{"type": "Feature", "properties": {"UniqueId": n, "out": it}, "geometry": point} for n, it in fires.items()]
        Path(f"archive/2025-01-{day}.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    assert "release 2 to release 3: 2 added" in shell(program, blocks("datasets/web-service.md", "sh")[-1])
    [status] = program.run("status", "store/releases/fires", "--report=json").reports
    assert {it["time"][8:10]: it["features"] for it in status["releases"]} == {day: len(it) for day, it in days.items()}


def test_the_demo_follows_the_installation(program):
    shell(program, "".join(blocks("guides/install.md", "sh")))
    assert Path("geoclaim-demo/map.html").exists()


def test_a_consumer_says_that_it_is_ready(program):
    program.env["GEOCLAIM_LOCAL"] = "feed"
    shell(program, "geoclaim publish cli/sample/features.geojson")
    assert_gets_ready(program, blocks("guides/monitoring.md", "sh")[0])


def test_a_copy_that_follows_says_that_it_is_ready(dataset):
    dataset.pull(GeoPackage("alps.gpkg"))
    assert_gets_ready(dataset.program, blocks("guides/monitoring.md", "sh")[1])


def assert_gets_ready(program, command):
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def is_ready():
        with contextlib.suppress(OSError), client.open(f"http://127.0.0.1:{port}/readyz", timeout=PATIENCE):
            return True
        return False

    command = command.replace("9464", str(port))
    with program.start(*command.split()[1:]) as run:
        wait_until(lambda: is_ready() or run.has_ended())
        assert not run.has_ended()


@pytest.fixture
def nightly(program):
    """Saves the script of the schedule, and a `sleep` that only notes its pauses. Returns a function that writes the export."""
    [script] = blocks(SCHEDULE, "sh")
    Path("gis").mkdir()
    for name, text in [("gis/nightly.sh", script), ("sleep", '#!/bin/sh\necho "$1" >> pauses\n')]:
        Path(name).write_text(text)
        Path(name).chmod(0o755)

    def export(count):
        points = shapely.points([[8, it] for it in range(count)])
        geopandas.GeoDataFrame({"number": range(count)}, geometry=points, crs=4326).to_file("gis/parcels.gpkg", layer="parcels")

    export(20)
    return export


def test_each_scheduler_calls_the_script_and_an_ordinary_night_is_silent(program, nightly):
    here = lambda command: command.replace("/srv", str(program.folder))  # noqa: E731
    push, pull = re.findall(r"^\d+ \d+ \* \* \* (.*)", *blocks(SCHEDULE, "crontab"), re.MULTILINE)
    [service] = re.findall(r"ExecStart=(.*)", "".join(blocks(SCHEDULE, "ini")))
    [step] = re.findall(r"run: \./(.*)", (MANUAL / "examples/github-workflow.yml").read_text("utf-8"))
    step = "gis/" + step.replace("https://example.org", "gis").replace("s3://gis/data", "store")
    shell(program, here(push))
    program.pull("store/releases/parcels/", "gis/north.gpkg")
    for release, command in enumerate([push, service, step], 2):
        nightly(20 + release)
        assert shell(program, here(f"{command}\n{pull}")) == ""
        assert len(layers_of(GeoPackage("gis/north.gpkg"))["parcels"]) == 20 + release


def test_the_script_repeats_a_push_after_an_outage_but_not_after_a_refusal(program, nightly):
    shell(program, "gis/nightly.sh gis/parcels.gpkg store parcels")
    nightly(17)
    assert "it lacks 3 of 20 features" in shell(program, "gis/nightly.sh gis/parcels.gpkg store parcels", code=1)
    assert not Path("pauses").exists()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        printed = shell(program, f"gis/nightly.sh postgres://me@127.0.0.1:{closed.getsockname()[1]}/gis store parcels", code=1)
    assert printed.count("error: ") == 3 and Path("pauses").read_text().split() == ["60", "600"]


def test_the_note_on_a_well_returns_after_a_rollback(program):
    printed = shell(program, "".join(blocks("datasets/own-values.md", "sh")))
    assert "set aside 1 of your own values" in printed and "pump leaks" in printed
    assert GeoPackage("office.gpkg").read("wells").values("note", "name") == {"Mill": None, "Farm": "pump leaks"}


def test_the_readme_and_two_other_pages_work_one_after_another_in_one_shell(program):
    [readme] = [block for block in blocks("../README.md", "sh") if "geoclaim consume" in block]
    commands = readme + "".join(blocks("concepts/state.md", "sh") + blocks("datasets/table-to-offices.md", "sh"))

    printed = shell(program, commands.replace("https://maps.example.org/data", "store"))

    assert printed.count("downloaded 1 body (342.2 kB)") == 4, printed
    assert list(GeoPackage("vaduz.gpkg").read("countries").by("name")) == ["Fürstentum Liechtenstein"]
