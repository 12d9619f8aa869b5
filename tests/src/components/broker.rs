//! A broker's configuration files and command line.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use super::ports;

/// Id of the cluster: sixteen bytes in base64url, Kafka's format.
const CLUSTER_ID: &str = "Z2VvY2xhaW0tdGVzdHMtMQ";

/// JVM options for a fast start and little memory. They also keep all files in the broker's folder.
const JVM: [&str; 5] = [
    "-Xms64m",
    "-Xmx512m",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-Djava.awt.headless=true",
];

/// JVM option that leaves out the optimising compiler, which pays off only after some minutes.
pub(super) const QUICK_COMPILER: &str = "-XX:TieredStopAtLevel=1";

/// Setting for a broker that a test stops. The controller accepts the broker again only after this
/// timeout.
pub(super) const QUICK_RETURN: (&str, &str) = ("broker.session.timeout.ms", "2000");

/// Setting for a broker that runs as long as the tests: Kafka's default, which costs less when idle.
pub(super) const RARE_HEARTBEATS: (&str, &str) = ("broker.heartbeat.interval.ms", "2000");

/// Broker settings for tests: small internal topics and short timeouts.
///
/// `broker.session.timeout.ms` is 60 s instead of 9 s. On a busy machine, a broker can miss its
/// heartbeats for seconds, and the controller would take it out of service.
///
/// Without `metadata.max.idle.interval.ms=0`, an idle controller writes two empty records a second.
const SETTINGS: &str = "\
process.roles=broker,controller
controller.listener.names=CONTROLLER
auto.create.topics.enable=false
num.partitions=4
offsets.topic.num.partitions=4
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=4
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=1000
broker.session.timeout.ms=60000
broker.heartbeat.interval.ms=500
log.cleaner.dedupe.buffer.size=8388608
metadata.max.idle.interval.ms=0
";

const LOGGING: &str = "\
rootLogger.level=warn
rootLogger.appenderRef.out.ref=out
appender.out.type=Console
appender.out.name=out
appender.out.layout.type=PatternLayout
appender.out.layout.pattern=%d %p %c{1}: %m%n
";

/// Additional listener of a broker.
#[derive(Clone, Debug)]
pub struct Listener {
    /// Name, in capital letters.
    pub name: &'static str,
    /// Security protocol, such as `SASL_SSL`.
    pub protocol: &'static str,
    /// Port on loopback.
    pub port: u16,
}

/// Ports of a broker, and the brokers that elect the controller.
#[derive(Clone, Debug)]
pub(super) struct BrokerPlace {
    id: usize,
    client_port: u16,
    controller_port: u16,
    voters: String,
    /// Listeners beside the one without security.
    pub(super) more: Vec<Listener>,
}

impl BrokerPlace {
    /// Returns places with free ports for a cluster of `count` brokers.
    pub(super) fn for_cluster(count: usize) -> io::Result<Vec<Self>> {
        let ports = ports::free(2 * count)?;
        let pairs = || ports.as_chunks::<2>().0.iter().zip(1..);
        let voters: Vec<String> = pairs()
            .map(|(pair, id)| format!("{id}@127.0.0.1:{}", pair[1]))
            .collect();
        let place = |(pair, id): (&[u16; 2], usize)| Self {
            id,
            client_port: pair[0],
            controller_port: pair[1],
            voters: voters.join(","),
            more: Vec::new(),
        };
        Ok(pairs().map(place).collect())
    }

    /// Returns the address for clients.
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }
}

/// Writes the configuration files of the broker and its log.
pub(super) fn write_settings(
    folder: &Path,
    place: &BrokerPlace,
    settings: &[(&str, &str)],
) -> io::Result<()> {
    let broker = place.client_port;
    let controller = place.controller_port;
    let mut text = SETTINGS.to_owned();
    text += &format!("node.id={}\n", place.id);
    let mut listeners = format!("PLAINTEXT://127.0.0.1:{broker}");
    let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
    for Listener {
        name,
        protocol,
        port,
    } in &place.more
    {
        listeners += &format!(",{name}://127.0.0.1:{port}");
        protocols += &format!(",{name}:{protocol}");
    }
    text += &format!("listeners={listeners},CONTROLLER://127.0.0.1:{controller}\n");
    text += &format!("advertised.listeners={listeners}\n");
    text += &format!("listener.security.protocol.map={protocols}\n");
    text += &format!("controller.quorum.voters={}\n", place.voters);
    text += &format!("log.dirs={}\n", folder.join("data").display());
    for (key, value) in settings {
        text += &format!("{key}={value}\n"); // the last line of a key takes effect
    }
    fs::write(folder.join("server.properties"), text)?;
    fs::write(folder.join("log4j2.properties"), LOGGING)
}

/// Writes what Kafka's tool for formatting would, which takes half as long as the broker's start.
/// `tests/setup` has left the tool's first metadata, with the features of this version, in `jars`.
pub(super) fn format_storage(folder: &Path, place: &BrokerPlace, jars: &Path) -> io::Result<()> {
    let metadata = folder.join("data/__cluster_metadata-0");
    fs::create_dir_all(&metadata)?;
    let checkpoint = metadata.join("00000000000000000000-0000000000.checkpoint");
    fs::copy(jars.join("first.checkpoint"), checkpoint)?;
    let identity = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={}\n", place.id);
    fs::write(folder.join("data/meta.properties"), identity)
}

/// Returns a Java command with the jars on its class path. The caller adds the class to run.
///
/// Temporary files stay in `folder`.
pub(super) fn java_command(java: &Path, jars: &Path, folder: &Path) -> Command {
    let mut command = Command::new(java);
    command.args(JVM).current_dir(folder);
    command.arg(format!("-Djava.io.tmpdir={}", folder.display()));
    command.arg(format!(
        "-Dlog4j2.configurationFile={}",
        folder.join("log4j2.properties").display()
    ));
    command.arg("-cp").arg(jars.join("*"));
    command
}
