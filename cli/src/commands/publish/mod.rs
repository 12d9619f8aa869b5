//! `geoclaim publish`.

mod follow;
mod from_topic;
mod ignored;
mod listen;
mod report;
mod tables;

use std::process::ExitCode;

use bytesize::ByteSize;
use clap::{Args, builder::ArgPredicate};
use geoclaim::{
    Compression, EventMetadata, EventOrder, OpenPublish, PublishJob, PublishSettings, Published,
    Timestamp,
    areas::Bbox,
    envelope::{Encoding, EnvelopeForm},
    retention::ProtocolTiming,
};
use geoclaim_common::{
    Clock as _, Message, chunk_table::COORDINATES_LEVEL, clock::SystemClock, encoding::LEVELS,
    limits,
};
use geoclaim_producer::{
    event_time::{read_time, read_version},
    source::InputSize,
};
use tokio::task::JoinHandle;

use crate::{
    args::{
        ConnectionArgs, Given as _, InlineLimitArgs, ReportArgs,
        input::InputArgs,
        tables::{GivenLimit, given_limit},
        time::PublishDeadlineArgs,
    },
    failure::{Failure, status},
    monitoring::MonitoringArgs,
    output::{self, progress::ProgressLine},
    signals,
};

use follow::FollowArgs;
use from_topic::FromTopicArgs;
use listen::ListenArgs;
pub(crate) use report::{PushProblems, print_missing_ids, print_problems};
use tables::PublishTableArgs;

// A consumer on this machine may have its port in the variable of --metrics, so only a listener and a
// follower read that.
#[derive(Debug, Args)]
#[command(mut_arg("metrics", |option| option.env(None)), mut_args(tables::with_ids_of_tables))]
pub(crate) struct PublishArgs {
    #[command(flatten)]
    input: InputArgs,
    /// Read only the features in this bounding box. For GeoParquet input only
    #[arg(long, value_name = "WEST,SOUTH,EAST,NORTH", value_parser = parse_box, allow_hyphen_values = true)]
    bbox: Option<Bbox>,
    /// Publish all columns, except those that this command drops. By default, the topic remembers
    /// --columns and --drop-columns, and withholds new columns too
    #[arg(long, conflicts_with = "columns")]
    all_columns: bool,
    #[command(flatten)]
    events: EventArgs,
    #[command(flatten)]
    deletions: DeletionArgs,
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
    /// Name of this source as the one writer of the topic. Commands with the same name are one source
    /// [default: with --delete-missing, SCHEMA.TABLE or files; with --listen and --from, changes]
    #[arg(long, value_name = "NAME", help_heading = "Topic and store")]
    writer: Option<String>,
    #[command(flatten)]
    tables: PublishTableArgs,
    #[command(flatten)]
    follow: FollowArgs,
    #[command(flatten)]
    from: FromTopicArgs,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
    #[command(flatten)]
    monitoring: MonitoringArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Events")]
struct EventArgs {
    /// Name for repeated runs over the same input. With a name, only changes are sent, as with
    /// --local or --delete-missing [default: a new name; with --local, a fixed one]
    #[arg(long, value_name = "NAME")]
    run: Option<String>,
    /// Also send the features that have not changed
    #[arg(long)]
    resend: bool,
    /// Only print what would be added, changed and deleted
    #[arg(long)]
    dry_run: bool,
    /// With --delete-missing and --dry-run, exit with 1 if the input differs from the topic
    #[arg(long, requires_all = ["dry_run", "delete_missing"])]
    exit_code: bool,
    /// Property with the version of a feature, which grows with each change: an integer, or a time in
    /// RFC 3339 with an offset
    #[arg(long, value_name = "NAME")]
    version_property: Option<String>,
    /// Property with the id of the event, a string or a number. A retry with the same id changes nothing
    /// [default: a new id for each change]
    #[arg(long, value_name = "NAME")]
    event_id_property: Option<String>,
    /// Property with the time of the event: RFC 3339 with an offset, or Unix seconds or milliseconds
    /// [default: the time of publishing]
    #[arg(long, value_name = "NAME")]
    time_property: Option<String>,
    #[command(flatten)]
    inline_limit: InlineLimitArgs,
    /// Compression of stored bodies; LEVEL is 1 to 19. auto compresses in S3, GCS and Azure, but
    /// not in a local directory
    #[arg(long, value_name = "auto|identity|zstd[:LEVEL]", value_parser = encoding, default_value = "auto", env = "GEOCLAIM_ENCODE")]
    encode: Compression,
    /// Also store a patch from the previous version of a large feature, if it is below a quarter of the
    /// stored size. A consumer with --cache then downloads only the patch
    #[arg(long)]
    patches: bool,
    /// Format of the envelopes: geoclaim, or cloudevents for CloudEvents 1.0. Consumers read both
    #[arg(long, value_name = "FORM", value_parser = form, default_value = "geoclaim", env = "GEOCLAIM_ENVELOPE")]
    envelope: EnvelopeForm,
    /// Order in which the events are sent. With feature, a small event does not wait for the upload of
    /// another feature. Not with --from
    #[arg(long, value_name = "ORDER", default_value = "input")]
    order: EventOrder,
    /// Maximum size of all bodies in flight. With --listen, the default is 128 MiB
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = ByteSize(limits::PUBLISH_IN_FLIGHT_BYTES),
        default_value_if("listen", ArgPredicate::IsPresent, "128 MiB")
    )]
    memory_budget: ByteSize,
    /// Number of bodies that are measured and stored at the same time
    #[arg(long, value_name = "N", default_value_t = 16)]
    concurrency: usize,
    #[command(flatten)]
    deadline: PublishDeadlineArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Deletions")]
