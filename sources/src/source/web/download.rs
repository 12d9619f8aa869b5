//! Brings an address into a temporary folder, and makes the sources of that file look like those of the address.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::{Fault, Setting, store::Validators, task};
use tempfile::TempDir;
use url::Url;

use super::{Fetched, FetchedFile, address};
use crate::{
    read::AnswerPage,
    source::{FileOptions, OpenedText, Opening, Source, names::split_layer},
};

/// An address that is not yet downloaded.
#[derive(Clone)]
pub struct WebRequest {
    /// As the user has written it.
    text: String,
    options: FileOptions,
}

/// The whole content of an address. It is deleted after its last source has been read.
pub struct WebDownload {
    _folder: TempDir,
    file: FetchedFile,
    page: Option<AnswerPage>,
    /// The address for messages.
    shown: String,
    /// The options for the file.
    pub(in crate::source) options: FileOptions,
}

impl WebRequest {
    /// Returns `None` if the input is no web address.
    pub(in crate::source) fn of(input: &Path, options: &FileOptions) -> Option<Self> {
        let text = input.to_str().filter(|it| address::is_address(it))?;
        let mut options = options.clone();
        options.layer = split_layer(input).1.map(str::to_owned).or(options.layer);
        Some(Self {
            text: text.to_owned(),
            options,
        })
    }

    /// Returns a text with the address and all options that decide how it is read. It can have a secret.
    pub(in crate::source) fn essence(&self) -> String {
        let mut options = self.options.clone();
        options.download_directory = None;
        options.download_bytes = None;
        format!("{:?} {options:?}", self.text)
    }

    /// Downloads the address into a new folder in `directory`. Returns `None` if it is still the `known` file.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Unavailable`] if a later attempt can succeed.
    pub async fn send(
        self,
        directory: &Path,
        known: Option<Validators>,
    ) -> Result<Option<WebDownload>, Fault> {
        // Both end with this future: the folder is deleted, and the thread stops.
        let folder = self.folder_in(directory)?;
        let (_running, dropped) = tokio::sync::oneshot::channel::<()>();
        let request = self.clone();
        let path = folder.path().to_owned();
        let fetch = move || request.fetch_until(&path, known.as_ref(), dropped);
        let fetched = task::spawn_blocking(fetch).await;
        let file = fetched.map_err(|error| self.stopped(&error))??;
        Ok(file.map(|file| self.downloaded(folder, file)))
    }

    /// Downloads the address in any case. Blocks.
    pub(in crate::source) fn wait(self) -> Result<WebDownload, Fault> {
        let directory = self.options.download_directory.clone();
        let directory = directory.unwrap_or_else(|| geoclaim_common::Spool::default().directory);
        let folder = self.folder_in(&directory)?;
        let file = self.fetch_until(folder.path(), None, std::future::pending::<()>())?;
        let file = file.ok_or_else(|| self.stopped(&"the server has sent no file"))?;
        Ok(self.downloaded(folder, file))
    }

    fn folder_in(&self, directory: &Path) -> Result<TempDir, Fault> {
        let folder =
            std::path::absolute(directory).and_then(|it| TempDir::with_prefix_in("geoclaim-", it));
        folder.map_err(|error| {
            Fault::configuration(format!(
                "cannot download {} into {}: {error}; hint: choose another directory",
                address::shown(&self.text),
                directory.display()
            ))
            .about(Setting::SpoolDirectory)
        })
    }

    /// Works in a thread and a runtime of its own, because the caller can be in another runtime, or in none. Blocks.
    fn fetch_until(
        &self,
        folder: &Path,
        known: Option<&Validators>,
        stop: impl Future + Send,
    ) -> Result<Option<Fetched>, Fault> {
        let url = address::parsed(&self.text, self.options.accepts_page)?;
        let work = || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build();
            let runtime = runtime.map_err(|error| self.stopped(&error))?;
            let fetched = runtime.block_on(async {
                tokio::select! {
                    fetched = Box::pin(fetch(&url, &self.options, folder, known)) => fetched,
                    _ = stop => Err(self.stopped(&"the job has ended")),
                }
            });
            runtime.shutdown_background();
            fetched
        };
        let fetched = std::thread::scope(|scope| scope.spawn(work).join());
        fetched.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn stopped(&self, cause: &dyn fmt::Display) -> Fault {
        let shown = address::shown(&self.text);
        Fault::unavailable(format!("cannot read {shown}: {cause}; hint: try again"))
    }

