"""Commands that write take a dataset's URL, and a real input is never taken for one."""

from pathlib import Path

import geopandas
import pytest

from places import TOPIC, Bucket
from program import tool

URL = f"store/releases/{TOPIC}/"


def names(program, store):
    [status] = program.run("status", store, "--report=json").reports
    return [it["topic"] for it in status["datasets"]]


def delivery(folder, key):
    """Writes a folder with one feature, as publishers deliver them."""
    Path(folder).mkdir(parents=True)
    frame = geopandas.GeoDataFrame({"id": [key]}, geometry=geopandas.points_from_xy([8], [47]), crs=4326)
    frame.to_parquet(f"{folder}/part.parquet")
    return folder


def test_each_spelling_pushes_to_a_new_and_to_an_existing_dataset(dataset, file):
    program, source = dataset.program, dataset.write()
    spellings = ["new/releases/a/", "store/releases/b.v2", f"{program.folder.as_uri()}/store/releases/c", "~/new/releases/d/"]
    for url in spellings:
        assert [program.push(source, url)["is_new"] for _ in range(2)] == [True, False]
    assert program.push(source, "--dataset=new/releases/e/")["release"] == 1
    assert (names(program, "new"), names(program, "./store/")) == (["a", "d", "e"], ["b.v2", "c", TOPIC])
    program.pull(file, "--store=new", "--dataset=a")
    dataset.assert_in(file, layer="a")


def test_rollback_sweep_and_deletions_take_the_url(dataset, file):
    program, first = dataset.program, dict(dataset.rows)
    dataset.change()
    Path("ids.txt").write_text("p3\n")
    assert program.push("--changes", "--deleted=ids.txt", URL)["deleted"] == 1
    program.run("rollback", URL, 2).says("release 4")
    program.run("rollback", 1, URL.rstrip("/")).says("release 5")
    dataset.rows = first
    dataset.pull(file)
    dataset.assert_in(file)
    program.push(dataset.write(), "store/releases/other/")
    program.push(dataset.write(), "store/releases/other/", "--resend")
    program.run("sweep", URL, "--keep-releases=2", "--delete").says("3 old releases")
    assert Path("store/releases/other/1.json").exists()
    program.run("sweep", "store", "--delete", code=2).says("releases/NAME/")


def test_standard_input_goes_to_the_url(dataset):
    for url in [["a/releases/x/"], ["-", "b/releases/x/"]]:
        with open(dataset.write()) as source, dataset.program.start("push", *url, stdin=source) as run:
            run.end().says("10 added")


def test_a_refused_first_push_leaves_a_usable_url(dataset):
    dataset.program.run("push", dataset.write(), "new/releases/a/", "--expect-features=3", code=1)
    assert dataset.program.push(dataset.write(), "new/releases/a/")["release"] == 1


def test_the_url_wins_over_the_settings(dataset):
    program = dataset.program
    program.env |= {"GEOCLAIM_STORE": "nowhere", "GEOCLAIM_LOCAL": "nowhere"}
    Path("geoclaim.toml").write_text('topic = "other"\nbrokers = "127.0.0.1:1"\n')
    assert not program.push(dataset.write(), URL)["is_new"]
    assert program.push(dataset.write(), "store/releases/new")["release"] == 1
    program.run("rollback", URL, 1)
    assert names(program, "store") == ["new", TOPIC] and not Path("nowhere").exists()


@pytest.mark.parametrize("option", ["--store=other", "--dataset=other", "--topic=other", "--local=other"])
def test_an_option_must_not_contradict_the_url(dataset, option):
    for command in [["push", dataset.write(), URL], ["push", dataset.write(), "other/releases/a/"], ["rollback", URL, 1]]:
        if option == "--local=other" and URL not in command:
            dataset.program.run(*command, option, code=2).says("does not exist")
        elif option != "--store=other" or URL in command:
            dataset.program.run(*command, option, code=2).says("cannot use both the URL of a dataset and --")
    assert not Path("other").exists()
    dataset.program.push(dataset.write(), URL, "--store=store/", "--dataset", TOPIC)


