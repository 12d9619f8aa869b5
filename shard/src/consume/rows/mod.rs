//! Job that compares any table with the state of its topic, and lets the table's group repair it.
//!
//! The table changes while it is read. So the job reads the offsets of the group first, then the rows, and
//! then the state. A feature whose last change is before those offsets has been the same all the time.
//!
//! - `table.rs` keeps the rows in temporary files.
//! - `compare.rs` pairs them with the features, and `values.rs` and `geometry.rs` judge one pair.

mod compare;
mod geometry;
mod table;
mod values;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Setting,
    clock::TEST_SPEED,
    clock::{Stopwatch, SystemClock},
    values::without_last_zeros,
};
use geoclaim_consumer::sink::RowDifference;
use serde::Serialize;

use super::{ConsumeJob, GivenSink, verify::complete_state};
use crate::{
    JobFuture, StateProgress, Verified,
    base::delete_limit::{DeleteLimit, DeleteRule, Turnover},
    base::worker::Worker,
    notice::NoticeList,
    order::{GroupRepair, has_members},
    state::{committed_offsets, positions},
};
use compare::{RowComparer, RowFindings};
pub use table::{HandlerTable, RowCollector, RowContents};

/// Maximum number of features that a repair lists at a time.
const LISTED_FEATURES: usize = 100_000;

/// Job that answers whether a table of yours equals the state within the selection of its consumer. It compares the ids,
/// and those of the geometry and the properties that the table has. It never writes to the table.
///
/// Made by [`ConsumeJob::verify_rows`].
#[must_use = "a job does nothing until it is awaited"]
pub struct VerifyRowsJob {
    job: ConsumeJob,
    rows: HandlerTable,
    /// Limit for the extra rows; `None` unless the job repairs.
    repair_limit: Option<DeleteLimit>,
    progress: StateProgress,
}

/// Result of a [`VerifyRowsJob`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct VerifiedRows {
    /// How the rows have differed when they were read. Its `repaired` counts the features that the group has delivered since.
    #[serde(flatten)]
    pub verified: Verified,
    /// Features that are not compared, because the group had not yet passed their last change.
    pub undecided: u64,
    /// Features with several rows. They also count as different, and no repair removes a row of them.
    pub repeated: u64,
    /// The compared columns, with `geometry` among them, and the number of rows that differ in each.
    pub columns: BTreeMap<String, u64>,
    /// The state has the records before these offsets, by partition.
    pub offsets: BTreeMap<i32, i64>,
    /// Time at which these were the ends of the topic, in RFC 3339.
    pub time: String,
    /// Wrong features that the group has not delivered during a repair.
    pub pending: u64,
    /// Whether that is because the group has no member.
    pub is_group_stopped: bool,
}

impl ConsumeJob {
    /// Compares the rows of a table with the state of the topic, instead of consuming. Give the job the group, the
    /// areas, the filter and the clipping of the table's consumer. Its sink is not used.
    ///
    /// Without a group, the table must have all changes from before the job.
    pub fn verify_rows(self, rows: HandlerTable) -> VerifyRowsJob {
        VerifyRowsJob {
            progress: StateProgress::default().in_spool(&self.settings.spool),
            job: self,
            rows,
            repair_limit: None,
        }
    }
}

