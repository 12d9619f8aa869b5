"""One set of servers for all processes of a run. Each server starts when a test first asks for it."""

import contextlib
import fcntl
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from . import CACHE, ROOT, components

KEPT = ROOT / "target/test-servers"
MEMORY_BYTES = 16 << 30


def set_variables() -> None:
    """Sets the environment that the servers and the tests inherit."""
    os.environ["GEOCLAIM_CACHE"] = str(CACHE)
    # Debian's `psql` is a script in Perl, which takes longer than the real one needs for a query. Where Debian's GDAL and
    # archivers are missing, those of conda-forge stand in.
    os.environ["PATH"] = f"/usr/lib/postgresql/15/bin:{os.environ['PATH']}:{CACHE}/gdal/bin"
    # Without bytecode, each interpreter would compile pandas again. The threads of numpy would spin at each start.
    os.environ |= {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(CACHE / "bytecode"), "OPENBLAS_NUM_THREADS": "1"}
    # The servers stall while tests fill the disk's queue. A broker loads its libraries for compression from its folder.
    memory = Path("/dev/shm")
    if memory.is_dir() and shutil.disk_usage(memory).free >= MEMORY_BYTES and not os.statvfs(memory).f_flag & os.ST_NOEXEC:
        available_kib = int(re.findall(r"MemAvailable: *(\d+)", Path("/proc/meminfo").read_text())[0])
        if available_kib << 10 >= MEMORY_BYTES * 3 // 4:
            os.environ["TEST_MEMORY_FOLDER"] = str(memory)


def services(folder: Path, *arguments: str, **further: str) -> subprocess.CompletedProcess[str]:
    variables = os.environ | further | {"GEOCLAIM_SERVICES_DIR": str(folder)}
    return subprocess.run([ROOT / "tests/services", *arguments], env=variables, capture_output=True, text=True)


def start(folder: Path, *owner: str, is_long: bool) -> None:
    variables = {"TEST_SERVERS_RUN_LONG": "1"} if is_long else {}
    started = services(folder, "up", "--for-tests", *owner, **variables)
    if started.returncode:
        raise SystemExit(started.stderr)
    os.environ |= dict(re.findall(r"export (\w+)=(.*)", started.stdout))


def empty() -> None:
    """Deletes all that tests have left, because they have fixed names for their topics and buckets."""
    with components.lease("empty"):
        pass


@contextlib.contextmanager
def own(folder: Path, *, is_long: bool) -> Iterator[None]:
    """Sets TEST_SERVERS_PORT for servers that end with the block, or with this process."""
    start(folder, str(os.getpid()), is_long=is_long)
    try:
        yield
    finally:
        services(folder, "down")


@contextlib.contextmanager
def lock_of_kept() -> Iterator[None]:
    """The kept servers serve one run at a time, so a second one waits."""
    KEPT.mkdir(parents=True, exist_ok=True)
    with (KEPT / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def kept() -> Iterator[None]:
    """Sets TEST_SERVERS_PORT for servers that stay."""
    with lock_of_kept():
        start(KEPT, is_long=False)
        empty()
        yield
