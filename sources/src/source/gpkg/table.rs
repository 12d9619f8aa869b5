//! Describes a table of a GeoPackage: its key, its columns and its geometries.

use std::collections::{BTreeMap, HashMap};

use geoclaim_common::schema::{ColumnType, Schema, SchemaColumn};
use geoclaim_geometry::{
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::GeometryKind,
};
use rusqlite::{Connection, OptionalExtension as _, Result};

use super::{cells, damaged, moment::LentConnection};
use crate::table::{geometry_type, quoted};

/// Open table.
#[derive(Debug)]
pub(in crate::source) struct GpkgTable {
    pub(super) connection: LentConnection,
    pub(super) name: String,
    /// Expression for the primary key, or else for the number of a row.
    key: String,
    /// Column with that key; empty if there is none.
    key_column: String,
    /// Name that this column has in the source.
    pub(in crate::source) key_name: String,
    /// Column that a copy has added for ids that are texts. It is no property.
    pub(in crate::source) added_ids: Option<String>,
    /// A primary key of another type, in a table without geometry.
    pub(in crate::source) natural_key: Option<String>,
    /// Columns of a primary key that is not one whole number, in its order.
    pub(in crate::source) declared_key: Vec<String>,
    /// Most characters in the columns that declare a limit.
    pub(in crate::source) widths: BTreeMap<String, u32>,
    /// Empty for a table without geometry.
    pub(in crate::source) geometry: String,
    /// The other columns, each with its name in the table.
    pub(in crate::source) columns: Vec<(String, SchemaColumn)>,
    /// By their names in the table, the columns whose values show another type than the text that `columns` has.
    pub(super) affinities: HashMap<String, ColumnType>,
    pub(in crate::source) kind: Option<GeometryKind>,
    pub(in crate::source) system: ReferenceSystem,
}

impl GpkgTable {
    /// Opens a layer. Returns `None` if it has geometries, and is a view or has no whole numbers as its primary key.
    pub(in crate::source) fn open(
        connection: LentConnection,
        name: &str,
    ) -> Result<Option<Self>, String> {
        Self::describe(connection, name).map_err(damaged)
    }

    fn describe(connection: LentConnection, name: &str) -> Result<Option<Self>> {
        let none = || (String::new(), None, ReferenceSystem::of_code(WGS_84));
        let (geometry, kind, system) = geometry_column(&connection, name)?.unwrap_or_else(none);
        let list = "SELECT name, upper(type), pk > 0 FROM pragma_table_xinfo(?1) WHERE hidden <> 1";
        let all = connection
            .prepare(list)?
            .query_map([name], |row| row.try_into())?
            .collect::<Result<Vec<(String, String, bool)>>>()?;
        let keys = Vec::from_iter(all.iter().filter(|(.., is_key)| *is_key));
        let (key_column, natural_key) = match keys[..] {
            [(key, kind, _)] if kind == "INTEGER" => (key.clone(), None),
            _ if !geometry.is_empty() || all.is_empty() => return Ok(None),
            [(key, ..)] => (String::new(), Some(key.clone())),
            _ => (String::new(), None),
        };
        if !geometry.is_empty() && !all.iter().any(|it| it.0.eq_ignore_ascii_case(&geometry)) {
            // SQLite would take its name in quotes for a text.
            return Err(rusqlite::Error::InvalidColumnName(geometry));
        }
        let mut table = Self {
            system,
            kind,
            name: name.to_owned(),
            columns: Vec::new(),
            affinities: HashMap::new(),
            widths: BTreeMap::new(),
            declared_key: declared_key(&connection, name)?,
            connection,
            key: match &*key_column {
                "" => "row_number() OVER ()".to_owned(),
                column => quoted(column),
            },
            key_name: key_column.clone(),
            key_column,
            natural_key,
            added_ids: None,
            geometry,
        };
        for (column, declared, _) in all {
            if column != table.key_column && !column.eq_ignore_ascii_case(&table.geometry) {
                let kind = table.type_of(&column, &declared)?;
                if let Some(found) =
                    cells::by_affinity(&declared).filter(|_| kind == ColumnType::Text)
                {
                    table.affinities.insert(column.clone(), found);
                }
                if let Some(width) = width_of(&declared) {
                    table.widths.insert(column.clone(), width);
                }
                table
                    .columns
                    .push((column.clone(), SchemaColumn::new(column, kind)));
            }
        }
        Ok(Some(table))
    }

