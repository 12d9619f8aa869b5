//! Reads a table, a view or a query of PostGIS.
//!
//! One statement in a read-only transaction returns all rows, so they belong to one moment. They are
//! converted as they arrive. A connection that breaks is an error of the source, and never its end.

mod access;
mod address;
mod cells;
mod description;
pub(crate) mod followed;
mod query;
mod relations;
mod rows;
mod schema;

use std::{io, sync::Arc};

use geoclaim_common::{Fault, Message, Setting, postgres::Database};
use geoclaim_geometry::{
    geojson::BodyCrs,
    system::{NO_CODE, ReferenceSystem},
    wkb::GeodesicEdges,
};
use geoclaim_table::description::TableDescription;

use super::{FileOptions, OpenedText, Opening, Purpose, Source, database::DatabaseName};
use crate::table::{DatabaseInput, GeometryFacts, TableFacts};
use access::{DatabaseAccess, FAILING_ROWS, WITHOUT_POLICIES, io_error};
pub(super) use address::TableAddress;
use address::{geometry_columns_of, layer_of, unreadable};
use query::{ServerWork, TableQuery};
use rows::DatabaseRows;
pub(super) use schema::SchemaTables;

/// Returns the source of a database, after it has found the table there.
pub(super) fn source(name: &DatabaseName, options: &FileOptions) -> Result<Source, Fault> {
    let cannot = |fault| unreadable(name, fault);
    let database = Arc::new(Database::parse(&name.url).map_err(cannot)?);
    let access = DatabaseAccess::Separate(Arc::clone(&database));

    let geometry_columns = geometry_columns_of(name, options);
    let layer = layer_of(name, options);
    let mut table_address = None;
    let query = access.run(async |client| match (&options.sql, layer.as_deref()) {
        (Some(_), Some(_)) => {
            let problem = message!("both a table and a query are named; hint: leave out one");
            Err(Fault::configuration(problem).about(Setting::Sql))
        }
        (Some(sql), None) => {
            let sql = sql.trim_end_matches([';', ' ', '\t', '\r', '\n']);
            // A query without geometry is more likely a mistake than a table.
            let needs_geometry = !options.allows_no_geometry || !geometry_columns.is_empty();
            TableQuery::describe(client, sql.to_owned(), geometry_columns, needs_geometry).await
        }
        (None, layer) => {
            let takes_plain =
                options.is_for_push || (options.allows_no_geometry && layer.is_some());
            let relation = relations::choose(client, layer, takes_plain).await?;
            table_address = Some(TableAddress::new(database, &relation, geometry_columns));
            relation.query(client, geometry_columns).await
        }
    });
    Ok(Source {
        table_address,
        ..source_of(name, access, query.map_err(cannot)?)
    })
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
fn check_permissions(query: &TableQuery, opening: &Opening) -> Result<(), Message> {
    if opening.needs_all_rows
        && let Some(cause) = &query.policy_message
    {
        return Err(Setting::RowSecurity.after(message!(
            "row-level security can hide rows from this role, and all copies would lose them ({cause}); hint: use a role with BYPASSRLS, or accept the visible rows as the whole table"
        )));
    }
    match query.unreadable.iter().find(|name| opening.wants(name)) {
        Some(name) => Err(Setting::DropColumns.after(Setting::Columns.after(message!(
            "the role may not read the column {name:?}; hint: grant SELECT on it, or leave it out"
        )))),
        None => Ok(()),
    }
}

/// Starts to read the rows of a query, unless only its schema is wanted.
fn open(access: DatabaseAccess, query: TableQuery, opening: &Opening) -> io::Result<OpenedText> {
    let (rows, table) = prepare(&access, query, opening)?;
    if opening.purpose == Purpose::Schema {
        return Ok(OpenedText::without_rows(table));
    }
    rows.start(access, table, opening)
}

/// Decides the geometry column, the key and the CRS of a query.
fn prepare(
    access: &DatabaseAccess,
    mut query: TableQuery,
    opening: &Opening,
) -> io::Result<(DatabaseRows, TableFacts)> {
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

    let (srid, stored) = stored_crs(access, &query, opening)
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
        database_columns: query.database_columns(),
        key,
        other_columns: vec![geometry_column],
        unreadable_columns: query.unreadable.clone(),
        widths: query.widths(),
        description: opening.read_description_if_needed(|| description_of(access, &query))?,
        ..TableFacts::default()
    };

    let work = if is_transformed {
        ServerWork::Transform
    } else if stored.is_none() && takes_wgs84(opening) {
        ServerWork::TransformOthers
    } else {
        ServerWork::Nothing
    };
    let rows = DatabaseRows {
        id_columns: id_columns(&table, opening),
        edges,
        srid,
        work,
        projected: stored.filter(|crs| is_transformed && crs.is_projected()),
        needs_all_rows: opening.needs_all_rows,
        rejects_failing_rows: query.is_stored && opening.run.is_stream,
        max_bytes: opening.max_bytes,
        query,
        columns: Vec::new(),
        rule: opening.rule,
    };
    Ok((rows, table))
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
    // A row of `spatial_ref_sys` without WKT can still have a definition for PROJ.
    let has_place = !crs.is_local() || *crs == ReferenceSystem::of_code(NO_CODE);
    takes_wgs84(opening) && has_place && crs.check_transformable().is_err()
}

/// Returns whether a geometry in a CRS that geoclaim cannot transform is wanted in WGS 84.
fn takes_wgs84(opening: &Opening) -> bool {
    opening.purpose == Purpose::Events && !opening.rule.is_overruled()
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
) -> Result<(BodyCrs, Option<ReferenceSystem>), Message> {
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

fn description_of(
    access: &DatabaseAccess,
    query: &TableQuery,
) -> Result<TableDescription, Message> {
    let Some((oid, _)) = query.relation else {
        return Ok(TableDescription::default());
    };
    let is_of_schema = matches!(access, DatabaseAccess::Shared(_));
    // The step itself succeeds, so that a shared transaction is rolled back and stays usable.
    access
        .run(async |client| Ok(description::read(client, oid, is_of_schema).await))
        .flatten()
        .map_err(|fault| fault.message)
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
