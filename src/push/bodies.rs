//! Compresses and stores the large bodies of a release, several at the same time.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, envelope::Content, store::Store};
use geoclaim_producer::{
    publish::table::TableReader,
    put::{PutOutcome, Putter},
};
use object_store::ObjectStoreExt as _;
use tokio::task::JoinSet;

use super::input::Input;
use crate::{
    state::{FeatureRow, Worker},
    topics::blocking,
};

/// Bodies on their way to the store. Each has a `T` of the caller with it.
pub(super) struct BodyUploads<T> {
    pub(super) reader: Arc<TableReader>,
    pub(super) putter: Arc<Putter>,
    /// The store, if bodies that it has are written again. One of the right size can still be damaged.
    pub(super) overwritten: Option<Store>,
    pub(super) running: JoinSet<Result<(FeatureRow, T, u64), Fault>>,
    /// Bytes that the finished ones have written.
    pub(super) bytes: u64,
}

impl<T: Send + 'static> BodyUploads<T> {
    /// Starts to store the body of a row. Returns the row at once if the input has none for it.
    pub(super) fn start(
        &mut self,
        mut row: FeatureRow,
        tag: T,
        input: &Input,
        worker: &Worker,
    ) -> Result<Option<FeatureRow>, Fault> {
        let Some(start) = std::mem::take(&mut row.entry.position.offset)
            .unsigned_abs()
            .checked_sub(1)
        else {
            return Ok(Some(row));
        };
        let mut envelope = Envelope::decode(&row.envelope)?;
        let Content::Claim(claim) = envelope.content else {
            return Ok(Some(row));
        };
        let (text, reader) = (
            input.body(start, claim.length, worker)?,
            Arc::clone(&self.reader),
        );
        let compress = move || {
            let body = reader.body_to_store(&mut envelope, text)?;
            row.envelope = envelope.encode().into();
            Ok((row, body))
        };
        let (putter, overwritten) = (Arc::clone(&self.putter), self.overwritten.clone());
        worker.start(&mut self.running, async move {
            let (row, body) = blocking(compress).await?;
            if putter.put(&body).await?.put == PutOutcome::Present {
                let Some(store) = overwritten else {
                    return Ok((row, tag, 0));
                };
                store
                    .put(&body.claim().key(), body.stored().clone().into())
                    .await?;
            }
            Ok((row, tag, body.claim().stored_length()))
        });
        Ok(None)
    }

    /// Waits for any upload if more than `most` are running. Returns its row with the final envelope.
    pub(super) fn take(
        &mut self,
        most: usize,
        worker: &Worker,
    ) -> Result<Option<(FeatureRow, T)>, Fault> {
        if self.running.len() <= most {
            return Ok(None);
        }
        let ended = worker.wait(async {
            let ended = self.running.join_next().await.transpose();
            ended
                .map_err(|error| Fault::unavailable(error.to_string()))?
                .transpose()
        })?;
        Ok(ended.map(|(row, tag, bytes)| {
            self.bytes += bytes;
            (row, tag)
        }))
    }
}
