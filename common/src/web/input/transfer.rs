//! Reads the body of a response for an input: completely, or not at all.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
    time::Duration,
};

use flate2::write::MultiGzDecoder;
use reqwest::{
    Response, StatusCode, Version,
    header::{self, HeaderMap},
};
use url::Url;

use super::{
    request::{InputRequestOptions, RedirectChain, WebInput, place_of},
    retries::{STALL, real_timeout},
    setback::{Setback, WebFailure},
};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    digest::{Digest, Digester},
    web::{
        response::{encoding_of, header_of, time_of},
        validators::Validators,
    },
};

/// Number of bytes that count as progress. A server that sends fewer could hold a job for years.
const PROGRESS_BYTES: u64 = 1 << 10;

/// Maximum number of downloads of one file.
const DOWNLOADS: u32 = 4;

/// Age below which `Last-Modified` cannot show the next change of a file, because that change can
/// fall into the same second.
const FRESH: Duration = Duration::from_secs(2);

/// A whole file that was downloaded.
#[derive(Debug)]
pub struct SavedFile {
    /// The URL at the end of all redirects.
    pub url: Url,
    /// The header `Content-Disposition`.
    pub disposition: Option<String>,
    /// `None` if the server gives none that can be trusted.
    pub validators: Option<Validators>,
    headers: HeaderMap,
}

impl SavedFile {
    /// Returns the values of a header, joined by commas.
    pub fn header(&self, name: &str) -> Option<String> {
        let values: Vec<_> = self
            .headers
            .get_all(name)
            .iter()
            .map(|value| String::from_utf8_lossy(value.as_bytes()))
            .collect();
        (!values.is_empty()).then(|| values.join(", "))
    }

    /// Takes the metadata of a file from its response. Keeps no validators for a file that has just
    /// changed, because a further change in the same second would not alter them.
    fn of(response: &Response) -> Self {
        let header_text = |name| header_of(response, name).map(str::to_owned);
        let now = time_of(response.headers(), header::DATE);
        let modified = time_of(response.headers(), header::LAST_MODIFIED);
        let age = now.zip(modified).map(|(now, modified)| now.since(modified));
        let etag = header_text(header::ETAG);
        // Many servers make the ETag from the modification time, so it is no better.
        let is_trusted = age.map_or(etag.is_some(), |age| age >= FRESH);

        Self {
            url: response.url().clone(),
            headers: response.headers().clone(),
            disposition: header_text(header::CONTENT_DISPOSITION),
            validators: is_trusted.then(|| Validators {
                place: place_of(response.url(), etag.is_some()),
                last_modified: header_text(header::LAST_MODIFIED),
                etag,
            }),
        }
    }
}

/// Returns whether the protocol shows where a response ends. The client then fails if a part is missing.
fn has_end(response: &Response) -> bool {
    let framing = header_of(response, header::TRANSFER_ENCODING).unwrap_or_default();
    response.content_length().is_some()
        || framing.to_lowercase().ends_with("chunked")
        || response.version() >= Version::HTTP_2
}

/// Returns whether a response with the status 304 is about the known file. Some servers also give it for an older one.
fn confirms(response: &Response, known: &Validators) -> bool {
    let time = header_of(response, header::LAST_MODIFIED);
    let has_time = time.is_some() && time == known.last_modified.as_deref();
    known.place == place_of(response.url(), known.etag.is_some())
        && (known.etag.is_some() || has_time)
}

/// Writer for the body of a response. It counts the bytes after decompression.
struct CountingWriter<'a, W> {
    input: &'a WebInput,
    destination: W,
    /// Number of bytes that it still takes.
    remaining_bytes: u64,
}

impl<W: Write> Write for CountingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(bytes.len() as u64)
            .ok_or(io::ErrorKind::OutOfMemory)?;
        self.input
            .count_bytes(bytes.len())
            .map_err(io::Error::other)?;
        self.destination.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.destination.flush()
    }
}

impl WebInput {
    /// Downloads the URL into a file. Returns `None` if the server says that it still has the `known` one.
    ///
    /// # Errors
    /// [`FaultKind::Unavailable`] if a later attempt can succeed, as after responses that break off.
    pub async fn save(
        &self,
        path: &Path,
        mut known: Option<&Validators>,
    ) -> Result<Option<SavedFile>, Fault> {
        let unproven = message!(
            "the server does not say how long the file is, and no two downloads are equal; hint: try again later, or download and check the file yourself"
        );
        let mut last_fault = self.fault(FaultKind::Unavailable, unproven);
        // If a response does not show where it ends, two equal downloads prove that it is complete.
        let mut digests = Vec::new();
        // Validators for which a 304 has not proved that the file is the same.
        let mut unconfirmed = None;

        for attempt in 1..=DOWNLOADS {
            let options = InputRequestOptions {
                known,
                ..InputRequestOptions::default()
            };
            let response = self.ask_with_retries(options).await?;

            // Only the first request is conditional.
            let sent_validators = known.take();
            if response.status() == StatusCode::NOT_MODIFIED {
                if sent_validators.is_some_and(|validators| confirms(&response, validators)) {
                    return Ok(None);
                }
                unconfirmed = sent_validators;
                continue;
            }
            let saved = SavedFile::of(&response);
            // This response has the `Last-Modified` that the 304 has lacked.
            if unconfirmed.is_some() && unconfirmed.take() == saved.validators.as_ref() {
                return Ok(None);
            }

            let is_framed = has_end(&response);
            self.restart_count();
            if let Some(bytes) = response.content_length()
                && encoding_of(&response) == "identity"
            {
                self.expect_bytes(bytes)?;
            }

            let file = File::create(path).map_err(|error| self.unsaved(&error))?;
            match self.receive(response, file, u64::MAX).await {
                Ok(digest) if is_framed || digests.contains(&digest) => return Ok(Some(saved)),
                Ok(digest) => digests.push(digest),
                Err(failure) if attempt == DOWNLOADS => return Err(failure.fault),
                Err(failure) => {
                    last_fault = failure.fault.clone();
                    self.retries().wait(failure).await?;
                }
            }
        }
        Err(last_fault)
    }

