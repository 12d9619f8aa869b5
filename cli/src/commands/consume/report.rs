//! Result of `geoclaim consume`, as text or JSON.

use geoclaim::{
    ConsumeReport, ConsumeStatus, Consumed, Notice, Omissions, PatchCounts, SinkOwner,
    sink::{DEFAULT_LAYER, OnLeft, SinkUrl},
};
use geoclaim_shard::plumbing::TABLE_PLACEHOLDER;
use serde::Serialize;

use super::ConsumeArgs;
use crate::output::{self, failures::ErrorMember};

/// Result in JSON.
#[derive(Serialize)]
pub(super) struct ConsumeOutput {
    #[serde(flatten)]
    report: ConsumeReport,
    omissions: Omissions,
    patches: PatchCounts,
    /// Whether a signal ended the run before the end of the topic.
    interrupted: bool,
    /// Whether the copy may differ from the published state.
    incomplete: bool,
    /// Whether a GeoPackage is whole only together with its write-ahead log.
    needs_log: bool,
    /// Why the result can be smaller than expected.
    notices: Vec<&'static str>,
    /// Other owners that had rows in the layer at the start.
    other_owners: Vec<SinkOwner>,
    /// Feature that the job was retrying when it stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    retried_feature: Option<String>,
    /// For a template, the result of each table.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tables: Vec<ConsumedTableOutput>,
}

/// Result of one table in JSON.
#[derive(Serialize)]
struct ConsumedTableOutput {
    table: String,
    topic: String,
    #[serde(flatten)]
    result: ConsumeOutput,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorMember>,
}

impl ConsumeOutput {
    pub(super) fn new(consumed: Consumed, status: &ConsumeStatus) -> Self {
        let notices = &consumed.notices;
        let tables = consumed
            .tables
            .into_iter()
            .map(|(table, result)| ConsumedTableOutput {
                topic: status.topic_of(&table),
                table,
                error: result
                    .failure
                    .clone()
                    .map(|fault| ErrorMember::of(&fault.into())),
                result: Self::new(result, status),
            });
        Self {
            tables: tables.collect(),
            omissions: consumed.report.omissions,
            patches: consumed.report.patches,
            report: consumed.report,
            interrupted: consumed.interrupted,
            incomplete: consumed.gap.is_some() || consumed.failure.is_some(),
            needs_log: consumed.needs_log,
            notices: notices.iter().filter_map(Notice::reason).collect(),
            other_owners: notices
                .iter()
                .flat_map(Notice::other_owners)
                .cloned()
                .collect(),
            retried_feature: notices.iter().find_map(|notice| match notice {
                Notice::StoppedInRetry { feature_id, .. } => Some(feature_id.clone()),
                _ => None,
            }),
        }
    }
}

/// Returns whether a notice is about the whole run, and therefore follows the report.
pub(super) fn follows_report(notice: &Notice) -> bool {
    matches!(
        notice,
        Notice::AlreadyRead { .. }
            | Notice::EmptyTopic
            | Notice::ReadByOthers { .. }
            | Notice::NothingInAreas { .. }
            | Notice::NothingMatches
    )
}

/// Prints the result as text. `letters` is the topic for dead letters.
pub(super) fn print(
    args: &ConsumeArgs,
    consumed: &Consumed,
    status: &ConsumeStatus,
    letters: &str,
) {
    for (table, result) in &consumed.tables {
        let ConsumeReport {
            consumed: events,
            applied,
            ..
        } = result.report;
        let events = output::counted(events, "event", "events");
        let line = format!("{}: {events}, {applied} applied", status.topic_of(table));
        match result.check() {
            Ok(()) => output::line(&line),
            Err(fault) => output::important_line(&format!("{line}; {}", fault.message.sentence())),
        }
    }
    print_counts(&consumed.report, args);
    let snapshot_bytes = status.state().bytes_read();
    if snapshot_bytes > 0 {
        let size = output::bytes(snapshot_bytes);
        output::line(&format!(
            "also downloaded {size} of the snapshot, which has the small features"
        ));
    }

    if consumed.tables.is_empty() {
        print_letter_hint(args, consumed, letters);
    }
    for (table, result) in &consumed.tables {
        print_letter_hint(args, result, &letters.replace(TABLE_PLACEHOLDER, table));
    }

    for notice in consumed
        .notices
        .iter()
        .filter(|notice| follows_report(notice))
    {
        let text = notice_text(notice, args.areas.text());
        if notice.is_warning() {
            output::important_line(&text);
        } else {
            output::line(&text);
        }
    }

    if consumed.failure.is_none()
        && let Some(destination) = destination(args, status)
    {
        output::line(&format!("the features are in {destination}"));
    }
}

