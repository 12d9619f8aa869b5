//! Writes the rows of an ArcGIS layer into a temporary GeoPackage, with its types and its descriptions.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use geoclaim_geometry::{
    system::ReferenceSystem,
    wkb::{GeometryKind, GeometryTree, GpkgEnvelope, GpkgHeader},
};
use geoclaim_table::description::{About, MetadataDocument};
use rusqlite::{Connection, Result, params, params_from_iter, types::Value as SqlValue};
use serde_json::{Map, Value};

use super::{
    FetchedFile,
    esri_layer::{EsriField, EsriLayer, EsriSystem},
    markup::plain_text,
};
use crate::{source::gdal, table::quoted};

const TABLES: &str = "
    PRAGMA application_id = 1196444487; PRAGMA user_version = 10200; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;
    BEGIN;
    CREATE TABLE gpkg_spatial_ref_sys (srs_name TEXT, srs_id INTEGER PRIMARY KEY, organization TEXT,
        organization_coordsys_id INTEGER, definition TEXT, description TEXT);
    CREATE TABLE gpkg_contents (table_name TEXT PRIMARY KEY, data_type TEXT, identifier TEXT, description TEXT,
        last_change DATETIME, min_x DOUBLE, min_y DOUBLE, max_x DOUBLE, max_y DOUBLE, srs_id INTEGER);
    CREATE TABLE gpkg_geometry_columns (table_name TEXT, column_name TEXT, geometry_type_name TEXT, srs_id INTEGER,
        z TINYINT, m TINYINT);
    CREATE TABLE gpkg_data_columns (table_name TEXT, column_name TEXT, name TEXT, title TEXT, description TEXT,
        mime_type TEXT, constraint_name TEXT);
    CREATE TABLE gpkg_data_column_constraints (constraint_name TEXT, constraint_type TEXT, value TEXT, min NUMERIC,
        min_is_inclusive BOOLEAN, max NUMERIC, max_is_inclusive BOOLEAN, description TEXT);
    CREATE TABLE gpkg_metadata (id INTEGER PRIMARY KEY, md_scope TEXT, md_standard_uri TEXT, mime_type TEXT, metadata TEXT);
    CREATE TABLE gpkg_metadata_reference (reference_scope TEXT, table_name TEXT, column_name TEXT, row_id_value INTEGER,
        timestamp DATETIME, md_file_id INTEGER, md_parent_id INTEGER);";

/// Number in the file of a system that has no code.
const OWN_SYSTEM: i32 = 100_000;

/// The geometries of a layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct StagedGeometry {
    pub(super) type_name: &'static str,
    pub(super) kind: GeometryKind,
}

/// A GeoPackage that is being written. Its primary key is the object id.
pub(super) struct StagedLayer<'a> {
    connection: Connection,
    path: PathBuf,
    layer: &'a EsriLayer,
    table: String,
    /// The fields that are columns beside the key.
    fields: Vec<&'a EsriField>,
    /// The geometry column and its name.
    geometry: Option<(String, StagedGeometry)>,
    insert: String,
    /// Names of the attributes that have no column.
    left_out: BTreeSet<String>,
    /// The fields that no row so far has had, not even as null. `None` before the first row.
    unsent: Option<Vec<&'a EsriField>>,
}

/// Returns an attribute. Some servers write its name in another case than that of its field.
pub(super) fn attribute<'a>(attributes: &'a Map<String, Value>, name: &str) -> &'a Value {
    let in_any_case = || attributes.iter().find(|it| it.0.eq_ignore_ascii_case(name));
    let found = attributes.get(name).or_else(|| Some(in_any_case()?.1));
    found.unwrap_or(&Value::Null)
}

fn number_of(system: Option<&EsriSystem>) -> i32 {
    match system {
        Some(EsriSystem::Epsg(code) | EsriSystem::Esri(code)) => *code,
        Some(EsriSystem::Wkt(_)) => OWN_SYSTEM,
        None => 0,
    }
}

/// Returns the name of the layer, unless that would hide the table in a GeoPackage.
fn table_name(layer: &EsriLayer) -> String {
    let name = layer.name.as_deref().unwrap_or_default().trim();
    let reserved = ["gpkg", "vgpkg_", "rtree_", "sqlite_", "geoclaim_"];
    if name.is_empty()
        || reserved
            .iter()
            .any(|it| name.to_lowercase().starts_with(it))
    {
        return format!("layer{name}");
    }
    name.to_owned()
}

