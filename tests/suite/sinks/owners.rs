//! Several owners in one layer of a GeoPackage or PostGIS.

use std::{fs, sync::Arc};

use geoclaim::{LayerOwners, Timestamp};
use geoclaim_consumer::sink::{
    Bookmark, BookmarkMove, Change, ChangeKind, CopyPhase, CopyStatus, Effect, OnLeft,
    RowDifference, Sink,
};
use geoclaim_tests::{
    binary::FinishedRun,
    contract::{change, of_kind},
};
use serde_json::{Value, json};

use super::databases::{SinkDatabase, for_both};
use crate::support::{
    release::{Release, Strip, WEST},
    site::Site,
};

for_both!(
    no_event_and_no_load_touches_the_row_of_another_owner,
    two_topics_keep_their_rows_until_one_owner_is_removed,
    one_run_with_another_group_is_taken_over_or_named,
    a_moved_directory_continues_and_a_recreated_one_keeps_its_rows,
    a_topic_that_an_earlier_release_has_counted_twice_is_one_owner,
    the_command_creates_nothing_and_refuses_an_unknown_owner,
);

/// Local directories, and a layer that the program fills from them.
struct SharedLayer(Site, SinkDatabase);

impl SharedLayer {
    fn new(database: SinkDatabase) -> Self {
        let mut site = Site::local();
        site.env = vec![
            ("GEOCLAIM_LOCAL".into(), "data".into()),
            ("GEOCLAIM_SINK".into(), database.url()),
        ];
        Self(site, database)
    }

    fn publish(&self, options: &str, release: &Release) {
        let line = format!("publish - --delete-missing {options}");
        self.0.run(0, &line, &release.text());
    }

    /// Runs `consume` or `verify` for [`WEST`].
    #[track_caller]
    fn run(&self, code: i32, line: &str) -> FinishedRun {
        self.0
            .run(code, &format!("{line} -e --aoi=0,0,10,2 --report json"), "")
    }

    /// Returns the topic and the number of rows of each owner.
    fn owners(&self) -> Vec<String> {
        summary(&self.0.run(0, "owners --json", "").report()["owners"])
    }

    /// Runs the command that a report gives for its first other owner.
    fn remove_other(&self, run: &FinishedRun) -> FinishedRun {
        let report = run.report();
        let command = report["other_owners"][0]["removal"].as_str().unwrap();
        assert!(run.stderr.contains(command), "{}", run.stderr);
        let line = command.strip_prefix("geoclaim ").unwrap().replace('\'', "");
        self.0.run(0, &line, "")
    }

    #[track_caller]
    fn assert_has(&self, parts: &[(&Release, Strip)]) {
        let rows = parts
            .iter()
            .flat_map(|(release, strip)| release.rows(*strip, false));
        let line = |(id, row): (String, String)| format!("{id}|{}", row.split_once('#').unwrap().1);
        let mut expected = Vec::from_iter(rows.map(line));
        expected.sort();
        let found = self
            .1
            .query("SELECT feature_id, edit FROM features ORDER BY 1, 2");
        assert_eq!(found, expected.join("\n"));
    }
}

fn summary(owners: &Value) -> Vec<String> {
    let owners = owners.as_array().unwrap().iter();
    let line = |it: &Value| format!("{} {}", it["topic"].as_str().unwrap_or("?"), it["rows"]);
    let mut lines = Vec::from_iter(owners.map(line));
    lines.sort();
    lines
}

/// Opens the sink of the consumer `c`, bound to a dataset.
async fn owner(database: &SinkDatabase, dataset: i64) -> Arc<dyn Sink> {
    let sink = database.open("c", OnLeft::Mark).await.unwrap();
    let (replica, status) = (
        sink.replica().unwrap(),
        CopyStatus::new(CopyPhase::Current, 1, 0, String::new()),
    );
    assert!(
        replica
            .replace_status(dataset, None, status, None)
            .await
            .unwrap()
    );
    replica.bind(dataset, 1);
    sink
}

