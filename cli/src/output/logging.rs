//! Log events of the libraries, written to standard error as text or JSON.

use std::{
    ffi::OsString,
    io::{self, IsTerminal},
    sync::OnceLock,
};

use clap::{Args, ValueEnum};
use geoclaim_common::{store::DOWNLOAD_PROGRESS, telemetry::trace};
use tracing_subscriber::{
    EnvFilter, Layer,
    filter::{FilterExt as _, LevelFilter, filter_fn},
    fmt,
    layer::SubscriberExt as _,
    registry,
    util::SubscriberInitExt as _,
};

use super::{
    download::DownloadDisplay,
    progress::{self, ProgressForm},
    traces,
};
use crate::failure::Failure;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Text lines
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct LogArgs {
    /// Format of the log on standard error
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        env = "GEOCLAIM_LOG_FORMAT",
        help_heading = "Logging"
    )]
    pub(crate) log_format: LogFormat,
    /// Log more: -v for the steps of the command, -vv for details. GEOCLAIM_LOG takes a filter
    #[arg(short, long, global = true, action = clap::ArgAction::Count, help_heading = "Logging")]
    verbose: u8,
    /// On success, print only answers, requested data, and warnings that need action; no progress,
    /// summary or notes. -v overrules the variable and the settings file
    #[arg(
        short,
        long,
        global = true,
        env = "GEOCLAIM_QUIET",
        value_parser = clap::builder::FalseyValueParser::new(),
        help_heading = "Logging"
    )]
    quiet: bool,
}

impl LogArgs {
    /// Returns whether `-v` was given.
    pub(crate) fn is_verbose(&self) -> bool {
        self.verbose > 0
    }

    /// Returns whether `--quiet` applies.
    pub(crate) fn is_quiet(&self) -> bool {
        self.quiet && !self.is_verbose()
    }

    fn progress_form(&self) -> ProgressForm {
        let is_terminal = io::stderr().is_terminal();
        if self.is_quiet() {
            ProgressForm::Hidden
        } else if !is_terminal && self.log_format == LogFormat::Json {
            ProgressForm::Json
        } else if is_terminal && !self.is_verbose() {
            ProgressForm::Line
        } else {
            // The lines of the log would tear that of the progress.
            ProgressForm::Hidden
        }
    }

    /// Refuses `--quiet` and `-v` on one command line.
    pub(crate) fn check(&self, typed: impl Iterator<Item = OsString>) -> Result<(), Failure> {
        if self.quiet
            && self.is_verbose()
            && typed
                .take_while(|arg| arg != "--")
                .any(|arg| is_quiet_flag(&arg.to_string_lossy()))
        {
            return Err(Failure::misuse(message!(
                "cannot use both --quiet and --verbose: they contradict each other; hint: leave out one of them"
            )));
        }
        Ok(())
    }

    /// Returns the log filter for the given number of `-v`.
    pub(crate) fn level(&self) -> &'static str {
        match self.verbose {
            // A retry of a request to a web source either succeeds, or ends the command with an error.
            0 if self.quiet => "warn,geoclaim_common::web::input::retries=error",
            0 => "warn",
            1 => "geoclaim=info,info",
            _ => "debug",
        }
    }
}

fn is_quiet_flag(word: &str) -> bool {
    // Letters can share a dash, as in -vq.
    let letters = word.strip_prefix('-').unwrap_or_default();
    word == "--quiet" || letters.trim_start_matches('v').starts_with('q')
}

/// Format of the log, once it has begun.
static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Returns whether each line on standard error is a JSON object.
pub(super) fn is_json() -> bool {
    matches!(FORMAT.get(), Some(LogFormat::Json))
}

/// Returns whether messages have colours. The question also switches them on in a console of Windows.
pub(crate) fn shows_colour() -> bool {
    let is_wanted = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    is_wanted && console::Term::stderr().features().colors_supported()
}

/// Subscribes to log events and traces. Default level of the log: warnings. `GEOCLAIM_LOG`
/// overrides it with a filter of `tracing`.
///
/// Dropping the result sends the last traces.
pub(crate) fn subscribe(args: &LogArgs) -> Result<impl Sized + use<>, Failure> {
    let filter =
        EnvFilter::try_from_env("GEOCLAIM_LOG").unwrap_or_else(|_| EnvFilter::new(args.level()));
    // The spans of traces would only make the lines longer, and downloads have their own display.
    let is_logged =
        filter_fn(|metadata| ![trace::TARGET, DOWNLOAD_PROGRESS].contains(&metadata.target()));
    let filter = filter.and(is_logged.with_max_level_hint(LevelFilter::TRACE));

    let has_colour = shows_colour();
    let _ = FORMAT.set(args.log_format);
    progress::choose_form(args.progress_form());
    let lines = fmt::layer().with_writer(io::stderr);
    let lines = match args.log_format {
        LogFormat::Text => lines.with_ansi(has_colour).with_target(false).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };

    let (traces, export) = traces::layer()?;
    let is_download = filter_fn(|metadata| metadata.target() == DOWNLOAD_PROGRESS);
    let downloads = DownloadDisplay::new(args.log_format == LogFormat::Text)
        .with_filter(is_download.with_max_level_hint(LevelFilter::INFO));

    let log = registry().with(lines.with_filter(filter)).with(downloads);
    // Even an absent layer would make the registry keep a span for each event.
    let subscribed = match traces {
        Some(traces) => log.with(traces).try_init(),
        None => log.try_init(),
    };
    if let Err(error) = subscribed {
        super::warning(&format!("cannot write a log: {error}"));
    }
    Ok(export)
}
