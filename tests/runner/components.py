"""Finds or starts what a case needs, at its first use."""

import os
import shutil
import socket
from functools import cache
from pathlib import Path


class UnavailableError(Exception):
    """A component is missing. The message is `NAME: reason`."""


def cache_folder() -> Path:
    """Returns the folder into which `tests/setup` installs."""
    return Path(os.environ["GEOCLAIM_CACHE"])


def note_unavailable(reason: str) -> None:
    """Adds a line to what `tests/run` lists at its end."""
    with open(os.environ["GEOCLAIM_UNAVAILABLE_LOG"], "a") as log:
        log.write(f"{reason}\n")


def require_program(name: str) -> None:
    if not shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin"):
        raise UnavailableError(f"{name}: the program is not installed; run tests/setup as root")


def with_duckdb() -> dict[str, str]:
    """Returns TEST_DUCKDB, a DuckDB that can read from a web server."""
    program = cache_folder() / "duckdb/bin/duckdb"
    if not program.exists():
        raise UnavailableError(f"duckdb: {program} does not exist; install micromamba, and run tests/setup")
    return {"TEST_DUCKDB": str(program)}


def with_express() -> dict[str, str]:
    """Returns TEST_EXPRESS, the folder of Node's modules that has Express."""
    require_program("node")
    modules = cache_folder() / "express-5.3.0/node_modules"
    if not modules.exists():
        raise UnavailableError(f"express: {modules} does not exist; run tests/setup")
    return {"TEST_EXPRESS": str(modules)}


def with_prometheus() -> dict[str, str]:
    """Returns TEST_PROMETHEUS, the program of that server."""
    program = cache_folder() / "prometheus/usr/bin/prometheus"
    if not program.exists():
        raise UnavailableError(f"prometheus: {program} does not exist; run tests/setup")
    return {"TEST_PROMETHEUS": str(program)}


def with_pooler() -> dict[str, str]:
    """Returns TEST_PGBOUNCER, the program of a PgBouncer that keeps prepared statements."""
    program = cache_folder() / "pgbouncer/pgbouncer"
    if not program.exists():
        raise UnavailableError(f"pooler: {program} does not exist; run tests/setup")
    return {"TEST_PGBOUNCER": str(program)}


def with_debezium() -> dict[str, str]:
    """Returns TEST_DEBEZIUM, the folder with the jars of the connector."""
    require_program("javac")
    jars = cache_folder() / "debezium"
    if not jars.exists():
        raise UnavailableError(f"debezium: {jars} does not exist; run tests/setup")
    return {"TEST_DEBEZIUM": str(jars)}


def with_newest_gdal() -> dict[str, str]:
    """Returns a `PATH` that begins with the GDAL of conda-forge. Without it, that of the system stands in."""
    programs = cache_folder() / "gdal/bin"
    if not (programs / "ogr2ogr").exists():
        note_unavailable(f"newest GDAL: {programs} has no ogr2ogr; install micromamba, and run tests/setup")
        require_program("ogr2ogr")
    return {"PATH": f"{programs}:{os.environ['PATH']}"}


@cache
def variables_of(component: str) -> dict[str, str]:
    """Returns the environment variables of a shared component. `tests/src/components/shared.rs` describes the request."""
    if "TEST_SERVERS_PORT" not in os.environ:
        raise UnavailableError(f"{component}: TEST_SERVERS_PORT is not set; run the case with tests/run")
    with socket.create_connection(("127.0.0.1", int(os.environ["TEST_SERVERS_PORT"]))) as connection:
        connection.sendall(f"{component}\n".encode())
        with connection.makefile() as answer:
            lines = answer.read().splitlines()
    if lines[-1:] != ["ready"]:
        raise UnavailableError(f"{component}: {' | '.join(lines)}")
    return dict(line.split("=", 1) for line in lines[:-1])
