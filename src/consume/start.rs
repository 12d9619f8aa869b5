//! Compares what the group has read with what the sink has, at the start and the end of a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{
    Fault,
    stream::{GroupPosition, GroupProgress, ReplayFrom},
};
use geoclaim_consumer::{
    Bookmarks,
    sink::{CopyPhase, CopyStatus},
};

use super::{gaps::GapWatch, run::JobParts};
use crate::{Notice, Shortfall, sink::SinkUrl, state::CurrentState, topics::blocking};

type Positions = BTreeMap<i32, GroupPosition>;

/// Number of records before a snapshot from which on a new copy loads it. A shorter log costs
/// little, and has every event.
const WORTH_A_LOAD: i64 = 10_000;

/// What must happen before the engine can follow the topic.
pub(super) enum Preparation {
    /// Another process loads the copy.
    Wait,
    /// The copy has no position in the log, or is faster with the snapshot.
    Load,
    /// The sink has missed these records, and cannot be loaded.
    Missed(BTreeMap<i32, Range<i64>>),
    /// The output topic agrees with other areas, or with another state.
    #[cfg(feature = "kafka")]
    Renew,
}

/// State of the topic, the group and the sink at the start of a run.
pub(super) struct RunStart {
    pub(super) state: CurrentState,
    /// `None` if the sink is no replica.
    pub(super) status: Option<CopyStatus>,
    /// `None` if the sink keeps no bookmarks.
    pub(super) bookmarks: Option<Arc<Bookmarks>>,
    /// Why the sink is behind its group, if it is.
    pub(super) cause: Option<Shortfall>,
    pub(super) first: Option<Preparation>,
    /// Takes the place of bookmarks in noticing deleted records.
    pub(super) gaps: Option<Arc<GapWatch>>,
    /// Whether the sink is a topic that is renewed after other areas or another state.
    pub(super) watches_output: bool,
    /// Whether the job goes by the state of the topic.
    pub(super) is_kept: bool,
    /// Where the run starts in each partition.
    pub(super) positions: Positions,
}

impl RunStart {
    /// Reads group and sink, and gives notices.
    pub(super) async fn prepare(parts: &JobParts, state: CurrentState) -> Result<Self, Fault> {
        let JobParts { job, input, .. } = parts;
        if let Some(held) = &job.held {
            held.lock().await.begin(&parts.context, &state).await?;
        }
        let mut start = Self {
            is_kept: parts.uses_state(&state).await,
            state,
            status: None,
            bookmarks: None,
            cause: None,
            first: None,
            gaps: None,
            watches_output: false,
            positions: Positions::new(),
        };
        if let Some(copy) = &parts.copy {
            let is_enough = start.state.is_log_enough();
            let basis = if is_enough {
                &start.state.basis()
            } else {
                "new"
            };
            let status = start.status.insert(copy.status(basis).await?);
            copy.bind(status)?;
            if status.phase == CopyPhase::Loading {
                start.first = Some(Preparation::Wait);
                return Ok(start);
            }
        }
        // Lines keep nothing of the last run.
        let reads_all = job.group.is_none() && job.url == Some(SinkUrl::StandardOutput);
        if let Some(rewind) = input
            .rewind
            .as_ref()
            .filter(|_| reads_all && job.replay.is_none())
        {
            rewind()?;
        }
        let (connection, group) = (job.connection.clone(), parts.status.group.clone());
        let read = move || {
            connection
                .place()
                .positions(connection.topic_name(), &group)?()
        };
        start.positions = blocking(read).await?;
        let of_group = GroupProgress::of(start.positions.values());
        let opened = open_bookmarks(parts, &start.state, &start.positions).await?;
        let is_checked = parts.copy.is_some() && start.can_load(parts);
        let shared = |bookmarks: Bookmarks| match is_checked {
            true => Arc::new(bookmarks.without_redrives()),
            false => Arc::new(bookmarks),
        };
        (start.bookmarks, start.cause) = opened.map(|(it, cause)| (shared(it), cause)).unzip();
        let mut is_set_back = false;
        if let Some(bookmarks) = start.bookmarks.as_ref().filter(|_| job.replay.is_none()) {
            for (partition, at) in &mut start.positions {
                // A local topic has its groups in its file. If that was restored from a backup, the
                // offsets that the copy has read belong to other records now.
                is_set_back |= input.topic_id.is_some() && at.next < bookmarks.reached(*partition);
                let next = bookmarks.next(*partition, at.next - at.missed);
                (at.next, at.missed) = (next.clamp(at.start, at.end), (at.start - next).max(0));
            }
        }
        if let Some(copy) = parts.copy.as_ref().filter(|_| start.is_kept && is_set_back) {
            copy.lower(CopyPhase::Doubtful).await?;
        }
        start.first = start.preparation(parts).await?;
        #[cfg(feature = "kafka")]
        start.prepare_output(parts).await?;
        // Other sinks without bookmarks would forget their features in a restart.
        if job.held.is_some() && job.replay.is_none() {
            start.gaps = Some(Arc::new(GapWatch::new(start.next())));
        }
        if matches!(start.first, None | Some(Preparation::Missed(_))) {
            start.give_notices(parts, of_group).await?;
        }
        Ok(start)
    }

