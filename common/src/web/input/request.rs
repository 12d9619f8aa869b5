//! Requests for an input at a URL. Unlike those for a store, they follow redirects.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, percent_encode};
use reqwest::{RequestBuilder, Response, StatusCode, header};
use url::Url;

use super::{
    cookies::Cookies,
    meter::DownloadMeter,
    setback::{Setback, WebFailure},
};
use crate::{
    Digest, Fault, FaultKind, Message, ToMessage,
    web::{
        client::input_client,
        failure::RequestFailure,
        netrc::login_for,
        response::{is_busy, unknown_login, wait_of},
        validators::Validators,
    },
};

/// Maximum number of redirects of one request.
const REDIRECTS: usize = 10;

/// Length from which a value in a query can be a secret. Hiding shorter ones would garble a message.
const SECRET_BYTES: usize = 8;

/// Client for one input.
pub struct WebInput {
    address: Url,
    client: reqwest::Client,
    login: Option<(String, String)>,
    has_responded: AtomicBool,
    pub(super) meter: Mutex<DownloadMeter>,
    /// The fault of all further requests, once the server has asked for a longer pause than
    /// geoclaim makes.
    dismissal: OnceLock<Fault>,
}

/// What a request asks for. It is repeated at each URL to which the request is redirected.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InputRequestOptions<'a> {
    /// Body of a POST.
    pub(super) form: Option<&'a str>,
    /// State of the file at the last download. It makes the request conditional.
    pub(super) known: Option<&'a Validators>,
    pub(super) accepts_gzip: bool,
}

/// The redirects of one request so far.
pub(super) struct RedirectChain<'a> {
    url: Url,
    options: InputRequestOptions<'a>,
    redirects: usize,
    cookies: Cookies,
    /// Whether a server on the way has said that it prepares the file.
    pub(super) is_preparing: bool,
}

impl<'a> RedirectChain<'a> {
    pub(super) fn new(url: &Url, options: InputRequestOptions<'a>) -> Self {
        Self {
            url: url.clone(),
            options,
            redirects: 0,
            cookies: Cookies::default(),
            is_preparing: false,
        }
    }
}

/// Returns the header `Location`. Many servers do not encode its letters outside ASCII.
fn location_of(response: &Response) -> Option<String> {
    let bytes = response.headers().get(header::LOCATION)?.as_bytes();
    if let Ok(text) = str::from_utf8(bytes) {
        return Some(text.to_owned());
    }
    Some(percent_encode(bytes, &AsciiSet::EMPTY).to_string())
}

/// Returns what a response without the data says about the next attempt.
fn setback_of(response: &Response) -> Setback {
    let status = response.status();
    let wait = wait_of(response.headers()).filter(|wait| !wait.is_zero());
    match (status.as_u16(), wait) {
        // Some servers have the status 403 for a quota.
        (202 | 429, _) | (403, Some(_)) => Setback::Busy(wait),
        _ if !is_busy(status) => Setback::Final,
        (_, Some(_)) => Setback::Busy(wait),
        (502 | 503, None) => Setback::Outage,
        (_, None) => Setback::Failed,
    }
}

/// Returns the [place](Validators::place) of a file. A signed query differs each time, so it counts only without an ETag.
pub(super) fn place_of(url: &Url, has_etag: bool) -> String {
    let end = if has_etag {
        url::Position::AfterPath
    } else {
        url::Position::AfterQuery
    };
    Digest::of(url[..end].as_bytes()).to_string()
}

/// Returns whether a URL is on the server that the user has named. A change from HTTP to HTTPS stays there.
fn is_same_server(named: &Url, url: &Url) -> bool {
    let is_upgrade = url.scheme() == "https" && url.port().is_none() && named.port().is_none();
    url.origin() == named.origin() || (is_upgrade && url.host() == named.host())
}

/// Returns the URL to which a redirect leads, or why it is not followed.
fn redirected(named: &Url, from: &Url, location: &str) -> Result<Url, &'static str> {
    let mut url = from
        .join(location)
        .map_err(|_| "it redirects to an invalid address")?;
    match (from.scheme(), url.scheme()) {
        (_, "https") | ("http", "http") => {}
        (_, "http") => return Err("it redirects from HTTPS to plain HTTP"),
        _ => return Err("it redirects to something that is no web address"),
    }

    // The client would send these as a login.
    let _ = url.set_username("");
    let _ = url.set_password(None);

    // Many servers repeat the query in a redirect. Another server must not get the token in it.
    if !is_same_server(named, &url)
        && let Some(query) = url.query()
    {
        let tokens: Vec<&str> = named
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|parameter| parameter.to_lowercase().starts_with("token="))
            .collect();
        let kept = query
            .split('&')
            .filter(|parameter| !tokens.contains(parameter))
            .collect::<Vec<_>>()
            .join("&");
        url.set_query((!kept.is_empty()).then_some(&kept));
    }
    Ok(url)
}

