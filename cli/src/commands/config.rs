//! `geoclaim config`.

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};

use crate::{failure::Failure, output, program, settings_file::toml::SettingsFile};

#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    action: ConfigAction,
}

#[derive(Debug, Subcommand)]
enum ConfigAction {
    /// Check a file with options, and name all mistakes at once
    Check {
        /// The file [default: geoclaim.toml]
        file: Option<PathBuf>,
    },
}

pub(crate) fn run(args: &ConfigArgs) -> Result<ExitCode, Failure> {
    let ConfigAction::Check { file: path } = &args.action;
    let file = match path {
        Some(path) => Some(SettingsFile::read(path)?),
        None => SettingsFile::load(&crate::invocation::arguments().collect::<Vec<_>>())?,
    };
    let Some(file) = file else {
        return Err(Failure::misuse(message!(
            "cannot find geoclaim.toml in this directory; hint: name a file: geoclaim config check FILE"
        )));
    };

    let mut mistakes = file.mistakes(&program());
    mistakes.extend(file.missing_areas(&program()));
    if !mistakes.is_empty() {
        return Err(file.failure(&mistakes));
    }

    output::out(&format!(
        "{} is valid: {} settings\n",
        file.path().display(),
        file.count()
    ))?;
    Ok(ExitCode::SUCCESS)
}