def test_deliveries_in_a_folder_of_releases_stay_inputs(program):
    one, two = delivery("data/releases/2025", "a"), delivery("data/releases/2026", "b")
    other = delivery("other", "c")
    before = sorted(Path("data").rglob("*"))
    program.run("push", other, two, code=2).says("is no dataset")
    program.run("push", one, "data/releases/2027/", code=2)
    program.run("push", other, "data/releases/missing.parquet", code=2)
    assert program.push(one, f"{two}/", "--store=store", "--dataset=both")["features"] == 2
    program.env |= {"GEOCLAIM_STORE": "store", "GEOCLAIM_TOPIC": "one"}
    assert program.push(two)["features"] == 1
    for missing in [[other, "data/releases/2027/"], ["unmounted/releases/2027/"], [other, "unmounted/releases/a.gpkg"]]:
        program.run("push", *missing, code=(1, 2)).says("cannot read")
    assert sorted(Path("data").rglob("*")) == before and not Path("unmounted").exists()


def test_a_missing_last_input_does_not_become_a_dataset_without_the_rules_of_the_settings(dataset):
    program, source = dataset.program, dataset.write()
    program.env |= {"GEOCLAIM_STORE": "store", "GEOCLAIM_TOPIC": TOPIC}
    Path("empty").mkdir()
    for missing in ["unmounted/releases/2027/", "empty/releases/2027"]:
        program.run("push", "-q", source, missing, code=2).says("does not exist", "--dataset")
    assert not Path("unmounted").exists() and not list(Path("empty").iterdir())
    assert program.push(source, "--dataset=empty/releases/2027/")["release"] == 1
    program.env["GEOCLAIM_STORE"] = str(program.folder / "first")
    assert program.push(source, "first/releases/a/")["release"] == 1


def test_a_web_url_is_an_input_or_refused(dataset, web):
    program, source, url = dataset.program, dataset.write(), f"{web.url}/releases/{TOPIC}/"
    for command in [["push", source, f"{url}?token=secret"], ["rollback", url, 1], ["sweep", url]]:
        assert "secret" not in program.run(*command, code=2).says("read-only", f"s3://BUCKET/releases/{TOPIC}/").said
    program.env |= {"GEOCLAIM_STORE": "other", "GEOCLAIM_TOPIC": "other"}
    program.run("push", source, url, code=2).says("read-only")
    dataset.write("store/releases/latest")
    assert program.push(f"{web.url}/releases/latest")["features"] == 10


def test_status_takes_the_url_of_a_store(dataset, web):
    dataset.push("--pages")
    run = dataset.program.run
    expected = run("status", "--store=store").answers(f"{TOPIC}: release 1").printed
    for url in ["store", dataset.place.store.as_uri(), web.url, f"{web.url}/index.html"]:
        assert run("status", url).printed == expected
    run("status", "store", "--dataset", TOPIC).answers("releases:")
    run("status", "store", "--store=other", code=2).says("--store")


@pytest.mark.s3
def test_a_bucket_has_datasets_and_deliveries(dataset):
    program, bucket = dataset.program, Bucket(dataset.program, has_topic=False)
    store, env = bucket.reading[1], program.env
    for url in [f"{store}/releases/a/", f"{store}/releases/b"]:
        assert [program.push(dataset.write(), url)["is_new"] for _ in range(2)] == [True, False]
    dataset.rows.pop("p1")
    program.push(dataset.write(), f"{store}/releases/a")
    program.run("rollback", f"{store}/releases/a/", 1).says("release 3")
    signed = ["--aws-sigv4", f"aws:amz:{env['AWS_REGION']}:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    user = f"{env['AWS_ACCESS_KEY_ID']}:{env['AWS_SECRET_ACCESS_KEY']}"
    upload = ["-T", f"{delivery('local', 'a')}/part.parquet", f"{bucket.url}/releases/2026/part.parquet"]
    tool("curl", "-sSf", "--noproxy", "*", *signed, "--user", user, *upload)
    program.run("push", dataset.write(), f"{store}/releases/2026/", code=2).says("is no dataset")
    assert program.push(delivery("other", "b"), f"{store}/releases/2026/", "--store=new", "--dataset=a")["features"] == 2
    assert names(program, store) == ["a", "b"]
