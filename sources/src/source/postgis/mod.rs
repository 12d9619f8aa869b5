//! Reads a table, a view or a query of PostGIS.
//!
//! One statement in a read-only transaction returns all rows, so they belong to one moment. They are
//! converted as they arrive. A connection that breaks is an error of the source, and never its end.

mod access;
mod cells;
mod description;
pub(crate) mod followed;
mod query;
mod relations;
mod schema;

use geoclaim_common::{
    Fault, FaultKind, Setting,
    plumbing::unshared,
    postgres::{Database, fault_of},
    schema::SchemaColumn,
    values::{Cell, Column},
};
use geoclaim_geometry::{
    geojson::BodyCrs,
    reproject,
    system::{NO_CODE, ReferenceSystem},
    wkb::{self, ConvertedGeometry, GeodesicEdges, WkbError},
};
use geoclaim_table::description::TableDescription;
use std::{borrow::Cow, io, pin::pin, sync::Arc};

use futures_util::TryStreamExt as _;
use tokio_postgres::{
    Client, Row,
    types::{FromSql, Type},
};

use super::{FileOptions, OpenedText, Opening, Purpose, Source, database::DatabaseName};
use crate::{
    read::{CrsRule, FOR_THE_OWNER, NoteKind, degrees, with_row_id},
    table::{BatchBuilder, DatabaseInput, FeatureWriter, GeometryFacts, TableFacts, TableOutput},
};
use access::DatabaseAccess;
use followed::RoundRows;
pub(super) use followed::TableAddress;
use query::{COMPUTED, STORED, TableQuery};
pub(super) use schema::SchemaTables;

/// As for `pg_dump`, a query then fails if a policy could hide rows.
const WITHOUT_POLICIES: &str = "SET LOCAL row_security = off";

fn io_error(fault: Fault) -> io::Error {
    io::Error::other(fault.detail)
}

fn unreadable(name: &DatabaseName, fault: Fault) -> Fault {
    let detail = format!("cannot read {}: {}", name.shown, fault.detail);
    Fault::new(fault.kind, detail)
}

/// Returns the source of a database, after it has found the table there.
pub(super) fn source(name: &DatabaseName, options: &FileOptions) -> Result<Source, Fault> {
    let cannot = |fault| unreadable(name, fault);
    let database = Arc::new(Database::parse(&name.url).map_err(cannot)?);
    let access = DatabaseAccess::Separate(Arc::clone(&database));

    let geometry_columns = if options.geometry_columns.is_empty() {
        name.geometry_column.as_slice()
    } else {
        &options.geometry_columns
    };
    let layer = layer_of(name, options);
    let mut table_address = None;
    let query = access.run(async |client| match (&options.sql, layer.as_deref()) {
        (Some(_), Some(_)) => {
            let problem = "both a table and a query are named; hint: leave out one";
            Err(Fault::configuration(problem).about(Setting::Sql))
        }
        (Some(sql), None) => {
            let sql = sql.trim_end_matches([';', ' ', '\t', '\r', '\n']);
            // A query without geometry is more likely a mistake than a table.
            let needs_geometry = true;
            TableQuery::describe(client, sql.to_owned(), geometry_columns, needs_geometry).await
        }
        (None, layer) => {
            let relation = relations::choose(client, layer, options.is_for_push).await?;
            table_address = Some(Arc::new(TableAddress {
                database,
                name: relation.name(),
                quoted_name: relation.quoted_name.clone(),
                geometry_columns: geometry_columns.to_vec(),
            }));
            relation.query(client, geometry_columns).await
        }
    });
    Ok(Source {
        table_address,
        ..source_of(name, access, query.map_err(cannot)?)
    })
}

/// Returns the table that the options or the name of the database give, with its schema if they give
/// one.
fn layer_of(name: &DatabaseName, options: &FileOptions) -> Option<String> {
    let table = options.layer.as_ref().or(name.table.as_ref())?;
    match options.schema.as_ref().or(name.schema.as_ref()) {
        Some(schema) if !table.contains('.') => Some(format!("{schema}.{table}")),
        _ => Some(table.clone()),
    }
}

fn source_of(name: &DatabaseName, access: DatabaseAccess, query: TableQuery) -> Source {
    let shown = match &query.relation {
        Some((_, table)) => format!("{} ({table})", name.shown),
        None => name.shown.clone(),
    };
    Source::opened_by(shown, move |opening| {
        open(access.clone(), query.clone(), None, opening)
    })
}

