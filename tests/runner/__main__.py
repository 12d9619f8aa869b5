"""Runs the cases of pytest for `tests/run`: python -m runner quick|servers [ARGUMENTS of Rust's test harness]

Standard input lists the files, and TEST_PROGRAM names the program. Several processes of pytest run at the same time.
"""

import os
import site
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .components import cache_folder, note_unavailable
from .filters import FOLDERS, ROOT, Filters

SERVERS = "postgis or s3 or kafka or nginx"

# Subjects with the same fixtures can share a process. The numbers are the processes for the cases without servers, and for
# those with servers, which mostly wait.
GROUPS = [(["datasets", "docs", "streams"], 2, 5), (["input"], 1, 1)]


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


def run_group(subject: str, files: list[Path], marks: str, share: str, arguments: list[str]) -> bool:
    """Runs a group, and prints its output at once. Returns whether no case has failed."""
    with tempfile.TemporaryDirectory(prefix="geoclaim-cases-") as name:
        folder, python = Path(name), Path(sys.executable)
        modules, variables = [str(ROOT / "tests"), str(ROOT / "tests/cases")], {}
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
            modules.append(str(ROOT / "tests/cases/support"))
            options += ["-p", "support.fixtures"]
        variables["PYTHONPATH"] = os.pathsep.join(modules)
        ended = run([python, "-m", "pytest", *options, *files], variables, folder)
    # Status 5 means that the filters choose no case.
    if ended.returncode != 5:
        print(ended.stdout, flush=True)
    elif Filters(arguments).only_lists:
        print("".join(line for line in ended.stdout.splitlines(keepends=True) if line.endswith(": test\n")), end="", flush=True)
    return ended.returncode in (0, 5)


def plan(level: str, chosen: list[Path]) -> Iterator[tuple[str, list[Path], str, str]]:
    """Yields the first subject, the files, the marks and the share of each process."""
    for subjects, without_servers, with_servers in GROUPS:
        files = [file for file in chosen if any(file.parent == FOLDERS[it] for it in subjects)]
        processes = {f"not ({SERVERS})": without_servers}
        if level != "quick":
            processes[SERVERS] = with_servers
        for marks, most in processes.items():
            count = min(most, len(files))
            yield from ((subjects[0], files, marks, f"{it}/{count}") for it in range(count))
    files = [file for file in chosen if file.parent == FOLDERS["python"]]
    if files and level != "quick":
        yield "python", files, "", "0/1"


def main(level: str, *arguments: str) -> int:
    processes = list(plan(level, [ROOT / line for line in sys.stdin.read().splitlines()]))
    with ThreadPoolExecutor(len(processes) or 1) as threads:
        runs = [threads.submit(run_group, *process, list(arguments)) for process in processes]
    return 0 if all(it.result() for it in runs) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
