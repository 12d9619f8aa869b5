//! Decides whether the last argument of a push is an input, or the URL of its dataset.
//!
//! The form `…/releases/NAME/` does not tell, because publishers also keep their deliveries in
//! folders named `releases`. So the content of the folder decides.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault, Setting,
    store::{self, InputBucket, Store, layout::RELEASES, without_token},
};
use geoclaim_shard::plumbing::directory_of;
use object_store::{ObjectStore as _, path::Path as Key, prefix::PrefixStore};

use crate::{
    base::address::{DatasetAddress, check_name},
    release::{ReleaseFiles, datasets},
};

/// Extensions that make a name without a last slash that of a file, even if the file is missing.
const EXTENSIONS: [&str; 28] = [
    "csv",
    "db",
    "dxf",
    "fgb",
    "gdb",
    "geojson",
    "geojsonl",
    "geojsons",
    "geoparquet",
    "gml",
    "gpkg",
    "gpx",
    "gz",
    "json",
    "jsonl",
    "kml",
    "kmz",
    "mif",
    "ndjson",
    "parquet",
    "shp",
    "sqlite",
    "tab",
    "tsv",
    "txt",
    "xlsx",
    "zip",
    "zst",
];

/// The arguments of a push that can end with the URL of its dataset.
pub struct PushArguments<'a> {
    /// The inputs, perhaps followed by the URL.
    pub paths: &'a [PathBuf],
    /// Whether options or settings name a store and a dataset, so that the push needs no URL.
    pub has_destination: bool,
    /// The store that they name.
    pub store: Option<&'a str>,
    /// Whether the push has ids to delete, and so needs no input.
    pub has_deletions: bool,
    /// Where the inputs in a bucket are.
    pub bucket: InputBucket,
}

/// What a store has at `releases/NAME/`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FolderContent {
    Dataset,
    OtherFiles,
    /// It has nothing there, but other datasets.
    UnusedNameAmongDatasets,
    /// It has nothing in `releases/`, or does not exist.
    Nothing,
    /// It has nothing there, but other files in `releases/`, and no dataset.
    UnusedNameAmongFiles,
}

