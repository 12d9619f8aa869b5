"""`verify --rows` beside the group of a handler, and its `--repair`."""

import contextlib
import json
import random
import threading
from pathlib import Path

import pytest
import shapely

from listener import Stream
from own_table import AREA, QUERY, differences, own_table, parcel
from program import wait_until
from regional import RARE_FETCHES, RoutedTopic, deletion, feature
from store_proxy import Forwarder, StoreProxy
from web_service import publish, web_service

LOCAL = ["--local=feed", "--group=west", AREA]


@pytest.fixture
def table(program):
    with own_table() as table:
        yield table


@pytest.fixture
def service(program):
    with web_service() as service:
        yield service


def names(*numbers):
    return set(map(str, numbers))


@contextlib.contextmanager
def two_members(program, world, table):
    member = ["consume", AREA, f"--group={world.group}", f"--sink={table.service.url}", "-Xheartbeat.interval.ms=300"]
    with program.start(*member, *RARE_FETCHES) as first, program.start(*member, *RARE_FETCHES) as second:
        wait_until(lambda: world.working_members() == 2, 0.2)
        yield first, second


def verify(program, world, table, *options, code=0):
    command = ["verify", AREA, f"--group={world.group}", f"--rows={table}", QUERY, "--report=json"]
    [report] = program.run(*command, *options, code=code).reports
    return report


def verify_dump(program, service, *options, code=0):
    collection = {"type": "FeatureCollection", "features": list(service.table.values())}
    Path("dump.geojson").write_text(json.dumps(collection))
    return program.run("verify", "--rows=dump.geojson", *(options or LOCAL), code=code)


def consume(program, service, *options):
    program.run("consume", f"--sink={service.url}", "--until-end", *(options or LOCAL))


@pytest.mark.kafka
def test_a_restored_an_emptied_and_an_edited_table_are_repaired_under_a_running_group_of_two(program, table):
    program.env["GEOCLAIM_TEST_SPEED"] = "60"
    world = RoutedTopic(program, {}).create()
    world.publish([parcel(number) for number in range(60)])
    with two_members(program, world, table) as members:
        world.wait_for(*members)
        table.execute("CREATE TABLE backup AS TABLE parcels")
        world.publish([parcel(1, risk=2), parcel(2, x=2), parcel(3, x=9), parcel(60), parcel(61, x=9)])
        program.run("publish", "--delete=4", "--delete=5")
        world.wait_for(*members)
        right = {number: 1 for number in range(61) if number not in (3, 4, 5)} | {1: 2}
        assert table.risks() == right
        assert verify(program, world, table)["equal"] == len(right)

        for mishap, wrong in [
            (
                "TRUNCATE parcels; INSERT INTO parcels TABLE backup",
                {"missing": names(60), "extra": names(3, 4, 5), "different": names(1, 2)},
            ),
            ("TRUNCATE parcels", {"missing": names(*right)}),
            (
                """UPDATE parcels SET risk = NULL WHERE id = 1; UPDATE parcels SET geom = ST_Translate(geom, 0.1, 0) WHERE id = 7;
                UPDATE parcels SET geom = NULL WHERE id = 8; UPDATE parcels SET id = 999 WHERE id = 9""",
                {"missing": names(9), "extra": names(999), "different": names(1, 7, 8)},
            ),
        ]:
            table.execute(mishap)
            assert differences(verify(program, world, table, code=1)) == wrong

            table.service.requests.clear()
            report = verify(program, world, table, "--repair")
            wrong_ids = set().union(*wrong.values())
            assert (report["is_equal"], report["repaired"]) == (True, len(wrong_ids))
            assert {request.id for request in table.service.requests} == wrong_ids
            assert table.risks() == right
            assert not any(member.has_ended() for member in members)


@pytest.mark.kafka
@pytest.mark.parametrize("runs", [5, 20], ids=["small", "at_full_size"])
def test_a_right_table_under_steady_edits_has_no_difference(program, table, runs):
    world = RoutedTopic(program, {}).create()
    world.publish([parcel(number) for number in range(200)])
    is_done = threading.Event()

    def edit():
        choices = random.Random(1)
        for step in iter(lambda: choices.getrandbits(60), None):
            number = choices.randrange(200)
            body = parcel(number, risk=choices.random(), x=choices.choice([1, 2, 9]))
            upsert = {"bbox": shapely.geometry.shape(body["geometry"]).bounds, "geojson": body, "deleted": False}
            world.send(deletion(str(number), str(step), **(upsert if step % 5 else {})))
            if is_done.wait(0.03):
                return

    with two_members(program, world, table) as members:
        world.wait_for(*members)
        editor = threading.Thread(target=edit)
        editor.start()
        try:
            reports = [verify(program, world, table) for _ in range(runs)]
        finally:
            is_done.set()
            editor.join()

    assert all(report["equal"] > 0 for report in reports)
    assert any(report["undecided"] > 0 for report in reports)


