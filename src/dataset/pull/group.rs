//! The layers that one dataset has in a copy: finds them, and pairs them with the tables of a release.
//!
//! A layer of a named table notes the *pattern* of its name. The layers with one pattern and one dataset are a *group*,
//! which changes as a whole.

use geoclaim_common::{Fault, FaultKind, Setting};
use geoclaim_copies::TableStatus;

use super::{PullJob, note::CopyNote};
use crate::{base::selection::listed, sink::SinkUrl};

/// Stands for the name of a table in a pattern.
const ANY: &str = "*";

/// A pulled layer of a copy.
#[derive(Clone)]
pub(super) struct HeldLayer {
    pub(super) status: TableStatus,
    pub(super) note: CopyNote,
    /// Whether the pull gives it the name of another table.
    pub(super) is_renamed: bool,
    /// Whether the rows prove that this other table is its own, under a new name.
    pub(super) is_same_table: bool,
}

/// The pattern of a group, with its schema if that is needed, and the name of its dataset.
pub(super) type GroupKey = (String, String);

/// The layer of each chosen table, with what the copy has under that name; and the layers that go.
pub(super) struct Pairing {
    pub(super) layers: Vec<(String, Option<HeldLayer>)>,
    pub(super) dropped: Vec<TableStatus>,
}

impl Pairing {
    /// Gives each table without a layer that of its predecessor, instead of dropping that.
    fn rename(&mut self, tables: &[&str], predecessors: &[(String, HeldLayer)]) {
        for ((_, own), table) in self.layers.iter_mut().zip(tables) {
            if own.is_none()
                && let Some((_, layer)) = predecessors.iter().find(|it| it.0 == *table)
                && let Some(at) = self
                    .dropped
                    .iter()
                    .position(|it| it.layer == layer.status.layer)
            {
                self.dropped.remove(at);
                *own = Some(HeldLayer {
                    is_renamed: true,
                    ..layer.clone()
                });
            }
        }
    }
}

impl HeldLayer {
    pub(super) fn all(statuses: Vec<TableStatus>) -> Result<Vec<Self>, Fault> {
        let held = |status| {
            CopyNote::of(&status).map(|note| Self {
                status,
                note,
                is_renamed: false,
                is_same_table: false,
            })
        };
        statuses.into_iter().map(held).collect()
    }

    /// Returns whether it has something of the user that a new layer would lack.
    pub(super) fn is_customised(&self) -> bool {
        let choice = &self.note.choice;
        self.status.has_own_columns || choice.filter.is_some() || choice.columns.is_some()
    }

    /// Returns the name of its table; an empty one for the only table of a dataset.
    pub(super) fn table(&self) -> &str {
        self.note.table.as_deref().unwrap_or_default()
    }
}

impl PullJob {
    pub(super) fn is_postgis(&self) -> bool {
        matches!(self.copy, SinkUrl::Postgis(_))
    }

