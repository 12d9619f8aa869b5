//! Fetch of a body from the store. The body is decoded and verified while it arrives.
//!
//! A second thread computes the digest of a large body during the transfer. If a large body arrives
//! slowly, the rest is fetched in parallel ranges. This helps if the store is far away, because a
//! single connection is then slow.

mod buffer;
mod chunks;
mod file;
mod patch;
mod rate;

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use object_store::{
    GetOptions, GetRange, GetResult, GetResultPayload, ObjectMeta, ObjectStore as _,
    ObjectStoreExt as _,
};
use tokio::sync::mpsc;

use crate::{
    Body, ClaimCheck, Fault, FaultKind,
    clock::Stopwatch,
    digest::Digester,
    limits,
    store::{
        Store,
        pace::{DownloadPace, SILENCE},
    },
};
use buffer::BodyBuffer;
pub use buffer::BodyDestination;
pub use chunks::{ChunkReader, ReducedBody, bytes_to_fetch};
pub use patch::{PATCH_SILENCE, apply_patch, fetch_patch};
use rate::TransferRate;

type ByteStream<'a> = BoxStream<'a, object_store::Result<Bytes>>;

/// Fetches and verifies a body, without retries. Returns `None` for [`BodyDestination::Nothing`].
///
/// The length of the stored object is checked before memory is allocated. An uncompressed object
/// must have the declared length. A compressed object must not be longer than the body. If it
/// is corrupt, a second fetch also hashes the stored bytes, to find whether the envelope is wrong.
///
/// # Errors
/// - The errors of the store, see [`crate::store::fault_of`].
/// - [`FaultKind::Truncated`], [`FaultKind::Lengthened`], [`FaultKind::Corrupt`] or
///   [`FaultKind::Mismatch`] if the stored object does not match the claim check.
/// - [`FaultKind::Unavailable`] if the transfer makes no progress, or if the body cannot be written to its file.
pub async fn fetch(
    store: &Store,
    claim: ClaimCheck,
    destination: BodyDestination<'_>,
) -> Result<Option<Body>, Fault> {
    match fetch_once(store, claim, destination, None).await {
        Err(fault) if fault.kind == FaultKind::Corrupt && claim.encoded.is_some() => {
            fetch_once(store, claim, destination, Some(Digester::default())).await
        }
        fetched => fetched,
    }
}

/// Makes one attempt to fetch and verify a body. Returns `None` if the destination keeps nothing.
/// `stored_digester` also hashes the compressed bytes, to tell a wrong envelope from a damaged
/// object.
async fn fetch_once(
    store: &Store,
    claim: ClaimCheck,
    destination: BodyDestination<'_>,
    stored_digester: Option<Digester>,
) -> Result<Option<Body>, Fault> {
    let pace = &DownloadPace::default();
    let key = &claim.key();
    let response = pace
        .watch(key, SILENCE, async { Ok(store.get(key).await?) })
        .await?;
    check_length(&response, claim)?;

    let mut buffer = BodyBuffer::new(claim, destination, stored_digester)?;
    let length = response.meta.size;
    let e_tag = response.meta.e_tag.clone();

    match response.payload {
        GetResultPayload::File(file, _) => {
            crate::task::spawn_blocking(move || buffer.read(file, claim))
                .await
                .unwrap_or_else(|error| Err(task_failed(&error)))
        }
        GetResultPayload::Stream(mut pieces) if length < limits::SPLIT_WORK_BYTES as u64 => {
            let receive = async {
                while let Some(piece) = pieces.next().await.transpose()? {
                    pace.add(&piece);
                    buffer.take(&piece)?;
                }
                buffer.finish()
            };
            pace.watch(key, SILENCE, receive).await
        }
        GetResultPayload::Stream(pieces) => {
            let transfer = Transfer {
                store,
                claim,
                length,
                e_tag,
                pace,
            };
            verify_while_receiving(buffer, async |sender: &mpsc::Sender<Bytes>| {
                pace.watch(key, SILENCE, transfer.send_pieces(pieces, sender))
                    .await
            })
            .await
        }
    }
}

/// Transfer of a large body over a network.
struct Transfer<'a> {
    store: &'a Store,
    claim: ClaimCheck,
    /// Length of the stored object, in bytes.
    length: u64,
    e_tag: Option<String>,
    pace: &'a DownloadPace,
}

