//! Options for reading a topic again, and for comparing the result with another sink.

use std::path::PathBuf;

use clap::Args;
use geoclaim::{
    ConsumeStatus, ReplayFrom, Timestamp,
    sink::{DEFAULT_LAYER, SinkUrl},
};
use geoclaim_consumer::compare::{self, Comparison};

use crate::{args::time, failure::Failure, output};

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
    /// Deprecated: use `geoclaim verify`. Compare the sink after the replay with another one: gpkg:FILE
    /// or postgres://…
    #[arg(long, value_name = "SINK", requires = "replay")]
    compare: Option<SinkUrl>,
    /// Name of the consumer whose features are compared in the other sink [default: the name that
    /// this consumer has without --consumer]
    #[arg(long, value_name = "NAME", requires = "compare")]
    compare_consumer: Option<String>,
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
                Failure::misuse(format!(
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

    /// Checks that both sinks can be compared.
    pub(super) fn check(&self, sink: &SinkUrl) -> Result<(), Failure> {
        let Some(other) = &self.compare else {
            return Ok(());
        };
        if !(sink.keeps_state() && other.keeps_state()) {
            return Err(Failure::misuse(
                "cannot compare: --compare needs two sinks that store features; hint: use gpkg:FILE or postgres://…",
            ));
        }
        if sink == other && self.compare_consumer.is_none() {
            return Err(Failure::misuse(
                "cannot compare the sink with itself; hint: name another sink with --compare",
            ));
        }

        output::warning(
            "--compare is deprecated; `geoclaim verify` compares a copy with its topic, and needs no replay",
        );
        Ok(())
    }

    /// Compares the features of the sink with those in the same layer of the other one.
    #[allow(deprecated)]
    pub(super) async fn compared(
        &self,
        sink: &SinkUrl,
        layer: Option<&str>,
        job: &ConsumeStatus,
    ) -> Result<Option<Comparison>, Failure> {
        let Some(other) = &self.compare else {
            return Ok(None);
        };

        let layer = layer.unwrap_or(DEFAULT_LAYER);
        let new = sink.features_in(layer, job.name()).await?;
        let consumer = self
            .compare_consumer
            .as_deref()
            .unwrap_or(job.default_name());
        let old = other.features_in(layer, consumer).await?;
        Ok(Some(compare::compare(new.as_ref(), old.as_ref()).await?))
    }
}

/// Prints the result of a comparison.
pub(super) fn print(comparison: &Comparison) {
    let Comparison {
        same,
        different,
        only_new,
        only_old,
        examples,
    } = comparison;
    output::line(&format!(
        "compared the features: {same} equal, {different} different, {only_new} only in the new sink, {only_old} only in the old sink"
    ));
    for example in examples {
        output::line(&format!("  {}", output::printable(example)));
    }
}
