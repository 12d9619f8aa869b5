//! A [table of the user](crate) in a GeoPackage: its file, its status and its transaction.

mod create;
mod definitions;
mod departure;
mod described;
mod edits;
mod fill;
mod own;
mod referrers;
mod removal;
mod rename;
mod reshape;
mod rows;
mod system;
mod update;
mod upkeep;

use std::{fs, io, path::Path, sync::Arc};

use geoclaim_common::{
    Fault, FaultKind,
    platform::{self, PathLock},
    sqlite::{self, end_logging, is_empty_or_has},
};
use geoclaim_consumer::{
    database::{
        LayerTables,
        gpkg::{
            bounds, check,
            connection::{LayerConnection, layer_names},
            functions, index, schema,
        },
        quoted,
    },
    sink::RowDifference,
};
use rusqlite::{Connection, OptionalExtension as _};

use crate::{
    AsideCell, AsideRequest, DescriptionMerge, Dialect, GroupChange, GroupOutcome, RowScope,
    TableChange, TableDifferences, TableLayout, TableStatus,
    own::{
        edits::{purge, purge_withheld},
        restore,
    },
};
use rows::RowFailure;

const STATUS_TABLES: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND (name GLOB 'geoclaim_*pull' OR name GLOB 'gpkgext_geoclaim_*pull') ORDER BY 1";

impl RowFailure {
    fn in_file(self, path: &Path) -> Fault {
        match self {
            Self::Fault(fault) => fault,
            Self::Sqlite(error) => match sqlite::fault_of(path, &error) {
                fault if fault.kind == FaultKind::Configuration => {
                    fault.with_kind(FaultKind::Rejected)
                }
                fault => fault,
            },
        }
    }
}

/// Runs `work` on a file that it does not change, in one transaction.
fn read<T>(
    path: &Path,
    work: impl FnOnce(&Connection) -> Result<T, RowFailure>,
) -> Result<T, Fault> {
    let file = sqlite::open_copy_to_read(path).map_err(|why| {
        Fault::configuration(message!("cannot open {}: {why}", path.display())).caused_by(&*why)
    })?;
    read_in(&file, work).map_err(|failure| failure.in_file(path))
}

fn read_in<T>(
    file: &Connection,
    work: impl FnOnce(&Connection) -> Result<T, RowFailure>,
) -> Result<T, RowFailure> {
    prepare(file)?;
    let _transaction = file.unchecked_transaction()?;
    work(file)
}

fn tables_of(file: &Connection, layer: &str) -> Result<LayerTables, RowFailure> {
    let tables = LayerTables::of_gpkg(layer, &layer_names(file)?)?;
    let is_hidden = LayerConnection {
        file,
        tables: &tables,
    }
    .has_hidden_bookkeeping()?;
    Ok(if is_hidden { tables.hidden() } else { tables })
}

/// Returns the status of the layers in `named`, or of all pulled layers. A missing file has none.
pub(crate) fn statuses(path: &Path, named: Option<&[String]>) -> Result<Vec<TableStatus>, Fault> {
    let mut layers = named.unwrap_or_default().to_vec();
    if !path.exists() {
        // An invalid name is an error also without a file.
        for layer in &layers {
            LayerTables::of_gpkg(layer, &[])?;
        }
        return Ok(Vec::new());
    }

    read(path, |file| {
        if named.is_none() {
            for table in file
                .prepare(STATUS_TABLES)?
                .query_map([], |row| row.get::<_, String>(0))?
            {
                layers.push(stored_status(file, &quoted(&table?))?.layer);
            }
        }

        let mut statuses = Vec::new();
        for layer in layers {
            statuses.extend(status_of(file, &layer)?);
        }
        Ok(statuses)
    })
}

fn status_of(file: &Connection, layer: &str) -> Result<Option<TableStatus>, RowFailure> {
    let tables = &tables_of(file, layer)?;
    status(LayerConnection { file, tables })
}

fn stored_status(file: &Connection, table: &str) -> Result<TableStatus, RowFailure> {
    let query = format!("SELECT CAST(status AS TEXT) FROM {table}");
    let text: Option<String> = file
        .query_row(&query, [], |row| row.get(0))
        .optional()?
        .flatten();
    Ok(TableStatus::parse(table, text.as_deref())?)
}

