//! Reads the whole input of a push into temporary files, on all cores.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, Message, Setting};
use geoclaim_producer::{
    Problem, ProblemKind, PublishSettings, Source,
    plumbing::ColumnLedger,
    publish::table::{SourceFacts, TableReader, unfit_problem},
    source::{EarlierData, InputRole, advice_for_pages, is_address},
};
use geoclaim_shard::plumbing::{OrderedWork, Worker};
use geoclaim_table::{RowFile, StoredRows};

use super::{
    statistics::RowStatistics,
    type_conflicts::TypeConflicts,
    validate::{BatchValidator, ValidatedBatch, ValidatedRows},
};
use crate::{
    base::PushProblemHandler,
    push::schema::shape::expected_table,
    release::{LARGE_BYTES, ReleasedTable, RowProblem, StagedTable, Staging, spelled, typed},
};

/// Rows whose types are known only at the end of the input.
struct UntypedBatch {
    stored: StoredRows,
    spilled_bytes: usize,
    source: Arc<SourceFacts>,
    first: u64,
}

/// The rows of an input.
pub(crate) struct InputRows {
    staging: Staging,
    untyped_file: RowFile,
    untyped: Vec<UntypedBatch>,
    /// The settings of a new table whose rows may be presorted, until its columns are known.
    presorting: Option<PublishSettings>,
}

/// What an input shows about its table.
#[derive(Default)]
pub(crate) struct InputFacts {
    pub(crate) sources: Vec<Arc<SourceFacts>>,
    pub(crate) stats: RowStatistics,
    /// The choice of columns, and the columns of the sources.
    pub(crate) columns: ColumnLedger,
    /// The properties of each source that is GeoJSON, by its name.
    pub(crate) properties: BTreeMap<String, BTreeSet<String>>,
    pub(crate) conflicts: TypeConflicts,
}

impl InputFacts {
    /// Returns whether all its sources are exports of geoclaim.
    pub(crate) fn is_export(&self) -> bool {
        !self.sources.is_empty() && self.sources.iter().all(|source| source.key.is_exported)
    }
}

/// An input that is being read.
pub(crate) struct Input<'a> {
    rows: InputRows,
    facts: InputFacts,
    valid: u64,
    /// Number of faulty features, and the first one.
    faulty: Option<(u64, Problem)>,
    on_problem: Option<&'a PushProblemHandler>,
    worker: &'a Worker,
}

impl<'a> Input<'a> {
    /// With `presorting`, the input is a new table with these settings, of which only a base is wanted.
    pub(crate) fn new(
        staging: Staging,
        presorting: Option<PublishSettings>,
        on_problem: Option<&'a PushProblemHandler>,
        worker: &'a Worker,
    ) -> Self {
        let rows = InputRows {
            staging,
            untyped_file: RowFile::new(worker.spool()),
            untyped: Vec::new(),
            presorting,
        };
        Self {
            rows,
            facts: InputFacts::default(),
            valid: 0,
            faulty: None,
            on_problem,
            worker,
        }
    }

