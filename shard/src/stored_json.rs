//! A small JSON file in the store that several members of a group read and write.

use std::marker::PhantomData;

use bytes::Bytes;
use geoclaim_common::{
    Fault, FaultKind,
    store::{self, Store},
};
use object_store::{Error, ObjectStore as _, PutMode, path::Path};
use serde::{Serialize, de::DeserializeOwned};

/// Maximum size of a file, in bytes.
pub(super) const FILE_BYTES: u64 = 256 << 20;

/// Number of conditional writes that must fail on an unchanged file before a plain one follows.
const CONDITIONAL_WRITES: u32 = 3;

/// What a read has found.
#[derive(Debug)]
pub(super) enum JsonContent<T> {
    Found(T),
    Missing,
    Damaged,
    /// Without the right to list, a bucket also refuses the request for a missing file.
    Refused(Fault),
}

/// The error is the refusal of a store that this client may only read.
pub(super) type WritePermission = Result<(), Fault>;

#[derive(Debug)]
pub(super) struct StoredJson<T> {
    store: Store,
    key: Path,
    content: PhantomData<T>,
}

impl<T: DeserializeOwned> JsonContent<T> {
    fn decode(text: Option<Bytes>) -> Self {
        match text {
            Some(text) => serde_json::from_slice(&text).map_or(Self::Damaged, Self::Found),
            None => Self::Missing,
        }
    }

    /// Returns `None` for a missing or damaged file, and a refusal as an error.
    pub(super) fn intact(self) -> Result<Option<T>, Fault> {
        match self {
            Self::Found(content) => Ok(Some(content)),
            Self::Missing | Self::Damaged => Ok(None),
            Self::Refused(fault) => Err(fault),
        }
    }
}

impl<T: Serialize + DeserializeOwned> StoredJson<T> {
    pub(super) fn new(store: &Store, key: Path) -> Self {
        Self {
            store: Store::clone(store),
            key,
            content: PhantomData,
        }
    }

    /// Reads the file. Only an outage is an error.
    pub(super) async fn read(&self) -> Result<JsonContent<T>, Fault> {
        match store::read(&self.store, &self.key, FILE_BYTES).await {
            Err(fault) if fault.kind != FaultKind::Unavailable => Ok(JsonContent::Refused(fault)),
            text => text.map(JsonContent::decode),
        }
    }

    /// Replaces the file with the result of `change`, which gets its intact content. If another
    /// writer comes in between, calls `change` again. It returns `None` to leave the file as it is.
    ///
    /// Stores without conditional writes say so in many ways, some of which look like a conflict or
    /// an outage. They get a read and a plain write, between which another write can be lost.
    pub(super) async fn update(
        &self,
        mut change: impl FnMut(Option<T>) -> Result<Option<T>, Fault>,
    ) -> Result<WritePermission, Fault> {
        let encode = |content: T| {
            serde_json::to_vec(&content).map_err(|error| {
                Fault::configuration(message!("cannot write {}: {error}", self.key))
            })
        };

        let mut last_read = None;
        let mut failures = 0;
        let attempt = |text: Option<Bytes>| {
            // If the content is that of the last attempt, no other writer has caused the conflict.
            let is_unchanged = last_read.replace(text.clone()).as_ref() == Some(&text);
            failures = if is_unchanged { failures + 1 } else { 0 };
            let content = change(JsonContent::decode(text).intact()?)?;
            if failures >= CONDITIONAL_WRITES {
                return Ok(None);
            }
            content.map(encode).transpose()
        };
        match store::update(&self.store, &self.key, FILE_BYTES, attempt).await {
            Ok(()) if failures < CONDITIONAL_WRITES => return Ok(Ok(())),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            _ => {}
        }

        // A file that this client cannot read counts as missing, but is never replaced.
        let (stored, mode) = match self.read().await?.intact() {
            Ok(stored) => (stored, PutMode::Overwrite),
            Err(_) => (None, PutMode::Create),
        };
        let Some(text) = change(stored)?.map(encode).transpose()? else {
            return Ok(Ok(()));
        };

        let outcome = self
            .store
            .put_opts(&self.key, text.into(), mode.into())
            .await;
        if let Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) = outcome {
            // If the file can be read now, another member has just created it. The caller retries.
            self.read().await?.intact()?;
            let detail = message!("cannot create {}: another member was first", self.key);
            return Err(Fault::unavailable(detail));
        }
        match outcome.map_err(Fault::from) {
            Err(fault) if fault.kind == FaultKind::Unavailable => Err(fault),
            outcome => Ok(outcome.map(drop)),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
