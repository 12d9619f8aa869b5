//! Lays out an error for people: what has failed, a line for each cause, and then the hints.
//!
//! ```text
//! error: cannot push the input
//!   the column "owner" is missing
//!   it lacks 6 of 10 features, and the limit is 5
//! note: nothing was sent
//! hint: check the input, or allow this
//!   --allow-schema-change  accepts other columns, types, tables or another CRS
//!   --max-delete           sets how many features may be deleted
//! ```

use std::io::{self, IsTerminal};

use anstyle::AnsiColor;
use console::measure_text_width;
use geoclaim::Setting;
use geoclaim_common::{Message, message::MessageHint};

use super::{one_line, printable, styled};
use crate::{
    failure::{Failure, option},
    invocation,
};

/// Prints a failure. A log in JSON gets its message in one piece.
pub(crate) fn print(failure: &Failure) {
    let columns = io::stderr()
        .is_terminal()
        .then(|| console::Term::stderr().size().1.into());
    super::print("ERROR", &printable(&failure.message), || {
        Layout::new(columns).of(failure)
    });
}

/// Returns a text with `_` for each space in a name from the command line, so that no line ends there.
fn with_whole_names(text: &str) -> String {
    let mut text = text.to_owned();
    for argument in invocation::arguments() {
        for name in argument.to_string_lossy().split(['/', '\\', '=']) {
            text = text.replace(name.trim(), &name.trim().replace(' ', "_"));
        }
    }
    text
}

/// Returns what an option does, for an error that offers several.
fn purpose(option: &str) -> &'static str {
    match option {
        "--id-property NAME" => "takes the ids from a column",
        "--id content" => "derives the ids from the content of the features",
        "--id-columns" => "names the columns that identify a row",
        "--table-id TABLE=RULE" => "chooses the ids of one table",
        "--max-delete" => "sets how many features may be deleted",
        "--max-change" => "sets how many features may change",
        "--allow-schema-change" => "accepts other columns, types, tables or another CRS",
        "--expect-features" => "sets how many features the release must have",
        "--columns" => "names the columns to keep",
        "--drop-columns" => "names the columns to leave out",
        "--all-columns" => "takes all columns",
        "--geometry-columns" => "names the columns with the geometry",
        "--tables" => "names the tables to take",
        "--add-tables" => "names further tables to take",
        "--all-tables" => "takes all tables",
        "--input-layer" => "names the layer or table to read",
        "--layer" => "names the layer of the copy",
        "--replace" => "replaces what the layer has",
        "--store" => "names the store",
        "--dataset" => "names the dataset",
        "--topic" => "names the topic or dataset",
        "--also-topic" => "lets the sweep trim a topic",
        "--forget-topic" => "forgets a topic that was deleted",
        "--generation" => "names the generation of the copies",
        "--existing overwrite" => "replaces a copy that exists",
        "--transactional-id" => "sets the transactional id of a sink",
        "--from-transactional-id" => "sets the transactional id of a publisher",
        "--crs" => "names the CRS of the input",
        "--ignore-crs" => "ignores the CRS that the input declares",
        "--max-body" => "sets the maximum size of a feature",
        "--resend" => "writes all features again",
        _ => "",
    }
}

/// The lines of an error.
struct Layout {
    /// Width of the terminal. Without one, no line is broken.
    columns: Option<usize>,
    lines: Vec<String>,
}

impl Layout {
    fn new(columns: Option<usize>) -> Self {
        let lines = Vec::new();
        Self { columns, lines }
    }

    fn of(mut self, failure: &Failure) -> String {
        let mut hints = Vec::new();
        if let Some((heading, items)) = failure.list() {
            self.labelled("error", heading);
            for item in items {
                self.cause(&item.statement().to_string());
                hints.extend_from_slice(item.hints());
            }
        } else {
            self.statement(&failure.detail);
            hints.extend_from_slice(failure.detail.hints());
        }
        self.hints(&hints, failure.detail.settings());
        self.lines.join("\n")
    }

