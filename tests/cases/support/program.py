"""Runs the program in TEST_PROGRAM, and outside tools."""

import contextlib
import json
import os
import subprocess
import tempfile
import threading
import time
from pathlib import Path

PROGRAM = os.path.abspath(os.environ["TEST_PROGRAM"])
# Seconds after which a test gives up. No test depends on how long something takes below that.
PATIENCE = int(os.environ.get("GEOCLAIM_TEST_PATIENCE", "600"))


def tool(*args):
    """Runs another program, which must succeed. Returns its output."""
    run = subprocess.run(list(map(str, args)), capture_output=True, text=True, timeout=PATIENCE)
    assert run.returncode == 0, f"{args}: {run.stderr}"
    return run.stdout


def wait_until(condition, pause=0.05):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(pause)
    return result


class Run:
    """A running command. Its output goes to files, so that it never waits for a reader."""

    def __init__(self, path, args, folder, env, files, stdin=subprocess.DEVNULL):
        self.args = list(map(str, args))
        self.files = files
        out, err = files
        self.process = subprocess.Popen([path, *self.args], cwd=folder, env=env, stdin=stdin, stdout=out, stderr=err)

    def has_ended(self):
        return self.process.poll() is not None

    def output(self, number):
        file = self.files[number].fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")

    def end(self, code=0):
        """Waits for the end, which must have this exit status, or one of these."""
        # `Popen.wait` polls if it has a timeout, and `join` does not.
        waiter = threading.Thread(target=self.process.wait, daemon=True)
        waiter.start()
        waiter.join(PATIENCE)
        assert self.has_ended(), f"geoclaim {' '.join(self.args)} has not ended"
        self.code, self.printed, self.said = self.process.returncode, self.output(0), self.output(1)
        shown = f"geoclaim {' '.join(self.args)}: status {self.code}\n{self.said}"
        assert self.code in (code if isinstance(code, tuple) else [code]), shown
        assert "panicked" not in self.said, shown
        return self

    def kill_when(self, condition):
        """Sends SIGKILL as soon as the condition holds, unless the command has succeeded before."""
        wait_until(lambda: self.has_ended() or condition(), 0.0002)
        self.process.kill()
        return self.end((0, -9))

    def says(self, *words):
        assert all(str(it) in self.said for it in words), f"expected {words} in: {self.said}"
        return self

    def answers(self, *words):
        assert all(str(it) in self.printed for it in words), f"expected {words} in: {self.printed}"
        return self

    @property
    def reports(self):
        return [json.loads(line) for line in self.printed.splitlines()]


class Program:
    """Runs geoclaim in a folder, which is also its home. It inherits no settings, proxies or credentials."""

    def __init__(self, folder, path=PROGRAM):
        self.path = path
        self.folder = Path(folder)
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder)}

    @contextlib.contextmanager
    def start(self, *args, stdin=subprocess.DEVNULL):
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
            run = Run(self.path, args, self.folder, self.env, (out, err), stdin)
            try:
                yield run
            finally:
                run.process.kill()
                run.process.wait()

    def run(self, *args, code=0):
        with self.start(*args) as run:
            return run.end(code)

    def push(self, *args):
        return self.run("push", "--report=json", *args).reports[-1]

    def pull(self, *args):
        [report] = self.run("pull", "--report=json", *args).reports
        return report


def changes(report):
    return report["added"], report["changed"], report["deleted"]
