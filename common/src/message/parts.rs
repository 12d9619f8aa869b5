//! Takes a message apart, so that a front end can give each cause and each hint a line.

use std::ops::Range;

use super::{
    advice::{is_advice, is_sequel},
    blank_quoted, blank_values,
};

/// Text between two causes.
pub const FURTHER_CAUSE: &str = "; and ";

/// Outcome of a refused push. It follows the last cause.
pub const NOTHING_SENT: &str = "nothing was sent";

/// Text between advice and the command that it introduces.
const COMMAND: &str = ":\n  ";

/// One thing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageHint<'a> {
    /// The advice. It ends with a colon if a command follows.
    pub text: &'a str,
    /// Command to copy.
    pub command: Option<&'a str>,
}

/// The parts of a message without its settings. Each is a piece of the message, as it is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageParts<'a> {
    /// All that comes before the advice.
    pub statement: &'a str,
    /// What has failed, such as `cannot push the input`. Empty if the message does not say it apart.
    pub action: &'a str,
    /// Why it has failed. There is at least one.
    pub causes: Vec<&'a str>,
    /// What the failure has left behind.
    pub outcome: Option<&'a str>,
    /// What to do.
    pub hints: Vec<MessageHint<'a>>,
}

impl<'a> MessageParts<'a> {
    /// Takes a message apart. Nothing in quotes, in brackets or in one of the `values` is a boundary.
    pub fn of(message: &'a str, values: &[String]) -> Self {
        let form = form_of(message, values);
        // The object can be a path, and ends only where the cause begins.
        let first_line = form.lines().next().unwrap_or_default();
        let colon = first_line
            .find(": ")
            .filter(|_| form.starts_with("cannot "));
        let start = colon.map_or(0, |at| at + 2);
        let mut advice = clauses(&form, start);
        let first = advice.iter().position(|it| is_advice(&form[it.1.clone()]));
        let advice = advice.split_off(first.unwrap_or(advice.len()));
        let end = advice.first().map_or(form.len(), |it| it.0);
        let outcome = form[start..end].strip_suffix(NOTHING_SENT);
        let causes = outcome.and_then(|it| it.strip_suffix("; "));
        let mut at = start;
        let piece = |cause: &str| {
            let piece = &message[at..at + cause.len()];
            at += cause.len() + FURTHER_CAUSE.len();
            piece
        };
        let all = causes.unwrap_or(&form[start..end]).split(FURTHER_CAUSE);
        Self {
            statement: &message[..end],
            action: &message[..colon.unwrap_or(0)],
            causes: all.map(piece).collect(),
            outcome: causes.map(|_| NOTHING_SENT),
            hints: hints(message, &form, advice),
        }
    }
}

/// Returns a message with `_` for each byte that has no meaning for its form.
fn form_of(message: &str, values: &[String]) -> String {
    // Plain words hide no boundary, and can be those of the advice by chance.
    let mut values = values.to_vec();
    values.retain(|it| it.contains([';', ':', '\n', '"', '(', ')']));
    let mut form = blank_quoted(&blank_values(message, &values));
    while let Some(brackets) = innermost_brackets(&form) {
        form.replace_range(brackets.clone(), &"_".repeat(brackets.len()));
    }
    form
}

fn innermost_brackets(form: &str) -> Option<Range<usize>> {
    let first = form.find('(')?;
    let end = first + form[first..].find(')')?;
    Some(form[..end].rfind('(')?..end + 1)
}

/// Returns the clauses that follow the one at `start`: the offset of its separator, and its text.
fn clauses(form: &str, start: usize) -> Vec<(usize, Range<usize>)> {
    let mut found: Vec<(usize, Range<usize>)> = Vec::new();
    let mut is_in_command = false;
    for (at, separator) in form.match_indices([';', '\n']).filter(|it| it.0 >= start) {
        let length = match separator {
            "\n" => {
                is_in_command = form[..at].ends_with(':') && form[at..].starts_with(&COMMAND[1..]);
                usize::from(!is_in_command)
            }
            _ if !is_in_command && form[at..].starts_with("; ") => 2,
            _ => 0,
        };
        if length > 0 {
            if let Some(before) = found.last_mut() {
                before.1.end = at;
            }
            found.push((at, at + length..form.len()));
        }
    }
    found
}

/// Groups the clauses of advice. A statement or a sequel belongs to the clause before it.
fn hints<'a>(
    message: &'a str,
    form: &str,
    clauses: Vec<(usize, Range<usize>)>,
) -> Vec<MessageHint<'a>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    for (_, clause) in clauses {
        let text = &form[clause.clone()];
        let is_new = is_advice(text) && !is_sequel(text);
        match groups.last_mut() {
            Some(group) if !is_new && !form[group.clone()].contains(COMMAND) => {
                group.end = clause.end;
            }
            _ => groups.push(clause),
        }
    }
    let hint = |group: Range<usize>| {
        let (text, at) = (&message[group.clone()], form[group].find(COMMAND));
        MessageHint {
            text: at.map_or(text, |at| &text[..=at]),
            command: at.map(|at| &text[at + COMMAND.len()..]),
        }
    };
    groups.into_iter().map(hint).collect()
}

/// Returns the words of a server or of a file so that, within a message, they have no boundary.
pub fn as_one_clause(words: &str) -> String {
    let mut pieces = words.split("; ");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_boundary = is_advice(piece) || piece.starts_with(&FURTHER_CAUSE[2..]);
        text += if is_boundary { ", " } else { "; " };
        text += piece;
    }
    text.replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts<'a>(parts: &MessageParts<'a>) -> Vec<&'a str> {
        parts.hints.iter().map(|it| it.text).collect()
    }

    #[test]
    fn causes_outcome_and_hints_are_apart() {
        let message = "cannot push ä: one, and more; and two; nothing was sent; check it; it is old; or not; if so, stop";
        let parts = MessageParts::of(message, &[]);
        assert_eq!(parts.action, "cannot push ä");
        assert_eq!(parts.causes, ["one, and more", "two"]);
        assert_eq!(parts.outcome, Some(NOTHING_SENT));
        assert_eq!(
            texts(&parts),
            ["check it; it is old; or not", "if so, stop"]
        );
    }

    #[test]
    fn a_command_is_whole() {
        let message = "cannot read a: it is XML; convert it:\n  a; check b\nor give c";
        let parts = MessageParts::of(message, &[]);
        assert_eq!(texts(&parts), ["convert it:", "or give c"]);
        assert_eq!(parts.hints[0].command, Some("a; check b"));
    }

    #[test]
    fn data_is_no_boundary() {
        let values = ["ö; and b\"\nuse c".to_owned()];
        for statement in [
            "cannot read a; check b.csv: it is empty",
            r#"cannot read a: the id "b; and c; use d" is taken"#,
            "cannot read a: the server says (no (1); try later)",
            "cannot read a: no such layer; it has: b",
            &format!("cannot read a: {} is empty", values[0]),
            &format!("cannot read a: {}", as_one_clause("b; and c; use d\nuse e")),
        ] {
            let message = format!("{statement}; name \"it\"");
            let parts = MessageParts::of(&message, &values);
            assert_eq!((parts.statement, parts.causes.len()), (statement, 1));
            assert_eq!(texts(&parts), ["name \"it\""]);
        }
    }

    #[test]
    fn any_text_has_one_cause_at_least() {
        for message in ["", ";", "; ", "\n", "cannot : ", ")(", "\"", ":\n  "] {
            assert_eq!(MessageParts::of(message, &[]).causes.len(), 1);
        }
    }
}
