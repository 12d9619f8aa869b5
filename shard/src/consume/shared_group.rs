//! Finds out whether the group of a running copy gives records to another sink.
//!
//! A member commits only offsets that its bookmarks have reached, so another sink leaves the group ahead of
//! bookmarks that stand still. But so does a restore of this sink, until a member has read the records again.

use std::{collections::BTreeMap, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_consumer::Bookmarks;

use super::parts::JobParts;
use crate::state::{CurrentState, committed_offset};

/// Time that a member needs to notice a restore, to join its group again, and to store a bookmark.
const CATCHING_UP: Duration = Duration::from_secs(15);

/// Bookmarks of the partitions that other members of the group read.
pub(super) type OtherBookmarks = BTreeMap<i32, OtherBookmark>;

/// A bookmark, and what is known since it last moved.
#[derive(Clone, Copy, Debug)]
pub(super) struct OtherBookmark {
    next: i64,
    since: Stopwatch,
    /// Offset of the group when it was first seen ahead.
    first_committed: Option<i64>,
}

/// Returns whether the group gives records to another sink. `others` has the bookmarks of the poll before.
pub(super) async fn is_group_shared(
    parts: &JobParts,
    bookmarks: &Bookmarks,
    state: &CurrentState,
    others: &mut OtherBookmarks,
) -> Result<bool, Fault> {
    let before = std::mem::take(others);
    let mut has_moved = false;
    let mut stuck_partitions = Vec::new();
    for (id, range) in &state.span.offsets {
        if bookmarks.is_assigned(*id) {
            continue;
        }
        let next = bookmarks.reached(*id);
        let unmoved_bookmark = before.get(id).filter(|before| before.next == next);
        has_moved |= before.contains_key(id) && unmoved_bookmark.is_none();
        if unmoved_bookmark.is_some() && next < range.end {
            stuck_partitions.push(*id);
        }
        others.insert(
            *id,
            unmoved_bookmark.copied().unwrap_or_else(|| OtherBookmark {
                next,
                since: Stopwatch::start(),
                first_committed: None,
            }),
        );
    }

    // A bookmark that moves shows that the other member has this sink.
    if others.is_empty() || has_moved {
        parts.loads.lock().is_group_shared = false;
    }
    if stuck_partitions.is_empty() || !parts.status.has_joined() {
        return Ok(parts.loads.lock().is_group_shared);
    }

    let group = parts.status.positions().await?;
    bookmarks.refresh().await?;
    let mut is_shared = false;
    for (id, other) in others
        .iter_mut()
        .filter(|(id, _)| stuck_partitions.contains(id))
    {
        let committed = group.get(id).map_or(0, committed_offset);
        if bookmarks.reached(*id) != other.next || committed <= other.next {
            continue;
        }
        // An offset that moves on has a reader. One that stays may be that of a killed member.
        let timeout = if committed > *other.first_committed.get_or_insert(committed) {
            CATCHING_UP
        } else {
            CATCHING_UP + session_timeout(parts)
        };
        is_shared |= other.since.elapsed() >= timeout;
    }

    let mut loads = parts.loads.lock();
    loads.is_group_shared |= is_shared;
    Ok(loads.is_group_shared)
}

/// Returns how long the group keeps the partitions of a killed member.
#[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
fn session_timeout(parts: &JobParts) -> Duration {
    #[cfg(feature = "kafka")]
    if let Some(kafka) = parts.job.connection.place().kafka() {
        return kafka.session_timeout();
    }
    Duration::ZERO
}
