//! Compares the values of the old and the new rows of a diff, and labels those that differ.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use geoclaim_common::{
    Fault,
    values::{Cell, CellType, Column},
};
use geoclaim_geometry::{
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::{self, ArcEdges, GeometryKind},
};
use geoclaim_shard::plumbing::{Worker, first_of};
use geoclaim_table::{
    ColumnBuilder, Destination, RowHead, Rows, SortedBatches, TableShape, arrow_array::BinaryArray,
};

use super::{
    DiffDetail, TableDiff,
    listing::{FirstIds, GEOMETRY, LABEL_COUNT},
    report::FIRST_CHANGES,
    schemas::{lossless_type, schema_changes},
};
use crate::{
    RowOrder,
    base::values::{CellPlace, ValueComparer, name_column},
    read::{PropertyForm, export::TableSorter},
    release::{ReleasedTable, as_format_1, free_name, straight_rows},
};

/// Names and types of the columns that describe a change.
const LABELS: [(&str, CellType); LABEL_COUNT] = [
    ("change", CellType::Text),
    ("side", CellType::Text),
    ("changed", CellType::Json),
];

/// Values of the label `side`, by the index of the side.
const SIDES: [&str; 2] = ["old", "new"];

/// The selected rows of a side that the other one may lack: in WGS 84, unless its CRS cannot be transformed.
pub(super) struct ReadSide {
    pub(super) number: Option<u64>,
    /// It has only the chosen columns.
    pub(super) table: ReleasedTable,
    pub(super) rows: SortedBatches,
}

/// The row at which a [`SideWalk`] stands.
struct SidePosition {
    rows: Rows,
    /// The same batch as it is compared, which can be in format 1.
    compared: Rows,
    row: usize,
}

/// Walks through the rows of one side, and passes on those that have a label.
struct SideWalk<'a> {
    /// 0 for the old side, and 1 for the new one.
    side_index: u8,
    batches: Box<dyn Iterator<Item = Result<Rows, Fault>>>,
    /// The shape of the other side, if that has format 1 and this one has not. The values of this
    /// side are then reduced to what format 1 could record.
    format_1_schema: Option<&'a TableShape>,
    /// The columns of both sides, and those of the result.
    values: &'a Arc<[Column]>,
    result: &'a Arc<[Column]>,
    sorter: &'a TableSorter,
    detail: DiffDetail,
    /// `None` for a side without a table.
    schema: Option<&'a TableShape>,
    /// `None` at the end.
    position: Option<SidePosition>,
    /// For each of the `values`, its index in the current batch.
    column_indexes: Vec<Option<usize>>,
    labelled: Vec<u32>,
    labels: [ColumnBuilder; LABEL_COUNT],
}