def test_the_features_that_a_stopped_group_has_not_passed_are_undecided(program, service):
    publish(program, ["same", "changed", "deleted", "wrong"], level=1)
    consume(program, service)
    publish(program, ["changed", "new"], "--delete=deleted", level=2)
    del service.table["wrong"]

    [report] = verify_dump(program, service, *LOCAL, "--report=json", code=1).reports

    assert differences(report) == {"missing": {"wrong"}}
    assert (report["equal"], report["undecided"], report["behind"], report["offsets"]) == (1, 3, 3, {"0": 7})


def test_a_stopped_group_is_named_and_delivers_at_its_next_start(program, service):
    source = publish(program, "abcd", level=1)
    consume(program, service)
    service.table["unknown"] = service.table.pop("a") | {"id": "unknown"}
    service.requests.clear()

    verify_dump(program, service, *LOCAL, "--repair", code=1).answers("2 features not yet delivered", "the group is stopped")
    consume(program, service)

    assert sorted(request.id for request in service.requests) == ["a", "unknown"]
    assert service.table == source
    verify_dump(program, service).answers("the table is equal: 4 features")


def test_a_repair_in_a_local_directory_ends_when_the_running_handler_has_refused_a_feature(program, service):
    program.env["GEOCLAIM_TEST_SPEED"] = "60"
    source = publish(program, "abc")
    consume(program, service)
    service.table.clear()
    service.answer = lambda request: 422 if request.id == "b" else 200

    with program.start("consume", f"--sink={service.url}", *LOCAL) as member:
        wait_until(lambda: "waiting for events" in member.output(1))
        repair = verify_dump(program, service, *LOCAL, "--repair", code=1)
        repair.answers("2 features delivered again", "1 feature not yet delivered, because the handler has failed")

        service.answer = lambda _: 200
        verify_dump(program, service, *LOCAL, "--repair", code=1).answers("1 feature delivered again").says("a new dump")
    assert service.table == source
    verify_dump(program, service)


@pytest.mark.kafka
def test_a_group_behind_a_router_is_repaired_in_its_regional_topic(program, service):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4), "east": shapely.box(8, 0, 12, 4)}).create()
    world.publish([parcel(1), parcel(2), parcel(3), parcel(4, x=9)])
    world.route()
    group = [AREA, f"--group={world.name}-west"]
    regional = [*group, f"--topic={world.topic_of('west')}"]
    consume(program, service, *regional)
    right = dict(service.table)
    service.table["4"] = parcel(4, x=9)
    del service.table["1"]

    verify_dump(program, service, *group, code=2).says(f"has no offsets in the topic {world.name}")
    verify_dump(program, service, *regional, "--repair", code=1).answers("1 missing: id 1", "1 extra: id 4", "stopped")
    consume(program, service, *regional)

    assert service.table == right
    verify_dump(program, service, *regional)


def test_the_filter_the_clipping_and_the_exact_areas_of_the_group_count(program, service):
    shapes = {
        "inside": shapely.Point(1, 1),
        "cut": shapely.Point(4, 2).buffer(1, quad_segs=5_000),
        "near": shapely.LineString([(3.9, 4.2), (4.2, 3.9)]),
    }
    features = [feature(*it, level=1) for it in shapes.items()] + [feature("low", shapes["inside"], level=0)]
    Path("input.geojsonl").write_text("\n".join(map(json.dumps, features)))
    program.run("publish", "input.geojsonl", "--local=feed")
    selection = [*LOCAL, "--clip", "--where=level > 0"]
    consume(program, service, *selection)
    verify_dump(program, service, *selection).answers("equal: 2 features")

    service.table |= {it["id"]: it for it in features}
    [report] = verify_dump(program, service, *selection, "--report=json", code=1).reports
    assert differences(report) == {"extra": {"near", "low"}, "different": {"cut"}}


def checkpoints():
    return {path: path.read_bytes() for path in Path("feed").glob("**/output=*")}


def test_a_repair_is_refused_before_it_lists_a_feature(program, service):
    publish(program, "abcd")
    consume(program, service)
    program.run("consume", "--local=feed", "--group=copy", AREA, "--sink=copy.gpkg", "--until-end")
    service.table |= {f"x{number}": service.table["a"] | {"id": f"x{number}"} for number in range(11)}
    before = checkpoints()

    for options, code, words in [
        (LOCAL, 1, "11 of its 15 rows are extra"),
        ([*LOCAL, "--max-delete=10"], 1, "--max-delete"),
        (["--local=feed", "--group=west", "--aoi=0,0,5,5"], 2, "has other areas"),
        ([*LOCAL, "--where=level > 1"], 2, "another filter"),
        (["--local=feed", "--group=copy", AREA], 2, "no checkpoints"),
        (["--local=feed", AREA], 2, "no checkpoints"),
        ([*LOCAL, "--topic=agency.{table}"], 2, "GROUP.TABLE"),
    ]:
        verify_dump(program, service, *options, "--repair", code=code).says(words)
    assert before and checkpoints() == before

    verify_dump(program, service, *LOCAL, "--repair", "--max-delete=11", code=1).answers("11 features not yet delivered")
    assert checkpoints() != before


