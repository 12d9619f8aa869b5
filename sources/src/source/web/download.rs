//! Downloads a URL into a temporary folder.

use std::path::Path;

use geoclaim_common::{Fault, Setting, ToMessage, store::Validators, task};
use tempfile::TempDir;
use url::Url;

use super::{FetchedFile, address, fetched::WebDownload};
use crate::source::{FileOptions, names::split_layer};

/// An address that is not yet downloaded.
#[derive(Clone)]
pub struct WebRequest {
    /// The URL as the user has written it.
    text: String,
    options: FileOptions,
}

impl WebRequest {
    /// Returns `None` if the input is not a URL.
    pub(in crate::source) fn of(input: &Path, options: &FileOptions) -> Option<Self> {
        let text = input.to_str().filter(|text| address::is_address(text))?;
        let mut options = options.clone();
        options.layer = split_layer(input).1.map(str::to_owned).or(options.layer);
        Some(Self {
            text: text.to_owned(),
            options,
        })
    }

    /// Returns a text with the URL and all options that decide how it is read. It can hold a
    /// secret.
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
        // Dropping this future deletes the folder, and stops the thread by closing the channel.
        let folder = self.create_folder_in(directory)?;
        let (_cancel_on_drop, cancelled) = tokio::sync::oneshot::channel::<()>();
        let request = self.clone();
        let path = folder.path().to_owned();
        let fetched =
            task::spawn_blocking(move || request.fetch_until(&path, known.as_ref(), cancelled))
                .await
                .map_err(|error| self.interruption(&error.to_string()))??;
        Ok(fetched.map(|fetched| self.finish_download(folder, fetched)))
    }

    /// Downloads the URL unconditionally. Blocks.
    pub(in crate::source) fn wait(self) -> Result<WebDownload, Fault> {
        let directory = self
            .options
            .download_directory
            .clone()
            .unwrap_or_else(|| geoclaim_common::Spool::default().directory);
        let folder = self.create_folder_in(&directory)?;
        let fetched = self
            .fetch_until(folder.path(), None, std::future::pending::<()>())?
            .ok_or_else(|| self.interruption(&"the server has sent no file"))?;
        Ok(self.finish_download(folder, fetched))
    }

    fn create_folder_in(&self, directory: &Path) -> Result<TempDir, Fault> {
        let folder = std::path::absolute(directory)
            .and_then(|parent| TempDir::with_prefix_in("geoclaim-", parent));
        folder.map_err(|error| {
            Fault::configuration(message!(
                "cannot download {} into {}: {error}; hint: choose another directory",
                address::shown(&self.text),
                directory.display()
            ))
            .caused_by(&error)
            .about(Setting::SpoolDirectory)
        })
    }

    /// Downloads the URL, unless `stop` completes first. Blocks.
    ///
    /// The download has its own thread and runtime, because the caller can be in another runtime,
    /// or in none.
    fn fetch_until(
        &self,
        folder: &Path,
        known: Option<&Validators>,
        stop: impl Future + Send,
    ) -> Result<Option<FetchedFile>, Fault> {
        let url = address::checked_url(&self.text, self.options.accepts_page)?;

        let work = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(|error| self.interruption(&error))?;
            let fetched = runtime.block_on(async {
                tokio::select! {
                    fetched = Box::pin(fetch(&url, &self.options, folder, known)) => fetched,
                    _ = stop => Err(self.interruption(&"the job has ended")),
                }
            });
            // A normal drop would wait for blocking tasks, such as a DNS lookup.
            runtime.shutdown_background();
            fetched
        };
        std::thread::scope(|scope| scope.spawn(work).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn interruption(&self, cause: &dyn ToMessage) -> Fault {
        let shown = address::shown(&self.text);
        Fault::unavailable(message!("cannot read {shown}: {cause}; hint: try again"))
    }

    /// Bundles the fetched file with its folder and with the options for reading it.
    fn finish_download(self, folder: TempDir, mut file: FetchedFile) -> WebDownload {
        let mut options = self.options;
        options.encoding = options.encoding.or(file.encoding.take());
        options.download_directory = Some(folder.path().to_owned());
        if let Some(layer) = &file.service {
            layer.adjust(&mut options);
        }

        WebDownload {
            _folder: folder,
            shown: address::shown(&self.text),
            file,
            options,
        }
    }
}

/// Downloads an ArcGIS layer or a file into `folder`. Returns `None` if the server still has the
/// `known` file.
#[cfg(feature = "http")]
async fn fetch(
    url: &Url,
    options: &FileOptions,
    folder: &Path,
    known: Option<&Validators>,
) -> Result<Option<FetchedFile>, Fault> {
    use geoclaim_common::{limits, store::WebInput};

    let max_bytes = options.download_bytes.unwrap_or(limits::DOWNLOAD_BYTES);
    let input = WebInput::new(url)?.limited(max_bytes, folder);
    match super::esri_service::EsriService::from_input(&input)? {
        Some(service) => super::arcgis::fetch(service, options, folder)
            .await
            .map(Some),
        None => super::file::fetch(&input, folder, known).await,
    }
}

#[cfg(not(feature = "http"))]
async fn fetch(
    url: &Url,
    _: &FileOptions,
    _: &Path,
    _: Option<&Validators>,
) -> Result<Option<FetchedFile>, Fault> {
    let detail = message!(
        "cannot read {}: it is a web address; hint: build with the Cargo feature http",
        address::shown(url.as_str())
    );
    Err(Fault::configuration(detail).about(Setting::CargoFeatures))
}
