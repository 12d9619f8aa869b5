//! Run of a push: opens the store and the topic, takes the lease, and takes the steps in their order.

use std::{collections::BTreeMap, iter, sync::Arc};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Message, Setting,
    clock::{Stopwatch, SystemClock},
    encoding::LEVEL,
    store,
};
use geoclaim_producer::IdRule;
use geoclaim_shard::plumbing::{CurrentState, NoticeList, Upkeep, Worker, WriterFile};
use geoclaim_table::TableKey;

use super::open::{WRITER, refusal_without_topic};
use crate::{
    Notice,
    base::address::check_name,
    push::{
        PushJob, Pushed,
        announce::Announcer,
        draft::{release::ReleaseDraft, table::ExaminedTable},
        input::tables::several_with_topic,
    },
    release::{Announced, BodyStorage, Release, ReleaseFiles, check_folder, no_dataset},
    site::DatasetSite,
};

/// Maximum length of a message, in bytes.
const MESSAGE_BYTES: usize = 4_096;

impl PushJob {
    /// Runs the push or its dry run, and returns the report with the notices and the duration.
    pub(crate) async fn run(mut self) -> Result<Pushed, Fault> {
        let started = Stopwatch::start();
        let notices = NoticeList::new(self.connection.notice_handler());
        self.prepare().await?;

        let pushed = if self.is_dry_run {
            let job = Arc::new(self);
            let mut result = Box::pin(Arc::clone(&job).run_dry(&notices)).await;
            // If the store has lost rows that were not staged, the input is read a second time.
            if let Err(fault) = &result
                && let Some(notices) = job.start_over(fault, &notices)
            {
                result = Box::pin(job.run_dry(&notices)).await;
            }
            result?
        } else {
            self.push(&notices).await?
        };

        Ok(Pushed {
            notices: notices.all(),
            seconds: started.elapsed().as_secs_f64(),
            ..pushed
        })
    }

    /// Checks and completes the settings.
    pub(crate) async fn prepare(&mut self) -> Result<(), Fault> {
        self.connection.validate()?;
        check_name(self.connection.topic_name())?;
        if let Some(directory) = geoclaim_shard::plumbing::directory_of(self.connection.store_url())
        {
            check_folder(&directory, self.connection.topic_name())?;
        }

        let cannot = |why: Message| Fault::configuration(message!("cannot push: {why}"));
        self.prepare_changes()?;
        if self.sources.get_mut().is_empty() && self.restored.is_none() && self.changes.is_none() {
            return Err(cannot(message!("there is no input; hint: name a file")));
        }
        if self.message.len() > MESSAGE_BYTES {
            return Err(cannot(message!(
                "the message has more than {MESSAGE_BYTES} bytes; hint: shorten it"
            )));
        }
        if let Some(date) = self.date {
            date.check_past(SystemClock.now())?;
        }
        #[cfg(not(feature = "parquet"))]
        if self
            .dataset_settings
            .download
            .is_some_and(|format| format != crate::DownloadFormat::None)
        {
            return Err(crate::site::without_downloads());
        }
        self.check_input().await?;

        // A release has no feature versions, and its large bodies are always compressed.
        self.settings.version_property = None;
        self.geometry_level = self.settings.zstd_level.unwrap_or(self.geometry_level);
        self.settings.zstd_level.get_or_insert(LEVEL);
        #[cfg(feature = "kafka")]
        if let Some(kafka) = self.connection.place().kafka() {
            self.settings.delivery_timeout = Some(kafka.delivery_timeout()?);
        }
        self.settings.validate(None)?;

        if CurrentState::has_lifecycle(&self.connection).await {
            return Err(cannot(message!("a lifecycle rule of the bucket would delete the bodies; hint: remove the rule, and let the sweep delete them")).about(Setting::Store));
        }
        Ok(())
    }

    /// Does all that a push does before it stores anything, and returns the report that it would
    /// give.
    async fn run_dry(self: Arc<Self>, notices: &NoticeList) -> Result<Pushed, Fault> {
        let (job, files, before, draft) = self.draft_without_writing(notices).await?;
        if let Some(refusal) = draft.refusal {
            return Err(refusal);
        }

        let pushed = job.report(&draft, before.as_ref());
        if pushed.is_new {
            let progress = job.progress();
            let has_topic = false;
            // Preparing the rows finds the last faults of the input, so only its error matters.
            Worker::run(&progress, move |worker| {
                job.prepare_rows(draft.tables, &files, before.as_ref(), has_topic, worker)
                    .map(drop)
            })
            .await?;
        }
        Ok(pushed)
    }

