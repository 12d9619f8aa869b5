//! A loopback proxy that lets one broker of Apache Kafka answer as Redpanda, Amazon MSK or an
//! earlier broker would.
//!
//! It imitates only the differences that [`BrokerDisguise`] lists, as their sources and manuals
//! describe them.

use std::{
    collections::HashMap,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use crate::proxy::{relay, serve_each};

const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
const JOIN_GROUP: i16 = 11;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const DESCRIBE_CONFIGS: i16 = 32;
const SASL_AUTHENTICATE: i16 = 36;

/// Codes of the errors `NOT_LEADER_OR_FOLLOWER` and `UNKNOWN_TOPIC_OR_PARTITION`.
const FORMER_LEADER: [i16; 2] = [6, 3];

/// Broker that the proxy imitates.
#[derive(Clone, Copy)]
pub enum BrokerDisguise {
    /// The id of the cluster begins with `redpanda.`, and topics have no `min.insync.replicas`. The
    /// first request for offsets on each connection reaches a former leader.
    Redpanda,
    /// Demands SASL with `OAUTHBEARER`. The function returns whether a token is valid.
    Msk(fn(&str) -> bool),
    /// Offers no requests with ids of topics until [`KafkaProxy::upgrade`], as Kafka before 2.8 and
    /// Redpanda before 25.2.
    BeforeTopicIds,
    /// Topics have other ids. Each pair has the id at the broker, and the id that clients see.
    TopicIds(&'static [[u128; 2]]),
}

/// A proxy that listens until the process ends. The broker's answers name it as the only broker.
#[derive(Clone)]
pub struct KafkaProxy {
    /// Ports of the proxy and of the broker.
    ports: (u16, u16),
    disguise: BrokerDisguise,
    refusals: Arc<AtomicUsize>,
    joins: Arc<AtomicUsize>,
    is_upgraded: Arc<AtomicBool>,
}

impl KafkaProxy {
    /// Starts a proxy for the broker at `127.0.0.1:PORT`.
    ///
    /// # Errors
    /// If no port is free.
    pub fn before(broker: &str, disguise: BrokerDisguise) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let port = broker.rsplit(':').next().unwrap_or_default().parse();
        let proxy = Self {
            ports: (
                listener.local_addr()?.port(),
                port.map_err(io::Error::other)?,
            ),
            disguise,
            refusals: Arc::default(),
            joins: Arc::default(),
            is_upgraded: Arc::default(),
        };
        let serving = proxy.clone();
        serve_each(listener, move |client| serving.serve(client));
        Ok(proxy)
    }

    /// Returns the address for clients.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.0)
    }

    /// Returns the number of requests that the proxy has answered as a former leader.
    pub fn refusals(&self) -> usize {
        self.refusals.load(Ordering::SeqCst)
    }

    /// Returns the number of requests to join a group that the broker has got.
    pub fn joins(&self) -> usize {
        self.joins.load(Ordering::SeqCst)
    }

    /// Offers all requests from now on. As after a restart of the broker, the next request on an
    /// earlier connection closes it.
    pub fn upgrade(&self) {
        self.is_upgraded.store(true, Ordering::SeqCst);
    }

    fn is_before_topic_ids(&self) -> bool {
        matches!(self.disguise, BrokerDisguise::BeforeTopicIds)
            && !self.is_upgraded.load(Ordering::SeqCst)
    }

    fn topic_ids(&self) -> impl Iterator<Item = [[u8; 16]; 2]> {
        let pairs = match self.disguise {
            BrokerDisguise::TopicIds(pairs) => pairs,
            _ => &[],
        };
        pairs.iter().map(|pair| pair.map(u128::to_be_bytes))
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let broker = &TcpStream::connect(("127.0.0.1", self.ports.1))?;
        client.set_nodelay(true)?;
        broker.set_nodelay(true)?;
        // Kind and version of each request, by its correlation id.
        let asked = &Mutex::new(HashMap::new());
        relay(
            [client, broker],
            || self.pass_requests(client, broker, asked),
            || self.pass_answers(broker, client, asked),
        )
    }

    fn pass_requests(
        &self,
        client: &TcpStream,
        broker: &TcpStream,
        asked: &Mutex<HashMap<Vec<u8>, (i16, i16)>>,
    ) -> io::Result<()> {
        let (mut is_known, was_old) = (false, self.is_before_topic_ids());
        loop {
            let mut request = receive(client)?;
            if was_old != self.is_before_topic_ids() {
                return Ok(());
            }
            for [real, shown] in self.topic_ids() {
                replace(&mut request, &shown, &real);
            }
            let number = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
            let (kind, version, id) = (number(0), number(2), &request[4..8]);
            match (self.disguise, kind) {
                (BrokerDisguise::Msk(_), SASL_HANDSHAKE) => {
                    send(client, &[id, b"\0\0\0\0\0\x01\0\x0bOAUTHBEARER"].concat())?;
                }
                (BrokerDisguise::Msk(is_valid), SASL_AUTHENTICATE) => {
                    let text = String::from_utf8_lossy(&request);
                    let token = text.split("auth=Bearer ").nth(1).unwrap_or_default();
                    is_known = is_valid(token.trim_end_matches('\x01'));
                    let error: &[u8] = match is_known {
                        true => b"\0\0\xff\xff",
                        false => b"\0\x3a\0\x0dAccess denied",
                    };
                    // No data, and from version 1 on no lifetime of the session.
                    let rest = vec![0; if version == 0 { 4 } else { 12 }];
                    send(client, &[id, error, &rest].concat())?;
                }
                (BrokerDisguise::Msk(_), _) if !is_known && kind != API_VERSIONS => return Ok(()),
                _ => {
                    asked.lock().unwrap().insert(id.to_vec(), (kind, version));
                    send(broker, &request)?;
                    self.joins
                        .fetch_add(usize::from(kind == JOIN_GROUP), Ordering::SeqCst);
                }
            }
        }
    }

    fn pass_answers(
        &self,
        broker: &TcpStream,
        client: &TcpStream,
        asked: &Mutex<HashMap<Vec<u8>, (i16, i16)>>,
    ) -> io::Result<()> {
        let address = |port: u16| [&b"127.0.0.1\0\0"[..], &port.to_be_bytes()].concat();
        let is_redpanda = matches!(self.disguise, BrokerDisguise::Redpanda);
        let mut is_leader = !is_redpanda;
        loop {
            let mut answer = receive(broker)?;
            for [real, shown] in self.topic_ids() {
                replace(&mut answer, &real, &shown);
            }
            let (kind, version) = asked
                .lock()
                .unwrap()
                .remove(&answer[..4])
                .unwrap_or((-1, 0));
            if matches!(kind, METADATA | FIND_COORDINATOR) {
                replace(&mut answer, &address(self.ports.1), &address(self.ports.0));
            }
            match kind {
                // After the error and the length, each request has its kind, its lowest and highest
                // version, and no tags.
                API_VERSIONS if self.is_before_topic_ids() && version >= 3 => {
                    for offer in answer[7..].as_chunks_mut::<7>().0 {
                        match i16::from_be_bytes([offer[0], offer[1]]) {
                            FETCH => offer[5] = 12,
                            METADATA => {
                                offer[5] = 9;
                                break;
                            }
                            _ => {}
                        }
                    }
                }
                // The start of the id that the brokers of the tests have.
                METADATA if is_redpanda => replace(&mut answer, b"Z2VvY2xha", b"redpanda."),
                DESCRIBE_CONFIGS if is_redpanda => {
                    replace(&mut answer, b"min.insync", b"not.insync")
                }
                // The error of the first partition follows the name of the topic, whose length + 1 is
                // at byte 10, the number of partitions, and the id of the partition.
                LIST_OFFSETS if !is_leader && version >= 6 => {
                    let at = 10 + usize::from(answer[10]) + 5;
                    let code = FORMER_LEADER[self.refusals.fetch_add(1, Ordering::SeqCst) % 2];
                    answer[at..at + 2].copy_from_slice(&code.to_be_bytes());
                    is_leader = true;
                }
                _ => {}
            }
            send(client, &answer)?;
        }
    }
}

/// Reads a request or an answer, without its length.
fn receive(mut from: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    // The start of a TLS handshake gives a greater length.
    let length = u32::from_be_bytes(length) as usize;
    if length > 100 << 20 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; length];
    from.read_exact(&mut frame)?;
    Ok(frame)
}

fn send(mut to: &TcpStream, frame: &[u8]) -> io::Result<()> {
    to.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
}

/// Replaces bytes by others of the same length.
fn replace(frame: &mut [u8], old: &[u8], new: &[u8]) {
    for at in 0..frame.len() {
        if frame[at..].starts_with(old) {
            frame[at..at + old.len()].copy_from_slice(new);
        }
    }
}
