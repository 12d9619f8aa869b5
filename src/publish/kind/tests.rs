//! Which job gets which kind.

use super::*;
use crate::Connection;

fn point() -> [Source; 1] {
    let point = r#"{"type":"Feature","id":1,"geometry":{"type":"Point","coordinates":[8,47]}}"#;
    [Source::bytes("point", point)]
}

/// Opens a job, and returns the name of its kind.
async fn kind_of(job: PublishJob) -> &'static str {
    let kind = job.open().await.unwrap().kind;
    let filter = kind.filter();
    match (&kind, filter.as_ref().map(|filter| &filter.kind)) {
        (PublishKind::Unfiltered(_), None) => "unfiltered",
        (PublishKind::Part(..), Some(FilterKind::Update)) => "update",
        (PublishKind::Part(..), Some(FilterKind::Correct { .. })) => "correct",
        (PublishKind::Whole(..), Some(FilterKind::Whole)) => "whole",
        (PublishKind::Feed(_, None), None) => "feed",
        (PublishKind::Feed(_, Some(_)), None) => "independent feed",
        _ => panic!("the filter does not fit the kind"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_input_the_options_and_the_topic_decide_the_kind_of_a_job() {
    let folder = tempfile::tempdir().unwrap();
    let topic = |name: &str| Connection::local(&folder).topic(name);
    topic("owned")
        .publish(point())
        .delete_missing()
        .await
        .unwrap();

    let cases = [
        (topic("free").publish(point()), "update"),
        (topic("free").publish(point()).resend(), "update"),
        (topic("free").publish(point()).delete_missing(), "whole"),
        (topic("free").delete(["1"]), "unfiltered"),
        (topic("absent").publish(point()).dry_run(), "update"),
        (
            topic("absent").publish(point()).delete_missing().dry_run(),
            "whole",
        ),
        (topic("owned").publish(point()), "correct"),
        (topic("owned").publish(point()).dry_run(), "correct"),
        (topic("owned").publish(point()).writer("files"), "update"),
        (topic("fed").feed().0, "feed"),
        (topic("fed").feed().0.independent(), "independent feed"),
        (topic("fed").publish(point()), "update"),
    ];

    for (row, (job, kind)) in cases.into_iter().enumerate() {
        assert_eq!(kind_of(job).await, kind, "row {row}");
    }
}

#[test]
fn only_kafka_has_jobs_that_append_and_a_plain_topic_filters_only_a_whole_input() {
    let job = || Connection::kafka("localhost:9092", "zones", "memory://").publish(point());

    let with_state = |job| filter_kind(&job, false, None);
    assert!(matches!(with_state(job()), Some(FilterKind::Append)));
    assert!(matches!(
        with_state(job().resend()),
        Some(FilterKind::Append)
    ));
    assert!(matches!(
        with_state(job().run_name("n")),
        Some(FilterKind::Update)
    ));
    assert!(matches!(
        with_state(job().dry_run()),
        Some(FilterKind::Update)
    ));
    assert!(matches!(
        with_state(job().delete_missing()),
        Some(FilterKind::Whole)
    ));

    let plain = |job| filter_kind(&job, true, None);
    assert!(plain(job().run_name("n")).is_none());
    assert!(matches!(
        plain(job().delete_missing()),
        Some(FilterKind::PlainWhole { .. })
    ));
}
