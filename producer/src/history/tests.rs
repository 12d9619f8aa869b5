use geoclaim_common::{
    FaultKind,
    envelope::{DEFAULT_CRS, InlineBody, InlineMember},
    store,
};

use object_store::ObjectStoreExt as _;

use super::*;

fn envelope(feature: &str, body: &str) -> Envelope {
    Envelope {
        feature_id: feature.into(),
        event_id: String::new(),
        version: None,
        occurred_at: None,
        crs: DEFAULT_CRS.into(),
        bbox: None,
        cells: None,
        vertex_count: None,
        suspect: false,
        content: Content::Inline(InlineBody {
            member: InlineMember::Geojson,
            bytes: body.to_owned().into(),
        }),
        others: Default::default(),
    }
}

fn publish(history: &mut RunHistory, events: &[(&str, &str)]) -> Vec<Envelope> {
    let identified = |(feature, body): &(&str, &str)| {
        let mut envelope = envelope(feature, body);
        history.identify(&mut envelope);
        envelope
    };
    events.iter().map(identified).collect()
}

fn ids(envelopes: &[Envelope]) -> Vec<&str> {
    envelopes
        .iter()
        .map(|envelope| envelope.event_id.as_str())
        .collect()
}

/// Publishes the run "nightly" completely.
async fn night(store: &Store, events: &[(&str, &str)]) -> Vec<Envelope> {
    let (mut history, since) = RunHistory::open(store, "nightly", Timestamp::from_millis(7))
        .await
        .unwrap();
    assert_eq!(since, None);
    let published = publish(&mut history, events);
    history.end(store, true).await.unwrap();
    published
}

#[test]
fn an_id_follows_from_run_feature_body_and_the_event_before() {
    let once = publish(
        &mut RunHistory::new("r"),
        &[("f", "A"), ("f", "B"), ("f", "A"), ("g", "A"), ("f", "A")],
    );
    let distinct: std::collections::BTreeSet<_> = ids(&once).into_iter().collect();
    assert_eq!(distinct.len(), 5);
    let again = publish(
        &mut RunHistory::new("r"),
        &[("new", "X"), ("g", "A"), ("f", "A"), ("f", "B")],
    );
    assert_eq!(
        ids(&again)[1..],
        [ids(&once)[3], ids(&once)[0], ids(&once)[1]],
        "the ids depend on the other features"
    );
    assert_ne!(
        ids(&publish(&mut RunHistory::new("s"), &[("f", "A")])),
        ids(&once)[..1],
        "different runs have the same id"
    );
}

#[tokio::test]
async fn a_state_that_comes_back_is_a_new_event_and_one_that_stays_is_none() {
    let store = store::open("memory://").unwrap();
    let nights = ["A", "A", "B", "A", "A", "B", "B"];
    let mut seen = Vec::new();
    for body in nights {
        // The history keeps `g`, although it is missing in the third night.
        let events = [("f", body), ("g", "G")];
        let published = night(
            &store,
            if seen.len() == 2 {
                &events[..1]
            } else {
                &events
            },
        )
        .await;
        seen.push(published);
    }
    let of_f: Vec<_> = seen.iter().map(|events| ids(events)[0]).collect();
    let firsts: Vec<usize> = of_f
        .iter()
        .map(|id| of_f.iter().position(|other| other == id).unwrap())
        .collect();
    assert_eq!(firsts, [0, 0, 2, 3, 3, 5, 5]);
    assert_eq!(ids(&seen[0])[1], ids(&seen[6])[1]);
}

#[tokio::test]
async fn a_feature_that_came_twice_and_now_comes_once_is_a_new_event() {
    let store = store::open("memory://").unwrap();
    let twice = night(&store, &[("f", "A"), ("f", "B")]).await;
    let once = night(&store, &[("f", "A")]).await;
    assert!(
        !ids(&twice).contains(&ids(&once)[0]),
        "A has its old id, but the sink has B"
    );
    let (mut broken_off, _) = RunHistory::open(&store, "nightly", Timestamp::from_millis(7))
        .await
        .unwrap();
    let first = publish(&mut broken_off, &[("f", "B"), ("f", "C")]);
    broken_off.end(&store, false).await.unwrap();
    assert_eq!(
        ids(&night(&store, &[("f", "B"), ("f", "C")]).await),
        ids(&first),
        "the repeated run has other events"
    );
}

#[tokio::test]
async fn a_publisher_that_was_killed_is_followed_by_what_the_topic_has() {
    let store = store::open("memory://").unwrap();
    let first = night(&store, &[("f", "A"), ("g", "G")]).await;
    let (mut killed, _) = RunHistory::open(&store, "nightly", Timestamp::from_millis(7))
        .await
        .unwrap();
    let published = publish(&mut killed, &[("f", "B"), ("f", "C")]);
    drop(killed);
    let open = async || {
        let (mut history, since) = RunHistory::open(&store, "nightly", Timestamp::from_millis(9))
            .await
            .unwrap();
        assert_eq!(since, Some(Timestamp::from_millis(7)));
        published
            .iter()
            .chain([&envelope("f", "another run's")])
            .for_each(|envelope| history.learn(envelope));
        history
    };
    let repeated = publish(&mut open().await, &[("f", "B"), ("f", "C"), ("g", "G")]);
    assert_eq!(ids(&repeated)[..2], ids(&published)[..]);
    assert_eq!(ids(&repeated)[2], ids(&first)[1]);
    let reverted = publish(&mut open().await, &[("f", "A")]);
    assert_ne!(
        ids(&reverted)[0],
        ids(&first)[0],
        "A has its old id, but the sink has C"
    );
}

