//! Clients for the buckets of S3, Google Cloud Storage and Azure Blob Storage.

use std::time::Duration;

#[cfg(feature = "aws")]
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
#[cfg(feature = "azure")]
use object_store::azure::{MicrosoftAzure, MicrosoftAzureBuilder};
#[cfg(feature = "gcp")]
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::{BackoffConfig, ObjectStore, RetryConfig, path::Path, prefix::PrefixStore};
use url::Url;

use super::{Retries, Store, fault_of, http, resume::resuming};
use crate::Fault;

/// Opens a bucket of S3 or of a compatible store.
#[cfg(feature = "aws")]
pub(super) fn s3(url: &Url, retries: Retries) -> Result<AmazonS3, Fault> {
    built(s3_builder(url, retries)?.build())
}

#[cfg(feature = "aws")]
pub(super) fn s3_builder(url: &Url, retries: Retries) -> Result<AmazonS3Builder, Fault> {
    http::check_endpoints()?;
    let mut builder = super::profile::complete(AmazonS3Builder::from_env())?
        .with_url(bucket_url(url))
        .with_retry(retries.into());
    if s3_endpoint(&builder).is_some_and(|endpoint| http::is_loopback(&endpoint)) {
        builder = builder.with_allow_http(true);
    }
    Ok(builder.with_http_connector(http::NoRedirects))
}

/// Returns the configured endpoint. The one for S3 comes before the general one.
#[cfg(feature = "aws")]
pub(super) fn s3_endpoint(builder: &AmazonS3Builder) -> Option<String> {
    [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
        .iter()
        .find_map(|key| builder.get_config_value(key))
}

/// Opens a bucket of Google Cloud Storage.
#[cfg(feature = "gcp")]
pub(super) fn google(url: &Url, retries: Retries) -> Result<GoogleCloudStorage, Fault> {
    built(google_builder(url, retries)?.build())
}

#[cfg(feature = "gcp")]
pub(super) fn google_builder(
    url: &Url,
    retries: Retries,
) -> Result<GoogleCloudStorageBuilder, Fault> {
    http::check_endpoints()?;
    let builder = GoogleCloudStorageBuilder::from_env()
        .with_url(bucket_url(url))
        .with_retry(retries.into());
    Ok(builder.with_http_connector(http::NoRedirects))
}

/// Opens a container of Azure Blob Storage.
#[cfg(feature = "azure")]
pub(super) fn azure(url: &Url, retries: Retries) -> Result<MicrosoftAzure, Fault> {
    built(azure_builder(url, retries)?.build())
}

#[cfg(feature = "azure")]
pub(super) fn azure_builder(url: &Url, retries: Retries) -> Result<MicrosoftAzureBuilder, Fault> {
    http::check_endpoints()?;
    let builder = MicrosoftAzureBuilder::from_env()
        .with_url(bucket_url(url))
        .with_retry(retries.into());
    Ok(builder.with_http_connector(http::NoRedirects))
}

/// Converts the error of a builder, which always means a wrong setting.
pub(super) fn built<S>(result: object_store::Result<S>) -> Result<S, Fault> {
    result.map_err(|error| Fault::configuration(fault_of(&error).message))
}

/// Returns the URL without its path. The path is applied as a prefix instead.
fn bucket_url(url: &Url) -> String {
    format!("{}://{}", url.scheme(), url.host_str().unwrap_or_default())
}

/// Returns the prefix of all keys of the store.
///
/// `Path` escapes some characters, also the `%` of an escape in the URL. The keys of existing
/// stores depend on it.
pub(super) fn prefix(url: &Url) -> Path {
    Path::from(url.path())
}

pub(super) fn prefixed<S: ObjectStore>(store: S, url: &Url) -> Store {
    let prefix = prefix(url);
    match prefix.as_ref() {
        "" => resuming(store),
        _ => resuming(PrefixStore::new(store, prefix)),
    }
}

impl From<Retries> for RetryConfig {
    fn from(retries: Retries) -> Self {
        Self {
            backoff: BackoffConfig {
                init_backoff: Duration::from_millis(100),
                max_backoff: Duration::from_secs(5),
                base: 2.0,
            },
            max_retries: match retries {
                Retries::UpToThree => 3,
                Retries::None => 0,
            },
            retry_timeout: Duration::from_secs(30),
        }
    }
}
