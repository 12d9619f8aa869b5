"""Where psql connects, geoclaim connects in the same way, or names the parameter in the way."""

import socket
import ssl
import subprocess
import threading
from pathlib import Path

import pytest

from program import PATIENCE, tool
from secure_postgres import AUTHORITY, PASSWORD, Certificates, free_port, openssl, secure_server

# The GDAL of conda-forge comes with a psql that has the newest parameters.
pytestmark = [pytest.mark.postgis, pytest.mark.newest_gdal, pytest.mark.program("openssl")]

HOST = "/CN=db.example"
NAMED = "subjectAltName=DNS:db.example"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    made = Certificates(tmp_path_factory.mktemp("certificates"))
    made.make("root", "/CN=Root", extensions=[AUTHORITY], is_rsa=True)
    made.make("twin", "/CN=Root", extensions=[AUTHORITY])
    made.make("usual", "/CN=other", "root", [NAMED])
    made.make("bob", "/CN=bob", "root")
    return made


@pytest.fixture(scope="module")
def server():
    with secure_server() as server:
        yield server


class Clients:
    """psql and geoclaim, with the same environment."""

    def __init__(self, program, server):
        self.program = program
        self.server = server

    def psql(self, url, **variables):
        """Returns the login, or None."""
        env = self.program.env | variables
        with self.server.logins() as logins:
            run = subprocess.run(["psql", "-Xw", url, "-c", "TABLE t"], env=env, capture_output=True, timeout=PATIENCE)
        return logins if run.returncode == 0 else None

    def geoclaim(self, url, code, variables):
        before = self.program.env
        self.program.env = before | variables
        run = self.program.run("push", url, "--layer=t", "--store=store", "--dataset=t", code=code)
        self.program.env = before
        assert PASSWORD not in run.said
        return run

    def connect(self, url, **variables):
        expected = self.psql(url, **variables)
        with self.server.logins() as logins:
            self.geoclaim(url, 0, variables)
        assert expected and logins == expected, url

    def fail(self, url, *words, code=2, **variables):
        assert self.psql(url, **variables) is None, url
        self.geoclaim(url, code, variables).says(*words)

    def differ(self, url, name, **variables):
        """geoclaim names what it cannot obey, and does not log in."""
        with self.server.logins() as logins:
            self.geoclaim(url, 2, variables).says(name)
        assert not logins


@pytest.fixture
def clients(program, server, certificates):
    server.present(certificates, "usual")
    return Clients(program, server)


def url_of(server, query="", user="postgres", host="db.example"):
    return f"postgres://{user}@{host}:{server.port}/postgres?hostaddr=127.0.0.1&{query}"


def test_what_the_url_lacks_comes_from_its_service_and_then_from_variables(clients, server):
    place = {"PGHOST": "127.0.0.1", "PGPORT": str(server.port), "PGDATABASE": "postgres"}
    clients.connect("postgres://", **place, PGUSER="alice", PGPASSWORD=PASSWORD, PGAPPNAME="mine")
    clients.connect("postgres://carol@127.0.0.1", **place, PGUSER="alice")
    clients.connect("postgres://postgres@", **place | {"PGHOST": str(server.folder)}, PGSSLMODE="verify-full")
    Path("services").write_text(f"[gis]\nhost=127.0.0.1\nport={server.port}\ndbname=postgres\nuser=postgres\nsslmode=disable\n")
    services = {"PGSERVICEFILE": "services", "PGUSER": "alice", "PGSSLMODE": "require"}
    clients.connect("postgres://?service=gis", **services)
    clients.connect("postgres://?sslmode=require", **services, PGSERVICE="gis")
    clients.connect("service=gis user=carol", **services)
    Path("services").rename("pg_service.conf")
    clients.connect("postgres://?service=gis", PGSYSCONFDIR=".")
    clients.fail("postgres://?service=other", "service=other", "pg_service.conf", PGSYSCONFDIR=".")


def test_harmless_parameters_are_no_obstacle(clients, server):
    harmless = "gssencmode=disable&client_encoding=LATIN1&sslcompression=0&krbsrvname=a&keepalives_count=2&sslsni=0"
    clients.connect(url_of(server, f"{harmless}&tcp_user_timeout=9000&application_name=me@home&connect_timeout=0"))
    clients.connect(url_of(server, "ssl_max_protocol_version=TLSv1.2"))
    clients.connect(f"postgres://postgres@:{server.port}/postgres?hostaddr=127.0.0.1&ssl=true")
    clients.connect(f"postgres://127.0.0.1:{server.port}/postgres?ssl=true&user=postgres&application_name=me@127.0.0.1")
    clients.fail(url_of(server, "currentSchema=a"), "currentSchema")
    clients.fail(url_of(server), "sslmode=yes from PGSSLMODE", PGSSLMODE="yes")


