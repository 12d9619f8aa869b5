"""Runs the cases of pytest for `tests/run`: python -m cases quick|all [ARGUMENTS of Rust's test harness]

TEST_PROGRAM names the program. Each group of cases has its own processes of pytest, and all run at the same time.
"""

import os
import site
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .components import cache_folder, note_unavailable
from .filters import FOLDERS, ROOT, Filters

SERVERS = "postgis or s3 or kafka or nginx"

# The subject and the marks of each group.
QUICK_GROUPS = [("datasets", f"not ({SERVERS})"), ("input", f"not ({SERVERS})")]
SERVER_GROUPS = [("datasets", SERVERS), ("input", SERVERS), ("python", "")]

# The cases of releases that need no server take longest, so each level divides them among this many processes.
SHARES = {"quick": 3, "all": 2}

# The same for those with servers. They mostly wait, so one process would still run long after all other tests.
SERVER_SHARES = 3


def run(command: list[str | Path], variables: dict[str, str], folder: Path) -> subprocess.CompletedProcess[str]:
    environment = os.environ | variables
    return subprocess.run(command, env=environment, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def install_wheel(folder: Path) -> Path:
    """Packs the program into `dist`, and installs the wheel into a new environment. Returns its interpreter."""
    maturin = {"MATURIN": str(cache_folder() / "venv/bin/maturin")}
    pack: list[str | Path] = [ROOT / "packaging/build", "--program", os.environ["TEST_PROGRAM"], "--out", "dist"]
    run(pack, maturin, folder).check_returncode()
    run([sys.executable, "-m", "venv", "--without-pip", "installed"], {}, folder).check_returncode()
    python = folder / "installed/bin/python"
    wheels = (folder / "dist").glob("*.whl")
    pip: list[str | Path] = [sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check"]
    run([*pip, "install", "--no-index", *wheels], {}, folder).check_returncode()
    return python


def run_group(subject: str, marks: str, arguments: list[str], share: str) -> bool:
    """Runs a group, and prints its output at once. Returns whether no case has failed."""
    with tempfile.TemporaryDirectory(prefix="geoclaim-cases-") as name:
        folder, python = Path(name), Path(sys.executable)
        modules, variables = [str(ROOT / "tests")], {}
        if subject == "python":
            if not (cache_folder() / "venv/bin/maturin").exists():
                note_unavailable("maturin: it is not installed, so the wheel is not tested; run tests/setup")
                return True
            try:
                python = install_wheel(folder)
            except subprocess.CalledProcessError as error:
                print(f"cannot install the wheel: {error}\n{error.output}", flush=True)
                return False
            # The new environment has only the wheel. pytest and the optional packages come from this one.
            modules += site.getsitepackages()
            variables = {"TEST_PACKAGES": str(folder / "dist"), "TEST_GDAL": str(cache_folder() / "gdal/bin/ogrinfo")}
        options = ["-q", "--tb=short", "-p", "no:cacheprovider", "-p", "runner.plugin", "-o", "console_output_style=classic"]
        options += ["--basetemp", str(folder / "cases"), "-m", marks, *(f"--filter={it}" for it in arguments)]
        options.append(f"--share={share}")
        if Filters(arguments).shows_output:
            options.append("--capture=no")
        if subject == "datasets":
            modules.append(str(ROOT / "tests/support"))
            options += ["-p", "fixtures", str(FOLDERS["docs"]), str(FOLDERS["streams"])]
        variables["PYTHONPATH"] = os.pathsep.join(modules)
        ended = run([python, "-m", "pytest", *options, FOLDERS[subject]], variables, folder)
    # Status 5 means that the filters choose no case.
    if ended.returncode != 5:
        print(ended.stdout, flush=True)
    elif Filters(arguments).only_lists:
        print("".join(line for line in ended.stdout.splitlines(keepends=True) if line.endswith(": test\n")), end="", flush=True)
    return ended.returncode in (0, 5)


def main(level: str, *arguments: str) -> int:
    filters = Filters(list(arguments))
    groups = QUICK_GROUPS + (SERVER_GROUPS if level == "all" else [])
    groups = [group for group in groups if group[0] != "python" or filters.may_choose_in("python")]
    runs = []
    divided = {QUICK_GROUPS[0]: SHARES[level], SERVER_GROUPS[0]: SERVER_SHARES}
    with ThreadPoolExecutor(len(groups) + sum(divided.values())) as threads:
        for subject, marks in groups:
            shares = divided.get((subject, marks), 1)
            runs += [threads.submit(run_group, subject, marks, list(arguments), f"{it}/{shares}") for it in range(shares)]
    return 0 if all(it.result() for it in runs) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
