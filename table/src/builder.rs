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
    booleans: BooleanBufferBuilder,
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
            booleans: BooleanBufferBuilder::new(0),
            offsets: vec![0],
            elements,
        }
    }

    /// Returns the size of the values so far.
    pub fn bytes(&self) -> usize {
        self.values.len()
            + self
                .elements
                .as_ref()
                .map_or(0, |elements| elements.bytes())
    }

    /// Adds a value. If the type cannot hold it, adds a null and returns `false`.
    pub fn push(&mut self, value: Cell<'_>) -> bool {
        let is_null = value.is_null();
        let is_added = !is_null
            && self
                .converted(value)
                .and_then(|value| self.put(&value))
                .is_some();

        // A null takes up room in the buffers too.
        self.nulls.append(is_added);
        match (self.width, &self.elements) {
            (Some(width), _) if !is_added => self.values.extend_zeros(width),
            (Some(_), _) => {}
            (None, Some(elements)) => self.offsets.push(elements.nulls.len() as i32),
            (None, None) => self.offsets.push(self.values.len() as i32),
        }
        if !is_added && self.kind == CellType::Boolean {
            self.booleans.append(false);
        }
        is_added || is_null
    }

    /// Returns a value in the type of the column; `None` if that cannot hold it.
    #[inline]
    fn converted<'v>(&self, value: Cell<'v>) -> Option<Cell<'v>> {
        if matches!((&value, &self.kind), (Cell::Text(_), CellType::TimeText(_))) {
            // The text must be a time, but keeps its spelling.
            value.clone().converted(&self.kind)?;
            return Some(value);
        }
        value.converted(&self.kind)
    }

    fn add(&mut self, value: impl ToByteSlice) -> Option<()> {
        self.values.push(value);
        Some(())
    }

    fn add_bytes(&mut self, bytes: &[u8]) -> Option<()> {
        let has_capacity = i32::try_from(self.values.len() + bytes.len()).is_ok();
        if !has_capacity || self.width.is_some_and(|width| width != bytes.len()) {
            return None;
        }
        self.values.extend_from_slice(bytes);
        Some(())
    }

    /// Appends a converted value to its Arrow buffer. Returns `None` if the type cannot hold it.
    fn put(&mut self, value: &Cell<'_>) -> Option<()> {
        match (value, &self.kind) {
            (Cell::Boolean(boolean), _) => {
                self.booleans.append(*boolean);
                Some(())
            }

            (Cell::Whole(number), _) => self.put_integer(*number),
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
                self.add(i32::try_from(in_unit((*nanos).into(), Precision::Millis)?).ok()?)
            }
            (Cell::Time(nanos), CellType::Time(unit)) => self.add(in_unit((*nanos).into(), *unit)?),
            (Cell::Moment { nanos, is_utc }, CellType::Timestamp { unit, zone })
                if *is_utc == zone.is_some() =>
            {
                self.add(in_unit(*nanos, *unit)?)
            }
            _ => None,
        }
    }

    fn put_integer(&mut self, number: i128) -> Option<()> {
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
        let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        let mut are_added = true;
        for item in items {
            are_added &= elements.push(Cell::of_untyped(item.get()));
        }
        are_added.then_some(())
    }

    /// Returns the values so far, and begins anew.
    pub fn finish(&mut self) -> ArrayRef {
        let mut full = std::mem::replace(self, Self::new(&self.kind));
        let data_type = full.kind.arrow();
        let rows = full.nulls.len();

        let offsets = Buffer::from_vec(full.offsets);
        let buffers = match (&full.kind, full.width) {
            (CellType::Null | CellType::Struct(_) | CellType::Map(_), _) => {
                return new_null_array(&data_type, rows);
            }
            (CellType::Boolean, _) => vec![full.booleans.finish().into_inner()],
            (CellType::List(_), _) => vec![offsets],
            (_, Some(_)) => vec![full.values.into()],
            (_, None) => vec![offsets, full.values.into()],
        };

        let elements = full
            .elements
            .map(|mut elements| elements.finish().to_data());
        let data = ArrayData::builder(data_type)
            .len(rows)
            .nulls(full.nulls.finish())
            .buffers(buffers)
            .child_data(elements.into_iter().collect());
        #[allow(clippy::expect_used, reason = "`push` keeps the buffers valid")]
        make_array(data.build().expect("valid buffers"))
    }
}

/// Returns a time in a unit, if that is exact. An infinite time stays infinite.
fn in_unit(nanos: i128, unit: Precision) -> Option<i64> {
    if nanos.unsigned_abs() == i128::MAX.unsigned_abs() {
        return Some(nanos.signum() as i64 * i64::MAX);
    }
    let unit = i128::from(unit.nanos());
    if nanos % unit != 0 {
        return None;
    }
    (nanos / unit).try_into().ok()
}

/// Converts the properties of features to the columns of a table. Other properties are left out.
#[derive(Debug)]
pub struct JsonColumns<'c> {
    columns: &'c [Column],
    index_by_name: HashMap<&'c str, usize, foldhash::fast::RandomState>,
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
            index_by_name: columns
                .iter()
                .map(|column| &*column.name)
                .zip(0..)
                .collect(),
            builders: columns
                .iter()
                .map(|column| ColumnBuilder::new(&column.kind))
                .collect(),
            binary,
            has_met_null: false,
        }
    }

    /// Adds a row from the JSON object of its properties. A missing property becomes null.
    ///
    /// # Errors
    /// Returns a value that its column cannot hold. The row has a null in its place.
    pub fn push(&mut self, properties: Option<&str>) -> Result<(), Unfit> {
        let members = properties.and_then(members).unwrap_or_default();
        self.has_met_null = members.iter().any(|(_, value)| value.get() == "null");

        let mut values = vec!["null"; self.columns.len()];
        for (position, (name, value)) in members.iter().enumerate() {
            // Properties in the order of the columns need no lookup.
            if self
                .columns
                .get(position)
                .is_some_and(|column| column.name == *name)
            {
                values[position] = value.get();
            } else if let Some(&index) = self.index_by_name.get(&**name) {
                values[index] = value.get();
            }
        }

        let mut result = Ok(());
        for (position, (builder, json)) in self.builders.iter_mut().zip(values).enumerate() {
            let value = match builder.kind {
                // The builder checks such a time itself, and keeps its spelling.
                CellType::TimeText(_) => Some(Cell::of_untyped(json)),
                _ => Cell::of_json(json, &builder.kind, self.binary),
            };
            let is_converted = value.is_some();
            let is_added = builder.push(value.unwrap_or(Cell::Null));
            if !(is_added && is_converted) {
                result = Err(Unfit::of(position, &Cell::Json(json.into())));
            }
        }
        result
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
            assert_eq!(added.map_err(|unfit| unfit.value), Err(json.to_owned()));
            assert!(builder.finish()[0].is_null(0), "{json}");
        }
    }
}
