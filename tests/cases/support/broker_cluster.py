"""A Kafka cluster for a test that restarts its brokers, or needs several."""

import contextlib
import os
import shutil
import socket
import subprocess
from pathlib import Path

from program import PATIENCE, wait_until
from regional import admin_of

CLUSTER_ID = "Z2VvY2xhaW0tdGVzdHMtMg"
JVM = ["-Xms64m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
SETTINGS = """
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT
auto.create.topics.enable=false
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
broker.session.timeout.ms=60000
initial.broker.registration.timeout.ms=600000
log.cleaner.dedupe.buffer.size=8388608
metadata.max.idle.interval.ms=0
"""
MODULES = "org.apache.kafka.common.security"
# The broker takes each token that has no signature and has not expired.
SASL = {
    "sasl.enabled.mechanisms": "SCRAM-SHA-256,OAUTHBEARER",
    "listener.name.sasl.scram-sha-256.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
    "listener.name.sasl.oauthbearer.sasl.jaas.config": (
        f'{MODULES}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";'
    ),
}


def free_ports(count):
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def is_listening(port):
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


class BrokerCluster:
    """Has brokers with the numbers from 1 within its `with` block. As many as a topic has replicas are also controllers.

    With `has_sasl`, each also has a port in `sasl_ports`, which demands a login.
    """

    def __init__(self, folder, brokers, replicas, has_sasl=False):
        self.folder, self.replicas = folder, replicas
        ports = free_ports(2 * brokers + replicas)
        self.ports, self.controller_ports = ports[:brokers], ports[2 * brokers :]
        self.sasl_ports = ports[brokers : 2 * brokers] if has_sasl else []
        self.address = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.processes = {}

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            stack.callback(self.kill)
            for number in range(1, len(self.ports) + 1):
                self.start(number)
            self.admin = admin_of(self.address)
            self.wait_for_all()
            stack.pop_all()
        return self

    def __exit__(self, *_):
        # A client that outlives its brokers keeps connecting.
        admin_of.cache_clear()
        del self.admin
        self.kill()

    def kill(self):
        for process in self.processes.values():
            process.kill()
            process.wait()

    def restart(self, number):
        """Stops a broker as an operator does, and waits until its replicas have caught up again."""
        self.processes[number].terminate()
        self.processes[number].wait(PATIENCE)
        self.start(number)
        self.wait_for_all()

    def wait_for_all(self):
        def is_whole():
            logs = self.folder.glob("*/log")
            assert all(process.poll() is None for process in self.processes.values()), [log.read_text() for log in logs]
            if not all(map(is_listening, self.ports)):
                return False
            metadata = self.admin.list_topics(timeout=PATIENCE)
            partitions = [partition for topic in metadata.topics.values() for partition in topic.partitions.values()]
            return len(metadata.brokers) == len(self.ports) and all(len(it.isrs) == len(it.replicas) for it in partitions)

        wait_until(is_whole, 0.2)

    def start(self, number):
        folder = self.folder / str(number)
        if not folder.exists():
            (folder / "data").mkdir(parents=True)
            # This is all that formatting writes for a fixed quorum, and saves the start of a further Java program.
            (folder / "data/meta.properties").write_text(f"version=1\ncluster.id={CLUSTER_ID}\nnode.id={number}\n")
        listener = f"PLAINTEXT://127.0.0.1:{self.ports[number - 1]}"
        if self.sasl_ports:
            listener += f",SASL://127.0.0.1:{self.sasl_ports[number - 1]}"
        controllers = {voter: f"127.0.0.1:{port}" for voter, port in enumerate(self.controller_ports, 1)}
        own = {
            "node.id": number,
            "process.roles": "broker,controller" if number in controllers else "broker",
            "listeners": f"{listener},CONTROLLER://{controllers[number]}" if number in controllers else listener,
            "advertised.listeners": listener,
            "controller.quorum.voters": ",".join(f"{voter}@{address}" for voter, address in controllers.items()),
            "log.dirs": folder / "data",
            "default.replication.factor": self.replicas,
            "offsets.topic.replication.factor": self.replicas,
            "transaction.state.log.replication.factor": self.replicas,
        }
        if self.sasl_ports:
            own |= SASL
        (folder / "settings").write_text(SETTINGS + "".join(f"{name}={value}\n" for name, value in own.items()))
        jars = max(Path(os.environ["GEOCLAIM_CACHE"]).glob("kafka-[0-9]*"))
        java = shutil.which("java", path=f"{os.environ.get('JAVA_HOME', '')}/bin:{os.environ['PATH']}")
        command = [java, *JVM, f"-Djava.io.tmpdir={folder}", "-cp", f"{jars}/*", "kafka.Kafka", "settings"]
        with (folder / "log").open("a") as log:
            self.processes[number] = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