impl WebInput {
    /// Creates the client for a URL without a user or a password.
    ///
    /// # Errors
    /// Returns an error if the certificate authorities cannot be read.
    pub fn new(address: &Url) -> Result<Self, Fault> {
        Ok(Self {
            client: input_client(address.scheme() == "https")?,
            login: login_for(address),
            address: address.clone(),
            has_responded: AtomicBool::new(false),
            meter: Mutex::default(),
            dismissal: OnceLock::new(),
        })
    }

    /// Returns the URL that the user has named.
    pub fn address(&self) -> &Url {
        &self.address
    }

    /// Returns an error of this input. It has no query, also if `cause` repeats the words of the server.
    pub fn fault(&self, kind: FaultKind, cause: impl ToMessage) -> Fault {
        let query = self.address.query().unwrap_or_default();
        let encoded_values = query.split('&').map(|parameter| {
            parameter
                .split_once('=')
                .map_or(parameter, |(_, value)| value)
                .into()
        });
        let decoded_values = self.address.query_pairs().map(|(_, value)| value);

        let mut cause = cause.to_message();
        for value in encoded_values.chain(decoded_values) {
            if value.len() >= SECRET_BYTES {
                cause.replace_value(&value, "…");
            }
        }
        Fault::new(kind, message!("cannot read {}: {cause}", self.shown()))
    }

    /// Returns the URL without its query.
    pub(super) fn shown(&self) -> &str {
        &self.address[..url::Position::AfterPath]
    }

    pub(super) fn has_responded(&self) -> bool {
        self.has_responded.load(Relaxed)
    }

    /// Makes all further requests fail with this fault.
    pub(super) fn dismiss(&self, fault: Fault) -> Fault {
        self.dismissal.get_or_init(|| fault).clone()
    }

    /// Returns a temporary failure.
    pub(super) fn failure(&self, setback: Setback, cause: impl ToMessage) -> WebFailure {
        let fault = self.fault(FaultKind::Unavailable, cause);
        WebFailure { fault, setback }
    }

    /// Converts the error of a request, or of its response.
    pub(super) fn broken(&self, url: &Url, error: reqwest::Error) -> WebFailure {
        let setback = if error.is_connect() {
            Setback::Outage
        } else {
            Setback::Failed
        };
        let failure = RequestFailure::of(error, self.has_responded());
        let cause = message!("{}{}", self.redirect_prefix(url), failure.explanation);
        if failure.is_lasting {
            return self.fault(FaultKind::Configuration, cause).into();
        }
        self.failure(setback, cause)
    }

    /// Returns the start of a cause that names the other server, if a redirect has led to one.
    fn redirect_prefix(&self, url: &Url) -> String {
        if is_same_server(&self.address, url) {
            return String::new();
        }
        let server = url.origin().ascii_serialization();
        format!("it redirects to {server}, where ")
    }

    /// Builds the request for the current URL of a chain of redirects. Only the server that the
    /// user has named gets the login.
    fn request(&self, chain: &RedirectChain<'_>) -> RequestBuilder {
        let RedirectChain { url, options, .. } = chain;
        let mut request = match options.form {
            Some(form) => self
                .client
                .post(url.clone())
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.to_owned()),
            None => self.client.get(url.clone()),
        };

        if is_same_server(&self.address, url)
            && let Some((user, password)) = &self.login
        {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(cookies) = chain.cookies.header_for(url) {
            request = request.header(header::COOKIE, cookies);
        }

        // Validators mean nothing at another URL than the one that has sent them.
        if let Some(known) = options.known
            && known.place == place_of(url, known.etag.is_some())
        {
            request = match (&known.etag, &known.last_modified) {
                (Some(etag), _) => request.header(header::IF_NONE_MATCH, etag),
                (None, Some(time)) => request.header(header::IF_MODIFIED_SINCE, time),
                (None, None) => request,
            };
        }

        let encoding = if options.accepts_gzip {
            "gzip"
        } else {
            "identity"
        };
        request
            .header(header::ACCEPT_ENCODING, encoding)
            .header(header::CACHE_CONTROL, "no-cache")
    }

