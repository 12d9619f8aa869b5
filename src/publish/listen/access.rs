//! Who may publish through a listener.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
};

use geoclaim_common::{Digest, Fault};
use hyper::{
    HeaderMap, StatusCode,
    header::{AUTHORIZATION, HOST, HeaderValue, ORIGIN},
    http::uri::Authority,
};

use super::refusal::RequestRefusal;

/// The callers that a listener accepts. A web page is never among them.
#[derive(Clone, Copy)]
pub enum ListenAccess {
    /// The programs of this machine. The listener must have a loopback address.
    ThisMachine,
    /// Those that send a token with this digest. Comparing digests takes a time that tells nothing about it.
    Token(Digest),
    /// All that reach the address.
    Anyone,
}

impl ListenAccess {
    /// Accepts the callers that send `Authorization: Bearer TOKEN`. Ignores white space around the token.
    ///
    /// # Errors
    /// Returns an error if the token is empty, or if no header can hold it.
    pub fn token(token: &[u8]) -> Result<Self, Fault> {
        let token = token.trim_ascii();
        if token.is_empty() || !token.iter().all(u8::is_ascii_graphic) {
            return Err(Fault::configuration(message!(
                "cannot use the token of the listener: it is empty, or is not one word in ASCII; hint: make one with openssl rand -hex 32"
            )));
        }
        Ok(Self::Token(Digest::of(token)))
    }

    /// Returns the access for the first line of a text that is not empty, and that for each further one.
    pub(super) fn of_lines(text: &[u8]) -> Result<(Self, Vec<Self>), Fault> {
        let mut lines = text
            .strip_prefix(b"\xef\xbb\xbf")
            .unwrap_or(text)
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.trim_ascii().is_empty());
        let first = Self::token(lines.next().unwrap_or_default())?;
        Ok((first, lines.map(Self::token).collect::<Result<_, _>>()?))
    }

    pub(super) fn check_address(self, address: SocketAddr) -> Result<(), Fault> {
        if matches!(self, Self::ThisMachine) && !address.ip().is_loopback() {
            return Err(Fault::configuration(message!(
                "cannot listen at {address} without a token: other machines could publish and delete; hint: set \
                 GEOCLAIM_LISTEN_TOKEN or give --listen-token-file FILE, or give --listen-without-token if something else guards the port"
            )));
        }
        Ok(())
    }

    pub(super) fn check(self, headers: &HeaderMap) -> Result<(), RequestRefusal> {
        let forbidden = |cause| {
            let detail = message!("cannot accept the request: {cause}");
            Err(RequestRefusal::new(StatusCode::FORBIDDEN, detail))
        };
        // A browser sends this header with each PUT, POST and DELETE, and no script can remove it.
        if headers.contains_key(ORIGIN) {
            return forbidden(message!(
                "it has the header Origin, as those of a web page do; hint: publish from a server"
            ));
        }

        match self {
            Self::ThisMachine if !headers.get(HOST).is_none_or(is_this_machine) => {
                forbidden(message!(
                    "it names another host; hint: call localhost, or give a listener behind a proxy a token"
                ))
            }
            Self::Token(digest) if bearer_token(headers).map(Digest::of) != Some(digest) => {
                Err(RequestRefusal::new(
                    StatusCode::UNAUTHORIZED,
                    message!(
                        "cannot accept the request: its token is missing or wrong; hint: send the header Authorization: Bearer TOKEN"
                    ),
                ))
            }
            Self::ThisMachine | Self::Token(_) | Self::Anyone => Ok(()),
        }
    }
}

/// Shows no digest, with which a weak token could be guessed.
impl fmt::Debug for ListenAccess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ListenAccess")
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&[u8]> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| token.trim().as_bytes())
}

fn is_this_machine(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name
                .parse()
                .is_ok_and(|address: IpAddr| address.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(access: ListenAccess, name: &'static str, value: &str) -> u16 {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        let refusal = access.check(&headers).err();
        refusal.map_or(204, |refusal| refusal.status.as_u16())
    }

    #[test]
    fn only_the_whole_token_is_accepted() {
        let access = ListenAccess::token(b"s3cret\r\n").unwrap();
        for (value, expected) in [
            ("Bearer s3cret", 204),
            ("bearer  s3cret", 204),
            ("Bearer s3cre", 401),
            ("Bearer ", 401),
            ("Basic s3cret", 401),
            ("s3cret", 401),
        ] {
            assert_eq!(status(access, "authorization", value), expected, "{value}");
        }
        assert!(ListenAccess::token(b" \n").is_err());
        assert!(ListenAccess::token(b"two\nlines").is_err());
    }

    #[test]
    fn no_web_page_is_accepted() {
        assert_eq!(status(ListenAccess::Anyone, "origin", "null"), 403);
        assert_eq!(status(ListenAccess::Anyone, "host", "maps.example"), 204);
        for (host, expected) in [
            ("localhost:8080", 204),
            ("127.0.0.1", 204),
            ("[::1]:8080", 204),
            ("localhost.example", 403),
            ("127.0.0.1.example:8080", 403),
        ] {
            assert_eq!(
                status(ListenAccess::ThisMachine, "host", host),
                expected,
                "{host}"
            );
        }
    }
}
