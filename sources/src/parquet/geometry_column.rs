//! Finds the geometry of a Parquet file, and the bounds of its row groups.

use std::collections::BTreeMap;

use geoclaim_geometry::{
    Bbox,
    geojson::Epsg,
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::{GeodesicEdges, GeometryKind},
};
use parquet::{
    basic::{ConvertedType, LogicalType, Type as PhysicalType},
    errors::{ParquetError, Result},
    file::{
        metadata::{ParquetMetaData, RowGroupMetaData},
        statistics::Statistics,
    },
};
use serde::Deserialize;
use serde_json::Value;

use super::geoarrow::ArrowEncoding;

/// Names of a binary column that has the geometries if no metadata names one.
const USUAL_NAMES: [&str; 4] = ["geometry", "geom", "wkb_geometry", "wkb"];

/// Column with the geometries.
#[derive(Debug, Default)]
pub(super) struct GeometryColumn {
    /// Empty if the file has none.
    name: String,
    /// Code of the reference system, such as `EPSG:2056`; `None` for longitude and latitude.
    crs: Option<String>,
    /// That system with its definition.
    pub(super) system: Option<ReferenceSystem>,
    /// Coordinate epoch, as a decimal year.
    pub(super) epoch: Option<f64>,
    /// Names of the other columns with geometries.
    pub(super) others: Vec<String>,
    /// Paths of the columns with west, south, east and north of each feature.
    covering: Option<[String; 4]>,
    /// `None` for WKB.
    encoding: Option<ArrowEncoding>,
    /// `None` if edges are straight in the coordinates.
    pub(super) edges: Option<GeodesicEdges>,
    /// Whether only its name says that the column has geometries.
    is_guessed: bool,
    /// Types that the geometries have, if the file says so.
    geometry_types: Vec<String>,
}

/// Metadata of GeoParquet, in the key `geo`.
#[derive(Deserialize)]
struct GeoMetadata {
    primary_column: String,
    columns: BTreeMap<String, ColumnMetadata>,
}

#[derive(Deserialize)]
struct ColumnMetadata {
    encoding: String,
    /// Null stands for an unknown system.
    #[serde(default = "usual_system")]
    crs: Value,
    /// Only geoclaim's Python module writes this.
    crs_wkt: Option<String>,
    #[serde(default)]
    epoch: Value,
    covering: Option<Covering>,
    edges: Option<String>,
    #[serde(default)]
    geometry_types: Value,
}

fn usual_system() -> Value {
    "OGC:CRS84".into()
}

#[derive(Deserialize)]
struct Covering {
    bbox: CoveringPaths,
}

#[derive(Deserialize)]
struct CoveringPaths {
    xmin: Vec<String>,
    ymin: Vec<String>,
    xmax: Vec<String>,
    ymax: Vec<String>,
}

impl GeometryColumn {
    /// Finds the column by the metadata of GeoParquet, or by its type. Unless it `is_needed`, a file may have none.
    pub(super) fn find(metadata: &ParquetMetaData, is_needed: bool) -> Result<Self> {
        match value_of(metadata, "geo") {
            Some(geo) => Self::of_geoparquet(geo, metadata),
            None => Self::of_type(metadata, is_needed),
        }
    }