async fn no_event_and_no_load_touches_the_row_of_another_owner(database: SinkDatabase) {
    let (first, second) = (
        owner(&database, 1 << 32).await,
        owner(&database, 2 << 32).await,
    );
    let apply =
        async |sink: &dyn Sink, changes: Vec<Change>| sink.apply(Arc::new(changes)).await.unwrap();
    let ids = ["a", "b", "c", "gone", "old"];
    apply(&*first, ids.map(|id| change(id, "1", Some(5), 1)).into()).await;
    apply(
        &*first,
        ["gone", "old"]
            .map(|id| of_kind(id, "2", None, ChangeKind::Delete))
            .into(),
    )
    .await;
    let conflicts = || {
        vec![
            change("a", "3", Some(9), 2),
            of_kind("b", "3", None, ChangeKind::Leave),
            of_kind("c", "3", None, ChangeKind::Delete),
        ]
    };
    let replica = second.replica().unwrap();
    let loaded = replica.overrule(Arc::new(conflicts())).await.unwrap();
    for effects in [loaded, apply(&*second, conflicts()).await] {
        let [Effect::Rejected(why), Effect::NotStored, Effect::NotStored] = &effects[..] else {
            panic!("{effects:?}");
        };
        assert!(why.contains("the owner c@00000001"), "{why}");
    }
    let differences = replica.differences(Arc::new(conflicts())).await.unwrap();
    assert_eq!(differences, [Some(RowDifference::Missing), None, None]);
    // The version of the other owner's deleted feature does not count.
    assert_eq!(
        apply(&*second, vec![change("gone", "4", Some(1), 2)]).await,
        [Effect::Applied]
    );
    let forgetting = replica
        .bookkeeping()
        .unwrap()
        .forget_removed(Timestamp::from_millis(0));
    forgetting.await.unwrap();
    let entries = replica.entries(None, 9).await.unwrap().into_iter();
    let entries = entries.map(|it| format!("{} {}", it.event_id.unwrap(), it.is_foreign));
    assert_eq!(
        Vec::from_iter(entries),
        ["1 true", "1 true", "1 true", "4 false", "2 true"]
    );
    let rows = "SELECT feature_id, x FROM features WHERE left_at IS NULL ORDER BY 1";
    assert_eq!(database.query(rows), "a|1\nb|1\nc|1\ngone|2");

    // Without a state, the remaining owner gets the feature by reading its event again.
    let moves = vec![BookmarkMove::new(Bookmark::new(0, 0, 5, 1), 0)];
    assert!(second.move_bookmarks("t", moves).await.unwrap());
    let owners = LayerOwners::of(database.url());
    let ambiguous = owners.remove("c").await.unwrap_err().to_string();
    assert!(
        ambiguous.contains("several owners have this name"),
        "{ambiguous}"
    );
    assert_eq!(owners.remove("c@00000001").await.unwrap().rows, 3);
    assert_eq!(second.bookmarks("t").await.unwrap(), Some(Vec::new()));
    apply(&*second, conflicts()).await;
    assert_eq!(database.query(rows), "a|2\ngone|2");

    // The rows of an owner without a status belong to any other.
    let third = owner(&database, 3).await;
    database.query("DELETE FROM geoclaim_copies WHERE dataset <> 3");
    assert_eq!(
        apply(&*third, vec![change("a", "5", Some(10), 3)]).await,
        [Effect::Applied]
    );
}

