//! Gives the values that are set aside back to the features that a layer has again.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};

use super::{
    super::{
        change::{RowScope, TableChange, TableStatus},
        layout::Dialect,
        ownership::{FeatureScope, OwnOutcome},
    },
    aside_table::AsideTable,
    database::{BATCH_ROWS, OwnDatabase, json, literal, parameter_table},
    fingerprints,
    layer::OwnLayer,
    likeness, renumber,
};

/// The values that were set aside when one feature left the layer.
struct AsideEntry {
    /// Indices of their columns among the own ones.
    columns: Vec<usize>,
    likeness: String,
    /// The columns of that likeness as JSON; empty if the id identifies the feature.
    compared: String,
    /// Its id, if the layer has a row with it.
    id: Option<String>,
    /// Whether that row is known to be its feature.
    is_same_feature: bool,
}

/// Id of a row, and the entry that it gets.
type EntryTarget = (String, i64);

/// Returns whether a change can bring back a value. `before` is the status that the layer had.
pub(crate) fn may_restore_values(change: &TableChange<'_>, before: Option<&TableStatus>) -> bool {
    let can_restore = before.is_some_and(|status| {
        status.has_own_columns && (change.row_count > 0 || status.has_rejected_values)
    });
    change.note.is_some() && (change.scope == RowScope::Whole || can_restore)
}

/// Moves the user's values that are set aside back into a layer that has its new rows, and counts
/// them in `outcome`. `departed` are dropped layers, of which this one can be a renamed successor.
pub(crate) async fn after_change<D: OwnDatabase>(
    mut layer: OwnLayer<'_, D>,
    scope: &FeatureScope,
    departed: &[LayerTables],
    outcome: &mut OwnOutcome,
) -> Result<(), Fault> {
    let database = layer.database;
    let mut aside_table = match AsideTable::find(database, layer.tables).await? {
        None => inherit_aside_table(&layer, scope, departed).await?,
        aside_table => aside_table,
    };

    let mut moved = BTreeMap::new();
    if scope.is_surrogate && (aside_table.is_some() || outcome.old_fingerprints.is_some()) {
        moved = renumber::follow_renumbering(&layer, scope, outcome).await?;
        // Following a renumbering can have created the table, for the values of displaced rows.
        aside_table = AsideTable::find(database, layer.tables).await?;
    } else if let Some((columns, old)) = outcome.old_fingerprints.take() {
        let new = likeness::read_fingerprints(&layer, &columns, scope).await?;
        if fingerprints::find_successors(&old, &new)
            .iter()
            .any(|(id, new_id)| id != new_id)
        {
            // The rows were renumbered, so an unchanged id does not mean the same feature.
            outcome.old_likenesses = None;
        }
    }

    let Some(aside_table) = aside_table else {
        return Ok(());
    };
    if D::DIALECT == Dialect::Postgres {
        // A deferred constraint must refuse one value, and not the commit.
        database
            .query_all("SET CONSTRAINTS ALL IMMEDIATE", &[])
            .await?;
    }

    add_columns(&mut layer, &aside_table).await?;
    if !layer.own_columns.is_empty() {
        let entries = read_entries(&layer, &aside_table, scope).await?;
        moved.retain(|number, _| entries.contains_key(number));
        moved.extend(find_targets(&layer, &entries, outcome).await?);
        for (columns, targets) in group_by_free_columns(&layer, &entries, moved, outcome).await? {
            restore_values(&layer, &aside_table, &columns, &targets, outcome).await?;
        }
    }

    aside_table.follow_columns(&layer, &scope.topic).await?;
    if outcome.rejected > 0 {
        record_rejection(&layer).await?;
    }
    Ok(())
}

