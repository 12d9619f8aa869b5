"""A topic has one writer, so no command deletes the features of another source."""

import contextlib
import json
import subprocess
import time

import pytest

from followed_table import ZONES, Zones, command, following
from judged import ALL_PLACES, PLACES, JudgedTopic, points, table_from
from listener import EVERYWHERE, StoreLine, Stream, listening, padded, point
from program import wait_until
from store_proxy import Forwarder, StoreProxy


@pytest.fixture(params=PLACES)
def topic(request, program):
    return JudgedTopic(program, request.param)


@pytest.fixture
def local(program):
    return JudgedTopic(program, "local")


@pytest.fixture
def kafka(program):
    return JudgedTopic(program, "kafka")


def forget_writers(topic):
    """Leaves the store as 0.1.5 would have written it."""
    files = list(topic.store.glob("topics/state/writers/*"))
    assert files
    for file in files:
        file.unlink()


def test_a_file_and_two_listeners_share_a_topic_that_no_whole_input_can_take(topic):
    with listening(topic.program, *topic.options) as first, listening(topic.program) as second:
        first.put(point("first")).is_durable()
        second.put(point("second")).is_durable()
        topic.publish(points(range(40)))
        before = topic.written()

        topic.whole(points(range(40)), code=2).says('belongs to the writer "changes"', "--writer", "--hand-over files")

        assert topic.written() == before
    assert topic.table() == table_from([point("first"), point("second")], points(range(40)))


def test_a_listener_cannot_add_to_a_whole_input(topic):
    topic.whole(points(range(3)))

    topic.program.run("publish", "--listen=0", code=2).says('belongs to the writer "files"')


def test_another_input_corrects_features_and_adds_none(topic):
    topic.whole(points(range(3)))

    corrections = [point("p1", fixed=True), padded("new", 300_000), point("new")]
    topic.publish(corrections, code=1).says('only the writer "files" may add', '"new" is new')
    topic.program.run("publish", "--delete=p2")
    topic.publish(points([2]), code=1).says('"p2" is new')

    assert topic.table() == {"p0": {}, "p1": {"fixed": True}}
    assert topic.written()[1] == []


def test_a_running_pipe_goes_by_what_the_writer_has_deleted_and_added_meanwhile(local):
    local.whole(points(range(4)))
    with local.program.start("publish", "-", stdin=subprocess.PIPE) as pipe:

        def send(*features):
            pipe.process.stdin.write("".join(f"{json.dumps(feature)}\n" for feature in features).encode())
            pipe.process.stdin.flush()

        send(point("p0", fixed=True), point("p4"))
        wait_until(lambda: '"p4" is new' in pipe.output(1))
        local.whole(points([0, 1, 2, 4]))
        # The pipe looks for the records of others once a second.
        time.sleep(3)
        send(point("p3"), point("p4", fixed=True))
        pipe.process.stdin.close()
        pipe.end(1).says('"p3" is new')

    assert local.table() == table_from(points(range(3)), [point("p4", fixed=True)])


def test_the_name_of_the_writer_makes_two_commands_one_source(topic):
    topic.whole(points(range(3)))

    topic.publish([point("other")], "--writer=file", code=2).says('belongs to the writer "files"')
    topic.publish([point("new")], "--writer=files")
    with listening(topic.program, "--writer=files") as listener:
        listener.put(point("sent")).is_durable()

    assert topic.table().keys() == {"p0", "p1", "p2", "new", "sent"}


@pytest.mark.kafka
def test_without_a_complete_state_a_correction_needs_the_name(program):
    plain = JudgedTopic(program, "plain")
    plain.whole(points(range(3)))

    plain.publish([point("p1", fixed=True)], code=2).says("no complete state", "--writer")
    plain.publish([point("p1", fixed=True)], "--writer=files")

    assert plain.table()["p1"] == {"fixed": True}


