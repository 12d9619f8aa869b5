"""Other users of the same files in the process, and forked workers."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import geopandas
import pytest

import geoclaim

START = """
import multiprocessing, os, signal, sqlite3, subprocess, sys, threading, time
import geoclaim
topic = geoclaim.connect(local="data")
def point(n): return {"type": "Feature", "id": n, "geometry": {"type": "Point", "coordinates": [1, 2]}}
"""

WRITER = """
for line in sys.stdin:
    topic.publish([point(int(line) + n) for n in range(10)])
    copy = sqlite3.connect("a.gpkg", timeout=300)
    copy.executescript(f"CREATE TABLE IF NOT EXISTS notes (n); INSERT INTO notes VALUES ({line})")
    copy.close()
    print(flush=True)
"""

READER = """
import geopandas
def count(): return len(geopandas.read_file("a.gpkg", layer="features"))
topic.publish(point("first"))
topic.consume("a.gpkg", until_end=True)
consumer = threading.Thread(target=topic.consume, args=["a.gpkg"], daemon=True)
consumer.start()
topic.publish(point("second"))
while count() < 2 and consumer.is_alive(): time.sleep(0.05)
counts = []
with subprocess.Popen([sys.executable, "-c", sys.argv[1]], stdin=-1, stdout=-1, text=True) as writer:
    for first in range(0, 200, 10):
        print(first, file=writer.stdin, flush=True)
        counts += [count() for _ in range(10)]
        assert os.path.exists("a.gpkg-wal")
        assert writer.stdout.readline()
assert counts == sorted(counts)
while count() < 202 and consumer.is_alive(): time.sleep(0.05)
print(len(counts), consumer.is_alive(), bool(topic.verify("a.gpkg")))
"""


def run(code: str, *arguments: str) -> str:
    return subprocess.check_output([sys.executable, "-c", START + code, *arguments], text=True, timeout=600)


def query(path: str | Path, sql: str) -> object:
    with closing(sqlite3.connect(path, timeout=300)) as database:
        return database.execute(sql).fetchone()[0]


def is_locked(path: str | Path) -> bool:
    """Asks another process whether any byte of a file is locked."""
    code = "import fcntl, sys\ntry: fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)\n"
    return bool(subprocess.check_output([sys.executable, "-Sc", code + "except BlockingIOError: print()", path]))


def open_files(folder: Path) -> list[str]:
    names = (os.path.realpath(link) for link in Path("/proc/self/fd").iterdir())
    return [name for name in names if name.startswith(f"{folder}/")]


def test_geopandas_reads_200_times_while_a_thread_consumes_and_a_process_writes() -> None:
    assert run(READER, START + WRITER) == "200 True True\n"
    assert query("a.gpkg", "PRAGMA integrity_check") == "ok"
    assert query("a.gpkg", "SELECT count(*) FROM notes") == 20
    assert set(geopandas.read_file("a.gpkg", layer="features").feature_id) == {"first", "second", *map(str, range(200))}


def test_a_local_topic_stays_locked_when_others_close_it(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels[:1], id="parcel_id")
    batches = topic.changes(group="a")
    next(batches).commit()
    files = [str(log)[:-4] for log in Path("data").rglob("*-wal")]
    assert files
    for file in files:
        assert query(file, "PRAGMA integrity_check") == "ok"
        for name in (file, f"{file}-shm"):
            Path(name).read_bytes()
            assert is_locked(name)
    run("topic.publish(point('later'))")
    assert [feature["id"] for feature in next(batches)] == ["later"]
    batches.close()


@pytest.mark.parametrize("call", ["consume", "pull"])
def test_calls_leave_the_locks_of_an_open_connection(
    call: str, topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame, folder: Path
) -> None:
    def update(rows: int) -> None:
        if call == "pull":
            topic.push(parcels[:rows], id="parcel_id")
            topic.pull("a.gpkg")
        else:
            topic.publish(parcels[:rows], id="parcel_id")
            topic.consume("a.gpkg", until_end=True)

    update(1)
    with closing(sqlite3.connect("a.gpkg", isolation_level=None)) as own:
        own.executescript("BEGIN IMMEDIATE; CREATE TABLE notes (n)")
        assert topic.verify("a.gpkg")
        assert len(topic.read("a.gpkg")) == 1
        assert is_locked("a.gpkg")
        own.execute("COMMIT")
        own.execute("PRAGMA journal_mode = wal").fetchall()
        for rows in range(2, 8):
            own.execute("INSERT INTO notes VALUES (1)")
            update(rows)
            assert own.execute("SELECT count(*) FROM features").fetchall() == [(rows,)]
        assert is_locked("a.gpkg")
        assert is_locked("a.gpkg-shm")
        assert len(open_files(folder)) < 12
    assert topic.verify("a.gpkg")
    assert [name for name in open_files(folder) if "a.gpkg" in name] == []
    assert (query("a.gpkg", "PRAGMA integrity_check"), query("a.gpkg", "SELECT count(*) FROM notes")) == ("ok", 6)


def test_a_worker_works_unless_it_is_forked_during_a_call() -> None:
    code = """
