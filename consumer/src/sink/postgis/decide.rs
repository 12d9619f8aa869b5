//! Decides which rows a batch changes, from the recorded events and the last changes. Does no I/O.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::owners::ForeignEntries;
use crate::sink::{
    Change, ChangeKind, Effect, FeatureState, OnLeft,
    order::{self, ApplyDecision, LastChange},
    overrule::StoredRow,
};

/// Change of a feature's row.
#[derive(Debug, Default)]
pub(super) struct RowChange<'a> {
    /// State to write, with the index of its change in the batch.
    pub(super) state: Option<(usize, &'a FeatureState)>,
    /// Highest version up to that state, which itself can have none.
    pub(super) version: Option<i64>,
    /// State with the current areas, if a repeated event has brought them. The rest of it does not count.
    pub(super) areas: Option<&'a FeatureState>,
    /// Whether the row is deleted, before any row is written.
    pub(super) is_removed: bool,
    /// Whether the row is kept and marked as left.
    pub(super) has_left: bool,
}

/// Effects and changed rows of a batch.
#[derive(Debug, Default)]
pub(super) struct BatchRows<'a> {
    /// Effect of each change.
    pub(super) effects: Vec<Effect>,
    /// Change of the row of each affected feature.
    pub(super) rows: BTreeMap<&'a str, RowChange<'a>>,
    /// Last change of each feature that the batch has affected, with its event id.
    pub(super) last_changes: BTreeMap<&'a str, (LastChange, &'a str)>,
    /// Outcomes by event and feature, if they differ from those in the ledger.
    pub(super) outcomes: BTreeMap<(&'a str, &'a str), &'static str>,
}

/// Event id and feature id. Two features can share an event.
pub(super) type EventOfFeature = (String, String);

/// Decides the changes of a batch in order. `flaw` returns the reason why the sink cannot store the
/// state of the change at an index, if there is one.
pub(super) fn decide<'a>(
    batch: &'a [Change],
    on_left: OnLeft,
    has_state: bool,
    mut recorded: HashSet<EventOfFeature>,
    mut last_changes: HashMap<String, LastChange>,
    foreign: &ForeignEntries,
    flaw: impl Fn(usize) -> Option<String>,
) -> BatchRows<'a> {
    let mut decision = BatchRows::default();
    // The last change of another owner does not order the events of this one.
    last_changes.retain(|id, _| !foreign.contains_key(id));
    for (index, change) in batch.iter().enumerate() {
        if decision.refuses(change, foreign) {
            continue;
        }

        let before = last_changes.get(&change.feature_id).cloned();
        let event = (change.event_id.clone(), change.feature_id.clone());
        let is_recorded = recorded.contains(&event);

        // The last change of the feature after this change, if that alters it.
        let mut after = None;
        let effect = match order::decide_for_copy(change, before.as_ref(), is_recorded, has_state) {
            ApplyDecision::Duplicate => {
                // Only the last change knows the event, as when it was outside the earlier areas. Its
                // claim must not say that it was applied.
                if !is_recorded && change.state().is_some() {
                    decision.record(change, Effect::Stale.recorded_as(), false);
                }
                Effect::Duplicate
            }
            ApplyDecision::Renew => {
                decision.renew(change);
                after = before.clone().and_then(|before| before.renewed(change));
                Effect::Duplicate
            }
            ApplyDecision::Stale => Effect::Stale,
            ApplyDecision::Apply => {
                let was_held = before.as_ref().is_some_and(|before| before.is_held);
                decision.apply_unless_flawed(index, change, on_left, was_held, &flaw)
            }
        };
        if matches!(effect, Effect::Applied | Effect::Left | Effect::NotStored) {
            after = Some(LastChange::after(change, before.as_ref()));
        }

        // Later changes of the batch see this one as if it were committed.
        if let Some(after) = after {
            if effect == Effect::Applied {
                let row = decision.rows.entry(&change.feature_id).or_default();
                row.version = after.history.versions.highest;
            }
            last_changes.insert(change.feature_id.clone(), after.clone());
            decision
                .last_changes
                .insert(&change.feature_id, (after, &change.event_id));
        }
        let outcome = order::ledger_outcome(change, before.as_ref(), &effect);
        decision.record(change, outcome, is_recorded);
        if outcome.is_some() {
            recorded.insert(event);
        }
        decision.effects.push(effect);
    }
    decision
}

/// Decides changes of distinct features by their rows, whatever the ledger and the last changes say.
pub(super) fn overrule<'a>(
    batch: &'a [Change],
    on_left: OnLeft,
    recorded: &HashSet<EventOfFeature>,
    stored: &[StoredRow],
    foreign: &ForeignEntries,
    flaw: impl Fn(usize) -> Option<String>,
) -> BatchRows<'a> {
    let mut decision = BatchRows::default();
    for (index, (change, row)) in batch.iter().zip(stored).enumerate() {
        if decision.refuses(change, foreign) {
            continue;
        }

        let is_recorded = recorded.contains(&(change.event_id.clone(), change.feature_id.clone()));
        let effect = if row.difference(change, on_left).is_some() {
            let effect = decision.apply_unless_flawed(index, change, on_left, true, &flaw);
            decision.record(change, effect.recorded_as(), is_recorded);
            effect
        } else {
            if !is_recorded {
                decision.record(change, row.outcome(), false);
            }
            row.unchanged()
        };

        if !matches!(effect, Effect::Rejected(_)) {
            let after = (LastChange::after(change, None), &*change.event_id);
            decision.last_changes.insert(&change.feature_id, after);
        }
        decision.effects.push(effect);
    }
    decision
}

