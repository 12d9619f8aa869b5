//! Output for people: messages on standard error, answers and data on standard output.

pub(crate) mod answer;
mod download;
pub(crate) mod escape;
pub(crate) mod failures;
pub(crate) mod group_table;
mod json_log;
mod json_progress;
pub(crate) mod logging;
pub(crate) mod progress;
pub(crate) mod quiet;
pub(crate) mod refusal;
#[cfg(feature = "opentelemetry")]
mod traces;
#[cfg(not(feature = "opentelemetry"))]
#[path = "no_traces.rs"]
mod traces;
pub(crate) mod values;

use std::{
    io::{self, BufWriter, IsTerminal, Write},
    path::Path,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anstyle::{AnsiColor, Style};
use bytesize::ByteSize;
use console::measure_text_width;
use geoclaim::Notice;
pub(crate) use geoclaim_common::text::counted;
use geoclaim_common::{clock::Stopwatch, platform::is_closed_pipe};
use serde::Serialize;

use crate::failure::Failure;

fn styled(style: Style, word: &str) -> String {
    if logging::shows_colour() && !logging::is_json() {
        format!("{style}{word}{style:#}")
    } else {
        word.to_owned()
    }
}

/// Prints an error after which the work continues, in one line. [`refusal`] prints the others.
pub(crate) fn error(message: &str) {
    let red = AnsiColor::Red.on_default().bold();
    print("ERROR", &printable(message), || {
        format!("{}: {}", styled(red, "error"), one_line(message))
    });
}

/// Prints a routine note.
pub(crate) fn note(message: &str) {
    let message = message.to_owned();
    quiet::unless_quiet(move || important_note(&message));
}

/// Prints a note, also with `--quiet`.
pub(crate) fn important_note(message: &str) {
    let cyan = AnsiColor::Cyan.on_default().bold();
    print("INFO", message, || {
        format!("{}: {message}", styled(cyan, "geoclaim"))
    });
}

/// Prints a notice of the library.
pub(crate) fn notice(notice: &Notice) {
    if quiet::is_routine(notice) {
        let notice = notice.clone();
        quiet::unless_quiet(move || print_notice(&notice));
    } else {
        print_notice(notice);
    }
}

fn print_notice(notice: &Notice) {
    let text = notice.to_string();
    match notice.without_topic() {
        Notice::AreasKept { .. } => error(&text),
        // These are usual in a first run.
        Notice::NewDataset { .. }
        | Notice::LocalStore { .. }
        | Notice::NoDeadLetterTopic { .. } => important_note(&printable(&text)),
        _ if notice.is_warning() => warning(&printable(&text)),
        _ => important_note(&printable(&text)),
    }
}

/// Prints a warning.
pub(crate) fn warning(message: &str) {
    let yellow = AnsiColor::Yellow.on_default().bold();
    print("WARN", message, || {
        format!("{}: {message}", styled(yellow, "warning"))
    });
}

/// Prints a line of a report that needs action to standard error, also with `--quiet`.
pub(crate) fn important_line(message: &str) {
    print("INFO", message, || message.to_owned());
}

/// Prints a line of a report: to standard error, unless the report is the [`answer`].
pub(crate) fn line(message: &str) {
    let message = message.to_owned();
    if !answer::has_begun() {
        quiet::unless_quiet(move || important_line(&message));
    } else if answer::is_verdict() {
        quiet::unless_quiet(move || answer::print(&message));
    } else {
        answer::print(&message);
    }
}

/// Prints a line with `start` and the counts above 0, if there are any.
pub(crate) fn list_counts(start: &str, counts: &[(&u64, &str)]) {
    let parts: Vec<_> = counts
        .iter()
        .filter(|(count, _)| **count > 0)
        .map(|(count, name)| format!("{count} {name}"))
        .collect();
    if !parts.is_empty() {
        line(&format!("{start} {}", parts.join(", ")));
    }
}

/// Prints a message to standard error: its text for people, or a line of the log in JSON.
fn print(level: &str, message: &str, text: impl Fn() -> String) {
    let line = if logging::is_json() {
        json_log::json_line(level, message)
    } else {
        fitted(&text())
    };
    write_line(&line);
}

fn write_line(line: &str) {
    // The work continues if standard error is closed.
    progress::above(|| drop(writeln!(io::stderr(), "{line}")));
}

/// Breaks long lines between words if people read them on a terminal. Indented lines are commands
/// to copy, and stay whole.
fn fitted(text: &str) -> String {
    if io::stderr().is_terminal() {
        broken(text, console::Term::stderr().size().1.into())
    } else {
        text.to_owned()
    }
}

fn broken(text: &str, columns: usize) -> String {
    let mut broken = String::with_capacity(text.len() + 8);
    for (index, line) in text.split('\n').enumerate() {
        if index > 0 {
            broken.push('\n');
        }
        if line.starts_with("  ") {
            broken += line;
            continue;
        }

        let mut width = 0;
        for word in line.split_inclusive(' ') {
            let length = measure_text_width(word.trim_end());
            if width > 0 && width + length > columns {
                broken.truncate(broken.trim_end().len());
                broken.push('\n');
                width = 0;
            }
            broken += word;
            width += measure_text_width(word);
        }
    }
    broken
}

/// Returns a word in bold.
pub(crate) fn strong(word: impl ToString) -> String {
    styled(Style::new().bold(), &word.to_string())
}

/// Prints one JSON object as a line on standard output.
pub(crate) fn json<T: Serialize>(value: &T) -> Result<(), Failure> {
    let mut line = BufWriter::new(StandardOutput {
        waits_for_disk_space: false,
    });
    let mut serializer = serde_json::Serializer::with_formatter(&mut line, PrintableJson);
    value
        .serialize(&mut serializer)
        .map_err(io::Error::from)
        .and_then(|()| line.write_all(b"\n"))
        .and_then(|()| line.flush())
        .map_err(unwritten)
}

/// Compact JSON with an escape for each character that a terminal would obey.
struct PrintableJson;

impl serde_json::ser::Formatter for PrintableJson {
    fn write_string_fragment<W: Write + ?Sized>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        let mut start = 0;
        // JSON itself has escaped the control characters of ASCII.
        for (at, character) in text
            .char_indices()
            .filter(|(_, character)| *character > '~' && is_unprintable(*character))
        {
            write!(out, "{}\\u{:04x}", &text[start..at], u32::from(character))?;
            start = at + character.len_utf8();
        }
        out.write_all(&text.as_bytes()[start..])
    }

    fn write_raw_fragment<W: Write + ?Sized>(&mut self, out: &mut W, json: &str) -> io::Result<()> {
        self.write_string_fragment(out, json)
    }
}

