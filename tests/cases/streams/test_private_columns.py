"""Each test plants a private value, and searches for it in the records, bodies, snapshots, copies, reports and logs."""

import base64
import json
from pathlib import Path

import pytest
import shapely

from advice import column_choices
from debezium import Relay
from followed_table import Zones, disc, following, handling, spot
from listener import EVERYWHERE, listening, point, table_of
from oracles import MARKER, Secrets

WHOLE = "--delete-missing"
WHOLE_ROUND = "compared the whole table"
DROP = "--drop-columns=keeper"


@pytest.fixture
def feed(program):
    """A local topic with compressed bodies. At the end, it must not have the private value anywhere."""
    program.env |= {"GEOCLAIM_LOCAL": "feed", "GEOCLAIM_ENCODE": "zstd"}
    yield
    program.run("snapshot")
    program.run("consume", EVERYWHERE, "--sink=feed/copy.gpkg", "--until-end")
    Secrets().check("feed")


def write(*features):
    Path("stations.geojsonl").write_text("".join(f"{json.dumps(feature)}\n" for feature in features))
    return "stations.geojsonl"


def stations(**properties):
    """Writes a small feature, and one whose body is stored."""
    line = {"type": "LineString", "coordinates": [[1 + step / 999, 1 + step % 2] for step in range(400)]}
    return write(point("small", **properties), point("large", **properties) | {"geometry": line})


def publish(program, source, *options, code=0, is_piped=False):
    command = "publish", "-" if is_piped else source, "--inline-limit=2048", "--report=json", "-v", *options
    with Path(source).open() as stdin, program.start(*command, stdin=stdin) as run:
        run.end(code)
    assert MARKER not in run.said + run.printed
    return run


def columns(program):
    return {name for feature in table_of(program).values() for name in feature["properties"]}


@pytest.mark.parametrize("is_piped", [False, True])
def test_each_run_names_a_new_column_until_it_is_dropped(program, feed, is_piped):
    publish(program, stations(site="Weir", keeper=MARKER), WHOLE, DROP, is_piped=is_piped)
    source = stations(site="Mill", keeper=MARKER, keeper_mail=MARKER)

    for options in [[WHOLE, DROP], [WHOLE], [WHOLE, "--resend"], []]:
        publish(program, source, *options, is_piped=is_piped).says('["keeper_mail"] are withheld')

    publish(program, source, WHOLE, "--drop-columns=keeper_mail")
    assert "withheld" not in publish(program, source, WHOLE).said
    assert columns(program) == {"site"}


def test_the_advice_publishes_only_the_new_column(program, feed):
    publish(program, stations(site="Weir", keeper=MARKER), WHOLE, DROP)
    source = stations(site="Weir", keeper=MARKER, level=3)
    [choice] = column_choices(publish(program, source, WHOLE).said)

    publish(program, source, WHOLE, *choice)

    assert columns(program) == {"site", "level"}


def test_a_first_run_withholds_a_dropped_name_in_another_case(program, feed):
    publish(program, stations(site="Weir", keeper=MARKER, KEEPER=MARKER), DROP).says('["KEEPER"] are withheld')
    assert columns(program) == {"site"}


def test_a_renamed_column_stays_private(program, feed):
    publish(program, stations(site="Weir", keeper=MARKER), WHOLE, DROP)
    publish(program, stations(site="Mill", holder=MARKER), WHOLE, DROP).says('["holder"] are withheld')


@pytest.mark.parametrize("choice", [DROP, "--columns=site"])
def test_a_recreated_topic_keeps_the_choice_until_all_columns(program, feed, choice):
    publish(program, stations(site="Weir", keeper=MARKER), choice)
    for file in Path("feed").glob("features.topic*"):
        file.unlink()
    publish(program, stations(site="Mill", keeper=MARKER), WHOLE)
    assert columns(program) == {"site"}

    publish(program, stations(site="Mill", keeper="Ann"), WHOLE, "--all-columns")
    publish(program, stations(site="Mill", keeper="Ann", level=3), WHOLE)
    assert columns(program) == {"site", "keeper", "level"}


def test_a_table_that_withholds_nothing_gains_its_new_columns(program, feed):
    publish(program, stations(site="Weir"), WHOLE)
    assert "withheld" not in publish(program, stations(site="Weir", level=3), WHOLE).said
    assert columns(program) == {"site", "level"}