def test_several_servers_are_tried_with_their_own_passwords(clients, server):
    closed = free_port()
    Path("passwords").write_text(f"*:{closed}:*:*:wrong\n*:{server.port}:*:alice:{PASSWORD}\n")
    Path("passwords").chmod(0o600)
    url = f"postgres://alice@127.0.0.1:{closed},127.0.0.1:{server.port}/postgres?passfile=passwords"
    for target in ["primary", "prefer-standby", "read-write&load_balance_hosts=random"]:
        clients.connect(f"{url}&target_session_attrs={target}")
    for target in ["standby", "read-only"]:
        clients.fail(f"{url}&target_session_attrs={target}", "target_session_attrs", code=(1, 2))


def test_an_authority_of_the_system_vouches_only_for_the_named_host(clients, server, certificates):
    system = {"SSL_CERT_FILE": str(certificates.folder / "root.crt")}
    clients.geoclaim(url_of(server, "sslmode=verify-ca"), 0, system)
    clients.fail(url_of(server, "sslmode=verify-ca", host="other.example"), "host name", "sslrootcert", **system)


def test_a_demand_for_security_is_obeyed_or_refused_by_name(clients, server, certificates):
    alice = url_of(server, "channel_binding=require&require_auth=scram-sha-256", "alice")
    clients.connect(alice, PGPASSWORD=PASSWORD)
    clients.fail(url_of(server), "channel_binding", PGCHANNELBINDING="require")
    clients.fail(url_of(server, user="carol"), "pg_hba.conf", PGREQUIRESSL="1")
    for name, value in [("require_auth", "scram-sha-256"), ("gssencmode", "require"), ("sslcertmode", "require")]:
        clients.differ(url_of(server, f"{name}={value}"), name)
        clients.differ(url_of(server), name, **{"PG" + name.replace("_", "").upper(): value})
    clients.differ(f"postgres://postgres@:{server.port}?host={server.folder}", "requirepeer", PGREQUIREPEER="nobody")
    clients.fail(url_of(server, "sslnegotiation=direct"), "sslnegotiation", "sslmode")
    clients.fail(url_of(server, f"sslmode=verify-full&sslrootcert={certificates.path('root')}", host=""), "host")


def test_a_client_certificate_can_have_version_1(clients, server, certificates):
    bob = url_of(server, f"sslcert={certificates.path('bob')}", "bob")
    clients.connect(bob, PGSSLKEY=str(certificates.path("bob", "key")))
    clients.fail(bob, "sslkey", PGSSLKEY=str(certificates.path("usual", "key")))
    clients.fail(bob, "certificate", PGSSLKEY=str(certificates.path("bob", "key")), PGSSLCERTMODE="disable")
    openssl("pkey", "-in", certificates.path("bob", "key"), "-aes256", "-passout", "pass:a", "-out", "locked.key")
    Path("service").write_text("[locked]\nsslkey=locked.key\nsslpassword=a\n[wrong]\nsslkey=locked.key\nsslpassword=b\n")
    clients.connect(bob, PGSERVICEFILE="service", PGSERVICE="locked")
    clients.fail(bob, "sslpassword", PGSERVICEFILE="service", PGSERVICE="wrong")


# Authorities between the root and the server, the server's subject and extensions, and the strictest mode that takes it.
CHAINS = {
    "version_1": ([], HOST, [], "verify-full"),
    "version_1_below_an_authority": ([[AUTHORITY]], HOST, [], "verify-full"),
    "version_1_for_another_host": ([], "/CN=other.example/CN=db.example", [], "verify-ca"),
    "wildcard": ([], "/CN=*.example", [], "verify-full"),
    "common_name": ([], HOST, ["subjectAltName=IP:127.0.0.9"], "verify-full"),
    "common_name_beside_another_name": ([], HOST, ["subjectAltName=DNS:other.example"], "verify-ca"),
    "marked_as_authority": ([], HOST, [AUTHORITY], "verify-full"),
    "for_clients": ([], HOST, [AUTHORITY, "extendedKeyUsage=clientAuth"], "require"),
    "unknown_restriction": ([], HOST, [NAMED, "1.2.3.4=critical,ASN1:NULL"], "require"),
    "signed_by_a_server": ([["basicConstraints=CA:false"]], HOST, [], "require"),
    "signed_by_version_1": ([[]], HOST, [], "require"),
    "too_long": ([[f"{AUTHORITY},pathlen:0"], [AUTHORITY]], HOST, [], "require"),
    "outside_of_constraints": ([[AUTHORITY, "nameConstraints=permitted;DNS:other.example"]], HOST, [], "require"),
}


