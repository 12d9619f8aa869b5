//! Change events of Debezium, from tables with geometries.
//!
//! A row becomes a GeoJSON feature: the named columns or the first geometry column are its geometry, and
//! all others are its properties. The key of the row is the id of the feature.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use geoclaim_common::{Message, Setting, Timestamp};
use geoclaim_geometry::{
    geojson::Epsg,
    wkb::{self, GeodesicEdges},
};
use geoclaim_sources::{
    read::{InputNotes, NoteKind},
    source::wkb_of_cells,
};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::{Map, Value, json};

use super::{
    ForeignChange, ForeignEvent, ForeignFeature, ForeignRecord, Members, connect, key::id_in_key,
    scalar, toast,
};

/// Header of the insertion that stands for an update of a primary key.
const OLD_KEY: &str = "__debezium.oldkey";

/// Times that RFC 3339 can express, in milliseconds since 1970.
const YEARS_TO_9999_MS: std::ops::Range<i64> = 0..253_402_300_800_000;

/// Length up to which a number keeps all its digits as a float.
const EXACT_DIGITS: usize = 15;

/// Returns the members of the event in a record with a schema.
fn payload<'a>(members: &Members<'a>) -> Option<Members<'a>> {
    Members::of(members.payload()?.as_bytes())
}

fn is_event(event: &Members<'_>) -> bool {
    event.has("op") && (event.has("before") || event.has("after"))
}

/// The parts of an event that are compared with other records of its topic.
#[cfg(feature = "kafka")]
#[derive(Debug, Default)]
pub(crate) struct RowOutline {
    /// The member `op`.
    pub(crate) operation: String,
    /// Database, schema and name of the table.
    pub(crate) table: String,
    /// Name of the table alone.
    pub(crate) name: Option<String>,
    /// All columns of the new row.
    pub(crate) columns: Vec<String>,
    /// The first of them that the schema, or the old or the new value, shows to be a geometry column.
    pub(crate) first_geometry: Option<String>,
    /// Columns that have a geometry of PostGIS.
    pub(crate) geometries: Vec<String>,
    /// Columns that are null, in an update with neither a schema nor the old row.
    pub(crate) doubtful: Vec<String>,
}

/// Returns the outline of an event; `None` for another record.
#[cfg(feature = "kafka")]
pub(super) fn outline(members: &Members<'_>) -> Option<RowOutline> {
    let inner = payload(members);
    let event = inner.as_ref().unwrap_or(members);
    if !is_event(event) {
        return None;
    }

    let source = event.object("source").unwrap_or_default();
    let mut outline = RowOutline {
        operation: event.text("op")?,
        table: qualified_table(&source),
        name: source.get("table").and_then(scalar),
        ..RowOutline::default()
    };
    let Some(Ok(Columns(row))) = event.raw("after").map(serde_json::from_str) else {
        return Some(outline);
    };

    let schema = schema_of(members);
    let fields = fields(&schema);
    let before = event.object("before").unwrap_or_default();
    let is_partial = outline.operation == "u" && before.is_empty() && schema.is_null();
    for (name, value) in row {
        // A value with WKB and `x` is PostgreSQL's own type `point`, and no geometry of PostGIS.
        if is_partial && value.is_null() {
            outline.doubtful.push(name.clone());
        } else if is_geometry(&value) && value["x"].is_null() {
            outline.geometries.push(name.clone());
        }
        if is_geometry(&value)
            || before.get(&name).is_some_and(is_geometry)
            || spatial_type(&fields, &name).is_some()
        {
            outline.first_geometry.get_or_insert_with(|| name.clone());
        }
        outline.columns.push(name);
    }
    Some(outline)
}

/// Returns the schema of the new row of an event; null if it has none.
fn schema_of(members: &Members<'_>) -> Value {
    let schema = members.object("schema").into();
    fields(&schema).remove("after").cloned().unwrap_or_default()
}

