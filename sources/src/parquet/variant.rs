//! Converts values of the type VARIANT to JSON. A writer can move parts of one into typed columns.

use geoclaim_common::values::{Cell, JsonWriter, Spelling};
use geoclaim_table::arrow_schema::ArrowError;
use parquet_variant::Variant;
use parquet_variant_json::VariantToJson as _;
use serde_json::{Map, Value};

/// Converts the group of a VARIANT.
pub(super) fn json(group: &Cell<'_>) -> Result<Cell<'static>, ArrowError> {
    let names = match group.member("metadata") {
        Some(Cell::Bytes(names)) => names,
        _ => Default::default(),
    };
    let wrong = |error| ArrowError::ParquetError(format!("a VARIANT cannot be read: {error}"));
    Ok(match part(group, &names).map_err(wrong)? {
        None | Some(Value::Null) => Cell::Null,
        Some(value) => Cell::Json(value.to_string().into()),
    })
}

/// Joins the columns `value` and `typed_value`. Returns `None` for a member that an object lacks.
fn part(group: &Cell<'_>, names: &[u8]) -> Result<Option<Value>, ArrowError> {
    let untyped = match group.member("value") {
        Some(Cell::Bytes(bytes)) => Some(Variant::try_new(names, &bytes)?.to_json_value()?),
        _ => None,
    };
    let Some(typed) = group.member("typed_value").filter(|it| !it.is_null()) else {
        return Ok(untyped);
    };
    if let Some(members) = typed.members() {
        let mut object = match untyped {
            Some(Value::Object(others)) => others,
            _ => Map::new(),
        };
        for (name, member) in members {
            object.extend(part(&member, names)?.map(|it| (name.to_owned(), it)));
        }
        return Ok(Some(object.into()));
    }
    if let Some(elements) = typed.elements() {
        let elements = elements.map(|it| part(&it, names).map(Option::unwrap_or_default));
        return elements.collect::<Result<_, _>>().map(Some);
    }
    Ok(serde_json::from_str(&JsonWriter::new(Spelling::Parquet).text(&typed)).ok())
}
