//! Features as untyped rows, and rows as features.

use bytes::Bytes;
use geoclaim_common::values::{JsonWriter, Spelling};
use geoclaim_geometry::wkb;
use geoclaim_table::{
    HeadBuilder, RowHead, Rows,
    arrow_array::{Array as _, builder::StringBuilder, cast::AsArray as _},
};

use crate::{
    FeatureChange, RegionFeature,
    release::{ReleasedTable, spelling_of, untyped, widened},
};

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

pub(crate) fn change_of_row(rows: &Rows, row: usize) -> FeatureChange {
    match rows.flags.value(row) & (LEFT | DELETED) {
        0 => FeatureChange::Upsert,
        LEFT => FeatureChange::Left,
        _ => FeatureChange::Deleted,
    }
}

const fn flag_of(change: FeatureChange) -> u8 {
    match change {
        FeatureChange::Upsert => 0,
        FeatureChange::Left => LEFT,
        _ => DELETED,
    }
}

/// Converts features to untyped rows, whose properties are one column of JSON. All get the same placeholder
/// digest.
pub(crate) fn rows_of_features(features: &[RegionFeature]) -> Rows {
    let geometry_bytes = features
        .iter()
        .flat_map(|feature| &feature.wkb)
        .map(Bytes::len)
        .sum();
    let mut heads = HeadBuilder::with_capacity(features.len(), geometry_bytes);
    let mut properties = StringBuilder::new();
    for feature in features {
        let mut flags = flag_of(feature.change);
        if feature.has_number_id {
            flags |= RowHead::NUMBER_ID;
        }
        heads.push(RowHead {
            id: &feature.id,
            digest: Some(Default::default()),
            flags,
            geometry: feature.wkb.as_deref(),
            bbox: feature.wgs84_bbox.or(feature.bounds).map(widened),
            ..RowHead::default()
        });
        properties.append_option(feature.properties.as_deref());
    }
    untyped(heads, properties.finish())
}

pub(crate) fn feature_of_row(rows: &Rows, row: usize, form: PropertyForm) -> RegionFeature {
    let mut feature = feature_without_properties(rows, row);
    feature.properties = form.properties(rows, row);
    feature
}

/// Returns a row without its properties.
pub(crate) fn feature_without_properties(rows: &Rows, row: usize) -> RegionFeature {
    let geometry = rows.geometry(row);
    let mut feature = RegionFeature::bare(rows.id(row).to_owned(), change_of_row(rows, row));
    feature.wkb = geometry.map(Bytes::copy_from_slice);
    feature.bounds = geometry.and_then(wkb::bounds).flatten();
    feature.has_number_id = rows.flags.value(row) & RowHead::NUMBER_ID != 0;
    feature
}
