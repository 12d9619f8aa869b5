//! Conversion of store errors to faults.

use object_store::Error;

use super::cause::{ClientText, StoreCause, StoreFailure, element, source_of};
use crate::{Fault, FaultKind, Message};

/// Variable that names the authorities whose certificates the client of a store trusts.
pub(super) const STORE_AUTHORITIES: &str = "AWS_CA_BUNDLE";

/// Returns the fault for a store error. Query strings are removed from the text, because they can
/// contain a signature.
pub fn fault_of(error: &Error) -> Fault {
    // Credentials and connectors can fail with a fault.
    if let Some(fault) = source_of::<Fault>(error) {
        return fault.clone();
    }

    let text = ClientText::of(error);
    Fault::new(kind_of(error, &text), explained(&text, STORE_AUTHORITIES)).caused_by(error)
}

/// Returns the kind of fault for an error of the store's client. `text` is its message.
fn kind_of(error: &Error, text: &ClientText) -> FaultKind {
    // These refusals can end: a token can be renewed, and a clock corrected.
    let can_pass = text.says(&["ExpiredToken", "RequestTimeTooSkewed"]);
    match error {
        Error::NotFound { .. }
            if text.says(&["NoSuchBucket", "ContainerNotFound", "bucket does not exist"]) =>
        {
            FaultKind::Configuration
        }
        Error::NotFound { .. } => FaultKind::Missing,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } if can_pass => {
            FaultKind::Unavailable
        }
        Error::PermissionDenied { .. }
        | Error::Unauthenticated { .. }
        | Error::InvalidPath { .. }
        | Error::NotSupported { .. }
        | Error::NotImplemented { .. }
        | Error::UnknownConfigurationKey { .. } => FaultKind::Configuration,
        // A refused listing has no variant of its own.
        Error::Generic { .. } if text.says(&["403 Forbidden"]) && !can_pass => {
            FaultKind::Configuration
        }
        Error::Generic { .. }
            if text.says(&WRONG_SETTINGS) || text.says(&WRONG_REGION) || text.wants_checksum() =>
        {
            FaultKind::Configuration
        }
        // `Error` can get new variants. Retry on unknown errors, and never treat them as a missing
        // body.
        _ => FaultKind::Unavailable,
    }
}

/// Words of errors that no retry removes.
const WRONG_SETTINGS: [&str; 10] = [
    "NoSuchBucket",
    "AllowHttp",
    "URL scheme is not allowed",
    "<Code>InvalidToken<",
    "<Code>InvalidBucketName<",
    "<Code>AccessDenied<",
    "<Code>KMS.AccessDenied",
    "<Code>KMS.Disabled",
    "<Code>KMS.NotFound",
    "Permission denied (os error",
];

/// Words of errors for a bucket in another region.
const WRONG_REGION: [&str; 5] = [
    "Received redirect without LOCATION",
    "301 Moved Permanently",
    "<Code>PermanentRedirect<",
    "<Code>AuthorizationHeaderMalformed<",
    "<Code>IllegalLocationConstraintException<",
];

/// Start of the error for a missing permission. The request follows.
const DENIED: &str = "the account has no permission";

/// Start of the error for a missing permission for an encryption key.
const NO_KEY: &str = "the account cannot use the KMS key";

/// Words of errors for a server that shares no version or cipher of TLS with the client.
pub(crate) const NO_COMMON_TLS: [&str; 4] = [
    "alert: HandshakeFailure",
    "alert: ProtocolVersion",
    "alert: InsufficientSecurity",
    "peer is incompatible",
];

/// Words of the error for a proxy that refuses a tunnel. The client does not pass on which login it wants.
pub(crate) const NO_PROXY_LOGIN: &str = "proxy authorization required";

/// Codes of a server that a user can act on, each with its cause and its hint.
const CODES: [(&str, &str, &str); 6] = [
    (
        "NoSuchBucket",
        "the bucket does not exist",
        "create it, or correct the URL of the store",
    ),
    (
        "ContainerNotFound",
        "the container does not exist",
        "create it, or correct the URL of the store",
    ),
    (
        "InvalidAccessKeyId",
        "the server does not know the access key",
        "check AWS_ACCESS_KEY_ID",
    ),
    (
        "SignatureDoesNotMatch",
        "the secret key is wrong",
        "check AWS_SECRET_ACCESS_KEY",
    ),
    (
        "ExpiredToken",
        "the session token has expired",
        "renew the credentials",
    ),
    (
        "InvalidToken",
        "the session token is invalid",
        "check AWS_SESSION_TOKEN",
    ),
];

