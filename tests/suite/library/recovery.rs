//! A copy is right after accidents to its topic, and after other consumers have used its sink or group.

use std::{fs, path::Path};

use geoclaim::Connection;
use geoclaim::sink::OutputOptions;
use geoclaim_tests::components::{Kafka, Postgres, require};

use super::kafka::published;
use super::{copy, points, rows};
use crate::faults::broker_outages::delete_before;
use crate::support::files_below;

async fn publish(data: &Connection, places: &[(&str, i32)]) {
    let job = data.publish(points(places)).delete_missing();
    job.max_delete("100%".parse().unwrap()).await.unwrap();
}

fn copy_folder(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    for file in files_below(from) {
        let target = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        // SQLite deletes its log when the last connection ends.
        let _ = fs::copy(file, target);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_from_a_backup_continues_with_other_records() {
    let folder = tempfile::tempdir().unwrap();
    let [directory, backup, file] = ["data", "backup", "c.gpkg"].map(|it| folder.path().join(it));
    let data = Connection::local(&directory);
    publish(&data, &[("a", 1), ("b", 1)]).await;
    _ = copy(&data, &file, 10).await;
    copy_folder(&directory, &backup);
    publish(&data, &[("a", 2), ("b", 1)]).await;
    _ = copy(&data, &file, 10).await;
    copy_folder(&backup, &directory);
    // The second change repeats one that the ledger has from before the restore.
    for (a, expected) in [(1, ["a@1", "b@2"]), (2, ["a@2", "b@2"])] {
        publish(&data, &[("a", a), ("b", 2)]).await;
        assert!(copy(&data, &file, 10).await.is_complete());
        assert_eq!(rows(&file), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_with_other_areas_leaves_the_rows_of_the_first() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    publish(&data, &[("a", 1), ("b", 9)]).await;
    _ = copy(&data, &file, 10).await;
    let other = data.consume(file.to_str().unwrap()).group("other");
    let other = other.areas("0,0,5,2".parse().unwrap());
    assert!(!other.until_end().await.unwrap().is_complete());
    assert_eq!(rows(&file), ["a@1", "b@9"]);
    assert!(copy(&data, &file, 10).await.is_complete());
    assert_eq!(rows(&file), ["a@1", "b@9"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_has_only_the_features_of_a_recreated_directory() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let (folder, database) = (
        tempfile::tempdir().unwrap(),
        postgres.create_database().unwrap(),
    );
    let directory = folder.path().join("data");
    let data = Connection::local(&directory);
    for places in [&[("a", 1), ("b", 2)][..], &[("a", 3)]] {
        let _ = fs::remove_dir_all(&directory);
        publish(&data, places).await;
        let job = data.consume(postgres.url(&database).as_str()).until_end();
        assert!(job.await.unwrap().is_complete());
    }
    let query = "SELECT feature_id || '@' || ST_X(geom) FROM features";
    assert_eq!(postgres.query(&database, query).unwrap().trim(), "a@3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_shares_its_group_with_another_sink_gets_all_partitions() {
    let Some((data, folder)) = published("shared-group").await else {
        return;
    };
    let ids: Vec<String> = (0..20).map(|at| format!("f{at}")).collect();
    publish(&data, &Vec::from_iter(ids.iter().map(|id| (&**id, 1)))).await;
    let [first, second] = ["first.gpkg", "second.gpkg"].map(|name| folder.path().join(name));
    let job = |file: &Path| data.consume(file.to_str().unwrap()).group("shared-group");
    let running = job(&first).open().await.unwrap();
    let status = running.status();
    let other = async {
        while !status.has_joined() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        assert!(job(&second).until_end().await.unwrap().is_complete());
    };
    _ = running.run_until(other).await.unwrap();
    assert_eq!(rows(&second).len(), 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_sink_passes_other_areas_on_and_its_markers_are_no_missed_records() {
    let Some((data, folder)) = published("passed-on").await else {
        return;
    };
    let (kafka, output) = (Kafka::shared().unwrap(), "library-passed-on-output");
    kafka.create_topic(output, 1, &[]).unwrap();
    let (behind, file) = (data.clone().topic(output), folder.path().join("c.gpkg"));
    let follow = async || {
        let job = behind.consume(file.to_str().unwrap()).group(output);
        assert!(job.until_end().await.unwrap().is_complete());
        rows(&file)
    };
    for (areas, expected) in [("0,0,10,2", ["a@1"]), ("10,0,30,2", ["b@20"])] {
        let job = data.consume(&*format!("kafka:{output}")).group("passed-on");
        let job = job.output(OutputOptions::default()).until_end();
        assert!(
            job.areas(areas.parse().unwrap())
                .await
                .unwrap()
                .is_complete()
        );
        assert_eq!(follow().await, expected);
    }
    // The plain output ends with the marker of a transaction.
    tokio::task::block_in_place(|| delete_before(kafka.bootstrap(), output, -1));
    assert_eq!(follow().await, ["b@20"]);
}
