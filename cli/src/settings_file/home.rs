//! Replaces `~` and `$HOME` at the start of a path. A shell does that only for a word of its own, and
//! not after `--local=`, in quotes or in a settings file.

use std::{ffi::OsString, path::PathBuf};

use clap::{Arg, Command};

use crate::failure::Failure;

/// Names in the help for values that can be paths.
const PATHS: [&str; 5] = ["DIR", "FILE", "BBOX|FILE", "SINK", "URL"];

/// Returns the options of all commands whose value can be a path.
pub(super) fn path_options(program: &Command) -> impl Iterator<Item = &Arg> {
    program
        .get_subcommands()
        .flat_map(Command::get_arguments)
        .filter(|option| {
            let names = option.get_value_names().unwrap_or_default();
            names.iter().any(|name| PATHS.contains(&name.as_str()))
        })
}

/// Expands the paths among the arguments of the program.
pub(crate) fn expand_arguments(
    program: &Command,
    mut args: Vec<OsString>,
) -> Result<Vec<OsString>, Failure> {
    let options: Vec<_> = path_options(program).filter_map(Arg::get_long).collect();
    let is_path = |name: &str| {
        name.strip_prefix("--")
            .is_some_and(|long| options.contains(&long))
    };

    let mut previous = String::new();
    for arg in &mut args {
        let text = arg.to_str().unwrap_or_default().to_owned();
        if let Some((name, value)) = text.split_once('=')
            && is_path(name)
        {
            *arg = format!("{name}={}", expanded(name, value)?).into();
        } else if is_path(&previous) && !text.is_empty() {
            *arg = expanded(&previous, &text)?.into();
        }
        previous = text;
    }
    Ok(args)
}

/// Returns the value of the option or variable `name`, with the home directory spelled out.
pub(crate) fn expanded(name: &str, value: &str) -> Result<String, Failure> {
    expanded_in(geoclaim_common::platform::home_folder(), name, value)
}

/// Expands a value like [`expanded`], with this home directory.
pub(super) fn expanded_in(
    home: Option<PathBuf>,
    name: &str,
    value: &str,
) -> Result<String, Failure> {
    Ok(geoclaim_shard::plumbing::expand_home(home, name, value)?)
}
