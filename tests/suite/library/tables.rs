//! A dataset with several tables.

use geoclaim::{Connection, PullJob, sink::gpkg::rusqlite};

use super::points;

#[tokio::test(flavor = "multi_thread")]
async fn named_sources_become_layers_that_one_job_updates() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let town = Connection::dataset(path("store"), "town");
    let push = |wells: &[(&str, i32)]| {
        let ([trees], [wells]) = (points(&[("oak", 1), ("elm", 2)]), points(wells));
        town.push([trees.in_table("trees"), wells.in_table("wells")])
    };
    push(&[("old", 3)]).await.unwrap();
    let first = town.pull(&*path("copy.gpkg")).layer("north_*");
    let filter = "id = 'oak'".parse().unwrap();
    first.table_filter("trees", filter).await.unwrap();

    push(&[("old", 3), ("new", 4)]).await.unwrap();
    let jobs = PullJob::of_copy(&*path("copy.gpkg")).for_each_layer().await;
    let [job] = <[PullJob; 1]>::try_from(jobs.unwrap()).unwrap();
    let pulled = job.await.unwrap();
    let added = Vec::from_iter(pulled.tables.iter().map(|it| (&*it.layer, it.added)));
    assert_eq!(added, [("north_trees", 0), ("north_wells", 1)]);

    let all = "SELECT group_concat(id, ' ' ORDER BY id) FROM (SELECT id FROM north_trees UNION SELECT id FROM north_wells)";
    let copy = rusqlite::Connection::open(path("copy.gpkg")).unwrap();
    let ids: String = copy.query_row(all, [], |row| row.get(0)).unwrap();
    assert_eq!(ids, "new oak old");
}
