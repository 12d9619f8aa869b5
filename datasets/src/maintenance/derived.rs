//! Checks and repairs the files that are derived from the releases: pages, downloads and summaries.

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault, Message,
    store::{self, layout::RELEASES},
};
use object_store::{ObjectStoreExt as _, path::Path};

use crate::{
    release::{
        DamagedFile, DatasetList, DownloadFormat, FileFlaw, FileSizes, ListedDataset, ReleaseFiles,
    },
    site::outdated_copies,
};

/// Returns the generated pages of a dataset. If one is empty, that is damage and no choice of the user.
fn dataset_pages(files: &ReleaseFiles) -> [Path; 2] {
    [files.0.below("index.html"), DatasetList::key()]
}

/// Finds a missing or empty file. A web server need not tell the length, so this reads the first bytes.
async fn probe_file(files: &ReleaseFiles, key: &Path) -> Result<Option<FileFlaw>, Fault> {
    let Some(object) = store::found(files.0.store.get(key).await)? else {
        return Ok(Some(FileFlaw::Missing));
    };
    let mut pieces = object.into_stream();
    while let Some(piece) = pieces.try_next().await? {
        if !piece.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(FileFlaw::Wrong))
}

/// Returns the key and the length of each download of a summary, and of each copy of one.
fn download_lengths(summary: ListedDataset) -> impl Iterator<Item = (Path, u64)> {
    summary.downloads.into_iter().flat_map(|download| {
        std::iter::once(download.path)
            .chain(download.latest)
            .map(move |path| (Path::from(path), download.bytes))
    })
}

/// Returns the damaged pages and downloads. `sizes` is the listing of the dataset, if the store has one.
pub(super) async fn site_damage(
    files: &ReleaseFiles,
    sizes: Option<&FileSizes>,
    warnings: &mut Vec<Message>,
) -> Result<Vec<DamagedFile>, Fault> {
    // Damaged settings have a report of their own.
    let settings = files.settings().await.unwrap_or_default();
    let has_pages = settings.pages == Some(true);
    let has_downloads = settings
        .download
        .is_some_and(|format| format != DownloadFormat::None);
    let summary = files.summary().await?;

    let mut damaged = Vec::new();
    if summary.is_some() || settings.download.is_some() {
        for key in outdated_copies(files, summary.as_ref()).await? {
            damaged.push(DamagedFile::new(&key, FileFlaw::Wrong));
        }
    }

    let mut to_probe = Vec::new();
    if let Some(summary) = summary {
        for (key, length) in download_lengths(summary) {
            let wrong = DamagedFile::new(&key, FileFlaw::Wrong);
            if damaged.contains(&wrong) {
                continue;
            }
            match sizes.and_then(|sizes| sizes.get(&key)) {
                Some(bytes) if *bytes != length => damaged.push(wrong),
                None if key.prefix_matches(&files.0.folder) => to_probe.push(key),
                _ => {}
            }
        }
    } else if has_pages || has_downloads {
        // The summary is expected but unreadable, so a file that has content is wrong too.
        let key = files.summary_key();
        let flaw = probe_file(files, &key).await?;
        damaged.push(DamagedFile::new(&key, flaw.unwrap_or(FileFlaw::Wrong)));
    }

    let store_pages = [
        Path::from(RELEASES).join("index.html"),
        Path::from("index.html"),
    ];
    if has_pages {
        to_probe.extend(dataset_pages(files));
        // Some servers offer only a part of the store.
        if sizes.is_some() {
            to_probe.extend_from_slice(&store_pages);
        }
    }

    for key in to_probe {
        match probe_file(files, &key).await? {
            Some(FileFlaw::Wrong) if store_pages.contains(&key) => {
                warnings.push(message!("{key} is empty; unless it is yours, delete it, and the next push writes the page of the store"));
            }
            Some(flaw) => damaged.push(DamagedFile::new(&key, flaw)),
            None => {}
        }
    }
    Ok(damaged)
}

/// Removes the emptied pages, which a site would take for those of someone else.
pub(super) async fn remove_emptied(
    files: &ReleaseFiles,
    damaged: &[DamagedFile],
) -> Result<(), Fault> {
    for key in dataset_pages(files) {
        if damaged.contains(&DamagedFile::new(&key, FileFlaw::Wrong)) {
            store::found(files.0.store.delete(&key).await)?;
        }
    }
    Ok(())
}
