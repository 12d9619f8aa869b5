//! Location of a store, parsed from its URL.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use object_store::memory::InMemory;
use url::Url;

#[cfg(feature = "cloud")]
use super::cloud;
use super::{Retries, Store, local::LocalStore};
use crate::{Fault, ToMessage};

/// Location of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreLocation {
    Local(PathBuf),
    Memory,
    S3(Url),
    Google(Url),
    Azure(Url),
}

impl StoreLocation {
    /// Parses a URL or a plain path.
    pub(super) fn of(url: &str) -> Result<Self, Fault> {
        if !url.contains("://") {
            return Ok(Self::Local(url.strip_prefix("file:").unwrap_or(url).into()));
        }

        let parsed = Url::parse(url)
            .map_err(|error| Fault::configuration(message!("cannot open store URL: {error}")))?;
        if !parsed.username().is_empty() || parsed.password().is_some() || parsed.query().is_some()
        {
            return Err(Fault::configuration(message!(
                "cannot open store URL: it contains credentials or a query; hint: set them in environment variables"
            )));
        }

        match parsed.scheme() {
            "file" => parsed
                .to_file_path()
                .map(Self::Local)
                .map_err(|()| Fault::configuration(message!("cannot open store {url}: it is not a local path; hint: write three slashes, as in file:///data/bodies"))),
            "memory" => Ok(Self::Memory),
            "s3" => Ok(Self::S3(parsed)),
            "gs" => Ok(Self::Google(parsed)),
            "az" => Ok(Self::Azure(parsed)),
            _ if url == super::UNNAMED => {
                Err(Fault::configuration(message!("cannot open store: a program has passed its own client, without a URL; hint: name the store, or pass that client again"))
                    .about(crate::Setting::Store))
            }
            "http" | "https" => Err(Fault::configuration(message!("cannot open store: a web server can only offer releases to readers; hint: give the directory or the bucket that it serves"))
                .about(crate::Setting::Store)),
            other => {
                let detail = message!("cannot open store: unknown scheme {other}; hint: use file, s3, gs, az or memory");
                Err(Fault::configuration(detail))
            }
        }
    }

    /// Opens the store. Creates a missing local directory if `creates` is set.
    pub(super) fn open(&self, creates: bool, retries: Retries) -> Result<Store, Fault> {
        match self {
            Self::Local(path) => open_local(path, creates),
            Self::Memory => Ok(Arc::new(InMemory::new())),
            #[cfg(feature = "aws")]
            Self::S3(url) => Ok(cloud::prefixed(cloud::s3(url, retries)?, url)),
            #[cfg(feature = "gcp")]
            Self::Google(url) => Ok(cloud::prefixed(cloud::google(url, retries)?, url)),
            #[cfg(feature = "azure")]
            Self::Azure(url) => Ok(cloud::prefixed(cloud::azure(url, retries)?, url)),
            #[cfg(not(all(feature = "aws", feature = "gcp", feature = "azure")))]
            #[allow(unreachable_patterns, reason = "some of the clients can be there")]
            Self::S3(url) | Self::Google(url) | Self::Azure(url) => {
                let _ = retries;
                Err(missing_feature(url))
            }
        }
    }
}

/// Returns the error for a store whose client is not compiled in.
#[cfg(not(all(feature = "aws", feature = "gcp", feature = "azure")))]
pub(super) fn missing_feature(url: &Url) -> Fault {
    let scheme = url.scheme();
    Fault::configuration(message!("cannot open store {scheme}://: its client is not compiled in; hint: build with the Cargo feature aws, gcp or azure"))
        .about(crate::Setting::CargoFeatures)
}

fn open_local(path: &Path, creates: bool) -> Result<Store, Fault> {
    let cannot_open = |error: &dyn ToMessage| {
        Fault::configuration(message!(
            "cannot open store directory {}: {error}",
            path.display()
        ))
    };

    if creates {
        std::fs::create_dir_all(path).map_err(|error| cannot_open(&error).caused_by(&error))?;
    } else if !path.is_dir() {
        return Err(cannot_open(&message!(
            "it does not exist; hint: use the directory of the publisher, or a URL with its scheme"
        )));
    }
    LocalStore::new(path)
        .map(|store| Arc::new(store) as Store)
        .map_err(|error| cannot_open(&error.to_string()))
}
