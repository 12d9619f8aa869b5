//! Tests of `geoclaim audit` with Apache Kafka and SeaweedFS.

use std::sync::Arc;

use geoclaim_common::{Body, kafka::KafkaSettings, key, store::Lifecycle};
use geoclaim_producer::audit::{Audit, AuditSettings, Finding, Status};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    faulty::{Behaviour, FaultyStore, Operation},
    sample::{large, lines, point},
};
use object_store::ObjectStoreExt as _;
use serde_json::Value;

use crate::{
    retention::maintenance_cli::send,
    support::{Components, s3},
};

fn findings(run: &FinishedRun) -> Vec<(String, String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let report = run.report();
    let findings = report["findings"].as_array().unwrap();
    findings
        .iter()
        .map(|finding| {
            (
                text(&finding["check"]),
                text(&finding["status"]),
                text(&finding["detail"]),
            )
        })
        .collect()
}

/// Checks that exactly these findings are not `ok`, and that their details contain these words.
fn only(run: &FinishedRun, wanted: &[(&str, &str, &str)]) {
    let bad: Vec<_> = findings(run)
        .into_iter()
        .filter(|(_, status, _)| status != "ok")
        .collect();
    assert_eq!(bad.len(), wanted.len(), "{bad:#?}");
    for ((check, status, detail), wanted) in bad.iter().zip(wanted) {
        assert_eq!((&**check, &**status), (wanted.0, wanted.1), "{detail}");
        assert!(detail.contains(wanted.2), "{detail}");
    }
    assert_eq!(run.code(), i32::from(!wanted.is_empty()));
}

pub(crate) fn lifecycle(real: &Components, bucket: &str, days: u32) {
    real.store.expire(bucket, "bodies/geom/", days).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_passes_a_clean_set_up_and_finds_what_has_drifted() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("audit", 2);
    let audit = |more: &[&str]| {
        binary::run(
            &[&["audit", "--report", "json"], more].concat(),
            &place.env,
            b"",
        )
    };
    let features: Vec<String> = (0..6)
        .map(|n| large(&format!("f{n}")))
        .chain([point("p", 1.0, 1.0)])
        .collect();
    let run = binary::run(
        &["publish", "--run", "r"],
        &place.env,
        lines(&features).as_bytes(),
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    only(&audit(&[]), &[]);
    only(&audit(&["--sample", "2", "--oldest", "1"]), &[]);
    let all = audit(&["--all"]);
    only(&all, &[]);
    assert!(
        findings(&all).iter().any(
            |(check, _, detail)| check == "bodies" && detail.contains("6 fetched and verified")
        )
    );
    only(
        &audit(&["--body-lifecycle", "3"]),
        &[(
            "lifecycle of the bucket",
            "wrong",
            "it deletes bodies after 3.0 days",
        )],
    );
    only(
        &audit(&["--ledger-retention", "7"]),
        &[("retention of the ledger", "wrong", "applied twice")],
    );
    lifecycle(&real, &place.name, 3);
    only(
        &audit(&[]),
        &[(
            "lifecycle of the bucket",
            "wrong",
            "it deletes bodies after 3.0 days",
        )],
    );
    let run = binary::run(&["sweep", "--report", "json"], &place.env, b"");
    assert!(
        run.report()["refused"]
            .as_str()
            .unwrap()
            .contains("lifecycle deletes bodies after 3.0 days"),
        "{}",
        run.stderr
    );
    lifecycle(&real, &place.name, 30);
    only(&audit(&[]), &[]);

    let store = s3(&real, &place.name);
    store
        .delete(&key::of(
            &Body::new(features[0].clone().into()).claim().digest,
        ))
        .await
        .unwrap();
    only(&audit(&[]), &[("bodies", "wrong", "body_missing")]);
    send(real.kafka.bootstrap(), &place.name, "poison").await;
    only(
        &audit(&["--all"]),
        &[
            ("envelopes", "wrong", "1 of 8 records are not envelopes"),
            ("bodies", "wrong", "cannot verify 1 of 6 bodies"),
        ],
    );

    let small = format!("{}-small", place.name);
    real.kafka
        .create_topic(&small, 1, &[("max.message.bytes", "100000")])
        .unwrap();
    only(
        &audit(&["--topic", &small]),
        &[(
            "max.message.bytes",
            "wrong",
            "accepts records of 100000 bytes",
        )],
    );
    only(&audit(&["--topic", &small, "--inline-limit", "90000"]), &[]);
    let table = binary::run(&["audit", "--topic", &small], &place.env, b"");
    assert!(
        table.stdout.contains("WRONG    max.message.bytes"),
        "{}",
        table.stdout
    );
    let missing = audit(&["--topic", "nosuch"]);
    assert!(
        findings(&missing)
            .iter()
            .any(|(check, status, _)| check == "topic" && status == "wrong")
    );
    let forever = format!("{}-forever", place.name);
    real.kafka
        .create_topic(&forever, 1, &[("retention.ms", "-1")])
        .unwrap();
    let checks: Vec<_> = findings(&audit(&["--topic", &forever]))
        .into_iter()
        .filter(|(_, status, _)| status != "ok")
        .collect();
    assert_eq!(
        (&*checks[0].0, &*checks[0].1),
        ("retention", "wrong"),
        "{checks:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_finds_a_store_that_ignores_conditions_or_forbids_something() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("careless", 1);
    let settings = || {
        AuditSettings::new(
            KafkaSettings::new(real.kafka.bootstrap()),
            vec![place.name.clone()],
        )
    };
    let audit = |act: fn(Operation, &str, usize) -> Behaviour| {
        let store = Arc::new(FaultyStore::new(s3(&real, &place.name), act));
        let audit = Audit {
            settings: settings(),
            store,
            lifecycle: Lifecycle::Never,
            counters: Arc::default(),
        };
        async move {
            audit
                .run()
                .await
                .into_iter()
                .filter(|finding| finding.status != Status::Ok)
                .collect::<Vec<Finding>>()
        }
    };
    let careless = audit(|op, _, _| {
        if op == Operation::Create {
            Behaviour::Careless
        } else {
            Behaviour::Pass
        }
    })
    .await;
    assert_eq!(
        careless
            .iter()
            .map(|finding| finding.check)
            .collect::<Vec<_>>(),
        ["conditional create"]
    );
    assert!(
        careless[0].detail.to_string().contains("If-None-Match"),
        "{careless:?}"
    );
    let down = audit(|op, _, _| {
        if op == Operation::Head {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    })
    .await;
    let unknown: Vec<_> = down
        .iter()
        .map(|finding| (finding.check, finding.status))
        .collect();
    assert!(
        unknown.contains(&("permission to head", Status::Unknown)),
        "{down:?}"
    );
    assert!(
        unknown.contains(&("clock of the store", Status::Unknown)),
        "{down:?}"
    );
}
