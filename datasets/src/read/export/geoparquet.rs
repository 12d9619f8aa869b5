//! Writes rows as GeoParquet 1.1.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    io::Write,
    sync::Arc,
};

use geoclaim_common::{
    Fault,
    values::{CellType, members},
};
use geoclaim_geometry::{system::WGS_84, wkb};
use geoclaim_table::{
    ExportNote, Gather, Rows, SortedBatches,
    arrow_array::{
        Array as _, ArrayRef, Float64Array, StringArray, StructArray, cast::AsArray as _,
    },
    arrow_schema::{DataType, Field, Fields, Schema},
};
use parquet::{
    arrow::{
        ArrowWriter,
        arrow_writer::{ArrowColumnChunk, ArrowColumnWriter, compute_leaves},
    },
    basic::{Compression, ZstdLevel},
    errors::ParquetError,
    file::{
        metadata::KeyValue,
        properties::{EnabledStatistics, WriterProperties},
        writer::SerializedFileWriter,
    },
};
use serde_json::json;

use super::{columns::TableSchema, unwritten};
use crate::{read::batches::change_of_row, release::free_name};

/// Limits of a row group: its rows, their size, and its rows times its columns.
const GROUP_ROWS: usize = 50_000;
const GROUP_BYTES: usize = 16 << 20;
const GROUP_CELLS: usize = 4 << 20;

/// Most row groups that are encoded at the same time.
const ENCODERS: usize = 4;

/// Number of values that are encoded at once. A page can end only between them.
const VALUES_AT_ONCE: usize = 256;

const EDGES: [&str; 4] = ["xmin", "ymin", "xmax", "ymax"];

/// The columns of a file. A property keeps its name, so the others get underscores before theirs if necessary.
struct FileLayout<'a> {
    table: &'a TableSchema,
    arrow: Arc<Schema>,
    id: String,
    geometry: String,
    bbox: String,
}

/// Writes sorted rows as a GeoParquet file, while other threads encode its row groups. Calls `on_rows` with
/// the size of each group.
pub(super) fn write(
    schema: &TableSchema,
    rows: &SortedBatches,
    out: impl Write + Send,
    on_rows: &dyn Fn(u64) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let layout = &FileLayout::of(schema);
    let (mut file, factory) = layout
        .writer_properties()
        .and_then(|properties| {
            ArrowWriter::try_new(out, Arc::clone(&layout.arrow), Some(properties))
        })
        .and_then(ArrowWriter::into_serialized_writer)
        .map_err(unwritten)?;
    let group_rows = (GROUP_CELLS / file.schema_descr().num_columns()).clamp(1, GROUP_ROWS);
    let encoders = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(ENCODERS);

    let mut merger = rows.merger();
    std::thread::scope(|scope| {
        let mut encoding = VecDeque::new();
        for number in 0.. {
            // A constant as the class of each key lets only the two limits end a row group.
            let group = merger.gather((group_rows, GROUP_BYTES), |_| 0)?;
            let is_last = group.is_none();
            // No further group is gathered while a very large one is in memory.
            let max_in_flight = match &group {
                Some(group) if group.bytes < GROUP_BYTES + GROUP_BYTES / 4 => encoders,
                _ => 0,
            };

            if let Some(group) = group {
                on_rows(group.count() as u64)?;
                let writers = factory.create_column_writers(number).map_err(unwritten)?;
                encoding.push_back(scope.spawn(move || layout.encode(group, writers)));
            }
            while encoding.len() > max_in_flight
                && let Some(oldest) = encoding.pop_front()
            {
                let chunks = oldest
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
                append(&mut file, chunks).map_err(unwritten)?;
            }
            if is_last {
                break;
            }
        }
        file.close().map(drop).map_err(unwritten)
    })
}

fn append<W: Write + Send>(
    file: &mut SerializedFileWriter<W>,
    chunks: Vec<ArrowColumnChunk>,
) -> Result<(), ParquetError> {
    let mut group = file.next_row_group()?;
    for chunk in chunks {
        chunk.append_to_row_group(&mut group)?;
    }
    group.close().map(drop)
}

fn edge_fields() -> Fields {
    EDGES
        .map(|edge| Field::new(edge, DataType::Float64, false))
        .into_iter()
        .collect()
}

impl<'a> FileLayout<'a> {
    /// Names the columns of the file, and builds its Arrow schema. [`Self::arrays`] has them in the same
    /// order.
    fn of(table: &'a TableSchema) -> Self {
        let [id, change, others, geometry, bbox] = [
            "feature_id",
            "change",
            "other_properties",
            "geometry",
            "bbox",
        ]
        .map(|name| free_name(name, &table.columns));

        let mut fields = vec![CellType::Text.field(&id)];
        if table.has_changes {
            fields.push(CellType::Text.field(&change));
        }
        fields.extend(table.columns.iter().map(|column| column.field()));
        if table.has_others {
            fields.push(CellType::Json.field(&others));
        }
        if !table.lacks_geometry {
            fields.push(CellType::Binary.field(&geometry));
            fields.push(Field::new(&bbox, DataType::Struct(edge_fields()), true));
        }

        let mut layout = Self {
            table,
            arrow: Arc::new(Schema::empty()),
            id,
            geometry,
            bbox,
        };
        // Arrow's readers take the metadata from the schema that the writer adds to the file.
        let metadata: HashMap<_, _> = layout.metadata().into_iter().collect();
        layout.arrow = Arc::new(Schema::new_with_metadata(fields, metadata));
        layout
    }