    /// Examines the input, and writes nothing. Returns the job, the files of the dataset, its
    /// latest release, and the draft of the next one.
    pub(crate) async fn draft_without_writing(
        self: Arc<Self>,
        notices: &NoticeList,
    ) -> Result<(Arc<Self>, ReleaseFiles, Option<Release>, ReleaseDraft), Fault> {
        let store = match self.connection.open_store(store::open_existing) {
            // A directory that does not exist yet counts as an empty store.
            Err(_) if !store::is_remote(self.connection.store_url())? => store::open("memory://")?,
            store => store?,
        };
        let files = ReleaseFiles::of(&store, self.connection.topic_name());
        let before = files.committed().await?;
        self.check_date(before.as_ref())?;
        let draft = self.examine(&files, before.as_ref(), notices).await?;
        Ok((self, files, before, draft))
    }

    /// Opens the topic and the store. Then, under the lease of the dataset, makes the release, stores
    /// the settings, and updates the web pages and downloads.
    async fn push(self, notices: &NoticeList) -> Result<Pushed, Fault> {
        let connection = self.connection.clone();
        let topic_location = connection.place();
        let topic = connection.topic_name();
        let url = connection.store_url();
        if self.restored.is_some() {
            // A rollback needs a release, so check that before a store or a topic is created.
            let store = connection.open_store(store::open_existing)?;
            if ReleaseFiles::of(&store, topic).committed().await?.is_none() {
                return Err(no_dataset(url, Some(topic)));
            }
        }
        self.check_parent_early().await?;
        self.download_if_changed().await?;

        let mut writer = None;
        if !topic_location.is_nowhere() {
            let is_kept_forever = true;
            let opened = topic_location
                .writer_of_new(topic, self.new_partitions, is_kept_forever)
                .await?;
            self.settings.validate(opened.topic().max_record_bytes)?;
            writer = Some(opened);
        }

        let store = connection.open_store(store::open)?;
        let files = ReleaseFiles::of(&store, topic);
        let lease = self.take_lease(&files, notices).await?;
        let upkeep = Upkeep {
            connection: connection.clone(),
            store: Arc::clone(&store),
            progress: self.progress.clone(),
            notices: notices.clone(),
        };

        let work = async {
            let announcer = match writer {
                Some(writer) => Some(Arc::new(
                    Announcer::open(upkeep, writer, self.settings.clone(), self.resends).await?,
                )),
                // A record of announcements shows that the dataset has a topic, which needs each
                // release.
                None if files.announced().await?.is_none() => None,
                None => return Err(refusal_without_topic(topic)),
            };

            let site = DatasetSite::new(&connection, &files, &self.settings.spool, notices);
            let job = Arc::new(self);
            let mut pushed = Arc::clone(&job)
                .release(&files, announcer.as_ref(), notices)
                .await?;
            job.remember_downloads(&files, pushed.release).await;
            job.store_settings(&files, &pushed, notices).await?;

            if let Some(announcer) = announcer {
                announcer.upkeep.keep().await;
            }
            if connection.place().is_local() {
                // The cleaning below can delete the releases that prove a download to be ours. A
                // failure comes again in the refresh, which reports it.
                let _ = site.recognise_downloads().await;
            }
            #[cfg(feature = "gpkg")]
            if let Err(fault) = crate::maintenance::clean_local_releases(&connection, &store).await
            {
                notices.give(Notice::NotCleaned {
                    cause: fault.one_line(),
                });
            }
            match Box::pin(site.refresh()).await {
                Ok(None) => {}
                Ok(Some(summary)) => {
                    pushed.page = summary.page;
                    pushed.downloads = summary.downloads;
                }
                Err(fault) => notices.give(Notice::SiteBehind {
                    cause: fault.one_line(),
                }),
            }
            Ok(pushed)
        };
        // Without optimisation, each level above would copy the large future onto its stack.
        lease.during(Box::pin(work)).await
    }

