//! The CRS of a table. A release carries it from the source to the copy, whether or not geoclaim
//! can transform it.
#![warn(clippy::too_many_lines, clippy::match_bool)]

mod antimeridian;
mod conversion;
mod poles;
mod registry;
mod reprojection;
mod seam;
mod wkt;

use std::fmt;

use crate::{
    geojson::{BodyCrs, Epsg, crs_name},
    reproject::{self, Transform},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub use antimeridian::cut_at_antimeridian;
pub use conversion::Conversion;
pub use registry::epsg_of_esri;
pub use reprojection::Reprojected;
use wkt::WktNode;

/// Code of WGS 84.
pub const WGS_84: u16 = BodyCrs::Wgs84.epsg().0;

/// Stands for the code of a CRS that has none.
pub const NO_CODE: u16 = 0;

/// Code of WGS 84 with heights above its ellipsoid.
const WGS_84_3D: &str = "EPSG:4979";

/// First SRID for a CRS without a code. PostGIS leaves the following numbers to its users.
const FIRST_CUSTOM_SRID: u32 = 910_000;

/// Number of SRIDs from [`FIRST_CUSTOM_SRID`] on.
const CUSTOM_SRID_COUNT: u32 = 88_000;

/// A coordinate reference system (CRS). Releases and copies store it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReferenceSystem {
    /// EPSG code of x and y, or [`NO_CODE`].
    pub epsg: u16,
    /// `None` if the code alone identifies the CRS. Without either, the source has not named a CRS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    definition: Option<Box<SystemDefinition>>,
}

/// What a source has said about a CRS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct SystemDefinition {
    name: String,
    /// Code of the whole CRS, such as `ESRI:54009`.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    /// EPSG code of the heights of a compound CRS.
    #[serde(skip_serializing_if = "Option::is_none")]
    vertical: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wkt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    projjson: Option<String>,
}

impl SystemDefinition {
    /// Returns whether it does not tie the coordinates to the Earth.
    fn is_local(&self) -> bool {
        if let Some(wkt) = &self.wkt {
            return WktNode::parse(wkt).is_some_and(|root| root.is_local());
        }
        self.code.is_none()
            && self
                .projjson
                .as_ref()
                .is_none_or(|projjson| projjson.contains("EngineeringCRS"))
    }
}

/// Returns the EPSG code in a name.
fn code_in(name: &str) -> Option<u16> {
    let code = reproject::code(name).ok()?.map_or(WGS_84, |epsg| epsg.0);
    (code != NO_CODE).then_some(code)
}

/// Returns the EPSG code that a node of WKT states for itself.
fn stated_code(node: &WktNode<'_>) -> Option<u16> {
    code_in(&node.code()?)
}

/// Returns the first id of a CRS in PROJJSON, in the form `EPSG:2056`.
fn projjson_code(crs: &Value) -> Option<String> {
    let id = crs.get("id").or_else(|| crs["ids"].get(0))?;
    crs_name(json!({"id": id}).to_string().as_bytes())
}

/// Returns whether two definitions in WKT have the same datum, coordinates and vertical CRS.
/// Returns `None` if one of them cannot be read.
fn is_same_wkt(one: &str, other: &str) -> Option<bool> {
    let one = WktNode::parse(one)?;
    let other = WktNode::parse(other)?;
    let one_horizontal = one.horizontal()?.horizontal_crs()?;
    let other_horizontal = other.horizontal()?.horizontal_crs()?;
    Some(
        one_horizontal.datum == other_horizontal.datum
            && one_horizontal.has_coordinates_of(&other_horizontal)
            && one.vertical_name() == other.vertical_name(),
    )
}

/// Returns whether a code needs no definition.
fn is_registered(code: u16) -> bool {
    code == WGS_84
        || reproject::description(Epsg(code)).0.is_some()
        || registry::find(code).is_some()
}

impl ReferenceSystem {
    /// Returns the CRS with an EPSG code; for [`NO_CODE`], an unknown one.
    pub const fn of_code(epsg: u16) -> Self {
        Self {
            epsg,
            definition: None,
        }
    }

    /// Returns the CRS of a body.
    pub const fn of_body(crs: BodyCrs) -> Self {
        Self::of_code(crs.epsg().0)
    }

    /// Returns the CRS of a plane whose place is unknown. Its coordinates are no degrees.
    pub fn cartesian() -> Self {
        let name = "an undefined Cartesian system".to_owned();
        Self::defined(
            None,
            SystemDefinition {
                name,
                ..SystemDefinition::default()
            },
        )
    }

    /// Reads a code such as `EPSG:2056`, a name of the registry, WKT or PROJJSON.
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        if let Ok(projjson @ Value::Object(_)) = serde_json::from_str(text) {
            return Self::of_projjson(&projjson);
        }
        if let Some(root) = WktNode::parse(text) {
            return Self::of_wkt(&root, text);
        }

