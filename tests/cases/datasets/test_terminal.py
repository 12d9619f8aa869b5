"""What a scheduler, a person with `-v`, and a program behind a pipe get on the two streams."""

import json
import subprocess
from pathlib import Path

import pytest

from dataset import WEST, lake, parcel
from places import TOPIC
from program import wait_until

URL = f"store/releases/{TOPIC}/"
STREAM = ["--local=feed"]
CONSUME = ["consume", *STREAM, WEST, "--sink=live.gpkg", "--until-end"]


def silent(program, *args):
    run = program.run(*args)
    assert (run.printed, run.said) == ("", ""), args


def test_quiet_commands_print_nothing_on_success(dataset, file):
    program = dataset.program
    dataset.rows |= {"lake": lake(), "nowhere": parcel(11, geom=None)}
    first = program.run("push", dataset.write(), "new/releases/a/", "--pages", "--download=gpkg", "--quiet")
    assert first.says("created the dataset a").said.count("\n") == 1 and not first.printed
    for command in [
        ["pull", URL, file],
        ["push", dataset.write(), URL],
        ["push", dataset.write(), URL],
        ["pull", file],
        ["pull", file],
        ["verify", file],
        ["verify", URL],
        ["export", URL, "out.geojson"],
        ["rollback", URL, 1],
        ["sweep", URL, "--keep-releases=2", "--delete"],
        ["publish", dataset.write(), *STREAM],
        CONSUME,
        CONSUME,
        ["verify", *STREAM, WEST, "--sink=live.gpkg"],
    ]:
        silent(program, *command, "--quiet")
    dataset.assert_in(file)
    assert len(json.loads(Path("out.geojson").read_text())["features"]) == 12
    assert not Path(URL, "1.json").exists()


def test_quiet_keeps_answers_and_data(dataset):
    dataset.change()
    run, source = dataset.program.run, dataset.write()
    run("publish", source, *STREAM)
    previews = [["push", source, URL, "--dry-run"], ["sweep", URL]]
    for command in [["status", URL], ["diff", URL], ["log", URL, "p1"], ["schema", source], *previews]:
        assert run("-q", *command).printed == run(*command).printed != ""
    assert run("push", source, URL, "-q", "--report=json").reports[0]["release"] == 2
    assert len(run("consume", *STREAM, WEST, "--sink=stdout:", "--until-end", "-q").reports) == 5


def test_quiet_explains_a_failure_and_warns_of_exposed_data(dataset, file):
    run = dataset.program.run
    dataset.pull(file)
    dataset.change()
    assert run("verify", file, "-q", code=1).answers("not equal", "p1").printed == run("verify", file, code=1).printed
    run("pull", "store/releases/none/", "other.gpkg", "-q", code=1).says("cannot find the dataset")
    dropped = run("push", dataset.write(), URL, "--drop-columns=size", "--allow-schema-change", "-q")
    assert "pushed" not in dropped.says("warning: older releases still have").said
    dataset.rows["lake"] = lake()
    run("publish", dataset.write(), *STREAM, "--inline-limit=2048")
    [body] = [it for it in Path("feed/bodies/geom").rglob("*") if it.is_file()]
    body.write_bytes(b"damaged")
    run(*CONSUME, "-q", code=1).says("1 dead-lettered", "has the reasons")


def test_quiet_keeps_the_warnings_about_misplaced_features(program):
    line = {"type": "LineString", "coordinates": [[179, 0], [-179, 0]]}
    Path("a.geojson").write_text(json.dumps({"type": "Feature", "id": "a", "properties": {}, "geometry": line}))
    program.run("publish", "a.geojson", *STREAM, "--long-edges=suspect", "-q").says("--long-edges cross")
    program.run("consume", *STREAM, "--aoi=50,50,51,51", "--sink=a.gpkg", "--until-end", "-q").says("WEST,SOUTH,EAST,NORTH")


def test_a_value_that_is_lost_is_a_warning_although_nothing_stored_changes(program):
    feature = '{"type":"Feature","id":"a","properties":{"n":%s},"geometry":{"type":"Point","coordinates":[1,1]}}'
    Path("a.geojson").write_text(feature % "null")
    program.push("a.geojson", URL)
    Path("a.geojson").write_text(feature % "Infinity")
    program.run("push", "a.geojson", URL).says("no changes", "warning")


def test_quiet_comes_from_a_variable_or_the_settings_and_yields_to_verbose(dataset):
    program, push = dataset.program, ["push", dataset.write(), URL]
    for flags in [["-q", "-v"], ["-vq"], ["--verbose", "--quiet"]]:
        program.run(*push, *flags, code=2).says("cannot use both --quiet and --verbose")
    Path("geoclaim.toml").write_text("quiet = true\n")
    silent(program, *push)
    program.run(*push, "-v").says("read the input", "no changes: release 1")
    program.env["GEOCLAIM_QUIET"] = "0"
    program.run(*push).says("no changes")
    Path("geoclaim.toml").unlink()
    program.env["GEOCLAIM_QUIET"] = "1"
    silent(program, *push)