/// Records in the status that values were refused, so that the next pull tries them again.
async fn record_rejection<D: OwnDatabase>(layer: &OwnLayer<'_, D>) -> Result<(), Fault> {
    let table = layer.tables.table("geoclaim_pull");
    let query = format!("SELECT status FROM {table} WHERE status <> ''");
    let text = layer.database.query_first(&query, &[]).await?;
    let mut status = TableStatus::parse(&table, Some(&text))?;

    status.has_rejected_values = true;
    let update = format!("UPDATE {table} SET status = $1 WHERE status <> ''");
    layer.database.query_all(&update, &[&json(&status)]).await?;
    Ok(())
}

/// Looks for a dropped layer that this one continues under a new name: most of its rows with values
/// set aside are here unchanged. Moves its values to this layer, and returns their table.
async fn inherit_aside_table<'a, D: OwnDatabase>(
    layer: &OwnLayer<'a, D>,
    scope: &FeatureScope,
    departed: &[LayerTables],
) -> Result<Option<AsideTable<'a, D>>, Fault> {
    for tables in departed {
        let Some(aside_table) = AsideTable::find(layer.database, tables).await? else {
            continue;
        };
        let query = format!(
            "SELECT aside.digest, CAST(notes.digest AS TEXT) FROM {} AS aside LEFT JOIN {} AS notes ON notes.id = aside.id WHERE origin = $1",
            aside_table.table,
            layer.bookkeeping_table()
        );

        // Number of equal rows, minus that of the others.
        let mut balance = 0_i64;
        layer
            .database
            .query_each(&query, &[&scope.origin], &mut |row| {
                if has_same_digest(&row[0], &row[1], scope) {
                    balance += 1;
                } else {
                    balance -= 1;
                }
            })
            .await?;
        if balance > 0 && !aside_table.definitions().await?.is_empty() {
            return aside_table.move_to(layer.tables).await.map(Some);
        }
    }
    Ok(None)
}

/// Compares the digest of an entry with that of a bookkeeping record, which is salted.
fn has_same_digest(aside: &str, stored_digest: &str, scope: &FeatureScope) -> bool {
    stored_digest
        .parse::<i64>()
        .is_ok_and(|digest| aside.parse() == Ok(digest ^ scope.salt))
}

/// Adds the user's own columns to a layer that was dropped and is created again. `aside_table`
/// outlives the layer and has their definitions. It keeps those that cannot be added yet.
async fn add_columns<D: OwnDatabase>(
    layer: &mut OwnLayer<'_, D>,
    aside_table: &AsideTable<'_, D>,
) -> Result<(), Fault> {
    let definitions = aside_table.definitions().await?;
    if definitions.is_empty() {
        return Ok(());
    }

    let mut names = layer.columns.own_names();
    let mut waiting = Vec::new();
    for column in definitions {
        let [name, kind, definition] = &column;
        if names.contains(name) {
            continue;
        }

        let add = |rest: &str| {
            format!(
                "ALTER TABLE {} ADD COLUMN {} {rest}",
                layer.table(),
                quoted(name)
            )
        };
        // The publisher can have taken the name. If the defaults violate a constraint of the whole
        // definition, the column gets only its type.
        if !layer.columns.has(name)
            && (layer
                .database
                .try_in_savepoint(&add(definition), &[], 0)
                .await?
                || layer.database.try_in_savepoint(&add(kind), &[], 0).await?)
        {
            names.push(name.clone());
        } else {
            waiting.push(column);
        }
    }

    layer.own_columns = layer.database.own_columns(layer.tables, &names).await?;
    aside_table.store_definitions(&waiting).await
}

