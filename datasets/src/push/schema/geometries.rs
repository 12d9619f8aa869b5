//! Finds what the shape of an input says about its geometries: their type, their ordinates and their CRS.

use std::collections::BTreeSet;

use geoclaim_common::Fault;
use geoclaim_geometry::{
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::{GeometryKind, WkbType},
};
use geoclaim_table::{TableHeights, TableShape};

use super::shape::{SchemaFacts, only};
use crate::{
    push::input::read::InputFacts,
    release::{GeometryTypeRule, ReleasedTable},
};

/// Returns whether a column of one type can hold all these kinds. A multi type holds single geometries.
pub(crate) fn fit_type(kinds: &BTreeSet<GeometryKind>, base: WkbType) -> bool {
    kinds
        .iter()
        .all(|kind| kind.base == base || kind.base.multi() == Some(base))
}

/// Returns how the geometry type of a table is derived from its rows; `None` if it is not, as when
/// the sources declare it.
pub(crate) fn type_rule(facts: &InputFacts) -> Option<GeometryTypeRule> {
    let sources = &facts.sources;
    if sources.iter().all(|source| source.geometries.is_absent) {
        return None;
    }

    let declared = only(sources.iter().map(|source| source.geometries.kind)).flatten();
    if sources.iter().all(|source| source.geometries.lists_kinds) {
        let is_exact = declared.is_none_or(|declared| {
            facts
                .stats
                .kinds
                .iter()
                .all(|kind| kind.base == declared.base)
        });
        return is_exact.then_some(GeometryTypeRule::Listed);
    }
    let is_inferred = declared.is_none()
        && sources
            .iter()
            .any(|source| !source.has_types || source.key.is_frame);
    is_inferred.then_some(GeometryTypeRule::Inferred)
}

/// Gives a table the geometry type, the Z and M flags and the column widths that a push of changes
/// has derived for the same rows, if its schema differs in nothing else. Pushing the whole table
/// then makes no release.
pub(crate) fn keep_derived_schema(
    table: &mut ReleasedTable,
    earlier: &ReleasedTable,
    with_details: bool,
) {
    if !earlier.rules.has_derived_shape || earlier.tally != table.tally {
        return;
    }

    let old = &earlier.schema;
    let mut kept = table.clone();
    kept.schema = TableShape {
        geometry_type: old.geometry_type.clone(),
        heights: old.heights,
        measures: old.measures,
        extended_types: old.extended_types.clone(),
        widths: old.widths.clone(),
        ..kept.schema
    };
    if kept.schema != table.schema && earlier.describes(&kept, with_details) {
        kept.rules.has_derived_shape = true;
        *table = kept;
    }
}

/// Returns whether an export of a table in one CRS is read as another one.
fn is_written_as(original: &ReferenceSystem, read: &ReferenceSystem) -> bool {
    let written = original
        .projjson()
        .map(|json| ReferenceSystem::parse(&json.to_string()));
    written.is_some_and(|written| written.is_same(read))
        || (read.is_plain() && read.epsg == original.epsg)
}