    /// Returns the keys and values of the file.
    fn metadata(&self) -> Vec<(String, String)> {
        let mut entries = Vec::new();
        if !self.table.lacks_geometry {
            entries.push(("geo".to_owned(), self.geo_metadata()));
        }
        entries.extend(self.table.description.parquet_metadata());
        if !self.table.has_changes {
            let note = ExportNote {
                id_column: self.id.clone(),
                lacks_geometry: self.table.lacks_geometry,
                ..self.table.note.clone()
            };
            entries.push((ExportNote::KEY.to_owned(), json!(note).to_string()));
        }
        entries
    }

    /// Returns the metadata of GeoParquet.
    fn geo_metadata(&self) -> String {
        let TableSchema {
            geometry_types,
            system: crs,
            bounds,
            ..
        } = self.table;
        let covering = BTreeMap::from(EDGES.map(|edge| (edge, [&self.bbox, edge])));
        let type_names: Vec<String> = geometry_types.iter().map(ToString::to_string).collect();
        let mut column = json!({
            "encoding": "WKB",
            "geometry_types": type_names,
            "covering": { "bbox": covering },
        });

        // Without the member `crs`, the coordinates are longitude and latitude in WGS 84.
        if crs.epsg != WGS_84 || !crs.is_plain() {
            column["crs"] = crs.projjson().into();
        }
        // With heights, GeoParquet's `bbox` has six numbers, and only four are known.
        let is_flat = !geometry_types.iter().any(|kind| kind.has_heights);
        if is_flat && let Some(bounds) = bounds {
            column["bbox"] = json!(bounds);
        }
        json!({"version": "1.1.0", "primary_column": self.geometry, "columns": {&self.geometry: column}}).to_string()
    }

    fn writer_properties(&self) -> Result<WriterProperties, ParquetError> {
        let metadata = self
            .metadata()
            .into_iter()
            .map(|(key, value)| KeyValue::new(key, value))
            .collect();
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_write_batch_size(VALUES_AT_ONCE)
            .set_column_dictionary_enabled(self.id.as_str().into(), false)
            .set_column_dictionary_enabled(self.geometry.as_str().into(), false)
            .set_column_statistics_enabled(self.geometry.as_str().into(), EnabledStatistics::None)
            .set_key_value_metadata(Some(metadata));
        for edge in EDGES {
            properties = properties.set_column_dictionary_enabled(
                vec![self.bbox.clone(), edge.to_owned()].into(),
                false,
            );
        }
        Ok(properties.build())
    }

    /// Encodes one row group, with one writer for each leaf column.
    fn encode(
        &self,
        group: Gather,
        writers: Vec<ArrowColumnWriter>,
    ) -> Result<Vec<ArrowColumnChunk>, Fault> {
        let arrays = self.arrays(&group.rows()?)?;
        let mut writers = writers.into_iter();
        let mut chunks = Vec::new();
        for (field, array) in self.arrow.fields().iter().zip(arrays) {
            let leaves = compute_leaves(field, &array).map_err(unwritten)?;
            for (leaf, mut writer) in leaves.iter().zip(&mut writers) {
                writer.write(leaf).map_err(unwritten)?;
                chunks.push(writer.close().map_err(unwritten)?);
            }
        }
        Ok(chunks)
    }

    fn arrays(&self, rows: &Rows) -> Result<Vec<ArrayRef>, Fault> {
        let mut arrays: Vec<ArrayRef> = vec![Arc::new(rows.ids.clone())];
        if self.table.has_changes {
            let names = (0..rows.len()).map(|row| change_of_row(rows, row).name());
            arrays.push(Arc::new(StringArray::from_iter_values(names)));
        }
        arrays.extend(self.table.conformed(rows)?.cells);
        if self.table.has_others {
            arrays.push(Arc::new(self.other_properties(rows)));
        }
        if !self.table.lacks_geometry {
            arrays.push(Arc::new(rows.geometries.clone()));
            arrays.push(Arc::new(bounding_boxes(rows)?));
        }
        Ok(arrays)
    }

    /// Returns the properties of untyped rows that have no column.
    fn other_properties(&self, rows: &Rows) -> StringArray {
        let names: HashSet<&str> = self
            .table
            .columns
            .iter()
            .map(|column| column.name.as_str())
            .collect();
        rows.cells[0]
            .as_string::<i32>()
            .iter()
            .map(|properties| without_members(properties?, &names))
            .collect()
    }
}

/// Returns the `bbox` column for the geometries of some rows.
fn bounding_boxes(rows: &Rows) -> Result<StructArray, Fault> {
    let boxes: Vec<Option<[f64; 4]>> = rows
        .geometries
        .iter()
        .map(|geometry| wkb::bounds(geometry?)?)
        .collect();
    let edges = (0..4).map(|edge| {
        let values = boxes
            .iter()
            .map(|bounds| bounds.map_or(f64::NAN, |bounds| bounds[edge]));
        Arc::new(Float64Array::from_iter_values(values)) as ArrayRef
    });

    // The standard demands a box also for an empty geometry.
    let present = rows.geometries.nulls().cloned();
    StructArray::try_new(edge_fields(), edges.collect(), present).map_err(unwritten)
}

/// Returns a JSON object without some members; `None` if none is left. Other JSON stays as it is.
fn without_members(json: &str, names: &HashSet<&str>) -> Option<String> {
    let Some(members) = members(json) else {
        return Some(json.to_owned());
    };
    let rest: BTreeMap<_, _> = members
        .into_iter()
        .filter(|(name, _)| !names.contains(&**name))
        .collect();
    if rest.is_empty() {
        return None;
    }
    serde_json::to_string(&rest).ok()
}
