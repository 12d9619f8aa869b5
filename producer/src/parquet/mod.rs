//! Reads GeoParquet files as lines of GeoJSON features.
//!
//! The geometry is the primary column of GeoParquet, or the first column with Parquet's own type
//! GEOMETRY. All other columns become properties. A column `id` is also the id of the feature.
//!
//! If only a box is wanted, row groups outside of it are not read, and features outside of it are
//! left out.

mod geometry_column;
mod remote;
mod values;

use std::{
    io::{self, Read},
    sync::Arc,
};

use geoclaim_geometry::Bbox;
use parquet::{
    errors::{ParquetError, Result},
    file::{
        metadata::{ParquetMetaData, ParquetMetaDataReader},
        reader::{ChunkReader, FileReader as _},
        serialized_reader::{ReadOptionsBuilder, SerializedFileReader},
    },
    record::{Field, Row, reader::RowIter},
    schema::types::Type,
};
use serde_json::{Map, Value, json};

use crate::wkb;
use geometry_column::GeometryColumn;
pub use remote::{RemoteFile, RemoteReader, remote_files};
use values::{is_readable, to_json, type_of};

/// First bytes of a Parquet file.
pub const START: &[u8] = b"PAR1";

/// Size of the rows that are decoded at once, in bytes.
const DECODED_BYTES: usize = 4 << 20;

/// Maximum number of rows that are decoded at once.
const MAX_ROWS: usize = 1_024;

/// Features of a file, as lines of GeoJSON.
pub struct ParquetFeatures {
    rows: RowIter<'static>,
    schema: Type,
    column: Arc<GeometryColumn>,
    within: Option<Bbox>,
    /// The present line, and how much of it has been read.
    line: Vec<u8>,
    done: usize,
    has_features: bool,
}

impl ParquetFeatures {
    /// Opens a file. With a box, reads only the features in it.
    ///
    /// # Errors
    /// Returns an error if the file is damaged or has no geometry.
    pub fn open<F: ChunkReader + 'static>(file: F, within: Option<Bbox>) -> Result<Self> {
        let metadata = ParquetMetaDataReader::new().parse_and_finish(&file)?;
        let column = Arc::new(GeometryColumn::find(&metadata)?);
        if within.is_some() && !column.crs_member().is_empty() {
            return Err(ParquetError::General(
                "the coordinates are not in WGS 84, so a box cannot select features; leave it out"
                    .into(),
            ));
        }
        let of_group = Arc::clone(&column);
        let options = ReadOptionsBuilder::new().with_predicate(Box::new(move |group, _| {
            match (&within, of_group.bounds(group)) {
                (Some(within), Some(bounds)) => within.intersects(&bounds),
                _ => true,
            }
        }));
        let file = SerializedFileReader::new_with_options(file, options.build())?;
        let root = file.metadata().file_metadata().schema();
        let fields = root.get_fields().iter();
        let fields = fields.filter(|field| Some(field.name()) != column.covering_root());
        let fields = fields.filter(|field| is_readable(field));
        let schema = Type::group_type_builder(root.name())
            .with_fields(fields.cloned().collect())
            .build()?;
        let rows = rows_at_once(file.metadata());
        let rows = RowIter::from_file_into(Box::new(file))
            .with_batch_size(rows)
            .project(Some(schema.clone()))?;
        Ok(Self {
            rows,
            schema,
            column,
            within,
            line: Vec::new(),
            done: 0,
            has_features: false,
        })
    }

    /// Converts the next feature. Returns `false` at the end of the file.
    fn advance(&mut self) -> io::Result<bool> {
        self.done = 0;
        for row in self.rows.by_ref() {
            let row = row.map_err(io::Error::other)?;
            let feature = convert(row, &self.schema, &self.column, &self.within);
            if let Some(feature) = feature {
                self.line = feature.into_bytes();
                self.has_features = true;
                return Ok(true);
            }
        }
        // The publisher rejects an empty input. If no feature matches, return an empty collection.
        let is_empty = !std::mem::replace(&mut self.has_features, true);
        self.line = match is_empty {
            true => br#"{"type":"FeatureCollection","features":[]}"#.to_vec(),
            false => Vec::new(),
        };
        Ok(is_empty)
    }
}

/// Returns how many rows to decode at once. They are all in memory.
fn rows_at_once(metadata: &ParquetMetaData) -> usize {
    let groups = metadata.row_groups().iter();
    let bytes = groups.map(|group| group.total_byte_size() / group.num_rows().max(1));
    let bytes = usize::try_from(bytes.max().unwrap_or(0)).unwrap_or(0);
    (DECODED_BYTES / bytes.max(1)).clamp(1, MAX_ROWS)
}

