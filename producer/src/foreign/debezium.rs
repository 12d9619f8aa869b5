//! Change events of Debezium, from tables with geometries of PostGIS.
//!
//! A row becomes a GeoJSON feature: the first column with a geometry is its geometry, and all
//! others are its properties. The key of the row is the id of the feature.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use geoclaim_common::{Setting, Timestamp};
use geoclaim_geometry::{geojson::Epsg, wkb};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::{Map, Value, json};

use super::{
    ForeignChange, ForeignEvent, ForeignFeature, ForeignRecord, Members, connect, scalar, toast,
};

/// Header of the insertion that stands for an update of a primary key.
const OLD_KEY: &str = "__debezium.oldkey";

/// Times that RFC 3339 can express, in milliseconds since 1970.
const YEARS_TO_9999_MS: std::ops::Range<i64> = 0..253_402_300_800_000;

/// Length up to which a number keeps all its digits as a float.
const EXACT_DIGITS: usize = 15;

/// Returns the members of the event in a record with a schema.
fn payload<'a>(members: &Members<'a>) -> Option<Members<'a>> {
    let payload = members.raw("payload").filter(|_| members.has("schema"))?;
    Members::of(payload.as_bytes())
}

/// Returns the name of the table of an event.
#[cfg(feature = "kafka")]
pub(super) fn table(members: &Members<'_>) -> Option<String> {
    let source = payload(members)
        .as_ref()
        .unwrap_or(members)
        .object("source");
    scalar(source?.get("table")?)
}

fn is_event(event: &Members<'_>) -> bool {
    event.has("op") && (event.has("before") || event.has("after"))
}

/// The parts of an event that are compared with other records of its topic.
#[cfg(feature = "kafka")]
#[derive(Debug, Default)]
pub(crate) struct RowOutline {
    pub(crate) is_deletion: bool,
    /// Database, schema and name of the table.
    pub(crate) table: String,
    /// Columns that have a geometry, in an event without a schema.
    pub(crate) geometries: Vec<String>,
    /// Columns that are null, in an update with neither a schema nor the old row.
    pub(crate) doubtful: Vec<String>,
}

/// Returns the outline of an event; `None` for another record.
#[cfg(feature = "kafka")]
pub(super) fn outline(members: &Members<'_>) -> Option<RowOutline> {
    let inner = payload(members);
    let event = Some(inner.as_ref().unwrap_or(members)).filter(|event| is_event(event))?;
    let operation = event.text("op")?;
    let mut outline = RowOutline {
        is_deletion: operation == "d",
        table: qualified_table(&event.object("source").unwrap_or_default()),
        ..RowOutline::default()
    };
    let is_partial = operation == "u" && event.raw("before").is_none();
    let row = event
        .raw("after")
        .filter(|_| members.raw("schema").is_none());
    let row = row.and_then(|row| Members::of(row.as_bytes()));
    for (name, value) in row.into_iter().flat_map(|row| row.0) {
        let value = value.get();
        if is_partial && value == "null" {
            outline.doubtful.push(name.into());
        } else if value.starts_with('{')
            && Members::of(value.as_bytes())
                .is_some_and(|value| value.has("wkb") && !value.has("x"))
        {
            outline.geometries.push(name.into());
        }
    }
    Some(outline)
}

/// Returns the database, the schema and the name of the table in the `source` of an event.
fn qualified_table(source: &Map<String, Value>) -> String {
    let names = ["db", "schema", "table"].map(|name| source.get(name).and_then(scalar));
    names.into_iter().flatten().collect::<Vec<_>>().join(".")
}

