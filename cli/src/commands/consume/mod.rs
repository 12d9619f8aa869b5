//! `geoclaim consume`.

mod args;
mod copies;
mod http;
mod output_topic;
mod replay;
mod report;
mod status;
pub(super) mod verify;
mod verify_store;

use std::process::ExitCode;

use geoclaim::{
    Connection, ConsumeJob, ConsumeStatus, Consumed, Notice, OpenConsume, sink::SinkUrl,
};

pub(crate) use args::{CacheArgs, ConsumeArgs};
use report::ConsumeOutput;
pub(crate) use status::Backlog;

use geoclaim_common::platform::allocator::return_free_memory;
use geoclaim_consumer::sink::lines::OnNewLine;

use crate::{
    args::Given as _,
    failure::{Failure, status},
    output::{self, escape::Escaping, progress::ProgressLine},
    signals,
};

pub(crate) async fn run(args: ConsumeArgs) -> Result<ExitCode, Failure> {
    if args.areas.value().is_none() {
        return Err(Failure::misuse(message!(
            "cannot consume: no areas are given; hint: give --aoi, or --aoi=-180,-90,180,90 to take everything that has a geometry"
        )));
    }
    if args.group.is_some() {
        output::require_reader();
    }

    let health = args.monitoring.start().await?;
    let connection = args.connection.connect()?.on_notice(print_notice);
    let connection = args.dead_letters.apply(connection);
    let job = job(&args, &connection)?;
    return_free_memory();
    let job = job.open().await?;
    if !args.until_end && !args.replay.is_given() {
        output::note("waiting for events; press Ctrl-C to stop");
    }
    let job_status = job.status();
    health.started(job_status.clone());

    let progress = ProgressLine::of_work();
    let backlog = Backlog::default();
    let shows_backlog = args.until_end && !args.replay.is_given() && output::progress::is_wanted();
    let (mut consumed, failure) = tokio::select! {
        end = consume(job, &progress, &backlog, signals::shutdown()) => end,
        never = status::print_regularly(args.status, args.filters.words_for_discarded(), &job_status) => match never {},
        never = backlog.follow(&job_status), if shows_backlog => match never {},
    };

    // The failed write has ended the job, which has left its group.
    if output::is_closed() {
        return match args.group {
            Some(_) => Err(Failure::wrong(message!(
                "cannot write all features: the reader has closed the pipe, and the group may have passed lines that it never read; hint: start over with a new --group; to lose no change, append to a file, or use --sink http://…"
            ))),
            None => Ok(ExitCode::SUCCESS),
        };
    }

    if consumed.interrupted {
        let message = if args.replay.is_given() {
            message!(
                "cannot finish the replay: interrupted; the sink can lack features until you repeat it"
            )
        } else {
            message!("cannot read the topic to its end: interrupted; hint: run the command again")
        };
        output::refusal::print(&Failure::interrupted(message));
    }
    let is_bad = !consumed.is_complete() || (consumed.needs_log && args.require_whole_file);

    consumed.report.seconds = output::seconds_waited();
    if args.report.is_json() {
        let report = ConsumeOutput::new(consumed, &job_status);
        output::failures::json_with(&report, failure.as_ref())?;
    } else {
        report::print(
            &args,
            &consumed,
            &job_status,
            &connection.dead_letter_topic_name(),
        );
    }
    failure.map_or(Ok(status(is_bad)), Err)
}

fn job(args: &ConsumeArgs, connection: &Connection) -> Result<ConsumeJob, Failure> {
    let areas = args.areas.select(
        args.areas.read_chosen(&args.filters)?,
        &args.replay.areas_only,
    )?;
    args.check()?;

    let job = match &args.sink {
        SinkUrl::StandardOutput => {
            let waits_for_disk_space = !args.until_end && !args.replay.is_given();
            let out = OnNewLine::of_standard_output(output::StandardOutput {
                waits_for_disk_space,
            });
            connection.consume_lines(Escaping::new(out))
        }
        // `args.check` has refused the options of other sinks.
        #[cfg(feature = "kafka")]
        sink @ SinkUrl::Topic(_) => connection
            .consume(sink.clone())
            .output(args.output.options()),
        sink @ SinkUrl::Http(_) => connection.consume(sink.clone()).http(args.http.options()),
        sink @ SinkUrl::Objects(_) => connection
            .consume(sink.clone())
            .copies(args.objects.options()),
        sink => connection.consume(sink.clone()),
    };

    Ok(job
        .areas(areas)
        .given(args.areas.file(), ConsumeJob::reload_areas)
        .given(args.filters.of_areas()?, ConsumeJob::reload_areas_where)
        .given(args.filters.of_stream()?, ConsumeJob::filter)
        .given(args.tables.as_ref(), ConsumeJob::tables)
        .given(args.group.as_ref(), ConsumeJob::group)
        .given(args.consumer.as_ref(), ConsumeJob::name)
        .when(args.until_end, ConsumeJob::until_end)
        .when(args.from_state, ConsumeJob::from_state)
        .when(args.without_group, ConsumeJob::without_group)
        .given(
            args.replay.from(connection.topic_name())?,
            ConsumeJob::replay,
        )
        .when(args.clip, ConsumeJob::clip)
        .when(args.to_crs == "source", ConsumeJob::keep_crs)
        .when(args.accept_expired, ConsumeJob::accept_expired)
        .on_left(args.on_left)
        .given(args.layer.as_ref(), ConsumeJob::layer)
        .concurrent_calls(args.http.concurrent_calls.map_or(1, usize::from))
        .settings(args.settings()?)
        .order(args.order)
        .given(args.cache.open()?, ConsumeJob::cache))
}

fn print_notice(notice: &Notice) {
    if !report::follows_report(notice) {
        output::notice(notice);
    }
    if let Notice::AreasLoaded { .. } = notice {
        tokio::task::spawn_blocking(return_free_memory);
    }
}

/// Runs a job and shows its progress. Returns its result, and the failure that stopped it.
pub(crate) async fn consume(
    job: OpenConsume,
    progress: &ProgressLine,
    backlog: &Backlog,
    shutdown: impl Future<Output = ()>,
) -> (Consumed, Option<Failure>) {
    let status = job.status();
    let run = progress.during(job.run_until(shutdown), |_| {
        show_progress(progress, &status, backlog)
    });
    match run.await {
        Ok(consumed) => (consumed, None),
        Err(fault) => (status.now(), Some(fault.into())),
    }
}

fn show_progress(progress: &ProgressLine, status: &ConsumeStatus, backlog: &Backlog) {
    let report = status.now().report;
    if status.state().is_busy() {
        return progress.show_state(status.state());
    }

    let others = report
        .consumed
        .saturating_sub(report.applied + report.discarded);
    let counts = format!(
        "{} applied, {} outside, {others} others, {} downloaded",
        report.applied,
        report.discarded,
        output::bytes(report.bytes_fetched)
    );
    match backlog.now() {
        Some([done, total]) => {
            progress.show_count("events", done, Some(total), &format!("; {counts}"))
        }
        None => progress.message(&counts),
    }
}