/// Converts a row to a line with a feature. Returns `None` if it is outside of the box.
///
/// If the geometry cannot be converted, the function writes the error text as the geometry's type.
/// The publisher then rejects only this feature.
fn convert(
    row: Row,
    schema: &Type,
    column: &GeometryColumn,
    within: &Option<Bbox>,
) -> Option<String> {
    let mut geometry = "null".to_owned();
    let mut bounds = None;
    let mut properties = Map::new();
    for (name, field) in row.into_columns() {
        if name != column.name() {
            let value = to_json(&field, type_of(Some(schema), &name));
            properties.insert(name, value);
            continue;
        }
        let converted = match &field {
            Field::Null => continue,
            Field::Bytes(bytes) => wkb::to_geojson(bytes.data()),
            _ => Err("its encoding is not WKB".to_owned()),
        };
        (geometry, bounds) = match converted {
            Ok(converted) => (converted.geojson, converted.bounds),
            Err(problem) => {
                let kind = format!("unreadable: {problem}");
                (json!({ "type": kind }).to_string(), Some(Bbox::WORLD))
            }
        };
    }
    if let Some(within) = within
        && !bounds.is_some_and(|bounds| within.intersects(&bounds))
    {
        return None;
    }
    let id = properties.get("id");
    let id = id.filter(|id| matches!(id, Value::String(_) | Value::Number(_)));
    let id = id.map_or_else(String::new, |id| format!(r#","id":{id}"#));
    let crs = column.crs_member();
    let properties = Value::Object(properties);
    Some(format!(
        "{{\"type\":\"Feature\"{id}{crs},\"geometry\":{geometry},\"properties\":{properties}}}\n"
    ))
}

impl Read for ParquetFeatures {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.done == self.line.len() && !self.advance()? {
            return Ok(0);
        }
        let rest = &self.line[self.done..];
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.done += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use parquet::{
        data_type::{ByteArray, ByteArrayType, Int64Type},
        file::{properties::WriterProperties, writer::SerializedFileWriter},
        schema::parser::parse_message_type,
    };

    use super::*;

    /// Writes a file with one row for each geometry. The ids count from 0.
    fn file(crs: &str, geometries: &[Vec<u8>]) -> bytes::Bytes {
        let schema = "message schema { required int64 id; required binary shape; }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let geo = format!(
            r#"{{"primary_column":"shape","columns":{{"shape":{{"encoding":"WKB"{crs}}}}}}}"#
        );
        let geo = parquet::file::metadata::KeyValue::new("geo".to_owned(), geo);
        let properties = WriterProperties::builder().set_key_value_metadata(Some(vec![geo]));
        let mut bytes = Vec::new();
        let mut writer =
            SerializedFileWriter::new(&mut bytes, schema, Arc::new(properties.build())).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let ids: Vec<i64> = (0..).take(geometries.len()).collect();
        let mut column = group.next_column().unwrap().unwrap();
        let write = column.typed::<Int64Type>().write_batch(&ids, None, None);
        write.unwrap();
        column.close().unwrap();
        let shapes: Vec<ByteArray> = geometries.iter().cloned().map(ByteArray::from).collect();
        let mut column = group.next_column().unwrap().unwrap();
        let write = column.typed::<ByteArrayType>();
        write.write_batch(&shapes, None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.close().unwrap();
        bytes.into()
    }

    /// Returns a line string in WKB.
    fn line(positions: &[[f64; 2]]) -> Vec<u8> {
        let mut wkb = vec![1, 2, 0, 0, 0];
        wkb.extend(u32::try_from(positions.len()).unwrap().to_le_bytes());
        let ordinates = positions.iter().flatten();
        wkb.extend(ordinates.flat_map(|ordinate| ordinate.to_le_bytes()));
        wkb
    }

    fn lines(crs: &str, geometries: &[Vec<u8>], within: Option<Bbox>) -> Result<Vec<String>> {
        let mut text = String::new();
        let mut features = ParquetFeatures::open(file(crs, geometries), within)?;
        features.read_to_string(&mut text)?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    #[test]
    fn a_geometry_that_cannot_be_read_affects_only_its_feature() {
        let rows = [
            line(&[[1.0, 2.0], [f64::INFINITY, 2.0]]),
            line(&[[1.0, 2.0], [3.0, 4.0]]),
        ];
        for within in [None, Some(Bbox::new(0.0, 0.0, 5.0, 5.0).unwrap())] {
            let lines = lines("", &rows, within).unwrap();
            let problem = "unreadable: a coordinate is not a finite number";
            assert!(lines.len() == 2 && lines[0].contains(problem), "{lines:?}");
            assert!(lines[1].contains(r#""id":1,"geometry":{"type":"LineString""#));
        }
    }

    #[test]
    fn a_box_selects_features_beyond_the_antimeridian() {
        let rows = [
            line(&[[179.8, -17.0], [180.2, -17.0]]),
            line(&[[8.0, 47.0], [9.0, 47.0]]),
            line(&[]),
        ];
        let within = Bbox::new(177.0, -20.0, 180.0, -15.0).unwrap();
        let lines = lines("", &rows, Some(within)).unwrap();
        assert!(
            lines.len() == 1 && lines[0].contains(r#""id":0"#),
            "{lines:?}"
        );
    }

    #[test]
    fn a_file_without_its_geometry_is_refused() {
        let file = file("", &[line(&[[1.0, 2.0]])]);
        let metadata = ParquetMetaDataReader::new().parse_and_finish(&file);
        let metadata = metadata.unwrap();
        let geo = r#"{"primary_column":"geom","columns":{"geom":{"encoding":"WKB"}}}"#;
        let missing = GeometryColumn::of_geoparquet(geo, &metadata).unwrap_err();
        assert!(
            missing.to_string().contains("no column \"geom\""),
            "{missing}"
        );
    }

    #[test]
    fn a_reference_system_without_a_code_has_its_name() {
        let rows = [line(&[[1.0, 2.0]])];
        let crs = r#","crs":{"type":"CompoundCRS","name":"LV95 + LHN95"}"#;
        let named = r#""crs":{"type":"name","properties":{"name":"LV95 + LHN95"}}"#;
        assert!(lines(crs, &rows, None).unwrap()[0].contains(named));
        let crs = r#","crs":{"type":"GeographicCRS","name":"WGS 84 (CRS84)"}"#;
        assert!(!lines(crs, &rows, None).unwrap()[0].contains("crs"));
    }
}
