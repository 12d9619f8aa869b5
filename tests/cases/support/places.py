"""Where a dataset lives: in a directory, in one of `--local`, or in a bucket with a Kafka topic."""

import json
import os
import urllib.error
import urllib.request
import uuid

TOPIC = "parcels"


def fetch(url):
    """Returns None for a missing file."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=300) as answer:
            return answer.read()
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise


class Place:
    topic = TOPIC
    has_topic = True

    def digest(self):
        """Returns the name of the manifest that the store offers."""
        pointer = self.read("latest.json")
        return pointer and json.loads(pointer)["sha256"]

    def has_manifest(self, digest):
        return self.read(f"files/{digest}.json") is not None

    def descends(self, digest, ancestor):
        """Returns whether the manifests of the store lead from one release back to another."""
        while digest and digest != ancestor:
            manifest = self.read(f"files/{digest}.json")
            digest = manifest and json.loads(manifest)["parent"]
        return digest == ancestor


class Directory(Place):
    has_topic = False

    def __init__(self, path):
        self.path = path

    @property
    def store(self):
        return self.path

    @property
    def releases(self):
        return self.store / "releases" / self.topic

    @property
    def reading(self):
        return ["--store", self.path, "--topic", self.topic]

    @property
    def writing(self):
        return self.reading

    def read(self, name):
        try:
            return (self.releases / name).read_bytes()
        except FileNotFoundError:
            return None

    def files(self):
        """Returns the bytes of all releases and bodies, by their paths."""
        paths = [*self.store.glob("releases/**/*"), *self.store.glob("geom/**/*")]
        return {path: path.read_bytes() for path in sorted(paths) if path.is_file() and path.suffix != ".lock"}


class Local(Directory):
    has_topic = True

    @property
    def store(self):
        return self.path / "bodies"

    @property
    def reading(self):
        return ["--local", self.path, "--topic", self.topic]


class Bucket(Place):
    """A new folder in the bucket TEST_BUCKET. The server at AWS_ENDPOINT lets everyone read."""

    def __init__(self, program, has_topic):
        self.topic, self.has_topic = f"parcels-{uuid.uuid4().hex[:8]}" if has_topic else TOPIC, has_topic
        folder = f"{os.environ['TEST_BUCKET']}/{uuid.uuid4().hex}"
        self.url = f"{os.environ['AWS_ENDPOINT']}/{folder}"
        self.reading = ["--store", f"s3://{folder}", "--topic", self.topic]
        self.writing = [*self.reading, *(["--brokers", os.environ["TEST_BROKERS"]] if has_topic else [])]
        names = ["ENDPOINT", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "REGION", "ALLOW_HTTP"]
        program.env |= {f"AWS_{name}": os.environ[f"AWS_{name}"] for name in names}

    def read(self, name):
        return fetch(f"{self.url}/releases/{self.topic}/{name}")
