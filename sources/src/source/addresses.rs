//! Sources at a URL. A push downloads them itself, so that it can ask whether they have changed.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::Fault;

use super::{
    InputOrigin, Source, files,
    web::{WebDownload, WebRequest, is_address},
};

impl Source {
    /// Downloads a URL, and returns its source. Blocks.
    pub(super) fn download_url(request: WebRequest) -> Result<Self, Fault> {
        let download = Arc::new(request.wait()?);
        match files::source_of_file(download.path(), &download.options) {
            Ok(source) => Ok(download.adopt(source)),
            Err(cause) => Err(download.named(files::file_error(download.path(), cause))),
        }
    }

    /// Returns the request for a source whose URL is not yet downloaded.
    #[doc(hidden)]
    pub fn web_request(&self) -> Option<WebRequest> {
        let origin = self.origin.as_ref()?;
        WebRequest::of(&origin.path, &origin.options)
    }

    /// Returns a text with everything that decides how a source at a URL is read. It contains the
    /// URL, which can be a secret.
    #[doc(hidden)]
    pub fn web_essence(&self) -> Option<String> {
        let request = self.web_request()?.essence();
        let flags = [self.ignores_crs, self.declares_wgs84];
        let columns = self.column_choice();
        Some(format!("{request} {flags:?} {columns:?} {:?}", self.table))
    }

    /// Returns the source that reads a download, with all settings of this one. Blocks.
    ///
    /// # Errors
    /// Returns the errors of [`Source::tables`].
    #[doc(hidden)]
    pub fn with_download(self, download: WebDownload) -> Result<Self, Fault> {
        let download = Arc::new(download);
        let downloaded = Self::tables(download.path(), &download.options)?
            .pop()
            .unwrap_or_else(|| Self::file(download.path()));
        let downloaded = download.adopt(downloaded);
        let origin = InputOrigin {
            path: download.path().clone(),
            options: download.options.clone(),
            refusal: downloaded
                .refusal()
                .cloned()
                .map(|fault| download.named(fault)),
            download: Some(download),
        };

        Ok(Self {
            origin: Some(Arc::new(origin)),
            ignores_crs: self.ignores_crs,
            declares_wgs84: self.declares_wgs84,
            purpose: self.purpose,
            choice: self.choice,
            needs_all_rows: self.needs_all_rows,
            run: self.run,
            table: self.table,
            ..downloaded
        })
    }

    /// Numbers the names of URLs that differ only in their queries. A run keeps the rows of its
    /// sources apart by these names.
    pub(super) fn make_url_names_unique(sources: &mut [Self]) {
        let mut taken = BTreeSet::new();
        for source in sources.iter_mut().filter(|source| is_address(&source.name)) {
            let name = source.name.clone();
            let mut number = 1;
            while !taken.insert(source.name.clone()) {
                number += 1;
                source.name = format!("{name}~{number}");
            }
        }
    }
}
