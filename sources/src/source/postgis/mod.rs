//! Reads a table, a view or a query of PostGIS.
//!
//! One statement in a read-only transaction returns all rows, so they belong to one moment. They are
//! converted as they arrive. A connection that breaks is an error of the source, and never its end.

mod access;
mod cells;
mod description;
mod query;
mod relations;
mod schema;

use geoclaim_common::{
    Fault, FaultKind, Setting,
    postgres::{Database, fault_of},
    schema::SchemaColumn,
    values::{Cell, Column},
};
use geoclaim_geometry::{
    geojson::Epsg,
    reproject,
    system::{NO_CODE, ReferenceSystem},
    wkb::{self, ConvertedGeometry, GeodesicEdges},
};
use std::{borrow::Cow, io, pin::pin, sync::Arc};

use futures_util::TryStreamExt as _;
use tokio_postgres::{
    Client, Row,
    types::{FromSql, Type},
};

use super::{FileOptions, OpenedText, Opening, Purpose, Source, database::DatabaseName};
use crate::{
    read::{CrsRule, FOR_THE_OWNER, NoteKind, degrees, with_row_id},
    table::{BatchBuilder, FeatureWriter, GeometryFacts, TableFacts, TableOutput},
};
use access::DatabaseAccess;
use query::TableQuery;
pub(super) use schema::SchemaTables;

/// As for `pg_dump`, a query then fails if a policy could hide rows.
const WITHOUT_POLICIES: &str = "SET LOCAL row_security = off";

fn unreadable(name: &DatabaseName, fault: Fault) -> Fault {
    let detail = format!("cannot read {}: {}", name.shown, fault.detail);
    Fault::new(fault.kind, detail)
}

/// Returns the source of a database, after it has found the table there.
pub(super) fn source(name: &DatabaseName, options: &FileOptions) -> Result<Source, Fault> {
    let cannot = |fault| unreadable(name, fault);
    let access = DatabaseAccess::Separate(Arc::new(Database::parse(&name.url).map_err(cannot)?));
    let layer = options.layer.as_deref().or(name.table.as_deref());
    let named = match options.geometry_columns.is_empty() {
        true => name.geometry_column.as_slice(),
        false => &options.geometry_columns,
    };
    let schema = options.schema.as_ref().or(name.schema.as_ref());
    let in_schema = schema.zip(layer.filter(|it| !it.contains('.')));
    let in_schema = in_schema.map(|(schema, table)| format!("{schema}.{table}"));
    let layer = in_schema.as_deref().or(layer);
    let described = access.run(async |client| match (&options.sql, layer) {
        (Some(_), Some(_)) => {
            let problem = "both a table and a query are named; hint: leave out one";
            Err(Fault::configuration(problem).about(Setting::Sql))
        }
        (Some(sql), None) => {
            let sql = sql.trim_end_matches([';', ' ', '\t', '\r', '\n']);
            // A query without geometry is more likely a mistake than a table.
            TableQuery::of(client, sql.to_owned(), named, true).await
        }
        (None, layer) => {
            let relation = relations::chosen(client, layer, options.is_for_push).await?;
            relation.query(client, named).await
        }
    });
    Ok(source_of(name, access, described.map_err(cannot)?))
}

fn source_of(name: &DatabaseName, access: DatabaseAccess, query: TableQuery) -> Source {
    let shown = match &query.relation {
        Some((_, table)) => format!("{} ({table})", name.shown),
        None => name.shown.clone(),
    };
    Source::opened_by(shown, move |opening| {
        open(access.clone(), query.clone(), opening)
    })
}

/// Refuses to leave out rows or columns that are wanted.
fn check_rights(query: &TableQuery, opening: &Opening) -> Result<(), String> {
    if let Some(cause) = query.policy.as_ref().filter(|_| opening.needs_all_rows) {
        return Err(Setting::RowSecurity.after(format!(
            "row-level security can hide rows from this role, and all copies would lose them ({cause}); hint: use a role with BYPASSRLS, or accept the visible rows as the whole table"
        )));
    }
    let is_wanted = |name: &&String| opening.choice.as_ref().is_none_or(|it| it.has(name));
    match query.unreadable.iter().find(is_wanted) {
        Some(name) => Err(Setting::DropColumns.after(Setting::Columns.after(format!(
            "the role may not read the column {name:?}; hint: grant SELECT on it, or leave it out"
        )))),
        None => Ok(()),
    }
}

