//! Command line of geoclaim.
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

mod allocator;
mod args;
mod commands;
mod failure;
mod invocation;
mod monitoring;
mod output;
mod settings_file;
mod signals;

use std::{ffi::OsString, process::ExitCode, time::Duration};

use clap::{CommandFactory as _, FromArgMatches as _, Parser};

use args::secrets::refuse_secrets;
use commands::Command;
use failure::Failure;
use output::logging::LogArgs;
use settings_file::{home::expand_arguments, toml::SettingsFile};

/// Terms that the help texts use.
const TERMS: &str = "Terms:
  dataset      table that is replaced as a whole
  release      one numbered version of a dataset
  stream       topic to which changes are sent one by one
  event        one change of one feature
  envelope     description of an event, which is sent as a record of a topic
  body         GeoJSON of a feature
  store        directory or bucket with the releases and the large bodies
  sink         file, database or topic that a consumer writes to
  ledger       list of the events that a sink has applied
  dead letter  record that could not be applied, kept with the reason";

/// Keeps regional copies of a map dataset up to date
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
    /// current directory, or in ~/.config/geoclaim]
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

/// Runs the program inside another one, such as Python, as [`main`] does. `launcher` is the command
/// that starts it again, and `arguments` begin with its name.
pub fn run_embedded(launcher: Vec<OsString>, arguments: Vec<OsString>) -> ExitCode {
    invocation::set(launcher, arguments);
    main()
}

/// Runs the program. It changes the environment and handles signals, so call it once, before the
/// process has other threads.
pub fn main() -> ExitCode {
    output::start_waiting();
    // Before the options are parsed: their defaults come from the environment.
    let ended = settings_file::env::load(&program()).and_then(|()| {
        let cli = parse(arguments()?);
        allocator::return_large_blocks(match cli.command {
            Command::Push(_) | Command::Pull(_) | Command::Export(_) => {
                allocator::LARGE_BYTES_IN_TABLES
            }
            _ => allocator::LARGE_BYTES,
        });
        let is_typed = settings_file::env::is_typed;
        failure::speak_of_datasets(
            is_typed("--dataset") || cli.command.is_of_datasets() && !is_typed("--topic"),
        );
        let _traces = output::logging::subscribe(&cli.log)?;
        let misspelled = settings_file::names::misspelled(&program());
        misspelled
            .iter()
            .for_each(|warning| output::warning(warning));
        run(cli)
    });
    ended.unwrap_or_else(|failure| {
        output::error(&failure.message);
        failure.exit_code()
    })
}

/// Parses the arguments. Exits after the help, and after a mistake.
fn parse(args: Vec<OsString>) -> Cli {
    if args.iter().any(|arg| arg == "-h") {
        // If it is the value of an option, this returns.
        commands::brief::shortened(Cli::command()).get_matches_from(&args);
    }
    let mut matches = commands::groups::grouped(Cli::command()).get_matches_from(args);
    Cli::from_arg_matches_mut(&mut matches)
        .unwrap_or_else(|error| error.format(&mut Cli::command()).exit())
}

/// Returns the commands with all their options, also those that all commands share.
fn program() -> clap::Command {
    let mut program = Cli::command();
    program.build();
    program
}

/// Returns the arguments of the process, with the settings of the TOML file.
fn arguments() -> Result<Vec<OsString>, Failure> {
    let args: Vec<OsString> = invocation::arguments().collect();
    refuse_secrets(&args)?;
    let program = program();
    let args = expand_arguments(&program, args)?;
    match SettingsFile::load(&args)? {
        Some(file) => expand_arguments(&program, file.apply(&program, args)?),
        None => Ok(args),
    }
}

fn run(cli: Cli) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::wrong(format!("cannot start the runtime: {error}")))?;
    let ended = runtime.block_on(cli.command.run(&cli.log));
    // A thread may still wait for standard input. Do not wait for that thread.
    runtime.shutdown_timeout(Duration::from_millis(200));
    ended
}
