//! The choice of columns of a topic and their types, which the file of its writer remembers.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Fault,
    columns::{ColumnChoice, add_names},
    schema::DatabaseColumn,
};
use geoclaim_producer::plumbing::{ChoiceMemory, ColumnLedger};
use geoclaim_shard::plumbing::{NoticeList, WriterEntry, WriterFile};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{JobInput, PublishJob, SourceList, writer::TopicWriter};
use crate::Notice;

impl PublishJob {
    /// Publishes only these properties, and those that other settings name for the id, the version or the event.
    /// The topic remembers the list. Default: the choice that the topic remembers, or else all properties.
    pub fn columns(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.with_choice(ColumnChoice {
            kept: Some(names.into_iter().map(Into::into).collect()),
            ..ColumnChoice::default()
        })
    }

    /// Withholds these properties, in addition to those that the topic remembers. After the first
    /// [whole input](Self::delete_missing), a new property is withheld too, with a notice.
    pub fn drop_columns(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.with_choice(ColumnChoice {
            dropped: names.into_iter().map(Into::into).collect(),
            ..ColumnChoice::default()
        })
    }

    /// Forgets the choice of columns that the topic remembers. All properties become public, except
    /// those that this job withholds.
    pub fn all_columns(mut self) -> Self {
        self.forgets_columns = true;
        self
    }

    fn with_choice(mut self, choice: ColumnChoice) -> Self {
        if let JobInput::Sources(sources) = self.input {
            // A source checks that it has the names, before the topic remembers them.
            let sources = sources.map(move |source| source.with_choice(&choice));
            self.input = JobInput::Sources(SourceList::new(sources));
        } else {
            self.columns.add(&choice);
        }
        self
    }
}

/// The columns of one run.
#[derive(Clone, Debug)]
pub(super) struct TopicColumns {
    pub(super) ledger: ColumnLedger,
    /// The undecided columns that a notice has named.
    pub(super) named: Arc<Mutex<BTreeSet<String>>>,
    file: Arc<ChoiceFile>,
    /// Empty unless the job is that of one of several tables.
    table: String,
}

/// Stores the choice of a run.
#[derive(Debug)]
struct ChoiceFile {
    file: WriterFile,
    runtime: Handle,
    /// Whether the input has all columns, so that it sets the list of the published ones.
    is_whole: bool,
    /// Whether the job only corrects features of another writer, whose public columns must stay.
    is_correction: bool,
    /// Whether the input is a feed or a topic. It has no types, and those of an earlier input would become outdated.
    is_endless: bool,
    forgets: bool,
    /// The choice and the types that need no request.
    stored: Mutex<(ColumnChoice, Option<Vec<DatabaseColumn>>)>,
}

impl TopicColumns {
    /// Adds the choice of a job to the one in the `entry` of its topic. With `stores_early`, each
    /// source stores the choice before its first feature.
    pub(super) fn new(
        job: &PublishJob,
        writer: &TopicWriter,
        entry: &WriterEntry,
        stores_early: bool,
    ) -> Self {
        let mut remembered = entry.columns.clone();
        if job.forgets_columns {
            remembered = ColumnChoice::default();
        }
        let mut choice = remembered.clone();
        choice.add(&job.columns);

        let mut types = entry.types.clone();
        if writer.has_name() && entry.name.is_none() {
            // The file loses them when the job enters its name.
            types.clear();
        }

        let file = Arc::new(ChoiceFile {
            file: writer.file.clone(),
            runtime: Handle::current(),
            is_whole: job.deletes_missing,
            is_correction: !writer.has_name() && entry.name.is_some(),
            is_endless: job.input.is_endless(),
            forgets: job.forgets_columns,
            stored: Mutex::new((entry.columns.clone(), Some(types))),
        });
        if job.deletes_missing && remembered.kept.is_none() && remembered.published.is_none() {
            // No whole input has checked these names, so they can be mistyped.
            remembered.dropped.clear();
        }
        let mut ledger = ColumnLedger::new(choice, &remembered);
        if stores_early {
            ledger = ledger.with_memory(Arc::clone(&file) as _);
        }
        Self {
            ledger,
            named: Arc::default(),
            table: job
                .connection
                .table()
                .map(ToString::to_string)
                .unwrap_or_default(),
            file,
        }
    }

    /// Returns whether the input is a table or a query of a database.
    pub(super) fn has_types(&self) -> bool {
        self.ledger.types().is_some_and(|types| !types.is_empty())
    }

    /// Stores the choice and the types, unless the file has them.
    pub(super) async fn store(&self) -> Result<(), Fault> {
        self.file.store(&self.ledger).await
    }

    /// Names the undecided columns that no notice of the job has named yet.
    pub(super) fn report(&self, notices: &NoticeList) {
        let mut columns = self.ledger.undecided();
        columns.retain(|name| self.named.lock().insert(name.clone()));
        if columns.is_empty() {
            return;
        }

        let has_all_columns = true;
        let choice = self.ledger.choice(has_all_columns);
        let published = choice.published.iter().flatten();
        notices.give(Notice::UndecidedColumns {
            table: self.table.clone(),
            columns,
            public: published.filter(|name| choice.has(name)).cloned().collect(),
        });
    }
}

impl ChoiceFile {
    async fn store(&self, ledger: &ColumnLedger) -> Result<(), Fault> {
        let choice = ledger.choice(self.is_whole);
        let types = if self.is_endless {
            Some(Vec::new())
        } else if self.is_correction {
            None
        } else {
            ledger.types()
        };
        let (stored_choice, stored_types) = self.stored.lock().clone();
        if choice == stored_choice && (types.is_none() || types == stored_types) {
            return Ok(());
        }

        // Another job of the topic may have dropped further columns meanwhile.
        let change = |entry: &mut WriterEntry| {
            if let Some(types) = types.as_ref().filter(|types| **types != entry.types) {
                entry.types.clone_from(types);
                // Inputs without a name can alternate, and copies would follow each one. So the first one that
                // disagrees with another ends the types for good.
                if entry.name.is_none() {
                    let mut table = ledger.table_digest();
                    if entry.types_from.is_some() && entry.types_from != table {
                        entry.types.clear();
                        table = None;
                    }
                    entry.types_from = Some(table.unwrap_or_default());
                }
            }
            let stored = &mut entry.columns;
            if self.is_correction {
                add_names(&mut stored.dropped, &choice.dropped);
            } else if self.forgets {
                stored.clone_from(&choice);
            } else {
                stored.add(&choice);
                if let Some(published) = &choice.published {
                    stored.add_published(published.iter().cloned());
                }
            }
        };
        self.file.update(change).await?;
        *self.stored.lock() = (choice, types);
        Ok(())
    }
}

impl ChoiceMemory for ChoiceFile {
    fn keep(&self, ledger: &ColumnLedger) -> Result<(), Fault> {
        self.runtime.block_on(self.store(ledger))
    }
}
