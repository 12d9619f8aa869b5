//! Job that makes a table equal to a release, within some areas.
//!
//! `metadata.rs` is what a layer stores about itself, and `group.rs` finds the layers of a dataset.
//! `target.rs` finds the release that they should have, and `wanted.rs` plans each of them. `apply.rs`
//! downloads what differs into temporary files, and only then changes all layers, in one transaction.
//! `edits.rs` undoes manual edits before that. `run.rs` takes these steps,
//! and `preview.rs` shows what they would change. `verify.rs` reports how a copy
//! differs from its release.

#[warn(clippy::too_many_lines, clippy::match_bool)]
mod apply;
mod aside;
mod digests;
mod edits;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod group;
mod layers;
mod metadata;
mod outcome;
mod plan;
#[cfg(feature = "parquet")]
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod preview;
mod renamed;
mod run;
mod status;
mod target;
mod verify;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod wanted;

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::OptionFuture;
use geoclaim_common::{
    Fault, FaultKind,
    store::Store,
    telemetry::{JobGauges, metrics::COPY_INCOMPLETE},
};
use geoclaim_copies::{RowScope, TablePlace};
use geoclaim_shard::{
    Connection, SelectionHandle, Verified,
    plumbing::{NoticeHandler, log},
};
use serde::Serialize;

use crate::{JobFuture, Notice, StateProgress, release::ReleaseChoice, sink::SinkUrl};

pub use aside::SetAsideValue;
use geoclaim_consumer::{ConsumeSettings, areas::AreaSet};
pub use status::LayerStatus;
use verify::VerifyMode;

/// Job that makes a layer of a GeoPackage, or a table of PostGIS, equal to the latest release of a dataset.
///
/// The table has the columns, the CRS and the coordinates of the source. It changes wholly or
/// not at all, so an incomplete result is always an error. The copy remembers its source and its selection:
/// what a job does not set stays as it was. A dataset with several tables gets a layer for each, and all change together.
///
/// Made by [`Connection::pull`](struct.Connection.html#method.pull) and [`PullJob::of_copy`]. To stop it, drop its future.
#[derive(Clone)]
#[must_use = "a job does nothing until it is awaited"]
pub struct PullJob {
    copy: SinkUrl,
    /// During a run, that copy with the connection that all steps share.
    shared_place: Option<TablePlace>,
    layer: Option<String>,
    /// Whether the caller has named that layer. Otherwise, it has the name of the dataset.
    is_layer_named: bool,
    /// The group of layers that the job was made for.
    group: Option<group::GroupKey>,
    store: Option<String>,
    /// Store that is used instead of opening the URL.
    memory: Option<Store>,
    selection: Option<SelectionHandle>,
    topic: Option<String>,
    /// Whether an existing layer keeps the store that it has, and the name of its dataset.
    keeps_store: bool,
    keeps_topic: bool,
    /// `Some(None)` for all features.
    areas: Option<Option<Arc<AreaSet>>>,
    filter: Option<Option<geoclaim_common::FeatureFilter>>,
    table_filters: Vec<(String, geoclaim_common::FeatureFilter)>,
    columns: Option<Vec<String>>,
    /// `Some(None)` for all tables.
    tables: Option<Option<Vec<String>>>,
    /// Whether the layers lose the filters and the columns that they remember.
    forgets_choices: bool,
    is_like_source: Option<bool>,
    crs: Option<crate::TargetCrs>,
    is_clipping: Option<bool>,
    release: Option<ReleaseChoice>,
    replaces: bool,
    settings: ConsumeSettings,
    on_notice: NoticeHandler,
    progress: StateProgress,
}

/// Result of a [`PullJob`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Pulled {
    /// Name of the layer. For a dataset with named tables, the pattern of their layers, such as `*`.
    pub layer: String,
    /// In one of [`Self::tables`], the name of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether that layer was dropped, because the copy no longer gets its table.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
    /// Name of the dataset.
    pub topic: String,
    /// Number of the release that the layer has now.
    pub release: u64,
    /// Number of the release that it had; `None` for a new layer.
    pub release_before: Option<u64>,
    /// Whether the layer stays at its release, because that was chosen by its number or by a time.
    pub is_pinned: bool,
    /// Rows that were added.
    pub added: u64,
    /// Rows that got other values.
    pub changed: u64,
    /// Rows that were deleted.
    pub deleted: u64,
    /// Values in the user's own columns that were [set aside](PullJob::list_set_aside), because their features left.
    #[serde(skip_serializing_if = "is_zero")]
    pub own_values_set_aside: u64,
    /// Such values that are back, because their features returned.
    #[serde(skip_serializing_if = "is_zero")]
    pub own_values_restored: u64,
    /// Such values that stay aside, because a constraint, a trigger or the type of their column refuses them.
    #[serde(skip_serializing_if = "is_zero")]
    pub own_values_rejected: u64,
    /// Values that somebody had typed into the publisher's columns, and that are set aside now.
    #[serde(skip_serializing_if = "is_zero")]
    pub edits_set_aside: u64,
    /// Whether a GeoPackage is whole only together with the file `NAME-wal`. A [`Notice::LogRemains`] says why.
    pub needs_log: bool,
    /// For each column with values that the copy cannot hold as they are, what becomes of them in the written rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
    /// The layers of a dataset with named tables. The counts above are their sums; those below are not divided among them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<Pulled>,
    /// All bytes that were downloaded.
    pub bytes_downloaded: u64,
    /// The part of them that belongs to large bodies.
    pub body_bytes: u64,
    /// Number of requests to the source.
    pub requests: u64,
    /// Duration of the job, in seconds.
    pub seconds: f64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Makes the job of `Connection::pull`.
