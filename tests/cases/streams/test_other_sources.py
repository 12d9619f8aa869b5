"""Another source with the name of the writer does not replace a topic."""

import pytest

from followed_table import Zones, command, following
from judged import ALL_PLACES, JudgedTopic, points, table_from

postgis = pytest.mark.postgis


@pytest.fixture
def local(program):
    return JudgedTopic(program, "local")


@pytest.mark.parametrize("place", ALL_PLACES)
def test_a_file_without_a_column_needs_an_option(program, place):
    topic = JudgedTopic(program, place)
    topic.whole(points(range(100), depth=4, kind="well"))
    before = topic.written()
    trees = points(range(150), kind="tree")

    for wrong in [trees, points(range(100))]:
        topic.whole(wrong, code=1).says('lacks the column "depth"', "nothing was sent", "--allow-schema-change")
    assert topic.written() == before

    topic.whole(trees, "--allow-schema-change")
    topic.whole(trees)
    assert topic.table() == table_from(trees)


def test_a_csv_file_has_the_columns_of_its_header(local):
    for name, column in {"wells.csv": "depth", "trees.csv": "height"}.items():
        (local.program.folder / name).write_text(f"id,lon,lat,{column}\n" + "".join(f"{it},1,1,\n" for it in range(20)))

    local.program.run("publish", "wells.csv", "--delete-missing")

    local.program.run("publish", "trees.csv", "--delete-missing", code=1).says('"depth"')


@pytest.mark.parametrize(
    ("first", "second", "options"),
    [
        (points(range(10), depth=4), points(range(10)), []),
        (points(range(19), depth=4) + points([19]), points(range(20)), []),
        (points(range(20), depth=4), points(range(19)) + points([19], depth=None), []),
        (points(range(20), depth=4, a=1), points(range(20), depth=4, a=1), ["--drop-columns=depth"]),
        (points(range(20), depth=4, a=1), points(range(20), a=1), ["--columns=a"]),
        (points(range(20), depth=4), [], ["--max-delete=100%"]),
    ],
    ids=["small", "was_sparse", "becomes_sparse", "dropped", "unlisted", "empty"],
)
def test_routine_changes_of_the_columns_need_none(local, first, second, options):
    local.whole(first)
    name = "input.geojsonl" if second else "empty.geojson"
    path = local.file(second or [{"type": "FeatureCollection", "features": []}], name)

    local.program.run("publish", path, "--delete-missing", *options)

    assert local.table().keys() == table_from(second).keys()


def zones_with(changed):
    zones = Zones()
    zones.add(*range(200))
    zones.execute(f"UPDATE zones SET name = 'test' WHERE id < {changed}")
    return zones


def publish(program, zones, *options, code=0):
    return program.run("publish", zones, "--input-layer=zones", "--delete-missing", *options, code=code)


def writer(program):
    return program.run("writer", "--report=json").reports[0]


@postgis
@pytest.mark.parametrize("follows", [False, True])
def test_the_table_of_another_database_is_refused(program, local, follows):
    production, test = zones_with(0), zones_with(15)
    test.execute("DELETE FROM zones WHERE id >= 194; ALTER TABLE zones ALTER name TYPE varchar(9)")
    test.add(500)
    publish(program, production)
    before = local.written(), writer(program)

    run = program.run(*command(test), code=1) if follows else publish(program, test, code=1)

    run.says(production.name, test.name, "21 of its 200", "--max-delete")
    assert (local.written(), writer(program)) == before
    publish(program, test, "--max-delete=100%")
    assert writer(program)["database"] == test.name


@postgis
@pytest.mark.parametrize("follows", [False, True])
def test_a_database_that_is_restored_under_another_name_goes_on(program, local, follows):
    production, restored = zones_with(0), zones_with(20)
    restored.add(*range(500, 600))
    with following(program, production) as follower:
        follower.wait_for_log("compared the whole table")
        follower.stop()
    assert writer(program)["database"] == production.name

    if follows:
        with following(program, restored) as follower:
            follower.wait_for_log("compared the whole table")
            assert follower.stop()["published"] == 120
    else:
        publish(program, restored)

    assert local.table() == {name: properties for name, (properties, _) in restored.region().items()}
    assert writer(program)["database"] == restored.name
