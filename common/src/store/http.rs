//! HTTP client for stores. It does not follow redirects.

use std::io;

use async_trait::async_trait;
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService,
};

use super::upload;
use crate::{
    Fault,
    web::client::{builder, built, client},
};

/// Connector for clients that do not follow redirects or decompress responses. The received bytes
/// are therefore the stored ones.
#[derive(Debug)]
pub(super) struct NoRedirects;

impl HttpConnector for NoRedirects {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = allows_http(options);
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

fn allows_http(options: &ClientOptions) -> bool {
    options
        .get_config_value(&object_store::ClientConfigKey::AllowHttp)
        .is_some_and(|value| {
            ["1", "true", "on", "yes", "y"].contains(&&*value.to_ascii_lowercase())
        })
}

#[derive(Debug)]
struct StoreClients {
    usual: reqwest::Client,
    /// Client without a read timeout, because that also runs while a request is sent.
    uploads: reqwest::Client,
}

/// Maximum number of retries of a read whose connection ends before the response. A network failure
/// leaves dead connections in the pool, and each would use up one of the few retries of
/// `object_store`.
const DEAD_CONNECTIONS: usize = 32;

impl StoreClients {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        use HttpErrorKind::{Interrupted, Request};
        if request.body().content_length() > upload::PIECE_BYTES {
            return upload::send(&self.uploads, request).await;
        }

        if request.method().is_safe() {
            for _ in 0..DEAD_CONNECTIONS {
                match self.usual.call(request.clone()).await {
                    Err(error) if matches!(error.kind(), Request | Interrupted) => {}
                    result => return result,
                }
            }
        }
        self.usual.call(request).await
    }
}

#[async_trait]
impl HttpService for StoreClients {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.send(request).await?;
        let region = response.headers().get("x-amz-bucket-region");
        match region.and_then(|region| region.to_str().ok()) {
            // `object_store` would drop the region.
            Some(region) if response.status() == 301 => Err(HttpError::new(
                HttpErrorKind::Unknown,
                io::Error::other(format!(
                    "<Code>PermanentRedirect</Code><Message>it is in {region}</Message>"
                )),
            )),
            _ => Ok(response),
        }
    }
}

/// Returns whether an endpoint is plain HTTP on the local machine. Only there, TLS is not required.
#[cfg(feature = "aws")]
pub(super) fn is_loopback(endpoint: &str) -> bool {
    url::Url::parse(endpoint)
        .is_ok_and(|url| url.scheme() == "http" && crate::web::netrc::is_this_machine(&url))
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

/// Returns whether an environment variable holds a URL with a user or a password.
fn has_credentials(variable: &str) -> bool {
    std::env::var(variable)
        .ok()
        .and_then(|text| url::Url::parse(&text).ok())
        .is_some_and(|url| !url.username().is_empty() || url.password().is_some())
}

/// Checks that no endpoint contains a user or a password, because it would be logged.
pub(super) fn check_endpoints() -> Result<(), Fault> {
    match ENDPOINTS.into_iter().find(|name| has_credentials(name)) {
        Some(name) => Err(Fault::configuration(message!(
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
