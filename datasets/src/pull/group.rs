//! The layers that one dataset has in a copy: finds them, and pairs them with the tables of a release.
//!
//! The layer of a named table stores the *pattern* of its name, such as `town.*`. The layers with one pattern
//! and one dataset are a *group*, which changes as a whole.

use geoclaim_common::{Fault, FaultKind, Setting};
use geoclaim_copies::TableStatus;

use super::{PullJob, metadata::LayerMetadata};
use crate::{base::selection::listed, sink::SinkUrl};

/// Stands for the name of a table in a pattern.
const ANY: &str = "*";

/// A pulled layer of a copy.
#[derive(Clone)]
pub(super) struct ExistingLayer {
    pub(super) status: TableStatus,
    pub(super) metadata: LayerMetadata,
    /// Whether the pull gives it the name of another table.
    pub(super) is_renamed: bool,
    /// Whether the rows prove that this other table is its own, under a new name.
    pub(super) is_same_table: bool,
}

/// Identifies a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    /// The pattern of its layers, with their schema if that is needed.
    pub(super) pattern: String,
    /// The name of its dataset.
    topic: String,
}

/// The layer of a chosen table.
pub(super) struct PairedLayer {
    pub(super) name: String,
    /// The existing layer that it continues.
    pub(super) existing: Option<ExistingLayer>,
}

/// The layer of each chosen table, and the layers that are dropped.
pub(super) struct Pairing {
    pub(super) layers: Vec<PairedLayer>,
    pub(super) dropped: Vec<TableStatus>,
}

impl Pairing {
    /// Lets each table without a layer take over its predecessor's layer, which is then renamed instead of
    /// dropped.
    fn rename(&mut self, tables: &[&str], predecessors: &[(String, ExistingLayer)]) {
        for (layer, table) in self.layers.iter_mut().zip(tables) {
            if layer.existing.is_none()
                && let Some((_, predecessor)) = predecessors.iter().find(|(name, _)| name == table)
                && let Some(index) = self
                    .dropped
                    .iter()
                    .position(|status| status.layer == predecessor.status.layer)
            {
                self.dropped.remove(index);
                layer.existing = Some(ExistingLayer {
                    is_renamed: true,
                    ..predecessor.clone()
                });
            }
        }
    }
}

/// Removes and returns the first layer that matches.
fn take_first(
    layers: &mut Vec<ExistingLayer>,
    matches: impl Fn(&ExistingLayer) -> bool,
) -> Option<ExistingLayer> {
    let index = layers.iter().position(matches)?;
    Some(layers.remove(index))
}

impl ExistingLayer {
    fn of(status: TableStatus) -> Result<Self, Fault> {
        Ok(Self {
            metadata: LayerMetadata::of(&status)?,
            status,
            is_renamed: false,
            is_same_table: false,
        })
    }

    pub(super) fn all(statuses: Vec<TableStatus>) -> Result<Vec<Self>, Fault> {
        statuses.into_iter().map(Self::of).collect()
    }

    /// Returns whether the user has added columns or a selection, which a new layer would lack.
    pub(super) fn is_customised(&self) -> bool {
        let choice = &self.metadata.choice;
        self.status.has_own_columns || choice.filter.is_some() || choice.columns.is_some()
    }

    /// Returns the name of its table; an empty one for the only table of a dataset.
    pub(super) fn table(&self) -> &str {
        self.metadata.table_name()
    }
}

impl PullJob {
    pub(super) fn is_postgis(&self) -> bool {
        matches!(self.copy, SinkUrl::Postgis(_))
    }

    /// Returns whether a name from the user refers to `layer`. In PostGIS, the name can include the schema.
    pub(super) fn names_layer(&self, name: &str, layer: &str) -> bool {
        if self.is_postgis() {
            name == layer
                || name
                    .split_once('.')
                    .is_some_and(|(_, table)| table == layer)
        } else {
            name.eq_ignore_ascii_case(layer)
        }
    }

    /// Returns the name that a pattern gives to the layer of a table or a dataset.
    pub(super) fn layer_for(&self, pattern: &str, name: &str) -> String {
        // In PostgreSQL, a dot would begin the name of the table after that of its schema.
        if self.is_postgis() {
            pattern.replace(ANY, &name.replace('.', "_"))
        } else {
            pattern.replace(ANY, name)
        }
    }

    /// Qualifies a pattern with the PostgreSQL schema of `layer`, unless it has a schema already.
    fn in_schema_of(&self, layer: &str, pattern: &str) -> String {
        match layer.split_once('.') {
            Some((schema, _)) if self.is_postgis() && !pattern.contains('.') => {
                format!("{schema}.{pattern}")
            }
            _ => pattern.to_owned(),
        }
    }

    pub(super) fn group_of(&self, layer: &str, metadata: &LayerMetadata) -> Option<GroupKey> {
        Some(GroupKey {
            pattern: self.in_schema_of(layer, metadata.layers.as_ref()?),
            topic: metadata.topic.clone(),
        })
    }

