//! Classifies an event by what the state has of its feature.

use geoclaim_common::order::VersionMark;
use geoclaim_shard::plumbing::Encounter;

/// How an event relates to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventClass {
    /// The input has had its feature before, so the state is not what it follows.
    Repeated,
    /// It has the values of the state.
    Same,
    /// It has other values, but its version is not above the published one.
    Hidden,
    /// It adds its feature or changes it, or another publisher has changed that since the state was read.
    Changed,
}

/// Returns the class of an event with this `version`. `is_same` says whether it has the values of the state, and
/// `published` has the versions there.
pub(super) fn classify(
    encounter: &Encounter,
    is_same: bool,
    version: Option<i64>,
    published: VersionMark,
) -> EventClass {
    if encounter.is_repeated {
        EventClass::Repeated
    } else if !is_same && published.hides(version) {
        EventClass::Hidden
    } else if is_same && !encounter.is_stale {
        EventClass::Same
    } else {
        EventClass::Changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_decide_before_versions_and_a_stale_feature_is_never_the_same() {
        let first = Encounter::default();
        let mut repeated = first;
        repeated.is_repeated = true;
        let mut stale = first;
        stale.is_stale = true;
        let published = VersionMark {
            highest: Some(5),
            is_of_last: true,
        };

        for (encounter, is_same, version, expected) in [
            (first, false, None, EventClass::Changed),
            (first, false, Some(6), EventClass::Changed),
            (first, false, Some(5), EventClass::Hidden),
            (first, true, Some(4), EventClass::Same),
            (stale, true, Some(4), EventClass::Changed),
            (stale, false, Some(4), EventClass::Hidden),
            (repeated, false, Some(4), EventClass::Repeated),
        ] {
            let class = classify(&encounter, is_same, version, published);

            assert_eq!(class, expected, "{encounter:?}, {is_same}, {version:?}");
        }
    }
}
