//! Problems and report of `geoclaim publish`, for people.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use geoclaim::{
    PatchReport, Problem, ProblemKind, PublishReport, Published, Setting, input::SourceLocation,
};
use geoclaim_common::Message;
use parking_lot::Mutex;

use crate::{failure::Failure, output};

/// Maximum number of problems that are printed. The log has the others.
const MAX_PROBLEMS: u64 = 10;

/// Number of features that the result of a job names for each action.
const NAMED_FEATURES: usize = 10;

/// Number of sources that could not be opened. The report counts each as a rejected feature.
static UNOPENED_SOURCES: AtomicU64 = AtomicU64::new(0);

/// Leaves those sources in the reports, because the count does not tell their tables.
pub(super) fn forget_unopened_sources() {
    UNOPENED_SOURCES.store(0, Ordering::Relaxed);
}

/// Word for one feature and for several.
const FEATURES: [&str; 2] = ["feature", "features"];

/// Returns a function that prints features that are not published. Features without an id are left
/// to [`print_missing_ids`].
pub(crate) fn print_problems() -> impl Fn(&Problem) + Send + Sync + 'static {
    printer(
        |kind| kind != ProblemKind::NoId,
        geoclaim_common::ToMessage::to_message,
    )
}

/// Prints the problems of a push. The first one waits, because the error repeats it if it is the only one.
#[derive(Clone, Default)]
pub(crate) struct PushProblems(Arc<Mutex<Option<Problem>>>);

impl PushProblems {
    fn replace(&self, problem: Option<Problem>) -> Option<Problem> {
        std::mem::replace(&mut *self.0.lock(), problem)
    }

    /// Returns the function for the job.
    pub(crate) fn handler(&self) -> impl Fn(&Problem) + Send + Sync + use<> {
        let first = self.clone();
        let print = print_problems();
        let count = AtomicU64::new(0);
        move |problem| {
            if problem.kind == ProblemKind::NoId {
                return print(problem);
            }
            if count.fetch_add(1, Ordering::Relaxed) == 0 {
                first.replace(Some(problem.clone()));
            } else {
                if let Some(waiting) = first.replace(None) {
                    print(&waiting);
                }
                print(problem);
            }
        }
    }

    /// Prints the problem that still waits, unless the failure of the push has it.
    pub(crate) fn finish(&self, failure: Option<&Failure>) {
        let Some(problem) = self.replace(None) else {
            return;
        };
        if !failure.is_some_and(|failure| failure.quotes(&problem.problem)) {
            print_problems()(&problem);
        }
    }
}

/// Returns a function that prints all features of a topic that are not published.
pub(super) fn print_problems_of_topic() -> impl Fn(&Problem) + Send + Sync + 'static {
    printer(
        |_| true,
        |problem| {
            let place = place_of_record(problem);
            message!(
                "{}: {}",
                place.unwrap_or_else(|| problem.at()),
                problem.problem
            )
        },
    )
}

/// Describes the place of a feature in a topic. Its source is `TOPIC[PARTITION]@OFFSET`.
fn place_of_record(problem: &Problem) -> Option<String> {
    let (partition, offset) = problem.source.rsplit_once("]@")?;
    let (topic, partition) = partition.rsplit_once('[')?;
    let feature = if problem.place == SourceLocation::default() {
        String::new()
    } else {
        format!(", feature {}", problem.place.index + 1)
    };
    Some(format!(
        "topic {topic}, partition {partition}, offset {offset}{feature}"
    ))
}

