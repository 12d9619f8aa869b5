//! The CRS that a database declares for a layer outside the type of its column.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::LayerTables;
use geoclaim_geometry::system::ReferenceSystem;
use geoclaim_table::TableShape;

use super::{create::SRID_CHECK, session::Session};
use crate::TableChange;

/// What `spatial_ref_sys` has for the CRS of a layer.
#[derive(PartialEq, Eq)]
enum SridDefinition {
    Right,
    Missing,
    Other,
}

/// Describes the CRS that the layer declares, unless it is that of the shape.
pub(super) async fn differing_crs(
    session: &Session,
    tables: &LayerTables,
    shape: &TableShape,
) -> Result<Option<String>, Fault> {
    if let Some(srid) = other_checked_srid(session, tables, shape).await? {
        return Ok(Some(format!("SRID {srid}")));
    }
    let srid = shape.system.srid();
    Ok(match definition(session, shape).await? {
        SridDefinition::Right => None,
        SridDefinition::Missing => Some(format!("SRID {srid}, which the database does not define")),
        SridDefinition::Other => Some(format!("another definition of SRID {srid}")),
    })
}

/// Returns the SRID that the check of a column with mixed dimensions demands, unless it is that of the shape.
async fn other_checked_srid(
    session: &Session,
    tables: &LayerTables,
    shape: &TableShape,
) -> Result<Option<String>, Fault> {
    const SRID: &str = "SELECT coalesce(substring(pg_get_constraintdef(oid) FROM '= ([0-9]+)'), '0') FROM pg_constraint
      WHERE conrelid = to_regclass($1) AND conname = $2::text";
    if !shape.has_mixed_dimensions() {
        return Ok(None);
    }
    let table = tables.table("features");
    let checked = session.texts(SRID, &[&table, &SRID_CHECK]).await?.pop();
    Ok(checked.filter(|srid| *srid != shape.system.srid().to_string()))
}

/// Compares the definition of a custom CRS. That of a registered one comes with PostGIS.
async fn definition(session: &Session, shape: &TableShape) -> Result<SridDefinition, Fault> {
    const IS_READABLE: &str =
        "SELECT WHERE has_table_privilege(to_regclass('spatial_ref_sys'), 'SELECT')";
    const STORED: &str = "SELECT concat(srtext) FROM spatial_ref_sys WHERE srid = $1";
    let crs = &shape.system;
    let is_custom = !shape.lacks_geometry && crs.authority().is_none() && crs.srid() != 0;
    if !is_custom || !session.has_row(IS_READABLE, &[]).await? {
        return Ok(SridDefinition::Right);
    }
    let srid = crs.srid().cast_signed();
    Ok(match session.texts(STORED, &[&srid]).await?.pop() {
        None => SridDefinition::Missing,
        Some(stored) if crs.wkt().is_none_or(|wkt| wkt == stored) => SridDefinition::Right,
        Some(stored) if ReferenceSystem::parse(&stored).is_same(crs) => SridDefinition::Right,
        Some(_) => SridDefinition::Other,
    })
}

/// Drops a check that demands another CRS than that of a change. Fails if `spatial_ref_sys` has
/// another definition, because other tables can rely on that.
pub(super) async fn restore(
    session: &Session,
    tables: &LayerTables,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    if definition(session, change.shape).await? == SridDefinition::Other {
        let srid = change.shape.system.srid();
        let detail = message!(
            "cannot pull into the layer {:?}: spatial_ref_sys has another definition for its SRID {srid}; hint: delete that row, and pull again",
            tables.name()
        );
        return Err(Fault::new(FaultKind::Rejected, detail));
    }

    if other_checked_srid(session, tables, change.shape)
        .await?
        .is_none()
    {
        return Ok(());
    }
    let table = tables.table("features");
    session.lock(std::slice::from_ref(&table), change).await?;
    session
        .run(&format!("ALTER TABLE {table} DROP CONSTRAINT {SRID_CHECK}"))
        .await
}
