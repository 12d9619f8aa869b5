//! Lists and purges the user's own values that a copy has set aside.

use geoclaim_common::Fault;
use geoclaim_copies::AsideRequest;
use serde::Serialize;

use super::PullJob;
use crate::topics::blocking;

/// A value from a column of the user, which a copy keeps until its feature returns, or a manual edit that a pull
/// has undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SetAsideValue {
    /// Name of the layer, which can have been dropped.
    pub layer: String,
    /// Id that the feature had.
    pub id: String,
    /// Name of the column at the last pull.
    pub column: String,
    /// The value as text; `None` for a null in a column with another default.
    pub value: Option<String>,
}

impl PullJob {
    /// Returns the user's own values that the copy has set aside, instead of pulling. A [layer](Self::layer) or a
    /// [dataset](Self::topic) of the job limits them. Needs no source, and changes nothing.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be read.
    pub async fn list_set_aside(self) -> Result<Vec<SetAsideValue>, Fault> {
        let purges = false;
        self.set_aside(purges).await
    }

    /// Deletes the values that [`list_set_aside`](Self::list_set_aside) finds, and returns them.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be written, or the job has a selection, which would not limit the purge.
    pub async fn purge_set_aside(self) -> Result<Vec<SetAsideValue>, Fault> {
        let has_filter = self.filter.is_some() || !self.table_filters.is_empty();
        if has_filter || self.areas.is_some() || self.columns.is_some() || self.tables.is_some() {
            return Err(Fault::configuration(message!(
                "cannot purge a selection of the values that are set aside: only a layer or a dataset limits them; hint: leave out the areas, filters, columns and tables"
            )));
        }
        let purges = true;
        self.set_aside(purges).await
    }

    /// Returns the values that are set aside for the job's layer and dataset, and deletes them if `purges`.
    async fn set_aside(self, purges: bool) -> Result<Vec<SetAsideValue>, Fault> {
        let cells = blocking(move || {
            self.place()?.set_aside(AsideRequest {
                is_meant: &|layer, topic| {
                    self.topic.as_ref().is_none_or(|name| name == topic)
                        && self
                            .layer
                            .as_ref()
                            .is_none_or(|name| self.matches_layer(name, layer))
                },
                purges,
            })
        })
        .await?;

        Ok(cells
            .into_iter()
            .map(|(layer, id, column, value)| SetAsideValue {
                layer,
                id,
                column,
                value,
            })
            .collect())
    }

    /// Returns whether a name or a pattern stands for a layer.
    fn matches_layer(&self, name: &str, layer: &str) -> bool {
        if let Some((start, end)) = name.split_once('*') {
            layer
                .strip_prefix(start)
                .is_some_and(|rest| rest.ends_with(end))
        } else if self.is_postgis() {
            name == layer
        } else {
            name.eq_ignore_ascii_case(layer)
        }
    }
}
