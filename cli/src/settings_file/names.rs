//! Finds variables whose name begins with `GEOCLAIM_`, but which no command reads.

use clap::Command;
use geoclaim_common::Message;
use strsim::levenshtein;

use crate::args::{KAFKA_PROPERTIES, LISTEN_TOKEN, SINK_HEADERS};

/// Variables that belong to no option.
const OTHERS: [&str; 5] = [
    KAFKA_PROPERTIES,
    LISTEN_TOKEN,
    SINK_HEADERS,
    "GEOCLAIM_LOG",
    "GEOCLAIM_GDAL_FOLDER",
];

/// What is wrong with the name of a variable.
pub(super) struct UnknownName {
    pub(super) advice: Message,
    /// Whether it is like the name of a variable or an option, and so probably meant for geoclaim.
    pub(super) is_similar: bool,
}

/// Returns `None` for a variable that geoclaim reads, or that belongs to another program.
pub(super) fn unknown(program: &Command, name: &str) -> Option<UnknownName> {
    let upper = name.to_uppercase();
    let option = upper
        .strip_prefix("GEOCLAIM_")?
        .to_lowercase()
        .replace('_', "-");
    let options = program.get_subcommands().flat_map(Command::get_arguments);
    let variables: Vec<&str> = options
        .filter_map(|option| option.get_env()?.to_str())
        .chain(OTHERS)
        .collect();
    if variables.contains(&name) {
        return None;
    }

    let (distance, nearest) = variables
        .into_iter()
        .map(|variable| (levenshtein(&upper, variable), variable))
        .min()?;
    let is_option = program
        .get_subcommands()
        .flat_map(Command::get_arguments)
        .any(|known| known.get_long() == Some(&option));
    // At a distance of 0, only the case of the letters is wrong.
    let advice = if is_option && distance > 0 {
        Some(message!(
            "; hint: give --{option}, or write {option} into geoclaim.toml"
        ))
    } else if distance <= 1 + option.len() / 5 {
        Some(message!("; did you mean {nearest}?"))
    } else {
        None
    };

    Some(UnknownName {
        is_similar: advice.is_some(),
        advice: message!(
            "unknown variable {name}{}",
            advice.unwrap_or_else(|| message!("; --help names the variable of each option"))
        ),
    })
}

/// Returns a warning for each variable of the environment that is probably misspelled. Others can
/// belong to scripts, or come from a service of Kubernetes named `geoclaim`.
pub(crate) fn misspelled(program: &Command) -> Vec<String> {
    std::env::vars_os()
        .filter_map(|(name, _)| unknown(program, name.to_str()?))
        .filter(|name| name.is_similar)
        .map(|name| name.advice.sentence())
        .collect()
}
