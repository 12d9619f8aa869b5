"""Runs SQL with psql. A new connection takes a hundred times as long as a short query, so queries share one."""

import os
import subprocess
import threading

from program import PATIENCE, tool

END = "end-of-the-rows\n"

# The URL and the psql of the last query. The key is the process id, because a forked history must not use its parent's.
kept = {}


def command(url, sql):
    return ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-c", "SET TimeZone = 'UTC'", "-c", sql, url]


def is_main_thread():
    return threading.current_thread() is threading.main_thread()


def disconnect():
    if is_main_thread() and os.getpid() in kept:
        _, session = kept.pop(os.getpid())
        session.communicate("\\q\n", PATIENCE)


def execute(url, sql):
    """Runs statements on a connection of their own, because they can change it, or drop the database."""
    disconnect()
    return tool(*command(url, sql))


def connect(url):
    # Standard error is only read at the end, so notices must not fill its pipe.
    settings = f"SET client_min_messages = error; SET statement_timeout = '{PATIENCE}s'"
    pipe = subprocess.PIPE
    return subprocess.Popen([*command(url, settings), "-f", "-"], stdin=pipe, stdout=pipe, stderr=pipe, text=True)


def select(url, sql):
    """Runs statements that leave their session as it was. Only the main thread keeps its connection."""
    if not is_main_thread():
        return execute(url, sql)
    last_url, session = kept.get(os.getpid(), (None, None))
    if last_url != url or session.poll() is not None:
        disconnect()
        session = connect(url)
        kept[os.getpid()] = url, session
    # In a variable, an unclosed quote or bracket is an error, and psql does not wait for its end.
    quoted = sql.replace("\\", "\\\\").replace("'", "''").replace("\n", "\\n")
    print(f"\\set query '{quoted}'\nSELECT :'query' \\gexec\n\\echo {END}", file=session.stdin, flush=True)
    rows = []
    for line in session.stdout:
        if line == END:
            return "".join(rows)
        rows.append(line)
    del kept[os.getpid()]
    raise AssertionError(f"{sql}: {session.communicate(timeout=PATIENCE)[1]}")
