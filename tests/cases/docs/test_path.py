"""The guides with which the index begins, on Kafka, S3 and PostGIS. Only addresses and names are replaced.

`cargo run` stands for `examples/shard.rs`, which `tests/suite/docs/shard.rs` compares with its guide.
"""

import contextlib
import json
import os
import re
import sys
from pathlib import Path

import pytest

import psql
from copies import GeoPackage, PostGis
from guides import blocks, shell
from nginx import free_port
from places import Bucket
from program import PROGRAM, Program, wait_until

pytestmark = [pytest.mark.kafka, pytest.mark.s3, pytest.mark.postgis]

SHARD = Path(PROGRAM).parent / "examples/shard"
CREATE_ZONES, CREATE_STATIONS, MOVE_ZONE, CLOSE_STATIONS, ADD_TRIALS, PURGE = blocks("guides/follow-a-table.md", "sql")
FOLLOW_ALL, KEEP_ALL, WITHHOLD, CONFIRM, ERASE, PROVE, FOLLOW, KEEP_WEST = blocks("guides/follow-a-table.md", "sh")
[CREATE_RISKS] = blocks("guides/shard.md", "sql")
[RUN_SHARD] = blocks("guides/shard.md", "sh")
ADD_EAST, START_ROUTER, ROUTE_EAST, SPLIT_WEST, SHRINK_SHARD = blocks("guides/runbook.md", "sh")[:5]


class Team:
    """Has a topic, and a new database for each host that a guide names."""

    def __init__(self, program, cleanup):
        self.program, self.cleanup = program, cleanup
        self.databases = {}
        bucket = Bucket(program, has_topic=True)
        self.topic = bucket.topic
        self.role = f"reader_{self.topic.replace('-', '_')}"
        program.env |= {
            "GEOCLAIM_BROKERS": os.environ["TEST_BROKERS"],
            "GEOCLAIM_TOPIC": self.topic,
            "GEOCLAIM_STORE": bucket.reading[1],
        }

    def database(self, host):
        if host not in self.databases:
            self.databases[host] = PostGis(has_extension=True)
        return self.databases[host]

    def localised(self, commands):
        """All tests share a broker, so groups and topics get a prefix."""
        commands = re.sub(r"(?<=--group )|(?<=--release -- )|(?=region\.|agency\.|geoclaim-load-)", f"{self.topic}-", commands)
        commands = commands.replace("postgres://reader@db/gis", self.database("db").url.replace("//postgres@", f"//{self.role}@"))
        commands = re.sub(r"postgres://writer@([\w-]+)/gis", lambda found: self.database(found[1]).url, commands)
        return commands.replace("cargo run --release --", str(SHARD))

    def run(self, commands):
        return shell(self.program, self.localised(commands))

    def start(self, commands):
        """Runs commands of which the last keeps running, and gets the signals."""
        *first, last = self.localised(commands).replace("\\\n", "").removesuffix("\n").removesuffix(" &").split("\n")
        shell(self.program, "\n".join(first))
        bash = Program(self.program.folder, "bash")
        bash.env = self.program.env
        return self.cleanup.enter_context(bash.start("-c", f"PATH=$PWD:$PATH; exec env {last}"))

    def start_shard(self, commands=RUN_SHARD, host="alps-db"):
        self.database(host).execute(CREATE_RISKS)
        shard = self.start(commands)
        wait_while_running(shard, lambda: "caught up" in shard.output(0))
        return shard

    def edit(self, statement):
        self.database("db").execute(statement)

    def risks(self, host="alps-db"):
        return dict(self.database(host).query("SELECT id, risk FROM risks"))

    def zones(self, host):
        table = self.database(host).read("zones")
        return table and set(table.by("feature_id"))


def wait_while_running(run, condition):
    wait_until(lambda: run.has_ended() or condition())
    assert not run.has_ended(), run.output(0) + run.output(1)


def stop(run):
    run.process.terminate()
    run.end()


@pytest.fixture
def team(program):
    """The follower has published zones 1 and 2 in the west, and zone 3 in the east."""
    with contextlib.ExitStack() as cleanup:
        team = Team(program, cleanup)
        team.edit(CREATE_ZONES.replace("reader", team.role) + MOVE_ZONE)
        follower = team.start(FOLLOW.replace("--follow", "--follow -v"))
        wait_while_running(follower, lambda: "compared the whole table" in follower.output(1))
        yield team