    fn downloaded(self, folder: TempDir, fetched: Fetched) -> WebDownload {
        let Fetched { file, answer } = fetched;
        let mut options = self.options;
        options.encoding = options.encoding.or(answer.encoding);
        options.download_directory = Some(folder.path().to_owned());
        if let Some(layer) = &file.service {
            layer.adjust(&mut options);
        }
        WebDownload {
            _folder: folder,
            shown: address::shown(&self.text),
            file,
            page: answer.page,
            options,
        }
    }
}

#[cfg(feature = "http")]
async fn fetch(
    url: &Url,
    options: &FileOptions,
    folder: &Path,
    known: Option<&Validators>,
) -> Result<Option<Fetched>, Fault> {
    use geoclaim_common::{limits, store::WebInput};

    let max_bytes = options.download_bytes.unwrap_or(limits::DOWNLOAD_BYTES);
    let input = WebInput::new(url)?.limited(max_bytes, folder);
    match super::esri_service::EsriService::at(&input)? {
        Some(service) => Ok(Some(Fetched {
            file: super::arcgis::fetch(service, options, folder).await?,
            answer: super::AnswerFacts::default(),
        })),
        None => super::file::fetch(&input, folder, known).await,
    }
}

#[cfg(not(feature = "http"))]
async fn fetch(
    url: &Url,
    _: &FileOptions,
    _: &Path,
    _: Option<&Validators>,
) -> Result<Option<Fetched>, Fault> {
    let detail = format!(
        "cannot read {}: it is a web address; hint: build with the Cargo feature http",
        address::shown(url.as_str())
    );
    Err(Fault::configuration(detail).about(Setting::CargoFeatures))
}

impl fmt::Debug for WebRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WebRequest({})", address::shown(&self.text))
    }
}

impl fmt::Debug for WebDownload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WebDownload({})", self.shown)
    }
}

/// Text of a source, which keeps its download.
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

    fn with_address(&self, text: &str) -> String {
        text.replace(&*self.file.path.to_string_lossy(), &self.shown)
    }

    /// Replaces the temporary file in an error by the address.
    pub(in crate::source) fn named(&self, fault: Fault) -> Fault {
        Fault::new(fault.kind, self.with_address(&fault.detail))
    }

    /// Gives a source of the file the name of the address, and keeps the file for it. Other sources stay as they are.
    pub(in crate::source) fn adopt(self: &Arc<Self>, source: Source) -> Source {
        let name = self.with_address(&source.name);
        if name == source.name {
            return source;
        }
        let download = Arc::clone(self);
        let open = source.open;
        let open = move |opening: &Opening| {
            if download.options.accepts_page {
                opening.notes.accept_pages();
            } else if let Some(page) = &download.page {
                opening.notes.add_answer(page.clone());
            }
            let service = download.file.service.as_ref();
            if let Some(layer) = service {
                let opened = layer.open(&download.options, opening);
                opened.map_err(io::Error::other)?;
            }
            let mut opened = open(opening).map_err(|error| {
                io::Error::new(error.kind(), download.with_address(&error.to_string()))
            })?;
            if let Some((layer, table)) = service.zip(opened.table.as_mut()) {
                table.key.object_ids = Some(Arc::clone(&layer.object_ids));
            }
            let text = Box::new(DownloadedText {
                text: opened.text,
                _download: Arc::clone(&download),
            });
            Ok(OpenedText { text, ..opened })
        };
        Source {
            name,
            open: Arc::new(open),
            ..source
        }
    }
}
