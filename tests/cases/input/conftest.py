"""Fixtures. `tests/run input::` runs these tests, with the program in TEST_PROGRAM."""

import json
import os
import subprocess
import warnings

import geopandas
import pytest

WORLD = "--aoi=-180,-90,180,90"


class Program:
    """Runs geoclaim with a local topic."""

    def run(self, *args, code=0, env=None, stdin=b""):
        place = {"GEOCLAIM_LOCAL": "data"}
        command = [os.environ["TEST_PROGRAM"], *map(str, args)]
        run = subprocess.run(command, input=stdin, capture_output=True, env={**os.environ, **place, **(env or {})}, timeout=300)
        self.said = run.stderr.decode()
        assert run.returncode in (code if isinstance(code, tuple) else [code]), self.said
        return run.stdout.decode()

    def publish(self, *args, **more):
        """Returns the report; it has only `error` if the command has not begun."""
        return json.loads(self.run("publish", "--report=json", *args, **more))

    def changes(self, *args, **more):
        report = self.publish("--delete-missing", "--max-delete=100%", *args, **more)
        return {name: report[name] for name in ["added", "changed", "deleted"] if report[name]}

    def schema(self, *args):
        schema = json.loads(self.run("schema", "--report=json", *args).splitlines()[0])
        return {**schema, "columns": [(it["name"], it["type"]) for it in schema["columns"]]}

    def copy(self, aoi=WORLD, file="copy.gpkg"):
        """Returns a copy as geopandas reads it, with the properties as a dict in the column `json`."""
        file = f"data/{file}"
        self.run("consume", *([aoi] if isinstance(aoi, str) else aoi), "--sink", file, "-e")
        frame = geopandas.read_file(file, sql="SELECT *, ' ' || properties AS json FROM features")
        frame["json"] = [json.loads(it) if isinstance(it, str) else it for it in frame.json]
        return frame.set_index("feature_id").sort_index()

    def properties(self):
        return self.copy().json.to_dict()


@pytest.fixture
def program(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    warnings.simplefilter("ignore")
    return Program()
