//! Why a request to a store has failed, as a value.
//!
//! The clients of the clouds have the status and the code of a response only in the texts of their
//! errors. [`ClientText`] is the one place that takes those apart. The web store names its cause.

use std::error::Error;

use crate::{Fault, Message, fault::with_sources};

/// Causes for which some caller does more than the kind of the fault says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreCause {
    /// The store asks its clients to slow down.
    Busy,
    /// The response has ended early.
    BrokenResponse,
    /// The client has found no credentials.
    NoCredentials,
    /// The account has no permission for the request.
    Denied,
    /// The user has no permission for the file.
    DeniedFile,
    /// The account cannot use the encryption key.
    NoKey,
    /// The object is in an archive.
    Archived,
    /// The server does not implement the request.
    NotImplemented,
    Other,
}

/// Parts of the URLs of metadata services, where the clients look for credentials last, and what a
/// failure there means.
const METADATA_URLS: [(&str, &str, &str); 3] = [
    (
        "169.254.169.254/latest/api",
        "there are no credentials for S3",
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        "/computeMetadata/v1/",
        "there are no credentials for Google Cloud",
        "set GOOGLE_APPLICATION_CREDENTIALS to a key file",
    ),
    (
        "169.254.169.254/metadata/identity",
        "there are no credentials for Azure",
        "set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    ),
];

impl StoreCause {
    /// Returns the cause of an error of a store. The text of a [`Fault`] in it is never read.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        if let Some(failure) = source_of::<StoreFailure>(error) {
            return failure.cause;
        }
        if source_of::<Fault>(error).is_some() {
            return Self::Other;
        }

        let text = ClientText::of(error);
        let status = text.status();
        if status.map(Self::of_status) == Some(Self::Busy) {
            Self::Busy
        } else if status == Some(501) {
            Self::NotImplemented
        } else if text.is_about_key() {
            Self::NoKey
        } else if text.lack_of_credentials().is_some() {
            Self::NoCredentials
        } else if text.says(&["InvalidObjectState"]) {
            Self::Archived
        } else if text.says(&["AccessDenied"]) {
            Self::Denied
        } else if text.says(&["Permission denied (os error"]) {
            Self::DeniedFile
        } else {
            Self::Other
        }
    }

    /// Returns the cause of a response with this HTTP status.
    pub(super) fn of_status(status: u16) -> Self {
        match status {
            429 | 503 => Self::Busy,
            _ => Self::Other,
        }
    }
}

/// Fault of a store that still knows its cause. It becomes a [`Fault`] where it leaves the crate.
#[derive(Debug, thiserror::Error)]
#[error("{fault}")]
pub(crate) struct StoreFailure {
    #[source]
    pub(crate) fault: Fault,
    pub(crate) cause: StoreCause,
}

impl From<Fault> for StoreFailure {
    fn from(fault: Fault) -> Self {
        let cause = StoreCause::Other;
        Self { fault, cause }
    }
}

impl From<StoreFailure> for Fault {
    fn from(failure: StoreFailure) -> Self {
        failure.fault
    }
}

pub(super) fn with_its_sources<'e>(
    error: &'e (dyn Error + 'static),
) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Returns the first among an error and its sources that has this type.
pub(super) fn source_of<'e, T: Error + 'static>(error: &'e (dyn Error + 'static)) -> Option<&'e T> {
    with_its_sources(error).find_map(|source| source.downcast_ref())
}

/// Text of an error of another library.
pub(crate) struct ClientText {
    /// The error with all its sources. It has the names of files and objects.
    pub(crate) whole: String,
    /// The last source, which has no names. Of an error page it has only the code.
    reason: String,
}

