"""Serves the current folder as a public bucket of S3, and publishes from it: public_bucket.py PROGRAM."""

import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

TIME = "Tue, 01 Dec 2026 00:00:00 GMT"


class Bucket(BaseHTTPRequestHandler):
    def answer(self, status, body=b"", **headers):
        self.send_response(status)
        headers |= {"Content-Length": len(body), "x-amz-bucket-region": "us-west-2", "Last-Modified": TIME}
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_HEAD(self):
        self.answer(301)

    def do_GET(self):
        url = urlsplit(self.path)
        if "Authorization" in self.headers:
            self.answer(403, b"<Error><Code>InvalidAccessKeyId</Code></Error>")
        elif url.query:
            files = [it for it in Path(parse_qs(url.query)["prefix"][0]).rglob("*") if it.is_file()]
            entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-12-01T00:00:00Z</LastModified></Contents>"
            entries = "".join(entry.format(it, it.stat().st_size) for it in files)
            self.answer(200, f"<ListBucketResult>{entries}</ListBucketResult>".encode())
        else:
            whole = Path(unquote(url.path).removeprefix("/public/")).read_bytes()
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            self.answer(206, whole[first : last + 1], **{"Content-Range": f"bytes {first}-{last}/{len(whole)}"})


with ThreadingHTTPServer(("127.0.0.1", 0), Bucket) as server:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    endpoint = f"http://127.0.0.1:{server.server_port}"
    store = {"AWS_ACCESS_KEY_ID": "of-the-store", "AWS_SECRET_ACCESS_KEY": "x", "AWS_REGION": "eu-central-1"}
    for own_endpoint, options in [(endpoint, []), ("http://127.0.0.1:9", ["--input-endpoint", endpoint])]:
        command = [sys.argv[1], "publish", "s3://public/hive/", "--local", "data", *options]
        env = os.environ | store | {"AWS_ENDPOINT_URL": own_endpoint}
        subprocess.run(command, env=env, check=True, stderr=subprocess.STDOUT, timeout=100)
