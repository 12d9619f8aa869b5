//! Receives the body of a request, into memory or into the spool.
//!
//! No caller waits here for a reservation that another one holds, so a slow one cannot starve the others. A small body is
//! received into memory while that budget lasts. Each other body goes into a file, and reserves space only for the bytes
//! that have come. It waits for memory in the feed, when it is whole.
//!
//! A compressed body is received in the same way, and then decoded twice: to learn its length, and into a reservation of that
//! length. So one that exceeds the limit takes neither memory nor the spool.

use std::io::{self, Read as _};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use geoclaim_common::{Budget, Fault, Spool, budget::Reservation, task::blocking};
use geoclaim_producer::{PublishSettings, publish::feed::FeedContent};
use http_body_util::BodyExt as _;
use hyper::{
    StatusCode,
    body::{Body as _, Incoming},
};

use super::refusal::RequestRefusal;

/// Space that a file reserves in the spool at a time, in bytes.
const FILE_STEP_BYTES: u64 = 256 << 10;

/// The `Content-Encoding` of a body.
#[derive(Clone, Copy, Debug)]
pub(super) enum BodyEncoding {
    Plain,
    Gzip,
}

/// Budgets for the bodies of all open requests.
#[derive(Clone)]
pub(super) struct BodyReceiver {
    memory: Budget,
    files: Budget,
    /// For the compressed files that are being decoded, whose pages are in memory meanwhile.
    decoding: Budget,
    spool: Spool,
    /// Most bytes of a body in memory.
    small_bytes: u64,
    max_bytes: u64,
}

/// Whole body of a request. It keeps its reservation while the feed has it, also if its caller has left.
struct ReceivedBody {
    bytes: Bytes,
    _reservations: Vec<Reservation>,
}

impl ReceivedBody {
    fn holding(bytes: Bytes, reserved: Vec<Reservation>) -> Bytes {
        Bytes::from_owner(Self {
            bytes,
            _reservations: reserved,
        })
    }
}

impl AsRef<[u8]> for ReceivedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Body that is being read, and may not exceed a limit.
struct LimitedBody<'a> {
    body: &'a mut Incoming,
    length: u64,
    max_bytes: u64,
}

impl BodyReceiver {
    pub(super) fn new(settings: &PublishSettings) -> Self {
        // As elsewhere, a single body may exceed the size of the spool.
        let largest_file = settings.body_bytes.saturating_add(FILE_STEP_BYTES);
        Self {
            memory: Budget::new(settings.in_flight_bytes / 4),
            files: Budget::new(settings.spool.max_bytes.max(largest_file)),
            decoding: Budget::new(settings.in_flight_bytes / 4),
            spool: settings.spool.clone(),
            small_bytes: settings.inline_limit_bytes as u64,
            max_bytes: settings.body_bytes,
        }
    }

    /// Receives and decodes a whole body. Refuses one that exceeds the limit, before or after decoding.
    pub(super) async fn receive(
        &self,
        body: &mut Incoming,
        encoding: BodyEncoding,
    ) -> Result<FeedContent, RequestRefusal> {
        let (compressed, reservation) = match (encoding, self.receive_as_sent(body).await?) {
            (BodyEncoding::Gzip, FeedContent::Body(bytes)) => (bytes, None),
            (BodyEncoding::Gzip, FeedContent::Spooled(bytes)) => {
                let reservation = self.decoding.take(bytes.len() as u64).await;
                (bytes, Some(reservation))
            }
            (_, content) => return Ok(content),
        };

        let receiver = self.clone();
        on_disk(move || {
            let _reservation = reservation;
            Ok(receiver.decode(&compressed))
        })
        .await?
    }

    /// Decodes gzip into memory or into a file, as if the result had been sent. Blocks.
    fn decode(&self, compressed: &[u8]) -> Result<FeedContent, RequestRefusal> {
        let damaged = |error| {
            RequestRefusal::bad_request(message!(
                "cannot decode the body as gzip: {error}; hint: send it whole, or leave out the header Content-Encoding"
            ))
        };
        let decoder = || MultiGzDecoder::new(compressed).take(self.max_bytes.saturating_add(1));
        let length = io::copy(&mut decoder(), &mut io::sink()).map_err(damaged)?;
        check_length(length, self.max_bytes)?;

        if length <= self.small_bytes
            && let Some(reservation) = self.memory.try_take(length)
        {
            let mut text = Vec::with_capacity(length as usize);
            decoder().read_to_end(&mut text).map_err(damaged)?;
            let bytes = ReceivedBody::holding(text.into(), vec![reservation]);
            return Ok(FeedContent::Body(bytes));
        }

        let reserved = self.reserve_in_spool(length.max(FILE_STEP_BYTES))?;
        let spooled = self.spool.begin().and_then(|mut file| {
            io::copy(&mut decoder(), &mut file)?;
            file.finish()
        });
        let bytes = spooled.map_err(|error| RequestRefusal::unavailable(error.to_string()))?;
        Ok(FeedContent::Spooled(ReceivedBody::holding(
            bytes,
            vec![reserved],
        )))
    }

