//! Verification of the certificate of a PostgreSQL server, as far as `sslmode` demands it.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{
        WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
        verify_tls13_signature_with_raw_key,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::{
    authorities::{PresentedChain, TrustedAuthorities},
    certificate::X509Certificate,
};

/// How much of the server's certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verification {
    /// Nothing: the connection is only encrypted.
    None,
    /// The chain of certificates, and not the host name.
    Chain,
    /// The chain of certificates and the host name.
    Full,
}

/// Verifies the certificate of a PostgreSQL server.
#[derive(Debug)]
pub(super) struct CertificateVerifier {
    /// `None` if the certificate is not verified.
    pub(super) authorities: Option<TrustedAuthorities>,
    /// Whether the certificate must be for the name of the host.
    pub(super) checks_name: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// Returns a certificate that rustls cannot parse, such as one of version 1.
fn unusual(certificate: &CertificateDer<'_>) -> Option<X509Certificate> {
    ParsedCertificate::try_from(certificate).err()?;
    X509Certificate::parse(certificate)
}

impl ServerCertVerifier for CertificateVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(authorities) = &self.authorities {
            let chain = PresentedChain {
                certificate,
                intermediates,
                host,
                now,
            };
            authorities.verify(&chain, self.checks_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // rustls does the check unless it cannot parse the certificate, such as one of version 1.
        let Some(certificate) = unusual(certificate) else {
            return verify_tls12_signature(message, certificate, signature, &self.algorithms);
        };
        let algorithms = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| *algorithms);
        if !certificate.has_signed(message, signature.signature(), algorithms) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = unusual(certificate).and_then(|parsed| parsed.public_key()) else {
            return verify_tls13_signature(message, certificate, signature, &self.algorithms);
        };
        verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// Certificate for `db.example` that signs itself, as `openssl req -x509` makes it. It is valid
    /// until 2126.
    const SELF_SIGNED: &str = "-----BEGIN CERTIFICATE-----
MIIBmDCCAT6gAwIBAgIUEXjYjiG1Ef9GCTzGWr8dSq+s9jQwCgYIKoZIzj0EAwIw
FTETMBEGA1UEAwwKZGIuZXhhbXBsZTAgFw0yNjEyMjAwNzQwMTNaGA8yMTI2MTEy
NjA3NDAxM1owFTETMBEGA1UEAwwKZGIuZXhhbXBsZTBZMBMGByqGSM49AgEGCCqG
SM49AwEHA0IABMx87Rbs5Zg71y6c6SJ/5wX3pFltGGuQZwJW58/SJib4hWH+1DeK
udialzRG44enPPE3ES2l2tQ/ZxJOxxxHxUejajBoMB0GA1UdDgQWBBTvlzw8L8vh
FKYvCUH0J84Tdejl8jAfBgNVHSMEGDAWgBTvlzw8L8vhFKYvCUH0J84Tdejl8jAP
BgNVHRMBAf8EBTADAQH/MBUGA1UdEQQOMAyCCmRiLmV4YW1wbGUwCgYIKoZIzj0E
AwIDSAAwRQIhAJ6rkoneSD9YUCjSJS/kmGwSKIKGvqGWW7AsBHFvhNBAAiAtHgWA
y++qVD1cuHLQloYJja0IZ6MldyfWAx6nHdoigg==
-----END CERTIFICATE-----";

    const YEAR_2027: u64 = 1_800_000_000;
    const YEAR_2200: u64 = 7_270_000_000;

    fn certificate() -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(SELF_SIGNED.as_bytes()).unwrap()
    }

    /// Returns whether a server with that certificate is accepted at a time in seconds since 1970.
    fn is_accepted(
        verification: Verification,
        trusted: &[CertificateDer<'static>],
        host: &str,
        seconds: u64,
    ) -> bool {
        crate::tls::install_provider();
        let provider = rustls::crypto::CryptoProvider::get_default().unwrap();
        let authorities = TrustedAuthorities::new(trusted.to_vec(), Vec::new(), provider).unwrap();
        let verifier = CertificateVerifier {
            authorities: Some(authorities),
            checks_name: verification == Verification::Full,
            algorithms: provider.signature_verification_algorithms,
        };

        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let host = ServerName::try_from(host).unwrap();
        verifier
            .verify_server_cert(&certificate(), &[], &host, &[], now)
            .is_ok()
    }

    #[test]
    fn a_server_can_have_the_root_certificate_itself() {
        use Verification::{Chain, Full};
        crate::tls::install_provider();
        let trusted = [certificate()];

        assert!(is_accepted(Full, &trusted, "db.example", YEAR_2027));
        assert!(is_accepted(Chain, &trusted, "other.example", YEAR_2027));
        assert!(!is_accepted(Full, &trusted, "other.example", YEAR_2027));
        assert!(!is_accepted(Full, &trusted, "db.example", YEAR_2200));
        assert!(!is_accepted(Full, &[], "db.example", YEAR_2027));
    }
}