    /// Stores the dataset settings of the job. Writes nothing if neither they nor the release are
    /// new.
    async fn store_settings(
        &self,
        files: &ReleaseFiles,
        pushed: &Pushed,
        notices: &NoticeList,
    ) -> Result<(), Fault> {
        let settings = self.dataset_settings;
        if !pushed.is_new && files.has_settings(settings).await {
            return Ok(());
        }

        let advice = format!("release {} is in the store", pushed.release);
        let is_retention_unknown = files
            .change_settings(settings)
            .await
            .map_err(|fault| fault.adding(&advice))?;
        if is_retention_unknown {
            notices.give(Notice::RetentionUnknown {
                dataset: self.connection.topic_name().to_owned(),
            });
        }
        Ok(())
    }

    /// Finishes the commit and the announcement of an interrupted push. Then makes and announces a
    /// release if the input differs, and reads the input a second time if the store turns out to be
    /// damaged.
    async fn release(
        self: Arc<Self>,
        files: &ReleaseFiles,
        announcer: Option<&Arc<Announcer>>,
        notices: &NoticeList,
    ) -> Result<Pushed, Fault> {
        let before = files.recovered().await?;
        let mut sent = 0;
        let mut announce_fault = None;
        if let Some((announcer, before)) = announcer.zip(before.as_ref()) {
            if before.has_names() {
                return Err(several_with_topic());
            }
            let replaces_damage = self.resends || self.restored.is_some();
            match announcer.announce(before, None).await {
                Ok(count) => sent = count,
                // The new release does not need the damaged files, and is announced in their place.
                Err(fault) if fault.kind == FaultKind::Corrupt && replaces_damage => {}
                // A row of the latest release cannot become an envelope. That is an error only if
                // no new release replaces it.
                Err(fault) if fault.kind == FaultKind::Malformed => announce_fault = Some(fault),
                Err(fault) => return Err(fault),
            }
        }

        self.check_date(before.as_ref())?;
        if let Some(pushed) = self.report_of_known_files(before.as_ref()) {
            tracing::info!(
                release = pushed.release,
                "the server reports no change of the input"
            );
            self.check_parent(before.as_ref())?;
            self.check_features(pushed.features)?;
            return announce_fault.map_or(Ok(Pushed { sent, ..pushed }), Err);
        }

        let first_attempt = self.release_input(files, before.clone(), announcer, notices);
        let mut result = Box::pin(first_attempt).await;
        if let Err(fault) = &result
            && let Some(notices) = self.start_over(fault, notices)
        {
            result = Box::pin(self.release_input(files, before, announcer, &notices)).await;
        }
        let mut pushed = result?;
        pushed.sent += sent;
        match announce_fault {
            Some(fault) if !pushed.is_new => Err(fault),
            _ => Ok(pushed),
        }
    }

