//! Reads `geoclaim.toml`.
//!
//! A key is the name of an option without the dashes. A key outside all tables applies to each
//! command that has this option. A table applies to the command of its name:
//!
//! ```toml
//! brokers = "localhost:9092"
//! topic = "features"
//!
//! [consume]
//! aoi = "areas.geojson"
//! memory-budget = "256MiB"
//! ```
//!
//! The settings become options in front of those that the user typed. So their parsers and messages
//! are the same. An option that can be repeated has the values of the file and those that the user
//! typed.

use std::{
    env,
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Arg, ArgAction, Command, error::ErrorKind};
use geoclaim::sink::SinkUrl;
use geoclaim_common::Message;
use geoclaim_consumer::areas::parse_typed;
use strsim::levenshtein;
use toml::{Table, Value};

use super::home;
use crate::{
    args::{KAFKA_PROPERTIES, areas::is_missing},
    failure::Failure,
};

/// Name of a file that is found without `--config`.
const NAME: &str = "geoclaim.toml";

/// Variable that names the file.
const VARIABLE: &str = "GEOCLAIM_CONFIG";

/// Settings that `geoclaim load` takes only from its own table. Otherwise, synthetic features could
/// reach a topic with real ones.
const OWN_SETTINGS_OF_LOAD_TEST: [&str; 3] = ["topic", "group", "sink"];

/// Settings of a file.
#[derive(Debug)]
pub(crate) struct SettingsFile {
    path: PathBuf,
    table: Table,
}

/// One setting: where it stands in the file, and its option and value.
struct FileSetting<'a> {
    place: String,
    argument: &'a Arg,
    value: &'a Value,
}

impl FileSetting<'_> {
    /// Returns whether the variable of its option is set, which takes precedence over the file.
    fn is_in_environment(&self) -> bool {
        let variable = match self.argument.get_long() {
            Some("kafka-property") => Some(KAFKA_PROPERTIES.as_ref()),
            _ => self.argument.get_env(),
        };
        variable.and_then(env::var_os).is_some()
    }

    /// Returns whether the `typed` arguments replace the setting. An option that can be repeated
    /// adds to it instead.
    fn is_overridden_by(&self, typed: &[&str]) -> bool {
        // These can be repeated only to name several tables.
        let is_single =
            ["filter", "id_columns", "id_property"].contains(&self.argument.get_id().as_str());
        if !is_single && matches!(self.argument.get_action(), ArgAction::Append) {
            return false;
        }

        let short = self.argument.get_short().map(|letter| format!("-{letter}"));
        typed.iter().any(|arg| {
            let name = arg.split('=').next().unwrap_or(arg);
            name.strip_prefix("--")
                .is_some_and(|long| has_name(self.argument, long))
                || short.as_ref().is_some_and(|short| arg.starts_with(short))
        })
    }
}

impl SettingsFile {
    /// Reads the file that `args` or the environment names, or `geoclaim.toml` in the current
    /// directory.
    pub(crate) fn load(args: &[OsString]) -> Result<Option<Self>, Failure> {
        super::env::option(args.iter().cloned(), "--config")
            .or_else(|| env::var_os(VARIABLE))
            .map(PathBuf::from)
            .or_else(|| Path::new(NAME).is_file().then(|| PathBuf::from(NAME)))
            .map(|path| Self::read(&path))
            .transpose()
    }

    /// Reads a file.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let cannot =
            |why: String| Failure::misuse(message!("cannot read {}: {why}", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| cannot(error.to_string()))?;

        // The message of the error has the line, and not its text, which could be a secret.
        let mut table = text.parse().map_err(|error: toml::de::Error| {
            let line = error
                .span()
                .map_or(0, |span| text[..span.start].matches('\n').count())
                + 1;
            cannot(format!("line {line}: {}", error.message()))
        })?;
        boxes_as_text(&mut table);
        Ok(Self {
            path: path.to_owned(),
            table,
        })
    }

    /// Returns the path of the file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Adds the settings to `args`, in front of the options that the user typed.
    pub(crate) fn apply(
        &self,
        program: &Command,
        args: Vec<OsString>,
    ) -> Result<Vec<OsString>, Failure> {
        let Some((at, command)) = args
            .iter()
            .enumerate()
            .skip(1)
            .find_map(|(at, name)| program.find_subcommand(name).map(|command| (at, command)))
        else {
            return Ok(args);
        };
        let mistakes = self.mistakes(program);
        if command.get_name() != "config" && !mistakes.is_empty() {
            return Err(self.failure(&mistakes));
        }

        let settings = self.settings(command);
        let has_brokers = settings
            .iter()
            .any(|setting| setting.argument.get_long() == Some("brokers"));
        let replaced = super::env::replaced(&args, has_brokers);
        let typed: Vec<&str> = args.iter().skip(1).filter_map(|arg| arg.to_str()).collect();
        let options = settings
            .into_iter()
            .filter(|setting| {
                let is_replaced = setting
                    .argument
                    .get_long()
                    .is_some_and(|name| replaced.contains(&general_name(name)));
                !setting.is_in_environment() && !setting.is_overridden_by(&typed) && !is_replaced
            })
            .flat_map(|setting| options(setting.argument, setting.value));

        let (before, after) = args.split_at(at + 1);
        Ok(before
            .iter()
            .cloned()
            .chain(options)
            .chain(after.iter().cloned())
            .collect())
    }

