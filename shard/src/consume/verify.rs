//! Job that compares a regional copy with the state of its topic.

use std::{collections::BTreeMap, time::Duration};

use geoclaim_common::{Fault, FaultKind, Message, Setting, ToMessage, clock::Stopwatch, telemetry};

use super::{ConsumeJob, verify_tables::verify_tables};
#[cfg(feature = "kafka")]
use crate::state::route::{TopicRoute, routed_state};
use crate::{
    CopyGap, JobFuture, StateProgress, Verified,
    copy::{
        BOOKMARK_TIMEOUT, CopyContext, CopyTypes, Depth, Findings, LoadEnd, LoadKind, RegionalCopy,
        records_behind, without_applied_changes,
    },
    notice::{COMPLETING, NoticeList},
    parts::Snapshots,
    sink::SinkUrl,
    state::{CurrentState, GroupGaps},
};

/// Number of features of each kind that the result names.
pub(super) const EXAMPLES: usize = 100;

/// Job that answers whether a copy is complete and current. It compares the values of all rows, so
/// it downloads the stored bodies of the region. It also checks the spatial index and the types of the
/// columns. It can run beside a consumer, and writes nothing to the sink unless it repairs.
///
/// Made by [`ConsumeJob::verify`].
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct VerifyJob {
    job: ConsumeJob,
    repairs: bool,
    progress: StateProgress,
}

impl ConsumeJob {
    /// Compares the sink with the state of the topic, instead of consuming. Give the job the areas,
    /// the clipping and the names of the consumer. The sink must be a GeoPackage or PostGIS.
    ///
    /// For a template, [`Verified::tables`] has the result of each table.
    pub fn verify(self) -> VerifyJob {
        VerifyJob {
            job: self,
            repairs: false,
            progress: StateProgress::default(),
        }
    }
}

