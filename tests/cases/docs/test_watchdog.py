"""`tests/README.md` says that a test that hangs is named, and ends the run."""

import subprocess
from pathlib import Path

from program import PATIENCE

WATCHDOG = Path(__file__).parents[2] / "runner/watchdog"

HARNESS = """\
test slow has been running for over 60 seconds
test slow_and_hanging has been running for over 60 seconds
test panics has been running for over 60 seconds
test slow ... ok <61.000s>
test panics - should panic ... ok <61.000s>
"""
PYTEST = """\
test docs::test_a::test_b[x y] has started
test docs::test_a::test_b[x y] ... ok (processor 0.01s) <0.010s>
test docs::test_a::test_b[$(x) z] has started
"""


def test_just_the_unfinished_tests_are_named_and_their_processes_end(tmp_path):
    (tmp_path / "harness").write_text(HARNESS)
    (tmp_path / "pytest").write_text(PYTEST)
    # The output stays open until the inner shell's child has ended too.
    script = f'"$0" 1 $$ harness pytest & bash -c "sleep {2 * PATIENCE}; true"; echo "status $?"'
    run = subprocess.run(["bash", "-c", script, WATCHDOG], cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE)

    named = {line for line in run.stdout.splitlines() if line.startswith("test ")}
    assert named == {"test slow_and_hanging ... FAILED", "test docs::test_a::test_b[$(x) z] ... FAILED"}
    assert run.stdout.endswith("status 137\n")
