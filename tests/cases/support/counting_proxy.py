"""A proxy on loopback that counts the bytes between clients and one Kafka broker."""

from tcp_proxy import TcpProxy

ZSTD_MAGIC = bytes.fromhex("28b52ffd")


def frames(connection):
    with connection.makefile("rb") as stream:
        while len(length := stream.read(4)) == 4:
            yield length + stream.read(int.from_bytes(length))


def announced(port):
    """Returns an address as the answers of a broker have it."""
    return b"127.0.0.1" + port.to_bytes(4)


class CountingProxy(TcpProxy):
    """Names itself as the broker, so that no connection passes it by. The counts are final after its `with` block."""

    def __init__(self, broker):
        self.broker_port = int(broker.rpartition(":")[2])
        super().__init__(self.broker_port)
        self.address = f"127.0.0.1:{self.port}"
        self.option = f"--brokers={self.address}"
        self.has_seen_zstd = False
        # The first request with these bytes begins an outage, in which the proxy closes each connection.
        self.outage_from = None
        self.is_down = False
        self.connections = []
        self.requests, self.answers = [], []

    @property
    def bytes_in(self):
        return sum(self.requests)

    @property
    def bytes_out(self):
        return sum(self.answers)

    def process_request(self, client, address):
        self.connections.append(address)
        super().process_request(client, address)

    def passed(self, frame, is_request):
        """Returns the frame that the other side gets."""
        return frame

    def forwarded(self, source, is_request):
        for frame in frames(source):
            frame = self.passed(frame, is_request=is_request)
            if self.outage_from and self.outage_from in frame:
                self.is_down = True
            if self.is_down:
                return
            (self.requests if is_request else self.answers).append(len(frame))
            self.has_seen_zstd = self.has_seen_zstd or ZSTD_MAGIC in frame
            yield frame.replace(announced(self.broker_port), announced(self.port))


class LosingProxy(CountingProxy):
    """Loses each request with one of the `keys`, with its connection."""

    keys = ()
    has_cut = False

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) in self.keys:
            self.has_cut = True
            raise ConnectionResetError
        return frame