struct DeletionArgs {
    /// Delete this feature. Can be repeated. Files are then optional
    #[arg(long, value_name = "ID")]
    delete: Vec<String>,
    /// With --delete, the version of each deletion, which must exceed the feature's version. No
    /// event up to this version brings the feature back
    #[arg(
        long,
        value_name = "N",
        requires = "delete",
        conflicts_with = "from",
        allow_negative_numbers = true,
        value_parser = parse_version
    )]
    delete_version: Option<i64>,
    /// With --delete, the event id of each deletion. A retry with the same id changes nothing
    /// [default: a new id]
    #[arg(long, value_name = "ID", requires = "delete", conflicts_with = "from")]
    delete_event_id: Option<String>,
    /// With --delete, the time of each deletion, in RFC 3339 with an offset [default: the time of
    /// publishing]
    #[arg(long, value_name = "TIME", requires = "delete", conflicts_with = "from", value_parser = read_time)]
    delete_time: Option<Timestamp>,
    /// The input is the whole topic: delete the features that it lacks. Nothing is sent until all of
    /// it is read and checked
    #[arg(long)]
    delete_missing: bool,
    /// With --delete-missing, send nothing if more features than this are missing or have lost their
    /// geometry: a number, or a percentage such as 10% or 10percent. A follower holds back only its
    /// deletions. With --tables, repeat it as TABLE=LIMIT to give a table its own limit [default: ten, or a
    /// tenth; a database table may replace up to half of its rows]
    #[arg(long, value_name = "N|N%", requires = "delete_missing", value_parser = given_limit)]
    max_delete: Vec<GivenLimit>,
    /// With --delete-missing, accept a file that lacks a column which each published feature has
    #[arg(long, requires = "delete_missing")]
    allow_schema_change: bool,
    /// With --delete-missing, also delete the rows that PostgreSQL's row-level security hides from
    /// your role
    #[arg(long, requires = "delete_missing")]
    accept_row_security: bool,
}

pub(super) fn parse_box(text: &str) -> Result<Bbox, Message> {
    match geoclaim_consumer::areas::box_numbers(text).as_deref() {
        Some([west, south, east, north]) => {
            Bbox::new(*west, *south, *east, *north).map_err(|error| message!("{error}"))
        }
        _ => Err("expected four numbers: WEST,SOUTH,EAST,NORTH".into()),
    }
}

fn parse_version(text: &str) -> Result<i64, Message> {
    read_version(text, SystemClock.now())
}

pub(super) fn form(name: &str) -> Result<EnvelopeForm, &'static str> {
    match name {
        "geoclaim" => Ok(EnvelopeForm::Geoclaim),
        "cloudevents" => Ok(EnvelopeForm::CloudEvents),
        _ => Err("expected geoclaim or cloudevents"),
    }
}

fn encoding(text: &str) -> Result<Compression, Message> {
    parse_compression(text).ok_or_else(|| {
        message!(
            "expected auto, identity, zstd or zstd:LEVEL with a level from {} to {}",
            LEVELS.start(),
            LEVELS.end()
        )
    })
}

fn parse_compression(text: &str) -> Option<Compression> {
    if text == "auto" {
        return Some(Compression::Auto);
    }
    if let Some((name, level)) = text.split_once(':') {
        let level = level.parse().ok()?;
        let is_valid = Encoding::of_name(name)? == Encoding::Zstd && LEVELS.contains(&level);
        return is_valid.then_some(Compression::Zstd(level));
    }
    match Encoding::of_name(text)? {
        Encoding::Identity => Some(Compression::None),
        Encoding::Zstd => Some(Compression::Zstd(COORDINATES_LEVEL)),
    }
}