    /// Reads all sources.
    ///
    /// # Errors
    /// Returns an error if a feature is faulty, or if a part of the input is missing.
    pub(crate) fn read(
        mut self,
        reader: &Arc<TableReader>,
        sources: Vec<Source>,
        earlier: EarlierData,
        columns: ColumnLedger,
    ) -> Result<(InputRows, InputFacts), Fault> {
        let worker = self.worker;
        worker.begin("features read");
        let mut validations = OrderedWork::<Result<ValidatedBatch, Fault>>::new(worker);
        // The size of the files says nothing about the features in a box.
        let reads_whole_files = sources.iter().all(|source| source.chosen_box().is_none());
        // An empty file of upserts says nothing about the table, whatever its columns are.
        let skips_empty = earlier.role == InputRole::Upserts;

        reader.read(sources, earlier, &columns, |batch| {
            if skips_empty
                && batch.bodies.is_empty()
                && batch.rows.as_ref().is_none_or(|rows| rows.is_empty())
            {
                return Ok(());
            }

            if reads_whole_files {
                worker.count_input(batch.bytes);
            }
            let sources = &mut self.facts.sources;
            if !sources
                .last()
                .is_some_and(|last| Arc::ptr_eq(last, &batch.source))
            {
                sources.push(Arc::clone(&batch.source));
            }
            // The first typed batch shows the probable columns of a new table, so sorting can
            // begin.
            if batch.rows.is_some()
                && let Some(settings) = self.rows.presorting.take()
                && let Some(expected) = expected_table(&batch.source)
            {
                self.rows.staging.presort_as(&expected, &settings);
            }

            let typed_bytes = batch.rows.as_ref().map_or(0, |rows| rows.memory());
            let is_large = batch.bytes + typed_bytes >= LARGE_BYTES;
            let validator = BatchValidator {
                reader: Arc::clone(reader),
                stager: self.rows.staging.stager(typed_bytes, worker)?,
            };
            validations.push(move || validator.accept(batch));
            // A large batch is awaited at once, so that several of them do not fill the memory.
            while let Some(batch) = validations.take(is_large)? {
                self.add(batch?)?;
            }
            Ok(())
        })?;

        let is_ending = true;
        while let Some(batch) = validations.take(is_ending)? {
            self.add(batch?)?;
        }
        self.facts.columns = columns;
        self.check(reader)?;
        Ok((self.rows, self.facts))
    }