/// Reads the stored status of a layer, and checks it against the table as it is now. Returns `None`
/// if the name is free, and fails if a table that no pull has written has it.
fn status(connection: LayerConnection<'_>) -> Result<Option<TableStatus>, RowFailure> {
    let LayerConnection { file, tables } = connection;
    if !connection.has_table("geoclaim_pull")? {
        if !connection.has_table("features")? {
            return Ok(None);
        }
        if schema::is_our_layer(connection)? {
            return Err(tables.kept_by("consume").into());
        }
        return Err(tables.taken().into());
    }

    let mut status = stored_status(file, &tables.table("geoclaim_pull"))?;
    let columns = create::columns(connection, &status.shape, &status.shape)?;
    let differing_columns = columns.differing_columns();
    status.has_own_columns = !columns.own_names().is_empty();
    status.is_missing = columns.present.is_empty();
    (status.is_watched, status.is_edited) = edits::read_marks(connection)?;
    if status.is_missing {
        status.given_name = rename::given_name(connection)?;
    }

    let is_same_table = identity(connection)? == status.identity;
    // Another table that has taken the name lacks the marker index and the columns.
    if connection.has_table("features")?
        && !create::has_marker_index(connection)?
        && differing_columns
            .iter()
            .any(|(_, actual_type, _)| actual_type.is_none())
    {
        return Err(tables.taken().into());
    }

    if !status.is_missing {
        status.other_crs = system::differing_crs(connection, &status.shape)?;
    }
    status.is_intact = is_same_table && differing_columns.is_empty() && status.other_crs.is_none();
    Ok(Some(status))
}

/// Returns a text that changes when the table or its bookkeeping is replaced. A table that is
/// dropped loses its marker index, and one that is created anew mostly has another root page.
fn identity(connection: LayerConnection<'_>) -> rusqlite::Result<String> {
    let pages = "SELECT coalesce(group_concat(rootpage), '') FROM
      (SELECT rootpage FROM sqlite_schema WHERE name COLLATE NOCASE IN (?1, ?2, ?3) ORDER BY name)";
    let names = ["features", "geoclaim_rows", "geoclaim_mark"]
        .map(|table| connection.tables.name_of(table));
    connection.query_row(pages, names, |row| row.get(0))
}

pub(crate) fn each_digest(
    path: &Path,
    layer: &str,
    visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
) -> Result<(), Fault> {
    read(path, |file| {
        let tables = &tables_of(file, layer)?;
        let query = "SELECT CAST(id AS TEXT), CAST(digest AS INTEGER) FROM {geoclaim_rows}";
        let mut statement = LayerConnection { file, tables }.prepare_cached(query)?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            visit(&row.get::<_, String>(0)?, row.get(1)?)?;
        }
        Ok(())
    })
}

/// Returns the WKB that a layer has for the feature `id`; `None` if it has no such row or geometry.
pub(crate) fn geometry(
    path: &Path,
    layer: &str,
    status: &TableStatus,
    id: &str,
) -> Result<Option<Vec<u8>>, Fault> {
    read(path, |file| {
        let tables = &tables_of(file, layer)?;
        let query = format!(
            "SELECT CAST(layer.{} AS BLOB) FROM {} AS notes JOIN {} AS layer ON layer._rowid_ = notes.key WHERE notes.id = ?1",
            quoted(&TableLayout::new(&status.shape, Dialect::Sqlite).geometry),
            tables.table("geoclaim_rows"),
            LayerConnection { file, tables }.features()
        );

        let geometry = file.query_row(&query, [id], |row| {
            let wkb = row.get_ref(0)?.as_blob().ok().and_then(rows::wkb_of);
            Ok(wkb.map(<[u8]>::to_vec))
        });
        Ok(geometry.optional()?.flatten())
    })
}

/// Runs `work` in a transaction, and commits that if it returns a value. Creates the file if it is
/// missing.
fn in_transaction<T>(
    path: &Path,
    work: impl FnOnce(&Connection) -> Result<Option<T>, RowFailure>,
) -> Result<Option<T>, Fault> {
    if !path.exists() {
        return create_file(path, work);
    }

    let file = sqlite::open_copy(
        path,
        |file| is_empty_or_has(file, "gpkg_contents"),
        |file| prepare(file),
    )?;
    let written = write_in(&file, work);

    // The change is durable in any case. The caller finds a log that remains with `sqlite::make_whole`.
    let _ = sqlite::merge_log(&file).and_then(|_| end_logging(&file));
    written.map_err(|failure| failure.in_file(path))
}