pub(crate) async fn run(args: PublishArgs) -> Result<ExitCode, Failure> {
    if args.tables.tables.is_none() {
        args.input.check_one_id_rule()?;
        if args
            .deletions
            .max_delete
            .iter()
            .any(|(table, _)| table.is_some())
        {
            return Err(Failure::misuse(message!(
                "cannot use --max-delete TABLE=LIMIT without --tables: the topic has one limit; hint: leave out the table"
            )));
        }
    }
    if args.events.dry_run {
        args.report.answer_on_stdout();
    }
    let health = if args.listen.address().is_some() || args.follow.follow {
        args.monitoring.or_variable()?.start().await?
    } else {
        args.monitoring.start().await?
    };

    let mut listener = None;
    let (job, size) = if let Some(address) = args.listen.address() {
        args.input.check_crs()?;
        ignored::warn(&args, &[])?;
        args.input.spool.spool()?.check()?;
        let (job, opened) = args
            .listen
            .open(address, &args.connection.connect()?)
            .await?;
        listener = Some(opened);
        (job, None)
    } else if let Some(topic) = args.from.topic() {
        ignored::warn(&args, &[])?;
        let connection = args.connection.connect()?;
        (args.from.job(topic, &args.input, &connection)?, None)
    } else {
        job_of_files(&args)?
    };

    let settings = settings(&args)?;
    let job = with_event_options(job.settings(settings.clone()), &args.events)
        .given(args.writer.as_ref(), PublishJob::writer)
        .when(args.all_columns, PublishJob::all_columns)
        .when(!args.input.columns.is_empty(), |job| {
            job.columns(&args.input.columns)
        })
        .drop_columns(&args.input.drop_columns)
        .given(
            args.create_topic.then_some(args.partitions),
            PublishJob::create_topic,
        );
    if args.follow.follow {
        #[cfg(feature = "postgis")]
        return follow::run(job, &args, &health).await;
        #[cfg(not(feature = "postgis"))]
        return Err(Failure::misuse(
            "cannot follow a table: this build lacks the Cargo feature postgis",
        ));
    }
    if let Some(names) = &args.tables.tables {
        return tables::run(tables::job_of(job, names, &args), &args, &health).await;
    }
    let job = job.open().await?;

    let signal = signals::shutdown();
    health.has_worked();
    let shutdown = async move {
        signal.await;
        health.close();
    };
    let progress = ProgressLine::of_input(size);
    let job_status = job.status();
    let is_listener = listener.is_some();
    let (mut published, failure) = match listener {
        Some(listener) => {
            publish_requests(job, &progress, listener.start(settings, shutdown)).await
        }
        None => publish(job, &progress, shutdown).await,
    };

    published.report.seconds = output::seconds_waited();
    if args.report.is_json() {
        output::failures::json_with(&published, failure.as_ref())?;
    } else {
        if args.events.event_id_property.is_some() || args.deletions.delete_missing {
            // A list of events usually has several of one feature. A whole input is refused for
            // repeats that lose something.
            published.report.repeated_id = None;
        }
        if failure.is_some() && published.report.published == 0 && !args.events.dry_run {
            // The counts would read as changes that were made.
            published.changes = None;
        }
        report::print(&published, args.events.dry_run, !is_listener);
    }
    if job_status.has_read_input() {
        match args.from.topic() {
            Some(topic) => report::print_source_position(&published.report, topic),
            None => print_missing_ids(&published.report, args.input.id_property()),
        }
    }

    // The callers of a listener have got the errors of their events.
    let is_incomplete = !is_listener && !published.is_complete();
    let differs = args.events.exit_code && !published.is_unchanged();
    failure.map_or(Ok(status(is_incomplete || differs)), Err)
}

fn with_event_options(job: PublishJob, events: &EventArgs) -> PublishJob {
    job.order(events.order)
        .compression(events.encode)
        .when(events.patches, PublishJob::patches)
        .when(events.resend, PublishJob::resend)
        .when(events.dry_run, PublishJob::dry_run)
        .given(events.run.as_ref(), PublishJob::run_name)
        .given(
            events.event_id_property.as_ref(),
            PublishJob::event_id_property,
        )
        .given(events.time_property.as_ref(), PublishJob::time_property)
}

