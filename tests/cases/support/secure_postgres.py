"""A PostgreSQL server whose certificate a test can replace, and certificates as its manual makes them."""

import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

from program import tool, wait_until

PASSWORD = "sesame-of-alice"
ACCESS = """
local all all trust
local replication all trust
hostssl all bob 127.0.0.1/32 cert
hostnossl all carol 127.0.0.1/32 trust
hostssl all alice 127.0.0.1/32 scram-sha-256
host all postgres 127.0.0.1/32 trust
"""
AUTHORITY = "basicConstraints=critical,CA:true"


def openssl(*args):
    # From version 3.2 on, `openssl x509` makes no certificate of version 1.
    return tool(shutil.which("openssl", path=os.defpath), *args)


class Certificates:
    """The files NAME.crt and NAME.key in a folder."""

    def __init__(self, folder):
        self.folder = Path(folder)

    def path(self, name, ending="crt"):
        return self.folder / f"{name}.{ending}"

    def make(self, name, subject, issuer=None, extensions=(), days=9, is_rsa=False, curve="P-256"):
        """Without an issuer, it signs itself. Without extensions, it has version 1."""
        key, request, listed = [self.path(name, ending) for ending in ["key", "csr", "ext"]]
        kind = ["rsa:2048"] if is_rsa else ["ec", "-pkeyopt", f"ec_paramgen_curve:{curve}"]
        openssl("req", "-new", "-nodes", "-newkey", *kind, "-subj", subject, "-keyout", key, "-out", request)
        listed.write_text("\n".join(extensions))
        options = ["-CA", self.path(issuer), "-CAkey", self.path(issuer, "key")] if issuer else ["-signkey", key]
        options += ["-extfile", listed] if extensions else []
        text = openssl("x509", "-req", "-text", "-in", request, "-days", days, *options)
        assert ("Version: 1" in text) == (not extensions)
        self.path(name).write_text(text)

    def joined(self, *names):
        self.path("+".join(names)).write_text("".join(self.path(name).read_text() for name in names))
        return self.path("+".join(names))

    def revocations(self, name, issuer, revoked=()):
        index, number, config = [self.path(name, ending) for ending in ["index", "number", "conf"]]
        index.write_text("")
        number.write_text("01\n")
        config.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={index}\ncrlnumber={number}\ndefault_md=sha256\n")
        authority = ["ca", "-config", config, "-cert", self.path(issuer), "-keyfile", self.path(issuer, "key")]
        for certificate in revoked:
            openssl(*authority, "-revoke", self.path(certificate))
        openssl(*authority, "-gencrl", "-crldays", 9, "-out", self.path(name, "crl"))
        return self.path(name, "crl")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class SecureServer:
    """It has the table `t`, and its socket is in its folder."""

    def __init__(self, folder):
        self.folder = Path(folder)
        self.data = self.folder / "data"
        self.log = self.folder / "log"
        self.port = free_port()
        self.owner = {"user": "postgres", "group": "postgres"} if os.geteuid() == 0 else {}

    def run(self, program, *args):
        programs = Path(os.environ.get("GEOCLAIM_TEST_POSTGRES") or max(Path("/usr/lib/postgresql").glob("*/bin")))
        subprocess.run([programs / program, "-D", self.data, *args], cwd="/", check=True, capture_output=True, **self.owner)

    def write(self, name, text):
        (self.data / name).write_text(text)
        (self.data / name).chmod(0o600)
        if self.owner:
            shutil.chown(self.data / name, **self.owner)

    def execute(self, sql):
        return tool("psql", "-XqAt", "-h", self.folder, "-p", self.port, "-U", "postgres", "-c", sql).strip()

    def present(self, certificates, *chain):
        """Lets the server present a chain, which begins with its own certificate."""
        self.write("server.crt", certificates.joined(*chain).read_text())
        self.write("server.key", certificates.path(chain[0], "key").read_text())
        self.write("clients.crt", certificates.path("root").read_text())
        self.write("postgresql.auto.conf", f"ssl=on\nssl_ca_file='clients.crt'\ntest.chain='{chain[0]}'")
        self.run("pg_ctl", "reload")
        wait_until(lambda: self.execute("SELECT current_setting('test.chain', true)") == chain[0])

    @contextlib.contextmanager
    def standby(self):
        """Yields the port of a hot standby."""
        standby = SecureServer(self.folder)
        standby.data = self.folder / "standby"
        standby.run("pg_basebackup", "-R", "-N", "-cfast", f"-h{self.folder}", f"-p{self.port}", "-Upostgres")
        standby.run("pg_ctl", "start", "-l", self.log, "-o", f"-h 127.0.0.1 -p {standby.port} -k {self.folder} -c fsync=off")
        try:
            yield standby.port
        finally:
            standby.run("pg_ctl", "stop", "-m", "immediate")
            shutil.rmtree(standby.data)

    @contextlib.contextmanager
    def logins(self):
        """Gives a set, which then has what the server has logged about each login."""
        start = self.log.stat().st_size
        found = set()
        yield found
        for line in self.log.read_bytes()[start:].decode().splitlines():
            if "connection authorized: " in line:
                words = line.split("connection authorized: ")[1].split(", cipher")[0].split()
                found.add(" ".join(word for word in words if word not in ("application_name=psql", "application_name=geoclaim")))


@contextlib.contextmanager
def secure_server():
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        server = SecureServer(folder)
        if server.owner:
            shutil.chown(folder, **server.owner)
        server.run("initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-U", "postgres")
        server.write("pg_hba.conf", ACCESS)
        settings = f"-h 127.0.0.1 -p {server.port} -k {folder} -c fsync=off -c log_connections=on"
        server.run("pg_ctl", "start", "-l", server.log, "-o", settings)
        try:
            server.execute(
                f"""CREATE USER alice SUPERUSER PASSWORD '{PASSWORD}'; CREATE USER bob SUPERUSER; CREATE USER carol SUPERUSER;
                    CREATE TABLE t (id integer PRIMARY KEY); INSERT INTO t VALUES (1)"""
            )
            yield server
        finally:
            server.run("pg_ctl", "stop", "-m", "immediate")
