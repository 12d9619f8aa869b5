//! One job for the topics of all tables.

use std::sync::{Arc, Mutex};

use geoclaim::{Connection, RegionEvent};
use tokio::sync::oneshot;

use super::points;

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_the_table_of_each_event_before_the_job_has_caught_up() {
    let folder = tempfile::tempdir().unwrap();
    let agency = Connection::local(&folder).topic("agency.{table}");
    for table in ["roads", "zones"] {
        let topic = agency.clone().topic(format!("agency.{table}"));
        let publishing = topic.publish(points(&[("a", 1)])).delete_missing();
        assert!(publishing.await.unwrap().is_complete());
    }

    let tables = Arc::new(Mutex::new(Vec::new()));
    let handled = Arc::clone(&tables);
    let job = agency.consume_with(async move |event: RegionEvent| {
        let table = event.table.unwrap().to_string();
        handled.lock().unwrap().push(table);
        Ok(())
    });
    let job = job.group("west").open().await.unwrap();
    let status = job.status();
    let (stop, stopped) = oneshot::channel::<()>();
    let running = tokio::spawn(job.run_until(async {
        let _ = stopped.await;
    }));
    status.caught_up().await.unwrap();

    let mut tables = tables.lock().unwrap().clone();
    tables.sort();
    assert_eq!(tables, ["roads", "zones"]);
    drop(stop);
    let consumed = running.await.unwrap().unwrap();
    assert_eq!(consumed.report.applied, 2);
    assert_eq!(consumed.tables["zones"].report.applied, 1);
}
