//! Options that name everything that refers to bodies of a store: topics and archives.

use std::path::PathBuf;

use clap::Args;
use geoclaim::store::Lifecycle;

use super::{DeadLetterArgs, time};

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "References to bodies")]
pub(crate) struct ReferrerArgs {
    #[command(flatten)]
    pub(crate) dead_letters: DeadLetterArgs,
    /// Another topic with envelopes of this store. A sweep reads each topic that the store lists, but
    /// trims only named ones. Its dead letters in TOPIC.dead-letters are read, too.
    /// It can have {table}
    #[arg(long, value_name = "TOPIC")]
    also_topic: Vec<String>,
    /// File with envelopes that may be sent again, one JSON object per line, as written by inspect
    /// --json
    #[arg(long, value_name = "FILE")]
    archive: Vec<PathBuf>,
    /// Age at which the bucket's lifecycle rule deletes bodies, such as 90d, or never. Needed if
    /// the store does not report it (S3 does)
    #[arg(long, value_name = "TIME", value_parser = lifecycle)]
    body_lifecycle: Option<Lifecycle>,
}

fn lifecycle(text: &str) -> Result<Lifecycle, String> {
    match text {
        "never" => Ok(Lifecycle::Never),
        _ => time::duration_in_days(text)
            .map(Lifecycle::After)
            .map_err(|_| "expected a duration such as 90d, or never".to_owned()),
    }
}

#[cfg(feature = "kafka")]
impl ReferrerArgs {
    pub(crate) fn referrers(&self) -> geoclaim::Referrers {
        let mut referrers = geoclaim::Referrers::default();
        referrers.also_topics.clone_from(&self.also_topic);
        referrers.archives.clone_from(&self.archive);
        referrers.lifecycle.clone_from(&self.body_lifecycle);
        referrers
    }
}
