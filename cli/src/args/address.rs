//! The address of a dataset on the command line.
//!
//! The address becomes `--store` and `--dataset` before the arguments are parsed. So it has their precedence over the
//! environment and the settings files, and each command sees only these options. Only the last argument
//! of `push` is resolved [later](of_push), because it can also be an input.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Arg, Command};
use geoclaim::{DatasetAddress, PushArguments, sink::SinkUrl};

use super::{ConnectionArgs, input::InputArgs};
use crate::{
    failure::Failure,
    settings_file::{env::is_typed, home},
};

/// Commands that take an address, and need no writable store for it.
const READERS: [&str; 6] = ["pull", "export", "diff", "log", "status", "verify"];

/// The other commands that take an address.
const WRITERS: [&str; 3] = ["push", "rollback", "sweep"];

/// Adds the address to the help of `--dataset`.
pub(crate) fn described(option: Arg) -> Arg {
    if option.get_id() != "topic" {
        return option;
    }
    let help = option.get_help().unwrap_or_default().to_string();
    option.help(format!(
        "{help}. The dataset's URL, STORE/releases/NAME/, replaces both the name and --store. Give it here, or as the first argument"
    ))
}

/// Adds the address to the help of the inputs of `push`.
pub(crate) fn described_for_push(option: Arg) -> Arg {
    if option.get_id() != "files" {
        return option;
    }
    let help = option.get_help().unwrap_or_default().to_string();
    option.help(format!(
        "{help}. The dataset's URL, STORE/releases/NAME/, can follow the files, instead of --store and --dataset. A folder with other files than a dataset's stays an input"
    ))
}

/// Returns whether a text names a copy, wherever that lies.
pub(crate) fn is_copy(text: &str) -> bool {
    matches!(text.into(), SinkUrl::GeoPackage(_) | SinkUrl::Postgis(_))
}

/// An argument, or an option with its value.
struct TypedWord<'a> {
    /// `None` for an argument without a name.
    option: Option<&'a Arg>,
    value: String,
    /// Its places among all arguments.
    places: std::ops::Range<usize>,
}

impl TypedWord<'_> {
    fn is_option(&self, id: &str) -> bool {
        self.option.is_some_and(|it| it.get_id() == id)
    }
}

/// Returns the option that a word begins, and the value that the word itself has.
fn option_of<'a, 't>(command: &'a Command, word: &'t str) -> Option<(&'a Arg, Option<&'t str>)> {
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split('=').next().unwrap_or_default();
        let has_name = |it: &&Arg| {
            it.get_long() == Some(name) || it.get_all_aliases().unwrap_or_default().contains(&name)
        };
        let option = command.get_arguments().find(has_name)?;
        return Some((option, long.split_once('=').map(|it| it.1)));
    }
    word.char_indices().skip(1).find_map(|(at, letter)| {
        let has_letter =
            |it: &&Arg| it.get_short() == Some(letter) && it.get_action().takes_values();
        let option = command.get_arguments().find(has_letter)?;
        let rest = &word[at + letter.len_utf8()..];
        Some((option, Some(rest).filter(|it| !it.is_empty())))
    })
}

/// Returns the arguments from the place `first` on, as a command reads them.
fn words<'a>(command: &'a Command, args: &[OsString], first: usize) -> Vec<TypedWord<'a>> {
    let mut words = Vec::new();
    let mut has_options = true;
    let mut rest = args
        .iter()
        .map(|it| it.to_string_lossy())
        .enumerate()
        .skip(first);
    while let Some((at, text)) = rest.next() {
        if !has_options || !text.starts_with('-') || text == "-" {
            words.push(TypedWord {
                option: None,
                value: text.into_owned(),
                places: at..at + 1,
            });
        } else if text == "--" {
            has_options = false;
        } else if let Some((option, own)) = option_of(command, &text) {
            let is_apart = own.is_none() && option.get_action().takes_values();
            let next = is_apart.then(|| rest.next()).flatten();
            words.push(TypedWord {
                option: Some(option),
                places: at..at + 1 + usize::from(next.is_some()),
                value: next.map_or(own.unwrap_or_default().to_owned(), |it| it.1.into_owned()),
            });
        }
    }
    words
}

