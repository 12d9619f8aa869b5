"""Finds and runs the commands of the manual."""

import os
import re
import subprocess
from pathlib import Path

from program import PATIENCE, PROGRAM

ROOT = Path(__file__).resolve().parents[3]
# `tests/compatibility/check-manual.py` names a copy that has the code of the latest release.
MANUAL = Path(os.environ.get("TEST_MANUAL", ROOT))
SCHEDULE = "datasets/schedule.md"


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (MANUAL / "docs" / page).read_text("utf-8"), re.DOTALL | re.MULTILINE)


def shell(program, commands, code=0):
    """Runs commands in one shell, in a folder with the sample and the program. Returns what they print."""
    for name, target in [("cli", ROOT / "cli"), ("geoclaim", PROGRAM)]:
        if not (program.folder / name).exists():
            (program.folder / name).symlink_to(target)
    script = program.folder / "guide.sh"
    script.write_text(f"exec 2>&1; PATH=$PWD:$PATH\n{commands}", "utf-8")
    run = subprocess.run(["bash", "-e", script], env=program.env, stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE)
    printed = run.stdout.decode(errors="replace")
    assert run.returncode == code, printed
    return printed
