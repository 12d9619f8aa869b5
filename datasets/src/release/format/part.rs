//! A part of a release: GeoParquet with one row group.
//!
//! It has the columns of the table, and then the [`SYSTEM_COLUMNS`]. A part of the index has only the latter.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use geoclaim_common::values::{Cell, CellType, Column};
use geoclaim_geometry::{
    system::WGS_84,
    wkb::{self, GeometryKind, WkbType},
};
use geoclaim_table::{
    RowDigest, Rows, TableKey, TableShape,
    arrow_array::{
        Array as _, ArrayRef, Float32Array, RecordBatch, StringArray, StructArray, UInt8Array,
        builder::StringBuilder, cast::AsArray as _, new_null_array, types::Float32Type,
    },
    arrow_schema::{DataType, Field, Schema},
};
use parquet::{
    arrow::{
        ArrowWriter, ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
        arrow_writer::ArrowWriterOptions,
    },
    basic::{Compression, Encoding, ZstdLevel},
    errors::{ParquetError, Result},
    file::{
        metadata::{KeyValue, ParquetMetaData},
        properties::{EnabledStatistics, WriterProperties},
    },
    schema::types::ColumnPath,
};
use serde_json::json;

/// Most rows of a part.
pub(crate) const MOST_ROWS: usize = 1 << 17;

/// Most bytes of a part after its decompression.
pub(crate) const MOST_BYTES: usize = 1 << 30;

/// Size from which the values of a row are a part of their own, in bytes. Only a copy near it then downloads them.
pub(crate) const LONG_ROW_BYTES: usize = 1 << 20;

/// Names of the last columns. Each gets underscores before it while a column of the table has its name.
const SYSTEM_COLUMNS: [&str; 7] = [
    "geometry",
    "geoclaim_id",
    "geoclaim_digest",
    "geoclaim_flags",
    "geoclaim_box",
    "geoclaim_claim",
    "geoclaim_members",
];

const EDGES: [&str; 4] = ["xmin", "ymin", "xmax", "ymax"];

/// Key of the metadata that names the column with the ids, if `geoclaim_id` is null.
const ID_COLUMN: &str = "geoclaim.id_column";

/// Encodings in which the footer shows how much memory the decoded values need.
const BOUNDED_ENCODINGS: [Encoding; 4] = [
    Encoding::PLAIN,
    Encoding::RLE,
    Encoding::BYTE_STREAM_SPLIT,
    Encoding::DELTA_BINARY_PACKED,
];

fn system_column_types() -> [CellType; 7] {
    let edges = EDGES.map(|name| Column::new(name, CellType::Float32));
    [
        CellType::Binary,
        CellType::Text,
        CellType::FixedBinary(size_of::<RowDigest>() as u16),
        CellType::Uint8,
        CellType::Struct(edges.into()),
        CellType::Text,
        CellType::Text,
    ]
}

/// Returns a name that no column has, in any case.
pub(crate) fn free_name(name: &str, columns: &[Column]) -> String {
    let mut name = name.to_owned();
    while columns
        .iter()
        .any(|column| column.name.eq_ignore_ascii_case(&name))
    {
        name.insert(0, '_');
    }
    name
}

/// Returns the number of the Parquet columns that store some columns of a table.
pub(crate) fn leaf_count(columns: &[Column]) -> u64 {
    columns.iter().map(|column| leaves_of(&column.kind)).sum()
}

fn leaves_of(kind: &CellType) -> u64 {
    match kind {
        CellType::List(item) => leaves_of(item),
        CellType::Struct(fields) => leaf_count(fields),
        CellType::Map(entry) => entry.iter().map(leaves_of).sum(),
        _ => 1,
    }
}

/// Returns the values of a column as ids, if they are texts or integers.
fn ids_in(array: &ArrayRef, kind: &CellType) -> Option<StringArray> {
    if array.null_count() > 0 {
        return None;
    }
    if *kind == CellType::Text {
        return Some(array.as_string().clone());
    }

    let mut ids = StringBuilder::with_capacity(array.len(), 8 * array.len());
    for row in 0..array.len() {
        match Cell::at(array, kind, row) {
            Cell::Whole(number) => ids.append_value(number.to_string()),
            Cell::Text(text) => ids.append_value(text),
            _ => return None,
        }
    }
    Some(ids.finish())
}

