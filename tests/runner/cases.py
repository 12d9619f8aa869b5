"""Makes the commands that run the cases of pytest. `plugin.py` works within those processes."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import CACHE, ROOT

PYTHON = CACHE / "venv/bin/python"
# Each folder of cases, by the subject with which their names begin.
FOLDERS = {subject: ROOT / "tests/cases" / subject for subject in ["datasets", "docs", "input", "streams"]}
FOLDERS["python"] = ROOT / "python/tests"
# A load test has this in its name or in its parameters.
FULL_SIZE = "at_full_size"


@dataclass(frozen=True)
class Lane:
    """Cases that share a run of pytest."""

    marks: str
    workers: int
    niceness: int


# Cases that only compute yield the processor to those with running jobs, whose leases would run out.
COMPUTING = Lane("not jobs", workers=2, niceness=5)
RUNNING_JOBS = Lane("jobs", workers=3, niceness=3)
# Beside the others, a history or a series of restarts would need most of its time limit.
HISTORIES = Lane("", workers=1, niceness=0)
MODULE = Lane("", workers=1, niceness=3)


def name_of(file: Path, case: str) -> str:
    """Returns a name such as `datasets::test_guards::test_x[gpkg]`, in the form that the tests in Rust have."""
    subject = "python" if file.parent == FOLDERS["python"] else file.parent.name
    return f"{subject}::{file.stem}::{case}"


def files(filters: list[str]) -> list[Path]:
    """Returns the files with a case that a filter may choose. Only pytest knows the parameters in brackets."""
    chosen = []
    for file in sorted(file for folder in FOLDERS.values() for file in folder.glob("test_*.py")):
        source = file.read_text("utf-8")
        names = [name_of(file, case) for case in re.findall(r"def (test_\w+)", source)]
        starts = [text.partition("[")[0] for text in filters]
        has_load_test = FULL_SIZE in filters and FULL_SIZE in source
        if not filters or has_load_test or any(start in name for start in starts for name in names):
            chosen.append(file)
    return chosen


def has_histories(file: Path) -> bool:
    return file.parent == FOLDERS["streams"] and file.stem.endswith(("_histories", "_broker_restarts"))


def install_wheel(folder: Path, program: str) -> Path:
    """Packs the program into `dist`, and installs the wheel into a new environment. Returns its interpreter."""
    python = folder / "installed/bin/python"
    pack = ["env", f"MATURIN={CACHE}/venv/bin/maturin", f"{ROOT}/packaging/build", "--program", program, "--out", "dist"]
    subprocess.run(pack, cwd=folder, check=True)
    subprocess.run([PYTHON, "-m", "venv", "--without-pip", folder / "installed"], check=True)
    install = ["--python", str(python), "--disable-pip-version-check", "install", "--quiet", "--no-index"]
    subprocess.run([PYTHON, "-m", "pip", *install, *(folder / "dist").glob("*.whl")], check=True)
    return python


def command(lane: Lane, python: Path, options: list[str], chosen: list[Path]) -> list[str]:
    modules = [ROOT / "tests", ROOT / "tests/cases"]
    plugins = ["-p", "no:cacheprovider", "-p", "runner.plugin"]
    if lane == MODULE:
        # Its environment has only the wheel. pytest and the optional packages come from the usual one.
        modules += CACHE.glob("venv/lib/*/site-packages")
    else:
        modules.append(ROOT / "tests/cases/support")
        plugins += ["-p", "support.fixtures"]
    start = ["env", f"PYTHONPATH={':'.join(map(str, modules))}", "nice", "-n", str(lane.niceness), str(python), "-m", "pytest"]
    settings = ["-q", "--tb=short", "--dist=loadgroup", "--max-worker-restart=0", "-o", "tmp_path_retention_policy=none"]
    return [*start, *plugins, *settings, "-m", lane.marks, *options, *map(str, chosen)]