fn job_of_files(args: &PublishArgs) -> Result<(PublishJob, Option<InputSize>), Failure> {
    let DeletionArgs {
        delete,
        delete_version,
        delete_event_id,
        delete_time,
        delete_missing,
        max_delete,
        allow_schema_change,
        accept_row_security,
    } = &args.deletions;
    args.input.check_crs()?;
    let has_files = !args.input.files.is_empty();
    if *delete_missing && !has_files {
        return Err(Failure::misuse(message!(
            "cannot use --delete-missing without files: it deletes what they do not have; hint: name the files, or - for standard input"
        )));
    }

    let metadata = EventMetadata::new()
        .given(delete_event_id.as_ref(), EventMetadata::id)
        .given(*delete_version, EventMetadata::version)
        .given(*delete_time, EventMetadata::occurred_at);
    if !has_files && !delete.is_empty() {
        ignored::warn(args, &[])?;
        let job = args.connection.connect()?.delete_with(delete, metadata);
        return Ok((job, None));
    }

    let (sources, size) = if args.tables.tables.is_some() || args.connection.names_tables() {
        let schema = args.tables.input_schema.clone();
        (args.input.tables(None, schema)?, None)
    } else {
        let sources = args.input.sources(args.bbox)?;
        let size = args.input.size(&sources, args.bbox);
        (sources, size)
    };
    ignored::warn(args, &sources)?;
    // A later limit replaces an earlier one, such as that of a settings file.
    let limit = max_delete.iter().rfind(|(table, _)| table.is_none());
    let job = args
        .connection
        .connect()?
        .publish(sources)
        .delete_with(delete, metadata)
        .when(*delete_missing, PublishJob::delete_missing)
        .when(*allow_schema_change, PublishJob::allow_schema_change)
        .when(*accept_row_security, PublishJob::accept_row_security)
        .given(limit.map(|(_, limit)| *limit), PublishJob::max_delete)
        // A follower logs each problem, also after the first ten.
        .when(!args.follow.follow, |job| job.on_problem(print_problems()));
    Ok((job, size))
}

/// Runs a job and shows its progress. Returns its result, and the failure that stopped it.
pub(crate) async fn publish(
    job: OpenPublish,
    progress: &ProgressLine,
    shutdown: impl Future<Output = ()>,
) -> (Published, Option<Failure>) {
    let status = job.status();
    let run = progress.during(job.run_until(shutdown), |_| {
        if status.state().is_busy() {
            return progress.show_state(status.state());
        }
        let report = status.now().report;
        let rest = format!("; {} published", report.published);
        progress.show_input(report.read, report.bytes_read, &rest);
    });
    match run.await {
        Ok(published) => (published, None),
        Err(fault) => (status.now(), Some(fault.into())),
    }
}

/// Runs a job like [`publish`], beside the task of a listener. Each of them ends the other.
async fn publish_requests(
    job: OpenPublish,
    progress: &ProgressLine,
    mut serving: JoinHandle<()>,
) -> (Published, Option<Failure>) {
    let (mut published, failure) =
        publish(job, progress, async { drop((&mut serving).await) }).await;
    if !serving.is_finished() {
        let _ = serving.await;
    }
    // A listener has no input that a stop leaves unread.
    published.report.interrupted = false;
    (published, failure)
}

fn settings(args: &PublishArgs) -> Result<PublishSettings, Failure> {
    Ok(PublishSettings {
        id_rule: args.input.id_rule(),
        version_property: args.events.version_property.clone(),
        crs_rule: Some(args.input.crs_rule()),
        form: args.events.envelope,
        inline_limit_bytes: args.events.inline_limit.bytes(),
        in_flight_bytes: args.events.memory_budget.as_u64(),
        concurrency: args.events.concurrency,
        timing: ProtocolTiming {
            publish_deadline: args.events.deadline.publish_deadline,
            ..ProtocolTiming::default()
        },
        ..args.input.publish_settings()?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zstd_takes_a_level() {
        assert_eq!(parse_compression("auto"), Some(Compression::Auto));
        assert_eq!(parse_compression("identity"), Some(Compression::None));
        assert_eq!(
            parse_compression("zstd"),
            Some(Compression::Zstd(COORDINATES_LEVEL))
        );
        assert_eq!(parse_compression("zstd:19"), Some(Compression::Zstd(19)));
        for wrong in [
            "",
            "gzip",
            "auto:3",
            "identity:3",
            "zstd:",
            "zstd:0",
            "zstd:20",
        ] {
            assert_eq!(parse_compression(wrong), None, "{wrong}");
        }
    }
}
