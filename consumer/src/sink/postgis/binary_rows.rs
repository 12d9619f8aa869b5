//! Rows in the binary format of `COPY`, which PostgreSQL reads in two thirds of the time of text.
//!
//! The client's own writer sends a message for each 4 KiB, and has no geometries. The format is described at
//! <https://www.postgresql.org/docs/current/sql-copy.html#SQL-COPY-FILE-FORMATS>.

use std::fmt::Display;

use bytes::{BufMut as _, Bytes, BytesMut};
use geoclaim_common::{Timestamp, schema::ColumnType, values::PropertyValue};
use geoclaim_geometry::wkb::ewkb_pieces;
use jiff::civil::{DateTime, Time, datetime};
use tokio_postgres::types::Type;

use super::types::element_type;
use crate::sink::attributes::{Attribute, AttributeType};

/// The signature, no flags, and no extension.
const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

/// Time from which PostgreSQL counts, and that time in milliseconds since 1970.
const EPOCH: DateTime = datetime(2000, 1, 1, 0, 0, 0, 0);
const EPOCH_MILLIS: i64 = 946_684_800_000;

/// Version of the format of `jsonb`.
const JSONB_VERSION: u8 = 1;

/// Rows for one `COPY`. A value that has no binary form is written empty, so that PostgreSQL refuses it.
#[derive(Default)]
pub(super) struct BinaryRows {
    bytes: BytesMut,
    has_header: bool,
    /// Offset of the unfinished row, and the number of its values.
    row: Option<(usize, i16)>,
}

impl BinaryRows {
    /// Returns whether no row was ever added.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_header
    }

    /// Takes the bytes so far. The last row must have ended.
    pub(super) fn take(&mut self) -> Bytes {
        self.ensure_header();
        self.bytes.split().freeze()
    }

    /// Returns the last bytes.
    pub(super) fn finish(mut self) -> Bytes {
        self.ensure_header();
        self.bytes.put_i16(-1);
        self.bytes.freeze()
    }

    fn ensure_header(&mut self) {
        if !self.has_header {
            self.has_header = true;
            self.bytes.put_slice(HEADER);
        }
    }

    pub(super) fn end_row(&mut self) {
        if let Some((start, value_count)) = self.row.take() {
            self.bytes[start..start + 2].copy_from_slice(&value_count.to_be_bytes());
        }
    }

    /// Adds null, or a value with the bytes that `write` appends.
    fn value<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut BytesMut, T)) {
        self.ensure_header();
        let (_, value_count) = self.row.get_or_insert_with(|| {
            self.bytes.put_i16(0);
            (self.bytes.len() - 2, 0)
        });
        *value_count += 1;

        let Some(value) = value else {
            self.bytes.put_i32(-1);
            return;
        };
        with_length(&mut self.bytes, |to| write(to, value));
    }

    pub(super) fn texts<const COUNT: usize>(&mut self, texts: [&str; COUNT]) {
        for text in texts {
            self.value(Some(text.as_bytes()), BytesMut::put_slice);
        }
    }

    /// Adds a value as text.
    pub(super) fn printed(&mut self, value: Option<impl Display>) {
        self.value(value, |to, value| {
            to.put_slice(value.to_string().as_bytes())
        });
    }

    pub(super) fn boolean(&mut self, value: bool) {
        self.value(Some(value.into()), BytesMut::put_u8);
    }

    pub(super) fn small_integer(&mut self, value: i32) {
        self.value(Some(value), BytesMut::put_i32);
    }

    pub(super) fn integer(&mut self, value: Option<i64>) {
        self.value(value, BytesMut::put_i64);
    }

    pub(super) fn instant(&mut self, time: Option<Timestamp>) {
        self.value(time, |to, time| {
            let millis = time.as_millis().checked_sub(EPOCH_MILLIS);
            if let Some(micros) = millis.and_then(|millis| millis.checked_mul(1_000)) {
                to.put_i64(micros);
            }
        });
    }

    pub(super) fn jsonb(&mut self, json: Option<&str>) {
        self.value(json, |to, json| {
            to.put_u8(JSONB_VERSION);
            to.put_slice(json.as_bytes());
        });
    }

    pub(super) fn text_array(&mut self, texts: impl ExactSizeIterator<Item: AsRef<str>>) {
        self.value(Some(texts), |to, texts| {
            // One dimension, no nulls, the type, the length, and the first index.
            for number in [1, 0, Type::TEXT.oid(), texts.len() as u32, 1] {
                to.put_u32(number);
            }
            for text in texts {
                with_length(to, |to| to.put_slice(text.as_ref().as_bytes()));
            }
        });
    }

    /// Adds a geometry in WGS 84. Its WKB must be little-endian.
    pub(super) fn geometry(&mut self, wkb: Option<&[u8]>) {
        self.value(wkb, |to, wkb| {
            if let Some((header, content)) = ewkb_pieces(wkb, 4326) {
                to.put_slice(&header);
                to.put_slice(content);
            }
        });
    }

    /// Adds an attribute that fits a column of this type.
    pub(super) fn attribute(&mut self, column: AttributeType, attribute: Option<&Attribute<'_>>) {
        self.value(attribute, |to, attribute| {
            put_attribute(to, column, attribute);
        });
    }
}

