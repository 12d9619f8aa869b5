//! Files at places where a store can also have those of others.

use geoclaim_common::{Digest, Fault, FaultKind, store};
use geoclaim_shard::plumbing::Snapshots;
use object_store::path::Path;

use crate::release::{DatasetList, ListedDataset};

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
    /// Writes this text into the file, unless it has it already, or someone else has written it.
    /// Without a text, the file should not exist. Returns what the caller must still report or
    /// remove.
    pub(super) async fn write_or_remove(
        self,
        files: &Snapshots,
        text: Option<String>,
    ) -> Result<FileChore, Fault> {
        let (key, text) = match &self {
            Self::Page(key) => (key.clone(), text.as_deref().map(sealed)),
            Self::Summary(key) => (key.clone(), text),
            Self::List => (DatasetList::key(), text),
        };
        let if_foreign = if text.is_some() {
            FileChore::Report(key.clone())
        } else {
            FileChore::None
        };

        let stored = match store::read(&files.store, &key, FILE_BYTES).await {
            // No file of geoclaim is so large, so it belongs to someone else.
            Err(fault) if fault.kind == FaultKind::TooLarge => return Ok(if_foreign),
            stored => stored?,
        };
        // An empty page can be there to hide the list of a folder, but empty JSON serves nobody.
        let stored = stored.filter(|bytes| !bytes.is_empty() || matches!(self, Self::Page(_)));

        match (stored, text) {
            (Some(stored), _) if !self.is_own(&stored) => return Ok(if_foreign),
            (Some(stored), Some(text)) if stored == text.as_bytes() => {}
            (_, Some(text)) => files.put_uncached(&key, text.into()).await?,
            (Some(stored), None) => return Ok(FileChore::Remove(key, stored.len() as u64)),
            (None, None) => {}
        }
        Ok(FileChore::None)
    }

    fn is_own(&self, stored: &[u8]) -> bool {
        match self {
            Self::List => serde_json::from_slice::<DatasetList>(stored).is_ok(),
            Self::Summary(_) => serde_json::from_slice::<ListedDataset>(stored).is_ok(),
            Self::Page(_) => unsealed(stored).is_some(),
        }
    }
}

/// A page in the store, which can be that of someone else.
pub(super) struct StoredPage {
    /// Our own page is without its seal.
    pub(super) text: String,
    pub(super) is_own: bool,
    /// Whether each character of the text stands for one byte, because the page is not UTF-8.
    is_bytewise: bool,
}

impl StoredPage {
    pub(super) async fn read(files: &Snapshots, key: &Path) -> Result<Option<Self>, Fault> {
        match store::read(&files.store, key, FILE_BYTES).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => Ok(None),
            stored => Ok(stored?.map(|bytes| Self::decode(&bytes))),
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        let own_text = unsealed(bytes);
        let is_own = own_text.is_some();
        let text = own_text.or_else(|| String::from_utf8(bytes.to_vec()).ok());
        Self {
            is_own,
            is_bytewise: text.is_none(),
            text: text.unwrap_or_else(|| bytes.iter().copied().map(char::from).collect()),
        }
    }

    /// Gives it another text. It keeps its owner and its encoding.
    pub(super) async fn replace(
        &self,
        files: &Snapshots,
        key: &Path,
        text: &str,
    ) -> Result<(), Fault> {
        let bytes = if self.is_own {
            sealed(text).into_bytes()
        } else if self.is_bytewise {
            text.chars().map(|letter| letter as u8).collect()
        } else {
            text.as_bytes().to_vec()
        };
        files.put_uncached(key, bytes.into()).await
    }
}

/// Returns a page without its seal, if that is intact.
fn unsealed(stored: &[u8]) -> Option<String> {
    // Git can change the line ends of a site that it keeps.
    let text = String::from_utf8_lossy(stored).replace("\r\n", "\n");
    let (page, _) = text.rsplit_once(SEAL)?;
    (sealed(page) == text).then(|| page.to_owned())
}

fn sealed(page: &str) -> String {
    format!("{page}{SEAL}{} -->\n", Digest::of(page.as_bytes()))
}
