//! What a run has done to a layer.

use geoclaim_common::Fault;
use geoclaim_copies::{TableDifferences, TablePlace, TableStatus};

use super::{Pulled, metadata::LayerMetadata};
use crate::Notice;

/// What a run has done to one layer. The report has only what concerns this layer.
#[derive(Default)]
pub(super) struct LayerOutcome {
    pub(super) pulled: Pulled,
    pub(super) differences: TableDifferences,
}

impl LayerOutcome {
    pub(super) fn of(layer: &str, metadata: &LayerMetadata, differences: TableDifferences) -> Self {
        let pulled = Pulled {
            layer: layer.to_owned(),
            table: metadata.table.clone(),
            added: differences.missing,
            changed: differences.different,
            deleted: differences.extra,
            own_values_set_aside: differences.own.set_aside,
            own_values_restored: differences.own.restored,
            own_values_rejected: differences.own.rejected,
            edits_set_aside: differences.own.edits,
            ..Pulled::default()
        };
        Self {
            pulled,
            differences,
        }
    }

    pub(super) fn unchanged(layer: &str, metadata: &LayerMetadata) -> Self {
        let mut outcome = Self::of(layer, metadata, TableDifferences::default());
        outcome.pulled.release_before = Some(metadata.number);
        outcome
    }

    /// Returns the notices about the user's values and edits that the layer lacks now.
    pub(super) fn notices(&self) -> Vec<Notice> {
        let layer = &self.pulled.layer;
        let mut notices = Vec::new();
        for (count, are_rejected) in [
            (self.pulled.own_values_set_aside, false),
            (self.pulled.own_values_rejected, true),
        ] {
            if count > 0 {
                notices.push(Notice::OwnValuesAside {
                    layer: layer.clone(),
                    count,
                    are_rejected,
                });
            }
        }

        let count = self.pulled.edits_set_aside;
        if count > 0 {
            notices.push(Notice::EditsSetAside {
                layer: layer.clone(),
                count,
            });
        }
        notices
    }

    /// Counts the rows of a layer that is dropped. Blocks.
    pub(super) fn of_dropped(place: &TablePlace, status: &TableStatus) -> Result<Self, Fault> {
        let mut differences = TableDifferences::default();
        // A layer that is no longer intact can lack its table or digests, and counts as empty.
        if status.is_intact {
            place.each_digest(&status.layer, &mut |_, _| {
                differences.extra += 1;
                Ok(())
            })?;
        }

        let metadata = LayerMetadata::of(status)?;
        let mut outcome = Self::of(&status.layer, &metadata, differences);
        outcome.pulled.release_before = Some(metadata.number);
        outcome.pulled.is_dropped = true;
        Ok(outcome)
    }
}
