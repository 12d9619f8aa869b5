//! A minimal Kafka client for the requests of the test helpers.
//!
//! Kafka's command-line tools take two seconds to start. A client library would make the helpers
//! depend on the code under test. The requests follow Apache Kafka's protocol guide, in the oldest
//! versions that Kafka 4.x supports.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const METADATA: Api = Api { key: 3, version: 1 };
const API_VERSIONS: Api = Api {
    key: 18,
    version: 0,
};
const CREATE_TOPICS: Api = Api {
    key: 19,
    version: 2,
};
const DELETE_TOPICS: Api = Api {
    key: 20,
    version: 1,
};
const LIST_GROUPS: Api = Api {
    key: 16,
    version: 0,
};
const DELETE_GROUPS: Api = Api {
    key: 42,
    version: 0,
};

const CORRELATION_ID: i32 = 7;
const REPLY_LIMIT_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(15);

/// Kind of a request, and its version.
#[derive(Clone, Copy)]
struct Api {
    key: i16,
    version: i16,
}

/// Returns whether the broker responds. It does so only when its start is complete.
pub(super) fn answers(broker: &str) -> bool {
    let reply = call(broker, API_VERSIONS, &[], Duration::from_secs(1));
    reply
        .and_then(|reply| ReplyReader(&reply).i16())
        .is_ok_and(|error| error == 0)
}

