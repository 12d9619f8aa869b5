"""Proxies before the brokers of a cluster, and the long-running jobs that connect through them."""

import contextlib
import re
import socket

import shapely

from counting_proxy import CountingProxy, announced
from listener import listening, metrics_url, point
from places import fetch
from program import wait_until

AREAS = {"west": shapely.box(0, 0, 4, 4)}


class Gate(CountingProxy):
    """Can cut its connections. Its answers name the port that `announces` has for the port of each broker."""

    def __init__(self, broker_port):
        super().__init__(f"127.0.0.1:{broker_port}")
        self.announces = {}
        self.clients = []

    def __exit__(self, *_):
        self.is_down = True
        self.cut()
        super().__exit__()

    def finish_request(self, client, address):
        self.clients.append(client)
        super().finish_request(client, address)

    def cut(self):
        for client in self.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def passed(self, frame, is_request):
        if not is_request:
            for broker_port, port in self.announces.items():
                frame = frame.replace(announced(broker_port), announced(port))
        return frame


@contextlib.contextmanager
def gates_before(ports):
    """Yields a gate for each broker. No connection passes them by."""
    with contextlib.ExitStack() as stack:
        gates = [stack.enter_context(Gate(port)) for port in ports]
        for gate in gates:
            gate.announces = {other.broker_port: other.port for other in gates}
        yield gates


def brokers_option(gates):
    return f"--brokers={','.join(gate.address for gate in gates)}"


class Pipeline:
    """A listener, a router and a handler of its region `west`. `options` has the further options of each by its name."""

    def __init__(self, world, stack, options):
        program = world.program
        self.world = world
        self.listener = stack.enter_context(listening(program, "--metrics=127.0.0.1:0", *options["listener"], seconds=3))
        region = [f"--topic={world.topic_of('west')}", "--aoi", world.file_of(AREAS), f"--group={world.name}"]
        consume = ["consume", *region, "--sink=stdout:", "--metrics=127.0.0.1:0", *options["consumer"]]
        self.runs = {
            "listener": self.listener.run,
            "router": stack.enter_context(program.start(*world.router(), *options["router"])),
            "consumer": stack.enter_context(program.start(*consume)),
        }

    def pass_on(self, name):
        """Publishes a feature, and waits until it has passed all three jobs."""
        self.listener.put_until_durable(point(name), name)
        self.wait_for(name)

    def wait_for(self, name):
        def has_arrived():
            assert not any(run.has_ended() for run in self.runs.values()), [run.output(1) for run in self.runs.values()]
            return f'"{name}"' in self.runs["consumer"].output(0)

        wait_until(has_arrived, 0.2)

    def requests_counted(self, job):
        text = fetch(f"{metrics_url(self.runs[job])}/metrics").decode()
        return sum(map(int, re.findall(r"^geoclaim_kafka_requests_total\{.*\} (\d+)$", text, re.MULTILINE)))