fn open(
    access: DatabaseAccess,
    mut query: TableQuery,
    opening: &Opening,
) -> io::Result<OpenedText> {
    let earlier = &opening.run.earlier;
    if let Some(name) = earlier
        .geometry_name
        .as_ref()
        .filter(|it| query.others.contains(it))
    {
        let found = access.run(async |client| query.with_geometry(client, name).await);
        query = found.map_err(|fault| io::Error::other(fault.detail))?;
    }
    let key = query.keep_key(&earlier.key);
    check_rights(&query, opening).map_err(io::Error::other)?;
    let rule = opening.rule;
    let mut system = query.system.clone();
    // A release has one system, and needs its definition.
    let is_absent = query.geometry_column().is_empty();
    if system.is_none() && rule.takes_any && !rule.ignores_names && !is_absent {
        let found = access.run(async |client| query.system_of_rows(client).await);
        system = found.map_err(|fault| io::Error::other(fault.detail))?;
    }
    let (srid, system) = system.unzip();
    let is_overruled = rule.is_declared || rule.ignores_names;
    // PROJ knows more systems than geoclaim does.
    let refused = system
        .as_ref()
        .filter(|it| !it.is_local() && it.check_transformable().is_err());
    let transformed = refused.filter(|_| !is_overruled && opening.purpose == Purpose::Events);
    let is_transformed = transformed.is_some();
    if let Some(system) = transformed {
        let choice = format!(
            "PostGIS transforms {} from {system} to WGS 84",
            opening.name
        );
        opening.notes.add(NoteKind::Choice, choice);
    }
    if !query.others.is_empty() {
        let name = &opening.name;
        let column = query.geometry_column();
        let others = &query.others;
        let choice = format!(
            "{name} has its geometries in the column {column:?}, and {others:?} are properties"
        );
        opening
            .notes
            .add(NoteKind::Choice, Setting::GeometryColumns.after(choice));
    }
    let unknown = rule.takes_any.then_some(ReferenceSystem::of_code(NO_CODE));
    let (crs, carried) = match system
        .clone()
        .or(unknown)
        .filter(|_| !is_transformed && !is_absent)
    {
        Some(system) => opening.system_of(system).map_err(io::Error::other)?,
        None => (rule.declared, None),
    };
    let mut edges = GeodesicEdges::named("spherical").filter(|_| query.is_geography);
    edges
        .iter_mut()
        .for_each(|it| it.wraps = opening.run.wraps_longitudes());
    let geometries = GeometryFacts {
        system: carried,
        kind: query.kind,
        lists_kinds: false,
        edges: edges.as_ref().map(|it| it.name),
        is_absent,
        column: Some(query.geometry_column().to_owned()),
        chosen_columns: Vec::from_iter((!is_absent).then(|| query.geometry_column().to_owned())),
        are_named: query.is_named,
    };
    let description = opening.described(|| {
        let Some((oid, _)) = query.relation else {
            return Ok(Default::default());
        };
        let is_of_schema = matches!(access, DatabaseAccess::Together(_));
        let found = access.run(async |client| Ok(description::of(client, oid, is_of_schema).await));
        found.flatten().map_err(|fault| fault.detail)
    })?;
    let mut table = TableFacts {
        crs,
        geometries,
        schema: query.schema.clone(),
        has_types: true,
        key,
        other_columns: vec![query.geometry_column().to_owned()],
        unreadable_columns: query.unreadable.clone(),
        widths: query.widths(),
        description,
        ..TableFacts::default()
    };
    if opening.purpose == Purpose::Schema {
        return Ok(OpenedText::of_table(
            TableOutput::Lines(Box::new(io::empty())),
            table,
        ));
    }
    let (mut builder, mut columns) = (None, Vec::new());
    if let Some(request) = opening.batch_request(crs, &table.geometries) {
        let found =
            access.run(async |client| query.typed_columns(client, |it| request.wants(it)).await);
        columns = found.map_err(|fault| io::Error::other(fault.detail))?;
        table.schema.columns = columns.iter().cloned().map(SchemaColumn::of).collect();
        for column in &mut table.schema.columns {
            column.is_padded = query.is_padded(&column.name);
        }
        builder = Some(BatchBuilder::new(request, columns.clone()));
    }
    let place = |name: &String| {
        let mut columns = table.schema.columns.iter();
        columns.position(|column| column.name == *name)
    };
    let mut rows = DatabaseRows {
        id_columns: Vec::from_iter(opening.run.id_rule.columns().iter().filter_map(place)),
        edges,
        srid,
        projected: system.filter(|it| is_transformed && it.is_projected()),
        needs_all_rows: opening.needs_all_rows,
        query,
        columns,
        rule,
    };
    let write = move |to: &mut FeatureWriter<'_>| {
        let written = access.run(async |client| rows.write_all(client, is_transformed, to).await);
        written.map_err(|fault| io::Error::other(fault.detail))
    };
    let names = table.schema.columns.iter().map(|it| &*it.name);
    let lines = FeatureWriter::start(&opening.name, names, &opening.notes, builder, write)?;
    Ok(OpenedText::of_table(lines, table))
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
    /// A projected system that PostGIS transforms, until a row has shown that its coordinates are no degrees.
    projected: Option<ReferenceSystem>,
    needs_all_rows: bool,
}

