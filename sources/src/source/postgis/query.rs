//! Describes the result of a query, and makes the statement that reads it.

use geoclaim_common::{
    Fault, FaultKind, Setting,
    plumbing::unshared,
    postgres::fault_of,
    schema::{ColumnType, DatabaseColumn, Schema, SchemaColumn},
    values::{self, Cell},
};
use geoclaim_geometry::{
    reproject,
    system::{ReferenceSystem, WGS_84},
    wkb::{GeometryKind, WkbType},
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashSet},
};

use tokio_postgres::{Client, Column, Row, error::SqlState, types::Type};

use super::cells::{DatabaseType, base_of};
use crate::{
    read::NoteKind,
    source::EarlierKey,
    table::{FeatureWriter, SourceKey, geometry_type},
};

/// Numbers of the columns in the primary key of a table, in its order.
const PRIMARY_KEY: &str = "SELECT conkey FROM pg_constraint WHERE conrelid = $1 AND contype = 'p'";

/// Authority, code and WKT of a reference system.
const CRS_DEFINITION: &str = "SELECT coalesce(auth_name, '')::text, coalesce(auth_srid, 0), coalesce(srtext, '')::text FROM spatial_ref_sys WHERE srid = $1";

/// Indices in a row of [`TableQuery::statement`]: the stored geometry, what PostGIS has made of it,
/// and the first property.
pub(super) const STORED: usize = 0;
pub(super) const COMPUTED: usize = 1;
const FIRST_PROPERTY: usize = 2;

/// What PostGIS does with the geometries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerWork {
    Nothing,
    /// It converts each curve to lines.
    Straighten,
    /// It transforms all of them to WGS 84.
    Transform,
    /// It transforms those whose SRIDs geoclaim cannot.
    TransformOthers,
}

/// A column in the result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ResultColumn {
    name: String,
    type_oid: u32,
    modifier: i32,
}

/// Query of a source.
#[derive(Clone, Debug)]
pub(super) struct TableQuery {
    sql: String,
    /// Names and types of all its columns.
    result_columns: Vec<ResultColumn>,
    /// Index of the column with the geometries.
    geometry: Option<usize>,
    /// OID and name of the table or view, unless the user has written the query.
    pub(super) relation: Option<(u32, String)>,
    /// Whether it only selects stored rows, so that one snapshot gives them in the same order each time.
    pub(super) is_stored: bool,
    /// Whether the user has named the column with the geometries.
    pub(super) is_named: bool,
    pub(super) is_geography: bool,
    pub(super) kind: Option<GeometryKind>,
    /// The SRID in the type of the column, and its CRS; `None` if each row has its own.
    pub(super) system: Option<(u32, ReferenceSystem)>,
    /// Names of the other columns with geometries, unless the user has chosen one.
    pub(super) other_geometry_columns: Vec<String>,
    /// For each property, the index of its column and its type.
    properties: Vec<(usize, DatabaseType)>,
    /// Indices of the properties that make up the id.
    pub(super) key: Vec<usize>,
    /// Indices of the properties that are withheld, and that the statement does not read.
    unread: Vec<usize>,
    pub(super) schema: Schema,
    /// Columns of its table that the role may not read.
    pub(super) unreadable: Vec<String>,
    /// Message of the server, if a policy of row-level security applies.
    pub(super) policy_message: Option<String>,
}

fn is_spatial(kind: &Type) -> bool {
    ["geometry", "geography"].contains(&base_of(kind).name())
}

fn result_columns_of(columns: &[Column]) -> Vec<ResultColumn> {
    columns
        .iter()
        .map(|column| ResultColumn {
            name: column.name().to_owned(),
            type_oid: column.type_().oid(),
            modifier: column.type_modifier(),
        })
        .collect()
}

/// Returns the error for a query that lacks the `named` geometry column, or else any.
fn missing_geometry_error(named: &[String]) -> Fault {
    if named.is_empty() {
        return Fault::configuration("the query has no column with geometries; hint: select one")
            .about(Setting::Sql);
    }
    Fault::configuration(format!(
        "it has no column {:?} with geometries; hint: name one",
        named.join(",")
    ))
    .about(Setting::GeometryColumns)
}

fn check_unique_names(columns: &[&Column]) -> Result<(), Fault> {
    let mut names = HashSet::new();
    let Some(repeated) = columns.iter().find(|column| !names.insert(column.name())) else {
        return Ok(());
    };
    let problem = format!(
        "the query has two columns {:?}; hint: rename one with AS",
        repeated.name()
    );
    Err(Fault::configuration(problem).about(Setting::Sql))
}

