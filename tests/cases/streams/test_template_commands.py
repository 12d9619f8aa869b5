"""`status`, `verify`, `sweep` and `audit` take the template of a database. Commands for one topic refuse it."""

import json
import time
from pathlib import Path

import pytest
import shapely

from copies import PostGis
from followed_database import Copy
from listener import StoreLine, padded, point
from places import Bucket
from program import wait_until
from regional import RoutedTopic

TEMPLATE = "agency.{table}"


def publish(program, topic, *features):
    Path("input.geojsonl").write_text("".join(f"{json.dumps(feature)}\n" for feature in features))
    options = [] if "GEOCLAIM_LOCAL" in program.env else ["--create-topic", "--partitions=1"]
    program.run("publish", "input.geojsonl", f"--topic={topic}", "--delete-missing", "--inline-limit=2048", *options)


@pytest.fixture
def local(program):
    """Two tables in a directory, and a topic that does not fit their template."""
    program.env |= {"GEOCLAIM_LOCAL": "data", "GEOCLAIM_TOPIC": TEMPLATE}
    publish(program, "agency.zones", point("a", 3, kind="zone"), point("b", 3, kind="zone"))
    publish(program, "agency.parcels", point("a", 3, kind="parcel"))
    publish(program, "other.roads", point("a", 3, kind="road"))
    return program


class Topics(RoutedTopic):
    """The topics of a template in Kafka. Each has one feature whose body is in the store."""

    def __init__(self, program):
        super().__init__(program, {})
        self.store.mkdir()
        program.env["GEOCLAIM_TOPIC"] = self.topic("{table}")

    def topic(self, table):
        return f"{self.name}.{table}"

    def add(self, *tables):
        for table in tables:
            publish(self.program, self.topic(table), padded("a", 3_000, table=table))
        return self

    def add_dead_letter(self, table, *options):
        """Returns the path of a body to which only a dead letter refers."""
        line = shapely.LineString([(1, 1), (2, 2)])
        feature = {"type": "Feature", "id": "bad", "properties": {"of": table}, "geometry": shapely.geometry.mapping(line)}
        envelope = self.stored({"bbox": line.bounds, "feature_id": "bad", "event_id": "bad", "geojson": feature})
        names = [f"--topic={self.topic(table)}", f"--group={self.name}-{table}", *options]
        # A consumer creates its topic for dead letters, and registers it in the store.
        self.program.run("consume", "--aoi=0,0,4,4", "--sink=stdout:", "--until-end", *names)
        letters = options[0].partition("=")[2] if options else f"{self.topic(table)}.dead-letters"
        self.send_bytes("bad", json.dumps(envelope), letters)
        return self.store / envelope["body_key"]

    def bodies(self):
        return set(self.store.glob("geom/*/*"))


def test_status_describes_each_table_of_the_template(local):
    reports = local.run("status", "--report=json").reports

    assert [(report["topic"], report["features"]) for report in reports] == [("agency.parcels", 1), ("agency.zones", 2)]
    local.run("status").answers("agency.parcels: a stream with 1 feature", "agency.zones: a stream with 2 features")


@pytest.mark.parametrize("command", [["status"], ["verify", "--aoi=0,0,4,4", "--sink=copy.gpkg"]], ids=["status", "verify"])
def test_a_template_that_fits_no_topic_is_no_success(local, command):
    local.run(*command, "--topic=agncy.{table}", code=1).says("cannot find the topics of agncy.{table}")


@pytest.mark.parametrize(
    "command",
    [
        ["snapshot"],
        ["erase"],
        ["writer"],
        ["redrive"],
        ["export", "a.gpkg"],
        ["inspect"],
        ["watch"],
        ["pull", "a.gpkg"],
        ["push", "a.csv"],
    ],
    ids=lambda command: command[0],
)
def test_a_command_for_one_topic_refuses_a_template_and_names_the_way(program, command):
    program.env |= {"GEOCLAIM_LOCAL": "data", "GEOCLAIM_TOPIC": TEMPLATE}

    program.run(*command, code=2).says(f"{command[0]} works on one topic", "run it for each table, with --topic agency.NAME")

    assert list(program.folder.iterdir()) == []


def test_a_typed_topic_overrules_the_template_of_the_settings_file(local):
    del local.env["GEOCLAIM_TOPIC"]
    Path("geoclaim.toml").write_text(f'topic = "{TEMPLATE}"')

    local.run("writer", code=2).says("works on one topic")
    local.run("writer", "--topic=agency.zones")


@pytest.mark.postgis
@pytest.mark.parametrize(
    "names",
    [[], ["--group=west"], ["--group=west-{table}", "--layer=west_{table}"], ["--group=west", "--consumer=of-{table}"]],
    ids=["defaults", "group", "group_and_layer", "consumer"],
)
def test_verify_finds_each_layer_under_the_names_of_its_consumer(local, names):
    options = ["--aoi=0,0,4,4", f"--sink={PostGis(has_extension=True)}", *names]
    local.run("consume", *options, "--until-end")

    [report] = local.run("verify", *options, "--report=json").reports

    assert (report["equal"], report["behind"]) == (3, 0)
    found = [(table["topic"], table["equal"], table["behind"]) for table in report["tables"]]
    assert found == [("agency.parcels", 1, 0), ("agency.zones", 2, 0)]


