//! Changes the layers of a dataset in one transaction.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::LayerTables;
use geoclaim_table::description::TableDescription;

use super::{
    create, described, edits,
    foreign_keys::{CHILD, PeerKey},
    lock_layer, own, rename,
    session::Session,
    status, write,
};
use crate::{
    DescriptionMerge, Dialect, FeatureScope, GroupChange, GroupOutcome, PostgisServer, RowScope,
    TableDifferences, TableLayout, TableStatus, blocked_drop_fault,
    own::{
        edits::{purge, purge_withheld},
        restore,
    },
};

/// Applies a change. Returns `None` if another writer has changed a layer since it was made.
pub(crate) async fn apply(
    server: &PostgisServer,
    group: &GroupChange<'_>,
) -> Result<Option<GroupOutcome>, Fault> {
    let session = Session::begin(server).await?;
    let former_names = group
        .changes
        .iter()
        .filter_map(|(_, change)| change.lineage.former_name.as_deref());
    // All pulls lock in the order of the names, so that they cannot deadlock.
    let layers: BTreeSet<_> = group.layers().chain(former_names).collect();
    for layer in layers {
        lock_layer(&session, &LayerTables::of_postgis(layer)?).await?;
    }

    let mut before = Vec::new();
    for (layer, change) in group.changes {
        if let Some(former) = &change.lineage.former_name {
            let old = &LayerTables::of_postgis(former)?;
            if !change.applies_to(status(&session, old).await?.as_ref()) {
                return session.rollback(None).await;
            }
            let new = &LayerTables::of_postgis(layer)?;
            rename::rename_layer(&session, old, new, change)
                .await
                .map_err(|fault| with_layer_context(former, fault))?;
        }
        let current = status(&session, &LayerTables::of_postgis(layer)?).await?;
        if !change.applies_to(current.as_ref()) {
            return session.rollback(None).await;
        }
        before.push(current);
    }
    for dropped in group.dropped {
        let current = status(&session, &LayerTables::of_postgis(&dropped.layer)?).await?;
        if current.is_none_or(|current| current.note != dropped.note) {
            return session.rollback(None).await;
        }
    }

    let mut outcome = write_related(&session, group, &before).await?;
    for (index, (layer, change)) in group.changes.iter().enumerate() {
        let tables = &LayerTables::of_postgis(layer)?;
        // The rows can have overwritten an edit that was committed meanwhile.
        if edits::is_edited(&session, tables).await? {
            return session.rollback(None).await;
        }
        // Each pull tries this, so a role without rights to those values leaves it to a later one.
        let _ = session
            .in_savepoint(purge_withheld(&session, tables, change))
            .await?;
        if restore::may_restore_values(change, before[index].as_ref()) {
            own::after_change(
                &session,
                tables,
                change,
                &mut outcome.differences[index].own,
            )
            .await
            .map_err(|fault| with_layer_context(layer, fault))?;
        }
    }
    session.commit().await.map(|()| Some(outcome))
}