async fn two_topics_keep_their_rows_until_one_owner_is_removed(database: SinkDatabase) {
    let layer = SharedLayer::new(database);
    let (features, towns) = (Release::of(10), Release::of(14).edited(0..14));
    layer.publish("", &features);
    layer.publish("--topic towns", &towns);
    layer.run(0, "consume --consumer c");
    let refused = layer.run(1, "consume --consumer c --topic towns");
    assert!(
        refused
            .stderr
            .contains("with 5 rows from the topic features"),
        "{}",
        refused.stderr
    );
    let (only_towns, towns) = (towns.without(0..10), towns.without([0]).moved([2]));
    layer.publish("--topic towns", &towns);
    layer.run(1, "consume --consumer c --topic towns");
    layer.assert_has(&[(&features, WEST), (&only_towns, WEST)]);
    let quiet = layer.run(0, "consume --consumer c");
    assert_eq!(summary(&quiet.report()["other_owners"]), ["towns 2"]);
    assert_eq!(quiet.report()["consumed"], 0);
    let verified = layer.run(1, "verify --consumer c").report();
    assert_eq!(summary(&verified["other_owners"]), ["towns 2"]);
    assert_eq!([&verified["foreign"], &verified["equal"]], [2, 5]);
    assert_eq!(layer.owners(), ["features 5", "towns 2"]);

    let removed = layer.remove_other(&refused).stderr;
    assert!(removed.contains("with 5 rows"), "{removed}");
    layer.assert_has(&[(&only_towns, WEST)]);
    let alone = layer.run(0, "consume --consumer c --topic towns").report();
    assert_eq!(alone["other_owners"], json!([]));
    layer.assert_has(&[(&towns, WEST)]);
}

