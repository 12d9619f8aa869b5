//! What a sink needs to know about its consumer.

// Each sink uses another part of the context, and not every sink is compiled in.
#![cfg_attr(
    not(all(
        feature = "gpkg",
        feature = "kafka",
        feature = "objects",
        feature = "postgis"
    )),
    allow(dead_code)
)]

use std::sync::Arc;

use geoclaim_common::{Spool, limits};

use crate::notice::NoticeList;

/// What a sink needs to know about its consumer.
pub(crate) struct SinkContext<'a> {
    /// Name of the consumer in the ledger.
    pub(crate) consumer: &'a str,
    /// URL of the store of the bodies.
    pub(crate) store: &'a str,
    /// Size of the largest body that is clipped in memory.
    pub(crate) clip_bytes: u64,
    /// Temporary files of large geometries.
    pub(crate) spool: Spool,
    /// Whether the job is that of one table among several, which share their connections to the sink.
    pub(crate) is_shared: bool,
    /// Topic that the consumer reads, and its consumer group.
    #[cfg(feature = "kafka")]
    pub(crate) input: Option<(&'a geoclaim_common::kafka::KafkaTopic, &'a str)>,
    /// Connection of that consumer.
    #[cfg(feature = "kafka")]
    pub(crate) connection: Option<&'a crate::Connection>,
    pub(crate) notices: NoticeList,
}

impl<'a> SinkContext<'a> {
    /// Returns a context with defaults, which drops notices.
    pub(crate) fn quiet(consumer: &'a str) -> Self {
        Self {
            consumer,
            store: "",
            clip_bytes: limits::CONSUME_IN_FLIGHT_BYTES / 2,
            spool: Spool::default(),
            is_shared: false,
            #[cfg(feature = "kafka")]
            input: None,
            #[cfg(feature = "kafka")]
            connection: None,
            notices: NoticeList::new(Arc::new(|_| {})),
        }
    }
}
