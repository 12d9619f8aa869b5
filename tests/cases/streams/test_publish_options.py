"""Each option of `publish` changes the result, is refused, or warns that it has no effect, with each kind of source."""

import base64
import json
import os
import re
import sqlite3
import uuid
import zipfile
from contextlib import closing
from pathlib import Path

import boto3
import geopandas
import pytest
import shapely

from copies import PostGis
from debezium import Relay
from places import Bucket

FILES = {"geojson", "pipe", "csv", "csv_pipe", "zip", "gpkg", "shp", "parquet", "bucket", "url"}
TOPICS = {"topic", "debezium"}
ALL = FILES | TOPICS | {"table"}
GEOJSON = {"geojson", "pipe", "zip", "url", "topic"}
CSV = {"csv", "csv_pipe"}

# An argument for each option that concerns the input, and the sources on which it has no effect.
# With each other source, it must change the envelopes or the exit status.
PROBES = {
    "--input-layer=missing": ALL - {"zip", "gpkg", "shp", "table"},
    "--sql=SELECT 1": {"bucket"},
    "--columns=ref": set(),
    "--drop-columns=ref": set(),
    "--geometry-columns=missing": ALL - CSV - {"table", "debezium"},
    "--input-encoding=windows-1252": TOPICS | {"gpkg", "parquet", "bucket", "table"},
    "--decimal-mark=comma": ALL - CSV,
    "--text-columns=rank": ALL - CSV,
    "--input-region=eu-west-1": ALL - {"bucket"},
    "--input-endpoint={web}": ALL - {"bucket"},
    "--as=body": set(),
    "--id-property=ref": {"debezium"},
    "--id-columns=ref,rank": set(),
    "--id=index": set(),
    "--ignore-crs": set(),
    "--crs=EPSG:4283": {"debezium"},
    "--max-body=10": set(),
    "--max-download=10": ALL - {"url"},
    "--accept-page": ALL - {"url"},
    "--bbox=0,50,1,51": TOPICS,
    "--resend": TOPICS,
    "--dry-run": set(),
    "--version-property=rank": {"debezium"},
    "--event-id-property=missing": set(),
    "--time-property=missing": set(),
    "--delete=gone": set(),
    "--from-group=other": ALL - TOPICS,
    "--from-transactional-id=other": ALL - TOPICS,
    "--until-end": ALL - TOPICS,
    "--allow-url={web}": ALL - TOPICS,
    "--id-prefix=x": ALL - TOPICS,
    "--partitions=1": ALL - TOPICS,
    "--accept-row-security": ALL - {"table"},
    "--max-delete=0": TOPICS,
}
# Their effect needs a special input or a second run, so they have tests of their own. Here, they must only not warn.
SUBTLE = """--input-region --accept-page --resend --from-group --from-transactional-id --until-end --allow-url --partitions
    --accept-row-security --max-delete"""
# These concern the events, the target or the process. No reader of a source gets them.
GENERAL = """--help --version --strict --long-edges --spool --run --inline-limit --encode --patches --envelope --order
    --memory-budget --concurrency --publish-deadline --delete-version --delete-event-id --delete-time --delete-missing
    --allow-schema-change
    --create-topic --local --brokers --topic --store --kafka-config --kafka-property --from --log-format --verbose --quiet
    --report --env-file --config --metrics --listen --listen-timeout --listen-token-file --listen-without-token
    --writer --follow --interval --all-columns --exit-code --tables --input-schema"""

ROW = {"id": "a", "ref": "Zürich", "rank": 3, "price": "1,500"}
POINT = shapely.Point(2_600_000, 1_200_000)


def name_of(argument):
    return argument.split("=")[0]


