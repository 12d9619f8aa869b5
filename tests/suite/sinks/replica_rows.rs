//! How the GeoPackage and PostGIS replicas compare their rows with changes, and repair them.

use std::{fs, sync::Arc};

use geoclaim_common::{Timestamp, limits};
use geoclaim_consumer::sink::{
    Change, ChangeKind, Effect, OnLeft,
    RowDifference::{self, Different, Extra, Missing},
    Sink,
};
use geoclaim_tests::{
    components::workspace,
    contract::{change, of_kind, with_body},
};

use super::databases::{SinkDatabase, for_both};

for_both!(
    an_edit_of_any_column_is_found_and_repaired,
    equal_rows_are_not_written,
    removals_follow_the_rows_and_not_the_last_changes,
    overruling_replaces_a_newer_state_and_its_version,
    a_state_that_is_rejected_differs_and_leaves_the_row,
    a_column_that_cannot_be_widened_is_no_difference,
    rows_of_the_releases_are_equal,
);

const POINT: &str = r#"{"type":"Point","coordinates":[1,2,3]}"#;

async fn differences(sink: &dyn Sink, batch: &[Change]) -> Vec<Option<RowDifference>> {
    let replica = sink.replica().unwrap();
    replica.differences(Arc::new(batch.into())).await.unwrap()
}

async fn overrule(sink: &dyn Sink, batch: &[Change]) -> Vec<Effect> {
    let replica = sink.replica().unwrap();
    replica.overrule(Arc::new(batch.into())).await.unwrap()
}

async fn apply(sink: &dyn Sink, batch: &[Change]) -> Vec<Effect> {
    sink.apply(Arc::new(batch.into())).await.unwrap()
}

async fn an_edit_of_any_column_is_found_and_repaired(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let properties = r#"{"name":"a","level":1,"share":0.5,"open":true}"#;
    let batch = ["f", "g"].map(|id| Change {
        occurred_at: Some(Timestamp::from_millis(1_798_223_452_910)),
        ..with_body(id, "e", Some(2), properties, POINT)
    });
    assert_eq!(differences(&*sink, &batch).await, [Some(Missing); 2]);
    assert_eq!(
        overrule(&*sink, &batch).await,
        [Effect::Applied, Effect::Applied]
    );
    let mut edits = vec![
        "geom = NULL",
        "properties = '{}'",
        "areas = '{}'",
        "event_id = 'x'",
        "version = 3",
        "version = NULL",
        "occurred_at = NULL",
        "body_sha256 = 'x'",
        "clipped_to = 'x'",
        "left_at = '2001-01-01T00:00:00Z'",
        "name = 'A'",
        "name = NULL",
        "level = 2",
        "share = 0.25",
        "open = false",
    ];
    if database.is_postgis() {
        edits.extend([
            "geom = ST_Translate(geom, 1e-12, 0)",
            "geom_z = ST_Translate(geom_z, 0, 0, 1)",
            "properties = jsonb_set(properties, '{share}', '0.50')",
        ]);
    } else {
        edits.push("geom = CAST(substr(geom, 1, length(geom) - 8) || zeroblob(8) AS BLOB)");
    }
    for edit in edits {
        assert_eq!(
            differences(&*sink, &batch).await,
            [None, None],
            "before {edit}"
        );
        database.query(&format!(
            "UPDATE features SET {edit} WHERE feature_id = 'g'"
        ));
        assert_eq!(
            differences(&*sink, &batch).await,
            [None, Some(Different)],
            "{edit}"
        );
        assert_eq!(
            overrule(&*sink, &batch).await,
            [Effect::Duplicate, Effect::Applied],
            "{edit}"
        );
    }
    database.query("DELETE FROM features WHERE feature_id = 'f'");
    assert_eq!(differences(&*sink, &batch).await, [Some(Missing), None]);
    assert_eq!(
        overrule(&*sink, &batch).await,
        [Effect::Applied, Effect::Duplicate]
    );
    assert_eq!(differences(&*sink, &batch).await, [None, None]);
}