    async fn ask_with_retries(&self, options: InputRequestOptions<'_>) -> Result<Response, Fault> {
        let mut chain = RedirectChain::new(self.address(), options);
        let mut retries = self.retries();
        loop {
            match self.ask(&mut chain).await {
                Ok(response) => return Ok(response),
                Err(failure) => retries.wait(failure).await?,
            }
            // A redirect can lead to a maintenance page, or to a signed URL that has expired by now.
            if !chain.is_preparing {
                chain = RedirectChain::new(self.address(), options);
            }
        }
    }

    /// Asks once for a URL on the same server. With a `form`, the request is a POST.
    ///
    /// # Errors
    /// [`Setback::TooLong`] if the response has more than `max_bytes` without its compression.
    pub async fn read_once(
        &self,
        url: &Url,
        form: Option<&str>,
        max_bytes: u64,
    ) -> Result<Vec<u8>, WebFailure> {
        let options = InputRequestOptions {
            form,
            known: None,
            accepts_gzip: true,
        };
        let response = self.ask(&mut RedirectChain::new(url, options)).await?;
        let mut bytes = Vec::new();
        self.receive(response, &mut bytes, max_bytes).await?;
        Ok(bytes)
    }

    /// Writes a response without its compression. Returns the digest of the bytes that have arrived.
    async fn receive(
        &self,
        response: Response,
        destination: impl Write,
        max_bytes: u64,
    ) -> Result<Digest, WebFailure> {
        let mut destination = CountingWriter {
            input: self,
            destination,
            remaining_bytes: max_bytes,
        };

        match &*encoding_of(&response) {
            "identity" => self.copy(response, &mut destination).await,
            "gzip" | "x-gzip" => {
                let mut decoder = MultiGzDecoder::new(destination);
                let digest = self.copy(response, &mut decoder).await?;
                decoder
                    .try_finish()
                    .map_err(|error| self.write_failure(&error))?;
                Ok(digest)
            }
            // The readers of text decompress this themselves.
            "zstd" => self.copy(response, &mut destination).await,
            other => {
                let cause = message!("its encoding {other:.20} is unknown; hint: check the server");
                Err(self.fault(FaultKind::Malformed, cause).into())
            }
        }
    }

    /// Writes the body of a response as it arrives, and returns its digest. Fails if the body
    /// stalls, or exceeds the size limit.
    async fn copy(
        &self,
        mut response: Response,
        destination: &mut impl Write,
    ) -> Result<Digest, WebFailure> {
        let url = response.url().clone();
        let mut digester = Digester::default();
        let mut received_bytes = 0;
        // A server can send its headers before it does the work.
        let mut next = self.first_byte(response.chunk()).await?;
        let mut last_progress = Stopwatch::start();

        while let Some(piece) = next.map_err(|error| self.broken(&url, error))? {
            let bytes_before = received_bytes;
            received_bytes += piece.len() as u64;
            // Compressed bytes can unpack to nothing.
            self.check_size(received_bytes)?;
            digester.update(&piece);
            destination
                .write_all(&piece)
                .map_err(|error| self.write_failure(&error))?;

            if bytes_before / PROGRESS_BYTES != received_bytes / PROGRESS_BYTES {
                last_progress = Stopwatch::start();
            }
            let until_stall = real_timeout(STALL).saturating_sub(last_progress.elapsed());
            next = tokio::time::timeout(until_stall, response.chunk())
                .await
                .map_err(|_| self.stalled())?;
        }
        Ok(digester.finish())
    }

    fn stalled(&self) -> WebFailure {
        let minutes = STALL.as_secs() / 60;
        let cause = message!(
            "the answer has made no progress for {minutes} minutes; hint: try again later"
        );
        self.failure(Setback::Failed, cause)
    }

    /// Converts an error of a [`CountingWriter`], or of the decoder in front of it.
    fn write_failure(&self, error: &io::Error) -> WebFailure {
        if let Some(fault) = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<Fault>())
        {
            return fault.clone().into();
        }

        // The writer returns this kind when the response exceeds its limit of bytes.
        if error.kind() == io::ErrorKind::OutOfMemory {
            let cause = message!("an answer is too long for the memory; hint: check the server");
            return WebFailure {
                fault: self.fault(FaultKind::TooLarge, cause),
                setback: Setback::TooLong,
            };
        }

        // An error that is not from the operating system comes from the gzip decoder.
        if error.raw_os_error().is_none() {
            let cause =
                message!("the compressed answer is damaged ({error}); hint: try again later");
            return self.failure(Setback::Failed, cause);
        }
        self.unsaved(error).into()
    }

    /// Converts the error of a temporary file.
    pub fn unsaved(&self, error: &io::Error) -> Fault {
        let cause =
            message!("its temporary file cannot be written: {error}; hint: make room for it");
        Fault::configuration(self.fault(FaultKind::Configuration, cause).message)
            .caused_by(error)
            .about(crate::Setting::SpoolDirectory)
    }
}
