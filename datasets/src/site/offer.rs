//! Decides which releases may have values in the site.

use geoclaim_common::{Fault, FaultKind};

use super::DatasetSite;
use crate::release::{Release, ReleasedTable};

/// Returns whether a table has the columns and the area of an earlier one. A view or a query can withhold these
/// without a rule of the dataset.
fn covers(table: &ReleasedTable, earlier: &ReleasedTable) -> bool {
    let names = table.column_names();
    earlier
        .column_names()
        .iter()
        .all(|name| names.contains(name))
        && (earlier.schema.lacks_geometry || !table.schema.lacks_geometry)
        && (table.rules.bbox.is_none() || table.rules.bbox == earlier.rules.bbox)
}

impl DatasetSite {
    /// Returns the latest release, and the one before it, whose readers can then finish after a push. That one must
    /// show nothing that the latest one withholds.
    pub(super) async fn offered<'r>(
        &self,
        releases: &'r [Release],
    ) -> Result<&'r [Release], Fault> {
        let [latest, earlier, ..] = releases else {
            return Ok(releases);
        };
        let count = if self.shows_more(earlier, latest).await? {
            1
        } else {
            2
        };
        Ok(&releases[..count])
    }

    /// Returns whether values of the release with a digest may stay until they are replaced: it
    /// is kept, and shows nothing that the latest one withholds. `releases` begin with the latest.
    pub(super) async fn may_stay(&self, digest: &str, releases: &[Release]) -> Result<bool, Fault> {
        let earlier = match releases.iter().position(|release| release.digest == digest) {
            Some(0) => return Ok(true),
            Some(index) => Some(releases[index].clone()),
            None => match self.files.release_if_kept(digest).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => None,
                release => release?,
            },
        };
        match earlier {
            Some(earlier) => Ok(!self.shows_more(&earlier, &releases[0]).await?),
            None => Ok(false),
        }
    }

    /// Returns whether an `earlier` release has a table, a column, an area or a description that
    /// the `latest` one withholds or has lost, or can have credentials.
    async fn shows_more(&self, earlier: &Release, latest: &Release) -> Result<bool, Fault> {
        if latest.withholds_from(earlier) || (earlier.rules.describes && !latest.rules.describes) {
            return Ok(true);
        }

        for old in &earlier.tables {
            let Some(new) = latest.table(&old.name).filter(|new| covers(new, old)) else {
                return Ok(true);
            };
            if new.description == old.description {
                continue;
            }
            // An earlier version of geoclaim can have left credentials of a connection in it.
            let has_credentials = match self.files.description(old).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => true,
                description => description?.remove_credentials(),
            };
            if has_credentials {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