/// Returns a function that prints the first problems of the kinds that `is_printed` accepts, and
/// logs the others. Problems of a whole source do not count towards the limit.
fn printer(
    is_printed: impl Fn(ProblemKind) -> bool + Send + Sync + 'static,
    describe: impl Fn(&Problem) -> Message + Send + Sync + 'static,
) -> impl Fn(&Problem) + Send + Sync + 'static {
    let count = AtomicU64::new(0);
    move |problem| {
        let failure = Failure::wrong(describe(problem));
        let text = &failure.message;
        let is_of_source = problem.place == SourceLocation::default();
        let printed = if !is_printed(problem.kind) {
            MAX_PROBLEMS
        } else if is_of_source {
            0
        } else {
            count.fetch_add(1, Ordering::Relaxed)
        };
        if printed >= MAX_PROBLEMS {
            tracing::info!("{}", output::printable(text));
            return;
        }

        let is_of_file = is_of_source && place_of_record(problem).is_none();
        if is_of_file && problem.kind == ProblemKind::Invalid {
            UNOPENED_SOURCES.fetch_add(1, Ordering::Relaxed);
        }

        // One of many features has one line, unless its advice has a command or concerns the whole run.
        let settings = problem.problem.settings();
        if is_of_file || text.contains('\n') || settings.contains(&Setting::SourceGroup) {
            output::refusal::print(&failure);
        } else {
            output::error(text);
        }
        if printed + 1 == MAX_PROBLEMS {
            output::note("more problems are only counted; -v prints them");
        }
    }
}

/// Says how features without an id can be published.
pub(crate) fn print_missing_ids(report: &PublishReport, id_property: Option<&str>) {
    if report.without_id == 0 {
        return;
    }

    let count = output::counted(report.without_id, FEATURES[0], FEATURES[1]);
    let missing = match id_property {
        Some(name) => {
            format!("cannot publish {count} without a string or number in the property {name:?}")
        }
        None => format!("cannot publish {count} without an id"),
    };
    if id_property.is_some() && report.have_member_ids && report.published == 0 {
        return output::refusal::print(&Failure::wrong(message!(
            "{missing}; hint: they have the member \"id\", so leave out --id-property"
        )));
    }

    let instead = if id_property.is_some() {
        " instead of --id-property"
    } else {
        ""
    };
    let by_rule = if report.read == 1 {
        format!("--id index{instead}, if each file has a new version of this one feature")
    } else {
        format!("--id content{instead}, if a changed feature may count as a new one")
    };
    let remedy = match &report.id_properties[..] {
        [] => message!("; no property can serve as the id; hint: give {by_rule}"),
        [best, others @ ..] => {
            let others = if others.is_empty() {
                String::new()
            } else {
                format!(" (or {})", others.join(", "))
            };
            message!(
                "; hint: {}:\n  --id-property {}{others}; hint: or give {by_rule}",
                match report.published {
                    0 => "name a property that identifies them",
                    _ => "add an id in the file, or name a property that all features have",
                },
                output::shell_word(best.as_ref())
            )
        }
    };

    output::refusal::print(&Failure::wrong(message!("{missing}{remedy}")));
    if report.published > 0 {
        output::note(&format!(
            "{} an id; with another id, a published feature is in the topic twice, unless you also delete \
             it with --delete ID, or with --delete-missing if the topic gets only these files",
            output::counted(report.published, "other feature has", "other features have")
        ));
    }
}

/// Says how to read a source topic again, after a run that has published none of it.
pub(super) fn print_source_position(report: &PublishReport, topic: &str) {
    if report.read == 0 {
        output::line(&format!(
            "the group got no new features from {topic}; to read the topic again, give a new --from-group"
        ));
    } else if report.published == 0 && report.rejected > 0 {
        output::warning(&format!(
            "all features from {topic} were skipped, and the group has moved past them"
        ));
    }
}

/// Says how to go on after a run that has not published all its input.
fn print_continuation(report: &PublishReport) {
    if report.interrupted {
        output::line("stopped before the end of the input");
    }
    if report.interrupted || report.failed > 0 {
        output::line(&format!("to continue, repeat with --run {}", report.run));
    }
}