fn write_in<T>(
    file: &Connection,
    work: impl FnOnce(&Connection) -> Result<Option<T>, RowFailure>,
) -> Result<Option<T>, RowFailure> {
    let transaction = sqlite::begin(file)?;
    let outcome = work(file)?;
    if outcome.is_some() {
        transaction.commit()?;
    }
    Ok(outcome)
}

fn prepare(file: &Connection) -> rusqlite::Result<()> {
    // Otherwise a new shape would delete the rows that refer to the table.
    file.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA cache_size = -32000")?;
    functions::register(file)
}

/// Writes a new file under another name, so that it appears whole.
fn create_file<T>(
    path: &Path,
    work: impl FnOnce(&Connection) -> Result<Option<T>, RowFailure>,
) -> Result<Option<T>, Fault> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let draft = path.with_file_name(format!(".{name}.part"));
    let io_fault = |error| cannot_create(path, &error);
    // This only creates the draft, because a path must exist to be locked.
    drop(platform::open_lock(&draft).map_err(io_fault)?);
    let Some(_lock) = PathLock::wait(&draft).map_err(io_fault)? else {
        // The process that had the lock has renamed or removed the draft.
        return Ok(None);
    };

    let created = create_from_draft(path, &draft, work);
    if !matches!(created, Ok(Some(_))) {
        let _ = fs::remove_file(&draft);
    }
    created
}

/// Writes the draft, and renames it to `path`, unless a file has appeared there meanwhile.
fn create_from_draft<T>(
    path: &Path,
    draft: &Path,
    work: impl FnOnce(&Connection) -> Result<Option<T>, RowFailure>,
) -> Result<Option<T>, Fault> {
    let io_fault = |error| cannot_create(path, &error);
    let open_draft = || {
        fs::File::options()
            .write(true)
            .open(draft)
            .map_err(io_fault)
    };

    // A killed process can have left content in the draft.
    open_draft()?.set_len(0).map_err(io_fault)?;
    let outcome = fill_draft(draft, work).map_err(|failure| failure.in_file(path))?;
    if outcome.is_none() || path.exists() {
        return Ok(None);
    }

    // SQLite has written the draft without syncing.
    open_draft()?.sync_all().map_err(io_fault)?;
    sqlite::replace_file(draft, path).map_err(io_fault)?;
    Ok(outcome)
}

fn fill_draft<T>(
    draft: &Path,
    work: impl FnOnce(&Connection) -> Result<Option<T>, RowFailure>,
) -> Result<Option<T>, RowFailure> {
    let file = Connection::open(draft)?;
    file.execute_batch(
        "PRAGMA page_size = 4096; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF",
    )?;
    prepare(&file)?;

    let transaction = file.unchecked_transaction()?;
    let outcome = work(&file)?;
    transaction.commit()?;
    Ok(outcome)
}

fn cannot_create(path: &Path, error: &io::Error) -> Fault {
    Fault::configuration(message!(
        "cannot create {}: {error}; hint: check its directory",
        path.display()
    ))
    .caused_by(error)
}

pub(crate) fn compare(
    path: &Path,
    layer: &str,
    change: &TableChange<'_>,
) -> Result<Option<TableDifferences>, Fault> {
    read(path, |file| compare_in(path, file, layer, change))
}

/// Compares the columns, the rows and the spatial index of a layer with a change. Returns `None` if
/// another writer has changed the layer since the change was made.
fn compare_in(
    path: &Path,
    file: &Connection,
    layer: &str,
    change: &TableChange<'_>,
) -> Result<Option<TableDifferences>, RowFailure> {
    let layout = TableLayout::new(change.shape, Dialect::Sqlite);
    let tables = &tables_of(file, layer)?.with_columns(&layout.key_name, &layout.geometry);
    let connection = LayerConnection { file, tables };
    let Some(status) = status(connection)?.filter(|status| change.applies_to(Some(status))) else {
        return Ok(None);
    };

    let columns = create::columns(connection, &status.shape, change.shape)?;
    let differing_columns = columns.differing_columns();
    let has_all_columns = differing_columns
        .iter()
        .all(|(_, actual_type, _)| actual_type.is_some());
    let mut differences = TableDifferences::default();
    if has_all_columns && connection.has_table("geoclaim_rows")? {
        differences = compare_rows_and_index(path, connection, &layout, change)?;
    } else {
        // If a column or the bookkeeping is missing, no row can be compared.
        for row in (change.rows)() {
            differences.add(&row?.id, RowDifference::Different);
        }
    }

    Ok(Some(TableDifferences {
        columns: differing_columns
            .into_iter()
            .chain(status.crs_difference(&layout.geometry))
            .collect(),
        own_columns: columns.own_names(),
        ..differences
    }))
}