async fn one_run_with_another_group_is_taken_over_or_named(database: SinkDatabase) {
    let (layer, first) = (SharedLayer::new(database), Release::of(10));
    layer.publish("", &first);
    layer.run(0, "consume");
    let second = first.edited([0]).without([2]);
    layer.publish("", &second);
    if layer.1.is_postgis() {
        layer.run(2, "consume --group x");
        layer.assert_has(&[(&first, WEST)]);
        layer.run(0, "consume --group x --consumer x");
        layer.assert_has(&[(&first, WEST), (&second, WEST)]);
        layer.run(0, "consume");
        let verified = layer.run(0, "verify");
        assert_eq!(summary(&verified.report()["other_owners"]), ["features 4"]);
        // A name without bookkeeping is an owner, too.
        layer
            .1
            .query("DELETE FROM geoclaim_copies WHERE consumer = 'x'");
        layer.remove_other(&layer.run(0, "verify"));
    } else {
        layer.run(0, "consume --group x");
        assert_eq!(layer.run(0, "verify").report()["equal"], 4);
    }
    layer.assert_has(&[(&second, WEST)]);
    let third = second.edited([4]).without([6]);
    layer.publish("", &third);
    layer.run(0, "consume");
    layer.assert_has(&[(&third, WEST)]);
    assert_eq!(layer.owners(), ["features 3"]);
    // A load would repair this row.
    layer.1.query("UPDATE features SET edit = 7");
    layer.run(0, "consume");
    assert_eq!(layer.1.query("SELECT DISTINCT edit FROM features"), "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_areas_are_another_owner_of_a_geopackage_also_of_an_earlier_release() {
    const EAST: &str = "consume -e --aoi=20,0,30,2 --group east";
    let (layer, first) = (SharedLayer::new(SinkDatabase::gpkg()), Release::of(10));
    layer.publish("", &first);
    layer.run(0, "consume");
    layer
        .1
        .query("ALTER TABLE geoclaim_features DROP COLUMN written_by");
    layer.0.run(0, EAST, "");
    layer.assert_has(&[(&first, (0, 30))]);
    assert_eq!(layer.owners(), ["features 5", "features 5"]);
    // The east gets the feature after the west has let it go.
    let second = first.moved([0]).edited([1, 2]);
    layer.publish("", &second);
    layer.0.run(1, EAST, "");
    layer.run(0, "consume");
    layer.0.run(0, EAST, "");
    layer.assert_has(&[(&second, (0, 30))]);
    layer.0.run(0, "owners --remove east", "");
    layer.assert_has(&[(&second, WEST)]);
}

async fn a_moved_directory_continues_and_a_recreated_one_keeps_its_rows(database: SinkDatabase) {
    let (layer, first) = (SharedLayer::new(database), Release::of(10));
    layer.publish("", &first);
    layer.run(0, "consume");
    fs::rename(layer.0.path("data"), layer.0.path("moved")).unwrap();
    assert_eq!(
        layer.run(0, "consume --local moved").report()["consumed"],
        0
    );
    let second = first.edited([0]).without([2]);
    layer.publish("--local moved", &second);
    layer.run(0, "consume --local moved");
    layer.assert_has(&[(&second, WEST)]);
    // The bookmarks have the id of the topic, too.
    let damage = "UPDATE geoclaim_copies SET basis = 'damaged text'";
    layer.1.query(damage);
    layer.run(0, "consume --local moved");
    assert_eq!(layer.owners(), ["features 4"]);
    fs::remove_dir_all(layer.0.path("moved")).unwrap();
    let third = second.without([4]);
    layer.publish("--local moved", &third);
    layer.run(0, "consume --local moved");
    layer.assert_has(&[(&third, WEST)]);
    // A new topic at the first place is another dataset.
    let other = Release::of(12).without(0..10);
    layer.publish("", &other);
    layer.run(0, "consume");
    layer.assert_has(&[(&third, WEST), (&other, WEST)]);
    assert_eq!(layer.owners(), ["features 1", "features 3"]);
}

async fn a_topic_that_an_earlier_release_has_counted_twice_is_one_owner(database: SinkDatabase) {
    let (layer, first) = (SharedLayer::new(database), Release::of(10));
    layer.publish("", &first);
    layer.run(0, "consume");
    // That release gave a moved directory a second number.
    let topic =
        geoclaim_common::stream::FileTopic::open(layer.0.path("data/features.topic")).unwrap();
    layer.1.query(&format!(
        "INSERT INTO geoclaim_copies SELECT consumer, 7, phase, token, beat, '{} 0/1' FROM geoclaim_copies",
        topic.id().unwrap()
    ));
    layer
        .1
        .query("UPDATE geoclaim_features SET dataset = 7 WHERE feature_id < 'f00004'");
    let second = first.edited([0]).without([2]);
    layer.publish("", &second);
    layer.run(0, "consume");
    layer.assert_has(&[(&second, WEST)]);
    assert_eq!(layer.owners(), ["features 4"]);
}

async fn the_command_creates_nothing_and_refuses_an_unknown_owner(database: SinkDatabase) {
    let (layer, release) = (SharedLayer::new(database), Release::of(4));
    let error = |line: &str| {
        let run = layer.0.start(line).wait();
        assert!(
            run.code() > 0 && run.stderr.contains("cannot"),
            "{line}: {}",
            run.stderr
        );
        run.stderr
    };
    assert!(error("owners --sink typo.gpkg --remove c").contains("typo.gpkg"));
    assert!(!layer.0.path("typo.gpkg").exists());
    assert!(error("owners --sink stdout:").contains("does not keep features"));
    layer.publish("", &release);
    layer.run(0, "consume --consumer c");
    let tables = match layer.1.is_postgis() {
        true => "SELECT count(*) FROM pg_class",
        false => "SELECT count(*) FROM sqlite_schema",
    };
    let before = layer.1.query(tables);
    for line in ["owners --layer typo", "owners --layer typo --remove c"] {
        assert!(error(line).contains("typo"));
    }
    assert_eq!(layer.1.query(tables), before);
    assert!(error("owners --remove d").contains("no such owner\nhint: give one of c@"));
    layer.assert_has(&[(&release, WEST)]);
    let listed = layer.0.run(0, "owners", "").stdout;
    assert!(
        listed.ends_with(" with 2 rows from the topic features\n"),
        "{listed}"
    );
}