    /// Reads the input, and compares it with the release `before`. If a release is due, stores its
    /// files, commits it, gives its notices, and announces it in the topic, if there is one.
    async fn release_input(
        self: &Arc<Self>,
        files: &ReleaseFiles,
        before: Option<Release>,
        announcer: Option<&Arc<Announcer>>,
        notices: &NoticeList,
    ) -> Result<Pushed, Fault> {
        let draft = self.examine(files, before.as_ref(), notices).await?;
        if let Some(refusal) = draft.refusal {
            return Err(refusal);
        }
        let mut pushed = self.report(&draft, before.as_ref());
        if !pushed.is_new {
            tracing::info!(release = pushed.release, "found no changes");
            return Ok(pushed);
        }

        // From its first release on, the topic is a dataset, which each other writer refuses.
        if announcer.is_some() && before.is_none() {
            let topic = self.connection.topic_name();
            WriterFile::new(&files.0.store, topic).enter(WRITER).await?;
        }

        // These notices are made now, because writing consumes the draft. They wait for the commit.
        let first_release_notices = if before.is_none() {
            self.first_release_notices(&draft)
        } else {
            Vec::new()
        };
        // An empty record marks the dataset as having a topic before the commit. A later push
        // without the topic is then refused, even if this one is killed.
        if announcer.is_some() && files.announced().await?.is_none() {
            files.note_announced(&Announced::default()).await?;
        }
        // A local directory must not be cleaned until the commit refers to the new bodies.
        #[cfg(feature = "gpkg")]
        let bodies = geoclaim_shard::plumbing::PublisherLock::share(&self.connection).await?;
        let is_upgrade = before.as_ref().is_some_and(Release::is_before_upgrade);
        let storage = BodyStorage::new(&files.0.store, &self.settings, self.resends);
        let write = {
            let job = Arc::clone(self);
            let files = files.clone();
            let storage = storage.clone();
            let has_topic = announcer.is_some();
            move |worker: &Worker| job.write(draft, &files, before, &storage, has_topic, worker)
        };
        // Older versions of geoclaim know no releases, so their sweep would delete these bodies. A
        // marker in the store stops them, and each upload of a body waits for it.
        let ((), written) =
            tokio::try_join!(storage.bar_old_sweeps(), Worker::run(&self.progress, write))?;
        tracing::info!(bytes = written.bytes, "wrote the parts and bodies");

        let release = files.commit(written.release).await?;
        tracing::info!(
            release = release.number,
            features = pushed.features,
            "published the release"
        );
        #[cfg(feature = "gpkg")]
        drop(bodies);

        for warning in written.warnings {
            notices.give(warning);
        }
        if is_upgrade {
            notices.give(Notice::upgraded(
                self.connection.topic_name(),
                release.number,
            ));
        }
        for notice in first_release_notices {
            notices.give(notice);
        }

        if let Some(announcer) = announcer {
            let announced = announcer.announce(&release, written.events).await;
            let advice = format!(
                "release {} is in the store, and the next push announces it",
                release.number
            );
            pushed.sent = announced.map_err(|fault| fault.adding(&advice))?;
            tracing::info!(
                envelopes = pushed.sent,
                "announced the release in the topic"
            );
        }
        pushed.bytes_stored = written.bytes;
        Ok(pushed)
    }

    fn check_date(&self, latest: Option<&Release>) -> Result<(), Fault> {
        match (self.date, latest) {
            (Some(date), Some(latest)) => date.check_after(latest),
            _ => Ok(()),
        }
    }

    /// Returns whether the ids of a table are its row numbers by default, and not by a choice of
    /// the publisher.
    pub(super) fn has_numbered_ids(&self, examined: &ExaminedTable) -> bool {
        let table = &examined.table;
        let is_chosen =
            self.id_rules.contains(&IdRule::Member) || table.rules.id_rule() != IdRule::Member;
        matches!(table.schema.key, TableKey::Whole(_)) && examined.is_declared && !is_chosen
    }

    /// Returns the notices for the first release: that the dataset is new, and which tables have
    /// row numbers as ids. A mistyped name or a forgotten id column causes no error at that point.
    fn first_release_notices(&self, draft: &ReleaseDraft) -> Vec<Notice> {
        let name = self.connection.topic_name().to_owned();
        let mut by_key = BTreeMap::<_, Vec<String>>::new();
        for ExaminedTable { table, .. } in draft
            .tables
            .iter()
            .filter(|examined| self.has_numbered_ids(examined))
        {
            if let TableKey::Whole(key) = &table.schema.key {
                let tables = by_key.entry(key.clone()).or_default();
                if !table.name.is_empty() {
                    tables.push(table.name.clone());
                }
            }
        }

        let numbered = by_key
            .into_iter()
            .map(|(key, tables)| Notice::NumberedIds { key, tables });
        iter::once(Notice::NewDataset { name })
            .chain(numbered)
            .collect()
    }

    /// Fails if a source cannot be read as one table. That is no error if the release is going to
    /// have named tables, or if the dataset remembers the geometry columns that the source leaves
    /// open.
    pub(crate) async fn check_input(&self) -> Result<(), Fault> {
        let refusal = self
            .sources
            .lock()
            .iter()
            .find_map(|source| source.refusal().cloned());
        let Some(refusal) = refusal else {
            return Ok(());
        };
        if self.names_tables() {
            return Ok(());
        }

        let Ok(store) = self.connection.open_store(store::open_existing) else {
            return Err(refusal);
        };
        let files = ReleaseFiles::of(&store, self.connection.topic_name());
        match files.committed().await? {
            Some(release) if release.has_names() => Ok(()),
            Some(release)
                if release.first_table().rules.names_geometry
                    && refusal.settings().contains(&Setting::GeometryColumns) =>
            {
                Ok(())
            }
            _ => Err(refusal),
        }
    }
}
