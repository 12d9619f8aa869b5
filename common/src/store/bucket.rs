//! Bucket of a store: its lifecycle, its incomplete uploads, and signed URLs.

use std::{
    path::{Path as LocalPath, PathBuf},
    time::Duration,
};

use object_store::path::Path;
use url::Url;
#[cfg(feature = "cloud")]
use {
    super::{Retries, cloud},
    object_store::signer::{Method, Signer},
    std::sync::Arc,
};

#[cfg(feature = "aws")]
use super::s3::S3;
use super::{Lifecycle, Upload, location::StoreLocation};
use crate::Fault;

/// Maximum validity of a signed URL in S3 and Google Cloud Storage: seven days.
pub const LONGEST_URL: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Error for a signed URL of a local store.
fn no_urls() -> Fault {
    Fault::configuration(message!(
        "cannot sign a URL: a local store has no URLs; hint: read the file instead"
    ))
}

/// Bucket, container or directory of a store.
#[derive(Debug)]
pub struct Bucket(Provider);

#[derive(Debug)]
enum Provider {
    Local(PathBuf),
    Memory,
    #[cfg(feature = "aws")]
    S3(S3),
    #[cfg(feature = "cloud")]
    #[cfg_attr(not(any(feature = "gcp", feature = "azure")), allow(dead_code))]
    Other {
        signer: Arc<dyn Signer>,
        prefix: Path,
        service: &'static str,
    },
}

impl Bucket {
    /// Opens the bucket of the store at `url`.
    ///
    /// # Errors
    /// Returns the errors of [`super::open`].
    pub fn open(url: &str) -> Result<Self, Fault> {
        Ok(Self(match StoreLocation::of(url)? {
            StoreLocation::Local(path) => Provider::Local(path),
            StoreLocation::Memory => Provider::Memory,
            #[cfg(feature = "aws")]
            StoreLocation::S3(url) => {
                let bucket = cloud::s3(&url, Retries::UpToThree)?;
                Provider::S3(S3::new(bucket, cloud::prefix(&url))?)
            }
            #[cfg(feature = "gcp")]
            StoreLocation::Google(url) => Provider::Other {
                signer: Arc::new(cloud::google(&url, Retries::UpToThree)?),
                prefix: cloud::prefix(&url),
                service: "Google Cloud Storage",
            },
            #[cfg(feature = "azure")]
            StoreLocation::Azure(url) => Provider::Other {
                signer: Arc::new(cloud::azure(&url, Retries::UpToThree)?),
                prefix: cloud::prefix(&url),
                service: "Azure Blob Storage",
            },
            #[cfg(not(all(feature = "aws", feature = "gcp", feature = "azure")))]
            #[allow(unreachable_patterns, reason = "some of the clients can be there")]
            StoreLocation::S3(url) | StoreLocation::Google(url) | StoreLocation::Azure(url) => {
                return Err(super::location::missing_feature(&url));
            }
        }))
    }

    /// Returns the directory of a local store, or `None` for other stores.
    pub fn directory(&self) -> Option<&LocalPath> {
        match &self.0 {
            Provider::Local(path) => Some(path),
            _ => None,
        }
    }

    /// Returns the rule by which the bucket deletes bodies. Only S3 reports it to normal users;
    /// other cloud stores report it to administrators or not at all.
    pub async fn lifecycle(&self) -> Lifecycle {
        match &self.0 {
            Provider::Local(_) | Provider::Memory => Lifecycle::Never,
            #[cfg(feature = "aws")]
            Provider::S3(s3) => s3
                .lifecycle()
                .await
                .unwrap_or_else(|fault| Lifecycle::Unknown(fault.one_line())),
            #[cfg(feature = "cloud")]
            Provider::Other { service, .. } => Lifecycle::Unknown(format!(
                "{service} does not report its lifecycle to normal users"
            )),
        }
    }

    /// Returns the incomplete uploads in the folders of the store. Only S3 has them.
    ///
    /// # Errors
    /// Returns an error if the bucket does not answer or denies the request.
    pub async fn uploads(&self) -> Result<Vec<Upload>, Fault> {
        match &self.0 {
            #[cfg(feature = "aws")]
            Provider::S3(s3) => s3.uploads().await,
            _ => Ok(Vec::new()),
        }
    }

    /// Aborts an upload. An upload that no longer exists is not an error.
    ///
    /// # Errors
    /// Returns an error if the bucket does not answer or denies the request.
    pub async fn abort(&self, upload: &Upload) -> Result<(), Fault> {
        match &self.0 {
            #[cfg(feature = "aws")]
            Provider::S3(s3) => s3.abort(upload).await,
            _ => {
                let _ = upload;
                Ok(())
            }
        }
    }

    /// Returns a signed URL with which anyone can fetch an object until it expires, without
    /// credentials.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`] for a local store, for credentials that cannot sign, and
    /// if `expires_in` exceeds [`LONGEST_URL`].
    #[cfg(feature = "cloud")]
    pub async fn presign(&self, key: &Path, expires_in: Duration) -> Result<Url, Fault> {
        if expires_in > LONGEST_URL {
            let requested_seconds = expires_in.as_secs();
            let max_seconds = LONGEST_URL.as_secs();
            return Err(Fault::configuration(message!(
                "cannot sign a URL for {requested_seconds} s: the maximum is {max_seconds} s (seven days); hint: use a shorter time"
            )));
        }

        let (signer, prefix): (&dyn Signer, &Path) = match &self.0 {
            Provider::Local(_) | Provider::Memory => return Err(no_urls()),
            #[cfg(feature = "aws")]
            Provider::S3(s3) => (s3.signer(), s3.prefix()),
            #[cfg(feature = "cloud")]
            Provider::Other { signer, prefix, .. } => (signer.as_ref(), prefix),
        };

        let full_key: Path = prefix.parts().chain(key.parts()).collect();
        signer
            .signed_url(Method::GET, &full_key, expires_in)
            .await
            .map_err(Fault::from)
    }

    /// Returns an error: without a client for a cloud, each store is local.
    #[cfg(not(feature = "cloud"))]
    pub async fn presign(&self, _key: &Path, _expires_in: Duration) -> Result<Url, Fault> {
        Err(no_urls())
    }
}