    /// Returns the offset at which the run starts in each partition.
    pub(super) fn next(&self) -> BTreeMap<i32, i64> {
        self.positions
            .iter()
            .map(|(id, at)| (*id, at.next))
            .collect()
    }

    /// Returns whether the topic has deleted records ahead of this run.
    pub(super) fn has_gap(&self) -> bool {
        self.gaps.as_ref().is_some_and(|gaps| gaps.has_gap())
    }

    fn can_load(&self, parts: &JobParts) -> bool {
        self.is_kept && parts.loads.lock().can_load(&self.state)
    }

    /// Returns the offsets that the run needs, and that the topic has deleted.
    pub(super) fn missed(&self, parts: &JobParts) -> BTreeMap<i32, Range<i64>> {
        let missed = |(id, at): (&i32, &GroupPosition)| match parts.job.replay {
            None => (*id, at.start - at.missed..at.start),
            Some(ReplayFrom::Start) => (*id, 0..at.start),
            Some(_) => (*id, 0..0),
        };
        // Features from before a recreation are in no range of offsets.
        let is_new = self.positions.values().all(|at| at.next == 0);
        let needs_older = parts.job.held.is_some() && is_new && self.state.needs_snapshot();
        let missed = self.positions.iter().map(missed);
        missed
            .filter(|(_, range)| needs_older || !range.is_empty())
            .collect()
    }

    /// Decides what comes before the engine. Records in the sink that it will not be right without.
    async fn preparation(&self, parts: &JobParts) -> Result<Option<Preparation>, Fault> {
        let missed = self.missed(parts);
        let can_load = self.can_load(parts);
        let Some((copy, bookmarks)) = parts.copy.as_ref().zip(self.bookmarks.as_ref()) else {
            return Ok((!missed.is_empty()).then_some(Preparation::Missed(missed)));
        };
        if parts.job.replay.is_some() {
            // A replay skips the records that a load has stood for.
            let was_loaded = bookmarks.all().iter().any(|mark| mark.first > 0);
            let needs_state = was_loaded || !missed.is_empty() || !self.state.is_log_enough();
            if can_load && needs_state && parts.replays_all() && !parts.loads.lock().has_loaded() {
                return Ok(Some(Preparation::Load));
            }
            let lacks = missed
                .iter()
                .any(|(id, at)| bookmarks.reached(*id) < at.end);
            if self.is_kept && lacks {
                copy.lower(CopyPhase::Incomplete).await?;
            }
            return Ok(None);
        }
        let reached = |id: &i32| bookmarks.reached(*id);
        let is_new = self.positions.keys().all(|id| reached(id) == 0);
        let is_long = self.state.manifest.offsets.values().sum::<i64>() > WORTH_A_LOAD;
        let has_begun = self.cause == Some(Shortfall::OlderSink);
        let starts_with_load = is_new && !has_begun && (is_long || !self.state.is_log_enough());
        // A topic can lose its end, or be recreated at a broker that has no ids for topics.
        let mut is_beyond = self.positions.iter().any(|(id, at)| reached(id) > at.end);
        if is_beyond {
            let now = crate::state::span(&parts.job.connection).await?.offsets;
            is_beyond = now.iter().any(|(id, range)| reached(id) > range.end);
        }
        if can_load && (!missed.is_empty() || is_beyond || starts_with_load) {
            return Ok(Some(Preparation::Load));
        }
        // A copy may begin in the middle of a plain topic.
        if (!missed.is_empty() && (self.is_kept || has_begun)) || (is_beyond && self.is_kept) {
            copy.lower(CopyPhase::Incomplete).await?;
        }
        if is_beyond {
            let starts = self
                .positions
                .iter()
                .map(|(id, at)| (*id, at.start..at.start));
            bookmarks.set(starts.collect()).await?;
        }
        Ok((!missed.is_empty()).then_some(Preparation::Missed(missed)))
    }

    async fn give_notices(&self, parts: &JobParts, of_group: GroupProgress) -> Result<(), Fault> {
        let (job, notices) = (&parts.job, &parts.status.notices);
        let is_replay = job.replay.is_some();
        let progress = GroupProgress::of(self.positions.values());
        // A replay needs all deleted events.
        let events = if is_replay {
            progress.deleted
        } else {
            progress.missed
        };
        if events > 0 && !(self.is_kept && self.state.is_complete()) {
            notices.give(Notice::DeletedEvents { events });
        }
        let events = of_group.read.saturating_sub(progress.read);
        if let Some(cause) = self.cause.filter(|_| events > 0) {
            notices.give(Notice::ReadingAgain { cause, events });
        }
        if self.cause == Some(Shortfall::NewAreas) && progress.deleted > 0 && !self.is_kept {
            notices.give(Notice::OldAreas);
        }
        let continues_topic = matches!(job.url, Some(SinkUrl::Topic(_))) && progress.read > 0;
        if continues_topic && !is_replay && parts.context.sink.features(0).await?.is_empty() {
            notices.give(Notice::EmptyOutput);
        }
        Ok(())
    }

