//! `geoclaim completions` and `geoclaim manual`.

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

use crate::{Cli, failure::Failure, output};

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// Shell for which to print the script
    shell: Shell,
}

/// Prints a completion script.
pub(crate) fn completions(args: &CompletionsArgs) -> Result<ExitCode, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "geoclaim", &mut script);
    output::out(&String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}

#[derive(Debug, Args)]
pub(crate) struct ManualArgs {
    /// Directory for the man pages
    directory: PathBuf,
}

/// Writes the man pages: one for the program, and one for each command.
pub(crate) fn manual(args: &ManualArgs) -> Result<ExitCode, Failure> {
    clap_mangen::generate_to(Cli::command(), &args.directory).map_err(|error| {
        let directory = args.directory.display();
        Failure::misuse(message!("cannot write to {directory}: {error}"))
    })?;
    Ok(ExitCode::SUCCESS)
}
