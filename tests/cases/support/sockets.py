"""Counts the connections of a process to a port, without a proxy. Needs Linux."""

import contextlib
import os
import threading
from pathlib import Path


def socket_numbers(pid):
    numbers = set()
    with contextlib.suppress(FileNotFoundError):
        for file in os.scandir(f"/proc/{pid}/fd"):
            with contextlib.suppress(FileNotFoundError):
                target = os.readlink(file.path)
                if target.startswith("socket:["):
                    numbers.add(target[8:-1])
    return numbers


def remote_ports():
    """Returns the port at the other end of each TCP socket, by the number of the socket."""
    lines = [line.split() for name in ["tcp", "tcp6"] for line in Path("/proc/net", name).read_text().splitlines()[1:]]
    return {fields[9]: int(fields[2].rpartition(":")[2], 16) for fields in lines}


class ConnectionCount:
    """Looks twenty times a second during its `with` block. `most` is the highest count, and `now` the last."""

    def __init__(self, pid, port):
        self.pid, self.port = pid, port
        self.most = self.now = 0
        self.has_ended = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.has_ended.set()
        self.thread.join()

    def watch(self):
        known, ours, earlier = set(), set(), set()
        while not self.has_ended.wait(0.05):
            numbers = socket_numbers(self.pid)
            # The list of the whole machine is long, so it is read only for a new socket.
            if not numbers <= known:
                ports = remote_ports()
                ours |= {number for number in numbers if ports.get(number) == self.port}
                # A socket that is not listed may not be connected yet, so it gets a second look.
                known = (numbers & ports.keys()) | (numbers & earlier)
            earlier = numbers
            self.now = len(numbers & ours)
            self.most = max(self.most, self.now)