/// Words in the reason of an error that a user can act on, each with its cause and its hint.
const CAUSES: [(&str, &str, &str); 9] = [
    (
        "Account must be specified",
        "there is no account for Azure",
        "set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    ),
    (
        "URL scheme is not allowed",
        "the endpoint has no TLS",
        "use https://, or set AWS_ALLOW_HTTP=true (Azure: AZURE_ALLOW_HTTP) in a network that you trust",
    ),
    (
        "CaUsedAsEndEntity",
        "the certificate of the server is that of an authority",
        "sign a certificate for the server with it",
    ),
    (
        "certificate expired",
        "the certificate of the server has expired",
        "renew it, or check the clock of this machine",
    ),
    (
        "certificate not valid yet",
        "the certificate of the server is not valid yet",
        "check the clock of this machine",
    ),
    (
        "certificate not valid for name",
        "the certificate of the server is for another host",
        "correct the address",
    ),
    (
        "invalid peer certificate",
        "the certificate of the server is invalid",
        "check it with openssl s_client",
    ),
    (
        "tls handshake eof",
        "the server ends the TLS handshake",
        "check that it runs, and that it has TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM",
    ),
    (
        NO_PROXY_LOGIN,
        "the proxy refuses the user or the password",
        "correct them in HTTPS_PROXY, as in http://USER:PASSWORD@HOST:PORT, or, if it wants NTLM or Negotiate, name a local proxy that logs in for you, such as Px or Cntlm",
    ),
];

/// Returns why a connection has failed, with the server of the first URL in the text of its error.
fn connection_cause(text: &str) -> Option<Message> {
    let server = text
        .split([' ', '(', ')', '"'])
        .find(|word| word.starts_with("http://") || word.starts_with("https://"))
        .and_then(|word| url::Url::parse(word).ok())
        .map(|url| format!(" at {}", url.origin().ascii_serialization()))
        .unwrap_or_default();

    let cannot_connect = text.contains("(Connect)");
    if !cannot_connect && text.contains("operation timed out") {
        return Some(message!(
            "the transfer makes no progress (timeout){server}; hint: check the network and the server"
        ));
    }
    if !cannot_connect && !text.contains("error sending request") {
        return None;
    }

    let unreachable = message!(
        "the server cannot be reached{server}; hint: check the endpoint, and that the server runs"
    );
    let variable = proxy_variables().join(" or ");
    if variable.is_empty() {
        return Some(unreachable);
    }
    Some(message!(
        "{unreachable}; hint: unless NO_PROXY has its host, also check the proxy in {variable}"
    ))
}

/// Returns the variables that name a proxy. Their values can have a password.
fn proxy_variables() -> Vec<&'static str> {
    let variables = [
        "HTTPS_PROXY",
        "https_proxy",
        "HTTP_PROXY",
        "http_proxy",
        "ALL_PROXY",
        "all_proxy",
    ];
    variables
        .into_iter()
        .filter(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))
        .collect()
}

/// Replaces the text of a known cause by its explanation, with the words of the server. Removes
/// query strings from other texts. `authorities` is the variable that names trusted certificates.
pub(crate) fn explained(error: &ClientText, authorities: &str) -> Message {
    let text = &*error.whole;
    let words = server_words(text);
    let in_brackets = words
        .as_ref()
        .map(|words| format!(" ({words})"))
        .unwrap_or_default();
    let request = error.request();
    let request = request.as_deref().unwrap_or("this request");

    if error.is_about_key() {
        return message!(
            "{NO_KEY} for {request}{in_brackets}; hint: grant kms:Decrypt, and for writing also kms:GenerateDataKey"
        );
    }
    if error.wants_checksum() {
        return message!(
            "the bucket demands a checksum for {request}, as with Object Lock{in_brackets}; hint: set AWS_CHECKSUM_ALGORITHM=sha256"
        );
    }
    if error.is_write_denied_by_policy() {
        return message!(
            "a policy forbids {request}{in_brackets}; hint: if it demands SSE-KMS, set AWS_SERVER_SIDE_ENCRYPTION=aws:kms and AWS_SSE_KMS_KEY_ID"
        );
    }
    if let Some(status @ (500 | 502..=504)) = error.status() {
        return message!(
            "cannot complete {request}: the server answers with the status {status}{in_brackets}; hint: try again, and check the server if that lasts"
        );
    }
    if error.says(&WRONG_REGION) {
        return message!(
            "the bucket is in another region{in_brackets}; hint: set AWS_REGION to it"
        );
    }
    if error.says(&NO_COMMON_TLS) {
        return message!(
            "the TLS handshake fails, as the server has neither TLS 1.3 nor TLS 1.2 with ECDHE and AES-GCM or ChaCha20, or wants a client certificate; hint: tell its owner, or download the data with curl"
        );
    }
    if let Some(explanation) = error.lack_of_credentials() {
        return explanation;
    }

    let with_code = |code| format!(" ({})", words.as_deref().unwrap_or(code));
    if let Some((code, cause, hint)) = CODES.iter().find(|(code, ..)| error.says(&[code])) {
        return message!("{cause}{}; hint: {hint}", with_code(code));
    }
    if error.says(&["AccessDenied"]) {
        return message!("{DENIED} for {request}{}", with_code("AccessDenied"));
    }
    if error.says(&["UnknownIssuer"]) {
        return message!(
            "the certificate of the server is from an unknown authority; hint: name the PEM file of the authority in {authorities}"
        );
    }
    if let Some((_, cause, hint)) = CAUSES.iter().find(|(words, ..)| error.says(&[words])) {
        return message!("{cause}; hint: {hint}");
    }
    connection_cause(text).unwrap_or_else(|| match &words {
        Some(words) => {
            let before_page = text.split('<').next().unwrap_or_default();
            message!("{}{words}", redacted(before_page))
        }
        None => redacted(text).into(),
    })
}

