"""Waits for native jobs in short steps, so that signals, the log and the progress get their turn."""

import atexit
import logging
import os
import sys
import threading
import time
import weakref

from . import _native
from ._errors import ConfigurationError

STEP_MILLISECONDS = 50
# Seconds before the progress appears, and between two updates.
QUIET_SECONDS, UPDATE_SECONDS = 1.0, 0.25
# A stopped job ends itself earlier, unless a client hangs.
STOP_MILLISECONDS = 10_000

logger = logging.getLogger("geoclaim")
_running: weakref.WeakSet[Running] = weakref.WeakSet()


def _pass_on_log() -> None:
    for level, message in _native.take_log():
        logger.log(level, "%s", message)


def shows_progress() -> bool:
    """Returns whether a person watches standard error: in a terminal or a notebook."""
    return "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())


class Running:
    """A native job. Leaving its `with` block stops it."""

    def __init__(self, job: _native.Job, *, progress: bool) -> None:
        self._job = job
        self._process = os.getpid()
        self._next_update = time.monotonic() + QUIET_SECONDS if progress else float("inf")
        self._width = 0
        _running.add(self)

    def __enter__(self) -> Running:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def has_ended(self, milliseconds: int = STEP_MILLISECONDS) -> bool:
        """Waits for one step."""
        if self._process != os.getpid():
            raise ConfigurationError("cannot continue the call: this process was forked during it; continue it in the parent")
        has_ended = self._job.wait(milliseconds)
        _pass_on_log()
        if time.monotonic() >= self._next_update:
            self._next_update = time.monotonic() + UPDATE_SECONDS
            self._show(self._job.progress())
        return has_ended

    def stop(self) -> None:
        """Lets the job finish its work in flight, and store its position."""
        if self._process != os.getpid():
            return
        self._job.stop()
        for _ in range(STOP_MILLISECONDS // STEP_MILLISECONDS):
            if self._job.wait(STEP_MILLISECONDS):
                break
        self._show("")
        _pass_on_log()

    def _show(self, text: str) -> None:
        if text or self._width:
            print(text.ljust(self._width), end="\r", file=sys.stderr, flush=True)
        self._width = len(text)


def run(job: _native.Job, *, progress: bool, stop: threading.Event | None = None) -> tuple[str, str | None, _native.Table | None]:
    """Waits for a job, or until `stop` ends it. Returns its report, why it is incomplete if it is, and its features."""
    with Running(job, progress=progress) as running:
        while not running.has_ended():
            if stop is not None and stop.is_set():
                job.stop()
    return job.result()


@atexit.register
def _stop_all() -> None:
    """Stores the commits of iterators that are still open at the exit."""
    for running in list(_running):
        running.stop()
