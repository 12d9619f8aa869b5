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
    let (mut rows, mut frame) = (Vec::new(), Vec::new());
    while !records.is_empty() {
        frame.clear();
        let mut count = 0;
        while count < records.len() && frame.len() < BLOCK_BYTES {
            write(records[count], &mut frame)?;
            count += 1;
        }
        let block;
        (block, records) = records.split_at(count);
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
            key: Value::Integer(count as i64),
            value: Some(compressor.compress(&frame)?.into()),
            headers: String::new(),
        });
    }
    Ok(rows)
}

fn write(record: &OutgoingRecord, frame: &mut Vec<u8>) -> io::Result<()> {
    let headers = (!record.headers.is_empty()).then(|| headers_text(&record.headers));
    let headers = headers.as_deref().map(str::as_bytes);
    for member in [record.key.as_deref(), record.value.as_deref(), headers] {
        let length = member.map_or(Ok(-1), |bytes| i32::try_from(bytes.len()));
        frame.put_i32_le(length.map_err(io::Error::other)?);
        frame.put_slice(member.unwrap_or_default());
    }
    Ok(())
}

/// Inserts rows, whose first record gets the offset `next`.
pub(super) fn insert(
    file: &Connection,
    rows: &[PackedRow],
    mut next: i64,
    time: i64,
) -> Result<()> {
    let mut insert = file.prepare_cached("INSERT INTO geoclaim_records VALUES (?, ?, ?, ?, ?)")?;
    for row in rows {
        next += row.records;
        let value = row.value.as_deref();
        insert.execute(params![next - 1, time, row.key, value, row.headers])?;
    }
    Ok(())
}

/// Returns the records of a row of [`SELECT`](super::tables::SELECT), from an offset on.
pub(super) fn unpack(row: &Row<'_>, from: i64) -> Result<Vec<StoredRecord>> {
    let (last, time): (i64, i64) = (row.get(0)?, row.get(1)?);
    let record = |offset, [key, value]: [Option<Bytes>; 2], headers: &[u8]| StoredRecord {
        partition: PARTITION,
        offset,
        timestamp: Some(Timestamp::from_millis(time)),
        key,
        value,
        headers: headers_of(headers),
    };
    let ValueRef::Integer(count) = row.get_ref(2)? else {
        let bytes = |at| Ok::<_, Error>(row.get::<_, Option<Vec<u8>>>(at)?.map(Bytes::from));
        let headers = row.get_ref(4)?.as_bytes()?;
        return Ok(vec![record(last, [bytes(2)?, bytes(3)?], headers)]);
    };
    let damaged = || {
        let detail = format!("the records up to offset {last} are damaged; hint: restore the file");
        Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), Some(detail))
    };
    let members = members_of(row.get_ref(3)?.as_blob()?).ok_or_else(damaged)?;
    let (all, rest) = members.as_chunks();
    let wanted = usize::try_from(count.min(last - from.max(0) + 1)).map_err(|_| damaged())?;
    let skipped = all.len().checked_sub(wanted).filter(|_| rest.is_empty());
    let numbered = (last + 1 - wanted as i64..).zip(&all[skipped.ok_or_else(damaged)?..]);
    let records = numbered.map(|(offset, [key, value, headers])| {
        let headers = headers.as_deref().unwrap_or_default();
        record(offset, [key.clone(), value.clone()], headers)
    });
    Ok(records.collect())
}

/// Returns the members of all records of a frame; `None` if it is damaged.
fn members_of(frame: &[u8]) -> Option<Vec<Option<Bytes>>> {
    let mut bytes = Vec::with_capacity(BLOCK_BYTES + SMALL_BYTES);
    // Only the last record can make a block longer.
    let length = zstd::zstd_safe::get_frame_content_size(frame).ok()??;
    bytes.try_reserve_exact(length.try_into().ok()?).ok()?;
    zstd::zstd_safe::decompress(&mut bytes, frame).ok()?;
    let (mut bytes, mut members) = (Bytes::from(bytes), Vec::new());
    while !bytes.is_empty() {
        members.push(match usize::try_from(bytes.try_get_i32_le().ok()?) {
            Ok(length) if length > bytes.len() => return None,
            Ok(length) => Some(bytes.split_to(length)),
            Err(_) => None,
        });
    }
    Some(members)
}

/// Header as JSON: name, and the value in base64.
type HeaderText = (String, Option<String>);

fn headers_text(headers: &[Header]) -> String {
    let text = |(name, value): &Header| (name.clone(), value.as_ref().map(|it| BASE64.encode(it)));
    let texts: Vec<HeaderText> = headers.iter().map(text).collect();
    serde_json::to_string(&texts).unwrap_or_default()
}

fn headers_of(text: &[u8]) -> Vec<Header> {
    if text.is_empty() {
        return Vec::new();
    }
    let texts: Vec<HeaderText> = serde_json::from_slice(text).unwrap_or_default();
    let value = |text: String| BASE64.decode(text).ok().map(Bytes::from);
    let header = |(name, text): HeaderText| (name, text.and_then(value));
    texts.into_iter().map(header).collect()
}
