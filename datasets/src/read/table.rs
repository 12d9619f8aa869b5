//! Selects the rows of a release, and gives them the geometries that a job wants.
//!
//! `geometry.rs` judges the geometry of a row. A large one in GeoJSON passes the engine instead, while its row waits.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures_util::future::try_join_all;
use geoclaim_common::{
    ClaimCheck, Fault, FeatureFilter, Spool, schema::SchemaColumn, store::Store, values::Column,
};
use geoclaim_geometry::wkb;
use geoclaim_shard::plumbing::{FeatureRow, OrderedWork, StateEntry, Worker};
use geoclaim_table::{HeadBuilder, RowHead, Rows, TableShape};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{
    ReadReport,
    geometry::{GeometryJudge, Verdict},
    held::CopyGeometries,
    rows::{RowReading, TakeRow},
};
use crate::{
    FeatureChange, RegionFeature,
    read::batches::rows_of_features,
    release::{BatchReceiver, GeometryClaim, LazyBatch, ReleasedTable, fetch_body, typed},
};

/// Most bodies in WKB that one batch downloads at the same time, and the size from which it adds no more.
const WKB_BODIES: usize = 8;
const WKB_BYTES: u64 = 2 << 20;

/// A single row whose geometry is a body in WKB.
struct WkbRow {
    rows: Rows,
    check: ClaimCheck,
}

/// Function that takes the next rows. It may block.
pub(crate) type TakeRows = dyn Fn(Rows) -> Result<(), Fault> + Send + Sync;

/// The table that rows come from.
pub(crate) struct RowOrigin {
    /// The shape for which the choice of the reading was made.
    pub(crate) shape: TableShape,
    /// Whether a large feature has its values in its body.
    pub(crate) has_values_in_bodies: bool,
    /// See [`ReleasedTable::has_own_boxes`].
    has_own_boxes: bool,
    /// What the copy that gets the rows has of their large geometries.
    pub(crate) held: Option<Arc<CopyGeometries>>,
    /// Whether a row with [`RowHead::SAME_GEOMETRY`] may stay without its geometry.
    pub(crate) omits_same_geometries: bool,
    /// Ids of the rows whose large geometries the caller has, and knows to be in the areas.
    pub(crate) known_geometries: HashSet<String>,
    /// Whether any other row with that flag is known to be outside of them.
    pub(crate) knows_all_selected: bool,
}

impl RowOrigin {
    pub(crate) fn of(table: &ReleasedTable) -> Self {
        Self {
            shape: table.upgraded().schema,
            has_values_in_bodies: table.has_values_in_bodies(),
            has_own_boxes: table.has_own_boxes,
            held: None,
            omits_same_geometries: false,
            known_geometries: HashSet::new(),
            knows_all_selected: false,
        }
    }
}

/// What the batches of a reading share.
struct RowSelector {
    origin: RowOrigin,
    /// Columns of the origin, and those of the result.
    columns: Arc<[Column]>,
    chosen: Arc<[Column]>,
    filter: Option<FeatureFilter>,
    geometries: GeometryJudge,
    store: Store,
    /// Whether a row that is not selected is passed on without a digest.
    passes_absent: bool,
    spool: Spool,
    take: Arc<TakeRows>,
    selected: AtomicU64,
    /// Bytes of the bodies that were downloaded without the engine.
    fetched: AtomicU64,
    /// Rows whose geometries are in the engine, by their ids.
    waiting: Mutex<HashMap<String, Rows>>,
}

/// Lets other threads select rows.
struct BatchSelection<'a> {
    selector: Arc<RowSelector>,
    selecting: OrderedWork<'a, Result<Vec<FeatureRow>, Fault>>,
    /// Takes the rows that need the engine.
    send: &'a mut TakeRow<'a>,
}

impl BatchSelection<'_> {
    fn send_large(&mut self, waits_for_all: bool) -> Result<(), Fault> {
        while let Some(large) = self.selecting.take(waits_for_all)? {
            large?.into_iter().try_for_each(&mut *self.send)?;
        }
        Ok(())
    }
}

