//! Files at places where a store can also have those of others.

use geoclaim_common::{Digest, Fault, FaultKind, store};
use object_store::path::Path;

use crate::{
    parts::Snapshots,
    release::{DatasetList, ListedDataset},
};

/// No file of geoclaim at such a place is longer, in bytes.
const FILE_BYTES: u64 = 256 << 20;

/// Start of the last line of a page. The SHA-256 of the rest follows, so a page that someone has edited is theirs.
const SEAL: &str = "<!-- geoclaim writes this page until it is edited: ";

/// A file that geoclaim replaces and removes only if it has written it.
pub(super) enum OwnFile {
    Page(Path),
    Summary(Path),
    List,
}

/// What is left to do for such a file.
pub(super) enum FileChore {
    None,
    /// Tell that another file is in the way.
    Report(Path),
    /// Remove ours, which has this length.
    Remove(Path, u64),
}

impl OwnFile {
    /// Gives the file this text. Without one, it should not exist.
    pub(super) async fn keep(
        self,
        files: &Snapshots,
        text: Option<String>,
    ) -> Result<FileChore, Fault> {
        let (key, text) = match &self {
            Self::Page(key) => (key.clone(), text.map(|it| sealed(&it))),
            Self::Summary(key) => (key.clone(), text),
            Self::List => (DatasetList::key(), text),
        };
        let in_the_way = text
            .as_ref()
            .map_or(FileChore::None, |_| FileChore::Report(key.clone()));
        let found = match store::read(&files.store, &key, FILE_BYTES).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => return Ok(in_the_way),
            found => found?,
        };
        // An empty page can be there to hide the list of a folder, but empty JSON serves nobody.
        let found = found.filter(|it| !it.is_empty() || matches!(self, Self::Page(_)));
        match (found, text) {
            (Some(found), _) if !self.is_own(&found) => return Ok(in_the_way),
            (Some(found), Some(text)) if found == text.as_bytes() => {}
            (_, Some(text)) => files.put_uncached(&key, text.into()).await?,
            (Some(found), None) => return Ok(FileChore::Remove(key, found.len() as u64)),
            (None, None) => {}
        }
        Ok(FileChore::None)
    }

    fn is_own(&self, found: &[u8]) -> bool {
        match self {
            Self::List => serde_json::from_slice::<DatasetList>(found).is_ok(),
            Self::Summary(_) => serde_json::from_slice::<ListedDataset>(found).is_ok(),
            Self::Page(_) => {
                // Git can change the line ends of a site that it keeps.
                let text = String::from_utf8_lossy(found).replace("\r\n", "\n");
                text.rsplit_once(SEAL)
                    .is_some_and(|(page, _)| sealed(page) == text)
            }
        }
    }
}

fn sealed(page: &str) -> String {
    format!("{page}{SEAL}{} -->\n", Digest::of(page.as_bytes()))
}
