//! The form of an error message: `cannot ACTION OBJECT: CAUSE; WHAT TO DO`.
//!
//! Text in double quotes is that of a user, such as a feature id, and has no meaning for the form.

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
    let end = blank_quoted(message).find("; ");
    &message[..end.unwrap_or(message.len())]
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
            assert_eq!(without_advice(&format!("{cause}; fill it; retry")), cause);
            assert_eq!(without_advice(cause), cause);
        }
    }
}
