//! TLS to PostgreSQL, with the parameters of libpq.

use std::{
    error::Error,
    io,
    sync::{Arc, LazyLock, OnceLock},
};

use futures_util::future::BoxFuture;
use openssl::{
    error::ErrorStack,
    ssl::{self, ConnectConfiguration, SslConnector, SslMethod, SslVerifyMode, SslVersion},
    x509::{X509StoreContextRef, X509VerifyResult, store::X509Store},
};
use postgres_openssl::{TlsConnector, TlsStream};
use tokio_postgres::{
    Config, Socket,
    config::{SslMode, SslNegotiation},
    tls::{MakeTlsConnect, TlsConnect},
};

use super::{
    host_name,
    parameters::ConnectionParameters,
    servers::DatabaseServer,
    tls_files::{self, ClientIdentity, SYSTEM},
};
use crate::Fault;

/// Name of the protocol for ALPN, after its length. A server demands it if TLS begins at once.
const PROTOCOL: &[u8] = b"\x0apostgresql";

const VERSIONS: [(&str, SslVersion); 4] = [
    ("TLSv1", SslVersion::TLS1),
    ("TLSv1.1", SslVersion::TLS1_1),
    ("TLSv1.2", SslVersion::TLS1_2),
    ("TLSv1.3", SslVersion::TLS1_3),
];

/// Index of TLS 1.2 in [`VERSIONS`].
const OLDEST_SECURE: usize = 2;

/// `SSL_R_UNEXPECTED_EOF_WHILE_READING` of OpenSSL.
const UNEXPECTED_END: i32 = 294;

/// What all connections share. OpenSSL takes about 50 ms to make it.
static CONNECTOR: LazyLock<Result<SslConnector, ErrorStack>> =
    LazyLock::new(|| Ok(SslConnector::builder(SslMethod::tls_client())?.build()));

type HandshakeError = Box<dyn Error + Send + Sync>;

/// How much of the server's certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verification {
    /// Nothing: the connection is only encrypted.
    None,
    /// The chain of certificates, and not the host name.
    Chain,
    /// The chain of certificates and the host name.
    Full,
}

/// Why a handshake has failed, unless the connection has ended.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum TlsFailure {
    #[error(transparent)]
    File(Fault),
    #[error("the certificate of the server is invalid: {0}")]
    Certificate(X509VerifyResult),
    #[error("the certificate of the server is for another host")]
    OtherHost,
    #[error("{0}")]
    Protocol(&'static str),
}

impl TlsFailure {
    /// Converts an error of OpenSSL, unless it only says that the connection has ended.
    pub(super) fn of_protocol(error: &(dyn Error + 'static)) -> Option<Self> {
        let stack = error.downcast_ref::<ssl::Error>()?.ssl_error()?;
        let cause = stack.errors().first()?;
        let reason = cause.reason().unwrap_or("unknown error of OpenSSL");
        (cause.reason_code() != UNEXPECTED_END).then_some(Self::Protocol(reason))
    }
}

/// TLS of the connections to a database.
#[derive(Clone)]
pub(super) struct DatabaseTls {
    parameters: Arc<ConnectionParameters>,
    root_file: Option<String>,
    verification: Verification,
    negotiation: SslNegotiation,
    sends_certificate: bool,
    oldest_version: SslVersion,
    newest_version: SslVersion,
}

impl DatabaseTls {
    /// Checks the parameters and their files, and sets the mode in `config`.
    pub(super) fn of(
        parameters: ConnectionParameters,
        servers: &[DatabaseServer],
        config: &mut Config,
    ) -> Result<Self, Fault> {
        let root_file = tls_files::root_file(&parameters);
        let (mode, verification) = mode_of(&parameters, root_file.as_deref())?;
        let negotiation = negotiation_of(&parameters, mode)?;
        config.ssl_mode(mode).ssl_negotiation(negotiation);
        if verification == Verification::Full && servers.iter().any(|server| server.lacks_name) {
            let problem = message!(
                "verify-full, or verify-ca without sslrootcert, needs the name in the certificate; hint: also set host"
            );
            return Err(parameters.cannot_use("hostaddr", problem));
        }

        let (oldest_version, newest_version) = versions_of(&parameters)?;
        let tls = Self {
            sends_certificate: sends_certificate(&parameters)?,
            parameters: Arc::new(parameters),
            root_file,
            verification,
            negotiation,
            oldest_version,
            newest_version,
        };
        if mode != SslMode::Disable && !servers.iter().all(DatabaseServer::is_socket) {
            tls.authorities()?;
            tls.identity()?;
        }
        Ok(tls)
    }

    /// Returns whether the certificate of the server is verified.
    pub(super) fn verifies(&self) -> bool {
        self.verification != Verification::None
    }

    /// Reads the authorities that verify the server, if it is verified.
    fn authorities(&self) -> Result<Option<X509Store>, Fault> {
        if self.verifies() {
            return tls_files::authorities(&self.parameters, self.root_file.as_deref()).map(Some);
        }
        for name in ["sslcrl", "sslcrldir"] {
            if self.parameters.bytes(name).is_some() {
                let problem = message!("the server is not verified; hint: also set sslrootcert");
                return Err(self.parameters.cannot_use(name, problem));
            }
        }
        Ok(None)
    }

