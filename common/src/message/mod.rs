//! The form of an error message: `cannot ACTION OBJECT: CAUSE; WHAT TO DO`.
//!
//! Further causes follow after [`FURTHER_CAUSE`], and further advice after a semicolon. Advice can end
//! with a colon, and a command in an indented line. The form is in the text for the same reason as
//! the [settings](crate::Setting) are, and only this module reads it.
//!
//! Text in double quotes is that of a user, such as a feature id, and has no meaning for the form.
//! The words of a server that are not quoted pass through [`as_one_clause`].

mod advice;
mod parts;

pub use parts::{FURTHER_CAUSE, MessageHint, MessageParts, NOTHING_SENT, as_one_clause};

/// Returns a message with `_` for each byte of some values, so that all offsets stay valid.
pub fn blank_values(message: &str, values: &[String]) -> String {
    let mut blanked = message.to_owned();
    for (at, value) in values.iter().flat_map(|it| message.match_indices(&**it)) {
        blanked.replace_range(at..at + value.len(), &"_".repeat(value.len()));
    }
    blanked
}

/// Returns a message with `_` for each byte between double quotes, so that all offsets stay valid.
pub fn blank_quoted(message: &str) -> String {
    let mut blanked = String::with_capacity(message.len());
    let mut rest = message;
    while let Some((before, quoted)) = rest.split_once('"') {
        let Some(length) = quoted_length(quoted) else {
            break;
        };
        blanked += &format!("{before}\"{}\"", "_".repeat(length));
        rest = &quoted[length + 1..];
    }
    blanked + rest
}

/// Returns the number of bytes before the closing quote; `None` if there is none.
fn quoted_length(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    })
}

/// Returns the action and the cause of a message, so that other advice can follow them.
pub fn without_advice(message: &str) -> &str {
    MessageParts::of(message, &[]).statement
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semicolon_in_a_name_begins_no_advice() {
        for cause in [
            "cannot read a;b.csv: it is empty",
            r#"cannot read "ä; b": it is empty"#,
            r#"cannot read "a\"; b\\": it is empty"#,
            r#"cannot read 5".csv: it is empty"#,
        ] {
            assert_eq!(without_advice(&format!("{cause}; check it; retry")), cause);
            assert_eq!(without_advice(cause), cause);
        }
    }
}