@pytest.mark.parametrize("place", ALL_PLACES)
def test_of_writers_that_start_together_exactly_one_sends(program, place):
    topic = JudgedTopic(program, place)
    names = ["a", "b", "c", "d"]
    with contextlib.ExitStack() as jobs:
        files = {name: topic.file(points([name]), f"{name}.geojsonl") for name in names}
        options = ["--delete-missing", *topic.options]
        runs = {name: jobs.enter_context(program.start("publish", files[name], f"--writer={name}", *options)) for name in names}
        [winner] = [name for name, run in runs.items() if run.end((0, 2)).code == 0]

    assert [json.loads(line)["feature_id"] for line in topic.written()[0].splitlines()] == [f"p{winner}"]


def test_the_first_upgraded_writer_claims_a_topic_and_resends_nothing(topic):
    topic.whole(points(range(30)))
    forget_writers(topic)
    before = topic.written()

    # A refused input must not take the topic from its real writer.
    topic.whole(points([1]), "--writer=wrong", code=1)
    assert topic.writer() is None
    topic.whole(points(range(30)))

    assert topic.writer() == "files"
    assert topic.written() == before


@pytest.mark.postgis
def test_a_nightly_table_gets_a_follower_and_another_table_is_refused(local):
    zones = Zones(f"{ZONES}; CREATE TABLE boats (LIKE zones INCLUDING ALL)")
    zones.add(1, 2, 3)
    local.program.run("publish", zones, "--input-layer=zones", "--delete-missing")

    with following(local.program, zones) as follower:
        follower.wait_for_log("compared the whole table")
        boats = ["publish", zones, "--input-layer=boats", "--delete-missing", "--follow"]
        local.program.run(*boats, code=2).says('as "public.boats"', 'belongs to the writer "public.zones"')
        local.program.run("publish", zones, "--sql=SELECT * FROM zones", "--delete-missing", code=2).says('as "files"')

        assert follower.stop()["published"] == 0


@pytest.mark.postgis
def test_a_follower_whose_topic_is_handed_over_deletes_nothing_more(local):
    zones = Zones()
    zones.add(1, 2, 3)
    with following(local.program, zones) as follower:
        follower.wait_for_log("compared the whole table")

        local.program.run("writer", "--hand-over=changes").answers('"changes"')
        zones.execute("DELETE FROM zones WHERE id = 1")

        follower.run.end(2).says('belongs to the writer "changes"')
    assert len(local.table()) == 3
    local.program.run(*command(zones), code=2)


def test_a_listener_whose_topic_is_handed_over_ends(local):
    with listening(local.program) as listener:
        listener.put(point("p0")).is_durable()

        local.program.run("writer", "--hand-over=files")
        local.whole(points(range(2)))

        listener.run.end(2).says('belongs to the writer "files"')


def test_a_first_push_needs_a_hand_over(topic):
    topic.whole(points(range(3)))
    push = ["push", topic.file(points(range(4)))]

    topic.program.run(*push, code=2).says('belongs to the writer "files"', "--hand-over push")
    assert not list(topic.store.glob("releases/*"))
    topic.program.run("writer", "--hand-over=push")
    topic.program.run(*push)

    assert topic.table() == table_from(points(range(4)))


def into(output, group, area=EVERYWHERE):
    return ["consume", area, f"--sink=kafka:{output}", f"--group={output}-{group}", "--create-topic", "--until-end"]


@pytest.mark.kafka
def test_a_kafka_sink_shares_its_output_with_nobody(kafka):
    kafka.whole(points(range(3)))
    output = f"{kafka.kafka.name}.out"
    kafka.program.run(*into(output, "west"))
    owner = f'belongs to the writer "{kafka.kafka.name}/{output}-west"'

    kafka.program.run(*into(output, "east"), code=2).says(owner)
    kafka.program.run("publish", "--listen=0", f"--topic={output}", code=2).says(owner)

    assert len(kafka.kafka.records(output)) == 3


