//! Options of `geoclaim consume`.

use std::{convert::Infallible, path::PathBuf, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{
    BodyCache, ConsumeOrder, ConsumeSettings, Fault, RetrySettings,
    sink::{OnLeft, SinkUrl},
};
use geoclaim_common::limits;

use super::{copies::ObjectArgs, http::HttpArgs, output_topic::TopicArgs, replay::ReplayArgs};
use crate::{
    args::{
        ConnectionArgs, DeadLetterArgs, LedgerArgs, ReportArgs, SpoolArgs, areas::AreaArgs, time,
    },
    failure::Failure,
    monitoring::MonitoringArgs,
};

// --aoi is optional for the parser, because `consume` has a better error with a hint.
#[derive(Debug, Args)]
#[command(mut_arg("aoi", |aoi| aoi.required(false)))]
pub(crate) struct ConsumeArgs {
    #[command(flatten)]
    pub(super) areas: AreaArgs,
    #[command(flatten)]
    pub(super) filters: crate::args::areas::FilterArgs,
    /// With {table} in --topic, take only these tables [default: all that the store lists, also
    /// later ones]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = name_in_topic)]
    pub(super) tables: Option<Vec<String>>,
    /// Consumer group. Its consumers divide the events among them, so each sink needs its own. With
    /// {table} in --topic, each table has the group GROUP.TABLE, unless {table} stands here too
    /// [default: with --local or for a router, a name made from the sink; for a GeoPackage and
    /// PostGIS, geoclaim; otherwise none]
    #[arg(long, env = "GEOCLAIM_GROUP")]
    pub(super) group: Option<String>,
    /// Name of the consumer in the ledger [default: the value of --group if given; otherwise
    /// geoclaim, or with --local a name made from the topic]
    #[arg(long, value_name = "NAME")]
    pub(super) consumer: Option<String>,
    /// Destination of the features: gpkg:FILE, postgres://USER@HOST/DATABASE (password in
    /// PGPASSWORD), kafka:TOPIC, kafka:PREFIX{area} (a router, with a topic for each area),
    /// file:///DIR, s3://BUCKET/PREFIX, gs://… or az://… (one clipped
    /// copy per body and area), http://HOST/PATH or https://… (a POST for each change),
    /// or stdout: for lines of GeoJSON on standard output
    #[arg(
        long,
        alias = "output",
        env = "GEOCLAIM_SINK",
        hide_env_values = true,
        default_value = "gpkg:geoclaim.gpkg"
    )]
    pub(super) sink: SinkUrl,
    /// Layer of a GeoPackage, or TABLE or SCHEMA.TABLE of PostGIS. Each layer has its own ids and
    /// columns [default: features; with {table} in --topic, {table}]
    #[arg(long, value_name = "NAME", env = "GEOCLAIM_LAYER")]
    pub(super) layer: Option<String>,
    #[command(flatten)]
    pub(super) dead_letters: DeadLetterArgs,
    /// Stop at the end of the topic. By default, the consumer waits for more events
    #[arg(short = 'e', long, visible_alias = "exit-at-end")]
    pub(super) until_end: bool,
    /// Give a new group the features of the snapshot, and then the later changes, instead of each
    /// change in the log. A group that has run before continues. For stdout:, http://…, a GeoPackage and
    /// PostGIS
    #[arg(long)]
    pub(super) from_state: bool,
    /// With --sink stdout: or http://…, start from the state each time, and leave no offsets or checkpoints.
    /// For a reader that keeps its table in memory
    #[arg(long)]
    pub(super) without_group: bool,
    /// With --until-end, exit with 1 if changes remain in the write-ahead log of the GeoPackage, as
    /// happens while another program reads it. The .gpkg file alone then lacks them
    #[arg(long)]
    pub(super) require_whole_file: bool,
    /// Clip each feature to the areas. If a large feature is stored compressed, only the part in
    /// the areas is downloaded
    #[arg(long, env = "GEOCLAIM_CLIP")]
    pub(super) clip: bool,
    /// CRS of the features for stdout:, http://… and --emit feature. With source, a feature that is not
    /// clipped keeps its coordinates, and names their CRS in the field crs
    #[arg(long, value_name = "CRS", value_parser = ["EPSG:4326", "source"], default_value = "EPSG:4326")]
    pub(super) to_crs: String,
    /// Accept that a plain topic has deleted records before the sink got them. By default, the sink is
    /// then incomplete
    #[arg(long)]
    pub(super) accept_expired: bool,
    /// What to do with a feature that leaves all areas
    #[arg(long, value_name = "HOW", default_value = "remove")]
    pub(super) on_left: OnLeft,
    #[command(flatten)]
    pub(super) ledger: LedgerArgs,
    /// Maximum size of all records and bodies in memory. The process needs up to 64 MiB more
    #[arg(long, value_name = "BYTES", env = "GEOCLAIM_MEMORY_BUDGET", default_value_t = ByteSize(limits::CONSUME_IN_FLIGHT_BYTES))]
    pub(super) memory_budget: ByteSize,
    /// Maximum size of a body to download. An event with a larger one becomes a dead letter
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(limits::BODY_BYTES))]
    pub(super) max_body: ByteSize,
    /// With --clip, download a body in part only if its stored size is at least this. A partial
    /// download takes one more round trip
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(ConsumeSettings::default().partial_fetch_bytes))]
    pub(super) partial_from: ByteSize,
    #[command(flatten)]
    pub(super) spool: SpoolArgs,
    #[command(flatten)]
    pub(super) cache: CacheArgs,
    /// Number of bodies of one partition that are downloaded at the same time
    #[arg(long, value_name = "N", default_value_t = ConsumeSettings::default().concurrency)]
    pub(super) concurrency: usize,
    /// Order in which the events of a partition are applied. With feature, an event does not wait for the
    /// download of another feature
    #[arg(long, value_name = "ORDER", default_value = "partition")]
    pub(super) order: ConsumeOrder,
    /// How long to wait for a missing body, counted from the envelope's timestamp. After that, the
    /// record becomes a dead letter
    #[arg(long, value_name = "TIME", value_parser = time::duration_in_seconds, default_value = "1m")]
    pub(super) fresh_window: Duration,
    /// Time between two progress lines; 0 prints none. -v logs each event
    #[arg(long, value_name = "TIME", value_parser = time::duration_in_seconds, default_value = "1m")]
    pub(super) status: Duration,
    #[command(flatten)]
    pub(super) monitoring: MonitoringArgs,
    #[command(flatten)]
    pub(super) replay: ReplayArgs,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
    #[command(flatten)]
    pub(super) report: ReportArgs,
    #[command(flatten)]
    pub(super) objects: ObjectArgs,
    #[command(flatten)]
    pub(super) output: TopicArgs,
    #[command(flatten)]
    pub(super) http: HttpArgs,
}