impl VerifyJob {
    /// Makes the copy equal first. A running consumer pauses meanwhile.
    ///
    /// The job refuses other areas, another filter or other clipping than the copy has. In PostGIS, it
    /// also refuses a new name of a consumer if the layer has the topic under another.
    pub fn repair(mut self) -> Self {
        self.repairs = true;
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    /// Opens the sink, verifies its copy, and closes the sink also if that fails.
    async fn run(mut self) -> Result<Verified, Fault> {
        let started = Stopwatch::start();
        if let Some(template) = self.job.connection.template()? {
            let verify = |job| {
                let of_table = Self {
                    job,
                    repairs: self.repairs,
                    progress: self.progress.clone(),
                };
                of_table.into_future()
            };
            return verify_tables(self.job, &template, verify).await;
        }
        self.job.check_single_topic()?;
        self.job.check()?;
        self.job.read_selection();

        match self.job.url() {
            Some(url) if !url.keeps_state() => return Err(no_replica()),
            Some(SinkUrl::GeoPackage(file))
                if !self.repairs && !std::path::Path::new(file).exists() =>
            {
                let detail = message!(
                    "cannot verify {file}: it does not exist; hint: check its name, or consume into it"
                );
                return Err(Fault::new(FaultKind::Missing, detail));
            }
            Some(url) if self.repairs => url.check_layer(&self.job.options).await?,
            _ => {}
        }

        self.job.options.is_read_only = !self.repairs;
        let connection = self.job.connection.clone();
        let span = crate::state::span(&connection).await?;
        let store = connection.readable_store().await?;
        let local_id = connection.place().is_local().then_some(&*span.id);
        let default_name = self.job.default_name(local_id).await;
        let name = self.job.name.clone().unwrap_or(default_name);
        let notices = NoticeList::new(connection.notice_handler());
        let mut context = self.job.open_sink(store, &name, None, notices).await?;
        context.progress = self.progress.in_spool(context.progress.spool());

        let verified = async {
            let layer_flaw = context.second_owner_problem(&name, &span.id).await?;
            if self.repairs {
                if let Some(problem) = &layer_flaw {
                    let detail = message!("cannot repair the copy: {problem}");
                    return Err(Fault::configuration(detail));
                }
                context.check_repair(&name, &span.id).await?;
            }

            let open = context
                .open_copy(&name, &span.id, self.job.layer_address(), self.repairs)
                .await?
                .ok_or_else(no_replica)?;
            Ok::<_, Fault>(Verified {
                other_owners: open.others,
                layer_flaw: layer_flaw.as_ref().map(Message::sentence),
                ..verify(&context, &open.copy, self.repairs).await?
            })
        }
        .await;
        let close_outcome = context.sink.close().await;
        let verified = verified?;

        // A copy that was chosen only by its name can have any group.
        let knows_group = self.job.group.is_some() || self.job.name.is_none();
        if self.repairs && knows_group && verified.is_equal() {
            let snapshots = Snapshots::of(&context.store, connection.topic_name(), local_id);
            let group = match &self.job.assignment {
                Some(assignment) => assignment.group.clone(),
                None => self.job.group_name(),
            };
            let gaps = GroupGaps::of(snapshots, &group);
            if let Err(fault) = gaps.mark(false).await {
                telemetry::minor_failure("save that the copy is complete", &fault);
            }
        }

        tracing::info!(
            equal = verified.equal,
            missing = verified.missing,
            different = verified.different,
            extra = verified.extra,
            "compared the copy with the state of the topic"
        );
        close_outcome.map(|()| Verified {
            snapshot_bytes: context.progress.bytes_read(),
            seconds: started.elapsed().as_secs_f64(),
            ..verified
        })
    }
}

/// Compares all rows of a copy with the state of the topic. With `repairs`, first loads the state
/// into the copy.
async fn verify(
    context: &CopyContext,
    copy: &RegionalCopy,
    repairs: bool,
) -> Result<Verified, Fault> {
    let mut state = complete_state(context).await?;
    let check = context
        .sink
        .replica()
        .and_then(|replica| replica.layer_check());
    let types = CopyTypes::open(context, copy, &state).await?;
    if repairs {
        if let Some(check) = check {
            // A damaged index would make the writes of the load fail.
            if check.index_flaw().await?.is_some() {
                check.rebuild_index().await?;
            }
            check.restore_system().await?;
        }
        types.follow_now().await?;
        loop {
            copy.wait_for_load(&context.notices).await?;
            let end = context
                .load(copy, LoadKind::Repair, std::future::pending())
                .await?;
            state = state.again().await?;
            // `Left` means that another process loads the copy, so the repair waits and begins
            // anew.
            if end != LoadEnd::Left {
                break;
            }
        }
        // The load can have replaced the values that kept a column from its type.
        types.follow_now().await?;
    }
    let repair = context.counters.report(0.0);

    let region = context.region(context.with_release(state).await?).await?;
    let state = region.reader.state.clone();
    if !region.reader.is_complete() {
        return Err(incomplete_state(state));
    }

    // The router can have changed the area meanwhile.
    #[cfg(feature = "kafka")]
    check_route(context, &state).await?;

    let behind = match context.bookmarks(&state).await? {
        Some(bookmarks) => records_behind(&bookmarks, &state, BOOKMARK_TIMEOUT).await?,
        None => None,
    };
    let (findings, other_rows) = context
        .reconcile(copy, region, Depth::Bodies, false)
        .await?;
    let Findings {
        equal,
        named,
        mut unnamed,
        ..
    } = without_applied_changes(findings, state, copy, &context.progress).await?;
    let (index_flaw, column_flaws) = match check {
        Some(check) => (
            check.index_flaw().await?,
            check
                .column_flaws(&types.read(Duration::MAX).await?, repairs)
                .await?,
        ),
        None => Default::default(),
    };

    let differences_by_id: BTreeMap<_, _> = named.into_iter().collect();
    let mut example_counts = [0; 3];
    let mut examples = BTreeMap::new();
    for (id, (kind, _)) in differences_by_id {
        let index = Findings::index_of(kind);
        // With the named differences added, `unnamed` holds the totals.
        unnamed[index] += 1;
        example_counts[index] += 1;
        if example_counts[index] <= EXAMPLES {
            examples.insert(id, kind);
        }
    }

    let [missing, extra, different] = unnamed;
    Ok(Verified {
        behind,
        equal,
        missing,
        extra,
        different,
        foreign: other_rows.foreign,
        unreadable: context.counters.report(0.0).dead_lettered - repair.dead_lettered,
        index_flaw,
        column_flaws,
        examples,
        repaired: repair.applied + repair.left,
        ..Verified::default()
    })
}

/// Returns the state to compare with, or refuses an incomplete one. Waits for the router of a regional topic.
pub(super) async fn complete_state(context: &CopyContext) -> Result<CurrentState, Fault> {
    let state = context.current_state().await?;
    if !state.is_complete() {
        return Err(incomplete_state(state));
    }
    #[cfg(feature = "kafka")]
    let state = {
        check_route(context, &state).await?;
        routed_state(state).await?
    };
    Ok(state)
}

/// Refuses a regional topic whose state is not that of the source within the areas.
#[cfg(feature = "kafka")]
async fn check_route(context: &CopyContext, state: &CurrentState) -> Result<(), Fault> {
    let Some(route) = TopicRoute::of(state).await? else {
        return Ok(());
    };
    route.check("read", &context.selection.areas).await?;
    if let Some(cause) = route.retirement() {
        let detail =
            message!("cannot verify the copy: {cause}; hint: give the router that area again");
        return Err(Fault::new(FaultKind::Missing, detail));
    }
    route.check_resynced(&context.selection.areas).await?;
    route.check_offsets(&state.span.ends(), "try again")
}

fn no_replica() -> Fault {
    Fault::configuration(
        message!("cannot verify the sink: it does not keep features; hint: for a service, give its table instead (geoclaim verify --rows); hint: otherwise, use gpkg:FILE or postgres://…"),
    )
    .about(Setting::Sink)
}

/// Returns the fault for a state that a copy cannot be compared with.
pub(super) fn incomplete_state(state: CurrentState) -> Fault {
    let why = if state.is_kept() {
        CopyGap::IncompleteState.to_message()
    } else {
        message!(
            "the topic has deleted events, and keeps no state; hint: write a snapshot (geoclaim snapshot), then {COMPLETING}"
        )
    };

    state.damage.unwrap_or_else(|| {
        Fault::new(
            FaultKind::Missing,
            message!("cannot verify the copy: {why}"),
        )
    })
}

impl IntoFuture for VerifyJob {
    type Output = Result<Verified, Fault>;
    type IntoFuture = JobFuture<Verified>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
