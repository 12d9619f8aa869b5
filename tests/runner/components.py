"""Finds or starts what the marks of a case ask for.

| Mark            | Gives                                                                        |
| --------------- | ---------------------------------------------------------------------------- |
| `postgis`       | TEST_POSTGRES, the URL of a database                                         |
| `s3`            | that, TEST_BUCKET, its URL in TEST_STORE, and AWS_ENDPOINT with other AWS_*  |
| `kafka`         | these, and TEST_BROKERS                                                      |
| `countries`     | TEST_COUNTRIES, the path of the 250 countries                                |
| `program(NAME)` | nothing; the case runs that program                                          |
| `nginx`         | nothing; the case starts nginx itself                                        |
| `newest_gdal`   | the GDAL of conda-forge first in PATH, unless GEOCLAIM_TEST_GDAL is `system` |

Each mark of INSTALLED gives its variable.
"""

import contextlib
import functools
import os
import shutil
import socket
from collections.abc import Iterator

from . import CACHE

SHARED = {
    "postgis": ["database"],
    "s3": ["database", "bucket"],
    "kafka": ["database", "bucket", "kafka"],
    "countries": ["countries"],
}
# The variable, its path in the cache, and the programs that it needs.
INSTALLED = {
    "debezium": ("TEST_DEBEZIUM", "debezium", ["javac"]),
    "duckdb": ("TEST_DUCKDB", "duckdb/bin/duckdb", []),
    "express": ("TEST_EXPRESS", "express-5.3.0/node_modules", ["node"]),
    "pooler": ("TEST_PGBOUNCER", "pgbouncer/pgbouncer", []),
    "prometheus": ("TEST_PROMETHEUS", "prometheus/usr/bin/prometheus", []),
}
MARKS = [*SHARED, *INSTALLED, "program", "nginx", "newest_gdal"]


class UnavailableError(Exception):
    """A component is missing. The message is `NAME: reason`."""


def variables_for(mark: str, *programs: str) -> dict[str, str]:
    """Returns the environment variables of a mark, and starts its servers."""
    if mark in SHARED:
        return {name: value for component in SHARED[mark] for name, value in variables_of(component).items()}
    if mark in INSTALLED:
        variable, path, needed = INSTALLED[mark]
        require(*needed)
        return {variable: installed(path)}
    if mark != "newest_gdal":
        require(*programs or [mark])
    elif os.environ.get("GEOCLAIM_TEST_GDAL") != "system":
        return {"PATH": f"{installed('gdal/bin')}:{os.environ['PATH']}"}
    return {}


def installed(path: str) -> str:
    if not (CACHE / path).exists():
        raise UnavailableError(f"{path}: it is not in {CACHE}; run tests/setup")
    return str(CACHE / path)


def require(*programs: str) -> None:
    for name in programs:
        if not shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin"):
            raise UnavailableError(f"{name}: the program is not installed; run tests/setup as root")


@contextlib.contextmanager
def lease(request: str = "lease") -> Iterator[dict[str, str]]:
    """Yields the variables of a shared component. `tests/src/components/shared.rs` describes the requests and the lease."""
    with socket.create_connection(("127.0.0.1", int(os.environ["TEST_SERVERS_PORT"]))) as connection:
        connection.sendall(f"{request}\n".encode())
        with connection.makefile() as answer:
            lines = answer.read().splitlines()
        if lines[-1:] != ["ready"]:
            raise UnavailableError(f"{request}: {' | '.join(lines)}")
        yield dict(line.split("=", 1) for line in lines[:-1])


@functools.cache
def variables_of(component: str) -> dict[str, str]:
    with lease(component) as variables:
        return variables