/// Refuses to leave out rows or columns that are wanted.
fn check_permissions(query: &TableQuery, opening: &Opening) -> Result<(), String> {
    if opening.needs_all_rows
        && let Some(cause) = &query.policy_message
    {
        return Err(Setting::RowSecurity.after(format!(
            "row-level security can hide rows from this role, and all copies would lose them ({cause}); hint: use a role with BYPASSRLS, or accept the visible rows as the whole table"
        )));
    }
    match query.unreadable.iter().find(|name| opening.wants(name)) {
        Some(name) => Err(Setting::DropColumns.after(Setting::Columns.after(format!(
            "the role may not read the column {name:?}; hint: grant SELECT on it, or leave it out"
        )))),
        None => Ok(()),
    }
}

/// Decides the geometry column, the key and the CRS of a query, and starts to read its rows, unless
/// only its schema is wanted. `round` is that of a followed table.
fn open(
    access: DatabaseAccess,
    mut query: TableQuery,
    round: Option<RoundRows>,
    opening: &Opening,
) -> io::Result<OpenedText> {
    let earlier = &opening.run.earlier;
    // Among several geometry columns, a dataset keeps the one that it has used before.
    if let Some(name) = &earlier.geometry_name
        && query.other_geometry_columns.contains(name)
    {
        query = access
            .run(async |client| query.with_geometry(client, name).await)
            .map_err(io_error)?;
    }
    let key = query.keep_key(&earlier.key);
    query.read_only(|name| opening.wants(name));
    check_permissions(&query, opening).map_err(io::Error::other)?;

    let (srid, stored) = stored_crs(&access, &query, opening)
        .map_err(io_error)?
        .unzip();
    let transformed = stored.as_ref().filter(|crs| must_transform(crs, opening));
    let is_transformed = transformed.is_some();
    report_choices(&query, transformed, opening);
    let is_absent = query.geometry_column().is_empty();
    let (crs, release_crs) = if is_transformed || is_absent {
        (opening.rule.declared, None)
    } else {
        choose_crs(stored.clone(), opening).map_err(io::Error::other)?
    };

    let edges = geodesic_edges(&query, opening);
    let geometry_column = query.geometry_column().to_owned();
    let geometries = GeometryFacts {
        system: release_crs,
        kind: query.kind,
        lists_kinds: false,
        edges: edges.as_ref().map(|edges| edges.name),
        is_absent,
        column: Some(geometry_column.clone()),
        chosen_columns: if is_absent {
            Vec::new()
        } else {
            vec![geometry_column.clone()]
        },
        are_named: query.is_named,
    };
    let table = TableFacts {
        crs,
        geometries,
        schema: query.schema.clone(),
        has_types: true,
        database_input: Some(if query.relation.is_some() {
            DatabaseInput::Relation
        } else {
            DatabaseInput::Query
        }),
        key,
        other_columns: vec![geometry_column],
        unreadable_columns: query.unreadable.clone(),
        widths: query.widths(),
        description: opening.read_description_if_needed(|| description_of(&access, &query))?,
        ..TableFacts::default()
    };
    if opening.purpose == Purpose::Schema {
        return Ok(OpenedText::of_table(
            TableOutput::Lines(Box::new(io::empty())),
            table,
        ));
    }

    let rows = DatabaseRows {
        id_columns: id_columns(&table, opening),
        edges,
        srid,
        is_transformed,
        projected: stored.filter(|crs| is_transformed && crs.is_projected()),
        needs_all_rows: opening.needs_all_rows,
        query,
        columns: Vec::new(),
        rule: opening.rule,
        round,
    };
    rows.start(access, table, opening)
}

/// Returns the SRID and the CRS of the geometries, if all rows must have the same.
fn stored_crs(
    access: &DatabaseAccess,
    query: &TableQuery,
    opening: &Opening,
) -> Result<Option<(u32, ReferenceSystem)>, Fault> {
    // A release has one CRS, and needs its definition.
    let needs_crs = opening.rule.accepts_any_crs
        && !opening.rule.ignores_names
        && !query.geometry_column().is_empty();
    if query.system.is_none() && needs_crs {
        return access.run(async |client| query.crs_of_rows(client).await);
    }
    Ok(query.system.clone())
}

