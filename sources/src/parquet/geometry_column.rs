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
        metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData},
        statistics::Statistics,
    },
    schema::types::Type,
};
use serde::Deserialize;
use serde_json::Value;

use super::errors::refusal;
use super::geoarrow::ArrowEncoding;

/// Names of a binary column that has the geometries if no metadata names one.
const USUAL_NAMES: [&str; 4] = ["geometry", "geom", "wkb_geometry", "wkb"];

/// Column with the geometries.
#[derive(Debug, Default)]
pub(super) struct GeometryColumn {
    /// Empty if the file has none.
    pub(super) name: String,
    /// Code of the CRS, such as `EPSG:2056`; `None` for longitude and latitude.
    pub(super) crs: Option<String>,
    /// That CRS with its definition.
    pub(super) system: Option<ReferenceSystem>,
    /// Coordinate epoch, as a decimal year.
    pub(super) epoch: Option<f64>,
    /// Names of the other columns with geometries.
    pub(super) others: Vec<String>,
    /// Paths of the columns with west, south, east and north of each feature.
    covering: Option<[String; 4]>,
    /// `None` for WKB.
    pub(super) encoding: Option<ArrowEncoding>,
    /// `None` if edges are straight in the coordinates.
    pub(super) edges: Option<GeodesicEdges>,
    /// Whether only its name says that the column has geometries.
    pub(super) is_guessed: bool,
    /// Types that the geometries have, if the file says so.
    pub(super) geometry_types: Vec<String>,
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
    /// Null stands for an unknown CRS.
    #[serde(default = "default_crs")]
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

fn default_crs() -> Value {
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
            Some(geo) => Self::from_geoparquet_metadata(geo, metadata),
            None => Self::find_by_type_or_name(metadata, is_needed),
        }
    }

    /// Describes the primary column from `geo`, the JSON metadata of GeoParquet. Fails if the file does
    /// not have that column, or if its encoding is unknown.
    pub(super) fn from_geoparquet_metadata(geo: &str, metadata: &ParquetMetaData) -> Result<Self> {
        let invalid =
            |why: String| ParquetError::General(format!("invalid metadata of GeoParquet: {why}"));
        let mut geo: GeoMetadata =
            serde_json::from_str(geo).map_err(|error| invalid(error.to_string()))?;
        let name = geo.primary_column;
        let Some(column) = geo.columns.remove(&name) else {
            return Err(invalid(format!("there is no column {name:?}")));
        };

        let fields = metadata.file_metadata().schema().get_fields();
        if !fields.iter().any(|field| field.name() == name) {
            return Err(refusal(message!(
                "the file has no column {name:?}, in which its metadata expects the geometry; hint: write the file with it"
            )));
        }
        let encoding = ArrowEncoding::named(&column.encoding);
        if encoding.is_none() && !column.encoding.eq_ignore_ascii_case("WKB") {
            return Err(refusal(message!(
                "its geometries have the encoding {}, which GeoParquet does not have; hint: convert it with ogr2ogr FILE.gpkg FILE",
                column.encoding
            )));
        }

        let covering = column.covering.map(|covering| {
            let bbox = covering.bbox;
            [bbox.xmin, bbox.ymin, bbox.xmax, bbox.ymax].map(|path| path.join("."))
        });
        let mut system = parse_crs(
            column.crs.as_str().unwrap_or(&column.crs.to_string()),
            metadata,
        );
        if let Some(wkt) = &column.crs_wkt {
            system = system.with_wkt(wkt);
        }

        Ok(Self {
            name,
            crs: crs_label(&system),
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

    /// Finds the column in a file without the metadata of GeoParquet: by its type, or else by its
    /// name.
    fn find_by_type_or_name(metadata: &ParquetMetaData, is_needed: bool) -> Result<Self> {
        let fields = metadata.file_metadata().schema().get_fields();
        let mut primitives = fields.iter().filter(|field| field.is_primitive());

        let mut typed = primitives
            .clone()
            .filter_map(|field| Self::of_field(field, metadata));
        if let Some(first) = typed.next() {
            return Ok(Self {
                others: typed.map(|column| column.name).collect(),
                ..first
            });
        }

        if let Some(field) = primitives.find(|field| looks_like_wkb(field)) {
            return Ok(Self {
                name: field.name().to_owned(),
                is_guessed: true,
                ..Self::default()
            });
        }

        if is_needed {
            return Err(refusal(message!(
                "the file has no geometry: neither GeoParquet metadata nor a column of the type GEOMETRY; hint: write it with GeoDataFrame.to_parquet"
            )));
        }
        Ok(Self::default())
    }

    /// Returns `None` unless the field has Parquet's type GEOMETRY or GEOGRAPHY.
    fn of_field(field: &Type, metadata: &ParquetMetaData) -> Option<Self> {
        let (crs, edges) = match field.get_basic_info().logical_type_ref()? {
            LogicalType::Geometry(kind) => (&kind.crs, None),
            LogicalType::Geography(kind) => {
                let algorithm = format!("{:?}", kind.algorithm.unwrap_or_default());
                (&kind.crs, GeodesicEdges::named(&algorithm))
            }
            _ => return None,
        };
        let system = crs.as_deref().map(|crs| parse_crs(crs, metadata));
        Some(Self {
            name: field.name().to_owned(),
            crs: system.as_ref().and_then(crs_label),
            system,
            edges,
            ..Self::default()
        })
    }

    /// Returns the type of all geometries; `None` if they can differ.
    pub(super) fn kind(&self) -> Option<GeometryKind> {
        match &self.geometry_types[..] {
            [only] => GeometryKind::named(only),
            _ => None,
        }
    }

    /// Returns the name of the column with the bounding boxes of the features. This column does not
    /// become a property.
    pub(super) fn covering_root(&self) -> Option<&str> {
        let [xmin, ..] = self.covering.as_ref()?;
        xmin.split_once('.').map(|(root, _)| root)
    }

    /// Returns the bounds of a row group in WGS 84, from the statistics of the covering columns, or
    /// without these from those of the geometry column. Returns `None` if they are missing or unusable.
    pub(super) fn bounds(&self, group: &RowGroupMetaData) -> Option<Bbox> {
        // Bounds in another CRS are no degrees, and a geodesic can leave the box of its ends.
        if self.crs.is_some() || self.edges.is_some() {
            return None;
        }

        let Some([west, south, east, north]) = &self.covering else {
            let bounds = chunk_at(group, &self.name)?
                .geo_statistics()?
                .bounding_box()?;
            return Bbox::new(
                bounds.get_xmin(),
                bounds.get_ymin(),
                bounds.get_xmax(),
                bounds.get_ymax(),
            )
            .ok();
        };

        let ymin = min_of(group, south)?;
        let ymax = max_of(group, north)?;
        // The west edge of a box across the antimeridian is greater than its east edge. The
        // row group then counts as covering all longitudes.
        let may_cross = max_of(group, west)? - min_of(group, east)? > 180.0;
        if may_cross {
            return Bbox::new(-180.0, ymin, 180.0, ymax).ok();
        }
        Bbox::new(min_of(group, west)?, ymin, max_of(group, east)?, ymax).ok()
    }
}

/// Returns whether a primitive field is plain binary, and has one of the usual names of a geometry.
fn looks_like_wkb(field: &Type) -> bool {
    field.get_physical_type() == PhysicalType::BYTE_ARRAY
        && field.get_basic_info().converted_type() == ConvertedType::NONE
        && USUAL_NAMES.contains(&&*field.name().to_lowercase())
}

/// Returns the chunk of the column with a dotted path.
fn chunk_at<'a>(group: &'a RowGroupMetaData, path: &str) -> Option<&'a ColumnChunkMetaData> {
    group
        .columns()
        .iter()
        .find(|chunk| chunk.column_path().string() == path)
}