/// Converts an event. Returns `None` for another record.
pub(super) fn convert(
    members: &Members<'_>,
    record: &ForeignRecord<'_>,
) -> Result<Option<ForeignEvent>, String> {
    let inner = payload(members);
    let event = inner.as_ref().unwrap_or(members);
    if !is_event(event) {
        return Ok(None);
    }
    let before = event.object("before");
    let after = event.object("after");
    let id = || id_of(record.key, after.as_ref().or(before.as_ref()));
    let change = match (event.text("op").as_deref(), &after) {
        (Some("d"), _) => ForeignChange::Deleted(id()?),
        (Some(operation @ ("c" | "u" | "r")), Some(after)) => {
            let row = event.raw("after").unwrap_or_default();
            let schema = members.raw("schema").map(serde_json::from_str);
            let schema = schema.and_then(Result::ok).unwrap_or_default();
            let schema = field(&schema, "after");
            let may_be_partial = match operation {
                "u" => before
                    .as_ref()
                    .is_none_or(|before| before.len() < after.len()),
                _ => record.headers.iter().any(|(name, _)| name == OLD_KEY),
            };
            // A snapshot reads the table, and not the log.
            if operation != "r" {
                check_columns(after, schema, may_be_partial)?;
            }
            if operation == "u" && before.is_none() && !has_geometry(after) {
                return Err(toast::lacking_column("with the geometry"));
            }
            ForeignChange::Feature(feature(&id()?, row, schema)?)
        }
        (Some("m"), _) => ForeignChange::Nothing,
        (Some("t"), _) => {
            let problem = "the table was truncated, and the event does not name its rows; hint: delete their features by id";
            return Err(Setting::Delete.after(problem));
        }
        (op, _) => return Err(format!("unknown operation {op:?} of Debezium")),
    };
    let source = event.object("source").unwrap_or_default();
    let number = |name: &str| source.get(name).and_then(Value::as_i64);
    let time = number("ts_ms").or_else(|| event.text("ts_ms")?.parse().ok());
    let time = time.filter(|time| YEARS_TO_9999_MS.contains(time));
    let place = qualified_table(&source);
    let transaction = source.get("txId").and_then(scalar).unwrap_or_default();
    Ok(Some(ForeignEvent {
        change,
        id: number("lsn").map(|lsn| format!("{place} {transaction} {lsn}")),
        // The position in the log increases with each change. The time does not, because all
        // changes of a transaction can have the same time.
        //
        // The rows of a snapshot have the position of the snapshot. A change that commits after it
        // can have a lower one, so only their order in the partition counts.
        version: number("lsn").filter(|_| event.text("op").as_deref() != Some("r")),
        occurred_at: time.map(Timestamp::from_millis),
    }))
}

fn has_geometry(row: &Map<String, Value>) -> bool {
    row.values().any(|value| value.get("wkb").is_some())
}

/// Returns an error if a row has a placeholder. If the row `may_be_partial`, null counts as one in types that have no other.
fn check_columns(
    row: &Map<String, Value>,
    schema: &Value,
    may_be_partial: bool,
) -> Result<(), String> {
    let fields = fields(schema);
    for (name, value) in row {
        let schema = fields.get(&**name).copied().unwrap_or(&Value::Null);
        let is_doubtful = may_be_partial && value.is_null() && toast::lacks_placeholder(schema);
        if is_doubtful || toast::is_placeholder(value, schema) {
            return Err(toast::lacking_column(name));
        }
    }
    // Without a schema, any null can be the geometry.
    if may_be_partial && fields.is_empty() && !has_geometry(row) && row.values().any(Value::is_null)
    {
        return Err(toast::lacking_column("with the geometry"));
    }
    Ok(())
}

/// Returns the id of a feature: the values of the key's columns, joined by `:`.
fn id_of(key: Option<&[u8]>, row: Option<&Map<String, Value>>) -> Result<String, String> {
    let key = key.and_then(|key| serde_json::from_slice(key).ok());
    let columns = match key {
        Some(Value::Object(mut key)) => match key.remove("payload") {
            Some(Value::Object(columns)) if key.contains_key("schema") => Some(columns),
            Some(other) => scalar(&other).map(|id| Map::from_iter([("id".into(), id.into())])),
            None => Some(key),
        },
        _ => None,
    };
    let columns = columns.filter(|columns| !columns.is_empty());
    match columns {
        Some(columns) => {
            let parts = columns.iter().map(|(name, value)| {
                key_part(value).ok_or_else(|| {
                    format!("column {name} of the key has no simple value; hint: choose other columns with message.key.columns")
                })
            });
            Ok(parts.collect::<Result<Vec<_>, _>>()?.join(":"))
        }
        None => row
            .and_then(|row| row.get("id").and_then(key_part))
            .ok_or_else(|| "the row has no key; hint: add a primary key to the table".to_owned()),
    }
}

