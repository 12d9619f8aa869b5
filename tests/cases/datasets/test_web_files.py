"""Files at a web address, and pipes, as the input of a push. `test_arcgis.py` has the services."""

import email.utils
import gzip
import io
import json
import subprocess
import zipfile
from pathlib import Path

import geopandas
import pytest
import shapely

from portal import FileServer
from program import changes, tool
from web import LOGIN_PAGE, Answer

STORE = "--store=store", "--dataset=trees"
SECRET = "a-secret-of-some-length"
LONG_AGO = "Mon, 01 Jan 2024 00:00:00 GMT"


def collection(count=10, **members):
    features = [
        {
            "type": "Feature",
            "id": at,
            "properties": {"id": at, "name": f"Tree {at}"},
            "geometry": {"type": "Point", "coordinates": [8, at]},
        }
        for at in range(count)
    ]
    return json.dumps({"type": "FeatureCollection", "features": features} | members).encode()


def assert_released(program, file, count):
    program.pull(file, *STORE)
    found = {row["name"]: row["geom"] for row in file.read("trees").rows}
    assert found == {f"Tree {at}": shapely.Point(8, at) for at in range(count)}


def converted(name, *options):
    Path("trees.geojson").write_bytes(collection())
    tool("ogr2ogr", name, "trees.geojson", *options)
    return Path(name).read_bytes()


def zipped_shapefile():
    converted("trees.shp")
    with zipfile.ZipFile(packed := io.BytesIO(), "w") as archive:
        for ending in ["shp", "shx", "dbf", "prj"]:
            archive.write(f"trees.{ending}")
    return packed.getvalue()


def parquet():
    geopandas.GeoDataFrame.from_features(json.loads(collection()), crs=4326).to_parquet(written := io.BytesIO())
    return written.getvalue()


FORMATS = {
    "geojson": collection,
    "gzip": lambda: gzip.compress(collection()),
    "csv": lambda: "".join(["id,name,lon,lat\n", *(f"{at},Tree {at},8,{at}\n" for at in range(10))]).encode(),
    "gpkg": lambda: converted("trees.gpkg"),
    "fgb": lambda: converted("trees.fgb"),
    "zip": zipped_shapefile,
    "parquet": parquet,
}


@pytest.fixture
def server(program):
    program.env["GEOCLAIM_TEST_SPEED"] = "1000"
    with FileServer(collection()) as server:
        server.address = f"{server.origin}/trees.geojson?token={SECRET}"
        yield server
    assert not list(program.folder.glob("geoclaim-*")), "a download has remained"


def refusal(program, address, *options, code=1):
    """Runs a push that must fail before it has made a store, and must show no secret."""
    run = program.run("push", address, *STORE, *options, code=code)
    assert SECRET not in run.said and str(program.folder) not in run.said
    assert not list(program.folder.glob("store/releases/*/latest.json"))
    return run


def downloads(server):
    """Returns for each request since the last call whether the file was sent."""
    return [it.sent > 0 for it in server.take_requests()]


@pytest.mark.parametrize("kind", FORMATS)
def test_the_content_decides_the_format(program, server, file, kind):
    server.body = FORMATS[kind]()
    assert changes(program.push(f"{server.origin}/download?id=7", *STORE, "--id-property=name")) == (10, 0, 0)
    assert_released(program, file, 10)


def test_the_layers_of_a_file_are_chosen_as_on_a_disk(program, server, file):
    converted("town.gpkg", "-nln", "trees")
    server.body = converted("town.gpkg", "-update", "-nln", "stumps")
    address = f"{server.origin}/town.gpkg"
    refusal(program, address, code=2).says("several layers", f"{address}|layername=", "--all-tables")
    assert program.push(f"{address}|layername=stumps", "--store=store", "--dataset=stumps")["added"] == 10
    first = program.push(address, *STORE, "--all-tables", "--drop-columns=stumps.name")
    assert {it["table"]: it["added"] for it in first["tables"]} == {"trees": 10, "stumps": 10}
    server.take_requests()
    read, known = program.push(address, *STORE), program.push(address, *STORE)
    assert downloads(server) == [True, False]
    assert (known["tables"], known["unchanged"], known["is_new"]) == (read["tables"], 20, False)
    program.run("pull", file, *STORE)
    assert "name" in file.read("trees").columns and "name" not in file.read("stumps").columns


def test_the_other_commands_read_an_address(program, server):
    [schema] = program.run("schema", server.address, "--report=json").reports
    assert (schema["source"], [it["name"] for it in schema["columns"]]) == (f"{server.origin}/trees.geojson", ["id", "name"])
    assert program.push(server.address, *STORE, "--dry-run")["added"] == 10
    assert not Path("store").exists()
    server.body = converted("trees.gpkg")
    both = [f"{server.origin}/download?id={it}" for it in [1, 2]]
    assert program.run("publish", *both, "--local=data", "--report=json").reports[-1]["published"] == 20
    assert program.push(*both, *STORE)["added"] == 20


