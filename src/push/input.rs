//! Reads the whole input of a push into temporary files, on all cores.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{Fault, FaultKind, Setting, sort::ScratchFile, spool::SpoolBuffer};
use geoclaim_producer::{
    Problem, ProblemKind, Source,
    publish::table::{SourceFacts, TableReader},
};

use super::{
    measure::{MeasuredBatch, RowMeasurer},
    recognize::KnownRows,
    survey::RowSurvey,
};
use crate::{
    publish::ProblemHandler,
    state::{
        OrderedWork, RowSorter, SortedRows, Worker, failed,
        release::{Release, ReleaseFiles, SetWriter},
    },
};

/// Size from which a batch is measured alone, in bytes.
const LARGE_BYTES: usize = 16 << 20;

/// An input without a faulty feature.
pub(super) struct Input {
    /// The rows by their ids, apart from the `known` ones. The offset of one with a claim check is the place of its body, plus 1.
    pub(super) rows: SortedRows,
    /// The rows that lack their envelopes there.
    pub(super) placed: Option<SetWriter>,
    /// The release before, if the input has had texts of its rows.
    pub(super) known: Option<Arc<KnownRows>>,
    pub(super) bodies: ScratchFile,
    pub(super) sources: Vec<Arc<SourceFacts>>,
    pub(super) survey: RowSurvey,
    pub(super) features: u64,
    /// Columns that the release before has dropped, and that a source lacks.
    pub(super) gone_columns: Vec<String>,
}

impl Input {
    /// Takes the rows of a release. The store has their bodies.
    pub(super) fn of_release(
        files: &ReleaseFiles,
        release: &Release,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let mut sorter = RowSorter::new(worker);
        for row in files.region(release, None, worker)?.present()? {
            let mut row = worker.count().and(row)?;
            row.entry.position.offset = 0;
            sorter.push(&row)?;
        }
        Ok(Self {
            rows: sorter.finish()?,
            placed: None,
            known: None,
            bodies: ScratchFile::new(worker.spool()),
            sources: Vec::new(),
            survey: RowSurvey::default(),
            features: release.tally.features,
            gone_columns: Vec::new(),
        })
    }

    /// Returns the large body that begins at an offset of [`Input::bodies`].
    pub(super) fn body(&self, start: u64, length: u64, worker: &Worker) -> Result<Bytes, Fault> {
        let mut text = SpoolBuffer::new(worker.spool().clone(), length as usize);
        for at in (0..length).step_by(1 << 20) {
            let mut piece = vec![0; (length - at).min(1 << 20) as usize];
            self.bodies.read(start + at, &mut piece).map_err(failed)?;
            text.push(&piece);
        }
        text.finish().map_err(failed)
    }

    pub(super) fn read(
        measurer: RowMeasurer,
        sources: Vec<Source>,
        on_problem: Option<&ProblemHandler>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        worker.begin("features read");
        let (reader, measurer) = (&Arc::clone(&measurer.reader), Arc::new(measurer));
        let (mut placed, mut recognised, mut kept) = (SetWriter::new(worker), 0, Vec::new());
        let (mut sorter, mut bodies) = (RowSorter::new(worker), ScratchFile::new(worker.spool()));
        let (mut survey, mut facts) = (RowSurvey::default(), Vec::<Arc<SourceFacts>>::new());
        let (mut good, mut faulty, mut first) = (0_u64, 0_u64, None);
        let mut take = |batch: MeasuredBatch| {
            survey.merge(batch.survey);
            for problem in batch.problems {
                on_problem.iter().for_each(|tell| tell(&problem));
                faulty += 1;
                first.get_or_insert(problem);
            }
            (good, recognised) = (good + batch.valid, recognised + batch.recognised);
            worker.count_many(batch.valid)?;
            if faulty > 0 {
                return Ok(());
            }
            kept.extend(batch.kept);
            sorter.append(&batch.by_id)?;
            placed.append(&batch.by_place)?;
            for (mut row, body) in batch.large {
                row.entry.position.offset = bodies.end().cast_signed() + 1;
                body.chunks(1 << 20)
                    .try_for_each(|piece| bodies.append(piece))
                    .map_err(failed)?;
                sorter.push(&row)?;
            }
            Ok::<_, Fault>(())
        };
        let mut measuring = OrderedWork::new(worker);
        // The size of the files says nothing about the features in a box.
        let is_whole = sources.iter().all(|it| it.chosen_box().is_none());
        let gone_columns = reader.read(sources, measurer.clone(), |batch| {
            if is_whole {
                worker.count_input(batch.bytes);
            }
            if !facts
                .last()
                .is_some_and(|last| Arc::ptr_eq(last, &batch.source))
            {
                facts.push(Arc::clone(&batch.source));
            }
            let (measurer, is_large) = (Arc::clone(&measurer), batch.bytes >= LARGE_BYTES);
            measuring.push(move || measurer.measure(batch));
            while let Some(batch) = measuring.take(is_large)? {
                take(batch)?;
            }
            Ok(())
        })?;
        while let Some(batch) = measuring.take(true)? {
            take(batch)?;
        }
        if let Some(first) = first {
            return Err(refusal(reader, &first, faulty, good + faulty));
        }
        if let Some(cause) = reader.notes.missing_pages(0) {
            return Err(Fault::malformed(format!(
                "cannot push the input: {cause}; name all pages in one command"
            )));
        }
        // In a pipe, that shows only now. A dropped column can be there under another name.
        let mut notes = reader.notes.all().into_iter();
        if let Some(note) = notes.find(|it| it.kind == crate::NoteKind::UnknownColumn) {
            return Err(Fault::malformed(format!("cannot push {note}")));
        }
        // With so many changes, a new base is due.
        if kept.len() as u64 == recognised && 4 * recognised < 3 * good {
            sorter.append(&measurer.measure_again(&kept)?)?;
            recognised = 0;
        }
        Ok(Self {
            rows: sorter.finish()?,
            placed: Some(placed),
            known: measurer.known.clone().filter(|_| recognised > 0),
            bodies,
            sources: facts,
            survey,
            features: good,
            gone_columns,
        })
    }
}

fn refusal(reader: &TableReader, first: &Problem, faulty: u64, all: u64) -> Fault {
    let detail = match (first.kind, reader.id_properties().first()) {
        (ProblemKind::NoId, Some(name)) if faulty == 1 => Setting::IdRule.after(format!(
            "cannot push {}: it has no id; take the ids from a property, such as {name:?}",
            first.at()
        )),
        (ProblemKind::NoId, Some(name)) => Setting::IdRule.after(format!(
            "cannot push {faulty} of {all} features: they have no id, such as {}; take the ids from a property, such as {name:?}",
            first.at()
        )),
        // A source that cannot be opened has no place.
        _ if first.place == Default::default() => format!("cannot push {}: {}", first.source, first.problem),
        _ if faulty == 1 => format!("cannot push the input: a feature is faulty: {first}"),
        _ => format!("cannot push the input: {faulty} of {all} features are faulty, such as {first}"),
    };
    let kind = if first.kind == ProblemKind::Failed {
        FaultKind::Unavailable
    } else {
        FaultKind::Malformed
    };
    Fault::new(kind, detail)
}
