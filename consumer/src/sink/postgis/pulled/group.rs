//! Changes the layers of a dataset in one transaction.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind, description::TableDescription};

use super::{create, described, foreign_keys::PeerKey, session::Session, status, take_turn, write};
use crate::sink::{
    attributes::quoted,
    table::{
        DescriptionMerge, Dialect, GroupChange, GroupOutcome, RowScope, TableDifferences,
        TableLayout, TableStatus, needed,
    },
    tables::LayerTables,
};

/// Applies a change. Returns `None` if another writer has changed a layer since it was made.
pub(in crate::sink) async fn apply(
    url: &str,
    group: &GroupChange<'_>,
) -> Result<Option<GroupOutcome>, Fault> {
    let session = Session::begin(url).await?;
    for layer in BTreeSet::from_iter(group.layers()) {
        take_turn(&session, &LayerTables::of_postgis(layer)?).await?;
    }
    let mut before = Vec::new();
    for (layer, change) in group.changes {
        let found = status(&session, &LayerTables::of_postgis(layer)?).await?;
        if !change.fits(found.as_ref()) {
            return session.end(None).await;
        }
        before.push(found);
    }
    for dropped in group.dropped {
        let found = status(&session, &LayerTables::of_postgis(&dropped.layer)?).await?;
        if found.is_none_or(|it| it.note != dropped.note) {
            return session.end(None).await;
        }
    }
    let outcome = write_related(&session, group, &before).await?;
    session.commit().await.map(|()| Some(outcome))
}

/// Writes all layers, without the foreign keys between them if these are in the way.
async fn write_related(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<GroupOutcome, Fault> {
    let change = |at: usize| group.changes.get(at).map(|it| &it.1);
    let is_written =
        |at: &usize| change(*at).is_none_or(|it| it.has_rows || it.scope != RowScope::Changes);
    let mut keys = PeerKey::all(session, &group.peers(before, Dialect::Postgres)).await?;
    keys.retain(|it| it.ends.iter().any(is_written));
    let mut locked = redefined(session, group, before).await?;
    // Most nights need no lock that keeps readers out.
    if locked.is_empty() && !keys.is_empty() && keys.iter().all(|it| it.only_refuses) {
        let plain = async {
            session.run("SET CONSTRAINTS ALL DEFERRED").await?;
            let differences = write_all(session, group, before).await?;
            session
                .run("SET CONSTRAINTS ALL IMMEDIATE")
                .await
                .map(|()| differences)
        };
        if let Ok(differences) = session.trial(plain).await? {
            return Ok(GroupOutcome {
                differences,
                remarks: Vec::new(),
            });
        }
    }
    // All at once: a reader that holds one table and waits for another would otherwise never end.
    locked.extend(keys.iter().flat_map(|it| it.tables.clone()));
    if let Some(change) = change(0).filter(|_| group.are_related && !locked.is_empty()) {
        session.lock(&Vec::from_iter(locked), change).await?;
    }
    for key in &keys {
        key.lift(session).await?;
    }
    let mut outcome = GroupOutcome {
        differences: write_all(session, group, before).await?,
        remarks: Vec::new(),
    };
    if !keys.is_empty() || !group.dropped.is_empty() {
        // A table with deferred checks cannot be altered.
        session.run("SET CONSTRAINTS ALL IMMEDIATE").await?;
    }
    for dropped in group.dropped {
        drop_layer(session, dropped).await?;
    }
    for key in keys.iter().filter(|it| change(it.ends[0]).is_some()) {
        outcome
            .remarks
            .extend(key.restore(session, group.is_partial).await?);
    }
    Ok(outcome)
}

/// Returns the tables that get other columns, or go.
async fn redefined(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<BTreeSet<String>, Fault> {
    let reshaped = group
        .changes
        .iter()
        .zip(before)
        .filter(|((_, change), status)| {
            status
                .as_ref()
                .is_some_and(|it| it.shape != *change.shape || change.ids != change.ids_before)
        });
    let dropped = group.dropped.iter().map(|it| &*it.layer);
    let mut tables = BTreeSet::new();
    for layer in reshaped.map(|it| it.0.0).chain(dropped) {
        let table = LayerTables::of_postgis(layer)?.table("features");
        tables.extend(create::has_table(session, &table).await?.then_some(table));
    }
    Ok(tables)
}

async fn write_all(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<Vec<TableDifferences>, Fault> {
    let mut all = Vec::new();
    for ((layer, change), status) in group.changes.iter().zip(before) {
        let written = write(
            session,
            &LayerTables::of_postgis(layer)?,
            change,
            status.clone(),
        )
        .await;
        all.push(written.map_err(|fault| in_layer(layer, fault))?);
    }
    Ok(all)
}

fn in_layer(layer: &str, fault: Fault) -> Fault {
    if !fault.detail.starts_with("PostgreSQL") {
        return fault;
    }
    let advice = match fault.kind {
        FaultKind::Unavailable => "pull again",
        _ => "remove the cause, and pull again",
    };
    let detail = format!(
        "cannot write the layer {layer:?}: {}; {advice}",
        fault.detail
    );
    Fault::new(fault.kind, detail)
}

/// Drops a layer with its bookkeeping and its styles, unless that would lose or break something of the user.
async fn drop_layer(session: &Session, status: &TableStatus) -> Result<(), Fault> {
    const STORED: &str = "SELECT attname::text FROM pg_attribute
      WHERE attrelid = to_regclass($1) AND attname = ANY ($2::text[]) AND attgenerated = ''";
    const DEPENDENT: &str = "SELECT pg_describe_object(classid, objid, 0) FROM pg_depend WHERE refclassid = 'pg_class'::regclass
      AND refobjid = to_regclass($1) AND deptype = 'n' AND (classid, objid) NOT IN
        (SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = to_regclass($1) AND deptype IN ('a', 'i'))";
    let (layer, tables) = (&status.layer, &LayerTables::of_postgis(&status.layer)?);
    let table = tables.table("features");
    if !status.is_intact && create::has_table(session, &table).await? {
        return Err(needed(layer, "a table that has replaced or changed it"));
    }
    let own = create::columns(session, tables, &status.shape, &status.shape)
        .await?
        .own();
    for column in session.texts(STORED, &[&table, &own]).await? {
        let filled = format!(
            "SELECT FROM {table} WHERE {} IS NOT NULL LIMIT 1",
            quoted(&column)
        );
        if session.has_row(&filled, &[]).await? {
            return Err(needed(
                layer,
                &format!("your values in the column {column:?}"),
            ));
        }
    }
    if let Some(object) = session.texts(DEPENDENT, &[&table]).await?.first() {
        let object = object.trim_start_matches("rule _RETURN on ");
        return Err(needed(layer, &format!("the {object}")));
    }
    let layout = &TableLayout::of(&status.shape, Dialect::Postgres);
    let (nothing, mut merge) = (
        TableDescription::default(),
        DescriptionMerge::after(status.described.clone()),
    );
    // A style without its table does no harm.
    let _ = session
        .attempt(described::write_styles(
            session,
            tables,
            [layout; 2],
            &nothing,
            &mut merge,
        ))
        .await?;
    let dropped = format!(
        "{} DROP TABLE IF EXISTS {table}",
        tables.dropping_bookkeeping()
    );
    session
        .run(&dropped)
        .await
        .map_err(|fault| in_layer(layer, fault))
}
