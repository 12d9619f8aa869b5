//! Checks the permissions and the clock of the store.

use std::time::Duration;

use futures_util::StreamExt as _;
use geoclaim_common::{
    Clock as _, Fault, FaultKind,
    clock::SystemClock,
    store::{Store, StoreClock, check_creates, layout::SELF_TESTS},
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use super::Finding;

/// Checks each permission with a small object: put, head, get, list and delete.
pub(super) async fn permissions(store: &Store) -> Vec<Finding> {
    let key = Path::from(format!(
        "{SELF_TESTS}/{}",
        geoclaim_sources::identity::new_run()
    ));
    vec![
        finding(
            "permission to put",
            store.put(&key, "geoclaim".into()).await.map(drop),
        ),
        finding("permission to head", store.head(&key).await.map(drop)),
        finding("permission to get", store.get(&key).await.map(drop)),
        finding("permission to list", find_in_listing(store, &key).await),
        finding("permission to delete", store.delete(&key).await),
    ]
}

async fn find_in_listing(store: &Store, key: &Path) -> object_store::Result<()> {
    let mut listing = store.list(Some(&Path::from(SELF_TESTS)));
    while let Some(object) = listing.next().await {
        if object?.location == *key {
            return Ok(());
        }
    }
    Err(object_store::Error::NotFound {
        path: key.to_string(),
        source: "it was just put".into(),
    })
}

fn finding(check: &'static str, result: object_store::Result<()>) -> Finding {
    match result.map_err(Fault::from) {
        Ok(()) => Finding::ok(check, "allowed"),
        Err(fault) => {
            let detail = message!("the request failed: {}", fault.one_line());
            Finding::of(check, &Fault::new(fault.kind, detail))
        }
    }
}

/// Checks that the store refuses to create an object that exists.
pub(super) async fn creates(store: &Store) -> Finding {
    let check = "conditional create";
    match check_creates(store).await {
        Ok(()) => Finding::ok(check, "the store refuses to create an existing object"),
        Err(fault) => Finding::of(check, &fault),
    }
}

/// Compares the store's clock with this machine's.
pub(super) async fn clock(clock: &StoreClock, tolerance: Duration) -> Finding {
    let check = "clock of the store";
    let before = SystemClock.now();
    let reported = clock.ask().await;
    let after = SystemClock.now();
    let reported = match reported {
        Ok(reported) => reported,
        Err(fault) => return Finding::of(check, &fault.with_kind(FaultKind::Unavailable)),
    };

    // The store has read its clock during the request, so only time outside of that is skew.
    let skew = before.since(reported).max(reported.since(after));
    // Many stores report the time in whole seconds, rounded down.
    let skew = skew.saturating_sub(Duration::from_secs(1));
    let detail = message!(
        "the clocks of the store and this machine differ by {:.1} s",
        skew.as_secs_f64()
    );
    if skew <= tolerance {
        return Finding::ok(check, detail);
    }

    let detail = message!(
        "{detail}, more than {} s; synchronize both with a time server",
        tolerance.as_secs()
    );
    Finding::wrong(check, detail)
}