def test_an_unchanged_file_costs_one_request(program, server, file):
    program.push(server.address, *STORE)
    again = program.push(server.address, *STORE)
    assert downloads(server) == [True, False]
    assert (again["is_new"], again["release"], again["features"], again["unchanged"]) == (False, 1, 10, 10)
    server.body = collection(12)
    assert changes(program.push(server.address, *STORE)) == (2, 0, 0)
    program.push(server.address, *STORE)
    assert downloads(server) == [True, False]
    assert_released(program, file, 12)
    stored = {path.name: path.read_bytes() for path in Path("store").rglob("*") if path.is_file()}
    assert "source.json" in stored
    assert not any(word in text for text in stored.values() for word in [SECRET.encode(), b"127.0.0.1", b"trees.geojson"])


def test_another_option_or_another_release_needs_the_file_again(program, server, file):
    def push(*options):
        report = program.push(server.address, *STORE, *options)
        assert downloads(server) == [True]
        return report

    push()
    assert push("--resend")["is_new"]
    assert push("--title=Trees")["is_new"]
    assert push("--columns=name", "--allow-schema-change")["changed"] == 10
    push()
    Path("fewer.geojson").write_bytes(collection(8))
    fewer = program.push("fewer.geojson", *STORE)["release"]
    assert changes(push()) == (2, 0, 0)
    program.run("rollback", fewer, *STORE)
    assert changes(push()) == (2, 0, 0)
    assert_released(program, file, 10)


def test_a_refused_file_is_refused_again(program, server):
    program.push(server.address, *STORE)
    server.body = collection(2)
    for _ in range(2):
        program.run("push", server.address, *STORE, code=1).says("it lacks 8 of 10 features")


def test_a_time_counts_only_if_it_is_old_and_the_same(program, server):
    server.has_etag, server.headers = False, {"Last-Modified": LONG_AGO}
    program.push(server.address, *STORE)
    program.push(server.address, *STORE)
    assert downloads(server) == [True, False]
    server.body, server.headers = collection(11), {"Last-Modified": "Sun, 01 Jan 2023 00:00:00 GMT"}
    assert program.push(server.address, *STORE)["added"] == 1
    # A time that is not before the answer can also be that of the next change.
    server.body, server.headers = collection(12), {"Last-Modified": email.utils.formatdate(4e9, usegmt=True)}
    assert program.push(server.address, *STORE)["added"] == 1
    server.body = collection(13)
    server.intercept = lambda request: request.headers.get("If-Modified-Since") == server.headers["Last-Modified"] and Answer(304)
    assert program.push(server.address, *STORE)["added"] == 1


def test_a_redirect_to_another_file_is_not_asked_about_the_old_one(program, server):
    server.has_etag, server.headers = False, {"Last-Modified": LONG_AGO}
    for count in [10, 11]:
        server.body, target = collection(count), {"Location": f"/{count}.geojson"}
        server.intercept = lambda request, target=target: request.path == "/latest" and Answer(302, headers=target)
        assert program.push(f"{server.origin}/latest", *STORE)["features"] == count


@pytest.mark.parametrize("framing", ["length", "chunks", "close"])
def test_a_cut_file_is_downloaded_again_or_refused(program, server, file, framing):
    """Half of these lines is a valid file."""
    lines = [json.dumps(it).encode() + b"\n" for it in json.loads(collection())["features"]]
    cut_to = iter(range(1, 10))
    server.intercept = lambda _: Answer(200, b"".join(lines[: next(cut_to)] * 2), framing=framing, is_cut=True)
    refusal(program, server.address).says("no two downloads are equal" if framing == "close" else "has broken off")
    server.take_requests()
    server.intercept = lambda _: Answer(200, b"".join(lines), framing=framing, is_cut=not server.requests)
    program.push(server.address, *STORE)
    assert len(server.requests) == (3 if framing == "close" else 2)
    assert_released(program, file, 10)


def test_a_charset_is_no_compression(program, server, file):
    server.headers = {"Content-Encoding": "br"}
    refusal(program, server.address).says("encoding br")
    server.headers = {"Content-Encoding": "UTF-8"}
    program.push(server.address, *STORE)
    assert_released(program, file, 10)


def test_a_compressed_answer_is_unpacked(program, server, file):
    server.body, server.headers = gzip.compress(converted("trees.gpkg")), {"Content-Encoding": "gzip"}
    whole, server.body = server.body, server.body[:-20]
    refusal(program, server.address).says("the compressed answer is damaged")
    server.body = whole
    program.push(server.address, *STORE)
    assert_released(program, file, 10)


