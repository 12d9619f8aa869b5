"""A Kafka cluster of two brokers, in which a test chooses the leader of a topic."""

import contextlib
import os
import shutil
import socket
import struct
import subprocess
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

from counting_proxy import frames
from program import PATIENCE, wait_until
from regional import PARTITIONS, admin_of

CLUSTER_ID = "Z2VvY2xhaW0tdGVzdHMtMg"
JVM = ["-Xms64m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
SETTINGS = """
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
auto.create.topics.enable=false
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
broker.session.timeout.ms=60000
initial.broker.registration.timeout.ms=600000
log.cleaner.dedupe.buffer.size=8388608
metadata.max.idle.interval.ms=0
"""
ALTER_PARTITION_REASSIGNMENTS = 45


def free_ports(count):
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def is_listening(port):
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


class TwoBrokers:
    """Has the brokers 1 and 2 within its `with` block. The first one is also the controller."""

    def __init__(self, folder):
        self.folder = folder
        self.controller_port, *self.ports = free_ports(3)
        self.address = ",".join(f"127.0.0.1:{port}" for port in self.ports)

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            processes = [stack.enter_context(self.broker(number)) for number in (1, 2)]
            wait_until(
                lambda: any(process.poll() is not None for process in processes) or all(map(is_listening, self.ports)), 0.2
            )
            assert all(process.poll() is None for process in processes), [log.read_text() for log in self.folder.glob("*/log")]
            self.admin = admin_of(self.address)
            wait_until(lambda: len(self.admin.list_topics(timeout=PATIENCE).brokers) == 2, 0.2)
            self.running = stack.pop_all()
        return self

    def __exit__(self, *_):
        # A client that outlives its brokers keeps connecting.
        admin_of.cache_clear()
        del self.admin
        self.running.close()

    @contextlib.contextmanager
    def broker(self, number):
        folder = self.folder / str(number)
        (folder / "data").mkdir(parents=True)
        # This is all that formatting writes for a fixed quorum, and saves the start of a further Java program.
        (folder / "data/meta.properties").write_text(f"version=1\ncluster.id={CLUSTER_ID}\nnode.id={number}\n")
        listener = f"PLAINTEXT://127.0.0.1:{self.ports[number - 1]}"
        own = {
            "node.id": number,
            "process.roles": "broker,controller" if number == 1 else "broker",
            "listeners": f"{listener},CONTROLLER://127.0.0.1:{self.controller_port}" if number == 1 else listener,
            "advertised.listeners": listener,
            "controller.quorum.voters": f"1@127.0.0.1:{self.controller_port}",
            "log.dirs": folder / "data",
        }
        (folder / "settings").write_text(SETTINGS + "".join(f"{name}={value}\n" for name, value in own.items()))
        jars = max(Path(os.environ["GEOCLAIM_CACHE"]).glob("kafka-[0-9]*"))
        java = shutil.which("java", path=f"{os.environ.get('JAVA_HOME', '')}/bin:{os.environ['PATH']}")
        command = [java, *JVM, f"-Djava.io.tmpdir={folder}", "-cp", f"{jars}/*", "kafka.Kafka", "settings"]
        with (folder / "log").open("w") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as process:
            try:
                yield process
            finally:
                process.kill()

    def wait_for_leader(self, topic, broker):
        def has_leader():
            partitions = self.admin.list_topics(topic, PATIENCE).topics[topic].partitions.values()
            return partitions and all((partition.leader, partition.replicas) == (broker, [broker]) for partition in partitions)

        wait_until(has_leader)

    def create(self, topic, broker=1):
        """A running router can be quicker."""
        new = NewTopic(
            topic, replica_assignment=[[broker]] * PARTITIONS, num_partitions=PARTITIONS, config={"retention.ms": "-1"}
        )
        try:
            self.admin.create_topics([new])[topic].result(PATIENCE)
        except KafkaException as error:
            if error.args[0].name() != "TOPIC_ALREADY_EXISTS":
                raise
        else:
            self.wait_for_leader(topic, broker)

    def create_old(self, topic):
        """Creates a topic that is at broker 2, and has had another leader. So its leader epochs are above 0."""
        self.create(topic)
        # The client of Python lacks this request.
        moves = b"".join(struct.pack(">ibib", partition, 2, 2, 0) for partition in range(PARTITIONS))
        header = struct.pack(">hhihb", ALTER_PARTITION_REASSIGNMENTS, 0, 1, -1, 0)
        request = (
            header + struct.pack(">ibb", 60_000, 2, len(topic) + 1) + topic.encode() + bytes([PARTITIONS + 1]) + moves + bytes(2)
        )
        with socket.create_connection(("127.0.0.1", self.ports[0])) as connection:
            connection.sendall(len(request).to_bytes(4) + request)
            next(frames(connection))
        self.wait_for_leader(topic, 2)

    def recreate(self, topic):
        """Replaces an old topic by one at the other broker, whose leader epochs are 0."""
        self.admin.delete_topics([topic])[topic].result(PATIENCE)
        self.create(topic)
