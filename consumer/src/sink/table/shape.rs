//! Shape of a table: all that decides its columns. Releases and copies store it as JSON.

use std::borrow::Cow;

use geoclaim_common::{schema::SchemaColumn, table::BinaryText};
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
    /// EPSG code of the coordinates.
    pub epsg: u16,
    /// How GeoJSON has its bytes. With hexadecimal digits, it also has its floats as GDAL writes them.
    pub binary: BinaryText,
}

/// Place of the ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableKey {
    /// In this column, which has whole numbers, texts or UUIDs.
    Column(String),
    /// In no column. They are whole numbers from 0 on, and the source may have a name for them.
    Whole(Option<String>),
    /// In no column. They are texts.
    Text,
}

/// Which geometries have a third coordinate. The numbers are those of a GeoPackage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names say it")]
pub enum TableHeights {
    None = 0,
    All = 1,
    Some = 2,
}

/// Names of the geometry types, by their number in WKB from 1 on.
pub const GEOMETRY_TYPES: [&str; 7] = [
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
];

impl TableShape {
    /// Returns the shape without what makes no difference to a database.
    #[must_use]
    pub fn of_copy(&self) -> Self {
        Self {
            columns: self
                .columns
                .iter()
                .map(|it| SchemaColumn::new(&it.name, it.kind))
                .collect(),
            binary: BinaryText::default(),
            ..self.clone()
        }
    }

    /// Returns the shape for clipped features, which can fall into parts, and lose their heights.
    #[must_use]
    pub fn clipped(mut self) -> Self {
        self.geometry_type = match self.type_number() {
            Some(number @ (2 | 3)) => Some(GEOMETRY_TYPES[number + 2].to_owned()),
            Some(7) => None,
            _ => self.geometry_type,
        };
        if self.heights == TableHeights::All {
            self.heights = TableHeights::Some;
        }
        self
    }

    fn type_number(&self) -> Option<usize> {
        let name = self.geometry_type.as_deref()?;
        GEOMETRY_TYPES
            .iter()
            .position(|it| *it == name)
            .map(|at| at + 1)
    }

    /// Returns the type of the geometries for a statement. An unknown name counts as any type.
    pub(in crate::sink) fn type_name(&self) -> &'static str {
        self.type_number()
            .map_or("Geometry", |number| GEOMETRY_TYPES[number - 1])
    }

    /// Returns a geometry with the type of the table, if it differs only in having one part,
    /// or is empty. Empty geometries have no say in the type.
    pub(in crate::sink) fn fitted<'a>(&self, wkb: &'a [u8], is_empty: bool) -> Cow<'a, [u8]> {
        let number_at = |at: usize| {
            wkb.get(at..)?
                .first_chunk()
                .copied()
                .map(u32::from_le_bytes)
        };
        let code = number_at(1).unwrap_or(0);
        if is_empty {
            return self.empty_geometry(code).into();
        }
        match (self.type_number(), code as usize % 1_000) {
            (Some(wanted), single @ 1..=3) if wanted == single + 3 => [
                &[1][..],
                &(code + 3).to_le_bytes(),
                &1_u32.to_le_bytes(),
                wkb,
            ]
            .concat()
            .into(),
            (Some(1), 4) if number_at(5) == Some(1) => wkb[9..].into(),
            _ => wkb.into(),
        }
    }

    /// Returns an empty geometry. What the table leaves open is as in this type code of WKB.
    fn empty_geometry(&self, code: u32) -> Vec<u8> {
        let number = self.type_number().map_or(code % 1_000, |it| it as u32);
        let has_heights = match self.heights {
            TableHeights::Some => code >= 1_000,
            heights => heights == TableHeights::All,
        };
        let code = number + 1_000 * u32::from(has_heights);
        let content = match number {
            1 => f64::NAN.to_le_bytes().repeat(2 + usize::from(has_heights)),
            _ => vec![0; 4],
        };
        [&[1][..], &code.to_le_bytes(), &content].concat()
    }
}