/// Converts the error of a query that cannot begin. Unless the server is gone, a person must mend it.
fn query_error(error: tokio_postgres::Error) -> Fault {
    match fault_of(error) {
        fault if fault.kind == FaultKind::Unavailable => fault,
        fault => fault.with_kind(FaultKind::Configuration).advising(
            "check the query, and that the user may SELECT and has USAGE on the schema of PostGIS",
        ),
    }
}

impl TableQuery {
    /// Prepares a query, and finds its geometry column, its properties and its key.
    /// `geometry_columns` can name the geometry column; otherwise it is the first.
    pub(super) async fn describe(
        client: &Client,
        sql: String,
        geometry_columns: &[String],
        needs_geometry: bool,
    ) -> Result<Self, Fault> {
        // Alone first, so that it is known to be one whole statement.
        let statement = client.prepare(&unshared(&sql)).await.map_err(query_error)?;
        let columns = statement.columns();
        let geometry = columns.iter().position(|column| {
            is_spatial(column.type_())
                && (geometry_columns.is_empty() || geometry_columns == [column.name()])
        });
        if geometry.is_none() && needs_geometry {
            return Err(missing_geometry_error(geometry_columns));
        }

        let mut property_columns = Vec::new();
        let mut properties = Vec::new();
        let mut schema = Schema::default();
        for (index, column) in columns.iter().enumerate() {
            if Some(index) != geometry {
                let kind = DatabaseType::of(column.type_());
                property_columns.push(column);
                properties.push((index, kind));
                schema
                    .columns
                    .push(SchemaColumn::new(column.name(), kind.column_type()));
            }
        }
        check_unique_names(&property_columns)?;
        let key = key_of(client, &property_columns).await?;
        if let [only] = key[..] {
            schema.id_column = Some(schema.columns[only].name.clone());
        }

        let mut query = Self {
            is_geography: geometry
                .is_some_and(|index| base_of(columns[index].type_()).name() == "geography"),
            relation: None,
            is_stored: false,
            is_named: !geometry_columns.is_empty(),
            kind: None,
            system: None,
            other_geometry_columns: property_columns
                .iter()
                .filter(|column| geometry_columns.is_empty() && is_spatial(column.type_()))
                .map(|column| column.name().to_owned())
                .collect(),
            result_columns: result_columns_of(columns),
            sql,
            geometry,
            properties,
            key,
            unread: Vec::new(),
            schema,
            unreadable: Vec::new(),
            policy_message: None,
        };
        if let Some(index) = geometry {
            query
                .describe_geometries(client, columns[index].type_modifier())
                .await?;
        }
        query.policy_message = query.check_permissions(client).await?;
        Ok(query)
    }

    /// Runs the statement without rows, because a missing permission shows only then. Returns the
    /// message of the server if a policy of row-level security applies.
    async fn check_permissions(&self, client: &Client) -> Result<Option<String>, Fault> {
        let trial = format!("{} LIMIT 0", self.statement(ServerWork::Straighten, 0));
        client
            .query(&unshared(&trial), &[])
            .await
            .map_err(query_error)?;

        // This comes last, because its error ends the transaction.
        let unfiltered = format!("{}; {trial}", super::WITHOUT_POLICIES);
        let Err(error) = client.batch_execute(&unfiltered).await else {
            return Ok(None);
        };
        match error.as_db_error() {
            Some(refusal) if *refusal.code() == SqlState::INSUFFICIENT_PRIVILEGE => {
                Ok(Some(refusal.message().to_owned()))
            }
            _ => Err(query_error(error)),
        }
    }

    /// Describes the same query with the geometries of another column.
    pub(super) async fn with_geometry(&self, client: &Client, name: &str) -> Result<Self, Fault> {
        let needs_geometry = true;
        Ok(Self {
            relation: self.relation.clone(),
            is_stored: self.is_stored,
            unreadable: self.unreadable.clone(),
            is_named: false,
            ..Self::describe(client, self.sql.clone(), &[name.to_owned()], needs_geometry).await?
        })
    }

    /// Switches to the `earlier` key of the dataset, if the query still has those columns. Returns
    /// the key that is then in use.
    pub(super) fn keep_key(&mut self, earlier: &EarlierKey) -> SourceKey {
        let columns = &self.schema.columns;
        let current_key = SourceKey::of(self.key.iter().map(|index| columns[*index].name.clone()));
        let EarlierKey::Columns(names) = earlier else {
            return current_key;
        };
        let indices: Option<Vec<usize>> = names
            .iter()
            .map(|name| columns.iter().position(|column| column.name == *name))
            .collect();
        let Some(indices) = indices.filter(|indices| *indices != self.key) else {
            return current_key;
        };

        self.key = indices;
        self.schema.id_column = match &names[..] {
            [only] => Some(only.clone()),
            _ => None,
        };
        SourceKey {
            unused: current_key.columns,
            ..SourceKey::of(names.clone())
        }
    }