def test_neither_a_part_nor_a_correction_narrows_the_public_columns(program, feed):
    publish(program, stations(site="Weir", keeper=MARKER), DROP)
    whole = stations(site="Weir", keeper=MARKER, level=3)
    publish(program, whole, WHOLE)
    publish(program, whole, "--columns=site")

    publish(program, whole, WHOLE)

    assert columns(program) == {"site", "level"}


@pytest.mark.parametrize("is_piped", [False, True])
def test_a_mistyped_name_is_refused_each_time_and_changes_no_memory(program, feed, is_piped):
    source = stations(site="Weir", keeper=MARKER)
    for _ in range(2):
        publish(program, source, WHOLE, "--drop-columns=kepper", code=1, is_piped=is_piped).says('no column "kepper"')

    publish(program, source, WHOLE, DROP)
    publish(program, source, WHOLE, "--all-columns", "--drop-columns=kepper", code=1, is_piped=is_piped)
    publish(program, source, WHOLE, "--resend")


def test_a_mistyped_name_of_an_endless_input_does_not_excuse_a_whole_one(program, feed):
    publish(program, stations(site="Weir"), "--drop-columns=kepper", is_piped=True)

    publish(program, stations(site="Weir", keeper=MARKER), WHOLE, "--drop-columns=kepper", code=1).says('no column "kepper"')


@pytest.mark.parametrize("choice", [DROP, "--columns=site"])
def test_foreign_members_go(program, feed, choice):
    part = {"type": "Point", "coordinates": [1, 1], "contact": MARKER}
    members = {"contact": MARKER, "geometry": {"type": "GeometryCollection", "geometries": [part, part]}}
    publish(program, write(point("a", site="Weir", keeper=MARKER) | members), choice)
    assert len(table_of(program)["a"]["geometry"]["geometries"]) == 2


def test_a_listed_foreign_member_stays(program, feed):
    publish(program, write(point("a", site="Weir", keeper=MARKER) | {"assets": "a link"}), "--columns=site,assets")
    assert table_of(program)["a"]["assets"] == "a link"


@pytest.mark.parametrize("name", ["ssn", "uuid"])
@pytest.mark.parametrize(("options", "is_piped"), [([], False), ([WHOLE], True), ([], True)])
def test_an_id_that_repeats_a_dropped_property_is_refused(program, feed, name, options, is_piped):
    source = write(*[point(f"{MARKER}{number}", nr=number, **{name: f"{MARKER}{number}"}) for number in range(3)])
    options = [*options, f"--drop-columns={name}"]

    publish(program, source, *options, code=1, is_piped=is_piped).says(name, "other ids")
    publish(program, source, *options, "--id-property=nr", is_piped=is_piped)

    assert len(table_of(program)) == 3


def test_a_listener_keeps_the_choice_also_after_a_restart(program, feed):
    feature = point("a", site="Weir", keeper=MARKER) | {"contact": MARKER}
    with listening(program, DROP) as listener:
        listener.stop()
    with listening(program) as listener:
        listener.put(feature).is_durable()
        listener.put(point(MARKER, keeper=MARKER)).is_problem(422, "keeper")
        assert MARKER not in listener.stop().said
    with listening(program, "--columns=site") as listener:
        listener.put(point("b", site="Mill", keeper_mail=MARKER)).is_durable()

    assert set(table_of(program)) == {"a", "b"} and columns(program) == {"site"}


def test_a_listener_beside_a_whole_input_names_a_new_column_once(program, feed):
    publish(program, stations(site="Weir", keeper=MARKER), WHOLE, DROP)
    with listening(program, "--writer=files") as listener:
        for name in "ab":
            listener.put(point(name, site="Mill", keeper_mail=MARKER)).is_durable()
        assert listener.stop().said.count('["keeper_mail"] are withheld') == 1


def test_a_stream_that_becomes_a_dataset_keeps_its_choice(program, feed):
    source = stations(site="Weir", keeper=MARKER)
    publish(program, source, WHOLE, DROP)
    program.run("writer", "--hand-over=push")
    assert program.push(source)["features"] == 2


