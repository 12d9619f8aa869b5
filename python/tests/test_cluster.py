"""Runs the code of docs/datasets/changes-and-clusters.md: the recipe with DuckDB, and the job on a cluster of Dask."""

import contextlib
import json
import math
import os
import re
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distributed
import pyarrow as pa
import pyarrow.parquet as pq
import pyproj
import pytest
import shapely

import geoclaim

MANUAL = Path(os.environ.get("TEST_MANUAL", Path(__file__).parents[2]))
GUIDE = MANUAL / "docs/datasets/changes-and-clusters.md"
LOOPBACK = "127.0.0.1"

# A worker runs this at its start. The first one that finishes reading a partition is killed.
KILLER = """
import os, signal
from distributed import WorkerPlugin

class Killer(WorkerPlugin):
    def transition(self, key, start, finish, **_):
        if finish == "memory" and "released" in str(key):
            try:
                open("killed", "x").close()
            except FileExistsError:
                return
            os.kill(os.getpid(), signal.SIGKILL)

async def dask_setup(worker):
    await worker.plugin_add(Killer())
"""


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", GUIDE.read_text(), re.DOTALL | re.MULTILINE)


def shell(commands: str) -> subprocess.CompletedProcess[str]:
    folders = [str(Path(it).parent) for it in (sys.executable, os.environ["TEST_DUCKDB"])]
    variables = {**os.environ, "PATH": os.pathsep.join([*folders, os.environ["PATH"]])}
    return subprocess.run(["bash", "-c", commands], env=variables, capture_output=True, text=True, timeout=120)


def write_roads(roads: dict[str, str]) -> None:
    Path("roads.csv").write_text("road_id,name,lanes,wkt\n" + "".join(f"{key},{row}\n" for key, row in roads.items()))


@pytest.mark.duckdb
def test_a_change_file_gives_the_table_of_its_vendor() -> None:
    first, daily = blocks("sh")
    [changes], [query] = blocks("csv"), blocks("sql")
    Path("changes.sql").write_text(query)
    roads = {f"r{n}": f'Road {n},1,"LINESTRING (8.{n} 47, 8.{n} 47.1)"' for n in range(1, 10)}
    write_roads(roads)
    assert shell(first).returncode == 0
    dataset = geoclaim.connect("store/releases/roads/")

    for text, is_accepted in [("", True), (changes.splitlines()[0], True), (changes.replace("End Of Life", "Split"), False)]:
        Path("changes.csv").write_text(text)
        run = shell(daily)
        assert (run.returncode == 0, "unknown change type: Split" in run.stderr) == (is_accepted, not is_accepted), run.stderr
        assert dataset.read().report.release == 1

    Path("changes.csv").write_text(changes)
    run = shell(daily)
    assert run.returncode == 0, run.stderr
    del roads["r3"]
    roads.update(r2='Mill Lane,2,"LINESTRING (8.2 47, 8.2 47.2)"', r11='Ring Road,,"LINESTRING (9 47, 9 47.1)"')
    write_roads(roads)
    proof = dataset.push("roads.csv")
    assert (proof.release, proof.is_new) == (2, False)
    replay = shell(daily)
    assert replay.returncode != 0
    assert "latest release is 2" in replay.stderr


def road(number: int) -> dict[str, Any]:
    x, y = 2_600_000 + number * 37 % 9_000, 1_200_000 + number * 91 % 7_000
    line = shapely.LineString([(x, y), (x + 20, y + 10)])
    width = [0.0, None, math.nan, 3.5][number % 4]
    return {"road_id": number, "name": f"Road {number}", "width": width, "seen": number, "tags": [1.0], "geometry": line.wkb}


def deliver(roads: dict[int, dict[str, Any]], folder: str, *, width: Any = None, crs: int = 2056) -> Path:
    """Writes three files of GeoParquet, and an empty one."""
    column = {"encoding": "WKB", "geometry_types": [], "crs": pyproj.CRS(crs).to_json_dict()}
    geo = {"version": "1.1.0", "primary_column": "geometry", "columns": {"geometry": column}}
    types = [pa.int64(), pa.large_string(), width or pa.float64(), pa.timestamp("ns"), pa.list_(pa.float64()), pa.binary()]
    schema = pa.schema(zip(road(0), types, strict=False), {"geo": json.dumps(geo)})
    Path(folder).mkdir()
    for at in range(4):
        rows = [row for number, row in roads.items() if number % 3 == at]
        pq.write_table(pa.Table.from_pylist(rows, schema), f"{folder}/{at}.parquet")
    return Path(folder).resolve()


