//! Conversion of store errors to faults.

use object_store::Error;

use crate::{Fault, FaultKind, fault::with_sources};

/// Returns the fault for a store error. Query strings are removed from the text, because they can
/// contain a signature.
pub fn fault_of(error: &Error) -> Fault {
    let text = with_sources(error);
    let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let kind = match error {
        Error::NotFound { .. }
            if says(&["NoSuchBucket", "ContainerNotFound", "bucket does not exist"]) =>
        {
            FaultKind::Configuration
        }
        Error::NotFound { .. } => FaultKind::Missing,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. }
            if says(&["ExpiredToken", "RequestTimeTooSkewed"]) =>
        {
            FaultKind::Unavailable
        }
        Error::PermissionDenied { .. }
        | Error::Unauthenticated { .. }
        | Error::InvalidPath { .. }
        | Error::NotSupported { .. }
        | Error::NotImplemented { .. }
        | Error::UnknownConfigurationKey { .. } => FaultKind::Configuration,
        // A refused listing has no variant of its own.
        Error::Generic { .. }
            if says(&["403 Forbidden"]) && !says(&["ExpiredToken", "RequestTimeTooSkewed"]) =>
        {
            FaultKind::Configuration
        }
        Error::Generic { .. }
            if says(&["NoSuchBucket", "AllowHttp", "URL scheme is not allowed"]) =>
        {
            FaultKind::Configuration
        }
        // `Error` can get new variants. Retry on unknown errors, and never treat them as a missing
        // body.
        _ => FaultKind::Unavailable,
    };
    Fault::new(kind, explained(&text))
}

/// Causes that a user can remove, by words in the error text.
const CAUSES: [(&str, &str); 13] = [
    (
        "169.254.169.254/latest/api",
        "there are no credentials for S3; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        "computeMetadata",
        "there are no credentials for Google Cloud; set GOOGLE_APPLICATION_CREDENTIALS to a key file",
    ),
    (
        "169.254.169.254/metadata/identity",
        "there are no credentials for Azure; set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    ),
    (
        "NoSuchBucket",
        "the bucket does not exist (NoSuchBucket); create it, or correct the URL of the store",
    ),
    (
        "ContainerNotFound",
        "the container does not exist (ContainerNotFound); create it, or correct the URL of the store",
    ),
    (
        "InvalidAccessKeyId",
        "the server does not know the access key (InvalidAccessKeyId); check AWS_ACCESS_KEY_ID",
    ),
    (
        "SignatureDoesNotMatch",
        "the secret key is wrong (SignatureDoesNotMatch); check AWS_SECRET_ACCESS_KEY",
    ),
    (
        "Account must be specified",
        "there is no account for Azure; set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    ),
    (
        "AccessDenied",
        "the account has no permission for this request (AccessDenied)",
    ),
    (
        "UnknownIssuer",
        "the certificate of the server is from an unknown authority; name the PEM file of the authority in AWS_CA_BUNDLE",
    ),
    (
        "CaUsedAsEndEntity",
        "the certificate of the server is that of an authority; sign a certificate for the server with it",
    ),
    (
        "invalid peer certificate",
        "the certificate of the server has expired, or is for another host; renew it, or correct the endpoint",
    ),
    (
        "error sending request",
        "the server cannot be reached; check the endpoint, and that the server runs",
    ),
];

/// Replaces the text of a known cause, which can be a whole XML document, by its explanation.
/// Removes query strings from other texts.
fn explained(text: &str) -> String {
    let known = CAUSES.iter().find(|(words, _)| text.contains(words));
    known.map_or_else(|| redacted(text), |(_, cause)| (*cause).to_owned())
}

impl From<Error> for Fault {
    /// Converts with [`fault_of`]. The original error is not kept as the source, because its text
    /// can contain a signature.
    fn from(error: Error) -> Self {
        fault_of(&error)
    }
}

/// Replaces every query string in a text with `?…`.
fn redacted(text: &str) -> String {
    let mut pieces = text.split('?');
    let mut kept = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece
            .find(|character: char| {
                character.is_whitespace() || matches!(character, '"' | '\'' | ')' | ',')
            })
            .unwrap_or(piece.len());
        kept.push_str(if end > 0 { "?…" } else { "?" });
        kept.push_str(&piece[end..]);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn not_found(text: &'static str) -> Error {
        Error::NotFound {
            path: "geom/00".into(),
            source: text.into(),
        }
    }

    #[test]
    fn a_missing_bucket_is_a_setting_and_a_missing_key_a_missing_body() {
        assert_eq!(
            fault_of(&not_found("<Code>NoSuchKey</Code>")).kind,
            FaultKind::Missing
        );
        assert_eq!(
            fault_of(&not_found("<Code>NoSuchBucket</Code>")).kind,
            FaultKind::Configuration
        );
    }

    #[test]
    fn an_error_page_becomes_one_sentence_with_the_remedy() {
        let page = "<?xml version=\"1.0\"?><Error><Code>NoSuchBucket</Code><RequestId>1</RequestId></Error>";
        let fault = fault_of(&not_found(page));
        assert!(
            fault.detail.starts_with("the bucket does not exist"),
            "{fault}"
        );
    }

    #[test]
    fn a_signature_in_a_url_does_not_reach_a_log() {
        let text = "error sending request for url (http://h/k?X-Amz-Signature=abc&sig=def) at last";
        assert_eq!(
            redacted(text),
            "error sending request for url (http://h/k?…) at last"
        );
    }
}
