//! Reads environment variables from a file. Users then need not repeat options such as `--brokers`
//! and `--store` in each command.
//!
//! The file has lines `NAME=value`, with the variables that `--help` lists. Variables of the
//! environment take precedence. The file is the first of these: the value of `--env-file`,
//! `geoclaim.env` in the current directory, and `~/.config/geoclaim/geoclaim.env`.

use std::{env, ffi::OsString, path::PathBuf};

use clap::Command;
use geoclaim_common::Message;

use super::{home, names, variables::VariableChanges};
use crate::failure::Failure;

/// Name of a file that is found without `--env-file`.
const NAME: &str = "geoclaim.env";

/// Variable that names the file.
const VARIABLE: &str = "GEOCLAIM_ENV_FILE";

/// Options that connect to Kafka and its store.
const OF_KAFKA: [&str; 4] = ["brokers", "topic", "store", "kafka-config"];

/// Returns the changes that set the variables of the file, and remove those that the command line
/// replaces.
pub(crate) fn load(program: &Command) -> Result<VariableChanges, Failure> {
    let mut changes = load_file(program)?;
    for name in home::path_options(program).filter_map(|option| option.get_env()?.to_str()) {
        if let Some(Ok(value)) = changes.value(name).map(OsString::into_string) {
            let value = home::expanded_in(changes.home_folder(), name, &value)?;
            changes.set(name, Some(value));
        }
    }

    let args: Vec<OsString> = crate::invocation::arguments().collect();
    let has_brokers = changes.value(&variable_of("brokers")).is_some();
    for option in replaced(&args, has_brokers) {
        changes.set(&variable_of(option), None);
    }
    Ok(changes)
}

/// Returns the name of the variable for an option.
fn variable_of(option: &str) -> String {
    format!("GEOCLAIM_{}", option.replace('-', "_").to_uppercase())
}

/// Returns the options whose settings do not apply, because the command line names another kind of
/// connection: `--local` instead of Kafka, `--brokers` instead of a directory, or the URL of a
/// dataset instead of both. `has_brokers` is whether the settings name brokers.
pub(super) fn replaced(args: &[OsString], has_brokers: bool) -> &'static [&'static str] {
    let is_typed = |name: &str| option(args.iter().cloned(), name).is_some();
    match (is_typed("--local"), is_typed("--brokers")) {
        (true, false) if has_brokers => &OF_KAFKA,
        (false, true) => &["local"],
        (false, false) if crate::invocation::has_address() => &["local", "brokers"],
        _ => &[],
    }
}

fn load_file(program: &Command) -> Result<VariableChanges, Failure> {
    let mut changes = VariableChanges::default();
    let Some(mut path) = named(crate::invocation::arguments()).or_else(default_file) else {
        return Ok(changes);
    };
    if let Some(text) = path.to_str() {
        path = home::expanded("--env-file", text)?.into();
    }
    let cannot = |why: Message| Failure::misuse(message!("cannot read {}: {why}", path.display()));
    let text = std::fs::read_to_string(&path).map_err(|error| cannot(message!("{error}")))?;

    // Editors on Windows begin a file with a byte order mark.
    for (name, mut value) in variables(text.trim_start_matches('\u{feff}')).map_err(cannot)? {
        if let Some(unknown) = names::unknown(program, name) {
            return Err(cannot(unknown.advice));
        }
        // Also for other libraries, as in AWS_CA_BUNDLE.
        if !is_secret(name) && (value.starts_with("~/") || value.starts_with("$HOME/")) {
            value = home::expanded_in(changes.home_folder(), name, &value)?;
        }
        if changes.value(name).is_none() {
            changes.set(name, Some(value));
        }
    }
    Ok(changes)
}

/// Returns the file that the command line or the environment names.
fn named(args: impl Iterator<Item = OsString>) -> Option<PathBuf> {
    option(args, "--env-file")
        .or_else(|| env::var_os(VARIABLE))
        .map(PathBuf::from)
}

/// Returns whether the command line has an option, and not only the environment or a settings file.
pub(crate) fn is_typed(name: &str) -> bool {
    typed(name).is_some()
}

