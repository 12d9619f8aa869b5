//! Describes the result of a query, and makes the statement that reads it.

use geoclaim_common::{
    Fault, FaultKind, Setting,
    postgres::fault_of,
    schema::{ColumnType, Schema, SchemaColumn},
    values::{self, Cell},
};
use geoclaim_geometry::{
    system::{ReferenceSystem, WGS_84},
    wkb::{GeometryKind, WkbType},
};
use std::borrow::Cow;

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
const SYSTEM: &str = "SELECT coalesce(auth_name, '')::text, coalesce(auth_srid, 0), coalesce(srtext, '')::text FROM spatial_ref_sys WHERE srid = $1";

/// Query of a source.
#[derive(Clone, Debug)]
pub(super) struct TableQuery {
    sql: String,
    /// Names and types of all its columns.
    shape: Vec<(String, u32, i32)>,
    /// Index of the column with the geometries.
    geometry: Option<usize>,
    /// OID and name of the table or view, unless the user has written the query.
    pub(super) relation: Option<(u32, String)>,
    /// Whether the user has named the column with the geometries.
    pub(super) is_named: bool,
    pub(super) is_geography: bool,
    pub(super) kind: Option<GeometryKind>,
    /// The SRID in the type of the column, and its system; `None` if each row has its own.
    pub(super) system: Option<(u32, ReferenceSystem)>,
    /// Names of the other columns with geometries, unless the user has chosen one.
    pub(super) others: Vec<String>,
    /// For each property, the index of its column and its type.
    properties: Vec<(usize, DatabaseType)>,
    /// Indices of the properties that make up the id.
    key: Vec<usize>,
    pub(super) schema: Schema,
    /// Columns of its table that the role may not read.
    pub(super) unreadable: Vec<String>,
    /// Words of the server, if a policy of row-level security applies.
    pub(super) policy: Option<String>,
}

fn is_spatial(kind: &Type) -> bool {
    ["geometry", "geography"].contains(&base_of(kind).name())
}

fn shape_of(columns: &[Column]) -> Vec<(String, u32, i32)> {
    let column = |it: &Column| (it.name().to_owned(), it.type_().oid(), it.type_modifier());
    columns.iter().map(column).collect()
}

/// Converts the error of a query that cannot begin. Unless the server is gone, a person must mend it.
fn refused(error: tokio_postgres::Error) -> Fault {
    match fault_of(error) {
        fault if fault.kind == FaultKind::Unavailable => fault,
        fault => Fault::configuration(
            fault.detail
                + "; hint: check the query, and that the user may SELECT and has USAGE on the schema of PostGIS",
        ),
    }
}

impl TableQuery {
    /// Describes a query. `named` can name the column with the geometries; otherwise it is the first.
    pub(super) async fn of(
        client: &Client,
        sql: String,
        named: &[String],
        needs_geometry: bool,
    ) -> Result<Self, Fault> {
        // Alone first, so that it is known to be one whole statement.
        let statement = client.prepare(&sql).await.map_err(refused)?;
        let columns = statement.columns();
        let is_wanted =
            |it: &Column| is_spatial(it.type_()) && (named.is_empty() || named == [it.name()]);
        let geometry = columns.iter().position(is_wanted);
        if geometry.is_none() && needs_geometry {
            let fault = match named {
                [] => Fault::configuration(
                    "the query has no column with geometries; hint: select one",
                )
                .about(Setting::Sql),
                _ => Fault::configuration(format!(
                    "it has no column {:?} with geometries; hint: name one",
                    named.join(",")
                ))
                .about(Setting::GeometryColumns),
            };
            return Err(fault);
        }
        let others = Vec::from_iter(
            columns
                .iter()
                .enumerate()
                .filter(|(at, _)| Some(*at) != geometry),
        );
        let mut names = std::collections::HashSet::new();
        if let Some((_, twice)) = others.iter().find(|(_, it)| !names.insert(it.name())) {
            let problem = format!(
                "the query has two columns {:?}; hint: rename one with AS",
                twice.name()
            );
            return Err(Fault::configuration(problem).about(Setting::Sql));
        }
        let properties = Vec::from_iter(
            others
                .iter()
                .map(|(at, it)| (*at, DatabaseType::of(it.type_()))),
        );
        let mut schema = Schema::default();
        let both = others.iter().zip(&properties);
        schema.columns = both
            .map(|((_, it), (_, kind))| SchemaColumn::new(it.name(), kind.column_type()))
            .collect();
        let key = key_of(client, &Vec::from_iter(others.iter().map(|(_, it)| *it))).await?;
        schema.id_column = <[usize; 1]>::try_from(&*key)
            .ok()
            .map(|[at]| schema.columns[at].name.clone());
        let mut query = Self {
            is_geography: geometry
                .is_some_and(|at| base_of(columns[at].type_()).name() == "geography"),
            relation: None,
            is_named: !named.is_empty(),
            kind: None,
            system: None,
            others: others
                .iter()
                .filter(|it| named.is_empty() && is_spatial(it.1.type_()))
                .map(|it| it.1.name().to_owned())
                .collect(),
            shape: shape_of(columns),
            sql,
            geometry,
            properties,
            key,
            schema,
            unreadable: Vec::new(),
            policy: None,
        };
        if let Some(at) = geometry {
            query
                .describe_geometries(client, columns[at].type_modifier())
                .await?;
        }
        // A missing right shows only when a statement runs.
        let trial = format!("{} LIMIT 0", query.statement(false, true));
        client.query(&trial, &[]).await.map_err(refused)?;
        // This comes last, because its error ends the transaction.
        let unfiltered = format!("{}; {trial}", super::WITHOUT_POLICIES);
        if let Err(error) = client.batch_execute(&unfiltered).await {
            match error
                .as_db_error()
                .filter(|it| *it.code() == SqlState::INSUFFICIENT_PRIVILEGE)
            {
                Some(refusal) => query.policy = Some(refusal.message().to_owned()),
                None => return Err(refused(error)),
            }
        }
        Ok(query)
    }

