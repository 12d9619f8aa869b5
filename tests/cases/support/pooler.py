"""PgBouncer in transaction mode before a database of the tests."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from broker_cluster import free_ports
from program import wait_until

PASSWORD = "pooled"


@contextlib.contextmanager
def pooler(database, program, **settings):
    """Yields the URL of a pooler with one connection to the server, unless the settings say otherwise."""
    server, [port] = urlsplit(database.url), free_ports(1)
    with tempfile.TemporaryDirectory() as name:
        # PgBouncer refuses to run as root, and another user cannot enter root's cache.
        folder = Path(name)
        folder.chmod(0o755)
        shutil.copy(program, folder / "pgbouncer")
        (folder / "users").write_text(f'"{server.username}" "{PASSWORD}"\n')
        place = {"listen_addr": "127.0.0.1", "listen_port": port, "unix_socket_dir": "", "auth_file": folder / "users"}
        settings = place | {"auth_type": "any", "pool_mode": "transaction", "default_pool_size": 1} | settings
        (folder / "pgbouncer.ini").write_text(
            f"[databases]\n{server.path[1:]} = host={server.hostname} port={server.port} user={server.username}\n[pgbouncer]\n"
            + "".join(f"{setting} = {value}\n" for setting, value in settings.items())
        )
        user = ["-u", "nobody"] if os.getuid() == 0 else []
        with subprocess.Popen([folder / "pgbouncer", "-q", *user, folder / "pgbouncer.ini"]) as process:
            try:
                url = f"postgres://{server.username}@127.0.0.1:{port}{server.path}"
                trial = ["psql", "-Xc", "SELECT", url]
                wait_until(
                    lambda: subprocess.run(trial, capture_output=True, env=os.environ | {"PGPASSWORD": PASSWORD}).returncode == 0
                )
                yield url
            finally:
                process.kill()