async fn equal_rows_are_not_written(database: SinkDatabase) {
    let sink = database.sink("c").await;
    // Above 8 MiB as WKB, so that it takes the way of large geometries.
    let line = format!(
        r#"{{"type":"LineString","coordinates":[{}[1,1,1]]}}"#,
        "[0,0,0],".repeat(350_000)
    );
    let bodies = [
        (r#"{"n":1,"t":1e3,"b":true,"z":-0.0}"#, POINT),
        (
            r#"{"n":1.5,"t":"x","b":"y","list":[1, {"b":1,"a":2}]}"#,
            "null",
        ),
        (
            r#"{"members":1,"number":2,"made":3,"id":4,"it's":5}"#,
            r#"{"type":"Point","coordinates":[]}"#,
        ),
        ("null", r#"{"type":"MultiPolygon","coordinates":[[]]}"#),
        ("{}", &line),
    ];
    let batch = bodies.iter().zip(0..).map(|((properties, geometry), id)| {
        with_body(&format!("f{id}"), "e", None, properties, geometry)
    });
    let batch: Vec<Change> = batch.collect();
    apply(&*sink, &[change("f0", "versioned", Some(9), 0)]).await;
    // One by one, so that later changes widen the columns of earlier rows.
    for change in &batch {
        let mut change = change.clone();
        change.position.offset = i64::MAX;
        assert_eq!(apply(&*sink, &[change]).await, [Effect::Applied]);
    }
    database.query("DELETE FROM geoclaim_ledger");
    database.query("DELETE FROM geoclaim_features");
    let writes = geoclaim::sink::SinkUrl::from(database.url());
    let writes = writes.log_writes("test").await.unwrap();
    assert_eq!(differences(&*sink, &batch).await, [None; 5]);
    assert_eq!(overrule(&*sink, &batch).await, vec![Effect::Duplicate; 5]);
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_writes_test"),
        "0"
    );
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_ledger WHERE outcome = 'applied'"),
        "5"
    );
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_features WHERE held"),
        "5"
    );
    database.query("UPDATE features SET geom = NULL WHERE feature_id = 'f4'");
    assert_eq!(overrule(&*sink, &batch[4..]).await, [Effect::Applied]);
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_writes_test"),
        "1"
    );
    assert_eq!(differences(&*sink, &batch[4..]).await, [None]);
    writes.remove().await.unwrap();
}

async fn removals_follow_the_rows_and_not_the_last_changes(database: SinkDatabase) {
    use Effect::{Duplicate, Left, NotStored};
    let marking = database.open("c", OnLeft::Mark).await.unwrap();
    let removing = database.sink("c").await;
    let ids = ["marked", "no row", "unmarked"];
    let all = |kind: ChangeKind| ids.map(|id| of_kind(id, "gone", None, kind.clone()));
    let cases = [
        (&*marking, ChangeKind::Leave, None, Duplicate, "2"),
        (&*marking, ChangeKind::Delete, Some(Extra), Left, "0"),
        (&*removing, ChangeKind::Leave, Some(Extra), Left, "0"),
    ];
    for (sink, kind, difference, effect, rows) in cases {
        overrule(sink, &ids.map(|id| change(id, "e", None, 1))).await;
        database.query(
            "UPDATE features SET left_at = '2001-01-01T00:00:00Z' WHERE feature_id = 'marked'",
        );
        database.query("DELETE FROM features WHERE feature_id = 'no row'");
        database.query("DELETE FROM geoclaim_features WHERE feature_id = 'unmarked'");
        let batch = all(kind);
        assert_eq!(
            differences(sink, &batch).await,
            [difference, None, Some(Extra)]
        );
        assert_eq!(overrule(sink, &batch).await, [effect, NotStored, Left]);
        assert_eq!(differences(sink, &batch).await, [None; 3]);
        assert_eq!(database.query("SELECT count(*) FROM features"), rows);
        assert_eq!(
            database.query("SELECT count(*) FROM geoclaim_features WHERE NOT held"),
            "3"
        );
    }
}

async fn overruling_replaces_a_newer_state_and_its_version(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let (older, newer) = (
        change("f", "older", Some(1), 1),
        change("f", "newer", Some(9), 9),
    );
    assert_eq!(
        apply(&*sink, &[newer, older.clone()]).await,
        [Effect::Applied, Effect::Stale]
    );
    let offset = older.position.offset;
    assert_eq!(overrule(&*sink, &[older]).await, [Effect::Applied]);
    assert_eq!(database.query("SELECT x, version FROM features"), "1|1");
    let last = database.query("SELECT event_id, version, record_offset FROM geoclaim_features");
    assert_eq!(last, format!("older|1|{offset}"));
    assert_eq!(
        database.query("SELECT DISTINCT outcome FROM geoclaim_ledger"),
        "applied"
    );
    assert_eq!(
        apply(&*sink, &[change("f", "next", Some(2), 2)]).await,
        [Effect::Applied]
    );
}

