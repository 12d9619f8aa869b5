"""Pulls from web servers, proxies and buckets that fail, or that have their own ideas."""

import itertools
import json
import urllib.request
from collections import Counter

import pytest

from dataset import Dataset, lake, parcel
from nginx import free_port
from places import TOPIC, Bucket
from web import Answer, Proxy


def pull(dataset, copy, url, *options):
    return dataset.program.pull(copy, "--store", url, "--topic", TOPIC, *options)


@pytest.mark.parametrize("framing", ["length", "chunks", "close"])
def test_a_pull_ends_right_through_a_proxy_that_cuts_every_third_answer_and_fails_every_fifth(dataset, file, web, framing):
    numbers, statuses = itertools.count(1), itertools.cycle([500, 502, 504, 408])
    cuts_in_a_row = Counter()

    def disturb(request, forward):
        number = next(numbers)
        if number % 5 == 0:
            return Answer(next(statuses))
        answer = forward()
        # An answer that only its close ends looks like a short file, and that is asked for only four times. Among
        # concurrent requests, all four could have a third number.
        is_cut = number % 3 == 0 and (framing != "close" or cuts_in_a_row[request.path] < 2)
        cuts_in_a_row[request.path] = cuts_in_a_row[request.path] + 1 if is_cut else 0
        # Each server behind the proxy has its own tags.
        return Answer(answer.status, answer.body, answer.headers | {"ETag": f'"{number}"'}, framing, is_cut=is_cut)

    with Proxy(web.origin, disturb) as proxy:
        for night in range(4):
            dataset.rows |= {f"lake{night}-{it}": lake(400 + 10 * night + it) for it in range(3)} | {f"n{night}": parcel(20)}
            dataset.change()
            pull(dataset, file, f"{proxy.origin}/data")
            dataset.assert_in(file)
        dataset.program.run("verify", file)
    assert next(numbers) > 40


def test_the_encoding_of_an_upload_is_ignored(dataset, file, web):
    web.intercept = lambda request: Answer(200, web.serve(request).body, {"Content-Encoding": "aws-chunked"})
    pull(dataset, file, web.url)
    dataset.assert_in(file)


def test_a_token_is_sent_with_each_request_and_is_neither_stored_nor_shown(dataset, file, web):
    program, token = dataset.program, "sv=1&sig=sesame%2B42"
    dataset.rows["lake"] = lake()
    dataset.push()
    web.intercept = lambda request: None if request.query == token else Answer(403)
    pull(dataset, file, f"{web.url}?{token}")
    dataset.change()
    program.run("pull", file, code=2).says("token", "does not store")
    program.env |= {"GEOCLAIM_STORE": f"{web.url}?{token}", "GEOCLAIM_LOG": "debug"}
    runs = [program.run("pull", file), program.run("status", file), program.run("pull", "other.gpkg", "--topic=none", code=1)]
    program.env["GEOCLAIM_STORE"] += "x"
    runs.append(program.run("pull", file, code=2).says("expired"))
    dataset.assert_in(file)
    assert not [run.said for run in runs if "sesame" in run.said + run.printed]
    assert b"sesame" not in file.path.read_bytes()


def test_a_server_that_knows_only_some_endings_gets_advice_on_mime_types(dataset, file, web):
    dataset.rows["lake"] = lake()
    dataset.push()
    for ending in [".parquet", ".zst"]:
        web.intercept = lambda request, ending=ending: Answer(404) if request.path.endswith(ending) else None
        dataset.program.run("pull", file, "--store", web.url, "--topic", TOPIC, code=1).says("MIME type", ending)


def test_a_proxy_is_named_when_it_is_dead_or_refuses(dataset, file, web):
    program, closed = dataset.program, f"127.0.0.1:{free_port()}"
    program.env["HTTPS_PROXY"] = f"http://ann:sesame@{closed}"
    run = program.run("pull", file, f"--store=https://{closed}/data", "--topic", TOPIC, code=1).says("HTTPS_PROXY")
    assert "sesame" not in run.said
    web.intercept = lambda _: Answer(407)
    program.env["HTTPS_PROXY"] = program.env["HTTP_PROXY"] = web.origin
    for scheme in ["http", "https"]:
        run = program.run("pull", file, f"--store={scheme}://{closed}/data", "--topic", TOPIC, code=(1, 2))
        run.says("the proxy refuses the user or the password", f"{scheme.upper()}_PROXY")


@pytest.mark.parametrize("content", [None, b"", b"\x30\x82\x01"])
def test_a_wrong_file_of_authorities_is_named_and_matters_only_with_tls(dataset, file, web, content):
    path = dataset.program.folder / "authorities"
    if content is not None:
        path.write_bytes(content)
    dataset.program.env["SSL_CERT_FILE"] = str(path)
    secure = web.url.replace("http:", "https:")
    dataset.program.run("pull", file, "--store", secure, "--topic", TOPIC, code=2).says(f"SSL_CERT_FILE={path}")
    pull(dataset, file, web.url)


@pytest.fixture
def bucket(program):
    dataset = Dataset(program, Bucket(program, has_topic=False))
    dataset.push()
    return dataset


@pytest.mark.s3
def test_the_pointer_in_a_bucket_is_not_to_be_cached(bucket):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{bucket.place.url}/releases/{TOPIC}/latest.json") as answer:
        assert answer.headers["Cache-Control"] == "no-cache"
        assert json.load(answer)["number"] == 1


@pytest.mark.s3
def test_a_public_bucket_needs_no_keys(bucket, file, web):
    program = bucket.program
    del program.env["AWS_ACCESS_KEY_ID"], program.env["AWS_SECRET_ACCESS_KEY"]
    # A search for the role of the machine would arrive here.
    program.env["AWS_METADATA_ENDPOINT"] = web.origin
    bucket.pull(file)
    bucket.assert_in(file)
    assert web.requests == []


@pytest.mark.s3
def test_a_conflict_of_conditional_requests_is_tried_again(bucket, file):
    conflicts = []

    def disturb(request, forward):
        if request.method == "PUT" and request.path.endswith("/2.json") and len(conflicts) < 2:
            conflicts.append(request)
            return Answer(409, b"<Error><Code>ConditionalRequestConflict</Code></Error>")
        return forward()

    with Proxy(bucket.program.env["AWS_ENDPOINT"], disturb) as proxy:
        bucket.program.env["AWS_ENDPOINT"] = proxy.origin
        assert bucket.change()["release"] == 2
        bucket.pull(file)
    bucket.assert_in(file)
    assert len(conflicts) == 2
