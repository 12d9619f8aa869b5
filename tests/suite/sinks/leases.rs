//! Tests of leases: only one of many workers runs a job, and a worker that stalled past its lease
//! cannot commit.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Digest, Fault, FaultKind,
    store::{self, Store},
};
use geoclaim_consumer::lease::{
    Intents, LeaseResult, Leases, PostgresLeases, SqliteLeases, StoreLeases, while_renewed,
};
use geoclaim_tests::{
    components::{Postgres, require},
    contract,
    faulty::{Behaviour, FaultyStore, Operation},
};

use crate::support::s3;
use crate::support::{Components, memory};
use crate::support::{azure, gcs};

/// Duration of the leases. Stores report times in whole seconds, so it cannot be much shorter.
const LASTS: Duration = Duration::from_secs(2);

/// Duration of the leases on a server. On a busy machine, a renewal can take seconds.
const LASTS_ON_A_SERVER: Duration = Duration::from_secs(10);

fn leases(store: &Store) -> Arc<dyn Leases> {
    Arc::new(StoreLeases::new(Arc::clone(store), LASTS))
}

async fn on_a_store(store: Store, lasts: Duration) {
    let open = || StoreLeases::new(Arc::clone(&store), lasts);
    contract::leases(|| async { Arc::new(open()) as Arc<dyn Leases> }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_on_a_store_keep_their_contract() {
    let folder = tempfile::tempdir().unwrap();
    let local = store::open(folder.path().to_str().unwrap()).unwrap();
    tokio::join!(on_a_store(memory(), LASTS), on_a_store(local, LASTS));
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_on_seaweedfs_keep_their_contract() {
    let Some(real) = Components::get() else {
        return;
    };
    let store = s3(&real, &real.place("leases", 1).name);
    on_a_store(store, LASTS_ON_A_SERVER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_on_azurite_keep_their_contract() {
    let Some(store) = azure("leases") else { return };
    on_a_store(store, LASTS_ON_A_SERVER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_on_fake_gcs_server_where_puts_go_by_its_json_api_keep_their_contract() {
    let Some(store) = gcs("leases") else { return };
    on_a_store(store, LASTS_ON_A_SERVER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_in_a_sqlite_file_keep_their_contract_and_intents_theirs() {
    let folder = tempfile::tempdir().unwrap();
    let open = || SqliteLeases::open(folder.path().join("f.gpkg"), "c", LASTS).unwrap();
    contract::leases(|| async { Arc::new(open()) as Arc<dyn Leases> }).await;
    contract::intents(|| async { Arc::new(open()) as Arc<dyn Intents> }).await;
    let other = SqliteLeases::open(folder.path().join("f.gpkg"), "other", LASTS).unwrap();
    assert!(
        matches!(
            other.claim(Digest::of(b"intended")).await.unwrap(),
            LeaseResult::Won(_)
        ),
        "each consumer must have its own leases"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_in_postgresql_keep_their_contract_and_intents_theirs() {
    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let url = cluster.url(&cluster.create_database().unwrap());
    // The 64 workers share 8 connections, because the cluster allows 100 and other tests use some
    // of them.
    let mut opened = Vec::new();
    for _ in 0..8 {
        let leases = PostgresLeases::open(&url, "c", LASTS_ON_A_SERVER).await;
        opened.push(leases.unwrap());
    }
    let turn = std::sync::atomic::AtomicUsize::new(0);
    let open =
        || opened[turn.fetch_add(1, std::sync::atomic::Ordering::Relaxed) % opened.len()].clone();
    contract::leases(|| async { Arc::new(open()) as Arc<dyn Leases> }).await;
    contract::intents(|| async { Arc::new(open()) as Arc<dyn Intents> }).await;
}

/// The result of a job and the end of its lease are committed in one transaction. If the lease is
/// lost, neither is written.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_committed_in_the_transaction_of_what_it_is_for() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("jobs.db");
    let leases = SqliteLeases::open(&path, "c", Duration::ZERO).unwrap();
    let mut connection = rusqlite::Connection::open(&path).unwrap();
    connection
        .execute_batch("CREATE TABLE done (fence)")
        .unwrap();
    let claim = async || match leases.claim(Digest::of(b"job")).await.unwrap() {
        LeaseResult::Won(lease) => lease,
        other => panic!("{other:?}"),
    };
    let still = claim().await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let taken = claim().await;
    let mut commit = |lease: &geoclaim_consumer::lease::Lease| {
        let transaction = connection.transaction().unwrap();
        transaction
            .execute(
                "INSERT INTO done VALUES (?1)",
                [lease.fencing_token() as i64],
            )
            .unwrap();
        let is_ours = leases.commit_in(&transaction, lease, "").unwrap();
        if is_ours {
            transaction.commit().unwrap()
        } else {
            transaction.rollback().unwrap()
        }
        is_ours
    };
    assert_eq!((commit(&still), commit(&taken)), (false, true));
    let fences: String = connection
        .query_row("SELECT group_concat(fence) FROM done", [], |row| row.get(0))
        .unwrap();
    assert_eq!(fences, "2");
}

/// The first create fails: with a conflict although the key is free, or with a lost answer. Neither
/// may lose a lease or a commit.
#[tokio::test(flavor = "multi_thread")]
async fn an_ambiguous_answer_of_the_store_loses_no_lease() {
    for act in [Behaviour::Conflict, Behaviour::DoneButLost] {
        let is_lease = |key: &str| key.ends_with(".claim") || key.ends_with(".end");
        let first = act.clone();
        let script = move |op, key: &str, before| {
            if op == Operation::Create && is_lease(key) && before == 0 {
                first.clone()
            } else {
                Behaviour::Pass
            }
        };
        let store: Store = Arc::new(FaultyStore::new(memory(), script));
        let leases = leases(&store);
        let job = Digest::of(b"job");
        let LeaseResult::Won(lease) = leases.claim(job).await.unwrap() else {
            panic!("no other worker competes for the job")
        };
        leases.commit(lease).await.unwrap();
        assert!(
            matches!(leases.claim(job).await.unwrap(), LeaseResult::Committed),
            "{act:?}"
        );
    }
}

/// If renewals fail, the work must stop. A released lease is available immediately.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_cannot_be_renewed_ends_the_work() {
    let is_beat = |key: &str| key.ends_with(".beat");
    let script = move |op, key: &str, _| {
        if op == Operation::Overwrite && is_beat(key) {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    };
    let store: Store = Arc::new(FaultyStore::new(memory(), script));
    let leases = leases(&store);
    let job = Digest::of(b"job");
    let LeaseResult::Won(lease) = leases.claim(job).await.unwrap() else {
        panic!("no other worker competes for the job")
    };
    let fault = while_renewed(&leases, &lease, std::future::pending::<Result<(), Fault>>())
        .await
        .unwrap_err();
    assert_eq!(fault.kind, FaultKind::Fenced);
    leases.release(lease).await.unwrap();
    assert!(
        matches!(leases.claim(job).await.unwrap(), LeaseResult::Won(lease) if lease.fencing_token() == 2)
    );
}