def check_modes(clients, root, strictest):
    server = clients.server
    clients.connect(url_of(server))
    for mode, passes in [("verify-ca", strictest != "require"), ("verify-full", strictest == "verify-full")]:
        url = url_of(server, f"sslmode={mode}&sslrootcert={root}")
        if passes:
            clients.connect(url)
        else:
            clients.fail(url, "certificate")


@pytest.mark.parametrize("name", CHAINS)
def test_a_certificate_is_verified_as_libpq_does_it(program, server, certificates, name):
    authorities, subject, extensions, strictest = CHAINS[name]
    chain = ["root"]
    for number, constraints in enumerate(authorities):
        certificates.make(f"{name}{number}", f"/CN=Authority {number}", chain[0], constraints)
        chain.insert(0, f"{name}{number}")
    certificates.make(name, subject, chain[0], extensions)
    server.present(certificates, name, *chain)
    check_modes(Clients(program, server), certificates.path("root"), strictest)


def test_a_server_with_the_curve_p_521_gets_an_encrypted_connection(program, server, certificates):
    certificates.make("large_curve", HOST, "root", [NAMED], curve="P-521")
    server.present(certificates, "large_curve")
    clients = Clients(program, server)

    [login] = clients.psql(url_of(server))
    assert "SSL enabled" in login
    check_modes(clients, certificates.path("root"), "verify-full")


def test_only_a_valid_root_vouches_for_a_certificate(program, server, certificates):
    clients = Clients(program, server)
    certificates.make("old_root", "/CN=Old", extensions=[AUTHORITY], days=-1)
    certificates.make("alone", HOST, is_rsa=True)
    server.present(certificates, "alone")
    check_modes(clients, certificates.joined("root", "alone"), "verify-full")
    clients.connect(url_of(server, "ssl_max_protocol_version=TLSv1.2"))
    check_modes(clients, certificates.path("root"), "require")
    for name, issuer, extensions, days in [
        ("forged", "twin", [], 9),
        ("expired", "root", [], -1),
        ("orphan", "old_root", [NAMED], 9),
    ]:
        certificates.make(name, HOST, issuer, extensions, days)
        server.present(certificates, name, issuer)
        roots = certificates.joined("root", "old_root")
        clients.fail(url_of(server, f"sslmode=verify-ca&sslrootcert={roots}"), "certificate", "sslrootcert")


def test_a_common_name_does_not_escape_the_constraints_of_its_authority(program, server, certificates):
    certificates.make("limited", "/CN=Limited", "root", [AUTHORITY, "nameConstraints=permitted;DNS:other.example"])
    certificates.make("escaping", HOST, "limited", ["basicConstraints=CA:false"])
    server.present(certificates, "escaping", "limited")
    url = url_of(server, f"sslmode=verify-full&sslrootcert={certificates.path('root')}")
    Clients(program, server).fail(url, "certificate")


def test_a_revoked_certificate_is_refused(clients, server, certificates):
    url = url_of(server, f"sslmode=verify-full&sslrootcert={certificates.path('root')}")
    clients.connect(url, PGSSLCRL=str(certificates.revocations("sound", "root", ["bob"])))
    revoked = certificates.revocations("revoked", "root", ["usual"])
    clients.fail(f"{url}&sslcrl={revoked}", "revoked")
    Path("lists").mkdir()
    Path("lists/root.crl").write_text(revoked.read_text())
    openssl("rehash", "lists")
    clients.fail(url, "revoked", PGSSLCRLDIR="lists")
    certificates.make("revoked_version_1", HOST, "root")
    server.present(certificates, "revoked_version_1")
    clients.fail(f"{url}&sslcrl={certificates.revocations('old', 'root', ['revoked_version_1'])}", "sslcrl")


def test_tls_can_begin_at_once(clients, server, certificates):
    """A front that demands ALPN stands in for PostgreSQL 17."""
    if int(tool("psql", "--version").split()[2].split(".")[0]) < 17:
        pytest.skip("psql has no sslnegotiation")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.path("usual"), certificates.path("usual", "key"))
    context.set_alpn_protocols(["postgresql"])
    protocols = []

    def serve(listener):
        # One connection of psql, and one of geoclaim.
        for _ in range(2):
            with context.wrap_socket(listener.accept()[0], server_side=True) as client:
                protocols.append(client.selected_alpn_protocol())
                client.recv(1024)
                refusal = b"SFATAL\0C3D000\0Mreached the front\0\0"
                client.sendall(b"E" + (len(refusal) + 4).to_bytes(4) + refusal)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, args=[listener], daemon=True).start()
        query = "sslnegotiation=direct&sslmode=require"
        clients.fail(f"postgres://postgres@127.0.0.1:{listener.getsockname()[1]}/postgres?{query}", "reached the front")
    assert protocols == ["postgresql"] * 2
    clients.fail(url_of(server, query), "sslnegotiation", "17", code=(1, 2))
