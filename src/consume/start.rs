//! Compares what the group has read with what the sink has, at the start and the end of a run.

use std::sync::Arc;

use geoclaim_common::{
    Fault,
    stream::{GroupProgress, ReplayFrom},
};
use geoclaim_consumer::{ConsumeReport, sink::Sink};

use super::{ConsumeJob, filled_areas::FilledAreas, input::ConsumerInput};
use crate::{Notice, notice::NoticeList, sink::SinkUrl};

/// State of the group and of the sink at the start of a run.
pub(super) struct RunStart {
    /// Whether the run stops at the end of the topic.
    pub(super) has_end: bool,
    /// Digests of the areas whose features the sink has after a replay of the whole topic.
    filled_by_replay: Option<Vec<u64>>,
    /// Whether the end can need a notice.
    explains_end: bool,
    is_replay: bool,
    /// How much of the topic the group had read before.
    progress: GroupProgress,
    group: String,
    areas: usize,
}

impl RunStart {
    /// Reads the state, and gives notices. Rewinds a local topic if the sink lacks features.
    pub(super) async fn prepare(
        job: &ConsumeJob,
        input: &ConsumerInput,
        sink: &Arc<dyn Sink>,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        let is_replay = job.replay.is_some();
        let rewind = input.rewind.as_ref();
        let mut progress = input.progress;
        // Lines keep nothing of the last run.
        let reads_all = job.group.is_none() && job.url == Some(SinkUrl::StandardOutput);
        if let Some(rewind) = rewind.filter(|_| reads_all && !is_replay) {
            rewind()?;
            progress.read = 0;
        }
        // A replay needs all deleted events.
        let events = if is_replay {
            progress.deleted
        } else {
            progress.missed
        };
        if events > 0 {
            notices.give(Notice::DeletedEvents { events });
        }
        let filled = FilledAreas::read(sink, &job.areas, job.is_clipping).await?;
        let keeps_state = match &job.url {
            Some(url) => url.keeps_state(),
            None => filled.are_kept_by(sink).await?,
        };
        let is_topic = matches!(job.url, Some(SinkUrl::Topic(_)));
        let lacking = if is_replay {
            filled.begin_replay(sink).await.map(|()| None)?
        } else if keeps_state {
            filled.begin(sink, rewind, &mut progress, notices).await?
        } else {
            (is_topic && progress.read > 0 && filled.is_new_sink).then_some(Notice::EmptyOutput)
        };
        let is_explained = matches!(lacking, Some(Notice::NewSink | Notice::NewAreas));
        if let Some(notice) = lacking {
            notices.give(notice);
        }
        let areas = job.areas.all().ids().len();
        let has_all_areas = job.areas.selected_digests().count() == areas;
        let is_whole = matches!(job.replay, Some(ReplayFrom::Start));
        Ok(Self {
            has_end: job.until_end || is_replay,
            filled_by_replay: is_whole.then(|| filled.after_replay(has_all_areas)),
            explains_end: job.until_end && !is_explained,
            is_replay,
            progress,
            group: job.group_name(),
            areas,
        })
    }

    /// Ends a run that has reached the end of the topic. Stores the areas that a replay has filled,
    /// and says why the result can be smaller than expected.
    pub(super) async fn end(
        mut self,
        sink: &Arc<dyn Sink>,
        report: &ConsumeReport,
        notices: &NoticeList,
    ) -> Result<(), Fault> {
        if let Some(digests) = self.filled_by_replay.take() {
            sink.store_areas(digests).await?;
        }
        if let Some(notice) = self.notice_at_end(report) {
            notices.give(notice);
        }
        Ok(())
    }

    fn notice_at_end(self, report: &ConsumeReport) -> Option<Notice> {
        let Self {
            progress,
            group,
            areas,
            ..
        } = self;
        match (report.consumed, progress.read) {
            _ if !self.explains_end => None,
            (0, _) if self.is_replay => None,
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
