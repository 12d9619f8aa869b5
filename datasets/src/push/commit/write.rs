//! Turns an examined input into the files of a release.

use geoclaim_common::{Clock as _, Fault, clock::SystemClock};
use geoclaim_producer::identity::new_run;
use geoclaim_shard::plumbing::{UploadQueue, Worker};

use crate::{
    Notice,
    base::selection::in_table,
    push::{
        PushJob,
        announce::ReleaseEvents,
        draft::{
            release::ReleaseDraft,
            table::{ComparedRows, ExaminedTable},
        },
    },
    release::{
        Ancestors, BodyStorage, CompactionPolicy, Release, ReleaseDate, ReleaseFiles,
        ReleasedTable, Rewrite, TableWriter,
    },
};

/// Fewest changed rows that suggest a new numbering.
const RENUMBERED_ROWS: u64 = 50;

/// A release whose files are stored, and that is not committed yet.
pub(super) struct WrittenRelease {
    pub(super) release: Release,
    pub(super) events: Option<ReleaseEvents>,
    /// Number of bytes that were written to the store.
    pub(super) bytes: u64,
    pub(super) warnings: Vec<Notice>,
}

/// A table that is ready to be stored.
pub(super) struct PreparedTable {
    table: ReleasedTable,
    /// `None` if it keeps its files.
    writer: Option<TableWriter>,
    /// The table that its rows were compared with.
    parent: Option<ReleasedTable>,
    /// Text of its file of descriptions, if the store lacks that.
    description: Option<Vec<u8>>,
    warning: Option<Notice>,
}

impl PushJob {
    /// Prepares the rows of the next release. That finds the last faults of the input, and stores nothing.
    pub(super) fn prepare_rows(
        &self,
        tables: Vec<ExaminedTable>,
        files: &ReleaseFiles,
        before: Option<&Release>,
        has_topic: bool,
        worker: &Worker,
    ) -> Result<Vec<PreparedTable>, Fault> {
        let mut prepared = Vec::<PreparedTable>::new();
        for examined in tables {
            // The previous table moves its rows to disk, so that only one table fills the memory.
            if let Some(writer) = prepared.last_mut().and_then(|last| last.writer.as_mut()) {
                writer.rest()?;
            }
            prepared.push(self.prepare_table(examined, files, before, has_topic, worker)?);
        }
        Ok(prepared)
    }

    /// Passes the rows of a table to a writer, which does not store them yet. Also decides whether
    /// its description must be stored, and whether to warn that its ids seem renumbered.
    fn prepare_table(
        &self,
        examined: ExaminedTable,
        files: &ReleaseFiles,
        before: Option<&Release>,
        has_topic: bool,
        worker: &Worker,
    ) -> Result<PreparedTable, Fault> {
        let is_numbered = self.has_numbered_ids(&examined);
        let ExaminedTable {
            table,
            rows,
            description,
            ..
        } = examined;
        let earlier = before.and_then(|release| release.table(&table.name));
        let has_parent = rows.as_ref().is_some_and(|rows| rows.has_parent);
        let parent = if has_parent { earlier } else { None };

        let mut moved = 0;
        let writer = match rows {
            Some(ComparedRows {
                staged, comparison, ..
            }) => {
                let mut writer = self.writer_for(&table, before, parent, files, worker)?;
                if has_topic {
                    writer.collect_events(worker);
                }
                moved = Rewrite::new(
                    staged,
                    comparison,
                    writer.table(),
                    &self.settings,
                    !self.resends,
                )
                .run(&mut writer, worker)
                .map_err(|problem| {
                    self.with_advice_for_damage(in_table(&table.name, self.report_problem(problem)))
                })?;
                Some(writer)
            }
            None => None,
        };

        // Renumbering gives most ids another location. Without geometries, only changed values show
        // it.
        let changed = table.counts.changed;
        if table.schema.lacks_geometry
            && earlier.is_some_and(|earlier| earlier.schema == table.schema)
        {
            moved = changed;
        }
        let have_most_moved = moved >= RENUMBERED_ROWS && moved > table.tally.features / 2;

        // A resend or a rollback can mend a damaged store, so neither relies on the stored file.
        let is_description_stored = !self.resends
            && self.restored.is_none()
            && earlier.is_some_and(|earlier| earlier.description == table.description);
        Ok(PreparedTable {
            writer,
            warning: (is_numbered && have_most_moved)
                .then_some(Notice::MaybeRenumbered { changed }),
            parent: parent.cloned(),
            description: if is_description_stored {
                None
            } else {
                description
            },
            table,
        })
    }

    /// Creates the writer of a table. `parent` is the table of `before` that it was compared with.
    fn writer_for(
        &self,
        table: &ReleasedTable,
        before: Option<&Release>,
        parent: Option<&ReleasedTable>,
        files: &ReleaseFiles,
        worker: &Worker,
    ) -> Result<TableWriter, Fault> {
        let number_and_parent = (
            before.map_or(1, |release| release.number + 1),
            before
                .zip(parent)
                .map(|(release, parent)| release.parent(parent)),
        );
        // Without a parent to build on, the table is written whole, and not as a change set.
        let limit = match parent {
            Some(parent) if !self.resends => worker.wait(files.chain_limit(parent))?,
            _ => CompactionPolicy::NEW_BASE,
        };
        let mut settings = self.settings.clone();
        settings.zstd_level = Some(self.geometry_level);
        Ok(TableWriter::new(
            table.clone(),
            number_and_parent,
            limit,
            &settings,
            worker,
        ))
    }

    /// Stores the bodies, the parts and the descriptions of the next release.
    pub(super) fn write(
        &self,
        draft: ReleaseDraft,
        files: &ReleaseFiles,
        before: Option<Release>,
        bodies: &BodyStorage,
        has_topic: bool,
        worker: &Worker,
    ) -> Result<WrittenRelease, Fault> {
        let prepared_tables =
            self.prepare_rows(draft.tables, files, before.as_ref(), has_topic, worker)?;
        let warnings = prepared_tables
            .iter()
            .filter_map(|prepared| prepared.warning.clone())
            .collect();

        let mut uploads = UploadQueue::new(worker);
        let mut tables = Vec::new();
        let mut events = None;
        for prepared in prepared_tables {
            if let Some(text) = prepared.description {
                files.queue(text, &mut uploads)?;
            }
            let Some(writer) = prepared.writer else {
                tables.push(prepared.table);
                continue;
            };
            let stored = writer.store(files, bodies, &mut uploads)?;
            let before = prepared.parent;
            // Only a dataset with a topic has events, and that has only one table.
            events = stored.events.map(|rows| ReleaseEvents { rows, before });
            tables.push(stored.table);
        }
        let bytes = uploads.finish()?;

        let now = SystemClock.now();
        let date_ms = ReleaseDate::stored(self.date, before.as_ref(), now);
        let release = Release {
            // The commit sets the digest, which is that of the manifest.
            digest: String::new(),
            dataset: before
                .as_ref()
                .map_or_else(new_run, |before| before.dataset.clone()),
            number: before.as_ref().map_or(1, |before| before.number + 1),
            ancestors: before.as_ref().map(Ancestors::after).unwrap_or_default(),
            parent: before.map(|before| before.digest),
            written_ms: now.as_millis(),
            date_ms,
            message: self.message.clone(),
            about: draft.about,
            rules: draft.rules,
            tables,
        };
        Ok(WrittenRelease {
            release,
            events,
            bytes,
            warnings,
        })
    }
}
