//! The URL of a dataset on the command line.
//!
//! The URL becomes `--store` and `--dataset` before the arguments are parsed. So it has their
//! precedence over the environment and the settings files, and each command sees only these options.
//! Only the last argument of `push` is resolved [later](of_push), because it can also be an input.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Arg, Command};
use geoclaim::sink::SinkUrl;
use geoclaim_datasets::{DatasetAddress, PushArguments};

use super::{ConnectionArgs, input::InputArgs};
use crate::{
    failure::Failure,
    settings_file::{env::is_typed, home},
};

/// Commands that take the URL of a dataset, and need no writable store for it.
const READERS: [&str; 6] = ["pull", "export", "diff", "log", "status", "verify"];

/// The other commands that take the URL of a dataset.
const WRITERS: [&str; 3] = ["push", "rollback", "sweep"];

/// Adds the dataset's URL to the help of `--dataset`.
pub(crate) fn described(option: Arg) -> Arg {
    if option.get_id() != "topic" {
        return option;
    }
    let help = option.get_help().unwrap_or_default().to_string();
    option.help(format!(
        "{help}. The dataset's URL, STORE/releases/NAME/, replaces both the name and --store. Give it here, or as the first argument"
    ))
}

/// Adds the dataset's URL to the help of the inputs of `push`.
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
    /// `None` for a positional argument.
    option: Option<&'a Arg>,
    value: String,
    /// Its indices among all arguments.
    indices: std::ops::Range<usize>,
}

impl TypedWord<'_> {
    fn option_id(&self) -> Option<&str> {
        self.option.map(|option| option.get_id().as_str())
    }

    fn is_positional(&self) -> bool {
        self.option.is_none()
    }
}

/// Returns the option that a word begins, and the value that is attached to it, as in `--name=value`.
fn option_of<'a, 't>(command: &'a Command, word: &'t str) -> Option<(&'a Arg, Option<&'t str>)> {
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split('=').next().unwrap_or_default();
        let option = command.get_arguments().find(|option| {
            option.get_long() == Some(name)
                || option.get_all_aliases().unwrap_or_default().contains(&name)
        })?;
        return Some((option, long.split_once('=').map(|(_, value)| value)));
    }

    // Short flags can come first in the same word, as in `-vXname=value`.
    word.char_indices().skip(1).find_map(|(index, letter)| {
        let option = command.get_arguments().find(|option| {
            option.get_short() == Some(letter) && option.get_action().takes_values()
        })?;
        let rest = &word[index + letter.len_utf8()..];
        Some((option, (!rest.is_empty()).then_some(rest)))
    })
}

/// Returns the arguments from the index `first` on, as a command reads them.
fn words<'a>(command: &'a Command, args: &[OsString], first: usize) -> Vec<TypedWord<'a>> {
    let mut words = Vec::new();
    let mut accepts_options = true;
    let mut rest = args
        .iter()
        .map(|arg| arg.to_string_lossy())
        .enumerate()
        .skip(first);

    while let Some((index, text)) = rest.next() {
        if !accepts_options || !text.starts_with('-') || text == "-" {
            words.push(TypedWord {
                option: None,
                value: text.into_owned(),
                indices: index..index + 1,
            });
        } else if text == "--" {
            accepts_options = false;
        } else if let Some((option, attached)) = option_of(command, &text) {
            let takes_next = attached.is_none() && option.get_action().takes_values();
            let (value, end) = if takes_next && let Some((_, next)) = rest.next() {
                (next.into_owned(), index + 2)
            } else {
                (attached.unwrap_or_default().to_owned(), index + 1)
            };
            words.push(TypedWord {
                option: Some(option),
                value,
                indices: index..end,
            });
        }
    }
    words
}

/// Returns whether a positional argument is meant as the URL of a dataset, also if it is a wrong
/// one. `is_alone` says that the command has no other positional argument.
fn is_meant_as_url(command: &str, text: &str, is_alone: bool) -> bool {
    let is_web = text.starts_with("http://") || text.starts_with("https://");
    let has_form = DatasetAddress::split(text).is_some();
    let has_separator = text.contains(std::path::is_separator);

    match command {
        "push" => false,
        "rollback" => has_form || (!is_alone && has_separator),
        "sweep" => true,
        _ if is_copy(text) => false,
        "status" => has_form || has_separator || Path::new(text).is_dir(),
        // An id can be a URL.
        "log" if is_alone => has_form,
        // Any path can be the file to write.
        "export" if is_alone => is_web || (has_form && text.ends_with(std::path::is_separator)),
        _ => is_web || has_form || (!is_alone && has_separator),
    }
}