impl SideWalk<'_> {
    /// Returns the current batch, and the index of the row in it.
    fn current(&self) -> Option<(&Rows, usize)> {
        self.position
            .as_ref()
            .map(|position| (&position.rows, position.row))
    }

    fn id(&self) -> Option<&str> {
        self.current().map(|(rows, row)| rows.id(row))
    }

    /// Returns where this row has its value for one of the `values`.
    fn value(&self, column: usize) -> CellPlace<'_> {
        let position = self.position.as_ref()?;
        Some((
            &position.compared,
            self.column_indexes[column]?,
            position.row,
        ))
    }

    fn geometry(&self) -> Option<&[u8]> {
        self.current().and_then(|(rows, row)| rows.geometry(row))
    }

    /// Returns whether the other side has the large geometry of this row.
    fn has_same_geometry(&self) -> bool {
        self.current()
            .is_some_and(|(rows, row)| rows.flags.value(row) & RowHead::SAME_GEOMETRY != 0)
    }

    /// Returns whether this row, of format 1, has all that this format could record of the geometry of the other.
    fn matches_in_format_1(&self, other: &Self) -> bool {
        if other.format_1_schema.is_none() {
            return false;
        }
        let (Some(schema), Some(exact)) = (other.schema, other.geometry()) else {
            return false;
        };
        let Some(recorded) = self.geometry() else {
            return wkb::is_empty(exact);
        };
        let Ok(straight) = wkb::straight(exact, schema.edges.as_deref(), ArcEdges::FromStart)
        else {
            return false;
        };

        // GDAL and PostGIS have straightened the arcs, each in its own way.
        let has_arcs = GeometryKind::of(exact).is_some_and(|kind| !kind.base.is_simple())
            && straight.len() > exact.len();
        *recorded == *straight || (has_arcs && has_similar_bounds(recorded, &straight))
    }

    /// Returns the change of this row if the result needs the row.
    fn if_needed<'c>(&self, change: &'c str, first: &mut FirstIds) -> Option<&'c str> {
        let (rows, row) = self.current()?;
        (self.detail != DiffDetail::Counts || first.admit(rows, row)).then_some(change)
    }

    /// Moves to the first row of the next batch, and finds the compared columns in it.
    fn next_batch(&mut self) -> Result<(), Fault> {
        let Some(rows) = self.batches.next().transpose()? else {
            self.position = None;
            return Ok(());
        };

        let names: Vec<String> = rows
            .columns
            .iter()
            .map(|column| column.name.clone())
            .collect();
        let compared = match self.format_1_schema {
            Some(schema) => as_format_1(&rows, schema, &names),
            None => rows.clone(),
        };
        let indexes: HashMap<_, _> = names.iter().zip(0..).collect();

        self.column_indexes = self
            .values
            .iter()
            .map(|column| indexes.get(&column.name).copied())
            .collect();
        self.position = Some(SidePosition {
            rows,
            compared,
            row: 0,
        });
        Ok(())
    }

    /// Moves to the next row. The current one enters the result if it has a `change`, labelled with
    /// the `differing` columns. `borrowed` is the geometry of the other side, if this row was read
    /// without its own.
    fn advance(
        &mut self,
        change: Option<&str>,
        differing: &[String],
        borrowed: Option<&[u8]>,
    ) -> Result<(), Fault> {
        let Some((rows, row)) = self.current() else {
            return Ok(());
        };
        let is_last = row + 1 >= rows.len();

        if let Some(change) = change {
            // A row that borrows its geometry is passed on in a batch of its own.
            if borrowed.is_some() {
                self.flush_labelled(None)?;
            }
            self.labelled.push(row as u32);
            self.labels[0].push(Cell::Text(change.into()));
            self.labels[1].push(Cell::Text(SIDES[usize::from(self.side_index)].into()));
            self.labels[2].push(Cell::Json(
                serde_json::Value::from(differing).to_string().into(),
            ));
            if borrowed.is_some() {
                self.flush_labelled(borrowed)?;
            }
        }

        if !is_last && let Some(position) = &mut self.position {
            position.row += 1;
            return Ok(());
        }
        self.flush_labelled(None)?;
        self.next_batch()
    }

    /// Adds the labelled rows of the current batch to the result, with the labels as their first
    /// columns. A `geometry` replaces that of the only such row.
    fn flush_labelled(&mut self, geometry: Option<&[u8]>) -> Result<(), Fault> {
        let Some(position) = &self.position else {
            return Ok(());
        };
        let labelled = std::mem::take(&mut self.labelled);
        let mut rows = cast_to_common_columns(&position.rows.take(&labelled)?, self.values)?;
        rows.cells
            .splice(0..0, self.labels.iter_mut().map(ColumnBuilder::finish));
        rows.columns = Arc::clone(self.result);

        if !self.detail.has_geometries() {
            rows.geometries = BinaryArray::new_null(rows.len());
        } else if let Some(geometry) = geometry {
            rows.geometries = BinaryArray::from_iter_values([geometry]);
        }
        if let Some(schema) = self.schema {
            rows = straight_rows(rows, schema)?;
        }
        self.sorter.push(rows.with_rank(self.side_index))
    }
}

