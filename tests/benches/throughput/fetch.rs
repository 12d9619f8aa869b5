//! Rate of fetching and verifying bodies of 1 to 64 MiB.
//!
//! Fetches from a local directory are compared with SHA-256 of the same bytes in memory. Fetches
//! from SeaweedFS are compared with a plain `get` of the same objects.

use std::sync::Arc;

use geoclaim_common::{
    Body, Digest,
    fetch::{BodyDestination, fetch},
    store::{self, Store},
};
use geoclaim_tests::{
    components::SeaweedFs,
    sample::fifteen_digits,
    timing::{median, timed},
};
use object_store::ObjectStoreExt as _;
use tokio::runtime::Runtime;

use crate::figures::add;

const RUNS: usize = 9;
const BUCKET: &str = "fetch";

/// Number of bodies and their size in MiB.
const BODIES: [(usize, usize); 3] = [(64, 1), (16, 8), (3, 64)];

pub(crate) fn print() {
    let runtime = Runtime::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let local = store::open(folder.path().to_str().unwrap()).unwrap();
    println!(
        "fetch and verify, medians of {RUNS} alternating runs; MB/s, and the ratio to the limit"
    );
    println!(
        "{:<26} {:>10} {:>10} {:>10}",
        "", "limit", "geoclaim", "ratio"
    );
    for (count, mebibytes) in BODIES {
        let bodies = bodies(count, mebibytes);
        put(&runtime, &local, &bodies);
        let limit = || {
            bodies.iter().for_each(|body| {
                std::hint::black_box(Digest::of(body.bytes()));
            })
        };
        row(
            &format!("local, {mebibytes} MiB, × the time of raw SHA-256"),
            &bodies,
            limit,
            || fetched(&runtime, &local, &bodies),
        );
    }
    let seaweedfs = match SeaweedFs::shared() {
        Ok(seaweedfs) => seaweedfs,
        Err(reason) => return println!("SeaweedFS is unavailable: {reason}"),
    };
    seaweedfs.create_bucket(BUCKET).unwrap();
    let remote = bucket(seaweedfs);
    for (count, mebibytes) in BODIES {
        let bodies = bodies(count, mebibytes);
        put(&runtime, &remote, &bodies);
        let limit =
            || runtime.block_on(async { for_each(&bodies, |body| bare(&remote, body)).await });
        row(
            &format!("SeaweedFS, {mebibytes} MiB, × the time of a bare get"),
            &bodies,
            limit,
            || fetched(&runtime, &remote, &bodies),
        );
    }
}

fn bucket(seaweedfs: &SeaweedFs) -> Store {
    Arc::new(seaweedfs.store(BUCKET))
}

/// Returns bodies that differ in their first bytes.
fn bodies(count: usize, mebibytes: usize) -> Vec<Body> {
    let text = fifteen_digits((mebibytes << 20) / 36);
    (0..count)
        .map(|n| Body::new(format!("{n:>20}{text}").into()))
        .collect()
}

fn put(runtime: &Runtime, store: &Store, bodies: &[Body]) {
    let put = async {
        for_each(bodies, async |body| {
            drop(
                store
                    .put(&body.claim().key(), body.bytes().clone().into())
                    .await
                    .unwrap(),
            )
        })
        .await
    };
    runtime.block_on(put);
}

async fn for_each<'a, F: Future<Output = ()>>(bodies: &'a [Body], work: impl Fn(&'a Body) -> F) {
    for body in bodies {
        work(body).await;
    }
}

async fn bare(store: &Store, body: &Body) {
    let got = store
        .get(&body.claim().key())
        .await
        .unwrap()
        .bytes()
        .await
        .unwrap();
    assert_eq!(got.len(), body.bytes().len());
}

fn fetched(runtime: &Runtime, store: &Store, bodies: &[Body]) {
    let fetching = |body: &Body| {
        let claim = body.claim();
        async move {
            assert!(
                fetch(store, claim, BodyDestination::Memory)
                    .await
                    .unwrap()
                    .is_some()
            )
        }
    };
    runtime.block_on(async {
        for body in bodies {
            fetching(body).await;
        }
    });
}

fn row(name: &str, bodies: &[Body], limit: impl Fn(), ours: impl Fn()) {
    let mut limits = Vec::new();
    let mut all = Vec::new();
    for _ in 0..RUNS {
        limits.push(timed(&limit).1);
        all.push(timed(&ours).1);
    }
    let limit = median(limits);
    let ours = median(all);
    add(format!("fetch and verify: {name}"), ours / limit);
    let megabytes = bodies.iter().map(|body| body.bytes().len()).sum::<usize>() as f64 / 1e6;
    println!(
        "{name:<26} {:>10.0} {:>10.0} {:>10.2}",
        megabytes / limit,
        megabytes / ours,
        limit / ours
    );
}
