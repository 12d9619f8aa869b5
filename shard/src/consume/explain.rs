//! Notices that say why a run reads more or less than a user may expect.

use geoclaim_common::{Fault, stream::GroupProgress};

use super::{parts::JobParts, plan::StateKind, start::RunStart};
use crate::{Notice, Shortfall, sink::SinkUrl};

impl RunStart {
    /// Says what the sink lacks at the start.
    pub(super) async fn give_notices(&self, parts: &JobParts) -> Result<(), Fault> {
        let job = &parts.job;
        let notices = &parts.status.notices;
        let is_replay = job.replay.is_some();
        let progress = GroupProgress::of(self.positions.values());

        // A replay needs all deleted events.
        let events = if is_replay {
            progress.deleted
        } else {
            progress.missed
        };
        if events > 0 && self.state_kind != StateKind::Complete {
            notices.give(Notice::DeletedEvents { events });
        }

        // A sink that is behind its group reads the difference again.
        let events = GroupProgress::of(self.group_positions.values())
            .read
            .saturating_sub(progress.read);
        if let Some(cause) = self.cause
            && events > 0
        {
            notices.give(Notice::ReadingAgain { cause, events });
        }
        if self.cause == Some(Shortfall::NewAreas)
            && progress.deleted > 0
            && !self.state_kind.is_kept()
        {
            notices.give(Notice::OldAreas);
        }

        let continues_topic = matches!(job.url(), Some(SinkUrl::Topic(_))) && progress.read > 0;
        if continues_topic && !is_replay && parts.context.sink.features(0).await?.is_empty() {
            notices.give(Notice::EmptyOutput);
        }
        Ok(())
    }

    /// Returns why the result of a run to the end of the topic can be smaller than expected.
    pub(super) fn notice_at_end(&self, parts: &JobParts) -> Option<Notice> {
        let report = parts.status.now().report;
        let progress = GroupProgress::of(self.positions.values());
        let group = parts.job.group_name();
        let areas = &parts.context.selection.areas;
        let nothing = match areas.filter() {
            Some(_) => Notice::NothingMatches,
            None => Notice::NothingInAreas {
                areas: areas.digests().len(),
            },
        };
        if parts.loads.lock().has_changed {
            return None;
        }

        // The pair counts the events that this run has consumed, and those read before it.
        match (report.consumed, progress.read) {
            (0, _) if parts.job.replay.is_some() => None,
            (0, 0) if self.state_offsets.values().any(|offset| *offset > 0) => Some(nothing),
            // The start has said what is missing.
            (0, 0) if progress.missed > 0 => None,
            (0, 0) if progress.unread > 0 => Some(Notice::ReadByOthers { group }),
            // A template has found the topic, so its name is right, and its table is empty.
            (0, 0) if progress.deleted == 0 && parts.job.connection.table().is_some() => None,
            (0, 0) if progress.deleted == 0 => Some(Notice::EmptyTopic),
            (0, events) => Some(Notice::AlreadyRead { group, events }),
            (consumed, 0) if consumed == report.discarded => Some(nothing),
            _ => None,
        }
    }
}