/// Reads, by entry number, the values set aside for features that may be in the layer again: their
/// id is, or their content identifies them. Skips values whose column the layer lacks.
async fn read_entries<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    aside_table: &AsideTable<'_, D>,
    scope: &FeatureScope,
) -> Result<BTreeMap<i64, AsideEntry>, Fault> {
    let query = format!(
        "SELECT CAST(entry AS TEXT), name, aside.id, aside.digest, CAST(notes.digest AS TEXT), likeness, compared
         FROM {} AS aside LEFT JOIN {} AS notes ON notes.id = aside.id WHERE origin = $1 AND (notes.id IS NOT NULL OR compared <> '')",
        aside_table.table, layer.bookkeeping_table()
    );

    let mut entries = BTreeMap::new();
    layer
        .database
        .query_each(&query, &[&scope.origin], &mut |row| {
            let Ok([number, name, id, digest, stored_digest, likeness, compared]) =
                <[String; 7]>::try_from(row)
            else {
                return;
            };
            let Ok(number) = number.parse::<i64>() else {
                return;
            };
            let Some(column) = layer
                .own_columns
                .iter()
                .position(|column| column.name == name)
            else {
                return;
            };

            let is_by_id = !scope.is_positional && (compared.is_empty() || scope.is_by_content);
            let is_same_feature = is_by_id || has_same_digest(&digest, &stored_digest, scope);
            // Without a digest in the bookkeeping, the layer has no row with this id.
            let id = (!stored_digest.is_empty()).then_some(id);
            let entry = AsideEntry {
                columns: Vec::new(),
                likeness,
                compared,
                id,
                is_same_feature,
            };
            entries.entry(number).or_insert(entry).columns.push(column);
        })
        .await?;
    Ok(entries)
}

/// Finds the row for each entry of values that are set aside, by its id or by its likeness (a
/// digest of its content). Returns the row ids by entry number. A later match overrides an earlier
/// one.
async fn find_targets<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    entries: &BTreeMap<i64, AsideEntry>,
    outcome: &OwnOutcome,
) -> Result<BTreeMap<i64, String>, Fault> {
    let mut targets = BTreeMap::new();
    // The layer has lost columns, so compare the new entries in those that remain.
    if let Some((columns, likenesses)) = &outcome.entry_likenesses {
        let ids = ids_by_likeness(layer, columns).await?;
        for number in entries.keys() {
            if let Some(id) = likenesses
                .get(number)
                .and_then(|likeness| ids.get(likeness))
            {
                targets.insert(*number, id.clone());
            }
        }
    }

    // Entries from this number on return by their id, although their content has changed.
    let mut edited_from = i64::MAX;
    if let Some((columns, earlier)) = &outcome.old_likenesses
        && let Some(first) = outcome.first_entry
    {
        // If no row has moved, the numbers are ids, and the rows were edited.
        let ids = ids_by_likeness(layer, columns).await?;
        if earlier
            .iter()
            .all(|(id, likeness)| ids.get(likeness).is_none_or(|new_id| new_id == id))
        {
            edited_from = first;
        }
    }
    for (&number, entry) in entries {
        if (entry.is_same_feature || number >= edited_from)
            && let Some(id) = &entry.id
        {
            targets.insert(number, id.clone());
        }
    }

    // The likeness overrides the id, because it tells equal rows apart.
    let with_likeness = entries
        .iter()
        .filter(|(_, entry)| !entry.likeness.is_empty());
    let column_lists: BTreeSet<_> = with_likeness
        .clone()
        .map(|(_, entry)| &entry.compared)
        .collect();
    for compared in column_lists {
        let columns: Vec<String> = serde_json::from_str(compared).unwrap_or_default();
        let ids = ids_by_likeness(layer, &columns).await?;
        for (&number, entry) in with_likeness.clone() {
            if entry.compared == *compared
                && let Some(id) = ids.get(&entry.likeness)
            {
                targets.insert(number, id.clone());
            }
        }
    }
    Ok(targets)
}

/// Returns the id of each row by its likeness in some columns.
async fn ids_by_likeness<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    columns: &[String],
) -> Result<HashMap<String, String>, Fault> {
    let skips_duplicates = false;
    let likenesses = likeness::read_likenesses(layer, columns, skips_duplicates).await?;
    Ok(likenesses
        .into_iter()
        .map(|(id, likeness)| (likeness, id))
        .collect())
}

