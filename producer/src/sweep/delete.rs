//! Deletes candidates: one last check, then one delete request for each.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use geoclaim_common::{
    Fault, Timestamp,
    clock::Moment,
    key,
    store::{StoreClock, fault_of, found},
};
use object_store::{Error, ObjectStoreExt as _};

use super::{
    RateLimit, Sweep,
    external_sort::{BodySorter, ListedBody},
    patches::ListedPatches,
};

/// Number of failed deletes after which no more are started.
const MAX_FAILURES: u64 = 100;

/// Deletes the candidates whose grace period is over. After `shutdown`, or after too many failures,
/// starts no more deletes, but waits for those in flight: the next sweep relies on that.
///
/// # Errors
/// Returns the first error, after all other candidates were tried.
pub(super) async fn delete(
    sweep: &Sweep,
    deletable: BodySorter,
    patches: &ListedPatches,
    clock: &StoreClock,
    boundary: Duration,
    pace: &RateLimit,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Fault> {
    let failures = AtomicU64::new(0);
    let mut results = pin!(
        stream::iter(deletable.bodies()?)
            .take_until(shutdown)
            .take_while(|_| std::future::ready(failures.load(Relaxed) < MAX_FAILURES))
            .map(|body| async move {
                delete_if_unchanged(sweep, &body?.0, patches, clock, boundary, pace).await
            })
            .buffer_unordered(sweep.settings.concurrency)
    );

    let mut first_fault = None;
    while let Some(result) = results.next().await {
        if let Err(fault) = result {
            failures.fetch_add(1, Relaxed);
            first_fault.get_or_insert(fault);
        }
    }

    let Some(fault) = first_fault else {
        return Ok(());
    };
    let count = failures.load(Relaxed);
    let detail = message!(
        "cannot delete {count} of the bodies: {}; the next run tries again",
        fault.message
    );
    Err(Fault::new(fault.kind, detail).caused_by(&fault))
}

/// Deletes a body, unless a HEAD request shows that it was written again since the listing, or is
/// younger than the retention `boundary`.
async fn delete_if_unchanged(
    sweep: &Sweep,
    body: &ListedBody,
    patches: &ListedPatches,
    clock: &StoreClock,
    boundary: Duration,
    pace: &RateLimit,
) -> Result<(), Fault> {
    let path = key::encoded(&body.digest, body.encoding);
    // Wait for both requests now, so that no delay separates the check from the delete.
    pace.wait().await;
    pace.wait().await;

    let now = clock.now().await?;
    let checked_at = Moment::now();
    let Some(meta) = found(sweep.store.head(&path).await)? else {
        return Ok(());
    };
    let modified = Timestamp::from_millis(meta.last_modified.timestamp_millis());
    // Some stores list milliseconds, but answer a HEAD request with whole seconds.
    let is_same = modified.as_millis().abs_diff(body.modified.as_millis()) < 1_000;
    // A publisher has written the body again and may rely on it.
    if !is_same || meta.size != body.size || now.since(modified) <= boundary {
        sweep.counters.bodies.lock().spared += 1;
        return Ok(());
    }

    let deadline = sweep.settings.timing.delete_deadline;
    match within(deadline, checked_at, sweep.deleter.delete(&path)).await {
        Some(Ok(()) | Err(Error::NotFound { .. })) => {
            sweep.counters.deleted(body.size);
            patches.add_deleted_body(&body.digest)?;
        }
        Some(Err(error)) => return Err(fault_of(&error)),
        // Unknown result. The delete may still take effect, but not after the deadline.
        None => sweep.counters.bodies.lock().unanswered += 1,
    }
    Ok(())
}

/// Polls a request until the deadline. A process that was suspended past the deadline does not send
/// the request when it resumes.
async fn within<T>(
    deadline: Duration,
    checked_at: Moment,
    request: impl Future<Output = T>,
) -> Option<T> {
    let mut request = pin!(request);
    let guarded_request = poll_fn(|context| {
        if checked_at.elapsed() < deadline {
            request.as_mut().poll(context).map(Some)
        } else {
            Poll::Ready(None)
        }
    });
    tokio::time::timeout(
        deadline.saturating_sub(checked_at.elapsed()),
        guarded_request,
    )
    .await
    .ok()
    .flatten()
}
