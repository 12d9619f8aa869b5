//! TLS to PostgreSQL, with the parameters of libpq.

use std::sync::Arc;

use crate::{Fault, tls};
use rustls::{
    ClientConfig, ProtocolVersion, SupportedProtocolVersion, crypto::CryptoProvider,
    sign::SingleCertAndKey,
};
use tokio_postgres::{
    Config,
    config::{SslMode, SslNegotiation},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{
    authorities::TrustedAuthorities,
    parameters::ConnectionParameters,
    servers::DatabaseServer,
    tls_files::{self, SYSTEM},
    verifier::{CertificateVerifier, Verification},
};

/// Name of the protocol for ALPN. A server demands it if TLS begins at once.
const PROTOCOL: &[u8] = b"postgresql";

const VERSIONS: [&str; 4] = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];

/// TLS of a connection.
#[derive(Clone)]
pub(super) struct DatabaseTls {
    pub(super) connector: MakeRustlsConnect,
    /// Whether the certificate of the server is verified.
    pub(super) verifies: bool,
}

impl DatabaseTls {
    /// Reads the parameters and their files, and sets the mode in `config`.
    pub(super) fn of(
        parameters: &ConnectionParameters,
        servers: &[DatabaseServer],
        config: &mut Config,
    ) -> Result<Self, Fault> {
        let root = tls_files::root_file(parameters);
        let (mode, verification) = mode_of(parameters, root.as_deref())?;
        let negotiation = negotiation_of(parameters, mode)?;
        config.ssl_mode(mode).ssl_negotiation(negotiation);
        if verification == Verification::Full && servers.iter().any(|server| server.lacks_name) {
            let problem = "verify-full, or verify-ca without sslrootcert, needs the name in the certificate; hint: also set host";
            return Err(parameters.cannot_use("hostaddr", problem));
        }
        let sends_certificate = sends_certificate(parameters)?;
        let is_used = mode != SslMode::Disable && !servers.iter().all(DatabaseServer::is_socket);

        tls::install_provider();
        let provider = CryptoProvider::get_default().ok_or_else(|| {
            Fault::configuration(
                "cannot use TLS: the program has no cryptography provider for rustls",
            )
        })?;
        let mut verifier = CertificateVerifier {
            authorities: None,
            checks_name: verification == Verification::Full,
            algorithms: provider.signature_verification_algorithms,
        };
        if is_used {
            verifier.authorities =
                authorities(parameters, root.as_deref(), verification, provider)?;
        }
        let verifies = verifier.authorities.is_some();

        let mut client = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&versions_of(parameters)?)
            .map_err(|_| {
                let problem = "it leaves neither TLSv1.2 nor TLSv1.3; hint: raise it";
                parameters.cannot_use_value("ssl_max_protocol_version", problem)
            })?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();

        if is_used
            && sends_certificate
            && let Some(identity) = tls_files::identity(parameters, provider)?
        {
            client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        }
        client.enable_sni = parameters
            .bytes("sslsni")
            .is_none_or(|value| value.starts_with(b"1"));
        if negotiation == SslNegotiation::Direct {
            client.alpn_protocols = vec![PROTOCOL.to_vec()];
        }

        Ok(Self {
            connector: MakeRustlsConnect::new(client),
            verifies,
        })
    }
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
        return Err(Fault::configuration(format!(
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
            "sslmode does not demand TLS; hint: use sslmode=require or a stricter mode",
        )),
        _ => Ok(SslNegotiation::Postgres),
    }
}

fn sends_certificate(parameters: &ConnectionParameters) -> Result<bool, Fault> {
    match parameters.choice("sslcertmode", &["disable", "allow", "require"])? {
        Some("require") => Err(parameters.cannot_use_value(
            "sslcertmode",
            "it cannot be checked that the server asks for the certificate; hint: use sslcertmode=allow",
        )),
        mode => Ok(mode != Some("disable")),
    }
}

/// Returns the number of the TLS version that a parameter names.
fn version_number(
    parameters: &ConnectionParameters,
    name: &str,
    default: ProtocolVersion,
) -> Result<u16, Fault> {
    let Some(text) = parameters.text(name) else {
        return Ok(u16::from(default));
    };
    for (version, number) in VERSIONS.iter().zip(u16::from(ProtocolVersion::TLSv1_0)..) {
        if version.eq_ignore_ascii_case(&text) {
            return Ok(number);
        }
    }
    Err(parameters.cannot_use_value(name, "unknown version; hint: use TLSv1.2 or TLSv1.3"))
}

fn versions_of(
    parameters: &ConnectionParameters,
) -> Result<Vec<&'static SupportedProtocolVersion>, Fault> {
    let oldest = version_number(
        parameters,
        "ssl_min_protocol_version",
        ProtocolVersion::TLSv1_2,
    )?;
    let newest = version_number(
        parameters,
        "ssl_max_protocol_version",
        ProtocolVersion::TLSv1_3,
    )?;
    let mut versions = rustls::ALL_VERSIONS.to_vec();
    versions.retain(|supported| (oldest..=newest).contains(&u16::from(supported.version)));
    Ok(versions)
}

/// Returns the authorities that verify the server, if it is verified.
fn authorities(
    parameters: &ConnectionParameters,
    root: Option<&str>,
    verification: Verification,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<TrustedAuthorities>, Fault> {
    let list_parameter = ["sslcrl", "sslcrldir"]
        .into_iter()
        .find(|name| parameters.bytes(name).is_some());
    if verification == Verification::None {
        if let Some(name) = list_parameter {
            let problem = "the server is not verified; hint: also set sslrootcert";
            return Err(parameters.cannot_use(name, problem));
        }
        return Ok(None);
    }

    let certificates = tls_files::roots(parameters, root)?;
    let revoked = tls_files::revocation_lists(parameters)?;
    let authorities =
        TrustedAuthorities::new(certificates, revoked, provider).map_err(|cause| {
            let problem = format!("{cause}; hint: use a list of version 2, which has a crlnumber");
            parameters.cannot_use(list_parameter.unwrap_or("sslcrl"), problem)
        })?;
    Ok(Some(authorities))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::connection_string;

    fn mode(query: &str) -> Result<(SslMode, Verification), String> {
        let parameters = connection_string::parse(&format!("postgres://b?{query}")).unwrap();
        let root = parameters.text("sslrootcert");
        mode_of(&parameters, root.as_deref()).map_err(|fault| fault.detail)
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