/// Says where the reasons for the dead letters of one topic are.
fn print_letter_hint(args: &ConsumeArgs, consumed: &Consumed, letters: &str) {
    if consumed.report.dead_lettered > 0 && !consumed.is_complete() {
        output::line(&match args.connection.local() {
            Some(directory) => format!(
                "the topic {letters} has the reasons; after the repair, consume again (with --from-start if the topic keeps no state):\n  geoclaim inspect --local {} --topic {letters}",
                output::shell_word(directory)
            ),
            None => format!(
                "the topic {letters} has the reasons; geoclaim redrive lists them, and with --send sends the events again"
            ),
        });
    }
}

/// Returns the text of a notice. It spells out a bounding box that has no feature, so that the user
/// notices swapped axes.
fn notice_text(notice: &Notice, aoi: &str) -> String {
    let corners = geoclaim_consumer::areas::box_numbers(aoi).unwrap_or_default();
    match (notice, &corners[..]) {
        (Notice::NothingInAreas { .. }, [west, south, east, north]) => {
            format!(
                "no feature is from {west} to {east} degrees of longitude and {south} to {north} of latitude; the order is WEST,SOUTH,EAST,NORTH, and positions in GeoJSON are [longitude, latitude]"
            )
        }
        _ => notice.to_string(),
    }
}

/// Says where the sink keeps the features; `None` if it only passes them on.
fn destination(args: &ConsumeArgs, status: &ConsumeStatus) -> Option<String> {
    let layer = args.layer.as_deref().unwrap_or(DEFAULT_LAYER);
    let has_tables = args.connection.names_tables();
    Some(match &args.sink {
        SinkUrl::GeoPackage(file) if has_tables => format!("{file}, with a layer for each table"),
        SinkUrl::Postgis(_) if has_tables => "PostGIS, with a layer for each table".to_owned(),
        SinkUrl::GeoPackage(file) => format!("{file}, layer {layer}"),
        SinkUrl::Postgis(_) => format!("the PostGIS table {layer}"),
        SinkUrl::Objects(url) => url.clone(),
        SinkUrl::Topic(topic) => match &status.regional_topics()[..] {
            [] => format!("the topic {topic}"),
            [only] => format!("the topic {only}"),
            [first, second] => format!("the topics {first} and {second}"),
            topics @ [first, ..] => format!("{} topics, such as {first}", topics.len()),
        },
        _ => return None,
    })
}

fn print_counts(report: &ConsumeReport, args: &ConsumeArgs) {
    let ConsumeReport {
        consumed,
        discarded,
        applied,
        duplicate,
        stale,
        rejected,
        left,
        dead_lettered,
        fetched,
        bytes_fetched,
        bytes_not_fetched,
        partly_fetched,
        chunk_failures,
        omissions,
        patches,
        seconds,
    } = report;
    let discarded = discarded.saturating_sub(omissions.without_geometry);
    output::line(&format!(
        "consumed {} in {seconds:.1} s: {} applied, {discarded} {}",
        output::strong(output::counted(*consumed, "event", "events")),
        output::strong(applied),
        args.filters.words_for_discarded()
    ));

    let others = [
        (&omissions.without_geometry, "without a geometry"),
        (duplicate, "already processed"),
        (stale, "not newer than the stored state"),
        (rejected, "refused by the sink"),
        (
            left,
            match args.on_left {
                OnLeft::Remove => "removed, because the feature was deleted or left your areas",
                OnLeft::Mark => "deleted, or marked because the feature left your areas",
            },
        ),
        (dead_lettered, "dead-lettered"),
    ];
    output::list_counts("also", &others);

    let altered = [
        (&omissions.measures, "without their fourth ordinate"),
        (&omissions.nul_characters, "without NUL characters"),
        (&omissions.closed_rings, "with an open ring closed"),
    ];
    output::list_counts("stored", &altered);

    let partly = match partly_fetched {
        0 => String::new(),
        count => format!(", {count} of them only in part"),
    };
    output::line(&format!(
        "downloaded {} ({}){partly}; {} were not needed",
        output::counted(*fetched, "body", "bodies"),
        output::bytes(*bytes_fetched),
        output::bytes(*bytes_not_fetched)
    ));
    if *chunk_failures > 0 {
        output::line(&format!(
            "downloaded {chunk_failures} of them whole, because the chunks could not be read; the log has the reasons"
        ));
    }
    print_patches(patches);
}

fn print_patches(patches: &PatchCounts) {
    if patches.applied > 0 {
        output::line(&format!(
            "{} of them came as a patch, which saved {}",
            patches.applied,
            output::bytes(patches.bytes_saved)
        ));
    }
    let unused = [
        (
            &patches.without_base,
            "without their base (no --cache, or not in it)",
        ),
        (&patches.failed, "failed (the log has the reasons)"),
    ];
    output::list_counts("unused patches:", &unused);
}
