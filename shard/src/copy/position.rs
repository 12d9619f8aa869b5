//! Where the bookmarks of a copy are in the log.

use std::{collections::BTreeMap, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_consumer::Bookmarks;

use crate::state::CurrentState;

/// Time within which the bookmarks of a running consumer move.
pub(crate) const BOOKMARK_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Returns whether the copy has bookmarks, and all of them are for its areas.
fn has_position(bookmarks: &Bookmarks) -> bool {
    !bookmarks.all().is_empty() && !bookmarks.have_other_areas()
}

/// Returns the offsets of the bookmarks, if the copy has followed the topic beyond the snapshot.
pub(crate) fn position_in_tail(
    bookmarks: &Bookmarks,
    state: &CurrentState,
) -> Option<BTreeMap<i32, i64>> {
    if !has_position(bookmarks) {
        return None;
    }
    state
        .tail()
        .into_iter()
        .map(|(id, tail)| {
            let next = bookmarks.reached(id);
            (tail.start..=tail.end)
                .contains(&next)
                .then_some((id, next))
        })
        .collect()
}

/// Does the same for bookmarks that keep moving. One that has passed the end of the state counts as there.
pub(super) fn position_within(
    bookmarks: &Bookmarks,
    state: &CurrentState,
) -> Option<BTreeMap<i32, i64>> {
    if !has_position(bookmarks) {
        return None;
    }
    state
        .tail()
        .into_iter()
        .map(|(id, tail)| {
            let next = bookmarks.reached(id);
            (tail.start <= next).then_some((id, next.min(tail.end)))
        })
        .collect()
}

/// Returns how many records of a state the copy has not read; `None` if it has no position for its
/// areas. Waits while the bookmarks move at least once within `timeout`.
pub(crate) async fn records_behind(
    bookmarks: &Bookmarks,
    state: &CurrentState,
    timeout: Duration,
) -> Result<Option<u64>, Fault> {
    let count = || {
        let unread = state
            .span
            .offsets
            .iter()
            .map(|(id, range)| (range.end - bookmarks.reached(*id)).max(0));
        has_position(bookmarks).then(|| unread.sum::<i64>().unsigned_abs())
    };

    let mut behind = count();
    let mut last_move = Stopwatch::start();
    while behind > Some(0) && last_move.elapsed() < timeout {
        tokio::time::sleep(Duration::from_millis(100)).await;
        bookmarks.refresh().await?;
        if count() != behind {
            behind = count();
            last_move = Stopwatch::start();
        }
    }
    Ok(behind)
}
