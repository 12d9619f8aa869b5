"""A slow line to the S3 server, which counts what it carries."""

import re
import socket
import threading
import time
from collections import Counter

from listener import StoreLine


class SlowStoreLine(StoreLine):
    """All uploads of bodies share `rate` bytes a second."""

    def __init__(self, program, rate):
        super().__init__(program)
        self.rate = rate
        self.lock, self.free_from = threading.Lock(), 0
        # Numbers of the uploads that have begun, by the digests of their bodies.
        self.uploads = Counter()
        # Time, digest and length of each piece of an upload.
        self.pieces = []

    def server_bind(self):
        """With the large buffers of loopback, a cancelled upload would still arrive."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 15)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_400)
        super().server_bind()

    @property
    def carried_bytes(self):
        return sum(length for _, _, length in self.pieces)

    def forwarded(self, source, is_request):
        digest = None
        while data := source.recv(1 << 15):
            if re.match(rb"(PUT|HEAD|GET|POST|DELETE) /|HTTP/1", data):
                upload = re.match(rb"PUT \S*/geom/\S*?([0-9a-f]{64})", data)
                digest = upload and upload[1].decode()
                with self.lock:
                    self.uploads.update([digest] if digest else [])
            if digest:
                self.carry(digest, len(data))
            yield data

    def carry(self, digest, length):
        with self.lock:
            end = self.free_from = max(self.free_from, time.monotonic()) + length / self.rate
        time.sleep(max(0, end - time.monotonic()))
        self.pieces.append((end, digest, length))