/// Outcome that the ledger has from the claim of an event until the final outcome is written.
pub(super) const CLAIMED: &str = "applied";

impl<'a> BatchRows<'a> {
    /// Decides a change if another owner has the row of its feature, and returns whether it did.
    fn refuses(&mut self, change: &'a Change, foreign: &ForeignEntries) -> bool {
        let Some(effect) = foreign
            .get(&change.feature_id)
            .and_then(|entry| entry.refusal(change))
        else {
            return false;
        };
        self.record(change, effect.recorded_as(), true);
        self.effects.push(effect);
        true
    }

    /// Sets the outcome of a change in the ledger, unless its claim has done so.
    fn record(&mut self, change: &'a Change, outcome: Option<&'static str>, is_recorded: bool) {
        if let Some(outcome) = outcome
            && (outcome != CLAIMED || is_recorded)
        {
            self.outcomes
                .insert((&change.event_id, &change.feature_id), outcome);
        }
    }

    /// Changes the row of a feature, or rejects a state that the sink cannot store.
    fn apply_unless_flawed(
        &mut self,
        index: usize,
        change: &'a Change,
        on_left: OnLeft,
        was_held: bool,
        flaw: impl Fn(usize) -> Option<String>,
    ) -> Effect {
        if change.state().is_some()
            && let Some(reason) = flaw(index)
        {
            return Effect::Rejected(reason);
        }

        let row = self.rows.entry(&change.feature_id).or_default();
        match (&change.kind, on_left) {
            (ChangeKind::Upsert(state), _) => {
                *row = RowChange {
                    state: Some((index, state)),
                    version: change.version,
                    is_removed: row.is_removed,
                    ..RowChange::default()
                };
                return Effect::Applied;
            }
            (ChangeKind::Leave, OnLeft::Mark) => row.has_left = true,
            (ChangeKind::Leave, OnLeft::Remove) | (ChangeKind::Delete, _) => {
                *row = RowChange {
                    is_removed: true,
                    ..RowChange::default()
                }
            }
        }

        if was_held {
            Effect::Left
        } else {
            Effect::NotStored
        }
    }

    /// Updates the areas of a feature, also in a state that this batch writes.
    fn renew(&mut self, change: &'a Change) {
        let row = self.rows.entry(&change.feature_id).or_default();
        row.areas = change.state().or(row.areas);
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::stream::LogPosition;

    use super::*;

    fn change(event: &str, offset: i64, kind: ChangeKind) -> Change {
        let position = LogPosition {
            partition: 0,
            offset,
            timestamp: None,
        };
        Change {
            feature_id: "f".into(),
            event_id: event.into(),
            version: None,
            occurred_at: None,
            position,
            near_areas: None,
            kind,
        }
    }

    fn upsert() -> ChangeKind {
        let body = br#"{"type":"Point","coordinates":[1,2]}"#.as_slice();
        let (extent, members) =
            geoclaim_geometry::extent::measure(body, &Default::default()).unwrap();
        let body = crate::resolve::BodyBytes::Inline(body.into());
        let crs = geoclaim_geometry::geojson::BodyCrs::Wgs84;
        ChangeKind::Upsert(Box::new(FeatureState {
            areas: vec![],
            areas_digest: Default::default(),
            area_set: Default::default(),
            clipped_to: None,
            is_cut: false,
            crs,
            body,
            extent,
            members,
        }))
    }

    /// Decides a batch for an empty layer, with the same flaw for each state.
    fn decide_first<'a>(batch: &'a [Change], on_left: OnLeft, flaw: Option<&str>) -> BatchRows<'a> {
        let foreign = ForeignEntries::new();
        decide(
            batch,
            on_left,
            false,
            HashSet::new(),
            HashMap::new(),
            &foreign,
            |_| flaw.map(str::to_owned),
        )
    }

    #[test]
    fn a_feature_that_comes_and_goes_within_a_batch_ends_as_its_last_change_says() {
        let batch = [
            change("a", 0, upsert()),
            change("b", 1, ChangeKind::Leave),
            change("a", 2, upsert()),
        ];

        let removed = decide_first(&batch, OnLeft::Remove, None);
        assert_eq!(
            removed.effects,
            [Effect::Applied, Effect::Left, Effect::Duplicate]
        );
        assert!(removed.rows["f"].is_removed && removed.rows["f"].state.is_none());
        assert_eq!(removed.outcomes, BTreeMap::from([(("b", "f"), "left")]));

        let marked = decide_first(&batch, OnLeft::Mark, None);
        assert!(marked.rows["f"].has_left && marked.rows["f"].state.is_some());

        let returned = [change("b", 1, ChangeKind::Leave), change("c", 2, upsert())];
        let row = &decide_first(&returned, OnLeft::Mark, None).rows["f"];
        assert!(!row.has_left && row.state.is_some());
    }

    #[test]
    fn what_the_sink_cannot_hold_is_recorded_and_leaves_the_state_before() {
        let batch = [change("a", 0, upsert())];
        let decision = decide_first(&batch, OnLeft::Remove, Some("no"));
        assert_eq!(decision.effects, [Effect::Rejected("no".into())]);
        assert!(decision.rows.is_empty() && decision.last_changes.is_empty());
        assert_eq!(
            decision.outcomes,
            BTreeMap::from([(("a", "f"), "rejected")])
        );
    }
}
