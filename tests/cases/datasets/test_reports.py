"""`--report json` tells a scheduler what has happened, and docs/reference/reports.md has all its members."""

import re
import socket
import threading
from pathlib import Path

import pytest

from places import TOPIC

PAGE = (Path(__file__).resolve().parents[3] / "docs/reference/reports.md").read_text("utf-8")


def failure(program, *args, code=1):
    """Runs a command that must fail as the page says. Returns its cause and its message."""
    run = program.run(*args, "--report", "json", code=code)
    [report] = run.reports
    error = report["error"]
    assert f"| `{error['cause']}` | {str(error['can_retry']).lower()} | {code} |" in PAGE
    # The text has the same words, in lines.
    assert set(re.findall(r"\w+", error["message"])) - {"and", "or"} <= set(re.findall(r"\w+", run.said))
    return error["cause"], error["message"]


@pytest.fixture
def closed_port():
    """A port that is reserved, and on which nothing listens."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


def test_each_failure_has_its_cause(dataset, file):
    program, place = dataset.program, dataset.place.reading
    dataset.rows = {"p1": dataset.rows["p1"]}
    assert failure(program, "push", dataset.write(), *place)[0] == "refused"
    Path("bad.geojsonl").write_text('{"type": "Feature", "id": 1, "geometry": {"type": "Point", "coordinates": "x"}}')
    assert failure(program, "push", "bad.geojsonl", *place)[0] == "bad_input"
    assert failure(program, "export", "out.gpkg", "--release=9", *place)[0] == "not_found"
    assert failure(program, "pull", file, "--where=nothing = 1", *place, code=2)[0] == "usage"
    assert failure(program, "pull", file, "--colour", code=2) == ("usage", "unexpected argument '--colour' found")
    assert failure(program, "status", "store/releases/a b/", code=2)[0] == "usage"
    dataset.pull(file)
    program.push(dataset.write(), "--store=other", "--dataset", TOPIC)
    assert failure(program, "pull", f"other/releases/{TOPIC}", file)[0] == "mismatch"
    (dataset.place.releases / f"files/{dataset.place.digest()}.json").write_text("{}")
    assert failure(program, "status", *place)[0] == "damaged"


def test_only_a_report_in_json_has_the_failure(program):
    assert program.run("status", "store/releases/none", code=2).printed == ""
    Path("geoclaim.toml").write_text('report = "json"')
    assert program.run("pull", code=2).reports[0]["error"]["cause"] == "usage"
    assert program.run("pull", "--report=text", code=2).printed == ""
    assert "error" not in program.run("pull", "--help").printed.splitlines()[-1]


# The program of the quick level has no client of S3.
@pytest.mark.s3
def test_an_unreachable_server_is_named(dataset, file, closed_port):
    program = dataset.program
    program.env |= {"AWS_ENDPOINT": f"http://{closed_port}", "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
    program.env |= {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
    for args in [
        ["pull", f"http://{closed_port}/releases/{TOPIC}/", file],
        ["push", dataset.write(), "--store=s3://bucket", "--dataset", TOPIC],
        ["pull", f"postgres://me@{closed_port}/gis", *dataset.place.reading],
    ]:
        cause, message = failure(program, *args)
        assert cause == "unavailable" and closed_port in message, message


def test_an_interrupted_command_can_be_repeated(dataset, web, file):
    is_asked, may_answer = threading.Event(), threading.Event()
    web.intercept = lambda _: is_asked.set() or (may_answer.wait(60) and None)
    with dataset.program.start("pull", f"{web.url}/releases/{TOPIC}/", file, "--report=json") as run:
        assert is_asked.wait(60)
        run.process.terminate()
        [report] = run.end(1).reports
    may_answer.set()
    assert (report["error"]["cause"], report["error"]["can_retry"]) == ("interrupted", True)


def test_a_report_keeps_its_counts_beside_the_failure(dataset):
    dataset.rows = {"p1": dataset.rows["p1"]}
    [report] = dataset.refuses("--dry-run", "--report=json").reports
    assert (report["deleted"], report["error"]["cause"]) == (9, "refused")
    publish = ["publish", "--local=data", "--delete-missing", "--max-delete=0", "--report=json"]
    dataset.program.run(*publish, dataset.write())
    dataset.rows = {"other": dataset.rows["p1"]}
    [report] = dataset.program.run(*publish, dataset.write(), code=1).reports
    assert (report["added"], report["error"]["cause"]) == (1, "refused")


def test_each_layer_has_its_report_or_its_failure(dataset, file):
    program = dataset.program
    for name in "abc":
        program.push(dataset.write(), "--store=store", "--dataset", name)
        program.pull(f"store/releases/{name}", file)
    for name in "ac":
        Path(f"store/releases/{name}/latest.json").unlink()
    reports = program.run("pull", file, "--report=json", code=1).says("dataset a", "dataset c").reports
    assert [(it["layer"], it.get("error", {}).get("cause")) for it in reports] == [
        ("a", "not_found"),
        ("b", None),
        ("c", "not_found"),
    ]


def members(value):
    """Returns the names of all members, apart from those that are names of columns, features or exact types."""
    if isinstance(value, list):
        return {name for it in value for name in members(it)}
    if not isinstance(value, dict):
        return set()
    is_data = lambda name, it: name in ("columns", "examples", "exact") and isinstance(it, dict)  # noqa: E731
    return set(value) | members([it for name, it in value.items() if not is_data(name, it)])


def documented(command):
    [section] = [it for it in PAGE.split("\n## ") if f"`{command}`" in it.splitlines()[0]]
    return set(re.findall(r"`(\w+)`", section))


def test_the_page_has_each_member_that_is_printed(town, file):
    settings = ["--pages", "--download=parquet", "--keep-releases=9"]
    printed = [
        ("push", town.push("--all-tables", "--describe", "--licence=CC0", *settings)),
        ("pull", town.pull(file, "--like-source")),
    ]
    town.night()
    del town.tables["hydrants"]
    [dry_run] = town.try_push("--dry-run", "--allow-schema-change").reports
    printed += [("diff", dry_run["diff"]), ("push", dry_run | {"diff": None}), ("push", town.push("--allow-schema-change"))]
    printed.append(("verify", town.report("verify", file, code=1)))
    for args in [
        ["diff", file],
        ["status", file],
        ["status"],
        ["pull", file],
        ["export", "out.gpkg"],
        ["log", 3],
        ["rollback", 1],
        ["sweep"],
    ]:
        printed.append((args[0], town.report(*args)))
    printed.append(("status", town.program.run("status", "--store=store", "--report=json").reports))
    for command, report in printed:
        assert members(report) and members(report) - documented(command) == set(), command


def test_a_wrong_command_line_shows_no_token(program):
    run = program.run("diff", "s/releases/a/", "http://127.0.0.1:1/releases/a/?token=SECRET", "--report=json", code=2)
    assert "127.0.0.1" in run.said and "SECRET" not in run.said + run.printed
