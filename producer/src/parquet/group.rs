//! Converts one row group to lines of GeoJSON, on a thread of its own.

use std::{
    io,
    sync::{Arc, mpsc},
    thread::JoinHandle,
};

use geoclaim_geometry::Bbox;
use parquet::{
    errors::Result,
    file::{
        metadata::{ParquetMetaData, RowGroupMetaData, page_index::RowGroupPageIndex},
        properties::ReaderProperties,
        serialized_reader::SerializedRowGroupReader,
    },
    record::{Field, Row, reader::TreeBuilder},
    schema::types::SchemaDescPtr,
};
use serde_json::{Map, Value, json};

use super::{
    geometry_column::GeometryColumn,
    group_bytes::{GroupBytes, SharedFile},
    values::{to_json, type_of},
};
use crate::wkb;

/// Size of the rows that are decoded at once, in bytes.
const DECODED_BYTES: usize = 4 << 20;

/// Maximum number of rows that are decoded at once.
const MAX_ROWS: usize = 1_024;

/// Size of the lines that are passed on at once, in bytes.
const TEXT_BYTES: usize = 256 << 10;

/// Number of such texts by which a row group can be ahead of its reader.
const TEXTS_AHEAD: usize = 48;

/// What the row groups of a file share.
pub(super) struct FileContext {
    pub(super) file: Arc<SharedFile>,
    pub(super) metadata: ParquetMetaData,
    /// The columns that are read.
    pub(super) schema: SchemaDescPtr,
    pub(super) column: GeometryColumn,
    pub(super) within: Option<Bbox>,
}

/// Lines of a row group. The thread ends when this is dropped.
pub(super) struct GroupLines {
    texts: mpsc::Receiver<Vec<u8>>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl GroupLines {
    pub(super) fn start(context: Arc<FileContext>, group: usize) -> io::Result<Self> {
        let (sender, texts) = mpsc::sync_channel(TEXTS_AHEAD);
        let thread = std::thread::Builder::new().name("geoclaim-parquet".into());
        let thread = Some(thread.spawn(move || context.send(group, &sender))?);
        Ok(Self { texts, thread })
    }

    /// Returns the next bytes of the lines; `None` at the end. Passes on a panic of the Parquet library.
    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        if let Ok(text) = self.texts.recv() {
            return Ok(Some(text));
        }
        match self.thread.take().map_or(Ok(Ok(())), JoinHandle::join) {
            Ok(ended) => ended.map(|()| None).map_err(io::Error::other),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

impl FileContext {
    fn send(&self, group: usize, sender: &mpsc::SyncSender<Vec<u8>>) -> Result<()> {
        let group = self.metadata.row_group(group);
        let read: Vec<_> = self.schema.columns().iter().map(|it| it.path()).collect();
        let columns = group.columns().iter();
        let columns = columns.filter(|column| read.contains(&column.column_path()));
        let places = columns.map(|column| column.byte_range());
        let places = places.map(|(start, length)| start..start + length);
        let bytes = GroupBytes::new(Arc::clone(&self.file), places.collect())?;
        let pages = RowGroupPageIndex::new(0, None);
        let properties = Arc::new(ReaderProperties::builder().build());
        let reader = SerializedRowGroupReader::new(Arc::new(bytes), group, pages, properties)?;
        let rows = TreeBuilder::new().with_batch_size(rows_at_once(group));
        // In pieces, so that large rows are not ahead by more bytes than small ones.
        let pass_on = |text: &mut Vec<u8>| {
            let send = |piece: &[u8]| sender.send(piece.to_vec()).is_ok();
            let is_read = text.chunks(TEXT_BYTES + TEXT_BYTES / 4).all(send);
            text.clear();
            is_read
        };
        let (mut text, mut ended) = (Vec::new(), Ok(()));
        for row in rows.as_iter(Arc::clone(&self.schema), &reader)? {
            ended = row.map(|row| self.convert(row, &mut text));
            if ended.is_err() {
                break;
            }
            if text.len() >= TEXT_BYTES && !pass_on(&mut text) {
                return Ok(());
            }
        }
        pass_on(&mut text);
        ended
    }

    /// Adds the line of a row, unless it is outside of the box.
    ///
    /// If the geometry cannot be converted, the function writes the error text as the geometry's type.
    /// The publisher then rejects only this feature.
    fn convert(&self, row: Row, text: &mut Vec<u8>) {
        let (mut geometry, mut bounds) = (None, None);
        let mut properties = Map::new();
        for (name, field) in row.into_columns() {
            if name != self.column.name() {
                let value = to_json(&field, type_of(Some(self.schema.root_schema()), &name));
                properties.insert(name, value);
                continue;
            }
            let converted = match &field {
                Field::Null => continue,
                Field::Bytes(bytes) => wkb::to_geojson(bytes.data()),
                _ => Err("its encoding is not WKB".to_owned()),
            };
            (geometry, bounds) = match converted {
                Ok(converted) => (Some(converted.geojson), converted.bounds),
                Err(problem) => {
                    let kind = format!("unreadable: {problem}");
                    (Some(json!({ "type": kind }).to_string()), Some(Bbox::WORLD))
                }
            };
        }
        if let Some(within) = &self.within
            && !bounds.is_some_and(|bounds| within.intersects(&bounds))
        {
            return;
        }
        text.extend(br#"{"type":"Feature""#);
        // Writing JSON values to memory cannot fail.
        if let Some(id @ (Value::String(_) | Value::Number(_))) = properties.get("id") {
            text.extend(br#","id":"#);
            let _ = serde_json::to_writer(&mut *text, id);
        }
        text.extend(self.column.crs_member().as_bytes());
        text.extend(br#","geometry":"#);
        text.extend(geometry.as_deref().unwrap_or("null").as_bytes());
        text.extend(br#","properties":"#);
        let _ = serde_json::to_writer(&mut *text, &properties);
        text.extend(b"}\n");
    }
}

/// Returns how many rows to decode at once. They are all in memory.
fn rows_at_once(group: &RowGroupMetaData) -> usize {
    let bytes = usize::try_from(group.total_byte_size() / group.num_rows().max(1)).unwrap_or(0);
    (DECODED_BYTES / bytes.max(1)).clamp(1, MAX_ROWS)
}
