"""A topic whose records and bodies a test can count, in a directory or on Kafka."""

import json

import pytest

from listener import point, table_of
from regional import RoutedTopic

PLACES = ["local", pytest.param("kafka", marks=pytest.mark.kafka)]
ALL_PLACES = [*PLACES, pytest.param("plain", marks=pytest.mark.kafka)]


def points(numbers, **properties):
    return [point(f"p{number}", **properties) for number in numbers]


class JudgedTopic:
    def __init__(self, program, place):
        self.program, self.options = program, []
        if place == "local":
            program.env["GEOCLAIM_LOCAL"] = str(program.folder / "feed")
            self.store = program.folder / "feed/bodies"
            return
        self.kafka = RoutedTopic(program, {})
        self.store = self.kafka.store
        self.store.mkdir()
        if place == "plain":
            self.kafka.create_plain(self.kafka.name)
        else:
            self.options = ["--create-topic", "--partitions=2"]

    def file(self, features, name="input.geojsonl"):
        path = self.program.folder / name
        path.write_text("".join(f"{json.dumps(feature)}\n" for feature in features))
        return path

    def publish(self, features, *options, code=0, name="input.geojsonl"):
        return self.program.run("publish", self.file(features, name), *self.options, *options, code=code)

    def whole(self, features, *options, **expected):
        return self.publish(features, "--delete-missing", *options, **expected)

    def table(self):
        """Returns the properties of each feature."""
        return {name: feature["properties"] for name, feature in table_of(self.program).items()}

    def written(self):
        """Returns all records and the names of all bodies. Both are sorted, because partitions are read in any order."""
        records = self.program.run("inspect", "--json", "--limit=100000").printed.splitlines(keepends=True)
        return "".join(sorted(records)), sorted(self.store.glob("geom/*/*"))

    def writer(self):
        return self.program.run("writer", "--report=json").reports[0]["name"]


def table_from(*lists):
    return {feature["id"]: feature["properties"] for features in lists for feature in features}
