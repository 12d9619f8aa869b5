//! Finds the shape of the table that an input is, and how it breaks with that of the release before.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Fault, FaultKind, Setting,
    schema::{ColumnType, SchemaColumn},
    values::ValueType,
};
use geoclaim_consumer::sink::table::{TableHeights, TableKey, TableShape};
use geoclaim_geometry::reproject;
use geoclaim_producer::publish::table::SourceFacts;

use super::survey::RowSurvey;

/// An input, and the shape before it.
pub(super) struct ShapeFacts<'a> {
    pub(super) sources: &'a [Arc<SourceFacts>],
    pub(super) survey: &'a RowSurvey,
    pub(super) before: Option<&'a TableShape>,
    /// Whether inferred types are taken as they are, and not from the shape before.
    pub(super) infers_anew: bool,
}

fn only<T: Ord>(all: impl IntoIterator<Item = T>) -> Option<T> {
    let mut all = BTreeSet::from_iter(all);
    all.pop_first().filter(|_| all.is_empty())
}

/// Returns whether a column can go from one type to another without a loss.
fn widens(from: ColumnType, to: ColumnType) -> bool {
    use ColumnType::{Decimal, Float32, Float64, Int16, Int32, Int64, Null, Uint64};
    from == to
        || matches!(
            (from, to),
            (Null, _)
                | (Int16, Int32 | Float32)
                | (Int16 | Int32, Int64)
                | (Int16 | Int32 | Int64 | Uint64 | Float32, Float64 | Decimal)
        )
}

/// Returns the type for a column that two sources have.
fn common(one: ColumnType, other: ColumnType) -> ColumnType {
    let mut all = [one, other, ColumnType::Float64, ColumnType::Decimal].into_iter();
    all.find(|it| widens(one, *it) && widens(other, *it))
        .unwrap_or(ColumnType::Json)
}

impl ShapeFacts<'_> {
    /// Returns whether no source has a list of its columns, so that only values show them.
    pub(super) fn is_all_geojson(&self) -> bool {
        self.sources.iter().all(|it| it.schema.is_none())
    }

    pub(super) fn shape(&self) -> Result<TableShape, Fault> {
        if self.survey.properties.has_others() {
            let detail = "cannot push the input: it has more than 1,000 properties, or one with an empty or overlong name; choose the columns";
            return Err(Fault::malformed(detail).about(Setting::Columns));
        }
        let columns = self.columns();
        let has_bytes = |it: &&Arc<SourceFacts>| {
            it.schema
                .iter()
                .flat_map(|it| &it.columns)
                .any(|it| it.kind == ColumnType::Binary)
        };
        let mut binary = self.sources.iter().filter(has_bytes).map(|it| it.binary);
        let first = binary.next().unwrap_or_default();
        if binary.any(|it| it != first) {
            return Err(Fault::malformed(
                "cannot push the input: its files have binary columns in different formats; convert them to one format",
            ));
        }
        let (geometry_type, heights) = self.geometries();
        Ok(TableShape {
            key: self.key(&columns),
            columns,
            geometry_type,
            heights,
            epsg: self.epsg()?,
            binary: first,
        })
    }

    fn columns(&self) -> Vec<SchemaColumn> {
        let declared = self.sources.iter().flat_map(|source| {
            let columns = source.schema.iter().flat_map(|it| &it.columns);
            columns.map(|it| {
                (
                    it.name.clone(),
                    if source.has_types {
                        it.kind
                    } else {
                        ColumnType::Null
                    },
                )
            })
        });
        let inferred = self.survey.properties.clone().columns().into_iter();
        let inferred = inferred.map(|(name, kind)| {
            (
                name.clone(),
                self.as_before(&name, ColumnType::inferred(kind)),
            )
        });
        let mut columns = Vec::<SchemaColumn>::new();
        for (name, kind) in declared.chain(inferred) {
            match columns.iter_mut().find(|it| it.name == name) {
                Some(column) => column.kind = common(column.kind, kind),
                None => columns.push(SchemaColumn::new(name, kind)),
            }
        }
        let before = self.before.map_or(&[][..], |it| &it.columns);
        let place = |name: &str| before.iter().position(|it| it.name == name);
        for column in columns.iter_mut().filter(|it| it.kind == ColumnType::Null) {
            column.kind = place(&column.name).map_or(ColumnType::Null, |at| before[at].kind);
        }
        // Neither the order of members nor null against absent is a change.
        if self.is_all_geojson() {
            let is_empty = self.survey.id_columns.is_empty();
            let absent = before.iter().filter(|it| {
                (is_empty || it.kind == ColumnType::Null)
                    && columns.iter().all(|now| now.name != it.name)
            });
            columns.extend(Vec::from_iter(absent.cloned()));
            columns.sort_by_key(|it| place(&it.name).unwrap_or(usize::MAX));
        }
        columns
    }

    /// Returns the earlier type of a column, if the values of this input only happen to fit a narrower one.
    fn as_before(&self, name: &str, inferred: ColumnType) -> ColumnType {
        let before = self
            .before
            .and_then(|it| it.columns.iter().find(|it| it.name == name));
        let fits = |kind| self.survey.properties.fits(name, kind);
        match before
            .map(|it| it.kind)
            .filter(|_| !self.infers_anew && inferred != ColumnType::Null)
        {
            Some(kind @ (ColumnType::Float64 | ColumnType::Decimal)) if fits(ValueType::Real) => {
                kind
            }
            Some(kind @ ColumnType::Int64)
                if inferred == ColumnType::Float64
                    && self.survey.properties.is_whole(name)
                    && fits(ValueType::Real) =>
            {
                kind
            }
            Some(kind @ ColumnType::Uint64) if fits(ValueType::Unsigned) => kind,
            Some(kind @ ColumnType::Text) if fits(ValueType::Text) => kind,
            _ => inferred,
        }
    }

    fn key(&self, columns: &[SchemaColumn]) -> TableKey {
        use ColumnType::{Decimal, Int16, Int32, Int64, Text, Uint64, Uuid};
        let (survey, before) = (self.survey, self.before.map(|it| &it.key));
        let of_sources = only(
            self.sources
                .iter()
                .map(|it| it.schema.as_ref()?.id_column.clone()),
        )
        .flatten();
        let kind_of = |name: &String| columns.iter().find(|it| it.name == *name).map(|it| it.kind);
        let column = match before {
            Some(TableKey::Column(name)) if survey.id_columns.is_empty() => Some(name.clone()),
            Some(key) if survey.id_columns.is_empty() => return key.clone(),
            None if survey.id_columns.is_empty() => of_sources.clone(),
            _ => only(&survey.id_columns).cloned().flatten(),
        };
        let is_key = |name: &String| match kind_of(name) {
            Some(Decimal | Uint64) => !survey.has_text_ids,
            kind => matches!(kind, Some(Int16 | Int32 | Int64 | Text | Uuid)),
        };
        match column.filter(is_key) {
            Some(name) => TableKey::Column(name),
            None if survey.has_text_ids
                || (before == Some(&TableKey::Text) && !self.infers_anew) =>
            {
                TableKey::Text
            }
            None => TableKey::Whole(of_sources.filter(|name| kind_of(name).is_none())),
        }
    }

    fn geometries(&self) -> (Option<String>, TableHeights) {
        let found = &self.survey.geometry_types;
        let declared = only(
            self.sources
                .iter()
                .map(|it| it.schema.as_ref()?.geometry_type.as_deref()),
        )
        .flatten();
        let heights = match (only(&self.survey.heights), self.before) {
            (Some(true), _) => TableHeights::All,
            (Some(false), _) => TableHeights::None,
            (None, _) if !found.is_empty() => TableHeights::Some,
            (None, _) if declared.is_some_and(|it| it.ends_with(" Z")) => TableHeights::All,
            (None, Some(before)) if declared.is_none() => before.heights,
            (None, _) => TableHeights::None,
        };
        let holds = |kind: &String| {
            found
                .iter()
                .all(|it| it == kind || kind.strip_prefix("Multi") == Some(it))
        };
        let before = self.before.map(|it| it.geometry_type.clone());
        let kind = match declared.map(|it| it.trim_end_matches(" Z")) {
            // A Shapefile calls its multipolygons polygons.
            Some(kind) => [kind.to_owned(), format!("Multi{kind}")]
                .into_iter()
                .find(holds),
            None if self.sources.iter().all(|it| it.has_types) => None,
            None => match before {
                Some(before) if found.is_empty() || (before.is_none() && !self.infers_anew) => {
                    before
                }
                _ => only(found).cloned(),
            },
        };
        (kind, heights)
    }

    fn epsg(&self) -> Result<u16, Fault> {
        let systems = &self.survey.systems;
        if systems.len() > 1 {
            let names = Vec::from_iter(systems.iter().map(String::as_str)).join(", ");
            let detail = format!(
                "cannot push the input: a table has one reference system, but it has {names}; transform it with ogr2ogr -t_srs"
            );
            return Err(Fault::malformed(detail));
        }
        let declared = || {
            self.sources
                .iter()
                .find_map(|it| it.schema.as_ref()?.crs.as_ref())
        };
        Ok(
            match systems
                .first()
                .or_else(declared)
                .and_then(|it| reproject::named(it).ok())
            {
                Some(epsg) => epsg.map_or(4326, |it| it.0),
                None => self.before.map_or(4326, |it| it.epsg),
            },
        )
    }
}

