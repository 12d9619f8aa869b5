"""Changes, copies, signals and threads."""

import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import geopandas
import pytest

import geoclaim

ALPS = (5, 45, 11, 48)


def start(place: dict[str, str], code: str) -> subprocess.Popen[str]:
    # A killed member keeps its partitions until its session ends.
    properties = {"session.timeout.ms": "6000", "heartbeat.interval.ms": "1000"}
    first = f"import geoclaim; topic = geoclaim.connect(**{place!r}, kafka_properties={properties!r}, progress=True)\n"
    pipe = subprocess.PIPE
    return subprocess.Popen([sys.executable, "-uc", first + code], stdin=pipe, stdout=pipe, stderr=pipe, text=True)


def changes(topic: geoclaim.Connection) -> dict[str, str]:
    found = {}
    for batch in topic.changes(ALPS, group="alerts", until_end=True):
        frame = batch.to_geopandas()
        assert sorted(batch.left + batch.deleted) == sorted(frame.index[frame.geometry.isna()])
        found.update(frame.change)
        batch.commit()
    return found


def test_a_feature_and_its_removal_have_the_same_id(topic: geoclaim.Connection) -> None:
    def ids() -> list[str]:
        found = []
        for batch in topic.changes(group="ids", until_end=True):
            found += [feature["id"] for feature in batch]
            batch.commit()
        return found

    topic.publish({"type": "Feature", "id": 7, "geometry": {"type": "Point", "coordinates": [1, 2]}})
    assert ids() == ["7"]
    topic.delete([7])
    assert ids() == ["7"]


