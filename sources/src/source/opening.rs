//! What a reader gets when its source is opened, and what it returns.

use std::{
    any::Any,
    io,
    sync::{Arc, OnceLock},
};

use geoclaim_common::{Message, Spool, ToMessage, columns::ColumnChoice};
use geoclaim_geometry::{Bbox, geojson::BodyCrs, system::ReferenceSystem};
use geoclaim_table::description::TableDescription;

use super::{
    FileOptions,
    run::{DescriptionNeed, InputRun},
};
use crate::{
    path_columns::PathColumns,
    read::{CrsRule, InputNotes, NoteKind, Reopen},
    table::{BatchRequest, GeometryFacts, TableFacts, TableOutput, TypedBatches},
};

/// What is wanted of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Features in a CRS that geoclaim accepts.
    Events,
    /// Features with the coordinates that the source has.
    OwnCoordinates,
    /// Its schema. The features may be in any CRS.
    Schema,
}

/// What a source needs to know when it is opened.
pub(super) struct Opening {
    pub(super) name: String,
    pub(super) notes: InputNotes,
    pub(super) rule: CrsRule,
    /// Maximum size of a body, in bytes.
    pub(super) max_bytes: u64,
    pub(super) spool: Spool,
    pub(super) purpose: Purpose,
    /// Box outside which no features are wanted.
    #[cfg_attr(not(feature = "parquet"), allow(dead_code))]
    pub(super) within: Option<Bbox>,
    #[cfg_attr(not(feature = "parquet"), allow(dead_code))]
    pub(super) path_columns: PathColumns,
    #[cfg_attr(not(feature = "postgis"), allow(dead_code))]
    pub(super) needs_all_rows: bool,
    /// Properties that are wanted.
    pub(super) choice: Option<Arc<ColumnChoice>>,
    pub(super) run: InputRun,
    pub(super) part: Option<TablePart>,
}

impl Opening {
    /// Reports a choice that was made for the user, such as that of the geometry column.
    pub(super) fn note_choice(&self, detail: impl ToMessage) {
        self.notes.add(NoteKind::Choice, detail);
    }

    /// Returns whether a column is among the chosen ones.
    pub(super) fn wants(&self, column: &str) -> bool {
        self.choice.as_ref().is_none_or(|choice| choice.has(column))
    }

    /// Returns the description of a table if a push wants it, and otherwise an empty one.
    pub(super) fn read_description_if_needed(
        &self,
        read: impl FnOnce() -> Result<TableDescription, Message>,
    ) -> io::Result<TableDescription> {
        match self.run.earlier.descriptions {
            DescriptionNeed::None => Ok(TableDescription::default()),
            DescriptionNeed::IfReadable => Ok(read().unwrap_or_default()),
            DescriptionNeed::Required => read().map_err(|cause| {
                io::Error::other(message!("its descriptions cannot be read: {cause}"))
            }),
        }
    }

    /// Returns what a push wants of a table in a CRS; `None` for any other reader.
    pub(super) fn batch_request(
        &self,
        crs: BodyCrs,
        geometries: &GeometryFacts,
    ) -> Option<BatchRequest> {
        if !self.run.wants_batches {
            return None;
        }
        let system = geometries
            .system
            .clone()
            .unwrap_or(ReferenceSystem::of_body(crs));
        Some(BatchRequest::new(
            &self.run,
            self.choice.clone(),
            &system,
            geometries.edges.is_some(),
        ))
    }
}

/// GeoJSON of a source.
pub(super) struct OpenedText {
    pub(super) text: Box<dyn io::Read + Send>,
    /// `None` if it can be read only once.
    pub(super) reopen: Option<Reopen>,
    /// `None` for text, whose problems have a line and a column.
    pub(super) table: Option<TableFacts>,
    /// The rows of that table, if these take the place of the text.
    pub(super) batches: Option<TypedBatches>,
}

impl OpenedText {
    pub(super) fn once(text: Box<dyn io::Read + Send>) -> Self {
        Self {
            text,
            reopen: None,
            table: None,
            batches: None,
        }
    }

    /// Returns only what is known about a table.
    #[cfg(feature = "postgis")]
    pub(super) fn without_rows(table: TableFacts) -> Self {
        Self::of_table(TableOutput::Lines(Box::new(io::empty())), table)
    }

    pub(super) fn of_table(rows: TableOutput, table: TableFacts) -> Self {
        let (text, batches): (Box<dyn io::Read + Send>, _) = match rows {
            TableOutput::Lines(lines) => (lines, None),
            TableOutput::Batches(batches) => (Box::new(io::empty()), Some(batches)),
        };
        Self {
            table: Some(table),
            batches,
            ..Self::once(text)
        }
    }
}

/// A CSV file in UTF-8.
#[derive(Clone)]
pub(super) struct CsvText {
    pub(super) reopen: Reopen,
    pub(super) options: FileOptions,
}

/// Returns the text of a source if that is CSV. The source can still be opened afterwards.
pub(super) type CsvProbe = Arc<dyn Fn(&Opening) -> io::Result<Option<CsvText>> + Send + Sync>;

/// A source that may be a CSV file.
pub(super) struct CsvCandidate {
    pub(super) name: String,
    pub(super) probe: Option<CsvProbe>,
    pub(super) is_pipe: bool,
}

/// The sources of one table.
pub(super) struct CsvTable {
    pub(super) sources: Vec<CsvCandidate>,
    /// What the reader of CSV has found in all of them. Only that reader knows the type.
    pub(super) surveyed: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// The position of a source among those of its table.
#[derive(Clone)]
pub(super) struct TablePart {
    pub(super) table: Arc<CsvTable>,
    pub(super) index: usize,
}

impl TablePart {
    /// Returns the position of each source of a table.
    pub(super) fn of_all(sources: Vec<CsvCandidate>) -> impl Iterator<Item = Self> {
        let count = sources.len();
        let table = Arc::new(CsvTable {
            sources,
            surveyed: OnceLock::new(),
        });
        (0..count).map(move |index| Self {
            table: Arc::clone(&table),
            index,
        })
    }
}
