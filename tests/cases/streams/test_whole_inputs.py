"""`publish --delete-missing` judges its input before it sends or stores anything. The files say what is right."""

import subprocess

import pytest

from judged import ALL_PLACES, JudgedTopic, points, table_from
from listener import padded, point

LARGE = 300_000


@pytest.fixture(params=ALL_PLACES)
def topic(request, program):
    return JudgedTopic(program, request.param)


@pytest.fixture
def local(program):
    return JudgedTopic(program, "local")


def without_geometry(features):
    return [feature | {"geometry": None} for feature in features]


def test_a_cut_file_changes_nothing(topic):
    topic.whole(points(range(400), night=1))
    before = topic.written()

    cut = [padded("large", LARGE), *points(range(300), night=2)]
    topic.whole(cut, "--delete=p1", code=1).says("lacks 100 of 400", "nothing was sent", "--max-delete")

    assert topic.written() == before


def test_a_nightly_file_with_another_name_and_a_few_deletions_needs_no_option(topic):
    topic.whole([padded("large", LARGE), *points(range(200), night=1)], name="monday.geojsonl")

    tuesday = [*points(range(20, 210), night=2), padded("large", LARGE, night=2)]
    topic.whole(tuesday, name="tuesday.geojsonl")

    assert topic.table() == table_from(tuesday)


def test_a_retry_does_not_pass_the_limit(topic):
    right = points(range(120))
    topic.whole(right)

    for _ in range(2):
        topic.whole(points(range(1000, 1130)), "--max-delete=50%", code=1).says("lacks 120 of 120")

    assert topic.table() == table_from(right)


def test_lost_geometries_count_as_deletions(topic):
    topic.whole(points(range(100)))
    before = topic.written()

    emptied = without_geometry(points(range(6))) + points(range(11, 100))
    topic.whole(emptied, code=1).says("5 of 100 features", "the geometries of 6")
    assert topic.written() == before

    # Once they are published, they are not lost again.
    topic.whole(without_geometry(points(range(50))) + points(range(50, 100)), "--max-delete=50")
    topic.whole(without_geometry(points(range(51), night=2)) + points(range(51, 100)))


def test_an_id_with_two_contents_is_refused_even_in_a_new_topic(topic):
    topic.whole([point("a", kind=1), padded("large", LARGE), point("a", kind=2)], code=1).says('the id "a"', "nothing was sent")

    assert topic.written() == ("", [])
    assert topic.writer() is None


def test_equal_repeats_pass(topic):
    tiles = [point("a"), padded("large", LARGE), point("b"), point("a"), padded("large", LARGE)]

    for _ in range(2):
        assert "warning: 2 features had" not in topic.whole(tiles).said

    assert topic.table() == table_from(tiles)


@pytest.mark.parametrize(("existing", "most"), [(3, 1), (4, 2), (15, 7), (50, 10), (300, 30)])
def test_the_default_limit(local, existing, most):
    local.whole(points(range(existing)))

    local.whole(points(range(most + 1, existing)), code=1).says(f"lacks {most + 1} of {existing}")
    local.whole(points(range(most, existing)))

    assert local.table() == table_from(points(range(most, existing)))


def test_a_small_file_may_replace_its_features(local):
    for warnings in [points([1]), points([2]), without_geometry(points(range(10, 20))), points(range(20, 25))]:
        local.whole(warnings)

    local.whole(points([30, 31]), code=1).says("lacks 5 of 5")
    assert local.table() == table_from(points(range(20, 25)))


def test_a_rejected_feature_with_an_id_stays_and_stops_no_deletion(topic):
    topic.whole(points(range(5), night=1))

    for _ in range(2):
        topic.whole([point("p0", y=947, night=2), point("new", y=947), *points([1, 2, 3], night=2)], code=1)

        assert topic.table() == table_from(points([0], night=1), points([1, 2, 3], night=2))
    topic.whole(points([1, 2, 3], night=2))
    assert topic.table() == table_from(points([1, 2, 3], night=2))


@pytest.mark.parametrize(
    ("row", "options", "left"),
    [
        ("0,POINT(x)\n", [], 4),
        ("0,POINT(1", [], 5),
        (",POINT(x)\n", [], 5),
        ("0,POINT(x)\n", ["--id=index"], 5),
        ("0,POINT(1 947)\n", ["--id=index"], 4),
    ],
)
def test_a_rejected_row_stops_the_deletions_unless_its_id_is_certain(local, row, options, left):
    path = local.program.folder / "rows.csv"
    rows = [f"{number},POINT(1 1)" for number in range(5)]
    path.write_text("\n".join(["id,wkt", *rows]))
    local.program.run("publish", path, "--delete-missing", *options)
    path.write_text("\n".join(["id,wkt", *rows[1:4], row]))

    local.program.run("publish", path, "--delete-missing", *options, code=1)

    assert local.table().keys() == set(map(str, range(left)))


def test_a_pipe_that_ends_early_changes_nothing(local):
    local.whole(points(range(600), night=1))
    before = local.written()

    with (
        subprocess.Popen(["head", "-n240", local.file(points(range(600), night=2))], stdout=subprocess.PIPE) as pipe,
        local.program.start("publish", "-", "--delete-missing", stdin=pipe.stdout) as run,
    ):
        run.end(1).says("lacks 360 of 600")

    assert local.written() == before


def test_a_file_that_is_cut_within_a_line_changes_nothing(local):
    local.whole(points(range(100), night=1))
    before = local.written()
    path = local.file(points(range(100), night=2))
    path.write_bytes(path.read_bytes()[:3333])

    local.program.run("publish", path, "--delete-missing", code=1).says("have errors", "nothing was sent")

    assert local.written() == before


def test_named_deletions_do_not_count(local):
    local.whole(points(range(4)))

    local.whole(points([0]), "--delete=p1", "--delete=p2", "--delete=p3")

    assert local.table() == table_from(points([0]))


def test_a_dry_run_gives_the_same_refusal(local):
    local.whole(points(range(100)))

    local.whole(points(range(50)), "--dry-run", code=1).says("lacks 50 of 100")


@pytest.mark.parametrize("option", ["--version-property=n", "--event-id-property=n"])
def test_versions_and_event_ids_decide_only_if_they_differ(local, option):
    local.whole([point("a", n=1, kind="x"), point("a", n=1, kind="y")], option, code=1).says('the id "a"')

    local.whole([point("a", n=1, kind="x"), point("a", n=2, kind="y")], option)

    assert local.table() == {"a": {"n": 2, "kind": "y"}}


def test_a_repeat_passes_if_the_state_has_its_values_in_other_bytes(local):
    local.whole([point("a", x=1, kind=1, label="n")])

    local.whole([point("a", x=1.0, label="n", kind=1)] * 2)


def test_an_unchanged_input_restores_a_lost_body(local):
    features = [padded("large", LARGE)]
    local.whole(features)
    before = local.written()
    before[1][0].unlink()

    local.whole(features)

    assert local.written() == before


def test_a_spool_that_cannot_be_written_sends_nothing(local):
    local.program.env["TMPDIR"] = "/no/such/folder"

    local.whole([padded(f"large{number}", LARGE) for number in range(20)], code=2).says("/no/such/folder", "--spool")

    local.program.env["TMPDIR"] = str(local.program.folder)
    assert local.written() == ("", [])