/// Returns `Geometry`, `Geography` or `Point` for a column with such a schema.
fn spatial_type<'a>(fields: &BTreeMap<&str, &'a Value>, column: &str) -> Option<&'a str> {
    let schema = *fields.get(column)?;
    schema["name"]
        .as_str()?
        .strip_prefix("io.debezium.data.geometry.")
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
    columns: &[String],
    notes: &InputNotes,
) -> Result<Option<ForeignEvent>, Message> {
    let inner = payload(members);
    let event = inner.as_ref().unwrap_or(members);
    if !is_event(event) {
        if is_flattened(event) {
            return Err(message!(
                "cannot publish the row: it has no \"op\" and \"after\"; hint: remove the transform ExtractNewRecordState from the connector"
            ));
        }
        return Ok(None);
    }

    let before = event.object("before");
    let after = event.object("after");
    let id = || {
        id_of(
            record.key,
            after.as_ref().or(before.as_ref()),
            &schema_of(members),
        )
    };
    let operation = event.text("op");
    // The operations are delete, create, update, snapshot read, message and truncate.
    let change = match (operation.as_deref(), &after) {
        (Some("d"), _) => ForeignChange::Deleted(id()?),
        (Some(operation @ ("c" | "u" | "r")), Some(after)) => {
            let row = event.raw("after").unwrap_or_default();
            let schema = &schema_of(members);
            // An update can lack large unchanged values (TOAST), unless the whole old row comes
            // with it. A changed primary key arrives as an insertion with a header, and can lack
            // them too.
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

            // Without a schema, any null can stand for an unchanged geometry.
            let doubts_nulls = may_be_partial && schema.is_null();
            match columns {
                [] if !has_geometry(after)
                    && (operation == "u" && before.is_none()
                        || doubts_nulls && after.values().any(Value::is_null)) =>
                {
                    return Err(toast::lacking_column("with the geometry"));
                }
                [name] if doubts_nulls && after.get(name) == Some(&Value::Null) => {
                    return Err(toast::lacking_column(name));
                }
                _ => {}
            }

            ForeignChange::Feature(feature(&id()?, row, schema, columns, notes)?)
        }
        (Some("c" | "u" | "r"), None) => {
            return Err("cannot publish the event: the row is no JSON object; events of MongoDB are not read".into());
        }
        (Some("m"), _) => ForeignChange::Nothing,
        (Some("t"), _) => {
            let problem = message!(
                "the table was truncated, and the event does not name its rows; hint: delete their features by id"
            );
            return Err(Setting::Delete.after(problem));
        }
        (other, _) => {
            let name = other.unwrap_or_default();
            return Err(message!("unknown operation {name:?} of Debezium"));
        }
    };

    let source = event.object("source").unwrap_or_default();
    let lsn = source.get("lsn").and_then(Value::as_i64);
    let time = source
        .get("ts_ms")
        .and_then(Value::as_i64)
        .or_else(|| event.text("ts_ms")?.parse().ok())
        .filter(|time| YEARS_TO_9999_MS.contains(time));
    let table = qualified_table(&source);
    let transaction = source.get("txId").and_then(scalar).unwrap_or_default();
    Ok(Some(ForeignEvent {
        change,
        id: lsn.map(|lsn| format!("{table} {transaction} {lsn}")),
        // The position in the log increases with each change. The time does not, because all
        // changes of a transaction can have the same time.
        //
        // The rows of a snapshot have the position of the snapshot. A change that commits after it
        // can have a lower one, so only their order in the partition counts.
        version: if operation.as_deref() == Some("r") {
            None
        } else {
            lsn
        },
        occurred_at: time.map(Timestamp::from_millis),
    }))
}

/// Returns whether a record is a row with a geometry, without its change event.
fn is_flattened(record: &Members<'_>) -> bool {
    // A table can have a column "type".
    let is_geojson = record
        .text("type")
        .is_some_and(|kind| kind.starts_with("Feature"));
    let mut objects = record
        .0
        .values()
        .filter_map(|value| Members::of(value.get().as_bytes()));
    !is_geojson && objects.any(|object| object.has("wkb"))
}

fn is_geometry(value: &Value) -> bool {
    value["wkb"].is_string()
}

fn has_geometry(row: &Map<String, Value>) -> bool {
    row.values().any(is_geometry)
}

/// Returns an error if a row has a placeholder. If the row `may_be_partial`, null counts as one in types that have no other.
fn check_columns(
    row: &Map<String, Value>,
    schema: &Value,
    may_be_partial: bool,
) -> Result<(), Message> {
    let fields = fields(schema);
    for (name, value) in row {
        let schema = fields.get(&**name).copied().unwrap_or(&Value::Null);
        let is_doubtful = may_be_partial && value.is_null() && toast::lacks_placeholder(schema);
        if is_doubtful || toast::is_placeholder(value, schema) {
            return Err(toast::lacking_column(name));
        }
    }
    Ok(())
}

