//! `geoclaim push` and `geoclaim rollback`.

use std::process::ExitCode;

use clap::{Arg, Args};
use geoclaim::{
    PublishSettings, PushJob, Pushed, ReleaseChoice, ReleaseDate, areas::Bbox,
    envelope::EnvelopeForm,
};

use super::publish::{PushProblems, form, parse_box};
use crate::{
    args::{
        ConnectionArgs, Given as _, InlineLimitArgs, ReportArgs, address,
        changes::ChangeArgs,
        input::InputArgs,
        settings::DatasetSettingArgs,
        tables::{DescribeArgs, GivenLimit, PushTableArgs, for_datasets, given_limit},
    },
    failure::Failure,
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
pub(crate) struct PushArgs {
    #[command(flatten)]
    input: InputArgs,
    /// Read only the features in this bounding box. For GeoParquet input only. Later pushes
    /// remember it
    #[arg(long, value_name = "WEST,SOUTH,EAST,NORTH", value_parser = parse_box, allow_hyphen_values = true)]
    bbox: Option<Bbox>,
    /// Forget the --bbox of earlier pushes, and read all features
    #[arg(long, conflicts_with = "bbox")]
    no_bbox: bool,
    /// Release all columns, except those that this command drops. By default, columns that earlier
    /// pushes left out stay out
    #[arg(long, conflicts_with = "columns")]
    all_columns: bool,
    #[command(flatten)]
    release: ReleaseArgs,
    #[command(flatten)]
    changes: ChangeArgs,
    #[command(flatten)]
    tables: PushTableArgs,
    #[command(flatten)]
    descriptions: DescribeArgs,
    #[command(flatten)]
    remembered: DatasetSettingArgs,
    /// Create the Kafka topic if it does not exist. With --local, the topic is always created
    #[arg(long, help_heading = "Topic and store")]
    create_topic: bool,
    /// Number of partitions for --create-topic
    #[arg(
        long,
        value_name = "N",
        default_value_t = 6,
        help_heading = "Topic and store"
    )]
    partitions: usize,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Release")]
struct ReleaseArgs {
    /// Text that describes the release
    #[arg(short, long, value_name = "TEXT")]
    message: Option<String>,
    /// Date of the release, to import an archive: 2025-01-09, or a time such as 2025-01-09T14:30:00Z. Dates must not decrease [default: the time of the push]
    #[arg(long, value_name = "DATE")]
    date: Option<ReleaseDate>,
    /// Refuse a release that deletes more features than this: a number, or a percentage such as 10%
    /// or 10percent. A lost geometry counts as a deletion. It applies to each table. Repeat it as
    /// TABLE=LIMIT to give a table its own limit [default: as for publish]
    #[arg(long, value_name = "N|N%", value_parser = given_limit)]
    max_delete: Vec<GivenLimit>,
    /// Refuse a release that adds, changes and deletes more features than this in total. Takes the
    /// same values as --max-delete [default: no limit]
    #[arg(long, value_name = "N|N%", value_parser = given_limit)]
    max_change: Vec<GivenLimit>,
    /// Accept a release that drops a table or a column, changes the type of a column, or changes
    /// the CRS
    #[arg(long)]
    allow_schema_change: bool,
    /// Accept the rows that PostgreSQL's row-level security lets your role see as the whole table.
    /// Later pushes remember it
    #[arg(long)]
    accept_row_security: bool,
    /// Make a release even if nothing has changed, and rewrite all its files. This repairs a
    /// damaged store
    #[arg(long)]
    resend: bool,
    /// Only print what would be added, changed and deleted, and check the limits
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, write the changes with their old and new values to NAME.csv, NAME.geojson or
    /// NAME.parquet, or as a map to NAME.html
    #[arg(short, long, value_name = "FILE", requires = "dry_run", value_parser = super::diff::output_file)]
    output: Option<std::path::PathBuf>,
    #[command(flatten)]
    inline_limit: InlineLimitArgs,
    /// Format of the envelopes in a topic: geoclaim, or cloudevents for CloudEvents 1.0
    #[arg(long, value_name = "FORM", value_parser = form, default_value = "geoclaim", env = "GEOCLAIM_ENVELOPE")]
    envelope: EnvelopeForm,
}

impl ReleaseArgs {
    /// Gives a job the limits. A later one replaces an earlier one, such as that of a settings file.
    fn limited(&self, mut job: PushJob) -> PushJob {
        for (table, limit) in &self.max_delete {
            job = match table {
                Some(table) => job.table_max_delete(table, *limit),
                None => job.max_delete(*limit),
            };
        }
        for (table, limit) in &self.max_change {
            job = match table {
                Some(table) => job.table_max_change(table, *limit),
                None => job.max_change(*limit),
            };
        }
        job
    }
}

/// Changes the options of a command that reads a dataset, or else a stream.
pub(crate) fn naming_dataset(option: Arg) -> Arg {
    let option = for_datasets(option);
    match option.get_id().as_str() {
        "topic" => option
            .help("Name of the dataset, or topic of a stream [default with --local: features]"),
        _ => option,
    }
}

