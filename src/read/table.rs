//! Selects the rows of a release, and gives them the geometries that a job wants.
//!
//! Most rows lie well inside an area and keep their reference system, and pass as they are. The geometry of any
//! other one is judged as a consumer would. A large geometry passes the engine, while its row waits.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use geoclaim_common::{
    Fault, FeatureFilter, Spool,
    schema::SchemaColumn,
    table::{Column, HeadBuilder, RowHead, Rows, wkb},
};
use geoclaim_consumer::{
    StateRow,
    areas::AreaSet,
    sink::{
        FeatureState,
        table::{HeldGeometry, TableShape},
    },
};
use geoclaim_geometry::{Bbox, geojson::Epsg};
use parking_lot::Mutex;

use super::{
    FeatureChange, ReadReport, RegionFeature,
    receiver::state_of,
    rows::{RowReading, TakeRow},
};
use crate::state::{
    FeatureRow, OrderedWork, StateEntry, Worker,
    release::{
        BatchTaker, GeometryClaim, LazyBatch, ReleasedTable, body_crs, feature_of_geometry, typed,
        widened,
    },
};

/// Function that takes the next rows. It may block.
pub(crate) type TakeRows = dyn Fn(Rows) -> Result<(), Fault> + Send + Sync;

/// Function that returns what a copy has of the geometry of a feature.
pub(crate) type FindHeld = dyn Fn(&str) -> Result<HeldGeometry, Fault> + Send + Sync;

/// The table that rows come from.
pub(crate) struct RowOrigin {
    /// The shape for which the choice of the reading was made.
    pub(crate) shape: TableShape,
    /// Whether a large feature has its values in its body.
    pub(crate) is_format_1: bool,
    /// For the rows of change sets, the copy that has the release before them.
    pub(crate) held: Option<Box<FindHeld>>,
}

impl RowOrigin {
    pub(crate) fn of(table: &ReleasedTable) -> Self {
        Self {
            shape: table.upgraded().schema,
            is_format_1: table.is_format_1,
            held: None,
        }
    }
}

/// What becomes of a row.
enum Verdict {
    Whole,
    Absent,
    /// It gets this geometry, with this box in WGS 84.
    Reshaped(Option<Bytes>, Option<[f32; 4]>),
    /// The engine must judge its large geometry.
    Large,
}

/// What the batches of a reading share.
struct RowSelector {
    origin: RowOrigin,
    /// Columns of the origin, and those of the result.
    columns: Arc<[Column]>,
    chosen: Arc<[Column]>,
    filter: Option<FeatureFilter>,
    areas: Option<Arc<AreaSet>>,
    world: Arc<AreaSet>,
    clip_bytes: Option<u64>,
    /// System of the result, unless that is WGS 84.
    system: Option<Epsg>,
    /// Whether a row that is not selected is passed on without a digest.
    passes_absent: bool,
    spool: Spool,
    take: Arc<TakeRows>,
    selected: AtomicU64,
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
    fn send_large(&mut self, is_ending: bool) -> Result<(), Fault> {
        while let Some(large) = self.selecting.take(is_ending)? {
            large?.into_iter().try_for_each(&mut *self.send)?;
        }
        Ok(())
    }
}

impl BatchTaker for BatchSelection<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let selector = Arc::clone(&self.selector);
        self.selecting.push(move || selector.select(&rows()?));
        self.send_large(false)
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.send_large(true)
    }
}