/// Takes the alias of `NAME=ALIAS`, so that a publisher and a consumer can share their list of tables.
fn name_in_topic(table: &str) -> Result<String, Infallible> {
    Ok(table.rsplit('=').next().unwrap_or(table).to_owned())
}

#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct CacheArgs {
    /// Keep downloaded bodies in this directory, for later runs, for other consumers on this
    /// machine, and as the bases of patches
    #[arg(long, value_name = "DIR", env = "GEOCLAIM_BODY_CACHE")]
    cache: Option<PathBuf>,
    /// Maximum size of the cache. If it is full, the least recently used bodies are deleted
    #[arg(long, value_name = "BYTES", requires = "cache", default_value_t = ByteSize::gib(4))]
    cache_size: ByteSize,
}

impl CacheArgs {
    /// Opens the cache, if there is one.
    pub(crate) fn open(&self) -> Result<Option<BodyCache>, Fault> {
        self.cache
            .as_ref()
            .map(|directory| BodyCache::open(directory, self.cache_size.as_u64()))
            .transpose()
    }
}

impl ConsumeArgs {
    /// Checks that each given option applies to the sink.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.sink.check()?;
        if self.objects != ObjectArgs::default() && !matches!(self.sink, SinkUrl::Objects(_)) {
            return Err(Failure::misuse(message!(
                "cannot use these options: --existing, --generation, --simplify and --lease need clipped copies; hint: give --sink file://… or s3://…"
            )));
        }
        if self.output != TopicArgs::default() && !matches!(self.sink, SinkUrl::Topic(_)) {
            return Err(Failure::misuse(message!(
                "cannot use these options: --emit, --transactional-id, --regional-partitions and --create-topic need a topic; hint: give --sink kafka:TOPIC"
            )));
        }
        if self.http != HttpArgs::default() && !matches!(self.sink, SinkUrl::Http(_)) {
            return Err(Failure::misuse(message!(
                "cannot use these options: --concurrent-calls, --sink-timeout, --sink-header and --sink-header-file need a service; hint: give --sink http://HOST/PATH"
            )));
        }
        Ok(())
    }

    pub(super) fn settings(&self) -> Result<ConsumeSettings, Fault> {
        Ok(ConsumeSettings {
            budget_bytes: self.memory_budget.as_u64(),
            body_bytes: self.max_body.as_u64(),
            partial_fetch_bytes: self.partial_from.as_u64(),
            spool: self.spool.spool()?,
            concurrency: self.concurrency,
            ledger_retention: self.ledger.retention(),
            retry: RetrySettings {
                fresh_window: self.fresh_window,
                ..RetrySettings::default()
            },
            ..ConsumeSettings::default()
        })
    }
}
