//! The form of an error message: `cannot ACTION OBJECT: CAUSE; hint: WHAT TO DO`.
//!
//! Each further cause follows [`FURTHER_CAUSE`], and each hint [`HINT`]. A hint can end with a colon,
//! and a command in an indented line; the next hint then follows [`HINT_LINE`]. These marks only lay
//! out the text. A front end either takes the message [apart](MessageParts), or shows it [`unmarked`].
//!
//! Text in double quotes is that of a user, such as a feature id, and has no meaning for the form.
//! The words of a server that are not quoted pass through [`escape_marks`].

mod parts;

pub use parts::{MessageHint, MessageParts, NOTHING_SENT};

/// Mark between two causes.
pub const FURTHER_CAUSE: &str = "; also: ";

/// Mark before a hint.
pub const HINT: &str = "; hint: ";

/// Mark before a hint that follows a command, which must end its line to be copied.
pub const HINT_LINE: &str = "\nhint: ";

/// Returns a message as a plain sentence, for a place where its parts get no lines of their own.
pub fn unmarked(message: &str) -> String {
    let text = split(message, FURTHER_CAUSE).join("; and ");
    let text = split(&text, HINT).join("; ");
    split(&text, HINT_LINE).join("\n")
}

/// Returns the words of a server so that they add no cause and no hint to a message.
pub fn escape_marks(words: &str) -> String {
    words
        .replace(HINT, ", hint: ")
        .replace(FURTHER_CAUSE, ", also: ")
}

/// Splits a text at each mark that is not in quotes. There is at least one piece.
fn split<'a>(text: &'a str, mark: &str) -> Vec<&'a str> {
    let mut pieces = Vec::new();
    let mut start = 0;
    for piece in blank_quoted(text).split(mark) {
        pieces.push(&text[start..start + piece.len()]);
        start += piece.len() + mark.len();
    }
    pieces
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
    split(message, HINT)[0]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fault, Setting};

    #[test]
    fn a_plain_sentence_has_marks_only_in_quotes() {
        assert_eq!(
            unmarked("a; also: \"b; hint: c\"; hint: run:\n  d\nhint: or e"),
            "a; and \"b; hint: c\"; run:\n  d\nor e"
        );
    }

    #[test]
    fn a_fault_marks_its_advice_but_not_in_a_log() {
        let fault = Fault::malformed("a").about(Setting::Store).adding("b");
        let fault = fault.offering("or c").advising("d").offering("or e");
        assert_eq!(fault.message(), "a; b; hint: or c; hint: d; or e");
        assert_eq!(
            fault.one_line(),
            Setting::Store.after("a; b; or c; d; or e")
        );
    }

    #[test]
    fn a_semicolon_in_a_name_begins_no_advice() {
        for cause in [
            "cannot read a;b.csv: it is empty",
            r#"cannot read "ä; hint: b": it is empty"#,
            r#"cannot read "a\"; hint: b\\": it is empty"#,
            r#"cannot read 5".csv: it is empty"#,
        ] {
            assert_eq!(
                without_advice(&format!("{cause}; hint: check it; hint: retry")),
                cause
            );
            assert_eq!(without_advice(cause), cause);
        }
    }
}
