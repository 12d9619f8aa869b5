//! The rows of a followed table that cannot be published as they are.

use std::collections::HashMap;

use geoclaim_producer::Problem;

/// The problem of each such row, by its id. It outlasts the list of rows, so that no problem is reported twice.
#[derive(Debug, Default)]
pub(super) struct RejectedRows(pub(super) HashMap<String, String>);

impl RejectedRows {
    /// Takes the result of a source that has had the rows with these ids, in this order. Calls `report` for each
    /// row whose problem is new.
    pub(super) fn update<'a>(
        &mut self,
        ids: impl Iterator<Item = &'a str>,
        problems: Vec<Problem>,
        report: impl Fn(&str, &Problem),
    ) {
        let mut problems: HashMap<_, _> = problems
            .into_iter()
            .map(|problem| (problem.place.index, problem))
            .collect();
        for (index, id) in (0..).zip(ids) {
            let earlier = self.0.remove(id);
            if let Some(problem) = problems.remove(&index) {
                if earlier.as_ref() != Some(&problem.problem) {
                    report(id, &problem);
                }
                self.0.insert(id.into(), problem.problem);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use geoclaim_producer::{ProblemKind, read::SourceLocation};

    use super::*;

    /// Returns the ids that are reported if the row with this index has a problem.
    fn reported(
        rows: &mut RejectedRows,
        ids: &[&str],
        problem: Option<(u64, &str)>,
    ) -> Vec<String> {
        let problem = problem.map(|(index, text)| Problem {
            source: String::new(),
            place: SourceLocation::in_table(index, true),
            problem: text.to_owned(),
            kind: ProblemKind::Invalid,
        });
        let reported = RefCell::new(Vec::new());
        let report = |id: &str, _: &Problem| reported.borrow_mut().push(id.to_owned());
        rows.update(ids.iter().copied(), problem.into_iter().collect(), report);
        reported.into_inner()
    }

    #[test]
    fn a_problem_is_reported_when_it_is_new_for_its_row() {
        let rows = &mut RejectedRows::default();
        assert_eq!(reported(rows, &["a", "b"], Some((1, "far"))), ["b"]);
        assert!(reported(rows, &["a"], None).is_empty());
        assert!(reported(rows, &["b", "a"], Some((0, "far"))).is_empty());
        assert_eq!(reported(rows, &["b"], Some((0, "large"))), ["b"]);

        assert!(reported(rows, &["b"], None).is_empty());
        assert!(rows.0.is_empty());
        assert_eq!(reported(rows, &["b"], Some((0, "large"))), ["b"]);
    }
}
