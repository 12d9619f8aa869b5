"""AWS profiles with services and roles. The store is real; a local server stands in for STS."""

import json
import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

ROLE = "role_arn = arn:aws:iam::123456789012:role/"
KEYS = "aws_access_key_id = own\naws_secret_access_key = dummy"
NOWHERE = "http://127.0.0.1:1"


class Sts(BaseHTTPRequestHandler):
    """Gives a key with the name of the role, and notes who has asked for which role."""

    def do_GET(self) -> None:
        role = parse_qs(urlsplit(self.path).query)["RoleArn"][0].split("/")[1]
        self.server.asked.add((self.headers["Authorization"].split("Credential=")[1].split("/")[0], role))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(
            f"""<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>{role:_<16}</AccessKeyId>
            <SecretAccessKey>dummy</SecretAccessKey><SessionToken>token</SessionToken>
            <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>""".encode()
        )


@pytest.fixture
def sts() -> Iterator[HTTPServer]:
    with HTTPServer(("127.0.0.1", 0), Sts) as server:
        server.asked = set()
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        yield server
        server.shutdown()


def run(sts: HTTPServer, profile: str, command: str, services: str = "local") -> str:
    """Runs a command with a profile, and returns all its output."""
    Path("keys.json").write_text(json.dumps({"Version": 1, "AccessKeyId": "tool", "SecretAccessKey": "dummy"}))
    Path("config").write_text(f"""[profile a]
endpoint_url = {NOWHERE}
services = {services}
{profile}
[profile tool]
credential_process = cat keys.json
[profile middle]
{ROLE}middle
source_profile = tool
[profile back]
{ROLE}back
source_profile = a
[services local]
sts =
  endpoint_url = http://127.0.0.1:{sts.server_port}
s3 =
  # endpoint_url = {NOWHERE}
  endpoint_url = {os.environ["AWS_ENDPOINT"]}
""")
    # If the profile were ignored, the requests would not leave this machine.
    env = {"AWS_METADATA_ENDPOINT": NOWHERE, "HTTPS_PROXY": NOWHERE, "AWS_PROFILE": "a", "AWS_CONFIG_FILE": "config"}
    env.update({name: value for name, value in os.environ.items() if name.startswith(("PATH", "PYTHON"))}, HOME=os.getcwd())
    line = [sys.executable, "-m", "geoclaim", *command.split(), "--store", f"{os.environ['TEST_STORE']}/{uuid.uuid4().hex}"]
    return subprocess.run(line, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600).stdout


def test_the_endpoint_of_the_service_comes_first(sts: HTTPServer) -> None:
    keys = "\n".join(f"{name} = {os.environ[name.upper()]}" for name in ("aws_access_key_id", "aws_secret_access_key"))
    Path("a.geojson").write_text('{"type":"Feature","id":1,"geometry":{"type":"Point","coordinates":[1,2]}}')
    assert "release 1" in run(sts, keys, "push a.geojson --topic a")
    assert "[services other] is missing" in run(sts, keys, "status", services="other")


@pytest.mark.parametrize(
    ("source", "asked", "words"),
    [
        ("tool", {("tool", "last")}, "Credential=last_"),
        (f"a\n{KEYS}", {("own", "last")}, "Credential=last_"),
        ("a\ncredential_process = cat keys.json", {("tool", "last")}, "Credential=last_"),
        ("middle", {("tool", "middle"), (f"{'middle':_<16}", "last")}, "Credential=last_"),
        ("back", set(), "is in a cycle"),
        ("unknown", set(), "the profile unknown has no complete credentials"),
    ],
)
def test_a_role_has_any_profile_as_its_source(sts: HTTPServer, source: str, asked: set[tuple[str, str]], words: str) -> None:
    assert words in run(sts, f"{ROLE}last\nsource_profile = {source}", f"url --unchecked geom/00/{'0' * 64}.json")
    assert sts.asked == asked
