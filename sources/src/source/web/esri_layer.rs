//! What an ArcGIS service says about a layer: its fields, their types and domains, and its reference system.

use geoclaim_geometry::system::epsg_of_esri;
use serde::Deserialize;
use serde_json::Value;

use super::esri_json::integer;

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
    pub(super) dates_in_unknown_timezone: Option<bool>,
    object_id_field: Option<String>,
    global_id_field: Option<String>,
    fields: Option<Vec<EsriField>>,
    extent: Value,
    editing_info: Value,
    max_record_count: Value,
    capabilities: Value,
    /// Both list subtypes, each with its domains.
    types: Value,
    subtypes: Value,
}

/// A column of a layer.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(super) struct EsriField {
    pub(super) name: String,
    #[serde(default, rename = "type")]
    kind: Option<String>,
    pub(super) alias: Option<String>,
    #[serde(default)]
    length: Value,
    #[serde(default)]
    pub(super) domain: Value,
}

/// A reference system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EsriSystem {
    pub(super) code: Option<EsriCode>,
    pub(super) wkt: Option<String>,
    /// Its first code, which a server keeps in `wkid` when it learns a newer one.
    first_code: Option<u32>,
}

/// The code of a reference system, by its authority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EsriCode {
    Epsg(u32),
    Esri(u32),
}

impl EsriCode {
    /// Prefers the EPSG code of the same system.
    fn of(number: u32) -> Self {
        match number {
            102_113 | 900_913 => Self::Epsg(3_857),
            ..32_768 => Self::Epsg(number),
            _ => epsg_of_esri(number).map_or(Self::Esri(number), |code| Self::Epsg(code.into())),
        }
    }

    pub(super) const fn number(self) -> u32 {
        let (Self::Epsg(number) | Self::Esri(number)) = self;
        number
    }

    pub(super) const fn authority(self) -> &'static str {
        match self {
            Self::Epsg(_) => "EPSG",
            Self::Esri(_) => "ESRI",
        }
    }
}

impl EsriSystem {
    /// Reads a member `spatialReference`.
    pub(super) fn of(value: &Value) -> Option<Self> {
        let number = |name| {
            let number = i32::try_from(integer(&value[name])?).ok()?;
            (number > 0).then_some(number.unsigned_abs())
        };
        let wkt = value["wkt"].as_str().or(value["wkt2"].as_str());
        let system = Self {
            code: number("latestWkid").or(number("wkid")).map(EsriCode::of),
            wkt: wkt.map(str::to_owned),
            first_code: number("wkid"),
        };
        (system.code.is_some() || system.wkt.is_some()).then_some(system)
    }

    /// Returns whether both have the same code, or else the same definition.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.code == other.code && (self.code.is_some() || self.wkt == other.wkt)
    }

    /// Returns the codes that it has had before the server knew its latest one.
    pub(super) fn former_codes(&self) -> Vec<u32> {
        let both = |number| [number, EsriCode::of(number).number()];
        self.first_code.into_iter().flat_map(both).collect()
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

    /// Returns the maximum number of rows in an answer, if the layer names one.
    pub(super) fn record_limit(&self) -> Option<usize> {
        let limit = integer(&self.max_record_count)?.try_into().ok();
        limit.filter(|limit| *limit > 0)
    }

    /// Returns whether it lists its capabilities, and none of them allows queries.
    pub(super) fn forbids_queries(&self) -> bool {
        let listed = self.capabilities.as_str().unwrap_or_default();
        let listed = listed.trim().to_lowercase();
        !listed.is_empty() && !listed.contains("query") && !listed.contains("data")
    }

    /// Returns whether a subtype gives the values of a field another meaning than the field's own domain.
    pub(super) fn has_subtype_domain(&self, field: &EsriField) -> bool {
        let lists = [&self.types, &self.subtypes];
        let subtypes = lists.into_iter().filter_map(Value::as_array).flatten();
        let domains = subtypes.filter_map(|subtype| subtype["domains"].as_object());
        domains.flatten().any(|(name, domain)| {
            let differs =
                |member| !domain[member].is_null() && domain[member] != field.domain[member];
            name.eq_ignore_ascii_case(&field.name) && (differs("codedValues") || differs("range"))
        })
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
        let name = self.kind.as_deref().unwrap_or_default();
        name.trim_start_matches("esriFieldType")
    }

    /// Returns the maximum number of characters of a text. A very large length stands for no limit.
    pub(super) fn width(&self) -> Option<i64> {
        let length = integer(&self.length)?;
        (self.kind() == "String" && (1..=1_000_000).contains(&length)).then_some(length)
    }
}
