//! Object store, opened from a URL and used as `Arc<dyn ObjectStore>`.
//!
//! [`open`] accepts `file:///dir`, `s3://bucket/prefix`, `gs://bucket/prefix`,
//! `az://container/prefix` and `memory://`. All keys are relative to the prefix, so no request can
//! leave it.
//!
//! Credentials come from the environment or the credential chain of the cloud, never from the URL.
//! HTTP redirects are not followed, because they could send a request to a host that is not
//! configured.

// With web servers alone, the parts that the three clouds share are not used.
#![cfg_attr(
    not(any(feature = "aws", feature = "gcp", feature = "azure")),
    allow(dead_code, unused_imports)
)]

#[cfg(feature = "cloud")]
mod asking;
mod bucket;
mod busy;
pub(crate) mod cause;
mod check;
mod clock;
#[cfg(feature = "cloud")]
mod cloud;
mod damage;
mod download;
pub(crate) mod fault;
#[cfg(feature = "cloud")]
mod http;
#[cfg(feature = "msk")]
mod identity;
mod input;
pub mod layout;
mod lifecycle;
mod local;
mod location;
mod own_keys;
pub(crate) mod pace;
#[cfg(feature = "aws")]
mod profile;
mod public;
mod read;
#[cfg(feature = "cloud")]
mod resume;
#[cfg(feature = "aws")]
mod roles;
#[cfg(feature = "aws")]
mod s3;
mod source;
mod staging;
mod traffic;
mod update;
#[cfg(feature = "cloud")]
mod upload;
#[cfg(feature = "cloud")]
mod web;

use std::sync::Arc;

use object_store::ObjectStore;

use crate::Fault;

pub use crate::web::{DOWNLOAD_PROGRESS, validators::Validators};
#[cfg(feature = "cloud")]
pub use crate::web::{
    input::{RequestRetries, SavedFile, Setback, WebFailure, WebInput},
    post::{PostFailure, WebReceiver},
    user_headers::UserHeaders,
};
pub use bucket::{Bucket, LONGEST_URL};
pub(crate) use busy::outlast_busy;
pub(crate) use cause::StoreFailure;
pub use check::{check, check_access, check_creates, check_updates, refuses_only};
pub use clock::StoreClock;
pub use damage::{DamagedBodies, mark_damaged, unmark_damaged};
pub use download::download;
pub use fault::fault_of;
#[cfg(feature = "msk")]
pub(crate) use identity::aws_credential;
pub use input::InputBucket;
pub use lifecycle::{Lifecycle, Upload};
use location::StoreLocation;
pub(crate) use read::read_or_failure;
pub use read::{exists, found, read};
pub use staging::staging_files;
pub use update::update;
pub use {
    own_keys::{is_own_key, is_own_path, own_staging_files},
    read::read_whole,
    source::{has_token, lasting_url, open_source, without_token},
    traffic::Traffic,
};

/// Stands for the URL of a store that a program has opened itself. Pulled copies keep it.
pub const UNNAMED: &str = "application://store";

/// Shared object store.
pub type Store = Arc<dyn ObjectStore>;

/// Returns whether the store at `url` is reached over a network.
///
/// # Errors
/// [`crate::FaultKind::Configuration`] if the URL is invalid.
pub fn is_remote(url: &str) -> Result<bool, Fault> {
    let location = StoreLocation::of(url)?;
    Ok(!matches!(
        location,
        StoreLocation::Local(_) | StoreLocation::Memory
    ))
}

/// How often the client of a bucket repeats a request that failed.
#[derive(Clone, Copy, Debug)]
enum Retries {
    UpToThree,
    None,
}

/// Opens the store at `url`. A plain path is a local directory, which is created if it is missing.
///
/// Local files are written with fsync. The client retries remote requests up to three times within
/// 30 seconds, and then returns the error. It repeats requests for snapshots, notes, registrations and
/// checks for five minutes while the store answers 503 or 429. A download continues after a broken
/// connection.
///
/// # Errors
/// [`crate::FaultKind::Configuration`] if the URL, the directory or the environment is invalid, or
/// if the client for the cloud is not compiled in.
///
/// ```
/// use geoclaim_common::store;
/// assert!(store::open("memory://").is_ok());
/// assert!(store::open("http://169.254.169.254/").is_err());
/// ```
pub fn open(url: &str) -> Result<Store, Fault> {
    StoreLocation::of(url)?.open(true, Retries::UpToThree)
}

/// Opens the store at `url` like [`open`], but does not create a local directory. It is for
/// consumers, where a missing directory means a wrong path.
///
/// # Errors
/// Returns the errors of [`open`], and an error if a local directory does not exist.
pub fn open_existing(url: &str) -> Result<Store, Fault> {
    StoreLocation::of(url)?.open(false, Retries::UpToThree)
}

/// Opens the store at `url` like [`open_existing`], with a client that sends each request only
/// once.
///
/// It is for deletes, because a late retry could delete a body that was written again meanwhile.
///
/// # Errors
/// Returns the errors of [`open_existing`].
pub fn open_without_retries(url: &str) -> Result<Store, Fault> {
    StoreLocation::of(url)?.open(false, Retries::None)
}

#[cfg(test)]
mod tests {
    use url::Url;

    use super::*;
    use crate::FaultKind;

    fn refused(url: &str) -> String {
        let fault = open_existing(url).map(drop).unwrap_err();
        assert_eq!(fault.kind, FaultKind::Configuration, "{url}");
        fault.to_string()
    }

    #[test]
    fn what_is_no_store_is_refused_with_a_hint() {
        assert!(refused("ftp://example.org/bucket").contains("use file, s3, gs, az or memory"));
        assert!(refused("https://example.org/bucket").contains("the bucket that it serves"));
        assert!(refused("s3://key:secret@bucket/").contains("set them in environment variables"));
        assert!(!refused("s3://key:secret@bucket/").contains("secret"));
        assert!(refused("file:///no/such/directory").contains("does not exist"));
    }

    #[tokio::test]
    async fn a_local_directory_is_made_for_a_producer_and_answers() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a/b");
        let url = Url::from_file_path(&path).unwrap();
        let store = open(url.as_str()).unwrap();
        check(&store).await.unwrap();
        check(&open_existing(path.to_str().unwrap()).unwrap())
            .await
            .unwrap();
    }
}