impl VerifyRowsJob {
    /// Lets the group deliver the last change of each wrong feature, and a removal for each extra row. The job waits
    /// while the group has members, which begin within two minutes.
    ///
    /// It refuses more extra rows than the limit, and a group without checkpoints or with another selection.
    pub fn repair(mut self, max_delete: DeleteLimit) -> Self {
        self.repair_limit = Some(max_delete);
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    async fn run(mut self) -> Result<VerifiedRows, Fault> {
        let started = Stopwatch::start();
        let connection = self.job.connection.clone();
        if let Some(template) = connection.template()? {
            return Err(Fault::configuration(message!(
                "cannot compare one table with all topics of {template}; hint: name the topic of that table, and its group GROUP.TABLE"
            )));
        }

        let comparer = RowComparer::new(self.progress.spool());
        self.job.read_selection();
        self.job.sink = GivenSink::Own(Arc::new(comparer.clone()));
        let store = connection.readable_store().await?;
        let notices = NoticeList::new(connection.notice_handler());
        let mut context = self.job.open_sink(store, "", None, notices).await?;
        context.progress = self.progress;

        let state = complete_state(&context).await?;
        let group = self.job.group.as_deref();
        let repair = match self.repair_limit {
            Some(limit) => Some((GroupRepair::open(&context, &state, group).await?, limit)),
            None => None,
        };
        let mut passed = state.span.ends();
        if let Some(group) = group {
            passed.extend(committed_offsets(&positions(&connection, group).await?));
            // Each feature would be undecided, so a misspelled group would pass.
            if passed.values().all(|next| *next == 0) && !state.is_empty() {
                let detail = message!(
                    "cannot verify the rows: the group {group} has no offsets in the topic {}; hint: check both names, or start the group; the consumer of a template has the groups GROUP.TABLE",
                    connection.topic_name()
                );
                return Err(Fault::configuration(detail).about(Setting::Group));
            }
        }

        let table = Worker::run(&context.progress, self.rows.0).await?;
        let time = SystemClock.now().to_rfc3339();
        let state = complete_state(&context).await?;
        let findings = comparer.compare(&context, table, state, passed).await?;

        let group = self.job.group;
        Worker::run(&context.progress, move |worker| {
            let mut report = findings.report()?;
            let is_blind = report.verified.equal == 0 && report.verified.is_equal();
            // Under a running group, each feature of a small and busy table can be undecided too.
            if is_blind
                && report.undecided > 0
                && let Some(group) = &group
                && !has_members(&connection, group)?
            {
                return Err(Fault::new(FaultKind::Missing, message!(
                    "cannot verify the rows: the group {group} is stopped, and has passed the last change of no feature; hint: let it catch up"
                )));
            }
            if let Some((repair, limit)) = repair {
                deliver(&findings, &repair, limit, &mut report, worker)?;
            }
            report.time = time;
            report.verified.snapshot_bytes = worker.progress.bytes_read();
            report.verified.seconds = started.elapsed().as_secs_f64();
            Ok(report)
        })
        .await
    }
}

/// Lets the group deliver the wrong features, one list after the other. Ends with the first list of which some remain.
fn deliver(
    findings: &RowFindings,
    repair: &GroupRepair,
    limit: DeleteLimit,
    report: &mut VerifiedRows,
    worker: &Worker,
) -> Result<(), Fault> {
    check_spelling(findings)?;
    let verified = &mut report.verified;
    let extra = verified.extra;
    let rows = verified.equal + verified.different + extra;
    if !DeleteRule::Plain(limit).allows(Turnover::new(rows, extra, 0)) {
        let detail = message!(
            "cannot repair the table: {extra} of its {rows} rows are extra, and the limit is {limit}; hint: check that the table and its ids are those of this group, or raise the limit"
        );
        return Err(Fault::malformed(detail).about(Setting::MaxDelete));
    }

    report.pending = verified.missing + verified.different + extra;
    worker.begin("features delivered by the group, which begins within two minutes");
    worker.count_to(report.pending);
    let mut ids = findings.wrong()?.map(|finding| Ok(finding?.id));
    while report.pending > 0 {
        let list = ids
            .by_ref()
            .take(LISTED_FEATURES.div_ceil(*TEST_SPEED as usize));
        let list = list.collect::<Result<Vec<_>, Fault>>()?;
        let delivered = repair.deliver(&list, worker)?;
        worker.count_many(delivered)?;
        verified.repaired += delivered;
        report.pending -= delivered;
        if delivered < list.len() as u64 {
            report.is_group_stopped = !repair.has_members()?;
            break;
        }
    }
    Ok(())
}

/// Refuses an extra id that the type of a column can have made of a missing one, as `1234` of `01234`. Its
/// removal would delete the row of that feature.
fn check_spelling(findings: &RowFindings) -> Result<(), Fault> {
    let plain = |id: &str| {
        let id = id.trim_start_matches([' ', '{', '+', '0']);
        without_last_zeros(id.trim_end_matches([' ', '}'])).to_lowercase()
    };
    let mut extra_ids = HashMap::new();
    for row in findings.wrong()? {
        let row = row?;
        if row.kind == RowDifference::Extra {
            extra_ids.insert(plain(&row.id), row.id);
        }
    }

    for row in findings.wrong()? {
        let row = row?;
        if row.kind == RowDifference::Missing
            && let Some(extra) = extra_ids.get(&plain(&row.id))
        {
            return Err(Fault::new(
                FaultKind::Rejected,
                message!(
                    "cannot repair the table: its extra row {extra:?} can be that of the missing feature {:?}; hint: give the ids as the features spell them, or delete that row yourself",
                    row.id
                ),
            ));
        }
    }
    Ok(())
}

impl IntoFuture for VerifyRowsJob {
    type Output = Result<VerifiedRows, Fault>;
    type IntoFuture = JobFuture<VerifiedRows>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
