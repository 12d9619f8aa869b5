//! Finds the folders in `releases/` that someone has copied from that of a dataset.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Fault, FaultKind, store::Store};

use crate::release::{Release, ReleaseFiles};

/// Returns each folder that has only releases of another one, with the name of that one. Of two equal folders, either
/// can be the backup, so both are returned, unless one name is part of the other, as `trees` is of `trees.bak`.
pub(super) async fn backups(
    store: &Store,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, String>, Fault> {
    let mut latest = BTreeMap::new();
    for name in names {
        match ReleaseFiles::of(store, name).committed().await {
            Ok(Some(release)) => {
                latest.insert(name.clone(), release);
            }
            Err(fault) if fault.kind != FaultKind::Corrupt => return Err(fault),
            // The sweep reports the damage.
            _ => {}
        }
    }

    let mut backups = BTreeMap::new();
    for (name, release) in &latest {
        for (other, other_release) in &latest {
            if release.dataset == other_release.dataset
                // This also excludes the folder itself, whose name contains its own.
                && !other.contains(name.as_str())
                && has_release_or_later(&ReleaseFiles::of(store, other), release).await?
            {
                backups.insert(name.clone(), other.clone());
                break;
            }
        }
    }
    Ok(backups)
}

/// Returns whether the first release of a folder at or after the number of `release` is that release, or a
/// later one.
async fn has_release_or_later(files: &ReleaseFiles, release: &Release) -> Result<bool, Fault> {
    for number in files.0.list().await?.numbers {
        if number >= release.number
            && let Some((stored, _)) = files.commit_at(number).await?
        {
            let is_later = number > release.number && stored.written_ms >= release.written_ms;
            return Ok(is_later || stored.digest == release.digest);
        }
    }
    Ok(false)
}