    fn type_of(&self, column: &str, declared: &str) -> Result<ColumnType> {
        let connection = &self.connection;
        Ok(match cells::declared_type(declared) {
            ColumnType::Text if connection.table_exists(None, "gpkg_data_columns")? => {
                let json = "SELECT 1 FROM gpkg_data_columns WHERE table_name = ?1 COLLATE NOCASE
                    AND column_name = ?2 COLLATE NOCASE AND lower(mime_type) = 'application/json'";
                match connection.prepare(json)?.exists([&self.name, column])? {
                    true => ColumnType::Json,
                    false => ColumnType::Text,
                }
            }
            // The standard demands UTC, but most programs also write times without a zone.
            ColumnType::Timestamp => {
                let (column, table) = (quoted(column), quoted(&self.name));
                let first = format!(
                    "SELECT substr({column}, 12) GLOB '*[Z+-]*' FROM {table} WHERE {column} NOT NULL LIMIT 1"
                );
                match connection
                    .query_row(&first, [], |row| row.get(0))
                    .optional()?
                {
                    Some(false) => ColumnType::LocalTimestamp,
                    _ => ColumnType::Timestamp,
                }
            }
            ColumnType::Binary if self.is_untyped_in_view(column)? => ColumnType::Text,
            kind => kind,
        })
    }

    /// Returns whether a column of a view has numbers. SQLite declares it as `BLOB` if its table declares no type.
    fn is_untyped_in_view(&self, column: &str) -> Result<bool> {
        const VIEW: &str =
            "SELECT 1 FROM sqlite_schema WHERE type = 'view' AND name = ?1 COLLATE NOCASE";
        let numbers = format!(
            "SELECT 1 FROM {} WHERE typeof({}) IN ('integer', 'real')",
            quoted(&self.name),
            quoted(column)
        );
        Ok(self.connection.prepare(VIEW)?.exists([&self.name])?
            && self.connection.prepare(&numbers)?.exists([])?)
    }

    pub(in crate::source) fn schema(&self) -> Schema {
        let mut schema = Schema::default();
        let column = |(stored, it): &(String, SchemaColumn)| {
            SchemaColumn::new(
                &it.name,
                self.affinities.get(stored).copied().unwrap_or(it.kind),
            )
        };
        schema.columns = self.columns.iter().map(column).collect();
        schema.geometry_type = geometry_type(self.kind);
        schema.crs = self
            .system
            .description()
            .filter(|_| !self.geometry.is_empty());
        schema
    }

    /// Returns the coordinate epoch. Only a file that has one has its column.
    pub(in crate::source) fn epoch(&self) -> Option<f64> {
        const EPOCH: &str = "SELECT s.epoch FROM gpkg_spatial_ref_sys s
            JOIN gpkg_geometry_columns USING (srs_id) WHERE table_name = ?1 COLLATE NOCASE";
        let found = self
            .connection
            .query_row(EPOCH, [&self.name], |row| row.get(0));
        found.ok()
    }

    /// Returns the index of a column.
    pub(in crate::source) fn column(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|(_, it)| it.name == name)
    }

    pub(in crate::source) fn add_key_as_column(&mut self) {
        let column = SchemaColumn::new(&self.key_name, ColumnType::Int64);
        self.columns.insert(0, (self.key_column.clone(), column));
    }

    /// Returns whether a column has a different value in each row.
    pub(in crate::source) fn is_unique(&self, column: usize) -> Result<bool, String> {
        let column = quoted(&self.columns[column].0);
        Ok(self.number(&format!("count(DISTINCT {column}) = count(*)"))? == 1)
    }

    /// Returns whether each row has a value in a column. SQLite allows null in a primary key.
    pub(in crate::source) fn is_complete(&self, column: usize) -> Result<bool, String> {
        let column = quoted(&self.columns[column].0);
        Ok(self.number(&format!("count({column}) = count(*)"))? == 1)
    }

    /// Returns the result of an aggregate over all rows.
    pub(in crate::source) fn number(&self, aggregate: &str) -> Result<i64, String> {
        let query = format!("SELECT {aggregate} FROM {}", quoted(&self.name));
        let number = self.connection.query_row(&query, [], |row| row.get(0));
        number.map_err(damaged)
    }

    /// Returns whether one of the keys `is_wanted`.
    pub(in crate::source) fn has_key(
        &self,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<bool, String> {
        let query = format!("SELECT {} FROM {}", self.key, quoted(&self.name));
        let mut query = self.connection.prepare(&query).map_err(damaged)?;
        let mut keys = query.query_map([], |row| row.get(0)).map_err(damaged)?;
        let found = keys.find(|key| key.as_ref().map_or(true, |key| is_wanted(*key)));
        Ok(found.transpose().map_err(damaged)?.is_some())
    }

    /// Returns the query for the key, the geometry, the columns and any added ids of all rows.
    pub(super) fn all_rows(&self) -> String {
        let geometry = match &*self.geometry {
            "" => "NULL".to_owned(),
            name => quoted(name),
        };
        let columns = self.columns.iter().map(|(name, _)| name);
        let columns = columns.chain(&self.added_ids).map(|name| quoted(name));
        let names = Vec::from_iter([self.key.clone(), geometry].into_iter().chain(columns));
        format!(
            "SELECT {} FROM {} ORDER BY 1",
            names.join(", "),
            quoted(&self.name)
        )
    }

    /// Returns the query for the geometry of the row with some key.
    pub(super) fn one_geometry(&self) -> String {
        let [geometry, table] = [&self.geometry, &self.name].map(|it| quoted(it));
        format!("SELECT {geometry} FROM {table} WHERE {} = ?1", self.key)
    }
}