/// Whether a write to [`StandardOutput`] has found that the reader has closed the pipe.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Whether a closed pipe is a failure.
static NEEDS_READER: AtomicBool = AtomicBool::new(false);

/// Makes a closed pipe a failure. By default, it ends the command silently with 0.
pub(crate) fn require_reader() {
    NEEDS_READER.store(true, Ordering::Relaxed);
}

/// Returns whether the reader of standard output has gone.
pub(crate) fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

/// Standard output, which notes that it [is closed](is_closed).
pub(crate) struct StandardOutput {
    /// Whether a write waits while the disk is full.
    pub(crate) waits_for_disk_space: bool,
}

/// Pause between two attempts to write to a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);

impl StandardOutput {
    fn attempt<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut has_warned = false;
        loop {
            match write() {
                Err(error) if is_closed_pipe(&error) => {
                    IS_CLOSED.store(true, Ordering::Relaxed);
                    return Err(error);
                }
                Err(error)
                    if self.waits_for_disk_space && error.kind() == io::ErrorKind::StorageFull =>
                {
                    if !has_warned {
                        has_warned = true;
                        important_note("the disk is full; the output continues when there is room");
                    }
                    std::thread::sleep(FULL_DISK_PAUSE);
                }
                written => return written,
            }
        }
    }
}

impl Write for StandardOutput {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.attempt(|| io::stdout().write(text))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.attempt(|| io::stdout().flush())
    }
}

/// Prints to standard output.
pub(crate) fn out(text: &str) -> Result<(), Failure> {
    StandardOutput {
        waits_for_disk_space: false,
    }
    .write_all(text.as_bytes())
    .map_err(unwritten)
}

/// Returns the failure of a write. Ends the program silently if the reader may close the pipe, and has.
fn unwritten(error: io::Error) -> Failure {
    if is_closed_pipe(&error) && !NEEDS_READER.load(Ordering::Relaxed) {
        std::process::exit(0);
    }
    Failure::wrong(message!("cannot write to standard output: {error}"))
}

/// Formats a number of bytes, such as `3.0 MB`.
pub(crate) fn bytes(count: u64) -> String {
    ByteSize(count).display().si().to_string()
}

/// Time since the start of the program.
static STARTED: LazyLock<Stopwatch> = LazyLock::new(Stopwatch::start);

/// Starts the time of [`seconds_waited`].
pub(crate) fn start_waiting() {
    LazyLock::force(&STARTED);
}

/// Returns the time for a report. That of a job lacks the time to read areas and to connect.
pub(crate) fn seconds_waited() -> f64 {
    STARTED.elapsed().as_secs_f64()
}

/// Returns a path as one word of a shell.
pub(crate) fn shell_word(path: &Path) -> String {
    geoclaim_common::platform::shell_word(&printable(&path.to_string_lossy()))
}

/// Makes a name or a message [`printable`] within a line, so that it cannot look like another one.
pub(crate) fn one_line(text: &str) -> String {
    printable(text).replace('\n', "\\n")
}

/// Returns whether a character is a control character or a bidirectional override.
fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters and bidirectional overrides. A hostile record can contain them.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) && character != '\n' {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_take_no_room_in_a_line() {
        let text = "\x1b[1mone\x1b[0m two";
        assert_eq!(broken(text, 7), text);
        assert_eq!(broken(text, 6), text.replace(' ', "\n"));
    }

    #[test]
    fn long_lines_are_broken_between_words_and_commands_stay_whole() {
        let text = format!("{}end\n  {}", "word ".repeat(20), "command ".repeat(20));
        let broken = broken(&text, 80);
        let lines: Vec<&str> = broken.lines().collect();
        assert_eq!(
            (lines.len(), lines[0].len(), lines[1]),
            (3, 79, "word word word word end")
        );
        assert!(lines[2].len() > 80);
        assert_eq!(broken.replace('\n', " "), text.replace('\n', " "));
    }
}