/// Returns the bounding boxes of the rows as a struct array with the fields [`EDGES`].
fn boxes_of(rows: &Rows, kind: &CellType) -> Result<ArrayRef> {
    let boxes: Vec<_> = (0..rows.len()).map(|row| rows.bbox(row)).collect();
    let DataType::Struct(fields) = kind.arrow() else {
        return Err(not_a_part());
    };

    let edges = (0..4)
        .map(|edge| {
            let values: Float32Array = boxes
                .iter()
                .map(|bbox| bbox.map(|bbox| bbox[edge]))
                .collect();
            Arc::new(values) as ArrayRef
        })
        .collect();
    let array = StructArray::try_new(fields, edges, rows.boxes.nulls().cloned())?;
    Ok(Arc::new(array))
}

/// Returns the metadata of GeoParquet, unless the rows have curves or measures, which that does not allow. It names no
/// covering, because a row without a geometry can have a box.
fn geo_metadata(rows: &Rows, schema: &TableShape, name: &str) -> Option<String> {
    if schema.lacks_geometry {
        return None;
    }

    let kinds: BTreeSet<_> = rows
        .geometries
        .iter()
        .flatten()
        .filter_map(GeometryKind::of)
        .collect();
    let has_extended_kind = kinds.iter().any(|kind| {
        let may_have_arcs =
            kind.base == WkbType::GeometryCollection && !schema.extended_types.is_empty();
        *kind != kind.straight() || may_have_arcs
    });
    if has_extended_kind {
        return None;
    }

    let types: Vec<_> = kinds.iter().map(ToString::to_string).collect();
    let mut column = json!({"encoding": "WKB", "geometry_types": types});
    if schema.system.epsg != WGS_84 || !schema.system.is_plain() {
        column["crs"] = schema.system.projjson().into();
    }
    if schema.edges.is_some() {
        column["edges"] = "spherical".into();
    }
    Some(json!({"version": "1.1.0", "primary_column": name, "columns": {name: column}}).to_string())
}

/// Encodes rows as a Parquet file. `table_schema` is `None` for a part of an index.
pub(crate) fn encode(rows: &Rows, table_schema: Option<&TableShape>) -> Result<Bytes> {
    // The order of `names`, `types` and `system_arrays` is that of `SYSTEM_COLUMNS`.
    let names = SYSTEM_COLUMNS.map(|name| free_name(name, &rows.columns));
    let types = system_column_types();
    let mut metadata = Vec::new();
    if let Some(geo) =
        table_schema.and_then(|table_schema| geo_metadata(rows, table_schema, &names[0]))
    {
        metadata.push(KeyValue::new("geo".to_owned(), geo));
    }

    // Ids that repeat a column of the table are not stored twice.
    let mut ids: ArrayRef = Arc::new(rows.ids.clone());
    if let Some(TableKey::Column(key)) = table_schema.map(|table_schema| &table_schema.key)
        && let Some(index) = rows.position_of(key)
        && ids_in(&rows.cells[index], &rows.columns[index].kind)
            .is_some_and(|keys| keys == rows.ids)
    {
        metadata.push(KeyValue::new(ID_COLUMN.to_owned(), key.clone()));
        ids = new_null_array(&DataType::Utf8, rows.len());
    }

    let system_arrays: [ArrayRef; 7] = [
        Arc::new(rows.geometries.clone()),
        ids,
        Arc::new(rows.digests.clone()),
        Arc::new(rows.flags.clone()),
        boxes_of(rows, &types[4])?,
        Arc::new(rows.claims.clone()),
        Arc::new(rows.members.clone()),
    ];
    let system_fields = names
        .iter()
        .zip(&types)
        .map(|(name, kind)| kind.field(name));
    let fields: Vec<_> = rows
        .columns
        .iter()
        .map(Column::field)
        .chain(system_fields)
        .collect();
    let schema = Arc::new(Schema::new(fields));
    let batch = RecordBatch::try_new(
        Arc::clone(&schema),
        [&rows.cells[..], &system_arrays].concat(),
    )?;

    let options = ArrowWriterOptions::new()
        .with_skip_arrow_metadata(true)
        .with_properties(properties(&names, metadata)?);
    let mut writer = ArrowWriter::try_new_with_options(Vec::new(), schema, options)?;
    writer.write(&batch)?;
    writer.into_inner().map(Bytes::from)
}

