"""A service for `--sink http://`. It reads each request with the SDK of CloudEvents, and answers as a test says."""

import contextlib
import json
import re
import select
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

from cloudevents.core.bindings.http import HTTPMessage, from_http_event
from shapely import Point

from regional import feature


class Connection(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.server.connections.add(self)
        try:
            super().handle()
        finally:
            self.server.connections.remove(self)

    def handle_one_request(self):
        while self.server.closes_idle and not select.select([self.connection], [], [], 0.05)[0]:
            if self.server.closes_idle.is_set():
                self.close_connection = True
                return
        super().handle_one_request()

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        if length > self.server.max_bytes:
            # As nginx does, it answers at once, and discards what still arrives.
            self.send_error(413)
            self.rfile.read(length)
            return

        body = self.rfile.read(length)
        event = from_http_event(HTTPMessage(dict(self.headers), body))
        request = SimpleNamespace(id=event.get_subject(), event=event, headers=self.headers, body=body, path=self.path)
        request.method = self.command
        request.time = time.monotonic()
        request.client = self.client_address
        self.server.requests.append(request)

        answer = self.server.answer(request)
        if answer is None:
            self.close_connection = True
            return
        status, headers = answer if isinstance(answer, tuple) else (answer, {})
        if status < 300 and body:
            self.server.table[request.id] = event.get_data()
        elif status < 300:
            self.server.table.pop(request.id, None)

        # As many error pages do, it repeats the request with its secrets.
        page = b"" if status == 204 else f"{self.path}\n{self.headers}".encode()
        self.send_response_only(status)
        for name, value in (headers | {"Content-Length": len(page)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(page)

    def log_message(self, *_):
        pass


class WebService(ThreadingHTTPServer):
    """`answer` returns a status, a status with headers, or None to close the connection."""

    request_queue_size = 128
    max_bytes = 1 << 30
    closes_idle = None

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Connection)
        self.url = f"http://127.0.0.1:{self.server_port}/features"
        self.requests = []
        self.connections = set()
        self.table = {}
        self.answer = lambda _: 200


def publish(program, names, *options, **properties):
    """Publishes a point at 1, 1 for each name, to the local directory `feed`. Returns the features by their ids."""
    lines = [json.dumps(feature(name, Point(1, 1), **properties)) for name in names]
    Path("input.geojsonl").write_text("\n".join(lines))
    program.run("publish", "input.geojsonl", "--local=feed", *options)
    return dict(zip(names, map(json.loads, lines), strict=True))


def described(request):
    """Returns a request as JSON, without the port of the service and the version of the program."""
    headers = {name.lower(): ", ".join(request.headers.get_all(name)) for name in request.headers}
    headers["host"] = re.sub(r":\d+$", ":PORT", headers["host"])
    headers["user-agent"] = re.sub(r"/[\d.]+$", "/VERSION", headers["user-agent"])
    return {"method": request.method, "path": request.path, "headers": headers, "body": request.body.decode()}


@contextlib.contextmanager
def web_service(certificates=None):
    """With the folder of `nginx.certify`, the service has TLS."""
    with WebService() as service:
        if certificates:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificates / "server.pem", certificates / "server.key")
            service.socket = tls.wrap_socket(service.socket, server_side=True)
            service.url = service.url.replace("http:", "https:")
        threading.Thread(target=service.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield service
        finally:
            service.shutdown()