    /// Does not wait, because bodies that waited with a part of their reservations could all wait for each other.
    fn reserve_in_spool(&self, bytes: u64) -> Result<Reservation, RequestRefusal> {
        self.files.try_take(bytes).ok_or_else(|| {
            RequestRefusal::unavailable(message!(
                "cannot receive the body: the spool is full; hint: repeat the request"
            ))
        })
    }

    /// Receives a whole body: into memory if it is small and fits the budget, and otherwise into a file.
    async fn receive_as_sent(&self, body: &mut Incoming) -> Result<FeedContent, RequestRefusal> {
        let declared = body.size_hint().exact();
        let mut body = LimitedBody {
            body,
            length: 0,
            max_bytes: self.max_bytes,
        };
        check_length(declared.unwrap_or_default(), self.max_bytes)?;

        let expected = declared.unwrap_or(self.small_bytes);
        let mut start = Vec::new();
        if expected <= self.small_bytes
            && let Some(reservation) = self.memory.try_take(expected)
        {
            // A body of undeclared length can outgrow its reservation, and then continues in a file.
            while body.length <= expected {
                let Some(piece) = body.next_piece().await? else {
                    let bytes = start.into_boxed_slice().into();
                    return Ok(FeedContent::Body(ReceivedBody::holding(
                        bytes,
                        vec![reservation],
                    )));
                };
                start.extend_from_slice(&piece);
            }
        }
        self.receive_into_file(start.into(), body).await
    }

    /// Writes the bytes so far, `start`, and the rest of a body into a file of the spool. Refuses
    /// the request if the spool is full.
    async fn receive_into_file(
        &self,
        start: Bytes,
        mut body: LimitedBody<'_>,
    ) -> Result<FeedContent, RequestRefusal> {
        let spool = self.spool.clone();
        let mut file = on_disk(move || spool.begin()).await?;
        let mut reserved = Vec::new();
        let mut next_piece = Some(start);
        while let Some(piece) = next_piece {
            while (reserved.len() as u64) < body.length.div_ceil(FILE_STEP_BYTES) {
                reserved.push(self.reserve_in_spool(FILE_STEP_BYTES)?);
            }
            file = on_disk(move || file.write(&piece).map(|()| file)).await?;
            next_piece = body.next_piece().await?;
        }

        let bytes = on_disk(|| file.finish()).await?;
        Ok(FeedContent::Spooled(ReceivedBody::holding(bytes, reserved)))
    }
}

impl LimitedBody<'_> {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, RequestRefusal> {
        let Some(frame) = self.body.frame().await else {
            return Ok(None);
        };
        let frame = frame.map_err(|error| {
            RequestRefusal::bad_request(message!(
                "cannot receive the body: {error}; hint: send it whole"
            ))
        })?;

        // The other kind of a frame has trailers.
        let piece = frame.into_data().unwrap_or_default();
        self.length += piece.len() as u64;
        check_length(self.length, self.max_bytes)?;
        Ok(Some(piece))
    }
}

fn check_length(length: u64, max_bytes: u64) -> Result<(), RequestRefusal> {
    if length <= max_bytes {
        return Ok(());
    }
    let detail = message!(
        "cannot receive the body: it has more than {max_bytes} bytes; hint: raise --max-body of the listener"
    );
    Err(RequestRefusal::new(StatusCode::PAYLOAD_TOO_LARGE, detail))
}

/// Uses the spool on a thread that may block, so that a slow disk delays no small body.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, RequestRefusal> {
    blocking(|| work().map_err(|error| Fault::unavailable(error.to_string())))
        .await
        .map_err(|fault| RequestRefusal::unavailable(fault.message))
}
