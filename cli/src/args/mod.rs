//! Command-line options that several commands share.

pub(crate) mod address;
pub(crate) mod areas;
pub(crate) mod changes;
mod connection;
pub(crate) mod input;
pub(crate) mod maintenance;
mod referrers;
#[cfg(test)]
mod released;
pub(crate) mod secrets;
pub(crate) mod settings;
pub(crate) mod sources;
pub(crate) mod tables;
pub(crate) mod time;

use std::{path::PathBuf, time::Duration};

use bytesize::ByteSize;
use clap::{Args, ValueEnum};
use geoclaim::{Connection, ConsumeSettings, Fault, Spool};
use geoclaim_common::limits;

pub(crate) use connection::{ConnectionArgs, KAFKA_PROPERTIES};
pub(crate) use secrets::{LISTEN_TOKEN, SINK_HEADERS};

/// Calls the methods of a builder only for options that the user has given.
pub trait Given: Sized {
    /// Calls `set` if the option has a value.
    fn given<T>(self, value: Option<T>, set: impl FnOnce(Self, T) -> Self) -> Self {
        match value {
            Some(value) => set(self, value),
            None => self,
        }
    }

    /// Calls `set` if the flag is set.
    fn when(self, is_set: bool, set: impl FnOnce(Self) -> Self) -> Self {
        if is_set { set(self) } else { self }
    }
}

impl<T> Given for T {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ReportFormat {
    /// Answers go to standard output, and summaries of work to standard error
    Text,
    /// One JSON object per line on standard output, also after a failure. A copy gets one object
    /// per layer
    Json,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct ReportArgs {
    /// Format of the final report
    #[arg(
        long,
        value_enum,
        default_value = "text",
        value_name = "FORMAT",
        help_heading = "Logging"
    )]
    report: ReportFormat,
}

impl ReportArgs {
    pub(crate) fn is_json(&self) -> bool {
        self.report == ReportFormat::Json
    }

    /// Declares that the text of the report is the answer of the command, and so belongs on
    /// standard output.
    pub(crate) fn answer_on_stdout(&self) {
        if !self.is_json() {
            crate::output::answer::begin();
        }
    }

    /// Like [`Self::answer_on_stdout`], for a check that a scheduler runs. With `--quiet`, only a
    /// failure prints the report.
    pub(crate) fn verdict_on_stdout(&self) {
        self.answer_on_stdout();
        crate::output::answer::as_verdict();
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct DeadLetterArgs {
    /// Topic for records that cannot be applied [default: TOPIC.dead-letters]
    #[arg(long, env = "GEOCLAIM_DEAD_LETTER_TOPIC", value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
}

impl DeadLetterArgs {
    /// Returns the topic that the user named.
    pub(crate) fn given(&self) -> Option<&str> {
        self.dead_letter_topic.as_deref()
    }

    /// Sets the topic that the user named.
    pub(crate) fn apply(&self, connection: Connection) -> Connection {
        connection.given(self.given(), Connection::dead_letter_topic)
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct LedgerArgs {
    /// How long the ledger of a consumer keeps an event, such as 30d. Use the same value in all
    /// commands [default: 32 days in a swept topic with a state; otherwise forever]
    #[arg(long, value_name = "TIME", value_parser = time::duration_in_days, env = "GEOCLAIM_LEDGER_RETENTION")]
    ledger_retention: Option<Duration>,
}

impl LedgerArgs {
    pub(crate) fn retention(&self) -> Option<Duration> {
        self.ledger_retention
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct InlineLimitArgs {
    /// Maximum size of a record that contains its body. If the record would be larger, the body
    /// goes to the store
    #[arg(long, value_name = "BYTES", env = "GEOCLAIM_INLINE_LIMIT_BYTES", default_value_t = ByteSize(limits::INLINE_RECORD_BYTES as u64))]
    inline_limit: ByteSize,
}

impl InlineLimitArgs {
    pub(crate) fn bytes(&self) -> usize {
        usize::try_from(self.inline_limit.as_u64()).unwrap_or(usize::MAX)
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct SpoolArgs {
    /// Directory for temporary files, which hold large bodies and data being sorted [default:
    /// TMPDIR, or /var/tmp, or /tmp]
    #[arg(long, value_name = "DIR", env = "GEOCLAIM_SPOOL")]
    spool: Option<PathBuf>,
}

impl SpoolArgs {
    /// Returns the spool. Checks that a named directory can be written.
    pub(crate) fn spool(&self) -> Result<Spool, Fault> {
        let Some(directory) = self.spool.clone() else {
            return Ok(Spool::default());
        };
        let spool = Spool {
            directory,
            ..Spool::default()
        };
        spool.check()?;
        Ok(spool)
    }
}

#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct BodyArgs {
    /// Maximum size of a body to download
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(limits::BODY_BYTES))]
    max_body: ByteSize,
    #[command(flatten)]
    spool: SpoolArgs,
}

impl BodyArgs {
    /// Returns the default settings with these options.
    pub(crate) fn settings(&self) -> Result<ConsumeSettings, Fault> {
        Ok(ConsumeSettings {
            body_bytes: self.max_body.as_u64(),
            spool: self.spool.spool()?,
            ..ConsumeSettings::default()
        })
    }
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Store")]
pub(crate) struct StoreArgs {
    /// Store of large bodies: file:///DIR, s3://BUCKET/PREFIX, gs://… or az://…. Credentials come
    /// from the environment
    #[arg(
        long,
        env = "GEOCLAIM_STORE",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub(crate) store: String,
}
