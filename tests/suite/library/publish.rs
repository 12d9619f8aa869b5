//! Publish jobs with a local directory: runs, deletions, problems and compression.

use std::sync::{Arc, Mutex};

use geoclaim::{Compression, Connection, FaultKind, PublishSettings, Setting, Source};
use geoclaim_tests::sample::{large, point};

use super::{copy, points, rows};

#[tokio::test(flavor = "multi_thread")]
async fn a_feature_that_returns_to_an_earlier_state_is_applied_again() {
    let named = PublishSettings {
        run: "nightly".into(),
        ..PublishSettings::default()
    };
    for (run, settings) in [
        (Some("nightly"), PublishSettings::default()),
        (None, named),
        (None, PublishSettings::default()),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
        for (x, applied) in [(1, 1), (2, 1), (1, 1), (1, 0)] {
            let mut job = data.publish(points(&[("a", x)])).settings(settings.clone());
            if let Some(run) = run {
                job = job.run_name(run);
            }
            job.await.unwrap();
            assert_eq!(copy(&data, &file, 10).await.report.applied, applied);
            assert_eq!(rows(&file), [format!("a@{x}")]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_and_missing_features_leave_the_copy_and_can_return() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    let all = [("a", 1), ("b", 2), ("c", 3)];
    data.publish(points(&all)).await.unwrap();
    _ = copy(&data, &file, 10).await;
    assert_eq!(data.delete(["a"]).await.unwrap().deleted, 1);
    _ = copy(&data, &file, 10).await;
    assert_eq!(rows(&file), ["b@2", "c@3"]);
    let published = data.publish(points(&all[..2])).delete_missing().await;
    assert_eq!(published.unwrap().deleted, 1);
    _ = copy(&data, &file, 10).await;
    assert_eq!(rows(&file), ["a@1", "b@2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_input_is_an_error_and_deletes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    data.publish(points(&[("a", 1), ("b", 2)])).await.unwrap();
    let without_id = r#"{"type":"Point","coordinates":[1,1]}"#;
    let text = format!("{}\n{without_id}\n", point("a", 1.0, 1.0));
    let damaged = || [Source::bytes("damaged", text.clone())];

    let fault = data.publish(damaged()).delete_missing().await.unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .starts_with("cannot publish 1 of 2 features: damaged:2:1"),
        "{fault}"
    );
    assert_eq!(fault.settings(), [Setting::IdRule]);
    let missing = [Source::file(folder.path().join("none.geojson"))];
    let fault = data.publish(missing).delete_missing().await.unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .contains("none.geojson"),
        "{fault}"
    );
    let fault = data.publish([]).delete_missing().await.unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .contains("the input has no features"),
        "{fault}"
    );

    let problems = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&problems);
    let job = data.publish(damaged());
    let job = job.on_problem(move |problem| seen.lock().unwrap().push(problem.place.line));
    assert!(!job.await.unwrap().is_complete());
    assert_eq!(*problems.lock().unwrap(), [2]);
    let job = data.publish(damaged()).on_problem(|_| {});
    let fault = job.delete_missing().await.unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .contains("not all features were published"),
        "{fault}"
    );

    _ = copy(&data, &file, 10).await;
    assert_eq!(rows(&file), ["a@1", "b@2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_compressed_only_on_request() {
    for (compression, is_saved) in [(Compression::Auto, false), (Compression::Zstd(1), true)] {
        let folder = tempfile::tempdir().unwrap();
        let job = Connection::local(&folder).publish([Source::bytes("large", large("a"))]);
        let report = job.compression(compression).await.unwrap().report;
        assert_eq!((report.stored, report.bytes_saved > 0), (1, is_saved));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_setting_is_named_and_nothing_is_created() {
    let folder = tempfile::tempdir().unwrap();
    let data = Connection::local(folder.path().join("data"));
    let small = PublishSettings {
        inline_limit_bytes: 1,
        ..PublishSettings::default()
    };
    for (job, setting) in [
        (
            data.publish(points(&[])).settings(small),
            Setting::InlineLimit,
        ),
        (data.publish(points(&[])).run_name(""), Setting::Run),
        (data.delete(["a"]).delete_missing(), Setting::DeleteMissing),
    ] {
        let fault = job.await.unwrap_err();
        assert_eq!(
            (fault.kind, fault.settings()),
            (FaultKind::Configuration, vec![setting])
        );
    }
    let fault = data.delete([""]).await.unwrap_err();
    assert_eq!(fault.settings(), [Setting::Delete]);
    assert!(!folder.path().join("data").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_export_deletes_no_more_than_the_limit() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    let all = [("a", 1), ("b", 2), ("c", 3), ("d", 4)];
    let publish = |places: &[(&str, i32)]| data.publish(points(places)).delete_missing();
    publish(&all).await.unwrap();
    // New features do not make the share smaller.
    let other = [("a", 1), ("w", 20), ("x", 20), ("y", 20), ("z", 20)];
    let fault = publish(&other)
        .max_delete("50%".parse().unwrap())
        .await
        .unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .contains("lacks 3 of 4"),
        "{fault}"
    );
    assert_eq!(fault.settings(), [Setting::MaxDelete]);
    let fault = publish(&all[..1]).await.unwrap_err();
    assert_eq!(fault.settings(), [Setting::MaxDelete]);
    _ = copy(&data, &file, 30).await;
    assert_eq!(rows(&file).len(), 4);

    let published = publish(&other)
        .max_delete("3".parse().unwrap())
        .await
        .unwrap();
    assert_eq!((published.deleted, published.notices), (3, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_refuses_another_writer_until_it_is_handed_over() {
    let folder = tempfile::tempdir().unwrap();
    let data = Connection::local(&folder);
    let whole = data.publish(points(&[("a", 1)])).delete_missing();
    whole.await.unwrap();

    let refusal = data.feed().0.open().await.unwrap_err();
    assert_eq!(refusal.kind, FaultKind::Configuration);
    assert_eq!(refusal.settings(), [Setting::Writer]);
    let rejection = data.publish(points(&[("b", 2)])).await.unwrap_err();
    assert!(
        rejection
            .message
            .without_settings()
            .to_string()
            .contains("\"b\" is new"),
        "{rejection}"
    );

    data.hand_over("changes").await.unwrap();
    assert!(data.feed().0.open().await.is_ok());
    let entry = data.writer().await.unwrap();
    assert_eq!(entry.name.as_deref(), Some("changes"));
}
