//! Options of `geoclaim load`.

use std::{fs::OpenOptions, path::PathBuf, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{EventOrder, sink::SinkUrl};
use geoclaim_common::Message;
#[cfg(feature = "load-test")]
use geoclaim_load::synthetic::{EventMix, SizeMix};

use crate::{
    args::{ConnectionArgs, DeadLetterArgs, ReportArgs, time},
    failure::Failure,
};

#[derive(Debug, Args)]
pub(crate) struct LoadTestArgs {
    /// Events per second, or "max" for as many as possible
    #[arg(long, value_name = "N|max", default_value = "100", value_parser = rate)]
    pub(super) rate: EventRate,
    /// Time in which events are due. All of them are sent, so a rate that the publisher cannot reach takes longer
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "30s")]
    pub(super) duration: Duration,
    /// Order in which the events are sent, as for publish
    #[arg(long, value_name = "ORDER", default_value = "input")]
    pub(super) order: EventOrder,
    /// Number of consumers to start. With 0, first start your own, and name each with --group.
    /// Without --sink, the test then follows their committed offsets, so they can be any handler
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(super) consumers: u16,
    /// Split the bounding box of --aoi into this many regions, each with its own consumer, group
    /// and copy. At the end, verify each copy, and print what its consumer has downloaded
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(1..=1_000),
        conflicts_with_all = ["consumers", "group"]
    )]
    pub(super) regions: Option<u16>,
    /// Start a router, and let each region read only its own topic, TOPIC.region-N. Needs Kafka
    #[arg(long, requires = "regions")]
    pub(super) router: bool,

    /// Areas of interest of the consumers: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or
    /// a file
    #[arg(
        long,
        value_name = "BBOX|FILE",
        allow_hyphen_values = true,
        default_value = "-10,35,30,70"
    )]
    pub(super) aoi: String,
    /// Sink of the consumers: gpkg:FILE or postgres://USER@HOST/DATABASE. The synthetic features
    /// stay in it [default: a temporary GeoPackage]
    #[arg(long)]
    pub(super) sink: Option<SinkUrl>,
    /// Consumer group, and name of the consumer in the ledger. With --consumers 0 and no --sink,
    /// repeat it for several groups, also behind a router [default: a new name]
    #[arg(long, value_name = "NAME")]
    pub(super) group: Vec<String>,
    /// At the end, compare the sink with what was sent, and name each lost, duplicated or wrong
    /// event. During the test, the table of features has an additional trigger
    #[arg(long)]
    pub(super) check: bool,
    /// Stop waiting if the sink has recorded no event for this time. With --consumers 0 and no
    /// --sink, the time in which the groups must catch up after the last event
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "90s")]
    pub(super) patience: Duration,
    /// Write a plot of rates and latencies, or of the lag of your groups, to this SVG file
    #[arg(long, value_name = "FILE")]
    pub(super) plot: Option<PathBuf>,
    /// Number of partitions, if the topic does not exist yet
    #[arg(long, value_name = "N", default_value_t = 6)]
    pub(super) partitions: usize,
    #[command(flatten)]
    pub(super) dead_letters: DeadLetterArgs,
    #[command(flatten)]
    pub(super) mix: MixArgs,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
    #[command(flatten)]
    pub(super) report: ReportArgs,
}

/// Events per second; `None` for as many as possible.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventRate(pub(super) Option<f64>);

fn rate(text: &str) -> Result<EventRate, Message> {
    if text == "max" {
        return Ok(EventRate(None));
    }
    match text.parse::<f64>() {
        Ok(rate) if rate >= 0.001 && rate.is_finite() => Ok(EventRate(Some(rate))),
        _ => Err("expected a number from 0.001 on, or max".into()),
    }
}