/// Changes the help of the options that mean something else for a dataset.
pub(crate) fn of_dataset(option: Arg) -> Arg {
    let option = with_kafka_apart(for_datasets(option));
    match option.get_id().as_str() {
        "topic" => option.help("Name of the dataset, and of its topic if it has one [default with --local: features]"),
        "store" => option.help("Store of the releases: a directory, s3://BUCKET/PREFIX, gs://… or az://… [default with --local: DIR/bodies]. A dataset needs only a store; --brokers is optional"),
        "id" => option.help("Where the id of a feature comes from [default: the rule of the previous release, or else member]"),
        // Each table can have its own rule.
        "id_property" => option.conflicts_with(clap::builder::Resettable::<clap::Id>::Reset).help("Property that contains the id of a feature. With several tables, give TABLE.COLUMN once for each. Later pushes remember it"),
        "id_columns" => option.conflicts_with(clap::builder::Resettable::<clap::Id>::Reset).help("Columns that together identify a feature. With several tables, write TABLE.COLUMN. Later pushes remember it"),
        "columns" => option.help("Keep only these properties, and that of --id-property. With several tables, write TABLE.COLUMN. Later pushes remember it"),
        "drop_columns" => option.help("Leave out these properties, in addition to those that earlier pushes left out. With several tables, write TABLE.COLUMN. Later pushes remember it"),
        _ => option,
    }
}

/// Lists the store and the dataset first, because most datasets need none of the other options of a connection.
fn with_kafka_apart(option: Arg) -> Arg {
    if ["store", "topic"].contains(&option.get_id().as_str()) {
        option.help_heading(None::<&str>)
    } else if option.get_help_heading() == Some("Topic and store") {
        option.help_heading("Only for a dataset with a topic")
    } else {
        option
    }
}

impl PushArgs {
    /// Returns whether --output would overwrite a file that the push reads.
    fn output_is_an_input(&self) -> bool {
        let Some(Ok(output)) = self.release.output.as_ref().map(|path| path.canonicalize()) else {
            return false;
        };
        self.input
            .files
            .iter()
            .chain(&self.changes.deleted)
            .any(|file| file.canonicalize().is_ok_and(|path| path == output))
    }

    fn applied_to(&self, mut job: PushJob, settings: PublishSettings) -> Result<PushJob, Failure> {
        let release = &self.release;
        job = self.tables.applied_to(job);
        job = self.descriptions.applied_to(job);
        job = self.remembered.applied_to(job);
        job = self.changes.applied_to(job, &self.input)?;
        job = release.limited(job);
        for rule in self.input.given_id_rules() {
            job = job.id_rule(rule);
        }

        Ok(job
            .settings(settings)
            .given(release.message.as_ref(), PushJob::message)
            .given(release.date, PushJob::date)
            .when(release.allow_schema_change, PushJob::allow_schema_change)
            .when(release.accept_row_security, PushJob::accept_row_security)
            .when(self.all_columns, PushJob::all_columns)
            .when(self.no_bbox, PushJob::no_bbox)
            .when(release.resend, PushJob::resend)
            .when(release.dry_run, PushJob::dry_run)
            .given(
                self.create_topic.then_some(self.partitions),
                PushJob::create_topic,
            ))
    }
}

pub(crate) async fn run(mut args: PushArgs) -> Result<ExitCode, Failure> {
    let has_deletions = !args.changes.deleted.is_empty();
    address::of_push(&mut args.input, &mut args.connection, has_deletions).await?;
    let input = &args.input;
    let release = &args.release;
    if release.dry_run {
        args.report.answer_on_stdout();
    }
    if args.output_is_an_input() {
        return Err(Failure::misuse(message!(
            "cannot write the changes: --output names an input; hint: choose another file"
        )));
    }

    let settings = PublishSettings {
        form: release.envelope,
        inline_limit_bytes: release.inline_limit.bytes(),
        ..input.publish_settings()?
    };
    let connection = args.connection.connect_to_dataset()?;
    let sources = if args.changes.lacks_upserts(input) {
        vec![input.with_options(geoclaim::Source::blank())]
    } else {
        input.tables(args.bbox, args.tables.input_schema.clone())?
    };
    let is_one_table =
        !args.tables.is_given() && sources.iter().all(|source| source.refusal().is_none());
    let size = if is_one_table {
        input.size(&sources, args.bbox)
    } else {
        None
    };
    let line = ProgressLine::of_input(size);

    let problems = PushProblems::default();
    let job = args
        .applied_to(connection.push(sources), settings)?
        .on_problem(problems.handler());

    #[cfg(feature = "parquet")]
    if release.dry_run {
        let ended = preview(job, &line, &args).await;
        problems.finish(ended.as_ref().err());
        return ended;
    }
    #[cfg(not(feature = "parquet"))]
    if release.output.is_some() {
        return Err(Failure::without_feature("write the changes", "parquet"));
    }
    let ended = finish(job, &line, &args.report, release.dry_run).await;
    problems.finish(ended.as_ref().err());
    ended
}

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// Release whose features and schema to restore: a number, or a date for the last release up to
    /// the end of that day in UTC
    #[arg(value_name = "N|DATE")]
    release: ReleaseChoice,
    /// Text that describes the new release [default: rollback to release N]
    #[arg(short, long, value_name = "TEXT")]
    message: Option<String>,
    #[command(flatten)]
    spool: crate::args::SpoolArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