    /// Returns the error with all mistakes of the file.
    pub(crate) fn failure(&self, mistakes: &[Message]) -> Failure {
        let lines = Message::joined(mistakes.to_vec(), "\n  ");
        let heading = format!("cannot use {}", self.path.display());
        Failure::misuse(message!("{heading}{}{lines}", ":\n  ")).listing(heading, mistakes)
    }

    /// Returns the settings that apply to a command. Those of its table come last, and replace the
    /// general ones.
    fn settings<'a>(&'a self, command: &'a Command) -> Vec<FileSetting<'a>> {
        let name = command.get_name();
        let table = self.table.get(name).and_then(Value::as_table);
        let specific: Vec<_> = table
            .into_iter()
            .flatten()
            .filter_map(|(key, value)| {
                Some(FileSetting {
                    place: format!("{name}.{key}"),
                    argument: argument(command, key)?,
                    value,
                })
            })
            .collect();

        let mut settings = Vec::new();
        for (key, value) in &self.table {
            let Some(argument) = general_argument(command, key) else {
                continue;
            };
            let is_replaced = specific.iter().any(|setting| setting.argument == argument);
            let needs_table = name == "load" && OWN_SETTINGS_OF_LOAD_TEST.contains(&key.as_str());
            if !value.is_table() && !is_replaced && !needs_table {
                settings.push(FileSetting {
                    place: key.clone(),
                    argument,
                    value,
                });
            }
        }

        settings.extend(specific);
        settings
    }

    /// Returns all mistakes of the file: unknown settings and invalid values.
    pub(crate) fn mistakes(&self, program: &Command) -> Vec<Message> {
        let mut mistakes = Vec::new();
        for (key, value) in &self.table {
            if let Value::Table(table) = value {
                match program.find_subcommand(key) {
                    Some(command) => mistakes.extend(
                        table
                            .keys()
                            .filter(|name| argument(command, name).is_none())
                            .map(|name| unknown(&format!("{key}.{name}"), name, [command])),
                    ),
                    None => mistakes.push(message!("[{key}]: there is no such command")),
                }
            } else if visible_commands(program)
                .all(|command| general_argument(command, key).is_none())
            {
                mistakes.push(unknown(key, key, visible_commands(program)));
            }
        }

        for command in visible_commands(program) {
            for setting in self.settings(command) {
                if let Some(why) = problem(command, &setting) {
                    let mistake = message!("{}: {why}", setting.place);
                    // A general setting has the same mistake in each command.
                    if !mistakes.contains(&mistake) {
                        mistakes.push(mistake);
                    }
                }
            }
        }
        mistakes
    }

    /// Returns a mistake for each file with areas that does not exist.
    pub(crate) fn missing_areas(&self, program: &Command) -> Vec<Message> {
        let mut mistakes = Vec::new();
        for setting in program
            .get_subcommands()
            .flat_map(|command| self.settings(command))
        {
            if setting.argument.get_long() != Some("aoi") {
                continue;
            }
            let Some(file) = setting.value.as_str() else {
                continue;
            };
            if home::expanded("aoi", file).is_ok_and(|aoi| !is_missing(&aoi)) {
                continue;
            }

            let mistake = message!("{}: there is no file {file}", setting.place);
            // A general setting belongs to several commands.
            if !mistakes.contains(&mistake) {
                mistakes.push(mistake);
            }
        }
        mistakes
    }

    /// Returns the number of settings.
    pub(crate) fn count(&self) -> usize {
        self.table
            .values()
            .map(|value| value.as_table().map_or(1, Table::len))
            .sum()
    }
}

fn visible_commands(program: &Command) -> impl Iterator<Item = &Command> {
    program
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
}

/// Writes each box that is a list, as in `aoi = [5, 45, 11, 48]`, as the text that its option takes.
fn boxes_as_text(table: &mut Table) {
    for (key, value) in table {
        match value {
            Value::Table(inner) => boxes_as_text(inner),
            Value::Array(_) if key == "aoi" || key == "bbox" => *value = value.to_string().into(),
            _ => {}
        }
    }
}

