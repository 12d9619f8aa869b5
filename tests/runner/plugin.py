"""Plugin of pytest: chooses the cases as `tests/run` asks, provides their components, and records their results."""

import os
import threading
import time
from collections.abc import Generator, Iterator

import pytest

from . import components
from .cases import FULL_SIZE, name_of
from .results import Result

OUTCOME = pytest.StashKey[str]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--filter", action="append", default=[], help="chooses the cases whose name contains it")
    parser.addoption("--skip", action="append", default=[], help="leaves out the cases whose name contains it")
    parser.addoption("--exact", action="store_true", help="a filter is a whole name")


def pytest_configure(config: pytest.Config) -> None:
    for mark in [*components.MARKS, "jobs"]:
        config.addinivalue_line("markers", mark)


def pytest_itemcollected(item: pytest.Function) -> None:
    if item.path.parent.name in ("docs", "streams") or item.get_closest_marker("kafka"):
        item.add_marker("jobs")
    # One worker runs the cases that share a fixture, so that it is made once.
    fixtures = [definitions[-1] for definitions in item._fixtureinfo.name2fixturedefs.values()]
    if any(fixture.scope == "module" and fixture.baseid for fixture in fixtures) and not item.get_closest_marker("xdist_group"):
        item.add_marker(pytest.mark.xdist_group(item.path.stem))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def is_chosen(name: str) -> bool:
        filters: list[str] = config.getoption("--filter")
        if config.getoption("--exact"):
            return name in filters
        # `tests/run` has chosen the files without knowing the parameters, so those count only after a bracket.
        matches = not filters or any(
            text in (name if "[" in text or text == FULL_SIZE else name.partition("[")[0]) for text in filters
        )
        return matches and not any(text in name for text in config.getoption("--skip"))

    items[:] = [item for item in items if is_chosen(name_of(item.path, item.name))]


def pytest_report_collectionfinish(config: pytest.Config, items: list[pytest.Item]) -> list[str]:
    return [name_of(item.path, item.name) for item in items] if config.getoption("--collect-only") else []


def pytest_collectreport(report: pytest.CollectReport) -> None:
    # A file that cannot be imported has no failed case, so the repeats of other cases could otherwise pass the run.
    if report.failed:
        record(Result("unfinished", 0, 0, report.nodeid))


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(error: object) -> None:
    # The other cases of a dead worker may never begin, so no repeat may pass the run.
    if error:
        record(Result("unfinished", 0, 0, "a worker of pytest"))


@pytest.fixture(autouse=True, scope="module")
def lease_of_the_servers() -> Iterator[None]:
    with components.lease():
        yield


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    try:
        for mark in item.iter_markers():
            os.environ.update(components.variables_for(mark.name, *mark.args) if mark.name in components.MARKS else {})
    except components.UnavailableError as reason:
        with open(os.environ["GEOCLAIM_UNAVAILABLE_LOG"], "a") as log:
            log.write(f"{reason}\n")
        pytest.skip(str(reason))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Restores the environment after a case, and records its result."""
    environment = dict(os.environ)
    name = name_of(item.path, item.name)
    record(Result("unfinished", 0, 0, name))
    item.stash[OUTCOME] = "passed"
    start, used = time.monotonic(), sum(os.times()[:4])
    # pytest-timeout raises its error only once, so the cleaning up after it can still hang.
    last_resort = threading.Timer((item.config.getoption("timeout") or threading.TIMEOUT_MAX / 2) + 120, os._exit, [1])
    last_resort.daemon = True
    last_resort.start()
    ended = yield
    last_resort.cancel()
    os.environ.clear()
    os.environ.update(environment)
    record(Result(item.stash[OUTCOME], time.monotonic() - start, sum(os.times()[:4]) - used, name))
    return ended


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, object]:
    report = yield
    if not report.passed and item.stash[OUTCOME] in ("passed", "skipped"):
        is_late = call.excinfo is not None and "from pytest-timeout" in str(call.excinfo.value)
        item.stash[OUTCOME] = "timed-out" if is_late else report.outcome
    return report


def record(result: Result) -> None:
    with open(os.environ.get("TEST_TIMES", os.devnull), "a", encoding="utf-8") as file:
        file.write(f"{result}\n")