#[tokio::test]
async fn a_state_comes_back_after_two_publishers_were_killed() {
    let store = store::open("memory://").unwrap();
    let mut published: Vec<(i64, Envelope)> = Vec::new();
    for (now, body) in (1..).zip(["A", "B", "A"]) {
        let (mut history, since) =
            RunHistory::open(&store, "nightly", Timestamp::from_millis(now * 10))
                .await
                .unwrap();
        if let Some(since) = since {
            let later = published
                .iter()
                .filter(|(time, _)| *time >= since.as_millis());
            later.for_each(|(_, envelope)| history.learn(envelope));
            history
                .keep(&store, Timestamp::from_millis(now * 10))
                .await
                .unwrap();
        }
        let envelope = publish(&mut history, &[("f", body)]).remove(0);
        published.push((now * 10 + 5, envelope));
    }
    let ids: std::collections::BTreeSet<_> = published
        .iter()
        .map(|(_, envelope)| &envelope.event_id)
        .collect();
    assert_eq!(ids.len(), 3, "A has its old id, but the sink has B");
}

#[tokio::test]
async fn publishers_of_one_run_keep_what_the_other_has_written() {
    let store = store::open("memory://").unwrap();
    let before = night(&store, &[("f", "F"), ("g", "G")]).await;
    let (mut slow, _) = RunHistory::open(&store, "nightly", Timestamp::from_millis(7))
        .await
        .unwrap();
    let (mut quick, _) = RunHistory::open(&store, "nightly", Timestamp::from_millis(7))
        .await
        .unwrap();
    publish(&mut quick, &[("g", "G2")]);
    quick.end(&store, true).await.unwrap();
    publish(&mut slow, &[("f", "F")]);
    slow.end(&store, true).await.unwrap();
    assert_ne!(
        ids(&night(&store, &[("g", "G")]).await)[0],
        ids(&before)[1],
        "G has its old id, but the sink has G2"
    );
}

#[tokio::test]
async fn a_feature_of_two_publishers_at_the_same_time_is_new_afterwards() {
    let store = store::open("memory://").unwrap();
    let before = night(&store, &[("f", "F")]).await;
    let open = async || RunHistory::open(&store, "nightly", Timestamp::from_millis(7)).await;
    let (mut slow, _) = open().await.unwrap();
    let (mut quick, _) = open().await.unwrap();
    let changed = publish(&mut quick, &[("f", "F2")]);
    quick.end(&store, true).await.unwrap();
    let (third, since) = open().await.unwrap();
    assert_eq!(
        since,
        Some(Timestamp::from_millis(7)),
        "the slow publisher has not ended"
    );
    third.keep(&store, Timestamp::from_millis(8)).await.unwrap();
    third.end(&store, true).await.unwrap();
    let (fourth, since) = open().await.unwrap();
    assert_eq!(since, Some(Timestamp::from_millis(8)));
    fourth.end(&store, true).await.unwrap();
    publish(&mut slow, &[("f", "F")]);
    slow.end(&store, true).await.unwrap();
    for (body, old) in [("F", &before), ("F2", &changed)] {
        let again = night(&store, &[("f", body)]).await;
        assert_ne!(ids(&again), ids(old), "{body} has its old id");
    }
}

#[tokio::test]
async fn another_reference_system_is_a_new_event() {
    let store = store::open("memory://").unwrap();
    let mut seen = Vec::new();
    for crs in ["EPSG:2056", "EPSG:21781", "EPSG:2056", "EPSG:2056"] {
        let (mut history, _) = RunHistory::open(&store, "nightly", Timestamp::from_millis(7))
            .await
            .unwrap();
        let mut envelope = Envelope {
            crs: crs.into(),
            ..envelope("f", "F")
        };
        history.identify(&mut envelope);
        history.end(&store, true).await.unwrap();
        seen.push(envelope.event_id);
    }
    assert!(seen[0] != seen[1] && seen[1] != seen[2] && seen[0] != seen[2]);
    assert_eq!(seen[2], seen[3]);
}

#[tokio::test]
async fn what_is_no_history_is_an_error_that_says_what_to_do() {
    let store = store::open("memory://").unwrap();
    store.put(&path("r"), "{}".into()).await.unwrap();
    let fault = RunHistory::open(&store, "r", Timestamp::from_millis(0))
        .await
        .unwrap_err();
    assert!(
        fault.kind == FaultKind::Configuration && fault.to_string().contains("delete it"),
        "{fault}"
    );
}
