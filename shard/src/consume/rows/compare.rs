//! Pairs the rows of a table with the features of a region. Those pass through the consumer's engine, which
//! fetches, selects and clips them as for a handler.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    sync::Arc,
};

use async_trait::async_trait;
use geoclaim_common::{
    Fault, Spool,
    sort::{SortedRecords, Sorter},
};
use geoclaim_consumer::{
    RowPurpose,
    sink::{Change, Effect, FeatureState, RowDifference, Sink},
};
use geoclaim_geometry::system::WGS_84;
use parking_lot::Mutex;

use super::{
    VerifiedRows,
    geometry::is_same_geometry,
    table::{RowCollector, RowContents, RowPlace},
    values::differing_columns,
};
use crate::{
    base::worker::Worker,
    consume::verify::{EXAMPLES, incomplete_state},
    copy::{CopyContext, Findings},
    parts::{Delta, StateEntry, difference, failed, sorted::damaged},
    state::{
        CurrentState,
        sender::{RowSender, apply_rows},
    },
    topics::blocking,
};

/// Name of the geometry among the columns of a report.
const GEOMETRY: &str = "geometry";

/// Sink that compares each feature with its row.
#[derive(Clone, Debug)]
pub(super) struct RowComparer {
    /// The rows of the features that are on their way through the engine.
    awaited: Arc<Mutex<HashMap<String, RowPlace>>>,
    tally: Arc<Mutex<RowTally>>,
}

/// The results so far.
#[derive(Debug)]
struct RowTally {
    spool: Spool,
    content: RowContents,
    /// What [`RowFindings::sorted`] will have.
    findings: Sorter,
    report: VerifiedRows,
}

/// The results of a comparison.
pub(super) struct RowFindings {
    /// The kind of each difference, and its columns as JSON, by the id.
    sorted: SortedRecords,
    /// Lacks the differences, and counts each compared row as equal.
    report: VerifiedRows,
}

/// A feature whose row is wrong.
pub(super) struct WrongRow {
    pub(super) id: String,
    pub(super) kind: RowDifference,
    columns: Vec<String>,
}

impl RowComparer {
    pub(super) fn new(spool: &Spool) -> Self {
        let tally = RowTally {
            spool: spool.clone(),
            content: RowContents::default(),
            findings: Sorter::new(spool),
            report: VerifiedRows::default(),
        };
        Self {
            awaited: Arc::default(),
            tally: Arc::new(Mutex::new(tally)),
        }
    }

    /// Compares a table with a state. The table has had the changes before the offsets `passed`. This comparer must
    /// be the sink of the context.
    pub(super) async fn compare(
        self,
        context: &CopyContext,
        table: RowCollector,
        state: CurrentState,
        passed: BTreeMap<i32, i64>,
    ) -> Result<RowFindings, Fault> {
        let region = context.region(state).await?;
        if !region.reader.is_complete() {
            return Err(incomplete_state(region.reader.state));
        }
        let offsets = region.reader.state.span.ends();
        let passed_records = passed.values().sum::<i64>();
        let is_later = move |last: &StateEntry| {
            let position = last.position;
            position.partition >= 0 && passed.get(&position.partition) <= Some(&position.offset)
        };

        let comparer = self.clone();
        let walk = move |sender: &mut RowSender, worker: &Worker| {
            let (content, rows) = table.finish().map_err(failed)?;
            comparer.tally.lock().content = content;
            let mut lookup = region.reader.lookup(worker);
            let mut undecided = 0;

            worker.begin("features compared");
            for delta in difference(rows, |row| &row.id, region.rows()?) {
                worker.count()?;
                match delta? {
                    Delta::Wanted(feature, _) if is_later(&feature.entry) => undecided += 1,
                    Delta::Wanted(feature, row) => {
                        let row = row.map(|row| (row.id.clone(), row));
                        comparer.awaited.lock().extend(row);
                        sender.feature(feature)?;
                    }
                    Delta::Unwanted(row) => {
                        if lookup.entry(&row.id)?.is_some_and(|last| is_later(&last)) {
                            undecided += 1;
                        } else {
                            let mut tally = comparer.tally.lock();
                            tally.add(&row.id, None, Some(&row)).map_err(failed)?;
                        }
                    }
                }
            }
            Ok(undecided)
        };
        let engine = context.engine_of(Arc::clone(&context.sink));
        let (undecided, faults) =
            apply_rows(engine, RowPurpose::Read, &context.progress, walk).await?;

        blocking(move || {
            let tally = &mut *self.tally.lock();
            let mut report = tally.report.clone();
            report.undecided = undecided;
            report.verified.unreadable = faults.count;
            report.verified.behind = Some(offsets.values().sum::<i64>().abs_diff(passed_records));
            report.offsets = offsets;
            if report.verified.equal > 0 {
                let names = tally.content.columns.iter().cloned();
                let own_names = names.filter(|name| !report.columns.contains_key(name));
                report.verified.own_columns = own_names.collect();
            }

            let findings = std::mem::replace(&mut tally.findings, Sorter::new(&tally.spool));
            let sorted = findings.finish().map_err(failed)?;
            Ok(RowFindings { sorted, report })
        })
        .await
    }
}