pub fn pull_job(connection: &Connection, copy: impl Into<SinkUrl>) -> PullJob {
    PullJob {
        memory: connection.held_store(),
        on_notice: connection.notice_handler(),
        ..PullJob::of_copy(copy)
            .store(connection.store_url())
            .topic(connection.topic_name())
    }
}

impl PullJob {
    /// Pulls into a copy from the source that it knows. If it has several pulled layers, name
    /// [one](Self::layer), or take [each](Self::for_each_layer).
    pub fn of_copy(copy: impl Into<SinkUrl>) -> Self {
        Self {
            copy: copy.into(),
            layer: None,
            is_layer_named: false,
            shared_place: None,
            group: None,
            store: None,
            memory: None,
            selection: None,
            topic: None,
            keeps_store: false,
            keeps_topic: false,
            areas: None,
            filter: None,
            table_filters: Vec::new(),
            columns: None,
            tables: None,
            forgets_choices: false,
            is_like_source: None,
            crs: None,
            is_clipping: None,
            release: None,
            replaces: false,
            settings: ConsumeSettings::default(),
            on_notice: Arc::new(log),
            progress: StateProgress::default(),
        }
    }

    /// Sets the URL of the dataset: a directory, a bucket, or the folder of one on a web server. The query
    /// of an HTTP URL is sent with each request, and is not stored.
    pub fn store(mut self, url: impl Into<String>) -> Self {
        self.store = Some(url.into());
        self.memory = None;
        self.keeps_store = false;
        self
    }

    /// Reads from another [store](Self::store) in this job only. A new layer remembers it all the same.
    pub fn store_once(self, url: impl Into<String>) -> Self {
        Self {
            keeps_store: true,
            ..self.store(url)
        }
    }

    /// Sets the name of the dataset. Default for a new layer: the only one in the store.
    pub fn topic(mut self, name: impl Into<String>) -> Self {
        self.topic = Some(name.into());
        self.keeps_topic = false;
        self
    }

    /// Uses another [name](Self::topic) in this job only. A new layer remembers it all the same. If the
    /// copy has other layers, which the job then leaves alone, it gives a [`Notice::OtherLayers`].
    pub fn topic_once(self, name: impl Into<String>) -> Self {
        Self {
            keeps_topic: true,
            ..self.topic(name)
        }
    }

    /// Sets the layer of a GeoPackage, or the `[SCHEMA.]TABLE` of PostGIS. Default: the name of the dataset.
    ///
    /// For a dataset with several tables, it is a pattern in which `*` stands for each table, such as `town.*`, or one of
    /// the layers that the copy has. Default: `*`.
    pub fn layer(mut self, layer: impl Into<String>) -> Self {
        self.layer = Some(layer.into());
        self.is_layer_named = true;
        self.group = None;
        self
    }

    /// Sets the areas of interest. Default for a new layer: all features, also those without a geometry.
    pub fn areas(mut self, areas: AreaSet) -> Self {
        self.areas = Some(Some(Arc::new(areas)));
        self
    }

    /// Takes the areas of each pull from a handle instead of [`areas`](Self::areas), and also the filter once
    /// the handle has set one. A job that [follows](Self::follow) pulls at once when the handle changes.
    pub fn selection(mut self, handle: &SelectionHandle) -> Self {
        self.selection = Some(handle.clone());
        self
    }

    /// Forgets the areas, the filters, the columns and the choice of tables that the copy has, apart from those that this job sets.
    pub fn everything(mut self) -> Self {
        self.areas.get_or_insert(None);
        self.tables.get_or_insert(None);
        self.forgets_choices = true;
        self
    }

    /// Takes only the features that match a filter. An unknown column or a wrong type is an error.
    pub fn filter(mut self, filter: geoclaim_common::FeatureFilter) -> Self {
        self.filter = Some(Some(filter));
        self
    }

    /// Does the same for one table of a dataset that has several. The other tables keep their filters.
    pub fn table_filter(
        mut self,
        table: impl Into<String>,
        filter: geoclaim_common::FeatureFilter,
    ) -> Self {
        self.table_filters.push((table.into(), filter));
        self
    }