/// Mix of synthetic events. Shares are in percent.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Synthetic events")]
pub(super) struct MixArgs {
    /// Number of different features, up to 10000000
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    features: u32,
    /// Median size of the GeoJSON
    #[arg(long, value_name = "BYTES", default_value = "3.8 KiB")]
    median_size: ByteSize,
    /// Percentage of bodies above 256 KiB, which have most of the bytes
    #[arg(long, value_name = "PERCENT", default_value = "1.3")]
    large: f64,
    /// Maximum size of a body
    #[arg(long, value_name = "BYTES", default_value = "28.6 MiB")]
    max_size: ByteSize,
    /// Percentage of positions inside the areas
    #[arg(long, value_name = "PERCENT", default_value = "50")]
    inside: f64,
    /// Percentage of events that repeat the feature's last GeoJSON
    #[arg(long, value_name = "PERCENT", default_value = "5")]
    repeats: f64,
    /// Percentage of records that are sent twice
    #[arg(long, value_name = "PERCENT", default_value = "1")]
    duplicates: f64,
    /// Percentage of events that move the feature to another place
    #[arg(long, value_name = "PERCENT", default_value = "5")]
    moves: f64,
    /// Percentage of events that delete the feature
    #[arg(long, value_name = "PERCENT", default_value = "2")]
    deletions: f64,
    /// Percentage of features across the antimeridian
    #[arg(long, value_name = "PERCENT", default_value = "1")]
    wrapped: f64,
    /// Percentage of defective features: rings that intersect themselves, and GeoJSON that cannot
    /// be read
    #[arg(long, value_name = "PERCENT", default_value = "1")]
    dirty: f64,
    /// Further properties of each feature, as a JSON object such as '{"risk": 3}'
    #[arg(long, value_name = "JSON")]
    pub(super) properties: Option<String>,
    /// Seed of the random numbers. The same seed gives the same events
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
}

#[cfg(feature = "load-test")]
impl MixArgs {
    pub(super) fn mix(&self) -> EventMix {
        EventMix {
            features: self.features,
            sizes: SizeMix {
                median_bytes: self.median_size.as_u64(),
                large_share: self.large / 100.0,
                largest_bytes: self.max_size.as_u64(),
            },
            inside: self.inside / 100.0,
            repeats: self.repeats / 100.0,
            duplicates: self.duplicates / 100.0,
            moves: self.moves / 100.0,
            deletions: self.deletions / 100.0,
            wrapped: self.wrapped / 100.0,
            dirty: self.dirty / 100.0,
            seed: self.seed,
        }
    }
}

impl LoadTestArgs {
    /// Returns whether the test follows the offsets of the user's groups, instead of a ledger.
    pub(super) fn follows_offsets(&self) -> bool {
        self.consumers == 0 && self.sink.is_none()
    }

    /// Writes the image of --plot, if that is given.
    pub(super) fn write_plot(&self, draw: impl FnOnce() -> String) -> Result<(), Failure> {
        let Some(file) = &self.plot else {
            return Ok(());
        };
        std::fs::write(file, draw())
            .map_err(|error| Failure::wrong(message!("cannot write {}: {error}", file.display())))
    }

    /// Checks that the options fit together.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let has_ledger = self.sink.as_ref().is_none_or(SinkUrl::keeps_state);
        if !has_ledger {
            return Err(Failure::misuse(message!(
                "cannot measure latencies with this sink: it has no ledger; hint: use --sink gpkg:FILE or postgres://…, or start your consumer, and give --consumers 0 and its --group without --sink"
            )));
        }
        if self.consumers == 0 && self.group.is_empty() {
            return Err(Failure::misuse(message!(
                "cannot measure your consumers: their group is unknown; hint: give --group"
            )));
        }
        if self.follows_offsets() && self.check {
            return Err(Failure::misuse(message!(
                "cannot check your consumers: --check needs a GeoPackage or PostGIS sink; hint: give --sink, or compare your table with the result of export"
            )));
        }
        if !self.follows_offsets() && self.group.len() > 1 {
            return Err(Failure::misuse(message!(
                "cannot read the ledger of several groups; hint: give one --group, or --consumers 0 without --sink"
            )));
        }

        if let Some(file) = &self.plot {
            // Check before the test that the file can be written. Otherwise, the plot could be
            // lost. Appending keeps the existing content until the test ends.
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(file)
                .map_err(|error| {
                    Failure::misuse(message!("cannot write {}: {error}", file.display()))
                })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[cfg(feature = "load-test")]
    #[test]
    fn the_default_mix_is_that_of_the_library() {
        use clap::FromArgMatches as _;

        use super::*;

        /// Describes a mix with its sizes rounded, as the options have them.
        fn shown(mix: EventMix) -> String {
            let sizes = [mix.sizes.median_bytes, mix.sizes.largest_bytes]
                .map(|bytes| ByteSize(bytes).to_string());
            let shares = EventMix {
                sizes: SizeMix {
                    median_bytes: 0,
                    largest_bytes: 0,
                    ..mix.sizes
                },
                ..mix
            };
            format!("{sizes:?} {shares:.6?}")
        }

        let given = MixArgs::augment_args(clap::Command::new("load")).get_matches_from(["load"]);
        let mix = MixArgs::from_arg_matches(&given).unwrap().mix();
        assert_eq!(shown(mix), shown(EventMix::default()));
    }
}
