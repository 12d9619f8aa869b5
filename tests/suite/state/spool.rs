//! Each job sorts in its own spool.

use geoclaim::{ConsumeSettings, Fault, PublishSettings, Source, Spool};

use crate::support::{
    release::{Line, Release},
    site::Site,
};

#[tokio::test(flavor = "multi_thread")]
async fn jobs_of_one_process_sort_in_their_own_directories() {
    let site = Site::local();
    site.publish(&Release::of(2)).await;
    // The directories do not exist, so that an error shows which one a job uses.
    let spool = |name| Spool {
        directory: site.path(name),
        ..Spool::default()
    };
    let settings = |name| ConsumeSettings {
        spool: spool(name),
        ..ConsumeSettings::default()
    };
    let assert_names = |text: &str, name| {
        let place = format!("temporary file in {}:", site.path(name).display());
        assert!(text.contains(&place), "{text}");
    };
    let assert_fails =
        |fault: Option<Fault>, name| assert_names(&fault.expect(name).to_string(), name);

    // More than sorting keeps in memory.
    let long = format!(r#""padding":"{}""#, "x".repeat(200_000));
    let wide = |n| {
        Line::at(1)
            .text(&format!("w{n}"))
            .replace(r#""padding":"""#, &long)
    };
    let sources = || [Source::bytes("wide", String::from_iter((0..25).map(wide)))];
    site.data.publish(sources()).writer("files").await.unwrap();

    let changed = String::from_iter((0..25).map(wide)).replace("xx", "yy");
    let publish = || {
        let job = site
            .data
            .publish([Source::bytes("changed", changed.clone())]);
        job.settings(PublishSettings {
            spool: spool("a"),
            ..PublishSettings::default()
        })
    };
    assert_fails(publish().delete_missing().await.err(), "a");
    // This job sends without the spool, and leaves the records that the next snapshot must sort.
    _ = publish().writer("files").await;
    assert_fails(site.data.snapshot().spool(&spool("b")).await.err(), "b");
    let export = site.data.read().settings(settings("c"));
    assert_fails(export.export(site.path("all.geojson")).await.err(), "c");
    _ = site.copy().await;
    assert_fails(
        site.job("c.gpkg")
            .settings(settings("d"))
            .verify()
            .await
            .err(),
        "d",
    );

    site.snapshot_and_trim().await;
    let load = site.job("new.gpkg").settings(settings("e")).until_end();
    assert_fails(load.await.err(), "e");
}