    /// Takes only these tables of a dataset that has several. The layers of the others are dropped.
    pub fn tables(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.tables = Some(Some(names.into_iter().map(Into::into).collect()));
        self
    }

    /// Takes all tables again, also those of later releases. That is the default for a new copy.
    pub fn all_tables(mut self) -> Self {
        self.tables = Some(None);
        self
    }

    /// Sets whether the layers have the source's name of the geometry column, and its widths of text. Default for a new
    /// layer: `false`, with the column `geom` and no widths.
    pub fn like_source(mut self, is_like_source: bool) -> Self {
        self.is_like_source = Some(is_like_source);
        self
    }

    /// Takes only these columns, and the one with the ids. A change in another column rewrites no row. With several
    /// tables, each is `TABLE.COLUMN`, and a table that none names keeps its choice.
    pub fn columns(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.columns = Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the CRS of the table. Default for a new layer: that of the source.
    pub fn to_crs(mut self, crs: crate::TargetCrs) -> Self {
        self.crs = Some(crs);
        self
    }

    /// Sets whether the table has only the part of each feature that lies in the areas. Of a large body in
    /// WGS 84, only that part is then downloaded. Default for a new layer: `false`.
    #[cfg(feature = "objects")]
    pub fn clip(mut self, is_clipping: bool) -> Self {
        self.is_clipping = Some(is_clipping);
        self
    }

    /// Chooses the release. Default: the latest, unless the layer has a later one or stays at one.
    pub fn release(mut self, choice: ReleaseChoice) -> Self {
        self.release = Some(choice);
        self
    }

    /// Lets a layer follow another dataset than so far. By default, that is an error.
    pub fn replace(mut self) -> Self {
        self.replaces = true;
        self
    }

    /// Sets limits and the place of temporary files. Default: [`ConsumeSettings::default`].
    pub fn settings(mut self, settings: ConsumeSettings) -> Self {
        self.progress = self.progress.in_spool(&settings.spool);
        self.settings = settings;
        self
    }

    /// Sets a function that receives each notice. Default: that of the connection, or the log.
    pub fn on_notice(mut self, on_notice: impl Fn(&Notice) + Send + Sync + 'static) -> Self {
        self.on_notice = Arc::new(on_notice);
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    /// Compares all values of the layer with its release, instead of pulling. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the layer is not pulled, or the release cannot be read.
    pub async fn verify(self) -> Result<Verified, Fault> {
        self.boxed_verify(VerifyMode::Check).await
    }

    /// Pulls, undoes all edits by hand apart from added columns, and then [verifies](Self::verify).
    ///
    /// # Errors
    /// Returns the errors of a pull.
    pub async fn repair(self) -> Result<Verified, Fault> {
        self.boxed_verify(VerifyMode::Repair).await
    }

    /// Pulls each layer again and again, with a pause in between, and passes each result to `on_pulled`.
    /// Drop the future to end it. A failure is a [`Notice::NotPulled`], and the next round tries again.
    ///
    /// # Errors
    /// Returns an error of the first round that is no outage, because a setting is then wrong.
    pub async fn follow(
        self,
        pause: Duration,
        on_pulled: impl Fn(&Pulled),
    ) -> Result<std::convert::Infallible, Fault> {
        let selection = self.selection.clone();
        let gauges = JobGauges::default();
        let mut jobs = self.for_each_layer().await?;
        let mut is_first = true;

        loop {
            // Created before the round, so that a change during the round ends the pause at once.
            let change = OptionFuture::from(selection.as_ref().map(SelectionHandle::next_change));
            let mut has_failed = false;
            for job in &mut jobs {
                match job.clone().await {
                    Ok(pulled) => {
                        // The layer has applied both settings. They must not overrule the checks of a
                        // later round.
                        job.release = None;
                        job.replaces = false;
                        on_pulled(&pulled);
                    }
                    Err(fault) if is_first && fault.kind != FaultKind::Unavailable => {
                        return Err(fault);
                    }
                    Err(fault) => {
                        has_failed = true;
                        (job.on_notice)(&Notice::NotPulled {
                            cause: fault.message.sentence(),
                        });
                    }
                }
            }
            is_first = false;
            gauges.set_in_max(COPY_INCOMPLETE, f64::from(has_failed));

            tokio::select! {
                biased;
                () = tokio::time::sleep(pause) => {}
                Some(()) = change => {}
            }
        }
    }
}

impl IntoFuture for PullJob {
    type Output = Result<Pulled, Fault>;
    type IntoFuture = JobFuture<Pulled>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let job = self.resolve_single_layer().await?;
            let pulled = job.run(RowScope::Changes).await?.pulled;
            job.warn_if_empty(&pulled).await;
            Ok(pulled)
        })
    }
}

impl fmt::Debug for PullJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Not the URL of the store, because a wrong one can contain a password.
        f.debug_struct("PullJob")
            .field("topic", &self.topic)
            .field("layer", &self.layer)
            .finish_non_exhaustive()
    }
}