pub(crate) async fn roll_back(args: RollbackArgs) -> Result<ExitCode, Failure> {
    let dataset = args.connection.connect_to_dataset()?;
    let number = match args.release {
        ReleaseChoice::Number(number) => number,
        choice => dataset.find_release(choice).await?,
    };
    let job = dataset
        .rollback(number)
        .settings(PublishSettings {
            spool: args.spool.spool()?,
            ..PublishSettings::default()
        })
        .given(args.message, PushJob::message);
    finish(job, &ProgressLine::of_work(), &args.report, false).await
}

/// Shows the progress of some work, and stops it at a signal.
async fn watched<T>(
    line: &ProgressLine,
    progress: geoclaim::StateProgress,
    work: impl IntoFuture<Output = Result<T, geoclaim::Fault>>,
) -> Result<T, Failure> {
    tokio::select! {
        done = line.with_steps(progress, work) => Ok(done?),
        () = signals::shutdown() => Err(Failure::interrupted(message!("cannot finish the push: interrupted; hint: run the command again"))),
    }
}

async fn finish(
    job: PushJob,
    line: &ProgressLine,
    report: &ReportArgs,
    is_dry_run: bool,
) -> Result<ExitCode, Failure> {
    let mut pushed = watched(line, job.progress(), job).await?;
    pushed.seconds = output::seconds_waited();
    if report.is_json() {
        output::json(&pushed)?;
    } else {
        print(&pushed, is_dry_run);
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the changes also if the guards refuse them, because that is when they are needed most.
#[cfg(feature = "parquet")]
async fn preview(job: PushJob, line: &ProgressLine, args: &PushArgs) -> Result<ExitCode, Failure> {
    #[derive(serde::Serialize)]
    struct DryRun<'a> {
        #[serde(flatten)]
        pushed: &'a Pushed,
        diff: &'a geoclaim::TableDiff,
    }

    let detail = super::diff::detail_for(args.release.output.as_deref(), false);
    let geoclaim::PushPreview {
        mut pushed,
        diff,
        refusal,
        ..
    } = watched(line, job.progress(), Box::pin(job.preview_with(detail))).await?;

    if let Some(path) = &args.release.output {
        super::diff::write(&diff, path)?;
    }
    pushed.seconds = output::seconds_waited();
    let refusal = refusal.map(Failure::from);

    if args.report.is_json() {
        let report = DryRun {
            pushed: &pushed,
            diff: &diff,
        };
        output::failures::json_with(&report, refusal.as_ref())?;
    } else {
        print(&pushed, true);
        super::diff::print_columns(&diff);
        super::diff::listing::print_first(&diff, "--output FILE.csv has everything");
    }
    refusal.map_or(Ok(ExitCode::SUCCESS), Err)
}

fn counts(pushed: &Pushed) -> String {
    let Pushed {
        added,
        changed,
        unchanged,
        deleted,
        ..
    } = pushed;
    format!("{added} added, {changed} changed, {unchanged} unchanged, {deleted} deleted")
}

fn print(pushed: &Pushed, is_dry_run: bool) {
    let Pushed {
        release, seconds, ..
    } = pushed;
    let mut features = output::counted(pushed.features, "feature", "features");
    if !pushed.tables.is_empty() {
        let count = pushed
            .tables
            .iter()
            .filter(|table| !table.is_dropped)
            .count();
        features += &format!(" of {}", output::counted(count as u64, "table", "tables"));
    }

    let changes = counts(pushed);
    output::line(&match (pushed.is_new, is_dry_run) {
        (false, _) => format!("no changes: release {release} has these {features}"),
        (true, true) => format!(
            "dry run, nothing is written: release {release} would have {features}\n{changes}"
        ),
        (true, false) => format!(
            "pushed {}: {features} in {seconds:.1} s; wrote {}\n{changes}",
            output::strong(format_args!("release {release}")),
            output::bytes(pushed.bytes_stored)
        ),
    });

    for table in pushed.tables.iter().filter(|table| table.is_new) {
        let name = output::one_line(table.table.as_deref().unwrap_or_default());
        output::line(&if table.is_dropped {
            format!("  {name}: no longer in the dataset")
        } else {
            format!("  {name}: {}", counts(table))
        });
    }

    if let Some(count) = pushed.unknown_deletions.filter(|count| *count > 0) {
        let ids = output::counted(count, "deleted id was", "deleted ids were");
        output::line(&format!("{ids} not in the dataset"));
    }
    super::status::print_offer(pushed.page.as_deref(), &pushed.downloads);
    if pushed.sent > 0 {
        output::line(&format!(
            "sent {} to the topic",
            output::counted(pushed.sent, "envelope", "envelopes")
        ));
    }
}
