//! Sets aside what somebody has typed into the publisher's columns, before a pull overwrites it.
//!
//! Such values are only listed. No pull restores them.

use std::collections::HashMap;

use geoclaim_common::Fault;
use geoclaim_consumer::database::LayerTables;

use super::{
    super::{change::TableChange, layout::TableLayout, ownership::FeatureScope},
    aside_table::AsideTable,
    database::OwnDatabase,
    layer::{FilledRow, OwnLayer},
    leave,
};

/// Stands in the column `origin` of these values.
const ORIGIN: &str = "edit";

/// A layer whose pulled columns are taken for the user's, so that their values can be set aside.
pub(crate) struct EditedLayer<'a, D> {
    layer: OwnLayer<'a, D>,
    rows: Vec<FilledRow>,
}

impl<'a, D: OwnDatabase> EditedLayer<'a, D> {
    /// Finds the rows that are set aside whole. Other writers of the layer wait from now on.
    ///
    /// These are the rows that were added by hand. If the triggers have marked the layer, any row can
    /// have an edit, so they are all rows that leave, and all rows unless they can be compared by id.
    pub(crate) async fn new(
        mut layer: OwnLayer<'a, D>,
        change: &TableChange<'_>,
        is_marked: bool,
        is_comparable: bool,
    ) -> Result<Self, Fault> {
        let names: Vec<_> = layer
            .columns
            .earlier
            .iter()
            .map(|(name, _)| name.clone())
            .collect();
        layer.own_columns = layer.database.own_columns(layer.tables, &names).await?;

        let rows = if is_marked {
            layer.filled_rows().await?
        } else {
            // A record that was rebuilt from the table has the digest 0.
            layer.filled_where("coalesce(notes.digest, 0) = 0").await?
        };
        if is_marked && !is_comparable {
            return Ok(Self { layer, rows });
        }

        let mut leaving: HashMap<_, _> =
            rows.into_iter().map(|row| (row.id.clone(), row)).collect();
        if !leaving.is_empty() {
            for row in (change.rows)() {
                leaving.remove(&row?.id);
            }
        }
        Ok(Self {
            layer,
            rows: leaving.into_values().collect(),
        })
    }

    /// Returns the names of the pulled columns that the table has.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &str> {
        self.layer.own_columns.iter().map(|column| &*column.name)
    }

    /// Adds a row with its `rowid` or `ctid`, and for each of the columns whether it differs.
    pub(crate) fn add(&mut self, locator: String, id: String, filled: Vec<bool>) {
        if filled.contains(&true) {
            self.rows.push(FilledRow {
                locator,
                id,
                digest: None,
                filled,
            });
        }
    }

    /// Sets aside the values, and returns their number.
    pub(crate) async fn set_aside(mut self) -> Result<u64, Fault> {
        // Only a row with a digest gets the origin.
        for row in &mut self.rows {
            row.digest = Some(0);
        }
        let scope = FeatureScope {
            origin: ORIGIN.to_owned(),
            ..FeatureScope::default()
        };
        leave::copy_aside(&self.layer, &scope, self.rows).await
    }
}

/// Deletes the edits in the columns that the publisher withholds now. They can have private values.
/// Returns whether there were any.
pub(crate) async fn purge_withheld<D: OwnDatabase>(
    database: &D,
    tables: &LayerTables,
    change: &TableChange<'_>,
) -> Result<bool, Fault> {
    let layout = TableLayout::new(change.shape, D::DIALECT);
    let wanted: Vec<_> = layout
        .columns
        .iter()
        .map(|column| &*column.name)
        .chain(layout.geometry_name())
        .map(|name| (name.to_owned(), String::new()))
        .collect();
    purge(database, tables, |name| {
        (change.is_withheld)(name) && !D::DIALECT.has(&wanted, name)
    })
    .await
}

/// Deletes the edits in the columns whose names match. Returns whether there were any.
pub(crate) async fn purge<D: OwnDatabase>(
    database: &D,
    tables: &LayerTables,
    matches: impl Fn(&str) -> bool,
) -> Result<bool, Fault> {
    let Some(AsideTable { table, .. }) = AsideTable::find(database, tables).await? else {
        return Ok(false);
    };
    let query = format!("SELECT DISTINCT name FROM {table} WHERE origin = '{ORIGIN}'");
    let mut names = database.query_all(&query, &[]).await?.concat();
    names.retain(|name| matches(name));

    let delete = format!("DELETE FROM {table} WHERE origin = '{ORIGIN}' AND name = $1");
    for name in &names {
        database.query_all(&delete, &[name]).await?;
    }
    Ok(!names.is_empty())
}
