//! Finds left-out properties whose values the member `id` of GeoJSON repeats, and would publish after all.

use std::collections::BTreeMap;

use geoclaim_geometry::geojson::scalar_text;

/// How often the values of a property have equalled the ids.
#[derive(Debug, Default)]
struct Matches {
    compared: u64,
    equal: u64,
    /// The equal values that are no small integers.
    distinctive: u64,
}

impl Matches {
    /// Returns whether there are too many for a coincidence.
    const fn is_copy(&self) -> bool {
        (self.distinctive > 0 && self.distinctive * 10 >= self.compared)
            || (self.equal > 1 && self.equal * 4 >= self.compared * 3)
    }
}

/// Compares the left-out properties of a source with its ids.
#[derive(Debug, Default)]
pub(super) struct IdCopies {
    properties: BTreeMap<String, Matches>,
    /// Number of those that count as copies so far.
    copies: usize,
}

/// What one value says about the id of its feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdMatch {
    Different,
    /// They are equal, which can be a coincidence.
    Equal,
    /// They are equal, as too many before them.
    Copied,
}

impl IdCopies {
    /// Returns the properties that the ids repeat. The order of the features does not matter.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.properties
            .iter()
            .filter(|(_, matches)| matches.is_copy())
            .map(|(name, _)| name)
    }

    /// Returns whether the ids repeat any property so far.
    pub(super) const fn has_copies(&self) -> bool {
        self.copies > 0
    }

    /// Compares the JSON of a left-out property with the ids of its feature. A missing value is not counted.
    pub(super) fn compare(&mut self, name: &str, json: &str, ids: &[String]) -> IdMatch {
        let Some(value) = comparable_text(json.as_bytes()) else {
            return IdMatch::Different;
        };
        let is_equal = ids.contains(&value);
        // An integer below 100 can equal a property by chance.
        let is_distinctive = !value
            .parse::<i8>()
            .is_ok_and(|number| number.unsigned_abs() < 100);

        let matches = self.properties.entry(name.to_owned()).or_default();
        // The count follows the verdict on this property: the old one is removed here, and the
        // new one is added below.
        self.copies -= usize::from(matches.is_copy());
        matches.compared += 1;
        matches.equal += u64::from(is_equal);
        matches.distinctive += u64::from(is_equal && is_distinctive);
        self.copies += usize::from(matches.is_copy());

        if is_equal && matches.is_copy() {
            IdMatch::Copied
        } else if is_equal && (is_distinctive || matches.equal == matches.compared) {
            IdMatch::Equal
        } else {
            IdMatch::Different
        }
    }
}

/// Returns a number or a string as text, unless it is empty. Data frames write `7.0` in a column of integers with nulls.
pub(super) fn comparable_text(json: &[u8]) -> Option<String> {
    scalar_text(json.strip_suffix(b".0").unwrap_or(json)).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a dropped property with these values repeats the ids that count up from `first`.
    fn is_copy(first: u32, values: &str) -> bool {
        let mut copies = IdCopies::default();
        for (value, id) in values.split(' ').zip(first..) {
            copies.compare("ssn", value, &[id.to_string()]);
        }
        copies.has_copies()
    }

    #[test]
    fn gaps_and_exceptions_do_not_hide_a_copy() {
        assert!(is_copy(1, r#"null "2" 3.0"#));
        assert!(is_copy(1, "9 2 3 4"));
        assert!(is_copy(501, "7 7 503"));
    }

    #[test]
    fn a_coincidence_is_no_copy() {
        assert!(!is_copy(1, "null 2 null"));
        assert!(!is_copy(1, "1 2 3 1 2"));
        assert!(!is_copy(501, "501 7 7 7 7 7 7 7 7 7 7"));
    }
}
