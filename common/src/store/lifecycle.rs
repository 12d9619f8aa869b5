//! What a bucket reports about its own deletions and its incomplete uploads.

use std::time::Duration;

use crate::{Message, Timestamp};

/// Rule by which a bucket deletes bodies automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lifecycle {
    /// Bodies are never deleted automatically.
    Never,
    /// Bodies are deleted, or moved to an archive that cannot be read at once, at this age.
    After(Duration),
    /// A rule deletes objects that a sweep needs, for this reason.
    Wrong(Message),
    /// The rule is unknown, for this reason.
    Unknown(String),
}

/// Multipart upload that was started but neither completed nor aborted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// Key of the object in the bucket, including the prefix of the store.
    pub key: String,
    /// Id of the upload.
    pub id: String,
    /// Start time, if the bucket reports it.
    pub begun: Option<Timestamp>,
}