#[async_trait]
impl Sink for RowComparer {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let comparer = self.clone();
        blocking(move || {
            let mut tally = comparer.tally.lock();
            for change in batch.iter() {
                let id = &change.feature_id;
                let row = comparer.awaited.lock().remove(id);
                tally
                    .add(id, change.state(), row.as_ref())
                    .map_err(failed)?;
            }
            // A comparison writes nothing, so each change counts as a duplicate.
            Ok(vec![Effect::Duplicate; batch.len()])
        })
        .await
    }

    fn keeps_newest(&self) -> bool {
        true
    }
}

impl RowTally {
    /// Compares what the selection and the table have under an id.
    fn add(
        &mut self,
        id: &str,
        feature: Option<&FeatureState>,
        row: Option<&RowPlace>,
    ) -> io::Result<()> {
        let mut columns = Vec::new();
        let kind = match (feature, row) {
            (None, None) => return Ok(()),
            (Some(_), None) => RowDifference::Missing,
            (None, Some(_)) => RowDifference::Extra,
            (Some(feature), Some(row)) => {
                self.report.verified.equal += 1;
                if row.is_repeated {
                    self.report.repeated += 1;
                } else {
                    columns = self.differences(feature, row)?;
                    if columns.is_empty() {
                        return Ok(());
                    }
                }
                RowDifference::Different
            }
        };
        let finding = serde_json::to_vec(&(Findings::index_of(kind), columns))?;
        self.findings.push(id.as_bytes(), |to| to.extend(finding))
    }

    /// Returns the columns in which a row differs from its feature.
    fn differences(&mut self, feature: &FeatureState, row: &RowPlace) -> io::Result<Vec<String>> {
        let mut buffer = Vec::new();
        let (properties, wkb) = self.content.read(row, &mut buffer)?;
        let compared = &mut self.report.columns;
        let wanted = feature.properties().unwrap_or("{}");
        let mut columns = differing_columns(properties, wanted, &self.content, compared);
        if !self.content.has_geometry {
            return Ok(columns);
        }

        let wanted = if row.crs.0 == WGS_84 {
            feature.wkb(&self.spool)
        } else {
            feature.wkb_in(Some(row.crs), &self.spool)
        };
        let wanted = match wanted {
            // The feature lies outside the CRS of its row.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            wanted => wanted?,
        };
        let tolerance = self.content.tolerances[&row.crs.0];
        compared.entry(GEOMETRY.to_owned()).or_default();
        if !wanted.is_some_and(|(wanted, _)| is_same_geometry(wkb, &wanted, tolerance)) {
            columns.push(GEOMETRY.to_owned());
        }
        Ok(columns)
    }
}

impl RowFindings {
    /// Returns the wrong features, in the order of their ids. A column that no feature has is the table's own, and
    /// does not count.
    pub(super) fn wrong(&self) -> Result<impl Iterator<Item = Result<WrongRow, Fault>>, Fault> {
        use RowDifference::{Different, Extra, Missing};

        let mut cursor = self.sorted.from(b"").map_err(failed)?;
        let mut next = move || {
            while let Some((id, finding)) = cursor.record() {
                let id = String::from_utf8_lossy(id).into_owned();
                let (index, mut columns): (usize, Vec<String>) =
                    serde_json::from_slice(finding).map_err(|_| damaged())?;
                cursor.advance().map_err(failed)?;

                let is_of_whole_row = columns.is_empty();
                columns.retain(|name| self.report.columns.contains_key(name));
                if is_of_whole_row || !columns.is_empty() {
                    let kind = [Missing, Extra, Different][index];
                    return Ok(Some(WrongRow { id, kind, columns }));
                }
            }
            Ok(None)
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// Counts the differences, and logs each.
    pub(super) fn report(&self) -> Result<VerifiedRows, Fault> {
        let mut report = self.report.clone();
        let verified = &mut report.verified;
        let mut counts = [0; 3];
        for row in self.wrong()? {
            let WrongRow { id, kind, columns } = row?;
            tracing::info!(id, ?kind, ?columns, "found a wrong row");
            for name in columns {
                *report.columns.entry(name).or_default() += 1;
            }
            let count = &mut counts[Findings::index_of(kind)];
            *count += 1;
            if *count <= EXAMPLES as u64 {
                verified.examples.insert(id, kind);
            }
        }
        [verified.missing, verified.extra, verified.different] = counts;
        verified.equal -= verified.different;
        Ok(report)
    }
}