/// Writes and drops the layers of a group. Foreign keys between them are dropped and added again,
/// unless the rows can be written with the keys in place.
async fn write_related(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<GroupOutcome, Fault> {
    let mut keys = PeerKey::all(session, &group.peers(before, Dialect::Postgres)).await?;
    keys.retain(|key| {
        key.layer_indices
            .iter()
            .any(|index| is_written(group, *index))
    });
    let mut locked = redefined_tables(session, group, before).await?;

    // Most pulls need no lock that keeps readers out, so first try with the keys in place.
    if locked.is_empty() && !keys.is_empty() && keys.iter().all(|key| key.only_refuses) {
        let with_keys = async {
            session.run("SET CONSTRAINTS ALL DEFERRED").await?;
            let differences = write_all(session, group, before).await?;
            session.run("SET CONSTRAINTS ALL IMMEDIATE").await?;
            Ok(differences)
        };
        if let Ok(differences) = session.in_savepoint(with_keys).await? {
            return Ok(GroupOutcome {
                differences,
                ..GroupOutcome::default()
            });
        }
    }

    // All at once: a reader that holds one table and waits for another would otherwise never end.
    locked.extend(keys.iter().flat_map(|key| key.tables.clone()));
    if group.are_related
        && !locked.is_empty()
        && let Some((_, change)) = group.changes.first()
    {
        let tables: Vec<_> = locked.into_iter().collect();
        session.lock(&tables, change).await?;
    }
    for key in &keys {
        key.drop_constraint(session).await?;
    }

    let mut outcome = GroupOutcome {
        differences: write_all(session, group, before).await?,
        ..GroupOutcome::default()
    };
    if !keys.is_empty() || !group.dropped.is_empty() {
        // A table with deferred checks cannot be altered.
        session.run("SET CONSTRAINTS ALL IMMEDIATE").await?;
    }
    for (dropped, scope) in group.dropped.iter().zip(group.dropped_scopes) {
        if group.withheld.contains(&dropped.layer) {
            purge(session, &LayerTables::of_postgis(&dropped.layer)?, |_| true)
                .await
                .map_err(|fault| with_layer_context(&dropped.layer, fault))?;
        }
        outcome
            .set_aside
            .push(drop_layer(session, dropped, scope).await?);
    }

    // The key of a dropped layer has gone with it.
    for key in keys
        .iter()
        .filter(|key| key.layer_indices[CHILD] < group.changes.len())
    {
        outcome
            .remarks
            .extend(key.restore(session, group.is_partial).await?);
    }
    Ok(outcome)
}

/// Returns whether rows of the layer with this index can change. The dropped layers come last.
fn is_written(group: &GroupChange<'_>, index: usize) -> bool {
    group
        .changes
        .get(index)
        .is_none_or(|(_, change)| change.row_count > 0 || change.scope != RowScope::Changes)
}

/// Returns the existing tables that get another schema or other ids, or are dropped. These need an
/// exclusive lock.
async fn redefined_tables(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<BTreeSet<String>, Fault> {
    let reshaped = group
        .changes
        .iter()
        .zip(before)
        .filter(|((_, change), status)| {
            status.as_ref().is_some_and(|status| {
                status.shape != *change.shape || change.ids != change.ids_before
            })
        })
        .map(|((layer, _), _)| *layer);
    let dropped = group.dropped.iter().map(|status| &*status.layer);

    let mut tables = BTreeSet::new();
    for layer in reshaped.chain(dropped) {
        let table = LayerTables::of_postgis(layer)?.table("features");
        if create::has_table(session, &table).await? {
            tables.insert(table);
        }
    }
    Ok(tables)
}

async fn write_all(
    session: &Session,
    group: &GroupChange<'_>,
    before: &[Option<TableStatus>],
) -> Result<Vec<TableDifferences>, Fault> {
    let mut differences = Vec::new();
    for ((layer, change), status) in group.changes.iter().zip(before) {
        let tables = &LayerTables::of_postgis(layer)?;
        let written = write(session, tables, change, status.clone()).await;
        differences.push(written.map_err(|fault| with_layer_context(layer, fault))?);
    }
    Ok(differences)
}

/// Adds the name of the layer and a hint to an error that does not yet say what to do.
fn with_layer_context(layer: &str, fault: Fault) -> Fault {
    if !fault.lacks_action() {
        return fault;
    }
    let advice = match fault.kind {
        FaultKind::Unavailable => "pull again",
        _ => "remove the cause, and pull again",
    };
    let detail = message!(
        "cannot write the layer {layer:?}: {}; hint: {advice}",
        fault.message
    );
    Fault::new(fault.kind, detail).caused_by(&fault)
}

/// Drops a layer with its bookkeeping and its styles, unless that would lose or break something of the user.
/// Returns the number of the user's values that it has set aside.
async fn drop_layer(
    session: &Session,
    status: &TableStatus,
    scope: &FeatureScope,
) -> Result<u64, Fault> {
    // What the table would not get again. `$2` is its geometry column, `$3` the user's columns, `$4` the check of a pull.
    const ADDED: &str = "SELECT 'index ' || indexrelid::regclass FROM pg_index WHERE indrelid = to_regclass($1) AND NOT indisprimary
        AND indexrelid NOT IN (SELECT indexrelid FROM pg_index JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
          WHERE indrelid = to_regclass($1) AND attname = $2::text AND indnatts = 1 AND indpred IS NULL ORDER BY 1 LIMIT 1)
      UNION ALL
      SELECT format('trigger %I', tgname) FROM pg_trigger WHERE tgrelid = to_regclass($1) AND NOT tgisinternal
      UNION ALL
      SELECT format('policy %I', polname) FROM pg_policy WHERE polrelid = to_regclass($1)
      UNION ALL
      SELECT format('rule %I', rulename) FROM pg_rewrite WHERE ev_class = to_regclass($1)
      UNION ALL
      SELECT format('generated column %I', attname) FROM pg_attribute WHERE attrelid = to_regclass($1) AND NOT attisdropped
        AND (attgenerated <> '' OR attnum IN (SELECT refobjsubid FROM pg_depend JOIN pg_sequence ON seqrelid = objid
          WHERE classid = 'pg_class'::regclass AND refclassid = classid AND refobjid = to_regclass($1)))
      UNION ALL
      SELECT format('constraint %I', conname) FROM pg_constraint WHERE conrelid = to_regclass($1) AND contype IN ('c', 'f') AND conname <> $4::text
        AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = conrelid AND conkey = ARRAY[attnum] AND attname = ANY ($3::text[]))
      UNION ALL
      SELECT format('grant of %s to %s', given.privilege_type, coalesce(nullif(given.grantee, 0)::regrole::text, 'PUBLIC'))
      FROM pg_class, LATERAL (SELECT relacl AS list UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = pg_class.oid AND NOT attisdropped) AS lists,
        aclexplode(list) AS given
      WHERE pg_class.oid = to_regclass($1) AND given.grantee <> relowner AND NOT EXISTS (SELECT FROM pg_default_acl, aclexplode(defaclacl) AS usual
        WHERE defaclobjtype = 'r' AND pg_get_userbyid(defaclrole) = current_user AND defaclnamespace IN (0, relnamespace)
          AND (usual.grantee, usual.privilege_type) = (given.grantee, given.privilege_type))";
    const DEPENDENT: &str = "SELECT pg_describe_object(classid, objid, 0) FROM pg_depend WHERE refclassid = 'pg_class'::regclass
      AND refobjid = to_regclass($1) AND deptype = 'n' AND (classid, objid) NOT IN
        (SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = to_regclass($1) AND deptype IN ('a', 'i'))";

    let layer = &status.layer;
    let tables = &LayerTables::of_postgis(layer)?;
    let table = tables.table("features");
    if !status.is_intact && create::has_table(session, &table).await? {
        return Err(blocked_drop_fault(
            layer,
            "a table that has replaced or changed it",
        ));
    }
    if let Some(object) = session.texts(DEPENDENT, &[&table]).await?.first() {
        // PostgreSQL describes a view as the rule that implements it.
        let object = object.trim_start_matches("rule _RETURN on ");
        return Err(blocked_drop_fault(layer, &format!("the {object}")));
    }

    edits::unwatch(session, tables).await?;

    let layout = &TableLayout::new(&status.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, &status.shape, &status.shape).await?;
    let own_names = columns.own_names();
    let added = session
        .texts(
            ADDED,
            &[&table, &layout.geometry, &own_names, &create::SRID_CHECK],
        )
        .await?;
    if !added.is_empty() {
        return Err(blocked_drop_fault(
            layer,
            &format!("your {}", added.join(", ")),
        ));
    }

    let set_aside = own::before_drop(session, tables, status, scope)
        .await
        .map_err(|fault| with_layer_context(layer, fault))?;
    let nothing = TableDescription::default();
    let mut merge = DescriptionMerge::new(status.described.clone());
    // Writing an empty description removes the styles. That may fail, because a style without its
    // table does no harm.
    let removal = described::write_styles(session, tables, [layout; 2], &nothing, &mut merge);
    let _ = session.try_briefly(removal).await?;

    let dropped = format!(
        "{} DROP TABLE IF EXISTS {table}",
        tables.dropping_bookkeeping()
    );
    session
        .run(&dropped)
        .await
        .map_err(|fault| with_layer_context(layer, fault))?;
    Ok(set_aside)
}