/// Returns the value that the command line has for an option.
pub(crate) fn typed(name: &str) -> Option<OsString> {
    option(crate::invocation::arguments(), name)
}

/// Returns the value of an option, before the options are parsed. The first argument is the
/// program.
pub(super) fn option(args: impl Iterator<Item = OsString>, name: &str) -> Option<OsString> {
    let mut args = args.skip(1).take_while(|arg| arg != "--");
    while let Some(arg) = args.next() {
        if arg == name {
            return args.next();
        }
        let value = arg
            .to_str()
            .and_then(|arg| arg.strip_prefix(name)?.strip_prefix('='));
        if let Some(value) = value {
            return Some(value.into());
        }
    }
    None
}

/// Returns the file that is read without `--env-file`, if one exists.
fn default_file() -> Option<PathBuf> {
    let config = geoclaim_common::platform::settings_folder();
    let shared = config.map(|config| config.join("geoclaim").join(NAME));
    std::iter::once(PathBuf::from(NAME))
        .chain(shared)
        .find(|path| path.is_file())
}

/// Parses lines `NAME=value`. Empty lines and lines that begin with `#` are skipped.
///
/// Values are literal, because they can be passwords: there are no escapes and no substitutions.
/// Parsers of the dotenv format have both. An error never contains a part of the text.
fn variables(text: &str) -> Result<Vec<(&str, String)>, Message> {
    let lines: Vec<&str> = text.lines().collect();
    if let Some(at) = lines.iter().position(|line| line.contains('\0')) {
        return Err(message!("line {} has a NUL character", at + 1));
    }

    let mut variables = Vec::new();
    let mut read = 0;
    while let Some(line) = lines.get(read).map(|line| line.trim()) {
        read += 1;
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let (name, first) = line
            .split_once('=')
            .filter(|(name, _)| !name.trim().is_empty())
            .ok_or_else(|| message!("line {read} has no NAME=value"))?;

        let plain = if is_secret(name) {
            first.trim()
        } else {
            unquoted(first)
        };
        let (value, more_lines) =
            quoted(first.trim(), &lines[read..]).unwrap_or_else(|| (plain.to_owned(), 0));
        variables.push((name.trim(), value));
        read += more_lines;
    }
    Ok(variables)
}

/// Returns a value without its quotes, and how many of the `following` lines belong to it. Returns
/// `None` if the value has no quotes around it.
fn quoted(first: &str, following: &[&str]) -> Option<(String, usize)> {
    let quote = first.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let first = &first[1..];
    if let Some(value) = before_closing(quote, first) {
        return Some((value.to_owned(), 0));
    }

    // A quote that pairs with another one in its line neither opens nor closes several lines.
    if !has_pairs_of(quote, first) {
        return None;
    }
    for (index, line) in following.iter().enumerate() {
        if let Some(last) = before_closing(quote, line)
            && has_pairs_of(quote, last)
        {
            let lines = [&[first], &following[..index], &[last]].concat();
            return Some((lines.join("\n"), index + 1));
        }
    }
    None
}

/// Returns the text before a closing quote, which ends the line or stands before a comment.
fn before_closing(quote: char, line: &str) -> Option<&str> {
    std::iter::once(line)
        .chain(before_comments(line))
        .find_map(|text| text.trim_end().strip_suffix(quote))
}

/// Returns whether a variable can hold a password, in which no `#` begins a comment.
fn is_secret(name: &str) -> bool {
    let words = ["PASS", "SECRET", "KEY", "TOKEN", "PROPERTIES", "HEADERS"];
    words.iter().any(|word| name.contains(word))
}

/// Returns a value without its comment. A `#` in a string of JSON begins no comment.
fn unquoted(value: &str) -> &str {
    before_comments(value)
        .find(|before| has_pairs_of('"', before))
        .unwrap_or(value)
        .trim()
}

/// Returns the text before each `#` that can begin a comment: it has white space on both sides.
fn before_comments(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices('#').filter_map(|(at, _)| {
        let before = &line[..at];
        let after = &line[at + 1..];
        (before.ends_with(char::is_whitespace) && after.starts_with(char::is_whitespace))
            .then_some(before)
    })
}