/// Returns whether each edge of the bounding box of a geometry is within 1% of that of the `exact`
/// one, relative to the longer side.
fn has_similar_bounds(geometry: &[u8], exact: &[u8]) -> bool {
    let (Some(bounds), Some(exact)) = (
        wkb::bounds(geometry).flatten(),
        wkb::bounds(exact).flatten(),
    ) else {
        return false;
    };
    let size = (exact[2] - exact[0]).max(exact[3] - exact[1]);
    bounds
        .iter()
        .zip(exact)
        .all(|(edge, exact)| (edge - exact).abs() <= size / 100.0)
}

/// Converts rows to the columns of both sides.
fn cast_to_common_columns(rows: &Rows, columns: &Arc<[Column]>) -> Result<Rows, Fault> {
    // As a text, a time keeps its spelling in JSON.
    let mut row_columns = rows.columns.to_vec();
    for column in &mut row_columns {
        if matches!(column.kind, CellType::TimeText(_))
            && columns
                .iter()
                .any(|target| target.name == column.name && target.kind == CellType::Json)
        {
            column.kind = CellType::Text;
        }
    }
    let rows = Rows {
        columns: row_columns.into(),
        ..rows.clone()
    };

    rows.conformed(columns).map_err(|(_, unfit)| {
        let name = &columns[unfit.column].name;
        Fault::malformed(message!(
            "cannot compare the column {name:?}: its type has changed, and no type holds {} and the other values; hint: choose the other columns",
            unfit.value
        ))
    })
}

/// Returns the columns of both sides, each with a type for the values of both.
fn columns_of(old: Option<&ReadSide>, new: &ReadSide) -> Arc<[Column]> {
    let mut columns = new.table.columns().to_vec();
    for earlier in old.iter().flat_map(|side| side.table.columns().to_vec()) {
        match columns
            .iter_mut()
            .find(|column| column.name == earlier.name)
        {
            Some(column) => column.kind = lossless_type(&column.kind, &earlier.kind),
            None => columns.push(earlier),
        }
    }
    columns.into()
}

/// Returns the names of the columns with other values, sorted.
fn differing_columns(old: &SideWalk<'_>, new: &SideWalk<'_>) -> Vec<String> {
    let mut comparer = ValueComparer::default();
    let mut names = Vec::new();
    for (index, column) in new.values.iter().enumerate() {
        if comparer.differ([old.value(index), new.value(index)]) {
            names.push(column.name.clone());
        }
    }
    names.sort_unstable();
    names
}

fn have_equal_geometries(old: &SideWalk<'_>, new: &SideWalk<'_>) -> bool {
    old.has_same_geometry()
        || old.geometry() == new.geometry()
        || old.matches_in_format_1(new)
        || new.matches_in_format_1(old)
}

impl ReadSide {
    /// Returns the CRS of its rows.
    fn crs(&self) -> ReferenceSystem {
        if self.table.has_own_boxes {
            self.table.schema.system.clone()
        } else {
            ReferenceSystem::of_code(WGS_84)
        }
    }
}

/// Returns the CRS of the rows of a diff. It is unknown if the sides keep different ones.
fn common_crs(old: Option<&ReadSide>, new: &ReadSide) -> ReferenceSystem {
    let crs = new.crs();
    if old.is_none_or(|old| old.crs().is_same(&crs)) {
        crs
    } else {
        ReferenceSystem::of_code(NO_CODE)
    }
}

/// Numbers of a diff.
#[derive(Default)]
struct DiffCounts {
    added: u64,
    changed: u64,
    deleted: u64,
    geometry: u64,
    columns: BTreeMap<String, u64>,
}

