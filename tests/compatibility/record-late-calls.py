"""Lets members of the release in TEST_PROGRAM make late calls: record-late-calls.py FOLDER. See README.md."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from listener import point
from program import Program, Run, wait_until
from web_service import WebService, described, web_service

# The longitude of each point in each night. The area is from 5 to 20.
POINTS = {
    "mast": [7, 7, 7, 7],
    "gate": [6, 6, 6, 6.5],
    "spring": [6, 6.1, 6.2, 6.3],
    "well": [17, 17.1, 17.2, 17.2],
    "cart": [6, 16, 40, 40],
    "hut": [8, 8.1, None, None],
    "barn": [9, 9.1, 9.2, None],
}
GROUPS = ["listed", "refused", "killed"]
# The features that the second night changes. Their calls become late.
LATE = {name for name, at in POINTS.items() if at[0] != at[1]}
# With this option, a call that waits holds back no other feature.
CONCURRENT = "--concurrent-calls=8"


class Recording:
    def __init__(self, program: Program, commit: str) -> None:
        self.program, self.commit = program, commit

    def publish(self, night: int, *options: str) -> None:
        features = [point(name, at[night - 1]) for name, at in POINTS.items() if at[night - 1]]
        Path("night.geojsonl").write_text("".join(f"{json.dumps(it)}\n" for it in features))
        self.program.run("publish", "night.geojsonl", "--delete-missing", *options)

    @contextlib.contextmanager
    def member(self, group: str, answer: Callable[[Any], int | None], *options: str) -> Iterator[tuple[Run, WebService]]:
        """Starts a member with a service of its own."""
        with web_service() as service:
            service.answer = answer
            sink = [f"--sink={service.url}", "--sink-timeout=5m", f"--group={self.commit}.{group}"]
            with self.program.start("consume", "--aoi=5,-1,20,5", "-Xsession.timeout.ms=6000", *sink, *options) as run:
                yield run, service

    def post(self, group: str, refused: str = "") -> list[Any]:
        """Returns the requests of a run up to the end of the topic."""
        with self.member(group, lambda request: 422 if request.id == refused else 204, "--until-end") as (run, service):
            run.end(1 if refused else 0)
        return service.requests

    def overtake(self) -> None:
        """A member of each group stands still in its calls for the second night, while another one posts the third."""
        may_end = threading.Event()
        with contextlib.ExitStack() as stack:
            stack.callback(may_end.set)
            members = [stack.enter_context(self.member(it, lambda _: may_end.wait() and 204, CONCURRENT)) for it in GROUPS]
            wait_until(lambda: all({it.id for it in service.requests} == LATE for _, service in members))
            for run, _ in members:
                run.process.send_signal(signal.SIGSTOP)
            self.publish(3)
            for group in GROUPS:
                self.post(group)

            may_end.set()
            for run, service in members:
                wait_until(lambda service=service: set(service.table) == LATE)
                # A member that ends does not join again, so its list stays in the checkpoint.
                run.process.terminate()
                run.process.send_signal(signal.SIGCONT)
            for run, _ in members:
                run.end(1).says("after it had lost their partition")

    def kill(self, group: str, at: str) -> None:
        """Kills a member in its call for a feature."""
        may_end = threading.Event()
        with self.member(group, lambda request: 204 if request.id != at else may_end.wait() and None) as (run, service):
            run.kill_when(lambda: any(it.id == at for it in service.requests))
            may_end.set()


def main(folder: Path) -> None:
    topic = f"overtaken-{folder.name}"
    program = Program(Path.cwd())
    program.env |= {"GEOCLAIM_BROKERS": os.environ["GEOCLAIM_BROKERS"], "GEOCLAIM_TOPIC": topic, "GEOCLAIM_STORE": "overtaken"}
    recording = Recording(program, folder.name)

    recording.publish(1, "--create-topic", "--partitions=1")
    for group in GROUPS:
        recording.post(group)
    recording.publish(2)
    recording.overtake()
    recording.post("refused", refused="well")
    recording.publish(4)
    recording.kill("killed", at="barn")

    record = [sys.executable, "-B", str(Path(__file__).with_name("record.py"))]
    (folder / "overtaken.jsonl").write_bytes(subprocess.check_output([*record, "topics", topic, f"{topic}.dead-letters"]))
    shutil.copytree("overtaken", folder / "overtaken", ignore=shutil.ignore_patterns("*.lock", "*.reading", "*.publishing"))

    # What the release sends when it continues from there.
    (folder / "overtaken-requests").mkdir()
    for group in GROUPS:
        lines = [f"{json.dumps(described(it))}\n" for it in recording.post(group)]
        (folder / f"overtaken-requests/{group}.jsonl").write_text("".join(lines))


if __name__ == "__main__":
    out = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        main(out)