    fn identity(&self) -> Result<Option<ClientIdentity>, Fault> {
        if !self.sends_certificate {
            return Ok(None);
        }
        tls_files::identity(&self.parameters)
    }

    /// Returns the settings of one connection. Reads the files again, so that a renewed certificate
    /// needs no restart.
    fn configure(&self) -> Result<ConnectConfiguration, HandshakeError> {
        let mut session = CONNECTOR.clone()?.configure()?;
        session.set_min_proto_version(Some(self.oldest_version))?;
        session.set_max_proto_version(Some(self.newest_version))?;
        let sni = self.parameters.bytes("sslsni");
        session.set_use_server_name_indication(sni.is_none_or(|value| value.starts_with(b"1")));
        if self.negotiation == SslNegotiation::Direct {
            session.set_alpn_protos(PROTOCOL)?;
        }

        // `failure_of_certificate` compares the names.
        session.set_verify_hostname(false);
        match self.authorities().map_err(TlsFailure::File)? {
            Some(authorities) => session.set_verify_cert_store(authorities)?,
            None => session.set_verify(SslVerifyMode::NONE),
        }

        if let Some(identity) = self.identity().map_err(TlsFailure::File)? {
            session.set_certificate(&identity.certificate)?;
            session.set_private_key(&identity.key)?;
            for authority in identity.authorities {
                session.add_chain_cert(authority)?;
            }
        }
        Ok(session)
    }
}

impl MakeTlsConnect<Socket> for DatabaseTls {
    type Stream = TlsStream<Socket>;
    type TlsConnect = TlsHandshake;
    type Error = std::convert::Infallible;

    fn make_tls_connect(&mut self, host: &str) -> Result<TlsHandshake, Self::Error> {
        Ok(TlsHandshake {
            tls: self.clone(),
            host: host.to_owned(),
        })
    }
}

/// The handshake with one server. It does nothing before that server has agreed to use TLS.
pub(super) struct TlsHandshake {
    tls: DatabaseTls,
    host: String,
}

impl TlsConnect<Socket> for TlsHandshake {
    type Stream = TlsStream<Socket>;
    type Error = HandshakeError;
    type Future = BoxFuture<'static, Result<Self::Stream, HandshakeError>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(self.run(socket))
    }
}

impl TlsHandshake {
    async fn run(self, socket: Socket) -> Result<TlsStream<Socket>, HandshakeError> {
        let mut session = self.tls.configure()?;
        // The connector gives the reason for a refused certificate only as text.
        let refusal = Arc::new(OnceLock::new());
        if self.tls.verifies() {
            let refusal = Arc::clone(&refusal);
            let host = (self.tls.verification == Verification::Full).then(|| self.host.clone());
            session.set_verify_callback(SslVerifyMode::PEER, move |is_valid, context| {
                if let Some(failure) = failure_of_certificate(is_valid, context, host.as_deref()) {
                    refusal.get_or_init(|| failure);
                }
                refusal.get().is_none()
            });
        }

        let connector = TlsConnector::new(session, &self.host);
        connector.connect(socket).await.map_err(|error| {
            let failure = refusal.get().cloned();
            match failure.or_else(|| TlsFailure::of_protocol(error.source()?)) {
                Some(failure) => HandshakeError::from(failure),
                None => io::Error::new(io::ErrorKind::ConnectionAborted, error).into(),
            }
        })
    }
}

/// Returns why a certificate of the chain is refused. `is_valid` is the verdict of OpenSSL, and
/// `host` the name that the server's own certificate must have.
fn failure_of_certificate(
    is_valid: bool,
    context: &X509StoreContextRef,
    host: Option<&str>,
) -> Option<TlsFailure> {
    if !is_valid {
        return Some(TlsFailure::Certificate(context.error()));
    }
    if context.error_depth() > 0 {
        return None;
    }
    let host = host?;
    let is_for_host = context
        .current_cert()
        .is_some_and(|certificate| host_name::is_for(certificate, host));
    (!is_for_host).then_some(TlsFailure::OtherHost)
}

/// Returns whether TLS is used, and how much is verified.
///
/// As in libpq, a root certificate turns on the verification of the chain, and `system` that of
/// the host name.
fn mode_of(
    parameters: &ConnectionParameters,
    root: Option<&str>,
) -> Result<(SslMode, Verification), Fault> {
    let modes = [
        "disable",
        "allow",
        "prefer",
        "require",
        "verify-ca",
        "verify-full",
    ];

    let is_system = root == Some(SYSTEM);
    let mode = match parameters.choice("sslmode", &modes)? {
        Some(mode) => mode,
        None if is_system => "verify-full",
        None if parameters
            .bytes("requiressl")
            .is_some_and(|value| value.starts_with(b"1")) =>
        {
            "require"
        }
        None => "prefer",
    };
    if is_system && mode != "verify-full" {
        return Err(Fault::configuration(message!(
            "cannot use sslrootcert=system with sslmode={mode}: any public certificate would do; hint: use sslmode=verify-full"
        )));
    }

    let weakest = if root.is_some() {
        Verification::Chain
    } else {
        Verification::None
    };
    Ok(match mode {
        "disable" => (SslMode::Disable, Verification::None),
        // For `allow`, libpq first tries without TLS. Here, TLS comes first.
        "allow" | "prefer" => (SslMode::Prefer, weakest),
        "require" => (SslMode::Require, weakest),
        // Anybody gets a certificate from the authorities of the system, so the name must fit.
        "verify-ca" if root.is_none() => (SslMode::Require, Verification::Full),
        "verify-ca" => (SslMode::Require, Verification::Chain),
        _ => (SslMode::Require, Verification::Full),
    })
}

