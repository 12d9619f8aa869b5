//! Options for a sink that is another Kafka topic.

use std::num::NonZeroU16;

use clap::{Args, builder::NonEmptyStringValueParser};
use geoclaim::sink::Emit;

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Another topic (with --sink kafka:TOPIC)")]
pub(crate) struct TopicArgs {
    /// Format of the records [default: envelope]
    #[arg(long, value_name = "WHAT")]
    emit: Option<Emit>,
    /// Kafka transactional id. Each consumer of the group needs its own. Except in a router, it
    /// must stay the same after a restart [default: geoclaim.GROUP.TOPIC; for a router,
    /// geoclaim.GROUP.SOURCE.N, where N is one of its partitions]
    #[arg(long, value_name = "ID", env = "GEOCLAIM_TRANSACTIONAL_ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// Create the topic if it does not exist, with as many partitions as the input. A router always
    /// creates its topics
    #[arg(long)]
    create_topic: bool,
    /// Number of partitions of each topic that a router creates. Existing topics keep theirs
    /// [default: as many as the input, or 1 with more than 10 areas]
    #[arg(long, value_name = "N")]
    regional_partitions: Option<NonZeroU16>,
}

#[cfg(feature = "kafka")]
impl TopicArgs {
    pub(super) fn options(&self) -> geoclaim::sink::OutputOptions {
        let mut options = geoclaim::sink::OutputOptions::default();
        options.emit = self.emit.unwrap_or_default();
        options.transactional_id.clone_from(&self.transactional_id);
        options.create_topic = self.create_topic;
        options.regional_partitions = self.regional_partitions;
        options
    }
}
