//! The rows of a followed table that cannot be published as they are.

use std::collections::HashMap;

/// The problem of each such row, by its id. It outlasts the list of rows, so that no problem is reported twice.
#[derive(Debug, Default)]
pub(super) struct RejectedRows(pub(super) HashMap<String, String>);

impl RejectedRows {
    /// Notes the problem of a row. Returns whether it is new for this row.
    pub(super) fn add(&mut self, id: &str, problem: &str) -> bool {
        let earlier = self.0.insert(id.to_owned(), problem.to_owned());
        earlier.is_none_or(|earlier| earlier != problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_reported_when_it_is_new_for_its_row() {
        let mut rows = RejectedRows::default();
        assert!(rows.add("b", "far"));
        assert!(!rows.add("b", "far"));
        assert!(rows.add("a", "far"));
        assert!(rows.add("b", "large"));

        rows.0.remove("b");
        assert!(rows.add("b", "large"));
    }
}
