//! Chooses the CRS of a body, from the settings and from what the input names.

use std::cell::RefCell;

use geoclaim_common::{Message, Setting};
use geoclaim_geometry::{
    geojson::{BodyCrs, Epsg, crs_name},
    reproject,
    system::ReferenceSystem,
};

/// How names of reference systems in the input are treated.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CrsRule {
    /// The CRS of the settings.
    pub(crate) declared: BodyCrs,
    /// Whether a user has chosen it. Otherwise, it is only the default.
    pub(crate) is_declared: bool,
    /// Whether the names in the input are wrong.
    pub(crate) ignores_names: bool,
    /// Whether an EPSG code is accepted although geoclaim cannot transform its CRS.
    pub(crate) accepts_any_crs: bool,
    /// Advice for an input in a CRS that is not supported.
    pub(crate) conversion: &'static str,
}

impl CrsRule {
    /// Returns the rule for the CRS of the settings.
    pub fn of(declared: BodyCrs) -> Self {
        Self {
            declared,
            is_declared: declared != BodyCrs::Wgs84,
            ignores_names: declared == BodyCrs::IgnoredMember,
            accepts_any_crs: false,
            conversion: "transform the file with ogr2ogr -t_srs EPSG:4326 FILE.geojson FILE",
        }
    }

    /// Replaces the advice for an unsupported CRS, for an input that is no GeoJSON file.
    pub(crate) fn converted_by(self, conversion: &'static str) -> Self {
        Self { conversion, ..self }
    }

    /// Adds the advice on how to convert the input.
    pub(crate) fn with_conversion(self, cause: &str) -> Message {
        message!("{cause}; hint: {}", self.conversion)
    }

    /// Adds what a user has said beside the CRS: that the names are wrong, or that it is WGS 84.
    #[must_use]
    pub fn overruled(mut self, ignores_names: bool, declares_wgs84: bool) -> Self {
        self.ignores_names |= ignores_names;
        self.is_declared |= declares_wgs84;
        self
    }

    /// Returns whether the settings decide the CRS, and not the names in the input.
    pub(crate) fn is_overruled(self) -> bool {
        self.is_declared || self.ignores_names
    }

    /// Returns the name in a `crs` member. JTS writes the code 0 for a geometry without an SRID,
    /// which names no CRS.
    pub(crate) fn name_in(self, member: &[u8]) -> Option<String> {
        crs_name(member).filter(|name| self.accepts_any_crs || name.parse() != Ok(Epsg(0)))
    }

    /// Returns the CRS of coordinates for which the input has this `name`, which can be a code or WKT.
    /// Fails if it contradicts a declared CRS, or if the CRS must be transformed and cannot be.
    pub(crate) fn choose(self, name: Option<&str>) -> Result<BodyCrs, Message> {
        let name = match name {
            Some(name) if !self.ignores_names => name,
            _ => return Ok(self.declared),
        };
        let code_from_wkt = if name.contains('[') {
            code_of_wkt(name)
        } else {
            None
        };
        let name = code_from_wkt.as_deref().unwrap_or(name);
        let named_crs =
            reproject::code(name).map(|epsg| epsg.map_or(BodyCrs::Wgs84, BodyCrs::Epsg));

        if self.is_declared {
            if named_crs.is_ok_and(|named_crs| named_crs != self.declared) {
                let short = format!("{name:.80}");
                let declared = self.declared.epsg();
                return Err(Setting::IgnoreCrs.after(message!(
                    "crs {short:?} is not {declared}, the declared reference system; hint: declare none, or also ignore the one in the file"
                )));
            }
            return Ok(self.declared);
        }

        if self.accepts_any_crs
            && let Ok(named_crs) = named_crs
        {
            return Ok(named_crs);
        }
        match reproject::named(name) {
            Ok(epsg) => Ok(epsg.map_or(BodyCrs::Wgs84, BodyCrs::Epsg)),
            Err(cause) if named_crs.is_ok() => Err(self.with_conversion(&cause)),
            Err(cause) => Err(Setting::Crs.after(message!(
                "{}, or name its code",
                self.with_conversion(&cause)
            ))),
        }
    }
}

/// Returns the code that a definition stands for.
fn code_of_wkt(wkt: &str) -> Option<String> {
    thread_local! {
        /// Each feature can repeat the definition, and a search of the registry costs much more than a feature.
        static LAST: RefCell<(String, Option<String>)> = const { RefCell::new((String::new(), None)) };
    }
    LAST.with_borrow_mut(|(last_wkt, last_code)| {
        if last_wkt != wkt {
            let crs = ReferenceSystem::parse(wkt);
            *last_code = crs.is_plain().then(|| crs.to_string());
            *last_wkt = wkt.to_owned();
        }
        last_code.clone()
    })
}