/// Returns the word that is meant as an address, also if it is a wrong one.
fn find_address<'w, 'a>(command: &str, words: &'w [TypedWord<'a>]) -> Option<&'w TypedWord<'a>> {
    let unnamed = Vec::from_iter(words.iter().filter(|it| it.option.is_none()));
    let is_meant = |first: &&TypedWord<'_>| {
        let text = &*first.value;
        let is_web = text.starts_with("http://") || text.starts_with("https://");
        let has_form = DatasetAddress::split(text).is_some();
        match command {
            "push" => false,
            "rollback" => has_form || (unnamed.len() > 1 && text.contains(std::path::is_separator)),
            "sweep" => true,
            _ if is_copy(text) => false,
            "status" => {
                has_form || text.contains(std::path::is_separator) || Path::new(text).is_dir()
            }
            // An id can be a URL.
            "log" if unnamed.len() == 1 => has_form,
            // Any path can be the file to write.
            "export" if unnamed.len() == 1 => {
                is_web || has_form && text.ends_with(std::path::is_separator)
            }
            _ => {
                is_web || has_form || (unnamed.len() > 1 && text.contains(std::path::is_separator))
            }
        }
    };
    // No name of a dataset has a slash.
    let is_in_option =
        |it: &&TypedWord<'_>| it.is_option("topic") && DatasetAddress::split(&it.value).is_some();
    // No release has a slash, so the order of the two does not matter.
    let places = if command == "rollback" { 2 } else { 1 };
    let first = unnamed.iter().copied().take(places).find(is_meant);
    first.or_else(|| words.iter().find(is_in_option))
}

/// Returns the arguments with options in place of the address; `None` if they have no address.
pub(crate) fn with_options(
    program: &Command,
    args: &[OsString],
) -> Result<Option<Vec<OsString>>, Failure> {
    let name = words(program, args, 1)
        .into_iter()
        .find(|it| it.option.is_none());
    let takes_address =
        |it: &TypedWord<'_>| READERS.iter().chain(&WRITERS).any(|name| *name == it.value);
    let Some(name) = name.filter(takes_address) else {
        return Ok(None);
    };
    let Some(command) = program.find_subcommand(&name.value) else {
        return Ok(None);
    };
    let words = words(command, args, name.places.end);
    let Some(given) = find_address(&name.value, &words) else {
        return Ok(None);
    };
    let (store, dataset) = store_and_dataset(&name.value, &given.value)?;
    let mut dropped = vec![given.places.clone()];
    for word in words.iter().filter(|it| it.places != given.places) {
        let (option, is_same) = match word.option.map(|it| it.get_id().as_str()) {
            Some("store") => (
                "--store",
                DatasetAddress::is_same_store(&word.value, &store),
            ),
            Some("topic") if dataset.is_some() => {
                ("--dataset", dataset.as_ref() == Some(&word.value))
            }
            Some("local") => ("--local", false),
            _ => continue,
        };
        if !is_same {
            return Err(contradiction(option));
        }
        dropped.push(word.places.clone());
    }
    let is_kept = |at: &usize| !dropped.iter().any(|it| it.contains(at));
    let mut rewritten = args[..name.places.end].to_vec();
    rewritten.push(format!("--store={store}").into());
    rewritten.extend(dataset.map(|name| format!("--dataset={name}").into()));
    rewritten.extend(
        (name.places.end..args.len())
            .filter(is_kept)
            .map(|at| args[at].clone()),
    );
    Ok(Some(rewritten))
}

/// Splits an address. `status` also takes the URL of a whole store.
fn store_and_dataset(command: &str, text: &str) -> Result<(String, Option<String>), Failure> {
    if command == "status" && DatasetAddress::split(text).is_none() {
        // The page of a store.
        return Ok((text.replacen("/index.html", "/", 1), None));
    }
    let address: DatasetAddress = text.parse()?;
    if WRITERS.contains(&command) {
        address.check_writable()?;
    }
    Ok((address.store, Some(address.name)))
}

fn contradiction(option: &str) -> Failure {
    Failure::misuse(format!(
        "cannot use both the URL of a dataset and {option}: the URL names its own store and dataset; hint: leave out one of them"
    ))
}

/// Moves the last input of a push into the connection, if it is the address of the dataset.
pub(crate) async fn of_push(
    input: &mut InputArgs,
    connection: &mut ConnectionArgs,
    has_deletions: bool,
) -> Result<(), Failure> {
    let mut paths = input.files.clone();
    if let Some(last) = paths.last_mut()
        && let Some(Ok(expanded)) = last.to_str().map(|text| home::expanded("URL", text))
    {
        *last = PathBuf::from(expanded);
    }
    // The connection has its values with their home directory spelled out.
    let store = connection.optional_store();
    let arguments = PushArguments {
        paths: &paths,
        store: store.as_deref(),
        has_destination: connection.store().is_ok() && connection.topic().is_ok(),
        has_deletions,
        bucket: input.bucket(),
    };
    let Some(address) = arguments.dataset().await? else {
        return Ok(());
    };
    let store = store.unwrap_or_default();
    let is_same_name = connection.given_topic() == Some(&address.name);
    for (option, is_same) in [
        ("--local", false),
        (
            "--store",
            DatasetAddress::is_same_store(&store, &address.store),
        ),
        ("--dataset", is_same_name),
        ("--topic", is_same_name),
    ] {
        if !is_same && is_typed(option) {
            return Err(contradiction(option));
        }
    }
    input.files.pop();
    connection.use_dataset(address, is_typed("--brokers"));
    Ok(())
}
