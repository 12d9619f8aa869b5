//! Shows features and their values in 80 columns, without characters that a terminal would obey.
#![cfg_attr(not(feature = "parquet"), allow(dead_code))]

use console::measure_text_width;
use geoclaim::{FieldValue, ValueChange};

use super::is_unprintable;

/// Width of a line.
pub(crate) const COLUMNS: usize = 80;

/// Maximum width of the name of a column.
const NAME_COLUMNS: usize = 30;

/// Columns that a name keeps beside a long id.
const LEAST_NAME_COLUMNS: usize = 12;

/// Returns a character as it is shown. Between quotes, nothing may look like an escape or the end.
fn shown(character: char, is_quoted: bool) -> String {
    // A change from a space to one of these would be invisible.
    let is_invisible = (character.is_whitespace() && character != ' ')
        || matches!(character, '\u{ad}' | '\u{200b}' | '\u{2060}' | '\u{feff}');
    if is_unprintable(character) || is_invisible || (is_quoted && "\\\"".contains(character)) {
        character.escape_default().to_string()
    } else {
        character.to_string()
    }
}

/// Returns the columns that a shown character needs. Counting at least one also limits the length.
fn width_of(shown: &str) -> usize {
    measure_text_width(shown).max(1)
}

/// Returns as much of a text as fits into a width, and whether that is all.
fn fitted(text: &str, width: usize, is_quoted: bool) -> (String, bool) {
    let mut line = String::new();
    let mut used = 0;
    // The length of the line that leaves room for an ellipsis.
    let mut cut = 0;
    for character in text.chars() {
        let shown = shown(character, is_quoted);
        used += width_of(&shown);
        if used > width {
            line.truncate(cut);
            return (line + "…", false);
        }
        line += &shown;
        if used < width {
            cut = line.len();
        }
    }
    (line, true)
}

/// Returns any text, such as an id or the name of a table, within a width.
pub(crate) fn short(text: &str, width: usize) -> String {
    fitted(text, width, false).0
}

/// Returns the name of a feature, if it has one, and its id within a width.
pub(crate) fn feature(name: Option<&str>, id: &str, width: usize) -> String {
    let Some(name) = name else {
        return format!("id {}", short(id, width.saturating_sub("id ".len())));
    };
    let free_width = width.saturating_sub(" (id )".len());
    let id = short(id, free_width.saturating_sub(LEAST_NAME_COLUMNS));
    let name = short(name, free_width.saturating_sub(measure_text_width(&id)));
    format!("{name} (id {id})")
}

/// Returns a value from the byte `start` on within a width, and whether it is whole. Only text has
/// quotes.
fn excerpt(value: &FieldValue, start: usize, width: usize) -> (String, bool) {
    let is_quoted = matches!(value, FieldValue::Text(_));
    let quote = if is_quoted { "\"" } else { "" };
    let lead = if start > 0 { "…" } else { "" };
    let free_width = width.saturating_sub(2 * quote.len() + usize::from(start > 0));
    let (text, is_all) = fitted(
        &value.text().unwrap_or("null")[start..],
        free_width,
        is_quoted,
    );
    (format!("{quote}{lead}{text}{quote}"), is_all && start == 0)
}

/// Returns the byte from which two texts are shown in a width, so that their first difference is
/// visible.
fn start_near_difference(old: &str, new: &str, width: usize) -> usize {
    let equal = old.chars().zip(new.chars()).take_while(|(a, b)| a == b);
    let end = equal.map(|(character, _)| character.len_utf8()).sum();

    let mut used = 0;
    for (at, character) in old[..end].char_indices().rev() {
        used += width_of(&shown(character, true));
        if used > width / 2 {
            return at + character.len_utf8();
        }
    }
    0
}

/// Returns the start of the line of a column, and the width that is left.
fn label(column: &str, indent: usize) -> (String, usize) {
    let label = format!("{:indent$}{}: ", "", short(column, NAME_COLUMNS));
    let free_width = COLUMNS.saturating_sub(measure_text_width(&label));
    (label, free_width)
}

/// Returns the line of one value.
pub(crate) fn value(column: &str, value: &FieldValue, indent: usize) -> String {
    let (label, free_width) = label(column, indent);
    label + &excerpt(value, 0, free_width).0
}

/// Returns the line of an old and a new value. Long ones stand below each other.
pub(crate) fn change(change: &ValueChange, indent: usize) -> String {
    lines_of(&change.column, [&change.old, &change.new], indent)
}

fn lines_of(column: &str, values: [&FieldValue; 2], indent: usize) -> String {
    let (label, free_width) = label(column, indent);
    let [(old, is_old_whole), (new, is_new_whole)] =
        values.map(|value| excerpt(value, 0, free_width));
    let is_whole = is_old_whole && is_new_whole;
    let line = format!("{old} → {new}");
    if is_whole && measure_text_width(&line) <= free_width {
        return label + &line;
    }

    let start = match values.map(FieldValue::text) {
        [Some(old), Some(new)] if !is_whole => start_near_difference(old, new, free_width),
        _ => 0,
    };
    let [old, new] = values.map(|value| excerpt(value, start, free_width).0);
    let arrow = COLUMNS - free_width - 1;
    format!("{label}{old}\n{:>arrow$} {new}", "→")
}

/// Returns the line of a changed geometry.
pub(crate) fn geometry(indent: usize) -> String {
    format!("{:indent$}the geometry changed", "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> FieldValue {
        FieldValue::Text(text.to_owned())
    }

    #[test]
    fn null_and_texts_that_look_like_it_differ() {
        let line = |new| lines_of("a", [&FieldValue::Null, &text(new)], 2);
        assert_eq!(line(""), r#"  a: null → """#);
        assert_eq!(line("null"), r#"  a: null → "null""#);
        assert_eq!(line("\n\\n"), r#"  a: null → "\n\\n""#);
        assert_eq!(line("\u{9b}\u{202e}"), r#"  a: null → "\u{9b}\u{202e}""#);
    }

    #[test]
    fn a_difference_is_visible_wherever_it_is() {
        for filler in ["x", "東", "\u{202e}"] {
            for before in 0..100 {
                let around =
                    |middle: &str| text(&[filler.repeat(before), filler.repeat(99)].join(middle));
                let lines = lines_of(&"c".repeat(before), [&around("A"), &around("B")], 4);
                let (old, new) = lines.split_once('\n').unwrap();
                assert!(old.contains('A') && new.contains('B'), "{lines}");
                assert!(
                    lines
                        .lines()
                        .all(|line| measure_text_width(line) <= COLUMNS)
                );
            }
        }
    }

    #[test]
    fn a_long_name_gives_way_to_the_id() {
        let line = feature(Some(&"n".repeat(99)), "1234567", 30);
        assert_eq!(line, format!("{}… (id 1234567)", "n".repeat(16)));
        assert_eq!(feature(None, "a\x1b", 30), "id a\\u{1b}");
    }
}
