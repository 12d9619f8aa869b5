//! What an ArcGIS service says about a layer: its fields, their types and domains, and its reference system.

use geoclaim_common::Timestamp;
use rusqlite::types::Value as SqlValue;
use serde::Deserialize;
use serde_json::Value;

/// Description of a layer or a table. Servers leave out any member, or write null for it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct EsriLayer {
    pub(super) name: Option<String>,
    pub(super) description: Option<String>,
    pub(super) copyright_text: Option<String>,
    pub(super) geometry_type: Option<String>,
    pub(super) has_z: Option<bool>,
    pub(super) has_m: Option<bool>,
    pub(super) max_record_count: Option<i64>,
    pub(super) dates_in_unknown_timezone: Option<bool>,
    object_id_field: Option<String>,
    global_id_field: Option<String>,
    fields: Option<Vec<EsriField>>,
    extent: Value,
    editing_info: Value,
}

/// A column of a layer.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(super) struct EsriField {
    pub(super) name: String,
    #[serde(rename = "type")]
    kind: String,
    pub(super) alias: Option<String>,
    length: Option<i64>,
    #[serde(default)]
    pub(super) domain: Value,
}

/// A reference system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EsriSystem {
    Epsg(i32),
    Esri(i32),
    Wkt(String),
}

impl EsriSystem {
    /// Reads a member `spatialReference`.
    pub(super) fn of(value: &Value) -> Option<Self> {
        let code = |name| {
            i32::try_from(value[name].as_i64()?)
                .ok()
                .filter(|it| *it > 0)
        };
        match code("latestWkid").or(code("wkid")) {
            Some(102_100 | 102_113 | 900_913) => Some(Self::Epsg(3_857)),
            Some(code @ ..32_768) => Some(Self::Epsg(code)),
            Some(code) => Some(Self::Esri(code)),
            None => {
                let wkt = value["wkt"].as_str().or(value["wkt2"].as_str());
                wkt.map(|it| Self::Wkt(it.to_owned()))
            }
        }
    }
}

impl EsriLayer {
    pub(super) fn fields(&self) -> &[EsriField] {
        self.fields.as_deref().unwrap_or_default()
    }

    /// Returns the field that the layer names, or else the first one of a type. A MapServer names none.
    fn field(&self, name: Option<&str>, kind: &str) -> Option<&EsriField> {
        let is_named =
            |it: &&EsriField| name.is_some_and(|name| it.name.eq_ignore_ascii_case(name));
        let named = self.fields().iter().find(is_named);
        named.or_else(|| self.fields().iter().find(|it| it.kind() == kind))
    }

    pub(super) fn object_id(&self) -> Option<&str> {
        let field = self.field(self.object_id_field.as_deref(), "OID");
        field.map(|it| &*it.name)
    }

    pub(super) fn global_id(&self) -> Option<&str> {
        let field = self.field(self.global_id_field.as_deref(), "GlobalID");
        field.map(|it| &*it.name)
    }

    pub(super) fn system(&self) -> Option<EsriSystem> {
        EsriSystem::of(&self.extent["spatialReference"])
    }

    /// Returns whether a later description shows no edit.
    pub(super) fn is_unedited(&self, later: &Self) -> bool {
        let has_date = |name| self.editing_info[name] == later.editing_info[name];
        self.fields == later.fields && has_date("lastEditDate") && has_date("dataLastEditDate")
    }
}

impl EsriField {
    /// Returns its type without the start that all types share.
    pub(super) fn kind(&self) -> &str {
        self.kind.trim_start_matches("esriFieldType")
    }

    /// Returns its type in a GeoPackage; `None` if a query does not give its values.
    pub(super) fn declared_type(&self) -> Option<String> {
        let name = match (self.kind(), self.length) {
            ("Geometry" | "Blob" | "Raster", _) => return None,
            ("SmallInteger", _) => "SMALLINT",
            ("Integer", _) => "MEDIUMINT",
            ("BigInteger" | "OID", _) => "INTEGER",
            ("Single", _) => "FLOAT",
            ("Double", _) => "DOUBLE",
            ("Date" | "TimestampOffset", _) => "DATETIME",
            ("DateOnly", _) => "DATE",
            // A larger length stands for no limit.
            ("String", Some(length @ 1..=1_000_000)) => return Some(format!("TEXT({length})")),
            _ => "TEXT",
        };
        Some(name.to_owned())
    }

    /// Converts a value for a GeoPackage. One that does not fit the type stays as it is, for the reader to refuse.
    pub(super) fn stored(&self, value: &Value, is_utc: bool) -> SqlValue {
        let number = match value {
            Value::Null => return SqlValue::Null,
            Value::String(text) => return SqlValue::Text(text.clone()),
            Value::Number(number) => number,
            other => return SqlValue::Text(other.to_string()),
        };
        match (self.kind(), number.as_i64(), number.as_f64()) {
            ("Date" | "TimestampOffset", Some(millis), _) => {
                let text = time_of(millis);
                let zone = if is_utc { "Z" } else { "" };
                SqlValue::Text(format!("{}{zone}", text.trim_end_matches('Z')))
            }
            ("DateOnly", Some(millis), _) => {
                let text = time_of(millis);
                SqlValue::Text(text.split('T').next().unwrap_or_default().to_owned())
            }
            ("Single", _, Some(real)) => SqlValue::Real(f64::from(real as f32)),
            (_, Some(whole), _) => SqlValue::Integer(whole),
            ("SmallInteger" | "Integer" | "BigInteger" | "Double", _, Some(real)) => {
                SqlValue::Real(real)
            }
            _ => SqlValue::Text(number.to_string()),
        }
    }
}

/// Returns a time as RFC 3339 has it, or the number if it is beyond the year 9999.
fn time_of(millis: i64) -> String {
    const YEARS_1_TO_9999: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;
    if !YEARS_1_TO_9999.contains(&millis) {
        return millis.to_string();
    }
    Timestamp::from_millis(millis).to_rfc3339_with_millis()
}
