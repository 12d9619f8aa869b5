//! Geometry type of the layer, as the GeoPackage standard records it.

use std::borrow::Cow;

use rusqlite::{OptionalExtension as _, Result, params};

use super::connection::LayerConnection;

/// Names of the geometry types, by their codes. The first one is for layers with several types.
const GEOMETRY_TYPES: [&str; 8] = [
    "GEOMETRY",
    "POINT",
    "LINESTRING",
    "POLYGON",
    "MULTIPOINT",
    "MULTILINESTRING",
    "MULTIPOLYGON",
    "GEOMETRYCOLLECTION",
];

/// Geometry type of a layer, as the table `gpkg_geometry_columns` has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LayerType {
    name: Cow<'static, str>,
    /// Heights: 0 none, 1 all geometries, 2 some.
    z: i64,
}

impl LayerType {
    pub(super) fn load(connection: LayerConnection<'_>) -> Result<Self> {
        let layer =
            "SELECT geometry_type_name, z FROM gpkg_geometry_columns WHERE table_name = 'features'";
        connection.query_row(layer, [], |row| {
            Ok(Self {
                name: Cow::Owned(row.get(0)?),
                z: row.get(1)?,
            })
        })
    }

    /// Adjusts the type of the layer to a new geometry. The layer has the type of its geometries as
    /// long as all have the same one.
    pub(super) fn fit(
        &mut self,
        transaction: LayerConnection<'_>,
        blob: Option<&[u8]>,
    ) -> Result<()> {
        let Some(found) = blob.and_then(Self::of) else {
            return Ok(());
        };
        if *self == found {
            return Ok(());
        }
        let has_any = "SELECT 1 FROM features WHERE geom IS NOT NULL";
        let has_any = transaction.prepare_cached(has_any)?.exists([])?;
        let layer = match has_any {
            true => self.with(&found),
            false => found,
        };
        if *self == layer {
            return Ok(());
        }
        transaction.execute(
            "UPDATE gpkg_geometry_columns SET geometry_type_name = ?1, z = ?2 WHERE table_name = 'features'",
            params![layer.name, layer.z],
        )?;
        *self = layer;
        self.declare(transaction)
    }

    /// Returns whether a geometry leaves the type as it is, in a layer that has one already.
    pub(super) fn holds(&self, blob: Option<&[u8]>) -> bool {
        let found = blob.and_then(Self::of);
        found.is_none_or(|found| self.with(&found) == *self)
    }

    /// Declares the column `geom` with this type, as the standard requires.
    ///
    /// SQLite has no statement for this. Its documentation recommends to edit the schema if the
    /// stored values stay the same.
    pub(super) fn declare(&self, transaction: LayerConnection<'_>) -> Result<()> {
        let declared = "SELECT type FROM pragma_table_info('features') WHERE name = 'geom'";
        let declared: Option<String> = transaction
            .query_row(declared, [], |row| row.get(0))
            .optional()?;
        let Some(declared) = declared.filter(|declared| *declared != self.name) else {
            return Ok(());
        };
        transaction
            .file
            .pragma_update(None, "writable_schema", true)?;
        let name_end = format!("CREATE TABLE {}", transaction.tables.name())
            .chars()
            .count() as i64;
        // Other programs can have written the name of the column in double quotes.
        let edited = [" geom", "\"geom\""].into_iter().try_for_each(|column| {
            let edit = "UPDATE sqlite_schema SET sql = substr(sql, 1, ?3) || replace(substr(sql, ?3 + 1), ?1, ?2)
              WHERE type = 'table' AND name = 'features'";
            let [from, to] = [&*declared, &self.name].map(|name| format!("{column} {name},"));
            transaction.execute(edit, params![from, to, name_end]).map(drop)
        });
        // Ends the editing and reads the schema again.
        transaction
            .file
            .pragma_update(None, "writable_schema", "RESET")?;
        edited?;
        // Other connections then read it again, too. This must come last: after a rollback, SQLite
        // forgets the edited schema only if it knows of a change.
        let version: i64 = transaction
            .file
            .pragma_query_value(None, "schema_version", |row| row.get(0))?;
        transaction
            .file
            .pragma_update(None, "schema_version", version + 1)
    }

    /// Returns the type of a geometry blob.
    fn of(blob: &[u8]) -> Option<Self> {
        // The header has a box if the envelope bits of the flags are set. The type follows the byte
        // order.
        let start = if blob.get(3)? & 0b1110 == 0 { 8 } else { 40 };
        let code = u32::from_le_bytes(blob.get(start + 1..start + 5)?.try_into().ok()?);
        Some(Self {
            name: (*GEOMETRY_TYPES.get(code as usize % 1_000)?).into(),
            z: i64::from(code >= 1_000),
        })
    }

    /// Returns the type of a layer with geometries of both types.
    fn with(&self, other: &Self) -> Self {
        Self {
            name: match self.name == other.name {
                true => self.name.clone(),
                false => GEOMETRY_TYPES[0].into(),
            },
            z: if self.z == other.z { self.z } else { 2 },
        }
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    use super::*;
    use crate::sink::gpkg::schema;

    /// Checks that a connection notices a change of another one after its own was rolled back.
    /// Otherwise, it would damage the new index.
    #[test]
    fn a_type_that_is_rolled_back_leaves_no_trace() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Connection::open(folder.path().join("x.gpkg")).unwrap();
        let mut consumer = open();
        let tables = &schema::prepare(&mut consumer, "features").unwrap().unwrap();
        let transaction = consumer.transaction().unwrap();
        let points = LayerType {
            name: "POINT".into(),
            z: 0,
        };
        points
            .declare(LayerConnection {
                file: &transaction,
                tables,
            })
            .unwrap();
        transaction.rollback().unwrap();
        let other = open();
        let index = "CREATE INDEX other ON features (areas)";
        other.execute_batch(index).unwrap();
        let row = "INSERT INTO features (feature_id, areas, event_id) VALUES ('a', '', 'e')";
        consumer.execute(row, []).unwrap();
        let check = other.query_row("PRAGMA integrity_check", [], |row| row.get::<_, String>(0));
        assert_eq!(check.as_deref(), Ok("ok"));
    }
}
