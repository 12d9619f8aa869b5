//! Which job gets which kind, and which settings it takes.

use std::io;

use geoclaim_common::stream::ReplayFrom;
use geoclaim_consumer::areas::AreaSet;

use super::*;
use crate::{Connection, RegionEvent, consume::kind::JobKind, topics::LocalDirectory};

/// Opens a job. Returns the name of its kind, and whether it tracks its group.
async fn kind_of(job: ConsumeJob) -> (&'static str, bool) {
    let OpenJob::Sink(job) = job.open().await.unwrap().0 else {
        panic!("the job is a router");
    };
    let kind = &job.parts.kind;
    let name = match kind {
        JobKind::Copy(_) => "copy",
        JobKind::Ordered { .. } => "ordered",
        JobKind::Batches { .. } if kind.is_ordered() => "ordered batches",
        JobKind::Batches { .. } => "batches",
        JobKind::Output { .. } => "output",
        JobKind::Objects => "objects",
        JobKind::Lines { .. } => "lines",
        JobKind::Unordered { .. } => "unordered",
    };
    (name, kind.tracker().is_some())
}

#[tokio::test]
async fn the_sink_and_the_options_decide_the_kind_of_a_job() {
    let folder = tempfile::tempdir().unwrap();
    let topic = Connection::local(&folder);
    LocalDirectory::new(&folder)
        .create(topic.topic_name())
        .unwrap();
    std::fs::create_dir(folder.path().join("bodies")).unwrap();
    topic.snapshot().await.unwrap();
    let file = folder.path().join("copy.gpkg");
    let copy = || topic.consume(file.to_str().unwrap());
    let handler = || topic.consume_with(async |_: RegionEvent| Ok(()));
    let lines = || topic.consume_lines(io::sink());
    let own = || topic.consume_into(LineSink::new(io::sink()));
    let changes = |group| topic.changes(group, AreaSet::world()).0;

    let cases = [
        (copy(), "copy", false),
        (copy().ordered(true), "copy", false),
        (handler().group("a"), "ordered", true),
        (handler().without_group(), "ordered", false),
        (handler().group("b").ordered(false), "unordered", true),
        (handler().replay(ReplayFrom::Start), "unordered", false),
        (lines(), "ordered", false),
        (lines().group("c"), "ordered", true),
        (lines().group("d").ordered(false), "lines", true),
        (lines().replay(ReplayFrom::Start), "lines", false),
        (own().group("e"), "ordered", true),
        (own().group("f").ordered(false), "unordered", true),
        (changes("g"), "ordered batches", true),
        (changes("h").ordered(false), "batches", true),
    ];

    for (row, (job, kind, has_tracker)) in cases.into_iter().enumerate() {
        assert_eq!(kind_of(job).await, (kind, has_tracker), "row {row}");
    }
}

#[cfg(feature = "objects")]
#[tokio::test]
async fn a_sink_refuses_the_settings_of_other_sinks() {
    let topic = Connection::local("data");
    let jobs = [
        (None, topic.consume("copy.gpkg")),
        (None, topic.consume("stdout:")),
        (None, topic.consume_with(async |_: RegionEvent| Ok(()))),
        #[cfg(feature = "http")]
        (Some("http"), topic.consume("http://localhost/changes")),
        (Some("output"), topic.consume("kafka:region")),
        (Some("copies"), topic.consume("file:///copies")),
        (Some("after"), topic.changes("g", AreaSet::world()).0),
    ];

    for (own_setting, job) in jobs {
        let with_settings = [
            ("http", job.clone().http(Default::default())),
            ("output", job.clone().output(Default::default())),
            ("copies", job.clone().copies(Default::default())),
            ("after", job.after("token")),
        ];
        for (setting, job) in with_settings {
            let checked = job.check();
            if own_setting == Some(setting) {
                assert_eq!(checked, Ok(()), "{setting}");
            } else {
                let detail = checked.unwrap_err().to_string();
                assert!(
                    detail.starts_with(&format!("cannot use `{setting}`")),
                    "{detail}"
                );
            }
        }
    }
}
