//! HTTP client for stores. It does not follow redirects.

use std::{io, path::Path, time::Duration};

use async_trait::async_trait;
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService,
};

use super::{pace::SILENCE, upload};
use crate::{Fault, fault::with_sources, tls};

/// Connector for clients that do not follow redirects or decompress responses. The received bytes
/// are therefore the stored ones.
#[derive(Debug)]
pub(super) struct NoRedirects;

impl HttpConnector for NoRedirects {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options
            .get_config_value(&object_store::ClientConfigKey::AllowHttp)
            .is_some_and(|value| {
                ["1", "true", "on", "yes", "y"].contains(&&*value.to_ascii_lowercase())
            });
        let unusable = |fault: Fault| object_store::Error::Generic {
            store: "http",
            source: fault.into(),
        };
        Ok(HttpClient::new(StoreClients {
            usual: client(!allows_http).map_err(unusable)?,
            uploads: builder(!allows_http).and_then(built).map_err(unusable)?,
        }))
    }
}

#[derive(Debug)]
struct StoreClients {
    usual: reqwest::Client,
    /// Client without a read timeout, because that also runs while a request is sent.
    uploads: reqwest::Client,
}

/// Maximum number of repeats of a read whose connection ends before the answer. A cut line leaves dead
/// connections in the pool, and each of them would use up one of the few retries of `object_store`.
const DEAD_CONNECTIONS: usize = 32;

impl StoreClients {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        use HttpErrorKind::{Interrupted, Request};
        if request.body().content_length() > upload::PIECE_BYTES {
            return upload::send(&self.uploads, request).await;
        }
        for _ in (0..DEAD_CONNECTIONS).filter(|_| request.method().is_safe()) {
            match self.usual.call(request.clone()).await {
                Err(error) if matches!(error.kind(), Request | Interrupted) => {}
                answer => return answer,
            }
        }
        self.usual.call(request).await
    }
}

#[async_trait]
impl HttpService for StoreClients {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = self.send(request).await?;
        let region = answer.headers().get("x-amz-bucket-region");
        match region.and_then(|region| region.to_str().ok()) {
            // `object_store` would drop the region.
            Some(region) if answer.status() == 301 => Err(HttpError::new(
                HttpErrorKind::Unknown,
                io::Error::other(format!(
                    "<Code>PermanentRedirect</Code><Message>it is in {region}</Message>"
                )),
            )),
            _ => Ok(answer),
        }
    }
}

/// Environment variable of the tools of AWS, with a PEM file of certificate authorities.
const AUTHORITIES: &str = "AWS_CA_BUNDLE";

/// Reads certificate authorities that the system does not know.
fn authorities(variable: &str, file: &Path) -> Result<Vec<reqwest::Certificate>, Fault> {
    let cannot = |why: &dyn std::fmt::Display| {
        Fault::configuration(format!(
            "cannot read {variable}={}: {why}; hint: name a PEM file with certificates",
            file.display()
        ))
    };
    let text = std::fs::read(file).map_err(|error| cannot(&error))?;
    match reqwest::Certificate::from_pem_bundle(&text) {
        Ok(found) if found.is_empty() => Err(cannot(&"it has no certificate")),
        found => found.map_err(|error| cannot(&error)),
    }
}

/// Creates a client that does not follow redirects.
pub(super) fn client(https_only: bool) -> Result<reqwest::Client, Fault> {
    built(builder(https_only)?.read_timeout(SILENCE))
}

/// Creates such a client for the web server of a store.
pub(super) fn web_client(uses_tls: bool) -> Result<reqwest::Client, Fault> {
    any_web_client(uses_tls, |builder| builder.read_timeout(SILENCE))
}

/// Creates such a client for an input. It has no read timeout, because its caller waits much longer.
pub(super) fn input_client(uses_tls: bool) -> Result<reqwest::Client, Fault> {
    any_web_client(uses_tls, |builder| {
        builder.connect_timeout(Duration::from_secs(15))
    })
}

/// Without TLS, a client needs no certificate authorities.
pub(super) fn any_web_client(
    uses_tls: bool,
    configure: impl Fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
) -> Result<reqwest::Client, Fault> {
    let start = || builder(false).map(&configure);
    if uses_tls {
        return check_system_file().and_then(|()| built(start()?));
    }
    // A proxy can have TLS all the same.
    built(start()?).or_else(|_| built(start()?.tls_certs_only([])))
}