async fn a_state_that_is_rejected_differs_and_leaves_the_row(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let fine = change("fine", "e", None, 1);
    apply(&*sink, &[change("f", "e", None, 1), fine.clone()]).await;
    let properties = match database.is_postgis() {
        // Only the server finds this number too long.
        true => r#"{"x":1e-999999}"#.to_owned(),
        false => format!(r#"{{"x":"{}"}}"#, "x".repeat(limits::PROPERTIES_BYTES)),
    };
    let [stored, new] = ["f", "g"].map(|id| with_body(id, "bad", None, &properties, POINT));
    let batch = [stored, new, fine];
    assert_eq!(
        differences(&*sink, &batch).await,
        [Some(Different), Some(Missing), None]
    );
    let effects = overrule(&*sink, &batch).await;
    assert!(
        matches!(
            effects[..],
            [Effect::Rejected(_), Effect::Rejected(_), Effect::Duplicate]
        ),
        "{effects:?}"
    );
    for table in ["features", "geoclaim_features"] {
        assert_eq!(
            database.query(&format!(
                "SELECT event_id FROM {table} WHERE feature_id = 'f'"
            )),
            "e"
        );
    }
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_ledger WHERE outcome = 'rejected'"),
        "2"
    );
}

async fn a_column_that_cannot_be_widened_is_no_difference(database: SinkDatabase) {
    let sink = database.sink("c").await;
    apply(&*sink, &[change("f", "e", None, 1)]).await;
    database.query(match database.is_postgis() {
        true => "CREATE VIEW uses AS SELECT sum(x) FROM features",
        false => "ALTER TABLE features ADD COLUMN guard CHECK (typeof(x) <> 'text')",
    });
    let batch = [with_body("g", "e", None, r#"{"x":"text"}"#, POINT)];
    apply(&*sink, &batch).await;
    assert_eq!(database.query("SELECT count(x) FROM features"), "1");
    let restarted = database.sink("c").await;
    assert_eq!(differences(&*restarted, &batch).await, [None]);
    assert_eq!(overrule(&*restarted, &batch).await, [Effect::Duplicate]);
}

/// Returns the change of a recorded envelope with an inline body.
fn recorded(line: &str) -> Change {
    let envelope: serde_json::Value = serde_json::from_str(line).unwrap();
    let text = |name: &str| envelope[name].as_str().unwrap();
    let (_, rest) = line.split_once(r#""properties":"#).unwrap();
    let properties = rest.split_inclusive('}').next().unwrap();
    let geometry = envelope["geojson"]["geometry"].to_string();
    let mut change = with_body(
        text("feature_id"),
        text("event_id"),
        None,
        properties,
        &geometry,
    );
    change.occurred_at = Timestamp::parse_rfc3339(text("occurred_at"));
    if let ChangeKind::Upsert(state) = &mut change.kind {
        state.areas = vec!["aoi".into()];
    }
    change
}

async fn rows_of_the_releases_are_equal(database: SinkDatabase) {
    for release in ["af6bead", "65f2631"] {
        let folder = workspace().join("tests/compatibility").join(release);
        let database = database.another();
        if database.is_postgis() {
            database.query(&fs::read_to_string(folder.join("postgis.sql")).unwrap());
        } else {
            fs::copy(folder.join("features.gpkg"), database.url()).unwrap();
        }
        let records = fs::read_to_string(folder.join("records.jsonl")).unwrap();
        let batch = ["mast", "road", "spring"].map(|id| {
            let key = format!(r#""feature_id":"{id}""#);
            recorded(records.lines().rfind(|line| line.contains(&key)).unwrap())
        });
        let sink = database.sink("region").await;
        assert_eq!(differences(&*sink, &batch).await, [None; 3], "{release}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn postgis_compares_and_forgets_as_a_user_who_cannot_change_the_tables() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let owner = database.sink("c").await;
    let day = std::time::Duration::from_secs(86_400);
    apply(&*owner, &[change("f", "e", None, 1)]).await;
    owner.forget(day, 1).await.unwrap();
    let role = format!("writer_{}", database.query("SELECT current_database()"));
    database.query(&format!(
        "CREATE ROLE {role}; GRANT CREATE ON SCHEMA public TO {role}; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}"
    ));
    let url = database.url();
    let separator = if url.contains('?') { '&' } else { '?' };
    let url = format!("{url}{separator}options=-crole%3D{role}");
    let open = async || geoclaim::sink::open(&url, "c").await.unwrap();
    let batch = [with_body("g", "e", None, r#"{"new":1}"#, POINT)];
    assert_eq!(apply(&*open().await, &batch).await, [Effect::Applied]);
    assert_eq!(differences(&*open().await, &batch).await, [None]);
    assert_eq!(differences(&*owner, &batch).await, [Some(Different)]);
    assert_eq!(open().await.forget(day, 1).await.unwrap(), 0);
}
