//! Schema of a table: its columns, key, geometry type and CRS. Releases and copies store it as
//! JSON.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use crate::{Destination, Losses};
use geoclaim_common::{schema::SchemaColumn, values::BinaryText};
use geoclaim_geometry::{
    system::ReferenceSystem,
    wkb::{GeometryKind, GeometryTree, WkbType},
};
use serde::{Deserialize, Serialize};

/// Columns, key and geometries of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableShape {
    /// Columns of the properties, in their order.
    pub columns: Vec<SchemaColumn>,
    /// Where the ids are.
    pub key: TableKey,
    /// Type of all geometries, such as `MultiPolygon`; `None` if they can differ.
    pub geometry_type: Option<String>,
    /// Which geometries have heights.
    pub heights: TableHeights,
    /// Which geometries have measures.
    #[serde(default, skip_serializing_if = "TableHeights::is_none")]
    pub measures: TableHeights,
    /// The types with arcs and the surfaces among the geometries and their parts.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub extended_types: BTreeSet<String>,
    /// For edges that are the shortest way on the Earth, their name in GeoParquet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edges: Option<String>,
    /// CRS of the coordinates.
    #[serde(flatten)]
    pub system: ReferenceSystem,
    /// How GeoJSON spells its bytes. With hexadecimal digits, it also has its floats as GDAL writes
    /// them.
    pub binary: BinaryText,
    /// Whether the table has no geometry column.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_geometry: bool,
    /// Name of that column; `None` for the usual one of a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub geometry_name: Option<String>,
    /// Most characters in the columns of text that have a limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub widths: BTreeMap<String, u32>,
}

/// Where a table has its ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableKey {
    /// In this column, which has integers, texts or UUIDs.
    Column(String),
    /// In no column. They are integers from 0 on, and the source may have a name for them.
    Whole(Option<String>),
    /// In no column. They are texts.
    Text,
}

/// Which geometries have heights, or measures. The numbers are those of a GeoPackage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names say it")]
pub enum TableHeights {
    #[default]
    None = 0,
    All = 1,
    Some = 2,
}

/// Name by which a loss refers to the geometries.
const GEOMETRY: &str = "geometry";

impl TableHeights {
    fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// Returns whether a geometry has the ordinate in the table. `has_ordinate` says whether it has
    /// it by itself.
    fn applied_to(self, has_ordinate: bool) -> bool {
        self == Self::All || (self == Self::Some && has_ordinate)
    }
}

impl TableShape {
    /// Returns the shape without what makes no difference to a database.
    #[must_use]
    pub fn of_copy(&self) -> Self {
        Self {
            columns: self
                .columns
                .iter()
                .map(|column| SchemaColumn::new(&column.name, column.kind))
                .collect(),
            binary: BinaryText::default(),
            ..self.without_details()
        }
    }