def test_changes_include_deletions_and_features_that_left(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    topic.publish(parcels, id="parcel_id", delete_missing=True)
    assert changes(topic) == {str(n): "upsert" for n in range(5, 11)}
    parcels.loc[[0, 5], "geometry"] = parcels.geometry[1]
    parcels.loc[6, "owner"] = "another"
    topic.publish(parcels, id="parcel_id", delete_missing=True)
    assert topic.delete([2, 7]).deleted == 2
    assert changes(topic) == {"5": "left", "6": "upsert", "7": "deleted"}


@pytest.mark.parametrize("mishap", ["recreated", "restored", "restored and grown"])
def test_a_token_tells_a_replaced_directory(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame, mishap: str) -> None:
    def follow(token: str | None) -> str | None:
        for batch in topic.changes(ALPS, group="alerts", until_end=True, token=token):
            token = batch.token
            batch.commit()
        return token

    topic.publish(parcels, id="parcel_id", delete_missing=True)
    first = follow(None)
    shutil.copytree("data", "backup")
    topic.delete([7])
    token = follow(first)
    assert token != first
    assert follow(token) == token
    shutil.rmtree("data")
    if mishap == "recreated":
        topic.publish(parcels, id="parcel_id", delete_missing=True)
    else:
        shutil.copytree("backup", "data")
    if mishap == "restored and grown":
        topic.delete([8, 9])
    with pytest.raises(geoclaim.ConfigurationError, match=mishap.split()[0][:7]):
        follow(token)
    with pytest.raises(geoclaim.ConfigurationError, match="that is no token"):
        follow("12")


def test_a_batch_without_a_commit_comes_again(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    batches = topic.changes(ALPS, group="alerts")
    first, again = next(batches), next(batches)
    assert list(first) == list(again) != []
    with pytest.raises(geoclaim.Error, match="comes again"):
        first.commit()
    batches.close()
    assert len(changes(topic)) == 6


def test_a_commit_just_before_the_exit_counts(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels[5:6], id="parcel_id")
    process = start({"local": "data"}, f"batches = topic.changes({ALPS}, group='alerts'); next(batches).commit()")
    assert (process.communicate(timeout=120)[1], process.returncode) == ("", 0)
    assert changes(topic) == {}


def test_a_process_that_is_killed_loses_nothing(place: dict[str, str], parcels: geopandas.GeoDataFrame) -> None:
    topic = geoclaim.connect(**place)
    topic.publish(parcels[:6], id="parcel_id")
    code = f"for batch in topic.changes({ALPS}, group='alerts'):\n  print(len(batch)); input(); batch.commit()"
    with start(place, code) as process:
        assert process.stdout.readline() == "1\n"
        print(file=process.stdin, flush=True)
        topic.publish(parcels[6:], id="parcel_id")
        topic.delete(5)
        assert int(process.stdout.readline()) > 0
        process.kill()
    assert changes(topic) == {"5": "deleted", **{str(n): "upsert" for n in range(6, 11)}}


def test_a_waiting_call_shows_progress_lets_threads_run_and_ends_on_ctrl_c(
    topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame
) -> None:
    topic.publish(parcels, id="parcel_id")
    echo = "import os, signal, threading; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
    echo += "threading.Thread(target=lambda: print(os.read(0, 2).decode(), end=''), daemon=True).start()\n"
    for call in ("topic.consume('a.gpkg')", "for batch in topic.changes(group='a'): batch.commit(); os.write(2, b'12\\n')"):
        with start({"local": "data"}, echo + call) as process:
            assert any(line.strip().endswith("12") for line in process.stderr)
            print("a", file=process.stdin, flush=True)
            assert process.stdout.readline() == "a\n"
            process.send_signal(signal.SIGINT)
            assert "KeyboardInterrupt" in process.communicate(timeout=120)[1]
    assert topic.verify("a.gpkg")


def test_an_event_stops_a_consumer_in_a_thread(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    assert topic.publish(parcels, id="parcel_id", order="feature").published == len(parcels)
    with pytest.raises(geoclaim.ConfigurationError, match="order="):
        topic.publish(parcels, id="parcel_id", order="any")  # type: ignore[arg-type]
    stop = threading.Event()

    def rows() -> list[int]:
        try:
            return [it["rows"] for it in topic.status("a.gpkg")["consumed_layers"]]
        except geoclaim.Error:
            # The consumer is creating the file.
            return []

    with ThreadPoolExecutor() as threads:
        running = threads.submit(topic.consume, "a.gpkg", ALPS, stop=stop)
        deadline = time.monotonic() + 120
        while rows() != [6] and not running.done() and time.monotonic() < deadline:
            time.sleep(0.05)
        has_waited = not running.done()
        stop.set()
        assert (has_waited, running.result(timeout=120).applied) == (True, 6)
    assert topic.verify("a.gpkg", ALPS)
    assert topic.consume("a.gpkg", ALPS, stop=stop).applied == 0
    with pytest.raises(geoclaim.ConfigurationError, match="Event"):
        topic.consume("a.gpkg", ALPS, stop=True)


def test_verify_finds_and_repairs_an_edit_and_agrees_with_the_command(
    topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame
) -> None:
    topic.publish(parcels, id="parcel_id")
    assert topic.consume(Path("a.gpkg"), ALPS, until_end=True).applied == 6
    command = "-m geoclaim verify --local data --aoi=5,45,11,48 --sink a.gpkg"
    subprocess.run([sys.executable, *command.split()], check=True)
    with sqlite3.connect("a.gpkg") as database:
        database.execute("DELETE FROM features WHERE feature_id = '6'")
    database.close()
    verified = topic.verify("a.gpkg", ALPS)
    assert (bool(verified), verified.examples) == (False, {"6": "missing"})
    assert subprocess.run([sys.executable, *command.split()], check=False).returncode == 1
    with pytest.raises(geoclaim.ConfigurationError, match="filled with other areas"):
        topic.verify("a.gpkg", repair=True)
    assert topic.verify("a.gpkg", ALPS, repair=True).repaired == 1


def test_a_store_alone_gives_the_last_snapshot(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels, id="parcel_id")
    features = geoclaim.connect(store="data/bodies").read(ALPS)
    assert len(features) == 6
    assert features.report.snapshot_time.startswith("20")
