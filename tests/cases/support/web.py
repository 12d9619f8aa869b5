"""A static web server on the loopback address, with the habits of real ones."""

import gzip
import http.client
import http.server
import re
import threading
from dataclasses import dataclass, field
from urllib.parse import quote, unquote, urlsplit

LOGIN_PAGE = b"<!DOCTYPE html><html><title>Sign in</title><form><input name=password></form></html>"


@dataclass
class Answer:
    status: int
    body: bytes = b""
    headers: dict = field(default_factory=dict)
    # What tells the end of the body: its "length", "chunks", or the "close" of the connection.
    framing: str = "length"
    # Whether the connection ends after half of the body.
    is_cut: bool = False


@dataclass
class Request:
    method: str
    path: str
    headers: dict
    query: str
    body: bytes
    # Bytes of the body of the answer.
    sent: int = 0


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        url, content = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, unquote(url.path), self.headers, url.query, content)
        answer = self.server.intercept(request) or self.server.serve(request)
        body = b"" if self.command == "HEAD" else answer.body
        request.sent = len(body)
        self.server.requests.append(request)
        self.send_response(answer.status)
        framing = {"length": {"Content-Length": len(answer.body)}, "chunks": {"Transfer-Encoding": "chunked"}, "close": {}}
        for name, value in (framing[answer.framing] | answer.headers).items():
            self.send_header(name, value)
        self.end_headers()
        if answer.framing == "chunks":
            body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
        self.wfile.write(body[: len(body) // 2] if answer.is_cut else body)
        self.close_connection |= answer.is_cut or answer.framing == "close"

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = do_CONNECT = respond  # noqa: N815

    def log_message(self, *_):
        pass


class WebServer(http.server.ThreadingHTTPServer):
    """Serves a folder below `/data`. `intercept` can answer a request instead."""

    request_queue_size = 128

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder, self.requests = folder, []
        self.intercept = lambda request: None
        self.knows_ranges, self.compresses, self.status_of_missing = True, False, 404
        self.origin = f"http://127.0.0.1:{self.server_port}"
        self.url = f"{self.origin}/data"

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A client may hang up at any time."""

    def serve(self, request):
        path = self.folder / request.path.removeprefix("/data/")
        if not request.path.startswith("/data/") or ".." in path.parts or not path.is_file():
            return Answer(self.status_of_missing, b"<html>No.</html>", {"Content-Type": "text/html"})
        body = path.read_bytes()
        if self.compresses == "always" or (self.compresses and "gzip" in request.headers.get("Accept-Encoding", "")):
            return Answer(200, gzip.compress(body, 1), {"Content-Encoding": "gzip"})
        wanted = re.fullmatch(r"bytes=(\d*)-(\d*)", request.headers.get("Range", ""))
        if not (wanted and self.knows_ranges):
            return Answer(200, body)
        first, last, end = *wanted.groups(), len(body) - 1
        first, last = (int(first), min(int(last or end), end)) if first else (max(len(body) - int(last), 0), end)
        if first > last:
            return Answer(416, headers={"Content-Range": f"bytes */{len(body)}"})
        return Answer(206, body[first : last + 1], {"Content-Range": f"bytes {first}-{last}/{len(body)}"})

    def take_requests(self):
        requests, self.requests = self.requests, []
        return requests


class Proxy(WebServer):
    """Stands before a server. `disturb` gets each request and a function that forwards it, and returns the answer."""

    def __init__(self, upstream, disturb):
        super().__init__(None)
        self.upstream = urlsplit(upstream).netloc
        self.intercept = lambda request: disturb(request, lambda: self.forward(request))

    def forward(self, request):
        connection = http.client.HTTPConnection(self.upstream)
        target = quote(request.path) + f"?{request.query}" * bool(request.query)
        connection.request(request.method, target, request.body, dict(request.headers))
        answer = connection.getresponse()
        framing = {"transfer-encoding", "connection"} | ({"content-length"} if request.method != "HEAD" else set())
        headers = {name: value for name, value in answer.getheaders() if name.lower() not in framing}
        forwarded = Answer(answer.status, answer.read(), headers)
        connection.close()
        return forwarded
