//! Options for a push of changes, and for what a push expects of its dataset.

use std::{
    io::{IsTerminal as _, Read as _},
    path::PathBuf,
    sync::mpsc,
    time::Duration,
};

use clap::Args;
use geoclaim::PushJob;

use super::{Given as _, input::InputArgs};
use crate::failure::Failure;

#[derive(Debug, Args)]
#[command(next_help_heading = "Changes")]
pub(crate) struct ChangeArgs {
    /// Treat the input as upserts: add or replace its rows, and keep all others. The input can be
    /// empty. If the dataset has several tables, name the one to update with --tables
    #[arg(long)]
    changes: bool,
    /// With --changes, delete the features whose ids are in this file: CSV or Parquet with the id
    /// columns, or text with one id per line. Can be repeated. Standard input is then read only if
    /// you give - as a file
    #[arg(long, value_name = "IDS", requires = "changes")]
    pub(crate) deleted: Vec<PathBuf>,
    /// Refuse the push unless the latest release has this number. Give 0 if there must be no
    /// release yet
    #[arg(long, value_name = "N")]
    parent: Option<u64>,
    /// Refuse the push unless the new release has this number of features, in all tables together
    #[arg(long, value_name = "N")]
    expect_features: Option<u64>,
}

/// Returns whether standard input has data soon. A scheduler can leave it open for ever.
fn has_standard_input() -> bool {
    if std::io::stdin().is_terminal() {
        return false;
    }
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(std::io::stdin().read_exact(&mut [0]).is_ok()));
    receiver.recv_timeout(Duration::from_secs(2)) == Ok(true)
}

impl ChangeArgs {
    /// Returns whether the command has only deletions.
    pub(crate) fn lacks_upserts(&self, input: &InputArgs) -> bool {
        input.files.is_empty() && !self.deleted.is_empty()
    }

    pub(crate) fn applied_to(
        &self,
        mut job: PushJob,
        input: &InputArgs,
    ) -> Result<PushJob, Failure> {
        if !self.deleted.is_empty() {
            let stdin_readers = input
                .files
                .iter()
                .chain(&self.deleted)
                .filter(|file| file.as_os_str() == "-")
                .count();
            if stdin_readers == 0 && input.files.is_empty() && has_standard_input() {
                return Err(Failure::misuse(message!(
                    "cannot push only the deletions: standard input has data; hint: name - to take it as the upserts, or close it"
                )));
            }
            if stdin_readers > 1 {
                return Err(Failure::misuse(message!(
                    "cannot read standard input twice; hint: name a file for the upserts or for --deleted"
                )));
            }
            job = job.deleted(input.id_lists(&self.deleted)?);
        }

        Ok(job
            .when(self.changes, PushJob::changes)
            .given(self.parent, PushJob::parent)
            .given(self.expect_features, PushJob::expect_features))
    }
}