/// Returns the word that is meant as the URL of a dataset: an argument, or the value of `--dataset`.
fn find_url<'w, 'a>(command: &str, words: &'w [TypedWord<'a>]) -> Option<&'w TypedWord<'a>> {
    let positionals: Vec<_> = words.iter().filter(|word| word.is_positional()).collect();
    let is_alone = positionals.len() == 1;

    // `rollback` takes the URL and the release in either order, because no release has a slash.
    let candidates = if command == "rollback" { 2 } else { 1 };
    positionals
        .into_iter()
        .take(candidates)
        .find(|word| is_meant_as_url(command, &word.value, is_alone))
        .or_else(|| {
            // No name of a dataset has a slash.
            words.iter().find(|word| {
                word.option_id() == Some("topic") && DatasetAddress::split(&word.value).is_some()
            })
        })
}

/// Returns the arguments with options in place of the dataset's URL; `None` if they have no URL.
pub(crate) fn with_options(
    program: &Command,
    args: &[OsString],
) -> Result<Option<Vec<OsString>>, Failure> {
    let Some(name) = words(program, args, 1)
        .into_iter()
        .find(TypedWord::is_positional)
        .filter(|word| READERS.contains(&&*word.value) || WRITERS.contains(&&*word.value))
    else {
        return Ok(None);
    };
    let Some(command) = program.find_subcommand(&name.value) else {
        return Ok(None);
    };
    let words = words(command, args, name.indices.end);
    let Some(url) = find_url(&name.value, &words) else {
        return Ok(None);
    };
    let (store, dataset) = store_and_dataset(&name.value, &url.value)?;

    // An option may repeat what the URL says, but must not contradict it.
    let mut dropped = vec![url.indices.clone()];
    for word in words.iter().filter(|word| word.indices != url.indices) {
        let (option, is_same) = match word.option_id() {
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
        dropped.push(word.indices.clone());
    }

    let mut rewritten = args[..name.indices.end].to_vec();
    rewritten.push(format!("--store={store}").into());
    if let Some(dataset) = dataset {
        rewritten.push(format!("--dataset={dataset}").into());
    }
    rewritten.extend(
        (name.indices.end..args.len())
            .filter(|index| !dropped.iter().any(|indices| indices.contains(index)))
            .map(|index| args[index].clone()),
    );
    Ok(Some(rewritten))
}

/// Splits the URL of a dataset. `status` also takes the URL of a whole store.
fn store_and_dataset(command: &str, text: &str) -> Result<(String, Option<String>), Failure> {
    if command == "status" && DatasetAddress::split(text).is_none() {
        // A URL that is copied from a browser names the store's index page.
        return Ok((text.replacen("/index.html", "/", 1), None));
    }
    let address: DatasetAddress = text.parse()?;
    if WRITERS.contains(&command) {
        address.check_writable()?;
    }
    Ok((address.store, Some(address.name)))
}

fn contradiction(option: &str) -> Failure {
    Failure::misuse(message!(
        "cannot use both the URL of a dataset and {option}: the URL names its own store and dataset; hint: leave out one of them"
    ))
}

/// Moves the last input of a push into the connection, if it is the URL of the dataset.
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

    // As in `paths`, a `~` in this store is already expanded.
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

    let is_same_store = DatasetAddress::is_same_store(&store.unwrap_or_default(), &address.store);
    let is_same_name = connection.given_topic() == Some(&address.name);
    for (option, is_same) in [
        ("--local", false),
        ("--store", is_same_store),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_a_dataset_only_where_it_cannot_be_the_other_argument() {
        for command in ["export", "log", "rollback"] {
            assert!(!is_meant_as_url(command, "out/trees", true), "{command}");
            assert!(is_meant_as_url(command, "out/trees", false), "{command}");
            assert!(
                is_meant_as_url(command, "store/releases/trees/", true),
                "{command}"
            );
        }
        assert!(!is_meant_as_url("log", "https://example.org/tree/7", true));
        assert!(!is_meant_as_url("pull", "out/trees.gpkg", false));
    }
}