/// Returns the Parquet writer properties of a part. `names` are those of its system columns.
fn properties(names: &[String; 7], metadata: Vec<KeyValue>) -> Result<WriterProperties> {
    let [_, _, digest_column, _, box_column, ..] = names;

    // Without dictionaries, the footer says how much memory the rows need.
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
        .set_dictionary_enabled(false)
        .set_offset_index_disabled(true)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_created_by("geoclaim".to_owned())
        .set_key_value_metadata(Some(metadata))
        .set_column_compression(digest_column.as_str().into(), Compression::UNCOMPRESSED);
    for edge in EDGES {
        // With these statistics, other programs skip the parts outside a box.
        let path = ColumnPath::new(vec![box_column.clone(), edge.to_owned()]);
        properties = properties
            .set_column_statistics_enabled(path.clone(), EnabledStatistics::Chunk)
            .set_column_encoding(path, Encoding::BYTE_STREAM_SPLIT);
    }
    Ok(properties.build())
}

fn not_a_part() -> ParquetError {
    ParquetError::General("it has other columns or values than a part".into())
}

/// Checks what a file declares, before Arrow allocates that. Returns the number of its rows.
pub(crate) fn check_sizes(metadata: &ParquetMetaData) -> Result<usize> {
    let [group] = metadata.row_groups() else {
        return Err(not_a_part());
    };

    let mut bytes = 0_u64;
    for column in group.columns() {
        if column.dictionary_page_offset().is_some()
            || column
                .encodings()
                .any(|encoding| !BOUNDED_ENCODINGS.contains(&encoding))
        {
            return Err(not_a_part());
        }
        // A null needs the room of a value.
        let width = u64::try_from(column.column_descr().type_length())
            .unwrap_or(0)
            .max(4);
        let value_bytes = column.num_values().unsigned_abs().saturating_mul(width);
        bytes = bytes.saturating_add(value_bytes.max(column.uncompressed_size().unsigned_abs()));
    }

    let rows = usize::try_from(group.num_rows())?;
    if rows > MOST_ROWS || bytes > MOST_BYTES as u64 {
        return Err(ParquetError::General("it is larger than any part".into()));
    }
    Ok(rows)
}

/// Returns the columns of a table that a part has. An earlier part lacks later columns, and can have one as null.
fn columns_in(fields: &[Arc<Field>], table: &[Column]) -> Result<Vec<Column>> {
    fields
        .iter()
        .enumerate()
        .map(|(index, field)| {
            if *field.data_type() == DataType::Null {
                return Ok(Column::new(field.name(), CellType::Null));
            }
            table
                .get(index)
                .filter(|column| column.name == *field.name())
                .or_else(|| table.iter().find(|column| column.name == *field.name()))
                .cloned()
                .ok_or_else(not_a_part)
        })
        .collect()
}

/// Returns the name of the column with the ids, if `geoclaim_id` is null.
fn id_column(metadata: &ParquetMetaData) -> Option<&str> {
    let pairs = metadata.file_metadata().key_value_metadata()?;
    let pair = pairs.iter().find(|pair| pair.key == ID_COLUMN)?;
    pair.value.as_deref()
}

/// Returns whether [`decode`] reads a Parquet column of a part even if no columns are wanted.
#[cfg(feature = "parquet")]
pub(crate) fn is_in_heads(metadata: &ParquetMetaData, leaf: usize) -> bool {
    let schema = metadata.file_metadata().schema_descr();
    let roots = schema.root_schema().get_fields().len();
    schema.get_column_root_idx(leaf) + SYSTEM_COLUMNS.len() > roots
        || id_column(metadata) == Some(schema.get_column_root(leaf).name())
}