impl RowReading {
    /// Passes the selected rows to `take`, in no particular order. `produce` gives the candidates from another
    /// thread. The choice of the reading must be [that for their table](crate::selection::TableChoice::of_dataset).
    pub(crate) async fn run_table(
        mut self,
        origin: RowOrigin,
        take: Arc<TakeRows>,
        produce: impl FnOnce(&mut dyn BatchTaker, &Worker) -> Result<(), Fault> + Send + 'static,
    ) -> Result<ReadReport, Fault> {
        let selector = Arc::new(self.selector(origin, take)?);
        self.choice.columns = None;
        self.choice.filter.take_if(|_| !selector.origin.is_format_1);
        self.passes_absent = true;
        let of_engine = Arc::clone(&selector);
        let complete = move |features: Vec<RegionFeature>| {
            features
                .into_iter()
                .try_for_each(|it| of_engine.complete(it))
        };
        let of_batches = Arc::clone(&selector);
        let produce = move |send: &mut TakeRow<'_>, worker: &Worker| {
            let mut selection = BatchSelection {
                selector: of_batches,
                selecting: OrderedWork::new(worker),
                send: &mut |row| send(row),
            };
            produce(&mut selection, worker)?;
            selection.flush()
        };
        let report = self.run(Arc::new(complete), produce).await?;
        let features = selector.selected.load(Ordering::Relaxed);
        Ok(ReadReport { features, ..report })
    }

    fn selector(&self, origin: RowOrigin, take: Arc<TakeRows>) -> Result<RowSelector, Fault> {
        let columns: Arc<[Column]> = origin
            .shape
            .columns
            .iter()
            .map(SchemaColumn::typed)
            .collect();
        let named = |name: &String| columns.iter().find(|it| it.name == *name).cloned();
        let chosen = self
            .choice
            .columns
            .as_ref()
            .map(|names| names.iter().filter_map(named).collect());
        Ok(RowSelector {
            origin,
            chosen: chosen.unwrap_or_else(|| Arc::clone(&columns)),
            columns,
            filter: self.choice.filter.clone(),
            areas: self.areas.clone(),
            world: Arc::new(AreaSet::world()),
            clip_bytes: self.clip_bytes(),
            system: self.choice.system()?,
            passes_absent: self.passes_absent,
            spool: self.settings.spool.clone(),
            take,
            selected: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }
}

fn bbox_of(head: RowHead<'_>) -> Option<Bbox> {
    let [west, south, east, north] = head.bbox?.map(f64::from);
    Bbox::new(west, south, east, north).ok()
}

fn conformed(rows: &Rows, columns: &Arc<[Column]>) -> Result<Rows, Fault> {
    rows.conformed(columns).map_err(|(row, unfit)| {
        let why = geoclaim_producer::publish::table::unfit_problem(columns, &unfit);
        Fault::malformed(format!("cannot read the feature {:?}: {why}", rows.id(row)))
    })
}

impl RowSelector {
    /// Passes on the rows of a batch. Returns the envelopes of those that need the engine.
    fn select(&self, rows: &Rows) -> Result<Vec<FeatureRow>, Fault> {
        let rows = conformed(rows, &self.columns)?;
        let verdicts = (0..rows.len()).map(|row| self.judge(&rows, row));
        let verdicts = verdicts.collect::<Result<Vec<_>, _>>()?;
        let mut large = Vec::new();
        for row in (0..rows.len()).filter(|row| matches!(verdicts[*row], Verdict::Large)) {
            large.push(envelope_of(rows.head(row))?);
            self.waiting
                .lock()
                .insert(rows.id(row).to_owned(), rows.one(row)?);
        }
        self.pass(&rows, &verdicts)?;
        Ok(large)
    }

    fn judge(&self, rows: &Rows, row: usize) -> Result<Verdict, Fault> {
        let head = rows.head(row);
        let has_values = !(self.origin.is_format_1 && head.claim.is_some());
        let filter = self.filter.as_ref().filter(|_| has_values);
        if head.digest.is_none() || filter.is_some_and(|it| !it.matches_row(rows, row)) {
            return Ok(Verdict::Absent);
        }
        if head.claim.is_some() {
            return self.judge_large(head);
        }
        let is_inside = self
            .areas
            .as_ref()
            .is_none_or(|areas| bbox_of(head).is_some_and(|it| areas.selects_all_of(&it)));
        if is_inside && self.system.map_or(4_326, |it| it.0) == self.origin.shape.epsg {
            return Ok(Verdict::Whole);
        }
        match head
            .geometry
            .filter(|it| wkb::bounds(it).flatten().is_some())
        {
            Some(geometry) => self.judge_geometry(head, geometry, is_inside),
            None if is_inside => Ok(Verdict::Whole),
            None => Ok(Verdict::Absent),
        }
    }

    /// A copy keeps a large geometry that has not changed.
    fn judge_large(&self, head: RowHead<'_>) -> Result<Verdict, Fault> {
        let held = self
            .origin
            .held
            .as_ref()
            .filter(|_| head.flags & RowHead::SAME_GEOMETRY != 0);
        Ok(match held.map(|find| find(head.id)).transpose()? {
            Some(HeldGeometry::Present(wkb)) if wkb::bounds(&wkb).is_some() => {
                Verdict::Reshaped(Some(wkb.into()), head.bbox)
            }
            // Then only its place has kept it out.
            Some(HeldGeometry::Absent) if self.filter.is_none() => Verdict::Absent,
            _ => Verdict::Large,
        })
    }

    fn judge_geometry(
        &self,
        head: RowHead<'_>,
        geometry: &[u8],
        is_inside: bool,
    ) -> Result<Verdict, Fault> {
        let cannot =
            |why: &str| Fault::malformed(format!("cannot read the feature {:?}: {why}", head.id));
        let body = feature_of_geometry(geometry).map_err(|why| cannot(&why))?;
        let crs = body_crs(self.origin.shape.epsg);
        let state = match self.areas.as_ref().filter(|_| !is_inside) {
            Some(areas) => StateRow::examine_body(body, crs, bbox_of(head), areas),
            None => state_of(body, crs, &self.world).map(Some),
        };
        let state = state.map_err(|fault| cannot(&fault.detail))?;
        let Some(state) = state.and_then(|it| {
            if is_inside {
                Some(it)
            } else {
                self.clipped(head.id, it)
            }
        }) else {
            return Ok(Verdict::Absent);
        };
        let feature = RegionFeature::in_system(head.id, &state, self.system, &self.spool)?;
        Ok(reshaped(feature))
    }

    #[cfg_attr(not(feature = "objects"), allow(unused_variables))]
    fn clipped(&self, id: &str, state: FeatureState) -> Option<FeatureState> {
        match self.clip_bytes {
            #[cfg(feature = "objects")]
            Some(bytes) => {
                crate::sink::clipping::clipped_at_once(id, state, self.system.is_some(), bytes)
            }
            _ => Some(state),
        }
    }

    /// Passes on the row of a feature that the engine has returned.
    fn complete(&self, feature: RegionFeature) -> Result<(), Fault> {
        let Some(mut rows) = self.waiting.lock().remove(&feature.id) else {
            return Ok(());
        };
        if feature.change != FeatureChange::Upsert {
            return self.pass(&rows, &[Verdict::Absent]);
        }
        if self.origin.is_format_1 {
            let own = RegionFeature::rows_of(std::slice::from_ref(&feature));
            let own = typed(&own, &self.columns, self.origin.shape.binary).0;
            rows.cells = own.cells;
            rows.flags = own.flags;
        }
        self.pass(&rows, &[reshaped(feature)])
    }

    fn pass(&self, rows: &Rows, verdicts: &[Verdict]) -> Result<(), Fault> {
        let is_selected = |it: &&Verdict| matches!(it, Verdict::Whole | Verdict::Reshaped(..));
        self.selected.fetch_add(
            verdicts.iter().filter(is_selected).count() as u64,
            Ordering::Relaxed,
        );
        let rows = conformed(rows, &self.chosen)?;
        if verdicts.iter().all(|it| matches!(it, Verdict::Whole)) {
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
                Verdict::Absent | Verdict::Large => {}
            }
        }
        (self.take)(departures.with_nulls(&self.chosen))?;
        (self.take)(
            rows.retained(|row| is_selected(&&verdicts[row]))?
                .with_heads(heads),
        )
    }
}

fn reshaped(feature: RegionFeature) -> Verdict {
    Verdict::Reshaped(feature.wkb, feature.place.or(feature.bounds).map(widened))
}

/// Returns the large geometry of a row as a feature for the engine.
fn envelope_of(head: RowHead<'_>) -> Result<FeatureRow, Fault> {
    let mut envelope = GeometryClaim::parse(head.claim.unwrap_or_default())?.envelope;
    head.id.clone_into(&mut envelope.feature_id);
    let mut entry = StateEntry::known_by(head.id, Some(0));
    entry.position.offset = 0;
    Ok(FeatureRow {
        entry,
        bbox: envelope.bbox.map(|it| it.to_array()),
        envelope: envelope.encode().into(),
    })
}