impl<'a> StagedLayer<'a> {
    /// Creates the file. `key` is the field with the object id.
    pub(super) fn create(
        path: &Path,
        layer: &'a EsriLayer,
        key: &'a str,
        geometry: Option<StagedGeometry>,
    ) -> Result<Self> {
        let mut columns = vec![format!("{} INTEGER PRIMARY KEY", quoted(key))];
        let mut name = "geom".to_owned();
        while layer
            .fields()
            .iter()
            .any(|it| it.name.eq_ignore_ascii_case(&name))
        {
            name.push('_');
        }
        columns.extend(geometry.map(|it| format!("{name} {}", it.type_name)));
        let mut fields = Vec::new();
        let mut left_out = BTreeSet::new();
        for field in layer.fields().iter().filter(|it| it.name != key) {
            if let Some(declared) = field.declared_type() {
                columns.push(format!("{} {declared}", quoted(&field.name)));
                fields.push(field);
            } else if field.kind() != "Geometry" {
                left_out.insert(field.name.clone());
            }
        }
        let table = table_name(layer);
        let connection = Connection::open(path)?;
        connection.execute_batch(TABLES)?;
        let create = format!("CREATE TABLE {} ({})", quoted(&table), columns.join(", "));
        connection.execute(&create, [])?;
        let marks = vec!["?"; columns.len()].join(", ");
        Ok(Self {
            insert: format!("INSERT INTO {} VALUES ({marks})", quoted(&table)),
            geometry: geometry.map(|it| (name, it)),
            path: path.to_owned(),
            connection,
            layer,
            table,
            fields,
            left_out,
            unsent: None,
        })
    }

    pub(super) fn add(
        &mut self,
        id: i64,
        attributes: &Map<String, Value>,
        geometry: Option<GeometryTree>,
        system: Option<&EsriSystem>,
    ) -> Result<()> {
        let mut values = vec![SqlValue::Integer(id)];
        if self.geometry.is_some() {
            let header = GpkgHeader::new(number_of(system), GpkgEnvelope::Omitted);
            let blob = geometry.map(|tree| [header.bytes(), &tree.wkb()].concat());
            values.push(blob.into());
        }
        let is_utc = self.layer.dates_in_unknown_timezone != Some(true);
        let stored = |it: &&EsriField| it.stored(attribute(attributes, &it.name), is_utc);
        values.extend(self.fields.iter().map(stored));
        let unsent = self.unsent.get_or_insert_with(|| self.fields.clone());
        unsent.retain(|field| {
            !attributes
                .keys()
                .any(|it| it.eq_ignore_ascii_case(&field.name))
        });
        for name in attributes.keys() {
            let is_it = |field: &EsriField| field.name.eq_ignore_ascii_case(name);
            if !self.layer.fields().iter().any(is_it) {
                self.left_out.insert(name.clone());
            }
        }
        let mut insert = self.connection.prepare_cached(&self.insert)?;
        insert.execute(params_from_iter(values)).map(drop)
    }

    /// Completes the file.
    pub(super) fn finish(mut self, system: Option<&EsriSystem>) -> Result<FetchedFile> {
        // As a column of nulls, such a field would pass the guard against lost columns.
        for field in self.unsent.take().unwrap_or_default() {
            let statement = format!(
                "ALTER TABLE {} DROP COLUMN {}",
                quoted(&self.table),
                quoted(&field.name)
            );
            self.connection.execute(&statement, [])?;
            self.fields.retain(|it| it.name != field.name);
            self.left_out.insert(field.name.clone());
        }
        self.register(system)?;
        self.describe_columns()?;
        self.describe_rights()?;
        let global_id = self
            .layer
            .global_id()
            .filter(|name| self.fields.iter().any(|it| it.name == *name));
        let id_column = self.id_column(global_id)?;
        let key = "SELECT name FROM pragma_table_info(?1) WHERE pk > 0";
        let key: String = self
            .connection
            .query_row(key, [&self.table], |row| row.get(0))?;
        self.connection.execute_batch("COMMIT")?;
        Ok(FetchedFile {
            path: self.path,
            validators: None,
            is_of_service: true,
            unfit_id: global_id
                .filter(|_| id_column.is_none())
                .map(|it| (it.to_owned(), key)),
            id_column,
            left_out: self.left_out.into_iter().collect(),
        })
    }

