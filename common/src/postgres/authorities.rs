//! Verifies the certificate of a server against the trusted authorities.
//!
//! rustls verifies what the web allows. libpq also takes certificates of version 1, those that are
//! marked as an authority, and a host in the common name; the manual of PostgreSQL makes such ones.
//! For these, the chain is followed here. It must then have no constraints of names or policies.

use std::sync::Arc;

use rustls::{
    CertificateError, Error, OtherError, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime},
};

use super::certificate::X509Certificate;

/// Most authorities in a chain.
const DEPTH: usize = 8;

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
    web: Option<Arc<WebPkiServerVerifier>>,
    all: Vec<X509Certificate>,
    /// Those that another one has issued. They count only as long as that one does.
    intermediates: Vec<CertificateDer<'static>>,
    checks_revocation: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustedAuthorities {
    /// # Errors
    /// Returns why a list of revoked certificates cannot be read.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Self, String> {
        let parsed = Vec::from_iter(certificates.iter().map(|der| X509Certificate::parse(der)));
        let all = Vec::from_iter(parsed.iter().flatten().cloned());
        let has_issuer = |own: &X509Certificate| {
            !own.is_self_issued() && all.iter().any(|other| other.is_named_by(own))
        };
        let mut roots = RootCertStore::empty();
        let mut intermediates = Vec::new();
        for (der, parsed) in certificates.into_iter().zip(&parsed) {
            match parsed {
                Some(own) if has_issuer(own) => intermediates.push(der),
                // rustls takes any root, whatever that says about itself.
                Some(own) if !own.may_issue(0) || own.check_dates(UnixTime::now()).is_err() => {}
                _ => drop(roots.add_parsable_certificates([der])),
            }
        }
        let checks_revocation = !revoked.is_empty();
        let web = (!roots.is_empty()).then(|| {
            WebPkiServerVerifier::builder(Arc::new(roots))
                .with_crls(revoked)
                .enforce_revocation_expiration()
                .build()
        });
        Ok(Self {
            web: web.transpose().map_err(|error| error.to_string())?,
            all,
            intermediates,
            checks_revocation,
            algorithms,
        })
    }

    /// Verifies the chain, and the name of the host if `checks_name` is set.
    pub(super) fn verify(
        &self,
        chain: &PresentedChain<'_>,
        checks_name: bool,
    ) -> Result<(), Error> {
        let parsed = X509Certificate::parse(chain.certificate);
        if let Some(own) = &parsed {
            own.check_key_usage()?;
            let is_trusted_itself = own.is_self_issued() && self.all.contains(own);
            if own.is_version_1() || own.is_marked_as_authority() || is_trusted_itself {
                return self.verify_unusual(own, chain, checks_name);
            }
        }
        match (self.verify_as_web(chain), parsed) {
            // The name is checked last, after the chain.
            (Err(error), _) if is_of_name(&error) && !checks_name => Ok(()),
            // rustls has not compared this name with the constraints of the authorities.
            (Err(error), Some(own)) if is_of_name(&error) && own.is_for(chain.host) => {
                Ok(self.follow(&own, chain)?)
            }
            // An expired root is a more helpful cause.
            (Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)), Some(own)) => {
                let cause = self.follow(&own, chain).err();
                Err(cause.unwrap_or(CertificateError::UnknownIssuer).into())
            }
            (verified, _) => verified,
        }
    }

    fn verify_as_web(&self, chain: &PresentedChain<'_>) -> Result<(), Error> {
        let web = self.web.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let intermediates = [chain.intermediates, &self.intermediates].concat();
        web.verify_server_cert(
            chain.certificate,
            &intermediates,
            chain.host,
            &[],
            chain.now,
        )
        .map(drop)
    }

    fn verify_unusual(
        &self,
        own: &X509Certificate,
        chain: &PresentedChain<'_>,
        checks_name: bool,
    ) -> Result<(), Error> {
        self.follow(own, chain)?;
        if self.checks_revocation {
            return Err(CertificateError::Other(OtherError(Arc::new(UncheckedRevocation))).into());
        }
        if checks_name && !own.is_for(chain.host) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(())
    }

    /// Follows the chain up to a trusted certificate that has issued itself.
    fn follow(
        &self,
        own: &X509Certificate,
        chain: &PresentedChain<'_>,
    ) -> Result<(), CertificateError> {
        let sent = chain.intermediates.iter();
        let sent = Vec::from_iter(sent.filter_map(|der| X509Certificate::parse(der)));
        let mut current = own;
        for authorities_below in 0..=DEPTH {
            current.check_dates(chain.now)?;
            current.check_extensions()?;
            if current.is_self_issued() {
                let is_trusted = self.all.contains(current);
                return is_trusted
                    .then_some(())
                    .ok_or(CertificateError::UnknownIssuer);
            }
            let issuers = self.all.iter().chain(&sent).filter(|issuer| {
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

fn is_of_name(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        )
    )
}
