//! Sets aside what somebody has typed into the publisher's columns, before a pull overwrites it.
//!
//! Such values are only listed. No pull restores them.

use std::collections::HashMap;

use geoclaim_common::Fault;

use super::{
    super::{change::TableChange, ownership::FeatureScope},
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
    /// Finds the rows that were added by hand. Other writers of the layer wait from now on.
    pub(crate) async fn new(
        mut layer: OwnLayer<'a, D>,
        change: &TableChange<'_>,
    ) -> Result<Self, Fault> {
        let names: Vec<_> = layer
            .columns
            .earlier
            .iter()
            .map(|(name, _)| name.clone())
            .collect();
        layer.own_columns = layer.database.own_columns(layer.tables, &names).await?;

        // A record that was rebuilt from the table has the digest 0.
        let unknown = layer.filled_where("coalesce(notes.digest, 0) = 0").await?;
        let mut added: HashMap<_, _> = unknown
            .into_iter()
            .map(|row| (row.id.clone(), row))
            .collect();
        if !added.is_empty() {
            for row in (change.rows)() {
                added.remove(&row?.id);
            }
        }
        Ok(Self {
            layer,
            rows: added.into_values().collect(),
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
pub(crate) async fn purge_withheld<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    let Some(AsideTable { database, table }) =
        AsideTable::find(layer.database, layer.tables).await?
    else {
        return Ok(());
    };
    let names = format!("SELECT DISTINCT name FROM {table} WHERE origin = '{ORIGIN}'");
    let purge = format!("DELETE FROM {table} WHERE origin = '{ORIGIN}' AND name = $1");
    for name in database.query_all(&names, &[]).await?.concat() {
        if (change.is_withheld)(&name) && !D::DIALECT.has(&layer.columns.wanted, &name) {
            database.query_all(&purge, &[&name]).await?;
        }
    }
    Ok(())
}
