"""What `tests/README.md` says about results, repeats and the checks of a release."""

import os
import shutil
import signal
import subprocess
import sys

import pytest
from runner import ROOT, cases, results, rust

from program import PATIENCE, tool, wait_until


def failure(name, outcome="failed"):
    return results.Result(outcome, 1, 1, name)


def outcomes(times):
    return {result.name: result.outcome for result in results.read(times)}


def test_five_failed_tests_are_repeated_and_six_are_not():
    failures = [failure(f"sinks::tables::test_{number}") for number in range(6)]

    assert results.repeatable(failures[:5]) == failures[:5]
    assert results.repeatable(failures) == []


@pytest.mark.parametrize("name", ["streams::test_follower_histories::test_a[0]", "tests::each_history_of_handlers_ends_right"])
def test_a_seeded_run_is_repeated_only_after_its_time_limit(name):
    assert results.repeatable([failure(name), failure(name, "unfinished")]) == []
    assert results.repeatable([failure(name, "timed-out")]) == [failure(name, "timed-out")]


def test_each_case_of_pytest_leaves_its_outcome_and_its_times(tmp_path):
    (tmp_path / "made").mkdir()
    (tmp_path / "made/test_a.py").write_text(
        "import os, time, pytest\n"
        "def test_computes():\n    end = time.process_time() + 0.2\n    while time.process_time() < end: pass\n"
        "def test_fails(): assert False\n"
        "@pytest.mark.timeout(1)\ndef test_hangs(): time.sleep(600)\n"
        "def test_dies(): os._exit(1)\n"
    )
    times = tmp_path / "times.tsv"
    variables = os.environ | {"TEST_TIMES": str(times), "PYTHONPATH": str(ROOT / "tests")}

    subprocess.run([sys.executable, "-m", "pytest", "-p", "runner.plugin", "made"], cwd=tmp_path, env=variables, timeout=PATIENCE)

    expected = {"computes": "passed", "fails": "failed", "hangs": "timed-out", "dies": "unfinished"}
    assert outcomes(times) == {f"made::test_a::test_{name}": outcome for name, outcome in expected.items()}
    computes, _, hangs, _ = results.read(times)
    assert computes.processor_seconds >= 0.15
    assert hangs.clock_seconds >= 1 > hangs.processor_seconds


def test_each_test_in_rust_leaves_its_outcome_and_its_times(tmp_path):
    times = tmp_path / "times.tsv"

    def start(name, code):
        variables = os.environ | {"TEST_TIMES": str(times), "NEXTEST_TEST_NAME": name}
        command = [ROOT / "tests/runner/measure", "0", sys.executable, "-c", code]
        return subprocess.Popen(command, env=variables, cwd=tmp_path, process_group=0)

    assert start("computes", "import time\nwhile time.process_time() < 0.2: pass").wait(PATIENCE) == 0
    assert start("fails", "exit(101)").wait(PATIENCE) == 101
    hanging = start("hangs", "import time; open('begun', 'w'); time.sleep(600)")
    wait_until((tmp_path / "begun").exists)
    os.killpg(hanging.pid, signal.SIGTERM)
    assert hanging.wait(PATIENCE) != 0

    assert outcomes(times) == {"computes": "passed", "fails": "failed", "hangs": "timed-out"}
    assert results.read(times)[0].processor_seconds >= 0.15


def test_a_filter_builds_only_the_tests_that_it_can_choose():
    assert rust.targets(["each_history_of_handlers"]) == ["--package=geoclaim-test-features", "--package=geoclaim-shard", "--lib"]
    assert rust.targets(["faults::crashes::"]) == ["--package=geoclaim-test-features", "--package=geoclaim-tests", "--test=suite"]
    assert rust.targets(["docs::test_runner::"]) == []
    assert [
        file.name for file in cases.files(["docs::test_runner::test_a_seeded_run_is_repeated_only_after_its_time_limit[x]"])
    ] == ["test_runner.py"]


@pytest.fixture
def clone(tmp_path):
    """A repository in which the part `windows` has passed. Its check appends to the file `runs`."""
    folder = tmp_path / "clone"
    for name in [".ci", "docs", "src", "tests/checks", "tests/cases"]:
        (folder / name).mkdir(parents=True)
    shutil.copy(ROOT / ".ci/release", folder / ".ci")
    (folder / "tests/checks/platforms").write_text("#!/bin/sh\necho run >>../runs\ntest ! -e src/broken.rs\n")
    (folder / "tests/checks/platforms").chmod(0o755)
    (folder / "src/lib.rs").touch()
    tool("git", "init", "--quiet", folder)
    tool(folder / ".ci/release", "windows")
    return folder


@pytest.mark.parametrize(
    ("changed", "runs"),
    [("README.md", 1), ("docs/picture.svg", 1), ("tests/cases/test_other.py", 1), ("src/lib.rs", 2), ("tests/cross", 2)],
)
def test_a_part_of_the_release_runs_again_only_after_a_change_of_the_product_or_of_its_tests(clone, changed, runs):
    (clone / changed).write_text("changed")

    tool(clone / ".ci/release", "windows")

    assert (clone.parent / "runs").read_text() == "run\n" * runs


def test_a_failed_part_of_the_release_is_not_recorded(clone):
    (clone / "src/broken.rs").touch()

    failed = subprocess.run([clone / ".ci/release", "windows"], timeout=PATIENCE)
    status = subprocess.run([clone / ".ci/release", "--status"], capture_output=True, text=True, timeout=PATIENCE)

    assert failed.returncode == 1
    assert "windows: must run" in status.stdout
