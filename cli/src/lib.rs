//! Command line of geoclaim.
//!
//! It parses options and prints. The jobs are in the crate `geoclaim`, the maps in `geoclaim-map`, and the
//! load test in `geoclaim-load`.
//!
//! Results go to standard output, everything else to standard error. The exit status is one of:
//!
//! - 0: all work is done.
//! - 1: some data is wrong, or the work failed, for example because no broker answers.
//! - 2: the command line or a setting is wrong.
//!
//! After SIGINT or SIGTERM, `consume` finishes the records in flight and commits their offsets. It
//! then exits with 0, unless something failed before.
//!
//! ```console
//! $ geoclaim demo
//! $ echo '{"type":"Point","coordinates":[8.5,47.4]}' | geoclaim extent
//! {"feature_id":null,"kind":"Point","bbox":[8.5,47.4,8.5,47.4],"vertex_count":1,"bytes":41}
//! ```
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "only this crate prints"
)]
// Without Kafka or the load test, the commands that need it keep their options, but only report the missing feature.
#![cfg_attr(
    not(all(feature = "kafka", feature = "load-test")),
    allow(dead_code, unused_imports)
)]

#[macro_use(message)]
extern crate geoclaim_common;

mod args;
mod commands;
mod failure;
mod invocation;
mod monitoring;
mod output;
mod settings_file;
mod signals;

use std::{ffi::OsString, io, process::ExitCode, time::Duration};

use clap::{CommandFactory as _, FromArgMatches as _, Parser};

use geoclaim_common::platform::{self, allocator};

use args::secrets::refuse_secrets;
use commands::Command;
use failure::{Failure, FailureCause};
use output::logging::LogArgs;
use settings_file::{home::expand_arguments, toml::SettingsFile, variables::VariableChanges};

pub use args::Given;

/// Terms that the help texts use.
const TERMS: &str = "Terms:
  stream       topic to which changes are sent one by one
  event        one change of one feature
  envelope     description of an event, which is sent as a record of a topic
  body         GeoJSON of a feature
  store        directory or bucket with the large bodies and the releases
  state        latest envelope of each feature of a topic
  snapshot     state of a topic, saved in the store
  sink         file, database or topic that a consumer writes to
  ledger       list of the events that a sink has applied
  dead letter  record that could not be applied, kept with the reason
  dataset      one or more tables that are versioned together
  release      one numbered version of a dataset
  copy         layer in a GeoPackage or in PostGIS that is kept in sync";

/// A claim-check pipeline for large map features on Kafka, with regional consumers
#[derive(Debug, Parser)]
#[command(
    name = "geoclaim",
    version,
    max_term_width = 100,
    propagate_version = true,
    after_help = TERMS
)]
struct Cli {
    #[command(flatten)]
    log: LogArgs,
    /// File with environment variables, one NAME=value per line [default: geoclaim.env in the
    /// current directory, or in ~/.config/geoclaim; on Windows, in %APPDATA%\geoclaim]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "GEOCLAIM_ENV_FILE",
        help_heading = "General"
    )]
    env_file: Option<std::path::PathBuf>,
    /// Settings file, in TOML [default: geoclaim.toml in the current directory]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "GEOCLAIM_CONFIG",
        help_heading = "General"
    )]
    config: Option<std::path::PathBuf>,
    #[command(subcommand)]
    command: Command,
}

/// Function that sets an environment variable, or removes it for `None`.
pub type SetVariable<'a> = &'a (dyn Fn(&str, Option<&str>) -> io::Result<()> + Sync);

/// Runs the program. It handles signals and can end the process, so the caller must own the process, and call it once.
///
/// The program calls `set_variable` before it starts any thread, except on Windows.
pub fn main(set_variable: SetVariable<'_>) -> ExitCode {
    geoclaim::Setting::show_names_of(|setting| Some(failure::option(setting)));
    platform::with_large_stack(|| prepare_and_run(set_variable))
}

/// Runs the program inside another one, such as Python, as [`main`] does. `launcher` is the command
/// that starts it again, and `arguments` begin with its name.
pub fn run_embedded(
    launcher: Vec<OsString>,
    arguments: Vec<OsString>,
    set_variable: SetVariable<'_>,
) -> ExitCode {
    invocation::set(launcher, arguments);
    main(set_variable)
}

fn prepare_and_run(set_variable: SetVariable<'_>) -> ExitCode {
    output::start_waiting();
    let typed: Vec<OsString> = invocation::arguments().collect();
    // One tree serves all that needs only the names of the options, because building it is slow.
    let names = program();

    let ended = variable_changes(&names, &typed).and_then(|changes| {
        apply(&changes, set_variable)?;
        parse_and_run(arguments(&names)?, names)
    });
    ended.unwrap_or_else(|failure| {
        output::refusal::print(&failure);
        output::failures::json_of(&failure);
        failure.exit_code()
    })
}

fn apply(changes: &VariableChanges, set_variable: SetVariable<'_>) -> Result<(), Failure> {
    for (name, value) in changes.iter() {
        set_variable(name, value).map_err(|error| {
            Failure::misuse(message!("cannot set the variable {name}: {error}"))
        })?;
    }
    Ok(())
}

