//! Reads the environment variables of a connection, for the library and the program.
//!
//! A value can have a password, so no error shows one.

use std::{
    env::{self, VarError},
    path::{Path, PathBuf},
};

#[cfg(feature = "kafka")]
use geoclaim_common::kafka::{KafkaProperties, KafkaSettings};
use geoclaim_common::{Fault, platform};

/// Environment variable with properties of librdkafka, one in each line.
pub const KAFKA_PROPERTIES: &str = "GEOCLAIM_KAFKA_PROPERTIES";

/// What can precede the path in the URL of a sink or a store.
const SCHEMES: [&str; 4] = ["file://", "file:", "gpkg:", ""];

/// Returns the text of a variable that must not be empty.
pub(crate) fn text(name: &str) -> Result<Option<String>, Fault> {
    match any_text(name)? {
        Some(text) if text.trim().is_empty() => Err(Fault::configuration(message!(
            "cannot use {name}: it is empty; hint: give it a value, or unset it"
        ))),
        text => Ok(text),
    }
}

/// Returns the text of a variable that can be a path, with the home directory spelled out.
pub(crate) fn address(name: &str) -> Result<Option<String>, Fault> {
    text(name)?
        .map(|text| expand_home(platform::home_folder(), name, &text))
        .transpose()
}

/// Returns the path in a variable, which need not be UTF-8.
pub(crate) fn path(name: &str) -> Result<Option<PathBuf>, Fault> {
    match env::var(name) {
        Err(VarError::NotUnicode(path)) => Ok(Some(path.into())),
        _ => Ok(address(name)?.map(PathBuf::from)),
    }
}

/// Returns the checked settings for these brokers. The properties of [`KAFKA_PROPERTIES`] replace
/// those of the file, and `overrides` replace both.
#[cfg(feature = "kafka")]
pub fn kafka_settings(
    brokers: &str,
    file: Option<&Path>,
    overrides: KafkaProperties,
) -> Result<KafkaSettings, Fault> {
    let mut settings = KafkaSettings::new(brokers);
    if let Some(file) = file {
        // The error of a missing file would show these properties as its name.
        if file.to_string_lossy().contains('=') && !file.exists() {
            return Err(Fault::configuration(message!(
                "cannot read Kafka properties: their file does not exist, and its name has \"=\"; hint: put NAME=VALUE into {KAFKA_PROPERTIES}"
            )));
        }
        settings.properties = KafkaProperties::read(file)?;
    }

    let text = any_text(KAFKA_PROPERTIES)?.unwrap_or_default();
    let given = KafkaProperties::parse(&text).map_err(|fault| {
        Fault::configuration(message!("cannot use {KAFKA_PROPERTIES}: {}", fault.message))
    })?;
    settings.properties.extend(given);
    settings.properties.extend(overrides);
    settings.validate()?;
    Ok(settings)
}

/// Replaces `~` or `$HOME` at the start of the path in the option or variable `name`.
pub fn expand_home(home: Option<PathBuf>, name: &str, value: &str) -> Result<String, Fault> {
    let parts = SCHEMES
        .iter()
        .find_map(|scheme| Some((*scheme, value.strip_prefix(scheme)?)));
    let (scheme, path) = parts.unwrap_or(("", value));
    // An earlier release has taken such a name as it is, and can have data there.
    if !path.starts_with(['~', '$']) || Path::new(path).exists() {
        return Ok(value.to_owned());
    }

    let first = path
        .split(std::path::is_separator)
        .next()
        .unwrap_or_default();
    match home {
        Some(home) if matches!(first, "~" | "$HOME" | "${HOME}") => Ok(format!(
            "{scheme}{}{}",
            home.display(),
            &path[first.len()..]
        )),
        _ => Err(Fault::configuration(message!(
            "cannot use {name}: geoclaim does not know what {first} stands for; hint: write the whole path"
        ))),
    }
}

fn any_text(name: &str) -> Result<Option<String>, Fault> {
    match env::var(name) {
        Ok(text) => Ok(Some(text)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(Fault::configuration(message!(
            "cannot use {name}: it is not UTF-8; hint: set it in that encoding"
        ))),
    }
}