    fn statement(&mut self, message: &Message) {
        let Some(action) = message.action().filter(|_| message.causes().count() > 1) else {
            return self.labelled("error", &message.statement().to_string());
        };
        self.labelled("error", &action.to_string());
        for cause in message.causes() {
            self.cause(&cause.to_string());
        }
        if let Some(outcome) = message.outcome() {
            self.labelled("note", outcome);
        }
    }

    /// Adds each hint once. A single option follows its advice, and several have a line each.
    fn hints(&mut self, given: &[MessageHint], settings: &[Setting]) {
        let names: Vec<String> = settings.iter().copied().map(option).collect();
        let mut options: Vec<&str> = names.iter().flat_map(|name| name.split(" or ")).collect();
        options.dedup();
        let mut hints = Vec::new();
        for MessageHint { advice, command } in given {
            let colon = if command.is_some() { ":" } else { "" };
            let hint = (
                format!("{advice}{colon}"),
                command.as_ref().map(ToString::to_string),
            );
            if !hints.contains(&hint) {
                hints.push(hint);
            }
        }

        // Options must not look like a part of a command, or of a hint that they are not for.
        let needs_own_hint = hints.last().is_none_or(|(_, command)| command.is_some())
            || (hints.len() > 1 && options.len() > 1);
        if !options.is_empty() && needs_own_hint {
            let text = match options.len() {
                1 => "check this option",
                _ => "these options can help",
            };
            hints.push((text.to_owned(), None));
        }

        for (index, (advice, command)) in hints.iter().enumerate() {
            match options[..] {
                [only] if index + 1 == hints.len() => {
                    self.labelled("hint", &format!("{advice} ({only})"));
                }
                _ => self.labelled("hint", advice),
            }
            if let Some(command) = command {
                self.lines.push(format!("  {}", one_line(command)));
            }
        }

        if options.len() > 1 {
            let width = options
                .iter()
                .map(|option| option.len())
                .max()
                .unwrap_or_default();
            for option in options {
                let start = format!("  {option:width$}  ");
                self.add(&start, start.len(), purpose(option));
            }
        }
    }

    fn labelled(&mut self, label: &str, text: &str) {
        let colour = match label {
            "error" => AnsiColor::Red,
            _ => AnsiColor::Cyan,
        };
        let start = format!("{}: ", styled(colour.on_default().bold(), label));
        self.add(&start, label.len() + 2, text);
    }

    fn cause(&mut self, text: &str) {
        self.add("  ", 4, text);
    }

    /// Adds a text after `start`. On a terminal, it continues in lines with this indent.
    fn add(&mut self, start: &str, indent: usize, text: &str) {
        let mut line = start.to_owned();
        let mut at = 0;
        for blanked in with_whole_names(text).split_inclusive(' ') {
            let word = one_line(&text[at..at + blanked.len()]);
            let is_full = self.columns.is_some_and(|columns| {
                measure_text_width(&line) + measure_text_width(word.trim_end()) > columns
            });
            if at > 0 && is_full {
                self.lines.push(line.trim_end().to_owned());
                line = " ".repeat(indent);
            }
            line += &word;
            at += blanked.len();
        }
        self.lines.push(line.trim_end().to_owned());
    }
}

#[cfg(test)]
mod tests {
    use geoclaim::Fault;

    use super::*;

    fn lines(fault: Fault, columns: Option<usize>) -> Vec<String> {
        let text = Layout::new(columns).of(&fault.into());
        let text = console::strip_ansi_codes(&text);
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_setting_without_advice_gets_a_hint() {
        let fault = Fault::configuration("cannot open a: denied").about(Setting::Store);
        assert_eq!(
            lines(fault, None),
            [
                "error: cannot open a: denied",
                "hint: check this option (--store)"
            ]
        );
    }

    #[test]
    fn a_command_is_not_broken() {
        let detail = message!(
            "cannot read my_file.csv: it is XML; hint: convert it:\n  a command that is long"
        );
        assert_eq!(
            lines(Fault::malformed(detail), Some(22)),
            [
                "error: cannot read",
                "       my_file.csv: it",
                "       is XML",
                "hint: convert it:",
                "  a command that is long"
            ]
        );
    }
}
