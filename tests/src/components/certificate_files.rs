//! The files that a component needs for TLS.

use std::path::PathBuf;

/// Files of a certificate and its key, in PEM.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// Certificate.
    pub certificate: PathBuf,
    /// Private key, without a password.
    pub key: PathBuf,
    /// Key and certificate in one file, as Kafka reads them.
    pub both: PathBuf,
}