@pytest.mark.kafka
def test_a_kafka_sink_whose_output_is_handed_over_ends(kafka):
    kafka.whole(points(range(3)))
    output = f"{kafka.kafka.name}.out"
    *running, _ = into(output, "west")
    with kafka.program.start(*running) as sink:
        kafka.kafka.wait_for(sink, group=f"{output}-west")

        kafka.program.run("writer", f"--topic={output}", "--hand-over=files")

        sink.end(2).says('belongs to the writer "files"')


@pytest.mark.kafka
def test_an_output_that_is_handed_over_has_only_the_features_of_its_new_writer(kafka):
    kafka.whole([point("west", 1, 1), point("east", 8, 1)])
    output = f"{kafka.kafka.name}.out"
    kafka.program.run(*into(output, "west", "--aoi=0,0,4,4"))

    for side, area in [("east", "--aoi=5,0,9,4"), ("west", "--aoi=0,0,4,4")]:
        kafka.program.run("writer", f"--topic={output}", f"--hand-over={kafka.kafka.name}/{output}-{side}")
        kafka.program.run(*into(output, side, area))
        kafka.program.run("export", f"--topic={output}", copy := kafka.program.folder / f"{side}.geojson")
        assert [feature["id"] for feature in json.loads(copy.read_text())["features"]] == [side]


@pytest.mark.kafka
def test_a_kafka_sink_claims_a_topic_with_records_only_if_its_group_has_offsets(kafka):
    kafka.whole(points(range(3)))
    output = f"{kafka.kafka.name}.out"
    kafka.program.run(*into(output, "west"))
    forget_writers(kafka)

    kafka.program.run(*into(output, "east"), code=2).says("it has records", "--hand-over")
    kafka.program.run(*into(output, "west"))

    kafka.program.run("writer", f"--topic={output}").answers(f"{output}-west")
    assert len(kafka.kafka.records(output)) == 3


@pytest.mark.kafka
def test_a_source_topic_cannot_add_to_a_whole_input(kafka):
    kafka.whole(points(range(3)))
    kafka.kafka.create_plain(source := f"{kafka.kafka.name}.raw")

    kafka.program.run("publish", f"--from={source}", "--until-end", code=2).says('belongs to the writer "files"')


@pytest.mark.kafka
def test_the_name_outlives_its_topic_until_a_sweep_forgets_it(kafka):
    other = f"{kafka.kafka.name}.other"
    kafka.whole(points(range(3)))
    kafka.whole(points(range(3)), f"--topic={other}")
    kafka.kafka.delete_topic(other)
    kafka.program.run("writer", f"--topic={other}", "--hand-over=boats")

    kafka.program.run("sweep", f"--forget-topic={other}")

    assert [file.name for file in kafka.store.glob("topics/state/writers/*")] == [kafka.kafka.name]


class Refusing(Forwarder):
    def do_PUT(self):  # noqa: N802
        if "/writers/" not in self.path:
            return self.forward()
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_error(403)


@pytest.mark.kafka
def test_a_store_that_refuses_the_file_names_the_permission(program):
    stream = Stream(program, has_bucket=True)
    with StoreProxy(program) as proxy:
        proxy.RequestHandlerClass = Refusing
        (program.folder / "all.geojsonl").write_text(json.dumps(point("pole", night=2)))

        for options in [["all.geojsonl", "--delete-missing"], ["--listen=0"]]:
            proxy.program.run("publish", *options, code=2).says("PutObject", f"topics/state/writers/{stream.name}")

    assert len(stream.records(stream.name)) == 1


@pytest.mark.kafka
def test_an_outage_of_the_bucket_does_not_end_a_listener_that_starts(program):
    Stream(program, has_bucket=True)
    with StoreLine(program) as line:
        line.outage = "cut"
        with line.program.start("publish", "--listen=0") as run:
            wait_until(lambda: run.has_ended() or "cannot start yet" in run.output(1))
            line.outage = None

            wait_until(lambda: run.has_ended() or "listening at" in run.output(1))
            assert not run.has_ended(), run.output(1)

    program.run("writer").answers('"changes"')