    /// Lets the statement read only the wanted properties, and those of the key.
    pub(super) fn read_only(&mut self, is_wanted: impl Fn(&str) -> bool) {
        let columns = &self.schema.columns;
        self.unread = (0..columns.len())
            .filter(|index| !is_wanted(&columns[*index].name) && !self.key.contains(index))
            .collect();
    }

    /// Takes the type and the reference system from the modifier of a column, as in `geometry(Point, 2056)`.
    async fn describe_geometries(&mut self, client: &Client, modifier: i32) -> Result<(), Fault> {
        // From its lowest bit, a modifier has M, Z, 6 bits for the type, and 21 bits for the SRID.
        // A column without a modifier has -1, which then reads as no type and no SRID.
        let modifier = modifier.max(0);
        // PostGIS has its own numbers for the surfaces.
        let base = match modifier >> 2 & 0x3f {
            13 => Some(WkbType::PolyhedralSurface),
            14 => Some(WkbType::Triangle),
            15 => Some(WkbType::Tin),
            number => WkbType::of_number(number.cast_unsigned()),
        };
        self.kind = base.map(|base| GeometryKind {
            base,
            has_heights: modifier & 2 != 0,
            has_measures: modifier & 1 != 0,
        });
        self.schema.geometry_type = geometry_type(self.kind);

        let srid = modifier >> 8 & 0x1f_ffff;
        if srid != 0 {
            let system = read_crs(client, srid).await?;
            self.schema.crs = system.description();
            self.system = Some((srid.cast_unsigned(), system));
        }
        Ok(())
    }

    /// Returns the first SRID that a row names, and its CRS.
    pub(super) async fn crs_of_rows(
        &self,
        client: &Client,
    ) -> Result<Option<(u32, ReferenceSystem)>, Fault> {
        let srid = format!("ST_SRID(c{}::geometry)", self.geometry.unwrap_or(0));
        let first = format!(
            "SELECT {srid} FROM ({}\n) source ({}) WHERE {srid} <> 0 LIMIT 1",
            self.sql,
            self.aliases()
        );
        let Some(row) = client.query_opt(&first, &[]).await.map_err(query_error)? else {
            return Ok(None);
        };
        let srid: i32 = row.get(0);
        Ok(Some((srid.cast_unsigned(), read_crs(client, srid).await?)))
    }

    /// Returns whether the query still has the columns that it was described with.
    pub(super) async fn is_current(&self, client: &Client) -> Result<bool, Fault> {
        let statement = client
            .prepare(&unshared(&self.sql))
            .await
            .map_err(query_error)?;
        Ok(result_columns_of(statement.columns()) == self.result_columns)
    }

    /// Returns an empty name for a table without geometry.
    pub(super) fn geometry_column(&self) -> &str {
        self.geometry
            .map_or("", |index| &self.result_columns[index].name)
    }

    /// Returns the properties with their types, in the order of the query.
    pub(super) fn database_columns(&self) -> Vec<DatabaseColumn> {
        self.properties
            .iter()
            .map(|(index, kind)| DatabaseColumn {
                name: self.result_columns[*index].name.clone(),
                kind: kind.element,
                is_array: kind.is_array,
            })
            .collect()
    }

    /// Returns whether a column has the type `char(n)`.
    pub(super) fn is_padded(&self, name: &str) -> bool {
        self.result_columns
            .iter()
            .any(|column| column.name == name && column.type_oid == Type::BPCHAR.oid())
    }

    /// Returns the most characters in the columns that declare a limit.
    pub(super) fn widths(&self) -> BTreeMap<String, u32> {
        // The modifier counts the header of a value.
        const HEADER_BYTES: i32 = 4;
        let limited = [Type::VARCHAR.oid(), Type::BPCHAR.oid()];
        self.result_columns
            .iter()
            .filter(|column| limited.contains(&column.type_oid))
            .filter_map(|column| {
                Some((
                    column.name.clone(),
                    (column.modifier - HEADER_BYTES).try_into().ok()?,
                ))
            })
            .collect()
    }