/// Environment variable with a PEM file that replaces the authorities of the system.
const SYSTEM_AUTHORITIES: &str = "SSL_CERT_FILE";

fn system_file() -> Option<std::ffi::OsString> {
    std::env::var_os(SYSTEM_AUTHORITIES).filter(|file| !file.is_empty())
}

/// Checks that file. The TLS library ignores a wrong one.
fn check_system_file() -> Result<(), Fault> {
    match system_file() {
        Some(file) => authorities(SYSTEM_AUTHORITIES, Path::new(&file)).map(drop),
        None => Ok(()),
    }
}

fn builder(https_only: bool) -> Result<reqwest::ClientBuilder, Fault> {
    tls::install_provider();
    let mut builder = reqwest::Client::builder();
    if let Some(file) = std::env::var_os(AUTHORITIES).filter(|file| !file.is_empty()) {
        builder = builder.tls_certs_merge(authorities(AUTHORITIES, Path::new(&file))?);
    }
    // A wrong file matters only with TLS, so `check_system_file` reports it.
    if let Some(file) = system_file().filter(|_| !crate::platform::READS_CERTIFICATE_FILE)
        && let Ok(found) = authorities(SYSTEM_AUTHORITIES, Path::new(&file))
    {
        builder = builder.tls_certs_only(found);
    }
    Ok(builder
        .redirect(reqwest::redirect::Policy::none())
        .https_only(https_only)
        .connect_timeout(Duration::from_secs(5))
        .pool_idle_timeout(Duration::from_secs(60))
        .user_agent(concat!("geoclaim/", env!("CARGO_PKG_VERSION"))))
}

fn built(builder: reqwest::ClientBuilder) -> Result<reqwest::Client, Fault> {
    builder.build().or_else(|error| {
        check_system_file()?;
        let cause = with_sources(&error);
        Err(Fault::configuration(format!(
            "cannot create HTTP client: {cause}; hint: install the certificate authorities of the system, or name a PEM file in SSL_CERT_FILE"
        )))
    })
}

/// Returns whether an endpoint is plain HTTP on the local machine. Only there, TLS is not required.
#[cfg(feature = "aws")]
pub(super) fn is_loopback(endpoint: &str) -> bool {
    url::Url::parse(endpoint).is_ok_and(|url| {
        url.scheme() == "http"
            && matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
    })
}

/// Environment variables with an endpoint. The client libraries log their values.
const ENDPOINTS: [&str; 6] = [
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_ENDPOINT",
    "GOOGLE_BASE_URL",
];

/// Checks that no endpoint contains a user or a password, because it would be logged.
pub(super) fn check_endpoints() -> Result<(), Fault> {
    let has_credentials = |name: &&&'static str| {
        let url = std::env::var(**name)
            .ok()
            .and_then(|text| url::Url::parse(&text).ok());
        url.is_some_and(|url| !url.username().is_empty() || url.password().is_some())
    };
    match ENDPOINTS.iter().find(has_credentials) {
        Some(name) => Err(Fault::configuration(format!(
            "cannot use {name}: it contains a user or a password, which would be logged; hint: set credentials in their own variables"
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};

    use object_store::client::HttpRequestBody;

    use super::*;

    #[tokio::test]
    async fn only_a_read_outlasts_many_dead_connections() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for (number, mut stream) in listener.incoming().flatten().take(10).enumerate() {
                let head = BufReader::new(&stream).lines().map_while(Result::ok);
                head.take_while(|line| !line.is_empty()).for_each(drop);
                if number == 9 {
                    stream.write_all(b"HTTP/1.1 204 Empty\r\n\r\n").unwrap();
                }
            }
        });
        let options = ClientOptions::new().with_allow_http(true);
        let client = NoRedirects.connect(&options).unwrap();
        let send = |method: &str| {
            let mut request = HttpRequest::new(HttpRequestBody::empty());
            *request.uri_mut() = url.parse().unwrap();
            *request.method_mut() = method.parse().unwrap();
            client.execute(request)
        };
        assert!(send("DELETE").await.is_err());
        assert_eq!(send("GET").await.unwrap().status(), 204);
    }
}