@contextlib.contextmanager
def cluster() -> Iterator[tuple[str, list[subprocess.Popen[bytes]]]]:
    """Starts a scheduler, and two worker processes in another folder."""
    Path("workers").mkdir()
    Path("workers/killer.py").write_text(KILLER)
    quiet = {"dashboard_address": f"{LOOPBACK}:0", "scheduler_kwargs": {"dashboard": False}}
    with distributed.LocalCluster(n_workers=0, host=LOOPBACK, **quiet) as scheduler:
        command = [sys.executable, "-m", "distributed.cli.dask_worker", scheduler.scheduler_address, "--host", LOOPBACK]
        command += ["--no-nanny", "--no-dashboard", "--dashboard-address", f"{LOOPBACK}:0", "--nthreads", "1"]
        command += ["--local-directory", ".", "--preload", "killer.py"]
        workers = [subprocess.Popen(command, cwd="workers") for _ in range(2)]
        try:
            with distributed.Client(scheduler) as client:
                client.wait_for_workers(2, timeout=300)
            yield scheduler.scheduler_address, workers
        finally:
            for worker in workers:
                worker.kill()
                worker.wait()


def test_the_job_pushes_the_difference_although_a_worker_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    address = f"{os.environ['TEST_STORE']}/{uuid.uuid4().hex}/releases/roads/"
    dataset = geoclaim.connect(address)
    roads = {number: road(number) for number in range(3_000)}
    dataset.push(deliver(roads, "first"), id="road_id")
    del roads[100]
    roads[101]["geometry"] = road(2_000)["geometry"]
    dataset.push(deliver(roads, "second"))

    edits = {
        0: {"width": -0.0},
        1: {"width": math.nan},
        2: {"width": None},
        3: {"seen": 4},
        4: {"name": None},
        5: {"tags": [math.nan]},
        6: {"tags": [1.0, None]},
        7: {"geometry": shapely.reverse(shapely.from_wkb(roads[7]["geometry"])).wkb},
        8: {"geometry": shapely.transform(shapely.from_wkb(roads[8]["geometry"]), lambda it: it + 1e-9).wkb},
        9: {"geometry": None},
        10: {"width": -math.nan},
    }
    for number, edit in edits.items():
        roads[number].update(edit)
    roads[11]["geometry"] = shapely.to_wkb(shapely.from_wkb(roads[11]["geometry"]), byte_order=0)
    roads.update({number: road(number) for number in (100, 5_000)})
    for number in range(2_000, 2_030):
        del roads[number]
    folder = deliver(roads, "third")

    # These replace methods only in the driver.
    partitions, read, compute = geoclaim.Connection.partitions, geoclaim.Partition._read, distributed.Client.gather
    in_driver: list[object] = []

    def noting(function: Any) -> Any:
        def noted(*arguments: Any, **options: Any) -> Any:
            result = function(*arguments, **options)
            in_driver.append(result)
            return result

        return noted

    monkeypatch.setattr(geoclaim.Connection, "partitions", lambda *a, **options: partitions(*a, **{**options, "rows": 500}))
    monkeypatch.setattr(geoclaim.Partition, "_read", noting(read))
    monkeypatch.setattr(distributed.Client, "gather", noting(compute))
    monkeypatch.delattr(geoclaim.Connection, "read")
    Path("work").mkdir()
    code = (MANUAL / "examples/compare.py").read_text()
    job: dict[str, Any] = {"__name__": "__main__"}
    with cluster() as (scheduler, workers):
        monkeypatch.setattr(sys, "argv", ["compare.py", scheduler, address, "road_id", "third", "work"])
        exec(code, job)
        assert sorted(str(worker.poll()) for worker in workers) == [str(-signal.SIGKILL), "None"]
        schema, counts = in_driver
        assert len(schema) == 0
        assert counts[0].sum() == len(edits) + 2 + 30
        latest = dataset.status()["releases"][0]
        assert [latest[it] for it in ("number", "added", "changed", "deleted")] == [3, 2, len(edits), 30]
        assert not dataset.push(folder).is_new

        with distributed.Client(scheduler):
            assert not job["push_difference"](dataset, "road_id", folder, Path("work").resolve()).is_new
            for name, change in {"single": {"width": pa.float32()}, "moved": {"crs": 3857}}.items():
                with pytest.raises(ValueError, match="other columns, types or another CRS"):
                    job["push_difference"](dataset, "road_id", deliver(roads, name, **change), Path("work").resolve())
            assert dataset.to_dask().road_id.sum().compute() == sum(roads)
    assert list(Path("work").iterdir()) == []