    /// Merges the statistics and problems of a validated batch, and stages its rows. Those of
    /// GeoJSON wait in a temporary file until their types are known.
    fn add(&mut self, batch: ValidatedBatch) -> Result<(), Fault> {
        if let Some(ValidatedRows::Untyped { source, .. }) = &batch.rows {
            let columns = batch.stats.properties.clone().columns();
            self.facts
                .properties
                .entry(source.name.clone())
                .or_default()
                .extend(columns.into_iter().map(|column| column.name));
        }

        self.facts.stats.merge(batch.stats);
        for problem in batch.problems {
            if let Some(on_problem) = self.on_problem {
                on_problem(&problem);
            }
            let (count, _) = self.faulty.get_or_insert((0, problem));
            *count += 1;
        }
        self.valid += batch.valid;
        self.worker.count_many(batch.valid)?;

        // After a faulty feature, the input is read only for its other problems.
        if self.faulty.is_some() {
            return Ok(());
        }
        match batch.rows {
            Some(ValidatedRows::Typed(rows)) => self.rows.staging.add(*rows),
            Some(ValidatedRows::Untyped {
                encoded,
                spilled_bytes,
                source,
                first,
            }) => {
                let stored = self.rows.untyped_file.append(encoded)?;
                self.rows.untyped.push(UntypedBatch {
                    stored,
                    spilled_bytes,
                    source,
                    first,
                });
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Returns what to do if the members of GeoJSON show that features are missing.
    fn advice_for_collections(&self, reader: &TableReader) -> Message {
        const NAME_ALL: &str = "name all pages in one command";
        const ACCEPT: &str = "if you want only these rows, accept the page";
        let sources = &self.facts.sources[..];
        if !sources.iter().any(|source| is_address(&source.name)) {
            return NAME_ALL.into();
        }
        if reader.notes.has_broken_page() {
            return "try again later".into();
        }

        match sources {
            [only] => Setting::AcceptPage.after(message!(
                "{NAME_ALL}; hint: if it is an OGC API, {}; hint: {ACCEPT}",
                advice_for_pages(&only.name)
            )),
            _ => Setting::AcceptPage.after(message!("{NAME_ALL}; hint: {ACCEPT}")),
        }
    }

    /// Fails if the input had a faulty feature, lacks pages, or lacks a column that the job names.
    fn check(&self, reader: &TableReader) -> Result<(), Fault> {
        if let Some((faulty, first)) = &self.faulty {
            return Err(refusal(reader, first, *faulty, self.valid + faulty));
        }
        if let Some(cause) = reader.notes.missing_pages(0) {
            let advice = reader
                .notes
                .advice_for_pages()
                .unwrap_or_else(|| self.advice_for_collections(reader));
            return Err(Fault::malformed(message!(
                "cannot push the input: {cause}; hint: {advice}"
            )));
        }

        // In a pipe, a mistyped name shows only now.
        match self.facts.columns.refusal() {
            Some(problem) => Err(Fault::malformed(message!("cannot push {problem}"))),
            None => Ok(()),
        }
    }
}

impl InputRows {
    /// Gives the untyped rows the columns of a table, and returns all rows.
    pub(crate) fn staged(
        mut self,
        table: &ReleasedTable,
        worker: &Worker,
    ) -> Result<StagedTable, RowProblem> {
        worker.begin("features typed");
        worker.count_to(
            self.untyped
                .iter()
                .map(|batch| batch.stored.rows as u64)
                .sum(),
        );
        if let Some(settings) = &self.presorting {
            self.staging.presort_as(table, settings);
        }

        let shared = Arc::new((self.untyped_file, table.columns(), table.schema.clone()));
        let mut typing = OrderedWork::new(worker);
        let count = self.untyped.len();
        for (batch_index, batch) in self.untyped.into_iter().enumerate() {
            worker.count_many(batch.stored.rows as u64)?;
            let bytes = batch.stored.bytes + batch.spilled_bytes;
            // A large batch is awaited to bound the memory, and the last one to empty the queue.
            let must_wait = bytes >= LARGE_BYTES || batch_index + 1 == count;
            let stager = self.staging.stager(bytes, worker)?;
            let shared = Arc::clone(&shared);
            typing.push(move || {
                let (file, columns, schema) = &*shared;
                let untyped = file.read(&batch.stored)?;
                let (rows, unfit) = typed(&untyped, columns, schema.binary);
                if let Some((row, unfit)) = unfit {
                    let why = unfit_problem(columns, &unfit);
                    let index = batch.first + row as u64;
                    let problem = batch.source.problem_of_row(index, rows.id(row), &why);
                    return Err(RowProblem::Row(Box::new(problem)));
                }
                Ok(stager.stage(
                    rows,
                    spelled(&untyped),
                    schema.system.epsg,
                    (batch.source, batch.first),
                )?)
            });

            while let Some(rows) = typing.take(must_wait)? {
                self.staging.add(rows?)?;
            }
        }
        Ok(self.staging.finish()?)
    }
}

/// Returns the error for an input with `faulty` of `total` features, which names the `first`
/// problem.
fn refusal(reader: &TableReader, first: &Problem, faulty: u64, total: u64) -> Fault {
    let names: Vec<_> = reader
        .id_properties()
        .iter()
        .map(|name| format!("{name:?}"))
        .collect();
    let detail = if first.kind == ProblemKind::NoId && !names.is_empty() {
        let names = names.join(" or ");
        let id = match reader.id_property() {
            Some(name) => format!("id in the property {name:?}"),
            None => "id".to_owned(),
        };
        Setting::IdRule.after(if faulty == 1 {
            message!(
                "cannot push {}: it has no {id}; hint: take the ids from a property, such as {names}",
                first.at()
            )
        } else {
            message!(
                "cannot push {faulty} of {total} features: they have no {id}, such as {}; hint: take the ids from a property, such as {names}",
                first.at()
            )
        })
    } else if first.place == Default::default() {
        // A source that cannot be opened has no line or row to name.
        message!("cannot push {}: {}", first.source, first.problem)
    } else if faulty == 1 {
        message!("cannot push the input: a feature is faulty: {first}")
    } else {
        message!("cannot push the input: {faulty} of {total} features are faulty, such as {first}")
    };

    let kind = if first.kind == ProblemKind::Failed {
        FaultKind::Unavailable
    } else {
        FaultKind::Malformed
    };
    Fault::new(kind, detail)
}