    /// Ends a run that has reached the end of the topic. Records what a replay has filled.
    pub(super) async fn end(&self, parts: &JobParts) -> Result<(), Fault> {
        // After a trim, only a load gives a position.
        let has_all = !self.is_kept || self.positions.values().all(|at| at.start == 0);
        if let Some(bookmarks) = self
            .bookmarks
            .as_ref()
            .filter(|_| parts.replays_all() && has_all)
        {
            bookmarks.refresh().await?;
            // Otherwise, a consumer with other areas has changed the sink during the replay.
            if !bookmarks.have_other_areas() {
                let is_older = self.cause == Some(Shortfall::NoBookmarks);
                let first = |at: &GroupPosition| if is_older { 0 } else { at.start };
                let behind = self
                    .positions
                    .iter()
                    .filter(|(id, at)| bookmarks.reached(**id) < at.end);
                bookmarks
                    .set(behind.map(|(id, at)| (*id, first(at)..at.end)).collect())
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns why the result of a run to the end of the topic can be smaller than expected.
    pub(super) fn notice_at_end(&self, parts: &JobParts) -> Option<Notice> {
        let report = parts.status.now().report;
        let progress = GroupProgress::of(self.positions.values());
        let group = parts.job.group_name();
        let areas = parts.context.areas.digests().len();
        match (report.consumed, progress.read) {
            _ if parts.loads.lock().has_loaded() => None,
            (0, _) if parts.job.replay.is_some() => None,
            // The start has said what is missing.
            (0, 0) if progress.missed > 0 => None,
            (0, 0) if progress.unread > 0 => Some(Notice::ReadByOthers { group }),
            (0, 0) if progress.deleted == 0 => Some(Notice::EmptyTopic),
            (0, events) => Some(Notice::AlreadyRead { group, events }),
            (consumed, 0) if consumed == report.discarded => Some(Notice::NothingInAreas { areas }),
            _ => None,
        }
    }
}

/// Reads the bookmarks of the sink. Also returns why the sink is behind its group, if it is.
#[allow(deprecated)]
async fn open_bookmarks(
    parts: &JobParts,
    state: &CurrentState,
    group: &Positions,
) -> Result<Option<(Bookmarks, Shortfall)>, Fault> {
    let (job, sink) = (&parts.job, &parts.context.sink);
    let Some(bookmarks) = parts.context.bookmarks(state).await? else {
        return Ok(None);
    };
    // Earlier releases stored only the areas for which the sink has all that its group has read.
    let filled = sink.areas().await?.map(BTreeSet::from_iter);
    let is_filled = filled.as_ref() == Some(&parts.context.digests());
    let cause = if bookmarks.have_other_areas() {
        Shortfall::NewAreas
    } else if !bookmarks.all().is_empty() {
        Shortfall::OlderSink
    } else if filled.is_some() || !sink.features(0).await?.is_empty() {
        Shortfall::NoBookmarks
    } else {
        Shortfall::NewSink
    };
    let is_replay = job.replay.is_some();
    let ranges: Vec<_> = match cause {
        // The replay changes the sink with its own areas.
        Shortfall::NewAreas if is_replay => {
            let all = bookmarks.all().into_iter();
            all.map(|mark| (mark.partition, mark.first..0)).collect()
        }
        Shortfall::NewSink | Shortfall::NoBookmarks
            if (is_filled || job.trusts_group) && !is_replay =>
        {
            let read = group.iter().map(|(id, at)| (*id, 0..at.next - at.missed));
            read.collect()
        }
        Shortfall::NoBookmarks if is_filled => Vec::new(),
        // The sink may have read records that the topic has deleted, and may wait for their redrive.
        Shortfall::NoBookmarks => group.keys().map(|id| (*id, 0..0)).collect(),
        _ => Vec::new(),
    };
    if !ranges.is_empty() {
        bookmarks.set(ranges).await?;
    }
    // These areas must not vouch for another topic, or for a sink with changes of other areas.
    if filled.is_some_and(|filled| !filled.is_empty()) && !bookmarks.all().is_empty() {
        sink.store_areas(Vec::new()).await?;
    }
    let bookmarks = if is_replay {
        bookmarks.of_replay()
    } else {
        bookmarks
    };
    Ok(Some((bookmarks, cause)))
}
