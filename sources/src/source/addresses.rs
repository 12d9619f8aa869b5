//! Sources at a web address. A push downloads them itself, so that it can ask whether they have changed.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::Fault;

use super::{
    Source, files,
    tables::InputOrigin,
    web::{WebDownload, WebRequest, is_address},
};

impl Source {
    /// Downloads an address, and returns its source. Blocks.
    pub(super) fn of_address(request: WebRequest) -> Result<Self, Fault> {
        let download = Arc::new(request.wait()?);
        match files::single(download.path(), &download.options) {
            Ok(source) => Ok(download.adopt(source)),
            Err(cause) => Err(download.named(files::cannot(download.path(), cause))),
        }
    }

    /// Returns the request for a source whose address is not yet downloaded.
    #[doc(hidden)]
    pub fn web_request(&self) -> Option<WebRequest> {
        let origin = self.origin.as_ref()?;
        WebRequest::of(&origin.path, &origin.options)
    }

    /// Returns a text with all that decides how such a source is read. It has the address, which can be a secret.
    #[doc(hidden)]
    pub fn web_essence(&self) -> Option<String> {
        let request = self.web_request()?.essence();
        let flags = [self.ignores_crs, self.declares_wgs84];
        let columns = self.column_choice();
        Some(format!("{request} {flags:?} {columns:?} {:?}", self.table))
    }

    /// Returns the source that reads a download, with all that this one has been told. Blocks.
    ///
    /// # Errors
    /// Returns the errors of [`Source::tables`].
    #[doc(hidden)]
    pub fn with_download(self, download: WebDownload) -> Result<Self, Fault> {
        let download = Arc::new(download);
        let found = Self::tables(download.path(), &download.options)?.pop();
        let found = download.adopt(found.unwrap_or_else(|| Self::file(download.path())));
        let origin = InputOrigin {
            path: download.path().clone(),
            options: download.options.clone(),
            refusal: found.refusal().cloned().map(|it| download.named(it)),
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
            ..found
        })
    }

    /// Numbers the names of addresses that differ only in their queries. A run keeps the rows of its sources apart by
    /// these names.
    pub(super) fn name_addresses_apart(sources: &mut [Self]) {
        let mut taken = BTreeSet::new();
        for source in sources.iter_mut().filter(|it| is_address(&it.name)) {
            let name = source.name.clone();
            let mut number = 1;
            while !taken.insert(source.name.clone()) {
                number += 1;
                source.name = format!("{name}~{number}");
            }
        }
    }
}
