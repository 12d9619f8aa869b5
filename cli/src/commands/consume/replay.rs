//! Options for reading a topic again.

use std::path::PathBuf;

use clap::Args;
use geoclaim::{ReplayFrom, Timestamp};

use crate::{args::time, failure::Failure};

#[derive(Debug, Args)]
#[command(next_help_heading = "Replay")]
#[group(skip)]
pub(crate) struct ReplayArgs {
    /// Read the topic again from its start. The group keeps its offsets, and events that were
    /// applied before are skipped
    #[arg(long, group = "replay")]
    from_start: bool,
    /// Like --from-start, but start at this time: RFC 3339, or an age such as 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = time::parse_time, group = "replay")]
    from: Option<Timestamp>,
    /// Like --from-start, but start at the offsets in a file. A line is topic,partition,offset, as
    /// exported by kafka-consumer-groups
    #[arg(long, value_name = "FILE", group = "replay")]
    from_offsets: Option<PathBuf>,
    /// Replay only the features in the areas with these ids, such as areas that you have added
    #[arg(long, value_name = "ID", value_delimiter = ',', num_args = 1.., requires = "replay")]
    pub(super) areas_only: Vec<String>,
}

impl ReplayArgs {
    /// Returns whether the topic is read again.
    pub(super) fn is_given(&self) -> bool {
        self.from_start || self.from.is_some() || self.from_offsets.is_some()
    }

    /// Returns where the replay starts; `None` without a replay.
    pub(super) fn from(&self, topic: &str) -> Result<Option<ReplayFrom>, Failure> {
        if let Some(file) = &self.from_offsets {
            let text = std::fs::read_to_string(file).map_err(|error| {
                Failure::misuse(message!(
                    "cannot read --from-offsets {}: {error}",
                    file.display()
                ))
            })?;
            return Ok(Some(ReplayFrom::read_offsets(
                text.trim_start_matches('\u{feff}'),
                topic,
            )?));
        }
        if let Some(time) = self.from {
            return Ok(Some(ReplayFrom::Time(time)));
        }
        Ok(self.from_start.then_some(ReplayFrom::Start))
    }
}
