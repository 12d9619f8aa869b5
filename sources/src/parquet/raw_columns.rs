//! Has the Parquet library read some columns as bytes: it loses the months of an INTERVAL, and
//! the far timestamps of Spark (INT96). Both are stored like any other twelve bytes.

use std::sync::Arc;

use parquet::{
    basic::{ConvertedType, Type as PhysicalType},
    errors::Result,
    file::metadata::{ColumnChunkMetaData, FileMetaData, ParquetMetaData, RowGroupMetaData},
    schema::types::{SchemaDescPtr, SchemaDescriptor, Type, TypePtr},
};

/// Returns whether a column is read as bytes.
fn is_raw(kind: &Type) -> bool {
    kind.get_physical_type() == PhysicalType::INT96
        || kind.get_basic_info().converted_type() == ConvertedType::INTERVAL
}

/// Returns the type with which the library reads a column or a group.
fn retyped(kind: &TypePtr) -> Result<TypePtr> {
    Ok(match &**kind {
        Type::GroupType { basic_info, fields } => Arc::new(Type::GroupType {
            basic_info: basic_info.clone(),
            fields: fields.iter().map(retyped).collect::<Result<_>>()?,
        }),
        _ if is_raw(kind) => {
            let bytes =
                Type::primitive_type_builder(kind.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY);
            let bytes = bytes.with_repetition(kind.get_basic_info().repetition());
            Arc::new(bytes.with_length(12).build()?)
        }
        _ => Arc::clone(kind),
    })
}

/// Returns the description of a file with these types.
pub(super) fn retyped_file(metadata: ParquetMetaData) -> Result<ParquetMetaData> {
    let file = metadata.file_metadata();
    if !file
        .schema_descr()
        .columns()
        .iter()
        .any(|it| is_raw(it.self_type()))
    {
        return Ok(metadata);
    }
    let schema = Arc::new(SchemaDescriptor::new(retyped(
        &file.schema_descr().root_schema_ptr(),
    )?));
    let groups = metadata
        .row_groups()
        .iter()
        .map(|it| retyped_group(it, Arc::clone(&schema)));
    let groups = groups.collect::<Result<_>>()?;
    let file = FileMetaData::new(file.version(), file.num_rows(), None, None, schema, None);
    Ok(ParquetMetaData::new(file, groups))
}

fn retyped_group(group: &RowGroupMetaData, schema: SchemaDescPtr) -> Result<RowGroupMetaData> {
    let both = group.columns().iter().zip(schema.columns());
    let columns = both.map(|(column, kind)| {
        ColumnChunkMetaData::builder(Arc::clone(kind))
            .set_encodings_mask(*column.encodings_mask())
            .set_num_values(column.num_values())
            .set_compression_codec(column.compression_codec())
            .set_total_compressed_size(column.compressed_size())
            .set_total_uncompressed_size(column.uncompressed_size())
            .set_data_page_offset(column.data_page_offset())
            .set_dictionary_page_offset(column.dictionary_page_offset())
            .build()
    });
    let columns = columns.collect::<Result<_>>()?;
    RowGroupMetaData::builder(schema)
        .set_num_rows(group.num_rows())
        .set_total_byte_size(group.total_byte_size())
        .set_column_metadata(columns)
        .build()
}