/// Creates a topic.
pub(super) fn create_topic(
    broker: &str,
    name: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> io::Result<()> {
    let mut body = Vec::new();
    put_length(&mut body, 1);
    put_string(&mut body, name);
    body.extend(partitions.to_be_bytes());
    body.extend(replicas.to_be_bytes());
    put_length(&mut body, 0); // no manual replica assignment
    put_length(&mut body, configs.len());
    for (key, value) in configs {
        put_string(&mut body, key);
        put_string(&mut body, value);
    }
    body.extend(10_000_i32.to_be_bytes()); // timeout on the broker, in milliseconds
    body.push(0); // validate_only = false
    let reply = call(broker, CREATE_TOPICS, &body, TIMEOUT)?;
    let mut reply = ReplyReader(&reply);
    let _throttle_ms = reply.i32()?;
    let _topics = reply.i32()?;
    let _name = reply.string()?;
    match (reply.i16()?, reply.string()?) {
        (0, _) => Ok(()),
        (code, text) => Err(io::Error::other(format!(
            "cannot create topic {name}: error {code} {text}"
        ))),
    }
}

/// Returns the number of partitions with a leader, or 0 if the broker does not know the topic yet.
pub(super) fn partitions_with_leader(broker: &str, topic: &str) -> io::Result<usize> {
    Ok(topics(broker, Some(topic))?.values().sum())
}

/// Returns that number for one topic, or for all that are not internal.
pub(super) fn topics(broker: &str, only: Option<&str>) -> io::Result<BTreeMap<String, usize>> {
    let mut body = Vec::new();
    match only {
        Some(topic) => put_strings(&mut body, &[topic.to_owned()]),
        None => body.extend((-1_i32).to_be_bytes()),
    }
    let reply = call(broker, METADATA, &body, TIMEOUT)?;
    let mut reply = ReplyReader(&reply);
    for _broker in 0..reply.i32()? {
        let _id = reply.i32()?;
        let _host = reply.string()?;
        let _port = reply.i32()?;
        let _rack = reply.string()?;
    }
    let _controller = reply.i32()?;
    let mut topics = BTreeMap::new();
    for _topic in 0..reply.i32()? {
        let error = reply.i16()?;
        let name = reply.string()?;
        let is_internal = reply.take(1)? != [0];
        let mut led = 0;
        for _partition in 0..reply.i32()? {
            let partition_error = reply.i16()?;
            let _index = reply.i32()?;
            let leader = reply.i32()?;
            for _list in ["replicas", "in sync"] {
                let nodes = usize::try_from(reply.i32()?).unwrap_or_default();
                reply.take(4 * nodes)?;
            }
            led += usize::from(error == 0 && partition_error == 0 && leader >= 0);
        }
        if !is_internal {
            topics.insert(name, led);
        }
    }
    Ok(topics)
}

pub(super) fn delete_topics(broker: &str, topics: &[String]) -> io::Result<()> {
    let mut body = Vec::new();
    put_strings(&mut body, topics);
    body.extend(10_000_i32.to_be_bytes()); // timeout on the broker, in milliseconds
    check_deletions(&call(broker, DELETE_TOPICS, &body, TIMEOUT)?)
}

pub(super) fn groups(broker: &str) -> io::Result<Vec<String>> {
    let reply = call(broker, LIST_GROUPS, &[], TIMEOUT)?;
    let mut reply = ReplyReader(&reply);
    if reply.i16()? != 0 {
        return Err(io::Error::other("cannot list the groups"));
    }
    let mut groups = Vec::new();
    for _group in 0..reply.i32()? {
        groups.push(reply.string()?);
        let _protocol = reply.string()?;
    }
    Ok(groups)
}

/// Deletes groups with their offsets.
pub(super) fn delete_groups(broker: &str, groups: &[String]) -> io::Result<()> {
    let mut body = Vec::new();
    put_strings(&mut body, groups);
    check_deletions(&call(broker, DELETE_GROUPS, &body, TIMEOUT)?)
}

fn check_deletions(reply: &[u8]) -> io::Result<()> {
    let mut reply = ReplyReader(reply);
    let _throttle_ms = reply.i32()?;
    for _deletion in 0..reply.i32()? {
        let name = reply.string()?;
        let code = reply.i16()?;
        if code != 0 {
            return Err(io::Error::other(format!(
                "cannot delete {name}: error {code}"
            )));
        }
    }
    Ok(())
}

/// Sends a request on a new connection and returns the response without its header.
fn call(broker: &str, api: Api, body: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let mut request = Vec::new();
    request.extend(api.key.to_be_bytes());
    request.extend(api.version.to_be_bytes());
    request.extend(CORRELATION_ID.to_be_bytes());
    put_string(&mut request, "geoclaim-tests");
    request.extend(body);
    let mut framed = Vec::new();
    put_length(&mut framed, request.len());
    framed.extend(request);

    let mut connection = TcpStream::connect(broker)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    connection.write_all(&framed)?;
    let mut header = [0; 8];
    connection.read_exact(&mut header)?;
    let mut header = ReplyReader(&header);
    let length = usize::try_from(header.i32()?).unwrap_or_default();
    if header.i32()? != CORRELATION_ID || !(4..REPLY_LIMIT_BYTES).contains(&length) {
        return Err(malformed());
    }
    let mut reply = vec![0; length - 4];
    connection.read_exact(&mut reply)?;
    Ok(reply)
}

fn put_length(to: &mut Vec<u8>, length: usize) {
    to.extend(i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes());
}

fn put_string(to: &mut Vec<u8>, text: &str) {
    to.extend(i16::try_from(text.len()).unwrap_or(i16::MAX).to_be_bytes());
    to.extend(text.as_bytes());
}

fn put_strings(to: &mut Vec<u8>, texts: &[String]) {
    put_length(to, texts.len());
    for text in texts {
        put_string(to, text);
    }
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "malformed response from the broker",
    )
}

/// Reads the big-endian fields of a response, in order.
struct ReplyReader<'a>(&'a [u8]);

impl<'a> ReplyReader<'a> {
    fn take(&mut self, count: usize) -> io::Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or_else(malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| malformed())
    }

    fn i16(&mut self) -> io::Result<i16> {
        self.array().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> io::Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads a string. Returns an empty one for a null string, whose length is −1.
    fn string(&mut self) -> io::Result<String> {
        let length = usize::try_from(self.i16()?).unwrap_or_default();
        Ok(String::from_utf8_lossy(self.take(length)?).into_owned())
    }
}
