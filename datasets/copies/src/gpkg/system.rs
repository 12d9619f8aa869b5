//! The CRS that a file declares for a layer. Another program can change it without touching a row.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::gpkg::{check, connection::LayerConnection};
use geoclaim_geometry::system::ReferenceSystem;
use geoclaim_table::TableShape;
use rusqlite::{Connection, OptionalExtension as _, Result};

use super::rows::{RowFailure, srs_id};

/// Describes the CRS that the layer declares, unless it is that of the shape.
pub(super) fn differing_crs(
    connection: LayerConnection<'_>,
    shape: &TableShape,
) -> Result<Option<String>> {
    if shape.lacks_geometry {
        return Ok(None);
    }
    match check::other_srs(connection, srs_id(shape))? {
        Some(other) => Ok(Some(other)),
        None => other_definition(connection.file, shape),
    }
}

/// Checks the record of `gpkg_spatial_ref_sys` for the layer's SRS id. Returns a phrase for a
/// message if it is missing or defines another CRS.
fn other_definition(file: &Connection, shape: &TableShape) -> Result<Option<String>> {
    const DEFINITION: &str = "SELECT CAST(organization AS TEXT), CAST(organization_coordsys_id AS INTEGER), CAST(definition AS TEXT)
      FROM gpkg_spatial_ref_sys WHERE srs_id = ?1";
    let id = srs_id(shape);
    // The standard reserves 0 and -1 for an undefined CRS.
    if id <= 0 {
        return Ok(None);
    }
    let record = file.query_row(DEFINITION, [id], |row| row.try_into());
    let Some((authority, code, wkt)): Option<(String, i64, String)> = record.optional()? else {
        return Ok(Some(format!("SRS {id}, which the file does not define")));
    };

    let crs = &shape.system;
    let declared = ReferenceSystem::of_record(&authority, code, &wkt);
    let defined = ReferenceSystem::parse(&wkt);
    let is_our_text = crs.wkt().is_some_and(|our_wkt| our_wkt == wkt);
    // Programs spell the definition of a registered CRS in many ways.
    let is_right = match crs.authority() {
        Some((_, our_code)) => {
            let wkt_has_other_code = defined
                .authority()
                .is_some_and(|(_, wkt_code)| wkt_code != our_code);
            i64::from(our_code) == code
                && (is_our_text || (declared.srid() == our_code && !wkt_has_other_code))
        }
        None => is_our_text || declared.is_same(crs),
    };
    Ok((!is_right).then(|| format!("another definition of SRS {id}")))
}

/// Removes a wrong definition of the shape's CRS, so that the right one can be added.
pub(super) fn remove_wrong_definition(
    connection: LayerConnection<'_>,
    shape: &TableShape,
) -> Result<(), RowFailure> {
    const FOREIGN_LAYER: &str = "SELECT table_name FROM gpkg_geometry_columns WHERE srs_id = ?1 AND table_name <> {features_name} COLLATE NOCASE
      AND NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE tbl_name = table_name COLLATE NOCASE AND name GLOB '*geoclaim_*mark')";
    let file = connection.file;
    let id = srs_id(shape);
    let is_defined = "SELECT 1 FROM gpkg_spatial_ref_sys WHERE srs_id = ?1";
    if !file.prepare(is_defined)?.exists([id])? || other_definition(file, shape)?.is_none() {
        return Ok(());
    }

    // A layer without the marker index is from another program, and relies on the definition.
    let foreign = connection.query_row(FOREIGN_LAYER, [id], |row| row.get::<_, String>(0));
    if let Some(foreign) = foreign.optional()? {
        let detail = message!(
            "cannot pull into the layer {:?}: it needs SRS {id} for {}, but the layer {foreign:?} uses another definition under that number; hint: pull into another file",
            connection.tables.name(),
            shape.system
        );
        return Err(Fault::new(FaultKind::Rejected, detail).into());
    }

    file.execute("DELETE FROM gpkg_spatial_ref_sys WHERE srs_id = ?1", [id])?;
    Ok(())
}