def test_the_readme_shows_the_first_commands_of_the_guide():
    assert blocks("../README.md", "shell") == [FOLLOW_ALL + KEEP_ALL]


def start_service(team):
    """Returns the consumer that posts to the service of the guide."""
    port = str(free_port())
    [service] = blocks("guides/http-service.md", "python")
    Path("service.py").write_text(service.replace("8080", port))
    serve, post = blocks("guides/http-service.md", "sh")[0].replace("8080", port).splitlines()
    team.start(serve.replace("python3", sys.executable))
    return team.start(post)


def served():
    """Returns the properties of the features in the folder of the service."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            rows = [json.loads(file.read_bytes())["properties"] for file in Path("table").glob("*.geojson")]
            return sorted(rows, key=lambda row: row.get("name", ""))


def test_a_database_reaches_three_regions_loses_its_private_values_and_is_proved(program):
    with contextlib.ExitStack() as cleanup:
        team = Team(program, cleanup)
        program.env["GEOCLAIM_TOPIC"] = team.localised("agency.zones")
        west = team.database("west-db")

        def stations():
            query = "SELECT properties ->> 'name' AS name, properties ->> 'keeper' AS keeper FROM stations ORDER BY 1"
            return west.read("stations") and west.query(query)

        def records():
            return team.run("geoclaim consume --topic agency.stations --from-start --aoi=5,45,15,48 --sink stdout: --until-end")

        team.edit((CREATE_ZONES + CREATE_STATIONS).replace("reader", team.role))
        follower = team.start(FOLLOW_ALL)
        copy = team.start(KEEP_ALL)
        wait_while_running(copy, lambda: team.zones("west-db") == {"1"})
        wait_while_running(copy, lambda: stations() == [("Bridge", "Benno"), ("Weir", "Annika")])
        team.edit(MOVE_ZONE)
        wait_while_running(copy, lambda: team.zones("west-db") == {"1", "2"})
        east = start_service(team)
        zone, mill = {"id": 3, "risk": 1}, {"id": 3, "name": "Mill", "keeper": "Carla"}
        wait_while_running(east, lambda: served() == [zone, mill])
        shard = team.start_shard()
        assert team.risks() == {"1": 2, "2": 5}

        stop(follower)
        follower = team.start(WITHHOLD)
        wait_while_running(follower, lambda: stations() == [("Bridge", None), ("Weir", None)])
        wait_while_running(east, lambda: served() == [zone, {"id": 3, "name": "Mill"}])

        team.edit(CLOSE_STATIONS)
        wait_while_running(follower, lambda: stations() == [("Weir", None)] and served() == [zone])
        team.edit(ADD_TRIALS)
        wait_while_running(follower, lambda: len(stations()) == 51)
        team.edit(PURGE)
        wait_while_running(follower, lambda: "cannot delete missing features" in follower.output(1))
        assert len(stations()) == 51
        team.run(CONFIRM)
        wait_while_running(follower, lambda: stations() == [("Weir", None)] and "no deletions wait" in follower.output(1))

        assert "Annika" in records()
        team.run(ERASE)
        assert not re.search("Annika|Benno|Carla|Bridge|Mill", records())

        team.run(PROVE)
        team.database("alps-db").execute("UPDATE risks SET risk = 3 WHERE id = '2'")
        shell(program, team.localised(PROVE.splitlines()[-1]), code=1)
        for run in [follower, copy, east, shard]:
            stop(run)


def test_the_shard_follows_upserts_deletions_and_moves(team):
    shard = team.start_shard()
    assert team.risks() == {"1": 2, "2": 5}

    team.edit("UPDATE zones SET geom = ST_Translate(geom, -5, 0) WHERE id > 1; DELETE FROM zones WHERE id = 1")

    wait_while_running(shard, lambda: team.risks() == {"3": 1})
    assert team.database("alps-db").query("SELECT ST_XMin(geom), ST_SRID(geom) FROM risks") == [(8, 4326)]
    stop(shard)


def test_the_shard_connects_again_after_an_outage_of_its_database(team):
    shard = team.start_shard()
    server, name = os.environ["TEST_POSTGRES"], team.database("alps-db").url.rsplit("/", 1)[1]

    psql.execute(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
    psql.execute(server, f"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{name}'")
    team.edit("UPDATE zones SET risk = 4 WHERE id = 1")
    wait_while_running(shard, lambda: "not currently accepting connections" in shard.output(1))
    psql.execute(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")

    wait_while_running(shard, lambda: team.risks() == {"1": 4, "2": 5})
    stop(shard)


def test_the_shard_goes_on_after_a_zone_that_violates_its_constraint(team):
    shard = team.start_shard()

    team.edit("UPDATE zones SET risk = 9 WHERE id = 1")
    wait_while_running(shard, lambda: "risks_risk_check" in shard.output(1))
    team.edit("UPDATE zones SET risk = 4 WHERE id = 2")

    wait_while_running(shard, lambda: team.risks() == {"1": 2, "2": 4})
    assert "verdict for 1: a dead letter" in team.run("geoclaim inspect --feature 1 --group alps --aoi alps.wkt")


def test_the_shard_stops_if_its_table_is_missing(team):
    team.start(RUN_SHARD).end(1).says("Configuration", "does not exist")


def test_the_table_of_the_shard_equals_the_export_after_a_load_test(team):
    create_topic, start_shard, send, export = blocks("guides/load-test.md", "sh")
    team.run(RUN_SHARD.splitlines(keepends=True)[0] + create_topic)
    shard = team.start_shard(start_shard, "test-db")

    team.run(send.replace("--duration 30s", "--duration 1s") + export)

    expected = {json.loads(line)["id"]: 3 for line in Path("expected.geojsonl").read_text().splitlines()}
    assert len(expected) > 10
    assert team.risks("test-db") == expected
    stop(shard)


def test_a_new_region_gets_its_zones(team):
    team.run(ADD_EAST)

    assert team.zones("east-db") == {"3"}


def test_a_new_region_behind_a_running_router_gets_its_zones(team):
    router = team.start(START_ROUTER)
    wait_while_running(router, lambda: "is 0 events behind" in team.run("geoclaim status --topic region.west || true"))

    team.run(ROUTE_EAST)

    assert set(GeoPackage("east.gpkg").read("features").by("feature_id")) == {"3"}
    stop(router)


def test_a_split_leaves_each_half_its_zones_and_inspect_says_where_they_are(team):
    west = team.start(KEEP_WEST)
    shard = team.start_shard()
    wait_while_running(west, lambda: team.zones("west-db") == {"1", "2"})
    stop(west)

    team.run(SPLIT_WEST + SHRINK_SHARD)

    assert team.zones("west-db") == {"1"}
    assert team.zones("middle-db") == {"2"}
    wait_while_running(shard, lambda: team.risks() == {"1": 2})
    printed = team.run("".join(blocks("guides/troubleshooting.md", "sh")))
    assert "verdict for 1: in the copy" in printed
    assert "verdict for 3: outside the areas" in printed


def test_a_split_behind_a_router_leaves_each_half_its_zones(team):
    add_middle, shrink_west, verify_west = SPLIT_WEST.splitlines()
    router = team.start(START_ROUTER)

    def wait_for_router(area):
        wait_while_running(router, lambda: "is 0 events behind" in team.run(f"geoclaim status --topic region.{area} || true"))

    wait_for_router("west")
    team.run(f"{KEEP_WEST.strip()} --topic region.west --until-end")
    assert team.zones("west-db") == {"1", "2"}

    team.run("""echo 'middle,"POLYGON((7.5 45, 10 45, 10 48, 7.5 48, 7.5 45))"' >> regions.csv""")
    wait_for_router("middle")
    team.run(f"{add_middle} --topic region.middle\n{shrink_west} --topic region.west")
    team.run("sed -i '/^west/s/10 /7.5 /g' regions.csv")
    wait_while_running(router, lambda: "a stream with 1 feature" in team.run("geoclaim status --topic region.west"))

    team.run(f"{shrink_west} --topic region.west\n{verify_west} --topic region.west")
    assert team.zones("west-db") == {"1"}
    assert team.zones("middle-db") == {"2"}