/// Returns whether PostGIS must transform the geometries to WGS 84. PROJ knows more CRSs than
/// geoclaim.
fn must_transform(crs: &ReferenceSystem, opening: &Opening) -> bool {
    opening.purpose == Purpose::Events
        && !opening.rule.is_overruled()
        && !crs.is_local()
        && crs.check_transformable().is_err()
}

/// Reports the CRS that PostGIS transforms from, and the choice among several geometry columns.
fn report_choices(query: &TableQuery, transformed: Option<&ReferenceSystem>, opening: &Opening) {
    if let Some(crs) = transformed {
        let choice = format!("PostGIS transforms {} from {crs} to WGS 84", opening.name);
        opening.note_choice(choice);
    }

    if !query.other_geometry_columns.is_empty() {
        let name = &opening.name;
        let column = query.geometry_column();
        let others = &query.other_geometry_columns;
        let choice = format!(
            "{name} has its geometries in the column {column:?}, and {others:?} are properties"
        );
        opening.note_choice(Setting::GeometryColumns.after(choice));
    }
}

/// Returns the CRS of rows that are not transformed, and the CRS that a push carries.
fn choose_crs(
    stored: Option<ReferenceSystem>,
    opening: &Opening,
) -> Result<(BodyCrs, Option<ReferenceSystem>), String> {
    match stored {
        Some(system) => opening.system_of(system),
        None if opening.rule.accepts_any_crs => {
            opening.system_of(ReferenceSystem::of_code(NO_CODE))
        }
        None => Ok((opening.rule.declared, None)),
    }
}

/// Returns the edges of a column of the type `geography`.
fn geodesic_edges(query: &TableQuery, opening: &Opening) -> Option<GeodesicEdges> {
    if !query.is_geography {
        return None;
    }
    let mut edges = GeodesicEdges::named("spherical")?;
    edges.wraps = opening.run.wraps_longitudes();
    Some(edges)
}

fn description_of(access: &DatabaseAccess, query: &TableQuery) -> Result<TableDescription, String> {
    let Some((oid, _)) = query.relation else {
        return Ok(TableDescription::default());
    };
    let is_of_schema = matches!(access, DatabaseAccess::Shared(_));
    // The step itself succeeds, so that a shared transaction is rolled back and stays usable.
    access
        .run(async |client| Ok(description::read(client, oid, is_of_schema).await))
        .flatten()
        .map_err(|fault| fault.detail)
}

/// Returns the indices of the columns that the user has named for the ids.
fn id_columns(table: &TableFacts, opening: &Opening) -> Vec<usize> {
    opening
        .run
        .id_rule
        .columns()
        .iter()
        .filter_map(|name| {
            table
                .schema
                .columns
                .iter()
                .position(|column| column.name == *name)
        })
        .collect()
}

/// Converts the error of a statement whose rows are being read.
fn read_error(error: tokio_postgres::Error) -> Fault {
    let fault = fault_of(error);
    if fault.kind == FaultKind::Unavailable {
        Fault::unavailable(fault.detail + "; hint: publish it again")
    } else {
        Fault::malformed(fault.detail + "; hint: correct the query or the row")
    }
}

struct DatabaseRows {
    query: TableQuery,
    /// The columns of the batches, if these are wanted.
    columns: Vec<Column>,
    /// Indices of the columns that the user has named for the ids.
    id_columns: Vec<usize>,
    edges: Option<GeodesicEdges>,
    rule: CrsRule,
    /// The SRID of all rows, if that is known.
    srid: Option<u32>,
    /// Whether PostGIS transforms the geometries to WGS 84.
    is_transformed: bool,
    /// A projected CRS that PostGIS transforms, until a row has shown that its coordinates are no degrees.
    projected: Option<ReferenceSystem>,
    needs_all_rows: bool,
    round: Option<RoundRows>,
}