impl DatabaseRows {
    async fn write_all(
        &mut self,
        client: &Client,
        is_transformed: bool,
        to: &mut FeatureWriter<'_>,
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
        let broken = |error| match fault_of(error) {
            fault if fault.kind == FaultKind::Unavailable => {
                Fault::unavailable(fault.detail + "; hint: publish it again")
            }
            fault => Fault::malformed(fault.detail + "; hint: correct the query or the row"),
        };
        let is_spelled = to.builder().is_none_or(|it| it.request.needs_spelling());
        let rows = client
            .query_raw(
                &self.query.statement(is_transformed, is_spelled),
                [0_i32; 0],
            )
            .await;
        let mut rows = pin!(rows.map_err(broken)?);
        while let Some(row) = rows.try_next().await.map_err(broken)? {
            let cells = self.query.cells(&row, to).map_err(broken)?;
            let id = self.query.id_of(&cells);
            self.query
                .add_values(&row, &self.columns, to)
                .map_err(broken)?;
            let unfit = to.builder().and_then(BatchBuilder::take_problem);
            if unfit.is_none() && self.ends_plain(&row, &id, &cells, to) {
                to.after_row()
                    .map_err(|error| Fault::unavailable(error.to_string()))?;
                continue;
            }
            let written = match unfit.map_or_else(|| self.geometry(&row, to), Err) {
                Ok(geometry) => {
                    cells
                        .iter()
                        .enumerate()
                        .for_each(|(at, cell)| to.value(at, cell));
                    to.end(&id, geometry.as_ref())
                }
                Err(problem) => to.reject(&with_row_id(self.shown_id(&id, &cells), problem)),
            };
            written.map_err(|error| Fault::unavailable(error.to_string()))?;
        }
        Ok(())
    }

