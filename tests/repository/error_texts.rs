//! No decision depends on the wording of an error of geoclaim.

use super::architecture::sources;

/// Ways to reach the text of an error.
const TEXTS: [&str; 8] = [
    ".detail",
    ".problem",
    ".message()",
    ".sentence()",
    "message.to_string()",
    ".one_line()",
    "fault.to_string()",
    "notice.to_string()",
];

/// Ways to search, cut or compare a text.
const SEARCHES: [&str; 13] = [
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_",
    ".trim_start_matches(",
    ".trim_end_matches(",
    ".split(",
    ".split_once(",
    ".rsplit",
    ".find(",
    ".rfind(",
    ".replace",
    "==",
];

/// Returns whether code searches the text of an error. It misses a text that passes through a variable.
fn searches_error_text(code: &str) -> bool {
    let code: String = code.split_whitespace().collect();
    let is_search = |rest: &str| SEARCHES.iter().any(|search| rest.starts_with(search));
    TEXTS
        .iter()
        .any(|text| code.split(text).skip(1).any(is_search))
}

/// For a new case, give the function a private error type, and make the `Fault` from that.
#[test]
fn few_files_search_the_text_of_an_error() {
    let allowed = [
        // Read the words of the server, or put them on one line.
        "common/src/postgres/fault.rs",
        "common/src/postgres/refusal.rs",
        // Asks whether two attempts have found the same problem.
        "sources/src/read/accept.rs",
    ];
    let mut found = sources();
    found.retain(|(_, code)| searches_error_text(code));
    let mut found = Vec::from_iter(found.iter().map(|(name, _)| name));
    found.sort();
    assert_eq!(found, allowed);
}

#[test]
fn a_search_is_found_across_lines() {
    assert!(searches_error_text(
        "fault\n    .detail\n    .contains(\"busy\")"
    ));
    assert!(searches_error_text("fault.detail == STALE"));
    assert!(!searches_error_text(
        "format!(\"cannot read: {}\", fault.detail)"
    ));
}
