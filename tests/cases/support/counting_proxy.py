"""A proxy on loopback that counts the bytes between clients and one Kafka broker."""

import contextlib
import socket
import socketserver
import threading

ZSTD_MAGIC = bytes.fromhex("28b52ffd")


def frames(connection):
    with connection.makefile("rb") as stream:
        while len(length := stream.read(4)) == 4:
            yield length + stream.read(int.from_bytes(length))


def announced(port):
    """Returns an address as the answers of a broker have it."""
    return b"127.0.0.1" + port.to_bytes(4)


class CountingProxy(socketserver.ThreadingTCPServer):
    """Names itself as the broker, so that no connection passes it by. The counts are final after its `with` block."""

    request_queue_size = 128

    def __init__(self, broker):
        super().__init__(("127.0.0.1", 0), None)
        self.broker_port = int(broker.rpartition(":")[2])
        self.port = self.server_address[1]
        self.address = f"127.0.0.1:{self.port}"
        self.option = f"--brokers={self.address}"
        self.has_seen_zstd = False
        # The first request with these bytes begins an outage, in which the proxy closes each connection.
        self.outage_from = None
        self.is_down = False
        self.connections = []
        self.requests, self.answers = [], []

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.02]).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    @property
    def bytes_in(self):
        return sum(self.requests)

    @property
    def bytes_out(self):
        return sum(self.answers)

    def finish_request(self, client, address):
        self.connections.append(address)
        with socket.create_connection(("127.0.0.1", self.broker_port)) as broker:
            asking = threading.Thread(target=self.forward, args=[client, broker, self.requests])
            asking.start()
            self.forward(broker, client, self.answers)
            asking.join()

    def passed(self, frame, is_request):
        """Returns the frame that the other side gets."""
        return frame

    def forward(self, source, target, sizes):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for frame in frames(source):
                frame = self.passed(frame, is_request=sizes is self.requests)
                if self.outage_from and self.outage_from in frame:
                    self.is_down = True
                if self.is_down:
                    break
                sizes.append(len(frame))
                self.has_seen_zstd = self.has_seen_zstd or ZSTD_MAGIC in frame
                target.sendall(frame.replace(announced(self.broker_port), announced(self.port)))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class LosingProxy(CountingProxy):
    """Loses each request with one of the `keys`, with its connection."""

    keys = ()
    has_cut = False

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) in self.keys:
            self.has_cut = True
            raise ConnectionResetError
        return frame