/// Appends a value. For a rare form, such as a date before Christ, it stops early and returns `None`.
fn put_attribute(
    to: &mut BytesMut,
    column: AttributeType,
    attribute: &Attribute<'_>,
) -> Option<()> {
    use AttributeType::Source;
    let text = attribute.text_for(column);
    match column {
        AttributeType::Boolean => to.put_u8((text == "true").into()),
        Source(ColumnType::Int16) => to.put_i16(text.parse().ok()?),
        Source(ColumnType::Int32) => to.put_i32(text.parse().ok()?),
        AttributeType::Integer | Source(ColumnType::Int64) => to.put_i64(text.parse().ok()?),
        Source(ColumnType::Float32) => to.put_f32(text.parse().ok()?),
        AttributeType::Real | Source(ColumnType::Float64) => to.put_f64(text.parse().ok()?),
        Source(ColumnType::Decimal) => put_decimal(to, text)?,
        Source(ColumnType::Uuid) => {
            to.put_u128(u128::from_str_radix(&text.replace('-', ""), 16).ok()?)
        }
        Source(ColumnType::Binary) => to.put_slice(&attribute.bytes()?),
        Source(ColumnType::Json) => {
            to.put_u8(JSONB_VERSION);
            to.put_slice(text.as_bytes());
        }
        AttributeType::Date
        | AttributeType::Instant
        | AttributeType::LocalTime
        | Source(
            ColumnType::Date
            | ColumnType::Time
            | ColumnType::Timestamp
            | ColumnType::LocalTimestamp,
        ) => match PropertyValue::of_string(text) {
            PropertyValue::Date(date) => {
                to.put_i32((date.duration_since(EPOCH.date()).as_hours() / 24) as i32);
            }
            PropertyValue::Time(time) => {
                to.put_i64(time.duration_since(Time::midnight()).as_micros() as i64)
            }
            PropertyValue::Moment { time, .. } => {
                to.put_i64(time.duration_since(EPOCH).as_micros() as i64);
            }
            _ => return None,
        },
        AttributeType::Array(element) => put_array(to, element, attribute)?,
        AttributeType::Text | AttributeType::Null | Source(_) => to.put_slice(text.as_bytes()),
    }
    Some(())
}

/// Appends a number without an exponent, whose digits PostgreSQL keeps in groups of four.
fn put_decimal(to: &mut BytesMut, text: &str) -> Option<()> {
    const NEGATIVE: usize = 0x4000;
    let (sign, unsigned) = text
        .strip_prefix('-')
        .map_or((0, text), |unsigned| (NEGATIVE, unsigned));
    let (whole, decimals) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let [before, after] =
        [whole, decimals].map(|part| &"000"[..part.len().next_multiple_of(4) - part.len()]);
    let digits = [before, whole, decimals, after].concat();

    // The number of groups, the weight of the first one, the sign, and the scale.
    for number in [
        digits.len() / 4,
        (whole.len() - 1) / 4,
        sign,
        decimals.len(),
    ] {
        to.put_u16(number.try_into().ok()?);
    }
    for start in (0..digits.len()).step_by(4) {
        to.put_u16(digits[start..start + 4].parse().ok()?);
    }
    Some(())
}

/// Appends an array of one dimension.
fn put_array(to: &mut BytesMut, element: ColumnType, array: &Attribute<'_>) -> Option<()> {
    let elements = array.elements()?;
    // One dimension, that it can have nulls, the type, the length, and the first index.
    for number in [1, 1, element_type(element).oid(), elements.len() as u32, 1] {
        to.put_u32(number);
    }
    for value in elements {
        if value.json.starts_with('[') {
            return None;
        } else if value.is_null() {
            to.put_i32(-1);
        } else {
            with_length(to, |to| {
                put_attribute(to, AttributeType::of_element(element), &value);
            });
        }
    }
    Some(())
}

/// Appends what `write` appends, after its length.
fn with_length(to: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
    to.put_i32(0);
    let start = to.len();
    write(to);
    let length = (to.len() - start) as i32;
    to[start - 4..start].copy_from_slice(&length.to_be_bytes());
}
