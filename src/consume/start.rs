//! Compares what the group has read with what the sink has, at the start and the end of a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{
    Digest, Fault,
    stream::{GroupPosition, GroupProgress, ReplayFrom},
};
use geoclaim_consumer::{Bookmarks, ConsumeReport, areas::AreaSet};

use super::run::JobParts;
use crate::{Notice, Shortfall, sink::SinkUrl, topics::blocking};

type Positions = BTreeMap<i32, GroupPosition>;

/// State of the group and of the sink at the start of a run.
pub(super) struct RunStart {
    /// `None` if the sink keeps no bookmarks.
    pub(super) bookmarks: Option<Arc<Bookmarks>>,
    /// Whether the sink has data from before its bookmarks.
    is_older: bool,
    /// Where the run starts in each partition.
    positions: Positions,
}

impl RunStart {
    /// Reads the state, and gives notices.
    pub(super) async fn prepare(parts: &JobParts) -> Result<Self, Fault> {
        let JobParts {
            job,
            input,
            sink,
            status,
            ..
        } = parts;
        let is_replay = job.replay.is_some();
        // Lines keep nothing of the last run.
        let reads_all = job.group.is_none() && job.url == Some(SinkUrl::StandardOutput);
        if let Some(rewind) = input.rewind.as_ref().filter(|_| reads_all && !is_replay) {
            rewind()?;
        }
        let (connection, group) = (job.connection.clone(), status.group.clone());
        let read = move || {
            connection
                .place()
                .positions(connection.topic_name(), &group)?()
        };
        let mut positions = blocking(read).await?;
        let of_group = GroupProgress::of(positions.values());
        let (bookmarks, cause) = open_bookmarks(parts, &positions).await?.unzip();
        if let Some(bookmarks) = bookmarks.as_ref().filter(|_| !is_replay) {
            for (partition, at) in &mut positions {
                let next = bookmarks.reached(*partition).min(at.next - at.missed);
                (at.next, at.missed) = (next.max(at.start), (at.start - next).max(0));
            }
        }
        let progress = GroupProgress::of(positions.values());
        // A replay needs all deleted events.
        let events = if is_replay {
            progress.deleted
        } else {
            progress.missed
        };
        if events > 0 {
            status.notices.give(Notice::DeletedEvents { events });
        }
        let events = of_group.read - progress.read;
        if let Some(cause) = cause.filter(|_| events > 0) {
            status.notices.give(Notice::ReadingAgain { cause, events });
        }
        if cause == Some(Shortfall::NewAreas) && progress.deleted > 0 {
            status.notices.give(Notice::OldAreas);
        }
        let continues_topic = matches!(job.url, Some(SinkUrl::Topic(_))) && progress.read > 0;
        if continues_topic && !is_replay && sink.features(0).await?.is_empty() {
            status.notices.give(Notice::EmptyOutput);
        }
        Ok(Self {
            bookmarks: bookmarks.map(Arc::new),
            is_older: cause == Some(Shortfall::NoBookmarks),
            positions,
        })
    }

    /// Ends a run that has reached the end of the topic. Records what a replay has filled, and says
    /// why the result can be smaller than expected.
    pub(super) async fn end(&self, parts: &JobParts, report: &ConsumeReport) -> Result<(), Fault> {
        let job = &parts.job;
        let has_all_areas = job.areas.selected_digests().count() == job.areas.digests().len();
        let is_whole = matches!(job.replay, Some(ReplayFrom::Start)) && has_all_areas;
        if let Some(bookmarks) = self.bookmarks.as_ref().filter(|_| is_whole) {
            bookmarks.refresh().await?;
            // Otherwise, a consumer with other areas has changed the sink during the replay.
            if !bookmarks.have_other_areas() {
                let first = |at: &GroupPosition| if self.is_older { 0 } else { at.start };
                let behind = self
                    .positions
                    .iter()
                    .filter(|(id, at)| bookmarks.reached(**id) < at.end);
                bookmarks
                    .set(behind.map(|(id, at)| (*id, first(at)..at.end)).collect())
                    .await?;
            }
        }
        if let Some(notice) = self.notice_at_end(parts, report).filter(|_| job.until_end) {
            parts.status.notices.give(notice);
        }
        Ok(())
    }

    fn notice_at_end(&self, parts: &JobParts, report: &ConsumeReport) -> Option<Notice> {
        let progress = GroupProgress::of(self.positions.values());
        let group = parts.job.group_name();
        let areas = parts.job.areas.digests().len();
        match (report.consumed, progress.read) {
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
async fn open_bookmarks(
    parts: &JobParts,
    group: &Positions,
) -> Result<Option<(Bookmarks, Shortfall)>, Fault> {
    let JobParts {
        job, input, sink, ..
    } = parts;
    let selected = digests(&job.areas, job.is_clipping);
    let areas = combined(&selected);
    let starts = group.iter().map(|(id, at)| (*id, at.start)).collect();
    let opened = Bookmarks::open(Arc::clone(sink), input.identity.clone(), areas, starts);
    let Some(bookmarks) = opened.await? else {
        return Ok(None);
    };
    // Earlier releases stored only the areas for which the sink has all that its group has read.
    let filled = sink.areas().await?.map(BTreeSet::from_iter);
    let is_filled = filled.as_ref() == Some(&selected);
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

/// Returns the digests of the areas. With clipping, they are inverted, so that a sink with whole
/// features does not count as filled with clipped ones.
pub(super) fn digests(areas: &AreaSet, is_clipping: bool) -> BTreeSet<u64> {
    let digest = |area: &u64| if is_clipping { !area } else { *area };
    areas.digests().iter().map(digest).collect()
}

/// Returns the digest that bookmarks have for these areas.
fn combined(digests: &BTreeSet<u64>) -> i64 {
    let bytes: Vec<u8> = digests
        .iter()
        .flat_map(|digest| digest.to_le_bytes())
        .collect();
    let [a, b, c, d, e, f, g, h, ..] = *Digest::of(&bytes).as_bytes();
    i64::from_le_bytes([a, b, c, d, e, f, g, h])
}
