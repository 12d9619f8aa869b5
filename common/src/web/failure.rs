//! Explains why a request has got no complete response.

use crate::{
    Message,
    store::{
        cause::{ClientText, StoreCause},
        fault::{NO_COMMON_TLS, NO_PROXY_LOGIN, explained},
    },
};

/// Failure of a request, or of its response.
pub(crate) struct RequestFailure {
    pub(crate) cause: StoreCause,
    /// Whether no retry can help: the certificate or the ciphers of the server are refused, or the
    /// login at a proxy.
    pub(crate) is_lasting: bool,
    /// The cause for people, and what to do.
    pub(crate) explanation: Message,
}

impl RequestFailure {
    /// Explains an error of the client. `has_responded` says whether the server has ever responded.
    pub(crate) fn of(error: reqwest::Error, has_responded: bool) -> Self {
        let has_begun = !error.is_connect() && !error.is_timeout();
        let text = ClientText::of(&error.without_url());

        let mut cause = StoreCause::Other;
        let explanation = if !has_begun {
            // The explanations are written for S3, but this can be any web server.
            explained(&text, "SSL_CERT_FILE")
        } else if has_responded {
            cause = StoreCause::BrokenResponse;
            message!(
                "the answer has broken off; hint: check the network, the server and any proxy before it"
            )
        } else {
            let client_text = &text.whole;
            message!(
                "{client_text}; hint: check the port, and whether the address begins with https://"
            )
        };

        Self {
            cause,
            is_lasting: text.says(&["certificate", NO_PROXY_LOGIN]) || text.says(&NO_COMMON_TLS),
            explanation,
        }
    }
}