/// Returns the smallest value of a floating-point column in a row group.
fn min_of(group: &RowGroupMetaData, path: &str) -> Option<f64> {
    match chunk_at(group, path)?.statistics()? {
        Statistics::Double(values) => values.min_opt().copied(),
        Statistics::Float(values) => values.min_opt().copied().map(f64::from),
        _ => None,
    }
}

/// Returns the largest value of a floating-point column in a row group.
fn max_of(group: &RowGroupMetaData, path: &str) -> Option<f64> {
    match chunk_at(group, path)?.statistics()? {
        Statistics::Double(values) => values.max_opt().copied(),
        Statistics::Float(values) => values.max_opt().copied().map(f64::from),
        _ => None,
    }
}

/// Returns the value of a key of the file's metadata.
pub(super) fn value_of<'a>(metadata: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let pairs = metadata.file_metadata().key_value_metadata()?;
    pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
}

/// Returns the CRS that a file describes by PROJJSON, by WKT, by a code, or by the key of its
/// PROJJSON.
fn parse_crs(crs: &str, metadata: &ParquetMetaData) -> ReferenceSystem {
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

/// Returns the code of a CRS, or else its name. Returns `None` for one that can count as WGS 84.
fn crs_label(system: &ReferenceSystem) -> Option<String> {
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
