"""The proxy on loopback that stands between the program and a server."""

import contextlib
import socket
import socketserver
import threading


class TcpProxy(socketserver.ThreadingTCPServer):
    """Forwards each connection to a port, within its `with` block."""

    request_queue_size = 128

    def __init__(self, target_port):
        super().__init__(("127.0.0.1", 0), None)
        self.target = ("127.0.0.1", target_port)
        self.port = self.server_address[1]

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.02]).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, address):
        with socket.create_connection(self.target) as server:
            asking = threading.Thread(target=self.forward, args=[client, server, True])
            asking.start()
            self.forward(server, client, False)
            asking.join()

    def forward(self, source, target, is_request):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for data in self.forwarded(source, is_request):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def forwarded(self, source, is_request):
        """Yields what the other side gets. The connection ends with it."""
        while data := source.recv(1 << 20):
            yield data