impl DatabaseRows {
    /// Starts the thread that reads the rows. For a push, first finds the exact types of the columns.
    fn start(
        mut self,
        access: DatabaseAccess,
        mut table: TableFacts,
        opening: &Opening,
    ) -> io::Result<OpenedText> {
        let mut builder = None;
        if let Some(request) = opening.batch_request(table.crs, &table.geometries) {
            self.columns = access
                .run(async |client| {
                    self.query
                        .typed_columns(client, |name| request.wants(name))
                        .await
                })
                .map_err(io_error)?;
            table.schema.columns = self.columns.iter().cloned().map(SchemaColumn::of).collect();
            for column in &mut table.schema.columns {
                column.is_padded = self.query.is_padded(&column.name);
            }
            builder = Some(BatchBuilder::new(request, self.columns.clone()));
        }

        let names = table.schema.columns.iter().map(|column| &*column.name);
        let rows = FeatureWriter::start(
            &opening.name,
            names,
            &opening.notes,
            builder,
            move |writer| {
                let written = access.run(async |client| self.write_all(client, writer).await);
                if let Some(round) = &self.round {
                    round.end(written.clone());
                }
                written.map_err(io_error)
            },
        )?;
        Ok(OpenedText::of_table(rows, table))
    }

    /// Runs the statement, and writes its rows as they arrive. Fails if the columns have changed
    /// since the query was described.
    async fn write_all(
        &mut self,
        client: &Client,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), Fault> {
        if self.needs_all_rows {
            client
                .batch_execute(WITHOUT_POLICIES)
                .await
                .map_err(fault_of)?;
        }
        // From here on, the table is locked against changes of its columns.
        if !self.query.is_current(client).await? {
            return Err(Fault::unavailable(
                "its columns have just changed; hint: publish it again",
            ));
        }

        // PostGIS takes an arc of a few metres in degrees for a straight line, so geoclaim straightens curves
        // itself. Only the digests of some datasets depend on the lines that PostGIS makes.
        let straightens_curves = writer
            .builder()
            .is_some_and(|builder| builder.request.needs_stream_geojson());
        let statement = self
            .query
            .statement(self.is_transformed, straightens_curves);
        // The statement has no parameters, but the empty list needs a type.
        let rows = client.query_raw(&unshared(&statement), [0_i32; 0]).await;
        let mut rows = pin!(rows.map_err(read_error)?);
        while let Some(row) = rows.try_next().await.map_err(read_error)? {
            let cells = self.query.cells(&row, writer).map_err(read_error)?;
            self.query
                .add_values(&row, &self.columns, writer)
                .map_err(read_error)?;
            self.end_row(&row, &cells, writer)
                .map_err(|error| Fault::unavailable(error.to_string()))?;
        }
        Ok(())
    }

    /// Finishes a row: in the batch if the builder accepts it there, and otherwise as a line of
    /// GeoJSON. A row with an invalid value or geometry is rejected.
    fn end_row(
        &mut self,
        row: &Row,
        cells: &[Cell<'_>],
        writer: &mut FeatureWriter<'_>,
    ) -> io::Result<()> {
        if let Some(round) = &self.round {
            round.add(cells);
        }
        let id = query::id_of(&self.query.key, cells);
        if let Some(problem) = writer.builder().and_then(BatchBuilder::take_problem) {
            return writer.reject(&with_row_id(self.shown_id(&id, cells), problem));
        }
        if self.try_end_in_batch(row, &id, cells, writer) {
            return writer.after_row();
        }

        match self.geometry(row, writer) {
            Ok(geometry) => {
                for (index, cell) in cells.iter().enumerate() {
                    writer.value(index, cell);
                }
                writer.end(&id, geometry.as_ref())
            }
            Err(problem) => writer.reject(&with_row_id(self.shown_id(&id, cells), problem)),
        }
    }

    /// Returns the id of a row for a message. `key` is the one that its key gives it.
    fn shown_id(&self, key: &Cell<'_>, cells: &[Cell<'_>]) -> Option<String> {
        let named: Vec<_> = self.id_columns.iter().map(|index| &cells[*index]).collect();
        let parts = if named.is_empty() { vec![key] } else { named };
        let texts = parts
            .iter()
            .map(|cell| (!cell.is_null()).then(|| query::text_of(cell)));
        Some(texts.collect::<Option<Vec<_>>>()?.join("/"))
    }