impl Transfer<'_> {
    /// Sends the pieces of the body to `sender`. If they arrive slowly and much is left, fetches
    /// the rest in parallel ranges.
    async fn send_pieces(
        &self,
        mut pieces: ByteStream<'_>,
        sender: &mpsc::Sender<Bytes>,
    ) -> Result<(), Fault> {
        let mut received = 0;
        // Some stores send the first bytes slowly and the rest fast, so the first range does not
        // count.
        let mut measured = None;
        let mut rate = TransferRate::default();

        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            self.pace.add(&piece);
            received += piece.len() as u64;
            // The receiver has ended with a fault, which `verify_while_receiving` returns.
            if sender.send(piece).await.is_err() {
                return Ok(());
            }

            if received < limits::RANGE_BYTES {
                continue;
            }
            let (start, since) = measured.get_or_insert_with(|| (received, Stopwatch::start()));
            let is_much_left = received.saturating_add(limits::GET_IN_RANGES_BYTES) <= self.length;
            if is_much_left && rate.is_slow(received - *start, since.elapsed()) {
                drop(pieces);
                return self.send_ranges(received, sender).await;
            }
        }
        Ok(())
    }

    /// Fetches the object from `start` on in parallel ranges, and sends them in order.
    async fn send_ranges(&self, start: u64, sender: &mpsc::Sender<Bytes>) -> Result<(), Fault> {
        let starts = (start..self.length)
            .step_by(usize::try_from(limits::RANGE_BYTES).unwrap_or(usize::MAX));
        let gets = starts.map(|start| {
            let range = start..self.length.min(start + limits::RANGE_BYTES);
            get_range(
                self.store.clone(),
                self.claim,
                range,
                self.e_tag.clone(),
                self.pace,
            )
        });

        let mut ranges = std::pin::pin!(stream::iter(gets).buffered(limits::RANGES_AT_ONCE));
        while let Some(range) = ranges.next().await {
            let (bytes, _) = range?;
            // The receiver has ended with a fault, which `verify_while_receiving` returns.
            if sender.send(bytes).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}

/// Fetches one range. `e_tag` makes the request fail if the object was replaced since the start of
/// the transfer, because ranges of two objects must not be mixed.
async fn get_range(
    store: Store,
    claim: ClaimCheck,
    range: Range<u64>,
    e_tag: Option<String>,
    pace: &DownloadPace,
) -> Result<(Bytes, ObjectMeta), Fault> {
    let requested_bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
    let options = GetOptions {
        range: Some(GetRange::Bounded(range)),
        if_match: e_tag,
        ..GetOptions::default()
    };
    let response = store.get_opts(&claim.key(), options).await?;

    let meta = response.meta.clone();
    let returned_bytes = response.range.end - response.range.start;
    let capacity = requested_bytes.min(usize::try_from(returned_bytes).unwrap_or(usize::MAX));
    let mut pieces = response.into_stream();
    let mut bytes = Vec::with_capacity(capacity);
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        pace.add(&piece);
        if bytes.len() + piece.len() > requested_bytes {
            return Err(Fault::unavailable(message!(
                "cannot fetch {}: the store returned more bytes than requested",
                claim.key()
            )));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok((bytes.into(), meta))
}

/// Runs `send_pieces`, and verifies the pieces on another thread, so that the transfer does not wait
/// for the digest.
async fn verify_while_receiving(
    mut buffer: BodyBuffer,
    send_pieces: impl AsyncFnOnce(&mpsc::Sender<Bytes>) -> Result<(), Fault>,
) -> Result<Option<Body>, Fault> {
    let (sender, mut receiver) = mpsc::channel::<Bytes>(limits::PIECES_AHEAD);
    let digesting = crate::task::spawn_blocking(move || {
        while let Some(piece) = receiver.blocking_recv() {
            buffer.take(&piece)?;
        }
        Ok(buffer)
    });

    send_pieces(&sender).await?;
    drop(sender);
    let buffer = digesting
        .await
        .unwrap_or_else(|error| Err(task_failed(&error)))?;
    buffer.finish()
}

/// Checks the length of a stored object against the claim check, before its bytes are read.
fn check_length(result: &GetResult, claim: ClaimCheck) -> Result<(), Fault> {
    let actual = result.meta.size;
    let declared = claim.stored_length();
    // Another compression level or library version produces another length.
    let may_differ = claim.encoded.is_some() && actual <= claim.length;
    if actual == declared || may_differ {
        return Ok(());
    }

    let kind = if actual < declared {
        FaultKind::Truncated
    } else {
        FaultKind::Lengthened
    };
    let detail = message!(
        "cannot fetch {}: it has {actual} bytes, but {declared} were declared",
        claim.key()
    );
    Err(Fault::new(kind, detail))
}

fn task_failed(error: &impl std::fmt::Display) -> Fault {
    Fault::unavailable(message!("cannot read body: {error}"))
}
