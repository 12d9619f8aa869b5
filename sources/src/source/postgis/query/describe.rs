//! Asks the server for the columns, the key and the CRS of a query.

use std::collections::HashSet;

use geoclaim_common::{
    Fault, FaultKind, Setting,
    plumbing::unshared,
    postgres::fault_of,
    schema::{Schema, SchemaColumn},
    values,
};
use geoclaim_geometry::{
    system::{ReferenceSystem, WGS_84},
    wkb::{GeometryKind, WkbType},
};
use tokio_postgres::{Client, Column, error::SqlState, types::Type};

use super::{
    super::{
        WITHOUT_POLICIES,
        cells::{DatabaseType, base_of},
    },
    ResultColumn, ServerWork, TableQuery,
    statement::alias,
};
use crate::table::geometry_type;

/// Numbers of the columns in the primary key of a table, in its order.
const PRIMARY_KEY: &str = "SELECT conkey FROM pg_constraint WHERE conrelid = $1 AND contype = 'p'";

/// Authority, code and WKT of a reference system.
const CRS_DEFINITION: &str = "SELECT coalesce(auth_name, '')::text, coalesce(auth_srid, 0), coalesce(srtext, '')::text FROM spatial_ref_sys WHERE srid = $1";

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
        return Fault::configuration(message!(
            "the query has no column with geometries; hint: select one"
        ))
        .about(Setting::Sql);
    }
    Fault::configuration(message!(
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
    let problem = message!(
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
    pub(in super::super) async fn describe(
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
        let unfiltered = format!("{WITHOUT_POLICIES}; {trial}");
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
    pub(in super::super) async fn with_geometry(
        &self,
        client: &Client,
        name: &str,
    ) -> Result<Self, Fault> {
        let needs_geometry = true;
        Ok(Self {
            relation: self.relation.clone(),
            is_stored: self.is_stored,
            unreadable: self.unreadable.clone(),
            is_named: false,
            ..Self::describe(client, self.sql.clone(), &[name.to_owned()], needs_geometry).await?
        })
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
    pub(in super::super) async fn crs_of_rows(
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
    pub(in super::super) async fn is_current(&self, client: &Client) -> Result<bool, Fault> {
        let statement = client
            .prepare(&unshared(&self.sql))
            .await
            .map_err(query_error)?;
        Ok(result_columns_of(statement.columns()) == self.result_columns)
    }

    /// Returns the columns of a release. That reads the rows once if a type depends on their values.
    pub(in super::super) async fn typed_columns(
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