class Input:
    """One row in EPSG:2056, in a kind of source."""

    def __init__(self, program, web, kind):
        self.program, self.web, self.relay, self.stdin = program, web, None, os.devnull
        frame = geopandas.GeoDataFrame([ROW], geometry=[POINT], crs=2056)
        collection = frame.set_index("id").to_json()
        Path("a.geojson").write_text(json.dumps(json.loads(collection), ensure_ascii=False, sort_keys=True), "utf-8")
        Path("a.csv").write_text(f'id,ref,rank,price,wkt\na,Zürich,3,"1,500",SRID=2056;{POINT}\n', "utf-8")
        frame.to_parquet("a.parquet")
        self.arguments = [f"a.{kind}"]
        if kind in ("gpkg", "shp"):
            frame.to_file(f"a.{kind}")
        elif kind == "zip":
            with zipfile.ZipFile("a.zip", "w") as archive:
                archive.write("a.geojson")
        elif kind.endswith("pipe"):
            self.arguments, self.stdin = ["-"], "a.csv" if kind in CSV else "a.geojson"
        elif kind == "url":
            web.folder = program.folder
            self.arguments = [f"{web.url}/a.geojson"]
        elif kind == "bucket":
            self.arguments = [f"{Bucket(program, has_topic=False).reading[1]}/a.parquet"]
            client = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT"])
            client.upload_file("a.parquet", *self.arguments[0].removeprefix("s3://").split("/", 1))
        elif kind == "table":
            database = PostGis(has_extension=True)
            database.execute(f"""CREATE TABLE a (id text PRIMARY KEY, ref text, rank int, geom geometry(Point, 2056));
                INSERT INTO a VALUES ('a', 'Z', 3, 'SRID=2056;{POINT}')""")
            self.arguments = [database]
        elif kind in TOPICS:
            row = ROW | {"geom": {"wkb": base64.b64encode(POINT.wkb).decode(), "srid": 2056}}
            event = json.dumps({"op": "c", "after": row, "source": {"lsn": 9}})
            self.relay = Relay(program)
            self.relay.send([('{"id":"a"}', event if kind == "debezium" else collection)])

    def publish(self, *options):
        """Publishes to a new topic. Returns the options that it warns of, its exit status, and its envelopes."""
        name = f"options-{uuid.uuid4().hex[:8]}"
        options = [option.format(web=self.web.origin) for option in options]
        if self.relay:
            command = ["--from", self.relay.source, "--create-topic", *{"--until-end", "--partitions=1", *options}]
        else:
            command = [*self.arguments, "--local=data", "--delete-missing", *options]
        with open(self.stdin) as stdin, self.program.start("publish", "--topic", name, *command, stdin=stdin) as run:
            run.end((0, 1, 2))
        warned = {re.search(r"--[\w-]+", line)[0] for line in run.said.splitlines() if "has no effect" in line}
        print(options, run.said)
        return warned, run.code, self.envelopes(name) if run.code == 0 and "--dry-run" not in options else []

    def envelopes(self, topic):
        if self.relay:
            values = [record.value() for record in self.relay.target.records(topic)]
        else:
            with closing(sqlite3.connect(f"data/{topic}.topic")) as file:
                values = [value for (value,) in file.execute("SELECT value FROM geoclaim_records")]
        return [json.loads(value) | {"event_id": None, "occurred_at": None} for value in values]


@pytest.mark.kafka
@pytest.mark.parametrize("kind", sorted(ALL))
def test_each_option_works_or_warns(program, web, kind):
    listed = re.findall(r"^  (?:-\w,|   ) (--[\w-]+)", program.run("publish", "--help").printed, re.MULTILINE)
    assert sorted(listed) == sorted([*map(name_of, PROBES), *GENERAL.split()]), "add the new option to PROBES"

    source = Input(program, web, kind)
    ignored = [argument for argument, kinds in PROBES.items() if kind in kinds]
    subtle = [argument for argument in PROBES if name_of(argument) in SUBTLE.split() and argument not in ignored]
    if kind not in GEOJSON:
        # A single row is the whole document.
        subtle.append("--as=body")
    warned, code, usual = source.publish(*subtle)
    assert (warned, code, len(usual)) == (set(), 0, 1)
    assert source.publish(*ignored) == (set(map(name_of, ignored)), 0, usual)

    results = {argument: source.publish(argument) for argument in PROBES if argument not in ignored + subtle}
    assert [argument for argument, (warned, code, sent) in results.items() if warned or (code, sent) == (0, usual)] == []


def test_options_of_the_input_warn_beside_a_lone_deletion(program):
    run = program.run("publish", "--local=data", "--delete=a", "--crs=EPSG:2056", "--id-property=ref", "--long-edges=cross")
    run.says("--crs has no effect", "--id-property has no effect", "--long-edges has no effect")