    /// Returns the layer or the pattern of the job, unless that is only the name of the dataset.
    fn named_layer(&self) -> Option<&str> {
        if self.is_layer_named {
            self.layer.as_deref()
        } else {
            None
        }
    }

    /// Returns the layers that the job updates: none, one, or those of a group.
    pub(super) async fn existing_layers(&self) -> Result<Vec<ExistingLayer>, Fault> {
        // A layer with the job's name is the result, unless it belongs to a group.
        let name = self.layer.clone().unwrap_or_default();
        let by_name = self
            .statuses(Some(vec![name.clone()]))
            .await
            .and_then(ExistingLayer::all);
        let member = by_name.as_ref().ok().and_then(|layers| layers.first());
        let is_without_group = member.is_some_and(|member| member.metadata.layers.is_none());
        // If the name is only that of the dataset, it can belong to an unrelated table of the copy.
        let has_failed = by_name
            .as_ref()
            .is_err_and(|fault| self.is_layer_named || fault.kind == FaultKind::Unavailable);
        if is_without_group || has_failed {
            return by_name;
        }

        let mut layers = match self.statuses(None).await.and_then(ExistingLayer::all) {
            Ok(layers) => layers,
            Err(fault) if member.is_some() || self.group.is_some() => return Err(fault),
            // A damaged layer elsewhere in the copy must not block this job.
            Err(_) => return by_name,
        };

        let Some(group) = self.choose_group(&name, member, &layers)? else {
            return Ok(Vec::new());
        };
        layers.retain(|layer| {
            self.group_of(&layer.status.layer, &layer.metadata).as_ref() == Some(&group)
        });
        Ok(layers)
    }

    /// Returns the group that the job means among the `layers` of the copy. `member` is the layer
    /// that has the job's `name`. Fails if several groups fit.
    fn choose_group(
        &self,
        name: &str,
        member: Option<&ExistingLayer>,
        layers: &[ExistingLayer],
    ) -> Result<Option<GroupKey>, Fault> {
        let known = self.known_group(name, member, layers);
        let mut groups: Vec<GroupKey> = layers
            .iter()
            .filter_map(|layer| self.group_of(&layer.status.layer, &layer.metadata))
            .filter(|group| match &known {
                Some(known) => group == known,
                None => {
                    self.topic
                        .as_ref()
                        .is_none_or(|topic| *topic == group.topic)
                        && (!self.is_layer_named || name == group.pattern)
                }
            })
            .collect();
        groups.sort();
        groups.dedup();

        if groups.len() > 1 {
            let patterns: Vec<_> = groups.iter().map(|group| &group.pattern).collect();
            let patterns = listed(&patterns);
            let detail = message!(
                "cannot choose the layers: the copy has {patterns}; hint: name one of these, or one of their layers"
            );
            return Err(Fault::configuration(detail).about(Setting::Layer));
        }
        Ok(groups.pop())
    }

    /// Returns the group that the job was made for, or else that of `member`, the layer that the user has
    /// named.
    fn known_group(
        &self,
        name: &str,
        member: Option<&ExistingLayer>,
        layers: &[ExistingLayer],
    ) -> Option<GroupKey> {
        // A job that is made for a layer in another schema must not find the group of a visible one.
        if let Some(group) = &self.group
            && (group.pattern == name || member.is_some())
        {
            return Some(group.clone());
        }
        if !self.is_layer_named {
            return None;
        }

        let member = member?;
        // The listing of the whole copy has the layer's name with its schema, if it needs one.
        let listed_layer = layers
            .iter()
            .find(|layer| {
                layer.status.note == member.status.note
                    && self.names_layer(name, &layer.status.layer)
            })
            .unwrap_or(member);
        self.group_of(&listed_layer.status.layer, &listed_layer.metadata)
    }

    /// Returns the pattern for the layers of some tables; `None` for one layer that belongs to no group.
    pub(super) fn pattern(
        &self,
        existing: &[ExistingLayer],
        has_named_tables: bool,
    ) -> Option<String> {
        let named = self.named_layer();
        match existing.first() {
            Some(first) if first.metadata.layers.is_some() => first.metadata.layers.clone(),
            Some(only) => has_named_tables.then(|| self.in_schema_of(&only.status.layer, ANY)),
            None if has_named_tables => Some(named.unwrap_or(ANY).to_owned()),
            None => named.filter(|name| name.contains(ANY)).map(str::to_owned),
        }
    }

