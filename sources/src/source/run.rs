//! What the sources of one run share, so that they do not replace each other's features.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Message,
    schema::{ColumnType, SchemaColumn},
};
use parking_lot::{Mutex, MutexGuard};

use super::{column_ledger::ColumnLedger, names::DecimalMark};
use crate::{identity::IdRule, metadata::EventProperties};

/// Run that reads a source. Clones share what its sources have had.
#[derive(Clone, Debug, Default)]
pub struct InputRun {
    pub(crate) id_rule: IdRule,
    pub(super) version_property: Option<String>,
    /// The properties that describe the event of a feature.
    pub event_properties: EventProperties,
    /// Whether a table gives batches instead of lines.
    pub wants_batches: bool,
    /// Whether a table keeps its reference system, also if geoclaim cannot transform that.
    pub takes_any_system: bool,
    /// Whether the rows are only compared with a state. A text may then be empty or have a single column, and a
    /// Parquet file may lack geometries.
    pub is_verified: bool,
    /// Whether the features enter a stream, which does not remember where its ids come from.
    pub is_stream: bool,
    /// What earlier runs have published.
    pub earlier: Arc<EarlierData>,
    /// The choice of columns, and the columns of the sources.
    pub columns: ColumnLedger,
    so_far: Arc<Mutex<EarlierSources>>,
}

/// What a dataset has had before a push, as far as that decides how its sources are read.
#[derive(Clone, Debug, Default)]
pub struct EarlierData {
    /// Columns whose types stay in a CSV file, if they hold its values.
    pub columns: Vec<SchemaColumn>,
    /// Whether its geometries have passed through GeoJSON. Each row then also gets its geometry in that way.
    pub has_geojson: bool,
    /// Whether a source without a reference system counts as WGS 84, whatever its coordinates are.
    pub assumes_wgs84: bool,
    /// Its reference system, if it has geometries.
    pub system: Option<geoclaim_geometry::system::ReferenceSystem>,
    /// Whether that CRS may change. Otherwise it stays if a source only has a newer code for it.
    pub allows_other_system: bool,
    /// Whether the dataset lacks the table so far.
    pub is_new: bool,
    /// Whether the descriptions of its tables are read.
    pub descriptions: DescriptionNeed,
    /// Columns of a CSV file that the publisher has declared as text. They stay so, unless the options name others.
    pub declared_texts: Vec<String>,
    /// The decimal mark that the publisher has declared for CSV files.
    pub decimal_mark: Option<DecimalMark>,
    /// The type of each of its columns, also if the types are inferred anew.
    pub former_types: BTreeMap<String, ColumnType>,
    /// Columns that the publisher has named for the geometry.
    pub geometry_columns: Vec<String>,
    /// The column that a database with several has given its geometries from.
    pub geometry_name: Option<String>,
    /// What has identified its rows.
    pub key: EarlierKey,
    /// Whether ids from the content replace a key that is withheld.
    pub hides_key: bool,
    /// `None` if the table is new, or gets other ids.
    pub own_layer: Option<WrittenLayer>,
    /// What the sources are to the table.
    pub role: InputRole,
}

/// What a source is to the table of a push.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InputRole {
    /// A part of all its rows.
    #[default]
    Whole,
    /// Some rows. It can be empty, without even a header.
    Upserts,
    /// A list of ids. Text is passed on as it is.
    DeletedIds,
}

/// What tells a layer that was pulled or exported from the table, and where that has the ids.
#[derive(Clone, Debug)]
pub struct WrittenLayer {
    /// Name of the dataset.
    pub dataset: String,
    /// Place of the ids in the table.
    pub key: geoclaim_table::TableKey,
    /// Names of its columns.
    pub columns: Vec<String>,
}

/// What has identified the rows of a table. A source keeps to that if it can.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EarlierKey {
    /// That is not recorded, so the source chooses as earlier versions have done.
    #[default]
    Unknown,
    /// Nothing so far, so the source takes its best key.
    Open,
    /// Their positions or their content.
    Absent,
    /// These columns.
    Columns(Vec<String>),
}

/// Whether a push needs the descriptions of its sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DescriptionNeed {
    /// They are not read.
    #[default]
    None,
    /// They are only mentioned.
    IfReadable,
    /// They are released.
    Required,
}

/// What the sources so far have had.
#[derive(Debug, Default)]
pub(super) struct EarlierSources {
    /// Row numbers and primary keys that are ids without a prefix.
    pub(super) numbers: NumberSet,
    /// Other ids that are integers, if the run has sources of both kinds.
    pub(super) ids: NumberSet,
    /// Prefix of each source that is identified by such numbers; empty if it has none.
    prefixes: BTreeMap<String, String>,
    /// Last source whose features are identified by their index.
    indexed: IndexedSource,
    /// First source that could not be read to its end, so that its numbers are unknown.
    pub(super) unreadable_source: Option<String>,
}