impl PushArguments<'_> {
    /// Returns the dataset that the last path names; `None` if that is an input. Writes nothing.
    ///
    /// # Errors
    /// Returns an error if the path can be neither, as if it names a dataset on a web server.
    pub async fn dataset(&self) -> Result<Option<DatasetAddress>, Fault> {
        let Some((text, address)) = self.candidate() else {
            return Ok(None);
        };
        if let Err(refusal) = address.check_writable() {
            // Any web URL can be an input.
            let is_dataset =
                !self.has_destination || (names_folder(text) && is_served(&address).await);
            return if is_dataset { Err(refusal) } else { Ok(None) };
        }

        // Such as the URL of a database.
        let Ok(is_remote) = store::is_remote(&address.store) else {
            return Ok(None);
        };
        let content = if is_remote {
            self.content_in_bucket(&address).await
        } else {
            content_on_disk(&address).await
        };

        match content {
            Ok(FolderContent::Dataset) => Ok(Some(address)),
            Ok(FolderContent::OtherFiles) if !self.has_destination && self.paths.len() > 1 => {
                let detail = message!(
                    "cannot push to {text}: it has files, and is no dataset; hint: choose another name, or if it is an input, name the store and the dataset"
                );
                Err(Fault::configuration(detail).about(Setting::Store))
            }
            Ok(FolderContent::OtherFiles) => Ok(None),
            Ok(content) if !self.can_be_new(&address, content) => Ok(None),
            // A new dataset would lack the rules of the one that the settings name, and so publish
            // what that withholds.
            Ok(FolderContent::Nothing) if self.has_other_store(&address) => {
                let detail = message!(
                    "cannot read {text}: it does not exist, and its store has no dataset; hint: if it is an input, check the path; hint: to create a dataset there, give the URL as the name of the dataset"
                );
                Err(Fault::configuration(detail).about(Setting::Topic))
            }
            Ok(_) => Ok(Some(address)),
            // The reader of the input reports it, if it has the same problem.
            Err(_) if self.has_destination && (!is_remote || names_folder(text)) => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    /// Returns the last path if it has the form of a dataset's URL, and not that of a file.
    fn candidate(&self) -> Option<(&str, DatasetAddress)> {
        let path = self.paths.last()?;
        let text = path.to_str()?;
        let address =
            DatasetAddress::split(text).filter(|address| check_name(&address.name).is_ok())?;
        let is_file = !names_folder(text) && has_input_extension(&address.name);
        // The name is decoded, so it would be that of another folder.
        let is_literal = path.exists() && !text.contains(&address.name);
        (!is_file && !is_literal).then_some((text, address))
    }

    fn has_other_store(&self, address: &DatasetAddress) -> bool {
        self.has_destination
            && !self
                .store
                .is_some_and(|store| DatasetAddress::is_same_store(store, &address.store))
    }

    /// Returns whether an unused name is a new dataset, and not an input that is missing.
    fn can_be_new(&self, address: &DatasetAddress, content: FolderContent) -> bool {
        let inputs = &self.paths[..self.paths.len() - 1];
        let is_beside_input = inputs
            .iter()
            .filter_map(|path| DatasetAddress::split(path.to_str()?))
            .any(|input| input.store == address.store);
        let lacks_input = inputs.is_empty() && !self.has_deletions;
        let is_doubtful = lacks_input || content == FolderContent::UnusedNameAmongFiles;
        !(is_beside_input || (self.has_destination && is_doubtful))
    }

    /// Finds out what a bucket has at the URL of a dataset. It uses the clients that would read the
    /// folder as an input, because the bucket can be a public one.
    async fn content_in_bucket(&self, address: &DatasetAddress) -> Result<FolderContent, Fault> {
        // The inputs are on another server than the store, so the path is taken for an input.
        if self.bucket.endpoint.is_some() && self.has_destination {
            return Ok(FolderContent::OtherFiles);
        }
        let (scheme, rest) = address.store.split_once("://").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = Key::from_url_path(prefix).map_err(|error| {
            Fault::configuration(message!(
                "cannot open the store: {error}; hint: check its URL"
            ))
        })?;

        let mut input_bucket = self.bucket.clone();
        input_bucket.endpoint = None;
        let mut content = Ok(FolderContent::OtherFiles);
        for client in input_bucket
            .clients(&format!("{scheme}://{bucket}"))
            .await?
        {
            let store: Store = Arc::new(PrefixStore::new(client, prefix.clone()));
            content = content_in(&store, &address.name).await;
            if content.is_ok() {
                break;
            }
        }
        content
    }
}

fn names_folder(text: &str) -> bool {
    let path = without_token(text);
    path.ends_with(std::path::is_separator) || path.ends_with("/index.html")
}

fn has_input_extension(name: &str) -> bool {
    let extension = Path::new(name).extension().unwrap_or_default();
    EXTENSIONS
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

/// Returns whether a web server offers a release of the dataset.
async fn is_served(address: &DatasetAddress) -> bool {
    let Ok((store, _)) = store::open_source(&address.store, None) else {
        return false;
    };
    let pointer = ReleaseFiles::of(&store, &address.name).pointer().await;
    matches!(pointer, Ok(Some(_)))
}

async fn content_on_disk(address: &DatasetAddress) -> Result<FolderContent, Fault> {
    let releases = directory_of(&address.store).map(|directory| directory.join(RELEASES));
    let Some(releases) = releases.filter(|releases| releases.exists()) else {
        return Ok(FolderContent::Nothing);
    };
    let folder = releases.join(&address.name);
    // Also a pipe, or a link to a disk that is not mounted.
    if folder.symlink_metadata().is_ok() && !folder.is_dir() {
        return Ok(FolderContent::OtherFiles);
    }
    content_in(&store::open_existing(&address.store)?, &address.name).await
}

/// Finds out what a store has at `releases/NAME/` and, if that is nothing, beside it.
async fn content_in(store: &Store, name: &str) -> Result<FolderContent, Fault> {
    let folder: Key = [RELEASES, name].into_iter().collect();
    if store.list(Some(&folder)).try_next().await?.is_some() {
        let is_dataset = ReleaseFiles::of(store, name).is_made_by_geoclaim().await?;
        return Ok(if is_dataset {
            FolderContent::Dataset
        } else {
            FolderContent::OtherFiles
        });
    }

    let releases = Key::from(RELEASES);
    let has_files = store.list(Some(&releases)).try_next().await?.is_some();
    Ok(if !has_files {
        FolderContent::Nothing
    } else if datasets(store).await?.is_empty() {
        FolderContent::UnusedNameAmongFiles
    } else {
        FolderContent::UnusedNameAmongDatasets
    })
}
