"""The results of a run. Both runners append to the file in TEST_TIMES when a test begins, and when it ends.

A line has the outcome, the seconds by the clock, the seconds of the processor and the name, with tabs between them. The
processor time is that of the test and of the processes that it has waited for, so the shared servers do not count.
"""

import re
from dataclasses import dataclass
from pathlib import Path

MOST_REPEATS = 5
DEAR_PROCESSOR_SECONDS = 30
# The names of the tests that play random steps. `tests/long/histories` lists them.
HISTORY = re.compile(r"histories::|_history_|random|test_database_streams::test_each_region|equals_the_source_of_a_feed")


@dataclass(frozen=True)
class Result:
    # passed, skipped, failed, timed-out, or unfinished if its process has died.
    outcome: str
    clock_seconds: float
    processor_seconds: float
    name: str

    @property
    def has_failed(self) -> bool:
        return self.outcome not in ("passed", "skipped")

    def __str__(self) -> str:
        return f"{self.outcome}\t{self.clock_seconds:.2f}\t{self.processor_seconds:.2f}\t{self.name}"


def read(file: Path) -> list[Result]:
    """Returns one result for each test that has begun. Two crates can have tests of the same name."""
    lines = [line.split("\t", 3) for line in file.read_text("utf-8").splitlines()]
    results: list[Result] = []
    for outcome, clock, processor, name in lines:
        if outcome != "unfinished":
            results.remove(Result("unfinished", 0, 0, name))
        results.append(Result(outcome, float(clock), float(processor), name))
    return results


def repeatable(failures: list[Result]) -> list[Result]:
    """Returns the failed tests that run once more. A repeat could hide the wrong result of a history, which is a race."""
    if len(failures) > MOST_REPEATS:
        return []
    return [result for result in failures if result.outcome == "timed-out" or not HISTORY.search(result.name)]


def dearest(results: list[Result]) -> list[Result]:
    """Returns the five tests with the most processor time, and each further one that is dear."""
    ordered = sorted(results, key=lambda result: -result.processor_seconds)
    return ordered[:5] + [result for result in ordered[5:] if result.processor_seconds > DEAR_PROCESSOR_SECONDS]