/// Decodes a part of a table with the columns `table`, and returns its rows with the columns
/// `wanted`. With `None`, it reads neither values nor geometries.
pub(crate) fn decode(
    file: Bytes,
    table: &[Column],
    wanted: Option<&Arc<[Column]>>,
) -> Result<Rows> {
    let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
    let footer = ArrowReaderMetadata::load(&file, options)?;
    let count = check_sizes(footer.metadata())?;
    let fields = footer.schema().fields();
    let first_system = fields
        .len()
        .checked_sub(SYSTEM_COLUMNS.len())
        .ok_or_else(not_a_part)?;
    let mut columns = columns_in(&fields[..first_system], table)?;
    columns.extend(
        fields[first_system..]
            .iter()
            .zip(system_column_types())
            .map(|(field, kind)| Column::new(field.name(), kind)),
    );

    let key = id_column(footer.metadata());
    // The first system column is the geometry, which is read only together with the values.
    let projection: Vec<usize> = (0..columns.len())
        .filter(|&index| {
            wanted.is_some() || index > first_system || key == Some(&columns[index].name)
        })
        .collect();
    let expected_fields: Vec<_> = columns.iter().map(Column::field).collect();
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(expected_fields)));
    let typed = ArrowReaderMetadata::try_new(Arc::clone(footer.metadata()), options)?;
    let mask = ProjectionMask::roots(typed.parquet_schema(), projection.iter().copied());
    let batch = ParquetRecordBatchReaderBuilder::new_with_metadata(file, typed)
        .with_projection(mask)
        .with_batch_size(count)
        .build()?
        .next()
        .ok_or_else(not_a_part)??;

    // A column that was not read is all null.
    let array = |index: usize| match projection.binary_search(&index) {
        Ok(position) => Arc::clone(batch.column(position)),
        Err(_) => new_null_array(&columns[index].kind.arrow(), batch.num_rows()),
    };
    let ids = match columns.iter().position(|column| key == Some(&column.name)) {
        Some(index) => ids_in(&array(index), &columns[index].kind),
        // The second system column is `geoclaim_id`.
        None => ids_in(&array(first_system + 1), &CellType::Text),
    };
    let system_arrays = std::array::from_fn(|index| array(first_system + index));
    let mut rows = rows_of_system_columns(ids.ok_or_else(not_a_part)?, system_arrays)?;
    if let Some(wanted) = wanted {
        rows.cells = (0..first_system).map(array).collect();
        rows.columns = columns[..first_system].into();
        rows = rows.conformed(wanted).map_err(|_| not_a_part())?;
    }
    Ok(rows)
}

/// Builds rows without values from the system columns of a part. Fails if a geometry is no valid
/// WKB.
fn rows_of_system_columns(
    ids: StringArray,
    [geometries, _, digests, flags, boxes, claims, members]: [ArrayRef; 7],
) -> Result<Rows> {
    let rows = Rows {
        ranks: UInt8Array::from_value(0, ids.len()),
        ids,
        digests: digests.as_fixed_size_binary().clone(),
        flags: flags.as_primitive().clone(),
        geometries: geometries.as_binary().clone(),
        // A placeholder, which `with_boxes` replaces below.
        boxes: digests.as_fixed_size_binary().clone(),
        claims: claims.as_string().clone(),
        members: members.as_string().clone(),
        columns: Arc::default(),
        cells: Vec::new(),
    };

    let has_invalid_wkb = (0..rows.len())
        .filter_map(|row| rows.geometry(row))
        .any(|geometry| wkb::bounds(geometry).is_none());
    if has_invalid_wkb {
        return Err(ParquetError::General("a geometry is no valid WKB".into()));
    }

    let edges: [&Float32Array; 4] = std::array::from_fn(|index| {
        boxes
            .as_struct()
            .column(index)
            .as_primitive::<Float32Type>()
    });
    Ok(rows.with_boxes((0..boxes.len()).map(|row| {
        boxes
            .is_valid(row)
            .then(|| edges.map(|edge| edge.value(row)))
    })))
}