        let epsg = code_in(text);
        if let Some(epsg) = epsg
            && text != WGS_84_3D
        {
            return Self::of_code(epsg);
        }
        let definition = SystemDefinition {
            name: text.to_owned(),
            code: text.contains(':').then(|| text.to_owned()),
            ..SystemDefinition::default()
        };
        Self::defined(epsg, definition)
    }

    /// Returns the CRS that a database describes by its authority, its code there, and its WKT.
    pub fn of_record(authority: &str, number: i64, wkt: &str) -> Self {
        let code = format!("{}:{number}", authority.to_ascii_uppercase());
        let has_authority = code.starts_with("EPSG:") || code.starts_with("ESRI:");
        let Some(root) = WktNode::parse(wkt) else {
            return if has_authority {
                Self::parse(&code)
            } else {
                Self::of_code(NO_CODE)
            };
        };

        // Web Mercator has had the code 900913 under many authorities.
        if !has_authority && number != 900_913 {
            return Self::of_wkt(&root, wkt);
        }

        let definition = SystemDefinition {
            name: root.name().to_owned(),
            code: Some(code.clone()),
            wkt: Some(wkt.to_owned()),
            ..SystemDefinition::default()
        };
        Self::defined(code_in(&code), definition)
    }

    /// Leaves out a definition that only repeats the registry.
    fn defined(epsg: Option<u16>, definition: SystemDefinition) -> Self {
        let registered = definition
            .code
            .as_deref()
            .filter(|code| *code != WGS_84_3D)
            .and_then(code_in)
            .filter(|code| is_registered(*code));
        match registered {
            Some(code) => Self::of_code(code),
            None => Self {
                epsg: epsg.unwrap_or(NO_CODE),
                definition: Some(Box::new(definition)),
            },
        }
    }

    fn of_wkt(root: &WktNode<'_>, text: &str) -> Self {
        // GDAL writes this for a layer without a CRS.
        if root.is_local() && root.name() == "Undefined SRS" {
            return Self::of_code(NO_CODE);
        }

        let horizontal = root.horizontal();
        let horizontal_crs = horizontal.and_then(WktNode::horizontal_crs);
        let mut stated_epsg = horizontal.and_then(stated_code);
        let mut code = root.crs().code();
        // Programs leave the code in a definition that a user has edited.
        if let (Some(epsg), Some(crs)) = (stated_epsg, &horizontal_crs)
            && registry::contradicts(epsg, crs)
        {
            stated_epsg = None;
            code = None;
        }

        let recognised = match stated_epsg {
            Some(_) => None,
            None => horizontal_crs.as_ref().and_then(registry::recognise),
        };
        let epsg = stated_epsg.or(recognised.map(|entry| entry.code));
        let has_registered_name = recognised.is_some_and(|entry| entry.has_same_name);

        // The WKT is kept only if it says more than the code.
        if let Some(epsg) = epsg
            && (has_registered_name || epsg == WGS_84)
            && !root.has_own_shift()
            && root.vertical().is_none()
            && code.as_deref() != Some(WGS_84_3D)
        {
            return Self::of_code(epsg);
        }

        let definition = SystemDefinition {
            name: root.name().to_owned(),
            code,
            vertical: root.vertical().and_then(stated_code),
            wkt: Some(text.to_owned()),
            projjson: None,
        };
        Self::defined(epsg, definition)
    }

    fn of_projjson(projjson: &Value) -> Self {
        let text = projjson.to_string();
        let epsg = crs_name(text.as_bytes()).as_deref().and_then(code_in);
        let code = projjson_code(projjson);
        let is_compound = projjson.get("components").is_some();
        if let Some(epsg) = epsg
            && code.is_none()
            && !is_compound
        {
            return Self::of_code(epsg);
        }

        let definition = SystemDefinition {
            name: projjson["name"]
                .as_str()
                .or(projjson["source_crs"]["name"].as_str())
                .unwrap_or("unknown")
                .to_owned(),
            code,
            vertical: projjson_code(&projjson["components"][1])
                .as_deref()
                .and_then(code_in),
            wkt: None,
            projjson: Some(text),
        };
        Self::defined(epsg, definition)
    }

    /// Returns the same CRS with its WKT, which can also show its code.
    #[must_use]
    pub fn with_wkt(self, wkt: &str) -> Self {
        let (Some(previous), Some(root)) = (&self.definition, WktNode::parse(wkt)) else {
            return self;
        };
        let mut crs = Self::of_wkt(&root, wkt.trim());
        if let Some(definition) = &mut crs.definition {
            definition.projjson.clone_from(&previous.projjson);
        }
        crs
    }

    /// Returns the CRS as a scan takes it.
    pub const fn body_crs(&self) -> BodyCrs {
        match self.epsg {
            WGS_84 => BodyCrs::IgnoredMember,
            code => BodyCrs::Epsg(Epsg(code)),
        }
    }

    /// Returns whether its WKT still has the code of another CRS, whose parameters it lacks.
    pub fn is_edited_from(&self, other: &Self) -> bool {
        self.epsg != other.epsg && self.code_in_wkt() == Some(other.epsg)
    }

    /// Returns the code that the WKT of the source states for x and y.
    fn code_in_wkt(&self) -> Option<u16> {
        let root = WktNode::parse(self.definition.as_ref()?.wkt.as_ref()?)?;
        stated_code(root.horizontal()?)
    }

    /// Returns whether its code alone identifies it.
    pub fn is_plain(&self) -> bool {
        self.epsg != NO_CODE && self.definition.is_none()
    }

    /// Returns whether the source has not named a CRS.
    pub fn is_unknown(&self) -> bool {
        self.epsg == NO_CODE && self.definition.is_none()
    }

    /// Returns whether nothing ties its coordinates to the Earth.
    pub fn is_local(&self) -> bool {
        self.epsg == NO_CODE
            && self
                .definition
                .as_deref()
                .is_none_or(SystemDefinition::is_local)
    }

    /// Returns whether it is known to have lengths as its coordinates.
    pub fn is_projected(&self) -> bool {
        if let Ok(transform) = Transform::from_epsg(Epsg(self.epsg)) {
            return !transform.is_geographic();
        }
        match self.wkt() {
            Some(wkt) => WktNode::parse(&wkt)
                .is_some_and(|root| root.horizontal().is_some_and(WktNode::is_projected)),
            None => self
                .projjson()
                .is_some_and(|projjson| projjson.to_string().contains("ProjectedCRS")),
        }
    }

    /// Returns whether its definition names a CRS for the heights.
    pub fn has_vertical(&self) -> bool {
        self.wkt()
            .is_some_and(|wkt| WktNode::parse(&wkt).is_some_and(|root| root.vertical().is_some()))
    }

    /// Checks that geoclaim can transform it.
    ///
    /// # Errors
    /// Returns why it cannot.
    pub fn check_transformable(&self) -> Result<(), String> {
        match self.epsg {
            NO_CODE => Err(format!(
                "cannot transform {self} to WGS 84: it has no EPSG code"
            )),
            code => reproject::named(&Epsg(code).to_string()).map(drop),
        }
    }

    /// Returns whether both are the same CRS, also if different programs have spelled them.
    pub fn is_same(&self, other: &Self) -> bool {
        let (Some(ours), Some(theirs)) = (&self.definition, &other.definition) else {
            return self == other;
        };
        if self.epsg != other.epsg {
            return false;
        }

        let has_same_code = ours.code.is_some() && ours.code == theirs.code;
        let has_same_projjson = ours.projjson.is_some() && ours.projjson == theirs.projjson;
        let has_same_components =
            self.epsg != NO_CODE && ours.vertical.is_some() && ours.vertical == theirs.vertical;
        if has_same_code || has_same_projjson || has_same_components {
            return true;
        }

        if let (Some(our_wkt), Some(their_wkt)) = (self.wkt(), other.wkt())
            && let Some(is_same) = is_same_wkt(&our_wkt, &their_wkt)
        {
            return is_same;
        }
        ours.name == theirs.name && ours.projjson == theirs.projjson
    }

    /// Returns its authority and its number there, if that is EPSG or ESRI. The numbers of other
    /// authorities would collide with theirs.
    pub fn authority(&self) -> Option<(&str, u32)> {
        let Some(definition) = &self.definition else {
            return self.is_plain().then_some(("EPSG", self.epsg.into()));
        };
        let (authority, number) = definition.code.as_ref()?.split_once(':')?;
        let number = number.parse().ok()?;
        let is_usable =
            matches!(authority, "EPSG" | "ESRI") && (1..FIRST_CUSTOM_SRID).contains(&number);
        is_usable.then_some((authority, number))
    }

    /// Returns the EPSG code of the whole CRS.
    fn whole_code(&self) -> Option<u16> {
        match self.authority()? {
            ("EPSG", number) => number.try_into().ok(),
            _ => None,
        }
    }

    /// Returns the entries of the registry for x and y, and for the heights.
    fn components(&self) -> Option<[std::sync::Arc<registry::RegisteredCrs>; 2]> {
        let vertical = self.definition.as_ref()?.vertical?;
        Some([registry::find(self.epsg)?, registry::find(vertical)?])
    }

    /// Returns its name in the registry, or in its definition.
    pub fn name(&self) -> String {
        match &self.definition {
            Some(definition) => definition.name.clone(),
            None => self
                .wkt()
                .and_then(|wkt| Some(WktNode::parse(&wkt)?.name().to_owned()))
                .unwrap_or_else(|| self.to_string()),
        }
    }

    /// Returns it for a schema: its code, or else its definition.
    pub fn description(&self) -> Option<String> {
        if self.is_local() {
            return None;
        }
        match self.epsg {
            NO_CODE => self.wkt().or_else(|| Some(self.to_string())),
            code => Some(Epsg(code).to_string()),
        }
    }

    /// Returns its definition in WKT.
    pub fn wkt(&self) -> Option<String> {
        if let Some(definition) = &self.definition
            && let Some(wkt) = &definition.wkt
        {
            return Some(wkt.clone());
        }

        if let Some([horizontal, vertical]) = self.components() {
            let name = self.name().replace('"', "");
            return Some(format!(
                "COMPD_CS[\"{name}\",{},{}]",
                horizontal.wkt, vertical.wkt
            ));
        }

        let code = self.whole_code()?;
        match reproject::description(Epsg(code)) {
            (_, Some(predefined)) if !predefined.is_empty() => Some(predefined.to_owned()),
            _ => Some(registry::find(code)?.wkt.clone()),
        }
    }

    /// Returns its definition in PROJJSON: that of the source, or that of the registry.
    pub fn projjson(&self) -> Option<Value> {
        if let Some(definition) = &self.definition
            && let Some(text) = &definition.projjson
        {
            return serde_json::from_str(text).ok();
        }

        if let Some(components) = self.components() {
            let components =
                components.map(|component| serde_json::from_str::<Value>(&component.projjson).ok());
            return Some(
                json!({"type": "CompoundCRS", "name": self.name(), "components": components}),
            );
        }

        // A CRS with another name than in the registry has the same coordinates.
        let code = self
            .whole_code()
            .or_else(|| (!self.has_vertical()).then_some(self.epsg))?;
        serde_json::from_str(&registry::find(code)?.projjson).ok()
    }

    /// Returns its number in a database, which is the same in all copies. It is 0 if a database
    /// cannot describe it.
    pub fn srid(&self) -> u32 {
        if let Some((_, number)) = self.authority() {
            return number;
        }
        let Some(wkt) = self.wkt() else {
            return self.epsg.into();
        };
        let digest = Sha256::digest(wkt.as_bytes());
        let hash = u32::from_le_bytes(std::array::from_fn(|at| digest[at]));
        FIRST_CUSTOM_SRID + hash % CUSTOM_SRID_COUNT
    }
}