    /// Describes the same query with the geometries of another column.
    pub(super) async fn with_geometry(&self, client: &Client, name: &str) -> Result<Self, Fault> {
        Ok(Self {
            relation: self.relation.clone(),
            unreadable: self.unreadable.clone(),
            is_named: false,
            ..Self::of(client, self.sql.clone(), &[name.to_owned()], true).await?
        })
    }

    /// Keeps to the key that the table has had, if it still has those columns. Returns the key.
    pub(super) fn keep_key(&mut self, earlier: &EarlierKey) -> SourceKey {
        let columns = &self.schema.columns;
        let own = SourceKey::of(self.key.iter().map(|at| columns[*at].name.clone()));
        let EarlierKey::Columns(names) = earlier else {
            return own;
        };
        let place = |name: &String| columns.iter().position(|it| it.name == *name);
        let places: Option<Vec<usize>> = names.iter().map(place).collect();
        let Some(places) = places.filter(|it| *it != self.key) else {
            return own;
        };
        self.key = places;
        self.schema.id_column = names.first().filter(|_| names.len() == 1).cloned();
        SourceKey {
            unused: own.columns,
            ..SourceKey::of(names.clone())
        }
    }

    /// Takes the type and the reference system from the modifier of a column, as in `geometry(Point, 2056)`.
    async fn describe_geometries(&mut self, client: &Client, modifier: i32) -> Result<(), Fault> {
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
            let system = system_of(client, srid).await?;
            self.schema.crs = system.description();
            self.system = Some((srid.cast_unsigned(), system));
        }
        Ok(())
    }

    /// Returns the first SRID that a row names, and its system.
    pub(super) async fn system_of_rows(
        &self,
        client: &Client,
    ) -> Result<Option<(u32, ReferenceSystem)>, Fault> {
        let srid = format!("ST_SRID(c{}::geometry)", self.geometry.unwrap_or(0));
        let first = format!(
            "SELECT {srid} FROM ({}\n) source ({}) WHERE {srid} <> 0 LIMIT 1",
            self.sql,
            self.aliases()
        );
        let Some(row) = client.query_opt(&first, &[]).await.map_err(refused)? else {
            return Ok(None);
        };
        let srid: i32 = row.get(0);
        Ok(Some((srid.cast_unsigned(), system_of(client, srid).await?)))
    }

    /// Returns whether the query still has the columns that it was described with.
    pub(super) async fn is_current(&self, client: &Client) -> Result<bool, Fault> {
        let statement = client.prepare(&self.sql).await.map_err(refused)?;
        Ok(shape_of(statement.columns()) == self.shape)
    }

    /// Returns an empty name for a table without geometry.
    pub(super) fn geometry_column(&self) -> &str {
        self.geometry.map_or("", |at| &self.shape[at].0)
    }

    /// Returns whether a column has the type `char(n)`.
    pub(super) fn is_padded(&self, name: &str) -> bool {
        let mut columns = self.shape.iter();
        columns.any(|(own, kind, ..)| own == name && *kind == Type::BPCHAR.oid())
    }

    /// Returns the most characters in the columns that declare a limit.
    pub(super) fn widths(&self) -> std::collections::BTreeMap<String, u32> {
        // The modifier counts the header of a value.
        const HEADER_BYTES: i32 = 4;
        let limited = [Type::VARCHAR.oid(), Type::BPCHAR.oid()];
        let all = self.shape.iter().filter(|it| limited.contains(&it.1));
        all.filter_map(|it| Some((it.0.clone(), (it.2 - HEADER_BYTES).try_into().ok()?)))
            .collect()
    }

    /// Returns the expressions for the geometry, and for what PostGIS makes of it.
    fn geometries(&self, is_transformed: bool, is_spelled: bool) -> [String; 2] {
        // The database need not have PostGIS.
        let Some(at) = self.geometry else {
            return ["NULL::bytea"; 2].map(str::to_owned);
        };
        let geometry = format!("c{at}::geometry");
        let linear = format!("ST_CurveToLine({geometry})");
        let has_curves = format!(
            "NOT ST_IsEmpty({geometry}) AND (ST_GeometryType({geometry}) ~ 'Curve|Circular|MultiSurface' OR ST_HasArc({geometry}))"
        );
        let made = match is_transformed {
            true => format!(
                "ST_Transform(CASE WHEN {has_curves} THEN {linear} ELSE {geometry} END, 4326)"
            ),
            false if is_spelled => format!("CASE WHEN {has_curves} THEN {linear} END"),
            false => "NULL::geometry".to_owned(),
        };
        [geometry, made]
    }

    /// Returns the statement for all rows: the geometry, what PostGIS makes of it, and each property as JSON.
    /// It straightens a curve if that `is_spelled`.
    pub(super) fn statement(&self, is_transformed: bool, is_spelled: bool) -> String {
        let values = self
            .properties
            .iter()
            .map(|(at, kind)| kind.as_json(&format!("c{at}")));
        let selected = Vec::from_iter(
            self.geometries(is_transformed, is_spelled)
                .into_iter()
                .chain(values),
        )
        .join(", ");
        let names = self.aliases();
        // The line break ends a comment. Without the offset, the server would compute a column twice.
        format!(
            "SELECT {selected} FROM (SELECT * FROM ({}\n) source ({names}) OFFSET 0) source",
            self.sql
        )
    }

    /// Returns the columns of a release. That reads the rows once if a type depends on their values.
    pub(super) async fn typed_columns(
        &self,
        client: &Client,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<values::Column>, Fault> {
        let probe = |(at, kind): &(usize, DatabaseType)| {
            let (name, _, modifier) = &self.shape[*at];
            kind.probe(&format!("c{at}"), *modifier)
                .filter(|_| is_wanted(name))
        };
        let probes = Vec::from_iter(self.properties.iter().filter_map(probe)).join(", ");
        let mut found = None;
        if !probes.is_empty() {
            let statement = format!(
                "SELECT {probes} FROM ({}\n) source ({})",
                self.sql,
                self.aliases()
            );
            found = Some(client.query_one(&statement, &[]).await.map_err(refused)?);
        }
        let mut columns = Vec::new();
        let mut next = 0;
        for property @ (at, kind) in &self.properties {
            let (name, _, modifier) = &self.shape[*at];
            let row = found.as_ref().filter(|_| probe(property).is_some());
            let has_nan = row.and_then(|it| it.get(next)).unwrap_or(false);
            let dimensions = [1, 2].map(|at| row.and_then(|it| it.get(next + at)));
            next += 3 * usize::from(row.is_some());
            columns.push(values::Column::new(
                name,
                kind.cell_type(*modifier, has_nan, dimensions),
            ));
        }
        Ok(columns)
    }

    fn aliases(&self) -> String {
        Vec::from_iter((0..self.shape.len()).map(|at| format!("c{at}"))).join(", ")
    }

    /// Adds the values in a row of the statement to the batch, if there is one.
    pub(super) fn add_values(
        &self,
        row: &Row,
        columns: &[values::Column],
        to: &mut FeatureWriter<'_>,
    ) -> Result<(), tokio_postgres::Error> {
        let Some(builder) = to.builder() else {
            return Ok(());
        };
        let mut has_not_finite = false;
        for (at, ((_, kind), column)) in self.properties.iter().zip(columns).enumerate() {
            let json: Option<&str> = row.try_get(at + 2)?;
            let json = json.filter(|_| builder.wants(at));
            let value = json.map_or(Cell::Null, |it| {
                kind.typed(it, &column.kind, &mut has_not_finite)
            });
            builder.add(at, || value.clone());
        }
        if has_not_finite {
            to.notes().add(NoteKind::NotFinite, "");
        }
        Ok(())
    }

    /// Returns the properties in a row of the statement.
    pub(super) fn cells<'r>(
        &self,
        row: &'r Row,
        to: &mut FeatureWriter<'_>,
    ) -> Result<Vec<Cell<'r>>, tokio_postgres::Error> {
        let mut has_not_finite = false;
        let mut cells = Vec::with_capacity(self.properties.len());
        for (at, ((_, kind), column)) in
            self.properties.iter().zip(&self.schema.columns).enumerate()
        {
            let json: Option<&str> = row.try_get(at + 2)?;
            if json.is_some() && column.kind == ColumnType::Binary {
                to.note_once(NoteKind::BinaryColumn, |source| {
                    format!("column {:?} of {source}, in Base64", column.name)
                });
            }
            cells.push(json.map_or(Cell::Null, |json| kind.cell(json, &mut has_not_finite)));
        }
        if has_not_finite {
            to.note_not_finite();
        }
        Ok(cells)
    }

    /// Returns the id of a row. The values of a key with several columns are joined by slashes.
    pub(super) fn id_of<'r>(&self, cells: &[Cell<'r>]) -> Cell<'r> {
        let escaped = |at: &usize| text_of(&cells[*at]).replace('%', "%25").replace('/', "%2F");
        match self.key[..] {
            _ if self.key.iter().any(|at| cells[*at] == Cell::Null) => Cell::Null,
            [] => Cell::Null,
            [at] => match &cells[at] {
                Cell::Json(json) if json.starts_with(['{', '[', 't', 'f']) => {
                    Cell::Text(json.clone())
                }
                cell => cell.clone(),
            },
            _ => Cell::Text(
                Vec::from_iter(self.key.iter().map(escaped))
                    .join("/")
                    .into(),
            ),
        }
    }
}