    /// Makes one attempt. Returns a response with the status 200, or with 304 for a file that is known.
    pub(super) async fn ask(&self, chain: &mut RedirectChain<'_>) -> Result<Response, WebFailure> {
        // The server has asked for a longer pause than geoclaim makes, so it gets no more requests.
        if let Some(fault) = self.dismissal.get() {
            return Err(fault.clone().into());
        }
        let refused = |why: &str| {
            let cause = message!("{why}; hint: use the address of the data itself");
            self.fault(FaultKind::Configuration, cause)
        };

        while chain.redirects <= REDIRECTS {
            let response = self
                .first_byte(self.request(chain).send())
                .await?
                .map_err(|error| self.broken(&chain.url, error))?;
            self.has_responded.store(true, Relaxed);
            chain.cookies.keep(&chain.url, response.headers());
            let status = response.status();
            chain.is_preparing |= status == StatusCode::ACCEPTED;

            match (status.as_u16(), location_of(&response)) {
                (200, _) => return Ok(response),
                (304, _) if chain.options.known.is_some() => return Ok(response),
                (301..=303 | 307 | 308, Some(location)) => {
                    chain.url =
                        redirected(&self.address, &chain.url, &location).map_err(refused)?;
                    chain.redirects += 1;
                    // After a 303, the next request is a GET.
                    if status == StatusCode::SEE_OTHER {
                        chain.options.form = None;
                    }
                }
                _ => return Err(self.refusal(&response)),
            }
        }
        Err(refused(&format!("it redirects more than {REDIRECTS} times")).into())
    }

    /// Converts a response that has neither the data nor a redirect.
    fn refusal(&self, response: &Response) -> WebFailure {
        let status = response.status();
        let setback = setback_of(response);
        let start = format!(
            "{}the server answers {status}",
            self.redirect_prefix(response.url())
        );

        if status == StatusCode::ACCEPTED {
            let cause =
                message!("{start}, as it is still preparing the file; hint: try again later");
            return self.failure(setback, cause);
        }
        if setback != Setback::Final {
            return self.failure(setback, message!("{start}; hint: try again later"));
        }
        if let Some(cause) = unknown_login(response) {
            let fault = self.fault(FaultKind::Configuration, message!("{start}: {cause}"));
            return fault.into();
        }

        let kind = match status.as_u16() {
            404 | 410 => FaultKind::Missing,
            _ => FaultKind::Configuration,
        };
        let advice = self.advice_for(response);
        self.fault(kind, message!("{start}{advice}")).into()
    }

    /// Returns what the user can do about a response that no retry changes.
    fn advice_for(&self, response: &Response) -> Message {
        match response.status().as_u16() {
            401 | 403 if !is_same_server(&self.address, response.url()) => {
                message!(
                    "; hint: no credential follows a redirect, so use an address on that server"
                )
            }
            401 if self.login.is_some() => {
                message!(
                    "; it refuses the user or the password; hint: correct them in ~/.netrc, or in the file that NETRC names"
                )
            }
            // ArcGIS uses 498 and 499 for an invalid and for a missing token.
            401 | 403 | 498 | 499 if self.address.query().is_some() => {
                message!(
                    "; hint: check that you may read it, and that a token in the address has not expired"
                )
            }
            401 => {
                message!(
                    "; hint: use HTTPS, and write the user and the password for this host into ~/.netrc"
                )
            }
            403 => message!("; hint: check that it exists, and that you may read it"),
            407 => {
                message!(
                    "; the proxy refuses the user or the password; hint: correct them in HTTP_PROXY, as in http://USER:PASSWORD@HOST:PORT"
                )
            }
            _ => message!("; hint: check the URL"),
        }
    }
}

// Without the password and the query.

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Url {
        Url::parse(text).unwrap()
    }

    #[test]
    fn only_the_named_server_gets_credentials() {
        let is_same = |named, other| is_same_server(&url(named), &url(other));
        assert!(is_same("https://a.test/x", "https://a.test/y"));
        assert!(is_same("http://a.test/x", "https://a.test/x"));
        assert!(!is_same("https://a.test/x", "http://a.test/x"));
        assert!(!is_same("https://a.test/x", "https://a.test:8443/x"));
        assert!(!is_same("https://a.test/x", "https://b.test/x"));
    }

    #[test]
    fn a_redirect_keeps_tls_and_leaves_credentials_behind() {
        let named = url("https://a.test/x?token=t&f=1");
        let next = |location| redirected(&named, &named, location).map(String::from);
        assert_eq!(next("/y?token=t").unwrap(), "https://a.test/y?token=t");
        assert_eq!(
            next("https://u:p@b.test/y?token=t&f=1").unwrap(),
            "https://b.test/y?f=1"
        );
        assert!(next("http://a.test/x").unwrap_err().contains("plain HTTP"));
        assert!(next("file:///x").unwrap_err().contains("no web address"));
    }
}
