//! The layers of one dataset, which change in one transaction.

use geoclaim_common::{Fault, FaultKind};
#[cfg(any(feature = "gpkg", feature = "postgis"))]
use geoclaim_consumer::database::PeerColumns;
use geoclaim_table::description::is_table_of_qgis;

use super::{
    change::{TableChange, TableDifferences, TableStatus},
    layout::{Dialect, TableLayout},
    ownership::FeatureScope,
};

/// Changes of several layers.
#[derive(Default)]
pub struct GroupChange<'a> {
    /// Each layer with its change.
    pub changes: &'a [(&'a str, TableChange<'a>)],
    /// The layers that go, as they were when the change was made.
    pub dropped: &'a [TableStatus],
    /// What identifies the features of each of these.
    pub dropped_scopes: &'a [FeatureScope],
    /// The names of those whose tables the publisher withholds now.
    pub withheld: &'a [String],
    /// Whether the layers are the tables of one database. A foreign key between their columns then describes the
    /// release: it needs no care while the rows change, and never changes a row.
    pub are_related: bool,
    /// Whether a layer has only some rows of its table.
    pub is_partial: bool,
}

/// Result of a [`GroupChange`].
#[derive(Debug, Default)]
pub struct GroupOutcome {
    /// For each change, how its layer has differed.
    pub differences: Vec<TableDifferences>,
    /// A sentence for each foreign key of the user that is not as it was, and for removed values that remain in the file.
    pub remarks: Vec<String>,
    /// For each dropped layer, the number of the user's values that it has set aside.
    pub set_aside: Vec<u64>,
    /// Whether a GeoPackage has lost a column, the edits of one, or a layer, which the dataset may withhold now.
    pub has_lost_columns: bool,
}

impl GroupChange<'_> {
    /// Returns the names of all its layers.
    pub(crate) fn layers(&self) -> impl Iterator<Item = &str> {
        let dropped = self.dropped.iter().map(|status| &*status.layer);
        self.changes.iter().map(|(layer, _)| *layer).chain(dropped)
    }

    /// Refuses a new layer whose rows QGIS would load as styles or projects, which can have code.
    pub(super) fn check_names(&self) -> Result<(), Fault> {
        let mut new_layers = self
            .changes
            .iter()
            .filter(|(_, change)| change.expected.is_none() || change.lineage.former_name.is_some())
            .map(|(layer, _)| *layer);
        match new_layers
            .find(|layer| is_table_of_qgis(layer.rsplit('.').next().unwrap_or_default()))
        {
            Some(layer) => Err(Fault::configuration(message!(
                "cannot write the layer {layer:?}: QGIS would run code from a table of this name; hint: leave out that table, or give its layer another name"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the name and the pulled columns of each layer, if the layers are tables of one
    /// database; otherwise nothing. `before` has the status of each layer with a change.
    #[cfg(any(feature = "gpkg", feature = "postgis"))]
    pub(crate) fn peers(
        &self,
        before: &[Option<TableStatus>],
        dialect: Dialect,
    ) -> Vec<PeerColumns> {
        if !self.are_related {
            return Vec::new();
        }

        let statuses = before
            .iter()
            .map(Option::as_ref)
            .chain(self.dropped.iter().map(Some));
        self.layers()
            .zip(statuses)
            .map(|(layer, status)| {
                let columns = match status {
                    Some(status) => TableLayout::new(&status.shape, dialect).columns,
                    None => Vec::new(),
                };
                let names = columns.into_iter().map(|column| column.name).collect();
                (layer.to_owned(), names)
            })
            .collect()
    }
}

/// Returns the error for a layer that must go, although something of the user needs it.
pub(crate) fn blocked_drop_fault(layer: &str, object: &str) -> Fault {
    let detail = message!(
        "cannot drop the layer {layer:?}, whose table the copy no longer gets: {object} would be lost or broken; the copy is unchanged; hint: rename the layer to keep it (with the new name of its table, it goes on following that), or remove that, and pull again"
    );
    Fault::new(FaultKind::Rejected, detail)
}
