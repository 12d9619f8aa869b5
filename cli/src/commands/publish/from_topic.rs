//! `geoclaim publish --from TOPIC`.

use clap::{Args, builder::NonEmptyStringValueParser};
use geoclaim::{Connection, PublishJob};

use super::report::print_problems_of_topic;
use crate::{
    args::{Given as _, input::InputArgs},
    failure::Failure,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Input from a Kafka topic")]
pub(super) struct FromTopicArgs {
    /// Topic with features to publish, instead of files: GeoJSON, CloudEvents, Debezium change
    /// events, WIS2 notifications, or claim checks of other libraries. Each record is published
    /// exactly once
    #[arg(long, value_name = "TOPIC", conflicts_with_all = ["files", "delete", "delete_missing", "run", "sql"])]
    from: Option<String>,
    /// Consumer group that reads the topic of --from [default: geoclaim-publish.TARGET, where
    /// TARGET is the value of --topic]
    #[arg(long, value_name = "GROUP", env = "GEOCLAIM_FROM_GROUP")]
    from_group: Option<String>,
    /// Kafka transactional id of the publisher. Each publisher of a group needs its own, and must
    /// keep it after a restart [default: GROUP:SOURCE, where SOURCE is the value of --from]
    #[arg(
        long,
        value_name = "ID",
        env = "GEOCLAIM_FROM_TRANSACTIONAL_ID",
        value_parser = NonEmptyStringValueParser::new()
    )]
    from_transactional_id: Option<String>,
    /// Stop at the end of the topic. By default, the publisher waits for more records
    #[arg(short = 'e', long, visible_alias = "exit-at-end")]
    until_end: bool,
    /// Folder from which the features that records link to may be downloaded, such as s3://BUCKET/
    /// or https://HOST/items/. Can be repeated
    #[arg(long = "allow-url", value_name = "URL")]
    allowed_urls: Vec<String>,
    /// Prefix for the id of each feature, so that several tables can share a topic. {table} stands
    /// for the table of a Debezium change event
    #[arg(long, value_name = "TEXT", requires = "from")]
    id_prefix: Option<String>,
}

impl FromTopicArgs {
    /// Returns the name of the input topic.
    pub(super) fn topic(&self) -> Option<&str> {
        let name = self.from.as_deref()?;
        Some(name.strip_prefix("kafka:").unwrap_or(name))
    }

    /// Returns the job that publishes the features of the topic `name`.
    #[cfg(feature = "kafka")]
    pub(super) fn job(
        &self,
        name: &str,
        input: &InputArgs,
        connection: &Connection,
    ) -> Result<PublishJob, Failure> {
        use geoclaim::SourceTopic;

        let source = SourceTopic::new(name)
            .given(self.from_group.as_ref(), SourceTopic::group)
            .given(
                self.from_transactional_id.as_ref(),
                SourceTopic::transactional_id,
            )
            .given(self.id_prefix.as_ref(), SourceTopic::id_prefix)
            .geometry_columns(&input.geometry_columns)
            .when(input.ignore_crs, SourceTopic::ignoring_crs)
            .when(self.until_end, SourceTopic::until_end)
            .allowed_urls(&self.allowed_urls);
        Ok(connection
            .publish_topic(source)
            .on_problem(print_problems_of_topic()))
    }

    #[cfg(not(feature = "kafka"))]
    pub(super) fn job(
        &self,
        _: &str,
        _: &InputArgs,
        _: &Connection,
    ) -> Result<PublishJob, Failure> {
        Err(Failure::without_feature("use --from", "kafka"))
    }
}
