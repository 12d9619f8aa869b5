"""Plugin of pytest: chooses cases as `tests/run` asks, provides their components, and reports as Rust's test harness does.

| Mark            | Gives                                                                                 |
| --------------- | ------------------------------------------------------------------------------------- |
| `postgis`       | TEST_POSTGRES, the URL of a database                                                  |
| `s3`            | that, TEST_BUCKET, its URL in TEST_STORE, and AWS_ENDPOINT with other AWS_*           |
| `kafka`         | these, and TEST_BROKERS                                                               |
| `nginx`         | nothing; the case starts nginx itself                                                 |
| `countries`     | TEST_COUNTRIES, the path of the 250 countries                                         |
| `program(NAME)` | nothing; the case runs that program                                                   |
| `duckdb`        | TEST_DUCKDB, the program of DuckDB with its client of HTTP                            |
| `debezium`      | TEST_DEBEZIUM, the folder with the jars of that connector                             |
| `express`       | TEST_EXPRESS, the folder of Node's modules that has Express                           |
| `prometheus`    | TEST_PROMETHEUS, the program of that server                                           |
| `pooler`        | TEST_PGBOUNCER, the program of PgBouncer 1.24 or newer                                |
| `newest_gdal`   | the GDAL of conda-forge first in PATH, unless GEOCLAIM_TEST_GDAL is `system`          |

The first four marks name servers, so `tests/run --quick` leaves their cases out.
"""

import os
import sys
import time
from collections.abc import Generator

import pytest

from .components import (
    UnavailableError,
    note_unavailable,
    require_program,
    variables_of,
    with_debezium,
    with_duckdb,
    with_express,
    with_newest_gdal,
    with_pooler,
    with_prometheus,
)
from .filters import ROOT, Filters, name_of

COMPONENTS = {
    "postgis": ["postgres"],
    "s3": ["postgres", "seaweedfs"],
    "kafka": ["postgres", "seaweedfs", "kafka"],
    "countries": ["countries"],
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--filter", action="append", default=[], help="an argument of Rust's test harness")
    parser.addoption("--share", default="0/1", help="K/N runs every Nth file, from the Kth on")


def pytest_configure(config: pytest.Config) -> None:
    for mark in [*COMPONENTS, "nginx", "program", "debezium", "duckdb", "express", "prometheus", "pooler", "newest_gdal"]:
        config.addinivalue_line("markers", mark)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    filters = Filters(config.getoption("--filter"))
    items[:] = [it for it in items if filters.chooses([name_of(it.path, it.name), f"{it.path.relative_to(ROOT)}::{it.name}"])]
    first, step = map(int, config.getoption("--share").split("/"))
    files = sorted({it.path for it in items})[first::step]
    items[:] = [it for it in items if it.path in files]
    if filters.only_lists:
        print("".join(f"{name_of(it.path, it.name)}: test\n" for it in items), end="")
        items.clear()


def variables_for(item: pytest.Item) -> dict[str, str]:
    """Returns the environment variables of a case, and starts its servers."""
    variables = {}
    for mark in item.iter_markers():
        for component in COMPONENTS.get(mark.name, []):
            variables.update(variables_of(component))
        if mark.name == "nginx":
            require_program("nginx")
        if mark.name == "program":
            require_program(*mark.args)
        if mark.name == "debezium":
            variables.update(with_debezium())
        if mark.name == "duckdb":
            variables.update(with_duckdb())
        if mark.name == "express":
            variables.update(with_express())
        if mark.name == "pooler":
            variables.update(with_pooler())
        if mark.name == "prometheus":
            variables.update(with_prometheus())
        if mark.name == "newest_gdal" and os.environ.get("GEOCLAIM_TEST_GDAL") != "system":
            variables.update(with_newest_gdal())
    return variables


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    try:
        variables = variables_for(item)
    except UnavailableError as reason:
        note_unavailable(str(reason))
        pytest.skip(str(reason))
    os.environ.update(variables)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Restores the environment after a case, and prints its line."""
    environment, start, used = dict(os.environ), time.monotonic(), processor_seconds()
    name = name_of(item.path, item.name)
    note_progress(f"test {name} has started")
    item.stash[REPORTS] = []
    try:
        return (yield)
    finally:
        os.environ.clear()
        os.environ.update(environment)
        reports = item.stash[REPORTS]
        result = "FAILED" if any(it.failed for it in reports) else "ignored" if any(it.skipped for it in reports) else "ok"
        times = f"(processor {processor_seconds() - used:.2f}s) <{time.monotonic() - start:.3f}s>"
        line = f"test {name} ... {result} {times}"
        print(line, file=sys.__stdout__, flush=True)
        note_progress(line)


def note_progress(line: str) -> None:
    """Tells `tests/runner/watchdog`, which cannot wait for the output of pytest."""
    if path := os.environ.get("TEST_PROGRESS"):
        with open(path, "a") as file:
            file.write(f"{line}\n")


REPORTS = pytest.StashKey[list[pytest.TestReport]]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    item.stash[REPORTS].append(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_report_teststatus() -> Generator[None, tuple[str, str, str], tuple[str, str, str]]:
    """Leaves out the dot that pytest prints for each case."""
    category, _, word = yield
    return category, "", word


def processor_seconds() -> float:
    """Returns the time of this process, and of its children that have ended. Servers do not count."""
    return sum(os.times()[:4])