    pub(super) fn of_geoparquet(geo: &str, metadata: &ParquetMetaData) -> Result<Self> {
        let wrong =
            |why: String| ParquetError::General(format!("invalid metadata of GeoParquet: {why}"));
        let mut geo: GeoMetadata =
            serde_json::from_str(geo).map_err(|error| wrong(error.to_string()))?;
        let name = geo.primary_column;
        let Some(column) = geo.columns.remove(&name) else {
            return Err(wrong(format!("there is no column {name:?}")));
        };
        let mut fields = metadata.file_metadata().schema().get_fields().iter();
        if !fields.any(|field| field.name() == name) {
            return Err(ParquetError::General(format!(
                "the file has no column {name:?}, in which its metadata expects the geometry; hint: write the file with it"
            )));
        }
        let encoding = ArrowEncoding::named(&column.encoding);
        if encoding.is_none() && !column.encoding.eq_ignore_ascii_case("WKB") {
            return Err(ParquetError::General(format!(
                "its geometries have the encoding {}, which GeoParquet does not have; hint: convert it with ogr2ogr FILE.gpkg FILE",
                column.encoding
            )));
        }
        let covering = column.covering.map(|covering| {
            let bbox = covering.bbox;
            [bbox.xmin, bbox.ymin, bbox.xmax, bbox.ymax].map(|path| path.join("."))
        });
        let system = system_of(
            column.crs.as_str().unwrap_or(&column.crs.to_string()),
            metadata,
        );
        let system = column
            .crs_wkt
            .iter()
            .fold(system, |system, wkt| system.with_wkt(wkt));
        Ok(Self {
            name,
            crs: name_of(&system),
            system: Some(system),
            epoch: column.epoch.as_f64(),
            others: geo.columns.into_keys().collect(),
            covering,
            encoding,
            edges: column.edges.as_deref().and_then(GeodesicEdges::named),
            is_guessed: false,
            geometry_types: serde_json::from_value(column.geometry_types).unwrap_or_default(),
        })
    }

    fn of_type(metadata: &ParquetMetaData, is_needed: bool) -> Result<Self> {
        let fields = metadata.file_metadata().schema().get_fields().iter();
        let mut fields = fields.filter(|field| field.is_primitive());
        let mut typed = fields.clone().filter_map(|field| {
            let (crs, edges) = match field.get_basic_info().logical_type_ref()? {
                LogicalType::Geometry(kind) => (&kind.crs, None),
                LogicalType::Geography(kind) => {
                    let algorithm = format!("{:?}", kind.algorithm.unwrap_or_default());
                    (&kind.crs, GeodesicEdges::named(&algorithm))
                }
                _ => return None,
            };
            let system = crs.as_deref().map(|crs| system_of(crs, metadata));
            Some(Self {
                name: field.name().to_owned(),
                crs: system.as_ref().and_then(name_of),
                system,
                edges,
                ..Self::default()
            })
        });
        let typed = typed.next().map(|first| Self {
            others: typed.map(|it| it.name).collect(),
            ..first
        });
        let usual = fields.find(|field| {
            field.get_physical_type() == PhysicalType::BYTE_ARRAY
                && field.get_basic_info().converted_type() == ConvertedType::NONE
                && USUAL_NAMES.contains(&&*field.name().to_lowercase())
        });
        let usual = usual.map(|field| Self {
            name: field.name().to_owned(),
            is_guessed: true,
            ..Self::default()
        });
        let absent = (!is_needed).then(Self::default);
        typed.or(usual).or(absent).ok_or_else(|| ParquetError::General(
            "the file has no geometry: neither GeoParquet metadata nor a column of the type GEOMETRY; hint: write it with GeoDataFrame.to_parquet".into(),
        ))
    }

    pub(super) fn crs(&self) -> Option<&str> {
        self.crs.as_deref()
    }

    pub(super) fn encoding(&self) -> Option<ArrowEncoding> {
        self.encoding
    }

    pub(super) fn edges(&self) -> Option<&GeodesicEdges> {
        self.edges.as_ref()
    }

    /// Returns the type of all geometries; `None` if they can differ.
    pub(super) fn kind(&self) -> Option<GeometryKind> {
        let types = &self.geometry_types;
        GeometryKind::named(types.first().filter(|_| types.len() == 1)?)
    }

    pub(super) fn lists_kinds(&self) -> bool {
        !self.geometry_types.is_empty()
    }

