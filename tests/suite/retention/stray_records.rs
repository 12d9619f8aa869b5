//! Records that are no envelopes, whose dead letters each region repeats.

use std::{fs, time::Duration};

use geoclaim_common::{Digest, key};
use geoclaim_tests::{
    components::{Kafka, require},
    sample::point,
};

use super::maintenance_cli::{SCALED, send};
use crate::support::{
    make_old,
    site::{Site, wait_until},
};

#[tokio::test(flavor = "multi_thread")]
async fn one_decision_covers_a_stray_record_in_all_regions_and_later_sweeps() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let site = Site::kafka("strays").unwrap();
    site.run(
        0,
        "publish - --create-topic --partitions 1 --run all",
        &point("a", 1.0, 1.0),
    );
    let digests = [b"1", b"2"].map(|text| Digest::of(text));
    let [mentioned, orphan] = digests.map(|digest| {
        let file = site.path(&format!("bodies/{}", key::of(&digest)));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "{}").unwrap();
        make_old(&file, Duration::from_secs(100 * 86_400));
        file
    });
    let sweep = |code, more: &str| {
        let line = format!("sweep --report json {} {more}", SCALED.join(" "));
        site.run(code, &line, "").report()
    };
    let refusal = |more: &str| {
        let report = sweep(1, &format!("--delete {more}"));
        assert!(mentioned.exists() && orphan.exists());
        report["refused"].as_str().unwrap().to_owned()
    };
    let consume = |group: &str| {
        let line = format!("consume -e --aoi=0,0,2,2 --sink stdout: --group strays-{group}");
        site.start(&line).wait();
    };
    assert_eq!(sweep(0, "")["candidates"], 2);
    let groups = ["west", "east", "south"];
    // A new group begins at the end of the state, and would not see the records.
    groups.into_iter().for_each(consume);
    for value in ["hello", &format!("cut {}", digests[0])] {
        send(kafka.bootstrap(), "strays", value).await;
    }
    groups[..2].iter().copied().for_each(consume);

    let both = refusal("");
    assert!(both.contains("ignore strays/0/1 and strays/0/2"), "{both}");
    assert!(
        both.contains("strays/0/1 and 2 more with its value"),
        "{both}"
    );
    let other = refusal("--ignore-record strays/0/2");
    assert!(other.contains("ignore strays/0/1 ("), "{other}");
    site.run(1, "audit --all", "");
    sweep(0, "--ignore-record strays/0/1");

    // A late region adds letters, and the letters outlive their records.
    consume(groups[2]);
    site.snapshot_and_trim().await;
    wait_until("the grace period is over", || {
        sweep(0, "")["deletable"] == 1
    });
    let audit = site.run(0, "audit --all", "").stdout;
    assert!(audit.contains("except 6 that sweeps ignore"), "{audit}");

    send(kafka.bootstrap(), "strays", "hello!").await;
    assert!(refusal("").contains("ignore strays/0/3 ("));
    assert_eq!(
        sweep(0, "--delete --ignore-record strays/0/3")["deleted"],
        1
    );
    assert!(mentioned.exists() && !orphan.exists());
}
