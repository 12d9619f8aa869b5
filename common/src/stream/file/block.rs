//! Rows of the table of records. A row has one record, or a compressed *block* of consecutive ones.
//!
//! | Column | One record | Block |
//! | --- | --- | --- |
//! | `record_offset` | its offset | offset of the last record |
//! | `key` | its key | number of records, as an integer |
//! | `value` | its value | a Zstandard frame with a checksum |
//! | `headers` | its headers as JSON | empty |
//!
//! The frame has key, value and headers of each record. Each comes after its length as a 32-bit
//! little-endian integer, which is -1 for null. After a trim, only the last records of a frame count.
//! A release that knows no blocks stops at the integer with an error.

use std::io;

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD as BASE64};
use bytes::{Buf as _, BufMut as _, Bytes};
use rusqlite::{
    Connection, Error, Result, Row, ffi, params,
    types::{Value, ValueRef},
};

use super::PARTITION;
use crate::{
    Timestamp,
    stream::{Header, OutgoingRecord, StoredRecord},
};

/// Size of its records at which a block is complete, in bytes. Reading one record unpacks its block.
const BLOCK_BYTES: usize = 256 << 10;

/// Size below which records are not worth compressing, in bytes.
const SMALL_BYTES: usize = 16 << 10;

/// Records that are ready to be inserted.
pub(super) struct PackedRow {
    records: i64,
    key: Value,
    value: Option<Bytes>,
    headers: String,
}

/// Returns the rows for consecutive records.
pub(super) fn pack(mut records: &[&OutgoingRecord]) -> io::Result<Vec<PackedRow>> {
    let mut rows = Vec::new();
    let mut frame = Vec::new();
    while !records.is_empty() {
        frame.clear();
        let mut count = 0;
        while count < records.len() && frame.len() < BLOCK_BYTES {
            append_to_frame(records[count], &mut frame)?;
            count += 1;
        }
        let (block, rest) = records.split_at(count);
        records = rest;

        // So few bytes are not worth compressing, so each record gets a row of its own.
        if frame.len() < SMALL_BYTES {
            rows.extend(block.iter().map(|record| PackedRow {
                records: 1,
                key: record.key.as_deref().map(<[u8]>::to_vec).into(),
                value: record.value.clone(),
                headers: headers_text(&record.headers),
            }));
            continue;
        }

        let mut compressor = zstd::bulk::Compressor::new(1)?;
        compressor.include_checksum(true)?;
        rows.push(PackedRow {
            records: count as i64,
            // An integer in place of the key marks the row as a block.
            key: Value::Integer(count as i64),
            value: Some(compressor.compress(&frame)?.into()),
            headers: String::new(),
        });
    }
    Ok(rows)
}

/// Appends key, value and headers of a record, each after its length.
fn append_to_frame(record: &OutgoingRecord, frame: &mut Vec<u8>) -> io::Result<()> {
    let headers = (!record.headers.is_empty()).then(|| headers_text(&record.headers));
    let headers = headers.as_deref().map(str::as_bytes);
    for field in [record.key.as_deref(), record.value.as_deref(), headers] {
        let length = match field {
            Some(bytes) => i32::try_from(bytes.len()).map_err(io::Error::other)?,
            None => -1,
        };
        frame.put_i32_le(length);
        frame.put_slice(field.unwrap_or_default());
    }
    Ok(())
}

/// Inserts rows, whose first record gets the offset `next`.
pub(super) fn insert(
    connection: &Connection,
    rows: &[PackedRow],
    mut next: i64,
    time: i64,
) -> Result<()> {
    let mut insert =
        connection.prepare_cached("INSERT INTO geoclaim_records VALUES (?, ?, ?, ?, ?)")?;
    for row in rows {
        next += row.records;
        let value = row.value.as_deref();
        insert.execute(params![next - 1, time, row.key, value, row.headers])?;
    }
    Ok(())
}

/// Returns the records of a row of [`SELECT`](super::tables::SELECT), from an offset on.
pub(super) fn unpack(row: &Row<'_>, from: i64) -> Result<Vec<StoredRecord>> {
    let last: i64 = row.get(0)?;
    let time: i64 = row.get(1)?;
    let record = |offset, key, value, headers: &[u8]| StoredRecord {
        partition: PARTITION,
        offset,
        timestamp: Some(Timestamp::from_millis(time)),
        key,
        value,
        headers: headers_of(headers),
    };

    // Only a block has an integer in place of the key.
    let ValueRef::Integer(count) = row.get_ref(2)? else {
        let headers = row.get_ref(4)?.as_bytes()?;
        let key: Option<Vec<u8>> = row.get(2)?;
        let value: Option<Vec<u8>> = row.get(3)?;
        return Ok(vec![record(
            last,
            key.map(Bytes::from),
            value.map(Bytes::from),
            headers,
        )]);
    };

    let fields = fields_of(row.get_ref(3)?.as_blob()?).ok_or_else(|| damaged(last))?;
    let (in_frame, rest) = fields.as_chunks();
    // Leave out the records that were trimmed, and those before `from`.
    let taken = usize::try_from(count.min(last - from.max(0) + 1)).map_err(|_| damaged(last))?;
    if taken > in_frame.len() || !rest.is_empty() {
        return Err(damaged(last));
    }

    let first = last + 1 - taken as i64;
    let records = (first..).zip(&in_frame[in_frame.len() - taken..]).map(
        |(offset, [key, value, headers])| {
            record(
                offset,
                key.clone(),
                value.clone(),
                headers.as_deref().unwrap_or_default(),
            )
        },
    );
    Ok(records.collect())
}

/// Returns the error for a damaged block that ends at the offset `last`.
fn damaged(last: i64) -> Error {
    let detail = format!("the records up to offset {last} are damaged; restore the file");
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), Some(detail))
}

/// Returns key, value and headers of all records of a frame; `None` if it is damaged.
fn fields_of(frame: &[u8]) -> Option<Vec<Option<Bytes>>> {
    let mut bytes = Vec::with_capacity(BLOCK_BYTES + SMALL_BYTES);
    // Only the last record can make a block longer.
    let length = zstd::zstd_safe::get_frame_content_size(frame).ok()??;
    bytes.try_reserve_exact(length.try_into().ok()?).ok()?;
    zstd::zstd_safe::decompress(&mut bytes, frame).ok()?;

    let mut bytes = Bytes::from(bytes);
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        fields.push(match usize::try_from(bytes.try_get_i32_le().ok()?) {
            Ok(length) if length > bytes.len() => return None,
            Ok(length) => Some(bytes.split_to(length)),
            Err(_) => None,
        });
    }
    Some(fields)
}

/// Header as JSON: name, and the value in base64.
type HeaderText = (String, Option<String>);

fn headers_text(headers: &[Header]) -> String {
    let texts: Vec<HeaderText> = headers
        .iter()
        .map(|(name, value)| {
            (
                name.clone(),
                value.as_ref().map(|value| BASE64.encode(value)),
            )
        })
        .collect();
    serde_json::to_string(&texts).unwrap_or_default()
}

fn headers_of(text: &[u8]) -> Vec<Header> {
    if text.is_empty() {
        return Vec::new();
    }
    let texts: Vec<HeaderText> = serde_json::from_slice(text).unwrap_or_default();
    texts
        .into_iter()
        .map(|(name, text)| {
            let value = text.and_then(|text| BASE64.decode(text).ok());
            (name, value.map(Bytes::from))
        })
        .collect()
}
