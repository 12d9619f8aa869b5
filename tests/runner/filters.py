"""The arguments of Rust's test harness that choose tests, applied to the cases of pytest."""

import argparse
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Each folder of cases, by the subject with which their names begin.
FOLDERS = {
    "datasets": ROOT / "tests/cases/datasets",
    "docs": ROOT / "tests/cases/docs",
    "streams": ROOT / "tests/cases/streams",
    "windows": ROOT / "tests/cases/windows",
    "input": ROOT / "tests/cases/input",
    "python": ROOT / "python/tests",
}


class Filters:
    """Chooses cases by their names, such as `datasets::test_guards::test_x[gpkg]`, or by their ids in pytest."""

    def __init__(self, arguments: list[str]) -> None:
        parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("words", nargs="*")
        parser.add_argument("--skip", action="append", default=[])
        parser.add_argument("--exact", action="store_true")
        parser.add_argument("--list", action="store_true")
        parser.add_argument("--nocapture", "--no-capture", action="store_true")
        # These concern only Rust. They are declared so that their values are not taken for filters.
        parser.add_argument("--test-threads", "--color", "--format", "-Z")
        given, _ = parser.parse_known_intermixed_args(arguments)
        self.words: list[str] = given.words
        self.skipped: list[str] = given.skip
        self.is_exact: bool = given.exact
        self.only_lists: bool = given.list
        self.shows_output: bool = given.nocapture

    def chooses(self, names: list[str]) -> bool:
        """Returns whether the case with these names runs."""

        def matches(word: str) -> bool:
            if self.is_exact:
                return word in names
            # `tests/run` has chosen the files without knowing the parameters, so those count only after a bracket.
            return any(word in (name if "[" in word else name.partition("[")[0]) for name in names)

        return (not self.words or any(map(matches, self.words))) and not any(map(matches, self.skipped))


def name_of(file: Path, case: str) -> str:
    """Returns the name of a case in the form that the tests in Rust have."""
    (subject,) = (subject for subject, folder in FOLDERS.items() if folder == file.parent)
    return f"{subject}::{file.stem}::{case}"
