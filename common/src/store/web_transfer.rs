//! Reads the answers for an input at a web address: wholly, or not at all.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
    time::Duration,
};

use flate2::write::MultiGzDecoder;
use reqwest::{Response, StatusCode, Version, header};
use url::Url;

use super::{
    Validators,
    asking::{encoding_of, header_of, time_of},
    web_input::{WebInput, WebQuestion, place_of},
};
use crate::{
    Fault, FaultKind,
    digest::{Digest, Digester},
    fault::{RetrySettings, pause},
    limits,
};

/// Maximum number of downloads of one file.
const DOWNLOADS: u32 = 4;

/// Age below which the time of a file does not show its next change, because that can fall into the same second.
const FRESH: Duration = Duration::from_secs(2);

/// A whole file that was downloaded.
#[derive(Debug)]
pub struct SavedFile {
    /// The address at the end of all redirects.
    pub url: Url,
    /// The header `Content-Disposition`.
    pub disposition: Option<String>,
    /// `None` if the server gives none that can be trusted.
    pub validators: Option<Validators>,
}

impl SavedFile {
    fn of(answer: &Response) -> Self {
        let text = |name| header_of(answer, name).map(str::to_owned);
        let now = time_of(answer.headers(), header::DATE);
        let modified = time_of(answer.headers(), header::LAST_MODIFIED);
        let age = now.zip(modified).map(|(now, then)| now.since(then));
        let etag = text(header::ETAG);
        // Many servers make the ETag from that time.
        let is_trusted = age.map_or(etag.is_some(), |age| age >= FRESH);
        Self {
            url: answer.url().clone(),
            disposition: text(header::CONTENT_DISPOSITION),
            validators: is_trusted.then(|| Validators {
                place: place_of(answer.url(), etag.is_some()),
                last_modified: text(header::LAST_MODIFIED),
                etag,
            }),
        }
    }
}

/// Returns whether the protocol shows where an answer ends. The client then fails if a part is missing.
fn has_end(answer: &Response) -> bool {
    let framing = header_of(answer, header::TRANSFER_ENCODING).unwrap_or_default();
    answer.content_length().is_some()
        || framing.to_lowercase().ends_with("chunked")
        || answer.version() >= Version::HTTP_2
}

/// Returns whether an answer with the status 304 is about the known file. Some servers also give it for an older one.
fn confirms(answer: &Response, known: &Validators) -> bool {
    let time = header_of(answer, header::LAST_MODIFIED);
    let has_time = time.is_some() && time == known.last_modified.as_deref();
    known.place == place_of(answer.url(), known.etag.is_some())
        && (known.etag.is_some() || has_time)
}

/// An answer in memory.
struct BoundedAnswer(Vec<u8>);

impl Write for BoundedAnswer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.0.len() + bytes.len()) as u64 > limits::BODY_BYTES {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl WebInput {
    /// Downloads the address into a file. Returns `None` if the server says that it still has the `known` one.
    ///
    /// # Errors
    /// [`FaultKind::Unavailable`] if a later attempt can succeed, as after answers that break off.
    pub async fn save(
        &self,
        path: &Path,
        mut known: Option<&Validators>,
    ) -> Result<Option<SavedFile>, Fault> {
        let unproven = "the server does not say how long the file is, and no two downloads are equal; try again later, or download and check the file yourself";
        let mut failure = self.fault(FaultKind::Unavailable, unproven);
        let mut digests = Vec::new();
        let mut unconfirmed = None;
        for attempt in 1..=DOWNLOADS {
            let question = WebQuestion {
                known,
                ..WebQuestion::default()
            };
            let answer = self.ask(self.address(), question).await?;
            let asked = known.take();
            if answer.status() == StatusCode::NOT_MODIFIED {
                if asked.is_some_and(|it| confirms(&answer, it)) {
                    return Ok(None);
                }
                unconfirmed = asked;
                continue;
            }
            let saved = SavedFile::of(&answer);
            // The head of this answer has the time that the one before has lacked.
            if unconfirmed.is_some() && unconfirmed.take() == saved.validators.as_ref() {
                return Ok(None);
            }
            let is_framed = has_end(&answer);
            let file = File::create(path).map_err(|error| self.unwritten(&error))?;
            match self.receive(answer, file).await {
                Ok(digest) if is_framed || digests.contains(&digest) => return Ok(Some(saved)),
                Ok(digest) => digests.push(digest),
                Err(fault) if fault.kind == FaultKind::Unavailable && !fault.is_full_disk() => {
                    failure = fault;
                    tokio::time::sleep(pause(attempt, &RetrySettings::default())).await;
                }
                Err(fault) => return Err(fault),
            }
        }
        Err(failure)
    }

    /// Returns the answer of an address on the same server. With a `form`, the request is a POST.
    ///
    /// # Errors
    /// [`FaultKind::Unavailable`] if a later attempt can succeed. The inner error is that of an answer that has begun.
    pub async fn read(
        &self,
        url: &Url,
        form: Option<&str>,
    ) -> Result<Result<Vec<u8>, Fault>, Fault> {
        let question = WebQuestion {
            form,
            known: None,
            accepts_gzip: true,
        };
        let answer = self.ask(url, question).await?;
        let mut bytes = BoundedAnswer(Vec::new());
        let received = self.receive(answer, &mut bytes).await;
        Ok(received.map(|_| bytes.0))
    }

    /// Writes an answer without its compression. Returns the digest of the bytes that have arrived.
    async fn receive(&self, answer: Response, mut to: impl Write) -> Result<Digest, Fault> {
        match &*encoding_of(&answer) {
            "identity" => self.copy(answer, &mut to).await,
            "gzip" | "x-gzip" => {
                let mut decoder = MultiGzDecoder::new(to);
                let digest = self.copy(answer, &mut decoder).await?;
                let finished = decoder.try_finish();
                finished.map_err(|error| self.unwritten(&error))?;
                Ok(digest)
            }
            // The readers of text undo this themselves.
            "zstd" => self.copy(answer, &mut to).await,
            other => Err(self.fault(
                FaultKind::Malformed,
                format_args!("its encoding {other:.20} is unknown; check the server"),
            )),
        }
    }

    async fn copy(&self, mut answer: Response, to: &mut impl Write) -> Result<Digest, Fault> {
        let url = answer.url().clone();
        let mut digester = Digester::default();
        while let Some(piece) = answer.chunk().await.map_err(|it| self.broken(&url, it))? {
            digester.update(&piece);
            to.write_all(&piece).map_err(|it| self.unwritten(&it))?;
        }
        Ok(digester.finish())
    }

    fn unwritten(&self, error: &io::Error) -> Fault {
        if error.kind() == io::ErrorKind::OutOfMemory {
            let cause = "an answer is too long for the memory; check the server";
            return self.fault(FaultKind::TooLarge, cause);
        }
        if error.raw_os_error().is_none() {
            let cause = format!("the compressed answer is damaged ({error}); try again later");
            return self.fault(FaultKind::Unavailable, cause);
        }
        let cause = format!("its temporary file cannot be written: {error}; make room for it");
        Fault::configuration(self.fault(FaultKind::Configuration, cause).detail)
            .about(crate::Setting::SpoolDirectory)
    }
}