def test_a_server_that_asks_to_wait_is_obeyed(program, server):
    server.intercept = lambda _: Answer(429, headers={"Retry-After": "3600"})
    refusal(program, server.address).says("429", "asks to wait 3600 s")
    server.intercept = lambda _: Answer(503, headers={"Retry-After": email.utils.formatdate(4e9, usegmt=True)})
    refusal(program, server.address).says("503", "asks to wait")
    assert len(server.take_requests()) == 2
    server.intercept = lambda _: not server.requests and Answer(429, headers={"Retry-After": "1"})
    assert program.push(server.address, *STORE)["added"] == 10


def test_a_pull_obeys_it_too(dataset, web, file):
    web.intercept = lambda _: Answer(429, headers={"Retry-After": "3600"})
    dataset.program.run("pull", file, "--store", web.url, "--dataset=parcels", code=1).says("429", "asks to wait 3600 s")
    assert len(web.requests) == 1


@pytest.mark.parametrize(
    ("answer", "code", "words"),
    [
        (Answer(404), 1, "404 Not Found\nhint: check the URL"),
        (Answer(401), 2, "401 Unauthorized"),
        (Answer(202, b"{}"), 1, "still preparing"),
        (Answer(206, collection(5)), 2, "206 Partial Content"),
        (Answer(500, headers={"Retry-After": "0"}), 1, "500 Internal Server Error\nhint: try again later"),
        (Answer(200, LOGIN_PAGE.replace(b"Sign in", f"Sign in {SECRET}".encode())), 2, 'a web page (HTML): "Sign in'),
        (Answer(200, b"\0\0\x27\x0a" + bytes(96)), 2, "the address of a ZIP archive"),
        (Answer(302, headers={"Location": "/again"}), 2, "redirects more than 10 times"),
    ],
    ids=["404", "401", "202", "206", "500", "login", "shapefile", "circle"],
)
def test_an_answer_without_the_data_is_named(program, server, answer, code, words):
    server.intercept = lambda _: answer
    refusal(program, server.address, code=code).says(f"{server.origin}/trees.geojson:", words)


def test_credentials_stay_with_their_server(program, server):
    Path(".netrc").write_text("machine 127.0.0.1 login ann password two")
    with FileServer(collection()) as other:
        target = other.origin.replace("//", "//bo:three@")
        server.intercept = lambda request: Answer(302, headers={"Location": f"{target}/a.json?{request.query}&signed=1"})
        assert program.push(server.address, *STORE)["added"] == 10
    assert [it.headers["Authorization"] for it in server.requests] == ["Basic YW5uOnR3bw=="]
    assert [(it.headers["Authorization"], it.query) for it in other.requests] == [(None, "signed=1")]


@pytest.mark.parametrize(
    ("address", "command"),
    [
        ("WFS:{}/wfs", "WFS:{}/wfs LAYER"),
        (f"{{}}/ows?SERVICE=WFS&typeNames=town:trees&key={SECRET}", "WFS:{}/ows town:trees"),
        ("OAPIF:{}/api", "OAPIF:{}/api COLLECTION"),
        ("{}/api/collections/trees/items?f=json", "OAPIF:{}/api/collections/trees"),
    ],
    ids=["wfs", "parameter", "oapif", "items"],
)
def test_a_service_with_pages_gets_a_safe_command(program, server, address, command):
    run = refusal(program, address.format(server.origin), code=2)
    run.says(f"ogr2ogr layer.gpkg {command.format(server.origin)} && geoclaim COMMAND layer.gpkg")
    assert server.requests == []


def test_one_page_is_no_release(program, server):
    server.body = collection(links=[{"rel": "next", "href": "?page=2"}])
    refusal(program, server.address).says("a link to the next page", "&& geoclaim COMMAND layer.gpkg")


def piped(program, body, *options, code=0):
    with program.start("push", "-", *STORE, *options, stdin=subprocess.PIPE) as run:
        run.process.communicate(body)
        return run.end(code)


def test_a_pipe_that_deletes_features_gets_a_warning(program):
    assert "pipe" not in piped(program, collection(10)).said
    for options in [["--dry-run"], []]:
        piped(program, collection(8), *options).says("warning", "lacks 2 features", "a pipe cannot prove that it is complete")
    Path("trees.geojson").write_bytes(collection(7))
    run = program.run("push", "trees.geojson", *STORE)
    assert "1 deleted" in run.printed + run.said and "pipe" not in run.said


def test_a_geopackage_cannot_be_piped(program):
    piped(program, converted("trees.gpkg"), code=1).says("it is a GeoPackage, which cannot be read from a pipe")
