//! Turns one batch of an input into rows, on any thread.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use geoclaim_common::{Digest, Fault, envelope::Content};
use geoclaim_producer::{
    Problem,
    publish::table::{
        InputBatch, MeasuredRow, RowDigest, RowMemory, SourceFacts, TableReader, cells_of,
    },
    read::InputBody,
};

use super::{
    announce::verbatim,
    recognize::{KnownRow, KnownRows, TextDigester, rules_of},
    survey::{RowSurvey, Surveyor},
};
use crate::state::{
    FeatureRow, Fingerprint, RowBatch,
    release::{SetBatch, row_of},
};

/// Size of the recognised texts that stay in memory, in bytes. See [`RowMeasurer::measure_again`].
const KEPT_BYTES: usize = 16 << 20;

/// Room for the rows of a batch of small features, in bytes.
const RESERVED_BYTES: usize = 640 << 10;

/// What the batches of an input share.
pub(super) struct RowMeasurer {
    pub(super) reader: Arc<TableReader>,
    /// Rows that need not be measured.
    pub(super) known: Option<Arc<KnownRows>>,
    /// Whether all rows go into a base and nowhere else, so that they can be sorted by place at once.
    pub(super) is_for_base: bool,
    /// Size of the recognised texts so far.
    pub(super) recognised_bytes: AtomicUsize,
    /// Size of those that a source has offered to leave out.
    pub(super) offered_bytes: AtomicUsize,
}

impl RowMemory for RowMeasurer {
    fn rules(&self) -> Digest {
        rules_of(self.reader.settings())
    }

    fn spares(&self, digest: &RowDigest, bytes: usize) -> bool {
        let offered = &self.offered_bytes;
        self.known
            .as_ref()
            .is_some_and(|it| it.get(digest).is_some())
            && (offered.load(Ordering::Relaxed) >= KEPT_BYTES
                || offered.fetch_add(bytes, Ordering::Relaxed) >= KEPT_BYTES)
    }
}

/// Rows of a batch.
#[derive(Default)]
pub(super) struct MeasuredBatch {
    /// Inline rows. Those that are in `by_place` lack their envelopes here.
    pub(super) by_id: RowBatch,
    pub(super) by_place: SetBatch,
    /// Rows with a claim check, and their bodies.
    pub(super) large: Vec<(FeatureRow, Bytes)>,
    /// Number of valid rows, and of those among them that were recognised.
    pub(super) valid: u64,
    pub(super) recognised: u64,
    /// Texts of the recognised rows, while those of all batches are few.
    pub(super) kept: Vec<(Arc<SourceFacts>, InputBody)>,
    pub(super) problems: Vec<Problem>,
    pub(super) survey: RowSurvey,
}

#[allow(clippy::large_enum_variant, reason = "only one exists at a time")]
enum InputRow {
    Known(KnownRow),
    New(MeasuredRow, Option<RowDigest>),
}

fn verbatim_of(source: &SourceFacts) -> Vec<&str> {
    let declared = source.schema.iter().filter(|_| source.has_types);
    verbatim(declared.flat_map(|it| &it.columns))
}

