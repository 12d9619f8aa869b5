//! Writes an Arrow stream as a GeoParquet file, so that the library converts its values as those of any file.

use std::{error::Error, fs::File, sync::Arc};

use arrow_array::{
    ArrayRef, RecordBatch, RecordBatchReader,
    cast::AsArray as _,
    types::{
        Time32MillisecondType, Time32SecondType, TimestampMillisecondType, TimestampSecondType,
    },
};
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use geoclaim_table::ExportNote;
use parquet::{
    arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions},
    file::{
        metadata::KeyValue,
        properties::{EnabledStatistics, WriterProperties},
    },
};
use serde_json::{Map, Value, json};

use crate::{
    job::JobControl,
    table::{EXTENSION, EXTENSION_METADATA},
};

/// Number of rows that are written at once.
const ROWS: usize = 8_192;

/// Size at which a row group ends, in bytes. The library reads several at the same time.
const GROUP_BYTES: usize = 8 << 20;

/// Writes all rows.
pub(crate) fn write(
    batches: impl RecordBatchReader,
    file: &File,
    control: &JobControl,
) -> Result<(), Box<dyn Error>> {
    let source = batches.schema();
    if let Some(field) = source
        .flattened_fields()
        .iter()
        .find(|field| is_union(field))
    {
        let name = field.name();
        return Err(
            message!("{name:?} is a union; give it one type, or WKB for geometries").into(),
        );
    }

    let schema = Arc::new(written_schema(&source));
    let options = ArrowWriterOptions::new().with_properties(properties(&source));
    let mut writer = ArrowWriter::try_new_with_options(file, Arc::clone(&schema), options)?;

    for batch in batches {
        let columns = batch?.columns().iter().map(without_seconds).collect();
        let batch = RecordBatch::try_new(Arc::clone(&schema), columns)?;
        for start in (0..batch.num_rows()).step_by(ROWS) {
            if control.is_stopped() {
                return Err("it was stopped".into());
            }
            writer.write(&batch.slice(start, ROWS.min(batch.num_rows() - start)))?;
            if writer.in_progress_size() >= GROUP_BYTES {
                writer.flush()?;
            }
        }
    }

    writer.close()?;
    Ok(())
}

fn properties(source: &Schema) -> WriterProperties {
    let geo = geo_metadata(source).map(|geo| KeyValue::new("geo".to_owned(), geo));
    let note = source
        .metadata()
        .get(ExportNote::KEY)
        .map(|note| KeyValue::new(ExportNote::KEY.to_owned(), note.clone()));
    WriterProperties::builder()
        .set_dictionary_enabled(false)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_coerce_types(true)
        .set_key_value_metadata(Some(geo.into_iter().chain(note).collect()))
        .build()
}

/// Returns the schema with the types that [`without_seconds`] gives the columns.
fn written_schema(source: &Arc<Schema>) -> Schema {
    let empty = RecordBatch::new_empty(Arc::clone(source));
    let fields: Vec<_> = source
        .fields()
        .iter()
        .zip(empty.columns())
        .map(|(field, column)| {
            Field::clone(field).with_data_type(without_seconds(column).data_type().clone())
        })
        .collect();
    Schema::new(fields)
}

/// Returns whether the values of a field have several types, which Parquet cannot store.
fn is_union(field: &Field) -> bool {
    matches!(field.data_type(), DataType::Union(..))
}

/// Returns times in seconds as milliseconds. Parquet has no type for them, and would store plain numbers.
fn without_seconds(column: &ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::Timestamp(TimeUnit::Second, zone) => {
            let seconds = column.as_primitive::<TimestampSecondType>();
            let millis =
                seconds.unary::<_, TimestampMillisecondType>(|time| time.saturating_mul(1_000));
            Arc::new(millis.with_timezone_opt(zone.clone()))
        }
        DataType::Time32(TimeUnit::Second) => {
            let seconds = column.as_primitive::<Time32SecondType>();
            Arc::new(seconds.unary::<_, Time32MillisecondType>(|time| time.saturating_mul(1_000)))
        }
        _ => Arc::clone(column),
    }
}

/// Returns the metadata of GeoParquet for the columns of GeoArrow; without such columns, that of the table.
fn geo_metadata(schema: &Schema) -> Option<String> {
    let columns: Vec<_> = schema
        .fields()
        .iter()
        .filter_map(|field| Some((field.name().clone(), geo_column(field, schema)?)))
        .collect();
    let usual = columns.iter().find(|(name, _)| name == "geometry");
    let Some((primary, _)) = usual.or(columns.first()).cloned() else {
        return schema.metadata().get("geo").cloned();
    };

    let columns: Map<_, _> = columns.into_iter().collect();
    Some(json!({"version": "1.1.0", "primary_column": primary, "columns": columns}).to_string())
}

/// Returns the metadata of GeoParquet for a field of `schema`; `None` if it has no geometries.
fn geo_column(field: &Field, schema: &Schema) -> Option<Value> {
    let encoding = match field.metadata().get(EXTENSION)?.split_once('.')? {
        ("geoarrow" | "ogc", "wkb") => "WKB",
        ("geoarrow", native) => native,
        _ => return None,
    };

    let mut column: Map<String, Value> = field
        .metadata()
        .get(EXTENSION_METADATA)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    // Other data without a CRS counts as WGS 84, but a dataset can have an undefined one.
    if schema.metadata().contains_key(ExportNote::KEY) {
        column.entry("crs").or_insert(Value::Null);
    }
    column.insert("encoding".to_owned(), encoding.into());
    Some(column.into())
}