impl ClientText {
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let last = with_its_sources(error).last().unwrap_or(error).to_string();
        let reason = match element(&last, "Code") {
            Some(code) => {
                let before_page = last.split('<').next().unwrap_or_default();
                format!("{before_page}<Code>{code}</Code>")
            }
            None => last,
        };
        let whole = with_sources(error);
        Self { whole, reason }
    }

    /// Returns whether the reason has any of these words.
    pub(crate) fn says(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.reason.contains(word))
    }

    /// Returns the HTTP status of the response, if there was one.
    pub(super) fn status(&self) -> Option<u16> {
        let status_line = self
            .reason
            .trim_start_matches("Server returned non-2xx status code: ");
        let (code, _) = status_line.split_once(' ')?;
        code.parse().ok()
    }

    /// Returns the method of the request, with its path or key. Its query can have a signature.
    pub(super) fn request(&self) -> Option<String> {
        if let Some((_, rest)) = self.whole.split_once("request failed for key ") {
            return Some(format!("DELETE {}", rest.split_once(": ")?.0));
        }

        let mut words = self.whole.rsplit_once("Error performing ")?.1.split(' ');
        let method = words.next()?;
        let url = url::Url::parse(words.next()?).ok()?;
        let path = url.path();
        let parameter = |name: &str| url.query_pairs().find(|(key, _)| key == name);
        Some(match parameter("prefix") {
            Some((_, prefix)) => format!("LIST {}/{prefix}", path.trim_end_matches('/')),
            None if parameter("delete").is_some() => format!("DELETE in {path}"),
            None => format!("{method} {path}"),
        })
    }

    /// Returns whether the server refuses because of an encryption key.
    pub(super) fn is_about_key(&self) -> bool {
        let message = element(&self.whole, "Message").unwrap_or_default();
        self.says(&["<Code>KMS"]) || message.contains("kms:") || message.contains(" KMS")
    }

    /// Returns whether the server refuses an upload without a checksum.
    pub(super) fn wants_checksum(&self) -> bool {
        let message = element(&self.whole, "Message").unwrap_or_default();
        self.says(&["<Code>MissingContentMD5<"]) || message.contains("Object Lock")
    }

    /// Returns whether a policy explicitly denies an upload.
    pub(super) fn is_write_denied_by_policy(&self) -> bool {
        let message = element(&self.whole, "Message").unwrap_or_default();
        message.contains("explicit deny")
            && self
                .request()
                .is_some_and(|request| request.starts_with("PUT") || request.starts_with("POST"))
    }

    /// Returns the explanation if the client has found no credentials.
    pub(super) fn lack_of_credentials(&self) -> Option<Message> {
        let (_, cause, hint) = METADATA_URLS
            .iter()
            .find(|(url, ..)| self.whole.contains(url))?;
        Some(message!("{cause}; hint: {hint}"))
    }
}

/// Returns the first line of an element of an error page.
pub(super) fn element<'p>(page: &'p str, name: &str) -> Option<&'p str> {
    let (_, rest) = page.split_once(&format!("<{name}>"))?;
    Some(rest.split(['<', '\n']).next()?.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause_of(source: impl Into<Box<dyn Error + Send + Sync>>) -> StoreCause {
        let source = source.into();
        StoreCause::of(&object_store::Error::Generic {
            store: "S3",
            source,
        })
    }

    fn response(status: &str, code: &str, message: &str) -> String {
        format!(
            "Server returned non-2xx status code: {status}: \
             <Error><Code>{code}</Code><Message>{message}</Message></Error>"
        )
    }

    #[test]
    fn the_status_and_the_code_decide_and_not_the_message() {
        let message = "a/503 Service Unavailable/AccessDenied/InvalidObjectState/KMS";
        for (status, code, cause) in [
            ("503 Service Unavailable", "SlowDown", StoreCause::Busy),
            ("429 Too Many Requests", "SlowDown", StoreCause::Busy),
            ("403 Forbidden", "AccessDenied", StoreCause::Denied),
            ("403 Forbidden", "InvalidObjectState", StoreCause::Archived),
            ("400 Bad Request", "KMS.Disabled", StoreCause::NoKey),
            ("404 Not Found", "NoSuchKey", StoreCause::Other),
        ] {
            assert_eq!(cause_of(response(status, code, message)), cause, "{code}");
        }
    }

    #[test]
    fn the_text_of_a_fault_decides_nothing() {
        let fault = Fault::unavailable("503 Service Unavailable");
        assert_eq!(cause_of(fault.clone()), StoreCause::Other);
        let cause = StoreCause::BrokenResponse;
        assert_eq!(cause_of(StoreFailure { fault, cause }), cause);
    }
}
