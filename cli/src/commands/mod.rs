//! Commands. Each one builds components from its options, calls the library, and prints a report.

mod audit;
pub(crate) mod brief;
mod config;
mod consume;
mod demo;
mod diff;
mod erase;
mod examples;
mod export;
mod extent;
pub(crate) mod groups;
mod inspect;
mod janitor;
mod load_test;
mod log;
mod owners;
mod plan;
mod publish;
mod pull;
mod push;
mod redrive;
mod reference;
mod schema;
mod shell;
mod snapshot;
mod status;
mod sweep;
pub(crate) mod templates;
mod url;
mod watch;
mod writer;

use std::process::ExitCode;

use clap::Subcommand;

use crate::{
    args::{address, tables::for_datasets},
    failure::Failure,
    output::logging::LogArgs,
};

// The help lists a command only if `groups.rs` has it.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show on a map which features a consumer would download, from sample data or your own files
    #[command(after_help = examples::DEMO)]
    Demo(demo::DemoArgs),
    /// Make one or more tables the next release of a dataset, atomically
    #[command(after_help = examples::PUSH, mut_args(push::of_dataset), mut_args(address::described_for_push))]
    #[command(override_usage = "geoclaim push [OPTIONS] [FILE]... [URL]")]
    Push(push::PushArgs),
    /// Create or update a copy of a dataset in a GeoPackage or in PostGIS, within your areas
    #[command(after_help = examples::PULL, mut_args(for_datasets), mut_args(address::described))]
    #[command(override_usage = "geoclaim pull [OPTIONS] [URL] <COPY>")]
    Pull(pull::PullArgs),
    /// Show how far the groups of a stream are behind, or describe a store, a dataset or a copy
    #[command(after_help = examples::STATUS, mut_args(push::naming_dataset), mut_args(diff::naming_sources), mut_args(address::described))]
    #[command(override_usage = "geoclaim status [OPTIONS] [URL | COPY]")]
    Status(status::StatusArgs),
    /// Show what has changed between two releases, or what the next pull will change in a copy
    #[command(after_help = examples::DIFF, mut_args(push::naming_dataset), mut_args(diff::naming_sources), mut_args(address::described))]
    #[command(override_usage = "geoclaim diff [OPTIONS] [URL] [FROM | COPY] [TO]")]
    Diff(diff::DiffArgs),
    /// List the versions of one feature, with its old and new values
    #[command(after_help = examples::LOG, mut_args(push::naming_dataset), mut_args(diff::naming_sources), mut_args(address::described))]
    #[command(override_usage = "geoclaim log [OPTIONS] [URL] <ID>")]
    Log(log::FeatureLogArgs),
    /// Make a new release with the features and the schema of an earlier one
    #[command(after_help = examples::ROLLBACK, mut_args(push::of_dataset), mut_args(address::described))]
    #[command(override_usage = "geoclaim rollback [OPTIONS] [URL] <N|DATE>")]
    Rollback(push::RollbackArgs),
    /// Publish features: store large bodies, and send an envelope for each feature
    #[command(after_help = examples::PUBLISH)]
    Publish(publish::PublishArgs),
    /// Apply the events of your areas of interest to a GeoPackage, a database or another sink
    #[command(after_help = examples::CONSUME)]
    Consume(consume::ConsumeArgs),
    /// Check that a copy is complete and current, or that a dataset's files are intact, and with
    /// --repair, repair them
    #[command(after_help = examples::VERIFY, mut_args(consume::verify::without_effect), mut_args(diff::naming_sources), mut_args(address::described))]
    #[command(override_usage = "geoclaim verify [OPTIONS] [URL] [COPY]")]
    Verify(consume::verify::VerifyArgs),
    /// Write the features of a dataset or a stream to a GeoPackage, GeoParquet or GeoJSON file
    #[command(after_help = examples::EXPORT, mut_args(push::naming_dataset), mut_args(diff::naming_sources), mut_args(address::described))]
    #[command(override_usage = "geoclaim export [OPTIONS] [URL] <FILE>")]
    Export(export::ExportArgs),
    /// Show the envelopes of a topic on a live map, in a browser
    #[command(after_help = examples::WATCH)]
    Watch(watch::WatchArgs),
    /// Estimate before you publish: how much a consumer of each area would download
    #[command(after_help = examples::PLAN)]
    Plan(plan::PlanArgs),
    /// Print the envelopes of a topic, or say why a copy lacks a feature
    #[command(after_help = examples::INSPECT)]
    Inspect(inspect::InspectArgs),
    /// Print the bounding box, vertex count and size of each feature, one JSON line each
    #[command(after_help = examples::EXTENT)]
    Extent(extent::ExtentArgs),
    /// Print the columns of an input with their types, its id column, its geometry type and its CRS
    #[command(after_help = examples::SCHEMA)]
    Schema(schema::SchemaArgs),
    /// List the consumers and topics that have rows in a layer, and with --remove, remove one
    #[command(after_help = examples::OWNERS)]
    Owners(owners::OwnersArgs),
    /// Show the one writer of a topic, hand the topic to another, or confirm the deletions that a
    /// follower holds back
    #[command(after_help = examples::WRITER)]
    Writer(writer::WriterArgs),
    /// Save the state of a topic as a snapshot in the store. A topic that kept no state keeps one
    /// from then on
    #[command(after_help = examples::SNAPSHOT)]
    Snapshot(snapshot::SnapshotArgs),
    /// Find the releases, records, snapshots and bodies that nothing needs, and with --delete, delete them
    #[command(after_help = examples::SWEEP, mut_arg("topic", |topic| topic.visible_alias("dataset")), mut_arg("spool", |spool| {
        spool.help("Directory for temporary files, which need 57 bytes per body and 17 per reference [default: TMPDIR, or /var/tmp, or /tmp]")
    }))]
    #[command(
        override_usage = "geoclaim sweep [OPTIONS] [URL]",
        mut_args(address::described)
    )]
    Sweep(sweep::SweepArgs),
    /// Find all that is not the present state of a topic, and with --delete, delete it: earlier
    /// records, snapshots, bodies and dead letters
    #[command(after_help = examples::ERASE, mut_args(erase::with_least_times))]
    Erase(erase::EraseArgs),
    /// List dead letters, and with --send, send their records again
    #[command(after_help = examples::REDRIVE, mut_args(without_local))]
    Redrive(redrive::RedriveArgs),
    /// Check that the retention and size limits of topics, bucket and ledger are consistent, and
    /// that the oldest bodies exist
    #[command(after_help = examples::AUDIT, mut_args(without_local))]
    Audit(audit::AuditArgs),
    /// List files that interrupted writes left in a store, and with --delete, delete them
    #[command(after_help = examples::JANITOR)]
    Janitor(janitor::JanitorArgs),
    /// Publish synthetic features at a rate, and measure how fast and how correctly consumers apply
    /// them
    #[command(
        after_help = examples::LOAD_TEST,
        // A variable must not send synthetic events to a topic with real ones.
        mut_arg("topic", |topic| {
            topic
                .env(None::<&str>)
                .default_value("geoclaim-load")
                .help("Topic of the synthetic events")
        })
    )]
    Load(load_test::LoadTestArgs),
    /// Print a temporary URL with which anyone can download a body
    #[command(after_help = examples::URL)]
    Url(url::UrlArgs),
    /// Check the settings file geoclaim.toml
    #[command(after_help = examples::CONFIG)]
    Config(config::ConfigArgs),
    /// Print a completion script for a shell
    #[command(after_help = examples::COMPLETIONS)]
    Completions(shell::CompletionsArgs),
    /// Write man pages
    #[command(hide = true)]
    Manual(shell::ManualArgs),
    /// Print all options in Markdown
    #[command(hide = true)]
    Reference,
}

