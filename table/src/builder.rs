//! Makes arrays of single values, and of the properties of features.

use std::collections::HashMap;

use arrow_array::{ArrayRef, make_array, new_null_array, types::*};
use arrow_buffer::{BooleanBufferBuilder, Buffer, MutableBuffer, NullBufferBuilder, ToByteSlice};
use arrow_data::ArrayData;
use geoclaim_common::values::{
    BinaryText, Cell, CellType, Column, JsonWriter, Precision, TimeStyle, members, scaled,
};
use serde_json::value::RawValue;

/// A value that its column cannot hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit {
    /// Index of the column.
    pub column: usize,
    /// Start of the value, as JSON.
    pub value: String,
}

impl Unfit {
    /// Creates the error for a value.
    pub fn of(column: usize, value: &Cell<'_>) -> Self {
        let value = match value {
            Cell::Real(number) => format!("{number:?}"),
            _ => format!("{:.60}", JsonWriter::default().text(value)),
        };
        Self { column, value }
    }
}

/// Builder of one array. Of a struct or a map, it takes only nulls.
#[derive(Debug)]
pub struct ColumnBuilder {
    kind: CellType,
    /// Size of a value, if all have one size.
    width: Option<usize>,
    nulls: NullBufferBuilder,
    values: MutableBuffer,
    truths: BooleanBufferBuilder,
    offsets: Vec<i32>,
    elements: Option<Box<Self>>,
}

impl ColumnBuilder {
    /// Creates a builder without values.
    pub fn new(kind: &CellType) -> Self {
        let width = match kind {
            CellType::Uuid => Some(16),
            CellType::FixedBinary(length) => Some(usize::from(*length)),
            _ => kind.arrow().primitive_width(),
        };
        let elements = match kind {
            CellType::List(element) => Some(Box::new(Self::new(element))),
            _ => None,
        };
        Self {
            kind: kind.clone(),
            width,
            nulls: NullBufferBuilder::new(0),
            values: MutableBuffer::new(0),
            truths: BooleanBufferBuilder::new(0),
            offsets: vec![0],
            elements,
        }
    }

    /// Returns the size of the values so far.
    pub fn bytes(&self) -> usize {
        self.values.len() + self.elements.as_ref().map_or(0, |it| it.bytes())
    }

    /// Adds a value. If the type cannot hold it, adds a null and returns `false`.
    pub fn push(&mut self, value: Cell<'_>) -> bool {
        let is_null = value.is_null();
        let converted = match (value, &self.kind) {
            // It keeps its spelling.
            (text @ Cell::Text(_), CellType::TimeText(_)) => {
                text.clone().converted(&self.kind).map(|_| text)
            }
            (value, kind) => value.converted(kind).filter(|_| !is_null),
        };
        let is_added = converted.and_then(|it| self.put(&it)).is_some();
        self.nulls.append(is_added);
        match (self.width, &self.elements) {
            (Some(width), _) if !is_added => self.values.extend_zeros(width),
            (Some(_), _) => {}
            (None, Some(elements)) => self.offsets.push(elements.nulls.len() as i32),
            (None, None) => self.offsets.push(self.values.len() as i32),
        }
        if !is_added && self.kind == CellType::Boolean {
            self.truths.append(false);
        }
        is_added || is_null
    }

    fn add(&mut self, value: impl ToByteSlice) -> Option<()> {
        self.values.push(value);
        Some(())
    }

    fn add_bytes(&mut self, bytes: &[u8]) -> Option<()> {
        let has_room = i32::try_from(self.values.len() + bytes.len()).is_ok();
        (has_room && self.width.is_none_or(|it| it == bytes.len()))
            .then(|| self.values.extend_from_slice(bytes))
    }