impl BatchReceiver for BatchSelection<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        self.take_sized(0, rows)
    }

    fn take_sized(&mut self, bytes: usize, rows: LazyBatch) -> Result<(), Fault> {
        let selector = Arc::clone(&self.selector);
        self.selecting
            .push_sized(bytes, move || selector.select(&rows()?));
        let waits_for_all = false;
        self.send_large(waits_for_all)
    }

    fn flush(&mut self) -> Result<(), Fault> {
        let waits_for_all = true;
        self.send_large(waits_for_all)
    }
}

impl RowReading {
    /// Passes the selected rows to `take`, in no particular order. `produce` gives the candidates from another
    /// thread. The choice of the reading must be [that for their table](crate::base::selection::TableChoice::of_dataset).
    pub(crate) async fn run_table(
        mut self,
        origin: RowOrigin,
        take: Arc<TakeRows>,
        produce: impl FnOnce(&mut dyn BatchReceiver, &Worker) -> Result<(), Fault> + Send + 'static,
    ) -> Result<ReadReport, Fault> {
        let selector = Arc::new(self.selector(origin, take)?);
        // The selector has its own copy of the choice. What remains in `self` is for the consumer's
        // engine, which handles the large geometries in GeoJSON, and must not drop columns.
        self.choice.columns = None;
        // A table with its own bounding boxes has no bodies for the engine.
        if selector.origin.has_own_boxes {
            self.choice.epsg = None;
        }
        // The selector applies the filter, unless the values are in the bodies.
        if !selector.origin.has_values_in_bodies {
            self.choice.filter = None;
        }
        // The engine must also return what is outside the areas, because the row waits for it.
        self.passes_absent = true;

        let engine_selector = Arc::clone(&selector);
        let take_from_engine = Arc::new(move |features: Vec<RegionFeature>| {
            features
                .into_iter()
                .try_for_each(|feature| engine_selector.pass_from_engine(feature))
        });
        let batch_selector = Arc::clone(&selector);
        let report = self
            .run(take_from_engine, move |send, worker| {
                let mut selection = BatchSelection {
                    selector: batch_selector,
                    selecting: OrderedWork::new(worker),
                    send: &mut |row| send(row),
                };
                produce(&mut selection, worker)?;
                selection.flush()
            })
            .await?;

        let features = selector.selected.load(Ordering::Relaxed);
        let bytes_fetched = report.bytes_fetched + selector.fetched.load(Ordering::Relaxed);
        Ok(ReadReport {
            features,
            bytes_fetched,
            ..report
        })
    }

