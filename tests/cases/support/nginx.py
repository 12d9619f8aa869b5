"""nginx with a certificate of a new authority."""

import contextlib
import os
import random
import shutil
import socket
import subprocess

from program import tool, wait_until

CONFIGURATION = """
daemon off; master_process off; pid nginx.pid; error_log error.log;
events {{}}
http {{
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    gzip on; gzip_types *; gzip_proxied any;
    server {{
        listen 127.0.0.1:{port} ssl http2;
        ssl_certificate server.pem; ssl_certificate_key server.key;
        {locations}
    }}
}}
"""


def certify(folder):
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    tool(
        *new,
        "-subj",
        "/CN=Tests",
        "-addext",
        "keyUsage=keyCertSign",
        "-keyout",
        folder / "authority.key",
        "-out",
        folder / "authority.pem",
    )
    signed = ["-CA", folder / "authority.pem", "-CAkey", folder / "authority.key"]
    signed += ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    tool(*new, *signed, "-subj", "/CN=127.0.0.1", "-keyout", folder / "server.key", "-out", folder / "server.pem")


def free_port():
    """Returns a port below those that the kernel gives to clients, and below those of the components."""
    for port in random.sample(range(4_000, 14_000), 20):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise AssertionError("found no free port")


def before(upstream):
    """Returns the location that passes requests on to another server."""
    return f"location /data/ {{ limit_except GET {{ deny all; }} proxy_pass {upstream}/; proxy_buffering off; }}"


@contextlib.contextmanager
def nginx(folder, locations):
    """Yields the URL of `/data` in these locations. The certificate of the authority is `authority.pem` in the new folder."""
    folder.mkdir()
    certify(folder)
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    # Another process can take the port first.
    for _ in range(5):
        port = free_port()
        (folder / "nginx.conf").write_text(CONFIGURATION.format(port=port, locations=locations))
        with subprocess.Popen([program, "-p", folder, "-c", "nginx.conf", "-e", "error.log"]) as server:
            try:
                # nginx writes this file when it listens.
                wait_until(lambda: server.poll() is not None or (folder / "nginx.pid").exists())
                if server.poll() is None:
                    yield f"https://127.0.0.1:{port}/data"
                    return
            finally:
                server.kill()
    raise AssertionError((folder / "error.log").read_text())