fn parse_and_run(args: Vec<OsString>, names: clap::Command) -> Result<ExitCode, Failure> {
    let cli = parse(args)?;
    match cli.command {
        Command::Push(_) | Command::Pull(_) | Command::Export(_) => {
            allocator::return_large_blocks(allocator::LARGE_BYTES_IN_TABLES);
            allocator::share_arenas();
        }
        _ => allocator::return_large_blocks(allocator::LARGE_BYTES),
    }

    let is_typed = settings_file::env::is_typed;
    failure::speak_of_datasets(
        is_typed("--dataset") || (cli.command.is_of_datasets() && !is_typed("--topic")),
    );

    let _traces = output::logging::subscribe(&cli.log)?;
    let misspelled = settings_file::names::misspelled(&names);
    cli.log.check(invocation::arguments())?;
    if cli.log.is_quiet() && !cli.command.is_for_people() {
        output::quiet::begin();
    }
    drop(names);
    for warning in &misspelled {
        output::warning(warning);
    }

    run(cli).map_err(with_advice_for_address)
}

/// Parses the arguments. Exits after the help, and after a mistake that the parser finds.
fn parse(args: Vec<OsString>) -> Result<Cli, Failure> {
    if args.len() == 1 || args.iter().any(|arg| arg == "-h") {
        // If `-h` is the value of an option, this returns.
        commands::brief::shortened(Cli::command())
            .try_get_matches_from(&args)
            .unwrap_or_else(|error| exit(&error));
    }
    let mut matches = commands::groups::grouped(Cli::command())
        .try_get_matches_from(args)
        .unwrap_or_else(|error| exit(&error));
    commands::templates::refuse_unless_taken(&matches)?;
    let cli = Cli::from_arg_matches_mut(&mut matches);
    Ok(cli.unwrap_or_else(|error| exit(&error.format(&mut Cli::command()))))
}

/// Prints the help or a mistake in the arguments, and exits.
fn exit(error: &clap::Error) -> ! {
    if !error.use_stderr() {
        error.exit();
    }

    let original = error.to_string();
    // The query of a URL can be a token.
    let pieces: Vec<_> = original
        .split('\'')
        .map(geoclaim_common::store::without_token)
        .collect();
    let text = pieces.join("'");
    output::failures::json_of(&Failure::misuse(mistake_in(&text)));

    // clap prints the text itself, unless a token must be removed.
    if text == original {
        error.exit();
    }
    eprint!("{text}");
    std::process::exit(error.exit_code())
}

/// Returns an error of clap in one line, without the usage that follows it after an empty line.
fn mistake_in(text: &str) -> String {
    let paragraph = text.split("\n\n").next().unwrap_or_default();
    let mistake = paragraph.strip_prefix("error: ").unwrap_or(paragraph);
    mistake.lines().map(str::trim).collect::<Vec<_>>().join(" ")
}

/// Explains a failure to find a dataset if `--store` has its URL. This cannot be refused earlier,
/// because a store can have such a path too.
fn with_advice_for_address(failure: Failure) -> Failure {
    let store = settings_file::env::typed("--store").unwrap_or_default();
    let is_address = geoclaim_datasets::DatasetAddress::split(&store.to_string_lossy()).is_some();
    if failure.cause == FailureCause::NotFound && is_address && !invocation::has_address() {
        return failure.advising(
            "if --store has the URL of a dataset, give it as the first argument instead",
        );
    }
    failure
}

/// Returns the commands with all their options, also those that all commands share.
fn program() -> clap::Command {
    let mut program = Cli::command();
    program.build();
    program
}

/// Checks the typed arguments, and returns the variables from which the options take their defaults.
fn variable_changes(names: &clap::Command, typed: &[OsString]) -> Result<VariableChanges, Failure> {
    output::failures::note_format(typed);
    refuse_secrets(typed)?;
    refuse_unclosed_path(typed)?;
    if let Some(args) = args::address::with_options(names, typed)? {
        invocation::replace_address(args);
    }
    settings_file::env::load(names)
}

/// Returns the arguments of the process, with the settings of the TOML file.
fn arguments(names: &clap::Command) -> Result<Vec<OsString>, Failure> {
    let mut args = expand_arguments(names, invocation::arguments().collect())?;
    if let Some(file) = SettingsFile::load(&args)? {
        // An option reads its variable when it is built, so this tree has those of the file.
        let program = program();
        args = expand_arguments(&program, file.apply(&program, args)?)?;
        output::failures::note_format(&args);
    }
    Ok(args)
}

fn refuse_unclosed_path(typed: &[OsString]) -> Result<(), Failure> {
    let mut texts = typed.iter().filter_map(|arg| arg.to_str());
    match texts.find_map(platform::unclosed_path) {
        Some(path) => Err(Failure::misuse(message!(
            "cannot use the path {path}: the backslash at its end hides the closing quote; hint: leave that backslash out"
        ))),
        None => Ok(()),
    }
}

fn run(cli: Cli) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::wrong(message!("cannot start the runtime: {error}")))?;
    let ended = runtime.block_on(cli.command.run(&cli.log));
    // A thread may still wait for standard input. Do not wait for that thread.
    runtime.shutdown_timeout(Duration::from_millis(200));
    if !matches!(ended, Ok(status) if status == ExitCode::SUCCESS) {
        output::quiet::release();
    }
    ended.and_then(|status| output::answer::check().map(|()| status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mistake_of_a_report_has_one_line_and_no_usage() {
        let text = "error: these are required:\n  --aoi <BBOX>\n\nUsage: geoclaim plan\n";
        assert_eq!(mistake_in(text), "these are required: --aoi <BBOX>");
    }
}
