//! Files at places where a store can also have those of others.

use geoclaim_common::{Digest, Fault, FaultKind, store};
use object_store::{ObjectStoreExt as _, path::Path};

use crate::state::{Snapshots, release::DatasetList};

/// No file of geoclaim at such a place is longer, in bytes.
const FILE_BYTES: u64 = 256 << 20;

/// Start of the last line of a page. The SHA-256 of the rest follows, so a page that someone has edited is theirs.
const SEAL: &str = "<!-- geoclaim writes this page until it is edited: ";

/// A file that geoclaim replaces and removes only if it has written it.
pub(super) enum OwnFile {
    Page(Path),
    List,
}

impl OwnFile {
    /// Gives the file this text, or removes it. Returns its path if another file is in the way of the text.
    pub(super) async fn keep(
        self,
        files: &Snapshots,
        text: Option<String>,
    ) -> Result<Option<String>, Fault> {
        let (key, text) = match &self {
            Self::Page(key) => (key.clone(), text.map(|it| sealed(&it))),
            Self::List => (DatasetList::key(), text),
        };
        let in_the_way = text.is_some().then(|| key.to_string());
        let found = match store::read(&files.store, &key, FILE_BYTES).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => return Ok(in_the_way),
            found => found?,
        };
        match (found, text) {
            (Some(found), _) if !self.is_own(&found) => return Ok(in_the_way),
            (Some(found), Some(text)) if found == text.as_bytes() => {}
            (_, Some(text)) => files.put_uncached(&key, text.into()).await?,
            (Some(_), None) => drop(store::found(files.store.delete(&key).await)?),
            (None, None) => {}
        }
        Ok(None)
    }

    fn is_own(&self, found: &[u8]) -> bool {
        match self {
            Self::List => serde_json::from_slice::<DatasetList>(found).is_ok(),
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
