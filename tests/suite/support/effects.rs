//! Checks the effects of consumers that were killed or rebalanced: they must equal the effects of
//! one undisturbed run.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    Envelope,
    envelope::Content,
    kafka::{KafkaSettings, read_topic},
};
use geoclaim_tests::{binary, components::Postgres};

use crate::{
    support::TopicAndBucket,
    support::flow::{OUTSIDE, wanted},
};

/// Sink under test. A trigger logs each effect, so that the test sees an effect that happens twice.
pub enum TracedSink {
    Postgis(Arc<Postgres>, String),
    GeoPackage(tempfile::TempDir),
    /// A topic needs no trigger: each effect is a record.
    Topic(KafkaSettings, String),
}

pub const POSTGIS_TRIGGER: &str = "CREATE TABLE effects (event_id text);
  CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
    $$BEGIN INSERT INTO effects VALUES (NEW.event_id); RETURN NEW; END$$;
  CREATE TRIGGER noted AFTER INSERT OR UPDATE ON features FOR EACH ROW EXECUTE FUNCTION note()";

pub const SQLITE_TRIGGER: &str = "CREATE TABLE effects (event_id TEXT);
  CREATE TRIGGER noted_new AFTER INSERT ON features BEGIN INSERT INTO effects VALUES (NEW.event_id); END;
  CREATE TRIGGER noted_more AFTER UPDATE ON features BEGIN INSERT INTO effects VALUES (NEW.event_id); END";

impl TracedSink {
    pub fn url(&self) -> String {
        match self {
            Self::Postgis(postgres, database) => postgres.url(database),
            Self::GeoPackage(folder) => format!("gpkg:{}", folder.path().join("f.gpkg").display()),
            Self::Topic(_, topic) => format!("kafka:{topic}"),
        }
    }

    /// Creates the tables by running a consumer that finds no records. Then adds the trigger.
    pub fn prepare(&self, place: &TopicAndBucket) {
        let mut options = vec!["--group", "nobody", "--until-end"];
        if matches!(self, Self::Topic(..)) {
            // The first consumer becomes the one writer of the topic.
            options.extend(["--consumer", "crash"]);
        }
        let run = binary::run(&consume(&self.url(), &options), &place.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        match self {
            Self::Postgis(postgres, database) => {
                drop(postgres.query(database, POSTGIS_TRIGGER).unwrap())
            }
            Self::GeoPackage(_) => self.sqlite().execute_batch(SQLITE_TRIGGER).unwrap(),
            Self::Topic(..) => {}
        }
    }

    pub fn sqlite(&self) -> rusqlite::Connection {
        let Self::GeoPackage(folder) = self else {
            panic!("the target is not a GeoPackage")
        };
        let connection = rusqlite::Connection::open(folder.path().join("f.gpkg")).unwrap();
        connection.busy_timeout(Duration::from_secs(10)).unwrap();
        connection
    }

    /// Returns the event id of each effect, including repetitions.
    pub fn effects(&self) -> Vec<String> {
        match self {
            Self::Topic(settings, topic) => {
                let mut events = Vec::new();
                let visited = read_topic(settings, topic, |record| {
                    let envelope = Envelope::decode(record.value.as_deref().unwrap()).unwrap();
                    // A sink that needs long to list its features writes deletions in doubt.
                    let is_outside = |id: &str| {
                        id[1..]
                            .parse()
                            .is_ok_and(|n: usize| n.is_multiple_of(OUTSIDE))
                    };
                    if envelope.content != Content::Deleted || !is_outside(&envelope.feature_id) {
                        events.push(envelope.event_id);
                    }
                    ControlFlow::Continue(())
                });
                visited.unwrap();
                events
            }
            Self::Postgis(..) | Self::GeoPackage(_) => self.column("SELECT event_id FROM effects"),
        }
    }

    /// Returns the events that share a transaction with another event of their feature, and are not
    /// in its row. PostGIS writes a row once for each batch, so a consumer that is far behind has some.
    fn merged(&self) -> Vec<String> {
        match self {
            Self::Postgis(..) => self.column(
                "SELECT a.event_id FROM geoclaim_ledger a JOIN geoclaim_ledger b USING (consumer, feature_id)
                 WHERE a.event_id <> b.event_id AND a.xmin = b.xmin
                   AND NOT EXISTS (SELECT FROM features f WHERE f.event_id = a.event_id)",
            ),
            Self::GeoPackage(_) | Self::Topic(..) => Vec::new(),
        }
    }

    pub fn column(&self, sql: &str) -> Vec<String> {
        match self {
            Self::Topic(..) => Vec::new(),
            Self::Postgis(postgres, database) => {
                let text = postgres.query(database, sql).unwrap();
                text.lines()
                    .filter(|line| !line.is_empty())
                    .map(str::to_owned)
                    .collect()
            }
            Self::GeoPackage(_) => {
                let connection = self.sqlite();
                let mut rows = connection.prepare(sql).unwrap();
                rows.query_map([], |row| row.get(0))
                    .unwrap()
                    .collect::<Result<_, _>>()
                    .unwrap()
            }
        }
    }

    pub fn ledger(&self) -> BTreeSet<String> {
        match self {
            Self::Topic(..) => self.effects().into_iter().collect(),
            Self::Postgis(..) | Self::GeoPackage(_) => self
                .column("SELECT event_id FROM geoclaim_ledger WHERE consumer = 'crash'")
                .into_iter()
                .collect(),
        }
    }
}

pub fn consume<'a>(sink: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    let common = [
        "consume",
        "--aoi",
        "0,0,10,10",
        "--sink",
        sink,
        "--report",
        "json",
    ];
    let create: &[&str] = if sink.starts_with("kafka:") {
        &["--create-topic"]
    } else {
        &[]
    };
    [&common, create, more].concat()
}

