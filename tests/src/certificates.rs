//! Certificates for tests of secure connections, made anew in each run.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

pub use crate::components::CertificateFiles;

/// Authority that signs the certificates of a test.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    folder: PathBuf,
    root: PathBuf,
}

impl Authority {
    /// Creates an authority whose files are in `folder`.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn new(folder: &Path, name: &str) -> io::Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.self_signed(&key).map_err(io::Error::other)?;
        let root = folder.join(format!("{name}.pem"));
        fs::write(&root, certificate.pem())?;
        Ok(Self {
            issuer: Issuer::new(params, key),
            folder: folder.to_owned(),
            root,
        })
    }

    /// Returns the file of the root certificate.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates a certificate for `127.0.0.1` and `localhost`, with this common name.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn issue(&self, name: &str) -> io::Result<CertificateFiles> {
        self.issue_until(name, 4096)
    }

    /// As [`Authority::issue`], valid until the start of a year.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn issue_until(&self, name: &str, year: i32) -> io::Result<CertificateFiles> {
        let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params
            .signed_by(&key, &self.issuer)
            .map_err(io::Error::other)?;
        let path = |extension: &str| self.folder.join(format!("{name}.{extension}"));
        let files = CertificateFiles {
            certificate: path("crt"),
            key: path("key"),
            both: path("pem"),
        };
        fs::write(&files.certificate, certificate.pem())?;
        fs::write(&files.key, key.serialize_pem())?;
        fs::write(&files.both, key.serialize_pem() + &certificate.pem())?;
        Ok(files)
    }
}
