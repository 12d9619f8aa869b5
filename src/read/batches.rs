//! Features as untyped rows, and rows as features.

use bytes::Bytes;
use geoclaim_common::values::{JsonWriter, Spelling};
use geoclaim_geometry::wkb;
use geoclaim_table::{
    HeadBuilder, RowHead, Rows,
    arrow_array::{Array as _, builder::StringBuilder, cast::AsArray as _},
};

use super::{FeatureChange, RegionFeature};
use crate::release::{ReleasedTable, spelling_of, untyped, widened};

/// Flags of the row of a feature that has left, or was deleted. No release has them.
const LEFT: u8 = 64;
const DELETED: u8 = 128;

/// How the cells of rows become properties.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PropertyForm {
    /// The rows are untyped, and have the text.
    #[cfg_attr(not(feature = "parquet"), allow(dead_code))]
    Text,
    Cells(Spelling),
}

impl PropertyForm {
    pub(crate) fn of(table: &ReleasedTable) -> Self {
        Self::Cells(spelling_of(&table.schema))
    }

    fn properties(self, rows: &Rows, row: usize) -> Option<String> {
        let Self::Cells(spelling) = self else {
            let texts = rows.cells[0].as_string::<i32>();
            return texts.is_valid(row).then(|| texts.value(row).to_owned());
        };
        let mut text = Vec::with_capacity(32 * rows.columns.len());
        rows.write_properties(row, &mut JsonWriter::new(spelling), &mut text);
        String::from_utf8(text).ok()
    }
}

impl FeatureChange {
    pub(crate) fn of_row(rows: &Rows, row: usize) -> Self {
        match rows.flags.value(row) & (LEFT | DELETED) {
            0 => Self::Upsert,
            LEFT => Self::Left,
            _ => Self::Deleted,
        }
    }

    const fn flag(self) -> u8 {
        match self {
            Self::Upsert => 0,
            Self::Left => LEFT,
            Self::Deleted => DELETED,
        }
    }
}

impl RegionFeature {
    /// Returns untyped rows. Each has the same digest.
    pub(crate) fn rows_of(features: &[Self]) -> Rows {
        let geometry_bytes = features.iter().flat_map(|it| &it.wkb).map(Bytes::len).sum();
        let mut heads = HeadBuilder::with_capacity(features.len(), geometry_bytes);
        let mut properties = StringBuilder::new();
        for feature in features {
            heads.push(RowHead {
                id: &feature.id,
                digest: Some(Default::default()),
                flags: feature.change.flag()
                    | if feature.has_number_id {
                        RowHead::NUMBER_ID
                    } else {
                        0
                    },
                geometry: feature.wkb.as_deref(),
                bbox: feature.place.or(feature.bounds).map(widened),
                ..RowHead::default()
            });
            properties.append_option(feature.properties.as_deref());
        }
        untyped(heads, properties.finish())
    }

    pub(crate) fn of_row(rows: &Rows, row: usize, form: PropertyForm) -> Self {
        Self {
            properties: form.properties(rows, row),
            ..Self::shape_of_row(rows, row)
        }
    }

    /// Returns a row without its properties.
    pub(crate) fn shape_of_row(rows: &Rows, row: usize) -> Self {
        let geometry = rows.geometry(row);
        Self {
            wkb: geometry.map(Bytes::copy_from_slice),
            bounds: geometry.and_then(wkb::bounds).flatten(),
            has_number_id: rows.flags.value(row) & RowHead::NUMBER_ID != 0,
            ..Self::bare(rows.id(row).to_owned(), FeatureChange::of_row(rows, row))
        }
    }
}