async fn system_of(client: &Client, srid: i32) -> Result<ReferenceSystem, Fault> {
    if srid == i32::from(WGS_84) {
        return Ok(ReferenceSystem::of_code(WGS_84));
    }
    Ok(
        match client.query_opt(SYSTEM, &[&srid]).await.map_err(refused)? {
            Some(row) => {
                ReferenceSystem::of_record(row.get(0), row.get::<_, i32>(1).into(), row.get(2))
            }
            None => ReferenceSystem::parse(&format!("EPSG:{srid}")),
        },
    )
}

/// Returns a value as text, without the quotes of JSON.
pub(super) fn text_of<'a>(cell: &'a Cell<'_>) -> Cow<'a, str> {
    let mut json = Vec::new();
    cell.write(&mut json);
    let text = serde_json::from_slice::<String>(&json);
    text.unwrap_or_else(|_| String::from_utf8_lossy(&json).into_owned())
        .into()
}

/// Returns the indices of the columns with the id: the primary key, if all columns of tables are from one
/// and include it, or else a column `id`.
async fn key_of(client: &Client, columns: &[&Column]) -> Result<Vec<usize>, Fault> {
    let mut tables = Vec::from_iter(columns.iter().filter_map(|it| it.table_oid()));
    tables.dedup();
    let mut key = None;
    if let [table] = tables[..]
        && let Some(row) = client
            .query_opt(PRIMARY_KEY, &[&table])
            .await
            .map_err(refused)?
    {
        let place = |number: i16| columns.iter().position(|it| it.column_id() == Some(number));
        key = row.get::<_, Vec<i16>>(0).into_iter().map(place).collect();
    }
    Ok(key.unwrap_or_else(|| Vec::from_iter(columns.iter().position(|it| it.name() == "id"))))
}