/// The indices that a source has in its run.
#[derive(Debug, Default)]
struct IndexedSource {
    name: String,
    first: u64,
    /// The first index that no feature has.
    next: u64,
}

impl InputRun {
    /// Creates a run that identifies features and their versions in this way.
    pub fn new(id_rule: IdRule, version_property: Option<String>) -> Self {
        Self {
            id_rule,
            version_property,
            ..Self::default()
        }
    }

    /// Returns whether the line of a row needs the longitudes that earlier versions have given a geodesic edge.
    #[cfg(any(feature = "parquet", feature = "postgis"))]
    pub(super) fn wraps_longitudes(&self) -> bool {
        self.id_rule == IdRule::Content || self.earlier.has_geojson
    }

    /// Returns whether the ids do not come from the member `id`.
    pub(super) fn has_other_ids(&self) -> bool {
        !matches!(self.id_rule, IdRule::Member | IdRule::Content)
    }

    pub(super) fn so_far(&self) -> MutexGuard<'_, EarlierSources> {
        self.so_far.lock()
    }
}

/// Set of numbers: the last of each range, by its first.
#[derive(Debug, Default)]
pub(super) struct NumberSet(BTreeMap<i64, i64>);

impl NumberSet {
    pub(super) fn has(&self, number: i64) -> bool {
        let before = self.0.range(..=number).next_back();
        before.is_some_and(|(_, last)| number <= *last)
    }

    pub(super) fn add(&mut self, number: i64) {
        match self.0.range_mut(..=number).next_back() {
            Some((_, last)) if number <= last.saturating_add(1) => *last = number.max(*last),
            _ => {
                self.0.insert(number, number);
            }
        }
    }
}

impl EarlierSources {
    /// Records the id of a feature that is no row number or primary key. Fails if an earlier source
    /// has used the same integer as one.
    pub(super) fn add_id(&mut self, id: &str) -> Result<(), Message> {
        let Some(number) = id
            .parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == id)
        else {
            return Ok(());
        };
        self.ids.add(number);
        if self.numbers.has(number) {
            return Err(message!(
                "its id {id} is the number of a row in an earlier input; hint: name this input first"
            ));
        }
        Ok(())
    }

    /// Returns the prefix for the ids that a source makes from its row numbers. It is empty, unless
    /// `collides` finds one of them in an earlier source. It is made from the file name alone,
    /// because the folder can differ in each run.
    pub(super) fn prefix_of(
        &mut self,
        source: &str,
        collides: impl FnOnce(&Self) -> Result<bool, Message>,
    ) -> Result<String, Message> {
        if let Some(unreadable_source) = &self.unreadable_source {
            return Err(message!(
                "its features could replace those of {unreadable_source}, which cannot be read; hint: correct that first"
            ));
        }
        if let Some(prefix) = self.prefixes.get(source) {
            return Ok(prefix.clone());
        }

        let has_numbers = !self.numbers.0.is_empty() || !self.ids.0.is_empty();
        let prefix = if has_numbers && collides(self)? {
            self.free_prefix(source)
        } else {
            String::new()
        };
        self.prefixes.insert(source.to_owned(), prefix.clone());
        Ok(prefix)
    }

    /// Returns a prefix from the file name of a source that no other source has.
    fn free_prefix(&self, source: &str) -> String {
        let file = source
            .trim_end_matches('/')
            .rsplit('/')
            .next()
            .unwrap_or(source)
            .replace(super::LAYER_SEPARATOR, ":");
        let numbered = (2..).map(|number| format!("{file}~{number}/"));
        std::iter::once(format!("{file}/"))
            .chain(numbered)
            .find(|prefix| self.prefixes.values().all(|taken| taken != prefix))
            .unwrap_or_default()
    }

    /// Returns the index of a feature in the run: a source continues after the one before, unless it
    /// repeats that, as a feed of one document does.
    pub(super) fn index_of(&mut self, source: &str, index: u64) -> u64 {
        let IndexedSource { name, first, next } = &mut self.indexed;
        if name != source {
            *name = source.to_owned();
            *first = *next;
        }
        *next = (*first + index + 1).max(*next);
        *first + index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colliding_sources_with_one_file_name_get_different_prefixes() {
        let mut earlier = EarlierSources::default();
        earlier.numbers.add(1);
        let prefixes = ["a/roads.gpkg", "b/roads.gpkg", "a/roads.gpkg"]
            .map(|source| earlier.prefix_of(source, |_| Ok(true)).unwrap());
        assert_eq!(prefixes, ["roads.gpkg/", "roads.gpkg~2/", "roads.gpkg/"]);
    }
}