impl DiffCounts {
    /// Walks through both sides in the order of the ids, passes the rows that differ to the result,
    /// and counts them.
    fn walk(mut old: SideWalk<'_>, mut new: SideWalk<'_>, worker: &Worker) -> Result<Self, Fault> {
        let mut counts = Self::default();
        let mut first = FirstIds::default();
        old.next_batch()?;
        new.next_batch()?;

        while let Some(order) = first_of(old.id(), new.id()) {
            worker.count()?;
            if order.is_eq() {
                let changed = counts.add_pair(&old, &new);
                let change = if changed.is_empty() {
                    None
                } else {
                    new.if_needed("changed", &mut first)
                };
                // A large geometry that has not changed is fetched only for the new row.
                let is_omitted = old.has_same_geometry() && old.geometry().is_none();
                let borrowed = if is_omitted { new.geometry() } else { None };
                old.advance(change, &changed, borrowed)?;
                new.advance(change, &changed, None)?;
            } else if order.is_lt() {
                counts.deleted += 1;
                old.advance(old.if_needed("deleted", &mut first), &[], None)?;
            } else {
                counts.added += 1;
                new.advance(new.if_needed("added", &mut first), &[], None)?;
            }
        }
        Ok(counts)
    }

    /// Counts a feature that both sides have. Returns what differs.
    fn add_pair(&mut self, old: &SideWalk<'_>, new: &SideWalk<'_>) -> Vec<String> {
        let mut names = differing_columns(old, new);
        for name in &names {
            *self.columns.entry(name.clone()).or_default() += 1;
        }
        if !have_equal_geometries(old, new) {
            self.geometry += 1;
            names.push(GEOMETRY.to_owned());
        }
        if !names.is_empty() {
            self.changed += 1;
        }
        names
    }
}

/// Compares the rows of two sides value by value. Returns the counts, the schema changes, and a
/// table with the labelled old and new rows.
pub(super) fn between<'s>(
    old: Option<&'s ReadSide>,
    new: &'s ReadSide,
    detail: DiffDetail,
    worker: &Worker,
) -> Result<TableDiff, Fault> {
    worker.begin("changes compared");
    let values = columns_of(old, new);
    let labels = LABELS.map(|(name, kind)| Column::new(free_name(name, &values), kind));
    let result: Arc<[Column]> = [&labels[..], &values].concat().into();
    let sorter = TableSorter::new(
        RowOrder::Id,
        PropertyForm::of(&new.table),
        Arc::clone(&result),
        worker.spool(),
    );

    let walk = |side: Option<&'s ReadSide>, other: Option<&'s ReadSide>, side_index| SideWalk {
        side_index,
        batches: Box::new(side.map(|side| side.rows.all()).into_iter().flatten()),
        format_1_schema: match (side, other) {
            (Some(side), Some(other)) if other.table.records_less_than(&side.table) => {
                Some(&other.table.schema)
            }
            _ => None,
        },
        values: &values,
        result: &result,
        sorter: &sorter,
        detail,
        schema: side.map(|side| &side.table.schema),
        position: None,
        column_indexes: Vec::new(),
        labelled: Vec::new(),
        labels: LABELS.map(|(_, kind)| ColumnBuilder::new(&kind)),
    };
    let counts = DiffCounts::walk(walk(old, Some(new), 0), walk(Some(new), old, 1), worker)?;

    let mut table = sorter.finish()?;
    let schema = &new.table.schema;
    let is_clipped = false;
    table.describe(
        common_crs(old, new),
        schema.losses(schema, Destination::GeoJson, is_clipped),
    );
    table.set_description(
        schema.lacks_geometry && old.is_none_or(|old| old.table.schema.lacks_geometry),
        Default::default(),
    );

    let mut diff = TableDiff {
        name: Some(new.table.name.clone()).filter(|name| !name.is_empty()),
        added: counts.added,
        changed: counts.changed,
        deleted: counts.deleted,
        geometry: counts.geometry,
        columns: counts.columns,
        schema_changes: old
            .map(|old| schema_changes(&old.table, &new.table))
            .unwrap_or_default(),
        name_column: name_column(&values).map(|index| values[index].name.clone()),
        ..TableDiff::of_rows(old.and_then(|old| old.number), new.number, table)
    };
    // The first changes are read from the rows, so these are cleared only afterwards.
    let first = diff.changes().take(FIRST_CHANGES);
    diff.first_changes = Some(first.collect::<Result<_, _>>()?);
    if detail == DiffDetail::Counts {
        diff.table.clear()?;
    }
    Ok(diff)
}