/// Groups the targets by the indices of the columns to restore, so that one statement serves each
/// group. A cell that the user has filled keeps its value, and of several entries the newest wins.
async fn group_by_free_columns<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    entries: &BTreeMap<i64, AsideEntry>,
    targets: BTreeMap<i64, String>,
    outcome: &OwnOutcome,
) -> Result<BTreeMap<Vec<usize>, Vec<EntryTarget>>, Fault> {
    let staying = targets.values().filter(|id| outcome.staying.contains(*id));
    let mut taken = HashSet::new();
    for row in layer.filled_among(staying.cloned().map(Ok)).await? {
        let filled = (0..row.filled.len()).filter(|index| row.filled[*index]);
        taken.extend(filled.map(|index| (row.id.clone(), index)));
    }

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (number, id) in targets.into_iter().rev() {
        let mut columns = entries[&number].columns.clone();
        columns.retain(|index| taken.insert((id.clone(), *index)));
        columns.sort_unstable();
        if !columns.is_empty() {
            groups.entry(columns).or_default().push((id, number));
        }
    }
    Ok(groups)
}

/// Moves values that are set aside into their rows, and counts them in `outcome`. A batch that the
/// table refuses is split and retried, until only the refused values stay aside.
async fn restore_values<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    aside_table: &AsideTable<'_, D>,
    columns: &[usize],
    targets: &[EntryTarget],
    outcome: &mut OwnOutcome,
) -> Result<(), Fault> {
    let mut pending: Vec<_> = targets
        .chunks(BATCH_ROWS)
        .map(|batch| (columns, batch))
        .collect();
    while let Some((columns, targets)) = pending.pop() {
        let count = columns.len() as u64;

        if try_move(layer, aside_table, columns, targets).await? {
            for (_, entry) in targets {
                // A value that has only moved to another row was never missed.
                if outcome.first_entry.is_some_and(|first| *entry >= first) {
                    outcome.set_aside -= count;
                } else {
                    outcome.restored += count;
                }
            }
        } else if targets.len() > 1 {
            let halves = targets.chunks(targets.len().div_ceil(2));
            pending.extend(halves.map(|half| (columns, half)));
        } else if columns.len() > 1 {
            pending.extend(columns.chunks(1).rev().map(|column| (column, targets)));
        } else {
            outcome.rejected += 1;
        }
    }
    Ok(())
}

/// Moves the values of some columns that are set aside into their rows. Returns `false`, and changes
/// nothing, if the table refuses one.
async fn try_move<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    aside_table: &AsideTable<'_, D>,
    columns: &[usize],
    targets: &[EntryTarget],
) -> Result<bool, Fault> {
    let aside = &aside_table.table;
    let sent = parameter_table(D::DIALECT, 2);
    let columns = columns.iter().map(|index| &layer.own_columns[*index]);
    let assignments = columns.clone().map(|column| {
        let cast = match D::DIALECT {
            Dialect::Sqlite => String::new(),
            Dialect::Postgres => format!("::{}", column.kind),
        };
        format!(
            "{} = (SELECT aside.value FROM {aside} AS aside WHERE aside.entry = CAST(sent.c1 AS bigint) AND aside.name = {}){cast}",
            quoted(&column.name), literal(&column.name)
        )
    });
    let update = format!(
        "{} {} AS held SET {} FROM {sent} WHERE {} RETURNING 'x'",
        D::UPDATE,
        layer.table(),
        assignments.collect::<Vec<_>>().join(", "),
        layer.matches_id()
    );

    let rows = json(targets);
    if !layer
        .database
        .try_in_savepoint(&update, &[&rows], targets.len())
        .await?
    {
        return Ok(false);
    }

    let names = columns
        .map(|column| literal(&column.name))
        .collect::<Vec<_>>()
        .join(", ");
    let delete = format!(
        "DELETE FROM {aside} WHERE name IN ({names}) AND entry IN (SELECT CAST(sent.c1 AS bigint) FROM {sent})"
    );
    layer.database.query_all(&delete, &[&rows]).await?;
    Ok(true)
}