    /// Returns the SQL for the stored geometry, and for the one that PostGIS transforms or
    /// straightens. The second is null if neither is needed.
    fn geometries(&self, work: ServerWork) -> [String; 2] {
        // The database need not have PostGIS.
        let Some(index) = self.geometry else {
            return ["NULL::bytea"; 2].map(str::to_owned);
        };

        let geometry = format!("c{index}::geometry");
        let linear = format!("ST_CurveToLine({geometry})");
        let has_curves = format!(
            "NOT ST_IsEmpty({geometry}) AND (ST_GeometryType({geometry}) ~ 'Curve|Circular|MultiSurface' OR ST_HasArc({geometry}))"
        );
        let transformed =
            format!("ST_Transform(CASE WHEN {has_curves} THEN {linear} ELSE {geometry} END, 4326)");
        let computed = match work {
            ServerWork::Nothing => "NULL::geometry".to_owned(),
            ServerWork::Straighten => format!("CASE WHEN {has_curves} THEN {linear} END"),
            ServerWork::Transform => transformed,
            ServerWork::TransformOthers => {
                let codes: Vec<_> = reproject::accepted_codes().collect();
                let codes = codes.join(",");
                format!(
                    "CASE WHEN ST_SRID({geometry}) <> ALL ('{{0,{codes}}}') THEN {transformed} END"
                )
            }
        };
        [geometry, computed]
    }

    /// Returns the statement for the rows after the first `skipped` ones: the geometry, what PostGIS makes of it, and
    /// each property as JSON.
    pub(super) fn statement(&self, work: ServerWork, skipped: u64) -> String {
        let values = self
            .properties
            .iter()
            .enumerate()
            .map(|(property, (index, kind))| {
                if self.unread.contains(&property) {
                    "NULL::text".to_owned()
                } else {
                    kind.as_json(&alias(*index))
                }
            });
        let selected = self
            .geometries(work)
            .into_iter()
            .chain(values)
            .collect::<Vec<_>>()
            .join(", ");
        let names = self.aliases();
        // The line break ends a comment. Without an offset, the server would compute a column twice.
        format!(
            "SELECT {selected} FROM (SELECT * FROM ({}\n) source ({names}) OFFSET {skipped}) source",
            self.sql
        )
    }

    /// Returns the columns of a release. That reads the rows once if a type depends on their values.
    pub(super) async fn typed_columns(
        &self,
        client: &Client,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<values::Column>, Fault> {
        let probes: Vec<Option<String>> = self
            .properties
            .iter()
            .map(|(index, kind)| {
                let column = &self.result_columns[*index];
                if is_wanted(&column.name) {
                    kind.probe(&alias(*index), column.modifier)
                } else {
                    None
                }
            })
            .collect();
        let probes_sql = probes
            .iter()
            .flatten()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        let mut results = None;
        if !probes_sql.is_empty() {
            let statement = format!(
                "SELECT {probes_sql} FROM ({}\n) source ({})",
                self.sql,
                self.aliases()
            );
            results = Some(
                client
                    .query_one(&unshared(&statement), &[])
                    .await
                    .map_err(query_error)?,
            );
        }

        let mut columns = Vec::new();
        let mut next_aggregate = 0;
        for ((index, kind), probe) in self.properties.iter().zip(&probes) {
            let ResultColumn { name, modifier, .. } = &self.result_columns[*index];
            let mut has_nan = None;
            let mut dimensions = [None; 2];
            if probe.is_some()
                && let Some(row) = &results
            {
                // Each probe has three aggregates.
                has_nan = row.get(next_aggregate);
                dimensions = [row.get(next_aggregate + 1), row.get(next_aggregate + 2)];
                next_aggregate += 3;
            }
            let cell_type = kind.cell_type(*modifier, has_nan.unwrap_or(false), dimensions);
            columns.push(values::Column::new(name, cell_type));
        }
        Ok(columns)
    }

    fn aliases(&self) -> String {
        (0..self.result_columns.len())
            .map(alias)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Adds the values in a row of the statement to the batch, if there is one.
    pub(super) fn add_values(
        &self,
        row: &Row,
        columns: &[values::Column],
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), tokio_postgres::Error> {
        let Some(builder) = writer.builder() else {
            return Ok(());
        };

        let mut has_not_finite = false;
        for (index, ((_, kind), column)) in self.properties.iter().zip(columns).enumerate() {
            let value = match row.try_get(FIRST_PROPERTY + index)? {
                Some(json) if builder.wants(index) => {
                    kind.typed_cell(json, &column.kind, &mut has_not_finite)
                }
                _ => Cell::Null,
            };
            builder.add(index, || value.clone());
        }
        if has_not_finite {
            writer.notes().add(NoteKind::NotFinite, "");
        }
        Ok(())
    }

    /// Returns the properties in a row of the statement.
    pub(super) fn cells<'r>(
        &self,
        row: &'r Row,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<Vec<Cell<'r>>, tokio_postgres::Error> {
        let mut has_not_finite = false;
        let mut cells = Vec::with_capacity(self.properties.len());
        for (index, ((_, kind), column)) in
            self.properties.iter().zip(&self.schema.columns).enumerate()
        {
            let json: Option<&str> = row.try_get(FIRST_PROPERTY + index)?;
            if json.is_some() && column.kind == ColumnType::Binary {
                writer.note_once(NoteKind::BinaryColumn, |source| {
                    format!("column {:?} of {source}, in Base64", column.name)
                });
            }
            cells.push(json.map_or(Cell::Null, |json| kind.cell(json, &mut has_not_finite)));
        }

        if has_not_finite {
            writer.note_not_finite();
        }
        Ok(cells)
    }

    /// Returns the type of the property with this index.
    pub(super) fn type_of(&self, index: usize) -> DatabaseType {
        self.properties[index].1
    }

    /// Returns the query for some of its rows. `select` makes that from the SQL for all of them.
    pub(super) fn with_rows(&self, select: impl FnOnce(&str) -> String) -> Self {
        Self {
            sql: select(&self.sql),
            ..self.clone()
        }
    }

    /// Returns the statement for the row after the first `skipped` ones, with no other values than its key and the
    /// properties with the indices of `id_columns`.
    pub(super) fn statement_of_ids(&self, id_columns: &[usize], skipped: u64) -> String {
        let mut unread: Vec<_> = (0..self.properties.len()).collect();
        unread.retain(|index| !self.key.contains(index) && !id_columns.contains(index));
        let ids = Self {
            geometry: None,
            unread,
            ..self.clone()
        };
        format!("{} LIMIT 1", ids.statement(ServerWork::Nothing, skipped))
    }
}

/// Returns the id that the cells with the indices of `key` give a row. Several values are joined by slashes.
pub(super) fn id_of<'r>(key: &[usize], cells: &[Cell<'r>]) -> Cell<'r> {
    if key.is_empty() || key.iter().any(|index| cells[*index] == Cell::Null) {
        return Cell::Null;
    }
    if let [only] = key {
        return match &cells[*only] {
            // An id is a string or a number, so an object, an array or a boolean becomes text.
            Cell::Json(json) if json.starts_with(['{', '[', 't', 'f']) => Cell::Text(json.clone()),
            cell => cell.clone(),
        };
    }

    let parts: Vec<_> = key
        .iter()
        .map(|index| {
            text_of(&cells[*index])
                .replace('%', "%25")
                .replace('/', "%2F")
        })
        .collect();
    Cell::Text(parts.join("/").into())
}