/// Returns the refusal if a dropped column is `gone` and a new one has appeared, which can be the same one.
pub(super) fn renamed_secret(
    before: &TableShape,
    now: &TableShape,
    gone: &[String],
) -> Option<Fault> {
    let names = now.columns.iter().map(|it| &it.name);
    let new =
        Vec::from_iter(names.filter(|name| before.columns.iter().all(|it| it.name != **name)));
    if gone.is_empty() || new.is_empty() {
        return None;
    }
    let detail = format!(
        "cannot push the input: the dataset leaves out the columns {gone:?}, which are gone, and {new:?} are new and could have their values; nothing was sent; name all columns to leave out again, or take all"
    );
    Some(
        Fault::new(FaultKind::Rejected, detail)
            .about(Setting::DropColumns)
            .about(Setting::AllColumns),
    )
}

/// Describes what a shape loses of the one before.
pub(super) fn breaks(before: &TableShape, now: &TableShape) -> Vec<String> {
    let mut found = Vec::new();
    for SchemaColumn { name, kind, .. } in &before.columns {
        match now.columns.iter().find(|it| it.name == *name) {
            None => found.push(format!("the column {name:?} is missing")),
            Some(now) if !widens(*kind, now.kind) => found.push(format!(
                "the column {name:?} was {kind}, and is {}",
                now.kind
            )),
            Some(_) => {}
        }
    }
    if matches!(
        (&before.key, &now.key),
        (TableKey::Whole(_), TableKey::Text)
    ) {
        found.push("the ids were whole numbers, and are texts".to_owned());
    }
    if before.epsg != now.epsg {
        found.push(format!(
            "the coordinates were in EPSG:{}, and are in EPSG:{}",
            before.epsg, now.epsg
        ));
    }
    if let (Some(was), Some(is)) = (&before.geometry_type, &now.geometry_type)
        && was.trim_start_matches("Multi") != is.trim_start_matches("Multi")
    {
        found.push(format!(
            "the geometries were of the type {was}, and are of the type {is}"
        ));
    }
    found
}
