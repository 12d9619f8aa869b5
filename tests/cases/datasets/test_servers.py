"""Pulls from a static web server."""

import base64
import re

import pytest

from dataset import WEST, lake
from nginx import free_port
from places import TOPIC, fetch
from program import changes, wait_until
from web import LOGIN_PAGE, Answer, WebServer


def pull(dataset, copy, web, *options):
    return dataset.program.pull(copy, "--store", web.url, "--topic", TOPIC, *options)


@pytest.mark.parametrize(
    "habits",
    [{}, {"knows_ranges": False}, {"compresses": True}, {"compresses": "always"}, {"status_of_missing": 403}],
    ids=str,
)
def test_the_habits_of_a_server_do_not_matter(dataset, file, web, habits):
    vars(web).update(habits)
    dataset.rows["lake"] = lake()
    dataset.push()
    for night in range(2):
        report = pull(dataset, file, web, WEST)
        dataset.assert_in(file, ["p0", "p1", "p2", "p3", "p4", "lake"])
        requests = web.take_requests()
        assert {it.method for it in requests} <= {"GET", "HEAD"}
        assert (report["requests"], report["bytes_downloaded"]) == (len(requests), sum(it.sent for it in requests))
        assert report["body_bytes"] == 0 if night else report["body_bytes"] > 0
        dataset.change()


def test_a_pull_without_news_makes_at_most_three_requests(dataset, copy, web):
    dataset.change()
    pull(dataset, copy, web)
    web.take_requests()
    assert changes(dataset.program.pull(copy)) == (0, 0, 0)
    assert 1 <= len(web.requests) <= 3


@pytest.mark.parametrize("suffix", ["latest.json", ".parquet"])
@pytest.mark.parametrize(
    ("answer", "words"),
    [(Answer(200, LOGIN_PAGE, {"Content-Type": "text/html"}), "login page"), (Answer(403), "403"), (Answer(401), "401")],
    ids=["login", "403", "401"],
)
def test_a_refusal_is_an_error(dataset, file, web, suffix, answer, words):
    pull(dataset, file, web)
    before = file.read(TOPIC)
    dataset.change()
    web.intercept = lambda request: answer if request.path.endswith(suffix) else None
    dataset.program.run("pull", file, code=1 if answer.status == 200 else 2).says(words)
    assert file.read(TOPIC) == before


def test_a_busy_server_is_asked_again(dataset, file, web):
    web.intercept = lambda request: None if web.requests else Answer(503)
    pull(dataset, file, web)
    dataset.assert_in(file)


def test_a_password_comes_from_netrc_and_stays_out_of_the_copy(dataset, file, web):
    secret = base64.b64encode(b"office:sesame-42").decode()
    web.intercept = lambda request: None if request.headers.get("Authorization") == f"Basic {secret}" else Answer(401)
    netrc = dataset.program.folder / ".netrc"
    netrc.write_text("machine maps.example.org login office password sesame-42\n")
    dataset.program.run("pull", file, "--store", web.url, "--topic", TOPIC, code=2).says(".netrc")
    assert not any("Authorization" in it.headers for it in web.requests)

    netrc.write_text("machine 127.0.0.1 login office password mistyped\n")
    dataset.program.run("pull", file, "--store", web.url, "--topic", TOPIC, code=2).says("refuses the user or the password")
    netrc.write_text("machine 127.0.0.1 login office password sesame-42\n")
    pull(dataset, file, web)
    dataset.program.env["NETRC"] = str(netrc.rename("passwords"))
    dataset.change()
    dataset.program.pull(file)
    dataset.assert_in(file)
    assert b"sesame" not in file.path.read_bytes() and secret.encode() not in file.path.read_bytes()


def test_another_address_of_the_dataset_replaces_the_stored_one(dataset, file, web):
    pull(dataset, file, web)
    with WebServer(web.folder) as mirror:
        assert changes(pull(dataset, file, mirror)) == (0, 0, 0)
        web.take_requests()
        dataset.change()
        dataset.program.pull(file)
    dataset.assert_in(file)
    assert web.requests == []


@pytest.mark.parametrize("status", [404, 403])
def test_a_pull_starts_again_if_its_release_is_deleted(dataset, file, web, status):
    web.status_of_missing = status
    asked, done = [], []

    def hold_parts(request):
        if request.path.endswith(".parquet"):
            asked.append(request)
            wait_until(lambda: done)

    web.intercept = hold_parts
    with dataset.program.start("pull", file, "--store", web.url, "--topic", TOPIC) as run:
        try:
            wait_until(lambda: asked or run.has_ended())
            dataset.change()
            dataset.program.run("sweep", *dataset.place.writing, "--delete", "--keep-releases=1")
        finally:
            done.append(True)
        run.end()
    dataset.assert_in(file)


def test_follow_takes_each_release_and_outlasts_a_bad_one(dataset, file, web):
    size = lambda: (table := file.read(TOPIC)) and table.values("size")["p1"]  # noqa: E731
    port = free_port()
    options = ["--store", web.url, "--topic", TOPIC, "--follow", "--interval=1s", "--metrics", port]
    with dataset.program.start("pull", file, *options) as run:
        wait_until(lambda: run.has_ended() or size() == 101)
        assert not run.has_ended(), run.output(1)
        refused = []
        web.intercept = lambda request: refused.append(request) or Answer(200, LOGIN_PAGE)
        dataset.change()
        wait_until(lambda: run.has_ended() or refused)
        web.intercept = lambda request: None
        wait_until(lambda: run.has_ended() or size() == 102)
        assert not run.has_ended(), run.output(1)
        assert re.search(rb"^geoclaim_\w+", fetch(f"http://127.0.0.1:{port}/metrics"), re.MULTILINE)
        run.process.terminate()
        run.end()
    dataset.assert_in(file)