/// Flags of the consumer that is killed. As a static member, it gets its partitions back
/// immediately after a restart.
pub const MEMBER: [&str; 6] = [
    "--consumer",
    "crash",
    "-X",
    "group.instance.id=crash",
    "-X",
    "auto.commit.interval.ms=50",
];

/// Snapshot during a run: the committed offsets, then the events in the ledger. This order matters,
/// because the ledger must contain everything that was committed before.
pub struct ProgressSnapshot(pub BTreeMap<i32, i64>, pub BTreeSet<String>);

/// Checks the result of a run. Each event that meets the area must have taken effect exactly once,
/// and no offset may have been committed before its effect.
pub fn check(
    target: &TracedSink,
    settings: &KafkaSettings,
    topic: &str,
    looks: &[ProgressSnapshot],
) {
    let events = wanted(settings, topic);
    let expected: BTreeSet<String> = events
        .values()
        .filter(|(_, wanted)| *wanted)
        .map(|(event, _)| event.clone())
        .collect();
    assert!(
        !expected.is_empty(),
        "the topic must have events in the area"
    );
    let effects = target.effects();
    let distinct: BTreeSet<String> = effects.iter().cloned().collect();
    assert_eq!(effects.len(), distinct.len(), "an effect happened twice");
    let merged = BTreeSet::from_iter(target.merged());
    let absent = expected.difference(&distinct);
    let lost = absent.filter(|event| !merged.contains(*event)).count();
    let unwanted = distinct.difference(&expected).count();
    assert_eq!(
        (lost, unwanted),
        (0, 0),
        "number of lost events, and of events applied outside the area"
    );
    let features = target.column("SELECT feature_id FROM features ORDER BY feature_id");
    let once: BTreeSet<&String> = features.iter().collect();
    assert_eq!(features.len(), once.len(), "the sink holds a feature twice");
    let has_commits = |look: &ProgressSnapshot| !look.0.is_empty();
    assert!(
        looks.last().is_none_or(has_commits),
        "the group must have offsets"
    );
    for ProgressSnapshot(committed, ledger) in looks {
        for ((partition, offset), (event, _)) in
            events.iter().filter(|(_, (_, is_wanted))| *is_wanted)
        {
            let is_committed = committed.get(partition).is_some_and(|next| offset < next);
            assert!(
                !is_committed || ledger.contains(event),
                "{partition}/{offset} was committed before its effect"
            );
        }
    }
    let is_sorted = looks.windows(2).all(|pair| {
        pair[0]
            .0
            .iter()
            .all(|(partition, at)| pair[1].0.get(partition) >= Some(at))
    });
    assert!(is_sorted, "a committed offset decreased");
}