@pytest.mark.parametrize(("name", "spelled"), [("01234", 1234), ("1.50", 1.5), ("{AB-12}", "ab-12")])
def test_a_repair_does_not_remove_the_row_of_a_feature_whose_id_the_table_spells_differently(program, service, name, spelled):
    publish(program, [name, "10", "b", "c"])
    consume(program, service)
    service.table[name]["id"] = spelled
    before = checkpoints()

    verify_dump(program, service, *LOCAL, "--repair", code=1).says(f'row "{spelled}" can be that of the missing feature "{name}"')
    assert checkpoints() == before

    service.table[name]["id"] = name
    service.table["10"]["id"] = 100
    verify_dump(program, service, *LOCAL, "--repair", code=1).answers("2 features not yet delivered")


def test_a_stopped_group_that_leaves_each_feature_undecided_does_not_pass(program, service):
    publish(program, "ab", level=1)
    consume(program, service)
    publish(program, "ab", level=2)
    service.table.clear()

    verify_dump(program, service, code=1).says("is stopped", "let it catch up")


def test_a_misspelled_group_does_not_pass(program, service):
    publish(program, "ab")
    consume(program, service)

    verify_dump(program, service, "--local=feed", "--group=wets", AREA, code=2).says("the group wets has no offsets")


@pytest.mark.kafka
def test_an_incomplete_state_is_refused(program, service):
    world = RoutedTopic(program, {}).create()
    world.publish([parcel(1), parcel(2)])
    group = [AREA, f"--group={world.group}"]
    consume(program, service, *group)
    program.run("snapshot")
    world.recreate_topic(world.name)

    for options in [], ["--repair"]:
        verify_dump(program, service, *group, *options, code=1).says("incomplete")


class ReadOnlyStore(Forwarder):
    def do_PUT(self):  # noqa: N802
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_error(403)


@pytest.mark.kafka
def test_a_refused_write_is_an_error(program, service):
    world = Stream(program, has_bucket=True)
    world.publish([parcel(1), parcel(2)])
    group = [AREA, f"--group={world.group}"]
    consume(program, service, *group)
    del service.table["1"]

    with StoreProxy(program) as proxy:
        proxy.RequestHandlerClass = ReadOnlyStore
        verify_dump(proxy.program, service, *group, code=1).answers("1 missing")
        verify_dump(proxy.program, service, *group, "--repair", code=2).says("cannot be stored", "topics/")


def test_a_table_of_a_template_is_repaired_by_its_topic_and_its_group(program, service):
    source = publish(program, "ab", "--topic=agency.zones", "--delete-missing")
    consume(program, service, *LOCAL, "--topic=agency.{table}")
    del service.table["a"]

    one_table = ["--local=feed", "--topic=agency.zones", "--group=west.zones", AREA]
    verify_dump(program, service, *one_table, "--repair", code=1).answers("1 missing", "the group is stopped")
    consume(program, service, *LOCAL, "--topic=agency.{table}")

    assert service.table == source


@pytest.mark.parametrize("divisor", [100, 1], ids=["small", "at_full_size"])
def test_an_emptied_table_is_delivered_in_lists_of_100_000_features(program, divisor):
    program.env["GEOCLAIM_TEST_SPEED"] = str(divisor)
    listed, count = 100_000 // divisor, 100_500 // divisor
    Path("source.csv").write_text("id,lon,lat\n" + "".join(f"{row},1,1\n" for row in range(count)))
    program.run("publish", "source.csv", "--local=feed")
    program.run("consume", "--sink=stdout:", "--until-end", *LOCAL)
    Path("dump.csv").write_text("id,risk\n")
    repair = ["verify", "--rows=dump.csv", *LOCAL, "--repair", "--report=json"]

    program.run(*repair, code=1)
    assert sum(len(json.loads(text).get("failed", [])) for text in checkpoints().values()) == listed

    with program.start("consume", "--sink=stdout:", *LOCAL) as member:
        wait_until(lambda: member.output(0).count("\n") == listed, 1)
        [report] = program.run(*repair, code=1).reports
        delivered = [json.loads(line)["id"] for line in member.output(0).splitlines()[listed:]]

    assert (report["repaired"], report["pending"]) == (count, 0)
    assert sorted(map(int, delivered)) == list(range(count))