fn negotiation_of(
    parameters: &ConnectionParameters,
    mode: SslMode,
) -> Result<SslNegotiation, Fault> {
    match parameters.choice("sslnegotiation", &["postgres", "direct"])? {
        Some("direct") if mode == SslMode::Require => Ok(SslNegotiation::Direct),
        Some("direct") => Err(parameters.cannot_use_value(
            "sslnegotiation",
            message!("sslmode does not demand TLS; hint: use sslmode=require or a stricter mode"),
        )),
        _ => Ok(SslNegotiation::Postgres),
    }
}

fn sends_certificate(parameters: &ConnectionParameters) -> Result<bool, Fault> {
    match parameters.choice("sslcertmode", &["disable", "allow", "require"])? {
        Some("require") => Err(parameters.cannot_use_value(
            "sslcertmode",
            message!("it cannot be checked that the server asks for the certificate; hint: use sslcertmode=allow"),
        )),
        mode => Ok(mode != Some("disable")),
    }
}

/// Returns the oldest and the newest version of TLS that are allowed.
fn versions_of(parameters: &ConnectionParameters) -> Result<(SslVersion, SslVersion), Fault> {
    let position_of = |name: &str, default: &str| {
        let text = parameters.text(name).unwrap_or_else(|| default.to_owned());
        let position = VERSIONS
            .iter()
            .position(|(known, _)| known.eq_ignore_ascii_case(&text));
        position.ok_or_else(|| {
            parameters.cannot_use_value(
                name,
                message!("unknown version; hint: use TLSv1.2 or TLSv1.3"),
            )
        })
    };

    let oldest = position_of("ssl_min_protocol_version", "TLSv1.2")?;
    let newest = position_of("ssl_max_protocol_version", "TLSv1.3")?;
    // OpenSSL refuses older versions in the handshake, and `prefer` would then connect without TLS.
    let oldest = oldest.max(OLDEST_SECURE);
    if newest < oldest {
        let problem = message!("the minimum is {}; hint: raise it", VERSIONS[oldest].0);
        return Err(parameters.cannot_use_value("ssl_max_protocol_version", problem));
    }
    Ok((VERSIONS[oldest].1, VERSIONS[newest].1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::connection_string;

    fn mode(query: &str) -> Result<(SslMode, Verification), String> {
        let parameters = connection_string::parse(&format!("postgres://b?{query}")).unwrap();
        let root = parameters.text("sslrootcert");
        mode_of(&parameters, root.as_deref()).map_err(|fault| fault.to_string())
    }

    #[test]
    fn a_url_with_which_no_handshake_can_succeed_is_refused() {
        for (query, words) in [
            (
                "ssl_min_protocol_version=TLSv1&ssl_max_protocol_version=TLSv1.1",
                "the minimum is TLSv1.2",
            ),
            ("host=a%00b&hostaddr=127.0.0.1", "NUL"),
        ] {
            let fault =
                crate::postgres::Database::parse(&format!("postgres://?{query}")).unwrap_err();
            assert!(fault.to_string().contains(words), "{fault}");
        }
    }

    #[test]
    fn modes_are_those_of_libpq() {
        use Verification::{Chain, Full, None};
        for (query, expected) in [
            ("", (SslMode::Prefer, None)),
            ("sslmode=disable", (SslMode::Disable, None)),
            ("sslmode=require", (SslMode::Require, None)),
            ("ssl=true", (SslMode::Require, None)),
            ("sslmode=verify-full&ssl=true", (SslMode::Require, Full)),
            ("sslmode=verify-ca", (SslMode::Require, Full)),
            ("sslrootcert=a&sslmode=verify-ca", (SslMode::Require, Chain)),
            ("sslrootcert=system", (SslMode::Require, Full)),
            ("sslrootcert=a.pem", (SslMode::Prefer, Chain)),
            ("sslrootcert=a&sslmode=require", (SslMode::Require, Chain)),
        ] {
            assert_eq!(mode(query), Ok(expected), "{query}");
        }
        let weak = mode("sslrootcert=system&sslmode=require").unwrap_err();
        assert!(weak.contains("verify-full"), "{weak}");
        let unknown = mode("sslmode=yes").unwrap_err();
        assert!(unknown.contains("sslmode=yes: unknown value"), "{unknown}");
    }
}