    fn put(&mut self, value: &Cell<'_>) -> Option<()> {
        match (value, &self.kind) {
            (Cell::Boolean(truth), _) => {
                self.truths.append(*truth);
                Some(())
            }
            (Cell::Whole(number), _) => self.put_whole(*number),
            (Cell::Single(number), CellType::Float16) => {
                let half = <Float16Type as ArrowPrimitiveType>::Native::from_f32(*number);
                self.add(half.to_bits())
            }
            (Cell::Single(number), _) => self.add(*number),
            (Cell::Real(number), _) => self.add(*number),
            (Cell::Decimal(digits), &CellType::Decimal { precision, scale }) => {
                let number = arrow_buffer::i256::from_string(&scaled(digits, precision, scale)?)?;
                if CellType::is_wide(precision) {
                    return self.add(number);
                }
                self.add(number.to_i128()?)
            }
            (Cell::Text(text), CellType::Uuid) => {
                self.add_bytes(uuid::Uuid::try_parse(text).ok()?.as_bytes())
            }
            (Cell::Json(json), CellType::List(_)) => self.put_list(json),
            (Cell::Decimal(text) | Cell::Text(text) | Cell::Json(text), _) => {
                self.add_bytes(text.as_bytes())
            }
            (Cell::Bytes(bytes), _) => self.add_bytes(bytes),
            (time, CellType::TimeText(_)) => {
                let mut text = Vec::new();
                time.write_time(TimeStyle::Plain, &mut text);
                self.add_bytes(&text)
            }
            (Cell::Date(days), _) => self.add(*days),
            (Cell::Time(nanos), CellType::Time(Precision::Millis)) => {
                self.add(i32::try_from(count((*nanos).into(), Precision::Millis)?).ok()?)
            }
            (Cell::Time(nanos), CellType::Time(unit)) => self.add(count((*nanos).into(), *unit)?),
            (Cell::Moment { nanos, is_utc }, CellType::Timestamp { unit, zone }) => {
                let count = count(*nanos, *unit).filter(|_| *is_utc == zone.is_some())?;
                self.add(count)
            }
            _ => None,
        }
    }

    fn put_whole(&mut self, number: i128) -> Option<()> {
        match self.kind {
            CellType::Int8 => self.add(i8::try_from(number).ok()?),
            CellType::Int16 => self.add(i16::try_from(number).ok()?),
            CellType::Int32 => self.add(i32::try_from(number).ok()?),
            CellType::Uint8 => self.add(u8::try_from(number).ok()?),
            CellType::Uint16 => self.add(u16::try_from(number).ok()?),
            CellType::Uint32 => self.add(u32::try_from(number).ok()?),
            CellType::Uint64 => self.add(u64::try_from(number).ok()?),
            _ => self.add(i64::try_from(number).ok()?),
        }
    }

    fn put_list(&mut self, json: &str) -> Option<()> {
        let elements = self.elements.as_mut()?;
        let all: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        let mut are_added = true;
        for element in all {
            are_added &= elements.push(Cell::of_untyped(element.get()));
        }
        are_added.then_some(())
    }

    /// Returns the values so far, and begins anew.
    pub fn finish(&mut self) -> ArrayRef {
        let mut all = std::mem::replace(self, Self::new(&self.kind));
        let (arrow, rows) = (all.kind.arrow(), all.nulls.len());
        let offsets = Buffer::from_vec(all.offsets);
        let buffers = match (&all.kind, all.width) {
            (CellType::Null | CellType::Struct(_) | CellType::Map(_), _) => {
                return new_null_array(&arrow, rows);
            }
            (CellType::Boolean, _) => vec![all.truths.finish().into_inner()],
            (CellType::List(_), _) => vec![offsets],
            (_, Some(_)) => vec![all.values.into()],
            (_, None) => vec![offsets, all.values.into()],
        };
        let elements = all.elements.map(|mut it| it.finish().to_data());
        let data = ArrayData::builder(arrow)
            .len(rows)
            .nulls(all.nulls.finish())
            .buffers(buffers)
            .child_data(Vec::from_iter(elements));
        #[allow(clippy::expect_used, reason = "`push` keeps the buffers valid")]
        make_array(data.build().expect("valid buffers"))
    }
}

