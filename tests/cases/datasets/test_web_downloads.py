"""A download is patient and bounded, and copes with the habits of portals."""

import contextlib
import gzip
import io
import signal
import socket
import threading
import time
import zipfile
from pathlib import Path

import pytest

from portal import FileServer
from program import tool
from web import Answer

STORE = "--store=store", "--dataset=trees"
TABLE = "id,name,lon,lat\n1,Föhre,8,47\n2,Oak,9,47\n"


@pytest.fixture
def server(program):
    program.env["GEOCLAIM_TEST_SPEED"] = "1000"
    with FileServer(TABLE.encode()) as server:
        server.address = f"{server.origin}/trees.csv"
        yield server
    assert not list(program.folder.glob("geoclaim-*")), "a download has remained"


def assert_released(program, file):
    program.pull(file, *STORE)
    assert {row["name"] for row in file.read("trees").rows} == {"Föhre", "Oak"}


def zipped(**members):
    with zipfile.ZipFile(packed := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in members.items():
            archive.writestr(name.replace("_", "."), content)
    return packed.getvalue()


def geopackage():
    Path("trees.csv").write_text(TABLE, encoding="utf-8")
    points = "-oo", "X_POSSIBLE_NAMES=lon", "-oo", "Y_POSSIBLE_NAMES=lat", "-a_srs", "EPSG:4326"
    tool("ogr2ogr", "trees.gpkg", "trees.csv", *points)
    return Path("trees.gpkg").read_bytes()


@contextlib.contextmanager
def raw_server(respond):
    """Yields the port of a server that calls `respond` with its only connection."""

    def serve():
        with contextlib.suppress(OSError), listener.accept()[0] as connection:
            connection.recv(65536)
            respond(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield listener.getsockname()[1]


def test_a_queue_a_quota_and_an_outage_are_waited_out(program, server, file):
    quota = {"Retry-After": "60"}
    answers = iter([*[Answer(202, b"{}")] * 12, *[Answer(429, headers=quota)] * 6, *[Answer(502), Answer(500)] * 2])
    server.intercept = lambda _: next(answers, None)
    program.run("push", server.address, *STORE).says("still preparing", "429 Too Many Requests; asking again in 60 s")
    assert len(server.requests) == 23
    assert_released(program, file)


def test_errors_with_the_status_200_are_waited_out(program, server, file):
    quota = b'{"error":{"code":429,"message":"Too many requests. Retry after 60 sec."}}'
    answers = iter([Answer(200, quota), Answer(200, b'{"error":{"code":503,"message":"Down"}}')])
    server.intercept = lambda _: next(answers, None)
    program.run("push", server.address, *STORE).says("the error 429", "asking again in 60 s")
    assert len(server.requests) == 3
    assert_released(program, file)


def test_a_file_is_awaited_where_it_is_prepared(program, server):
    answers = iter([Answer(302, headers={"Location": "/job/7"}), Answer(202), Answer(202)])
    server.intercept = lambda _: next(answers, None)
    assert program.push(server.address, *STORE)["added"] == 2
    assert [request.path for request in server.requests] == ["/trees.csv", *["/job/7"] * 3]


def test_an_outage_is_not_awaited_at_its_maintenance_page(program, server):
    redirects = iter([Answer(302, headers={"Location": "/maintenance"})])
    server.intercept = lambda request: Answer(503) if request.path == "/maintenance" else next(redirects, None)
    assert program.push(server.address, *STORE)["added"] == 2
    assert [request.path for request in server.requests] == ["/trees.csv", "/maintenance", "/trees.csv"]


def test_a_slow_server_is_announced(program, server):
    server.intercept = lambda _: time.sleep(0.3)
    program.run("push", server.address, *STORE).says("has not answered for 30 s; waiting up to 10 minutes")


def test_ctrl_c_ends_a_wait(program, server):
    del program.env["GEOCLAIM_TEST_SPEED"]
    has_asked = threading.Event()
    server.intercept = lambda _: has_asked.set() or Answer(429, headers={"Retry-After": "600"})
    with program.start("push", server.address, *STORE) as run:
        assert has_asked.wait(60)
        run.process.send_signal(signal.SIGINT)
        assert run.process.wait(60) != 0


@pytest.mark.parametrize("packing", ["plain", "encoded", "gzip", "zip", "zip in zip", "gzip in zip"])
def test_the_limit_counts_without_the_compression(program, server, packing):
    text = TABLE.encode() + b"\n" * 3_000_000
    server.body = {
        "plain": lambda: text,
        "zip": lambda: zipped(trees_csv=text),
        "zip in zip": lambda: zipped(inner_zip=zipped(trees_csv=text)),
        "gzip in zip": lambda: zipped(trees_csv=gzip.compress(text)),
    }.get(packing, lambda: gzip.compress(text))()
    server.headers = {"Content-Encoding": "gzip"} if packing == "encoded" else {}
    program.run("push", server.address, *STORE, "--max-download=1MB", code=1).says("more than 1.0 MB", "--max-download")
    if packing == "zip":
        assert program.push(server.address, *STORE, "--max-download=4MB")["added"] == 2


def test_an_endless_answer_ends_at_the_limit(program):
    def respond(connection):
        connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        for _ in range(1000):
            connection.sendall(b"1,Oak,8,47\n" * 10_000)

    with raw_server(respond) as port:
        program.run("push", f"http://127.0.0.1:{port}/a.csv", *STORE, "--max-download=2MB", code=1).says("more than 2.0 MB")


def test_the_default_limit_refuses_an_announced_length_at_once(program):
    with raw_server(lambda connection: connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 10000000001\r\n\r\n")) as port:
        program.run("push", f"http://127.0.0.1:{port}/a.csv", *STORE, code=1).says("more than 10.0 GB")


PACKINGS = {
    "trees.gpkg.gz": lambda: gzip.compress(geopackage()),
    "nested.zip": lambda: zipped(inner_zip=zipped(trees_csv=TABLE), about_json="{}", readme_txt="Trees"),
    "export": lambda: gzip.compress(zipped(trees_csv_gz=gzip.compress(TABLE.encode()))),
}


@pytest.mark.parametrize("name", PACKINGS)
def test_a_packed_file_is_unpacked(program, server, file, name):
    server.body = PACKINGS[name]()
    program.push(f"{server.origin}/{name}", *STORE)
    assert_released(program, file)


def test_several_inner_archives_get_commands_for_a_file(program, server):
    server.body = zipped(a_zip=zipped(a_csv=TABLE), b_zip=zipped(b_csv=TABLE))
    program.run("push", server.address, *STORE, code=2).says("unzip FILE", f"curl -fL -o FILE {server.address}")


def test_a_sharing_link_keeps_its_cookie_and_its_letters(program, server):
    def share(request):
        if request.path == "/trees.csv":
            location = "/Bäume.csv".encode().decode("latin-1")
            return Answer(302, headers={"Location": location, "Set-Cookie": "FedAuth=77u=; path=/; HttpOnly"})
        return None if (request.path, request.headers["Cookie"]) == ("/Bäume.csv", "FedAuth=77u=") else Answer(403)

    server.intercept = share
    assert program.push(server.address, *STORE)["added"] == 2


def test_a_cookie_does_not_reach_another_port(program, server):
    with FileServer(TABLE.encode()) as other:
        server.intercept = lambda _: Answer(302, headers={"Location": f"{other.origin}/trees.csv", "Set-Cookie": "session=1"})
        assert program.push(server.address, *STORE)["added"] == 2
        assert [request.headers.get("Cookie") for request in other.requests] == [None]


@pytest.mark.parametrize("encoding", ["latin-1", "utf-8"])
def test_the_charset_counts_unless_the_text_is_utf_8(program, server, file, encoding):
    server.body, server.headers = TABLE.encode(encoding), {"Content-Type": "text/csv; charset=ISO-8859-1"}
    program.push(server.address, *STORE)
    assert_released(program, file)


def test_a_login_of_windows_is_named(program, server):
    server.intercept = lambda _: Answer(401, headers={"WWW-Authenticate": "Negotiate, NTLM"})
    program.run("push", server.address, *STORE, code=2).says("it wants a login by Negotiate or NTLM")
    server.intercept = lambda _: Answer(407, headers={"Proxy-Authenticate": "NTLM"})
    program.env["HTTP_PROXY"] = server.origin
    program.run("push", server.address, *STORE, code=2).says("the proxy wants a login by NTLM")


def test_a_failed_handshake_is_named(program):
    handshake_failure = bytes([21, 3, 3, 0, 2, 2, 40])
    with raw_server(lambda connection: connection.sendall(handshake_failure)) as port:
        program.run("push", f"https://127.0.0.1:{port}/a.csv", *STORE, code=2).says("the TLS handshake fails")