def test_verify_names_the_wrong_layer_and_repairs_it(local):
    copy = Copy.in_file()
    local.run("consume", *copy.options, "--until-end")
    copy.sink.execute("DELETE FROM parcels")

    local.run("verify", *copy.options, code=1).answers("the layer parcels is not equal", "the layer zones is equal")
    local.run("verify", *copy.options, "--tables=zones")
    local.run("verify", *copy.options, "--repair")

    assert list(copy.features("parcels")) == ["a"]


def test_a_table_that_cannot_be_verified_fails_the_check_and_hides_no_other(local):
    copy = Copy.in_file()
    local.run("consume", *copy.options, "--until-end")

    run = local.run("verify", *copy.options, "--tables=absent,zones", code=1)

    run.answers("the layer absent is not equal", "agency.absent", "the layer zones is equal")
    local.run("verify", "--aoi=0,0,4,4", "--sink=absent.gpkg", code=1).says("cannot verify absent.gpkg: it does not exist")


def test_verify_of_a_template_needs_a_copy(local):
    local.run("verify", code=2).says("--aoi")
    local.run("verify", "--no-copy", code=2).says("template")


@pytest.mark.kafka
def test_the_same_sweep_keeps_the_bodies_of_a_later_table_and_of_its_dead_letters(program):
    topics = Topics(program).add("zones")
    program.run("sweep", "--delete")
    topics.add("parcels").add_dead_letter("parcels")
    needed = topics.bodies()
    unused = topics.store / topics.stored({"geojson": point("unused")})["body_key"]

    wait_until(lambda: topics.sweep()["deleted"], 2)

    assert len(needed) == 3 and not unused.exists()
    assert topics.bodies() == needed
    program.run("audit", "--all").answers(topics.topic("zones"), f"{topics.topic('parcels')}.dead-letters", "reads all of them")


@pytest.mark.kafka
def test_a_template_can_name_the_dead_letters_and_further_topics(program):
    topics = Topics(program).add("zones", "parcels")
    letters = f"{topics.name}-dead.{{table}}"
    topics.add_dead_letter("zones", f"--dead-letter-topic={letters.format(table='zones')}")
    publish(program, f"{topics.name}-town.trees", padded("a", 3_000))

    [report] = program.run("sweep", "--report=json").reports
    assert (report["listed"], report["referenced"]) == (4, 4)
    program.run("audit", code=1).answers(f"{topics.name}-dead.zones", f"{topics.name}-town.trees")
    # The parcels have no topic for dead letters yet.
    options = [f"--dead-letter-topic={letters}", f"--also-topic={topics.name}-town.{{table}}"]
    [report] = program.run("sweep", *options, "--report=json").reports

    assert (report["listed"], report["referenced"]) == (4, 4)


@pytest.mark.kafka
def test_a_deleted_topic_stops_the_sweep_until_it_is_forgotten_and_its_dead_letters_still_count(program):
    topics = Topics(program).add("parcels", "zones")
    topics.add_dead_letter("parcels")
    deleted = topics.topic("parcels")
    topics.delete_topic(deleted)

    program.run("sweep", "--delete", code=1).says("nothing was deleted", deleted, "--forget-topic")
    program.run("audit", code=1).answers(f"further topics use the store: {deleted}")
    failed, described = program.run("status", "--report=json", code=1).reports
    assert (failed["topic"], failed["error"]["cause"], described["features"]) == (deleted, "not_found", 1)

    program.run("sweep", f"--forget-topic={deleted}")
    [report] = program.run("sweep", "--report=json").reports
    assert (report["listed"], report["referenced"]) == (3, 2)
    assert [report["topic"] for report in program.run("status", "--report=json").reports] == [topics.topic("zones")]


@pytest.mark.kafka
def test_a_sweep_refuses_a_template_that_fits_no_topic(program):
    topics = Topics(program).add("zones")

    for command in ["sweep", "audit"]:
        program.run(command, f"--topic={topics.name}-{{table}}", code=1).says("cannot find the topics")


class WaitingLine(StoreLine):
    """Holds the first request for a lease, which a sweep sends after it has chosen its topics."""

    is_holding = None

    def note(self, data, source):
        if self.is_holding is None and b"/leases/" in data.partition(b"\r\n")[0]:
            self.is_holding = True
            while self.is_holding:
                time.sleep(0.02)


@pytest.mark.kafka
def test_a_table_that_appears_during_a_sweep_is_left_to_the_next_one(program):
    topics = Topics(program)
    program.env["GEOCLAIM_STORE"] = Bucket(program, has_topic=False).reading[1]
    topics.add("zones")

    with WaitingLine(program) as line, line.program.start("sweep", "--delete") as sweep:
        wait_until(lambda: line.is_holding or sweep.has_ended())
        topics.add("parcels")
        line.is_holding = False
        sweep.end(1).says("nothing was deleted", "further topics since the sweep began", "run it again")
    [report] = program.run("sweep", "--delete", "--report=json").reports

    assert (report["listed"], report["referenced"]) == (2, 2)