/// Prints the report.
pub(super) fn print(published: &Published, is_dry_run: bool, can_continue: bool) {
    let deleted = published.deleted;
    let unopened = UNOPENED_SOURCES.load(Ordering::Relaxed);
    if unopened > 0 && published.report.read + deleted == unopened {
        return;
    }

    let changes = published.changes.map(|changes| {
        let hidden = match changes.hidden {
            0 => String::new(),
            hidden => format!(", {hidden} hidden by their version"),
        };
        format!(
            "{} added, {} changed, {} unchanged, {deleted} deleted{hidden}",
            changes.added, changes.changed, changes.unchanged
        )
    });
    if is_dry_run {
        let changes = changes.unwrap_or_else(|| format!("{deleted} deleted"));
        output::line(&format!("dry run, nothing is sent: {changes}"));
        if let Some(changes) = published.changes {
            print_ids("would add", &published.added_ids, changes.added);
            print_ids("would change", &published.changed_ids, changes.changed);
        }
        let action = "would delete what the input lacks";
        return print_ids(action, &published.deleted_ids, deleted);
    }

    print_counts(&published.report, changes.as_deref(), unopened);
    if can_continue {
        print_continuation(&published.report);
    }
    if let Some(patches) = &published.report.patches {
        print_patches(patches);
    }
    if deleted > 0 && changes.is_none() {
        output::line(&format!("deleted features: {deleted}"));
    }
    print_ids(
        "deleted what the input lacks",
        &published.deleted_ids,
        deleted,
    );
}

/// Names the first of the `count` features of an action.
fn print_ids(action: &str, ids: &[String], count: u64) {
    if ids.is_empty() {
        return;
    }

    let more = if ids.len() == NAMED_FEATURES && count > ids.len() as u64 {
        ", …"
    } else {
        ""
    };
    let ids = output::one_line(&ids.join(", "));
    output::line(&format!("{action}: {ids}{more}"));
}

fn print_patches(report: &PatchReport) {
    let patches = |count| output::counted(count, "patch", "patches");
    if report.patches > 0 {
        output::line(&format!(
            "{} ({}); a consumer with a cache downloads {} less",
            patches(report.patches),
            output::bytes(report.patch_bytes),
            output::bytes(report.patch_saved_bytes)
        ));
    }
    for (count, what) in [
        (report.patches_too_large, "left out as too large"),
        (report.patch_failures, "could not be made or stored"),
    ] {
        if count > 0 {
            output::line(&format!("{} {what}", patches(count)));
        }
    }
}

fn print_counts(report: &PublishReport, changes: Option<&str>, unopened: u64) {
    let PublishReport { inline, stored, .. } = report;
    output::line(&format!(
        "published {} of {} ({}) in {:.1} s",
        output::strong(report.published),
        output::counted(report.read.saturating_sub(unopened), "feature", "features"),
        output::bytes(report.bytes_read),
        report.seconds,
    ));
    if let Some(changes) = changes {
        output::line(changes);
    }

    if report.published > 0 {
        let saved = match report.bytes_saved {
            0 => String::new(),
            saved => format!(", {} saved by compression", output::bytes(saved)),
        };
        let present = match stored.saturating_sub(report.bodies_written) {
            0 => String::new(),
            present => format!("; the store had {present} already"),
        };
        output::line(&format!(
            "{inline} inline, {stored} in the store ({} written{saved}){present}",
            output::bytes(report.bytes_stored)
        ));
    }

    let routine: fn(&str) = output::line;
    let important: fn(&str) = output::important_line;
    let others = [
        (
            report.bodies_repaired,
            ["damaged body", "damaged bodies"],
            " in the store replaced",
            important,
        ),
        (
            report.bodies_renewed,
            ["old body", "old bodies"],
            " written again, to be kept as long as these events",
            routine,
        ),
        (
            report.open_rings,
            FEATURES,
            " with rings that are not closed; GeoPackage and PostGIS sinks close them (--strict refuses them)",
            routine,
        ),
        (
            report.rejected.saturating_sub(unopened),
            ["rejected feature", "rejected features"],
            "",
            routine,
        ),
        (
            report.failed,
            FEATURES,
            " that could not be sent or stored",
            routine,
        ),
    ];
    for (count, [one, several], what, print) in others {
        if count > 0 {
            print(&format!("{}{what}", output::counted(count, one, several)));
        }
    }

    if let Some(id) = &report.repeated_id {
        output::warning(&format!(
            "{} the id of an earlier one, such as {id:?}, and replaced it unless versions decide; if these are different \
             features, use another --id-property, or --id index if the topic gets only this file",
            output::counted(report.repeated_ids, "feature had", "features had")
        ));
    }
}