@pytest.mark.postgis
@pytest.mark.parametrize("has_rows", [True, False])
def test_a_follower_names_a_new_column_once_and_goes_on(program, feed, has_rows):
    zones = Zones()
    zones.execute(f"ALTER TABLE zones ADD keeper text DEFAULT '{MARKER}'")
    if has_rows:
        zones.execute(f"INSERT INTO zones VALUES (1, 'first', {spot()})")
    public = "jsonb_build_object('id', id, 'name', name)"

    with following(program, zones, DROP, "--inline-limit=2048") as follower:
        follower.wait_for_log(WHOLE_ROUND)
        with handling(program) as handler:
            for statement in [
                f"ALTER TABLE zones ADD keeper_mail text DEFAULT '{MARKER}'; INSERT INTO zones VALUES (2, 'new', {disc()})",
                "ALTER TABLE zones DROP keeper; UPDATE zones SET name = 'second'",
            ]:
                zones.execute(statement)
                handler.wait_for(zones.region(properties=public), follower)
        follower.stop()
    assert follower.run.said.count('["keeper_mail"] are withheld') == 1 and MARKER not in follower.run.said

    with following(program, zones) as restarted:
        restarted.wait_for_log(WHOLE_ROUND)
        assert restarted.stop()["published"] == 0


@pytest.mark.postgis
def test_all_columns_of_a_follower_holds_only_for_its_start(program, feed):
    zones = Zones()
    zones.add(1)
    zones.execute(f"ALTER TABLE zones ADD keeper text DEFAULT '{MARKER}'")
    with following(program, zones, "--all-columns", DROP) as follower:
        follower.wait_for_log(WHOLE_ROUND)
        zones.execute(f"ALTER TABLE zones ADD keeper_mail text DEFAULT '{MARKER}'")
        follower.wait_for_log('["keeper_mail"] are withheld')


@pytest.mark.postgis
@pytest.mark.parametrize("choice", ["--drop-columns=ssn", "--columns=name"])
def test_a_withheld_primary_key_is_no_id(program, feed, choice):
    zones = Zones("CREATE TABLE zones (ssn text PRIMARY KEY, name text UNIQUE NOT NULL, geom geometry(Point, 4326))")
    zones.execute(f"INSERT INTO zones VALUES ('{MARKER}', 'Weir', {spot()})")

    program.run("publish", zones, choice, code=1).says('["ssn"]', "other ids")
    program.run("publish", zones, choice, WHOLE, "--follow", code=2).says('["ssn"]', "other ids")
    for ids in ["--id=content", "--id-property=name"]:
        program.run("publish", zones, choice, ids, "--writer=public.zones")

    assert len(table_of(program)) == 2


@pytest.mark.postgis
def test_an_unlisted_surrogate_key_stays_the_id_and_is_no_property(program, feed):
    zones = Zones()
    zones.add(7)
    program.run("publish", zones, "--columns=name")
    assert {str(name): feature["properties"] for name, feature in table_of(program).items()} == {"7": {"name": "first"}}


@pytest.mark.kafka
def test_the_records_of_another_topic_lose_what_is_withheld(program):
    def row(key, **values):
        geometry = {"wkb": base64.b64encode(shapely.Point(1, 1).wkb).decode(), "srid": 4326}
        return json.dumps(key), json.dumps({"op": "c", "after": key | values | {"geom": geometry}, "source": {"lsn": 9}})

    relay = Relay(program)
    feature = point("a", site="Weir", keeper=MARKER) | {"contact": MARKER}
    runs = [
        relay.publish([("a", json.dumps(feature))], DROP),
        relay.publish([row({"id": "b"}, site="Mill", keeper=MARKER)]),
        relay.publish([row({"keeper": MARKER, "year": 2020}, site="Ford")], code=1).says('["keeper"]'),
        relay.publish([(json.dumps({"keeper": MARKER}), json.dumps({"op": "d", "before": {}}))], code=1).says('["keeper"]'),
        relay.publish([row({"id": "c"}, site="Dam", keeper_mail=MARKER)], "--columns=site"),
    ]

    records = relay.target.records(relay.target.name)
    assert set(relay.features()) == {"a", "b", "c"}
    assert MARKER not in str(
        [(record.key(), record.value(), record.headers()) for record in records] + [run.said for run in runs]
    )
