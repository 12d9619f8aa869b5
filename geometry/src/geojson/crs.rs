//! Checks the `crs` member and parses the name of a CRS. RFC 7946 removed this member, but writers
//! still emit it.

use std::{fmt, ops::Range, str::FromStr};

use super::{ScanError, ScanRemedy, crs_name::epsg_code, member, scalar_text};

/// Code of a coordinate reference system in the EPSG registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Epsg(pub u16);

impl fmt::Display for Epsg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EPSG:{}", self.0)
    }
}

impl FromStr for Epsg {
    type Err = String;

    /// Parses `EPSG:2056`, and the URNs, URLs and WKT that writers use for it. Of a compound CRS,
    /// returns the horizontal one.
    fn from_str(name: &str) -> Result<Self, String> {
        epsg_code(name).map(Self).ok_or_else(|| {
            let name = shortened(name);
            format!("unknown reference system {name:?}: expected EPSG:n, such as EPSG:2056")
        })
    }
}

/// CRS of the coordinates, and how a `crs` member is treated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BodyCrs {
    /// The coordinates are longitude and latitude in WGS 84. A member that names another CRS is
    /// an error.
    #[default]
    Wgs84,
    /// The coordinates are longitude and latitude in WGS 84. The member is ignored.
    IgnoredMember,
    /// The coordinates are in this CRS. A member that names another CRS is an error.
    /// [`crate::geojson::scan`] passes the ordinates as written; [`crate::reproject::scan`]
    /// transforms them to WGS 84.
    Epsg(Epsg),
}

impl BodyCrs {
    /// Returns the CRS that the coordinates are in.
    pub const fn epsg(self) -> Epsg {
        match self {
            Self::Epsg(epsg) => epsg,
            Self::Wgs84 | Self::IgnoredMember => Epsg(4_326),
        }
    }
}

/// Rejects a `crs` value that names another CRS than the expected one. A null value is accepted.
/// `value` is the range of the value in `body`.
///
/// # Errors
/// Returns an error if the value names another CRS or has no readable name.
pub fn check_crs(body: &[u8], value: Range<usize>, expected: BodyCrs) -> Result<(), ScanError> {
    let start = value.start;
    if expected == BodyCrs::IgnoredMember || &body[value.clone()] == b"null" {
        return Ok(());
    }

    let name = member(body, value, "properties")
        .and_then(|properties| member(body, properties, "name"))
        .and_then(|name| scalar_text(&body[name]));
    let Some(name) = name else {
        let error = ScanError::new(start, "the crs member has no name");
        return Err(error.with_remedy(ScanRemedy::IgnoreCrs));
    };

    match expected {
        // A plain name, such as "CH1903+ / LV95", does not contradict the declared CRS.
        BodyCrs::Epsg(epsg)
            if is_wgs84(&name) || name.contains([':', '#']) && name.parse() != Ok(epsg) =>
        {
            Err(ScanError::new(
                start,
                format!(
                    "crs {:?} is not {epsg}, the declared reference system",
                    shortened(&name)
                ),
            ))
        }
        BodyCrs::Wgs84 if !is_wgs84(&name) => {
            let problem = format!("crs {:?} is not WGS 84", shortened(&name));
            let remedy = ScanRemedy::DeclareCrs(name.parse().ok().map(|Epsg(code)| code));
            Err(ScanError::new(start, problem).with_remedy(remedy))
        }
        _ => Ok(()),
    }
}

/// Returns as much of a name as an error quotes.
pub(super) fn shortened(name: &str) -> String {
    name.chars().take(80).collect()
}

/// Returns the last part of a name, URN or URL. This is the code, if there is one.
fn code_of(name: &str) -> &str {
    name.rsplit([':', '/', '#']).next().unwrap_or_default()
}

/// Returns whether a `crs` name means longitude and latitude in WGS 84, as GeoJSON writers use
/// these names.
pub(crate) fn is_wgs84(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let code = code_of(&name);
    let has_authority = name.contains("EPSG") || name.contains("OGC") || name == code;
    match code {
        "CRS84" | "CRS84H" => has_authority,
        "4326" | "4979" => name.contains("EPSG"),
        _ => matches!(&*name, "WGS84" | "WGS 84" | "CRS:84"),
    }
}