    /// Returns whether a name that a user gives means a layer.
    pub(super) fn means(&self, name: &str, layer: &str) -> bool {
        if self.is_postgis() {
            name == layer || name.split_once('.').is_some_and(|it| it.1 == layer)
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

    /// Returns a pattern for the schema that a layer is in.
    fn beside(&self, layer: &str, pattern: &str) -> String {
        match layer.split_once('.') {
            Some((schema, _)) if self.is_postgis() && !pattern.contains('.') => {
                format!("{schema}.{pattern}")
            }
            _ => pattern.to_owned(),
        }
    }

    pub(super) fn group_of(&self, layer: &str, note: &CopyNote) -> Option<GroupKey> {
        Some((
            self.beside(layer, note.layers.as_ref()?),
            note.topic.clone(),
        ))
    }

    /// Returns the layers that the job updates: none, one, or those of a group.
    pub(super) async fn held(&self) -> Result<Vec<HeldLayer>, Fault> {
        let layer = self.layer.clone().unwrap_or_default();
        let own = self
            .statuses(Some(vec![layer.clone()]))
            .await
            .and_then(HeldLayer::all);
        let member = own.as_ref().ok().and_then(|it| it.first());
        // With the name of a dataset, the copy can have another table.
        let is_final = |fault: &Fault| self.is_layer_named || fault.kind == FaultKind::Unavailable;
        if member.is_some_and(|it| it.note.layers.is_none()) || own.as_ref().is_err_and(is_final) {
            return own;
        }
        let all = match self.statuses(None).await.and_then(HeldLayer::all) {
            Ok(all) => all,
            Err(fault) if member.is_some() || self.group.is_some() => return Err(fault),
            // One damaged layer does not hold back the others.
            Err(_) => return own,
        };
        let key_of = |it: &HeldLayer| self.group_of(&it.status.layer, &it.note);
        let of_member = member.filter(|_| self.is_layer_named).map(|member| {
            let listed = all.iter().find(|it| {
                it.status.note == member.status.note && self.means(&layer, &it.status.layer)
            });
            key_of(listed.unwrap_or(member))
        });
        // A job that is made for a layer in another schema must not find the group of a visible one.
        let group = self
            .group
            .as_ref()
            .filter(|it| it.0 == layer || member.is_some());
        let is_meant = |key: &GroupKey| match group.or(of_member.as_ref().and_then(Option::as_ref))
        {
            Some(meant) => key == meant,
            None => {
                self.topic.as_ref().is_none_or(|it| *it == key.1)
                    && (!self.is_layer_named || layer == key.0)
            }
        };
        let mut keys = Vec::from_iter(all.iter().filter_map(key_of).filter(is_meant));
        keys.sort();
        keys.dedup();
        if keys.len() > 1 {
            let patterns = listed(&Vec::from_iter(keys.iter().map(|it| &it.0)));
            let detail = format!(
                "cannot choose the layers: the copy has {patterns}; hint: name one of these, or one of their layers"
            );
            return Err(Fault::configuration(detail).about(Setting::Layer));
        }
        Ok(Vec::from_iter(
            all.iter()
                .filter(|it| !keys.is_empty() && key_of(it).as_ref() == keys.first())
                .cloned(),
        ))
    }

    /// Returns the pattern for the layers of some tables; `None` for one layer that belongs to no group.
    pub(super) fn pattern(&self, held: &[HeldLayer], has_names: bool) -> Option<String> {
        let named = self.layer.as_deref().filter(|_| self.is_layer_named);
        match held.first() {
            Some(first) if first.note.layers.is_some() => first.note.layers.clone(),
            Some(only) => has_names.then(|| self.beside(&only.status.layer, ANY)),
            None if has_names => Some(named.unwrap_or(ANY).to_owned()),
            None => named.filter(|it| it.contains(ANY)).map(str::to_owned),
        }
    }

    /// Finds the layer of each table. `note` is the one that all get. Returns `None` if another pull has just made one.
    pub(super) async fn paired(
        &self,
        tables: &[&str],
        held: &[HeldLayer],
        note: &CopyNote,
        predecessors: &[(String, HeldLayer)],
    ) -> Result<Option<Pairing>, Fault> {
        let first = held.first().map_or("", |it| &it.status.layer);
        let pattern = note.layers.as_ref().map(|it| self.beside(first, it));
        let mut rest = held.to_vec();
        let mut layers = Vec::new();
        for table in tables {
            let own = rest
                .iter()
                .position(|it| it.table() == *table)
                .map(|at| rest.remove(at));
            let name = match (&own, &pattern) {
                (Some(own), Some(_)) => own.status.layer.clone(),
                (_, Some(pattern)) => {
                    self.layer_for(pattern, if table.is_empty() { &note.topic } else { table })
                }
                (_, None) => self.layer.clone().unwrap_or_default(),
            };
            layers.push((name, own));
        }
        self.check_distinct(&layers, tables)?;
        self.take_over(&mut layers, &mut rest);
        let new = Vec::from_iter(
            layers
                .iter()
                .filter(|it| it.1.is_none())
                .map(|it| it.0.clone()),
        );
        let others = match &new[..] {
            [] => Vec::new(),
            _ => HeldLayer::all(self.statuses(Some(new)).await?)?,
        };
        for ((name, own), table) in layers.iter_mut().zip(tables).filter(|it| it.0.1.is_none()) {
            let Some(other) = others.iter().find(|it| self.means(name, &it.status.layer)) else {
                continue;
            };
            let is_same = other.note.dataset == note.dataset && other.table() == *table;
            if held.is_empty()
                && other.note.layers == note.layers
                && other.note.topic == note.topic
                && (is_same || pattern.is_none())
                && other.note.number >= note.number
            {
                // Unless the group was not found because the copy cannot be listed.
                if pattern.is_some() {
                    HeldLayer::all(self.statuses(None).await?)?;
                }
                return Ok(None);
            }
            if !is_same && !self.replaces {
                let detail = format!(
                    "cannot pull into the layer {name:?}: it is a copy of another table or dataset; hint: give the layers other names, as with the pattern 'other_*', or let this one be replaced"
                );
                return Err(Fault::new(FaultKind::Mismatch, detail)
                    .about(Setting::Layer)
                    .about(Setting::Replace));
            }
            *own = Some(other.clone());
        }
        let mut pairing = Pairing {
            layers,
            dropped: rest.into_iter().map(|it| it.status).collect(),
        };
        pairing.rename(tables, predecessors);
        Ok(Some(pairing))
    }

    /// Gives each table without a layer the one among the `rest` that has its name.
    fn take_over(&self, layers: &mut [(String, Option<HeldLayer>)], rest: &mut Vec<HeldLayer>) {
        // A table can take over the layer of one that goes.
        for (name, own) in layers.iter_mut().filter(|it| it.1.is_none()) {
            *own = rest
                .iter()
                .position(|it| self.means(name, &it.status.layer))
                .map(|at| rest.remove(at));
        }
        // The user can have given a layer the new name of its table.
        for (name, own) in layers.iter_mut().filter(|it| it.1.is_none()) {
            let has_name = |it: &HeldLayer| {
                it.status
                    .given_name
                    .as_ref()
                    .is_some_and(|given| self.means(name, given))
            };
            *own = rest.iter().position(has_name).map(|at| HeldLayer {
                is_renamed: true,
                ..rest.remove(at)
            });
        }
    }

    fn check_distinct(
        &self,
        layers: &[(String, Option<HeldLayer>)],
        tables: &[&str],
    ) -> Result<(), Fault> {
        for (at, (name, _)) in layers.iter().enumerate() {
            if let Some(other) = layers[..at].iter().position(|it| self.means(name, &it.0)) {
                let (one, other) = (tables[other], tables[at]);
                let advice = match self.layer.as_deref().filter(|_| self.is_layer_named) {
                    Some(named) if !named.contains(ANY) => {
                        "or give a pattern in which * stands for the table, such as 'town.*'"
                    }
                    _ => "and pull the other into a layer with another name",
                };
                let detail = format!(
                    "cannot pull the tables {one:?} and {other:?}: both would be the layer {name:?}; hint: choose one of them, {advice}"
                );
                return Err(Fault::configuration(detail)
                    .about(Setting::Tables)
                    .about(Setting::Layer));
            }
        }
        Ok(())
    }
}