/// Returns the columns of the primary key of a table, unless that is one whole number.
pub(in crate::source) fn declared_key(connection: &Connection, table: &str) -> Result<Vec<String>> {
    const KEY: &str = "WITH part AS (SELECT name, type, pk FROM pragma_table_xinfo(?1) WHERE pk > 0)
        SELECT name FROM part WHERE upper(type) <> 'INTEGER' OR (SELECT count(*) FROM part) > 1 ORDER BY pk";
    connection
        .prepare(KEY)?
        .query_map([table], |row| row.get(0))?
        .collect()
}

/// Returns the name of the geometry column of a table, its type and its system.
fn geometry_column(
    connection: &Connection,
    table: &str,
) -> Result<Option<(String, Option<GeometryKind>, ReferenceSystem)>> {
    if !connection.table_exists(None, "gpkg_geometry_columns")? {
        return Ok(None);
    }
    // Some programs leave out this column.
    let has_column = connection.column_exists(None, "gpkg_geometry_columns", "m")?;
    let measures = if has_column { "m IS 1" } else { "0" };
    let about = &format!(
        "SELECT column_name, upper(geometry_type_name), z = 1, {measures}, srs_id
        FROM gpkg_geometry_columns WHERE table_name = ?1 COLLATE NOCASE"
    );
    let found = connection.query_row(about, [table], |row| {
        <(String, String, bool, bool, i64)>::try_from(row)
    });
    let Some((name, kind, has_heights, has_measures, srs_id)) = found.optional()? else {
        return Ok(None);
    };
    let kind = GeometryKind::named(&kind).map(|it| GeometryKind {
        has_heights,
        has_measures,
        ..it
    });
    Ok(Some((name, kind, system_of(connection, srs_id)?)))
}

/// Returns the number in a type such as `TEXT(40)`.
fn width_of(declared: &str) -> Option<u32> {
    let (_, rest) = declared.split_once('(')?;
    rest.strip_suffix(')')?.trim().parse().ok()
}

fn system_of(connection: &Connection, srs_id: i64) -> Result<ReferenceSystem> {
    let has_newer = connection.column_exists(None, "gpkg_spatial_ref_sys", "definition_12_063")?;
    let newer = if has_newer {
        "definition_12_063"
    } else {
        "NULL"
    };
    let query = format!(
        "SELECT lower(coalesce(srs_name, '')), organization, organization_coordsys_id,
           coalesce(nullif(definition, 'undefined'), {newer}, '') FROM gpkg_spatial_ref_sys WHERE srs_id = ?1"
    );
    let found = connection.query_row(&query, [srs_id], |row| row.try_into());
    let found: Option<(String, String, i64, String)> = found.optional()?;
    if srs_id == -1 {
        return Ok(ReferenceSystem::cartesian());
    }
    let Some((name, authority, number, wkt)) = found else {
        return Ok(ReferenceSystem::of_code(NO_CODE));
    };
    let system = ReferenceSystem::of_record(&authority, number, &wkt);
    if srs_id != 0 && !name.starts_with("undefined") {
        return Ok(system);
    }
    // R and other programs give such a system a number of their own.
    if name.contains("cartesian") || (system.is_local() && !system.is_unknown()) {
        return Ok(ReferenceSystem::cartesian());
    }
    Ok(ReferenceSystem::of_code(NO_CODE))
}