    pub(super) fn is_guessed(&self) -> bool {
        self.is_guessed
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of the column with the bounding boxes of the features. This column does not
    /// become a property.
    pub(super) fn covering_root(&self) -> Option<&str> {
        let [xmin, ..] = self.covering.as_ref()?;
        xmin.split_once('.').map(|(root, _)| root)
    }

    /// Returns the bounds of a row group, if the file has them.
    pub(super) fn bounds(&self, group: &RowGroupMetaData) -> Option<Bbox> {
        // A geodesic can leave the box of its ends.
        if self.crs.is_some() || self.edges.is_some() {
            return None;
        }
        let [xmin, ymin, xmax, ymax] = match &self.covering {
            Some([west, south, east, north]) => {
                let latitudes = [extreme(group, south, false)?, extreme(group, north, true)?];
                // The west edge of a box across the antimeridian is greater than its east edge. The
                // row group then counts as covering all longitudes.
                let may_cross = extreme(group, west, true)? - extreme(group, east, false)? > 180.0;
                let longitudes = match may_cross {
                    true => [-180.0, 180.0],
                    false => [extreme(group, west, false)?, extreme(group, east, true)?],
                };
                [longitudes[0], latitudes[0], longitudes[1], latitudes[1]]
            }
            None => {
                let mut columns = group.columns().iter();
                let column = columns.find(|column| column.column_path().string() == self.name)?;
                let bounds = column.geo_statistics()?.bounding_box()?;
                [
                    bounds.get_xmin(),
                    bounds.get_ymin(),
                    bounds.get_xmax(),
                    bounds.get_ymax(),
                ]
            }
        };
        Bbox::new(xmin, ymin, xmax, ymax).ok()
    }
}

/// Returns the smallest or largest value of a column in a row group.
fn extreme(group: &RowGroupMetaData, path: &str, is_largest: bool) -> Option<f64> {
    let mut columns = group.columns().iter();
    let column = columns.find(|column| column.column_path().string() == path)?;
    match column.statistics()? {
        Statistics::Double(found) if is_largest => found.max_opt().copied(),
        Statistics::Double(found) => found.min_opt().copied(),
        Statistics::Float(found) if is_largest => found.max_opt().map(|max| f64::from(*max)),
        Statistics::Float(found) => found.min_opt().map(|min| f64::from(*min)),
        _ => None,
    }
}

/// Returns the value of a key of the file's metadata.
pub(super) fn value_of<'a>(metadata: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let mut pairs = metadata.file_metadata().key_value_metadata()?.iter();
    pairs.find(|pair| pair.key == key)?.value.as_deref()
}

/// Returns the system that a file describes by PROJJSON, by WKT, by a code, or by the key of its PROJJSON.
fn system_of(crs: &str, metadata: &ParquetMetaData) -> ReferenceSystem {
    let of_key = crs
        .strip_prefix("projjson:")
        .and_then(|key| value_of(metadata, key));
    let quoted = serde_json::from_str::<String>(crs).ok();
    match of_key.or(quoted.as_deref()).unwrap_or(crs) {
        "" => ReferenceSystem::of_code(WGS_84),
        "null" | "srid:0" => ReferenceSystem::of_code(NO_CODE),
        text => ReferenceSystem::parse(text),
    }
}

/// Returns the code of a system, or else its name. Returns `None` for one that can count as WGS 84.
fn name_of(system: &ReferenceSystem) -> Option<String> {
    match system.epsg {
        WGS_84 => None,
        NO_CODE if system.is_unknown() => None,
        NO_CODE if system.authority().is_some() => Some(system.to_string()),
        NO_CODE => Some(format!("{} (without a code)", system.name())),
        code => Some(Epsg(code).to_string()),
    }
}

/// Returns the JSON member `crs` of a feature, with a comma before it; nothing for WGS 84.
pub(super) fn crs_member(crs: Option<&str>) -> String {
    crs.map_or_else(String::new, |code| {
        let name = Value::from(code);
        format!(r#","crs":{{"type":"name","properties":{{"name":{name}}}}}"#)
    })
}
