//! The last stored body of each feature that a publisher has sent recently.

use std::collections::HashMap;

use geoclaim_common::{ClaimCheck, Digest};

/// Number of features that are remembered at least. Twice as many take about 6 MB.
const FEATURES: usize = 14_000;

/// Claim checks by the digest of their feature id, in two generations.
#[derive(Debug, Default)]
pub(super) struct LastBodies {
    new: HashMap<Digest, ClaimCheck>,
    old: HashMap<Digest, ClaimCheck>,
}

impl LastBodies {
    pub(super) fn get(&self, feature_id: &str) -> Option<ClaimCheck> {
        let key = Digest::of(feature_id.as_bytes());
        self.new.get(&key).or(self.old.get(&key)).copied()
    }

    pub(super) fn remove(&mut self, feature_id: &str) {
        let key = Digest::of(feature_id.as_bytes());
        self.new.remove(&key);
        self.old.remove(&key);
    }

    /// Sets the body of a feature, and returns the one before.
    pub(super) fn replace(&mut self, feature_id: &str, claim: ClaimCheck) -> Option<ClaimCheck> {
        let before = self.get(feature_id);
        self.new.insert(Digest::of(feature_id.as_bytes()), claim);
        if self.new.len() >= FEATURES {
            self.old = std::mem::take(&mut self.new);
        }
        before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_that_keeps_changing_stays_and_others_are_forgotten() {
        let claim = |length: usize| ClaimCheck::new(Digest::from_bytes([0; 32]), length as u64);
        let mut last = LastBodies::default();
        last.replace("busy", claim(0));
        for n in 1..=3 * FEATURES {
            assert_eq!(last.replace(&n.to_string(), claim(n)), None);
            if n % 1_000 == 0 {
                assert_eq!(last.replace("busy", claim(n)), Some(claim(n - 1_000)));
            }
        }
        assert_eq!(last.get("1"), None);
        assert!(last.new.len() + last.old.len() <= 2 * FEATURES);
    }
}
