//! Record of a transaction, in the form that the client takes.

use std::borrow::Cow;

use rdkafka::{
    message::{Header, OwnedHeaders},
    producer::BaseRecord,
};

use crate::{envelope::record_bytes, limits, stream::OutgoingRecord};

/// Record to write in a transaction. It borrows its key, and can borrow its value.
#[derive(Debug)]
pub struct TransactionRecord<'a> {
    /// `None` for the topic of the writer.
    topic: Option<&'a str>,
    key: Option<&'a [u8]>,
    value: Option<Cow<'a, [u8]>>,
    headers: Option<OwnedHeaders>,
    bytes: usize,
}

impl<'a> TransactionRecord<'a> {
    /// Creates a record without headers.
    pub fn new(key: Option<&'a [u8]>, value: Option<Cow<'a, [u8]>>) -> Self {
        let value_bytes = value.as_deref().map_or(0, <[u8]>::len);
        Self {
            topic: None,
            key,
            value,
            headers: None,
            bytes: record_bytes(key.unwrap_or_default(), value_bytes, []),
        }
    }

    /// Sends the record to this topic.
    #[must_use]
    pub fn for_topic(mut self, topic: &'a str) -> Self {
        self.topic = Some(topic);
        self
    }

    /// Appends a copy of a header.
    pub fn add_header(&mut self, name: &str, value: Option<&[u8]>) {
        let headers = self.headers.take().unwrap_or_default();
        self.headers = Some(headers.insert(Header { key: name, value }));
        self.bytes += name.len() + value.map_or(0, <[u8]>::len) + limits::HEADER_FRAMING_BYTES;
    }

    /// Returns the size of the record in bytes, as the broker counts it.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the length of the key and the value together, in bytes.
    pub(super) fn content_bytes(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.as_deref().map_or(0, <[u8]>::len)
    }

    /// Returns the record for the client, and moves the headers into it. `number` is the place of
    /// the record in its transaction.
    pub(super) fn for_client<'b>(
        &'b mut self,
        topic: &'b str,
        number: usize,
    ) -> BaseRecord<'b, [u8], [u8], usize> {
        BaseRecord {
            key: self.key,
            payload: self.value.as_deref(),
            headers: self.headers.take(),
            ..BaseRecord::with_opaque_to(self.topic.unwrap_or(topic), number)
        }
    }
}

impl<'a> From<&'a OutgoingRecord> for TransactionRecord<'a> {
    fn from(outgoing: &'a OutgoingRecord) -> Self {
        let value = outgoing.value.as_deref().map(Cow::Borrowed);
        let mut record = Self::new(outgoing.key.as_deref(), value);
        for (name, value) in &outgoing.headers {
            record.add_header(name, value.as_deref());
        }
        record
    }
}