    /// Builds the selector that applies this reading's filter, columns and areas to the rows of `origin`.
    fn selector(&self, origin: RowOrigin, take: Arc<TakeRows>) -> Result<RowSelector, Fault> {
        let columns: Arc<[Column]> = origin
            .shape
            .columns
            .iter()
            .map(SchemaColumn::typed)
            .collect();
        let chosen = match &self.choice.columns {
            Some(names) => names
                .iter()
                .filter_map(|name| columns.iter().find(|column| column.name == *name).cloned())
                .collect(),
            None => Arc::clone(&columns),
        };

        Ok(RowSelector {
            geometries: GeometryJudge::new(&origin.shape, self)?,
            origin,
            chosen,
            columns,
            filter: self.choice.filter.clone(),
            store: Arc::clone(&self.store),
            passes_absent: self.passes_absent,
            spool: self.settings.spool.clone(),
            take,
            selected: AtomicU64::new(0),
            fetched: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }
}

/// Casts rows to `columns`. The error names the feature with a value that does not fit.
fn conformed(rows: &Rows, columns: &Arc<[Column]>) -> Result<Rows, Fault> {
    rows.conformed(columns).map_err(|(row, unfit)| {
        let why = geoclaim_producer::publish::table::unfit_problem(columns, &unfit);
        Fault::malformed(message!(
            "cannot read the feature {:?}: {why}",
            rows.id(row)
        ))
    })
}

impl RowSelector {
    /// Filters a batch, and passes on its rows, after downloading their large geometries in WKB. Returns the
    /// envelopes of large geometries in GeoJSON, which need the consumer's engine.
    fn select(&self, rows: &Rows) -> Result<Vec<FeatureRow>, Fault> {
        let rows = conformed(rows, &self.columns)?;
        let verdicts = (0..rows.len())
            .map(|row| self.judge(&rows, row))
            .collect::<Result<Vec<_>, _>>()?;
        if let Some(copy) = &self.origin.held {
            copy.forget(&rows);
        }

        let mut for_engine = Vec::new();
        let mut downloads = Vec::<WkbRow>::new();
        for row in (0..rows.len()).filter(|row| matches!(verdicts[*row], Verdict::Large)) {
            for_engine.extend(self.select_large(rows.one(row)?, &mut downloads)?);
            let bytes = downloads
                .iter()
                .map(|download| download.check.length)
                .fold(0, u64::saturating_add);
            if downloads.len() >= WKB_BODIES || bytes >= WKB_BYTES {
                self.pass_wkb(&std::mem::take(&mut downloads))?;
            }
        }
        self.pass_wkb(&downloads)?;

        self.pass(&rows, &verdicts)?;
        Ok(for_engine)
    }

    /// Passes on a single row with a claim, adds it to the `downloads`, or returns its envelope for the engine.
    fn select_large(
        &self,
        rows: Rows,
        downloads: &mut Vec<WkbRow>,
    ) -> Result<Option<FeatureRow>, Fault> {
        let head = rows.head(0);
        let mut claim = GeometryClaim::parse(head.claim.unwrap_or_default())?;
        if let Some(copy) = &self.origin.held
            && let Some(verdict) = copy.verdict(head, &claim, &self.geometries)?
        {
            self.pass_large(&rows, verdict)?;
            return Ok(None);
        }
        if claim.is_wkb() {
            let check = claim.check;
            downloads.push(WkbRow { rows, check });
            return Ok(None);
        }

        // The engine would check the cells against the body, which only protects the other
        // consumers of a topic.
        if !self.geometries.needs_cells(head, &claim.envelope) {
            claim.envelope.cells = None;
        }
        // Like a small row with long edges, a large one is taken whole if its cover intersects an area.
        claim.envelope.suspect = true;
        let envelope = envelope_of(head.id, claim);
        self.waiting.lock().insert(rows.id(0).to_owned(), rows);
        Ok(Some(envelope))
    }

    /// Decides about a row without any download, from the filter and its geometry.
    fn judge(&self, rows: &Rows, row: usize) -> Result<Verdict, Fault> {
        let head = rows.head(row);
        // A row without a digest is a tombstone.
        if head.digest.is_none() {
            return Ok(Verdict::Absent);
        }
        // A row whose values are in its body is filtered after the download.
        let has_values = !(self.origin.has_values_in_bodies && head.claim.is_some());
        let is_matching = match &self.filter {
            Some(filter) if has_values => filter.matches_row(rows, row),
            _ => Ok(true),
        };
        if is_matching == Ok(false) {
            return Ok(Verdict::Absent);
        }
        if head.claim.is_none() {
            // A value that the filter cannot compare does not matter outside the areas.
            return match self.geometries.judge(head, head.geometry)? {
                Verdict::Absent => Ok(Verdict::Absent),
                verdict => is_matching.map(|_| verdict),
            };
        }
        is_matching?;

        let is_same = head.flags & RowHead::SAME_GEOMETRY != 0;
        let is_omitted =
            self.origin.omits_same_geometries && is_same && self.geometries.contains(head);
        if is_omitted || self.origin.known_geometries.contains(head.id) {
            Ok(Verdict::Reshaped(None, head.bbox))
        } else if is_same && self.origin.knows_all_selected {
            Ok(Verdict::Absent)
        } else {
            Ok(Verdict::Large)
        }
    }

    /// Downloads the WKB of some rows at the same time, and passes them on.
    fn pass_wkb(&self, downloads: &[WkbRow]) -> Result<(), Fault> {
        if downloads.is_empty() {
            return Ok(());
        }
        let fetches = downloads
            .iter()
            .map(|row| fetch_body(&self.store, row.check, &self.spool));
        let bodies = Handle::current().block_on(try_join_all(fetches))?;
        for (row, body) in downloads.iter().zip(bodies) {
            self.fetched
                .fetch_add(row.check.stored_length(), Ordering::Relaxed);
            self.pass_large(&row.rows, self.judge_wkb(row.rows.head(0), body)?)?;
        }
        Ok(())
    }

    fn judge_wkb(&self, head: RowHead<'_>, body: Bytes) -> Result<Verdict, Fault> {
        if wkb::bounds(&body).is_none() {
            return Err(Fault::malformed(message!(
                "cannot read the feature {:?}: its body is no valid WKB; hint: let the publisher push all features again",
                head.id
            )));
        }
        self.geometries.judge_body(head, body)
    }

    /// Passes on a single row with a claim.
    fn pass_large(&self, rows: &Rows, verdict: Verdict) -> Result<(), Fault> {
        if let Some(copy) = &self.origin.held {
            copy.record_mark(rows.head(0), &verdict, &self.geometries);
        }
        self.pass(rows, &[verdict])
    }

    /// Passes on the row of a feature that the engine has returned.
    fn pass_from_engine(&self, feature: RegionFeature) -> Result<(), Fault> {
        let Some(mut rows) = self.waiting.lock().remove(&feature.id) else {
            return Ok(());
        };
        if feature.change != FeatureChange::Upsert {
            return self.pass_large(&rows, Verdict::Absent);
        }
        if self.origin.has_values_in_bodies {
            let untyped = rows_of_features(std::slice::from_ref(&feature));
            let (from_body, _) = typed(&untyped, &self.columns, self.origin.shape.binary);
            rows.cells = from_body.cells;
            rows.flags = from_body.flags;
        }
        self.pass_large(&rows, Verdict::of_feature(feature))
    }

    /// Passes the selected rows to `take`, with the chosen columns and the geometries of their verdicts. If
    /// `passes_absent`, each row that is not selected is passed on without a digest.
    fn pass(&self, rows: &Rows, verdicts: &[Verdict]) -> Result<(), Fault> {
        let selected = verdicts.iter().filter(|verdict| verdict.selects()).count();
        self.selected.fetch_add(selected as u64, Ordering::Relaxed);
        let rows = conformed(rows, &self.chosen)?;
        if verdicts
            .iter()
            .all(|verdict| matches!(verdict, Verdict::Whole))
        {
            return (self.take)(rows);
        }

        let mut heads = HeadBuilder::default();
        let mut departures = HeadBuilder::default();
        for (row, verdict) in verdicts.iter().enumerate() {
            let head = RowHead {
                claim: None,
                ..rows.head(row)
            };
            match verdict {
                Verdict::Whole => heads.push(head),
                Verdict::Reshaped(wkb, bbox) => heads.push(RowHead {
                    geometry: wkb.as_deref(),
                    bbox: *bbox,
                    ..head
                }),
                Verdict::Absent if self.passes_absent => departures.push(head.departure()),
                // A row with a large geometry is passed on alone, once that is downloaded.
                Verdict::Absent | Verdict::Large => {}
            }
        }

        (self.take)(departures.with_nulls(&self.chosen))?;
        (self.take)(
            rows.retained(|row| verdicts[row].selects())?
                .with_heads(heads),
        )
    }
}

/// Returns the large geometry of a row as a feature for the engine.
fn envelope_of(id: &str, claim: GeometryClaim) -> FeatureRow {
    let mut envelope = claim.envelope;
    id.clone_into(&mut envelope.feature_id);
    let mut entry = StateEntry::known_by(id, Some(0));
    entry.position.offset = 0;
    FeatureRow {
        entry,
        bbox: envelope.bbox.map(|bbox| bbox.to_array()),
        envelope: envelope.encode().into(),
    }
}