    /// Returns the column with the global id, if each row has another one.
    fn id_column(&self, global_id: Option<&str>) -> Result<Option<String>> {
        let Some(name) = global_id else {
            return Ok(None);
        };
        let query = format!(
            "SELECT count(DISTINCT nullif({}, '')) = count(*) FROM {}",
            quoted(name),
            quoted(&self.table)
        );
        let is_unique: bool = self.connection.query_row(&query, [], |row| row.get(0))?;
        Ok(is_unique.then(|| name.to_owned()))
    }

    fn register(&self, system: Option<&EsriSystem>) -> Result<()> {
        let number = number_of(system);
        let data_type = self.geometry.as_ref().map_or("attributes", |_| "features");
        self.connection.execute(
            "INSERT INTO gpkg_contents (table_name, data_type, identifier, description, srs_id) VALUES (?1, ?2, ?1, ?3, ?4)",
            params![self.table, data_type, self.layer.description.as_deref().map(plain_text), number],
        )?;
        let Some((column, StagedGeometry { type_name, kind })) = &self.geometry else {
            return Ok(());
        };
        self.connection.execute(
            "INSERT INTO gpkg_geometry_columns VALUES (?, ?, ?, ?, ?, ?)",
            params![
                self.table,
                column,
                type_name,
                number,
                kind.has_heights,
                kind.has_measures
            ],
        )?;
        let (authority, wkt) = match system {
            Some(EsriSystem::Epsg(code)) => (
                "EPSG",
                ReferenceSystem::parse(&format!("EPSG:{code}")).wkt(),
            ),
            Some(EsriSystem::Esri(code)) => ("ESRI", gdal::wkt_of(&format!("ESRI:{code}"))),
            Some(EsriSystem::Wkt(wkt)) => ("NONE", Some(wkt.clone())),
            None => ("NONE", None),
        };
        self.connection.execute(
            "INSERT INTO gpkg_spatial_ref_sys VALUES ('System of the service', ?1, ?2, ?1, coalesce(?3, 'undefined'), NULL)",
            params![number, authority, wkt],
        )?;
        Ok(())
    }

    fn describe_columns(&self) -> Result<()> {
        let mut domains = BTreeSet::new();
        for field in &self.fields {
            let domain = field.domain["name"].as_str().unwrap_or(&field.name);
            // A GeoPackage has no domains of times.
            let has_domain = field.domain.is_object() && !field.kind().contains("Date");
            if has_domain && domains.insert(domain) {
                self.describe_domain(domain, &field.domain)?;
            }
            self.connection.execute(
                "INSERT INTO gpkg_data_columns (table_name, column_name, name, constraint_name) VALUES (?, ?, ?, ?)",
                params![self.table, field.name, field.alias, has_domain.then_some(domain)],
            )?;
        }
        Ok(())
    }

    fn describe_domain(&self, name: &str, domain: &Value) -> Result<()> {
        for coded in domain["codedValues"].as_array().into_iter().flatten() {
            let code = &coded["code"];
            let code = code
                .as_str()
                .map_or_else(|| code.to_string(), str::to_owned);
            self.connection.execute(
                "INSERT INTO gpkg_data_column_constraints (constraint_name, constraint_type, value, description) VALUES (?, 'enum', ?, ?)",
                params![name, code, coded["name"].as_str()],
            )?;
        }
        if let [Some(min), Some(max)] = [0, 1].map(|at| domain["range"][at].as_f64()) {
            self.connection.execute(
                "INSERT INTO gpkg_data_column_constraints VALUES (?, 'range', NULL, ?, 1, ?, 1, NULL)",
                params![name, min, max],
            )?;
        }
        Ok(())
    }

    fn describe_rights(&self) -> Result<()> {
        let rights = &plain_text(self.layer.copyright_text.as_deref().unwrap_or_default());
        if rights.trim().is_empty() {
            return Ok(());
        }
        let document =
            MetadataDocument::of_gdal(&About::of(["", "", "", rights].map(str::to_owned)));
        self.connection.execute(
            "INSERT INTO gpkg_metadata VALUES (1, ?, ?, ?, ?)",
            [
                document.scope,
                document.standard,
                document.mime_type,
                document.text,
            ],
        )?;
        self.connection.execute(
            "INSERT INTO gpkg_metadata_reference (reference_scope, table_name, md_file_id) VALUES ('table', ?, 1)",
            [&self.table],
        )?;
        Ok(())
    }
}