    /// Returns the id of a row for a message. `key` is the one that its key gives it.
    fn shown_id(&self, key: &Cell<'_>, cells: &[Cell<'_>]) -> Option<String> {
        let named = Vec::from_iter(self.id_columns.iter().map(|at| &cells[*at]));
        let parts = if named.is_empty() { vec![key] } else { named };
        let texts = parts
            .iter()
            .map(|cell| (!cell.is_null()).then(|| query::text_of(cell)));
        Some(texts.collect::<Option<Vec<_>>>()?.join("/"))
    }

    /// Ends a row in the batch, if there is one, and the row is plain.
    fn ends_plain(
        &self,
        row: &Row,
        id: &Cell<'_>,
        cells: &[Cell<'_>],
        to: &mut FeatureWriter<'_>,
    ) -> bool {
        let (Some(builder), Ok(wkb)) = (to.builder(), self.wkb(row, 0)) else {
            return false;
        };
        let property = builder.id_column.map_or(&Cell::Null, |at| &cells[at]);
        if builder.end_plain(id, property, wkb.as_deref()) {
            return true;
        }
        let kept = wkb.as_deref().and_then(|it| builder.request.kept(it));
        to.keep(kept);
        false
    }

    /// Returns a geometry of a row. It names its SRID only if the rows can differ in that.
    fn wkb<'r>(&self, row: &'r Row, at: usize) -> Result<Option<Cow<'r, [u8]>>, String> {
        let Some(ewkb) = row
            .try_get::<_, Option<Ewkb<'_>>>(at)
            .map_err(|error| error.to_string())?
        else {
            return Ok(None);
        };
        if self.srid.is_none() && !self.rule.ignores_names {
            return Ok(Some(ewkb.0.into()));
        }
        let (own, wkb) = wkb::without_srid(ewkb.0);
        // A row without an SRID has the system of the settings, and an empty one is right in any.
        let assumed = ReferenceSystem::of_body(self.rule.declared).epsg.into();
        let is_other = |srid: &u32| {
            *srid != own
                && (own, *srid) != (0, assumed)
                && wkb::sound(&wkb).is_none_or(|it| it.bounds.is_some())
        };
        match self.srid.filter(|srid| at == 0 && !self.rule.ignores_names && is_other(srid)) {
            Some(srid) => Err(Setting::Sql.after(format!(
                "a table has one CRS, but its SRID is {own}, and that of other rows {srid}; hint: select ST_Transform({}, {srid})",
                self.query.geometry_column()
            ))),
            None => Ok(Some(wkb)),
        }
    }

    /// Returns the geometry of a row. Its first column is the stored one; its second is what PostGIS has
    /// made of that, if it had to.
    fn geometry(
        &mut self,
        row: &Row,
        to: &mut FeatureWriter<'_>,
    ) -> Result<Option<ConvertedGeometry>, String> {
        let convert = |bytes: Cow<'_, [u8]>| {
            wkb::to_straight_geojson(&bytes, self.edges.as_ref(), wkb::to_geojson_as_gdal)
        };
        let stored = self.wkb(row, 0)?;
        let is_undefined = self.srid.is_none()
            && stored
                .as_ref()
                .is_some_and(|ewkb| wkb::without_srid(ewkb).0 == 0);
        if is_undefined
            && !(self.rule.is_declared || self.rule.ignores_names || self.rule.takes_any)
        {
            to.note_once(NoteKind::UndefinedSystem, |name| {
                format!("{name} has rows with the SRID 0, so their coordinates count as WGS 84")
            });
        }
        let own = stored.map(convert).transpose();
        let has_curves = own
            .as_ref()
            .map_or(true, |own| own.as_ref().is_some_and(|it| it.has_curves));
        let made = self.wkb(row, 1)?.map(convert).transpose();
        let made = made.map(|made| {
            made.map(|it| ConvertedGeometry {
                has_curves: has_curves || it.has_curves,
                ..it
            })
        });
        if let (Ok(Some(own)), Some(system)) = (&own, &self.projected) {
            let code = (system.epsg != NO_CODE).then_some(Epsg(system.epsg));
            if degrees::judge(own.largest, code, self.rule, to.notes())? {
                self.projected = None;
            }
        }
        let geometry = made.transpose().or(own.transpose()).transpose();
        let geometry = geometry.map_err(|problem| {
            Setting::Sql.after(format!("{problem}; hint: {FOR_THE_OWNER} with a query"))
        })?;
        let geometry = geometry.map(|it| it.with_own_system(self.rule.is_declared));
        if let Some(geometry) = &geometry {
            let known = geometry.crs.map(|epsg| reproject::named(&epsg.to_string()));
            known.transpose().map_err(|cause| {
                Setting::Sql.after(cause + "; hint: select ST_Transform(COLUMN, 4326)")
            })?;
        }
        Ok(geometry)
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
