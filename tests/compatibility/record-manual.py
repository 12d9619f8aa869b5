"""Pins the code that the user documentation of a release shows: record-manual.py COMMIT. See README.md."""

import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
# `tests/run` and `cargo demo` would start the tests again, and build the program.
FOR_CONTRIBUTORS = "tests/run"
BLOCK = re.compile(r"^```(?:sh|shell|crontab|sql|python|py|toml|rust.*?)\n.*?^```\n", re.DOTALL | re.MULTILINE)


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=HERE.parents[1], encoding="utf-8")


def main(commit: str) -> None:
    for name in git("ls-tree", "-r", "--name-only", commit, "README.md", "docs", "examples", "consumer/examples").splitlines():
        if name.endswith(".md") and not name.startswith("docs/internals/"):
            code = "\n".join(block for block in BLOCK.findall(git("show", f"{commit}:{name}")) if FOR_CONTRIBUTORS not in block)
        elif "examples/" in name:
            code = git("show", f"{commit}:{name}")
        else:
            continue
        if code:
            path = HERE / commit / "manual" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(code, "utf-8")


if __name__ == "__main__":
    main(sys.argv[1])
