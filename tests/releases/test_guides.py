"""Runs the commands of the guides to datasets. Only the addresses of server and bucket, and the folder of nginx, are replaced."""

import json
import re
import ssl
import subprocess
import urllib.request
from pathlib import Path

import pyarrow
import pyarrow.parquet
import pytest
import shapely

from copies import GeoPackage
from nginx import nginx
from program import PATIENCE, PROGRAM

ROOT = Path(__file__).resolve().parents[2]


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / "docs" / page).read_text("utf-8"), re.DOTALL | re.MULTILINE)


def follow(program, page, address, replacement):
    """Runs the commands of a page in one shell, and returns what they print."""
    commands = "".join(blocks(page, "sh"))
    assert address in commands
    (program.folder / "cli").symlink_to(ROOT / "cli")
    (program.folder / "geoclaim").symlink_to(PROGRAM)
    script = program.folder / "guide.sh"
    script.write_text(f"exec 2>&1; PATH=$PWD:$PATH\n{commands.replace(address, replacement)}", "utf-8")
    run = subprocess.run(["bash", "-e", script], env=program.env, stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE)
    printed = run.stdout.decode(errors="replace")
    assert run.returncode == 0, printed
    return printed


@pytest.mark.nginx
def test_offices_get_their_names_back_after_a_bad_night(program):
    [locations] = blocks("guides/table-to-offices.md", "nginx")
    program.env["SSL_CERT_FILE"] = str(program.folder / "nginx/authority.pem")
    with nginx(program.folder / "nginx", locations.replace("/srv", str(program.folder))) as url:
        printed = follow(program, "guides/table-to-offices.md", "https://maps.example.org/data", url)
        tls = ssl.create_default_context(cafile=program.env["SSL_CERT_FILE"])
        client = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        with client.open(f"{url}/releases/countries/latest.json", timeout=PATIENCE) as pointer:
            assert pointer.headers["Cache-Control"] == "no-cache"

    [diff] = blocks("guides/table-to-offices.md", "text")
    assert diff in printed
    assert "refused with status 1" in printed
    assert printed.count("compared with release 4") == 2, printed
    for file, name in [("alps.gpkg", "Fürstentum Liechtenstein"), ("iceland.gpkg", "Iceland")]:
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
    printed = follow(program, "guides/monthly-geoparquet.md", "s3://releases", "provider")

    assert "buildings has release 2: 0 added, 4 changed, 0 deleted" in printed
    assert Path("changes.html").exists()
    copy = GeoPackage("zurich.gpkg")
    heights = {key: row["height"] for key, row in copy.read("buildings").by("id").items()}
    assert heights == {f"b{number}": 12.5 if number % 10 == 0 else 9.5 for number in range(28, 66)}
    assert copy.geometry_column("buildings") == ("POLYGON", 2056)