/// Parses the CRS that a user declares for the input of a dataset. A registered one need not be
/// transformable.
///
/// # Errors
/// Returns why the CRS is unknown.
pub fn declared_crs(name: &str) -> Result<BodyCrs, String> {
    let epsg = match reproject::code(name)? {
        Some(epsg) if ReferenceSystem::of_code(epsg.0).wkt().is_some() => Some(epsg),
        _ => reproject::named(name)?,
    };
    Ok(epsg.map_or(BodyCrs::Wgs84, BodyCrs::Epsg))
}

/// Writes its code, such as `EPSG:2056` or `EPSG:25832+7837`, or else its name.
impl fmt::Display for ReferenceSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.definition.as_deref() {
            None if self.is_unknown() => f.write_str("an undefined system"),
            None => Epsg(self.epsg).fmt(f),
            Some(SystemDefinition {
                code: Some(code), ..
            }) => write!(f, "{code:.80}"),
            Some(SystemDefinition {
                vertical: Some(vertical),
                ..
            }) if self.epsg != NO_CODE => write!(f, "EPSG:{}+{vertical}", self.epsg),
            Some(SystemDefinition {
                name,
                wkt: None,
                projjson: None,
                ..
            }) => write!(f, "{name:.80}"),
            Some(SystemDefinition { name, .. }) => write!(f, "the system \"{name:.80}\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn projected(name: &str, meridian: &str) -> String {
        let ellipsoid = r#"SPHEROID["e",6378137,298.257]"#;
        let base = format!(r#"GEOGCS["g",DATUM["d",{ellipsoid}]]"#);
        format!(r#"PROJCS["{name}",{base},PROJECTION["p"],PARAMETER[{meridian}],UNIT["m",1]]"#)
    }

    #[test]
    fn parameters_with_other_names_count_only_in_a_crs_of_the_same_name() {
        let site = projected("site", r#""central_meridian",9"#);
        for (name, meridian, is_same) in [
            ("other", r#""Central_Meridian",9"#, true),
            ("site", r#""longitude_of_center",9"#, true),
            ("other", r#""longitude_of_center",9"#, false),
            ("site", r#""central_meridian",15"#, false),
        ] {
            let other = projected(name, meridian);
            assert_eq!(is_same_wkt(&site, &other), Some(is_same), "{other}");
        }
        assert_eq!(is_same_wkt(&site, "EPSG:2056"), None);
    }
}