/// Returns the option for a key outside all tables. Aliases do not count, because an alias in one
/// command can be another option in the next one.
fn general_argument<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    // The other commands take a time for it, and this one a release.
    if name == "since" && command.get_name() == "diff" {
        return None;
    }
    // A rule for sweeps must not replace what each dataset remembers.
    if name == "keep-releases" && command.get_name() == "push" {
        return None;
    }
    // The order of a publisher has other values, and must not change that of its consumers.
    if name == "order" && ["consume", "verify"].contains(&command.get_name()) {
        return None;
    }
    // A system for pulls and exports is none that a stream's sink could take.
    if name == "to-crs" && ["consume", "verify"].contains(&command.get_name()) {
        return None;
    }
    // The tables of a dataset are not those of a stream.
    if ["tables", "input-schema"].contains(&name)
        && ["publish", "consume", "verify"].contains(&command.get_name())
    {
        return None;
    }
    // These ports are those of the live map and of a consumer, which a publisher beside them must not take.
    if ["listen", "metrics"].contains(&name) && command.get_name() == "publish" {
        return None;
    }
    // A setting for pulls and sweeps must not turn a scheduled publisher into one that never ends.
    if ["follow", "interval"].contains(&name) && command.get_name() == "publish" {
        return None;
    }

    command
        .get_arguments()
        // The settings for the input of a publisher do not describe the table of a handler.
        .filter(|argument| argument.get_help_heading() != Some("Rows of your own table"))
        .find(|argument| {
            argument
                .get_long()
                .is_some_and(|long| long == name || general_name(long) == name)
        })
}

/// Returns the name of an option in the commands that have not renamed it.
fn general_name(long: &str) -> &str {
    if long == "dataset" { "topic" } else { long }
}

/// Returns the option for a key in the table of a command.
fn argument<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|argument| has_name(argument, name))
}

/// Returns whether an option has this long name or alias.
fn has_name(argument: &Arg, name: &str) -> bool {
    let aliases = argument.get_all_aliases().unwrap_or_default();
    argument.get_long() == Some(name) || aliases.contains(&name)
}

/// Describes an unknown setting, with a similar name if there is one.
fn unknown<'a>(
    place: &str,
    name: &str,
    commands: impl IntoIterator<Item = &'a Command>,
) -> Message {
    let nearest = commands
        .into_iter()
        .flat_map(Command::get_arguments)
        .filter_map(Arg::get_long)
        .map(|known| (levenshtein(name, known), known))
        .min();
    match nearest {
        Some((distance, known)) if distance <= 1 + name.len() / 4 => {
            message!("{place}: unknown setting; did you mean {known}?")
        }
        _ => message!("{place}: unknown setting; the names are those of the options in --help"),
    }
}

/// Returns the options for a setting.
fn options(argument: &Arg, value: &Value) -> Vec<OsString> {
    let long = argument.get_long().unwrap_or_default();
    match value {
        Value::Boolean(true) if !takes_value(argument) => vec![format!("--{long}").into()],
        Value::Boolean(false) if !takes_value(argument) => Vec::new(),
        Value::Array(values) => values
            .iter()
            .flat_map(|value| options(argument, value))
            .collect(),
        Value::String(text) => vec![format!("--{long}={text}").into()],
        value => vec![format!("--{long}={value}").into()],
    }
}

fn takes_value(argument: &Arg) -> bool {
    matches!(argument.get_action(), ArgAction::Set | ArgAction::Append)
}

/// Returns why a value is invalid, if it is. Parses it like an option.
fn problem(command: &Command, setting: &FileSetting<'_>) -> Option<Message> {
    let FileSetting {
        argument, value, ..
    } = setting;
    let is_flag = !takes_value(argument);
    if value.is_array() && !matches!(argument.get_action(), ArgAction::Append) {
        return Some("expected one text or number, not a list".into());
    }
    if is_flag != value.is_bool() {
        let expected = if is_flag {
            "true or false"
        } else {
            "a text or a number"
        };
        return Some(message!("expected {expected}"));
    }

    // The parser accepts any text for these options. A file with areas is read only by the command
    // that needs it.
    let wrong = match (argument.get_long(), value.as_str()) {
        (Some("aoi"), Some(aoi)) => parse_typed(aoi)
            .and_then(Result::err)
            .map(|error| error.problem),
        (Some("sink"), Some(sink)) => {
            let checked = SinkUrl::from(sink).check();
            checked.err().map(|fault| fault.message.without_settings())
        }
        _ => None,
    };
    if wrong.is_some() {
        return wrong;
    }

    parser_problem(command, argument, value).map(Message::from)
}

