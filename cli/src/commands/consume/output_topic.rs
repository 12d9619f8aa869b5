//! Options for a sink that is another Kafka topic.

use clap::{Args, builder::NonEmptyStringValueParser};
use geoclaim::sink::Emit;

#[derive(Debug, Args)]
#[command(next_help_heading = "Another topic (with --sink kafka:TOPIC)")]
pub(crate) struct TopicArgs {
    /// Format of the records [default: envelope]
    #[arg(long, value_name = "WHAT")]
    emit: Option<Emit>,
    /// Kafka transactional id. Each consumer of the group needs its own. Except in a router, it
    /// must stay the same after a restart [default: geoclaim.GROUP.TOPIC; for a router,
    /// geoclaim.GROUP.ID, where ID is its group.instance.id, or else new at each start]
    #[arg(long, value_name = "ID", env = "GEOCLAIM_TRANSACTIONAL_ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// Create the topic if it does not exist, with as many partitions as the input. A router always
    /// creates its topics
    #[arg(long)]
    create_topic: bool,
}

impl TopicArgs {
    #[cfg(feature = "kafka")]
    pub(super) fn options(&self) -> geoclaim::sink::OutputOptions {
        let mut options = geoclaim::sink::OutputOptions::default();
        options.emit = self.emit.unwrap_or_default();
        options.transactional_id.clone_from(&self.transactional_id);
        options.create_topic = self.create_topic;
        options
    }

    pub(super) fn is_given(&self) -> bool {
        let Self {
            emit,
            transactional_id,
            create_topic,
        } = self;
        emit.is_some() || transactional_id.is_some() || *create_topic
    }
}