/// Changes the help of the options for topic and store in a command that needs Kafka and an object
/// store.
fn without_local(option: clap::Arg) -> clap::Arg {
    match option.get_id().as_str() {
        "local" => option.hide(true),
        "topic" => option.help("Topic of the envelopes"),
        "store" => option.help(
            "Store of large bodies: file:///DIR, s3://BUCKET/PREFIX, gs://… or az://…. Credentials come from the environment",
        ),
        _ => option,
    }
}

impl Command {
    /// Returns whether the command is mainly for datasets, so that its messages advise `--dataset`.
    pub(crate) fn is_of_datasets(&self) -> bool {
        matches!(
            self,
            Self::Push(_)
                | Self::Pull(_)
                | Self::Status(_)
                | Self::Diff(_)
                | Self::Log(_)
                | Self::Rollback(_)
        )
    }

    /// Returns whether a person reads the command's lines as its result, so that `--quiet` keeps them.
    pub(crate) fn is_for_people(&self) -> bool {
        matches!(
            self,
            Self::Demo(_) | Self::Inspect(_) | Self::Load(_) | Self::Watch(_)
        )
    }

    /// Runs the command and returns its exit status.
    pub(crate) async fn run(self, log: &LogArgs) -> Result<ExitCode, Failure> {
        match self {
            Self::Demo(args) => demo::run(args).await,
            Self::Push(args) => push::run(args).await,
            Self::Pull(args) => pull::run(args).await,
            Self::Status(args) => status::run(args).await,
            #[cfg(feature = "parquet")]
            Self::Diff(args) => diff::run(args).await,
            #[cfg(not(feature = "parquet"))]
            Self::Diff(_) => Err(Failure::without_feature("compare releases", "parquet")),
            #[cfg(feature = "parquet")]
            Self::Log(args) => log::run(args).await,
            #[cfg(not(feature = "parquet"))]
            Self::Log(_) => Err(Failure::without_feature("list versions", "parquet")),
            Self::Rollback(args) => push::roll_back(args).await,
            Self::Publish(args) => publish::run(args).await,
            Self::Consume(args) => consume::run(args).await,
            Self::Verify(args) => consume::verify::run(args).await,
            #[cfg(feature = "parquet")]
            Self::Export(args) => export::run(args).await,
            #[cfg(not(feature = "parquet"))]
            Self::Export(_) => Err(Failure::without_feature("export features", "parquet")),
            Self::Owners(args) => owners::run(args).await,
            Self::Writer(args) => writer::run(args).await,
            Self::Snapshot(args) => snapshot::run(args).await,
            Self::Extent(args) => extent::run(args).await,
            Self::Schema(args) => schema::run(args).await,
            Self::Plan(args) => plan::run(args, log.is_verbose()).await,
            Self::Watch(args) => watch::run(args).await,
            Self::Inspect(args) => inspect::run(args).await,
            #[cfg(feature = "kafka")]
            Self::Redrive(args) => redrive::run(args).await,
            Self::Sweep(args) => sweep::run(args).await,
            Self::Erase(args) => erase::run(args).await,
            #[cfg(feature = "kafka")]
            Self::Janitor(args) => janitor::run(args).await,
            #[cfg(feature = "kafka")]
            Self::Audit(args) => audit::run(args).await,
            #[cfg(not(feature = "kafka"))]
            Self::Redrive(_) | Self::Janitor(_) | Self::Audit(_) => {
                Err(Failure::without_feature("run this command", "kafka"))
            }
            #[cfg(feature = "load-test")]
            Self::Load(args) => load_test::run(args).await,
            #[cfg(not(feature = "load-test"))]
            Self::Load(_) => Err(Failure::without_feature("run a load test", "load-test")),
            Self::Url(args) => url::run(args).await,
            Self::Config(args) => config::run(&args),
            Self::Completions(args) => shell::completions(&args),
            Self::Manual(args) => shell::manual(&args),
            Self::Reference => reference::run(),
        }
    }
}