/// Returns why the parser of an option refuses a value, if it does.
fn parser_problem(command: &Command, argument: &Arg, value: &Value) -> Option<String> {
    let program = command.get_name().to_owned().into();
    let args = std::iter::once(program).chain(options(argument, value));
    let error = command.clone().try_get_matches_from(args).err()?;
    let is_about_value = matches!(
        error.kind(),
        ErrorKind::InvalidValue
            | ErrorKind::ValueValidation
            | ErrorKind::NoEquals
            | ErrorKind::TooManyValues
    );
    if !is_about_value {
        // Other options are missing, or come from the command line.
        return None;
    }

    if argument.is_hide_env_values_set() {
        return Some(
            "invalid value, which is not shown because it can contain a password".to_owned(),
        );
    }
    let text = error.to_string();
    let mut lines = text.lines();
    let first = lines.next().unwrap_or_default();
    let first = first.trim_start_matches("error: ");
    let values = lines.find(|line| line.contains("[possible values:"));
    Some(match values {
        Some(values) => format!("{first} {}", values.trim()),
        None => first.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program;

    fn file(text: &str) -> SettingsFile {
        SettingsFile {
            path: NAME.into(),
            table: text.parse().unwrap(),
        }
    }

    fn applied(text: &str, args: &[&str]) -> Vec<String> {
        let args = args.iter().map(OsString::from).collect();
        let applied = file(text)
            .apply(&program(), args)
            .map_err(|failure| failure.message)
            .unwrap();
        applied
            .into_iter()
            .map(|arg| arg.into_string().unwrap())
            .collect()
    }

    #[test]
    fn settings_become_options_unless_the_user_typed_them() {
        let text = "topic = 'a'\ngroup = 'g'\n[consume]\naoi = '0,0,1,1'\nuntil-end = true\nstatus = 5\n[publish]\nrun = 'x'";
        assert_eq!(
            applied(text, &["geoclaim", "-v", "consume", "--status", "7"]),
            [
                "geoclaim",
                "-v",
                "consume",
                "--group=g",
                "--topic=a",
                "--aoi=0,0,1,1",
                "--until-end",
                "--status",
                "7"
            ]
        );
        assert_eq!(
            applied(text, &["geoclaim", "publish"]),
            ["geoclaim", "publish", "--topic=a", "--run=x"]
        );

        // Aliases count as typed, and a test never takes the topic of real features.
        let aliased = applied(text, &["geoclaim", "consume", "--bbox=1,1,2,2"]);
        assert!(
            !aliased.contains(&"--aoi=0,0,1,1".to_owned()),
            "{aliased:?}"
        );
        assert_eq!(applied(text, &["geoclaim", "load"]), ["geoclaim", "load"]);

        // `--bbox` is an option of `publish`, and an alias in `consume`.
        let text = "bbox = '1,1,2,2'\naoi = '0,0,1,1'\n[consume]\nbbox = '5,5,6,6'";
        assert_eq!(
            applied(text, &["geoclaim", "consume"]),
            ["geoclaim", "consume", "--aoi=5,5,6,6"]
        );
        assert_eq!(
            applied(text, &["geoclaim", "watch"]),
            ["geoclaim", "watch", "--aoi=0,0,1,1"]
        );
        assert_eq!(
            applied(text, &["geoclaim", "--help"]),
            ["geoclaim", "--help"]
        );
    }

    #[test]
    fn all_mistakes_are_named_at_once() {
        let text = "tpoic = 'a'\n[consume]\nmemory-budgt = '1MB'\nmemory-budget = 'much'\nuntil-end = 'yes'\nconcurrency = -1\naoi = '5,45,11'\nsink = 'x.csv'\nreport = 'xml'\nspool = ['a', 'b']\n[consum]\nx = 1";
        let mistakes = file(text).mistakes(&program());
        let has = |part: &str| {
            mistakes
                .iter()
                .any(|mistake| mistake.to_string().contains(part))
        };

        assert!(
            has("tpoic: unknown setting; did you mean topic?"),
            "{mistakes:#?}"
        );
        assert!(
            has("consume.memory-budgt: unknown setting; did you mean memory-budget?"),
            "{mistakes:#?}"
        );
        assert!(
            has("consume.memory-budget: invalid value 'much'"),
            "{mistakes:#?}"
        );
        assert!(
            has("consume.until-end: expected true or false"),
            "{mistakes:#?}"
        );
        assert!(has("consume.concurrency: invalid value"), "{mistakes:#?}");
        assert!(has("consume.aoi: a box has 4 numbers"), "{mistakes:#?}");
        assert!(
            has("consume.sink: cannot use the sink: unknown kind"),
            "{mistakes:#?}"
        );
        assert!(has("[possible values: text, json]"), "{mistakes:#?}");
        assert!(has("[consum]: there is no such command"), "{mistakes:#?}");
        assert!(
            has("consume.spool: expected one text or number, not a list"),
            "{mistakes:#?}"
        );
        assert_eq!(mistakes.len(), 10, "{mistakes:#?}");
    }
}
