//! Creates the HTTP clients. None of them follows redirects.

use std::{ffi::OsString, path::Path, time::Duration};

use parking_lot::Mutex;

use crate::{Fault, clock::Stopwatch, fault::with_sources, store::pace::SILENCE, tls};

/// Environment variable of the tools of AWS, with a PEM file of certificate authorities.
const AUTHORITIES: &str = "AWS_CA_BUNDLE";

/// Reads certificate authorities that the system does not know.
fn authorities(variable: &str, file: &Path) -> Result<Vec<reqwest::Certificate>, Fault> {
    let cannot = |why: &dyn std::fmt::Display| {
        Fault::configuration(message!(
            "cannot read {variable}={}: {why}; hint: name a PEM file with certificates",
            file.display()
        ))
    };

    let pem = std::fs::read(file).map_err(|error| cannot(&error))?;
    let certificates =
        reqwest::Certificate::from_pem_bundle(&pem).map_err(|error| cannot(&error))?;
    if certificates.is_empty() {
        return Err(cannot(&"it has no certificate"));
    }
    Ok(certificates)
}

/// Creates a client with a read timeout.
pub(crate) fn client(https_only: bool) -> Result<reqwest::Client, Fault> {
    built(builder(https_only)?.read_timeout(SILENCE))
}

/// Creates a client for the web server of a store.
pub(crate) fn web_client(uses_tls: bool) -> Result<reqwest::Client, Fault> {
    any_web_client(uses_tls, |builder| builder.read_timeout(SILENCE))
}

/// Creates a client for an input. It has no read timeout, because its caller waits much longer.
pub(crate) fn input_client(uses_tls: bool) -> Result<reqwest::Client, Fault> {
    any_web_client(uses_tls, |builder| {
        builder.connect_timeout(Duration::from_secs(15))
    })
}

/// Creates a client for any web server. Without TLS, it also works on a machine that has no
/// certificate authorities.
pub(crate) fn any_web_client(
    uses_tls: bool,
    configure: impl Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
) -> Result<reqwest::Client, Fault> {
    let new_builder = || builder(false).map(&configure);
    if uses_tls {
        check_system_file()?;
        return built(new_builder()?);
    }
    // The authorities are tried first all the same, because a proxy can use TLS.
    built(new_builder()?).or_else(|_| built(new_builder()?.tls_certs_only([])))
}

/// Environment variable with a PEM file that replaces the authorities of the system.
const SYSTEM_AUTHORITIES: &str = "SSL_CERT_FILE";

fn system_file() -> Option<OsString> {
    std::env::var_os(SYSTEM_AUTHORITIES).filter(|file| !file.is_empty())
}

/// Checks the file in `SSL_CERT_FILE`, because the TLS library ignores an invalid one.
fn check_system_file() -> Result<(), Fault> {
    match system_file() {
        Some(file) => authorities(SYSTEM_AUTHORITIES, Path::new(&file)).map(drop),
        None => Ok(()),
    }
}

/// Time for which new clients share the authorities of the system. A job creates many at its start.
const SHARING_TIME: Duration = Duration::from_secs(10);

/// The authorities of the system, as they were last read.
struct SystemAuthorities {
    age: Stopwatch,
    /// The file and the directory that the environment has named.
    places: [Option<OsString>; 2],
    certificates: Vec<reqwest::Certificate>,
}

/// Returns the authorities that the TLS library would read for each client, which takes about 25 ms. Returns `None`
/// if that library must look for them itself.
fn system_authorities() -> Option<Vec<reqwest::Certificate>> {
    static LAST: Mutex<Option<SystemAuthorities>> = Mutex::new(None);
    if !crate::platform::READS_CERTIFICATE_FILE {
        return None;
    }

    // In a forked child, the lock can be held for good.
    let mut last = LAST.try_lock_for(Duration::from_millis(100))?;
    let places = [SYSTEM_AUTHORITIES, "SSL_CERT_DIR"].map(std::env::var_os);
    last.take_if(|last| last.places != places || last.age.elapsed() > SHARING_TIME);
    let SystemAuthorities { certificates, .. } = last.get_or_insert_with(|| SystemAuthorities {
        age: Stopwatch::start(),
        places,
        certificates: rustls_native_certs::load_native_certs()
            .certs
            .into_iter()
            // One unusable certificate would fail each client.
            .filter(|der| rustls::RootCertStore::empty().add(der.clone()).is_ok())
            .filter_map(|der| reqwest::Certificate::from_der(&der).ok())
            .collect(),
    });
    (!certificates.is_empty()).then(|| certificates.clone())
}

/// Returns the builder of an HTTP client that follows no redirects, and trusts the certificate
/// authorities that the environment names.
pub(crate) fn builder(https_only: bool) -> Result<reqwest::ClientBuilder, Fault> {
    tls::install_provider();
    let mut builder = reqwest::Client::builder();
    if let Some(file) = std::env::var_os(AUTHORITIES).filter(|file| !file.is_empty()) {
        builder = builder.tls_certs_merge(authorities(AUTHORITIES, Path::new(&file))?);
    }
    if let Some(certificates) = system_authorities() {
        builder = builder.tls_certs_only(certificates);
    }
    // A wrong file matters only with TLS, so `check_system_file` reports it.
    if !crate::platform::READS_CERTIFICATE_FILE
        && let Some(file) = system_file()
        && let Ok(certificates) = authorities(SYSTEM_AUTHORITIES, Path::new(&file))
    {
        builder = builder.tls_certs_only(certificates);
    }

    Ok(builder
        .redirect(reqwest::redirect::Policy::none())
        .https_only(https_only)
        .connect_timeout(Duration::from_secs(5))
        .pool_idle_timeout(Duration::from_secs(60))
        .user_agent(concat!("geoclaim/", env!("CARGO_PKG_VERSION"))))
}

pub(crate) fn built(builder: reqwest::ClientBuilder) -> Result<reqwest::Client, Fault> {
    builder.build().or_else(|error| {
        check_system_file()?;
        let cause = with_sources(&error);
        Err(Fault::configuration(message!(
            "cannot create HTTP client: {cause}; hint: install the certificate authorities of the system, or name a PEM file in SSL_CERT_FILE"
        )))
    })
}
