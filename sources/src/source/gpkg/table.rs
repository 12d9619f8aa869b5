//! Describes a table of a GeoPackage: its key, its columns and its geometries.

use std::collections::{BTreeMap, HashMap};

use geoclaim_common::{
    Message,
    schema::{ColumnType, Schema, SchemaColumn},
};
use geoclaim_geometry::{
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::GeometryKind,
};
use rusqlite::{Connection, OptionalExtension as _, Result};

use super::{cells, damaged, moment::LentConnection};
use crate::table::{geometry_type, quoted};

/// Index of the first property in a row of [`GpkgTable::all_rows`], after the key and the geometry.
pub(super) const FIRST_PROPERTY: usize = 2;

/// A property of a table.
#[derive(Debug)]
pub(in crate::source) struct GpkgColumn {
    /// Its name in SQL. In a copy that GDAL has made, it can differ from the published one.
    pub(in crate::source) stored_name: String,
    /// Its published name, and its type.
    pub(in crate::source) schema: SchemaColumn,
}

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
    /// Columns of the primary key in its order, unless that is one integer column.
    pub(in crate::source) declared_key: Vec<String>,
    /// Most characters in the columns that declare a limit.
    pub(in crate::source) widths: BTreeMap<String, u32>,
    /// Empty for a table without geometry.
    pub(in crate::source) geometry: String,
    /// The columns that are published as properties.
    pub(in crate::source) columns: Vec<GpkgColumn>,
    /// For columns that `columns` has as text, the type that SQLite's affinity rules give their
    /// declaration. The keys are their names in the table.
    pub(super) affinities: HashMap<String, ColumnType>,
    pub(in crate::source) kind: Option<GeometryKind>,
    pub(in crate::source) system: ReferenceSystem,
}

impl GpkgTable {
    /// Opens a layer. Returns `None` if it has geometries but no integer primary key, as a view has
    /// none.
    pub(in crate::source) fn open(
        connection: LentConnection,
        name: &str,
    ) -> Result<Option<Self>, Message> {
        Self::describe(connection, name).map_err(damaged)
    }

