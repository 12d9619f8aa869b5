//! Finds the geometry type, the ordinates and the arcs that a push of the whole table would declare after the changes.
//!
//! The upserts widen the shape. If it then allows several kinds of geometries, the other rows are read until they
//! show that it must.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, Setting, values::Spelling};
use geoclaim_geometry::{system::WGS_84, wkb::GeometryKind};
use geoclaim_producer::{IdRule, publish::table::SourceFacts};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{TableHeights, TableShape};

use super::refusal;
use crate::{
    push::{
        draft::table::StagedInput,
        input::statistics::{RowStatistics, StatisticsCollector},
        schema::{
            geometries::fit_type,
            shape::{family, only},
        },
    },
    release::{GeometryTypeRule, ReleaseFiles, ReleasedTable, StagedTable},
};

/// Returns the kinds that count for the type of a table with a rule.
fn typical_kinds(stats: &RowStatistics, rule: GeometryTypeRule) -> BTreeSet<GeometryKind> {
    let kinds = stats.kinds.iter();
    match rule {
        GeometryTypeRule::Listed => kinds.chain(&stats.empty_kinds).copied().collect(),
        GeometryTypeRule::Inferred => kinds.map(|kind| GeometryKind::flat(kind.base)).collect(),
    }
}

/// Returns whether all, some or none of the geometries have Z (or M), once `kinds` are added to a
/// table.
fn widen_ordinate(
    old: TableHeights,
    kinds: &BTreeSet<GeometryKind>,
    has_ordinate: fn(&GeometryKind) -> bool,
) -> TableHeights {
    match old {
        TableHeights::None if !kinds.iter().any(has_ordinate) => old,
        TableHeights::All if kinds.iter().all(has_ordinate) => old,
        _ => TableHeights::Some,
    }
}

/// Returns whether all, some or none of the geometries have Z (or M), if a table has only these
/// `kinds`. Only `Some` is ever narrowed.
fn narrow_ordinate(
    old: TableHeights,
    kinds: &BTreeSet<GeometryKind>,
    has_ordinate: fn(&GeometryKind) -> bool,
) -> TableHeights {
    match old {
        TableHeights::Some if !kinds.iter().any(has_ordinate) => TableHeights::None,
        TableHeights::Some if kinds.iter().all(has_ordinate) => TableHeights::All,
        _ => old,
    }
}

/// Widens the geometry type and the Z and M flags of a schema, so that they allow the geometries of
/// the upserts. Refuses another family of types, such as points among polygons, unless
/// `allows_other_kinds`.
pub(super) fn widen(
    schema: &mut TableShape,
    upserts: &StagedInput,
    rule: Option<GeometryTypeRule>,
    allows_other_kinds: bool,
) -> Result<(), Fault> {
    let stats = &upserts.facts.stats;
    let kinds = &stats.kinds;
    schema.heights = widen_ordinate(schema.heights, kinds, |kind| kind.has_heights);
    schema.measures = widen_ordinate(schema.measures, kinds, |kind| kind.has_measures);
    schema
        .extended_types
        .extend(stats.extended_types.iter().cloned());

    let Some(old) = schema
        .geometry_type
        .as_deref()
        .and_then(GeometryKind::named)
    else {
        // The table allows any type already.
        return Ok(());
    };
    if !allows_other_kinds
        && !fit_type(kinds, old.base)
        && let Some(other_kind) = kinds.iter().find(|kind| family(**kind) != family(old))
    {
        let cause = format!(
            "the geometries of the table are of the type {}, and an upsert has a {}",
            old.name(),
            other_kind.name()
        );
        return Err(refusal(&cause, "check the input, or allow this").about(Setting::SchemaChange));
    }

    if let Some(rule) = rule {
        if typical_kinds(stats, rule)
            .iter()
            .any(|kind| kind.base != old.base)
            || (rule == GeometryTypeRule::Listed && schema.has_mixed_dimensions())
        {
            schema.geometry_type = None;
        }
    } else if !fit_type(kinds, old.base) {
        // A layer has one type. In other formats, single and multi geometries together have none.
        let are_layers =
            upserts.facts.sources.iter().all(|source| {
                source.spelling == Spelling::Layer && source.geometries.kind.is_some()
            });
        let multi = old
            .base
            .multi()
            .filter(|multi| are_layers && fit_type(kinds, *multi));
        schema.geometry_type = multi.map(|multi| multi.name().to_owned());
    }
    Ok(())
}

/// Returns `wide` with only the Z, M and curved types that the geometries in `stats` need. With a
/// `rule`, the geometry type is derived from them too.
fn narrow_schema(
    wide: &TableShape,
    stats: &RowStatistics,
    rule: Option<GeometryTypeRule>,
) -> TableShape {
    let mut schema = wide.clone();
    if let Some(rule) = rule {
        schema.geometry_type =
            only(typical_kinds(stats, rule)).map(|kind| kind.base.name().to_owned());
    }

    let mut kinds = stats.kinds.clone();
    if rule == Some(GeometryTypeRule::Listed) {
        kinds.extend(&stats.empty_kinds);
    }
    schema.heights = narrow_ordinate(wide.heights, &kinds, |kind| kind.has_heights);
    schema.measures = narrow_ordinate(wide.measures, &kinds, |kind| kind.has_measures);

    schema.extended_types.retain(|name| {
        stats.extended_types.contains(name) || schema.geometry_type.as_ref() == Some(name)
    });
    schema
}

/// Returns the narrowest schema within `wide` that allows all geometries of a table after its
/// changes. Starts from the statistics of the `upserts`, and reads the untouched geometries only as
/// long as they can alter the result.
pub(super) fn narrowest_schema(
    wide: TableShape,
    upserts: RowStatistics,
    staged: &StagedTable,
    files: &ReleaseFiles,
    old: &ReleasedTable,
    worker: &Worker,
) -> Result<TableShape, Fault> {
    // A table of GeoJSON or CSV that has lost its type keeps none.
    let rule = old.rules.geometry_type.filter(|rule| {
        wide.geometry_type.is_none()
            && (*rule == GeometryTypeRule::Listed || old.schema.geometry_type.is_some())
    });
    // Reading stops once the geometries so far need all that `wide` allows.
    let can_narrow = |stats: &RowStatistics| {
        narrow_schema(&wide, stats, rule) != wide || (rule.is_some() && stats.kinds.is_empty())
    };
    if !can_narrow(&upserts) {
        return Ok(wide);
    }

    // Only the geometry types count here, so the source, the id rule and the CRS are placeholders.
    let source = SourceFacts::default();
    let ids = IdRule::Member;
    let mut collector = StatisticsCollector::new(&source, &ids);
    collector.stats = upserts;
    staged.each_untouched_geometry(files, old, worker, &mut |geometries| {
        for wkb in geometries {
            collector.add_geometry(wkb, WGS_84);
        }
        can_narrow(&collector.stats)
    })?;
    Ok(narrow_schema(&wide, &collector.stats, rule))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heights_stay_mixed_only_while_the_geometries_differ_in_them() {
        let narrow_schema = |names: &[&str]| {
            let kinds = names
                .iter()
                .map(|name| GeometryKind::named(name).unwrap())
                .collect();
            narrow_ordinate(TableHeights::Some, &kinds, |kind| kind.has_heights)
        };
        assert_eq!(narrow_schema(&[]), TableHeights::None);
        assert_eq!(narrow_schema(&["Point"]), TableHeights::None);
        assert_eq!(narrow_schema(&["Point Z"]), TableHeights::All);
        assert_eq!(narrow_schema(&["Point", "Point Z"]), TableHeights::Some);
    }
}
