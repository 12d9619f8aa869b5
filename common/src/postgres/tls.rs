//! TLS to PostgreSQL, with the parameters and environment variables of libpq.
//!
//! | Parameter | Variable | File in `~/.postgresql` |
//! | --- | --- | --- |
//! | `sslmode` | `PGSSLMODE` | |
//! | `sslrootcert` | `PGSSLROOTCERT` | `root.crt` |
//! | `sslcert` | `PGSSLCERT` | `postgresql.crt` |
//! | `sslkey` | `PGSSLKEY` | `postgresql.key` |

use std::{env, sync::Arc};

use crate::{Fault, tls};
use percent_encoding::percent_decode_str;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::verifier::{CertificateVerifier, Verification};

/// Value of `sslrootcert` for the root certificates of the operating system.
const SYSTEM: &str = "system";

/// TLS parameters of a connection.
#[derive(Debug, Default)]
pub(super) struct TlsParameters {
    mode: Option<String>,
    root: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
}

impl TlsParameters {
    /// Removes the parameters from a URL, because `tokio_postgres` knows only some of them. Returns
    /// them and the rest.
    pub(super) fn take_from(url: &str) -> (Self, String) {
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let mut found = Self::default();
        let mut rest = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let slot = match name {
                "sslmode" => &mut found.mode,
                "sslrootcert" => &mut found.root,
                "sslcert" => &mut found.certificate,
                "sslkey" => &mut found.key,
                _ => {
                    rest.push(pair);
                    continue;
                }
            };
            *slot = Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
        }
        let url = match rest.is_empty() {
            true => base.to_owned(),
            false => format!("{base}?{}", rest.join("&")),
        };
        (found, url)
    }

    /// Adds what the environment and the user's files set.
    pub(super) fn or_environment(self) -> Self {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let file = |name| {
            let path = crate::platform::postgres_folder()?.join(name);
            path.is_file().then(|| path.display().to_string())
        };
        let or = |own: Option<String>, name, default| {
            own.or_else(|| variable(name)).or_else(|| file(default))
        };
        Self {
            mode: self.mode.or_else(|| variable("PGSSLMODE")),
            root: or(self.root, "PGSSLROOTCERT", "root.crt"),
            certificate: or(self.certificate, "PGSSLCERT", "postgresql.crt"),
            key: or(self.key, "PGSSLKEY", "postgresql.key"),
        }
    }

    /// Returns whether TLS is used, and how much is verified.
    ///
    /// As in libpq, a root certificate turns on the verification of the chain, and `system` that of
    /// the host name.
    fn mode(&self) -> Result<(SslMode, Verification), Fault> {
        let is_system = self.root.as_deref() == Some(SYSTEM);
        let default = if is_system { "verify-full" } else { "prefer" };
        let mode = self.mode.as_deref().unwrap_or(default);
        let weakest = match self.root {
            Some(_) => Verification::Chain,
            None => Verification::None,
        };
        let found = match mode {
            "disable" => (SslMode::Disable, Verification::None),
            // libpq first tries without TLS. Here, TLS comes first.
            "allow" | "prefer" => (SslMode::Prefer, weakest),
            "require" => (SslMode::Require, weakest),
            "verify-ca" => (SslMode::Require, Verification::Chain),
            "verify-full" => (SslMode::Require, Verification::Full),
            _ => {
                return Err(Fault::configuration(format!(
                    "cannot use sslmode={mode}: unknown mode; use disable, prefer, require, verify-ca or verify-full"
                )));
            }
        };
        if is_system && found.1 != Verification::Full {
            return Err(Fault::configuration(format!(
                "cannot use sslrootcert=system with sslmode={mode}: any public certificate would do; use sslmode=verify-full"
            )));
        }
        Ok(found)
    }

    /// Returns the TLS mode of the connection, and the connector.
    pub(super) fn connector(&self) -> Result<(SslMode, MakeRustlsConnect), Fault> {
        let (mode, verification) = self.mode()?;
        tls::install_provider();
        let (roots, trusted) = match (verification, self.root.as_deref()) {
            (Verification::None, _) => (RootCertStore::empty(), Vec::new()),
            (_, None | Some(SYSTEM)) => (system_roots(), Vec::new()),
            (_, Some(file)) => (roots(file)?, certificates(file)?),
        };
        let verifier = CertificateVerifier::new(roots, trusted, verification)?;
        let config = ClientConfig::builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                let chain = certificates(certificate)?;
                let secret =
                    PrivateKeyDer::from_pem_file(key).map_err(|error| cannot(key, error))?;
                config
                    .with_client_auth_cert(chain, secret)
                    .map_err(|error| cannot(certificate, error))?
            }
            (Some(_), None) => {
                return Err(Fault::configuration(
                    "cannot use sslcert without its key; set sslkey to the file of the private key",
                ));
            }
            (None, _) => config.with_no_client_auth(),
        };
        Ok((mode, MakeRustlsConnect::new(config)))
    }
}

fn cannot(file: &str, why: impl std::fmt::Display) -> Fault {
    Fault::configuration(format!(
        "cannot read {file}: {why}; use a PEM file without a password"
    ))
}

fn certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let found =
        CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match found {
        Ok(found) if found.is_empty() => Err(cannot(file, "it has no certificate")),
        found => found.map_err(|error| cannot(file, error)),
    }
}

fn roots(file: &str) -> Result<RootCertStore, Fault> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(file)? {
        roots
            .add(certificate)
            .map_err(|error| cannot(file, error))?;
    }
    Ok(roots)
}

/// Returns the root certificates of the operating system, without those that cannot be read.
fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(url: &str) -> Result<(SslMode, Verification), String> {
        let (found, _) = TlsParameters::take_from(url);
        found.mode().map_err(|fault| fault.detail)
    }

    #[test]
    fn parameters_of_libpq_are_taken_from_the_url() {
        let url = "postgres://a@b/c?sslrootcert=%2Fa%20b.pem&application_name=x&sslmode=require";
        let (found, rest) = TlsParameters::take_from(url);
        assert_eq!(rest, "postgres://a@b/c?application_name=x");
        assert_eq!(found.root.as_deref(), Some("/a b.pem"));
        assert_eq!(found.mode(), Ok((SslMode::Require, Verification::Chain)));
    }

    #[test]
    fn modes_are_those_of_libpq() {
        use Verification::{Chain, Full, None};
        for (query, expected) in [
            ("", (SslMode::Prefer, None)),
            ("sslmode=disable", (SslMode::Disable, None)),
            ("sslmode=require", (SslMode::Require, None)),
            ("sslmode=verify-ca", (SslMode::Require, Chain)),
            ("sslrootcert=system", (SslMode::Require, Full)),
            ("sslrootcert=a.pem", (SslMode::Prefer, Chain)),
        ] {
            assert_eq!(
                mode(&format!("postgres://b?{query}")),
                Ok(expected),
                "{query}"
            );
        }
        let weak = mode("postgres://b?sslrootcert=system&sslmode=require").unwrap_err();
        assert!(weak.contains("verify-full"), "{weak}");
        let unknown = mode("postgres://b?sslmode=yes").unwrap_err();
        assert!(unknown.contains("unknown mode"), "{unknown}");
    }
}