/// Returns the id of a feature: the values of the key's columns, joined by `:`. A record without a
/// key uses the column `id` of its row. `schema` describes the row, or is null.
fn id_of(
    key: Option<&[u8]>,
    row: Option<&Map<String, Value>>,
    schema: &Value,
) -> Result<String, Message> {
    let fields = fields(schema);
    let part_of = |name: &str, value| key_part(value, fields.get(name).unwrap_or(&&Value::Null));
    let own_id = row.and_then(|row| part_of("id", row.get("id")?));
    let key = key.filter(|key| !key.is_empty()).unwrap_or(b"null");
    let columns = match serde_json::from_slice(key) {
        // With schemas enabled, Kafka Connect wraps the key in `schema` and `payload`.
        Ok(Value::Object(mut key)) => match key.remove("payload") {
            Some(Value::Object(columns)) if key.contains_key("schema") => Some(columns),
            Some(other) => {
                scalar(&other).map(|id| [("id".into(), id.into())].into_iter().collect())
            }
            None => Some(key),
        },
        Ok(Value::Null) => None,
        // Any other column `id` can be the same in several rows.
        _ => return own_id.filter(|id| is_key_of(id, key)).ok_or_else(|| {
            message!("cannot publish the row: its key is no JSON object; hint: set key.converter=org.apache.kafka.connect.json.JsonConverter in the connector")
        }),
    };

    match columns.filter(|columns| !columns.is_empty()) {
        Some(columns) => {
            let parts = columns.iter().map(|(name, value)| {
                part_of(name, value).ok_or_else(|| {
                    message!("column {name} of the key has no simple value; hint: choose other columns with message.key.columns")
                })
            });
            Ok(parts.collect::<Result<Vec<_>, _>>()?.join(":"))
        }
        None => own_id
            .ok_or_else(|| message!("the row has no key; hint: add a primary key to the table")),
    }
}

/// Returns whether a key that is no JSON object has only the column `id`, whose value is `id`.
fn is_key_of(id: &str, key: &[u8]) -> bool {
    let text = id_in_key(Some(key), None).unwrap_or_default();
    // The `StringConverter` spells some types unlike JSON, and puts a comma before each further column.
    let value = text
        .strip_prefix("Struct{id=")
        .and_then(|rest| rest.strip_suffix('}'));
    text == id || value.is_some_and(|value| value == id || !value.contains(','))
}