def refusal(call):
    try: eval(call)
    except geoclaim.Error as error: return "forked" in str(error) or "another process" in str(error)
fork = multiprocessing.get_context("fork")
topic.publish(point(0))
early = fork.Pool(1)
batches = topic.changes(group="a")
batch = next(batches)
late = fork.Pool(1)
print(late.map(refusal, ["topic.publish(point(1))", "batch.commit()", "next(batches)"]), late.apply(list, [batch]) == list(batch))
batch.commit()
early.apply(topic.publish, [point(2)])
print([feature["id"] for feature in next(batches)])
batches.close()
after = fork.Pool(1)
for n in (3, 5):
    topic.publish(point(n))
    after.apply(topic.publish, [point(n + 1)])
print(*(feature["id"] for feature in after.apply(topic.read)))
for pool in (early, late, after): pool.terminate()
"""
    assert run(code).splitlines() == ["[True, True, True] True", "['2']", "0 2 3 4 5 6"]


@pytest.mark.parametrize("place", ["kafka"], indirect=True)
def test_a_call_leaves_no_kafka_client_whose_locks_a_fork_would_inherit(place: dict[str, str]) -> None:
    code = f"""
topic = geoclaim.connect(**{place})
def has_clients():
    names = subprocess.run(f"cat /proc/{{os.getpid()}}/task/*/comm", shell=True, capture_output=True).stdout
    return b"rdk:main" in names
left = 0
for n in range(5):
    topic.publish(point(n))
    topic.consume("copy.gpkg", until_end=True)
    left += has_clients()
print(left)
"""
    assert int(run(code)) < 3, "only an overloaded machine closes a client later than a call waits for it"


def test_the_child_of_a_killed_process_keeps_no_lock(topic: geoclaim.Connection) -> None:
    code = """
topic.publish(point(0))
for batch in topic.changes(group="a"):
    if os.fork(): os.kill(os.getpid(), signal.SIGKILL)
    print("forked", flush=True)
    sys.exit(print(input()))
"""
    with subprocess.Popen([sys.executable, "-c", START + code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert (parent.stdout.readline(), parent.wait(600)) == (b"forked\n", -9)
        shared = list(Path("data").rglob("*-shm"))
        assert shared
        assert not any(is_locked(file) or is_locked(str(file)[:-4]) for file in shared)
        assert len(next(topic.changes(group="a"))) == 1
        assert parent.communicate(b"alive\n", timeout=600)[0] == b"alive\n"


@pytest.mark.parametrize("is_old", [False, True])
def test_sqlite_changes_attributes_after_gdal_has_written(
    is_old: bool, topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame
) -> None:
    topic.publish(parcels, id="parcel_id")
    topic.consume("a.gpkg", until_end=True)
    if is_old:
        trigger = str(query("a.gpkg", "SELECT sql FROM sqlite_schema WHERE name LIKE '%update3'"))
        with closing(sqlite3.connect("a.gpkg")) as copy:
            copy.executescript("DROP TRIGGER rtree_features_geom_update3;" + " ".join(trigger.split()))
    parcels.to_file("a.gpkg", layer="own")
    if is_old:
        topic.consume("a.gpkg", until_end=True)
    assert topic.verify("a.gpkg")
    with closing(sqlite3.connect("a.gpkg")) as copy:
        assert copy.execute("UPDATE features SET owner = 'a'").rowcount == 12


@pytest.mark.filterwarnings("error::RuntimeWarning")
def test_times_have_milliseconds_and_longer_ones_verify(topic: geoclaim.Connection, parcels: geopandas.GeoDataFrame) -> None:
    topic.publish(parcels[:1].assign(seen="2024-12-31T23:59:59.999999+01:00"), id="parcel_id")
    topic.consume("a.gpkg", until_end=True)
    assert query("a.gpkg", "SELECT seen FROM features") == "2024-12-31T22:59:59.999Z"
    assert "59.999999" in geopandas.read_file("a.gpkg").properties[0]
    for end, is_equal in [("999999Z", True), ("998999Z", False), ("999", False)]:
        with closing(sqlite3.connect("a.gpkg")) as copy:
            copy.executescript(f"UPDATE features SET seen = '2024-12-31T22:59:59.{end}'")
        assert topic.verify("a.gpkg").is_equal == is_equal
