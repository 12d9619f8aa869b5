//! Recognises a full disk.

use std::{error::Error, io};

/// Causes in the words of Linux, macOS, musl and SQLite.
const CAUSES: [&str; 5] = [
    "No space left on device",
    "Disk quota exceeded",
    "Disc quota exceeded",
    "Quota exceeded (os error",
    "database or disk is full",
];

/// Returns whether an error of the system or of SQLite reports a full disk.
pub(crate) fn is_error(error: &(dyn Error + 'static)) -> bool {
    #[cfg(feature = "sqlite")]
    if let Some(error) = error.downcast_ref::<rusqlite::Error>() {
        return error.sqlite_error_code() == Some(rusqlite::ErrorCode::DiskFull);
    }
    matches!(
        error.downcast_ref::<io::Error>().map(io::Error::kind),
        Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    )
}

/// Returns whether a text quotes a full disk as its cause. The same words in a name do not count.
///
/// This is for errors that arrive only as a text, such as those of GDAL or of a user's handler.
pub(crate) fn is_cause_in(message: &str) -> bool {
    let message = blank_quoted(message);
    CAUSES.iter().any(|cause| has_last_cause(&message, cause))
}

/// Returns a text with `_` for each character between double quotes.
fn blank_quoted(text: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let blank = |character| {
        if character == '"' && !is_escaped {
            is_quoted = !is_quoted;
        }
        is_escaped = character == '\\' && !is_escaped;
        if is_quoted { '_' } else { character }
    };
    text.chars().map(blank).collect()
}

fn has_last_cause(message: &str, cause: &str) -> bool {
    message
        .match_indices(cause)
        .any(|(at, _)| begins_cause(&message[..at]) && is_last(&message[at + cause.len()..]))
}

fn begins_cause(before: &str) -> bool {
    before.is_empty() || before.ends_with(": ") || before.ends_with(" (")
}

/// Returns whether no further cause follows in the same clause, as one does after a file name.
fn is_last(after: &str) -> bool {
    let clause = after.split([';', ',', '\n']).next().unwrap_or_default();
    !clause.contains(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_the_system_and_of_databases_count() {
        for message in [
            "No space left on device (os error 28)",
            "cannot write a: Disk quota exceeded (os error 122); hint: make room",
            r#"cannot spool: No space left on device (os error 28) at path "/a: b""#,
            "cannot use a.gpkg: database or disk is full; hint: make room on the disk of this file",
        ] {
            assert!(is_cause_in(message), "{message}");
        }
    }

    #[test]
    fn the_same_words_in_a_name_do_not_count() {
        for words in CAUSES {
            for name in [words.to_owned(), format!("a: {words}.csv")] {
                let of_file = format!("cannot read {name}: it is empty; hint: check it");
                let of_feature = format!("cannot use the id {name:?}; hint: choose another");
                assert!(!is_cause_in(&of_file), "{of_file}");
                assert!(!is_cause_in(&of_feature), "{of_feature}");
            }
        }
    }
}
