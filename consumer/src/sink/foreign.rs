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
        let keys = copies
            .into_iter()
            .filter(|(name, dataset)| name != consumer || *dataset != binding.dataset)
            .map(|(consumer, dataset)| OwnerKey {
                consumer,
                dataset: Some(dataset),
            })
            .collect();
        Self {
            dataset: Some(binding.dataset),
            keys,
        }
    }

    /// Returns the other owner of a last change. One without a known name belongs to any name of its
    /// dataset.
    pub(super) fn find(&self, consumer: Option<&str>, dataset: Option<i64>) -> Option<&OwnerKey> {
        let mut of_dataset = self.keys.iter().filter(|key| key.dataset == dataset);
        if let Some(named) = of_dataset
            .clone()
            .find(|key| Some(&*key.consumer) == consumer)
        {
            return Some(named);
        }
        // In its own dataset, the bound owner is the first choice.
        if dataset == self.dataset {
            None
        } else {
            of_dataset.next()
        }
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
            Some(_) => Effect::Rejected(message!(
                "cannot store the feature: its row belongs to the owner {}; hint: if that owner is meant, use its name and its topic; hint: otherwise use another layer, or remove that owner (geoclaim owners)",
                self.owner
            ).sentence()),
            None => Effect::NotStored,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_an_unknown_name_is_foreign_only_in_another_dataset() {
        let copies = [("bound", 1), ("peer", 1), ("other", 2)]
            .map(|(name, dataset)| (name.to_owned(), dataset));
        let binding = Binding {
            dataset: 1,
            token: 0,
        };
        let others = OtherOwners::of("bound", binding, copies.into());
        let owner = |consumer, dataset| {
            others
                .find(consumer, Some(dataset))
                .map(|key| &*key.consumer)
        };

        assert_eq!(owner(Some("peer"), 1), Some("peer"));
        assert_eq!(owner(Some("bound"), 1), None);
        assert_eq!(owner(None, 1), None);
        assert_eq!(owner(None, 2), Some("other"));
        assert_eq!(owner(None, 3), None);
    }
}
