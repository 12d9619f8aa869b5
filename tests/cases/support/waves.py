"""Counts the sequential round trips of a command, whatever the speed of the machine."""

import contextlib
import os
import threading
import time
from pathlib import Path

from program import PATIENCE
from web import Proxy

# Number of looks in a row that must find all threads asleep.
QUIET_LOOKS = 4


def is_asleep(process, but=None):
    """Returns whether no thread of a process runs, or waits for a core or a disk."""
    for thread in Path(f"/proc/{process}/task").iterdir():
        with contextlib.suppress(OSError):
            if thread.name != str(but) and (thread / "stat").read_text().rpartition(") ")[2][0] != "S":
                return False
    return True


class WaveProxy(Proxy):
    """Holds all answers back until the program can do nothing more, and then releases them as one wave."""

    def __init__(self, upstream):
        super().__init__(upstream, self.hold)
        self.lock = threading.Lock()
        self.forwarding = 0
        self.held = []

    def hold(self, request, forward):
        with self.lock:
            self.forwarding += 1
        answer, release = forward(), threading.Event()
        with self.lock:
            self.forwarding -= 1
            self.held.append((request, release))
        release.wait(PATIENCE)
        return answer

    def waves_of(self, program, *args):
        """Runs a command, which must succeed. Returns the requests of each wave."""
        waves, quiet, deadline = [], 0, time.monotonic() + PATIENCE
        with program.start(*args) as run:
            while not run.has_ended():
                assert time.monotonic() < deadline, "the command has not ended"
                time.sleep(0.002)
                count = len(self.held)
                is_idle = count and is_asleep(run.process.pid) and is_asleep(os.getpid(), but=threading.get_native_id())
                with self.lock:
                    quiet = quiet + 1 if is_idle and not self.forwarding and len(self.held) == count else 0
                    if quiet < QUIET_LOOKS:
                        continue
                    wave, self.held = self.held, []
                waves.append([request for request, _ in wave])
                for _, release in wave:
                    release.set()
            run.end()
        return waves
