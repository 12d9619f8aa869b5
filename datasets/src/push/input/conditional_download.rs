//! Downloads the URLs of a push, unless their servers say that the latest release was made of the same files.

use geoclaim_common::{
    Digest, Fault,
    store::{self, Validators},
    task,
};
use geoclaim_producer::source::WebDownload;
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::{
    Source,
    push::{PushJob, Pushed},
    release::{Release, ReleaseFiles},
};

/// Maximum size of `source.json`, in bytes.
const RECORD_BYTES: u64 = 1 << 20;

/// The file `source.json` of a dataset. It has no URL, because the store can be public.
#[derive(Debug, Serialize, Deserialize)]
struct RememberedSource {
    /// Digest of the URLs, the options, and the release that they have given.
    fingerprint: String,
    /// One for each source.
    files: Vec<Validators>,
}

/// What a push knows about its URLs.
#[derive(Default)]
pub(crate) struct DownloadFacts {
    /// All that decides the release, apart from the files. `None` for changes, and unless each source is a URL.
    options_text: Option<String>,
    /// Digest of the release whose files the servers still have.
    unchanged_since: Option<String>,
    /// The validators of the downloads, if each has some.
    files: Option<Vec<Validators>>,
}

fn key_of(files: &ReleaseFiles) -> Path {
    files.0.folder.clone().join("source.json")
}

fn fingerprint(options_text: &str, release: &str) -> String {
    Digest::of(format!("{release} {options_text}").as_bytes()).to_string()
}

/// Writes `source.json`, unless the pointer names another release than that with this number.
async fn write_source_record(
    files: &ReleaseFiles,
    number: u64,
    options_text: &str,
    validators: Vec<Validators>,
) -> Result<(), Fault> {
    let pointer = match files.pointer().await? {
        Some(pointer) if pointer.number == number => pointer,
        _ => return Ok(()),
    };
    let record = RememberedSource {
        fingerprint: fingerprint(options_text, &pointer.sha256),
        files: validators,
    };
    let text = serde_json::to_vec(&record).unwrap_or_default();
    files.0.store.put(&key_of(files), text.into()).await?;
    Ok(())
}

impl PushJob {
    /// Returns a text with the URLs, the options and the build, which decide the release together
    /// with the downloaded files. `None` for a push of changes, and unless each source is a URL.
    fn options_text(&self) -> Option<String> {
        let sources = self
            .sources
            .lock()
            .iter()
            .map(Source::web_essence)
            .collect::<Option<Vec<_>>>()?;
        if sources.is_empty() || self.changes.is_some() {
            return None;
        }

        let settings = &self.settings;
        let reading = (&settings.id_rule, settings.event_unit, &settings.measure);
        let limits = (settings.inline_limit_bytes, settings.body_bytes);
        let tables = (
            &self.id_rules,
            &self.table_id_rules,
            &self.tables,
            &self.added_tables,
        );
        let flags = [
            self.guards.allows_schema_change,
            self.forgets_columns,
            self.forgets_box,
            self.accepts_row_security,
            !self.has_topic(),
        ];

        // Another build can read the same file in another way.
        let version = concat!(env!("CARGO_PKG_VERSION"), " ", env!("READING_CODE"));
        Some(format!(
            "{version} {sources:?} {reading:?} {limits:?} {tables:?} {flags:?} {:?}",
            self.descriptions
        ))
    }

    /// Returns the digest of the latest release, and the files that have given it with this `options_text`. Any failure
    /// only costs a download.
    async fn remembered_files(&self, options_text: &str) -> Option<(String, Vec<Validators>)> {
        let store = self.connection.open_store(store::open_existing).ok()?;
        let files = ReleaseFiles::of(&store, self.connection.topic_name());
        let text = store::read(&store, &key_of(&files), RECORD_BYTES).await;
        let record: RememberedSource = serde_json::from_slice(&text.ok()??).ok()?;
        let release = files.pointer().await.ok()??.sha256;
        (record.fingerprint == fingerprint(options_text, &release))
            .then_some((release, record.files))
    }