    /// Pairs each table with an existing layer or the name of a new one, and finds the layers to drop.
    /// `metadata` is what all layers will share. Returns `None` if a concurrent pull has just created one of
    /// the layers.
    pub(super) async fn pair_layers(
        &self,
        tables: &[&str],
        existing: &[ExistingLayer],
        metadata: &LayerMetadata,
        predecessors: &[(String, ExistingLayer)],
    ) -> Result<Option<Pairing>, Fault> {
        let mut unpaired = existing.to_vec();
        let mut layers = self.pair_by_table(tables, metadata, &mut unpaired);
        self.check_distinct(&layers, tables)?;
        self.take_over(&mut layers, &mut unpaired);

        // A layer outside the group can have the name of a new one.
        let new_names: Vec<String> = layers
            .iter()
            .filter(|layer| layer.existing.is_none())
            .map(|layer| layer.name.clone())
            .collect();
        let others = if new_names.is_empty() {
            Vec::new()
        } else {
            ExistingLayer::all(self.statuses(Some(new_names)).await?)?
        };

        for (
            PairedLayer {
                name,
                existing: continued,
            },
            table,
        ) in layers.iter_mut().zip(tables)
        {
            if continued.is_some() {
                continue;
            }
            let Some(other) = others
                .iter()
                .find(|other| self.names_layer(name, &other.status.layer))
            else {
                continue;
            };

            let is_same_table =
                other.metadata.dataset == metadata.dataset && other.table() == *table;
            let is_from_concurrent_pull = existing.is_empty()
                && other.metadata.layers == metadata.layers
                && other.metadata.topic == metadata.topic
                && (is_same_table || metadata.layers.is_none())
                && other.metadata.number >= metadata.number;
            if is_from_concurrent_pull {
                // If the group was missed because the copy cannot be listed, a retry does not help.
                if metadata.layers.is_some() {
                    ExistingLayer::all(self.statuses(None).await?)?;
                }
                return Ok(None);
            }

            if !is_same_table && !self.replaces {
                let detail = message!(
                    "cannot pull into the layer {name:?}: it is a copy of another table or dataset; hint: give the layers other names, as with the pattern 'other_*', or let this one be replaced"
                );
                return Err(Fault::new(FaultKind::Mismatch, detail)
                    .about(Setting::Layer)
                    .about(Setting::Replace));
            }
            *continued = Some(other.clone());
        }

        let mut pairing = Pairing {
            layers,
            dropped: unpaired.into_iter().map(|layer| layer.status).collect(),
        };
        pairing.rename(tables, predecessors);
        Ok(Some(pairing))
    }

    /// Names the layer of each table, and takes the layer that has this table out of `unpaired`.
    fn pair_by_table(
        &self,
        tables: &[&str],
        metadata: &LayerMetadata,
        unpaired: &mut Vec<ExistingLayer>,
    ) -> Vec<PairedLayer> {
        let first = unpaired.first().map_or("", |layer| &layer.status.layer);
        let pattern = metadata
            .layers
            .as_ref()
            .map(|pattern| self.in_schema_of(first, pattern));

        let mut layers = Vec::new();
        for table in tables {
            let existing = take_first(unpaired, |layer| layer.table() == *table);
            let name = match (&existing, &pattern) {
                (Some(existing), Some(_)) => existing.status.layer.clone(),
                (None, Some(pattern)) => self.layer_for(
                    pattern,
                    // The only table of a dataset has no name, so its layer gets that of the
                    // dataset.
                    if table.is_empty() {
                        &metadata.topic
                    } else {
                        table
                    },
                ),
                (_, None) => self.layer.clone().unwrap_or_default(),
            };
            layers.push(PairedLayer { name, existing });
        }
        layers
    }

    /// Gives each table without a layer the one among `unpaired` that has its name.
    fn take_over(&self, layers: &mut [PairedLayer], unpaired: &mut Vec<ExistingLayer>) {
        // A table can take over the layer of one that is dropped.
        for layer in layers.iter_mut().filter(|layer| layer.existing.is_none()) {
            layer.existing = take_first(unpaired, |existing| {
                self.names_layer(&layer.name, &existing.status.layer)
            });
        }

        // The user can have given a layer the new name of its table.
        for layer in layers.iter_mut().filter(|layer| layer.existing.is_none()) {
            let renamed = take_first(unpaired, |existing| {
                existing
                    .status
                    .given_name
                    .as_ref()
                    .is_some_and(|new_name| self.names_layer(&layer.name, new_name))
            });
            layer.existing = renamed.map(|existing| ExistingLayer {
                is_renamed: true,
                ..existing
            });
        }
    }

    /// Fails if two tables would get the same layer.
    fn check_distinct(&self, layers: &[PairedLayer], tables: &[&str]) -> Result<(), Fault> {
        for (index, PairedLayer { name, .. }) in layers.iter().enumerate() {
            let Some(earlier) = layers[..index]
                .iter()
                .position(|layer| self.names_layer(name, &layer.name))
            else {
                continue;
            };

            let one = tables[earlier];
            let other = tables[index];
            let advice = if self.named_layer().is_some_and(|named| !named.contains(ANY)) {
                "or give a pattern in which * stands for the table, such as 'town.*'"
            } else {
                "and pull the other into a layer with another name"
            };
            let detail = message!(
                "cannot pull the tables {one:?} and {other:?}: both would be the layer {name:?}; hint: choose one of them, {advice}"
            );
            return Err(Fault::configuration(detail)
                .about(Setting::Tables)
                .about(Setting::Layer));
        }
        Ok(())
    }
}