    /// Reads the key, the columns and the geometry column of a table, for [`Self::open`].
    fn describe(connection: LentConnection, name: &str) -> Result<Option<Self>> {
        // An empty name stands for a table without geometry.
        let (geometry, kind, system) = geometry_column(&connection, name)?
            .unwrap_or_else(|| (String::new(), None, ReferenceSystem::of_code(WGS_84)));
        // Each row has the name, the declared type, and whether it is part of the primary key.
        // `hidden` is 1 only for the hidden columns of a virtual table, so generated ones stay.
        let list = "SELECT name, upper(type), pk > 0 FROM pragma_table_xinfo(?1) WHERE hidden <> 1";
        let columns = connection
            .prepare(list)?
            .query_map([name], |row| row.try_into())?
            .collect::<Result<Vec<(String, String, bool)>>>()?;

        let keys: Vec<_> = columns.iter().filter(|(.., is_key)| *is_key).collect();
        let (key_column, natural_key) = match keys[..] {
            [(key, declared, _)] if declared == "INTEGER" => (key.clone(), None),
            _ if !geometry.is_empty() || columns.is_empty() => return Ok(None),
            [(key, ..)] => (String::new(), Some(key.clone())),
            _ => (String::new(), None),
        };
        if !geometry.is_empty()
            && !columns
                .iter()
                .any(|(column, ..)| column.eq_ignore_ascii_case(&geometry))
        {
            // SQLite would read the quoted name of a missing column as a string literal.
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
        for (column, declared, _) in columns {
            if column != table.key_column && !column.eq_ignore_ascii_case(&table.geometry) {
                table.add_column(column, &declared)?;
            }
        }
        Ok(Some(table))
    }

    /// Adds a property. `declared` is its type in SQL, in upper case.
    fn add_column(&mut self, name: String, declared: &str) -> Result<()> {
        let kind = self.type_of(&name, declared)?;
        if kind == ColumnType::Text
            && let Some(affinity) = cells::by_affinity(declared)
        {
            self.affinities.insert(name.clone(), affinity);
        }
        if let Some(width) = width_of(declared) {
            self.widths.insert(name.clone(), width);
        }
        self.columns.push(GpkgColumn {
            stored_name: name.clone(),
            schema: SchemaColumn::new(name, kind),
        });
        Ok(())
    }

    fn type_of(&self, column: &str, declared: &str) -> Result<ColumnType> {
        Ok(match cells::declared_type(declared) {
            ColumnType::Text if self.is_json(column)? => ColumnType::Json,
            // The standard demands UTC, but most programs also write times without a zone.
            ColumnType::Timestamp if self.begins_without_zone(column)? => {
                ColumnType::LocalTimestamp
            }
            ColumnType::Binary if self.is_untyped_in_view(column)? => ColumnType::Text,
            kind => kind,
        })
    }

    fn is_json(&self, column: &str) -> Result<bool> {
        const JSON: &str = "SELECT 1 FROM gpkg_data_columns WHERE table_name = ?1 COLLATE NOCASE
                    AND column_name = ?2 COLLATE NOCASE AND lower(mime_type) = 'application/json'";
        Ok(self.connection.table_exists(None, "gpkg_data_columns")?
            && self
                .connection
                .prepare(JSON)?
                .exists([&self.name, column])?)
    }

    /// Returns whether the first time in a column has no zone.
    fn begins_without_zone(&self, column: &str) -> Result<bool> {
        let column = quoted(column);
        let table = quoted(&self.name);
        let first = format!(
            "SELECT substr({column}, 12) GLOB '*[Z+-]*' FROM {table} WHERE {column} NOT NULL LIMIT 1"
        );
        let has_zone = self
            .connection
            .query_row(&first, [], |row| row.get(0))
            .optional()?;
        Ok(has_zone == Some(false))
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
        schema.columns = self
            .columns
            .iter()
            .map(|column| {
                let kind = self
                    .affinities
                    .get(&column.stored_name)
                    .copied()
                    .unwrap_or(column.schema.kind);
                SchemaColumn::new(&column.schema.name, kind)
            })
            .collect();
        schema.geometry_type = geometry_type(self.kind);
        if !self.geometry.is_empty() {
            schema.crs = self.system.description();
        }
        schema
    }

    /// Returns the coordinate epoch. Only a file that has one has its column.
    pub(in crate::source) fn epoch(&self) -> Option<f64> {
        const EPOCH: &str = "SELECT s.epoch FROM gpkg_spatial_ref_sys s
            JOIN gpkg_geometry_columns USING (srs_id) WHERE table_name = ?1 COLLATE NOCASE";
        self.connection
            .query_row(EPOCH, [&self.name], |row| row.get(0))
            .ok()
    }

    /// Returns the index of a column.
    pub(in crate::source) fn column(&self, name: &str) -> Option<usize> {
        self.columns
            .iter()
            .position(|column| column.schema.name == name)
    }

    pub(in crate::source) fn add_key_as_column(&mut self) {
        let column = GpkgColumn {
            stored_name: self.key_column.clone(),
            schema: SchemaColumn::new(&self.key_name, ColumnType::Int64),
        };
        self.columns.insert(0, column);
    }

    /// Returns whether a column has a different value in each row.
    pub(in crate::source) fn is_unique(&self, column: usize) -> Result<bool, Message> {
        let column = quoted(&self.columns[column].stored_name);
        Ok(self.aggregate_integer(&format!("count(DISTINCT {column}) = count(*)"))? == 1)
    }

    /// Returns whether each row has a value in a column. SQLite allows null in a primary key.
    pub(in crate::source) fn is_complete(&self, column: usize) -> Result<bool, Message> {
        let column = quoted(&self.columns[column].stored_name);
        Ok(self.aggregate_integer(&format!("count({column}) = count(*)"))? == 1)
    }

    /// Returns the result of an aggregate over all rows.
    pub(in crate::source) fn aggregate_integer(&self, aggregate: &str) -> Result<i64, Message> {
        let query = format!("SELECT {aggregate} FROM {}", quoted(&self.name));
        self.connection
            .query_row(&query, [], |row| row.get(0))
            .map_err(damaged)
    }

    /// Returns whether one of the keys `is_wanted`.
    pub(in crate::source) fn has_key(
        &self,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<bool, Message> {
        let query = format!("SELECT {} FROM {}", self.key, quoted(&self.name));
        let mut query = self.connection.prepare(&query).map_err(damaged)?;
        for key in query.query_map([], |row| row.get(0)).map_err(damaged)? {
            if is_wanted(key.map_err(damaged)?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the query for the key, the geometry, the columns and any added ids of all rows.
    pub(super) fn all_rows(&self) -> String {
        let geometry = match &*self.geometry {
            "" => "NULL".to_owned(),
            name => quoted(name),
        };
        let columns = self
            .columns
            .iter()
            .map(|column| &column.stored_name)
            .chain(&self.added_ids)
            .map(|name| quoted(name));
        let names: Vec<_> = [self.key.clone(), geometry]
            .into_iter()
            .chain(columns)
            .collect();
        format!(
            "SELECT {} FROM {} ORDER BY 1",
            names.join(", "),
            quoted(&self.name)
        )
    }

    /// Returns the query for the geometry of the row with some key.
    pub(super) fn one_geometry(&self) -> String {
        let geometry = quoted(&self.geometry);
        let table = quoted(&self.name);
        format!("SELECT {geometry} FROM {table} WHERE {} = ?1", self.key)
    }
}

/// Returns the columns of the primary key of a table; none if that is one integer column.
pub(in crate::source) fn declared_key(connection: &Connection, table: &str) -> Result<Vec<String>> {
    const KEY: &str = "WITH part AS (SELECT name, type, pk FROM pragma_table_xinfo(?1) WHERE pk > 0)
        SELECT name FROM part WHERE upper(type) <> 'INTEGER' OR (SELECT count(*) FROM part) > 1 ORDER BY pk";
    connection
        .prepare(KEY)?
        .query_map([table], |row| row.get(0))?
        .collect()
}

/// Returns the name of the geometry column of a table, its type and its CRS.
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
    let query = &format!(
        "SELECT column_name, upper(geometry_type_name), z = 1, {measures}, srs_id
        FROM gpkg_geometry_columns WHERE table_name = ?1 COLLATE NOCASE"
    );
    let row = connection.query_row(query, [table], |row| {
        <(String, String, bool, bool, i64)>::try_from(row)
    });
    let Some((name, kind, has_heights, has_measures, srs_id)) = row.optional()? else {
        return Ok(None);
    };

    let kind = GeometryKind::named(&kind).map(|flat| GeometryKind {
        has_heights,
        has_measures,
        ..flat
    });
    Ok(Some((name, kind, read_crs(connection, srs_id)?)))
}

/// Returns the number in a type such as `TEXT(40)`.
fn width_of(declared: &str) -> Option<u32> {
    let (_, rest) = declared.split_once('(')?;
    rest.strip_suffix(')')?.trim().parse().ok()
}

/// Reads the CRS with an id from `gpkg_spatial_ref_sys`. The standard reserves -1 for an undefined
/// Cartesian CRS, and 0 for an undefined geographic one.
fn read_crs(connection: &Connection, srs_id: i64) -> Result<ReferenceSystem> {
    let has_wkt2 = connection.column_exists(None, "gpkg_spatial_ref_sys", "definition_12_063")?;
    let wkt2_column = if has_wkt2 {
        "definition_12_063"
    } else {
        "NULL"
    };
    let query = format!(
        "SELECT lower(coalesce(srs_name, '')), organization, organization_coordsys_id,
           coalesce(nullif(definition, 'undefined'), {wkt2_column}, '') FROM gpkg_spatial_ref_sys WHERE srs_id = ?1"
    );
    let record: Option<(String, String, i64, String)> = connection
        .query_row(&query, [srs_id], |row| row.try_into())
        .optional()?;

    if srs_id == -1 {
        return Ok(ReferenceSystem::cartesian());
    }
    let Some((name, authority, code, wkt)) = record else {
        return Ok(ReferenceSystem::of_code(NO_CODE));
    };

    let crs = ReferenceSystem::of_record(&authority, code, &wkt);
    if srs_id != 0 && !name.starts_with("undefined") {
        return Ok(crs);
    }
    // R and other programs give an undefined CRS a number of their own.
    if name.contains("cartesian") || (crs.is_local() && !crs.is_unknown()) {
        return Ok(ReferenceSystem::cartesian());
    }
    Ok(ReferenceSystem::of_code(NO_CODE))
}