/// Compares the rows with those of a change, while a second connection checks the spatial index.
fn compare_rows_and_index(
    path: &Path,
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, RowFailure> {
    let tables = connection.tables;
    let check_index = |file: &Connection| {
        if !layout.has_geometry {
            return Ok(None);
        }
        Ok(check::index_flaw(
            LayerConnection { file, tables },
            change.spool,
        )?)
    };

    // The index must fit the table at any moment, so another transaction can check it meanwhile.
    let (differences, index_flaw) = std::thread::scope(|scope| {
        let checker = scope.spawn(|| read(path, check_index));
        (rows::compare(connection, layout, change), checker.join())
    });

    let mut differences = differences?;
    // A writer that waits for this transaction can keep a second one out.
    differences.index_flaw = match index_flaw {
        Ok(Ok(defect)) => defect,
        _ => check_index(connection.file)?,
    };
    Ok(differences)
}

/// Returns the user's values that are set aside. Opens the file for writing only if there are some
/// to delete.
pub(crate) fn set_aside(path: &Path, request: AsideRequest<'_>) -> Result<Vec<AsideCell>, Fault> {
    let listing = AsideRequest {
        purges: false,
        ..request
    };
    let listed = read(path, |file| own::requested_values(file, listing))?;
    if !request.purges || listed.is_empty() {
        return Ok(listed);
    }

    let purged = in_transaction(path, |file| own::requested_values(file, request).map(Some))?;
    Ok(purged.unwrap_or_default())
}

/// Applies a change. Returns `None` if another writer has changed a layer since it was made.
pub(crate) fn apply(path: &Path, group: &GroupChange<'_>) -> Result<Option<GroupOutcome>, Fault> {
    let mut outcome = in_transaction(path, |file| write_all(file, group))?;
    if let Some(outcome) = &mut outcome
        && outcome.has_lost_columns
        && let Err(fault) = erase_free_space(path)
    {
        outcome.remarks.push(format!(
            "the bytes of the file can still have the removed columns, until you run VACUUM: {}",
            fault.one_line()
        ));
    }
    Ok(outcome)
}

/// Writes the file anew, because its free space has the values that were ever removed. That moves
/// the tables, so each layer that was intact gets its new identity.
fn erase_free_space(path: &Path) -> Result<(), Fault> {
    let mut intact = statuses(path, None)?;
    intact.retain(|status| status.is_intact);
    let file = sqlite::open_copy(path, |_| Ok(true), |file| prepare(file))?;
    file.execute_batch("VACUUM")
        .map_err(|error| sqlite::fault_of(path, &error))?;
    drop(file);

    in_transaction(path, |file| {
        for status in &intact {
            let tables = &tables_of(file, &status.layer)?;
            let connection = LayerConnection { file, tables };
            let update = "UPDATE {geoclaim_pull} SET status = json_set(CAST(status AS TEXT), '$.identity', ?1)";
            connection.execute(update, [identity(connection)?])?;
        }
        Ok(Some(()))
    })?;
    Ok(())
}

/// Renames, drops and writes the layers of a group, and then restores the user's values. Returns
/// `None` if another writer has changed one of them since the change was made.
fn write_all(
    file: &Connection,
    group: &GroupChange<'_>,
) -> Result<Option<GroupOutcome>, RowFailure> {
    let mut before = Vec::new();
    for (layer, change) in group.changes {
        if let Some(former) = &change.lineage.former_name {
            let Some(status) =
                status_of(file, former)?.filter(|status| change.applies_to(Some(status)))
            else {
                return Ok(None);
            };
            let tables = &tables_of(file, former)?;
            rename::rename_layer(
                LayerConnection { file, tables },
                &status,
                &tables_of(file, layer)?,
            )?;
        }
        let status = status_of(file, layer)?;
        if !change.applies_to(status.as_ref()) {
            return Ok(None);
        }
        before.push(status);
    }

    let peers: Arc<[_]> = group.peers(&before, Dialect::Sqlite).into();
    let has_lost_columns = group
        .changes
        .iter()
        .zip(&before)
        .any(|((_, change), status)| {
            let mut columns = status.iter().flat_map(|status| &status.shape.columns);
            columns.any(|column| change.shape.column(&column.name).is_none())
        });
    let mut outcome = GroupOutcome {
        has_lost_columns: has_lost_columns || !group.dropped.is_empty(),
        ..GroupOutcome::default()
    };
    for (dropped, scope) in group.dropped.iter().zip(group.dropped_scopes) {
        if status_of(file, &dropped.layer)?.is_none_or(|status| status.note != dropped.note) {
            return Ok(None);
        }
        let tables = &tables_of(file, &dropped.layer)?.among(Arc::clone(&peers));
        if group.withheld.contains(&dropped.layer) {
            own::run_blocking(purge(file, tables, |_| true))?;
        }
        let set_aside = departure::drop_layer(LayerConnection { file, tables }, dropped, scope)?;
        outcome.set_aside.push(set_aside);
    }

    for ((layer, change), status) in group.changes.iter().zip(before.clone()) {
        let tables = tables_of(file, layer)?.among(Arc::clone(&peers));
        let written = write(file, tables, change, status).map_err(|failure| {
            if failure.is_constraint() {
                failure.blaming(layer, "constraint or trigger that you have added")
            } else {
                failure
            }
        });
        outcome.differences.push(written?);
    }

    for (index, (layer, change)) in group.changes.iter().enumerate() {
        let tables = &tables_of(file, layer)?;
        outcome.has_lost_columns |= own::run_blocking(purge_withheld(file, tables, change))?;
        if restore::may_restore_values(change, before[index].as_ref()) {
            own::after_change(
                LayerConnection { file, tables },
                change,
                &mut outcome.differences[index].own,
            )?;
        }
    }
    Ok(Some(outcome))
}

/// Creates or updates one layer, with its spatial index, extent, descriptions and status. Returns
/// how it has differed from the change. `status` is `None` for a layer that was never pulled.
fn write(
    file: &Connection,
    mut tables: LayerTables,
    change: &TableChange<'_>,
    status: Option<TableStatus>,
) -> Result<TableDifferences, RowFailure> {
    let layout = TableLayout::new(change.shape, Dialect::Sqlite);
    // The rows of a pull are no edits.
    edits::unwatch(LayerConnection {
        file,
        tables: &tables,
    })?;
    if change.hides_bookkeeping {
        tables = create::hide_bookkeeping(LayerConnection {
            file,
            tables: &tables,
        })?;
    }
    let tables = &tables.with_columns(&layout.key_name, &layout.geometry);
    let connection = LayerConnection { file, tables };

    let written = status.as_ref().map(|status| status.described.clone());
    let mut merge = DescriptionMerge::new(written.unwrap_or_default());
    let is_new = !connection.has_table("features")?;
    if change.scope == RowScope::Whole {
        create::add_optional_tables(connection)?;
        merge
            .remarks
            .extend(status.as_ref().and_then(TableStatus::crs_remark));
    }

    // The status of a table that was dropped says nothing about the new one.
    let table_status = if is_new { None } else { status };
    let differences = match table_status {
        Some(status) if change.is_idle(&status) => TableDifferences::default(),
        Some(status) if change.scope == RowScope::Changes => {
            update::apply_changes(connection, &layout, change, &status)?
        }
        Some(status) => {
            let differences = update::replace_all(connection, &layout, change, &status)?;
            create::register_layer(connection, &layout, change.shape)?;
            create::add_marker_index(connection)?;
            differences
        }
        None => {
            create::table(connection, change.shape)?;
            create::register_layer(connection, &layout, change.shape)?;
            if change.note.is_some() {
                create::bookkeeping(connection)?;
                create::add_marker_index(connection)?;
            }
            fill::fill(connection, &layout, change)?
        }
    };

    if layout.has_geometry {
        if !index::exists(connection)? {
            index::create(connection, change.spool)?;
        }
        index::migrate(connection)?;
    }
    if is_new || differences.missing + differences.different + differences.extra > 0 {
        // Without a box, this only updates the time of the layer's last change.
        bounds::extend(connection, None)?;
        if layout.has_geometry {
            bounds::fit(connection)?;
        }
    }

    described::write(connection, &layout, change.description, &mut merge)?;
    if let Some(status) = change.status(tables.name(), identity(connection)?, merge.written) {
        connection.execute("DELETE FROM {geoclaim_pull}", [])?;
        connection.execute("INSERT INTO {geoclaim_pull} VALUES (?1)", [status])?;
        edits::watch(connection, &layout)?;
    }
    Ok(TableDifferences {
        remarks: merge.remarks,
        ..differences
    })
}