    /// Returns the shape without the name of its geometry column and the widths of its texts.
    #[must_use]
    pub fn without_details(&self) -> Self {
        Self {
            geometry_name: None,
            widths: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// Like [`Self::of_copy`], but keeps the name of the geometry column and the widths of texts.
    #[must_use]
    pub fn like_source(&self) -> Self {
        let mut widths = self.widths.clone();
        widths.retain(|name, _| self.column(name).is_some());
        Self {
            geometry_name: self.geometry_name.clone(),
            widths,
            ..self.of_copy()
        }
    }

    /// Returns the shape for clipped features, which can fall into parts, and lose their heights,
    /// measures and arcs.
    #[must_use]
    pub fn clipped(mut self) -> Self {
        if !self.kind().is_some_and(|kind| kind.base.is_simple()) {
            self.geometry_type = None;
        }
        self.allow_parts();
        for ordinate in [&mut self.heights, &mut self.measures] {
            if *ordinate == TableHeights::All {
                *ordinate = TableHeights::Some;
            }
        }
        self.edges = None;
        self
    }

    /// Gives a table of lines or polygons the multi type.
    pub fn allow_parts(&mut self) {
        let single = self.kind().filter(|kind| kind.base != WkbType::Point);
        if let Some(multi) = single.and_then(|kind| kind.base.multi()) {
            self.geometry_type = Some(multi.name().to_owned());
        }
    }

    /// Returns the shape that its geometries have in GeoJSON.
    #[must_use]
    pub fn straight(self) -> Self {
        Self {
            geometry_type: self.kind().map(|kind| kind.straight().name().to_owned()),
            measures: TableHeights::None,
            extended_types: BTreeSet::new(),
            edges: None,
            ..self
        }
    }

    /// Keeps what the user's queries on an existing layer need: its straight edges, and its SRID.
    /// Returns whether the rows then need other edges.
    pub fn stay_usable_as(&mut self, before: &Self) -> bool {
        if before.system.is_plain() && before.system.epsg == self.system.epsg {
            self.system = before.system.clone();
        }
        let must_straighten = self.edges.is_some() && before.edges.is_none();
        if must_straighten {
            self.edges = None;
        }
        must_straighten
    }

    /// Returns whether GeoJSON can hold all its geometries.
    pub fn is_straight(&self) -> bool {
        self.measures.is_none() && self.extended_types.is_empty() && self.edges.is_none()
    }

    /// Returns the column with a name.
    pub fn column(&self, name: &str) -> Option<&SchemaColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Returns what its geometries lose when they are written to `destination` with the schema
    /// `result`.
    pub fn losses(&self, result: &Self, destination: Destination, is_clipped: bool) -> Losses {
        let is_geojson = destination == Destination::GeoJson;
        let mut types = self
            .extended_types
            .iter()
            .filter_map(|name| WkbType::named(name));
        let has_arcs = types.clone().any(WkbType::is_curved);
        let has_surfaces = types.any(WkbType::is_surface);

        let mut losses = Losses::default();
        let mut lose = |loss| losses.add(GEOMETRY, loss);
        if is_geojson && has_arcs {
            lose("arcs are short straight edges, because the format has none");
        }
        if is_geojson && has_surfaces {
            lose("triangles and surfaces are polygons, because the format has no others");
        }
        if is_geojson && !self.measures.is_none() {
            lose("the measures (M) are left out, because the format has none");
        }

        if !is_geojson && !self.extended_types.is_empty() && result.extended_types.is_empty() {
            lose(
                "arcs are short straight edges and surfaces are polygons, because a transformation would deform an arc",
            );
        }
        if is_clipped
            && !(self.heights.is_none()
                && self.measures.is_none()
                && self.extended_types.is_empty())
        {
            lose(
                "a clipped feature has no measures (M) and no heights, and short straight edges instead of arcs",
            );
        }

        if self.edges.is_some() && (is_geojson || result.edges.is_none()) {
            lose("geodesic edges are short straight ones");
        }
        if destination == Destination::GeoPackage && result.edges.is_some() {
            lose(
                "geodesic edges count as straight, because only a geography of PostGIS has others; across the antimeridian, they run the other way round",
            );
        }

        if self.system != result.system && !self.heights.is_none() && self.system.has_vertical() {
            lose(
                "the heights keep their values, but the new reference system does not name their datum",
            );
        }
        if !is_geojson && result.system.srid() == 0 && !result.system.is_local() {
            lose(
                "the reference system is undefined, because a database needs WKT; let the publisher install GDAL, which makes that",
            );
        }
        losses
    }

    fn kind(&self) -> Option<GeometryKind> {
        GeometryKind::named(self.geometry_type.as_deref()?)
    }

    /// Returns the type of the geometries for a statement. An unknown name counts as any type.
    pub fn type_name(&self) -> &'static str {
        self.kind().map_or("Geometry", GeometryKind::name)
    }

    /// Returns whether some geometries have an ordinate that others lack.
    pub fn has_mixed_dimensions(&self) -> bool {
        [self.heights, self.measures].contains(&TableHeights::Some)
    }

    /// Converts a geometry to the type of the table where that loses nothing: a single geometry to
    /// its multi type, a multipoint of one point to a point, and an empty geometry to the table's
    /// type and dimensions. Returns any other unchanged.
    pub fn fitted<'a>(&self, wkb: &'a [u8], is_empty: bool) -> Cow<'a, [u8]> {
        let Some(actual) = GeometryKind::of(wkb) else {
            return wkb.into();
        };
        let expected = GeometryKind {
            base: self.kind().unwrap_or(actual).base,
            has_heights: self.heights.applied_to(actual.has_heights),
            has_measures: self.measures.applied_to(actual.has_measures),
        };
        if is_empty && expected != actual {
            return GeometryTree::empty(expected).wkb().into();
        }

        let one_part = 1_u32.to_le_bytes();
        match (expected.base, actual.base) {
            (multi, single) if single.multi() == Some(multi) => {
                [&actual.with_base(multi).header()[..], &one_part, wkb]
                    .concat()
                    .into()
            }
            // A header has five bytes, and the count of parts four.
            (WkbType::Point, WkbType::MultiPoint) if wkb.get(5..9) == Some(&one_part) => {
                wkb[9..].into()
            }
            _ => wkb.into(),
        }
    }
}