/// Returns the code and the message of an error page. Its other elements can repeat a secret.
pub(super) fn server_words(page: &str) -> Option<String> {
    let code = element(page, "Code")?;
    let mut words = match element(page, "Message").filter(|message| !message.is_empty()) {
        Some(message) => format!("{code}: {message}"),
        None => code.to_owned(),
    };

    for (entity, character) in [
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ] {
        words = words.replace(entity, character);
    }
    Some(redacted(&words).replace('\n', " "))
}

impl From<Error> for Fault {
    /// Converts with [`fault_of`]. The original error is not kept as the source, because its text
    /// can contain a signature.
    fn from(error: Error) -> Self {
        fault_of(&error)
    }
}

impl From<Error> for StoreFailure {
    fn from(error: Error) -> Self {
        Self {
            fault: fault_of(&error),
            cause: StoreCause::of(&error),
        }
    }
}

/// Replaces the query string of every URL in a text with `?…`.
fn redacted(text: &str) -> String {
    let mut pieces = text.split('?');
    let mut kept = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        // Only a question mark after a word with a slash belongs to a URL.
        let last_word = kept.rsplit(char::is_whitespace).next();
        if !last_word.is_some_and(|last_word| last_word.contains('/')) {
            kept = format!("{kept}?{piece}");
            continue;
        }

        let query_end = piece
            .find(|character: char| {
                character.is_whitespace() || matches!(character, '"' | '\'' | ')' | ',')
            })
            .unwrap_or(piece.len());
        kept.push_str(if query_end > 0 { "?…" } else { "?" });
        kept.push_str(&piece[query_end..]);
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
            fault.to_string().starts_with("the bucket does not exist"),
            "{fault}"
        );
    }

    fn fault_for_text(text: &str) -> Fault {
        fault_of(&Error::Generic {
            store: "S3",
            source: text.to_owned().into(),
        })
    }

    #[test]
    fn an_unknown_error_keeps_its_code_and_message_but_no_token() {
        let fault = fault_for_text(
            "GET http://h/k?sig=abc - 400: <?xml version=\"1.0\"?><Error><Code>Odd</Code>\
             <Message>Is it &apos;x&apos;?</Message><Token-0>secret</Token-0></Error>",
        );
        assert_eq!(
            fault.to_string(),
            "Generic S3 error: GET http://h/k?… - 400: Odd: Is it 'x'?"
        );
    }

    #[test]
    fn a_bucket_with_object_lock_is_a_setting_with_its_variable() {
        let fault = fault_for_text(
            "Error performing PUT http://h/b/k in 2ms - 400 Bad Request: <Code>InvalidRequest</Code><Message>Content-MD5 OR \
             x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters</Message>",
        );
        assert_eq!(fault.kind, FaultKind::Configuration);
        assert!(
            fault.to_string().contains("AWS_CHECKSUM_ALGORITHM=sha256"),
            "{fault}"
        );
    }

    #[test]
    fn only_a_write_that_a_policy_denies_gets_the_variables_of_encryption() {
        let detail_for = |method: &str| {
            let text = format!(
                "Error performing {method} http://h/b/k in 2ms - 403 Forbidden: <Code>AccessDenied</Code>\
                 <Message>not authorized with an explicit deny in a resource-based policy</Message>"
            );
            fault_for_text(&text).to_string()
        };
        assert!(detail_for("PUT").contains("AWS_SERVER_SIDE_ENCRYPTION"));
        assert!(detail_for("GET").starts_with(DENIED));
    }

    #[test]
    fn a_refusal_names_the_request_and_its_key_but_no_signature() {
        for (request, named) in [
            ("PUT http://h/b/a.json?sig=abc", "PUT /b/a.json"),
            (
                "list request: Error performing GET http://h/b?list-type=2&prefix=a%2F",
                "LIST /b/a/",
            ),
            ("POST http://h/b?delete", "DELETE in /b"),
        ] {
            let fault = fault_for_text(&format!(
                "Error performing {request} in 2ms - 403 Forbidden: <Code>AccessDenied</Code>"
            ));
            assert_eq!(
                fault.to_string(),
                format!("the account has no permission for {named} (AccessDenied)")
            );
        }
        let fault =
            fault_for_text("DeleteObjects request failed for key a/b: No (code: AccessDenied)");
        assert!(fault.to_string().contains("for DELETE a/b ("), "{fault}");
    }

    #[test]
    fn a_file_that_may_not_be_read_is_a_setting() {
        let fault = fault_for_text("Unable to open file /a: Permission denied (os error 13)");
        assert_eq!(fault.kind, FaultKind::Configuration);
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