fn has_pairs_of(quote: char, text: &str) -> bool {
    text.matches(quote).count().is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the variables of a text as `NAME=value`.
    fn parsed(text: &str) -> Vec<String> {
        variables(text)
            .unwrap()
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    #[test]
    fn lines_are_names_and_values() {
        let text = "# brokers\nGEOCLAIM_BROKERS=a:9092\n\nexport X = \"b c\"\r\nY='='\r\nZ=\n";
        assert_eq!(
            parsed(text),
            ["GEOCLAIM_BROKERS=a:9092", "X=b c", "Y==", "Z="]
        );
    }

    #[test]
    fn values_are_literal() {
        for value in [
            "pa$word${HOME}",
            "#secret",
            "a#b",
            "a #1",
            "a# b",
            r"a\b\\c\n\",
            "it's",
            "'tis",
            "\"",
            r#""a"b"#,
            r#"say "two words""#,
            r#"{"a": "b # c", "d": 1}"#,
        ] {
            for quote in ["", "'", "\""] {
                let text = format!("P={quote}{value}{quote}\nQ='x'\nR=\"y\"\n");
                assert_eq!(parsed(&text), [&format!("P={value}"), "Q=x", "R=y"]);
            }
        }
    }

    #[test]
    fn a_comment_can_follow_a_value() {
        for (line, expected) in [
            ("A=data # my folder", "A=data"),
            ("A=it's\t# one # two", "A=it's"),
            ("A= # none", "A="),
            ("PGPASSWORD=a # b", "PGPASSWORD=a # b"),
            ("PGPASSWORD='a' # b", "PGPASSWORD=a"),
            ("A='a # b'", "A=a # b"),
            ("A='a # b' # c", "A=a # b"),
            (r#"A={"a": " # "} # JSON"#, r#"A={"a": " # "}"#),
        ] {
            assert_eq!(parsed(line), [expected]);
        }
    }

    #[test]
    fn a_quoted_value_can_have_several_lines() {
        for (text, expected) in [
            ("A=\"a=1\nb=$2\"\nB=3", "A=a=1\nb=$2"),
            ("A='\r\n# a\r\n\r\n b\r\n' # c\r\nB=3", "A=\n# a\n\n b\n"),
            ("A=\"a=\"1\";\nb=\"2\"\nc\"\nB=3", "A=a=\"1\";\nb=\"2\"\nc"),
        ] {
            assert_eq!(parsed(text), [expected, "B=3"]);
        }
    }

    #[test]
    fn an_error_names_the_line_and_not_its_text() {
        for (text, error) in [
            ("a=1\nsecret", "line 2 has no NAME=value"),
            ("a='1\n2'\n=secret", "line 3 has no NAME=value"),
            ("a=sec\0ret", "line 1 has a NUL character"),
        ] {
            assert_eq!(variables(text).unwrap_err().to_string(), error);
        }
    }

    fn replaced(line: &str, has_brokers: bool) -> &'static [&'static str] {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        super::replaced(&args, has_brokers)
    }

    #[test]
    fn a_connection_on_the_command_line_replaces_the_other_kind() {
        assert_eq!(replaced("geoclaim watch --local=data", true), OF_KAFKA);
        assert_eq!(
            replaced("geoclaim watch --brokers a:9092", false),
            ["local"]
        );
        for (line, has_brokers) in [
            ("geoclaim watch --local data", false),
            ("geoclaim watch --local data --brokers a:9092", true),
            ("geoclaim watch", true),
        ] {
            assert!(replaced(line, has_brokers).is_empty(), "{line}");
        }
    }

    #[test]
    fn the_command_line_names_the_file() {
        let named = |args: &[&str]| named(args.iter().map(OsString::from));
        assert_eq!(named(&["geoclaim", "--env-file", "a"]), Some("a".into()));
        assert_eq!(
            named(&["geoclaim", "plan", "--env-file=b"]),
            Some("b".into())
        );
    }
}