impl SchemaFacts<'_> {
    /// Returns the type that all sources declare.
    fn declared(&self) -> Option<GeometryKind> {
        only(self.sources.iter().map(|source| source.geometries.kind)).flatten()
    }

    fn has_types(&self) -> bool {
        self.sources.iter().all(|source| source.has_types)
    }

    /// Returns the geometry type of the table; `None` if it allows any. That is the earlier type
    /// for an export, else the declared one if the geometries fit it, else the one that they all
    /// have.
    pub(super) fn geometry_type(&self) -> Option<String> {
        let kinds = &self.stats.kinds;
        if let Some(before) = self.before
            && self.is_export
            && before
                .geometry_type
                .as_deref()
                .and_then(GeometryKind::named)
                .is_none_or(|kind| fit_type(kinds, kind.base))
        {
            return before.geometry_type.clone();
        }

        if let Some(declared) = self.declared() {
            // A Shapefile calls its multipolygons polygons, and a layer for curves need not have any.
            let straight = declared.base.straight();
            let multi = straight.multi().unwrap_or(straight);
            let base = [declared.base, straight, multi]
                .into_iter()
                .find(|base| fit_type(kinds, *base))?;
            return Some(base.name().to_owned());
        }
        // A typed format that declares no geometry type allows any. A data frame cannot declare
        // one, so its type is inferred.
        if self.has_types() && !self.sources.iter().any(|source| source.key.is_frame) {
            return None;
        }

        if let Some(before) = self.before
            && (kinds.is_empty() || (before.geometry_type.is_none() && !self.infers_anew))
        {
            return before.geometry_type.clone();
        }
        only(kinds.iter().map(|kind| kind.base)).map(|base| base.name().to_owned())
    }

    /// Returns whether all, some or none of the geometries have Z, or M: `has` tests a type for that ordinate.
    /// Empty geometries count only in a table that allows any type.
    pub(super) fn ordinate_presence(
        &self,
        has_ordinate: fn(&GeometryKind) -> bool,
        before: Option<TableHeights>,
    ) -> TableHeights {
        let kinds = &self.stats.kinds;
        if self.is_export
            && let Some(before) = before
        {
            let still_holds = match before {
                TableHeights::None => !kinds.iter().any(has_ordinate),
                TableHeights::All => kinds.iter().all(has_ordinate),
                TableHeights::Some => true,
            };
            if still_holds {
                return before;
            }
        }

        let declared = self.declared();
        let mut presence: BTreeSet<bool> = kinds.iter().map(has_ordinate).collect();
        if declared.is_none() && self.has_types() {
            presence.extend(self.stats.empty_kinds.iter().map(has_ordinate));
        }
        let is_mixed = presence.len() == 2;
        if is_mixed {
            return TableHeights::Some;
        }
        match presence
            .first()
            .copied()
            .or(declared.as_ref().map(has_ordinate))
        {
            Some(true) => TableHeights::All,
            Some(false) => TableHeights::None,
            None => before.unwrap_or_default(),
        }
    }

    pub(super) fn extended_types(&self) -> BTreeSet<String> {
        let of_column = self
            .geometry_type()
            .filter(|name| GeometryKind::named(name).is_some_and(GeometryKind::is_extended));
        self.stats
            .extended_types
            .iter()
            .cloned()
            .chain(of_column)
            .collect()
    }

    /// Returns how the edges are interpolated; `None` if they are straight, as always in a
    /// projected or local CRS. Fails if the sources disagree.
    pub(super) fn edges(&self, crs: &ReferenceSystem) -> Result<Option<String>, Fault> {
        let edges: BTreeSet<_> = self
            .sources
            .iter()
            .map(|source| source.geometries.edges)
            .collect();
        if edges.len() > 1 {
            return Err(Fault::malformed(message!(
                "cannot push the input: a table has one kind of edges, but only some sources have geodesic ones; hint: push them as two datasets"
            )));
        }
        if crs.is_projected() || crs.is_local() {
            return Ok(None);
        }
        Ok(only(edges).flatten().map(str::to_owned))
    }

    /// Returns each CRS that the sources and their rows have, once.
    fn distinct_crs(&self) -> Vec<ReferenceSystem> {
        let codes = &self.stats.epsg_codes;
        let declared: Vec<_> = self
            .sources
            .iter()
            .filter_map(|source| source.geometries.system.as_ref())
            // A CRS that no geometry is in does not count, unless there are no coordinates at all.
            .filter(|crs| codes.is_empty() || codes.contains(&crs.epsg))
            .collect();
        // Only a table declares a CRS without a code.
        let undeclared = codes
            .iter()
            .filter(|&&code| code != NO_CODE && declared.iter().all(|crs| crs.epsg != code))
            .map(|code| ReferenceSystem::of_code(*code));

        // An unknown CRS counts as WGS 84 if the coordinates can be degrees. A table whose CRS has
        // been unknown keeps that.
        let is_in_degrees = !self.stats.exceeds_degrees
            && self.before.is_none_or(|schema| !schema.system.is_unknown());
        let mut all_crs = Vec::<ReferenceSystem>::new();
        for mut crs in declared.iter().copied().cloned().chain(undeclared) {
            if crs.is_unknown() && is_in_degrees {
                crs = ReferenceSystem::of_code(WGS_84);
            }
            let is_known = all_crs
                .iter()
                .any(|known| known.is_same(&crs) || (known.epsg == crs.epsg && crs.is_plain()));
            if !is_known {
                all_crs.push(crs);
            }
        }
        all_crs
    }

    /// Returns the CRS of the table, and fails if the input has several. Without any, it is the
    /// earlier one, or WGS 84.
    pub(crate) fn crs(&self) -> Result<ReferenceSystem, Fault> {
        let all_crs = self.distinct_crs();
        if all_crs.len() > 1 && !self.stats.epsg_codes.is_empty() {
            let names = all_crs
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ");
            return Err(Fault::malformed(message!(
                "cannot push the input: a table has one CRS, but it has {names}; hint: transform it with ogr2ogr -t_srs"
            )));
        }

        // Another spelling of the same CRS is no change.
        let before = self.before.map(|schema| &schema.system);
        Ok(match (all_crs.into_iter().next(), before) {
            (Some(crs), Some(before)) if before.is_same(&crs) && before.wkt().is_some() => {
                before.clone()
            }
            (Some(crs), Some(before)) if self.is_export && is_written_as(before, &crs) => {
                before.clone()
            }
            (Some(crs), _) => crs,
            (None, before) => before.cloned().unwrap_or(ReferenceSystem::of_code(WGS_84)),
        })
    }
}