    /// Tries to finish a row in the batch, without GeoJSON. Returns whether there is a batch that
    /// accepts it.
    fn try_end_in_batch(
        &self,
        row: &Row,
        id: &Cell<'_>,
        cells: &[Cell<'_>],
        writer: &mut FeatureWriter<'_>,
    ) -> bool {
        let (Some(builder), Ok(wkb)) = (writer.builder(), self.wkb(row, STORED)) else {
            return false;
        };
        let property = builder.id_column.map_or(&Cell::Null, |index| &cells[index]);
        if builder.end_plain(id, property, wkb.as_deref()) {
            return true;
        }

        let kept = wkb.as_deref().and_then(|wkb| builder.request.kept(wkb));
        writer.keep(kept);
        false
    }

    /// Returns a geometry of a row. It names its SRID only if the rows can differ in that.
    fn wkb<'r>(&self, row: &'r Row, column: usize) -> Result<Option<Cow<'r, [u8]>>, String> {
        let Some(Ewkb(ewkb)) = row.try_get(column).map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        if self.srid.is_none() && !self.rule.ignores_names {
            return Ok(Some(ewkb.into()));
        }

        let (srid, wkb) = wkb::without_srid(ewkb);
        if column == STORED && !self.rule.ignores_names {
            self.check_srid(srid, &wkb)?;
        }
        Ok(Some(wkb))
    }

    /// Checks that a stored geometry has the SRID of the other rows.
    fn check_srid(&self, row_srid: u32, wkb: &[u8]) -> Result<(), String> {
        let Some(srid) = self.srid.filter(|srid| *srid != row_srid) else {
            return Ok(());
        };
        // A row without an SRID has the CRS of the settings, and an empty one is right in any.
        let is_assumed =
            row_srid == 0 && srid == u32::from(ReferenceSystem::of_body(self.rule.declared).epsg);
        if is_assumed || wkb::sound(wkb).is_some_and(|geometry| geometry.bounds.is_none()) {
            return Ok(());
        }

        Err(Setting::Sql.after(format!(
            "a table has one CRS, but its SRID is {row_srid}, and that of other rows {srid}; hint: select ST_Transform({}, {srid})",
            self.query.geometry_column()
        )))
    }

    fn convert(&self, wkb: &[u8]) -> Result<ConvertedGeometry, WkbError> {
        wkb::to_straight_geojson(wkb, self.edges.as_ref(), wkb::to_geojson_as_gdal)
    }

    /// Converts the geometry of a row to GeoJSON: the one that PostGIS has transformed or
    /// straightened if there is one, and otherwise the stored one. Fails if its CRS is not
    /// supported.
    fn geometry(
        &mut self,
        row: &Row,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<Option<ConvertedGeometry>, String> {
        let stored = self.wkb(row, STORED)?;
        if let Some(ewkb) = &stored {
            self.warn_of_missing_srid(ewkb, writer);
        }
        let stored = stored.map(|wkb| self.convert(&wkb));
        let computed = self.wkb(row, COMPUTED)?.map(|wkb| self.convert(&wkb));

        if let (Some(Ok(stored)), Some(system)) = (&stored, &self.projected)
            && degrees::judge(stored.largest, system, self.rule, writer.notes())?
        {
            self.projected = None;
        }

        // PostGIS has straightened the curves of `computed`, so only the stored geometry shows
        // them. One that cannot be converted counts as curved.
        let had_curves = stored
            .as_ref()
            .is_some_and(|stored| stored.as_ref().map_or(true, |stored| stored.has_curves));
        let Some(geometry) = computed.or(stored) else {
            return Ok(None);
        };
        let mut geometry = geometry.map_err(|problem| {
            Setting::Sql.after(format!("{problem}; hint: {FOR_THE_OWNER} with a query"))
        })?;
        geometry.has_curves |= had_curves;

        let geometry = geometry.with_own_system(self.rule.is_declared);
        if let Some(epsg) = geometry.crs {
            reproject::named(&epsg.to_string()).map_err(|cause| {
                Setting::Sql.after(cause + "; hint: select ST_Transform(COLUMN, 4326)")
            })?;
        }
        Ok(Some(geometry))
    }

    /// Warns of a geometry that counts as WGS 84 only because nothing names its CRS.
    fn warn_of_missing_srid(&self, ewkb: &[u8], writer: &mut FeatureWriter<'_>) {
        let is_undefined = self.srid.is_none() && wkb::without_srid(ewkb).0 == 0;
        if is_undefined && !self.rule.is_overruled() && !self.rule.accepts_any_crs {
            writer.note_once(NoteKind::UndefinedSystem, |name| {
                format!("{name} has rows with the SRID 0, so their coordinates count as WGS 84")
            });
        }
    }
}

/// Value of a geometry or geography, as the server sends it.
struct Ewkb<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Ewkb<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Self(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}
