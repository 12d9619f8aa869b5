//! Verifies the certificate of a server against the trusted authorities.
//!
//! rustls verifies what the web allows. libpq also takes certificates of version 1, those that are
//! marked as an authority, and a host in the common name; the manual of PostgreSQL makes such ones.
//! For these, this file follows the chain. It must then have no name or policy constraints.

use std::sync::Arc;

use rustls::{
    CertificateError, Error, OtherError, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime},
};

use super::certificate::X509Certificate;

/// Maximum number of authorities in a chain.
const MAX_CHAIN_DEPTH: usize = 8;

/// The lists of revoked certificates cannot be applied to a certificate.
#[derive(Debug, thiserror::Error)]
#[error("revocation cannot be checked for a certificate of version 1 or of an authority")]
pub(super) struct UncheckedRevocation;

/// What a server presents.
pub(super) struct PresentedChain<'a> {
    pub(super) certificate: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
    pub(super) host: &'a ServerName<'a>,
    pub(super) now: UnixTime,
}

/// The certificates that the user trusts.
#[derive(Debug)]
pub(super) struct TrustedAuthorities {
    /// `None` if none of them may sign others.
    web_verifier: Option<Arc<WebPkiServerVerifier>>,
    certificates: Vec<X509Certificate>,
    /// Those that another one has issued. They count only as long as that one does.
    intermediates: Vec<CertificateDer<'static>>,
    checks_revocation: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustedAuthorities {
    /// Divides the trusted certificates into roots and intermediates, and builds the verifier of
    /// rustls. An expired certificate, or one that may not sign others, is no root.
    ///
    /// # Errors
    /// Returns why a list of revoked certificates cannot be read.
    pub(super) fn new(
        der_certificates: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let parsed: Vec<Option<X509Certificate>> = der_certificates
            .iter()
            .map(|der| X509Certificate::parse(der))
            .collect();
        let certificates: Vec<X509Certificate> = parsed.iter().flatten().cloned().collect();

        let mut roots = RootCertStore::empty();
        let mut intermediates = Vec::new();
        for (der, parsed) in der_certificates.into_iter().zip(&parsed) {
            if let Some(certificate) = parsed {
                let has_issuer = !certificate.is_self_issued()
                    && certificates
                        .iter()
                        .any(|issuer| issuer.is_named_by(certificate));
                if has_issuer {
                    intermediates.push(der);
                    continue;
                }
                // rustls takes any root, whatever that says about itself.
                if !certificate.may_issue(0) || certificate.check_dates(UnixTime::now()).is_err() {
                    continue;
                }
            }
            roots.add_parsable_certificates([der]);
        }

        let checks_revocation = !revoked.is_empty();
        let web_verifier = if roots.is_empty() {
            None
        } else {
            let verifier =
                WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider))
                    .with_crls(revoked)
                    .enforce_revocation_expiration()
                    .build()
                    .map_err(|error| error.to_string())?;
            Some(verifier)
        };

        Ok(Self {
            web_verifier,
            certificates,
            intermediates,
            checks_revocation,
            algorithms: provider.signature_verification_algorithms,
        })
    }

    /// Verifies the chain, and the name of the host if `checks_name` is set.
    pub(super) fn verify(
        &self,
        chain: &PresentedChain<'_>,
        checks_name: bool,
    ) -> Result<(), Error> {
        let parsed = X509Certificate::parse(chain.certificate);
        if let Some(certificate) = &parsed {
            certificate.check_key_usage()?;
            // libpq accepts these kinds of certificate, but rustls does not.
            let is_trusted_itself =
                certificate.is_self_issued() && self.certificates.contains(certificate);
            if certificate.is_version_1()
                || certificate.is_marked_as_authority()
                || is_trusted_itself
            {
                return self.verify_unusual(certificate, chain, checks_name);
            }
        }

        match (self.verify_as_web(chain), parsed) {
            // The name is checked last, after the chain.
            (Err(error), _) if is_name_mismatch(&error) && !checks_name => Ok(()),
            // rustls has not compared this name with the constraints of the authorities.
            (Err(error), Some(certificate))
                if is_name_mismatch(&error) && certificate.is_for(chain.host) =>
            {
                Ok(self.follow_chain(&certificate, chain)?)
            }
            // An expired root is a more helpful cause.
            (
                Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)),
                Some(certificate),
            ) => {
                let cause = self.follow_chain(&certificate, chain).err();
                Err(cause.unwrap_or(CertificateError::UnknownIssuer).into())
            }
            (verified, _) => verified,
        }
    }

    fn verify_as_web(&self, chain: &PresentedChain<'_>) -> Result<(), Error> {
        let web_verifier = self
            .web_verifier
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?;
        let intermediates = [chain.intermediates, &self.intermediates].concat();
        web_verifier
            .verify_server_cert(
                chain.certificate,
                &intermediates,
                chain.host,
                &[],
                chain.now,
            )
            .map(drop)
    }

    /// Verifies a certificate that libpq accepts and rustls does not.
    fn verify_unusual(
        &self,
        certificate: &X509Certificate,
        chain: &PresentedChain<'_>,
        checks_name: bool,
    ) -> Result<(), Error> {
        self.follow_chain(certificate, chain)?;
        if self.checks_revocation {
            return Err(CertificateError::Other(OtherError(Arc::new(UncheckedRevocation))).into());
        }
        if checks_name && !certificate.is_for(chain.host) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(())
    }

    /// Follows the chain up to a trusted certificate that has issued itself.
    fn follow_chain(
        &self,
        certificate: &X509Certificate,
        chain: &PresentedChain<'_>,
    ) -> Result<(), CertificateError> {
        let presented: Vec<X509Certificate> = chain
            .intermediates
            .iter()
            .filter_map(|der| X509Certificate::parse(der))
            .collect();

        let mut current = certificate;
        for authorities_below in 0..=MAX_CHAIN_DEPTH {
            current.check_dates(chain.now)?;
            current.check_extensions()?;
            if current.is_self_issued() {
                if self.certificates.contains(current) {
                    return Ok(());
                }
                return Err(CertificateError::UnknownIssuer);
            }

            let issuers = self.certificates.iter().chain(&presented).filter(|issuer| {
                issuer.is_named_by(current)
                    && issuer.may_issue(authorities_below)
                    && issuer.has_issued(current, self.algorithms.all)
            });
            // A renewed authority has the same key. Of several valid ones, a trusted one is first.
            let issuer = issuers.min_by_key(|issuer| issuer.check_dates(chain.now).is_err());
            current = issuer.ok_or(CertificateError::UnknownIssuer)?;
        }
        Err(CertificateError::UnknownIssuer)
    }
}

fn is_name_mismatch(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        )
    )
}
