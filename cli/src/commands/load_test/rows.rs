//! Rows of the reports of a load test.

use crate::output;

pub(super) fn row(name: &str, value: String) {
    output::line(&format!("{name:<13} {value}"));
}
