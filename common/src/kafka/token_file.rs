//! An OAuth token from a file: `sasl.oauthbearer.token.endpoint.url=file:PATH`, as in Java clients.

use std::{fs, time::Duration};

use rdkafka::{ClientConfig, client::OAuthToken};

use crate::{Clock as _, Fault, clock::SystemClock};

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";

/// Start of such an endpoint. It also marks the `sasl.oauthbearer.config` of the client.
pub(super) const SCHEME: &str = "file:";

/// Time within which a client reads the file again. Only the broker judges when a token expires.
const RENEWAL_TIME: Duration = Duration::from_secs(5);

/// Lets a client ask its context for tokens, if their endpoint is a file.
pub(super) fn complete(config: &mut ClientConfig) {
    if let Some(url) = config.get(ENDPOINT).map(str::to_owned)
        && url.starts_with(SCHEME)
    {
        config
            .remove(ENDPOINT)
            .remove("sasl.oauthbearer.method")
            .set("sasl.oauthbearer.config", url);
    }
}

/// Returns the token in the file with this URL. Blocks.
pub(super) fn read(url: &str) -> Result<OAuthToken, Fault> {
    let cannot = |cause: String| {
        Fault::configuration(message!(
            "cannot read a token from {url}: {cause}; hint: name its file in {ENDPOINT}, as file:///PATH"
        ))
    };

    let path = url::Url::parse(url)
        .ok()
        .and_then(|url| url.to_file_path().ok())
        .ok_or_else(|| cannot("it is no absolute path".to_owned()))?;
    let text = fs::read_to_string(path).map_err(|error| cannot(error.to_string()))?;
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty() {
        return Err(cannot("the file is empty".to_owned()));
    }

    Ok(OAuthToken {
        token: token.to_owned(),
        principal_name: "geoclaim".to_owned(),
        lifetime_ms: SystemClock.now().after(RENEWAL_TIME).as_millis(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token_in(text: &str) -> Result<String, Fault> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("service account");
        fs::write(&path, text).unwrap();
        read(url::Url::from_file_path(path).unwrap().as_str()).map(|token| token.token)
    }

    #[test]
    fn a_token_has_neither_the_line_end_nor_the_byte_order_mark_of_its_file() {
        assert_eq!(token_in("\u{feff}a.b.c\r\n").unwrap(), "a.b.c");
    }

    #[test]
    fn an_empty_file_is_refused() {
        let fault = token_in("\n").unwrap_err();
        assert!(fault.to_string().contains("is empty"), "{fault}");
    }
}