    /// Downloads the URLs, unless all have the files of the latest release. Writes nothing into the store.
    pub(crate) async fn download_if_changed(&self) -> Result<(), Fault> {
        let options_text = self.options_text();
        self.downloads.lock().options_text.clone_from(&options_text);
        let remembered_files = match options_text {
            Some(options_text) if !self.resends => self.remembered_files(&options_text).await,
            _ => None,
        };
        let Some((release, validators)) = remembered_files else {
            return self.download_urls(None).await;
        };

        let requests: Vec<_> = self
            .sources
            .lock()
            .iter()
            .filter_map(Source::web_request)
            .collect();
        let directory = &self.settings.spool.directory;
        for (position, request) in requests.into_iter().enumerate() {
            // The request is conditional, and gives no download if the server has the same file.
            if let Some(download) = request
                .send(directory, validators.get(position).cloned())
                .await?
            {
                return self.download_urls(Some((position, download))).await;
            }
        }
        self.downloads.lock().unchanged_since = Some(release);
        Ok(())
    }

    /// Replaces each source that is a URL by its download, and keeps the HTTP validators.
    /// `downloaded` is the index and the download of a source that was fetched already.
    pub(crate) async fn download_urls(
        &self,
        mut downloaded: Option<(usize, WebDownload)>,
    ) -> Result<(), Fault> {
        if self
            .sources
            .lock()
            .iter()
            .all(|source| source.web_request().is_none())
        {
            return Ok(());
        }

        let named = std::mem::take(&mut *self.sources.lock());
        let mut sources = Vec::new();
        let mut validators = Vec::new();
        for (position, source) in named.into_iter().enumerate() {
            let download =
                if let Some((_, download)) = downloaded.take_if(|(index, _)| *index == position) {
                    Some(download)
                } else if let Some(request) = source.web_request() {
                    request.send(&self.settings.spool.directory, None).await?
                } else {
                    None
                };
            let Some(download) = download else {
                sources.push(source);
                continue;
            };

            validators.push(download.validators().cloned());
            let opened = task::spawn_blocking(move || source.with_download(download)).await;
            sources.push(opened.map_err(|error| {
                Fault::unavailable(message!(
                    "cannot open a download: {error}; hint: push again"
                ))
            })??);
        }

        *self.sources.lock() = Source::of_one_dataset(sources);
        // This is `None` unless each download has validators.
        self.downloads.lock().files = validators.into_iter().collect();
        self.check_input().await
    }

    /// Returns the report of a push whose URLs still have the files of the latest release.
    pub(crate) fn report_of_known_files(&self, latest: Option<&Release>) -> Option<Pushed> {
        let known = self.downloads.lock().unchanged_since.clone();
        let latest = latest.filter(|latest| Some(&latest.digest) == known.as_ref())?;
        let unchanged = |features| Pushed {
            release: latest.number,
            features,
            unchanged: features,
            ..Pushed::default()
        };
        let tables = latest
            .tables
            .iter()
            .filter(|table| !table.name.is_empty())
            .map(|table| Pushed {
                table: Some(table.name.clone()),
                ..unchanged(table.tally.features)
            });
        Some(Pushed {
            tables: tables.collect(),
            ..unchanged(latest.tables.iter().map(|table| table.tally.features).sum())
        })
    }

    /// Notes that the downloads have given the release with a number. The caller has the lease.
    pub(crate) async fn remember_downloads(&self, files: &ReleaseFiles, number: u64) {
        let facts = std::mem::take(&mut *self.downloads.lock());
        let Some((options_text, validators)) = facts.options_text.zip(facts.files) else {
            return;
        };

        if let Err(fault) = write_source_record(files, number, &options_text, validators).await {
            tracing::warn!(
                "the next push downloads its input again: {}",
                fault.one_line()
            );
        }
    }
}