/// Returns the name that the statements give to a column of the query.
fn alias(index: usize) -> String {
    format!("c{index}")
}

async fn read_crs(client: &Client, srid: i32) -> Result<ReferenceSystem, Fault> {
    if srid == i32::from(WGS_84) {
        return Ok(ReferenceSystem::of_code(WGS_84));
    }
    match client
        .query_opt(CRS_DEFINITION, &[&srid])
        .await
        .map_err(query_error)?
    {
        Some(row) => Ok(ReferenceSystem::of_record(
            row.get(0),
            row.get::<_, i32>(1).into(),
            row.get(2),
        )),
        None => Ok(ReferenceSystem::parse(&format!("EPSG:{srid}"))),
    }
}

/// Returns a value as text, without the quotes of JSON.
pub(super) fn text_of<'a>(cell: &'a Cell<'_>) -> Cow<'a, str> {
    let mut json = Vec::new();
    cell.write(&mut json);
    serde_json::from_slice::<String>(&json)
        .unwrap_or_else(|_| String::from_utf8_lossy(&json).into_owned())
        .into()
}

/// Returns the indices of the columns with the id. These are the primary key, if the query selects
/// from one table and includes its key, or else a column `id`.
async fn key_of(client: &Client, columns: &[&Column]) -> Result<Vec<usize>, Fault> {
    let mut tables: Vec<_> = columns
        .iter()
        .filter_map(|column| column.table_oid())
        .collect();
    tables.dedup();

    if let [table] = tables[..]
        && let Some(row) = client
            .query_opt(PRIMARY_KEY, &[&table])
            .await
            .map_err(query_error)?
    {
        let numbers: Vec<i16> = row.get(0);
        let key: Option<Vec<_>> = numbers
            .into_iter()
            .map(|number| {
                columns
                    .iter()
                    .position(|column| column.column_id() == Some(number))
            })
            .collect();
        if let Some(key) = key {
            return Ok(key);
        }
    }
    Ok(columns
        .iter()
        .position(|column| column.name() == "id")
        .into_iter()
        .collect())
}
