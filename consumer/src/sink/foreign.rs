//! Rule by which a bound replica leaves the rows of other owners alone.
//!
//! An owner is a consumer name with a dataset. It exists only while it has a status. What any other
//! has written counts as the work of the bound owner, so that damaged bookkeeping heals.

use super::{Change, Effect, binding::Binding, bookkeeping::OwnerKey};

/// Owners that can have the row of a feature, apart from the bound one.
#[derive(Debug, Default)]
pub(super) struct OtherOwners {
    /// Dataset of the bound owner; `None` for an unbound sink, which knows no others.
    pub(super) dataset: Option<i64>,
    pub(super) keys: Vec<OwnerKey>,
}

impl OtherOwners {
    /// Selects them from the consumers and datasets that have a status.
    pub(super) fn of(consumer: &str, binding: Binding, copies: Vec<(String, i64)>) -> Self {
        let is_other =
            |(name, dataset): &(String, i64)| name != consumer || *dataset != binding.dataset;
        let key = |(consumer, dataset)| OwnerKey {
            consumer,
            dataset: Some(dataset),
        };
        Self {
            dataset: Some(binding.dataset),
            keys: copies.into_iter().filter(is_other).map(key).collect(),
        }
    }

    /// Returns the other owner of a last change. One without a known name belongs to any name of its
    /// dataset.
    pub(super) fn find(&self, consumer: Option<&str>, dataset: Option<i64>) -> Option<&OwnerKey> {
        let mut all = self.keys.iter().filter(|key| key.dataset == dataset);
        let named = all.clone().find(|key| Some(&*key.consumer) == consumer);
        named.or(all.next().filter(|_| dataset != self.dataset))
    }
}

/// Last change of another owner. The bound one ignores it.
#[derive(Clone, Debug)]
pub(super) struct ForeignEntry {
    pub(super) owner: OwnerKey,
    pub(super) has_row: bool,
}

impl ForeignEntry {
    /// Returns the effect of a change that must not touch the feature; `None` if that has no row.
    pub(super) fn refusal(&self, change: &Change) -> Option<Effect> {
        self.has_row.then(|| match change.state() {
            Some(_) => Effect::Rejected(format!(
                "cannot store the feature: its row belongs to the owner {}; hint: use another layer, or remove that owner (geoclaim owners)",
                self.owner
            )),
            None => Effect::NotStored,
        })
    }
}