def test_verbose_logs_the_steps_without_a_line_per_row_or_a_token(dataset, file, web):
    dataset.rows |= {f"n{number}": parcel(number % 5) for number in range(100)}
    served = f"{web.url}/releases/{TOPIC}/?token=secret"
    written = ["wrote the parts and bodies bytes=", "published the release release="]
    for command, steps in [
        (["push", dataset.write(), URL, "--pages"], ["read the input features=110", "added=100", *written, "pages"]),
        (["pull", served, file], ["latest release", "planned", "rows=110", "applied the changes", "committed", "in all bytes="]),
        (["verify", served, file], ["compared the layer", "equal=110"]),
        (["verify", URL], ["releases=2", "damaged=0"]),
        (["diff", served], ["from=1 to=2", "added=100"]),
        (["log", served, "p1"], ["oldest=1 latest=2", "versions=1"]),
        (["export", served, "out.parquet"], ["release=2", "features=110", "wrote the file"]),
        (["rollback", URL, 1], ["to restore release=1", "deleted=100", *written]),
        (["sweep", URL, "--keep-releases=2", "--delete"], ["kept=2 old=1", "deleted the unused files"]),
        (["publish", dataset.write(), *STREAM], ["features=110", "events=110"]),
        (CONSUME, ["applying the events", "events=110 applied=105"]),
    ]:
        said = dataset.program.run("-v", *command).says(*steps).said
        places = [said.index(it) for it in steps]
        events = said.count("event finished")
        assert events == (105 if command is CONSUME else 0)
        assert places == sorted(places) and said.count(" INFO ") - events <= 10 and "secret" not in said, said


@pytest.mark.parametrize("fillers", [0, 12_000])
def test_missing_geometries_are_a_warning_only_when_they_are_new(dataset, fillers):
    # A large table is compared in another way.
    dataset.rows |= {f"f{number}": parcel(1, name="x" * 400) for number in range(fillers)}

    def warnings(**rows):
        dataset.rows |= rows
        run = dataset.program.run("push", dataset.write(), URL, "--report=json")
        assert [it["kind"] for it in run.reports[0]["input_notes"]] == ["no_geometry"]
        return run.said

    assert f'in the table "{TOPIC}": 1 feature without a geometry' in warnings(a=parcel(1, geom=None))
    assert warnings() == warnings(p1=parcel(1, size=1)) == warnings(a=parcel(2, geom=None)) == ""
    assert "2 features without" in warnings(p2=parcel(2, geom=None))
    assert "2 features without" in warnings(p2=parcel(2), b=parcel(3, geom=None))


def test_a_warning_names_its_table_and_is_not_repeated(program):
    Path("wells.csv").write_text("id,lon,lat,depth\n1,8,47,NA\n2,,,5\n")
    Path("mills.csv").write_text("id,lon,lat\n1,8,47\n")
    push = ["push", "wells.csv", "mills.csv", "--all-tables", URL]
    first = program.run(*push).says('in the table "wells": 1 feature without', "leave a cell empty")
    assert 'the table "mills"' not in first.said
    Path("wells.csv").write_text("id,lon,lat,depth\n1,8,47,NA\n2,,,5\n3,9,47,6\n")
    assert "warning" not in program.run(*push).says("1 added").said
    program.run(*push, "-v").says("1 feature without")
    program.run("publish", "wells.csv", *STREAM).says("warning: 1 feature without")
    assert "warning" not in program.run("publish", "wells.csv", *STREAM).says("3 unchanged").said


def test_a_pipe_gets_progress_as_json(dataset):
    with dataset.program.start("publish", "-", *STREAM, "--log-format=json", stdin=subprocess.PIPE) as run:
        run.process.stdin.write(Path(dataset.write()).read_bytes())
        run.process.stdin.flush()
        wait_until(lambda: '"done":10' in run.output(1) or run.has_ended())
        run.process.stdin.close()
        fields = [json.loads(line)["fields"] for line in run.end().said.splitlines()]
    assert {"message": "progress", "step": "features read", "done": 10, "total": None} in fields
    assert "progress" not in dataset.program.run("publish", dataset.write(), *STREAM).said


def test_status_gives_the_date_of_the_release_of_a_copy(dataset, file):
    program = dataset.program
    for date in ["2025-01-09", "2025-02-01"]:
        program.push(dataset.write(), "archive/releases/a/", "--resend", "--date", f"{date}T14:30:00Z")
        program.pull("archive/releases/a/", file)
        program.run("status", file).answers(f" of {date}T14:30:00")
    Path("archive").rename("away")
    assert program.run("status", file, "--report=json").reports[0]["layers"][0]["time"].startswith("2025-02-01T14:30:00")
