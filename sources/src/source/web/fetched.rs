//! The content of a URL in a temporary folder, which lives as long as its sources.

use std::{io, path::PathBuf, sync::Arc};

use geoclaim_common::{Fault, Message, ToMessage, store::Validators};
use tempfile::TempDir;

use super::service_layer;
use crate::source::{FileOptions, OpenedText, Opening};

/// The local file with the content of a URL.
#[derive(Default)]
#[cfg_attr(not(feature = "http"), allow(dead_code))]
pub(super) struct FetchedFile {
    pub(super) path: PathBuf,
    pub(super) validators: Option<Validators>,
    /// Encoding that the response names, for a text that is not UTF-8.
    pub(super) encoding: Option<String>,
    /// What the URL and the response headers say about pages; `None` for a service.
    pub(super) page: Option<crate::read::ResponsePage>,
    /// `Some` if the file holds a layer of an ArcGIS service.
    pub(super) service: Option<service_layer::ServiceLayer>,
}

/// The whole content of an address. It is deleted after its last source has been read.
pub struct WebDownload {
    pub(super) _folder: TempDir,
    pub(super) file: FetchedFile,
    /// The URL as messages show it.
    pub(super) shown: String,
    /// The options for the file.
    pub(in crate::source) options: FileOptions,
}

/// The text of a source. It keeps the downloaded file from being deleted.
struct DownloadedText {
    text: Box<dyn io::Read + Send>,
    _download: Arc<WebDownload>,
}

impl io::Read for DownloadedText {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.text.read(buffer)
    }
}

impl WebDownload {
    /// Returns what lets the server say that the file has not changed.
    pub fn validators(&self) -> Option<&Validators> {
        self.file.validators.as_ref()
    }

    pub(in crate::source) fn path(&self) -> &PathBuf {
        &self.file.path
    }

    /// Replaces the path of the temporary file in a text by the URL.
    pub(in crate::source) fn with_url(&self, text: impl ToMessage) -> Message {
        let mut message = text.to_message();
        message.replace_value(&self.file.path.to_string_lossy(), &self.shown);
        message
    }

    /// Replaces the path of the temporary file in an error by the URL.
    pub(in crate::source) fn named(&self, fault: Fault) -> Fault {
        Fault::new(fault.kind, self.with_url(&fault.message)).caused_by(&fault)
    }

    /// Opens a source of the file with `open_file`, and adds what the file itself does not show: the
    /// pagination of the response, and the warnings and object ids of an ArcGIS layer.
    pub(in crate::source) fn open_source(
        self: &Arc<Self>,
        opening: &Opening,
        open_file: impl FnOnce(&Opening) -> io::Result<OpenedText>,
    ) -> io::Result<OpenedText> {
        if self.options.accepts_page {
            opening.notes.accept_pages();
        } else if let Some(page) = &self.file.page {
            opening.notes.add_response(page.clone());
        }
        if let Some(layer) = &self.file.service {
            layer
                .open(&self.options, opening)
                .map_err(io::Error::other)?;
        }

        let mut opened = open_file(opening)
            .map_err(|error| io::Error::new(error.kind(), self.with_url(&error)))?;
        if let Some(layer) = &self.file.service
            && let Some(table) = &mut opened.table
        {
            table.key.object_ids = Some(Arc::clone(&layer.object_ids));
        }

        let text = Box::new(DownloadedText {
            text: opened.text,
            _download: Arc::clone(self),
        });
        Ok(OpenedText { text, ..opened })
    }
}