impl RowMeasurer {
    pub(super) fn measure(&self, batch: InputBatch) -> MeasuredBatch {
        let (reader, source) = (&*self.reader, Arc::clone(&batch.source));
        let (settings, mut result) = (reader.settings(), MeasuredBatch::default());
        let mut surveyor = Surveyor::new(&source, &settings.id_rule);
        let digester = TextDigester::new(&source, settings);
        let verbatim = verbatim_of(&source);
        if self.is_for_base {
            result
                .by_place
                .reserve((2 * batch.bytes).min(RESERVED_BYTES));
        }
        result.by_id.reserve((2 * batch.bytes).min(RESERVED_BYTES));
        self.known.iter().for_each(|it| it.preload(batch.cells()));
        let rows = reader.accept(batch, |raw, crs, cells| {
            // A larger body is not inline, and gets no fingerprint.
            let is_small = raw.bytes.len() < settings.inline_limit_bytes;
            let digest = (is_small && cells.is_none()).then(|| digester.digest(raw, crs));
            match cells
                .or(digest)
                .and_then(|it| self.known.as_ref()?.get(&it))
            {
                Some(known) => Ok(InputRow::Known(known)),
                None => Ok(InputRow::New(reader.measure(raw, crs)?, digest)),
            }
        });
        let (mut without_geometry, mut recognised_bytes) = (0, 0);
        let keeps = self.recognised_bytes.load(Ordering::Relaxed) < KEPT_BYTES;
        for row in rows {
            let surveyed = row.and_then(|(row, input)| match row {
                InputRow::Known(known) => {
                    self.known.iter().for_each(|all| all.meet(known));
                    result.recognised += 1;
                    recognised_bytes += input.raw.bytes.len() + size_of::<InputBody>();
                    let has_geometry = surveyor.add_known(known.traits, &input);
                    if keeps && !input.raw.bytes.is_empty() {
                        result.kept.push((Arc::clone(&source), input));
                    }
                    Ok(has_geometry)
                }
                InputRow::New(row, digest) => {
                    let traits = surveyor.add(&row, input.crs);
                    let traits =
                        traits.map_err(|it| source.problem(input.raw.place, input.with_id(it)))?;
                    let has_geometry = row.geometry_type.is_some();
                    let fingerprint = cells_of(&input)
                        .or(digest)
                        .map(|digest| Fingerprint { digest, traits });
                    self.add(row, fingerprint, &verbatim, &mut result);
                    Ok(has_geometry)
                }
            });
            match surveyed {
                Ok(has_geometry) => {
                    result.valid += 1;
                    without_geometry += u64::from(!has_geometry);
                }
                Err(problem) => result.problems.push(problem),
            }
        }
        self.recognised_bytes
            .fetch_add(recognised_bytes, Ordering::Relaxed);
        reader.note_without_geometry(without_geometry);
        result.survey = surveyor.survey;
        result
    }

    /// Measures recognised rows after all, which is cheaper than finding a few of them in the parts of a whole
    /// release. Their survey and their notes are done.
    pub(super) fn measure_again(
        &self,
        kept: &[(Arc<SourceFacts>, InputBody)],
    ) -> Result<RowBatch, Fault> {
        let (settings, mut result) = (self.reader.settings(), MeasuredBatch::default());
        for rows in kept.chunk_by(|a, b| Arc::ptr_eq(&a.0, &b.0)) {
            let source = &*rows[0].0;
            let (digester, verbatim) = (TextDigester::new(source, settings), verbatim_of(source));
            let mut surveyor = Surveyor::new(source, &settings.id_rule);
            for (_, input @ InputBody { raw, crs, .. }) in rows {
                let cannot = |why| {
                    Fault::malformed(format!("cannot push {}", source.problem(raw.place, why)))
                };
                let row = self
                    .reader
                    .measure(raw, *crs)
                    .map_err(|it| cannot(it.problem))?;
                let traits = surveyor.add(&row, *crs).map_err(cannot)?;
                let digest = cells_of(input).unwrap_or_else(|| digester.digest(raw, *crs));
                self.add(
                    row,
                    Some(Fingerprint { digest, traits }),
                    &verbatim,
                    &mut result,
                );
            }
        }
        Ok(result.by_id)
    }

    fn add(
        &self,
        measured: MeasuredRow,
        fingerprint: Option<Fingerprint>,
        verbatim: &[&str],
        to: &mut MeasuredBatch,
    ) {
        let is_large = matches!(measured.envelope.content, Content::Claim(_));
        let mut row = row_of(measured.envelope, &measured.body, verbatim);
        if is_large {
            return to.large.push((row, measured.body));
        }
        row.entry.fingerprint = fingerprint;
        if self.is_for_base {
            to.by_place.push(&row);
            row.envelope.clear();
        }
        to.by_id.push(&row);
    }
}