/// Returns the value of a key column as text.
fn key_part(value: &Value, schema: &Value) -> Option<String> {
    if let Value::Bool(value) = value {
        return Some(value.to_string());
    }
    let text = connect::decoded(value, schema);
    let is_decimal = !value.is_number()
        && text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    if !is_decimal {
        // A date or a time stays the connector's number, under which topics have these features.
        return scalar(value);
    }

    // A decimal is spelled as any other number, unless a float would lose some of its digits.
    match serde_json::from_str::<Value>(&text) {
        Ok(number) if !number.is_f64() || text.len() <= EXACT_DIGITS + 1 => {
            scalar(&number).or(Some(text))
        }
        _ => Some(text),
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

/// Returns the schemas of the members of a struct, by name.
fn fields(schema: &Value) -> BTreeMap<&str, &Value> {
    schema["fields"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|field| Some((field["field"].as_str()?, field)))
        .collect()
}

/// Converts a row in JSON to a feature. `schema` describes the row, or is null.
fn feature(
    id: &str,
    row: &str,
    schema: &Value,
    columns: &[String],
    notes: &InputNotes,
) -> Result<ForeignFeature, Message> {
    let Columns(mut row) = serde_json::from_str(row).map_err(|error| message!("{error}"))?;
    let fields = fields(schema);
    let json_of = |name: &str, value: &Value| {
        connect::decoded(value, fields.get(name).unwrap_or(&&Value::Null))
    };

    let mut spatial = Vec::new();
    for name in columns {
        let Some(index) = row.iter().position(|(own, _)| own == name) else {
            return Err(Setting::GeometryColumns.after(message!(
                "cannot publish the row: the event has no column {name:?}; hint: if that column is generated, make it an ordinary one, and update the row again; hint: if the name is wrong, correct it, and repeat with a new group"
            )));
        };
        spatial.push(row.remove(index));
    }
    if columns.is_empty() {
        let first = row.iter().position(|(name, value)| {
            is_geometry(value) || value.is_null() && spatial_type(&fields, name).is_some()
        });
        spatial.extend(first.map(|index| row.remove(index)));
    }

    let shape = match &spatial[..] {
        [] => {
            let note = "a change event has no geometry of PostGIS; if its columns have GeoJSON, WKT, or a longitude and a latitude, name them";
            notes.add(NoteKind::Choice, Setting::GeometryColumns.after(note));
            Ok(None)
        }
        [(name, value)] if is_geometry(value) => {
            typed_shape(value, spatial_type(&fields, name), notes).map(Some)
        }
        _ => written_shape(
            spatial.iter().map(|(name, value)| json_of(name, value)),
            notes,
        ),
    };
    let shape = shape.map_err(|why| {
        let names: Vec<_> = spatial.iter().map(|(name, _)| &**name).collect();
        message!("column {}: {why}", names.join(" and "))
    })?;

    let (geometry, crs) = shape.unwrap_or_else(|| ("null".into(), None));
    let properties: BTreeMap<_, _> = row
        .iter()
        .map(|(name, value)| (name, json_of(name, value)))
        .collect();
    let json_id = json!(id);
    let properties = properties
        .iter()
        .map(|(name, value)| format!("{}:{value}", json!(name)))
        .collect::<Vec<_>>()
        .join(",");
    let body = format!(
        r#"{{"type":"Feature","id":{json_id},"geometry":{geometry},"properties":{{{properties}}}}}"#
    );
    Ok(ForeignFeature {
        crs,
        id: Some(id.to_owned()),
        ..ForeignFeature::from(bytes::Bytes::from(body))
    })
}

/// GeoJSON of a geometry, and its reference system unless that is WGS 84.
type ColumnGeometry = (String, Option<Epsg>);

/// Converts the JSON of one or two columns, as the reader of a CSV file does. Returns `None` for null.
fn written_shape(
    values: impl Iterator<Item = String>,
    notes: &InputNotes,
) -> Result<Option<ColumnGeometry>, Message> {
    // A column of text, or of `jsonb` without a schema, arrives as a string.
    let texts: Vec<String> = values
        .map(|json| serde_json::from_str(&json).unwrap_or(json))
        .collect();
    let cells: Vec<_> = texts.iter().map(String::as_str).collect();
    wkb_of_cells(&cells)?
        .map(|bytes| shape_of_wkb(&bytes, None, notes))
        .transpose()
}

/// Converts a geometry with this [`spatial_type`], as the reader of a table does.
fn typed_shape(
    value: &Value,
    kind: Option<&str>,
    notes: &InputNotes,
) -> Result<ColumnGeometry, Message> {
    let encoded = value["wkb"].as_str().unwrap_or_default();
    let bytes = BASE64_STANDARD
        .decode(encoded)
        .map_err(|error| message!("cannot decode the geometry: {error}"))?;
    let edges = if kind == Some("Geography") {
        GeodesicEdges::named("spherical")
    } else {
        None
    };
    let (geojson, crs) = shape_of_wkb(&bytes, edges.as_ref(), notes)?;

    let srid = value["srid"].as_u64().unwrap_or(0);
    let srid_crs = wkb::epsg_of_srid(u32::try_from(srid).unwrap_or(u32::MAX))?;
    Ok((geojson, crs.or(srid_crs)))
}

fn shape_of_wkb(
    bytes: &[u8],
    edges: Option<&GeodesicEdges>,
    notes: &InputNotes,
) -> Result<ColumnGeometry, Message> {
    let converted = wkb::to_straight_geojson(bytes, edges, wkb::to_geojson)?;
    for (has_happened, note) in [
        (converted.has_curves, NoteKind::Curves),
        (converted.has_measures, NoteKind::Measures),
        (converted.lacks_height, NoteKind::MissingOrdinate),
    ] {
        if has_happened {
            notes.add(note, "a change event");
        }
    }
    Ok((converted.geojson, converted.crs))
}
