//! Sources that a push can read a second time.

use std::sync::Arc;

use super::Source;

impl Source {
    /// Returns sources that read the same input again; `None` if a part of it can be read only once.
    /// They keep the downloads of URLs.
    pub fn again(sources: &[Self]) -> Option<Vec<Self>> {
        let copies = sources.iter().map(Self::try_clone).collect::<Option<_>>()?;
        Some(Self::of_one_dataset(copies))
    }

    /// Returns a source that reads the same input; `None` if that can be read only once, as a pipe.
    fn try_clone(&self) -> Option<Self> {
        // `Source::file` has not looked at its path yet.
        let metadata = self
            .origin
            .as_ref()
            .and_then(|origin| origin.path.metadata().ok());
        let is_special = metadata.is_some_and(|metadata| !metadata.is_file() && !metadata.is_dir());
        (self.is_repeatable && !is_special).then(|| self.copy())
    }

    /// Returns a source with the same input and settings.
    pub(super) fn copy(&self) -> Self {
        Self {
            name: self.name.clone(),
            open: Arc::clone(&self.open),
            choice: self.choice.clone(),
            path_columns: self.path_columns.clone(),
            run: self.run.clone(),
            origin: self.origin.clone(),
            table: self.table.clone(),
            probe: self.probe.clone(),
            part: None,
            #[cfg(feature = "postgis")]
            table_address: self.table_address.clone(),
            ..*self
        }
    }
}