/// Returns the value of a key column as text.
fn key_part(value: &Value) -> Option<String> {
    match value {
        Value::Bool(value) => Some(value.to_string()),
        _ => scalar(value).or_else(|| {
            let text = connect::scaled_decimal(value)?;
            let number = serde_json::from_str::<Value>(&text).ok();
            let is_exact = |number: &Value| !number.is_f64() || text.len() <= EXACT_DIGITS + 1;
            number
                .filter(is_exact)
                .as_ref()
                .and_then(scalar)
                .or(Some(text))
        }),
    }
}

/// Columns of a row, in the order of the table.
struct Columns(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Columns {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ColumnsVisitor;
        impl<'de> Visitor<'de> for ColumnsVisitor {
            type Value = Columns;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a row")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut row: A) -> Result<Columns, A::Error> {
                let mut columns = Vec::new();
                while let Some(column) = row.next_entry()? {
                    columns.push(column);
                }
                Ok(Columns(columns))
            }
        }
        deserializer.deserialize_map(ColumnsVisitor)
    }
}

/// Returns the schema of a member of a struct; null if it is unknown.
fn field<'a>(schema: &'a Value, name: &str) -> &'a Value {
    let mut fields = schema["fields"].as_array().into_iter().flatten();
    let found = fields.find(|field| field["field"] == name);
    found.unwrap_or(&Value::Null)
}

/// Returns the schemas of the members of a struct, by name.
fn fields(schema: &Value) -> BTreeMap<&str, &Value> {
    let fields = schema["fields"].as_array().into_iter().flatten();
    fields
        .filter_map(|it| Some((it["field"].as_str()?, it)))
        .collect()
}

/// Converts a row in JSON to a feature. `schema` describes the row, or is null.
fn feature(id: &str, row: &str, schema: &Value) -> Result<ForeignFeature, String> {
    let Columns(row) = serde_json::from_str(row).map_err(|error| error.to_string())?;
    let mut geometry = None;
    let mut crs = None;
    let mut properties = BTreeMap::new();
    let fields = fields(schema);
    for (name, value) in row {
        let kind = fields.get(&*name).and_then(|field| field["name"].as_str());
        let is_spatial = kind.is_some_and(|it| it.starts_with("io.debezium.data.geometry."));
        let null = || (is_spatial && value.is_null()).then(|| Ok(("null".to_owned(), None)));
        match shape(&value).or_else(null) {
            Some(found) if geometry.is_none() => {
                let (text, epsg) = found.map_err(|why| format!("column {name}: {why}"))?;
                (geometry, crs) = (Some(text), epsg);
            }
            _ => {
                let text = connect::decoded(&value, fields.get(&*name).unwrap_or(&&Value::Null));
                properties.insert(name, text);
            }
        }
    }
    let geometry = geometry.unwrap_or_else(|| "null".into());
    let json_id = json!(id);
    let member = |(name, value): (&String, &String)| format!("{}:{value}", json!(name));
    let properties = properties.iter().map(member).collect::<Vec<_>>().join(",");
    let body = format!(
        r#"{{"type":"Feature","id":{json_id},"geometry":{geometry},"properties":{{{properties}}}}}"#
    );
    Ok(ForeignFeature {
        crs,
        id: Some(id.to_owned()),
        ..ForeignFeature::from(bytes::Bytes::from(body))
    })
}

/// Converts a column of the type `io.debezium.data.geometry.Geometry`. Returns `None` for another
/// column.
fn shape(value: &Value) -> Option<Result<(String, Option<Epsg>), String>> {
    let value = value.as_object()?;
    let encoded = value.get("wkb")?.as_str()?;
    let srid = value.get("srid").and_then(Value::as_u64).unwrap_or(0);
    let converted = || {
        let bytes = BASE64_STANDARD.decode(encoded);
        let bytes = bytes.map_err(|error| format!("cannot decode the geometry: {error}"))?;
        let converted = wkb::to_geojson(&bytes)?;
        let named = wkb::epsg_of_srid(u32::try_from(srid).unwrap_or(u32::MAX))?;
        Ok((converted.geojson, converted.crs.or(named)))
    };
    Some(converted())
}