/// Returns a time in a unit, if that is exact.
fn count(nanos: i128, unit: Precision) -> Option<i64> {
    if nanos.unsigned_abs() == i128::MAX.unsigned_abs() {
        return Some(nanos.signum() as i64 * i64::MAX);
    }
    let unit = i128::from(unit.nanos());
    (nanos % unit == 0).then(|| (nanos / unit).try_into().ok())?
}

/// Converts the properties of features to the columns of a table. Other properties are left out.
#[derive(Debug)]
pub struct JsonColumns<'c> {
    columns: &'c [Column],
    places: HashMap<&'c str, usize, foldhash::fast::RandomState>,
    builders: Vec<ColumnBuilder>,
    binary: BinaryText,
    /// Whether the last row has had a property that is null.
    pub has_met_null: bool,
}

impl<'c> JsonColumns<'c> {
    /// Creates columns without values.
    pub fn new(columns: &'c [Column], binary: BinaryText) -> Self {
        Self {
            columns,
            places: columns.iter().map(|it| &*it.name).zip(0..).collect(),
            builders: Vec::from_iter(columns.iter().map(|it| ColumnBuilder::new(&it.kind))),
            binary,
            has_met_null: false,
        }
    }

    /// Adds a row.
    ///
    /// # Errors
    /// Returns a value that its column cannot hold. The row has a null in its place.
    pub fn push(&mut self, properties: Option<&str>) -> Result<(), Unfit> {
        let members = properties.and_then(members).unwrap_or_default();
        self.has_met_null = members.iter().any(|it| it.1.get() == "null");
        let mut values = vec!["null"; self.columns.len()];
        for (at, (name, value)) in members.iter().enumerate() {
            let is_in_order = self.columns.get(at).is_some_and(|it| it.name == *name);
            let place = is_in_order.then_some(at);
            if let Some(place) = place.or_else(|| self.places.get(&**name).copied()) {
                values[place] = value.get();
            }
        }
        let mut added = Ok(());
        for (at, (builder, json)) in self.builders.iter_mut().zip(values).enumerate() {
            let value = match builder.kind {
                CellType::TimeText(_) => Some(Cell::of_untyped(json)),
                _ => Cell::of_json(json, &builder.kind, self.binary),
            };
            let is_converted = value.is_some();
            if !(builder.push(value.unwrap_or(Cell::Null)) && is_converted) {
                added = Err(Unfit::of(at, &Cell::Json(json.into())));
            }
        }
        added
    }

    /// Returns an array for each column, and begins anew.
    pub fn finish(&mut self) -> Vec<ArrayRef> {
        self.builders
            .iter_mut()
            .map(ColumnBuilder::finish)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_refuses_what_it_would_change() {
        for (json, kind) in [
            ("32768", CellType::Int16),
            ("-2147483649", CellType::Int32),
            ("1.5", CellType::Int64),
            ("-1", CellType::Uint64),
            ("1e39", CellType::Float32),
            (r#""n/a""#, CellType::Float64),
            (r#""2024-02-30""#, CellType::Date),
            (r#""12:00:00.0000001""#, CellType::Time(Precision::Micros)),
            (
                r#""2024-05-01T12:00:00""#,
                CellType::timestamp(Precision::Micros, true),
            ),
            (r#""ABC""#, CellType::Binary),
            ("1", CellType::Boolean),
            ("[1,[2]]", CellType::List(CellType::Int32.into())),
        ] {
            let columns = [Column::new("a", kind)];
            let mut builder = JsonColumns::new(&columns, BinaryText::Hexadecimal);
            let added = builder.push(Some(&format!(r#"{{"a":{json}}}"#)));
            assert_eq!(added.map_err(|it| it.value), Err(json.to_owned()));
            assert!(builder.finish()[0].is_null(0), "{json}");
        }
    }
}
